//! [`Runs`]: the records of one partition that have not ended, with the indexes that make each step cheap.

use super::TIME_TO_CANCEL;
use crate::Timestamp;
use crate::planted::{Bug, planted};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The owner of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Holder {
    /// The hash of the worker's id.
    pub worker: u64,
    /// The worker's stream, call or share session.
    pub session: u64,
}

impl Holder {
    /// A session of the worker with this id.
    pub fn new(worker_id: &str, session: u64) -> Holder {
        // FNV-1a. The log stores the result, so it must never change.
        let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Holder { worker: worker_id.bytes().fold(0xcbf2_9ce4_8422_2325, step), session }
    }
}

/// Says which other records a worker may hold together with a record. A worker that crashes loses all its
/// locks, so a record that may have crashed workers is separated from others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeliveryMode {
    /// With all others.
    Any,
    /// With no other record of this kind.
    Single,
    /// With no other record. This is the last delivery, so no other record can cause its failure.
    Alone,
}

impl DeliveryMode {
    pub(super) const ALL: [DeliveryMode; 3] = [DeliveryMode::Any, DeliveryMode::Single, DeliveryMode::Alone];
}

/// The state of records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
    /// They wait for a worker.
    Ready(DeliveryMode),
    /// A worker has them. `timeout_at` is the time of the job timeout.
    Locked {
        holder: Holder,
        until: Duration,
        duration: Duration,
        timeout_at: Option<Duration>,
        mode: DeliveryMode,
    },
    /// They wait for the end of a pause.
    Paused { until: Duration, pause: Duration },
    /// They are not delivered any more.
    Dead { reason: Arc<str>, is_copied: bool },
}

impl State {
    /// A lock that begins `now`. It ends after `duration`, or shortly after the job timeout if that is earlier.
    pub(super) fn locked(
        holder: Holder,
        mode: DeliveryMode,
        duration: Duration,
        timeout_at: Option<Duration>,
        now: Duration,
    ) -> State {
        let latest = timeout_at.map_or(Duration::MAX, |at| at + TIME_TO_CANCEL);
        State::Locked { holder, until: latest.min(now + duration), duration, timeout_at, mode }
    }
}

/// The ids of a run's expired locks from before its last delivery, oldest first. Their workers may still
/// finish the job.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct EarlierLocks(Vec<u64>);

impl EarlierLocks {
    /// The most ids. Older ones are forgotten.
    const MAX: usize = 8;

    pub(super) fn ids(&self) -> &[u64] {
        &self.0
    }

    pub(super) fn add(&mut self, id: u64) {
        if self.0.len() == Self::MAX {
            self.0.remove(0);
        }
        self.0.push(id);
    }
}

/// Records with consecutive offsets and the same state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    /// The offset after the last record.
    pub(super) end: i64,
    pub(super) state: State,
    pub(super) deliveries: u16,
    /// The id of the present lock, or of the last one if that has expired. Otherwise 0.
    pub(super) lock: u64,
    pub(super) earlier_locks: EarlierLocks,
    /// The state before `lock` expired, for late renewals and Kafka's late acknowledgements. It is not stored.
    pub(super) expired_lock: Option<Arc<State>>,
    /// Whether the last delivery ended without a word from the worker.
    pub(super) was_lost: bool,
    /// The hash of the records' key, if the queue keeps the order of keys.
    pub(super) key: Option<u32>,
    /// The timestamp of about the first record.
    pub(super) timestamp: Timestamp,
    /// The estimated size of one record.
    pub(super) record_bytes: u32,
}

impl Run {
    /// Records that wait for their first delivery.
    pub(super) fn ready(end: i64, key: Option<u32>, timestamp: Timestamp, record_bytes: u32) -> Run {
        Run {
            end,
            state: State::Ready(DeliveryMode::Any),
            deliveries: 0,
            lock: 0,
            earlier_locks: EarlierLocks::default(),
            expired_lock: None,
            was_lost: false,
            key,
            timestamp,
            record_bytes,
        }
    }
}

