//! [`Queue`]: the settings, topics and partitions of one queue.

use super::locks::Draining;
use super::marks::{Mark, Marks};
use super::orders::OrderState;
use super::outcomes::{Outcome, Owner, Settled};
use super::partition::{DeadRange, Event, Partition, PartitionSummary, Step};
use super::priorities::Priorities;
use super::runs::{DeliveryMode, LocksByWorker, Run};
use super::stored::{Cursor, Page, QueueChange, QueueValue};
use super::tenants::Tenants;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use thalweg_group_rules::TopicLookup;
use thalweg_types::access::Reader;
use thalweg_types::config::Overrides;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::queue::settings::{DEAD_LETTER_TOPIC, FILTER, Key, ORDER_BY_KEY, Settings};
use thalweg_types::queue::{Holder, MAX_TOPICS, NO_TENANT};
use thalweg_types::{ErrorCode, PartitionId, Refusal, Timestamp, TopicId, TopicIdPartition, TopicName};

/// The time of one step of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Time {
    /// The clock for locks and pauses. It never goes back.
    pub steady: Duration,
    /// The wall clock. By it, the next owner of the queue knows the rest of a pause.
    pub wall: Timestamp,
}

type Partitions = BTreeSet<TopicIdPartition>;

/// One queue. See the [module documentation](super).
///
/// Fill it with [`replay`](Self::replay), then call [`start`](Self::start) and
/// [`follow_topics`](Self::follow_topics). After each step, take its changes, orders and events.
#[derive(Debug, Default)]
pub struct Queue {
    pub(super) value: QueueValue,
    pub(super) settings: Settings,
    pub(super) partitions: BTreeMap<TopicIdPartition, Partition>,
    /// The topics that exist, each with the number of its partitions that are served. Other partitions keep their
    /// state, because their topic may come back.
    served: BTreeMap<TopicId, (TopicName, i32)>,
    /// Those of them that are mirrors.
    pub(super) mirrors: BTreeSet<TopicId>,
    /// The records of the log, until the start.
    loaded: BTreeMap<TopicIdPartition, (Option<Cursor>, BTreeMap<u32, Page>)>,
    is_stored: bool,
    pub(super) workers: LocksByWorker,
    pub(super) marks: Marks,
    pub(super) draining: Option<Draining>,
    pub(super) priorities: Priorities,
    pub(super) tenants: Tenants,
    last_version: u64,
    ranges: usize,
    /// The partitions with a record to deliver, for each [`DeliveryMode`].
    pub(super) available: [Partitions; 3],
    /// The partitions that deliver nothing because of a limit.
    pub(super) limited: Partitions,
    /// The partitions that may need an order.
    pub(super) to_plan: Partitions,
    /// The partitions that need a scan as soon as a worker is idle.
    pub(super) held_back: Partitions,
    /// The partitions that have no new record only because a scan has not reported it yet.
    pub(super) behind: Partitions,
    catching_up: Partitions,
    with_locks: Partitions,
    timers: BTreeSet<(Duration, TopicIdPartition)>,
    /// The partitions that may differ from the log.
    changed: Partitions,
    pub(super) is_value_changed: bool,
    deletions: Vec<QueueChange>,
    events: Vec<(TopicIdPartition, Event)>,
}

impl Queue {
    /// A new queue. `is_from_kafka`: one of Kafka's clients creates it.
    pub fn new(is_from_kafka: bool) -> Queue {
        Queue {
            value: QueueValue { is_from_kafka, ..QueueValue::default() },
            is_value_changed: true,
            ..Queue::default()
        }
    }

