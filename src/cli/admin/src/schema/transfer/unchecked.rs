//! Imports through a broker before 0.11.0, which lacks `ImportSchemas`: one version at a time, in the mode IMPORT.

use super::changes::Changes;
use super::content::Version;
use super::{Counts, own};
use crate::schema::warn;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::schema_error;
use thalweg_client::proto::SubjectMode;
use thalweg_client::{Admin, ClientError, proto};

/// The warning of each such import.
pub(super) const WARNING: &str = "the broker is older than this program, so nothing is checked or reserved first; \
    new schemas can get the ids of versions that are not copied";

/// Each of the `versions` must come after those that it references.
pub(super) async fn copy(
    admin: &Admin,
    versions: &[&Version],
    settings: &[proto::ImportedSettings],
) -> Result<Counts, CliError> {
    let changes = Changes::between(versions, &own::versions(admin).await?);
    if let Some((version, id)) = changes.conflict {
        let message = format!("{version} has the id {id} here, and {} in the source", version.id);
        return Err(CliError::failed(message));
    }
    if !changes.is_empty() {
        let earlier_mode = replace_mode(admin, SubjectMode::Import).await?;
        let written = write_versions(admin, &changes).await;
        let restored = replace_mode(admin, earlier_mode).await;
        if earlier_mode == SubjectMode::Import || restored.is_err() {
            warn("the registry stays in the mode import; end that with `thalweg schema configure --mode`");
        }
        written.and(restored)?;
    }
    for one in settings {
        configure(admin, one).await.map_err(schema_error)?;
    }
    Ok(changes.counts(versions.len()))
}

/// Sets the mode of the registry, and returns the one before.
async fn replace_mode(admin: &Admin, mode: SubjectMode) -> Result<SubjectMode, CliError> {
    let set = Some(proto::SubjectSettings { mode: mode.into(), ..Default::default() });
    let request = proto::ConfigureSubjectRequest { set, force: true, ..Default::default() };
    let response = admin.configure_subject(&request).await.map_err(schema_error)?;
    Ok(response.before.and_then(|before| before.effective).unwrap_or_default().mode())
}

async fn write_versions(admin: &Admin, changes: &Changes<'_>) -> Result<(), CliError> {
    let failed = |version: &Version, error: ClientError| {
        CliError::failed(format_args!("{error} ({version})"))
            .with_hint("the import is incomplete; run it again before clients register schemas")
    };
    for &version in &changes.added {
        let request = proto::RegisterSchemaRequest {
            subject: version.subject.clone(),
            schema: Some(version.schema.to_proto()),
            normalize: false,
            id: Some(version.id),
            version: Some(version.version),
            guid: version.guid.clone().unwrap_or_default(),
        };
        admin.register_schema(&request).await.map_err(|error| failed(version, error))?;
    }
    for &version in &changes.deleted {
        let request = proto::DeleteSchemaVersionsRequest {
            subject: version.subject.clone(),
            version: Some(version.version),
            permanent: false,
        };
        admin.delete_schema_versions(&request).await.map_err(|error| failed(version, error))?;
    }
    Ok(())
}

/// Skips settings that are there already, because a read-only subject would refuse them.
async fn configure(admin: &Admin, wanted: &proto::ImportedSettings) -> Result<(), ClientError> {
    let request = proto::DescribeSubjectRequest { subject: wanted.subject.clone() };
    let present = admin.describe_subject(&request).await?.own.unwrap_or_default();
    if wanted.settings == Some(proto::SubjectSettings { mode: 0, ..present }) {
        return Ok(());
    }
    let request = proto::ConfigureSubjectRequest {
        subject: request.subject,
        set: wanted.settings,
        ..Default::default()
    };
    admin.configure_subject(&request).await.map(drop)
}
