//! Divides a file of `produce` into the pieces that become records.

use super::encoder::Encoder;
use super::files::Chunk;
use crate::lines::LineSplitter;
use serde_json::Value;
use std::convert::Infallible;
use thalweg_cli_args::records::{InputFormat, ProduceArgs};
use thalweg_cli_common::error::CliError;
use thalweg_client::proto;
use thalweg_json::split::{Layout, Piece, Splitter};

/// The most parts of a JSON Schema that are visited to tell whether it describes objects.
const MAX_VISITS: usize = 1_000;

/// How the input is divided if it is text. `None`: it has lines of any bytes, which only LF ends.
pub async fn layout(args: &ProduceArgs, encoder: Option<&Encoder>) -> Result<Option<Layout>, CliError> {
    let has_keys = args.key_separator.is_some() || args.null_value;
    let value_encoder = encoder.filter(|encoder| encoder.parts()[1]);
    match (args.input, value_encoder) {
        (Some(InputFormat::Array), _) if args.key_separator.is_some() => {
            let error = CliError::failed("the elements of an array have no key separator");
            Err(error.with_hint(r#"use --input json, with elements like {"key": …, "value": …}"#))
        }
        (Some(InputFormat::Json | InputFormat::Array), _) => Ok(Some(Layout::Elements)),
        (_, None) => Ok(None),
        (None, Some(encoder)) if !has_keys => {
            let schema = encoder.value_schema(args.encoding.schema_version).await?;
            Ok(Some(schema.as_ref().map_or(Layout::Elements, layout_for)))
        }
        (_, Some(_)) => Ok(Some(Layout::Lines)),
    }
}

/// An array stands for its elements, unless the schema may describe arrays.
fn layout_for(schema: &proto::Schema) -> Layout {
    // Only an imported text can have a byte-order mark, or comments.
    let root = serde_json::from_str::<Value>(schema.text.trim_start_matches('\u{feff}'));
    match (schema.format(), root) {
        (proto::SchemaFormat::Protobuf, _) => Layout::Elements,
        (proto::SchemaFormat::Json, Ok(root)) if describes_objects(&root) => Layout::Elements,
        (proto::SchemaFormat::Json, _) => Layout::Values,
        (_, Ok(root)) => avro_layout(&root),
        (_, Err(_)) => Layout::Lines,
    }
}

fn avro_layout(schema: &Value) -> Layout {
    match schema {
        // Such a value needs no quotes, so a bracket means nothing.
        Value::String(name) if name == "string" => Layout::Lines,
        Value::String(name) if name == "array" => Layout::Values,
        Value::Array(union) if union.iter().any(|branch| avro_layout(branch) == Layout::Values) => {
            Layout::Values
        }
        Value::Object(_) => avro_layout(&schema["type"]),
        _ => Layout::Elements,
    }
}

/// Whether a JSON Schema, with its alternatives and local references, speaks of objects and not of arrays.
fn describes_objects(root: &Value) -> bool {
    let mut waiting = vec![root];
    let mut has_objects = false;
    for _ in 0..MAX_VISITS {
        let Some(schema) = waiting.pop() else { return has_objects };
        let types = schema["type"].as_array().map_or(std::slice::from_ref(&schema["type"]), Vec::as_slice);
        let speaks_of = |kind: &str, keywords: [&str; 2]| {
            types.iter().any(|one| one == kind)
                || keywords.iter().any(|keyword| schema.get(keyword).is_some())
        };
        if speaks_of("array", ["items", "prefixItems"]) {
            return false;
        }
        has_objects |= speaks_of("object", ["properties", "required"]);
        if !schema["type"].is_null() {
            continue;
        }
        if let Some(address) = schema["$ref"].as_str() {
            let Some(target) = address.strip_prefix('#').and_then(|path| root.pointer(path)) else {
                return false;
            };
            waiting.push(target);
        }
        let lists = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|keyword| schema[keyword].as_array());
        waiting.extend(lists.flatten().take(MAX_VISITS));
    }
    false
}

/// Divides one file.
pub enum Pieces {
    /// Lines of any bytes, of which `count` are complete.
    Bytes {
        lines: LineSplitter,
        count: u64,
    },
    Text(Splitter),
}

impl Pieces {
    pub fn new(layout: Option<Layout>) -> Pieces {
        match layout {
            Some(layout) => Pieces::Text(Splitter::new(layout)),
            None => Pieces::Bytes { lines: LineSplitter::default(), count: 0 },
        }
    }

    /// Returns the pieces that a chunk completes.
    pub fn push(&mut self, chunk: &Chunk) -> Vec<Piece> {
        let mut pieces = Vec::new();
        match self {
            Pieces::Text(splitter) => {
                pieces.extend(splitter.push(&chunk.bytes));
                if chunk.end_of_file {
                    pieces.extend(splitter.finish());
                }
            }
            Pieces::Bytes { lines, count } => {
                let mut add = |bytes: Vec<u8>| {
                    *count += 1;
                    pieces.push(Piece { line: *count, bytes: Ok(bytes) });
                };
                let Ok(()) = lines.push::<Infallible>(&chunk.bytes, |line| {
                    add(line.to_vec());
                    Ok(())
                });
                if chunk.end_of_file
                    && let Some(last) = std::mem::take(lines).finish()
                {
                    add(last);
                }
            }
        }
        pieces
    }

    /// The first line of the incomplete piece, and the number of its bytes.
    pub fn pending(&self) -> (u64, usize) {
        match self {
            Pieces::Bytes { lines, count } => (count + 1, lines.pending()),
            Pieces::Text(splitter) => splitter.pending(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::SchemaFormat::{Avro, Json};

    #[test]
    fn the_schema_decides_what_an_array_means() {
        for (format, text, expected) in [
            (Avro, r#"["shop.Paid", "string"]"#, Layout::Elements),
            (Avro, r#"["null", {"type": "array", "items": "int"}]"#, Layout::Values),
            (Avro, r#"{"type": "string"}"#, Layout::Lines),
            (Json, r#"{"required": ["id"]}"#, Layout::Elements),
            (
                Json,
                r##"{"oneOf": [{"$ref": "#/$defs/a"}], "$defs": {"a": {"type": "object"}}}"##,
                Layout::Elements,
            ),
            (Json, r#"{"type": ["object", "array"]}"#, Layout::Values),
            (Json, r##"{"$ref": "#"}"##, Layout::Values),
            (Json, "true", Layout::Values),
        ] {
            let schema = proto::Schema { format: format.into(), text: text.into(), ..Default::default() };
            assert_eq!(layout_for(&schema), expected, "{text}");
        }
    }
}