/// The numbers of records in each state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// They wait for a worker.
    pub ready: i64,
    /// A worker has them.
    pub locked: i64,
    /// They wait for the end of a pause.
    pub paused: i64,
    /// They are dead, and in the dead-letter topic.
    pub copied: i64,
    /// They are dead, and not in a dead-letter topic.
    pub uncopied: i64,
}

/// The locked records of one worker, for each [`DeliveryMode`].
pub(super) type Held = [i64; 3];

/// The locked records of each worker that has some.
#[derive(Debug, Default)]
pub(super) struct Workers(BTreeMap<u64, Held>);

impl Workers {
    pub(super) fn held(&self, worker: u64) -> Held {
        self.0.get(&worker).copied().unwrap_or_default()
    }

    fn count(&mut self, worker: u64, mode: DeliveryMode, records: i64) {
        let held = self.0.entry(worker).or_default();
        held[mode as usize] += records;
        if *held == Held::default() {
            self.0.remove(&worker);
        }
    }
}

/// The runs of one partition. Runs do not overlap, and each is known by its first offset.
#[derive(Debug, Default)]
pub(super) struct Runs {
    /// The runs that are not dead.
    live: BTreeMap<i64, Run>,
    /// The dead runs without and with a copy.
    dead: [BTreeMap<i64, Run>; 2],
    counts: Counts,
    /// The ready runs whose first record may be delivered now, for each [`DeliveryMode`].
    offered: [BTreeSet<i64>; 3],
    locked: BTreeSet<i64>,
    /// The ends of locks and pauses.
    timers: BTreeSet<(Duration, i64)>,
    /// The live runs with a key, and whether they are not locked. So the first entry of a key is its lock, if it has
    /// one, and otherwise its first run.
    by_key: BTreeSet<(u32, bool, i64)>,
}

impl Runs {
    pub(super) fn len(&self) -> usize {
        self.live.len() + self.dead[0].len() + self.dead[1].len()
    }

    pub(super) fn counts(&self) -> Counts {
        self.counts
    }

    pub(super) fn first_live(&self) -> Option<(i64, &Run)> {
        self.live.first_key_value().map(|(first, run)| (*first, run))
    }

    /// The first run that may be delivered in this mode.
    pub(super) fn offered(&self, mode: DeliveryMode) -> Option<(i64, &Run)> {
        let first = *self.offered[mode as usize].first()?;
        Some((first, self.live.get(&first)?))
    }

    /// For each run that may be delivered together with others: how many of its records may be delivered now.
    pub(super) fn offered_counts(&self) -> impl Iterator<Item = i64> {
        self.offered[DeliveryMode::Any as usize].iter().filter_map(|first| {
            let run = self.live.get(first)?;
            Some(if run.key.is_some() { 1 } else { run.end - first })
        })
    }

    /// Whether a live run is the next of its key, and no other record of that key is locked.
    pub(super) fn is_next_of_key(&self, first: i64, key: u32) -> bool {
        self.by_key.range((key, false, i64::MIN)..).next() == Some(&(key, true, first))
    }

    pub(super) fn locked(&self) -> impl Iterator<Item = (i64, &Run)> {
        self.locked.iter().filter_map(|first| Some((*first, self.live.get(first)?)))
    }

    pub(super) fn dead(&self, is_copied: bool) -> &BTreeMap<i64, Run> {
        &self.dead[usize::from(is_copied)]
    }

    /// The time and the run of the next end of a lock or pause.
    pub(super) fn next_timer(&self) -> Option<(Duration, i64)> {
        self.timers.first().copied()
    }

    /// The first run that has a record from `offset` on. It may begin before `offset`.
    pub(super) fn at_or_after(&self, offset: i64) -> Option<(i64, &Run)> {
        let found = [&self.live, &self.dead[0], &self.dead[1]].into_iter().filter_map(|runs| {
            let around = runs.range(..=offset).next_back().filter(|(_, run)| run.end > offset);
            around.or_else(|| runs.range(offset..).next())
        });
        found.min_by_key(|(first, _)| **first).map(|(first, run)| (*first, run))
    }

