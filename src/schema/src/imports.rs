//! The other schemas that the text of a schema uses, for tools that register files.

use crate::{avro, json, json_text, protobuf};
use std::collections::BTreeSet;
use thalweg_proto::v1::SchemaFormat;

/// The names for which a schema may need a reference: Avro's full names, the paths of imports, or the addresses in a
/// `$ref`. Empty if the text cannot be parsed.
pub fn imports(format: SchemaFormat, text: &str) -> Vec<String> {
    let text = text.trim_start_matches('\u{feff}');
    let schema = || json_text::parse(text).map(|(schema, _)| schema).unwrap_or_default();
    match format {
        SchemaFormat::Unspecified | SchemaFormat::Avro => Vec::from_iter(avro::type_names(&schema()).1),
        SchemaFormat::Protobuf => protobuf::imports(text),
        SchemaFormat::Json => Vec::from_iter(json::imports(&schema())),
    }
}

/// The full names of the types that a schema in Avro defines.
pub fn defined_types(text: &str) -> BTreeSet<String> {
    let parsed = json_text::parse(text.trim_start_matches('\u{feff}'));
    parsed.map(|(schema, _)| avro::type_names(&schema).0).unwrap_or_default()
}
