//! The calls that wait for records. The oldest gets the next ones, but only its share of a small batch.

use super::settle::{abandon, holder};
use super::{Context, QueueEntry, topic_name};
use crate::queue_messages::STORAGE_ERROR;
use crate::shard::apply::millis;
use crate::shard::timers::Timer;
use crate::shard::{CallId, ClientOfCall, ImageTopics, Now, Output, Rules, Shard};
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{self as internal, QueueReply};
use thalweg_queue_rules::{Grant, LockRequest, Order, Queue, Time};
use thalweg_types::queue::{LOCK_DURATIONS, MAX_RECORDS, MAX_WAIT};
use thalweg_types::{ErrorCode, Refusal, TopicId, TopicIdPartition, TopicName};

/// How long a call waits at least while a scan may be about to find records for it.
const PATIENCE: Duration = Duration::from_secs(2);
/// How often such a call looks whether the scan is over.
const RECHECK: Duration = Duration::from_millis(2);
/// Workers share up to this many records evenly. With more, each gets as many as it asks for.
const SMALL_BATCH: i64 = 256;

/// A call that waits for records.
#[derive(Debug)]
pub(super) struct Waiter {
    request: LockRequest,
    /// The topics, sorted.
    names: Vec<TopicName>,
    /// For each name, the wanted partitions in order. Empty: all.
    partitions: Vec<Vec<i32>>,
    /// The index in `names` of each topic that exists.
    by_id: BTreeMap<TopicId, usize>,
    /// Whether the call may leave records to other workers. Kafka's members do not: each would download the
    /// whole stored batch for its few records.
    shares: bool,
    since: Duration,
    until: Duration,
}

impl Waiter {
    pub(super) fn follow_topics(&mut self, topics: &dyn ImageTopics) {
        self.by_id = self
            .names
            .iter()
            .enumerate()
            .filter_map(|(index, name)| Some((topics.topic(name)?.0, index)))
            .collect();
    }

    fn reads(&self, topic: &TopicName) -> bool {
        self.names.binary_search(topic).is_ok()
    }

    fn wants(&self, at: TopicIdPartition) -> bool {
        let partitions = self.by_id.get(&at.topic).map(|index| &self.partitions[*index]);
        partitions.is_some_and(|some| some.is_empty() || some.binary_search(&at.partition.get()).is_ok())
    }

    fn reply(&self, queue: &Queue, grants: Vec<Grant>) -> QueueReply {
        let range = |range: thalweg_queue_rules::LockedRange| internal::LockedRange {
            offset: range.offsets.start,
            end_offset: range.offsets.end,
            delivery_count: range.deliveries.into(),
            bytes: range.bytes,
        };
        let locked = grants.into_iter().map(|Grant { at, version, ranges }| internal::LockedRecords {
            partition: queue.name_of(at).map(|topic| internal::QueuedPartition::new(topic, at)),
            ranges: ranges.into_iter().map(range).collect(),
            log_version: version,
        });
        QueueReply {
            locked: locked.collect(),
            lock_id: self.request.lock_id,
            lock_ms: millis(queue.settings().first_lock(self.request.duration)),
            job_timeout_ms: queue.settings().job_timeout.map(millis),
            max_deliveries: queue.settings().max_deliveries.into(),
            ..QueueReply::default()
        }
    }
}

impl QueueEntry {
    /// Gives no records to calls whose caller is gone. Their cancellation may come a moment later.
    pub(super) fn stop_serving(&mut self, is_gone: impl Fn(&LockRequest) -> bool) {
        self.waiters
            .values_mut()
            .filter(|waiter| is_gone(&waiter.request))
            .for_each(|waiter| waiter.request.max_records = 0);
    }

    /// The number of calls that wait for records.
    pub(super) fn idle_workers(&self) -> usize {
        self.waiters.values().filter(|waiter| waiter.request.max_records > 0).count()
    }

