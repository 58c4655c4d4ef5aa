//! The queues of a shard. `thalweg_queue_rules` has their rules. This module adds the calls, the workers that wait,
//! and the connection to the shard's log.
//!
//! A lock is written before its records are delivered. So locks and counts survive a failover, and a former owner of
//! the shard can deliver nothing. Steps only mark their changes: the records are made when the log takes the next
//! write, once for all steps.

mod admin;
mod budget;
mod clock;
mod dead;
mod import;
mod mirrored;
mod scan_turns;
mod settle;
#[cfg(test)]
mod tests;
mod waiters;
mod workers;

pub use budget::QueueBudget;

use super::call::{CallId, ClientOfCall, Now, Output, QueueOrder, QueueResult, Rules, WriteId};
use super::deleted_topics::can_keep_deleted;
use super::pending_replies::PendingReply;
use super::timers::Timer;
use super::topics::{ImageTopics, TopicsOfShard};
use super::{GroupConfig, Shard, wire};
use crate::usage::ScarceLimit;
use budget::BudgetUse;
use clock::LockClock;
use dead::RedriveTurn;
use scan_turns::ScanTurns;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{QueueCall, QueueReply};
use thalweg_queue_rules::{Event, Order, Planning, Queue, QueueChange, QueueRecord, Time};
use thalweg_types::group::GroupId;
use thalweg_types::{ErrorCode, Refusal, TopicId, TopicName};
use waiters::Waiter;
use workers::Workers;

/// The most partitions of all queues of a shard.
const MAX_PARTITIONS: usize = 20_000;
/// How often a queue looks for deleted records, silent workers and deleted topics.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The most skipped bytes that a worker pays for at once. A queue also skips records while it has no workers.
const MAX_UNPAID_BYTES: u64 = 64 << 20;
/// The versions that one queue has for its partitions.
const VERSIONS_OF_QUEUE: u64 = 1 << 20;

/// The queues of one shard.
#[derive(Debug, Default)]
pub(super) struct Queues {
    all: BTreeMap<GroupId, QueueEntry>,
    clock: LockClock,
    /// When each queue must end its next lock or pause, by `clock`.
    timers: BTreeSet<(Duration, GroupId)>,
    /// The queue of each call that waits for records.
    waiting: HashMap<CallId, GroupId>,
    /// The queues that may have changes that are not written.
    changed: BTreeSet<GroupId>,
    /// The unwritten records that no queue has any more: those of deleted queues, and those before a claim.
    deletions: Vec<QueueRecord>,
    /// The copies that wait until the death of their records is durable.
    copies: VecDeque<(WriteId, QueueOrder)>,
    sizes: Sizes,
    budget_use: BudgetUse,
    last_version: u64,
}

/// A queue, and what only this coordinator knows about it.
#[derive(Debug, Default)]
struct QueueEntry {
    queue: Queue,
    workers: Workers,
    scan_turns: ScanTurns,
    redrive: Option<RedriveTurn>,
    /// The calls that wait for records, oldest first.
    waiters: BTreeMap<CallId, Waiter>,
    /// The last reply with locks, until a broker has previewed it.
    last_locks: Option<Box<QueueReply>>,
    /// The size of the skipped records that have not counted against a worker's quota yet.
    unpaid_bytes: u64,
    /// Replies about the queue wait until this write is durable.
    last_write: WriteId,
    /// Whether the present step needs a write.
    must_write: bool,
    timer_at: Option<Duration>,
    check_at: Option<Duration>,
    /// Since when each topic with state has been missing in the metadata.
    absent_since: BTreeMap<TopicId, Duration>,
    /// Its part of [`Queues::sizes`].
    sizes: Sizes,
}

/// The amounts that a shard limits.
#[derive(Debug, Default, Clone, Copy)]
struct Sizes {
    partitions: usize,
    ranges: usize,
    workers: usize,
}

