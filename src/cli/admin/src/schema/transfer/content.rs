//! [`Content`]: the content of a registry, as it is in a file. Versions have the form of Confluent's API.

use crate::schema::saved::SavedSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashSet};
use std::fmt;
use thalweg_client::proto;

/// The name that stands for the whole registry in place of a subject.
pub(super) const REGISTRY: &str = "";

/// All versions and settings of a registry.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Content {
    /// The settings that are set, by subject, and those of the [`REGISTRY`].
    #[serde(default)]
    pub(super) settings: BTreeMap<String, Settings>,
    pub(super) versions: Vec<Version>,
    /// The highest id that the registry has used, if it tells that. Its schema may be deleted permanently.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_id: Option<i32>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    #[serde(alias = "compatibilityLevel", skip_serializing_if = "Option::is_none")]
    pub(super) compatibility: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) normalize: Option<bool>,
    /// The mode, and the settings that Thalweg does not have. They are named, but not copied.
    #[serde(flatten)]
    pub(super) others: BTreeMap<String, Value>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) subject: String,
    pub(super) version: i32,
    pub(super) id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) guid: Option<String>,
    #[serde(flatten)]
    pub(super) schema: SavedSchema,
    #[serde(default)]
    pub(super) deleted: bool,
}

impl Content {
    /// Reads a file with one or more JSON values. Each is an export, a list of versions, or one version.
    pub(super) fn parse(text: &str) -> serde_json::Result<Content> {
        let text = text.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Err(serde::de::Error::custom("it is empty"));
        }
        let mut content = Content::default();
        for value in serde_json::Deserializer::from_str(text).into_iter::<Value>() {
            match value? {
                list @ Value::Array(_) => content.versions.extend(Vec::<Version>::deserialize(list)?),
                version if version.get("schema").is_some() => {
                    content.versions.push(Version::deserialize(version)?)
                }
                export => {
                    let export = Content::deserialize(export)?;
                    content.settings.extend(export.settings);
                    content.versions.extend(export.versions);
                    content.max_id = content.max_id.max(export.max_id);
                }
            }
        }
        Ok(content)
    }

    /// The highest id that the registry is known to have used, or 0.
    pub(super) fn highest_id(&self) -> i32 {
        self.versions.iter().map(|one| one.id).chain(self.max_id).max().unwrap_or(0)
    }

    /// The versions, each after those that it uses. Those that use each other come last.
    pub(super) fn in_order(&self) -> Vec<&Version> {
        let mut waiting = Vec::from_iter(&self.versions);
        waiting.sort_by_key(|one| (one.id, one.version));
        let mut missing: HashSet<_> = waiting.iter().map(|one| one.key()).collect();
        let mut sorted = Vec::new();
        loop {
            let before = sorted.len();
            sorted.extend(waiting.extract_if(.., |one| {
                let is_ready = one.used_keys().all(|used| !missing.contains(&used));
                if is_ready {
                    missing.remove(&one.key());
                }
                is_ready
            }));
            if sorted.len() == before {
                return [sorted, waiting].concat();
            }
        }
    }
}

impl Settings {
    /// Only the settings that a transfer copies.
    pub(super) fn copied(&self) -> Settings {
        Settings {
            compatibility: self.compatibility.clone(),
            normalize: self.normalize,
            others: BTreeMap::new(),
        }
    }

    /// The warning that names the other settings of this subject, except those that make no difference.
    pub(super) fn uncopied(&self, subject: &str) -> Option<String> {
        let effective = self.others.iter().filter(|(name, value)| !is_default(name, value));
        let named = Vec::from_iter(effective.map(|(name, value)| format!("{name} {value}")));
        (!named.is_empty()).then(|| format!("{}: not copied: {}", settings_name(subject), named.join(", ")))
    }
}

/// Whether Thalweg behaves as this value of a setting asks.
fn is_default(name: &str, value: &Value) -> bool {
    let default = match name {
        "mode" => json!("READWRITE"),
        "compatibilityPolicy" => json!("STRICT"),
        "validateNewSchemas" => json!(true),
        _ => json!(false),
    };
    [default, Value::Null, json!(""), json!([]), json!({})].contains(value)
}

/// Names the settings of a subject in a message.
pub(super) fn settings_name(subject: &str) -> String {
    match subject {
        REGISTRY => "the settings of the whole registry".to_owned(),
        _ => format!("the settings of subject {subject:?}"),
    }
}

impl Version {
    pub(super) fn key(&self) -> (&str, i32) {
        (&self.subject, self.version)
    }

    /// The keys of the versions that this one references.
    pub(super) fn used_keys(&self) -> impl Iterator<Item = (&str, i32)> {
        self.schema.used_keys()
    }

    pub(super) fn to_proto(&self) -> proto::SchemaVersion {
        proto::SchemaVersion {
            subject: self.subject.clone(),
            version: self.version,
            id: self.id,
            guid: self.guid.clone().unwrap_or_default(),
            schema: Some(self.schema.to_proto()),
            is_deleted: self.deleted,
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of subject {:?}", self.version, self.subject)
    }
}

impl From<proto::SchemaVersion> for Version {
    fn from(
        proto::SchemaVersion { subject, version, id, guid, schema, is_deleted }: proto::SchemaVersion,
    ) -> Version {
        let schema = schema.unwrap_or_default().into();
        Version { subject, version, id, guid: Some(guid), schema, deleted: is_deleted }
    }
}
