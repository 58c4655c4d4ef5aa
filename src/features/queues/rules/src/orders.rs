//! The work that a queue gives to the leaders of its partitions, and its results: scans of the log, and copies of
//! dead records.

use super::batches::StoredBatches;
use super::copies::JobCopy;
use super::dead::Place;
use super::marks::Mark;
use super::pages;
use super::partition::{DeadRange, Event, Partition, Step};
use super::runs::{DeliveryMode, RecordCounts, Run, RunState};
use super::state::{Queue, Time};
use super::stored::{Cursor, Pass};
use super::{MAX_DEAD_RANGES, MAX_RANGES};
use std::ops::Range;
use std::time::Duration;
use thalweg_types::access::Reader;
use thalweg_types::queue::settings::{Settings, Start};
use thalweg_types::queue::{FairBy, NO_TENANT};
use thalweg_types::{Timestamp, TopicIdPartition, TopicName};

/// How many records a queue looks ahead, over all its partitions.
const QUEUE_LOOKAHEAD: i64 = 50_000;
/// The least and the most that it looks ahead in one partition.
const PARTITION_LOOKAHEAD: (i64, i64) = (100, 10_000);
/// How many ranges a queue keeps at most, over all its partitions, to find records behind those that wait for their key.
const HELD_BACK_RANGES: usize = 100_000;
/// How many ranges a fair queue keeps at most, over all its partitions, to find the records of further tenants.
const FAIR_RANGES: usize = 220_000;
/// The same for a queue with only a filter, which scans far ahead to know its backlog.
const FILTERED_RANGES: usize = 50_000;
/// The most waiting records of a partition behind which such queues look.
const FAR_LOOKAHEAD: i64 = 1_000_000;
/// The most ranges that a partition adds to while the coordinator's budget is full: of unsettled records, and of dead ones.
const RANGES_IN_FULL_BUDGET: usize = 100;
/// The most ranges in one copy.
const MAX_COPIED_RANGES: usize = 1_000;
/// How long a partition delivers nothing after a broker could not read it.
const UNREADABLE_PAUSE: Duration = Duration::from_millis(200);

/// What a full partition has.
pub(super) const TOO_MANY_RANGES: &str =
    "too many ranges of unsettled records, alone or with the other queues of its coordinator";

/// Work for the leader of a partition. Each order needs exactly one result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// Its result goes to [`Queue::scanned`].
    Scan(ScanOrder),
    /// Its result goes to [`Queue::copied`]. It must wait until the queue's changes are durable.
    Copy(CopyOrder),
}

/// Where a scan begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScanFrom {
    /// At this offset. The record before it has this leader epoch.
    Offset(i64, Option<i32>),
    /// At the first record that is not older than this, or at the end. The scan only finds the offset.
    Time(Timestamp),
}

/// An order to find the records of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanOrder {
    /// The partition.
    pub at: TopicIdPartition,
    /// The name of its topic.
    pub topic: TopicName,
    /// The partition's version. The result is ignored if that has changed.
    pub version: u64,
    /// Where to begin.
    pub from: ScanFrom,
    /// The offset from which the queue knows all records, unless this is its first scan.
    pub known_from: Option<i64>,
    /// The queue's pass through the partition.
    pub pass: Pass,
    /// Whether records of open and aborted transactions are left out.
    pub is_read_committed: bool,
    /// Whether the keys are needed.
    pub with_keys: bool,
    /// The filter that selects the records.
    pub filter: Option<String>,
    /// The caller with whose permissions the filter decodes records. `None`: with all permissions.
    pub filter_owner: Option<Reader>,
    /// The skipped records below this offset are counted already.
    pub counted_end: i64,
    /// The part of a record that names its tenant, if tenants are needed.
    pub fair_by: Option<FairBy>,
    /// The most records. With 0, the scan only checks that the offset is still in the log.
    pub max_records: u32,
    /// Whether to wait for records if there are none.
    pub waits: bool,
}

/// Records with consecutive offsets that a scan has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scanned {
    /// Their offsets.
    pub offsets: Range<i64>,
    /// The hash of their key, if they have one and it is needed.
    pub key: Option<u32>,
    /// The hash of their tenant, if they have one and it is needed. Otherwise [`NO_TENANT`].
    pub tenant: u32,
    /// The timestamp of the first.
    pub timestamp: Timestamp,
    /// The estimated size of one.
    pub record_bytes: u32,
}

