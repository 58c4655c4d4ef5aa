//! The requests for lists. All take the parameters `offset` and `limit`.

use super::{Call, RegistryError, fields, versions};
use serde_json::{Value, json};
use thalweg_proto::v1::{self, ListSchemaVersionsRequest};

/// The most bytes of the subjects and schemas in one answer.
const MAX_BYTES: usize = 32 << 20;

/// How many entries to leave out, and how many to return.
fn window(call: &mut Call) -> Result<(usize, usize), RegistryError> {
    let mut number = |name| call.query.with(name, "a number", |text| text.parse::<i64>().ok());
    let (offset, limit) = (number("offset")?, number("limit")?);
    let natural = |number: Option<i64>| number.and_then(|number| usize::try_from(number).ok());
    Ok((natural(offset).unwrap_or(0), natural(limit).filter(|limit| *limit > 0).unwrap_or(usize::MAX)))
}

/// Lists versions. `entry` converts each, or leaves it out.
pub(super) async fn list(
    call: &mut Call,
    mut request: ListSchemaVersionsRequest,
    mut entry: impl FnMut(v1::SchemaVersion) -> Option<Value>,
) -> Result<Value, RegistryError> {
    let ((offset, limit), mut entries, mut seen, mut bytes) = (window(call)?, Vec::new(), 0, 0);
    loop {
        let page = call.service.list_schema_versions(request.clone()).await?.into_inner();
        if let Some(last) = page.versions.last() {
            (request.after_subject, request.after_version) = (last.subject.clone(), last.version);
        }
        for version in page.versions {
            let size = size_of::<Value>()
                + version.subject.len()
                + version
                    .schema
                    .as_ref()
                    .map_or(0, |one| one.text.len() + one.metadata.len() + one.rule_set.len());
            let Some(entry) = entry(version) else { continue };
            seen += 1;
            if seen > offset && entries.len() < limit {
                entries.push(entry);
                bytes += size;
            }
        }
        if bytes > MAX_BYTES {
            return Err(RegistryError::new(
                42209,
                "the list is too long for one answer; use the parameters offset and limit",
            ));
        } else if !page.has_more || entries.len() == limit {
            return Ok(entries.into());
        }
    }
}

/// The request for the parameters `deleted` and `deletedOnly`, and whether only deleted versions are wanted.
fn with_deleted(call: &mut Call) -> (ListSchemaVersionsRequest, bool) {
    let only_deleted = call.flag("deletedOnly");
    (
        ListSchemaVersionsRequest {
            include_deleted: call.flag("deleted") || only_deleted,
            ..Default::default()
        },
        only_deleted,
    )
}

/// The parameter `subjectPrefix`, without the names of the default context and of all contexts.
fn prefix(call: &mut Call) -> Result<String, RegistryError> {
    let prefix = call.text("subjectPrefix")?;
    Ok(prefix.strip_prefix(":*:").or(prefix.strip_prefix(":.:")).unwrap_or(&prefix).to_owned())
}

pub(super) async fn subjects(call: &mut Call) -> Result<Value, RegistryError> {
    let (request, only_deleted) = with_deleted(call);
    let request = ListSchemaVersionsRequest { subject_prefix: prefix(call)?, latest_only: true, ..request };
    list(call, request, |latest| (latest.is_deleted || !only_deleted).then(|| latest.subject.into())).await
}

pub(super) async fn numbers(call: &mut Call, subject: &str) -> Result<Value, RegistryError> {
    let (request, only_deleted) = with_deleted(call);
    let (request, mut exists) = (ListSchemaVersionsRequest { subject: subject.to_owned(), ..request }, false);
    let numbers = list(call, request, |one| {
        exists = true;
        (one.is_deleted || !only_deleted).then(|| one.version.into())
    });
    let numbers = numbers.await?;
    match exists && !subject.is_empty() {
        true => Ok(numbers),
        false => Err(RegistryError::new(40401, format!("there is no subject {subject:?}"))),
    }
}

pub(super) async fn schemas(call: &mut Call) -> Result<Value, RegistryError> {
    let request = ListSchemaVersionsRequest {
        subject_prefix: prefix(call)?,
        latest_only: call.flag("latestOnly"),
        with_schemas: true,
        ..with_deleted(call).0
    };
    list(call, request, |version| Some(fields::version(version))).await
}

/// The subjects or the versions that have the schema with an id.
pub(super) async fn uses(call: &mut Call, id: &str, only_subjects: bool) -> Result<Value, RegistryError> {
    let request = ListSchemaVersionsRequest {
        id: Some(versions::schema(call, "ids", id).await?.id),
        ..with_deleted(call).0
    };
    let mut last = String::new();
    let entry = |v1::SchemaVersion { subject, version, .. }| match only_subjects {
        true => (std::mem::replace(&mut last, subject.clone()) != subject).then(|| subject.into()),
        false => Some(json!({"subject": subject, "version": version})),
    };
    list(call, request, entry).await
}

pub(super) async fn referenced_by(
    call: &mut Call,
    subject: &str,
    version: &str,
) -> Result<Value, RegistryError> {
    let (version, (offset, limit)) = (Some(versions::number(version)?), window(call)?);
    let request = v1::GetSchemaVersionRequest {
        subject: subject.to_owned(),
        version,
        with_referenced_by: true,
        include_deleted: true,
        as_descriptor: false,
    };
    let ids = call.service.get_schema_version(request).await?.into_inner().referenced_by;
    Ok(ids.into_iter().skip(offset).take(limit).collect())
}
