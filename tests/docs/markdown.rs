//! Finds the links and the anchors of a Markdown page.

use std::collections::BTreeSet;

/// Returns the targets of links, images and link definitions, except those in code.
pub fn links(page: &str) -> Vec<String> {
    let mut links = Vec::new();
    for paragraph in without_code_blocks(page).split("\n\n") {
        let text = without_inline_code(paragraph);
        links.extend(between(&text, "](", &[')', ' ']));
        links.extend(between(&text, " href=\"", &['"']));
        links.extend(between(&text, " src=\"", &['"']));
        let definitions = text.lines().filter_map(|line| line.strip_prefix('[')?.split_once("]: "));
        links.extend(definitions.filter_map(|(_, rest)| rest.split_whitespace().next()).map(str::to_owned));
    }
    links
}

/// Returns the anchors of the headings, as GitHub makes them, and those of `<a id="...">`.
pub fn anchors(page: &str) -> BTreeSet<String> {
    let text = without_code_blocks(page);
    let mut anchors = BTreeSet::new();
    for line in text.lines().filter(|line| line.starts_with('#')) {
        let Some(title) = line.trim_start_matches('#').strip_prefix(' ') else { continue };
        let name: String = (title.trim().to_lowercase().replace(' ', "-").chars())
            .filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_'))
            .collect();
        // A repeated heading gets a number.
        let (mut anchor, mut number) = (name.clone(), 0);
        while !anchors.insert(anchor) {
            number += 1;
            anchor = format!("{name}-{number}");
        }
    }
    anchors.extend(between(&text, "<a id=\"", &['"']));
    anchors
}

/// Returns the text between each `start` and the next of `ends`.
fn between(text: &str, start: &str, ends: &[char]) -> Vec<String> {
    text.split(start).skip(1).filter_map(|rest| rest.split(ends).next()).map(str::to_owned).collect()
}

/// Replaces the lines of fenced code blocks with empty lines.
fn without_code_blocks(page: &str) -> String {
    let mut open_fence = None;
    let mut text = String::new();
    for line in page.lines() {
        let backticks = line.trim_start().bytes().take_while(|&byte| byte == b'`').count();
        match open_fence {
            None if backticks >= 3 => open_fence = Some(backticks),
            None => text += line,
            Some(length) if backticks >= length => open_fence = None,
            Some(_) => {}
        }
        text.push('\n');
    }
    text
}

/// Removes code spans and escaped characters.
fn without_inline_code(paragraph: &str) -> String {
    let (mut text, mut rest) = (String::new(), paragraph);
    while let Some(position) = rest.find(['`', '\\']) {
        text += &rest[..position];
        rest = &rest[position..];
        rest = if let Some(escaped) = rest.strip_prefix('\\') {
            escaped.strip_prefix(|c: char| c.is_ascii_punctuation()).unwrap_or(escaped)
        } else {
            let (backticks, code) = rest.split_at(rest.len() - rest.trim_start_matches('`').len());
            code.split_once(backticks).map_or(code, |(_, after)| after)
        };
    }
    text + rest
}

#[test]
fn links_in_code_are_ignored() {
    let page = "[`a`](a.md) `[x](x.md)` \\[x\\](x.md) ` ![b](b.svg \"title\")\n\n\
                ````\n```\n[x](x.md)\n````\n[two\nlines](c.md#d) <img src=\"e.svg\">\n\n[f]: f.md\n";
    assert_eq!(links(page), ["a.md", "b.svg", "c.md#d", "e.svg", "f.md"]);
}

#[test]
fn anchors_follow_the_rules_of_github() {
    let page = "# No leader: `a_b.c`\n## Same\n### Same\n```sh\n# comment\n```\n<a id=\"old\"></a>\n";
    assert_eq!(Vec::from_iter(anchors(page)), ["no-leader-a_bc", "old", "same", "same-1"]);
}
