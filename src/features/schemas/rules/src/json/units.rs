//! The logical types of Kafka Connect and Debezium. They are annotations, but they say what a number means.

use super::graph::{Node, Types};
use super::value::Json;
use crate::compare::Budget;
use crate::meaning::Misreadings;
use crate::shortened;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use thalweg_proto::ApiError;

const TITLES: [&str; 2] = ["org.apache.kafka.connect.data.", "io.debezium.time."];

/// The logical type of a schema in words, with its scale.
pub(super) fn unit_of(schema: &Json) -> Option<String> {
    let title =
        schema.text_of("title").filter(|title| TITLES.iter().any(|start| title.starts_with(start)))?;
    Some(match schema.pointer("/connect.parameters/scale").and_then(Json::as_str) {
        Some(scale) => format!("{title} with the scale {scale}"),
        // Both have these two, with the same units.
        None if title.ends_with(".Date") => "Date".to_owned(),
        None if title.ends_with(".Time") => "Time".to_owned(),
        None => title.to_owned(),
    })
}

/// Whether a schema has one of these logical types.
pub(crate) fn has_units(types: &Types) -> bool {
    !types.units.is_empty()
}

/// The fields that have another logical type or scale for the reader.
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
            && let Some((written, read)) = written.difference(read).next().zip(read.first())
        {
            let why = format!("the unit is another one, so a value of {written} is read as one of {read}");
            found.add(path.clone(), path.trim_start_matches('.'), why, budget)?;
        }
    }
    Ok(found)
}

/// The logical types by the path of their field. A schema that several fields use has the shortest path.
fn by_path(types: &Types) -> BTreeMap<String, BTreeSet<&str>> {
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    let mut seen = BTreeSet::new();
    let mut waiting = VecDeque::from([(types.root, String::new())]);
    while let Some((id, path)) = waiting.pop_front() {
        if let Some(unit) = types.units.get(&id) {
            found.entry(path.clone()).or_default().insert(unit.as_str());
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
