//! The requests about one schema or version.

use super::fields::{self, Fields};
use super::{Call, RegistryError, lists};
use serde_json::{Value, json};
use thalweg_proto::v1;

/// A version in a path.
pub(super) fn number(text: &str) -> Result<i32, RegistryError> {
    let number = if text.eq_ignore_ascii_case("latest") { Ok(-1) } else { text.parse() };
    number.map_err(|_| RegistryError::new(42202, "a version is a number from 1 on, or latest"))
}

pub(super) async fn register(call: &mut Call, subject: &str) -> Result<Value, RegistryError> {
    let fields = Fields::parse(&call.body.bytes)?;
    let id = fields.number("id")?;
    let request = v1::RegisterSchemaRequest {
        subject: subject.to_owned(),
        schema: fields.schema()?,
        normalize: call.flag("normalize"),
        id,
        version: fields.number("version")?,
        guid: id.and(fields.text("guid")?).unwrap_or_default().to_owned(),
    };
    let response = call.service.register_schema(request).await?.into_inner();
    let mut version = response.version.unwrap_or_default();
    // Python's client keeps this text, and later expects the form that it has sent.
    if let Some(schema) = &mut version.schema
        && schema.format() == v1::SchemaFormat::Protobuf
        && let Some(sent) = fields.text("schema")?.filter(|sent| !sent.is_empty())
    {
        sent.clone_into(&mut schema.text);
    }
    Ok(with_warnings(fields::version(version), response.warnings))
}

/// Adds the field `warnings`, if there are any. Confluent's registry does not have it.
fn with_warnings(mut response: Value, warnings: Vec<String>) -> Value {
    if !warnings.is_empty() {
        response["warnings"] = warnings.into();
    }
    response
}

pub(super) async fn find(call: &mut Call, subject: &str) -> Result<Value, RegistryError> {
    let request = v1::FindSchemaRequest {
        subject: subject.to_owned(),
        schema: Fields::parse(&call.body.bytes)?.schema()?,
        include_deleted: call.flag("deleted"),
        as_descriptor: call.as_descriptor()?,
    };
    let response = call.service.find_schema(request).await?.into_inner();
    Ok(with_warnings(fields::version(response.version.unwrap_or_default()), response.warnings))
}

pub(super) async fn check(
    call: &mut Call,
    subject: &str,
    version: Option<&str>,
) -> Result<Value, RegistryError> {
    let (version, is_verbose) = (version.map(number).transpose()?, call.flag("verbose"));
    let request = v1::CheckSchemaRequest {
        subject: subject.to_owned(),
        schema: Fields::parse(&call.body.bytes)?.schema()?,
        version,
        imports: Vec::new(),
    };
    let checked = match call.service.check_schema(request).await.map_err(RegistryError::from) {
        Err(RegistryError { code: 42201, message, .. }) if is_verbose => {
            v1::CheckSchemaResponse { problems: vec![message], warnings: Vec::new() }
        }
        checked => checked?.into_inner(),
    };
    let is_compatible = checked.problems.is_empty();
    if !is_verbose {
        return Ok(json!({"is_compatible": is_compatible}));
    }
    Ok(with_warnings(json!({"is_compatible": is_compatible, "messages": checked.problems}), checked.warnings))
}

pub(super) async fn get(
    call: &mut Call,
    subject: &str,
    version: &str,
) -> Result<v1::SchemaVersion, RegistryError> {
    let request = v1::GetSchemaVersionRequest {
        subject: subject.to_owned(),
        version: Some(number(version)?),
        include_deleted: call.flag("deleted"),
        as_descriptor: call.as_descriptor()?,
        with_referenced_by: false,
    };
    Ok(call.service.get_schema_version(request).await?.into_inner().version.unwrap_or_default())
}