    /// Applies a record of the log. Returns whether the log still has a record of the queue.
    pub fn replay(&mut self, change: QueueChange) -> bool {
        let at = match change {
            QueueChange::Queue(value) => {
                (self.is_stored, self.value) = (value.is_some(), value.unwrap_or_default());
                None
            }
            QueueChange::Marks(key, word) => {
                self.marks.replay(key, word);
                None
            }
            QueueChange::Cursor(at, cursor) => {
                self.loaded.entry(at).or_default().0 = cursor;
                Some(at)
            }
            QueueChange::Page(at, slot, page) => {
                let pages = &mut self.loaded.entry(at).or_default().1;
                let _ = match page {
                    Some(page) => pages.insert(slot, page),
                    None => pages.remove(&slot),
                };
                Some(at)
            }
        };
        if let Some(at) = at.filter(|at| {
            self.loaded.get(at).is_some_and(|(cursor, pages)| cursor.is_none() && pages.is_empty())
        }) {
            self.loaded.remove(&at);
        }
        self.is_stored || !self.loaded.is_empty() || !self.marks.is_empty()
    }

    /// Starts the queue. Each lock of the log begins again. The versions of its partitions count up from `version`,
    /// and must differ from those of its former owners.
    pub fn start(&mut self, version: u64, now: Time) {
        (self.settings, self.last_version) =
            (Settings::of(&self.value.overrides, self.value.is_from_kafka), version);
        self.rank_topics();
        for (at, (cursor, pages)) in std::mem::take(&mut self.loaded) {
            self.partitions.insert(at, Partition::default());
            self.change(at, now, |partition, step| {
                *partition = Partition::load(cursor, pages, step);
                partition.order_state = OrderState::new(step);
            });
        }
    }

    /// The settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The stored state of the queue itself.
    pub fn value(&self) -> &QueueValue {
        &self.value
    }

    /// The number of partitions of which the queue has state.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// The number of ranges of records in all partitions.
    pub fn range_count(&self) -> usize {
        self.ranges
    }

    /// The name of a partition's topic, if the partition is served.
    pub fn name_of(&self, at: TopicIdPartition) -> Option<&TopicName> {
        self.served.get(&at.topic).filter(|(_, count)| at.partition.get() < *count).map(|(name, _)| name)
    }

    pub(super) fn served_topics(&self) -> impl Iterator<Item = TopicId> {
        self.served.keys().copied()
    }

    /// The number of records that are locked for a worker.
    pub fn locked_for(&self, worker: u64) -> i64 {
        self.workers.held(worker).iter().sum()
    }

    /// Whether one of these partitions may have records that a scan is about to report.
    pub fn is_catching_up(&self, is_wanted: impl Fn(TopicIdPartition) -> bool) -> bool {
        self.catching_up.iter().any(|at| is_wanted(*at))
    }

    /// Changes settings: all or none. `caller` is responsible for a dead-letter topic and a filter that it names.
    ///
    /// Errors: `INVALID_CONFIG`, `GROUP_NOT_EMPTY`.
    pub fn configured(
        &self,
        set: &Overrides,
        unset: &[String],
        caller: Option<&Reader>,
    ) -> Result<QueueValue, Refusal> {
        let mut value = self.value.clone();
        value.forget_mirrored_hash();
        for name in unset {
            value.overrides.remove(Key::find(name)?.name);
        }
        for (name, given) in set {
            value.overrides.insert(name.clone(), Key::find(name)?.normalize(given)?);
        }
        let settings = Settings::of(&value.overrides, value.is_from_kafka);
        settings.check_job_timeout()?;
        if set.contains_key(DEAD_LETTER_TOPIC) || settings.dead_letter_topic.is_none() {
            value.dead_letter_owner = caller.filter(|_| settings.dead_letter_topic.is_some()).cloned();
        }
        if settings.filter.is_none() {
            value.filter_owner = None;
        } else if set.contains_key(FILTER) {
            value.filter_owner =
                caller.filter(|caller| !caller.is_super_user && **caller != Reader::unknown()).cloned();
        }
        if let Some(topic) =
            settings.dead_letter_topic.as_ref().filter(|topic| value.topics.contains_key(*topic))
        {
            return Err(reads_own_dead_letters(ErrorCode::InvalidConfig, DEAD_LETTER_TOPIC, topic));
        }
        // The records up to the last delivered one are not scanned again, so their keys are not known.
        let is_begun = |partition: &Partition| {
            partition
                .runs
                .first_live()
                .zip(partition.cursor)
                .is_some_and(|((first, _), cursor)| first < cursor.delivered_end)
        };
        if settings.is_ordered && !self.settings.is_ordered && self.partitions.values().any(is_begun) {
            let message = "the order by key can be turned on only when all records up to the last delivered one are settled; wait, or reset the queue";
            return Err(Refusal::field(ErrorCode::GroupNotEmpty, ORDER_BY_KEY, message));
        }
        Ok(value)
    }

