//! Reads a partition's stored batches for consumers, whatever the protocol is in which they are sent.

pub(crate) mod attempts;
mod batches;
pub mod by_time;
pub mod divergence;
mod newer_leader;
pub(crate) mod tier;

pub use batches::Batches;
pub use newer_leader::rule_out_newer_leader;
pub use thalweg_log::ReadBound;
pub use tier::{ReadSource, manifest_unknown, read_ahead, source};

use crate::errors;
use crate::replicas::Partition;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use thalweg_log::ReadError;
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_types::Offset;
use thalweg_types::stored_read::Ends;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// How long the result of a read from the disk waits for its reader.
const KEPT_FOR_READER: Duration = Duration::from_secs(1);

/// What to read from a partition.
#[derive(Debug, Clone, Copy)]
pub struct Read {
    /// The first offset.
    pub from: Offset,
    /// How far the reader may read, and which batches it gets.
    pub bound: ReadBound,
    /// Whether it also gets the batches that are for one queue.
    pub with_redriven_jobs: bool,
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
/// for a `turn`, and reads on another thread. The result of `turn` is kept as long as that read holds memory. Records
/// before those on the disk come from the object store, which has its own memory.
///
/// Errors: `OFFSET_OUT_OF_RANGE`, [`manifest_unknown`] while the leader looks for its manifest, and
/// `STORAGE_ERROR` if the disk or the store fails. Damaged batches are then repaired from another replica.
pub async fn read<F: Future<Output: Send + 'static>>(
    partition: &Arc<Partition>,
    mut wanted: Read,
    turn: impl Fn() -> F,
) -> Result<Batches, ApiError> {
    let Read { bound, limits: ReadLimits { max_bytes, whole_first }, .. } = wanted;
    let read_cached = |at| partition.log().read_cached(at, max_bytes, bound, whole_first).ok_or(());
    loop {
        let log_start = partition.log_start();
        if wanted.from < log_start {
            return Err(tier::out_of_range(partition, wanted.from));
        }
        if !is_local(partition, wanted.from) {
            let batches = tier::read(partition, wanted).await?;
            if !batches.pieces.is_empty() || !batches.has_more() || !is_local(partition, batches.next_offset)
            {
                return Ok(batches);
            }
            // The store has nothing more for this reader.
            wanted.from = batches.next_offset;
        }
        if let Ok(batches) = batches::collect(wanted, log_start, read_cached) {
            return Ok(batches);
        }
        match read_from_disk(Arc::clone(partition), wanted, turn().await).await {
            // Retention may have removed the segment meanwhile.
            Some(result) if result.is_ok() || is_local(partition, wanted.from) => return result,
            _ => {}
        }
    }
}

/// Whether a read at this offset needs no object store.
pub fn is_local(partition: &Partition, offset: Offset) -> bool {
    offset >= partition.log().log_start_offset()
}

/// `None` if this future was not polled in time, for example because a stream has no credit. The result is dropped
/// then, so that a reader that stands still holds no memory.
async fn read_from_disk(
    partition: Arc<Partition>,
    wanted: Read,
    turn: impl Send + 'static,
) -> Option<Result<Batches, ApiError>> {
    let (sender, done) = oneshot::channel();
    tokio::spawn(async move {
        let _turn = turn;
        let result = blocking::run(move || read_blocking(&partition, wanted)).await;
        let result =
            result.unwrap_or_else(|error| Err(errors::internal("the records could not be read", error)));
        let (result, (not_taken, taken)) = (Arc::new(Mutex::new(Some(result))), oneshot::channel::<()>());
        drop(sender.send((Arc::downgrade(&result), not_taken)));
        let _ = tokio::time::timeout(KEPT_FOR_READER, taken).await;
    });
    let (result, _not_taken) = done.await.ok()?;
    result.upgrade()?.lock().take()
}

fn read_blocking(partition: &Partition, wanted: Read) -> Result<Batches, ApiError> {
    let (log, ReadLimits { max_bytes, whole_first }) = (partition.log(), wanted.limits);
    let read = batches::collect(wanted, partition.log_start(), |at| {
        log.read(at, max_bytes, wanted.bound, whole_first)
    });
    read.map_err(|error| match error {
        ReadError::OffsetOutOfRange { requested, .. } => tier::out_of_range(partition, requested),
        error => errors::of_read(&error, log.high_watermark()),
    })
}

/// The offsets that the log has now.
pub fn ends(partition: &Partition) -> Ends {
    let log = partition.log();
    // In this order, the last stable offset is not above the high watermark.
    let (last_stable_offset, high_watermark) = (log.last_stable_offset(), log.high_watermark());
    Ends { high_watermark, last_stable_offset, log_start_offset: partition.log_start() }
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
