//! Reads the file of a schema.

use crate::args::schemas::{FormatArg, SchemaFile};
use crate::error::CliError;
use std::fs::File;
use std::io::{self, Read};
use thalweg_client::proto::{self, SchemaFormat};

/// The most bytes that are read. In UTF-16, the largest schema has 2 MiB.
const MAX_BYTES: u64 = 2 << 20;

/// The schema in a file, with the references of the command.
pub(super) fn read(
    SchemaFile { file, format, references, .. }: &SchemaFile,
) -> Result<proto::Schema, CliError> {
    let extension = file.extension().and_then(|extension| extension.to_str()).map(str::to_ascii_lowercase);
    let format = match (format, extension.as_deref()) {
        (Some(FormatArg::Avro), _) | (None, Some("avsc" | "avro")) => SchemaFormat::Avro,
        (Some(FormatArg::Protobuf), _) | (None, Some("proto")) => SchemaFormat::Protobuf,
        (Some(FormatArg::Json), _) | (None, Some("json")) => SchemaFormat::Json,
        (None, _) => {
            return Err(CliError::usage(format_args!(
                "the name of the file {} does not tell its language; add --format avro, protobuf or json",
                file.display()
            )));
        }
    };
    let unreadable =
        |why: &dyn std::fmt::Display| CliError::failed(format_args!("cannot read {}: {why}", file.display()));
    let mut bytes = Vec::new();
    let read = match file.as_os_str() == "-" {
        true => io::stdin().take(MAX_BYTES + 1).read_to_end(&mut bytes),
        false => File::open(file).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes)),
    };
    if read.map_err(|error| unreadable(&error))? as u64 > MAX_BYTES {
        return Err(unreadable(&"a schema has at most 1 MiB"));
    }
    let text =
        decode(bytes).ok_or_else(|| unreadable(&"it is neither UTF-8, nor UTF-16 with a byte-order mark"))?;
    Ok(proto::Schema { format: format.into(), text, references: references.clone(), ..Default::default() })
}

fn decode(bytes: Vec<u8>) -> Option<String> {
    let unit: fn([u8; 2]) -> u16 = match bytes[..] {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8(bytes).ok().filter(|text| !text.contains('\0')),
    };
    let (units, []) = bytes.as_chunks() else { return None };
    String::from_utf16(&Vec::from_iter(units.iter().copied().map(unit))).ok()
}
