//! The text of a file as tokens. `protox` gets it in another spelling where it is stricter than `protoc`.

use crate::json_text::string_len;
use crate::{MAX_NESTING, invalid, too_deep};
use std::collections::HashMap;
use thalweg_proto::ApiError;

/// The text to parse. It has the lines of the original.
pub(super) struct Respelled {
    pub(super) text: String,
    /// The reserved names of the original, by the placeholders that stand for them.
    pub(super) reserved_names: HashMap<String, String>,
}

/// Also refuses a text that would overflow the stack of a parser.
pub(super) fn respell(original: &str) -> Result<Respelled, ApiError> {
    check_nesting(original)?;
    let mut text = String::with_capacity(original.len());
    let mut reserved_names = HashMap::new();
    // The first token of the statement, and the last three tokens.
    let mut keyword = "";
    let mut before = [";"; 3];
    for token in pieces(original) {
        if is_space(token) {
            // For `protox`, a comment must not contain `/*`, and cannot stand between all tokens.
            text.extend(token.chars().map(|one| if one == '\n' { one } else { ' ' }));
            continue;
        }
        if matches!(before[2], ";" | "{" | "}") {
            keyword = token;
        } else if matches!(token, ":" | "=") {
            keyword = "";
        }
        match (before, token) {
            // `extensions 5 [` becomes `extensions 5 to 5 [`.
            ([_, "extensions" | ",", number], "[") if keyword == "extensions" && is_number(number) => {
                text += &format!(" to {number} [");
            }
            // In an option, `-inf` becomes a number that overflows, and `-nan` becomes `nan`.
            ([option, "=", "-"], "inf") if option != "default" => text += "1e999",
            ([option, "=", "-"], "nan") if option != "default" && text.ends_with('-') => {
                text.replace_range(text.len() - 1.., " nan");
            }
            // `reserved "_id"` gets a placeholder.
            _ if keyword == "reserved" && is_odd_name(token) && !is_string(before[2]) => {
                let placeholder = format!("respelled_name_{}", reserved_names.len());
                text += &format!("\"{placeholder}\"");
                reserved_names.insert(placeholder, token[1..token.len() - 1].to_owned());
            }
            // `= 100000000000000000000` gets a point.
            ([_, _, "="] | [_, "=", "-"], _) if is_huge_integer(token) => text += &format!("{token}.0"),
            _ => text += token,
        }
        before = [before[1], before[2], token];
    }
    Ok(Respelled { text, reserved_names })
}

/// The text without comments, in a layout that only depends on its tokens.
pub(super) fn in_fixed_layout(text: &str) -> String {
    let mut out = String::new();
    let mut last = ";";
    for token in tokens(text) {
        let is_joined = matches!(last, ";" | "{" | "(" | "[" | "-") || matches!(token, ";" | "," | ")" | "]");
        out += if is_joined { "" } else { " " };
        out += token;
        out += if matches!(token, ";" | "{") { "\n" } else { "" };
        last = token;
    }
    out
}

pub(super) fn has_edition(text: &str) -> bool {
    tokens(text).next() == Some("edition")
}

fn check_nesting(text: &str) -> Result<(), ApiError> {
    let mut depth = 0_usize;
    for token in tokens(text) {
        match token {
            "{" | "[" | "<" if depth == MAX_NESTING => return Err(too_deep()),
            "{" | "[" | "<" => depth += 1,
            "}" | "]" | ">" => depth = depth.saturating_sub(1),
            // In the value of an option, this begins a comment, which could hide quotes from this function.
            "#" => return Err(invalid("a comment must begin with // or /*")),
            _ => {}
        }
    }
    Ok(())
}

/// The names, numbers, strings and signs of a text.
fn tokens(text: &str) -> impl Iterator<Item = &str> {
    pieces(text).filter(|piece| !is_space(piece))
}

/// The tokens of a text, with the comments and the white space between them.
fn pieces(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let len = match rest.as_bytes() {
            [b'/', b'/', ..] => rest.find('\n').unwrap_or(rest.len()),
            [b'/', b'*', ..] => rest[2..].find("*/").map_or(rest.len(), |at| at + 4),
            [b'"' | b'\'', ..] => string_len(rest),
            _ => word_len(rest).max(rest.chars().next()?.len_utf8()),
        };
        let (piece, after) = rest.split_at(len);
        rest = after;
        Some(piece)
    })
}

/// The length of the name or the number with which a text begins, with its dots and the sign of its exponent.
fn word_len(text: &str) -> usize {
    let bytes = text.as_bytes();
    let is_number = is_number(text.strip_prefix('.').unwrap_or(text));
    let belongs = |at: &usize| match bytes[*at] {
        b'+' | b'-' => is_number && matches!(bytes[at - 1], b'e' | b'E'),
        other => other.is_ascii_alphanumeric() || matches!(other, b'_' | b'.'),
    };
    (0..bytes.len()).take_while(belongs).count()
}

/// Whether a piece is white space, or a comment that has its end.
fn is_space(piece: &str) -> bool {
    match piece.as_bytes() {
        [b'/', b'/', ..] | [b'/', b'*', .., b'*', b'/'] => true,
        [one] => one.is_ascii_whitespace(),
        _ => false,
    }
}

fn is_number(token: &str) -> bool {
    token.starts_with(|first: char| first.is_ascii_digit())
}

fn is_string(token: &str) -> bool {
    token.starts_with(['"', '\''])
}

/// Whether a token is a decimal integer that only fits a floating-point number.
fn is_huge_integer(token: &str) -> bool {
    token.bytes().all(|one| one.is_ascii_digit()) && !token.starts_with('0') && token.parse::<u64>().is_err()
}

/// Whether a token is a string without escapes that `protox` refuses as a name, such as `"_id"` or `"a, b"`.
fn is_odd_name(token: &str) -> bool {
    let [open @ (b'"' | b'\''), name @ .., close] = token.as_bytes() else { return false };
    let is_usual = name.first().is_none_or(u8::is_ascii_alphabetic)
        && name.iter().all(|one| one.is_ascii_alphanumeric() || *one == b'_');
    open == close && !is_usual && !token.contains(['\n', '\\'])
}