/// The result of a scan.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ScanResult {
    /// The records, in order.
    pub records: Vec<Scanned>,
    /// Where the next scan begins. If it is below the start of this one, the log has lost the records from here on.
    pub next: i64,
    /// The leader epoch of the record before `next`.
    pub epoch: Option<i32>,
    /// The first offset that exists.
    pub log_start: i64,
    /// Whether the log had nothing after `next`.
    pub is_at_end: bool,
    /// The number of offsets that the scan has passed because the object store has lost their records.
    pub lost_records: i64,
    /// The offsets of the dead records whose redriven copies the scan has found.
    pub replaced: Vec<i64>,
    /// The copies that name their [`Pass`], in order. `records` has them, unless the filter has skipped them.
    pub copies: Vec<JobCopy>,
    /// The offsets of the stored batches that have several records, in order.
    pub batches: Vec<Range<i64>>,
    /// The number of records that the filter has skipped, without those that are counted already.
    pub skipped: i64,
    /// Their estimated size.
    pub skipped_bytes: u64,
}

impl ScanResult {
    /// The number of offsets that a scan from this offset has passed because they are below the log's start.
    fn deleted_from(&self, from: i64) -> i64 {
        // The log's start can advance after the records were read.
        let first_listed = self.records.first().map_or(self.next, |records| records.offsets.start);
        self.log_start.min(first_listed).saturating_sub(from).max(0)
    }
}

/// An order to copy dead records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyOrder {
    /// The partition of the records.
    pub at: TopicIdPartition,
    /// The name of its topic.
    pub topic: TopicName,
    /// The partition's version. The result is ignored if that has changed.
    pub version: u64,
    /// The dead-letter topic.
    pub to: TopicName,
    /// The records, in order.
    pub ranges: Vec<DeadRange>,
}

/// What a queue must know about its surroundings to give orders.
#[derive(Debug, Clone, Copy, Default)]
pub struct Planning {
    /// Whether to look for records behind those that wait for their key, because a worker is idle.
    pub has_idle_worker: bool,
    /// Whether the queues of the coordinator together have as many ranges as they may.
    pub is_budget_full: bool,
    /// How many ranges each partition may scan ahead. `None` means any number.
    pub share: Option<usize>,
    /// Whether the budget lets fair queues and urgent topics look beyond their share.
    pub has_room_to_choose: bool,
    /// Whether it lets queues with a filter do so.
    pub has_room_to_count: bool,
}

/// How far a partition scans.
#[derive(Debug, Clone, Copy)]
struct Reach {
    /// Where its first scan begins.
    start: Start,
    /// The number of waiting records that it usually keeps.
    lookahead: i64,
    /// Whether the queue and the budget have room for many more.
    may_look_far: bool,
}

/// Whether a queue with these settings scans the whole log, as far as its limits allow.
fn looks_far(settings: &Settings) -> bool {
    settings.fair_by.is_some() || settings.filter.is_some()
}

/// The state of a partition's orders. It is not stored.
#[derive(Debug, Default)]
pub(super) struct OrderState {
    /// A number that changes when the partition's offsets may mean other records.
    pub(super) version: u64,
    /// No record is delivered before this time.
    pub(super) unreadable_until: Option<Duration>,
    /// Whether a broker could not read records since the last scan that has worked.
    was_unreadable: bool,
    /// Whether no scan has worked since a reset. The cursor may then be at records that were deleted long ago.
    pub(super) was_reset: bool,
    /// Set while a scan is under way: whether it is expected to find records at once.
    scan: Option<bool>,
    is_at_end: bool,
    /// Whether to scan although no records are needed, to learn of deleted and lost ones.
    needs_check: bool,
    /// Whether it needs records, and has no room for them.
    pub(super) is_full: bool,
    /// Whether it would look further ahead, and a limit forbids that.
    pub(super) is_lookahead_full: bool,
    /// The number of dead ranges that need no copy, when orders were last given.
    dead_ranges: Option<usize>,
    is_copying: bool,
    /// Whether a scan has compared the cursor with the log, and no later scan has failed.
    pub(super) has_last_scan_worked: bool,
    scan_problem: Option<String>,
    pub(super) copy_problem: Option<String>,
    /// The stored batches of the scanned records that were never delivered.
    pub(super) batches: StoredBatches,
}

impl OrderState {
    pub(super) fn new(step: &mut Step<'_>) -> OrderState {
        *step.last_version = step.last_version.wrapping_add(1);
        OrderState { version: *step.last_version, needs_check: true, ..OrderState::default() }
    }

