//! The work that a queue gives to the leaders of its partitions, and its results: scans of the log, and copies of
//! dead records.

use super::batches::StoredBatches;
use super::dead::Place;
use super::marks::Mark;
use super::partition::{DeadRange, Event, Partition, Step};
use super::runs::{Counts, DeliveryMode, Run, State};
use super::settings::Start;
use super::state::{Queue, Time};
use super::{MAX_DEAD_RANGES, MAX_RANGES};
use crate::group::assignor::TopicIdPartition;
use crate::{Timestamp, TopicName};
use std::ops::Range;
use std::time::Duration;

/// How many records a queue looks ahead, over all its partitions.
const QUEUE_LOOKAHEAD: i64 = 50_000;
/// The least and the most that it looks ahead in one partition.
const PARTITION_LOOKAHEAD: (i64, i64) = (100, 10_000);
/// How many ranges a queue keeps at most, over all its partitions, to find records behind those that wait for their key.
const HELD_BACK_RANGES: usize = 100_000;
/// The most ranges that a partition adds to while its shard is full: of unsettled records, and of dead ones.
const RANGES_IN_FULL_SHARD: usize = 100;
/// The most ranges in one copy.
const MAX_COPIED_RANGES: usize = 1_000;
/// How long a partition delivers nothing after a broker could not read it.
const UNREADABLE_PAUSE: Duration = Duration::from_millis(200);

/// What a full partition has.
pub(super) const TOO_MANY_RANGES: &str =
    "too many ranges of unsettled records, alone or with the other queues of its shard";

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
    /// Whether records of open and aborted transactions are left out.
    pub is_read_committed: bool,
    /// Whether the keys are needed.
    pub with_keys: bool,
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
    /// The offsets of the stored batches that have several records, in order.
    pub batches: Vec<Range<i64>>,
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
    /// Whether the queues of the shard together have as many ranges as they may.
    pub is_shard_full: bool,
}

/// The state of a partition's orders. It is not stored.
#[derive(Debug, Default)]
pub(super) struct Progress {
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

impl Progress {
    pub(super) fn new(step: &mut Step<'_>) -> Progress {
        *step.last_version = step.last_version.wrapping_add(1);
        Progress { version: *step.last_version, needs_check: true, ..Progress::default() }
    }

    /// Whether the partition may have records that a scan is about to report.
    pub(super) fn is_catching_up(&self) -> bool {
        self.scan == Some(true)
    }

    /// Whether workers would only wait for a leader that does not answer.
    pub(super) fn is_unreadable(&self) -> bool {
        self.unreadable_until.is_some()
            || (self.was_unreadable && (self.scan_problem.is_some() || self.is_catching_up()))
    }

    pub(super) fn problem(&self, counts: Counts) -> Option<String> {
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
            let is_held_back = self.change(at, now, |partition, step| {
                // In a full shard, the list of dead records does not grow. Other queues must not make it shorter.
                let before = partition.progress.dead_ranges.filter(|_| planning.is_shard_full);
                partition.forget_dead(
                    before.map_or(MAX_DEAD_RANGES, |count| count.max(RANGES_IN_FULL_SHARD)),
                    step,
                );
                partition.progress.dead_ranges = Some(partition.finished_dead_ranges(step));
                let planning = Planning {
                    has_idle_worker: planning.has_idle_worker && partition.size(step) < held_back,
                    ..planning
                };
                orders.extend(partition.copy_order(&topic, step).map(Order::Copy));
                let start = if is_old { step.settings.start } else { Start::Earliest };
                orders.extend(
                    partition.scan_order(&topic, (start, lookahead), planning, step).map(Order::Scan),
                );
                partition.progress.scan.is_none() && partition.is_held_back_by_keys(step)
            });
            self.to_plan.remove(&at);
            if is_held_back == Some(true) && !planning.has_idle_worker {
                self.held_back.insert(at);
            }
        }
        orders
    }

    /// Takes the result of a scan, or why it has failed. Returns whether the queue's changes must be written now.
    pub fn scanned(&mut self, order: &ScanOrder, result: Result<ScanResult, String>, now: Time) -> bool {
        for &offset in result.iter().flat_map(|result| &result.replaced) {
            self.found_copy(Place { at: order.at, offset }, now);
        }
        self.change(order.at, now, |partition, step| partition.scanned(order, result, step)).unwrap_or(false)
    }

    /// Takes the result of a copy: the offset up to which the records are copied, or why it has failed.
    pub fn copied(&mut self, order: &CopyOrder, result: Result<i64, String>, now: Time) {
        self.change(order.at, now, |partition, step| {
            if partition.progress.version != order.version {
                return;
            }
            (partition.progress.is_copying, partition.progress.copy_problem) =
                (false, result.clone().err().filter(|_| step.settings.dead_letter_topic.is_some()));
            let Ok(end) = result else { return };
            for range in &order.ranges {
                let offsets = range.offsets.start..range.offsets.end.min(end);
                let is_uncopied = |run: &Run| matches!(run.state, State::Dead { is_copied: false, .. });
                let state = State::Dead { reason: range.reason.clone(), is_copied: true };
                partition.replace_all(offsets, step, is_uncopied, |run, _| {
                    Some(Run { state: state.clone(), ..run })
                });
            }
        });
    }

    /// Notes that a broker could not read locked records of a partition. Other partitions get their turn meanwhile.
    pub fn unreadable(&mut self, at: TopicIdPartition, now: Time) {
        self.change(at, now, |partition, _| {
            partition.progress.unreadable_until = Some(now.steady + UNREADABLE_PAUSE);
            (partition.progress.was_unreadable, partition.progress.needs_check) = (true, true);
        });
    }

