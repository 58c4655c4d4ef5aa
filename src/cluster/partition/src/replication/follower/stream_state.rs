//! The state of one replication stream to a leader: which partitions are followed on it, and how far each one
//! is. It decides what to send. `StreamTask` sends, appends and truncates, and reports the results here.
//!
//! ```text
//!            follow()                next_request()               ended(diverging), ended(out of range)
//!   (nothing) ──────► Due ──────────────────────────► Following ──────────────────────────► Repairing ─┐
//!                      ▲ ▲                               │  failed(), ended(refused)           repaired()│
//!                      │ └──── Waiting (until) ◄─────────┤                                              │
//!                      │                                 └──► Parked (until the metadata changes)        │
//!                      └─────────────────────────────────────────────────────────────────────────────────┘
//! ```
//! A replica that takes no records is [paused](StreamState::pause). The leader is told once, so that no write
//! waits for this replica.

use super::config::FollowerConfig;
use super::credit::Credit;
use super::request::{self, Followed, Reported};
use super::throttle::Throttle;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;
use thalweg_log::producer_state::DeletedDelivery;
use thalweg_proto::internal::v1::ReplicateRequest;
use thalweg_types::backoff::doubled;
use thalweg_types::{LeaderEpoch, Offset};
use tokio::time::Instant;

/// The most partitions, positions or slots in one request, so that requests stay small.
const MAX_ITEMS: usize = 1_000;
/// The first delay before a partition that the leader has refused is followed again.
const RETRY_MIN: Duration = Duration::from_millis(20);
/// The longest delay.
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The longest delay after an error of the log or of the batches. Such errors rarely end by themselves.
const FAULT_RETRY_MAX: Duration = Duration::from_secs(30);

/// One of the two streams to a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Class {
    /// For partitions that keep up.
    Main,
    /// For partitions that are being added or are far behind. It copies their backlog at a limited rate.
    CatchUp,
}

/// Why the leader has ended a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The two logs differ. The values are the largest epoch in the leader's log that is not above the last
    /// epoch of this log, and where that epoch ends.
    Diverging(LeaderEpoch, Offset),
    /// The leader's log starts after the end of this one, at this offset.
    OutOfRange(Offset, Option<DeletedDelivery>),
    /// The object store has the records up to this offset, and the log must begin there or later.
    Uploaded(Offset, Option<DeletedDelivery>),
    /// The leader does not lead any more, leads in another epoch, or cannot read.
    Refused,
}

/// How to repair a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repair {
    /// Truncate it to what it shares with the leader's log, by this epoch and its end.
    Cut(LeaderEpoch, Offset),
    /// Delete all records, and start at this offset.
    StartOver(Offset, Option<DeletedDelivery>),
    /// Delete all records, and start at the end of the object store, which is at least this offset.
    StartAtTier(Offset, Option<DeletedDelivery>),
}

/// Whether to try again after an append or a repair has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaFailure {
    /// No. New metadata will say what comes next, or the log is out of use until a restart.
    Final,
    /// Yes, after a delay.
    Later,
}

/// What was appended.
#[derive(Debug, Clone, Copy)]
pub struct AppendedBatches {
    /// The size of the batches.
    pub bytes: u64,
    /// The log end before the append.
    pub from: Offset,
    /// The log end after the append.
    pub to: Offset,
    /// The leader's high watermark, as sent with the batches.
    pub high_watermark: Offset,
    /// Whether the log may have to be copied again if it continues on another stream.
    pub needs_this_stream: bool,
}

impl AppendedBatches {
    /// About how many committed bytes the leader has after these batches.
    pub fn backlog(&self) -> u64 {
        let records = self.to.get().saturating_sub(self.from.get()).max(1).unsigned_abs();
        let lacking = self.high_watermark.get().saturating_sub(self.to.get()).max(0).unsigned_abs();
        u64::try_from(u128::from(self.bytes) * u128::from(lacking) / u128::from(records)).unwrap_or(u64::MAX)
    }
}

