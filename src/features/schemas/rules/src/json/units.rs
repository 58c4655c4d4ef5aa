//! The logical types of Kafka Connect and Debezium. They are annotations, but they say what a number means.

use super::graph::{Node, Types};
use super::value::Json;
use crate::compare::Budget;
use crate::shortened;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const TITLES: [&str; 2] = ["org.apache.kafka.connect.data.", "io.debezium.time."];

/// The logical type of a schema in words, with its scale.
pub(super) fn unit_of(schema: &Json) -> Option<String> {
    let title =
        schema.text_of("title").filter(|title| TITLES.iter().any(|start| title.starts_with(start)))?;
    Some(match schema.pointer("/connect.parameters/scale").and_then(Json::as_str) {
        Some(scale) => format!("{title} with the scale {scale}"),
        None => title.to_owned(),
    })
}

pub(super) fn warn_of_changes(reader: &Types, writer: &Types, budget: &mut Budget) {
    if reader.units.is_empty() || writer.units.is_empty() {
        return;
    }
    let of_reader = by_path(reader);
    for (path, written) in by_path(writer) {
        if let Some(read) = of_reader.get(&path)
            && let Some((written, read)) = written.difference(read).next().zip(read.first())
        {
            let field =
                if path.is_empty() { path } else { format!("field {}: ", path.trim_start_matches('.')) };
            budget.warn(format_args!("{field}the writer has {written}, and the reader {read}"));
        }
    }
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
