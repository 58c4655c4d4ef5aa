//! The names of fields and of enum values.
//!
//! `prost-reflect` refuses names that `protoc` or Confluent's registry accepts: the fields `id` and `_id` in one message, or
//! the value `UNKNOWN` in two enums. So it gets the second name with a suffix, and [`declared`] takes that off again.

use super::declarations::{children, for_each, text_of};
use prost_reflect::{DynamicMessage, EnumDescriptor, EnumValueDescriptor, Value};
use std::collections::{HashMap, HashSet};

/// Begins a suffix. No identifier has these characters.
const MARK: &str = " #";

/// A name as the schema has it.
pub(super) fn declared(name: &str) -> &str {
    name.rsplit_once(MARK).map_or(name, |(declared, _)| declared)
}

/// The JSON name of a field as the schema has it. It can be any text, and has a suffix if the field's name has one.
pub(super) fn declared_json_name<'a>(name: &str, json_name: &'a str) -> &'a str {
    if name.contains(MARK) { declared(json_name) } else { json_name }
}

/// The value that has this name in the schema.
pub(super) fn enum_value(of: &EnumDescriptor, name: &str) -> Option<EnumValueDescriptor> {
    of.get_value_by_name(name).or_else(|| of.get_value_by_name(&format!("{name}{MARK}{}", of.name())))
}

/// The name that a field has in JSON by default.
pub(super) fn json_name(name: &str) -> String {
    let mut parts = name.split('_');
    let mut joined = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let mut letters = part.chars();
        joined.extend(letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters));
    }
    joined
}

/// Adds a suffix to each name of a file that the library would refuse.
pub(super) fn add_suffixes(file: &mut DynamicMessage) {
    let is_proto3 = text_of(file, "syntax").as_deref() == Some("proto3");
    for_each(file, |scope| {
        separate_fields(scope, is_proto3);
        separate_enum_values(scope);
    });
}

fn separate_fields(message: &mut DynamicMessage, is_proto3: bool) {
    let mut folded_names = HashSet::new();
    let mut json_names = HashSet::new();
    // A name that occurs twice gets the same suffix, and so stays an error.
    let mut suffixes = HashMap::new();
    for (index, field) in children(message, "field").enumerate() {
        let name = text_of(field, "name").unwrap_or_default();
        let in_json = text_of(field, "json_name").unwrap_or_else(|| json_name(&name));
        let is_similar = is_proto3 && !folded_names.insert(name.replace('_', "").to_ascii_lowercase());
        let shares_json_name = !json_names.insert(in_json.clone());
        let suffix = (is_similar || shares_json_name).then_some(index);
        if let Some(suffix) = suffixes.entry(name.clone()).or_insert(suffix) {
            field.set_field_by_name("name", Value::String(format!("{name}{MARK}{suffix}")));
            field.set_field_by_name("json_name", Value::String(format!("{in_json}{MARK}{suffix}")));
        }
    }
}

fn separate_enum_values(scope: &mut DynamicMessage) {
    // For each name, the index of the first enum that has it.
    let mut owners = HashMap::new();
    for (index, enumeration) in children(scope, "enum_type").enumerate() {
        let suffix = text_of(enumeration, "name").unwrap_or_default();
        for value in children(enumeration, "value") {
            let name = text_of(value, "name").unwrap_or_default();
            if *owners.entry(name.clone()).or_insert(index) != index {
                value.set_field_by_name("name", Value::String(format!("{name}{MARK}{suffix}")));
            }
        }
    }
}

/// The reverse of [`add_suffixes`].
pub(super) fn remove_suffixes(file: &mut DynamicMessage) {
    for_each(file, |declaration| {
        if text_of(declaration, "name").is_some_and(|name| name.contains(MARK)) {
            for field in ["name", "json_name"] {
                if let Some(name) = text_of(declaration, field) {
                    declaration.set_field_by_name(field, Value::String(declared(&name).to_owned()));
                }
            }
        }
    });
}
