//! WriteMarkers: ends transactions in the partitions that this broker leads.
//!
//! ```text
//!   the transactions' coordinator ─► markers ─┬─► the logs of the partitions, with acks=all
//!                                             └─► for __consumer_offsets: the coordinator of the shard, which
//!                                                 commits or drops the pending offsets
//! ```
//!
//! All markers are written at once. The answer does not wait long for the slowest one: the coordinator sends
//! the markers again that were not acknowledged in time. So one slow partition does not hold up other
//! transactions.

use super::call;
use crate::Transactions;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::acks::{timed_out, wait_for_acks};
use thalweg_cluster_logs::transaction::check_producer;
use thalweg_partition::append::{Acks, Progress, Write};
use thalweg_partition::errors;
use thalweg_partition::replicas::{Partition, Role};
use thalweg_partition::transaction::{MarkerHold, append_marker, append_marker_before_records};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{Moment, PartitionId, TopicName, TopicPartition};
use tokio::time::Instant;

/// The most partitions in one request.
const MAX_PARTITIONS: usize = 10_000;
/// How long the answer waits for markers that are not acknowledged yet.
const MARKER_WAIT: Duration = Duration::from_secs(1);
/// After this many markers, other tasks of the thread get a turn.
pub const MARKERS_PER_YIELD: usize = 100;

/// A marker that waits for its acknowledgement.
struct AppendedMarker {
    /// Its index in the results.
    at: usize,
    outcome: Outcome,
    write: Write,
}

