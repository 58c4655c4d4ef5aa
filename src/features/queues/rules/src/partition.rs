//! [`Partition`]: what happens to the records of one partition of a queue.

use super::marks::{Mark, Marks};
use super::orders::OrderState;
use super::pages::{PAGE_OFFSETS, Pages, offsets_of};
use super::runs::{DeliveryMode, LocksByWorker, RecordCounts, Run, RunState, Runs};
use super::state::Time;
use super::stored::{Cursor, FilterOffsets, Page, QueueChange, Totals};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::access::Reader;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::queue::NO_TENANT;
use thalweg_types::queue::settings::Settings;
use thalweg_types::{Timestamp, TopicIdPartition};

/// Dead records with consecutive offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadRange {
    /// Their offsets.
    pub offsets: Range<i64>,
    /// How often they were delivered.
    pub deliveries: u16,
    /// Why they are dead.
    pub reason: Arc<str>,
    /// Whether they are in the dead-letter topic.
    pub is_copied: bool,
}

impl DeadRange {
    pub(super) fn of((offsets, run): (Range<i64>, &Run)) -> Option<DeadRange> {
        let RunState::Dead { reason, is_copied } = &run.state else { return None };
        Some(DeadRange {
            offsets,
            deliveries: run.deliveries,
            reason: Arc::clone(reason),
            is_copied: *is_copied,
        })
    }
}

/// Something that an operator must be able to find in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// Records have died, and there is no dead-letter topic.
    Died(DeadRange),
    /// The records at these offsets were deleted from the log, some or all of them before they were accepted.
    Deleted(Range<i64>),
    /// The log has lost its records from this offset on, and the queue reads what has replaced them.
    Truncated(i64),
    /// The topic has got this partition and perhaps later ones, while the queue keeps the order of keys.
    KeysMoved,
}

/// The state of a partition, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionSummary {
    /// The first offset that is neither accepted nor dead, if the start position is known.
    pub start: Option<i64>,
    /// The offset at which the next scan begins.
    pub scanned: i64,
    /// The records in each state.
    pub counts: RecordCounts,
    /// How many records have died.
    pub dead_total: i64,
    /// The other totals.
    pub totals: Totals,
    /// The timestamp of the first record that is neither accepted nor dead.
    pub oldest: Option<Timestamp>,
    /// Why records are not delivered or not copied.
    pub problem: Option<String>,
    /// The offset from which the present filter applies.
    pub filter_start: i64,
    /// Whether a limit keeps a queue with fairness or a filter from scanning the rest of the log.
    pub is_lookahead_full: bool,
}

/// The parts of its queue that a partition needs for one step.
pub(super) struct Step<'a> {
    pub(super) at: TopicIdPartition,
    pub(super) settings: &'a Settings,
    pub(super) filter_owner: Option<&'a Reader>,
    pub(super) now: Time,
    pub(super) workers: &'a mut LocksByWorker,
    pub(super) marks: &'a mut Marks,
    pub(super) events: &'a mut Vec<(TopicIdPartition, Event)>,
    /// The last version that a partition of the queue has got.
    pub(super) last_version: &'a mut u64,
}

impl Step<'_> {
    /// The state in which a run waits for a worker.
    pub(super) fn ready(&self, run: &Run) -> RunState {
        RunState::Ready(match run.deliveries {
            _ if !run.was_lost => DeliveryMode::Any,
            count if count.saturating_add(1) >= self.settings.max_deliveries => DeliveryMode::Alone,
            count if count >= 2 => DeliveryMode::Single,
            _ => DeliveryMode::Any,
        })
    }
}

/// One partition of a queue.
#[derive(Debug, Default)]
pub(super) struct Partition {
    pub(super) runs: Runs,
    /// `None` until the start position is known.
    pub(super) cursor: Option<Cursor>,
    pub(super) order_state: OrderState,
    /// The tenants whose new records have the next turn, before those that come back from a pause.
    pub(super) new_goes_first: BTreeSet<u32>,
    pages: Pages,
    /// The cursor in the log.
    stored_cursor: Option<Cursor>,
    /// The lowest cursor since the last write, if it has gone back.
    rewound_to: Option<Cursor>,
}

