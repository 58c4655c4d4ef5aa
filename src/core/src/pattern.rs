//! Patterns in the syntax of RE2, which the API and Kafka's clients use.

/// Rewrites a pattern so that the crate `regex` reads it as RE2 does. That crate lacks `\Q...\E`, refuses a brace
/// that begins no repetition, and gives a meaning to `\<`, `\>` and, in a class, to `[`, `&&`, `--` and `~~`.
pub fn from_re2(pattern: &str) -> String {
    rewrite(pattern).0
}

/// Whether a pattern repeats a repetition, as `a**` does. RE2 refuses that, and the crate `regex` accepts it.
pub fn repeats_a_repetition(pattern: &str) -> bool {
    rewrite(pattern).1
}

/// Returns the results of [`from_re2`] and [`repeats_a_repetition`].
fn rewrite(pattern: &str) -> (String, bool) {
    // The number of operators for repetition in a row, and whether one was too many.
    let (mut operators, mut repeats) = (0, false);
    let (mut rest, mut out) = (pattern, String::with_capacity(pattern.len()));
    // Where the open class begins in `out`, behind its `[` or `[^`.
    let mut class: Option<usize> = None;
    while let Some(next) = rest.chars().next() {
        let after = &rest[next.len_utf8()..];
        let is_operator = matches!(next, '*' | '+' | '?') || (next == '{' && is_repetition(after));
        operators = if is_operator && class.is_none() { operators + 1 } else { 0 };
        // A `?` behind an operator makes it lazy.
        repeats |= operators > 1 + usize::from(next == '?');
        // How many bytes stay as they are. With 0, the next character stands for itself.
        let kept = match next {
            '\\' if class.is_none() && after.starts_with('Q') => {
                let (quoted, following) = after[1..].split_once("\\E").unwrap_or((&after[1..], ""));
                quoted.chars().for_each(|character| put_literal(&mut out, character));
                rest = following;
                continue;
            }
            '\\' if after.starts_with(['<', '>']) => {
                rest = after;
                continue;
            }
            '\\' if ["p{", "P{", "x{"].iter().any(|start| after.starts_with(start)) => through(rest, "}"),
            '\\' => 1 + after.chars().next().map_or(0, char::len_utf8),
            '[' if class.is_none() => {
                let len = 1 + usize::from(after.starts_with('^'));
                class = Some(out.len() + len);
                len
            }
            '[' if after.starts_with(':') && after.contains(":]") => through(rest, ":]"),
            ']' if class.take_if(|start| *start < out.len()).is_some() => 1,
            '[' | ']' | '&' | '~' if class.is_some() => 0,
            '-' if class.is_some() && out.ends_with('-') => 0,
            '{' if class.is_none() && !is_repetition(after) => 0,
            '{' if class.is_none() => through(rest, "}"),
            _ => next.len_utf8(),
        };
        match kept {
            0 => put_literal(&mut out, next),
            _ => out.push_str(&rest[..kept]),
        }
        rest = &rest[kept.max(next.len_utf8())..];
    }
    (out, repeats)
}

/// The bytes of `text` up to and including `end`, or all.
fn through(text: &str, end: &str) -> usize {
    text.find(end).map_or(text.len(), |at| at + end.len())
}

/// Whether the text behind a brace is like `2}`, `2,}` or `2,5}`.
fn is_repetition(text: &str) -> bool {
    let rest = text.trim_start_matches(|character: char| character.is_ascii_digit());
    let end = rest
        .strip_prefix(',')
        .unwrap_or(rest)
        .trim_start_matches(|character: char| character.is_ascii_digit());
    rest.len() < text.len() && end.starts_with('}')
}

fn put_literal(out: &mut String, character: char) {
    if character.is_ascii_punctuation() && !matches!(character, '<' | '>') {
        out.push('\\');
    }
    out.push(character);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_operators_in_a_row_repeat_a_repetition() {
        assert!(["a**", "a+*", "a*??", "a{2}{3}", "a{2,}+"].into_iter().all(repeats_a_repetition));
        let valid = ["a*?", "a{2}?", "(a*)*", "[**]+", r"\**", r"\Q**\E*", "(?i)a??", "a*{x"];
        assert!(!valid.into_iter().any(repeats_a_repetition));
    }

    #[test]
    fn only_what_the_crate_reads_differently_is_rewritten() {
        for same in [r"a.b{2,3}\d+", r"[^a-z\]]|[[:alpha:]]", r"\p{Lu}\x{41}\\Q", "(?i)ü*", "\\", "[a"] {
            assert_eq!(from_re2(same), same);
        }
        for (given, rewritten) in [
            (r"\Qa.b\E.*", r"a\.b.*"),
            (r"x\Q[a", r"x\[a"),
            ("a{,2}", r"a\{,2}"),
            (r"\<a", "<a"),
            ("[]a[&&b]", r"[\]a\[\&\&b]"),
        ] {
            assert_eq!(from_re2(given), rewritten);
        }
    }
}
