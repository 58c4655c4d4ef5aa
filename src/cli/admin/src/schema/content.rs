//! [`Content`]: the content of a registry, as it is in a file. Versions have the form of Confluent's API.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};
use thalweg_cli_common::error::CliError;
use thalweg_client::proto::{self, SchemaFormat};

/// All versions and levels of a registry. Modes are not copied.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Content {
    /// The settings that are set, by subject. The empty name is the registry.
    #[serde(default)]
    pub(super) settings: BTreeMap<String, Settings>,
    pub(super) versions: Vec<Version>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    #[serde(alias = "compatibilityLevel", skip_serializing_if = "Option::is_none")]
    pub(super) compatibility: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) normalize: Option<bool>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Version {
    pub(super) subject: String,
    pub(super) version: i32,
    pub(super) id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    guid: Option<String>,
    schema_type: Option<Format>,
    schema: String,
    references: Option<Vec<Reference>>,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    metadata: Value,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    rule_set: Value,
    #[serde(default)]
    pub(super) deleted: bool,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Format {
    Avro,
    Protobuf,
    Json,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Content {
    /// Reads a file: an export, or the answer to `GET /schemas`.
    pub(super) fn parse(text: &str) -> serde_json::Result<Content> {
        match text.trim_start_matches('\u{feff}').trim_start() {
            list if list.starts_with('[') => {
                Ok(Content { versions: serde_json::from_str(list)?, ..Content::default() })
            }
            object => serde_json::from_str(object),
        }
    }

    /// Fails if a version uses one that is missing.
    pub(super) fn if_complete(self) -> Result<Content, CliError> {
        let keys: HashSet<_> = self.versions.iter().map(Version::key).collect();
        let mut used = self.versions.iter().flat_map(|one| one.references.iter().flatten());
        match used.find(|used| !keys.contains(&(used.subject.as_str(), used.version))) {
            Some(Reference { subject, version, .. }) => {
                let message = format!(
                    "a schema uses version {version} of subject {subject:?}, which the registry does not list"
                );
                Err(CliError::failed(message).with_hint("use a credential that may read all subjects"))
            }
            None => Ok(self),
        }
    }

    /// The versions, each after those that it uses.
    pub(super) fn in_order(&self) -> Vec<&Version> {
        let mut waiting = Vec::from_iter(&self.versions);
        waiting.sort_by_key(|one| (one.id, one.version));
        let mut missing: HashSet<_> = waiting.iter().map(|one| one.key()).collect();
        let mut sorted = Vec::new();
        loop {
            let before = sorted.len();
            sorted.extend(waiting.extract_if(.., |one| {
                let is_ready = one
                    .references
                    .iter()
                    .flatten()
                    .all(|used| !missing.contains(&(used.subject.as_str(), used.version)));
                if is_ready {
                    missing.remove(&one.key());
                }
                is_ready
            }));
            if sorted.len() == before {
                // Those that use each other come last. The registry refuses them.
                return [sorted, waiting].concat();
            }
        }
    }
}

impl Version {
    pub(super) fn key(&self) -> (&str, i32) {
        (&self.subject, self.version)
    }

    /// The keys of the versions that this one references.
    pub(super) fn used_keys(&self) -> impl Iterator<Item = (&str, i32)> {
        self.references.iter().flatten().map(|used| (used.subject.as_str(), used.version))
    }

    /// Whether the other version has this id and text.
    pub(super) fn is_same(&self, other: &Version) -> bool {
        (self.id, &self.schema) == (other.id, &other.schema)
    }

    /// The request that imports this version.
    pub(super) fn to_request(&self) -> proto::RegisterSchemaRequest {
        let format = match self.schema_type {
            None | Some(Format::Avro) => SchemaFormat::Avro,
            Some(Format::Protobuf) => SchemaFormat::Protobuf,
            Some(Format::Json) => SchemaFormat::Json,
        };
        let reference =
            |Reference { name, subject, version }| proto::SchemaReference { name, subject, version };
        let text = |json: &Value| if json.is_null() { String::new() } else { json.to_string() };
        let schema = proto::Schema {
            format: format.into(),
            text: self.schema.clone(),
            references: self.references.iter().flatten().cloned().map(reference).collect(),
            metadata: text(&self.metadata),
            rule_set: text(&self.rule_set),
        };
        proto::RegisterSchemaRequest {
            subject: self.subject.clone(),
            schema: Some(schema),
            normalize: false,
            id: Some(self.id),
            version: Some(self.version),
            guid: self.guid.clone().unwrap_or_default(),
        }
    }
}

impl From<proto::SchemaVersion> for Version {
    fn from(
        proto::SchemaVersion { subject, version, id, guid, schema, is_deleted }: proto::SchemaVersion,
    ) -> Version {
        let schema = schema.unwrap_or_default();
        let format = match schema.format() {
            SchemaFormat::Unspecified | SchemaFormat::Avro => Format::Avro,
            SchemaFormat::Protobuf => Format::Protobuf,
            SchemaFormat::Json => Format::Json,
        };
        let reference =
            |proto::SchemaReference { name, subject, version }| Reference { name, subject, version };
        Version {
            subject,
            version,
            id,
            guid: Some(guid),
            schema_type: Some(format),
            schema: schema.text,
            references: Some(schema.references.into_iter().map(reference).collect()),
            metadata: serde_json::from_str(&schema.metadata).unwrap_or_default(),
            rule_set: serde_json::from_str(&schema.rule_set).unwrap_or_default(),
            deleted: is_deleted,
        }
    }
}