/// The state of one stream. The owner gives each partition a key.
#[derive(Debug)]
pub struct StreamState {
    class: Class,
    config: FollowerConfig,
    throttle: Throttle,
    open: bool,
    entries: BTreeMap<u32, Entry>,
    // The key of each slot of this connection. Messages for other slots are late and are ignored.
    slots: HashMap<u32, u32>,
    next_slot: u32,
    due: BTreeSet<u32>,
    // Paused partitions that the leader has not been told about on this connection.
    unreported: BTreeSet<u32>,
    positions: BTreeSet<u32>,
    unfollow: Vec<u32>,
    waiting: BTreeSet<(Instant, u32)>,
    credit: Credit,
}

#[derive(Debug)]
struct Entry {
    epoch: LeaderEpoch,
    state: State,
    // How many attempts have failed in a row.
    failures: u32,
    // The offsets that were reported last.
    reported: Reported,
    // The leader's count of written bytes in the last message of this slot.
    written: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Due,
    Following { slot: u32 },
    Repairing,
    Waiting { until: Instant },
    Parked,
    Paused,
}

impl StreamState {
    /// A stream without partitions. `throttle` limits the credit of a catch-up stream.
    pub fn new(class: Class, config: FollowerConfig, throttle: Throttle) -> StreamState {
        let credit = Credit::new(config.window_bytes, (class == Class::CatchUp).then(|| throttle.clone()));
        StreamState {
            class,
            config,
            throttle,
            open: false,
            entries: BTreeMap::new(),
            slots: HashMap::new(),
            next_slot: 0,
            due: BTreeSet::new(),
            unreported: BTreeSet::new(),
            positions: BTreeSet::new(),
            unfollow: Vec::new(),
            waiting: BTreeSet::new(),
            credit,
        }
    }

    /// Whether nothing is followed.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Follows a partition in this epoch, from its log end. A repeated call does nothing, unless the
    /// partition is parked or paused.
    pub fn follow(&mut self, key: u32, epoch: LeaderEpoch) {
        let is_over = |state| matches!(state, State::Parked | State::Paused);
        if self.entries.get(&key).is_some_and(|entry| entry.epoch == epoch && !is_over(entry.state)) {
            return;
        }
        self.begin(key, epoch, State::Due);
        self.due.insert(key);
    }

    /// Tells the leader in this epoch that the partition takes no records, until
    /// [`follow`](StreamState::follow) is called again.
    pub fn pause(&mut self, key: u32, epoch: LeaderEpoch) {
        if self.entries.get(&key).is_some_and(|entry| entry.epoch == epoch && entry.state == State::Paused) {
            return;
        }
        self.begin(key, epoch, State::Paused);
        self.unreported.insert(key);
    }

    fn begin(&mut self, key: u32, epoch: LeaderEpoch, state: State) {
        self.forget(key);
        let reported = Reported::NOTHING;
        self.entries.insert(key, Entry { epoch, state, failures: 0, reported, written: None });
    }

    /// Stops following a partition.
    pub fn forget(&mut self, key: u32) {
        if self.entries.contains_key(&key) {
            self.change_state(key, State::Due);
            self.due.remove(&key);
            self.entries.remove(&key);
        }
    }

    /// A connection was opened.
    pub fn opened(&mut self) {
        self.open = true;
        self.credit.reset();
    }

    /// The connection has ended, and all its slots with it.
    pub fn closed(&mut self) {
        self.open = false;
        self.slots.clear();
        self.unfollow.clear();
        self.positions.clear();
        self.next_slot = 0;
        for (key, entry) in &mut self.entries {
            match entry.state {
                State::Following { .. } => {
                    entry.state = State::Due;
                    self.due.insert(*key);
                }
                State::Paused => drop(self.unreported.insert(*key)),
                State::Due | State::Repairing | State::Waiting { .. } | State::Parked => {}
            }
        }
    }

    /// Whether the connection must be opened again, because it has used too many slots. A slot is never used
    /// twice.
    pub fn is_out_of_slots(&self) -> bool {
        self.next_slot > u32::MAX / 2
    }

