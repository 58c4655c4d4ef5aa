//! [`Runs`]: the records of one partition that have not ended, with the indexes that make each step cheap.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::Timestamp;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::queue::{Holder, NO_TENANT, TIME_TO_CANCEL};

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
pub(super) enum RunState {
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

impl RunState {
    /// A lock that begins `now`. It ends after `duration`, or shortly after the job timeout if that is earlier.
    pub(super) fn locked(
        holder: Holder,
        mode: DeliveryMode,
        duration: Duration,
        timeout_at: Option<Duration>,
        now: Duration,
    ) -> RunState {
        let latest = timeout_at.map_or(Duration::MAX, |at| at + TIME_TO_CANCEL);
        RunState::Locked { holder, until: latest.min(now + duration), duration, timeout_at, mode }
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
    pub(super) state: RunState,
    pub(super) deliveries: u16,
    /// The id of the present lock, or of the last one if that has expired. Otherwise 0.
    pub(super) lock: u64,
    pub(super) earlier_locks: EarlierLocks,
    /// The state before `lock` expired, for late renewals and Kafka's late acknowledgements. It is not stored.
    pub(super) expired_lock: Option<Arc<RunState>>,
    /// Whether the last delivery ended without a word from the worker.
    pub(super) was_lost: bool,
    /// The hash of the records' key, if the queue keeps the order of keys.
    pub(super) key: Option<u32>,
    /// The hash of the records' tenant, if the queue is fair. Otherwise [`NO_TENANT`].
    pub(super) tenant: u32,
    /// When the pause of a ready run has ended, if it has had one since its last delivery. It is not stored.
    pub(super) due: Option<Duration>,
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
            state: RunState::Ready(DeliveryMode::Any),
            deliveries: 0,
            lock: 0,
            earlier_locks: EarlierLocks::default(),
            expired_lock: None,
            was_lost: false,
            key,
            tenant: NO_TENANT,
            due: None,
            timestamp,
            record_bytes,
        }
    }
}

/// A ready run whose first record may be delivered now. A tenant's new runs are ordered by offset. After them come
/// its runs that have had a pause, ordered by the end of that pause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Offer {
    tenant: u32,
    due: Option<Duration>,
    first: i64,
}

impl Offer {
    fn of(first: i64, run: &Run, mode: DeliveryMode) -> Offer {
        match mode {
            DeliveryMode::Any => Offer { tenant: run.tenant, due: run.due, first },
            // A worker holds at most one such record, so they cannot keep others waiting.
            DeliveryMode::Single | DeliveryMode::Alone => Offer { tenant: NO_TENANT, due: None, first },
        }
    }
}

/// Offered runs that are delivered in their order. A tenant's two lanes take turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lane {
    pub(super) tenant: u32,
    /// Whether the runs come back from a pause.
    pub(super) has_paused: bool,
}

impl Lane {
    /// The lane with all runs of the modes [`DeliveryMode::Single`] and [`DeliveryMode::Alone`].
    pub(super) const OF_SUSPECTS: Lane = Lane { tenant: NO_TENANT, has_paused: false };
}

/// A tenant whose offers or locks may have changed.
#[derive(Debug, Clone, Copy)]
pub(super) struct TenantChange {
    pub(super) tenant: u32,
    /// The difference in its locked records.
    pub(super) locked: i64,
}

/// The numbers of records in each state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RecordCounts {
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
pub(super) struct LocksByWorker(BTreeMap<u64, Held>);

impl LocksByWorker {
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
    counts: RecordCounts,
    /// The ready records that do not come back from a pause.
    new_records: i64,
    /// The offers for each [`DeliveryMode`].
    offered: [BTreeSet<Offer>; 3],
    /// The number of offers that are not in a lane of runs that come back from a pause.
    new_offers: usize,
    /// The changes that the queue's index of tenants does not have yet, in order.
    tenant_changes: Vec<TenantChange>,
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

    pub(super) fn counts(&self) -> RecordCounts {
        self.counts
    }

    /// The number of ready records that do not come back from a pause.
    pub(super) fn new_records(&self) -> i64 {
        self.new_records
    }

    pub(super) fn first_live(&self) -> Option<(i64, &Run)> {
        self.live.first_key_value().map(|(first, run)| (*first, run))
    }

    pub(super) fn live(&self) -> impl Iterator<Item = (i64, &Run)> {
        self.live.iter().map(|(first, run)| (*first, run))
    }

    /// Whether a run may be delivered in this mode.
    pub(super) fn has_offer(&self, mode: DeliveryMode) -> bool {
        !self.offered[mode as usize].is_empty()
    }

    /// Whether a run may be delivered, apart from those in the lanes of runs that come back from a pause.
    pub(super) fn has_new_offer(&self) -> bool {
        self.new_offers > 0
    }

    /// Whether a run of this tenant may be delivered together with others.
    pub(super) fn has_offer_of(&self, tenant: u32) -> bool {
        let lowest = Offer { tenant, due: None, first: i64::MIN };
        self.offered[DeliveryMode::Any as usize]
            .range(lowest..)
            .next()
            .is_some_and(|offer| offer.tenant == tenant)
    }

    /// Some tenant with a run that may be delivered together with others.
    pub(super) fn offering_tenant(&self) -> Option<u32> {
        self.offered[DeliveryMode::Any as usize].first().map(|offer| offer.tenant)
    }

    /// The first run of a lane that may be delivered in this mode.
    pub(super) fn offered(&self, mode: DeliveryMode, lane: Lane) -> Option<(i64, &Run)> {
        let lowest =
            Offer { tenant: lane.tenant, due: lane.has_paused.then_some(Duration::ZERO), first: i64::MIN };
        let offer = self.offered[mode as usize].range(lowest..).next()?;
        if lane != (Lane { tenant: offer.tenant, has_paused: offer.due.is_some() }) {
            return None;
        }
        Some((offer.first, self.live.get(&offer.first)?))
    }

