//! Changes of access rules, roles and tokens.

use crate::quorum::Quorum;
use thalweg_metadata::Command;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as wire;
use thalweg_types::access::{AccessChange, MAX_ACCESS_CHANGES};

/// Applies all changes, or none.
///
/// Errors: `INVALID_REQUEST`, `POLICY_VIOLATION` (too many rules, roles or tokens).
pub async fn change(
    quorum: &Quorum,
    request: wire::ChangeAccessRequest,
) -> Result<wire::ChangeAccessResponse, ApiError> {
    super::check_count(request.changes.len(), MAX_ACCESS_CHANGES, "changes")?;
    let changes = request.changes.into_iter().map(AccessChange::try_from);
    let changes = changes.collect::<Result<Vec<_>, _>>()?;
    let (version, _) = quorum.propose(&Command::ChangeAccess(changes)).await?;
    Ok(wire::ChangeAccessResponse { metadata_version: version.get() })
}