    /// Whether [`next_request`](StreamState::next_request) has something to send.
    pub fn wants_to_send(&self, now: Instant) -> bool {
        let words = !self.due.is_empty()
            || !self.unreported.is_empty()
            || !self.positions.is_empty()
            || !self.unfollow.is_empty();
        self.open && (words || self.is_credit_due(now))
    }

    /// When to call [`tick`](StreamState::tick), if nothing happens before.
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        let retry = self.waiting.first().map(|(at, _)| *at);
        let credit = self.credit.due_at(now).filter(|at| self.open && *at > now);
        retry.into_iter().chain(credit).min()
    }

    /// Follows partitions again whose delay is over.
    pub fn tick(&mut self, now: Instant) {
        while let Some((_, key)) = self.waiting.first().copied().filter(|(at, _)| *at <= now) {
            self.change_state(key, State::Due);
        }
    }

    /// The next request; empty if there is nothing to send. `read` returns the state of a partition's log.
    pub fn next_request(&mut self, now: Instant, mut read: impl FnMut(u32) -> Followed) -> ReplicateRequest {
        let some = self.unfollow.len().min(MAX_ITEMS);
        let mut request = ReplicateRequest {
            unfollow: self.unfollow.drain(..some).collect(),
            ..ReplicateRequest::default()
        };
        while request.follow.len() < MAX_ITEMS
            && let Some(key) = self.due.pop_first()
        {
            let Some(entry) = self.entries.get_mut(&key) else { continue };
            let (slot, followed) = (self.next_slot, read(key));
            self.next_slot += 1;
            entry.state = State::Following { slot };
            entry.reported = Reported::of(&followed.at);
            entry.written = None;
            self.slots.insert(slot, key);
            self.positions.remove(&key);
            request.follow.push(request::follow(slot, entry.epoch.get(), &followed));
        }
        while request.follow.len() < MAX_ITEMS
            && let Some(key) = self.unreported.pop_first()
        {
            let Some(entry) = self.entries.get(&key) else { continue };
            request.follow.push(request::pause(self.next_slot, entry.epoch.get(), &read(key)));
            self.next_slot += 1;
        }
        while request.positions.len() < MAX_ITEMS
            && let Some(key) = self.positions.pop_first()
        {
            let Some(entry) = self.entries.get_mut(&key) else { continue };
            let State::Following { slot } = entry.state else { continue };
            let reported = Reported::of(&read(key).at);
            if reported != entry.reported {
                request.positions.push(request::position(slot, reported, entry.reported));
                entry.reported = reported;
            }
        }
        if !request::is_empty(&request) || self.is_credit_due(now) {
            request.credit_bytes = self.credit.take(now);
        }
        request
    }

    /// Counts bytes of batches that came, for any slot. They are returned as credit.
    pub fn received(&mut self, bytes: u64) {
        self.credit.received(bytes);
    }

    /// Takes the leader's count of the bytes that were written to a partition. The throttle does not apply to them.
    pub fn written(&mut self, key: u32, total: u64) {
        if self.class == Class::CatchUp
            && let Some(entry) = self.entries.get_mut(&key)
            && let Some(before) = entry.written.replace(total)
        {
            self.credit.written(total.saturating_sub(before));
        }
    }

    /// The partition of a slot, and the epoch in which it is followed. `None` if the slot is not in use any
    /// more.
    pub fn partition_of(&self, slot: u32) -> Option<(u32, LeaderEpoch)> {
        let key = *self.slots.get(&slot)?;
        Some((key, self.entries.get(&key)?.epoch))
    }

    /// Call this after an append. Returns the stream on which the partition should continue, if that is the
    /// other one.
    pub fn appended(&mut self, key: u32, took: AppendedBatches, now: Instant) -> Option<Class> {
        let entry = self.entries.get_mut(&key)?;
        entry.failures = 0;
        self.positions.insert(key);
        let behind = took.backlog();
        match self.class {
            Class::Main => (behind > self.config.far_behind(self.throttle.rate())).then_some(Class::CatchUp),
            Class::CatchUp => {
                let is_near = behind <= self.config.near_bytes && !took.needs_this_stream;
                if is_near {
                    // The last bytes come on the main stream, which has no limit. So count them here.
                    self.throttle.charge(behind, now);
                }
                is_near.then_some(Class::Main)
            }
        }
    }

    /// Whether the leader was told that no crash brings back the partition's records below `start`.
    pub fn has_reported_start(&self, key: u32, start: Offset) -> bool {
        self.entries.get(&key).is_some_and(|entry| entry.reported.stable_log_start >= start)
    }

    /// Call this after a partition's log or its start was flushed.
    pub fn flushed(&mut self, key: u32) {
        if self.entries.get(&key).is_some_and(|entry| matches!(entry.state, State::Following { .. })) {
            self.positions.insert(key);
        }
    }

    /// The leader has ended a slot. Returns how to repair the log, if that is necessary. Report the result to
    /// [`repaired`](StreamState::repaired).
    pub fn ended(&mut self, slot: u32, end: End, now: Instant) -> Option<Repair> {
        let key = self.slots.remove(&slot)?;
        // The leader may still hold something for the slot, and should drop it.
        self.unfollow.push(slot);
        let repair = match end {
            End::Diverging(epoch, end) => Repair::Cut(epoch, end),
            End::OutOfRange(log_start, delivery) => Repair::StartOver(log_start, delivery),
            End::Uploaded(end, delivery) => Repair::StartAtTier(end, delivery),
            End::Refused => {
                self.retry(key, RETRY_MAX, now);
                return None;
            }
        };
        self.change_state(key, State::Repairing);
        Some(repair)
    }

    /// A repair has ended. `Ok(true)` means that the log has changed.
    pub fn repaired(
        &mut self,
        key: u32,
        epoch: LeaderEpoch,
        result: Result<bool, ReplicaFailure>,
        now: Instant,
    ) {
        let is_it = |entry: &Entry| entry.epoch == epoch && entry.state == State::Repairing;
        if !self.entries.get(&key).is_some_and(is_it) {
            return;
        }
        match result {
            Ok(true) => self.change_state(key, State::Due),
            // The leader would give the same answer again, so wait first.
            Ok(false) => self.retry(key, FAULT_RETRY_MAX, now),
            Err(failure) => self.failed(key, failure, now),
        }
    }

    /// An append or a repair has failed.
    pub fn failed(&mut self, key: u32, failure: ReplicaFailure, now: Instant) {
        match failure {
            ReplicaFailure::Final => self.change_state(key, State::Parked),
            ReplicaFailure::Later => self.retry(key, FAULT_RETRY_MAX, now),
        }
    }

    fn retry(&mut self, key: u32, longest: Duration, now: Instant) {
        let Some(entry) = self.entries.get_mut(&key) else { return };
        let until = now + doubled(RETRY_MIN, longest, entry.failures);
        entry.failures = entry.failures.saturating_add(1);
        self.change_state(key, State::Waiting { until });
    }

    /// Moves a partition from its current state to another one.
    fn change_state(&mut self, key: u32, next: State) {
        let Some(entry) = self.entries.get_mut(&key) else { return };
        match entry.state {
            State::Following { slot } => {
                // If the leader has ended the slot, it is in `unfollow` already.
                if self.slots.remove(&slot).is_some() {
                    self.unfollow.push(slot);
                }
                self.positions.remove(&key);
            }
            State::Waiting { until } => drop(self.waiting.remove(&(until, key))),
            State::Due => drop(self.due.remove(&key)),
            State::Paused => drop(self.unreported.remove(&key)),
            State::Repairing | State::Parked => {}
        }
        entry.state = next;
        match next {
            State::Due => drop(self.due.insert(key)),
            State::Waiting { until } => drop(self.waiting.insert((until, key))),
            State::Following { .. } | State::Repairing | State::Parked | State::Paused => {}
        }
    }

    fn is_credit_due(&self, now: Instant) -> bool {
        self.credit.due_at(now).is_some_and(|at| at <= now)
    }
}

#[cfg(test)]
mod tests;
