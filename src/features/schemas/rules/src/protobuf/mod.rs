//! Protobuf schemas. Clients send either the text of a file, or its `FileDescriptorProto` in base64.

mod compare;
mod data;
mod declarations;
mod field;
mod known_files;
mod limits;
mod link;
mod meaning;
mod names;
mod options;
mod print;
mod record_types;
mod source;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use compare::compare;
pub(crate) use data::Codec;
pub(crate) use link::Linked;
pub(crate) use meaning::misreadings;

use crate::parsed::{Forms, Referenced};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use link::link;
use print::{Style, print};
use prost::Message;
use prost_types::FileDescriptorProto;
use prost_types::field_descriptor_proto::Label;
use source::ProtoSource;
use std::collections::HashSet;
use thalweg_proto::ApiError;

/// The name of the file that is being parsed, as in Confluent's registry.
const OWN_NAME: &str = "default";

pub(crate) fn parse(text: &str, referenced: &[Referenced<'_>]) -> Result<(Linked, Forms), ApiError> {
    let is_generated = source::encoded_descriptor(text).is_some();
    // A descriptor can have what no text can say, so its text is linked again.
    let stored = if is_generated { print(&link(text, referenced)?, Style::Exact)? } else { text.to_owned() };
    let linked = link(&stored, referenced)?;
    let form = |style| match linked.option_error {
        None => print(&linked, style),
        // Only the text has all options.
        Some(_) => Ok(text::in_fixed_layout(&stored)),
    };
    let exact = form(Style::Exact)?;
    let normal = form(Style::Normal)?;
    let warnings = Vec::from_iter(linked.option_error.as_ref().map(|error| {
        format!("an option cannot be resolved, so the options are only kept as text: {}", error.message)
    }));
    Ok((linked, Forms { stored, exact, normal, inlined: None, is_generated, broken_rule: None, warnings }))
}

/// The full name of the message that a writer of the subject gets if it names none.
pub(crate) fn default_message(linked: &Linked, subject: &str) -> Option<String> {
    Some(record_types::default_message(&linked.file_of_records, subject)?.full_name().to_owned())
}

/// The full names of the messages that full validation accepts under a subject `TOPIC-value`.
pub(crate) fn topic_messages(linked: &Linked) -> Vec<String> {
    record_types::topic_messages(&linked.file_of_records)
        .map(|message| message.full_name().to_owned())
        .collect()
}

/// The paths of the files that a file imports, apart from those that need no reference.
pub(crate) fn imports(text: &str) -> Vec<String> {
    let imports = ProtoSource::parse(OWN_NAME, text).map(|source| source.imports).unwrap_or_default();
    let paths = imports.into_iter().map(|import| import.path);
    paths
        .filter(|path| known_files::source(path).is_none() && known_files::built_in(path).is_none())
        .collect()
}

/// The descriptor in base64 of the file with maps in the place of their entries, if it has such entries. Karapace stores the
/// maps of generated code so.
pub(crate) fn with_maps(linked: &Linked) -> Option<String> {
    let original = FileDescriptorProto::decode(&as_declared(linked)[..]).ok()?;
    let mut changed = original.clone();
    let mut waiting = Vec::from_iter(&mut changed.message_type);
    while let Some(message) = waiting.pop() {
        let lists = message.field.iter().filter(|field| field.label() == Label::Repeated);
        let listed: HashSet<_> = lists.filter_map(|field| field.type_name().rsplit('.').next()).collect();
        for entry in &mut message.nested_type {
            let fields = entry.field.iter().map(|field| (field.name(), field.number()));
            if entry.name().ends_with("Entry")
                && fields.eq([("key", 1), ("value", 2)])
                && listed.contains(entry.name())
            {
                entry.options.get_or_insert_default().map_entry = Some(true);
            }
        }
        waiting.extend(&mut message.nested_type);
    }
    (changed != original).then(|| STANDARD.encode(changed.encode_to_vec()))
}

/// The file's descriptor in base64, with its custom options and without its comments.
pub(crate) fn descriptor(linked: &Linked) -> String {
    STANDARD.encode(as_declared(linked))
}

/// The encoded descriptor, without the changes that linking has needed.
fn as_declared(linked: &Linked) -> Vec<u8> {
    let encoded = linked.file.encode_to_vec();
    let Ok(mut file) = declarations::decode(&encoded) else { return encoded };
    file.clear_field_by_name("source_code_info");
    names::remove_suffixes(&mut file);
    source::set_imports(&mut file, &linked.imports);
    file.encode_to_vec()
}
