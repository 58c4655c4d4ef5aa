//! Settlements, and the end of the locks of a worker that leaves.

use super::workers::unknown_member;
use super::{Context, QueueEntry};
use crate::shard::apply::millis;
use crate::shard::{ClientOfCall, Rules, Shard, wire};
use std::ops::Range;
use std::time::Duration;
use thalweg_proto::internal::v1::leave_queue::Locks;
use thalweg_proto::internal::v1::{self as internal, QueueReply, Undelivered};
use thalweg_proto::v1;
use thalweg_queue_rules::{Outcome, Owner, Settled, Time};
use thalweg_types::queue::{Holder, LOCK_DURATIONS, MAX_PAUSE};
use thalweg_types::{ErrorCode, PartitionId, Refusal, TopicIdPartition};

/// The most ranges of records that the settlements of one call may cover.
const MAX_SETTLED_RANGES: usize = 300_000;
/// The number of lock ids that belong to the attempts of one request.
const IDS_OF_REQUEST: u64 = 1 << 16;

pub(super) fn holder(internal::LockHolder { worker, session }: internal::LockHolder) -> Holder {
    Holder { worker, session }
}

/// Gives back the records of locks that have reached no worker.
pub(super) fn abandon(entry: &mut QueueEntry, ids: Range<u64>, time: Time) {
    entry.stop_serving(|waiting| ids.contains(&waiting.lock_id));
    entry.must_write |= entry.queue.end_locks(|id, _| ids.contains(&id), Outcome::Return, time);
}

impl Shard {
    /// Applies settlements. `is_repeated`: an earlier attempt may have applied them already.
    pub(super) fn settle(
        &mut self,
        request: &internal::SettleRecords,
        is_repeated: bool,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let (image, group) = (cx.topics.image(), cx.id);
        self.in_queue(cx, |entry, time| {
            // Also a failure is true only if this coordinator still owns the shard.
            entry.must_write = true;
            let mut ranges = 0;
            let mut settle = |one: &v1::Settlement| {
                if ranges > MAX_SETTLED_RANGES {
                    return Err(Refusal::new(
                        ErrorCode::Throttled,
                        "the request covers too many records; send this settlement again",
                    ));
                }
                let outcome = outcome(one, request.undelivered())?;
                if matches!(outcome, Outcome::Renew(_)) && !entry.queue.settings().may_renew {
                    return Err(wire::invalid(
                        "outcome",
                        "the queue does not allow renewals (share.renew.acknowledge.enable)",
                    ));
                }
                let offsets = one.offset..one.last_offset.unwrap_or(one.offset).saturating_add(1);
                let topic = image.topic(&one.topic).ok_or_else(|| lock_lost(one))?;
                let at = TopicIdPartition { topic: topic.id, partition: PartitionId(one.partition) };
                let owner = request.holder.map_or(Owner::Lock(one.lock_id), |of| Owner::Holder(holder(of)));
                let Settled { matched, dead, other } =
                    entry.queue.settle(at, offsets.clone(), owner, outcome, time);
                ranges += matched + dead + other;
                if request.undelivered() == Undelivered::Unreadable {
                    entry.queue.unreadable(at, time);
                }
                if request.undelivered() == Undelivered::Deleted {
                    tracing::warn!(%group, one.topic, one.partition, ?offsets, "records were deleted before the queue was done with them");
                }
                let is_done = match outcome {
                    Outcome::Accept | Outcome::Deleted if is_repeated => dead + other == 0,
                    Outcome::Reject(_) if is_repeated => other == 0,
                    Outcome::Release(..) | Outcome::Return | Outcome::Snooze(_) if is_repeated => true,
                    _ => matched > 0 && dead + other == 0,
                };
                if is_done {
                    return Ok(());
                }
                // Kafka's protocol has other responses for offsets before and behind those that the queue knows.
                match request.holder.and_then(|_| entry.queue.summary(at)) {
                    Some(known) if known.start.is_some_and(|start| offsets.end <= start) => Ok(()),
                    Some(known) if offsets.end > known.scanned => {
                        Err(wire::invalid("offset", "it was never delivered"))
                    }
                    _ => Err(lock_lost(one)),
                }
            };
            let failures = (0..).zip(&request.settlements).filter_map(|(index, one)| {
                Some(v1::SettleFailure { index, error: Some(wire::error(settle(one).err()?)) })
            });
            Ok(QueueReply {
                failures: failures.collect(),
                lock_ms: millis(entry.queue.settings().first_lock(None)),
                ..QueueReply::default()
            })
        })
    }

    pub(super) fn leave_queue(
        &mut self,
        request: &internal::LeaveQueue,
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let is_member_leaving = client.rules == Rules::Kafka && request.locks.is_none();
        if is_member_leaving && !self.known_queue(cx.id)?.workers.has(&request.worker_id, client)? {
            return Err(unknown_member());
        }
        self.with_queue(cx, |entry, time| {
            entry.workers.remove(&request.worker_id);
            if let Some(Locks::Returned(of) | Locks::Closed(of) | Locks::Disconnected(of)) = request.locks {
                entry.stop_serving(|waiting| waiting.holder == holder(of));
            }
            let (of, outcome) = match request.locks {
                None => return,
                Some(Locks::Abandoned(id)) => {
                    return abandon(entry, id..id.saturating_add(IDS_OF_REQUEST), time);
                }
                Some(Locks::Returned(of)) => (of, Outcome::Return),
                Some(Locks::Closed(of)) => {
                    (of, Outcome::Lose(Some(Duration::ZERO), "the worker has closed its session"))
                }
                Some(Locks::Disconnected(_)) if entry.queue.settings().is_ordered => return,
                Some(Locks::Disconnected(of)) => {
                    (of, Outcome::Lose(None, "the worker's connection has ended"))
                }
            };
            entry.must_write |= entry.queue.end_locks(|_, other| other == holder(of), outcome, time);
        });
        Ok(QueueReply::default())
    }
}

fn outcome(settlement: &v1::Settlement, undelivered: Undelivered) -> Result<Outcome<'_>, Refusal> {
    let duration = settlement.duration_ms.map(|ms| Duration::from_millis(ms.into()));
    let wanted = v1::Outcome::try_from(settlement.outcome)
        .map_err(|_| Refusal::field(ErrorCode::Unsupported, "outcome", "the coordinator does not know it"))?;
    Ok(match (undelivered, wanted) {
        (Undelivered::NoRoom | Undelivered::Unreadable, _) | (_, v1::Outcome::Return) => Outcome::Return,
        (Undelivered::Deleted, _) => Outcome::Deleted,
        (_, v1::Outcome::Unspecified | v1::Outcome::Accept) => Outcome::Accept,
        (_, v1::Outcome::Release) => {
            Outcome::Release(duration.map(|pause| pause.min(MAX_PAUSE)), &settlement.reason)
        }
        (_, v1::Outcome::Reject) => Outcome::Reject(&settlement.reason),
        (_, v1::Outcome::Renew) => {
            Outcome::Renew(duration.map(|time| time.clamp(*LOCK_DURATIONS.start(), *LOCK_DURATIONS.end())))
        }
        (_, v1::Outcome::Snooze) => Outcome::Snooze(duration.unwrap_or_default().min(MAX_PAUSE)),
    })
}

fn lock_lost(settlement: &v1::Settlement) -> Refusal {
    let message = format!(
        "a record from offset {} on is not locked for this worker: its lock has expired, or it is settled",
        settlement.offset
    );
    Refusal::field(ErrorCode::LockLost, "lock_id", message)
}
