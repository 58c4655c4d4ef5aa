//! Reads batches as they are stored, for Kafka's clients.

use super::ahead::ReadAhead;
use super::fetch::{MAX_PARTITIONS, MAX_WAIT_MS};
use super::long_poll::{Found, Terms, long_poll};
use super::reader::{Reader, Wanted};
use crate::access::Access;
use crate::byte_budget::Charge;
use crate::local::Local;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::stored_read::{StoredFetch, StoredPartition};
use thalweg_partition::ReadBound;
use thalweg_partition::read::Batches;
use thalweg_proto::ApiError;
use tokio::time::Instant;

/// The result for each partition, in the order of the request.
pub type Results = Vec<Result<StoredPartition, ApiError>>;

/// Serves one read of a caller with these rights. Keep the charge as long as the results.
pub async fn fetch(
    local: &Arc<Local>,
    access: &Access,
    request: StoredFetch,
    ahead: &Arc<ReadAhead>,
) -> (Results, Charge) {
    let mut until = Instant::now() + request.max_wait.min(Duration::from_millis(MAX_WAIT_MS.into()));
    let bound = if request.committed_only { ReadBound::StoredStable } else { ReadBound::Stored };
    let mut reader = Reader::for_answers(Arc::clone(local), bound, Some(Arc::clone(ahead)));
    let mut results = Results::new();
    for topic in &request.topics {
        let allowed = access.check(Operation::Read, Resource::topic(&topic.name));
        for one in &topic.partitions {
            let wanted = Wanted {
                topic: &topic.name,
                topic_id: topic.id.as_ref().map_or(&[], |id| &id.0),
                partition: one.partition,
                offset: one.offset,
                leader_epoch: one.leader_epoch,
                last_epoch: None,
            };
            let added = allowed.clone().and_then(|()| match results.len() {
                ..MAX_PARTITIONS => reader.add(wanted, (results.len(), &topic.name, one.max_bytes)),
                _ => {
                    Err(ApiError::invalid("partitions", format!("name at most {MAX_PARTITIONS} partitions")))
                }
            });
            results.push(added.map(|_| StoredPartition::unknown()));
        }
    }
    if !local.answers.has_room() {
        let _ = tokio::time::timeout_at(until, local.answers.room()).await;
    }
    if results.iter().any(Result::is_err) {
        until = Instant::now();
    }
    let max_bytes = request.max_bytes.min(local.config.limits.max_fetch_bytes);
    let terms = Terms { min_bytes: request.min_bytes, max_bytes, until, deadline: None, fills: false };
    let polled = long_poll(&mut reader, terms, |(.., max_bytes)| *max_bytes).await;
    // Plan to read as much again from the partitions that have more.
    let (mut planned, mut left) = (Vec::new(), max_bytes);
    for Found { key, result, .. } in polled.partitions {
        let (at, topic, max_bytes) = *reader.value(key);
        if left > 0 && result.as_ref().is_ok_and(|read| read.has_more() && !read.pieces.is_empty()) {
            planned.push((reader.position(key), max_bytes.min(left)));
            left = left.saturating_sub(max_bytes);
        }
        // The caller may have lost the right while it waited.
        let result = access.check(Operation::Read, Resource::topic(topic)).and(result);
        results[at] = result.map(|batches| stored(batches, request.committed_only));
    }
    ahead.plan(planned);
    (results, polled.held)
}

fn stored(Batches { pieces, mut aborted, ends, .. }: Batches, committed_only: bool) -> StoredPartition {
    // Some clients need this order.
    aborted.sort_unstable_by_key(|(producer, first_offset)| (*first_offset, *producer));
    aborted.dedup();
    StoredPartition { batches: pieces, aborted: committed_only.then_some(aborted), ends }
}
