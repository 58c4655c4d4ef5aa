//! Passes on the brokers' changes of what is known about the object store, backups and mirrors.

use crate::quorum::Quorum;
use thalweg_metadata::Command;
use thalweg_metadata::codec::decode_command;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as wire;

/// Proposes the change.
pub async fn change(
    quorum: &Quorum,
    request: wire::ChangeTierRequest,
) -> Result<wire::ChangeTierResponse, ApiError> {
    let command =
        decode_command(&request.command).map_err(|error| ApiError::invalid("command", error.to_string()))?;
    if !matches!(command, Command::Tier(_) | Command::Backup(_) | Command::Mirror(_)) {
        return Err(ApiError::invalid("command", "it is not about the object store, backups or mirrors"));
    }
    let (version, _) = quorum.propose(&command).await?;
    Ok(wire::ChangeTierResponse { metadata_version: version.get() })
}