impl Sizes {
    /// Replaces the amounts of one queue, here and in the coordinator's budget.
    fn replace(&mut self, before: Sizes, after: Sizes, budget_use: &mut BudgetUse) {
        self.partitions = self.partitions + after.partitions - before.partitions;
        self.ranges = self.ranges + after.ranges - before.ranges;
        self.workers = self.workers + after.workers - before.workers;
        budget_use.set(self.ranges, self.partitions);
    }
}

impl QueueEntry {
    /// Updates its part of the shard's sizes.
    fn count(&mut self, of_shard: &mut Sizes, budget_use: &mut BudgetUse) {
        let sizes = Sizes {
            partitions: self.queue.partition_count(),
            ranges: self.queue.range_count(),
            workers: self.workers.weight(),
        };
        of_shard.replace(std::mem::replace(&mut self.sizes, sizes), sizes, budget_use);
    }
}

impl Queues {
    pub(super) fn has(&self, id: &str) -> bool {
        self.all.contains_key(id)
    }

    pub(super) fn ids(&self) -> impl ExactSizeIterator<Item = &GroupId> {
        self.all.keys()
    }

    /// The limits of queues that are nearly used up.
    pub(super) fn scarce_limits(&self, config: &GroupConfig) -> Vec<ScarceLimit> {
        let check = |name, used, max, amount: fn(&QueueEntry) -> usize| {
            let users = self.all.iter().map(|(id, entry)| (id.as_str(), amount(entry)));
            ScarceLimit::check(name, used, max, users)
        };
        let Sizes { partitions, ranges, workers } = self.sizes;
        let budget = self.budget_use.budget();
        let ranges_of_coordinator =
            check("ranges of the coordinator's queues", budget.used(), budget.limit(), |entry| {
                entry.sizes.ranges
            });
        let limits = [
            check("partitions of queues", partitions, MAX_PARTITIONS, |entry| entry.sizes.partitions),
            if ranges > 0 { ranges_of_coordinator } else { None },
            check("workers", workers, config.max_members, |entry| entry.sizes.workers),
            check("waiting calls of queues", self.waiting.len(), config.max_held, |entry| {
                entry.waiters.len()
            }),
        ];
        limits.into_iter().flatten().collect()
    }

    pub(super) fn replay(&mut self, QueueRecord { group, change }: QueueRecord) {
        if !self.all.entry(group.clone()).or_default().queue.replay(change) {
            self.all.remove(&group);
        }
    }

    /// When the next lock or pause ends, as [`Now::mono`].
    pub(super) fn next_wake(&self) -> Option<Duration> {
        self.clock.when(self.timers.first()?.0)
    }

    /// Extends all locks and pauses by the time for which the process stood still.
    pub(super) fn postpone(&mut self, by: Duration) {
        self.clock.postpone(by);
    }

    /// All writes up to `upto` are durable.
    pub(super) fn durable(&mut self, upto: WriteId, now: Now, out: &mut Output) {
        self.clock.durable(upto, now.mono);
        while self.copies.front().is_some_and(|(write, _)| *write <= upto) {
            out.orders.extend(self.copies.pop_front().map(|(_, order)| order));
        }
    }

    /// The records for all changes since the last call.
    pub(super) fn take_records(&mut self) -> Vec<QueueRecord> {
        let mut records = std::mem::take(&mut self.deletions);
        for group in std::mem::take(&mut self.changed) {
            let changes = self.all.get_mut(&group).map(|entry| entry.queue.take_changes(self.clock.last()));
            records.extend(records_of(&group, changes.unwrap_or_default()));
        }
        records
    }

    fn partition_room(&self) -> usize {
        MAX_PARTITIONS.saturating_sub(self.sizes.partitions)
    }

