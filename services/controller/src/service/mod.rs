//! The controller's gRPC services. They decode requests, call the controller, and encode answers.

mod access;
pub mod admin;
mod balancer;
mod brokers;
mod coordinators;
mod deleted_topics;
pub mod features;
mod hand_over;
pub mod internal;
mod partitions;
mod tier;
mod topics;
mod voters;
mod watch;

pub use features::Features;
pub use voters::Voters;

use thalweg_proto::ApiError;
use thalweg_proto::v1;
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion, TopicName};

/// Stores the version of a successful change in `version`. If the change failed: returns the error as the
/// status of the call if the request has a single item, otherwise as a field of its result.
fn note(
    outcome: Result<MetadataVersion, ApiError>,
    version: &mut u64,
    single: bool,
) -> Result<Option<v1::Error>, ApiError> {
    match outcome {
        Ok(applied) => {
            *version = (*version).max(applied.get());
            Ok(None)
        }
        Err(error) if single => Err(error),
        Err(error) => Ok(Some(error.to_proto())),
    }
}

fn check_count(count: usize, limit: usize, field: &str) -> Result<(), ApiError> {
    if (1..=limit).contains(&count) {
        return Ok(());
    }
    Err(ApiError::invalid(field, format!("a request names 1 to {limit} of them, not {count}")))
}

/// Parses the name of an existing topic. No topic has an invalid name, so the error is `UNKNOWN_TOPIC`.
fn existing_name(name: &str) -> Result<TopicName, ApiError> {
    TopicName::new(name).map_err(|_| {
        let shown: String = name.chars().take(TopicName::MAX_LEN).collect();
        ApiError::new(ErrorCode::UnknownTopic, format!("topic {shown} does not exist")).with_field("topic")
    })
}

fn broker_ids(ids: Vec<i32>) -> Vec<BrokerId> {
    ids.into_iter().map(BrokerId).collect()
}

fn unexpected(what: &str) -> ApiError {
    ApiError::new(ErrorCode::Internal, format!("{what} was answered with something else"))
}
