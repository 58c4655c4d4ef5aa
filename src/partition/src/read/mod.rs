//! Reading a partition's stored batches for consumers, whatever the protocol is in which they are sent.

pub mod divergence;
mod stored;

pub use stored::{StoredRead, read_stored, update_ends};

use crate::errors;
use crate::replicas::Partition;
use bytes::Bytes;
use std::sync::Arc;
use thalweg_core::batch::BatchHeader;
use thalweg_core::{LeaderEpoch, Offset};
use thalweg_log::ReadBound;
use thalweg_proto::ApiError;
use tokio::time::Instant;

/// How much to read at once.
#[derive(Debug, Clone, Copy)]
pub struct ReadLimits {
    /// Bytes of batches.
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger than `max_bytes`.
    pub whole_first: bool,
}

/// How many reads of the log one call makes if the reader must not see any of the batches there.
const MAX_HIDDEN_READS: usize = 64;

/// Whole batches of one partition, as stored.
#[derive(Debug)]
pub struct StoredBatches {
    /// The batches, without transaction markers. With [`ReadBound::LastStable`] also without aborted
    /// transactions. Empty if there is nothing else before `next_offset`.
    pub data: Bytes,
    /// The number of records in the batches, by their headers.
    pub records: u64,
    /// Where to continue. This may be above the end of the last batch, and is always above the requested
    /// offset.
    pub next_offset: Offset,
    /// The end of what this reader may read.
    pub readable_end: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The first offset in the log.
    pub log_start_offset: Offset,
    /// The leader epoch of the last batch before `next_offset`.
    pub last_epoch: LeaderEpoch,
}

/// Reads batches from `from` on. `None` if there is nothing to read. Blocks for file I/O; near the end of the
/// log, the data is in the page cache.
///
/// Errors: `OFFSET_OUT_OF_RANGE`, `STORAGE_ERROR`. Damaged batches are also a `STORAGE_ERROR`, and are then
/// repaired from another replica.
pub fn read_batches(
    partition: &Partition,
    from: Offset,
    bound: ReadBound,
    limits: ReadLimits,
) -> Result<Option<StoredBatches>, ApiError> {
    let log = partition.log();
    let read_at = |at| {
        let read = log.read(at, limits.max_bytes, bound, limits.whole_first);
        read.map_err(|error| errors::of_read(&error, log.high_watermark()))
    };
    let (mut read, mut last_epoch) = (read_at(from)?, LeaderEpoch::NONE);
    let mut at = from;
    for _ in 0..MAX_HIDDEN_READS {
        last_epoch = last_epoch.max(read.last_epoch);
        if !read.data.is_empty() || read.next_offset == at {
            break;
        }
        at = read.next_offset;
        read = read_at(at)?;
    }
    last_epoch = last_epoch.max(read.last_epoch);
    if read.next_offset == from {
        return Ok(None);
    }
    Ok(Some(StoredBatches {
        records: count_records(&read.data),
        data: read.data,
        next_offset: read.next_offset,
        readable_end: match bound {
            ReadBound::LastStable => read.last_stable_offset.min(read.high_watermark),
            _ => read.high_watermark,
        },
        high_watermark: read.high_watermark,
        last_stable_offset: read.last_stable_offset,
        log_start_offset: read.log_start_offset,
        last_epoch,
    }))
}

/// The end of what a reader with this bound may read now.
pub fn readable_end(partition: &Partition, bound: ReadBound) -> Offset {
    match bound {
        ReadBound::LastStable => partition.log().last_stable_offset(),
        _ => partition.log().high_watermark(),
    }
}

/// Counts the records of whole batches by their headers.
fn count_records(batches: &[u8]) -> u64 {
    let (mut rest, mut count) = (batches, 0);
    while let Ok(header) = BatchHeader::parse(rest) {
        count += u64::from(header.record_count.unsigned_abs());
        rest = rest.get(header.size()..).unwrap_or_default();
    }
    count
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