    /// Starts a queue that is in `all`.
    fn start(&mut self, id: &GroupId, now: Now) {
        let by_clock = now.wall.as_millis().unsigned_abs().wrapping_mul(VERSIONS_OF_QUEUE);
        self.last_version = by_clock.max(self.last_version.wrapping_add(VERSIONS_OF_QUEUE));
        let time = self.clock.time(now);
        if let Some(entry) = self.all.get_mut(id) {
            entry.queue.start(self.last_version, time);
        }
    }

    /// Counts a queue that was loaded. Its former owner may have had room for more records.
    fn admit_loaded(&mut self, id: &GroupId, now: Now) {
        let time = self.clock.time(now);
        let Some(entry) = self.all.get_mut(id) else { return };
        let was_scarce = self.budget_use.budget().is_scarce();
        entry.count(&mut self.sizes, &mut self.budget_use);
        if was_scarce {
            entry.queue.trim_all_lookahead(self.budget_use.budget().share(), time);
            entry.count(&mut self.sizes, &mut self.budget_use);
        }
    }
}

fn records_of(group: &GroupId, changes: Vec<QueueChange>) -> impl Iterator<Item = QueueRecord> {
    changes.into_iter().map(|change| QueueRecord { group: group.clone(), change })
}

/// What each step of a queue needs.
struct Context<'a> {
    id: &'a GroupId,
    topics: &'a dyn ImageTopics,
    now: Now,
    out: &'a mut Output,
}

impl Shard {
    /// Lets the queues of a new shard share `budget` with those of other shards.
    #[must_use]
    pub fn sharing(mut self, budget: Arc<QueueBudget>) -> Shard {
        self.queues.budget_use = BudgetUse::new(budget);
        self
    }

    /// Starts the queues of the log. They serve their partitions after the first [`Shard::topics_changed`].
    pub(super) fn start_queues(&mut self, now: Now) {
        for id in Vec::from_iter(self.queues.all.keys().cloned()) {
            self.queues.start(&id, now);
            self.queues.admit_loaded(&id, now);
        }
    }

    /// Handles a call about a queue.
    pub(super) fn queue_call(
        &mut self,
        call: CallId,
        (id, request, client): (GroupId, QueueCall, ClientOfCall),
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let cx = &mut Context { id: &id, topics, now, out };
        let attempts = request.earlier_attempts;
        let is_read = request.is_read();
        let reply = match request.step {
            _ if self.groups.contains_key(&id) => {
                let message =
                    format!("{id} is a consumer group, and not a queue; use another id, or delete the group");
                Err(Refusal::field(ErrorCode::WrongGroupKind, "group_id", message))
            }
            Some(Step::Lock(request)) => match self.wait_for_records(call, request, attempts, &client, cx) {
                Ok(()) => return,
                Err(refusal) => Err(refusal),
            },
            Some(Step::PreviewLocks(lock_id)) => {
                Ok(self.queues.all.get_mut(&id).map(|entry| entry.preview_locks(lock_id)).unwrap_or_default())
            }
            Some(Step::Settle(request)) => self.settle(&request, attempts > 0, cx),
            Some(Step::Leave(request)) => self.leave_queue(&request, &client, cx),
            Some(Step::Heartbeat(request)) => self.queue_heartbeat(request, &client, cx),
            Some(Step::Configure(request)) => self.configure_queue(&request, &client, cx),
            Some(Step::Describe(request)) => self.describe_queue(&request, cx),
            Some(Step::ListDead(request)) => self.list_dead(&request, &client, cx),
            Some(Step::RetryDead(request)) => self.retry_dead(&request, &client, cx),
            Some(Step::DiscardDead(request)) => self.discard_dead(&request, &client, cx),
            Some(Step::ClaimLetters(request)) => self.claim_dead_letters(&request, cx),
            Some(Step::FinishLetters(request)) => self.finish_dead_letters(&request, cx),
            Some(Step::NeededOffsets(topic_id)) => self.needed_offsets(&topic_id, cx),
            Some(Step::Reset(request)) => self.reset_queue(&request, &client, cx),
            Some(Step::Import(request)) => self.import_queue(&request, &client, cx),
            None => Err(Refusal::new(
                ErrorCode::Unsupported,
                "the step is not known; the coordinator may be older than the broker",
            )),
        };
        let reply = reply.map(|reply| Reply::Queue(Box::new(reply)));
        // Operators can see a queue also while the log takes no writes.
        if is_read { out.replies.push((call, reply)) } else { self.respond_for_queue(&id, call, reply, out) }
    }

