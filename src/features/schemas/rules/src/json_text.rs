//! Reads JSON as people save it.

use crate::invalid;
use serde_json::Value;
use thalweg_proto::ApiError;

/// Parses JSON that may have comments. Also returns the text without comments and white space. Its numbers stay as
/// they were written.
pub(crate) fn parse(text: &str) -> Result<(Value, String), ApiError> {
    match parse_lines(text) {
        // Its lines, and so its comments, may end with a carriage return alone.
        Err(_) if text.contains('\r') => parse_lines(&text.replace("\r\n", "\n").replace('\r', "\n")),
        parsed => parsed,
    }
}

fn parse_lines(text: &str) -> Result<(Value, String), ApiError> {
    // Comments become spaces in `spaced`, so that an error names the right line.
    let (mut spaced, mut compact, mut rest) = (String::new(), String::new(), text);
    while let Some(first) = rest.chars().next() {
        let comment = comment_len(rest);
        let len = if first == '"' { string_len(rest) } else { comment.unwrap_or(first.len_utf8()) };
        let (part, after) = rest.split_at(len);
        if comment.is_some() {
            spaced.extend(part.chars().map(|one| if one == '\n' { one } else { ' ' }));
        } else {
            spaced.push_str(part);
            compact.push_str(if first.is_ascii_whitespace() { "" } else { part });
        }
        rest = after;
    }
    let value = serde_json::from_str(&spaced).map_err(|error| match error.to_string() {
        why if why.starts_with("recursion limit") => invalid("the schema has more than 127 levels of JSON"),
        why => invalid(format!(
            "the schema is not JSON: {why}; Protobuf must be named as its format or schemaType"
        )),
    })?;
    Ok((value, compact))
}

/// The length of the comment with which a text begins. A comment without an end reaches to the end of the text.
pub(crate) fn comment_len(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [b'/', b'/', ..] => Some(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => Some(text[2..].find("*/").map_or(text.len(), |at| at + 4)),
        _ => None,
    }
}

/// The length of the string with which a text begins, with its quotes.
pub(crate) fn string_len(text: &str) -> usize {
    let (bytes, mut at) = (text.as_bytes(), 1);
    while at < bytes.len() && bytes[at] != bytes[0] {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    bytes.len().min(at + 1)
}

/// A value with the keys of all its objects in order.
pub(crate) fn sorted(mut value: Value) -> Value {
    value.sort_all_objects();
    value
}

/// The strings, the other values and the single signs of JSON, without its white space.
pub(crate) fn tokens(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text.trim_ascii_start();
    std::iter::from_fn(move || {
        let is_word = |one: char| one.is_ascii_alphanumeric() || "+-.".contains(one);
        let len = match rest.chars().next()? {
            '"' => string_len(rest),
            first if is_word(first) => rest.find(|one| !is_word(one)).unwrap_or(rest.len()),
            first => first.len_utf8(),
        };
        let (token, after) = rest.split_at(len);
        rest = after.trim_ascii_start();
        Some(token)
    })
}