    /// Whether the partition may have records that a scan is about to report.
    pub(super) fn is_catching_up(&self) -> bool {
        self.scan == Some(true)
    }

    /// Whether the log may have further records, and nothing keeps a scan from finding them.
    pub(super) fn is_behind(&self) -> bool {
        !self.is_at_end && !self.is_full && self.scan_problem.is_none()
    }

    /// Whether workers would only wait for a leader that does not respond.
    pub(super) fn is_unreadable(&self) -> bool {
        self.unreadable_until.is_some()
            || (self.was_unreadable && (self.scan_problem.is_some() || self.is_catching_up()))
    }

    pub(super) fn problem(&self, counts: RecordCounts) -> Option<String> {
        let copy = self.copy_problem.as_ref().filter(|_| counts.uncopied > 0);
        let copy = copy.map(|problem| format!("dead letters cannot be written: {problem}"));
        let scan =
            self.scan_problem.as_ref().map(|problem| format!("the partition cannot be read: {problem}"));
        let or_dead = if counts.uncopied > 0 {
            ", or its dead records are discarded or get a dead-letter topic"
        } else {
            ""
        };
        let full = || {
            format!(
                "the partition has {TOO_MANY_RANGES}; it takes in no more until some are settled{or_dead}"
            )
        };
        copy.or(scan).or_else(|| self.is_full.then(full))
    }
}

impl Queue {
    /// The orders that have become necessary.
    pub fn take_orders(&mut self, planning: Planning, now: Time) -> Vec<Order> {
        let mut wanted = std::mem::take(&mut self.to_plan);
        if planning.has_idle_worker {
            wanted.append(&mut self.held_back);
        }
        let lookahead = (QUEUE_LOOKAHEAD / self.partition_count().max(1) as i64)
            .clamp(PARTITION_LOOKAHEAD.0, PARTITION_LOOKAHEAD.1);
        let (held_back, mut orders) = (HELD_BACK_RANGES / self.partition_count().max(1), Vec::new());
        for at in wanted {
            let Some(topic) = self.name_of(at).cloned() else { continue };
            let is_old = self
                .value
                .topics
                .get(&topic)
                .copied()
                .flatten()
                .is_some_and(|(id, count)| id == at.topic && at.partition.get() < count);
            let may_look_far = match self.settings.fair_by {
                Some(_) => planning.has_room_to_choose && self.range_count() < FAIR_RANGES,
                None => planning.has_room_to_count && self.range_count() < FILTERED_RANGES,
            };
            // Workers that are busy with a lower topic are as good as idle.
            let is_needed = planning.has_idle_worker
                || (planning.has_room_to_choose && self.priorities.ranking().has(at.topic));
            let is_mirror = self.mirrors.contains(&at.topic);
            let is_held_back = self.change(at, now, |partition, step| {
                // With a full budget, the list of dead records does not grow. Other queues must not make it shorter.
                let before = partition.order_state.dead_ranges.filter(|_| planning.is_budget_full);
                partition.forget_dead(
                    before.map_or(MAX_DEAD_RANGES, |count| count.max(RANGES_IN_FULL_BUDGET)),
                    step,
                );
                partition.order_state.dead_ranges = Some(partition.finished_dead_ranges(step));
                let planning =
                    Planning { has_idle_worker: is_needed && partition.size(step) < held_back, ..planning };
                // The source writes these dead letters. Each round of the mirror would ask for them again.
                if !(is_mirror && partition.cursor.is_some_and(|cursor| cursor.is_unworked_copy())) {
                    orders.extend(partition.copy_order(&topic, step).map(Order::Copy));
                }
                let start = if is_old { step.settings.start } else { Start::Earliest };
                let reach = Reach { start, lookahead, may_look_far };
                orders.extend(partition.scan_order(&topic, reach, planning, step).map(Order::Scan));
                partition.order_state.scan.is_none() && partition.is_held_back_by_keys(step)
            });
            self.to_plan.remove(&at);
            if is_held_back == Some(true) && !planning.has_idle_worker {
                self.held_back.insert(at);
            }
        }
        orders
    }

    /// Whether the queue must know a partition's records long before their delivery, to choose among them.
    pub fn scans_early(&self, at: TopicIdPartition) -> bool {
        let ranking = self.priorities.ranking();
        let lowest = self.served_topics().map(|topic| ranking.level_of(topic)).max();
        self.settings.fair_by.is_some() || lowest.is_some_and(|lowest| ranking.level_of(at.topic) < lowest)
    }

