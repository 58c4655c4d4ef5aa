//! The other schemas that the text of a schema uses, for tools that register files.

use crate::{avro, json, json_text, protobuf};
use percent_encoding::percent_decode_str;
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
        SchemaFormat::Json => Vec::from_iter(json::imports(text).unwrap_or_default()),
    }
}

/// The full names of the types that a schema in Avro defines.
pub fn defined_types(text: &str) -> BTreeSet<String> {
    let parsed = json_text::parse(text.trim_start_matches('\u{feff}'));
    parsed.map(|(schema, _)| avro::type_names(&schema).0).unwrap_or_default()
}

/// The address that a JSON Schema gives itself.
pub fn declared_id(text: &str) -> Option<String> {
    let (schema, _) = json_text::parse(text.trim_start_matches('\u{feff}')).ok()?;
    schema["$id"].as_str().or(schema["id"].as_str()).map(|id| id.trim_end_matches('#').to_owned())
}

/// The address in a `$ref` as the path of a file: without its scheme, host and escapes.
pub fn path_of_address(address: &str) -> String {
    let path = match address.split_once("://") {
        Some((_, rest)) => rest.find('/').map_or("", |at| &rest[at..]),
        None => address,
    };
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}
