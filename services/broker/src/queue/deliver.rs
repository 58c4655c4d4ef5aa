//! Gets locks from the coordinator, and reads their records.

use super::Queues;
use super::read::{Read, read};
use crate::access::{COORDINATOR_WAIT, Caller};
use crate::byte_budget::Charge;
use crate::group::call;
use crate::group::options::millis;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::group::GroupId;
use thalweg_core::{ErrorCode, Retriable};
use thalweg_proto::internal::v1::leave_queue::Locks;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{
    LeaveQueue, LockRecords, LockedRecords, QueueReply, SettleRecords, Undelivered,
};
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

pub use super::read::Form;

/// The longest time for reading locked records. It is also at most half of the lock.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How many partitions of one delivery are read at the same time.
const PARTITIONS_AT_ONCE: usize = 16;
/// A call that finds only deleted records goes on for at least this long.
const MIN_SEARCH: Duration = Duration::from_secs(1);
/// How long a message that nobody waits for may look for its coordinator.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(30);

/// Locked records for one worker.
pub struct Delivered {
    /// The coordinator's answer, without the locked records. Its `lock_ms` is the time that is left.
    pub terms: QueueReply,
    /// The whole duration of the locks, in milliseconds.
    pub lock_duration_ms: u32,
    partitions: Vec<Read>,
    /// The memory of the records. Keep it until they are sent.
    pub charge: Charge,
}

impl Delivered {
    /// Takes the records of [`Form::Records`].
    pub fn take_records(&mut self) -> Vec<v1::Delivery> {
        let mut deliveries = Vec::new();
        for Read { at, found, records, .. } in self.partitions.drain(..) {
            let mut records = records.into_iter();
            for same in found.chunk_by(|one, other| one.delivery_count == other.delivery_count) {
                let count = same.iter().map(|range| (range.end_offset - range.offset) as usize).sum();
                deliveries.push(v1::Delivery {
                    topic: at.topic.clone(),
                    partition: at.partition,
                    records: records.by_ref().take(count).collect(),
                    lock_id: self.terms.lock_id,
                    lock_ms: self.terms.lock_ms,
                    delivery_count: same[0].delivery_count,
                    is_last_delivery: same[0].delivery_count >= self.terms.max_deliveries,
                });
            }
        }
        deliveries
    }

