//! Converts the comment of a proto to Markdown.
//!
//! A comment is plain text with `code`, lists and indented blocks. All other characters are escaped, so that
//! a comment cannot become a heading, a link, HTML or another cell of a table.

/// A part of a comment.
enum Block<'a> {
    Paragraph(String),
    /// An item of a list, with its marker: `-` or a number such as `1.`.
    Item(&'a str, String),
    /// Indented lines, whose layout is kept.
    Indented(Vec<&'a str>),
}

/// Returns the comment as paragraphs and lists, each after an empty line.
pub fn paragraphs(comment: &str) -> String {
    let mut text = String::new();
    let mut in_list = false;
    for block in blocks(comment) {
        let is_item = matches!(block, Block::Item(..));
        if !(in_list && is_item) {
            text.push('\n');
        }
        in_list = is_item;
        text += &match block {
            Block::Paragraph(line) => format!("{}\n", escape(&line)),
            Block::Item(marker, line) => format!("{marker} {}\n", escape(&line)),
            // Only a run of at least as many backticks ends the block.
            Block::Indented(lines) => {
                let code = lines.join("\n");
                let fence = "`".repeat(code.split(|c| c != '`').map(str::len).fold(2, usize::max) + 1);
                format!("{fence}text\n{code}\n{fence}\n")
            }
        };
    }
    text
}

/// Returns the comment as one line, for a cell of a table.
pub fn cell(comment: &str) -> String {
    let parts = blocks(comment).into_iter().map(|block| match block {
        Block::Paragraph(line) => escape(&line),
        Block::Item(marker, line) => format!("{marker} {}", escape(&line)),
        Block::Indented(lines) => lines.into_iter().map(escape).collect::<Vec<_>>().join("<br>"),
    });
    parts.collect::<Vec<_>>().join("<br>")
}

fn blocks(comment: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    let mut after_empty_line = true;
    for line in comment.lines() {
        let line = line.strip_prefix(' ').unwrap_or(line).trim_end();
        let indented = line.starts_with([' ', '\t']);
        let open = blocks.last_mut().filter(|_| !after_empty_line);
        after_empty_line = line.is_empty();
        let item = line.split_once(' ').filter(|(marker, _)| is_list_marker(marker));
        match (open, item) {
            _ if line.is_empty() => {}
            (_, Some((marker, text))) => blocks.push(Block::Item(marker, text.trim_start().to_owned())),
            (Some(Block::Item(_, text)), _) if indented => *text += &format!(" {}", line.trim_start()),
            (Some(Block::Indented(lines)), _) if indented => lines.push(line),
            _ if indented => blocks.push(Block::Indented(vec![line])),
            (Some(Block::Paragraph(text)), _) if !line.starts_with("Errors:") => *text += &format!(" {line}"),
            _ => blocks.push(Block::Paragraph(line.to_owned())),
        }
    }
    blocks
}

/// A list has at most nine items. A larger number at the start of a line is the end of a sentence.
fn is_list_marker(word: &str) -> bool {
    matches!(word.as_bytes(), b"-" | [b'1'..=b'9', b'.'])
}

/// Escapes one line of text. Code between two backticks stays code.
fn escape(line: &str) -> String {
    let mut escaped = String::new();
    let mut position = 0;
    while let Some(character) = line[position..].chars().next() {
        let (before, after) = (&line[..position], &line[position + character.len_utf8()..]);
        // A `|` would end the cell of a table even in code.
        let code = after.split_once('`').filter(|(code, rest)| {
            character == '`' && !code.is_empty() && !code.contains('|') && !rest.starts_with('`')
        });
        if let Some((code, rest)) = code {
            escaped += &format!("`{code}`");
            position = line.len() - rest.len();
            continue;
        }
        let is_markup = match character {
            '\\' | '`' | '*' | '[' | ']' | '<' | '>' | '|' | '&' | '~' | '$' => true,
            '_' => !(before.ends_with(char::is_alphanumeric) && after.starts_with(char::is_alphanumeric)),
            '#' | '+' | '-' | '=' => before.is_empty(),
            '.' | ')' => !before.is_empty() && before.bytes().all(|byte| byte.is_ascii_digit()),
            _ => false,
        };
        if is_markup {
            escaped.push('\\');
        }
        escaped.push(character);
        position += character.len_utf8();
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_is_escaped() {
        for (text, expected) in [
            ("<script>a && b</script>", r"\<script\>a \&\& b\</script\>"),
            ("![x](y) *a* ~b~ $c$ \\", r"!\[x\](y) \*a\* \~b\~ \$c\$ \\"),
            ("__consumer_offsets é_é", r"\_\_consumer_offsets é_é"),
            ("# no heading #1", r"\# no heading #1"),
            ("---", r"\---"),
            ("30. No list.", r"30\. No list."),
            ("`<a>*` and `b", r"`<a>*` and \`b"),
            ("`a|b`", r"\`a\|b\`"),
            ("```", r"\`\`\`"),
        ] {
            assert_eq!(cell(text), expected);
            assert_eq!(paragraphs(text), format!("\n{expected}\n"));
        }
    }

    #[test]
    fn paragraphs_and_lists_keep_their_structure() {
        let comment = " One\n line.\n Errors: none.\n\n Steps:\n 1. First\n    step.\n 2. Second.\n End.\n";
        assert_eq!(
            paragraphs(comment),
            "\nOne line.\n\nErrors: none.\n\nSteps:\n\n1. First step.\n2. Second.\n\nEnd.\n"
        );
        assert_eq!(
            cell(comment),
            "One line.<br>Errors: none.<br>Steps:<br>1. First step.<br>2. Second.<br>End."
        );
    }

    #[test]
    fn indented_lines_cannot_end_their_code_block() {
        assert_eq!(paragraphs(" Ways:\n   a  b\n   ```\n"), "\nWays:\n\n````text\n  a  b\n  ```\n````\n");
    }
}