impl Partition {
    /// A partition with the cursor and the pages of the log.
    pub(super) fn load(cursor: Option<Cursor>, pages: BTreeMap<u32, Page>, step: &mut Step<'_>) -> Partition {
        let mut partition = Partition { cursor, stored_cursor: cursor, ..Partition::default() };
        if planted(Bug::QueueForgetsTotals) {
            partition.cursor = cursor.map(|cursor| Cursor { totals: Totals::default(), ..cursor });
        }
        for (slot, page) in pages {
            // The page was checked when its record was decoded.
            let Ok((number, runs)) = page.runs(step.now) else { continue };
            if partition.pages.load(slot, number) {
                partition.put_stored_runs(runs, step);
            }
        }
        partition
    }

    /// Replaces the runs of one page with saved ones.
    pub(super) fn import_page(&mut self, page: &Page, step: &mut Step<'_>) {
        let Ok((number, runs)) = page.runs(step.now) else { return };
        self.replace_all(offsets_of(number), step, |_| true, |_, _| None);
        self.pages.change(&offsets_of(number));
        self.put_stored_runs(runs, step);
    }

    fn put_stored_runs(&mut self, runs: Vec<(i64, Run)>, step: &mut Step<'_>) {
        let end = self.cursor.map_or(0, |cursor| cursor.next);
        for (first, mut run) in runs {
            // A write that was cut off can leave runs beyond the cursor. The next scan finds them again.
            if run.end > end {
                self.pages.change(&(first..run.end));
                run.end = end;
            }
            run.key.take_if(|_| !step.settings.is_ordered);
            if step.settings.fair_by.is_none() {
                run.tenant = NO_TENANT;
            }
            let is_forgotten =
                planted(Bug::QueueForgetsLocks) && matches!(run.state, RunState::Locked { .. });
            if matches!(run.state, RunState::Ready(_)) || is_forgotten {
                run.state = step.ready(&run);
            }
            if first < run.end {
                self.runs.put(first, run, step.workers);
            }
        }
    }

    /// The records that bring the log up to date.
    pub(super) fn take_changes(&mut self, at: TopicIdPartition, now: Time, changes: &mut Vec<QueueChange>) {
        if let Some(low) = self.rewound_to.take() {
            self.stored_cursor = Some(low);
            changes.push(QueueChange::Cursor(at, Some(low)));
        }
        let pages = self.pages.take_changes(|page| Page::of(page, self.runs.within(offsets_of(page)), now));
        changes.extend(pages.into_iter().map(|(slot, page)| QueueChange::Page(at, slot, page)));
        if self.has_unwritten_cursor() {
            self.stored_cursor = self.cursor;
            changes.push(QueueChange::Cursor(at, self.cursor));
        }
    }

    /// The records that delete the partition from the log.
    pub(super) fn deletion(&self, at: TopicIdPartition) -> impl Iterator<Item = QueueChange> {
        let cursor = self.stored_cursor.map(|_| QueueChange::Cursor(at, None));
        cursor.into_iter().chain(self.pages.stored_slots().map(move |slot| QueueChange::Page(at, slot, None)))
    }

    /// Adds a run that a scan has found.
    pub(super) fn add(&mut self, first: i64, run: Run, step: &mut Step<'_>) {
        self.pages.change(&(first..run.end));
        self.runs.put(first, run, step.workers);
    }

