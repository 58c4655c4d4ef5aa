//! Applies the leader's messages to a follower's log: appends, truncations, the high watermark and the log
//! start offset.

use super::inbound::Received;
use super::stream_state::{AppendedBatches, Repair, ReplicaFailure};
use crate::deleted_ids;
use crate::repair::other_replicas::OtherReplica;
use crate::replicas::{LeaderContact, Partition, ReplicaManager};
use crate::tier::start_at_tier;
use bytes::Bytes;
use std::sync::Arc;
use thalweg_log::{AppendError, Log, ReadError, StorageError};
use thalweg_runtime::blocking;
use thalweg_types::batch::{BatchHeader, HEADER_LEN};
use thalweg_types::{LeaderEpoch, Moment, Offset, Timestamp};

/// Applies a message about one partition. Returns what was appended, if the message had batches.
pub fn apply(
    partition: &Partition,
    epoch: LeaderEpoch,
    received: &Received,
    contact: &Arc<LeaderContact>,
    moment: Moment,
) -> Result<Option<AppendedBatches>, AppendError> {
    let now = moment.steady;
    let (log, news, bytes) = (partition.log(), &received.news, received.bytes());
    let ids_end = news.end.as_ref().map_or(0, |end| end.message_ids_end).max(news.message_ids_end);
    log.expect_message_ids(Offset(ids_end))?;
    let took = if bytes == 0 {
        None
    } else {
        let from = log.log_end_offset();
        let traced = partition.start_follower_spans(epoch, &news.traces);
        // Do not trust the leader's value: a negative age would be a time in the future.
        let written = now.saturating_add_millis(news.age_ms.max(0).saturating_neg());
        let appended = append(log, epoch, &received.batches, moment, written);
        traced.end(&appended);
        let to = appended?;
        let bytes = bytes as u64;
        let high_watermark = Offset(news.high_watermark);
        let needs_this_stream = to < high_watermark && log.is_outdated(now);
        let took = AppendedBatches { bytes, from, to, high_watermark, needs_this_stream };
        partition.traffic().followed(bytes, took.backlog());
        Some(took)
    };
    // Ignore a leader that was replaced meanwhile: the log may have been truncated and written again.
    if partition.following().is_some_and(|role| role.leader_epoch == epoch) {
        partition.followed(Offset(news.high_watermark));
        let is_current = !news.is_high_watermark_unknown && news.end.is_none();
        if is_current {
            let age_ms = || i64::try_from(contact.max_message_age().as_millis()).unwrap_or(i64::MAX);
            log.note_leaders_end(Offset(news.high_watermark), || now.saturating_add_millis(-age_ms()));
        }
        // The own high watermark is lower if committed records are missing here.
        let is_in_step = is_current && log.high_watermark().get() == news.high_watermark;
        // The high watermark does not show this: that of a restarted leader can be below the markers.
        let has_markers = news.markers_end.is_some_and(|end| log.log_end_offset() >= Offset(end));
        deleted_ids::raise_log_start(log, Offset(news.log_start_offset), has_markers);
        partition.set_in_step(is_in_step.then_some((epoch, contact)));
    }
    Ok(took)
}

/// Appends the batches of another replica, and returns the log's new end.
pub(crate) fn append(
    log: &Log,
    epoch: LeaderEpoch,
    batches: &[Bytes],
    now: Moment,
    written: Timestamp,
) -> Result<Offset, AppendError> {
    let pieces: Vec<&[u8]> = batches.iter().map(|piece| &piece[..]).collect();
    match log.append_pieces_as_follower(&pieces, epoch, now, written) {
        // The leader's log starts inside a batch, because its first records were deleted. The leader sends
        // this batch whole.
        Err(AppendError::NotContinuous { expected, found })
            if found < expected && log.log_start_offset() == expected && holds(batches, expected) =>
        {
            log.start_after_delivery(found, log.delivery_below(found), epoch).map_err(as_append)?;
            log.append_pieces_as_follower(&pieces, epoch, now, written)
        }
        other => other,
    }
}

/// Whether `offset` is in the first batch, but is not its first offset.
fn holds(batches: &[Bytes], offset: Offset) -> bool {
    let front: Vec<u8> = batches.iter().flatten().copied().take(HEADER_LEN).collect();
    BatchHeader::parse(&front)
        .is_ok_and(|header| header.base_offset < offset && header.last_offset() >= offset)
}

