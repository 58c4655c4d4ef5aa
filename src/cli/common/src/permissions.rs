//! Asks a broker about the caller's own permissions.
//!
//! A command with several steps calls [`require`] before its first change. Lists leave out what the caller may not see,
//! so a command calls [`may`] before it concludes that something does not exist.
//!
//! Everything counts as allowed if the broker does not enforce access control. The broker still checks each step.

use crate::connect::refused;
use crate::error::CliError;
use std::sync::Arc;
use thalweg_client::{Admin, Client, ClientError, TopicMetadata, proto};
use thalweg_proto::access::{operation_to_proto, resource_type_to_proto};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource, ResourceType};

/// The limit of `managed_principals`.
const MAX_USERS_IN_CHECK: usize = 1_000;

/// Stands for every transactional id in a check.
pub const ALL_TRANSACTIONAL_IDS: Resource<'static> = Resource::transactional_id("*");

/// Fails if the broker would refuse the operation. The broker writes the refusal to its audit log.
pub async fn require(admin: &Admin, operation: Operation, resource: Resource<'_>) -> Result<(), CliError> {
    enforce(admin, operation, resource).await.map_err(|error| refused(error, None))
}

/// Like [`require`], for a command that makes one call for each name. A single call needs no check in advance.
pub async fn require_for_several(
    admin: &Admin,
    operation: Operation,
    kind: ResourceType,
    names: &[String],
) -> Result<(), CliError> {
    if names.len() > 1 {
        for name in names {
            require(admin, operation, Resource { kind, name }).await?;
        }
    }
    Ok(())
}

/// Fails unless the caller may delete the credentials of all these users.
pub async fn require_for_users(admin: &Admin, users: Vec<String>) -> Result<(), CliError> {
    for users in users.chunks(MAX_USERS_IN_CHECK) {
        let request = proto::CheckAccessRequest {
            enforce: true,
            managed_principals: users.to_vec(),
            ..request(Operation::Alter, Resource::CLUSTER)
        };
        check(admin, request).await.map_err(|error| refused(error, None))?;
    }
    Ok(())
}

/// Fetches a topic's metadata for an operation. A refusal names that operation: `describe` alone would not help.
pub async fn metadata_for(
    client: &Client,
    operation: Operation,
    topic: &str,
) -> Result<Arc<TopicMetadata>, ClientError> {
    let metadata = client.metadata(topic).await;
    if metadata.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::PermissionDenied)) {
        enforce(&client.admin(), operation, Resource::topic(topic)).await?;
    }
    metadata
}

/// Whether the broker would accept the operation. This leaves no line in the audit log.
pub async fn may(admin: &Admin, operation: Operation, resource: Resource<'_>) -> Result<bool, CliError> {
    let response = check(admin, request(operation, resource)).await.map_err(|error| refused(error, None))?;
    Ok(response.is_none_or(|response| response.allowed || !response.is_enforced))
}

/// The words to add to a message such as "there are no topics". Empty if the caller sees all topics.
pub async fn topic_qualifier(admin: &Admin) -> Result<&'static str, CliError> {
    Ok(if may(admin, Operation::Describe, Resource::ALL_TOPICS).await? {
        ""
    } else {
        " that you may describe"
    })
}

/// Prints a note if the caller lacks the permission on some topics. For output that would otherwise look like "none".
pub async fn note_hidden_topics(admin: &Admin, operation: Operation) {
    if let Ok(false) = may(admin, operation, Resource::ALL_TOPICS).await {
        eprintln!("note: topics that you may not {} are left out", operation.as_str());
    }
}

async fn enforce(admin: &Admin, operation: Operation, resource: Resource<'_>) -> Result<(), ClientError> {
    check(admin, proto::CheckAccessRequest { enforce: true, ..request(operation, resource) }).await.map(drop)
}

fn request(operation: Operation, resource: Resource<'_>) -> proto::CheckAccessRequest {
    proto::CheckAccessRequest {
        operation: operation_to_proto(operation).into(),
        resource_type: resource_type_to_proto(resource.kind).into(),
        resource_name: resource.name.to_owned(),
        ..Default::default()
    }
}

/// Returns `None` if the broker cannot tell: it does not know the caller, or the name is not valid.
async fn check(
    admin: &Admin,
    request: proto::CheckAccessRequest,
) -> Result<Option<proto::CheckAccessResponse>, ClientError> {
    match admin.check_access(request).await {
        Ok(response) => Ok(Some(response)),
        Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => Ok(None),
        Err(error) => Err(error),
    }
}
