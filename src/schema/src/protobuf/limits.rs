//! Opens files within limits. Without them, `protox` would overflow its stack, or need time and memory that grow faster
//! than a file.

use crate::json_text::{comment_len, string_len};
use crate::{MAX_NAME_BYTES, MAX_NESTING, too_deep};
use prost::Message;
use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use prost_types::FileDescriptorProto;
use protox::Error;
use protox::file::File;

/// The most messages, fields, values, options and ranges of one file.
const MAX_DECLARATIONS: usize = 50_000;
/// The most parts of an option's name. Each is a level of its value.
const MAX_OPTION_PARTS: usize = 16;
/// With more declarations, errors about names and types have no line numbers. The library searches all declarations
/// for each error and each option.
const MAX_DECLARATIONS_WITH_LINES: usize = 1_000;

pub(super) fn from_text(name: &str, text: &str) -> Result<File, Error> {
    check_nesting(text)?;
    let file = File::from_source(name, text).map_err(|error| {
        match text.lines().any(|line| line.starts_with("edition")) {
            true => Error::new("editions are not supported; use proto2 or proto3"),
            false => error,
        }
    })?;
    let without_lines =
        FileDescriptorProto { source_code_info: None, ..file.file_descriptor_proto().clone() };
    let count = check_file(&decode(&without_lines.encode_to_vec())?, true)?;
    Ok(if count > MAX_DECLARATIONS_WITH_LINES {
        File::from_file_descriptor_proto(without_lines)
    } else {
        file
    })
}

pub(super) fn from_descriptor(name: &str, encoded: &[u8]) -> Result<File, Error> {
    let mut file = decode(encoded)?;
    file.clear_field_by_name("source_code_info");
    file.set_field_by_name("name", Value::String(name.to_owned()));
    check_file(&file, false)?;
    File::decode_file_descriptor_proto(&file.encode_to_vec()[..]).map_err(not_a_descriptor)
}

/// Unlike `FileDescriptorProto`, the result keeps custom options.
pub(super) fn decode(encoded: &[u8]) -> Result<DynamicMessage, Error> {
    DynamicMessage::decode(FileDescriptorProto::default().descriptor(), encoded).map_err(not_a_descriptor)
}

fn not_a_descriptor(error: prost::DecodeError) -> Error {
    Error::new(format!("the schema is neither a .proto file nor a descriptor: {error}"))
}

/// Returns the number of declarations.
fn check_file(file: &DynamicMessage, is_text: bool) -> Result<usize, Error> {
    let len = |of: &DynamicMessage, field| {
        of.get_field_by_name(field).and_then(|name| Some(name.as_str()?.len())).unwrap_or(0)
    };
    // Each declaration, with the length of its full name.
    let (mut waiting, mut count) = (vec![(file, len(file, "package"))], 0);
    while let Some((declared, full_name)) = waiting.pop() {
        count += 1;
        let used = ["type_name", "extendee", "input_type", "output_type"].map(|field| len(declared, field));
        let parts = declared.get_field_by_name("name").and_then(|name| Some(name.as_list()?.len()));
        let why = match declared.descriptor().name() {
            _ if count > MAX_DECLARATIONS => {
                format!("a file has at most {MAX_DECLARATIONS} messages, fields, values and options")
            }
            _ if full_name > MAX_NAME_BYTES || used.iter().any(|len| *len > MAX_NAME_BYTES + 1) => {
                format!("a name has at most {MAX_NAME_BYTES} bytes with its package")
            }
            "UninterpretedOption" if !is_text => {
                "the descriptor has an option that is not interpreted".to_owned()
            }
            "UninterpretedOption" if parts > Some(MAX_OPTION_PARTS) => {
                format!("an option's name has at most {MAX_OPTION_PARTS} parts")
            }
            "UninterpretedOption" => continue,
            _ => {
                let values = declared
                    .fields()
                    .flat_map(|(_, value)| value.as_list().unwrap_or(std::slice::from_ref(value)));
                waiting.extend(values.filter_map(Value::as_message).map(|inner| match len(inner, "name") {
                    0 => (inner, full_name),
                    own => (inner, full_name + 1 + own),
                }));
                continue;
            }
        };
        return Err(Error::new(why));
    }
    Ok(count)
}

/// Refuses a text that would overflow the parser's stack.
fn check_nesting(mut text: &str) -> Result<(), Error> {
    let mut depth = 0_usize;
    while let Some(first) = text.chars().next() {
        match first {
            '{' | '[' | '<' if depth == MAX_NESTING => return Err(Error::new(too_deep().message)),
            '{' | '[' | '<' => depth += 1,
            '}' | ']' | '>' => depth = depth.saturating_sub(1),
            // In the value of an option, this begins a comment, which could hide quotes from this function.
            '#' => return Err(Error::new("a comment must begin with // or /*")),
            _ => {}
        }
        let len = if matches!(first, '"' | '\'') { Some(string_len(text)) } else { comment_len(text) };
        text = &text[len.unwrap_or(first.len_utf8())..];
    }
    Ok(())
}