    /// The runs with records in a range, in order, each with its offsets in that range.
    pub(super) fn within(&self, range: Range<i64>) -> impl Iterator<Item = (Range<i64>, &Run)> {
        let mut from = range.start;
        std::iter::from_fn(move || {
            let (first, run) = self.at_or_after(from)?;
            let part = first.max(from)..run.end.min(range.end);
            from = run.end;
            (!part.is_empty()).then_some((part, run))
        })
    }

    /// Removes and returns records of one run. The run's other records stay.
    pub(super) fn take(&mut self, part: Range<i64>, workers: &mut Workers) -> Option<Run> {
        let first =
            self.at_or_after(part.start).map(|(first, _)| first).filter(|first| *first <= part.start)?;
        let run = self.remove(first, workers)?;
        if first < part.start {
            self.put(first, Run { end: part.start, ..run.clone() }, workers);
        }
        if part.end < run.end {
            self.put(part.end, run.clone(), workers);
        }
        Some(Run { end: part.end.min(run.end), ..run })
    }

    /// Adds a run. It must overlap no other.
    pub(super) fn put(&mut self, first: i64, run: Run, workers: &mut Workers) {
        self.index(first, &run, true, workers);
        let key = run.key;
        match run.state {
            State::Dead { is_copied, .. } => self.dead[usize::from(is_copied)].insert(first, run),
            _ => self.live.insert(first, run),
        };
        self.offer_first_of(key, true);
    }

    fn remove(&mut self, first: i64, workers: &mut Workers) -> Option<Run> {
        let [uncopied, copied] = &mut self.dead;
        let run = [&mut self.live, uncopied, copied].into_iter().find_map(|runs| runs.remove(&first))?;
        self.index(first, &run, false, workers);
        self.offer_first_of(run.key, true);
        Some(run)
    }

    /// Adds a run to the indexes, or removes it from them.
    fn index(&mut self, first: i64, run: &Run, adds: bool, workers: &mut Workers) {
        fn set<T: Ord>(entries: &mut BTreeSet<T>, entry: T, adds: bool) {
            let _ = if adds { entries.insert(entry) } else { entries.remove(&entry) };
        }
        let records = if adds { run.end - first } else { first - run.end };
        // The first run of the key may change.
        self.offer_first_of(run.key, false);
        match run.state {
            State::Ready(mode) => {
                self.counts.ready += records;
                set(&mut self.offered[mode as usize], first, adds && run.key.is_none());
            }
            State::Locked { holder, until, mode, .. } => {
                self.counts.locked += records;
                workers.count(holder.worker, mode, records);
                set(&mut self.locked, first, adds);
                set(&mut self.timers, (until, first), adds);
            }
            State::Paused { until, .. } => {
                self.counts.paused += records;
                set(&mut self.timers, (until, first), adds);
                if planted(Bug::QueueRetryFreesKey) {
                    return;
                }
            }
            State::Dead { is_copied: true, .. } => return self.counts.copied += records,
            State::Dead { is_copied: false, .. } => return self.counts.uncopied += records,
        }
        if let Some(key) = run.key {
            set(&mut self.by_key, (key, !matches!(run.state, State::Locked { .. }), first), adds);
        }
    }

    /// Offers or withdraws the first run of a key, if it is ready and no record of the key is locked.
    fn offer_first_of(&mut self, key: Option<u32>, is_offered: bool) {
        let Some(key) = key else { return };
        let first = self.by_key.range((key, false, i64::MIN)..=(key, true, i64::MAX)).next();
        let Some((_, _, first)) = first else { return };
        if let Some(Run { state: State::Ready(mode), .. }) = self.live.get(first) {
            let offered = &mut self.offered[*mode as usize];
            let _ = if is_offered { offered.insert(*first) } else { offered.remove(first) };
        }
    }
}
