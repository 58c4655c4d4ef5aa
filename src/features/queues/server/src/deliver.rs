//! Gets locks from the coordinator, and reads their records.

use crate::Queues;
use crate::locked::{LockedRead, read_locked};
use crate::read::{Format, PartitionRecords};
use crate::trace::mark_delivery;
use bytes::Bytes;
use futures_util::future::try_join;
use futures_util::{FutureExt, TryFutureExt};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::api::millis;
use thalweg_cluster_logs::caller::{COORDINATOR_WAIT, Caller};
use thalweg_cluster_logs::errors::shutting_down;
use thalweg_proto::internal::v1::leave_queue::Locks;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LeaveQueue, LockRecords, LockedRecords, QueueReply};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::group::GroupId;
use thalweg_types::{ErrorCode, Retriable};
use tokio::time::Instant;

/// The pause after a failed attempt to get records.
pub const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// A request for at least this many records reads them while their locks are written. For fewer, the additional call
/// to the coordinator costs more time than it saves.
const MIN_RECORDS_TO_READ_EARLY: u32 = 100;
/// The timeout of that call. A delivery waits for its answer.
const PREVIEW_TIMEOUT: Duration = Duration::from_millis(50);
/// A call that finds only deleted records continues for at least this long.
const MIN_SEARCH: Duration = Duration::from_secs(1);
/// The timeout of a call to the coordinator that runs in the background.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(30);

/// Locked records for one worker.
pub struct Delivered {
    /// The coordinator's reply, without the locked records. Its `lock_ms` and `job_timeout_ms` are the times
    /// that are left.
    pub reply: QueueReply,
    /// The whole duration of the locks, in milliseconds.
    pub lock_duration_ms: u32,
    partitions: Vec<PartitionRecords>,
    /// The memory of the records. Keep it until they are sent.
    pub charge: Charge,
}

impl Delivered {
    /// Takes the decoded records. The records of one delivery have the same partition and delivery count.
    pub(crate) fn take_records(&mut self) -> Vec<v1::Delivery> {
        let mut deliveries = Vec::new();
        for PartitionRecords { partition, found, records, .. } in self.partitions.drain(..) {
            let mut records = records.into_iter();
            for ranges in found.chunk_by(|one, other| one.delivery_count == other.delivery_count) {
                let count = ranges.iter().map(|range| (range.end_offset - range.offset) as usize).sum();
                let delivery_count = ranges[0].delivery_count;
                deliveries.push(v1::Delivery {
                    topic: partition.topic.clone(),
                    partition: partition.partition,
                    records: records.by_ref().take(count).collect(),
                    lock_id: self.reply.lock_id,
                    lock_ms: self.reply.lock_ms,
                    delivery_count,
                    is_last_delivery: delivery_count >= self.reply.max_deliveries,
                    timeout_ms: self.reply.job_timeout_ms,
                });
            }
        }
        deliveries
    }

    /// Takes the locked ranges of each partition, and the stored batches that contain them.
    pub fn take_batches(&mut self) -> Vec<(LockedRecords, Bytes)> {
        let with_ranges = |read: PartitionRecords| {
            let locked =
                LockedRecords { partition: Some(read.partition), ranges: read.found, log_version: 0 };
            (locked, read.batches)
        };
        self.partitions.drain(..).map(with_ranges).collect()
    }
}

/// Sends a [`LeaveQueue`] when it is dropped, unless it was dismissed.
pub struct LeaveGuard {
    queues: Arc<Queues>,
    group: GroupId,
    leave: Option<LeaveQueue>,
}

impl LeaveGuard {
    /// A guard that sends this message.
    pub(crate) fn new(queues: &Arc<Queues>, group: &GroupId, leave: LeaveQueue) -> LeaveGuard {
        LeaveGuard { queues: Arc::clone(queues), group: group.clone(), leave: Some(leave) }
    }

    /// Drops the guard without sending its message.
    pub fn dismiss(mut self) {
        self.leave = None;
    }
}

impl Drop for LeaveGuard {
    fn drop(&mut self) {
        // A process that exits may have no runtime any more.
        if let Some(leave) = self.leave.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(notify(Arc::clone(&self.queues), self.group.clone(), Step::Leave(leave)));
        }
    }
}

/// Tells the coordinator about locks that can end early. If that fails, they expire.
async fn notify(queues: Arc<Queues>, group: GroupId, step: Step) {
    let caller = Caller::of_broker(Instant::now() + NOTIFY_TIMEOUT);
    if let Err(error) = queues.coordinators.queue_step(&caller, &group, step).await {
        tracing::debug!(%group, %error, "locks of a queue could not be given back");
    }
}

