//! Reads a partition's stored batches for consumers, whatever the protocol is in which they are sent.

mod batches;
pub mod divergence;

pub use batches::Batches;

use crate::errors;
use crate::replicas::Partition;
use std::sync::Arc;
use thalweg_core::Offset;
use thalweg_core::stored_read::Ends;
use thalweg_log::ReadBound;
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use tokio::time::Instant;

/// What to read from a partition.
#[derive(Debug, Clone, Copy)]
pub struct Read {
    /// The first offset.
    pub from: Offset,
    /// How far the reader may read, and which batches it gets.
    pub bound: ReadBound,
    /// How much to read.
    pub limits: ReadLimits,
}

/// How much to read at once.
#[derive(Debug, Clone, Copy)]
pub struct ReadLimits {
    /// Bytes of batches.
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger than `max_bytes`.
    pub whole_first: bool,
}

/// Reads batches and checks their checksums. If they are in the page cache, this ends at once. Otherwise it waits
/// for `turn`, and reads on another thread. The result of `turn` is kept until that read has ended.
///
/// Errors: `OFFSET_OUT_OF_RANGE`, `STORAGE_ERROR`. Damaged batches are also a `STORAGE_ERROR`, and are then
/// repaired from another replica.
pub async fn read(
    partition: &Arc<Partition>,
    wanted: Read,
    turn: impl Future<Output: Send + 'static>,
) -> Result<Batches, ApiError> {
    let Read { bound, limits: ReadLimits { max_bytes, whole_first }, .. } = wanted;
    let read_cached = |at| partition.log().read_cached(at, max_bytes, bound, whole_first).ok_or(());
    if let Ok(batches) = batches::collect(wanted, read_cached) {
        return Ok(batches);
    }
    let (partition, turn) = (Arc::clone(partition), turn.await);
    let done = blocking::run(move || (read_blocking(&partition, wanted), turn)).await;
    done.map_err(|error| errors::internal("the records could not be read", error))?.0
}

/// Like [`read`], for a thread that may wait for the disk.
pub fn read_blocking(partition: &Partition, wanted: Read) -> Result<Batches, ApiError> {
    let (log, ReadLimits { max_bytes, whole_first }) = (partition.log(), wanted.limits);
    batches::collect(wanted, |at| log.read(at, max_bytes, wanted.bound, whole_first))
        .map_err(|error| errors::of_read(&error, log.high_watermark()))
}

/// The offsets that the log has now.
pub fn ends(partition: &Partition) -> Ends {
    let log = partition.log();
    // In this order, the last stable offset is not above the high watermark.
    let (last_stable_offset, high_watermark) = (log.last_stable_offset(), log.high_watermark());
    Ends { high_watermark, last_stable_offset, log_start_offset: log.log_start_offset() }
}

/// The end of what a reader with this bound may read now.
pub fn readable_end(partition: &Partition, bound: ReadBound) -> Offset {
    ends(partition).readable(bound.is_stable())
}

/// Waits until the partition's high watermark can be returned to clients. A new leader may know a lower one
/// than the previous leader returned, and clients must never see the high watermark go back (catalogue 6).
///
/// Errors: `OFFSET_NOT_AVAILABLE` if this takes longer than `until`.
pub async fn wait_until_settled(partition: &Arc<Partition>, until: Instant) -> Result<(), ApiError> {
    if !partition.is_high_watermark_unknown() {
        return Ok(());
    }
    let (waiter, registration) = partition.new_waiter();
    let settled = async {
        loop {
            registration.acknowledge();
            if !partition.is_high_watermark_unknown() {
                return;
            }
            waiter.marked().await;
            waiter.take_ready(&mut Vec::new());
        }
    };
    tokio::time::timeout_at(until, settled).await.map_err(|_| errors::offset_not_available(partition))
}