    /// The partitions whose last scan has failed, each with the reason.
    pub fn scan_problems(&self) -> impl Iterator<Item = (TopicIdPartition, &str)> {
        self.partitions.iter().filter_map(|(at, one)| Some((*at, one.progress.scan_problem.as_deref()?)))
    }

    /// Lets all partitions look for deleted and lost records, also those that need no new ones.
    pub fn check_logs(&mut self) {
        for (at, partition) in
            self.partitions.iter_mut().filter(|(_, partition)| partition.progress.scan.is_none())
        {
            partition.progress.needs_check = true;
            self.to_plan.insert(*at);
        }
    }
}

impl Partition {
    /// Whether all known records wait for earlier ones with their keys, so that only a scan can find work.
    fn is_held_back_by_keys(&self, step: &Step<'_>) -> bool {
        let is_offered = DeliveryMode::ALL.iter().any(|mode| self.runs.offered(*mode).is_some());
        step.settings.is_ordered && !is_offered && self.runs.counts().locked < step.settings.max_locks
    }

    fn scan_order(
        &mut self,
        topic: &TopicName,
        (start, lookahead): (Start, i64),
        planning: Planning,
        step: &mut Step<'_>,
    ) -> Option<ScanOrder> {
        if self.progress.scan.is_some() {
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
        let room = if planning.is_shard_full { RANGES_IN_FULL_SHARD } else { MAX_RANGES }
            .saturating_sub(self.size(step));
        let needs_records = self.runs.counts().ready < lookahead / 2
            || (planning.has_idle_worker && self.is_held_back_by_keys(step));
        self.progress.is_full = needs_records && room == 0;
        // Only a scan for a record shows whether the log can be read again.
        let wanted = if needs_records { lookahead } else { i64::from(self.progress.was_unreadable) };
        let max_records = wanted.min(room as i64) as u32;
        if max_records == 0 && !self.progress.needs_check {
            return None;
        }
        let waits = max_records > 0 && self.progress.is_at_end && !self.progress.needs_check;
        self.progress.scan = Some(!waits && self.progress.scan_problem.is_none());
        self.progress.needs_check = false;
        Some(ScanOrder {
            at: step.at,
            topic: topic.clone(),
            version: self.progress.version,
            from,
            known_from: step.marks.floor((Mark::Open, step.at)),
            is_read_committed: step.settings.is_read_committed,
            with_keys: step.settings.is_ordered,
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
        if self.progress.version != order.version || self.progress.scan.take().is_none() {
            return false;
        }
        self.progress.scan_problem = result.as_ref().err().cloned();
        self.progress.has_last_scan_worked = result.is_ok();
        self.progress.was_unreadable &= result.is_err();
        let Ok(result) = result else {
            // The next scan answers at once, and so shows that the problem is over.
            self.progress.needs_check = true;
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
            self.rewind(result.next.max(0), step);
            return true;
        }
        let is_new = self.cursor.is_none();
        let was_reset = std::mem::take(&mut self.progress.was_reset);
        let skipped = if is_new || was_reset { 0 } else { result.deleted_from(cursor.next) };
        let first = self.runs.first_live().map_or(cursor.next, |(first, _)| first);
        for Scanned { offsets, key, timestamp, record_bytes } in result.records {
            if cursor.next <= offsets.start && offsets.start < offsets.end && offsets.end <= result.next {
                cursor.next = offsets.end;
                let key = if step.settings.is_ordered { key } else { None };
                let run = Run::ready(offsets.end, key, timestamp, record_bytes);
                self.add(offsets.start, run, step);
            }
        }
        self.progress.batches.forget_below(cursor.delivered_end.max(result.log_start));
        self.progress.batches.extend(result.batches);
        (cursor.next, cursor.epoch) = (result.next, result.epoch);
        (self.cursor, self.progress.is_at_end) = (Some(cursor), result.is_at_end);
        self.begin_marks(result.log_start, step);
        let deleted = skipped + self.forget_deleted(result.log_start, step);
        if deleted > 0 {
            step.events.push((step.at, Event::Deleted(first..result.log_start)));
        }
        let expired = deleted.saturating_add(result.lost_records);
        self.count(step, |totals| totals.expired = totals.expired.saturating_add(expired));
        is_new || expired > 0
    }

    /// Forgets the records below the log's start. Returns how many of them were waiting for a delivery, or
    /// were dead without a copy.
    ///
    /// A locked record stays, because it may still be accepted. A dead one that waits for its copy gets a letter
    /// without content.
    fn forget_deleted(&mut self, log_start: i64, step: &mut Step<'_>) -> i64 {
        let has_topic = step.settings.dead_letter_topic.is_some();
        let is_done =
            |run: &Run| matches!(run.state, State::Dead { is_copied, .. } if is_copied || !has_topic);
        let uncopied_before = self.runs.counts().uncopied;
        self.replace_all(0..log_start, step, is_done, |_, _| None);
        let dead_without_copy = uncopied_before - self.runs.counts().uncopied;
        let waits = |run: &Run| matches!(run.state, State::Ready(_) | State::Paused { .. });
        dead_without_copy + self.replace_all(0..log_start, step, waits, |_, _| None)
    }

    fn copy_order(&mut self, topic: &TopicName, step: &Step<'_>) -> Option<CopyOrder> {
        let to = step.settings.dead_letter_topic.clone().filter(|_| !self.progress.is_copying)?;
        let runs = self.runs.dead(false).iter().take(MAX_COPIED_RANGES);
        let ranges = Vec::from_iter(runs.filter_map(|(first, run)| DeadRange::of((*first..run.end, run))));
        self.progress.is_copying = !ranges.is_empty();
        let version = self.progress.version;
        self.progress.is_copying.then(|| CopyOrder { at: step.at, topic: topic.clone(), version, to, ranges })
    }
}
