//! Turns the records of Confluent's topic `_schemas` into those of `__schemas`.

use crate::registry::Registry;
use crate::registry::records::Key;
use serde::Deserialize;
use serde_json::Value;
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchema, StoredSchemaVersion};
use thalweg_proto::v1;

/// The most entries of a [`LeftOut`].
const MAX_LEFT_OUT: usize = 100;
/// The settings of a subject that change what its clients get, and that Thalweg does not have.
const OTHER_SETTINGS: [&str; 6] = [
    "alias",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

/// A sentence for each context that is left out, and for each subject whose settings are left out in part.
pub(super) type LeftOut = imbl::OrdMap<String, String>;

#[derive(Deserialize)]
struct RecordKey {
    keytype: String,
    subject: Option<String>,
    version: Option<i32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaValue {
    id: i32,
    guid: Option<String>,
    schema_type: Option<String>,
    schema: String,
    references: Option<Vec<Reference>>,
    #[serde(default)]
    metadata: Value,
    #[serde(default)]
    rule_set: Value,
    #[serde(default)]
    deleted: bool,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfigValue {
    compatibility_level: Option<String>,
    normalize: Option<bool>,
    #[serde(flatten)]
    others: serde_json::Map<String, Value>,
}

#[derive(Deserialize)]
struct DeletedSubject {
    /// All versions up to this one are soft-deleted.
    version: i32,
}

/// The records that have the same effect on `state`.
pub(super) fn records(
    state: &Registry,
    key: &[u8],
    value: Option<&[u8]>,
    left_out: &mut LeftOut,
) -> Result<Vec<SchemaRecord>, String> {
    let RecordKey { keytype, subject, version } = parse(key)?;
    let subject = subject.unwrap_or_default();
    // Karapace writes a deletion as the text "null", or as no bytes.
    let value = value.filter(|value| !matches!(*value, b"" | b"null"));
    // Each context counts its own ids, so its schemas would replace those of the default context.
    if let Some((context, _)) = subject.strip_prefix(":.").and_then(|rest| rest.split_once(':')) {
        if value.is_some() {
            let sentence = format!("the schemas and settings of the context .{context} are not copied");
            note(left_out, format!(":.{context}:"), sentence);
        }
        return Ok(Vec::new());
    }
    if keytype == "CONFIG" {
        left_out.remove(&subject);
    }
    Ok(match (keytype.as_str(), value) {
        ("SCHEMA", value) => {
            let number = version.ok_or("the key has no version")?;
            let key = Key::Version((subject.as_str().into(), number));
            let Some(value) = value else {
                // The settings end with the subject's last version. Karapace writes no record for that.
                let is_last = state.versions_of(&subject, true).map(|(key, _)| key.1).eq([number]);
                let settings = is_last.then(|| Key::Settings(subject.into()).delete());
                return Ok([key.delete()].into_iter().chain(settings).collect());
            };
            let value: SchemaValue = parse(value)?;
            let version = StoredSchemaVersion { id: value.id, is_deleted: value.deleted };
            vec![Key::Schema(value.id).set(&stored_schema(value)?), key.set(&version)]
        }
        ("CONFIG", None) => vec![Key::Settings(subject.into()).delete()],
        ("CONFIG", Some(value)) => {
            let ConfigValue { compatibility_level, normalize, others } = parse(value)?;
            let is_set = |name: &&str| others.get(*name).is_some_and(|value| !value.is_null());
            let names = Vec::from_iter(OTHER_SETTINGS.into_iter().filter(is_set)).join(", ");
            if !names.is_empty() {
                let owner = if subject.is_empty() { "the registry" } else { &subject };
                note(left_out, subject.clone(), format!("these settings of {owner} are not copied: {names}"));
            }
            let level = compatibility_level.map_or(Some(v1::Compatibility::Unspecified), |level| {
                v1::Compatibility::from_str_name(&format!("COMPATIBILITY_{level}"))
            });
            let compatibility = level.ok_or("the level of compatibility is not known")?.into();
            vec![Key::Settings(subject.into()).set(&v1::SubjectSettings {
                compatibility,
                normalize,
                mode: 0,
            })]
        }
        ("DELETE_SUBJECT", Some(value)) => {
            let DeletedSubject { version: last } = parse(value)?;
            let versions = state.versions_of(&subject, true).filter(|(key, _)| key.1 <= last);
            let deleted = |old: &StoredSchemaVersion| StoredSchemaVersion { is_deleted: true, ..*old };
            versions.map(|(key, old)| Key::Version(key.clone()).set(&deleted(old))).collect()
        }
        ("CLEAR_SUBJECT", Some(_)) => {
            let versions = state.versions_of(&subject, true).filter(|(_, version)| version.is_deleted);
            versions.map(|(key, _)| Key::Version(key.clone()).delete()).collect()
        }
        // Modes, contexts and the registry's own bookkeeping have no schemas.
        _ => Vec::new(),
    })
}

fn note(left_out: &mut LeftOut, name: String, sentence: String) {
    if left_out.len() < MAX_LEFT_OUT {
        left_out.insert(name, sentence);
    }
}

fn stored_schema(value: SchemaValue) -> Result<StoredSchema, String> {
    let format = format!("SCHEMA_FORMAT_{}", value.schema_type.as_deref().unwrap_or("AVRO"));
    let format = v1::SchemaFormat::from_str_name(&format).ok_or("the type of the schema is not known")?;
    let reference = |Reference { name, subject, version }| v1::SchemaReference { name, subject, version };
    let text = |json: &Value| if json.is_null() { String::new() } else { json.to_string() };
    let schema = v1::Schema {
        format: format.into(),
        text: value.schema,
        references: value.references.into_iter().flatten().map(reference).collect(),
        metadata: text(&value.metadata),
        rule_set: text(&value.rule_set),
    };
    Ok(StoredSchema { schema: Some(schema), guid: value.guid.unwrap_or_default(), ..Default::default() })
}

/// The parser's error is left out, because it can quote a schema.
fn parse<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(json).map_err(|_| "it is not in the format of Confluent's registry".to_owned())
}
