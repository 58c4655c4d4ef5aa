//! Reads and changes a `FileDescriptorProto` as a dynamic message. Unlike the generated type, that keeps custom options.

use crate::invalid;
use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use prost_types::FileDescriptorProto;
use thalweg_proto::ApiError;

pub(super) fn decode(encoded: &[u8]) -> Result<DynamicMessage, ApiError> {
    DynamicMessage::decode(FileDescriptorProto::default().descriptor(), encoded)
        .map_err(|error| invalid(format!("the schema is neither a .proto file nor a descriptor: {error}")))
}

/// Visits the file, and each declaration and each set of options in it.
pub(super) fn for_each(file: &mut DynamicMessage, mut visit: impl FnMut(&mut DynamicMessage)) {
    let mut waiting = vec![file];
    while let Some(declaration) = waiting.pop() {
        visit(declaration);
        for (_, value) in declaration.fields_mut() {
            match value {
                Value::Message(inner) => waiting.push(inner),
                Value::List(list) => waiting.extend(list.iter_mut().filter_map(Value::as_message_mut)),
                _ => {}
            }
        }
    }
}

/// The list with this name, if the declaration has one that is not empty.
pub(super) fn list_of<'a>(declaration: &'a mut DynamicMessage, field: &str) -> Option<&'a mut Vec<Value>> {
    if !declaration.has_field_by_name(field) {
        return None;
    }
    declaration.get_field_by_name_mut(field)?.as_list_mut()
}

/// The declarations in the list with this name.
pub(super) fn children<'a>(
    declaration: &'a mut DynamicMessage,
    field: &str,
) -> impl Iterator<Item = &'a mut DynamicMessage> {
    list_of(declaration, field).into_iter().flatten().filter_map(Value::as_message_mut)
}

/// The string with this name, if the declaration has it.
pub(super) fn text_of(declaration: &DynamicMessage, field: &str) -> Option<String> {
    if !declaration.has_field_by_name(field) {
        return None;
    }
    declaration.get_field_by_name(field)?.as_str().map(str::to_owned)
}
