//! [`Field`]: a field of a message, or an extension of it. The data does not tell them apart.

use super::names::{declared, declared_json_name};
use prost_reflect::{
    DynamicMessage, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, Value,
};
use std::collections::BTreeMap;

/// The fields and extensions of a message, by their numbers.
pub(super) type Fields = BTreeMap<u32, Field>;

pub(super) enum Field {
    Own(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

/// Defines methods that both descriptors have.
macro_rules! of_both {
    ($($method:ident -> $result:ty),*) => {
        $(pub(super) fn $method(&self) -> $result {
            match self {
                Field::Own(field) => field.$method(),
                Field::Extension(extension) => extension.$method(),
            }
        })*
    };
}

impl Field {
    of_both!(
        number -> u32, kind -> Kind, is_list -> bool, is_map -> bool, is_group -> bool, supports_presence -> bool,
        default_value -> Value, options -> DynamicMessage, parent_file -> FileDescriptor
    );

    /// Of several extensions with one number, the first counts.
    pub(super) fn all_of(message: &MessageDescriptor) -> Fields {
        let mut fields = Fields::new();
        for field in message.fields().map(Field::Own).chain(message.extensions().map(Field::Extension)) {
            fields.entry(field.number()).or_insert(field);
        }
        fields
    }

    /// Its name in the schema. For an extension, its full name in brackets.
    pub(super) fn name(&self) -> &str {
        match self {
            Field::Own(field) => declared(field.name()),
            Field::Extension(extension) => extension.json_name(),
        }
    }

    pub(super) fn json_name(&self) -> &str {
        match self {
            Field::Own(field) => declared_json_name(field.name(), field.json_name()),
            Field::Extension(extension) => extension.json_name(),
        }
    }

    pub(super) fn is_required(&self) -> bool {
        matches!(self, Field::Own(field) if field.is_required())
    }

    pub(super) fn is_in_map_entry(&self) -> bool {
        matches!(self, Field::Own(field) if field.parent_message().is_map_entry())
    }

    pub(super) fn declares_default(&self) -> bool {
        let declaration = match self {
            Field::Own(field) => field.field_descriptor_proto(),
            Field::Extension(extension) => extension.field_descriptor_proto(),
        };
        declaration.default_value.is_some()
    }
}