    /// Replaces records of one run with what `change` returns. With `None`, they have ended.
    pub(super) fn replace(
        &mut self,
        part: Range<i64>,
        step: &mut Step<'_>,
        change: impl FnOnce(Run, &Step<'_>) -> Option<Run>,
    ) {
        let Some(run) = self.runs.take(part.clone(), step.workers) else { return };
        if !planted(Bug::QueueSettlesInMemory) || !matches!(run.state, RunState::Locked { .. }) {
            self.pages.change(&part);
        }
        let was_dead = matches!(run.state, RunState::Dead { .. });
        let Some(run) = change(run, step) else { return };
        if let Some(died) = DeadRange::of((part.clone(), &run)).filter(|_| !was_dead) {
            self.cursor.iter_mut().for_each(|cursor| cursor.dead_total += part.end - part.start);
            if step.settings.dead_letter_topic.is_none() {
                step.events.push((step.at, Event::Died(died)));
            }
        }
        if let RunState::Dead { is_copied, .. } = run.state
            && (is_copied || step.settings.dead_letter_topic.is_some())
        {
            step.open_dead_letters(&part);
        }
        self.runs.put(part.start, run, step.workers);
    }

    /// Replaces the runs in a range for which `is_meant` returns `true`. Returns the number of their records.
    pub(super) fn replace_all(
        &mut self,
        range: Range<i64>,
        step: &mut Step<'_>,
        mut is_meant: impl FnMut(&Run) -> bool,
        change: impl Fn(Run, &Step<'_>) -> Option<Run>,
    ) -> i64 {
        let parts =
            Vec::from_iter(self.runs.within(range).filter(|(_, run)| is_meant(run)).map(|(part, _)| part));
        let records = parts.iter().map(|part| part.end - part.start).sum();
        parts.into_iter().for_each(|part| self.replace(part, step, &change));
        records
    }

    /// Changes the totals.
    pub(super) fn count(&mut self, change: impl FnOnce(&mut Totals)) {
        if let Some(cursor) = &mut self.cursor {
            change(&mut cursor.totals);
        }
    }

    /// Whether the cursor differs from the one in the log.
    pub(super) fn has_unwritten_cursor(&self) -> bool {
        self.cursor != self.stored_cursor
    }

    /// Ends the locks and pauses whose time is over. Returns whether a lock has ended.
    pub(super) fn tick(&mut self, step: &mut Step<'_>) -> bool {
        self.order_state.unreadable_until.take_if(|until| *until <= step.now.steady);
        let mut has_expired = false;
        while let Some((due, first)) = self.runs.next_timer().filter(|(until, _)| *until <= step.now.steady) {
            let Some((_, run)) = self.runs.at_or_after(first) else { break };
            let part = first..run.end;
            if let RunState::Locked { timeout_at, .. } = run.state {
                has_expired = true;
                self.expire_lock(part, timeout_at, step);
            } else if let Some(run) = self.runs.take(part, step.workers) {
                // The page has the end of the pause, so it need not be written.
                self.runs.put(first, Run { state: step.ready(&run), due: Some(due), ..run }, step.workers);
            }
        }
        has_expired
    }

    /// When [`tick`](Self::tick) must be called next.
    pub(super) fn next_timer(&self) -> Option<Duration> {
        self.runs
            .next_timer()
            .map(|(until, _)| until)
            .into_iter()
            .chain(self.order_state.unreadable_until)
            .min()
    }

    /// Forgets everything from an offset on, so that the next scan begins there.
    pub(super) fn rewind(&mut self, to: i64, step: &mut Step<'_>) {
        let before = self.cursor.unwrap_or_default();
        let epoch = before.epoch.filter(|_| to == before.next);
        let cursor = Cursor { next: to, epoch, delivered_end: before.delivered_end.min(to), ..before };
        self.move_cursor_back(cursor, step);
        self.order_state = OrderState::new(step);
    }

    /// Sets the cursor, and forgets the records from its offset on.
    pub(super) fn move_cursor_back(&mut self, cursor: Cursor, step: &mut Step<'_>) {
        self.reopen_superseded(cursor.next..i64::MAX, step);
        self.replace_all(cursor.next..i64::MAX, step, |_| true, |_, _| None);
        if self.rewound_to.or(self.stored_cursor).is_some_and(|stored| cursor.next < stored.next) {
            self.rewound_to = Some(cursor);
        }
        self.cursor = Some(cursor);
    }

    /// Rewinds to an offset from which the records count as never seen.
    pub(super) fn read_anew(&mut self, from: i64, step: &mut Step<'_>) {
        self.rewind(from, step);
        step.marks.forget_inherited_copies(step.at, from);
        if let Some(Cursor { filter, .. }) = &mut self.cursor {
            *filter = FilterOffsets {
                start: filter.start.min(from),
                counted_end: filter.counted_end.min(from),
                passed_end: filter.passed_end.min(from),
            };
        }
    }

    /// The offset of the first record that waits behind all delivered ones, or else that of the next scan.
    pub(super) fn first_undelivered(&self) -> Option<i64> {
        let cursor = self.cursor?;
        let waiting = self.runs.within(cursor.delivered_end..cursor.next).next();
        Some(waiting.map_or(cursor.next, |(offsets, _)| offsets.start))
    }

    /// Notes that a new filter applies from the cursor on. The totals already have the records below
    /// `first_undelivered`.
    pub(super) fn begin_filter(&mut self, first_undelivered: i64) {
        if let Some(cursor) = &mut self.cursor {
            let passed_end = cursor.filter.passed_end.max(first_undelivered);
            cursor.filter = FilterOffsets { start: cursor.next, counted_end: passed_end, passed_end };
        }
    }

    /// Starts again at an offset. Of the earlier records, only the dead ones stay.
    pub(super) fn reset(&mut self, to: i64, step: &mut Step<'_>) {
        self.read_anew(to, step);
        self.reopen_superseded(0..to, step);
        self.replace_all(0..to, step, |run| !matches!(run.state, RunState::Dead { .. }), |_, _| None);
        // The new pass runs these records itself, so no redrive may end them.
        step.marks.remove((Mark::Claimed, step.at), &(to..i64::MAX));
        if let Some(cursor) = &mut self.cursor {
            cursor.delivered_end = to;
            cursor.pass = cursor.pass.next(to, step.now);
        }
        self.order_state.was_reset = true;
    }

    /// Lets dead records be delivered again. Returns their number.
    pub(super) fn retry_dead(&mut self, range: Range<i64>, step: &mut Step<'_>) -> i64 {
        let again =
            |run| Run { state: RunState::Ready(DeliveryMode::Any), deliveries: 0, was_lost: false, ..run };
        self.replace_all(
            range,
            step,
            |run| matches!(run.state, RunState::Dead { .. }),
            |run, _| Some(again(run)),
        )
    }

    /// The number of dead runs that may be forgotten.
    pub(super) fn finished_dead_ranges(&self, step: &Step<'_>) -> usize {
        let uncopied = if step.settings.keeps_uncopied { 0 } else { self.runs.dead(false).len() };
        self.runs.dead(true).len() + uncopied
    }

    /// The number of the other runs. A long run counts once for each page, because it is loaded in such parts.
    pub(super) fn size(&self, step: &Step<'_>) -> usize {
        let RecordCounts { ready, locked, paused, uncopied, .. } = self.runs.counts();
        let records = ready + locked + paused + if step.settings.keeps_uncopied { uncopied } else { 0 };
        (self.runs.len() - self.finished_dead_ranges(step)).max((records / PAGE_OFFSETS) as usize)
    }

    /// Forgets the oldest dead runs that need no copy, until at most `most` of them are left.
    pub(super) fn forget_dead(&mut self, most: usize, step: &mut Step<'_>) {
        while self.finished_dead_ranges(step) > most {
            // Those with a copy can still be found elsewhere.
            let oldest =
                [true, false].into_iter().find_map(|is_copied| self.runs.dead(is_copied).first_key_value());
            let Some((first, run)) = oldest else { return };
            self.replace(*first..run.end, step, |_, _| None);
        }
    }

    pub(super) fn summary(&self) -> PartitionSummary {
        let first = self.runs.first_live();
        PartitionSummary {
            start: self.cursor.map(|cursor| first.map_or(cursor.next, |(first, _)| first)),
            scanned: self.cursor.map_or(0, |cursor| cursor.next),
            counts: self.runs.counts(),
            dead_total: self.cursor.map_or(0, |cursor| cursor.dead_total),
            totals: self.cursor.unwrap_or_default().totals,
            oldest: first.map(|(_, run)| run.timestamp),
            problem: self.order_state.problem(self.runs.counts()),
            filter_start: self.cursor.unwrap_or_default().filter.start,
            is_lookahead_full: self.order_state.is_lookahead_full,
        }
    }
}
