//! Reads the records that only the object store has.

use super::batches::Collector;
use super::{Batches, Read, ReadLimits, ends, is_local};
use crate::errors;
use crate::replicas::Partition;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::metadata::tier::TierState;
use thalweg_core::{ErrorCode, LeaderEpoch, Offset};
use thalweg_log::LogRead;
use thalweg_proto::ApiError;
use thalweg_tier::{TierError, TierRead};

/// How long a reader waits for the store. Downloads go on after that, and its next call finds them.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// Reads from an offset that is not on the disk.
pub(super) async fn read(partition: &Arc<Partition>, wanted: Read) -> Result<Batches, ApiError> {
    let Read { from, bound, limits: ReadLimits { max_bytes, whole_first } } = wanted;
    let mut collector = Collector::new(wanted, partition.log_start());
    loop {
        let (at, ends) = (collector.at, ends(partition));
        let end = ends.readable(bound.is_stable());
        let found = if (at > from && is_local(partition, at)) || (max_bytes == 0 && !whole_first) {
            TierRead {
                data: Bytes::new(),
                next_offset: at,
                last_epoch: LeaderEpoch::NONE,
                aborted: Vec::new(),
            }
        } else {
            read_once(
                partition,
                thalweg_tier::Read {
                    from: at,
                    end,
                    max_bytes,
                    whole_first,
                    needs_aborted: bound.is_stable(),
                },
            )
            .await?
        };
        let mut read = LogRead {
            data: found.data,
            next_offset: found.next_offset,
            last_epoch: found.last_epoch,
            aborted: found.aborted,
            high_watermark: ends.high_watermark,
            last_stable_offset: ends.last_stable_offset,
            log_start_offset: ends.log_start_offset,
            log_end_offset: partition.log().log_end_offset(),
        };
        read.hide(bound);
        if let Some(batches) = collector.add(read) {
            return Ok(batches);
        }
    }
}

/// Reads batches as they are stored.
pub(crate) async fn read_once(
    partition: &Arc<Partition>,
    wanted: thalweg_tier::Read,
) -> Result<TierRead, ApiError> {
    let from = wanted.from;
    let replica = partition.tier();
    let state = uploaded(partition, from.advance(1))?;
    let read = async {
        let tier = replica.broker()?;
        // An older manifest saves a request, unless its objects are gone.
        if let Some(older) =
            replica.loaded().filter(|older| older.id() != state.manifest && from < older.end())
            && let Ok(read) = tier.reads().read(&older, wanted).await
        {
            return Ok(read);
        }
        let manifest = partition.manifest().await?;
        tier.reads().read(&manifest, wanted).await.inspect_err(|error| {
            let segment = manifest.segments_from(from).first().filter(|_| error.is_loss());
            segment.inspect(|segment| replica.note_damage(segment.id.clone()));
        })
    };
    within_time_limit(partition, read).await.map_err(|error| {
        // Retention may have deleted the segment.
        if from < partition.log_start() { out_of_range(partition, from) } else { error }
    })
}

/// The state of the store, if it has the partition's records up to `end`.
pub(super) fn uploaded(partition: &Partition, end: Offset) -> Result<TierState, ApiError> {
    let state = partition.tier_state().filter(|state| !state.is_outdated && end <= state.end);
    state.ok_or_else(|| {
        let at = partition.topic_partition();
        ApiError::new(
            ErrorCode::OffsetNotAvailable,
            format!("the leader of {at} is looking for its old records in the object store; retry"),
        )
    })
}

/// Runs requests to the store for a reader.
pub(super) async fn within_time_limit<T>(
    partition: &Partition,
    work: impl Future<Output = Result<T, TierError>>,
) -> Result<T, ApiError> {
    let late = |_| Err(TierError::Unavailable(format!("no answer within {TIME_LIMIT:?}")));
    tokio::time::timeout(TIME_LIMIT, work).await.unwrap_or_else(late).map_err(|error| {
        let at = partition.topic_partition();
        partition.tier().broker().iter().for_each(|tier| tier.counts().failed());
        tracing::debug!(partition = %at, %error, "old records cannot be read");
        // The store's text is about the broker's setup, which not every reader may know.
        match error {
            TierError::Unavailable(_) | TierError::Refused(_) | TierError::OutOfRange { .. } => ApiError::new(
                ErrorCode::OffsetNotAvailable,
                format!("these records of {at} are in the object store, which the broker cannot use at the moment; retry"),
            ),
            error => ApiError::new(ErrorCode::StorageError, format!("old records of {at} cannot be read: {error}")),
        }
    })
}

/// The error for an offset that the partition does not have.
pub(super) fn out_of_range(partition: &Partition, offset: Offset) -> ApiError {
    errors::offset_out_of_range(offset, partition.log_start(), partition.log().high_watermark())
}
