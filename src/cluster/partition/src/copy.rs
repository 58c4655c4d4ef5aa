//! Copies batches out of a partition and into one, with their offsets, leader epochs and producers.

use crate::read::{is_local, tier};
use crate::replicas::Partition;
use crate::{Engine, errors};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use thalweg_log::{ReadBound, StoredId};
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};

pub use thalweg_log::CleaningLimit;

/// Reads whole batches as they are stored, from the one that contains `from`. This includes markers, empty
/// batches and uncommitted records. The result is empty only at the log's end.
///
/// Errors: `OFFSET_OUT_OF_RANGE`, `STORAGE_ERROR`, `NOT_LEADER` unless this broker leads in `epoch`.
pub async fn read(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    from: Offset,
    max_bytes: usize,
) -> Result<Bytes, ApiError> {
    let mut read = read_once(partition, from, max_bytes, is_local(partition, from)).await;
    if read.is_err() && from >= partition.log_start() && !is_local(partition, from) {
        // The local segment was deleted during the read, or the download has failed.
        read = read_once(partition, from, max_bytes, false).await;
    }
    // After the epoch, the log may have been truncated.
    check_leads(partition, epoch)?;
    read
}

async fn read_once(
    partition: &Arc<Partition>,
    from: Offset,
    max_bytes: usize,
    is_on_disk: bool,
) -> Result<Bytes, ApiError> {
    let log = Arc::clone(partition.log());
    if !is_on_disk {
        if from < partition.log_start() {
            return Err(tier::out_of_range(partition, from));
        }
        let end = log.high_watermark();
        let wanted =
            thalweg_object_store::Read { from, end, max_bytes, whole_first: true, needs_aborted: false };
        return Ok(tier::read_once(partition, wanted).await?.data);
    }
    let read = blocking::run(move || {
        let read = log.read(from, max_bytes, ReadBound::LogEnd, true);
        read.map(|read| read.data).map_err(|error| errors::of_read(&error, log.high_watermark()))
    });
    read.await.map_err(|error| errors::internal("the records could not be read", error))?
}

/// Reads the first message ids among the offsets of deleted records. Returns them encoded, and the offset at which
/// the next read begins.
pub async fn read_message_ids(
    partition: &Partition,
    offsets: Range<Offset>,
) -> Result<(Bytes, Offset), ApiError> {
    let log = Arc::clone(partition.log());
    let failed = |error: &dyn std::fmt::Display| {
        ApiError::new(ErrorCode::StorageError, format!("its message ids cannot be read: {error}"))
    };
    let page = blocking::run(move || log.read_message_ids(offsets)).await;
    let page = page.map_err(|error| failed(&error))?.map_err(|error| failed(&error))?;
    Ok((StoredId::encode_all(&page.ids), page.next))
}

/// Tells a replica that is being restored that its records up to `end` may have message ids. Gives it those of
/// deleted records, as [`read_message_ids`] has encoded them.
pub async fn restore_message_ids(
    partition: &Partition,
    end: Offset,
    deleted: &[Bytes],
) -> Result<(), ApiError> {
    let failed = |error: &dyn std::fmt::Display| {
        ApiError::new(ErrorCode::StorageError, format!("its message ids cannot be restored: {error}"))
    };
    let ids = StoredId::decode_all(&deleted.concat()).ok_or_else(|| failed(&"they are damaged"))?;
    let log = Arc::clone(partition.log());
    let epoch = partition.role().leader_epoch;
    let restored = blocking::run(move || {
        log.expect_message_ids(end)?;
        log.restore_deleted_ids(ids, epoch)
    });
    restored.await.map_err(|error| failed(&error))?.map_err(|error| failed(&error))
}

/// Tells a log that the records up to `end`, which are about to be copied, may have message ids.
pub async fn expect_message_ids(partition: &Partition, end: Offset) -> Result<(), ApiError> {
    let log = Arc::clone(partition.log());
    // Only the first call writes a file.
    let noted = if log.message_ids_end() > Offset::ZERO {
        Ok(log.expect_message_ids(end))
    } else {
        blocking::run(move || log.expect_message_ids(end)).await
    };
    let failed = |error: &dyn std::fmt::Display| ApiError::new(ErrorCode::StorageError, error.to_string());
    noted.map_err(|error| failed(&error))?.map_err(|error| failed(&error))
}

/// Appends batches to a partition that is being restored or mirrored, as its leader in `epoch`. They must not begin below
/// the log's end. Checks their checksums and order, but not their producers or the topic's settings. Retention counts
/// them as written `age_ms` ago.
///
/// Errors: `NOT_LEADER`, `CORRUPT_BATCH`, `STORAGE_ERROR`. Some of the batches may then be appended.
pub async fn append(
    engine: &Engine,
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    batches: Vec<Bytes>,
    age_ms: i64,
) -> Result<(), ApiError> {
    engine.replicas.room_on_disks().await;
    check_leads(partition, epoch)?;
    let log = Arc::clone(partition.log());
    let now = engine.clock.latest();
    let written = now.steady.saturating_add_millis(-age_ms.max(0));
    let bytes = batches.iter().map(Bytes::len).sum();
    let appended = blocking::run(move || {
        let pieces = Vec::from_iter(batches.iter().map(|piece| &piece[..]));
        log.append_pieces_as_follower(&pieces, epoch, now, written).map_err(|error| errors::of_append(&error))
    });
    let appended =
        appended.await.map_err(|error| errors::internal("the records could not be appended", error))?;
    partition.appended();
    appended?;
    partition.traffic().copied(bytes);
    Ok(())
}

/// Waits until the records below `end` are committed.
///
/// Errors: `NOT_LEADER` if the epoch ends first.
pub async fn wait_committed(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    end: Offset,
) -> Result<(), ApiError> {
    let (waiter, registration) = partition.new_waiter();
    loop {
        registration.acknowledge();
        let is_committed = partition.log().high_watermark() >= end;
        check_leads(partition, epoch)?;
        if is_committed {
            return Ok(());
        }
        waiter.marked().await;
        waiter.take_ready(&mut Vec::new());
    }
}

fn check_leads(partition: &Partition, epoch: LeaderEpoch) -> Result<(), ApiError> {
    if partition.leading().is_some_and(|role| role.leader_epoch == epoch) {
        return Ok(());
    }
    Err(ApiError::new(ErrorCode::NotLeader, "its leader has changed, or its topic was deleted"))
}