    /// Applies the result of [`configured`](Self::configured).
    pub fn configure(&mut self, value: QueueValue, now: Time) {
        let settings = Settings::of(&value.overrides, value.is_from_kafka);
        let before = std::mem::replace(&mut self.settings, settings);
        (self.value, self.is_value_changed) = (value, true);
        self.rank_topics();
        self.change_all(now, |partition, step| {
            partition.scan_again(&before, step);
            if before.dead_letter_topic != step.settings.dead_letter_topic {
                partition.order_state.copy_problem = None;
            }
            if before.is_ordered && !step.settings.is_ordered {
                partition.replace_all(
                    0..i64::MAX,
                    step,
                    |run| run.key.is_some(),
                    |run, _| Some(Run { key: None, ..run }),
                );
            }
            if before.fair_by != step.settings.fair_by {
                partition.replace_all(
                    0..i64::MAX,
                    step,
                    |run| run.tenant != NO_TENANT,
                    |run, _| Some(Run { tenant: NO_TENANT, ..run }),
                );
            }
        });
    }

    /// Gives the served topics their levels of priority.
    fn rank_topics(&mut self) {
        let id_of =
            |wanted: &TopicName| self.served.iter().find(|(_, (name, _))| name == wanted).map(|(id, _)| *id);
        self.priorities = Priorities::new(&self.settings.priority, id_of);
    }