    /// The orders to send after a step with so many `deliveries`: new ones, and scans whose turn has come.
    pub(super) fn orders_to_send(
        &mut self,
        new_orders: Vec<Order>,
        deliveries: usize,
        topics: &dyn ImageTopics,
    ) -> Vec<Order> {
        let admit = |order| self.scan_turns.admit(order, &self.queue, topics.image());
        let mut orders = Vec::from_iter(new_orders.into_iter().filter_map(admit));
        let has_idle_worker = |at| {
            !self.queue.settings().is_paused
                && self.waiters.values().any(|waiter| waiter.request.max_records > 0 && waiter.wants(at))
        };
        orders.extend(self.scan_turns.release(&self.queue, deliveries, has_idle_worker));
        orders
    }

    /// Locks records for the calls that wait. Returns each served call with the time of its timer and its reply.
    pub(super) fn serve_waiters(&mut self, time: Time) -> Vec<(CallId, Duration, QueueReply)> {
        let (mut served, mut without_records) = (Vec::new(), None);
        for (call, waiter) in self.waiters.iter().filter(|(_, waiter)| waiter.request.max_records > 0) {
            if !self.queue.has_available() {
                break;
            }
            // Most workers want the same. If only other topics have records, those are looked at once.
            let wanted = Some((&waiter.by_id, &waiter.partitions));
            if wanted == without_records || !self.queue.has_available_in(|at| waiter.wants(at)) {
                without_records = wanted;
                continue;
            }
            let request =
                LockRequest { max_records: self.share_of(*call, waiter, served.len()), ..waiter.request };
            let grants = self.queue.lock(request, |at| waiter.wants(at), time);
            if !grants.is_empty() {
                let skipped_bytes = std::mem::take(&mut self.unpaid_bytes);
                let reply = QueueReply { skipped_bytes, ..waiter.reply(&self.queue, grants) };
                served.push((*call, waiter.until, reply));
            }
        }
        served.iter().for_each(|(call, ..)| drop(self.waiters.remove(call)));
        if let Some((.., reply)) = served.last() {
            self.last_locks = Some(Box::new(reply.clone()));
        }
        served
    }

    /// The reply that the request with this lock id gets when its locks are durable. It is empty unless that
    /// request was the last to lock records.
    pub(super) fn preview_locks(&mut self, lock_id: u64) -> QueueReply {
        self.last_locks.take_if(|reply| reply.lock_id == lock_id).map(|reply| *reply).unwrap_or_default()
    }

    /// The most records that a call gets after `served` other calls in the same step. It is at least 1, so no
    /// record waits for a particular worker.
    ///
    /// Members count even without a waiting call: a batch arrives in parts, and a worker that has just got a
    /// part needs a moment to ask again.
    fn share_of(&self, call: CallId, waiter: &Waiter, served: usize) -> i64 {
        let wanted = waiter.request.max_records;
        if !waiter.shares || wanted == 1 {
            return wanted;
        }
        let Some(available @ 2..) = self.queue.count_available(|at| waiter.wants(at), SMALL_BATCH) else {
            return wanted;
        };
        let most = SMALL_BATCH as usize;
        let competes = |topics: &[TopicName]| topics.iter().any(|topic| waiter.reads(topic));
        let calls = self.waiters.range(call..).take(most);
        let callers =
            calls.filter(|(_, other)| other.request.max_records > 0 && competes(&other.names)).count();
        let members = self.workers.topics().take(most).filter(|topics| competes(topics)).count();
        let sharers = callers.max(members.saturating_sub(served)).max(1);
        wanted.min((available as usize).div_ceil(sharers) as i64)
    }
}