    /// Takes the result of a scan, or why it has failed. Returns whether the queue's changes must be written now.
    pub fn scanned(&mut self, order: &ScanOrder, result: Result<ScanResult, String>, now: Time) -> bool {
        for &offset in result.iter().flat_map(|result| &result.replaced) {
            self.found_copy(Place { at: order.at, offset }, now);
        }
        self.change(order.at, now, |partition, step| partition.scanned(order, result, step)).unwrap_or(false)
    }

    /// Forgets the records that a partition has scanned beyond its [share](Planning::share) and never delivered.
    /// Later scans find them again. Does nothing while a scan is under way.
    pub fn trim_lookahead(&mut self, at: TopicIdPartition, share: usize, now: Time) {
        self.change(at, now, |partition, step| partition.trim_lookahead(share, step));
    }

    /// Like [`trim_lookahead`](Self::trim_lookahead), for all partitions.
    pub fn trim_all_lookahead(&mut self, share: usize, now: Time) {
        self.change_all(now, |partition, step| partition.trim_lookahead(share, step));
    }

    /// Takes the result of a copy: the offset up to which the records are copied, or why it has failed.
    pub fn copied(&mut self, order: &CopyOrder, result: Result<i64, String>, now: Time) {
        self.change(order.at, now, |partition, step| {
            if partition.order_state.version != order.version {
                return;
            }
            (partition.order_state.is_copying, partition.order_state.copy_problem) =
                (false, result.clone().err().filter(|_| step.settings.dead_letter_topic.is_some()));
            let Ok(end) = result else { return };
            for range in &order.ranges {
                let offsets = range.offsets.start..range.offsets.end.min(end);
                let is_uncopied = |run: &Run| matches!(run.state, RunState::Dead { is_copied: false, .. });
                let state = RunState::Dead { reason: range.reason.clone(), is_copied: true };
                partition.replace_all(offsets, step, is_uncopied, |run, _| {
                    Some(Run { state: state.clone(), ..run })
                });
            }
        });
    }

    /// Notes that a broker could not read locked records of a partition. Other partitions get their turn meanwhile.
    pub fn unreadable(&mut self, at: TopicIdPartition, now: Time) {
        self.change(at, now, |partition, _| {
            partition.order_state.unreadable_until = Some(now.steady + UNREADABLE_PAUSE);
            (partition.order_state.was_unreadable, partition.order_state.needs_check) = (true, true);
        });
    }

    /// The partitions whose last scan has failed, each with the reason.
    pub fn scan_problems(&self) -> impl Iterator<Item = (TopicIdPartition, &str)> {
        self.partitions.iter().filter_map(|(at, one)| Some((*at, one.order_state.scan_problem.as_deref()?)))
    }

    /// Lets all partitions look for deleted and lost records, also those that need no new ones.
    pub fn check_logs(&mut self) {
        for (at, partition) in
            self.partitions.iter_mut().filter(|(_, partition)| partition.order_state.scan.is_none())
        {
            partition.order_state.needs_check = true;
            self.to_plan.insert(*at);
        }
    }
}

impl Partition {
    /// Scans the records that were never delivered again, if settings that scans depend on differ from `before`.
    pub(super) fn scan_again(&mut self, before: &Settings, step: &mut Step<'_>) {
        let settings = step.settings;
        let has_new_filter = before.filter != settings.filter;
        let has_new_isolation = before.is_read_committed != settings.is_read_committed;
        let has_new_hashes = before.is_ordered != settings.is_ordered || before.fair_by != settings.fair_by;
        if !has_new_filter && !has_new_isolation && !has_new_hashes {
            return;
        }
        let Some((cursor, first_undelivered)) = self.cursor.zip(self.first_undelivered()) else {
            self.order_state = OrderState::new(step);
            return;
        };
        // Skipped or aborted records before the first waiting one can become jobs.
        let from = if has_new_filter || has_new_isolation { cursor.delivered_end } else { first_undelivered };
        self.rewind(from, step);
        if has_new_filter {
            self.begin_filter(first_undelivered);
        }
    }

    /// Whether all known records wait for earlier ones with their keys, so that only a scan can find work.
    fn is_held_back_by_keys(&self, step: &Step<'_>) -> bool {
        let is_offered = DeliveryMode::ALL.iter().any(|mode| self.runs.has_offer(*mode));
        step.settings.is_ordered && !is_offered && self.runs.counts().locked < step.settings.max_locks
    }

