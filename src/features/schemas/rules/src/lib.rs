//! The rules of the schema registry, as pure code (design/schemas.md).
//!
//! [`Parsed`] is a checked schema in Avro, Protobuf or JSON Schema. [`Registry`] is the state of all subjects. It answers
//! requests, and turns changes into the records of the topic `__schemas`. [`RecordReader`] validates and decodes records
//! that name a schema, and [`Encoder`] makes them from JSON. Nothing here reads a file or the network.
#![forbid(unsafe_code)]

mod avro;
mod compare;
mod data;
mod imports;
mod json;
mod json_text;
mod meaning;
mod parsed;
mod protobuf;
mod registry;
mod revision;
#[cfg(test)]
mod tests;

pub use data::{
    Codecs, Encoder, Formats, MAX_JSON_BYTES, Missed, Part, ReaderSchemas, RecordReader, Refusal, Rule,
    STACK_BYTES, Times, subjects_of_topic,
};
pub use imports::{declared_id, defined_types, imports, path_of_address};
pub use parsed::{Parsed, Referenced};
pub use registry::{
    AllRights, Change, Draft, IdBlocks, MAX_VERSIONS, MirrorDifferences, NoIdBlocks, Registry,
    RegistryFormat, RestoreWarnings, Rights, SourceRegistry, TopicOwners, Totals, check_size, check_subject,
    takes_ids,
};

use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;

/// The most bytes of a schema, with its references' names, its metadata and its rules.
pub const MAX_SCHEMA_BYTES: usize = 1 << 20;
/// The most levels of types within types.
const MAX_NESTING: usize = 64;
/// The most bytes of a full name in Avro and Protobuf.
const MAX_NAME_BYTES: usize = 512;

/// The error for a schema that cannot be used.
fn invalid(why: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::InvalidSchema, shortened(&why.to_string(), 1_000)).with_field("schema")
}

fn too_deep() -> ApiError {
    invalid(format!("the schema has more than {MAX_NESTING} levels"))
}

/// The first characters of a text from a schema, for a message.
fn shortened(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
