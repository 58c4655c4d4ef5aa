//! Finds a field in JSON.

use crate::outcome::{Doubt, Outcome};
use thalweg_json::walk;

/// The most objects and arrays around a field. Each level reads its text once more.
const MAX_DEPTH: usize = 32;
/// The members of a decoded Protobuf `Any` whose type is not known.
const UNREAD_ANY: [&str; 2] = ["@type", "@unknown"];
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Whether `test` holds for the JSON of a field with this path. A number in the path selects an element of an array.
/// Without one, any element counts. Other text has no fields, but data that only resembles JSON might have them.
pub(crate) fn any(data: &[u8], names: &[String], test: &dyn Fn(&str) -> Outcome) -> Outcome {
    let data = data.strip_prefix(BYTE_ORDER_MARK).unwrap_or(data).trim_ascii_start();
    if !may_have_field(data, names) {
        return Outcome::Fails;
    }
    match str::from_utf8(data) {
        Ok(json) => within(json, names, test, 0),
        Err(_) => Outcome::Open(Doubt::InvalidJson),
    }
}

/// Whether data has the shape for a field with this path. A log line such as `[12:00] started` has no named field.
fn may_have_field(data: &[u8], names: &[String]) -> bool {
    let begins_with_index = names.first().is_some_and(|name| name.parse::<usize>().is_ok());
    match data.first() {
        Some(b'{') => true,
        Some(b'[') => begins_with_index || has_object_as_element(data),
        _ => false,
    }
}

/// Whether a brace stands where an element of an array begins.
fn has_object_as_element(array: &[u8]) -> bool {
    memchr::memchr_iter(b'{', array).any(|at| matches!(array[..at].trim_ascii_end(), [.., b'[' | b',']))
}

fn within(json: &str, names: &[String], test: &dyn Fn(&str) -> Outcome, depth: usize) -> Outcome {
    let inner = |part: &str, names: &[String]| within(part, names, test, depth + 1);
    match (json.as_bytes().first(), names) {
        _ if depth > MAX_DEPTH => Outcome::Open(Doubt::TooDeep),
        (_, []) => test(json),
        (Some(b'['), [first, rest @ ..]) => match first.parse() {
            Ok(index) => in_array(json, Some(index), |element| inner(element, rest)),
            Err(_) => in_array(json, None, |element| inner(element, names)),
        },
        (Some(b'{'), [first, rest @ ..]) => in_object(json, first, |value| inner(value, rest)),
        _ => Outcome::Fails,
    }
}

/// Tests the element with this index or, without one, whether any element passes.
pub(crate) fn in_array(json: &str, wanted: Option<usize>, test: impl Fn(&str) -> Outcome) -> Outcome {
    let mut outcome = Outcome::Fails;
    let mut index = 0;
    let walked = walk::elements(json, |element| {
        if wanted.is_none_or(|wanted| wanted == index) {
            outcome = outcome.or(|| test(element));
        }
        index += 1;
        Ok(())
    });
    walked.map_or(Outcome::Open(Doubt::InvalidJson), |()| outcome)
}

fn in_object(json: &str, wanted: &str, test: impl Fn(&str) -> Outcome) -> Outcome {
    let mut outcome: Option<Outcome> = None;
    let mut members = 0;
    let mut members_of_any = 0;
    let walked = walk::fields(json, |name, value| {
        if name == wanted {
            outcome = Some(outcome.unwrap_or(Outcome::Fails).or(|| test(value)));
        }
        members += 1;
        members_of_any += usize::from(UNREAD_ANY.contains(&name));
        Ok(())
    });
    let is_unread_any = members == UNREAD_ANY.len() && members_of_any == members;
    match (walked, outcome) {
        (Ok(()), Some(outcome)) => outcome,
        (Ok(()), None) if is_unread_any => Outcome::Open(Doubt::UnreadAny),
        (Ok(()), None) => Outcome::Fails,
        (Err(_), _) => Outcome::Open(Doubt::InvalidJson),
    }
}
