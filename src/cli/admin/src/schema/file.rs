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
    let unquoted = serde_json::from_str::<String>(&text).ok();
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
    Ok(thalweg_tls::decode_text(&bytes).map_err(|error| unreadable(&error))?.into_owned())
}
