//! The requests about one schema or version.

use super::fields::{self, Fields};
use super::{Call, RegistryError};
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
    let mut version = call.service.register_schema(request).await?.into_inner().version.unwrap_or_default();
    // Python's client keeps this text, and later expects the form that it has sent.
    if let Some(schema) =
        version.schema.as_mut().filter(|schema| schema.format() == v1::SchemaFormat::Protobuf)
    {
        fields.text("schema")?.unwrap_or_default().clone_into(&mut schema.text);
    }
    Ok(fields::version(version))
}

pub(super) async fn find(call: &mut Call, subject: &str) -> Result<Value, RegistryError> {
    let request = v1::FindSchemaRequest {
        subject: subject.to_owned(),
        schema: Fields::parse(&call.body.bytes)?.schema()?,
        include_deleted: call.flag("deleted"),
        as_descriptor: call.as_descriptor()?,
    };
    Ok(fields::version(call.service.find_schema(request).await?.into_inner().version.unwrap_or_default()))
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
    let problems = match call.service.check_schema(request).await.map_err(RegistryError::from) {
        Err(RegistryError { code: 42201, message }) if is_verbose => vec![message],
        checked => checked?.into_inner().problems,
    };
    let mut answer = json!({"is_compatible": problems.is_empty()});
    if is_verbose {
        answer["messages"] = json!(problems);
    }
    Ok(answer)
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
        Err(RegistryError { code: 40405, message }) if version.is_some() => {
            Err(RegistryError::new(40407, message))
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