    fn trim_lookahead(&mut self, share: usize, step: &mut Step<'_>) {
        // A scan for a share begins when half of one is left.
        let kept = share + share / 2;
        let Some(cursor) = self.cursor else { return };
        if self.runs.len() <= kept || self.order_state.scan.is_some() {
            return;
        }
        let first_dropped = self.runs.within(cursor.delivered_end..cursor.next).nth(kept);
        let Some(next) = first_dropped.map(|(offsets, _)| offsets.start) else { return };
        // The epoch of a later record still reveals a log that has lost records below `next`.
        self.move_cursor_back(Cursor { next, ..cursor }, step);
        self.order_state.is_at_end = false;
    }

    fn scan_order(
        &mut self,
        topic: &TopicName,
        Reach { start, lookahead, may_look_far }: Reach,
        planning: Planning,
        step: &mut Step<'_>,
    ) -> Option<ScanOrder> {
        if self.order_state.scan.is_some() {
            return None;
        }
        let from = match (self.cursor, start) {
            (Some(cursor), _) => ScanFrom::Offset(cursor.next, cursor.epoch),
            (None, Start::Earliest) => ScanFrom::Offset(0, None),
            (None, Start::Latest) => ScanFrom::Time(Timestamp(i64::MAX)),
            (None, Start::Within(age)) => {
                let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                ScanFrom::Time(Timestamp(step.now.wall.as_millis().saturating_sub(age).max(0)))
            }
        };
        let room = if planning.is_budget_full { RANGES_IN_FULL_BUDGET } else { MAX_RANGES }
            .saturating_sub(self.size(step));
        let share = planning.share.map_or(i64::MAX, |share| share as i64);
        // Records that come back from a pause do not count, or they could keep new ones out for ever.
        let waiting = self.runs.new_records();
        // Without keys, one range has many records.
        let is_within_share = waiting.min(self.size(step) as i64) < share / 2;
        let looks_behind = planning.has_idle_worker && self.is_held_back_by_keys(step);
        let needs_records = (waiting < lookahead / 2 && is_within_share) || looks_behind;
        self.order_state.is_full = needs_records && room == 0;
        let goes_far = looks_far(step.settings) && may_look_far && waiting < FAR_LOOKAHEAD && room > 0;
        let wanted = if goes_far {
            lookahead
        } else if !needs_records {
            // Only a scan for a record shows whether the log can be read again.
            i64::from(self.order_state.was_unreadable)
        } else if step.settings.is_ordered && !looks_behind {
            lookahead.min(share)
        } else {
            lookahead
        };
        let max_records = wanted.min(room as i64) as u32;
        // Without a scan, the partition does not learn of new records.
        self.order_state.is_at_end &= max_records > 0;
        self.order_state.is_lookahead_full =
            looks_far(step.settings) && !goes_far && !self.order_state.is_at_end;
        if max_records == 0 && !self.order_state.needs_check {
            return None;
        }
        let waits = max_records > 0 && self.order_state.is_at_end && !self.order_state.needs_check;
        self.order_state.scan = Some(!waits && self.order_state.scan_problem.is_none());
        self.order_state.needs_check = false;
        Some(ScanOrder {
            at: step.at,
            topic: topic.clone(),
            version: self.order_state.version,
            from,
            known_from: step.marks.floor((Mark::Open, step.at)),
            pass: self.cursor.unwrap_or_default().pass,
            is_read_committed: step.settings.is_read_committed,
            with_keys: step.settings.is_ordered,
            filter: step.settings.filter.clone(),
            filter_owner: step.filter_owner.cloned(),
            counted_end: self.cursor.unwrap_or_default().filter.counted_end,
            fair_by: step.settings.fair_by.clone(),
            max_records,
            waits,
        })
    }