    /// Takes the result of an order.
    pub(super) fn queue_result(
        &mut self,
        id: &GroupId,
        result: QueueResult,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        // The scan may have been ordered when there was more room. The regular check scans each partition too.
        let budget = self.queues.budget_use.budget();
        let trim_to = budget.is_scarce().then(|| budget.share());
        self.with_queue(&mut Context { id, topics, now, out }, |entry, time| match result {
            QueueResult::Scan(order, result) => {
                entry.scan_turns.scanned(order.at, result.as_ref().ok());
                let skipped_bytes = result.as_ref().map_or(0, |result| result.skipped_bytes);
                entry.unpaid_bytes = entry.unpaid_bytes.saturating_add(skipped_bytes).min(MAX_UNPAID_BYTES);
                entry.must_write |= entry.queue.scanned(&order, result, time);
                if let Some(share) = trim_to {
                    entry.queue.trim_lookahead(order.at, share, time);
                }
            }
            QueueResult::Copy(order, result) => {
                entry.must_write |= result.is_ok();
                entry.queue.copied(&order, result, time);
            }
        });
    }

    /// Lets the queues follow created, extended and deleted topics.
    pub(super) fn queues_follow_topics(&mut self, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        for id in Vec::from_iter(self.queues.all.keys().cloned()) {
            self.queue_follows_topics(&mut Context { id: &id, topics, now, out });
        }
    }

    fn queue_follows_topics(&mut self, cx: &mut Context<'_>) {
        let topics = cx.topics;
        let of_shard = TopicsOfShard { topics, shard: self.at };
        let room = self.queues.partition_room();
        self.with_queue(cx, |entry, time| {
            entry.queue.follow_topics(&of_shard, room, time);
            entry.waiters.values_mut().for_each(|waiter| waiter.follow_topics(topics));
        });
    }

    /// Ends the locks and pauses whose time is over.
    pub(super) fn tick_queues(&mut self, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        let time = self.queues.clock.time(now);
        let due = self.queues.timers.iter().take_while(|(at, _)| *at <= time.steady);
        for id in Vec::from_iter(due.map(|(_, id)| id.clone())) {
            self.with_queue(&mut Context { id: &id, topics, now, out }, |entry, time| {
                entry.must_write |= entry.queue.tick(time)
            });
        }
    }

    /// The regular check of a queue. The state of a missing topic is kept while the shard has room, because the
    /// topic may be restored. Without a restore of the controllers, it was deleted, and its state stays only
    /// during the grace period.
    pub(super) fn check_queue(&mut self, id: &GroupId, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        let (room, config) = (self.queues.partition_room(), &self.config);
        let keep =
            if topics.image().was_recovered() { config.offsets_retention } else { config.image_settles * 6 };
        let partitions = self.queues.sizes.partitions;
        let budget = self.queues.budget_use.budget();
        let has_room =
            can_keep_deleted(partitions, MAX_PARTITIONS) && can_keep_deleted(budget.used(), budget.limit());
        let may_return =
            |topic| topics.image().was_recovered() || topics.image().deleted_topic(topic).is_some();
        // A topic that exists is being restored, or is a restored copy.
        let is_kept = |topic: TopicId| topics.name(topic).is_some() || (has_room && may_return(topic));
        let of_shard = TopicsOfShard { topics, shard: self.at };
        let checks = self.with_queue(&mut Context { id, topics, now, out }, |entry, time| {
            entry.check_at = None;
            entry.workers.expire(now.mono);
            entry.queue.follow_topics(&of_shard, room, time);
            entry.queue.check_logs();
            entry.limit_dead_letters(id, partitions);
            // If scanned markers are deleted, the next owner must not take them for expired records.
            entry.must_write |= entry.queue.has_unwritten_cursor();
            let since = |topic| (topic, entry.absent_since.get(&topic).copied().unwrap_or(now.mono));
            entry.absent_since = entry.queue.absent_topics().into_iter().map(since).collect();
            let expired = entry.absent_since.iter().filter(|(_, since)| now.mono >= **since + keep);
            for (topic, _) in expired.filter(|(topic, _)| !is_kept(**topic)) {
                entry.queue.forget_topic(Some(*topic), None, time);
                entry.must_write = true;
            }
            entry.scan_turns.take_checks()
        });
        for order in checks.unwrap_or_default() {
            out.orders.push(QueueOrder { group: id.clone(), order, owner: None });
        }
    }