fn as_append(error: ReadError) -> AppendError {
    match error {
        ReadError::Fenced(error) => error.into(),
        ReadError::Storage(error) => error.into(),
        ReadError::Corrupt { reason, .. } => reason.into(),
        ReadError::Damaged { partition, .. } => StorageError::LogFailed { partition }.into(),
        ReadError::OffsetOutOfRange { requested, log_end, .. } => {
            AppendError::NotContinuous { expected: log_end, found: requested }
        }
    }
}

/// Repairs a log as the leader has asked. Returns whether the end or the start of the log changed.
pub async fn repair(
    replicas: Arc<ReplicaManager>,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    repair: Repair,
    leader: OtherReplica,
) -> Result<bool, ReplicaFailure> {
    let log = Arc::clone(partition.log());
    let (before, name) = (log.position(), log.topic_partition());
    let failed = |error: &dyn std::fmt::Display, failure| {
        tracing::warn!(partition = %name, %error, "the log could not be repaired as the leader asked");
        failure
    };
    let repaired = match repair {
        Repair::Cut(leader_epoch, end) => {
            let cut = move || {
                replicas.keep_committed(&partition, (leader_epoch, end))?;
                partition.log().truncate_by_epoch((leader_epoch, end), epoch)
            };
            blocking::run(cut).await
        }
        Repair::StartOver(at, delivery) => {
            // A compacted log that may have missed a deletion starts again at 0, and has its own warning.
            if at > Offset::ZERO {
                tracing::warn!(
                    partition = %name, end = %before.log_end, leaders_start = %at,
                    "the leader has deleted records that this log needs; starting again at the leader's log start"
                );
            }
            let ids = deleted_ids::fetch(&leader, &partition, at).await;
            let ids = ids.map_err(|error| failed(&error, ReplicaFailure::Later))?;
            let start_over = move || {
                let log = partition.log();
                log.with_deleted_ids(ids, epoch, || log.start_after_delivery(at, delivery, epoch))
            };
            blocking::run(start_over).await
        }
        Repair::StartAtTier(end, delivery) => {
            // In its own task, so that it gives back its turn at the store while the stream is not connected.
            match tokio::spawn(start_at_tier(replicas, partition, epoch, end, delivery, Some(leader))).await {
                Ok(Err(error)) => return Err(failed(&error, ReplicaFailure::Later)),
                started => started.map(|_| Ok(end)),
            }
        }
    };
    // If the work panicked, or the process ends, the log cannot be trusted.
    let repaired = repaired.map_err(|error| failed(&error, ReplicaFailure::Final))?;
    repaired.map_err(|error| failed(&error, of_repair(&error)))?;
    let after = log.position();
    Ok((before.log_end, before.log_start, before.last_epoch)
        != (after.log_end, after.log_start, after.last_epoch))
}

/// Whether to try again after this error of an append.
pub fn of_append(error: &AppendError) -> ReplicaFailure {
    match error {
        AppendError::Storage(error) => of_storage(error),
        // Another epoch has begun. An assignment for it will follow.
        AppendError::Fenced(_) | AppendError::StaleEpoch { .. } => ReplicaFailure::Final,
        AppendError::Producer(_)
        | AppendError::EndsElsewhere { .. }
        | AppendError::MessageIds(_)
        | AppendError::LargerThanSegment { .. }
        | AppendError::NotContinuous { .. }
        | AppendError::MissedDeletes
        | AppendError::Batch(_)
        | AppendError::EpochOutOfOrder { .. }
        | AppendError::OffsetsExhausted => ReplicaFailure::Later,
    }
}

/// Whether to try again after this error of a repair.
fn of_repair(error: &ReadError) -> ReplicaFailure {
    match error {
        ReadError::Storage(error) => of_storage(error),
        ReadError::Fenced(_) => ReplicaFailure::Final,
        ReadError::OffsetOutOfRange { .. } | ReadError::Corrupt { .. } | ReadError::Damaged { .. } => {
            ReplicaFailure::Later
        }
    }
}

fn of_storage(error: &StorageError) -> ReplicaFailure {
    match error {
        // A full disk may have space again.
        StorageError::Io { .. } | StorageError::StateFile(_) => ReplicaFailure::Later,
        // Nothing is written to this log until a restart (catalogue 12).
        StorageError::DirFailed { .. }
        | StorageError::LogFailed { .. }
        | StorageError::Closed { .. }
        | StorageError::Deleted { .. } => ReplicaFailure::Final,
    }
}
