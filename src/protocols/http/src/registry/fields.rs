//! Schemas and versions in the JSON of requests and answers.

use super::RegistryError;
use crate::body::as_utf8;
use serde_json::{Map, Value, json};
use thalweg_proto::v1::{self, SchemaFormat};

/// The most bytes of a body. JSON may need two for each byte of a schema.
const MAX_BODY_BYTES: usize = 3 << 20;

/// The body of a request.
pub(super) struct Fields(Map<String, Value>);

impl Fields {
    pub(super) fn parse(body: &[u8]) -> Result<Fields, RegistryError> {
        match as_utf8(body)?.trim_ascii() {
            [] => Err(RegistryError::new(422, "the request needs a JSON object as its body")),
            body if body.len() > MAX_BODY_BYTES => {
                Err(RegistryError::new(42209, "a schema has at most 1 MiB"))
            }
            body => serde_json::from_slice(body)
                .map(Fields)
                .map_err(|error| RegistryError::new(400, format!("the body is not a JSON object: {error}"))),
        }
    }

    /// A field, unless it is absent or null. `expected` describes the values for which `read` has a result.
    pub(super) fn get<'a, T>(
        &'a self,
        name: &str,
        expected: &str,
        read: impl FnOnce(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, RegistryError> {
        let wrong = || RegistryError::new(400, format!("the field {name} must be {expected}"));
        self.0
            .get(name)
            .filter(|value| !value.is_null())
            .map(|value| read(value).ok_or_else(wrong))
            .transpose()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.values().all(Value::is_null)
    }

    pub(super) fn text(&self, name: &str) -> Result<Option<&str>, RegistryError> {
        self.get(name, "a string", Value::as_str)
    }

    /// An id or a version. Clients send 0 or -1 for none.
    pub(super) fn number(&self, name: &str) -> Result<Option<i32>, RegistryError> {
        Ok(self.get(name, "a number of 32 bits", number)?.filter(|number| *number > 0))
    }

    /// Refuses a request with one of these fields, which ask for a feature that does not exist here.
    pub(super) fn refuse(&self, names: &[&str]) -> Result<(), RegistryError> {
        let is_set = |value: &Value| ![Value::Null, json!(false), json!(""), json!([])].contains(value);
        match names.iter().find(|name| self.0.get(**name).is_some_and(is_set)) {
            Some(name) => Err(RegistryError::new(42205, format!("this registry does not support {name}"))),
            None => Ok(()),
        }
    }

    pub(super) fn schema(&self) -> Result<Option<v1::Schema>, RegistryError> {
        self.refuse(&["schemaTagsToAdd", "schemaTagsToRemove"])?;
        let format = match self.text("schemaType")?.unwrap_or_default() {
            "" | "AVRO" => SchemaFormat::Avro,
            "PROTOBUF" => SchemaFormat::Protobuf,
            "JSON" => SchemaFormat::Json,
            _ => return Err(RegistryError::new(42201, "the schemaType must be AVRO, PROTOBUF or JSON")),
        };
        let reference = |one: &Value| {
            let (name, subject) = (one["name"].as_str()?.to_owned(), one["subject"].as_str()?.to_owned());
            Some(v1::SchemaReference { name, subject, version: number(&one["version"])? })
        };
        let references = |all: &Value| all.as_array()?.iter().map(reference).collect();
        let object = |name| self.get(name, "an object", |value| value.is_object().then(|| value.to_string()));
        Ok(Some(v1::Schema {
            format: format.into(),
            text: self.text("schema")?.unwrap_or_default().to_owned(),
            references: self
                .get("references", "a list of objects with name, subject and version", references)?
                .unwrap_or_default(),
            metadata: object("metadata")?.unwrap_or_default(),
            rule_set: object("ruleSet")?.unwrap_or_default(),
        }))
    }
}

fn number(value: &Value) -> Option<i32> {
    value.as_i64()?.try_into().ok()
}

/// Adds the fields of a schema.
fn with_schema(mut fields: Value, schema: Option<v1::Schema>) -> Value {
    let schema = schema.unwrap_or_default();
    fields["schemaType"] = json!(schema.format().as_str_name().trim_start_matches("SCHEMA_FORMAT_"));
    if !schema.references.is_empty() {
        let reference = |one: &v1::SchemaReference| json!({"name": one.name, "subject": one.subject, "version": one.version});
        fields["references"] = schema.references.iter().map(reference).collect();
    }
    for (name, text) in [("metadata", &schema.metadata), ("ruleSet", &schema.rule_set)] {
        if let Ok(object) = serde_json::from_str(text) {
            fields[name] = object;
        }
    }
    fields["schema"] = schema.text.into();
    fields
}

pub(super) fn version(
    v1::SchemaVersion { subject, version, id, guid, schema, is_deleted }: v1::SchemaVersion,
) -> Value {
    let mut fields =
        with_schema(json!({"subject": subject, "version": version, "id": id, "guid": guid}), schema);
    if is_deleted {
        fields["deleted"] = json!(true);
    }
    fields
}

pub(super) fn schema_by_id(v1::GetSchemaResponse { id, guid, schema }: v1::GetSchemaResponse) -> Value {
    with_schema(json!({"id": id, "guid": guid}), schema)
}