    /// Lets the queue read topics. `room` is the number of partitions that it may add. Returns whether one of the
    /// topics is new.
    ///
    /// Errors: `INVALID_REQUEST`, `THROTTLED`.
    pub fn subscribe<'a>(
        &mut self,
        names: impl Iterator<Item = &'a TopicName>,
        topics: &dyn TopicLookup,
        room: usize,
        now: Time,
    ) -> Result<bool, Refusal> {
        let mut new = BTreeMap::new();
        for name in names {
            if name.as_str() == OFFSETS_TOPIC {
                let message =
                    format!("a queue cannot read {name}, because each delivery writes a record there");
                return Err(Refusal::field(ErrorCode::InvalidRequest, "topics", message));
            }
            if !self.value.topics.contains_key(name) {
                new.insert(name.clone(), topics.topic(name));
            }
        }
        if new.is_empty() {
            return Ok(false);
        }
        if let Some(topic) = self.settings.dead_letter_topic.as_ref().filter(|topic| new.contains_key(*topic))
        {
            return Err(reads_own_dead_letters(ErrorCode::InvalidRequest, "topics", topic));
        }
        if self.value.topics.len() + new.len() > MAX_TOPICS {
            return Err(Refusal::field(
                ErrorCode::InvalidRequest,
                "topics",
                format!("a queue reads at most {MAX_TOPICS} topics"),
            ));
        }
        if new.values().flatten().map(|(_, count)| *count as usize).sum::<usize>() > room {
            let message = format!(
                "the queues of this queue's shard have room for only {room} more partitions; delete one, or use another id"
            );
            return Err(Refusal::field(ErrorCode::Throttled, "topics", message));
        }
        // The first scan would come too late for the jobs that are written during such a wait.
        for (_, first_seen) in new.iter_mut().filter(|(name, _)| topics.awaits_saved_state(name)) {
            *first_seen = None;
        }
        self.value.topics.append(&mut new);
        self.is_value_changed = true;
        self.follow_topics(topics, room, now);
        Ok(true)
    }

    /// Serves the partitions that the queue's topics have now, unless it waits for its saved state there. `room` is the number
    /// of partitions that it may add.
    pub fn follow_topics(&mut self, topics: &dyn TopicLookup, mut room: usize, now: Time) {
        let found = self
            .value
            .topics
            .keys()
            .filter(|name| !topics.awaits_saved_state(name))
            .filter_map(|name| topics.topic(name).map(|(id, count)| (id, (name.clone(), count))));
        let mut served = BTreeMap::from_iter(found);
        let mirrors =
            served.iter().filter(|(_, (name, _))| topics.is_mirror(name)).map(|(id, _)| *id).collect();
        if served == self.served && mirrors == self.mirrors {
            return;
        }
        let mut added = Partitions::new();
        for (topic, (_, count)) in &mut served {
            let all =
                (0..*count).map(|index| TopicIdPartition { topic: *topic, partition: PartitionId(index) });
            for at in all.filter(|at| !self.partitions.contains_key(at)) {
                if room == 0 {
                    *count = at.partition.get();
                    break;
                }
                room -= 1;
                added.insert(at);
            }
        }
        self.note_moved_keys(&added);
        self.is_value_changed |=
            self.value.recovering.extract_if(.., |(topic, _)| served.contains_key(topic)).count() > 0;
        self.served = served;
        self.mirrors = mirrors;
        self.rank_topics();
        self.partitions.extend(added.iter().map(|at| (*at, Partition::default())));
        self.change_all(now, |partition, step| {
            if added.contains(&step.at) {
                partition.order_state = OrderState::new(step);
            }
        });
    }

    /// Adds an event for each topic of an ordered queue that gets more partitions.
    fn note_moved_keys(&mut self, added: &Partitions) {
        for at in added {
            let previous = TopicIdPartition { partition: PartitionId(at.partition.get() - 1), ..*at };
            if self.settings.is_ordered && self.partitions.contains_key(&previous) {
                self.events.push((*at, Event::KeysMoved));
            }
        }
    }

    /// The topics of which the queue has state, although it does not serve them.
    pub fn absent_topics(&self) -> BTreeSet<TopicId> {
        self.partitions.keys().map(|at| at.topic).filter(|topic| !self.served.contains_key(topic)).collect()
    }

    /// Deletes the state of a topic. With `name`, the queue also stops reading it.
    pub fn forget_topic(&mut self, id: Option<TopicId>, name: Option<&TopicName>, now: Time) {
        self.is_value_changed |= name.and_then(|name| self.value.topics.remove(name)).is_some();
        self.served.retain(|served, _| Some(*served) != id);
        self.is_value_changed |=
            self.value.origins.extract_if(.., |origin| Some(origin.topic) == id).count() > 0;
        self.marks.delete(|(mark, at)| mark != Mark::Handled && Some(at.topic) == id);
        for at in Vec::from_iter(self.partitions.keys().copied().filter(|at| Some(at.topic) == id)) {
            let deletion = self.change(at, now, |partition, step| {
                let deletion = Vec::from_iter(partition.deletion(at));
                partition.reset(0, step);
                deletion
            });
            self.deletions.extend(deletion.into_iter().flatten());
            self.partitions.remove(&at);
        }
    }

    /// The records that delete the queue from the log.
    pub fn into_deletion(self) -> Vec<QueueChange> {
        let partitions = self.partitions.iter().flat_map(|(at, partition)| partition.deletion(*at));
        let marks = self.marks.into_deletion();
        self.deletions.into_iter().chain(partitions).chain(marks).chain([QueueChange::Queue(None)]).collect()
    }

    /// Settles the records at these offsets that `owner` has locked.
    pub fn settle(
        &mut self,
        at: TopicIdPartition,
        offsets: Range<i64>,
        owner: Owner,
        outcome: Outcome<'_>,
        now: Time,
    ) -> Settled {
        let settled = self.change(at, now, |partition, step| partition.settle(offsets, owner, outcome, step));
        settled.unwrap_or(Settled { other: 1, ..Settled::default() })
    }

    /// Ends the locks for whose id and holder `is_meant` returns `true`. Returns whether there were any.
    pub fn end_locks(
        &mut self,
        is_meant: impl Fn(u64, Holder) -> bool,
        outcome: Outcome<'_>,
        now: Time,
    ) -> bool {
        let mut has_ended = false;
        for at in self.with_locks.clone() {
            self.change(at, now, |partition, step| {
                has_ended |= partition.end_locks(&is_meant, outcome, step)
            });
        }
        has_ended
    }

    /// Lets a partition start again at an offset. The dead records before it stay dead.
    pub fn reset(&mut self, at: TopicIdPartition, offset: i64, now: Time) {
        self.is_value_changed |= self.value.forget_mirrored_hash();
        self.change(at, now, |partition, step| partition.reset(offset, step));
    }

    /// The dead records of a partition from an offset on, in order.
    pub fn dead(&self, at: TopicIdPartition, from: i64) -> impl Iterator<Item = DeadRange> {
        let partition =
            self.partitions.get(&at).filter(|one| one.runs.counts().copied + one.runs.counts().uncopied > 0);
        partition
            .into_iter()
            .flat_map(move |partition| partition.runs.within(from..i64::MAX).filter_map(DeadRange::of))
    }

    /// The partitions of which the queue has state, also those that are not served.
    pub fn partitions(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.partitions.keys().copied()
    }

    /// Whether the queue has state of a topic.
    pub fn has_state_of(&self, topic: TopicId) -> bool {
        let first = TopicIdPartition { topic, partition: PartitionId(0) };
        self.partitions.range(first..).next().is_some_and(|(at, _)| at.topic == topic)
    }

    /// The number of dead records from an offset on that the queue must keep, because they have no dead letter.
    pub fn kept_dead(&self, at: TopicIdPartition, from: i64) -> i64 {
        if !self.settings.keeps_uncopied {
            return 0;
        }
        let uncopied = self.dead(at, from).filter(|range| !range.is_copied);
        uncopied.map(|range| range.offsets.end - range.offsets.start).sum()
    }

    /// The partitions that are served, ordered by the name of their topic.
    pub fn served(&self) -> Vec<(TopicName, TopicIdPartition)> {
        let named = self.partitions.keys().filter_map(|at| Some((self.name_of(*at)?.clone(), *at)));
        BTreeSet::from_iter(named).into_iter().collect()
    }

    /// The state of a partition, for people.
    pub fn summary(&self, at: TopicIdPartition) -> Option<PartitionSummary> {
        Some(self.partitions.get(&at)?.summary())
    }

    /// When [`tick`](Self::tick) must be called next, as [`Time::steady`].
    pub fn next_wake(&self) -> Option<Duration> {
        self.timers
            .first()
            .map(|(at, _)| *at)
            .into_iter()
            .chain(self.draining.and_then(|draining| draining.until))
            .min()
    }

    /// Ends the locks and pauses whose time is over. Returns whether the queue's changes must be written now.
    pub fn tick(&mut self, now: Time) -> bool {
        if let Some(draining) = &mut self.draining {
            draining.until.take_if(|until| *until <= now.steady);
        }
        let mut has_expired = false;
        while let Some((_, at)) = self.timers.first().copied().filter(|(due, _)| *due <= now.steady) {
            self.change(at, now, |partition, step| has_expired |= partition.tick(step));
        }
        has_expired
    }

    /// Whether scans have advanced a cursor since the last write.
    pub fn has_unwritten_cursor(&self) -> bool {
        self.changed.iter().filter_map(|at| self.partitions.get(at)).any(Partition::has_unwritten_cursor)
    }

    /// The records that bring the log up to date, in the order in which they must be written.
    pub fn take_changes(&mut self, now: Time) -> Vec<QueueChange> {
        let mut changes = std::mem::take(&mut self.deletions);
        if std::mem::take(&mut self.is_value_changed) {
            changes.push(QueueChange::Queue(Some(self.value.clone())));
        }
        if self.settings.dead_letter_topic.is_some() {
            self.marks.begin_storing();
        }
        // A record is marked before it leaves its page, and leaves its page before its claim ends.
        changes.extend(self.marks.take_changes(&[Mark::Open, Mark::Inherited, Mark::Superseded]));
        for at in std::mem::take(&mut self.changed) {
            if let Some(partition) = self.partitions.get_mut(&at) {
                partition.take_changes(at, now, &mut changes);
            }
        }
        changes.extend(self.marks.take_changes(&[Mark::Claimed, Mark::Handled]));
        changes
    }

    /// The events since the last call.
    pub fn take_events(&mut self) -> Vec<(TopicIdPartition, Event)> {
        std::mem::take(&mut self.events)
    }

    pub(super) fn change_all(&mut self, now: Time, change: impl Fn(&mut Partition, &mut Step<'_>)) {
        for at in Vec::from_iter(self.partitions.keys().copied()) {
            self.change(at, now, &change);
        }
    }

    /// Takes a step in a partition, and updates the queue's indexes. `None` if the queue has no such partition.
    pub(super) fn change<T>(
        &mut self,
        at: TopicIdPartition,
        now: Time,
        change: impl FnOnce(&mut Partition, &mut Step<'_>) -> T,
    ) -> Option<T> {
        let is_served = self.name_of(at).is_some();
        let partition = self.partitions.get_mut(&at)?;
        let (ranges, timer) = (partition.runs.len(), partition.next_timer());
        let mut step = Step {
            at,
            settings: &self.settings,
            filter_owner: self.value.filter_owner.as_ref(),
            marks: &mut self.marks,
            now,
            workers: &mut self.workers,
            events: &mut self.events,
            last_version: &mut self.last_version,
        };
        let result = change(partition, &mut step);

        self.ranges = self.ranges + partition.runs.len() - ranges;
        if timer != partition.next_timer() {
            timer.inspect(|timer| _ = self.timers.remove(&(*timer, at)));
            self.timers.extend(partition.next_timer().map(|timer| (timer, at)));
        }
        for change in partition.runs.take_tenant_changes() {
            self.tenants.update(at, change, partition.runs.has_offer_of(change.tenant));
        }
        let set = |partitions: &mut Partitions, is_in: bool| {
            let _ = if is_in { partitions.insert(at) } else { partitions.remove(&at) };
        };
        let (runs, order_state) = (&partition.runs, &partition.order_state);
        let delivers = is_served && !self.settings.is_paused;
        let has_room = runs.counts().locked < self.settings.max_locks;
        let offered = DeliveryMode::ALL.map(|mode| runs.has_offer(mode));
        for (available, is_offered) in self.available.iter_mut().zip(offered) {
            set(available, delivers && is_offered && has_room && !order_state.is_unreadable());
        }
        set(
            &mut self.limited,
            delivers && if offered.contains(&true) { !has_room } else { order_state.is_full },
        );
        set(&mut self.catching_up, is_served && order_state.is_catching_up());
        set(&mut self.behind, is_served && runs.new_records() == 0 && order_state.is_behind());
        set(&mut self.with_locks, runs.counts().locked > 0);
        self.changed.insert(at);
        self.to_plan.insert(at);
        Some(result)
    }
}

pub(super) fn reads_own_dead_letters(code: ErrorCode, field: &str, topic: &TopicName) -> Refusal {
    Refusal::field(
        code,
        field,
        format!(
            "the queue would read its dead-letter topic {topic}, so a failed record would come back for ever"
        ),
    )
}