/// Serves one call. `deadline` is the time by which the answer must be sent, if the call has a deadline.
pub async fn write(
    transactions: &Transactions,
    request: internal::WriteMarkersRequest,
    deadline: Option<Instant>,
) -> Result<internal::WriteMarkersResponse, ApiError> {
    let topics = request.markers.iter().flat_map(|marker| &marker.topics);
    let count: usize = topics.map(|topic| topic.partitions.len()).sum();
    if !(1..=MAX_PARTITIONS).contains(&count) {
        return Err(ApiError::invalid("markers", format!("name 1 to {MAX_PARTITIONS} partitions")));
    }
    let until = Instant::now() + MARKER_WAIT;
    let until = deadline.map_or(until, |deadline| until.min(deadline));

    let mut results: Vec<Result<(), ApiError>> = Vec::with_capacity(count);
    let mut writes: Vec<AppendedMarker> = Vec::new();
    let mut shards: BTreeMap<i32, ShardMarkers> = BTreeMap::new();
    for marker in request.markers {
        let end = parse(&marker);
        for topic in &marker.topics {
            for partition in &topic.partitions {
                let at = results.len();
                let appended = match &end {
                    Err(error) => Err(error.clone()),
                    Ok(_) if topic.topic == OFFSETS_TOPIC => {
                        shards.entry(*partition).or_default().add(at, &marker);
                        Ok(())
                    }
                    Ok(end) => append(transactions, &topic.topic, *partition, end, append_marker)
                        .map(|write| writes.push(AppendedMarker { at, outcome: end.outcome, write })),
                };
                results.push(appended);
                if at % MARKERS_PER_YIELD == MARKERS_PER_YIELD - 1 {
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    let (unsettled, ended) = tokio::join!(
        wait(transactions, &writes, until),
        join_all(shards.into_iter().map(|(shard, of)| end_offsets(transactions, shard, of, until)))
    );
    for AppendedMarker { at, outcome, write } in &writes {
        results[*at] = match write.progress(Acks::All) {
            Progress::Done => {
                count_marker(transactions, *outcome, write);
                Ok(())
            }
            Progress::Waiting => Err(unsettled.clone()),
            Progress::Failed(error) => Err(error),
        };
    }
    for (at, result) in ended.into_iter().flatten() {
        results[at] = result;
    }
    let result = |result: Result<(), ApiError>| internal::MarkerResult {
        error: result.err().map(|error| error.to_proto()),
    };
    Ok(internal::WriteMarkersResponse { results: results.into_iter().map(result).collect() })
}

/// Writes the marker of a producer's last transaction to a partition that this broker leads, without waiting
/// for the replicas. Drop the hold after the append of the records that follow.
pub fn write_early(
    transactions: &Transactions,
    topic: &str,
    partition: i32,
    marker: &internal::TransactionMarker,
) -> Result<(Write, MarkerHold), ApiError> {
    let marker = parse(marker)?;
    let (write, hold) = append(transactions, topic, partition, &marker, append_marker_before_records)?;
    count_marker(transactions, marker.outcome, &write);
    Ok((write, hold))
}

/// Like [`write_early`], for an [`EndMarker::before_transaction`].
pub fn write_before_transaction(
    transactions: &Transactions,
    topic: &str,
    partition: i32,
    marker: &EndMarker,
) -> Result<(Write, MarkerHold), ApiError> {
    append(transactions, topic, partition, marker, append_marker_before_records)
}

fn count_marker(transactions: &Transactions, outcome: Outcome, write: &Write) {
    let count = if outcome == Outcome::Commit {
        &transactions.marker_counts.commit
    } else {
        &transactions.marker_counts.abort
    };
    count.fetch_add(u64::from(!write.duplicate), Ordering::Relaxed);
}

fn parse(marker: &internal::TransactionMarker) -> Result<EndMarker, ApiError> {
    let (producer_id, producer_epoch) = check_producer(marker.producer_id, marker.producer_epoch)?;
    let outcome = if marker.commit { Outcome::Commit } else { Outcome::Abort };
    let internal::TransactionMarker { coordinator_epoch, keeps_epoch, began_after, .. } = *marker;
    Ok(EndMarker { producer_id, producer_epoch, outcome, coordinator_epoch, keeps_epoch, began_after })
}

/// Appends a marker with `how`, if this broker leads the partition.
fn append<T>(
    transactions: &Transactions,
    topic: &str,
    partition: i32,
    marker: &EndMarker,
    how: fn(&Arc<Partition>, &Role, &EndMarker, Moment) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let found = transactions.local.partitions.led(topic, partition)?;
    let role = found.leading().ok_or_else(|| transactions.local.partitions.not_led(topic, partition))?;
    let now = transactions.context.clock.moment();
    how(&found, &role, marker, now)
}

/// Waits until all writes are acknowledged. The writes proceed at the same time, so it takes as long as the
/// slowest one. Returns the error for those that are not acknowledged in time.
async fn wait(transactions: &Transactions, writes: &[AppendedMarker], until: Instant) -> ApiError {
    let acknowledged = async {
        for marker in writes {
            wait_for_acks(&marker.write, Acks::All).await;
        }
    };
    tokio::select! {
        () = acknowledged => timed_out(),
        () = tokio::time::sleep_until(until) => timed_out(),
        () = transactions.local.partitions.shutdown_grace_ended() => errors::shutting_down(),
    }
}

/// The markers for one partition of `__consumer_offsets`, and their indexes in the results.
#[derive(Default)]
struct ShardMarkers {
    indexes: Vec<usize>,
    markers: Vec<internal::TransactionMarker>,
}

impl ShardMarkers {
    fn add(&mut self, at: usize, marker: &internal::TransactionMarker) {
        self.indexes.push(at);
        self.markers.push(internal::TransactionMarker { topics: Vec::new(), ..*marker });
    }
}

async fn end_offsets(
    transactions: &Transactions,
    shard: i32,
    of: ShardMarkers,
    until: Instant,
) -> Vec<(usize, Result<(), ApiError>)> {
    let ShardMarkers { indexes, markers } = of;
    let ended = async {
        let topic = TopicName::new(OFFSETS_TOPIC).map_err(|error| errors::internal("no shard", error))?;
        let at = TopicPartition::new(topic, PartitionId(shard));
        call::end_offset_transactions(transactions, &Caller::of_broker(until), &at, markers).await
    };
    match ended.await {
        Ok(results) => indexes.into_iter().zip(results).collect(),
        Err(error) => indexes.into_iter().map(|at| (at, Err(error.clone()))).collect(),
    }
}
