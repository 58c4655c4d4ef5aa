//! Adds replicas to partitions that have too few. Runs on the leader.

use crate::balancer::{Balancer, View};
use crate::quorum::Quorum;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_metadata::balance::check_room;
use thalweg_metadata::more_replicas::{self, ReplicaChanges};
use thalweg_metadata::{MetadataImage, Response, TopicImage};
use thalweg_proto::{ApiError, v1};
use thalweg_types::limits::MAX_REPLICATION_FACTOR;
use thalweg_types::{ErrorCode, TopicName};

/// Starts the reassignments that a request with `add_replicas` asks for. The request can be repeated.
///
/// Errors: `UNKNOWN_TOPIC`, and `INVALID_REPLICATION_FACTOR` if a partition cannot get enough replicas. Nothing starts then.
pub async fn add(
    quorum: &Quorum,
    balancer: &Arc<Balancer>,
    request: v1::ReassignPartitionsRequest,
) -> Result<v1::ReassignPartitionsResponse, ApiError> {
    if !request.reassignments.is_empty() {
        return Err(ApiError::invalid(
            "reassignments",
            "give either reassignments or add_replicas, not both",
        ));
    }
    let asked = request.add_replicas.unwrap_or_default();
    let wanted = asked.min_replicas as usize;
    if !(1..=MAX_REPLICATION_FACTOR).contains(&wanted) {
        return Err(refusal(format!("a partition has 1 to {MAX_REPLICATION_FACTOR} replicas, not {wanted}")));
    }
    quorum.current_image().await?;
    let changes = balancer.with_view(move |view| plan(&view, &asked.topics, wanted)).await??;
    let partitions = changes.moves.len();
    if !request.validate_only {
        start(quorum, &changes).await?;
        tracing::info!(partitions, min_replicas = wanted, "partitions get more replicas, as asked");
    }
    Ok(v1::ReassignPartitionsResponse {
        results: Vec::new(),
        metadata_version: quorum.published().image().version().get(),
        extended_partitions: u32::try_from(partitions).unwrap_or(u32::MAX),
    })
}

/// The changes that give each partition of these topics enough replicas, and fill no disk.
fn plan(view: &View, topics: &[String], wanted: usize) -> Result<ReplicaChanges, ApiError> {
    let changes = more_replicas::raise(&view.image, &select(&view.image, topics)?, wanted);
    if changes.lacking > 0 {
        return Err(refusal(format!(
            "{} partitions cannot get {wanted} replicas. Each needs a leader, and {wanted} brokers that run, are not being \
             drained and have free disk space; start or add brokers",
            changes.lacking
        )));
    }
    if let Some(broker) =
        check_room(&view.image, &view.loads, &changes.moves, view.now).into_iter().flatten().next()
    {
        return Err(refusal(format!(
            "the new replicas would fill the disk of broker {broker}; add a broker or a disk, or select fewer topics"
        )));
    }
    Ok(changes)
}

/// Proposes the commands of a plan. Fails if the metadata has changed so that a reassignment is refused.
pub async fn start(quorum: &Quorum, changes: &ReplicaChanges) -> Result<(), ApiError> {
    for command in changes.commands() {
        if let (_, Response::Moves(outcomes)) = quorum.propose(&command).await? {
            outcomes.into_iter().try_for_each(|outcome| outcome)?;
        }
    }
    Ok(())
}

/// The topics with these names, or all topics.
fn select<'a>(image: &'a MetadataImage, names: &[String]) -> Result<Vec<&'a TopicImage>, ApiError> {
    if names.is_empty() {
        return Ok(image.topics().map(|topic| &**topic).collect());
    }
    let find = |name: &String| {
        let name = TopicName::new(name).map_err(|error| {
            ApiError::new(ErrorCode::InvalidTopicName, error.to_string()).with_field("topics")
        })?;
        image.topic(name.as_str()).map(|topic| &**topic).ok_or_else(|| {
            ApiError::new(ErrorCode::UnknownTopic, format!("there is no topic \"{name}\""))
                .with_field("topics")
        })
    };
    BTreeSet::from_iter(names).into_iter().map(find).collect()
}

fn refusal(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidReplicationFactor, message).with_field("min_replicas")
}
