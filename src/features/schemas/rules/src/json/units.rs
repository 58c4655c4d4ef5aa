//! The annotations that say what a value means: the types of Kafka Connect and Debezium, and `contentEncoding`.

use super::graph::{Node, Types};
use super::value::Json;
use crate::compare::Budget;
use crate::meaning::Misreadings;
use crate::shortened;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use thalweg_proto::ApiError;

const TITLES: [&str; 2] = ["org.apache.kafka.connect.data.", "io.debezium.time."];

/// Connect's types of numbers, the narrowest first. Each has an example of what it does with a number of a wider one.
const NUMBERS: [(&str, &str); 6] = [
    ("int8", "129 is read as -127"),
    ("int16", "32769 is read as -32767"),
    ("float32", "16777217 is read as 16777216"),
    ("int32", "5000000000 is read as 705032704"),
    ("float64", "9007199254740993 is read as 9007199254740992"),
    ("int64", ""),
];

/// What the annotations of a schema say about its values.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unit {
    /// A type of time, in words.
    Time(String),
    /// A decimal with its scale, or the encoding of a text, in words.
    Form(String),
    /// A position in [`NUMBERS`].
    Number(usize),
}

pub(super) fn unit_of(schema: &Json) -> Option<Unit> {
    if let Some(title) = schema.text_of("title")
        && TITLES.iter().any(|start| title.starts_with(start))
    {
        return Some(match schema.pointer("/connect.parameters/scale").and_then(Json::as_str) {
            Some(scale) => Unit::Form(format!("{title} with the scale {scale}")),
            None if title.ends_with(".Decimal") => Unit::Form(title.to_owned()),
            // Both have these two, with the same units.
            None if title.ends_with(".Date") => Unit::Time("Date".to_owned()),
            None if title.ends_with(".Time") => Unit::Time("Time".to_owned()),
            None => Unit::Time(title.to_owned()),
        });
    }
    if let Some(encoding) = schema.text_of("contentEncoding") {
        return Some(Unit::Form(format!("the contentEncoding {}", encoding.to_ascii_lowercase())));
    }
    let of_connect = schema.text_of("connect.type")?;
    NUMBERS.iter().position(|(name, _)| *name == of_connect).map(Unit::Number)
}

/// How a field with the units `read` misreads a unit that it lacks.
fn misreading(read: &BTreeSet<&Unit>, written: &Unit) -> Option<String> {
    // The widest number comes last.
    let closest = if matches!(written, Unit::Number(_)) { *read.last()? } else { *read.first()? };
    match (closest, written) {
        (Unit::Time(read) | Unit::Form(read), Unit::Time(written) | Unit::Form(written)) => {
            Some(format!("the unit is another one, so a value of {written} is read as one of {read}"))
        }
        (Unit::Time(read), Unit::Number(_)) => {
            Some(format!("only the reader has a type of time, so a plain 1000 is read as the {read} 1000"))
        }
        (Unit::Number(read), Unit::Number(written)) if read < written => {
            let (name, example) = NUMBERS[*read];
            Some(format!("the writer has {} and the reader {name}, so {example}", NUMBERS[*written].0))
        }
        _ => None,
    }
}

/// Whether a schema has a [`Unit`].
pub(crate) fn has_units(types: &Types) -> bool {
    !types.units.is_empty()
}

/// The fields that have another unit for the reader.
pub(crate) fn misreadings(
    reader: &Types,
    writer: &Types,
    budget: &mut Budget,
) -> Result<Misreadings, ApiError> {
    budget.spend((reader.weight() + writer.weight()) / 8)?;
    let mut found = Misreadings::default();
    let of_reader = by_path(reader);
    for (path, written) in by_path(writer) {
        if let Some(read) = of_reader.get(&path)
            && let Some(why) = written.difference(read).find_map(|unit| misreading(read, unit))
        {
            found.add(path.clone(), path.trim_start_matches('.'), why, budget)?;
        }
    }
    Ok(found)
}

/// The units by the path of their field. A schema that several fields use has the shortest path.
fn by_path(types: &Types) -> BTreeMap<String, BTreeSet<&Unit>> {
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    let mut seen = BTreeSet::new();
    let mut waiting = VecDeque::from([(types.root, String::new())]);
    while let Some((id, path)) = waiting.pop_front() {
        if let Some(unit) = types.units.get(&id) {
            found.entry(path.clone()).or_default().insert(unit);
        }
        if !seen.insert(id) {
            continue;
        }
        let mut visit = |id, step: &str| waiting.push_back((id, shortened(&format!("{path}{step}"), 200)));
        types.nodes[id].inner().into_iter().for_each(|inner| visit(inner, ""));
        if let Node::Plain(plain) = &types.nodes[id] {
            plain.properties.iter().for_each(|(name, id)| visit(*id, &format!(".{name}")));
            plain.other_items.into_iter().chain(plain.other_properties).for_each(|id| visit(id, "[]"));
        }
    }
    found
}
