//! Generates the list that `scan.rs` of the crate `thalweg-proto` includes.

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};
use std::collections::{BTreeMap, BTreeSet};

/// The beginning of the full names of the public API's messages.
const PUBLIC: &str = ".thalweg.v1.";

/// The source of `fields_of` in `scan.rs`: the paths to the repeated fields of each request of the public
/// API.
pub fn repeated_fields(protos: &FileDescriptorSet) -> String {
    let public = || protos.file.iter().filter(|file| file.package() == "thalweg.v1");
    let mut messages = BTreeMap::new();
    let mut unnamed: Vec<_> =
        public().flat_map(|file| &file.message_type).map(|message| (PUBLIC.to_owned(), message)).collect();
    while let Some((scope, message)) = unnamed.pop() {
        let name = format!("{scope}{}", message.name());
        unnamed.extend(message.nested_type.iter().map(|nested| (format!("{name}."), nested)));
        messages.insert(name, message);
    }
    let methods = public().flat_map(|file| &file.service).flat_map(|service| &service.method);
    let requests: BTreeSet<&str> = methods.map(|method| method.input_type()).collect();
    let mut source = "fn fields_of(request: TypeId) -> &'static [Field] {\n".to_owned();
    for request in requests {
        if let (Some(name), Some(fields)) = (request.strip_prefix(PUBLIC), paths(&messages, request)) {
            let fields = format!("const FIELDS: &[Field] = &[{fields}]; return FIELDS;");
            source += &format!("    if request == TypeId::of::<v1::{name}>() {{ {fields} }}\n");
        }
    }
    source + "    &[]\n}\n"
}

/// The fields of a message that are repeated or contain repeated fields, as a list of `Field`. `None` if
/// there are none. Lists of numbers are left out, because they need at most eight times their encoded size.
fn paths(messages: &BTreeMap<String, &DescriptorProto>, message: &str) -> Option<String> {
    let mut found = Vec::new();
    for field in &messages.get(message)?.field {
        let (number, name, inside) = (field.number(), field.name(), paths(messages, field.type_name()));
        if field.label() == Label::Repeated
            && matches!(field.r#type(), Type::Message | Type::String | Type::Bytes)
        {
            let count = match field.type_name() {
                ".thalweg.v1.Record" => "records",
                ".thalweg.v1.Header" => "headers",
                _ => "counted",
            };
            found.push(format!("{count}({number}, {name:?}, &[{}])", inside.unwrap_or_default()));
        } else if let Some(inside) = inside {
            found.push(format!("inside({number}, &[{inside}])"));
        }
    }
    (!found.is_empty()).then(|| found.join(", "))
}
