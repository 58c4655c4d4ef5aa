//! Reads files as people save them.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use thalweg_cli_args::schemas::{FormatArg, SchemaFile};
use thalweg_cli_common::error::CliError;
use thalweg_client::proto::SchemaFormat;

/// The most MiB of a file with a schema.
const SCHEMA_MIB: u64 = 1;

/// The language of a command's file.
pub(super) fn format_of(SchemaFile { file, format, .. }: &SchemaFile) -> Result<SchemaFormat, CliError> {
    let extension = file.extension().and_then(|extension| extension.to_str()).map(str::to_ascii_lowercase);
    match (format, extension.as_deref()) {
        (Some(FormatArg::Avro), _) | (None, Some("avsc" | "avro")) => Ok(SchemaFormat::Avro),
        (Some(FormatArg::Protobuf), _) | (None, Some("proto")) => Ok(SchemaFormat::Protobuf),
        (Some(FormatArg::Json), _) | (None, Some("json")) => Ok(SchemaFormat::Json),
        (None, _) => Err(CliError::usage(format_args!(
            "the name of the file {} does not tell its language; add --format avro, protobuf or json",
            file.display()
        ))),
    }
}

/// The text of a file with a schema, with line feeds as its line ends.
pub(super) fn read_schema(file: &Path) -> Result<String, CliError> {
    let text = read(file, SCHEMA_MIB)?;
    // `jq .schema` prints a schema as a string. Avro's own strings, such as "long", have none of these characters.
    let unquoted = serde_json::from_str::<String>(text.trim_start_matches('\u{feff}')).ok();
    match unquoted.filter(|inner| inner.contains(['{', '[', '"'])) {
        Some(inner) => Ok(inner),
        None => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
    }
}

/// The text of a file, or of standard input for `-`. In UTF-16, it can have twice the size.
pub(super) fn read(file: &Path, max_mib: u64) -> Result<String, CliError> {
    let unreadable =
        |why: &dyn std::fmt::Display| CliError::failed(format_args!("cannot read {}: {why}", file.display()));
    let (mut bytes, most) = (Vec::new(), max_mib << 21);
    let read = match file.as_os_str() == "-" {
        true => io::stdin().take(most + 1).read_to_end(&mut bytes),
        false => File::open(file).and_then(|file| file.take(most + 1).read_to_end(&mut bytes)),
    };
    if read.map_err(|error| unreadable(&error))? as u64 > most {
        return Err(unreadable(&format_args!("it can have at most {max_mib} MiB")));
    }
    decode(bytes).ok_or_else(|| unreadable(&"it is neither UTF-8, nor UTF-16 with a byte-order mark"))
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