/// Locks and reads records. The result is empty if there are none within `wanted.max_wait_ms`. Cancel safe:
/// records that were locked are given back.
///
/// Errors: `STORAGE_ERROR` in place of an empty result, if there are records that cannot be read.
pub async fn deliver(
    queues: &Arc<Queues>,
    caller: &Caller,
    group: &GroupId,
    mut wanted: LockRecords,
    format: Format,
) -> Result<Delivered, ApiError> {
    // One delivery uses no more than a second of the caller's quota, unless a single record is larger.
    if let Some(quota) = caller.access.read_quota() {
        wanted.max_bytes = wanted.max_bytes.min(quota.try_into().unwrap_or(u32::MAX));
    }
    let context = &queues.context;
    let started = Instant::now();
    let mut wait = Duration::from_millis(wanted.max_wait_ms.into());
    if let Some(deadline) = caller.deadline {
        let time_left = deadline.saturating_duration_since(started);
        let time_to_respond = (time_left / 4).min(COORDINATOR_WAIT);
        wait = wait.min(time_left - time_to_respond);
    }
    let until = started + wait;
    let mut storage_error = None;
    loop {
        if !context.answers.has_room() {
            context.answers.refuse();
            let message = "the memory limit for answers is reached; retry after a pause";
            return Err(ApiError::new(ErrorCode::Throttled, message));
        }
        let lock_id = new_lock_id();
        let max_wait_ms = millis(until.saturating_duration_since(Instant::now()));
        let abandon = LeaveQueue { locks: Some(Locks::Abandoned(lock_id)), ..Default::default() };
        let abandon_on_drop = LeaveGuard::new(queues, group, abandon);
        let step = Step::Lock(LockRecords { lock_id, max_wait_ms, ..wanted.clone() });
        let locking =
            queues.coordinators.queue_step(caller, group, step).map_ok(|reply| (reply, Instant::now()));
        // The request for locks is polled first, so the preview follows it to the coordinator.
        let reading = read_early(queues, caller, group, lock_id, &wanted, format);
        let locked = tokio::select! {
            biased;
            locked = try_join(locking, reading.map(Ok)) => locked,
            () = context.shutdown.triggered() => Err(shutting_down()),
        };
        let (((reply, _charge), locked_at), early) = match locked {
            Ok(locked) => locked,
            Err(error) => {
                // After other errors, the coordinator may have locked records.
                if error.retriable() == Retriable::No {
                    abandon_on_drop.dismiss();
                }
                return Err(error);
            }
        };
        caller.access.charge_read_quota(reply.skipped_bytes.try_into().unwrap_or(usize::MAX));
        let is_nothing_locked = reply.locked.is_empty();
        if !reply.storage_error.is_empty() {
            storage_error = Some(ApiError::new(ErrorCode::StorageError, &reply.storage_error));
        }
        if is_nothing_locked && let Some(error) = storage_error {
            abandon_on_drop.dismiss();
            return Err(error);
        }
        let read = match early {
            Some((preview, read)) if preview == reply => read,
            _ => read_locked(queues, &reply, format, wanted.max_bytes as usize).await,
        };
        let result = finish(queues, group, reply, read, locked_at, format).await;
        abandon_on_drop.dismiss();
        let is_final = match &result {
            Ok(delivered) if is_nothing_locked || !delivered.partitions.is_empty() => true,
            // All locked records were deleted.
            Ok(_) => Instant::now() >= until.max(started + MIN_SEARCH),
            Err(_) => Instant::now() >= until,
        };
        if is_final {
            return result;
        }
        storage_error = result.err().filter(|error| error.code == ErrorCode::StorageError);
    }
}

/// A random id that is not 0, and whose low 16 bits are 0.
fn new_lock_id() -> u64 {
    rand::random::<u64>().max(1 << 16) & !0xffff
}

/// Reads the records of a large request while the coordinator writes their locks. Returns the reply that the
/// request is expected to get, and its records. `None` if the coordinator has not locked any yet.
async fn read_early(
    queues: &Queues,
    caller: &Caller,
    group: &GroupId,
    lock_id: u64,
    wanted: &LockRecords,
    format: Format,
) -> Option<(QueueReply, LockedRead)> {
    if wanted.max_records < MIN_RECORDS_TO_READ_EARLY {
        return None;
    }
    let asking = queues.coordinators.queue_step(caller, group, Step::PreviewLocks(lock_id));
    let (preview, _) = tokio::time::timeout(PREVIEW_TIMEOUT, asking).await.ok()?.ok()?;
    if preview.locked.is_empty() {
        return None;
    }
    let read = read_locked(queues, &preview, format, wanted.max_bytes as usize).await;
    Some((preview, read))
}

/// Makes a delivery of the records that were read, and gives back the other locked ones. The locks have become
/// durable at `locked_at`. The first error of a partition is returned only if no record was read.
async fn finish(
    queues: &Arc<Queues>,
    group: &GroupId,
    mut reply: QueueReply,
    read: LockedRead,
    locked_at: Instant,
    format: Format,
) -> Result<Delivered, ApiError> {
    let LockedRead { partitions, charge, first_error, undelivered } = read;
    for step in undelivered.into_steps() {
        let notifying = tokio::spawn(notify(Arc::clone(queues), group.clone(), step));
        // Without this wait, the next request for locks could overtake the step.
        if partitions.is_empty() {
            let _ = tokio::time::timeout(COORDINATOR_WAIT, notifying).await;
        }
    }
    if partitions.is_empty()
        && let Some(error) = first_error
    {
        return Err(error);
    }
    for read in &partitions {
        mark_delivery(&queues.context, group.as_str(), read, format);
    }
    let lock_duration_ms = reply.lock_ms;
    let elapsed_ms = millis(locked_at.elapsed());
    reply.locked.clear();
    reply.lock_ms = lock_duration_ms.saturating_sub(elapsed_ms);
    reply.job_timeout_ms = reply.job_timeout_ms.map(|ms| ms.saturating_sub(elapsed_ms));
    Ok(Delivered { reply, lock_duration_ms, partitions, charge })
}