    fn scanned(
        &mut self,
        order: &ScanOrder,
        result: Result<ScanResult, String>,
        step: &mut Step<'_>,
    ) -> bool {
        if self.order_state.version != order.version || self.order_state.scan.take().is_none() {
            return false;
        }
        self.order_state.scan_problem = result.as_ref().err().cloned();
        self.order_state.has_last_scan_worked = result.is_ok();
        self.order_state.was_unreadable &= result.is_err();
        let Ok(result) = result else {
            // The next scan responds at once, and so shows that the problem is over.
            self.order_state.needs_check = true;
            return false;
        };
        let Some(mut cursor) =
            self.cursor.or((order.from == ScanFrom::Offset(0, None)).then(Default::default))
        else {
            self.reset(result.next.max(0), step);
            return true;
        };
        if result.next < cursor.next {
            step.events.push((step.at, Event::Truncated(result.next)));
            self.read_anew(result.next.max(0), step);
            return true;
        }
        let is_new = self.cursor.is_none();
        if is_new {
            cursor.pass = cursor.pass.next(0, step.now);
        }
        // The pass will never run these deleted records, so it needs their copies.
        let first = self.runs.first_live().map_or(cursor.next, |(first, _)| first);
        if result.deleted_from(first) > 0 {
            cursor.pass.start = cursor.pass.start.max(result.log_start);
        }
        let was_reset = std::mem::take(&mut self.order_state.was_reset);
        let first_needed = cursor.next.max(cursor.filter.passed_end);
        let unscanned = if is_new || was_reset { 0 } else { result.deleted_from(first_needed) };
        for Scanned { offsets, key, tenant, timestamp, record_bytes } in result.records {
            if cursor.next <= offsets.start && offsets.start < offsets.end && offsets.end <= result.next {
                cursor.next = offsets.end;
                let key = if step.settings.is_ordered { key } else { None };
                let tenant = if step.settings.fair_by.is_some() { tenant } else { NO_TENANT };
                let run = Run { tenant, ..Run::ready(offsets.end, key, timestamp, record_bytes) };
                if !looks_far(step.settings) {
                    self.add(offsets.start, run, step);
                    continue;
                }
                // The next owner loads a range for each page, so the limits must count them that way.
                for part in pages::split(offsets) {
                    self.add(part.start, Run { end: part.end, ..run.clone() }, step);
                }
            }
        }
        if step.settings.filter.is_some() {
            cursor.totals.skipped = cursor.totals.skipped.saturating_add(result.skipped);
            cursor.filter.counted_end = cursor.filter.counted_end.max(result.next);
        }
        self.order_state.batches.forget_below(cursor.delivered_end.max(result.log_start));
        self.order_state.batches.extend(result.batches);
        (cursor.next, cursor.epoch) = (result.next, result.epoch);
        (self.cursor, self.order_state.is_at_end) = (Some(cursor), result.is_at_end);
        self.begin_marks(result.log_start, step);
        for copy in result.copies {
            self.take_copy(copy, cursor.pass, step);
        }
        let deleted = unscanned + self.forget_deleted(result.log_start, step);
        if deleted > 0 {
            step.events.push((step.at, Event::Deleted(first..result.log_start)));
        }
        let expired = deleted.saturating_add(result.lost_records);
        self.count(|totals| totals.expired = totals.expired.saturating_add(expired));
        is_new || expired > 0
    }

    /// Forgets the records below the log's start. Returns how many of them were waiting for a delivery, or
    /// were dead without a copy.
    ///
    /// A locked record stays, because it may still be accepted. A dead one that waits for its copy gets a dead letter
    /// without content.
    fn forget_deleted(&mut self, log_start: i64, step: &mut Step<'_>) -> i64 {
        let has_topic = step.settings.dead_letter_topic.is_some();
        let is_done =
            |run: &Run| matches!(run.state, RunState::Dead { is_copied, .. } if is_copied || !has_topic);
        let uncopied_before = self.runs.counts().uncopied;
        self.replace_all(0..log_start, step, is_done, |_, _| None);
        let dead_without_copy = uncopied_before - self.runs.counts().uncopied;
        let waits = |run: &Run| matches!(run.state, RunState::Ready(_) | RunState::Paused { .. });
        dead_without_copy + self.replace_all(0..log_start, step, waits, |_, _| None)
    }

    fn copy_order(&mut self, topic: &TopicName, step: &Step<'_>) -> Option<CopyOrder> {
        let to = step.settings.dead_letter_topic.clone().filter(|_| !self.order_state.is_copying)?;
        let runs = self.runs.dead(false).iter().take(MAX_COPIED_RANGES);
        let ranges = Vec::from_iter(runs.filter_map(|(first, run)| DeadRange::of((*first..run.end, run))));
        self.order_state.is_copying = !ranges.is_empty();
        let version = self.order_state.version;
        self.order_state.is_copying.then(|| CopyOrder {
            at: step.at,
            topic: topic.clone(),
            version,
            to,
            ranges,
        })
    }
}
