//! The limits of a file. Without them, linking would overflow its stack, or need time and memory that grow faster than
//! the file.

use crate::{MAX_NAME_BYTES, invalid};
use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use thalweg_proto::ApiError;

/// The most messages, fields, values, options and ranges of one file.
const MAX_DECLARATIONS: usize = 50_000;
/// The most parts of an option's name. Each is a level of its value.
const MAX_OPTION_PARTS: usize = 16;

/// Returns the number of declarations.
pub(super) fn check_file(file: &DynamicMessage, is_text: bool) -> Result<usize, ApiError> {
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
        return Err(invalid(why));
    }
    Ok(count)
}
