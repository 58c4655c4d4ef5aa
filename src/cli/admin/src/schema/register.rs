//! `thalweg schema register`: adds a schema, after the files that it uses.

use super::{Output, read_schemas, report_warnings};
use serde_json::json;
use std::collections::{HashMap, HashSet};
use thalweg_cli_args::schemas::SchemaFile;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::schema_error;
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, ClientError, proto};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

pub(super) async fn run(admin: &Admin, file: SchemaFile, normalize: bool) -> Output {
    let (schema, imports) = read_schemas(&file)?;
    let mut lines = Vec::new();
    let mut values = Vec::new();
    let mut numbers = HashMap::new();
    let own = proto::SchemaImport { subject: file.subject.clone(), schema: Some(schema) };
    let schemas = Vec::from_iter(imports.into_iter().chain([own]));
    if schemas.len() > 1 {
        for reference in &file.references {
            require_reference(admin, &reference.subject, reference.version).await?;
        }
        require_writes(admin, &schemas, normalize).await?;
    }
    for proto::SchemaImport { subject, schema } in schemas {
        let schema = with_numbers(schema, &numbers);
        let request = proto::RegisterSchemaRequest { subject, schema, normalize, ..Default::default() };
        // The imports before a refused schema stay registered.
        let answer = admin
            .register_schema(&request)
            .await
            .inspect_err(|_| lines.iter().for_each(|line| eprintln!("{line}")));
        let answer = answer.map_err(|error| match request.subject == file.subject {
            true => schema_error(error),
            false => schema_error(error)
                .with_detail(format_args!(" (in {}, which the schema uses)", request.subject)),
        })?;
        let (proto::SchemaVersion { subject, version, id, guid, .. }, is_new) =
            (answer.version.unwrap_or_default(), answer.is_new);
        lines.push(match is_new {
            true => format!("registered version {version} of subject {subject}, with id {id}"),
            false => format!("subject {subject} has this schema already: version {version}, with id {id}"),
        });
        let mut value =
            json!({"subject": subject, "version": version, "id": id, "guid": guid, "new": is_new});
        let warnings = answer.warnings.iter().map(|warning| format!("subject {subject}: {warning}"));
        report_warnings(&Vec::from_iter(warnings), &mut value);
        values.push(value);
        numbers.insert(subject, version);
    }
    let mut value = values.pop().unwrap_or_default();
    if !values.is_empty() {
        value["imports"] = values.into();
    }
    Ok((lines, value))
}

/// Replaces "the latest version" in references with the version that each imported file has.
fn with_numbers(mut schema: Option<proto::Schema>, numbers: &HashMap<String, i32>) -> Option<proto::Schema> {
    for reference in
        schema.iter_mut().flat_map(|schema| &mut schema.references).filter(|one| one.version == -1)
    {
        reference.version = numbers.get(&reference.subject).copied().unwrap_or(-1);
    }
    schema
}

/// Fails if one of the schemas would be a new version of a subject that the caller may not write. Changes nothing.
async fn require_writes(
    admin: &Admin,
    schemas: &[proto::SchemaImport],
    normalize: bool,
) -> Result<(), CliError> {
    if permissions::may(admin, Operation::Write, Resource::ALL_SUBJECTS).await? {
        return Ok(());
    }
    let mut numbers = HashMap::new();
    let mut changed = HashSet::new();
    for proto::SchemaImport { subject, schema } in schemas {
        let schema = with_numbers(schema.clone(), &numbers);
        let uses_new_version =
            schema.iter().flat_map(|schema| &schema.references).any(|used| changed.contains(&used.subject));
        let existing = match uses_new_version {
            true => None,
            false => existing_version(admin, subject.clone(), schema, normalize).await?,
        };
        if let Some(existing) = existing {
            numbers.insert(subject.clone(), existing.version);
        } else {
            permissions::require(admin, Operation::Write, Resource::subject(subject)).await?;
            changed.insert(subject);
        }
    }
    Ok(())
}

/// The version of a subject that has this schema already.
async fn existing_version(
    admin: &Admin,
    subject: String,
    schema: Option<proto::Schema>,
    normalize: bool,
) -> Result<Option<proto::SchemaVersion>, CliError> {
    if permissions::may(admin, Operation::Write, Resource::subject(&subject)).await? {
        let request = proto::FindSchemaRequest { subject, schema, ..Default::default() };
        return Ok(unless_denied(admin.find_schema(&request).await)?.and_then(|found| found.version));
    }
    // This caller's registration cannot add a version. A search would also find schemas that are only equivalent.
    let request = proto::RegisterSchemaRequest { subject, schema, normalize, ..Default::default() };
    Ok(admin.register_schema(&request).await.map_err(schema_error)?.version)
}

/// Fails if the caller may not use this version as a reference.
async fn require_reference(admin: &Admin, subject: &str, version: i32) -> Result<(), CliError> {
    let request = proto::GetSchemaVersionRequest {
        subject: subject.to_owned(),
        version: Some(version),
        include_deleted: true,
        ..Default::default()
    };
    unless_denied(admin.get_schema_version(&request).await).map(drop)
}

/// Fails only for a missing permission. The registration reports other errors, with more context.
fn unless_denied<T>(result: Result<T, ClientError>) -> Result<Option<T>, CliError> {
    match result {
        Err(error) if error.code() == Some(ErrorCode::PermissionDenied) => Err(schema_error(error)),
        result => Ok(result.ok()),
    }
}