    /// Replies when the queue's last write is durable.
    fn respond_for_queue(
        &mut self,
        id: &GroupId,
        call: CallId,
        reply: Result<Reply, Refusal>,
        out: &mut Output,
    ) {
        let after = self.queues.all.get(id).map_or(self.replies.written(), |entry| entry.last_write);
        self.replies.add(after, PendingReply { call, reply, member: None }, out);
    }

    fn known_queue(&self, id: &GroupId) -> Result<&QueueEntry, Refusal> {
        self.queues.all.get(id).ok_or_else(|| unknown_queue(id))
    }

    /// Checks that a queue can be created.
    fn check_new_queue(&self) -> Result<(), Refusal> {
        if self.groups.len() + self.queues.all.len() >= self.config.max_groups {
            let message = format!(
                "the queue's shard has {} groups; delete one, or use another id",
                self.config.max_groups
            );
            return Err(Refusal::field(ErrorCode::Throttled, "group_id", message));
        }
        Ok(())
    }

    /// Creates the queue unless it exists, and lets it read these topics.
    fn open_queue(
        &mut self,
        names: &[TopicName],
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let is_new = !self.queues.all.contains_key(cx.id);
        if is_new {
            self.check_new_queue()?;
            let queue = Queue::new(client.rules == Rules::Kafka);
            self.queues.all.insert(cx.id.clone(), QueueEntry { queue, ..QueueEntry::default() });
            self.queues.start(cx.id, cx.now);
        }
        let (room, time) = (self.queues.partition_room(), self.queues.clock.time(cx.now));
        let of_shard = TopicsOfShard { topics: cx.topics, shard: self.at };
        let entry = self.queues.all.get_mut(cx.id).ok_or_else(|| unknown_queue(cx.id))?;
        let has_new_topics = entry.queue.subscribe(names.iter(), &of_shard, room, time);
        if is_new && has_new_topics.is_err() {
            self.queues.all.remove(cx.id);
        }
        if has_new_topics? || is_new {
            self.with_queue(cx, |entry, _| entry.must_write = true);
        }
        Ok(())
    }

