//! Parses a filter. What is not a condition on a part of the record is text to find anywhere.

use crate::compare::{Comparison, OPERATORS};
use crate::text::Text;
use crate::{Condition, MAX_BYTES, Part, Test};

const AND: &str = " AND ";
const OR: &str = " OR ";
/// The most conditions of a filter.
const MAX_CONDITIONS: usize = 16;
/// The most names in the path to a field.
const MAX_NAMES: usize = 16;

pub(crate) fn conditions(mut rest: &str) -> Result<Vec<Condition>, String> {
    if rest.len() > MAX_BYTES {
        return Err(format!("a filter has at most {MAX_BYTES} bytes"));
    }
    let mut conditions = Vec::new();
    while !rest.is_empty() {
        if conditions.len() == MAX_CONDITIONS {
            return Err(format!("a filter has at most {MAX_CONDITIONS} conditions"));
        }
        let start = rest;
        let (part, test) = condition(&mut rest)?;
        let text = start[..start.len() - rest.len()].trim_end_matches(AND).trim().to_owned();
        conditions.push(Condition { text, part, test });
    }
    Ok(conditions)
}

/// Takes one condition, and the `AND` behind it.
fn condition(rest: &mut &str) -> Result<(Part, Test), String> {
    let mut after = rest.trim_start();
    if let Some(part) = part(&mut after) {
        if matches!(&part, Part::Key(names) | Part::Value(names) if names.len() > MAX_NAMES) {
            return Err(format!("the path to a field has at most {MAX_NAMES} names"));
        }
        if let Some(text) = after.strip_prefix(':') {
            *rest = text.trim_start_matches(|sign| sign == ' ' && !text.starts_with(AND));
            return Ok((part, Test::Contains(Text::new(until_and(rest)?).into())));
        }
        let operator =
            OPERATORS.iter().find_map(|(sign, holds)| Some((after.trim_start().strip_prefix(sign)?, holds)));
        if let Some((operand, holds)) = operator.filter(|_| part != Part::Any) {
            *rest = operand;
            let comparison = match quoted_operand(rest)? {
                Some(text) => Comparison::with_text(*holds, text),
                None => Comparison::with_word(*holds, until_and(rest)?.trim()),
            };
            return Ok((part, Test::Compare(comparison)));
        }
    }
    Ok((Part::Any, Test::Contains(Text::new(until_and(rest)?).into())))
}

/// Takes the name of a part, such as `value.customer.id`.
fn part(rest: &mut &str) -> Option<Part> {
    if let Some(after) = rest.strip_prefix("header.") {
        *rest = after;
        return name(rest, ":=!<>").map(Part::Header);
    }
    let (word, after) =
        ["key", "value", "text"].iter().find_map(|word| Some((*word, rest.strip_prefix(word)?)))?;
    *rest = after;
    let mut names = Vec::new();
    while let Some(after) = rest.strip_prefix('.') {
        *rest = after;
        names.push(name(rest, ":=!<>.")?);
    }
    match word {
        "key" => Some(Part::Key(names)),
        "value" => Some(Part::Value(names)),
        _ => names.is_empty().then_some(Part::Any),
    }
}

/// Takes a name in quotes, or up to one of these signs.
fn name(rest: &mut &str, ends: &str) -> Option<String> {
    if rest.starts_with('"') {
        return quoted(rest);
    }
    let name = rest[..rest.find(|sign| ends.contains(sign))?].trim_end();
    *rest = &rest[name.len()..];
    (!name.is_empty() && !name.contains(AND)).then(|| name.to_owned())
}

/// Takes a string of JSON.
fn quoted(rest: &mut &str) -> Option<String> {
    let mut strings = serde_json::Deserializer::from_str(rest).into_iter();
    let text = strings.next()?.ok()?;
    *rest = &rest[strings.byte_offset()..];
    Some(text)
}

/// Takes an operand if it is in quotes, and the `AND` behind it.
fn quoted_operand(rest: &mut &str) -> Result<Option<String>, String> {
    if !rest.trim_start().starts_with('"') {
        return Ok(None);
    }
    let text = quoted(rest).ok_or("a text in quotes must be a string of JSON, with \\\" for a quote")?;
    match until_and(rest)?.trim() {
        "" => Ok(Some(text)),
        more => Err(format!("write AND between the text in quotes and {more}")),
    }
}

/// Takes the text up to the next `AND`, and that too. An `OR` is refused, because it would count as part of the text.
fn until_and<'a>(rest: &mut &'a str) -> Result<&'a str, String> {
    let (text, after) = rest.split_once(AND).unwrap_or((rest, ""));
    if text.contains(OR) {
        return Err(
            "a filter has no OR; search for each alternative separately. To find the word, write it in \
            lowercase, or put the operand of a comparison in quotes"
                .to_owned(),
        );
    }
    *rest = after;
    Ok(text)
}
