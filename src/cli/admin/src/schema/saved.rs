//! [`SavedSchema`]: a schema in the JSON of Confluent's API, as it is in a saved response or an export.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use thalweg_cli_args::schemas::SchemaFile;
use thalweg_cli_common::error::CliError;
use thalweg_client::proto::{self, SchemaFormat};

/// A schema with its references. The aliases are the names in the output of `thalweg schema show -o json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SavedSchema {
    #[serde(alias = "format")]
    schema_type: Option<Format>,
    #[serde(rename = "schema")]
    pub(super) text: String,
    references: Option<Vec<Reference>>,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    metadata: Value,
    #[serde(default, alias = "rule_set", skip_serializing_if = "Value::is_null")]
    rule_set: Value,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Format {
    #[serde(alias = "avro")]
    Avro,
    #[serde(alias = "protobuf")]
    Protobuf,
    #[serde(alias = "json")]
    Json,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

/// The schema in a command's file, if that is a saved response or request. The flags `--format` and `--reference`
/// override what the file says.
pub(super) fn schema_in(text: &str, args: &SchemaFile) -> Result<Option<proto::Schema>, CliError> {
    let Ok(fields) = serde_json::from_str::<Map<String, Value>>(text) else {
        return Ok(None);
    };
    if fields.keys().any(|name| name == "type" || name == "properties" || name.starts_with('$')) {
        return Ok(None);
    }
    let file = args.file.display();
    if let (Some(code), Some(message)) = (fields.get("error_code"), fields.get("message")) {
        return Err(CliError::failed(format_args!(
            "{file} has no schema, but a registry's error {code}: {message}"
        )));
    }
    if !fields.get("schema").is_some_and(Value::is_string) {
        return Ok(None);
    }
    let saved: SavedSchema = serde_json::from_value(fields.into()).map_err(|error| {
        CliError::failed(format_args!("{file} is not a valid response of a registry: {error}"))
    })?;
    let mut schema = saved.to_proto();
    if args.format.is_some() {
        schema.set_format(super::file::format_of(args)?);
    }
    schema.references.retain(|saved| args.references.iter().all(|given| given.name != saved.name));
    for proto::SchemaReference { name, subject, version } in &schema.references {
        super::warn(&format!(
            "reference {name:?} means version {version} of subject {subject:?} in this cluster. If {file} comes from \
             another registry, confirm or change that with --reference, or use `thalweg schema import`"
        ));
    }
    schema.references.extend(args.references.iter().cloned());
    Ok(Some(schema))
}

impl SavedSchema {
    /// The subjects and numbers of the versions that this schema references.
    pub(super) fn used_keys(&self) -> impl Iterator<Item = (&str, i32)> {
        self.references.iter().flatten().map(|used| (used.subject.as_str(), used.version))
    }

    pub(super) fn to_proto(&self) -> proto::Schema {
        let format = match self.schema_type {
            None | Some(Format::Avro) => SchemaFormat::Avro,
            Some(Format::Protobuf) => SchemaFormat::Protobuf,
            Some(Format::Json) => SchemaFormat::Json,
        };
        let reference =
            |Reference { name, subject, version }| proto::SchemaReference { name, subject, version };
        let text = |json: &Value| if json.is_null() { String::new() } else { json.to_string() };
        proto::Schema {
            format: format.into(),
            text: self.text.clone(),
            references: self.references.iter().flatten().cloned().map(reference).collect(),
            metadata: text(&self.metadata),
            rule_set: text(&self.rule_set),
        }
    }
}

impl From<proto::Schema> for SavedSchema {
    fn from(schema: proto::Schema) -> SavedSchema {
        let format = match schema.format() {
            SchemaFormat::Unspecified | SchemaFormat::Avro => Format::Avro,
            SchemaFormat::Protobuf => Format::Protobuf,
            SchemaFormat::Json => Format::Json,
        };
        let reference =
            |proto::SchemaReference { name, subject, version }| Reference { name, subject, version };
        SavedSchema {
            schema_type: Some(format),
            text: schema.text,
            references: Some(schema.references.into_iter().map(reference).collect()),
            metadata: serde_json::from_str(&schema.metadata).unwrap_or_default(),
            rule_set: serde_json::from_str(&schema.rule_set).unwrap_or_default(),
        }
    }
}
