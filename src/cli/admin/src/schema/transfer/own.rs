//! Reads the content of this cluster's registry.

use super::content::{Content, REGISTRY, Settings, Version};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::schema_error;
use thalweg_cli_common::permissions;
use thalweg_client::proto::SubjectMode;
use thalweg_client::{Admin, proto};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

/// How many subjects' settings are read at the same time.
const AT_ONCE: usize = 64;

/// All that the caller may read.
pub(super) async fn read(admin: &Admin) -> Result<Content, CliError> {
    let mut content = Content { versions: versions(admin).await?, ..Content::default() };
    let mut subjects = BTreeSet::from_iter(content.versions.iter().map(|one| one.subject.clone()));
    subjects.insert(REGISTRY.to_owned());
    if let Some(described) = describe(admin).await? {
        content.max_id = Some(described.highest_id);
        subjects.extend(described.subjects_without_versions);
    }
    let settings = stream::iter(subjects).map(|subject| settings(admin, subject));
    content.settings = settings.buffered(AT_ONCE).try_collect().await?;
    content.settings.retain(|_, settings| *settings != Settings::default());
    add_referenced(admin, &mut content.versions).await?;
    Ok(content)
}

/// The versions of the subjects that the caller may read.
pub(super) async fn versions(admin: &Admin) -> Result<Vec<Version>, CliError> {
    let mut request =
        proto::ListSchemaVersionsRequest { include_deleted: true, with_schemas: true, ..Default::default() };
    let mut versions = Vec::new();
    loop {
        let page = admin.list_schema_versions(&request).await.map_err(schema_error)?;
        if let Some(last) = page.versions.last() {
            request.after_subject.clone_from(&last.subject);
            request.after_version = last.version;
        }
        versions.extend(page.versions.into_iter().map(Version::from));
        if !page.has_more {
            return Ok(versions);
        }
    }
}

/// `None` if the caller may not describe the registry.
async fn describe(admin: &Admin) -> Result<Option<proto::DescribeRegistryResponse>, CliError> {
    if !permissions::may(admin, Operation::Describe, Resource::CLUSTER).await? {
        return Ok(None);
    }
    admin.describe_registry(&proto::DescribeRegistryRequest {}).await.map(Some).map_err(schema_error)
}

async fn settings(admin: &Admin, subject: String) -> Result<(String, Settings), CliError> {
    let request = proto::DescribeSubjectRequest { subject };
    let own = admin.describe_subject(&request).await.map_err(schema_error)?.own.unwrap_or_default();
    let level = own.compatibility().as_str_name().trim_start_matches("COMPATIBILITY_");
    let compatibility = (own.compatibility != 0).then(|| level.to_owned());
    let mut settings = Settings { compatibility, normalize: own.normalize, ..Settings::default() };
    if !matches!(own.mode(), SubjectMode::Unspecified | SubjectMode::Readwrite) {
        let mode = own.mode().as_str_name().trim_start_matches("SUBJECT_MODE_");
        settings.others.insert("mode".to_owned(), mode.into());
    }
    Ok((request.subject, settings))
}

/// Adds the versions that the caller may read only because a readable schema references them. Lists leave them out.
async fn add_referenced(admin: &Admin, versions: &mut Vec<Version>) -> Result<(), CliError> {
    let owned = |(subject, number): (&str, i32)| (subject.to_owned(), number);
    let mut seen = BTreeSet::from_iter(versions.iter().map(Version::key).map(owned));
    let mut wanted = Vec::from_iter(versions.iter().flat_map(Version::used_keys).map(owned));
    while let Some((subject, number)) = wanted.pop() {
        if !seen.insert((subject.clone(), number)) {
            continue;
        }
        let request = proto::GetSchemaVersionRequest {
            subject,
            version: Some(number),
            include_deleted: true,
            ..Default::default()
        };
        let found = match admin.get_schema_version(&request).await {
            // The export reports the missing version.
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::PermissionDenied | ErrorCode::UnknownSubject | ErrorCode::UnknownSchema)
                ) =>
            {
                continue;
            }
            found => Version::from(found.map_err(schema_error)?.version.unwrap_or_default()),
        };
        wanted.extend(found.used_keys().map(owned));
        versions.push(found);
    }
    Ok(())
}