/// The latest version whose metadata has all properties in the parameters `key` and `value`.
pub(super) async fn latest_with_metadata(call: &mut Call, subject: &str) -> Result<Value, RegistryError> {
    let keys = call.query.all("key");
    let values = call.query.all("value");
    if subject.is_empty() || keys.len() != values.len() {
        return Err(RegistryError::new(
            422,
            "the request needs a subject, and one parameter value for each key",
        ));
    }
    let has_properties = |schema: &v1::Schema| {
        let metadata: Value = serde_json::from_str(&schema.metadata).unwrap_or_default();
        let Some(properties) = metadata["properties"].as_object() else { return false };
        keys.iter().zip(&values).all(|(key, wanted)| match properties.get(&*String::from_utf8_lossy(key)) {
            Some(Value::String(text)) => wanted == text,
            other => other.map(Value::to_string).is_some_and(|text| *wanted == text),
        })
    };
    let include_deleted = call.flag("deleted");
    let request = v1::ListSchemaVersionsRequest {
        subject: subject.to_owned(),
        include_deleted,
        with_schemas: true,
        ..Default::default()
    };
    let mut latest = None;
    let note_match = |one: v1::SchemaVersion| {
        if one.schema.as_ref().is_some_and(has_properties) {
            latest = Some(one.version);
        }
        None
    };
    lists::list(call, request, note_match).await?;
    if latest.is_none() {
        // An unknown subject has its own error code.
        latest_number(call, subject).await?;
        return Err(RegistryError::new(
            40403,
            format!("subject {subject:?} has no version with this metadata"),
        ));
    }
    let request = v1::GetSchemaVersionRequest {
        subject: subject.to_owned(),
        version: latest,
        include_deleted,
        as_descriptor: call.as_descriptor()?,
        with_referenced_by: false,
    };
    Ok(fields::version(
        call.service.get_schema_version(request).await?.into_inner().version.unwrap_or_default(),
    ))
}

/// Like [`schema`], as JSON. `fetchMaxId` adds the registry's highest id, if the caller may see that.
pub(super) async fn describe_schema(call: &mut Call, by: &str, name: &str) -> Result<Value, RegistryError> {
    let mut described = fields::schema_by_id(schema(call, by, name).await?);
    if call.flag("fetchMaxId") {
        match call.service.describe_registry(v1::DescribeRegistryRequest {}).await {
            Err(status) if status.code() == tonic::Code::PermissionDenied => {}
            registry => described["maxId"] = registry?.into_inner().highest_id.into(),
        }
    }
    Ok(described)
}

/// The schema with a name. `by` is `ids` or `guids`.
pub(super) async fn schema(
    call: &mut Call,
    by: &str,
    name: &str,
) -> Result<v1::GetSchemaResponse, RegistryError> {
    let mut request = v1::GetSchemaRequest { as_descriptor: call.as_descriptor()?, ..Default::default() };
    match by {
        "ids" => {
            request.id =
                name.parse().map_err(|_| RegistryError::new(40403, "an id is a number of 32 bits"))?
        }
        _ => name.clone_into(&mut request.guid),
    }
    Ok(call.service.get_schema(request).await?.into_inner())
}

pub(super) async fn delete(
    call: &mut Call,
    subject: &str,
    version: Option<&str>,
) -> Result<Vec<i32>, RegistryError> {
    let (mut version, permanent) = (version.map(number).transpose()?, call.flag("permanent"));
    if version == Some(-1) {
        version = Some(latest_number(call, subject).await?);
    }
    let request = v1::DeleteSchemaVersionsRequest { subject: subject.to_owned(), version, permanent };
    match call.service.delete_schema_versions(request).await.map_err(RegistryError::from) {
        Err(error @ RegistryError { code: 40405, .. }) if version.is_some() => {
            Err(RegistryError { code: 40407, ..error })
        }
        deleted => Ok(deleted?.into_inner().versions),
    }
}

/// The number of a subject's latest version. It comes from the list, which needs no permission to read the schema.
async fn latest_number(call: &mut Call, subject: &str) -> Result<i32, RegistryError> {
    let request = v1::ListSchemaVersionsRequest {
        subject: subject.to_owned(),
        include_deleted: true,
        latest_only: true,
        ..Default::default()
    };
    match call.service.list_schema_versions(request).await?.into_inner().versions.first() {
        Some(latest) => Ok(latest.version),
        None => Err(RegistryError::new(40401, format!("there is no subject {subject:?}"))),
    }
}