impl Shard {
    /// Holds a call until records are locked for it or its time is over.
    pub(super) fn wait_for_records(
        &mut self,
        call: CallId,
        mut request: internal::LockRecords,
        earlier_attempts: u32,
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        request.topics.sort_by(|one, other| one.topic.cmp(&other.topic));
        let names =
            request.topics.iter().map(|topic| topic_name(&topic.topic)).collect::<Result<Vec<_>, _>>()?;
        // Kafka's clients name their topics in heartbeats.
        match client.rules {
            Rules::Own => self.open_queue(&names, client, cx)?,
            Rules::Kafka => drop(self.known_queue(cx.id)?),
        }
        if self.queues.waiting.len() >= self.config.max_held {
            let message = format!(
                "{} calls wait for records in the queue's shard; retry after a pause",
                self.config.max_held
            );
            return Err(Refusal::new(ErrorCode::Throttled, message));
        }
        let duration = request.lock_ms.map(|ms| Duration::from_millis(ms.into()));
        let lock = LockRequest {
            holder: holder(request.holder.unwrap_or_default()),
            lock_id: request.lock_id.wrapping_add(earlier_attempts.into()).max(1),
            max_records: request.max_records.min(MAX_RECORDS).into(),
            max_bytes: request.max_bytes.max(1).into(),
            duration: duration.map(|time| time.clamp(*LOCK_DURATIONS.start(), *LOCK_DURATIONS.end())),
            whole_batches: request.whole_batches,
        };
        let mut partitions = Vec::from_iter(request.topics.into_iter().map(|topic| topic.partitions));
        partitions.iter_mut().for_each(|partitions| partitions.sort_unstable());
        let (since, wait) = (cx.now.mono, Duration::from_millis(request.max_wait_ms.into()).min(MAX_WAIT));
        let shares = client.rules == Rules::Own;
        let mut waiter = Waiter {
            request: lock,
            names,
            partitions,
            by_id: BTreeMap::new(),
            shares,
            since,
            until: since + wait,
        };
        waiter.follow_topics(cx.topics);
        self.queues.waiting.insert(call, cx.id.clone());
        self.timers.set(Timer::Waiter(call), None, Some(waiter.until));
        self.with_queue(cx, |entry, time| {
            if earlier_attempts > 0 {
                abandon(entry, request.lock_id..lock.lock_id, time);
            }
            entry.waiters.insert(call, waiter);
        });
        Ok(())
    }

    /// The time of a waiting call is over.
    pub(in crate::shard) fn end_wait(&mut self, call: CallId, now: Now, out: &mut Output) {
        let Some((id, entry)) =
            self.queues.waiting.get(&call).and_then(|id| Some((id.clone(), self.queues.all.get_mut(id)?)))
        else {
            return;
        };
        let Some(waiter) = entry.waiters.get_mut(&call) else { return };
        // Even a call without a wait gets the records that were written before it.
        if now.mono < waiter.since + PATIENCE && entry.queue.is_catching_up(|at| waiter.wants(at)) {
            waiter.until = now.mono + RECHECK;
            return self.timers.set(Timer::Waiter(call), None, Some(waiter.until));
        }
        let limit = entry.queue.limit(|at| waiter.wants(at)).unwrap_or_default();
        let storage_error = entry
            .queue
            .scan_problems()
            .filter(|(at, _)| waiter.wants(*at))
            .find_map(|(_, problem)| problem.strip_prefix(STORAGE_ERROR))
            .unwrap_or_default()
            .to_owned();
        let skipped_bytes = std::mem::take(&mut entry.unpaid_bytes);
        let reply =
            QueueReply { limit, storage_error, skipped_bytes, ..waiter.reply(&entry.queue, Vec::new()) };
        self.forget_waiter(call);
        self.respond_for_queue(&id, call, Ok(Reply::Queue(Box::new(reply))), out);
    }

    /// Lets a call wait no longer, without a reply. Returns whether it was waiting for records.
    pub fn forget_waiter(&mut self, call: CallId) -> bool {
        let entry = self.queues.waiting.remove(&call).and_then(|id| self.queues.all.get_mut(&id));
        let waiter = entry.and_then(|entry| entry.waiters.remove(&call));
        waiter.inspect(|waiter| self.timers.set(Timer::Waiter(call), Some(waiter.until), None)).is_some()
    }
}