    /// Takes a step in a queue. Then gives records to the calls that wait, and outputs the write and the orders that
    /// have become necessary. `None` if there is no such queue.
    fn with_queue<T>(
        &mut self,
        cx: &mut Context<'_>,
        step: impl FnOnce(&mut QueueEntry, Time) -> T,
    ) -> Option<T> {
        let (queues, id) = (&mut self.queues, cx.id);
        let time = queues.clock.time(cx.now);
        let entry = queues.all.get_mut(id)?;
        let result = step(entry, time);
        let served = entry.serve_waiters(time);
        entry.count(&mut queues.sizes, &mut queues.budget_use);
        let budget = queues.budget_use.budget();
        let planning = Planning {
            // Records that wait for their key must leave room for other queues.
            has_idle_worker: !entry.waiters.is_empty() && !budget.is_scarce(),
            is_budget_full: budget.is_full(),
            share: Some(budget.share()),
            has_room_to_choose: budget.has_room_to_choose(),
            has_room_to_count: budget.has_room_to_count(),
        };
        let orders = entry.queue.take_orders(planning, time);
        let orders = entry.orders_to_send(orders, served.len(), cx.topics);
        log_events(id, &mut entry.queue);

        if std::mem::take(&mut entry.must_write) || !served.is_empty() {
            entry.last_write = self.replies.next_write();
            cx.out.writes.push((entry.last_write, Vec::new()));
            queues.clock.wrote(entry.last_write, cx.now.mono);
        }
        if !queues.changed.contains(id) {
            queues.changed.insert(id.clone());
        }
        for order in orders {
            let waits = matches!(order, Order::Copy(_)) && !self.replies.is_durable(entry.last_write);
            let order =
                QueueOrder { group: id.clone(), order, owner: entry.queue.value().dead_letter_owner.clone() };
            if waits {
                queues.copies.push_back((self.replies.written(), order))
            } else {
                cx.out.orders.push(order)
            }
        }
        for (call, until, reply) in served {
            queues.waiting.remove(&call);
            self.timers.set(Timer::Waiter(call), Some(until), None);
            self.replies.add(
                entry.last_write,
                PendingReply { call, reply: Ok(Reply::Queue(Box::new(reply))), member: None },
                cx.out,
            );
        }

        entry.count(&mut queues.sizes, &mut queues.budget_use);
        let wake = entry.queue.next_wake();
        if wake != entry.timer_at {
            std::mem::replace(&mut entry.timer_at, wake)
                .inspect(|at| _ = queues.timers.remove(&(*at, id.clone())));
            queues.timers.extend(wake.map(|at| (at, id.clone())));
        }
        if entry.check_at.is_none() {
            entry.check_at = Some(cx.now.mono + CHECK_INTERVAL);
            self.timers.set(Timer::Queue(id.clone()), None, entry.check_at);
        }
        Some(result)
    }

    /// Like [`with_queue`](Self::with_queue), for a step that responds to a call.
    fn in_queue(
        &mut self,
        cx: &mut Context<'_>,
        step: impl FnOnce(&mut QueueEntry, Time) -> Result<QueueReply, Refusal>,
    ) -> Result<QueueReply, Refusal> {
        self.with_queue(cx, step).unwrap_or_else(|| Err(unknown_queue(cx.id)))
    }
}

fn unknown_queue(id: &GroupId) -> Refusal {
    Refusal::field(ErrorCode::UnknownGroup, "group_id", format!("there is no queue {id}"))
}

fn topic_name(name: &str) -> Result<TopicName, Refusal> {
    TopicName::new(name).map_err(|error| wire::invalid("topics", error.to_string()))
}

fn log_events(group: &GroupId, queue: &mut Queue) {
    for (at, event) in queue.take_events() {
        let (topic, partition) = (queue.name_of(at).map_or("", TopicName::as_str), at.partition.get());
        match event {
            Event::Died(dead) => {
                let (offsets, deliveries, reason) = (dead.offsets, dead.deliveries, &*dead.reason);
                tracing::warn!(%group, topic, partition, ?offsets, deliveries, reason, "records of a queue without a dead-letter topic are dead");
            }
            Event::Deleted(offsets) => {
                tracing::warn!(%group, topic, partition, ?offsets, "records were deleted before the queue was done with them");
            }
            Event::KeysMoved => {
                tracing::warn!(%group, topic, partition, "a queue with order by key has new partitions; new records can overtake unfinished ones with the same key");
            }
            Event::Truncated(offset) => {
                tracing::warn!(%group, topic, partition, offset, "the log has lost records; the queue reads on from there");
            }
        }
    }
}
