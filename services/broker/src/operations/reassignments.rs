//! Reassignments in progress. The metadata lists them, and the partitions' leaders report the progress.

use super::describe::MAX_NAMES;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::LocalBroker;
use thalweg_metadata::balance::obstacle;
use thalweg_metadata::{MetadataImage, PartitionImage, TopicImage};
use thalweg_partition::replicas::{Lookup, Partition};
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{BrokerId, PartitionId};
use tokio::time::Instant;

/// The most partitions in one answer.
const MAX_REASSIGNMENTS: usize = 10_000;
/// How long leaders have to report their progress. The answer is useful without it too.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);
/// How many leaders are asked at the same time.
const MAX_CONCURRENT_CALLS: usize = 32;

type Key = (String, i32);

/// Lists the reassignments of the named topics, or of all topics if none is named. Includes the progress that
/// leaders report in time.
pub async fn list(
    local: Arc<LocalBroker>,
    request: &v1::ListReassignmentsRequest,
    until: Instant,
) -> Result<v1::ListReassignmentsResponse, ApiError> {
    let (mut listed, leaders) = {
        let image = local.engine.metadata.image();
        let under_way = under_way(&image, request)?;
        let leaders: BTreeSet<BrokerId> = under_way.iter().map(|(_, _, state)| state.leader).collect();
        let listed: BTreeMap<Key, v1::Reassignment> =
            under_way.iter().map(|found| (key(found), described(&image, found))).collect();
        (listed, leaders)
    };
    let until = until.min(Instant::now() + PROGRESS_TIMEOUT);
    let asked = leaders.into_iter().filter(|leader| *leader != BrokerId::NONE).map(|leader| {
        let (local, request) = (Arc::clone(&local), request.clone());
        async move { (leader, progress(&local, leader, request, until).await) }
    });
    let mut answers = stream::iter(asked).buffer_unordered(MAX_CONCURRENT_CALLS);
    while let Some((leader, answer)) = answers.next().await {
        match answer {
            Ok(answer) => {
                for reported in answer.reassignments {
                    // The leader's list may be newer than this one, so only entries that are in both lists
                    // count.
                    if let Some(listed) = listed.get_mut(&(reported.topic, reported.partition)) {
                        (listed.log_bytes, listed.lag) = (reported.log_bytes, reported.lag);
                    }
                }
            }
            Err(error) => {
                tracing::debug!(%leader, %error, "a leader did not report the progress of its reassignments")
            }
        }
    }
    let truncated = listed.len() == MAX_REASSIGNMENTS;
    Ok(v1::ListReassignmentsResponse { reassignments: listed.into_values().collect(), truncated })
}

async fn progress(
    local: &LocalBroker,
    leader: BrokerId,
    request: v1::ListReassignmentsRequest,
    until: Instant,
) -> Result<v1::ListReassignmentsResponse, ApiError> {
    if leader == local.config.node_id {
        return list_led_here(local, &request);
    }
    let call =
        |channel, request| async move { AdminServiceClient::new(channel).list_reassignments(request).await };
    local.peers.call(leader, until, request, call).await.map_err(|failure| failure.into_error())
}

/// Lists the reassignments of partitions that this broker leads, with their progress.
pub fn list_led_here(
    local: &LocalBroker,
    request: &v1::ListReassignmentsRequest,
) -> Result<v1::ListReassignmentsResponse, ApiError> {
    let image = local.engine.metadata.image();
    let under_way = under_way(&image, request)?;
    let reassignments = under_way.iter().filter_map(|found| {
        let (topic, index, state) = found;
        match local.engine.replicas.find(topic.name.as_str(), *index) {
            Lookup::Found(partition) if partition.leading().is_some() => {
                let mut reported = described(&image, found);
                reported.log_bytes = Some(partition.log().size_bytes());
                reported.lag = Some(lag(&partition, &state.adding));
                Some(reported)
            }
            _ => None,
        }
    });
    Ok(v1::ListReassignmentsResponse {
        reassignments: reassignments.collect(),
        truncated: under_way.len() == MAX_REASSIGNMENTS,
    })
}

/// How many records the slowest broker of `adding` lacks. A broker that has not reported yet lacks all
/// records.
fn lag(partition: &Partition, adding: &[BrokerId]) -> u64 {
    let log = partition.log();
    // A new replica copies only what the object store lacks.
    let uploaded = partition.tier_state().filter(|tier| tier.has_records()).map(|tier| tier.end);
    let (start, end) = (uploaded.unwrap_or(log.log_start_offset()), log.log_end_offset());
    let slowest = adding
        .iter()
        .map(|id| partition.follower_progress(*id).map_or(start, |progress| progress.log_end))
        .min()
        .unwrap_or(end);
    u64::try_from(end.get().saturating_sub(slowest.get())).unwrap_or(0)
}

type Reassigning<'a> = (&'a TopicImage, PartitionId, &'a PartitionImage);

/// One page of the partitions that are being reassigned, in order of topic and partition.
fn under_way<'a>(
    image: &'a MetadataImage,
    request: &v1::ListReassignmentsRequest,
) -> Result<Vec<Reassigning<'a>>, ApiError> {
    let (topics, after) = (&request.topics, (request.after_topic.as_str(), request.after_partition));
    if topics.len() > MAX_NAMES {
        return Err(ApiError::invalid("topics", format!("name at most {MAX_NAMES} topics")));
    }
    let names: BTreeSet<&str> = topics.iter().map(String::as_str).collect();
    let wanted = image.topics().filter(|topic| names.is_empty() || names.contains(topic.name.as_str()));
    let partitions = wanted.flat_map(|topic| {
        topic.partitions().map(move |(index, state)| -> Reassigning<'a> { (topic, index, state) })
    });
    let moving = partitions.filter(|(_, _, state)| !state.adding.is_empty() || !state.removing.is_empty());
    let page = moving.filter(|(topic, index, _)| (topic.name.as_str(), index.get()) > after);
    Ok(page.take(MAX_REASSIGNMENTS).collect())
}

fn key((topic, index, _): &Reassigning<'_>) -> Key {
    (topic.name.to_string(), index.get())
}

fn described(image: &MetadataImage, (topic, index, state): &Reassigning<'_>) -> v1::Reassignment {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.get()).collect();
    v1::Reassignment {
        topic: topic.name.to_string(),
        partition: index.get(),
        replicas: ids(&state.replicas),
        adding_replicas: ids(&state.adding),
        removing_replicas: ids(&state.removing),
        log_bytes: None,
        lag: None,
        obstacle: obstacle(image, state).unwrap_or_default(),
    }
}