    /// The changes of tenants since the last call.
    pub(super) fn take_tenant_changes(&mut self) -> Vec<TenantChange> {
        std::mem::take(&mut self.tenant_changes)
    }

    /// For each run that may be delivered together with others: how many of its records may be delivered now.
    pub(super) fn offered_counts(&self) -> impl Iterator<Item = i64> {
        self.offered[DeliveryMode::Any as usize].iter().filter_map(|offer| {
            let run = self.live.get(&offer.first)?;
            Some(if run.key.is_some() { 1 } else { run.end - offer.first })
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
        self.starting_at(offset).next()
    }

    /// The runs with records in a range, in order, each with its offsets in that range.
    pub(super) fn within(&self, range: Range<i64>) -> impl Iterator<Item = (Range<i64>, &Run)> {
        let part = move |(first, run): (i64, &Run)| first.max(range.start)..run.end.min(range.end);
        self.starting_at(range.start)
            .map(move |found| (part(found), found.1))
            .take_while(|(part, _)| !part.is_empty())
    }

    /// The runs that have a record from `offset` on, in order. A fair queue has a run for each job, so it matters that
    /// only the first one takes a search.
    fn starting_at(&self, offset: i64) -> impl Iterator<Item = (i64, &Run)> {
        let mut rests = [&self.live, &self.dead[0], &self.dead[1]].map(|runs| {
            let around = runs.range(..offset).next_back().filter(|(_, run)| run.end > offset);
            around.into_iter().chain(runs.range(offset..)).peekable()
        });
        std::iter::from_fn(move || {
            let heads = rests.iter_mut().filter_map(|rest| Some((*rest.peek()?.0, rest)));
            let (_, lowest) = heads.min_by_key(|(first, _)| *first)?;
            lowest.next().map(|(first, run)| (*first, run))
        })
    }

    /// Removes and returns records of one run. The run's other records stay.
    pub(super) fn take(&mut self, part: Range<i64>, workers: &mut LocksByWorker) -> Option<Run> {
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
    pub(super) fn put(&mut self, first: i64, run: Run, workers: &mut LocksByWorker) {
        self.index(first, &run, true, workers);
        let key = run.key;
        match run.state {
            RunState::Dead { is_copied, .. } => self.dead[usize::from(is_copied)].insert(first, run),
            _ => self.live.insert(first, run),
        };
        self.offer_first_of(key, true);
    }

    fn remove(&mut self, first: i64, workers: &mut LocksByWorker) -> Option<Run> {
        let [uncopied, copied] = &mut self.dead;
        let run = [&mut self.live, uncopied, copied].into_iter().find_map(|runs| runs.remove(&first))?;
        self.index(first, &run, false, workers);
        self.offer_first_of(run.key, true);
        Some(run)
    }

    /// Adds a run to the indexes, or removes it from them.
    fn index(&mut self, first: i64, run: &Run, adds: bool, workers: &mut LocksByWorker) {
        fn set<T: Ord>(entries: &mut BTreeSet<T>, entry: T, adds: bool) {
            let _ = if adds { entries.insert(entry) } else { entries.remove(&entry) };
        }
        let records = if adds { run.end - first } else { first - run.end };
        // The first run of the key may change.
        self.offer_first_of(run.key, false);
        match run.state {
            RunState::Ready(mode) => {
                self.counts.ready += records;
                if run.due.is_none() {
                    self.new_records += records;
                }
                self.offer(Offer::of(first, run, mode), mode, adds && run.key.is_none());
            }
            RunState::Locked { holder, until, mode, .. } => {
                self.counts.locked += records;
                workers.count(holder.worker, mode, records);
                self.note_tenant(run.tenant, records);
                set(&mut self.locked, first, adds);
                set(&mut self.timers, (until, first), adds);
            }
            RunState::Paused { until, .. } => {
                self.counts.paused += records;
                set(&mut self.timers, (until, first), adds);
                if planted(Bug::QueueRetryFreesKey) {
                    return;
                }
            }
            RunState::Dead { is_copied: true, .. } => return self.counts.copied += records,
            RunState::Dead { is_copied: false, .. } => return self.counts.uncopied += records,
        }
        if let Some(key) = run.key {
            set(&mut self.by_key, (key, !matches!(run.state, RunState::Locked { .. }), first), adds);
        }
    }

    /// Offers or withdraws the first run of a key, if it is ready and no record of the key is locked.
    fn offer_first_of(&mut self, key: Option<u32>, is_offered: bool) {
        let Some(key) = key else { return };
        let first = self.by_key.range((key, false, i64::MIN)..=(key, true, i64::MAX)).next();
        let Some((_, _, first)) = first else { return };
        if let Some(run) = self.live.get(first)
            && let RunState::Ready(mode) = run.state
        {
            let offer = Offer::of(*first, run, mode);
            self.offer(offer, mode, is_offered);
        }
    }

    fn offer(&mut self, offer: Offer, mode: DeliveryMode, is_offered: bool) {
        let offered = &mut self.offered[mode as usize];
        let has_changed = if is_offered { offered.insert(offer) } else { offered.remove(&offer) };
        if !has_changed {
            return;
        }
        self.note_tenant(offer.tenant, 0);
        if offer.due.is_none() {
            self.new_offers = if is_offered { self.new_offers + 1 } else { self.new_offers - 1 };
        }
    }

    fn note_tenant(&mut self, tenant: u32, locked: i64) {
        match self.tenant_changes.last_mut() {
            Some(last) if last.tenant == tenant => last.locked += locked,
            _ => self.tenant_changes.push(TenantChange { tenant, locked }),
        }
    }
}
