//! Reads the records that only the object store has.

use super::attempts::Target;
use super::batches::Collector;
use super::{Batches, Read, ReadBound, ReadLimits, ends, is_local, readable_end};
use crate::errors;
use crate::replicas::Partition;
use bytes::Bytes;
use futures_util::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_log::LogRead;
use thalweg_object_store::{TierError, TierRead};
use thalweg_proto::ApiError;
use thalweg_types::tier::TierState;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};

/// How long a reader waits for the store. Downloads go on after that, and its next call finds them. The limit
/// is below the 10 s after which a coordinator gives up, so that a queue learns the cause.
const TIME_LIMIT: Duration = Duration::from_secs(8);

/// The place from which a read would get its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadSource {
    /// The broker itself.
    Local,
    /// A download from the object store that has begun or ended already.
    Download,
    /// The object store, with a new download.
    Store,
}

/// Finds out where a read at this offset would get its result.
pub fn source(partition: &Partition, offset: Offset, bound: ReadBound) -> ReadSource {
    if is_local(partition, offset)
        || !(partition.log_start()..readable_end(partition, bound)).contains(&offset)
    {
        return ReadSource::Local;
    }
    let Ok(tier) = partition.tier().broker() else { return ReadSource::Local };
    let is_cached = partition.tier().loaded().is_some_and(|manifest| tier.reads().has(&manifest, offset));
    if is_cached || tier.read_attempts().has(target(partition, offset)) {
        ReadSource::Download
    } else {
        ReadSource::Store
    }
}

/// Begins downloads for a reader whose last read has ended at this offset, if it reads in order.
pub fn read_ahead(partition: &Partition, from: Offset, bound: ReadBound) {
    if let Ok(tier) = partition.tier().broker()
        && let Some(manifest) = partition.tier().loaded()
    {
        tier.reads().read_ahead(&manifest, from..partition.log().log_start_offset(), bound.is_stable());
    }
}

fn target(partition: &Partition, offset: Offset) -> Target {
    Target {
        topic: partition.topic_id(),
        partition: partition.topic_partition().partition,
        manifest: partition.tier_state().and_then(|state| state.manifest),
        offset,
    }
}

/// Reads from an offset that is not on the disk.
pub(super) async fn read(partition: &Arc<Partition>, wanted: Read) -> Result<Batches, ApiError> {
    let Read { from, bound, limits: ReadLimits { max_bytes, whole_first }, .. } = wanted;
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
                thalweg_object_store::Read {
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
    wanted: thalweg_object_store::Read,
) -> Result<TierRead, ApiError> {
    let from = wanted.from;
    uploaded(partition, from.advance(1))?;
    read_or_wait(partition, wanted).await.map_err(|error| {
        // Retention may have deleted the segment.
        if from < partition.log_start() { out_of_range(partition, from) } else { error }
    })
}

async fn read_or_wait(
    partition: &Arc<Partition>,
    wanted: thalweg_object_store::Read,
) -> Result<TierRead, ApiError> {
    let tier = partition.tier().broker().map_err(|error| report(partition, wanted.from, error))?;
    let target = target(partition, wanted.from);
    if !tier.read_attempts().has(target)
        && let Some(Ok(read)) = read_loaded(partition, wanted).now_or_never()
    {
        return Ok(read);
    }
    let owned = Arc::clone(partition);
    let downloading = async move { within_time_limit(&owned, wanted.from, download(&owned, wanted)).await };
    tier.read_attempts().join(target, downloading)?.result().await?;
    // The records are in memory now, unless this reader was not polled for a while.
    within_time_limit(partition, wanted.from, read_loaded(partition, wanted)).await
}

/// Reads with the manifest that was loaded last.
async fn read_loaded(
    partition: &Arc<Partition>,
    wanted: thalweg_object_store::Read,
) -> Result<TierRead, TierError> {
    let manifest = match partition.tier().loaded() {
        Some(loaded) => loaded,
        None => partition.manifest().await?,
    };
    partition.tier().broker()?.reads().read(&manifest, wanted).await
}

/// Downloads all that [`read_loaded`] needs.
async fn download(partition: &Arc<Partition>, wanted: thalweg_object_store::Read) -> Result<(), TierError> {
    let replica = partition.tier();
    let reads = replica.broker()?.reads();
    let committed = partition.tier_state().and_then(|state| state.manifest);
    // An older manifest saves a request, unless its objects are gone.
    if let Some(older) = replica.loaded().filter(|older| older.id() != committed)
        && reads.prepare(&older, wanted).await.is_ok()
    {
        return Ok(());
    }
    let manifest = partition.manifest().await?;
    let result = reads.prepare(&manifest, wanted).await;
    if result.as_ref().is_err_and(TierError::is_loss)
        && let Some(segment) = manifest.segments_from(wanted.from).first()
    {
        replica.note_damage(segment.id.clone());
    }
    result
}

/// The state of the store, if it has the partition's records up to `end`.
pub(super) fn uploaded(partition: &Partition, end: Offset) -> Result<TierState, ApiError> {
    let state = partition.tier_state().filter(|state| !state.is_outdated && end <= state.end);
    state.ok_or_else(|| manifest_unknown(partition))
}

/// The error for a reader while the leader looks for its manifest. Relays and clients retry it in silence at
/// first. After the time limit of a download it becomes `STORAGE_ERROR`, whether the store fails or hangs.
pub fn manifest_unknown(partition: &Partition) -> ApiError {
    let at = partition.topic_partition();
    let message = format!("the leader of {at} is looking for its old records in the object store");
    if partition.tier().note_awaited_manifest().elapsed() < TIME_LIMIT {
        return ApiError::new(ErrorCode::OffsetNotAvailable, format!("{message}; retry"));
    }
    ApiError::new(
        ErrorCode::StorageError,
        format!("{message}, so far without success (see `thalweg cluster health`)"),
    )
}

/// Runs requests to the store for a reader of the records at `offset`.
pub(crate) async fn within_time_limit<T>(
    partition: &Partition,
    offset: Offset,
    work: impl Future<Output = Result<T, TierError>>,
) -> Result<T, ApiError> {
    let late = |_| Err(TierError::Unavailable(format!("no answer within {TIME_LIMIT:?}")));
    let result = tokio::time::timeout(TIME_LIMIT, work).await.unwrap_or_else(late);
    result.map_err(|error| report(partition, offset, error))
}

/// Notes a failed read for the broker's health, and returns the error for the reader. Its code is not
/// `OFFSET_NOT_AVAILABLE`, which brokers and clients take for an election and retry in silence.
fn report(partition: &Partition, offset: Offset, error: TierError) -> ApiError {
    let at = partition.topic_partition();
    partition.tier().broker().iter().for_each(|tier| tier.counts().failed());
    partition.tier().note_failed_read(offset);
    tracing::debug!(partition = %at, %error, "old records cannot be read");
    let message = if error.is_loss() || matches!(error, TierError::NewerFormat(_)) {
        format!("old records of {at} cannot be read: {error}")
    } else {
        // The store's text is about the broker's setup, which not every reader may know.
        format!(
            "these records of {at} are in the object store, which the broker cannot read at the moment \
             (`thalweg cluster health` names the cause)"
        )
    };
    ApiError::new(ErrorCode::StorageError, message)
}

/// The error for an offset that the partition does not have.
pub(crate) fn out_of_range(partition: &Partition, offset: Offset) -> ApiError {
    errors::offset_out_of_range(offset, partition.log_start(), partition.log().high_watermark())
}
