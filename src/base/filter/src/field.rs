//! Finds a field in JSON.

use crate::outcome::{Doubt, Outcome};
use thalweg_json::walk;

/// The most objects and arrays around a field. Each level reads its text once more.
const MAX_DEPTH: usize = 32;
/// The members of a decoded Protobuf `Any` whose type is not known.
const UNREAD_ANY: [&str; 2] = ["@type", "@unknown"];

/// Whether `test` holds for the JSON of a field with this path. A number in the path selects an element of an array.
/// Without one, any element counts. Data that is no JSON has no fields.
pub(crate) fn any(data: &[u8], names: &[String], test: &dyn Fn(&str) -> Outcome) -> Outcome {
    let json = str::from_utf8(data).unwrap_or_default();
    within(json.trim_start_matches('\u{feff}').trim_start(), names, test, 0)
}

fn within(json: &str, names: &[String], test: &dyn Fn(&str) -> Outcome, depth: usize) -> Outcome {
    let inner = |part: &str, names: &[String]| within(part, names, test, depth + 1);
    match (json.as_bytes().first(), names) {
        _ if depth > MAX_DEPTH => Outcome::Fails,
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
    walked.map_or(Outcome::Fails, |()| outcome)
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
        _ => Outcome::Fails,
    }
}