    /// Takes the batches of [`Form::Batches`], each partition's with the locked ranges in them.
    pub fn take_batches(&mut self) -> Vec<(LockedRecords, Bytes)> {
        let with_ranges = |read: Read| {
            (
                LockedRecords { partition: Some(read.at), ranges: read.found, log_version: 0 },
                read.batches.freeze(),
            )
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
    pub fn new(queues: &Arc<Queues>, group: &GroupId, leave: LeaveQueue) -> LeaveGuard {
        LeaveGuard { queues: Arc::clone(queues), group: group.clone(), leave: Some(leave) }
    }

    /// Sends nothing.
    pub fn dismiss(mut self) {
        self.leave = None;
    }
}

impl Drop for LeaveGuard {
    fn drop(&mut self) {
        // A process that ends may have no runtime any more.
        if let Some((leave, runtime)) = self.leave.take().zip(tokio::runtime::Handle::try_current().ok()) {
            runtime.spawn(notify(Arc::clone(&self.queues), self.group.clone(), Step::Leave(leave)));
        }
    }
}

/// Tells the coordinator about locks that can end early. If that fails, they expire.
async fn notify(queues: Arc<Queues>, group: GroupId, step: Step) {
    let caller = Caller::of_broker(Instant::now() + NOTICE_TIMEOUT);
    if let Err(error) = call::queue(&queues.groups, &caller, &group, step).await {
        tracing::debug!(%group, %error, "locks of a queue could not be given back");
    }
}

/// Locks and reads records. The answer is empty if there are none within `wanted.max_wait_ms`. Cancel safe: records
/// that were locked are given back.
pub async fn deliver(
    queues: &Arc<Queues>,
    caller: &Caller,
    group: &GroupId,
    wanted: LockRecords,
    form: Form,
) -> Result<Delivered, ApiError> {
    let (started, wait) = (Instant::now(), Duration::from_millis(wanted.max_wait_ms.into()));
    // Leave time for the answer.
    let left = caller.deadline.map(|deadline| deadline.saturating_duration_since(started));
    let until = started + left.map_or(wait, |left| wait.min(left - (left / 4).min(COORDINATOR_WAIT)));
    loop {
        if !queues.groups.answers.has_room() {
            queues.groups.answers.refuse();
            return Err(ApiError::new(
                ErrorCode::Throttled,
                "the memory limit for answers is reached; retry after a pause",
            ));
        }
        let (lock_id, max_wait_ms) =
            (rand::random::<u64>().max(1 << 16) & !0xffff, millis(until - Instant::now()));
        let abandon = LeaveGuard::new(
            queues,
            group,
            LeaveQueue { locks: Some(Locks::Abandoned(lock_id)), ..Default::default() },
        );
        let locking = call::queue(
            &queues.groups,
            caller,
            group,
            Step::Lock(LockRecords { lock_id, max_wait_ms, ..wanted.clone() }),
        );
        let locked = tokio::select! {
            biased;
            locked = locking => locked,
            () = queues.groups.engine.shutdown.triggered() => Err(thalweg_partition::errors::shutting_down()),
        };
        let terms = match locked {
            Ok((terms, _)) => terms,
            Err(error) => {
                if error.retriable() == Retriable::No {
                    abandon.dismiss();
                }
                return Err(error);
            }
        };
        let was_empty = terms.locked.is_empty();
        let (delivered, error) = read_locked(queues, group, terms, form, wanted.max_bytes as usize).await;
        abandon.dismiss();
        let is_over = Instant::now() >= if error.is_some() { until } else { until.max(started + MIN_SEARCH) };
        if was_empty || !delivered.partitions.is_empty() || is_over {
            return error.filter(|_| delivered.partitions.is_empty()).map_or(Ok(delivered), Err);
        }
    }
}

/// Reads locked records, and gives back those that are not in the result. Also returns the error of a partition.
async fn read_locked(
    queues: &Arc<Queues>,
    group: &GroupId,
    mut terms: QueueReply,
    form: Form,
    max_bytes: usize,
) -> (Delivered, Option<ApiError>) {
    let (started, lock) = (Instant::now(), Duration::from_millis(terms.lock_ms.into()));
    let until = started + READ_TIMEOUT.min(lock / 2);
    let reads = stream::iter(std::mem::take(&mut terms.locked))
        .map(|locked| read(queues, locked, form, max_bytes, until));
    let mut reads = reads.buffered(PARTITIONS_AT_ONCE);
    let (mut partitions, mut charge, mut error) = (Vec::new(), queues.groups.answers.charge(0), None);
    let mut undelivered =
        [Undelivered::NoRoom, Undelivered::Unreadable, Undelivered::Deleted].map(|why| (why, Vec::new()));
    while let Some(mut read) = reads.next().await {
        let fits = partitions.is_empty() || charge.bytes() + read.bytes <= max_bytes;
        let settlement = |offsets: Range<i64>| v1::Settlement {
            topic: read.at.topic.clone(),
            partition: read.at.partition,
            offset: offsets.start,
            last_offset: Some(offsets.end - 1),
            lock_id: terms.lock_id,
            ..Default::default()
        };
        let [no_room, unreadable, deleted] = undelivered.each_mut().map(|(_, settlements)| settlements);
        no_room.extend(
            read.found.iter().filter(|_| !fits).map(|range| settlement(range.offset..range.end_offset)),
        );
        let rest = if read.error.is_some() { unreadable } else { no_room };
        rest.extend(read.rest.iter().map(|range| settlement(range.offset..range.end_offset)));
        deleted.extend(read.deleted.iter().cloned().map(settlement));
        error = error.or(read.error.take());
        if fits && !read.found.is_empty() {
            charge.grow(read.bytes);
            partitions.push(read);
        }
    }
    for (why, settlements) in undelivered.into_iter().filter(|(_, settlements)| !settlements.is_empty()) {
        let step = Step::Settle(SettleRecords { settlements, holder: None, undelivered: why as i32 });
        let notice = tokio::spawn(notify(Arc::clone(queues), group.clone(), step));
        // Otherwise the next attempt could overtake it.
        if partitions.is_empty() {
            let _ = tokio::time::timeout(COORDINATOR_WAIT, notice).await;
        }
    }
    terms.lock_ms = millis(lock.saturating_sub(started.elapsed()));
    (Delivered { terms, lock_duration_ms: millis(lock), partitions, charge }, error)
}
