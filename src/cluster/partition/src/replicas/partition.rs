//! One partition's replica on this broker: its log, its role from the metadata, and its waiters.
//! The high watermark advances here: in `advance` on a leader, and in `followed` on a follower.
//! "Marked" below means that a waiter is woken (see `waiter.rs`).
//!
//! ```text
//!   append ─► [log] ─► appended ──┬──► followers' streams (marked)
//!                                 ▼
//!   positions ─► LeaderState ─► high watermark ──► consumers and producers (marked)
//!   fsync ──────────┘
//! ```

use super::commit_hold::Holds;
use super::leader_contact::LeaderContact;
use super::role::{IsrProposal, Role};
use super::traffic::Traffic;
use super::waiter::{Slot, Slots, Waiter};
use crate::message_ids::LoadState;
use crate::replicas::leader_state::{LeaderState, Outcome, Stale, TrimProgress};
use crate::tier::ReplicaTier;
use crate::trace::{FollowerSpans, TracedBatch, Traces, Tracing};
use arc_swap::{ArcSwap, ArcSwapOption, Guard};
use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_log::{FlushListener, Log};
use thalweg_metadata::command::BrokerRef;
use thalweg_proto::internal::v1::BatchTrace;
use thalweg_types::replication::ReplicaProgress;
use thalweg_types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicId, TopicPartition};
use tokio::time::Instant;

/// What a follower reports about its log when it begins to follow.
#[derive(Debug, Clone, Copy)]
pub struct FollowersLog {
    /// The offset below which the follower knows that all records are committed.
    pub committed: Offset,
    /// The leader epoch of its last record, and its log end.
    pub end: (LeaderEpoch, Offset),
}

/// One partition's replica on this broker.
#[derive(Debug)]
pub struct Partition {
    topic_partition: TopicPartition,
    topic_id: TopicId,
    me: BrokerId,
    log: Arc<Log>,
    role: ArcSwap<Role>,
    /// Set while this broker leads. The high watermark moves only under this lock, so that no late update
    /// from an earlier leadership changes it.
    leader: Mutex<Option<LeaderState>>,
    /// Where the log ended when this broker began to lead; 0 while it does not lead.
    epoch_start: AtomicI64,
    /// The offset below which every replica in the ISR has all records on stable storage.
    isr_flushed: AtomicI64,
    /// The offset after the last record that this leader has acknowledged without waiting for its followers.
    acknowledged_early: AtomicI64,
    /// The last stable offset when the waiters were last marked.
    last_stable: AtomicI64,
    retired: AtomicBool,
    /// Whether this broker stopped leading because a follower had more records, none of which is known to be
    /// committed. Reset when this broker leads again.
    resigned_for_uncommitted: AtomicBool,
    /// Why this replica takes no records as a follower; empty if it takes them.
    paused: ArcSwapOption<String>,
    /// Set while this follower has the high watermark of the leader in that epoch.
    in_step: ArcSwapOption<(LeaderEpoch, Arc<LeaderContact>)>,
    waiters: Slots,
    followers: Slots,
    traffic: Traffic,
    traces: Traces,
    id_load: Mutex<LoadState>,
    tier: ReplicaTier,
    holds: OnceLock<Arc<Holds>>,
}

impl Partition {
    /// A replica with its log and role. Moves the high watermark as far as the role allows.
    pub fn new(
        topic_partition: TopicPartition,
        topic_id: TopicId,
        me: BrokerId,
        log: Arc<Log>,
        role: Role,
        tracing: Tracing,
    ) -> Arc<Partition> {
        let partition = Arc::new(Partition {
            topic_partition,
            topic_id,
            me,
            log,
            role: ArcSwap::from_pointee(role.clone()),
            leader: Mutex::new(None),
            epoch_start: AtomicI64::new(0),
            isr_flushed: AtomicI64::new(0),
            acknowledged_early: AtomicI64::new(0),
            last_stable: AtomicI64::new(0),
            retired: AtomicBool::new(false),
            resigned_for_uncommitted: AtomicBool::new(false),
            paused: ArcSwapOption::empty(),
            in_step: ArcSwapOption::empty(),
            waiters: Slots::default(),
            followers: Slots::default(),
            traffic: Traffic::default(),
            traces: Traces::new(tracing),
            id_load: Mutex::default(),
            tier: ReplicaTier::default(),
            holds: OnceLock::new(),
        });
        let listener: Arc<dyn FlushListener> = Arc::clone(&partition) as Arc<dyn FlushListener>;
        partition.log.set_flush_listener(Arc::downgrade(&listener));
        partition.set_role(role);
        partition
    }

    /// The partition's name.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// The topic's id.
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    /// The log.
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// What this replica knows about its segments in the object store.
    pub(crate) fn tier(&self) -> &ReplicaTier {
        &self.tier
    }

    /// The progress of loading the recent message ids.
    pub(crate) fn id_load(&self) -> MutexGuard<'_, LoadState> {
        self.id_load.lock()
    }

    /// Counters of the partition's records and bytes.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// The traced batches that wait for their commit.
    pub fn traces(&self) -> &Traces {
        &self.traces
    }

    /// Starts the spans of traced batches that the leader of this epoch sent. Call this before they are
    /// appended.
    pub fn start_follower_spans(&self, epoch: LeaderEpoch, traces: &[BatchTrace]) -> FollowerSpans {
        self.traces.start_follower_spans(&self.topic_partition, self.me, epoch, traces)
    }

    /// What the metadata says about the partition.
    pub fn role(&self) -> Guard<Arc<Role>> {
        self.role.load()
    }

    /// The role, if this broker leads the partition and the replica still exists. `None` also while the log
    /// lacks its end: then the partition has no leader.
    pub fn leading(&self) -> Option<Guard<Arc<Role>>> {
        let role = self.role.load();
        (role.leader == self.me && !self.is_retired() && self.log.may_lead()).then_some(role)
    }

    /// The role, if another broker leads the partition and the replica still exists.
    pub fn following(&self) -> Option<Guard<Arc<Role>>> {
        let role = self.role.load();
        let another = role.leader != self.me && role.leader != BrokerId::NONE;
        (another && !self.is_retired()).then_some(role)
    }

    /// The leader's epoch and the contact with it, if this follower may serve readers: it has all committed records,
    /// none is damaged, and the leader answers.
    pub fn serving_as_follower(&self) -> Option<(LeaderEpoch, Arc<LeaderContact>)> {
        let in_step = self.in_step.load();
        let (epoch, contact) = in_step.as_deref()?;
        let is_fit = self.following().is_some_and(|role| role.leader_epoch == *epoch)
            && self.paused.load().is_none()
            && self.log.may_lead()
            && !self.log.has_damage()
            && contact.is_live();
        is_fit.then(|| (*epoch, Arc::clone(contact)))
    }

    /// Says whether this follower has the high watermark of its leader, and wakes its readers.
    pub(crate) fn set_in_step(&self, with: Option<(LeaderEpoch, &Arc<LeaderContact>)>) {
        let key = |epoch: LeaderEpoch, contact: &Arc<LeaderContact>| (epoch, Arc::as_ptr(contact));
        let known = self.in_step.load().as_deref().map(|(epoch, contact)| key(*epoch, contact));
        if known != with.map(|(epoch, contact)| key(epoch, contact)) {
            self.in_step.store(with.map(|(epoch, contact)| Arc::new((epoch, Arc::clone(contact)))));
        }
        self.waiters.mark_all();
    }

    /// Whether the topic was deleted, or the replica was moved to another broker.
    pub fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// Why this replica takes no records as a follower. `None` if it takes them.
    pub fn paused(&self) -> Option<Arc<String>> {
        self.paused.load_full()
    }

    /// Pauses the replica for the reason `why`, or resumes it if `why` is `None`. Returns whether it was
    /// paused or resumed.
    pub(super) fn set_paused(&self, why: Option<Arc<String>>) -> bool {
        let is_paused = why.is_some();
        self.paused.swap(why).is_some() != is_paused
    }

    /// Why replicas of this partition take no records. Includes this replica, and the followers if this
    /// broker leads.
    pub fn pauses(&self) -> Vec<String> {
        let mut all: Vec<String> = self.paused().iter().map(|why| why.to_string()).collect();
        if let Some(state) = &*self.leader.lock() {
            all.extend(state.pauses().map(str::to_owned));
        }
        all
    }

    /// Sets a new role and wakes everyone who waits. The log must already have the role's mode and epoch,
    /// because appends can begin as soon as the role is set.
    pub fn set_role(&self, role: Role) {
        let now = Instant::now();
        let mut leader = self.leader.lock();
        assert!(
            role.leader_epoch >= self.role.load().leader_epoch,
            "the leader epoch of {} went back",
            self.topic_partition
        );
        if role.leader == self.me && self.log.may_lead() {
            match &mut *leader {
                Some(state) if state.leader_epoch() == role.leader_epoch => {
                    self.traffic.isr_moved(self.role.load().isr.len(), role.isr.len());
                    state.update(&role.leader_metadata(), now);
                }
                state => {
                    self.traces.end_leadership();
                    let start = self.log.log_end_offset();
                    let state = state.insert(LeaderState::new(self.me, &role.leader_metadata(), start, now));
                    // An earlier leader may have confirmed a trim up to here.
                    state.require_start(self.log.log_start_offset());
                    self.epoch_start.store(start.get(), Ordering::Release);
                    self.isr_flushed.store(0, Ordering::Release);
                    self.acknowledged_early.store(0, Ordering::Release);
                    self.resigned_for_uncommitted.store(false, Ordering::Release);
                }
            }
        } else {
            *leader = None;
            self.traces.end_leadership();
            self.epoch_start.store(0, Ordering::Release);
        }
        let write_caching = role.settings.write_caching;
        self.log.set_has_tiered_records(role.tier.as_ref().is_some_and(|tier| tier.may_have_records()));
        if role.tier.as_ref().is_none_or(|tier| tier.is_outdated || !tier.has_records()) {
            self.log.set_uploaded_end(Offset::ZERO);
        }
        self.role.store(Arc::new(role));
        if let Some(state) = &*leader {
            self.advance(state);
        }
        drop(leader);
        if !write_caching && self.log.flushed_offset() < self.log.log_end_offset() {
            self.log.request_flush();
        }
        self.mark_everyone();
    }

    /// Ends the service of this replica, and wakes everyone who waits.
    pub fn retire(&self) {
        self.retired.store(true, Ordering::Release);
        self.traces.end_leadership();
        self.mark_everyone();
    }

    /// Call this after each append as the leader. It wakes the followers' streams. Then it moves the high
    /// watermark, or requests the flush that moves it.
    pub fn appended(&self) {
        self.followers.mark_all();
        // Use the current role: write caching may have been switched off since the append.
        if self.role.load().settings.write_caching {
            if let Some(state) = &*self.leader.lock() {
                self.advance(state);
            }
        } else {
            self.log.request_flush();
        }
    }

    /// Adds a traced batch. Call this after the append of the batch and before
    /// [`appended`](Partition::appended). The spans end when the followers and the high watermark have passed
    /// the batch.
    pub fn traced(&self, batch: TracedBatch) {
        let leader = self.leader.lock();
        // The high watermark of a later leadership says nothing about this batch.
        let state = leader.as_ref().filter(|state| state.leader_epoch() == batch.leader_epoch());
        if let Some(state) = state {
            self.traces.add(batch);
            // A fast follower may have the batch already.
            self.update_traces(state);
        }
    }

    fn update_traces(&self, state: &LeaderState) {
        let safe = |at: ReplicaProgress| at.safe(self.role.load().settings.write_caching);
        self.traces.update(self.log.high_watermark(), |id| state.progress(id).map(safe));
    }

    /// Call this after a request has moved the log start offset. The followers then get the new offset.
    /// Readers of committed records may continue if it has passed an open transaction.
    pub fn log_start_moved(&self) {
        self.followers.mark_all();
        if let Some(state) = &*self.leader.lock() {
            self.advance(state);
        }
    }

    /// Call this on a follower after each message from the leader, with or without batches. It raises the
    /// high watermark, up to the log end. Then it requests a flush, unless the topic has write caching. After
    /// the flush the slots [for replication](Partition::register_follower) are marked.
    pub fn followed(&self, leaders_high_watermark: Offset) {
        let leader = self.leader.lock();
        // If this broker leads by now, the high watermark of the earlier leader is outdated.
        if leader.is_none() {
            self.log.set_high_watermark(leaders_high_watermark);
        }
        drop(leader);
        if !self.role.load().settings.write_caching && self.log.flushed_offset() < self.log.log_end_offset() {
            self.log.request_flush();
        }
    }

    /// Call this after a damaged segment was replaced. The leader then hears that this replica is complete
    /// again.
    pub fn repaired(&self) {
        self.mark_everyone();
    }

    /// Stops leading if this log lacked records of the follower when this broker began to lead. The missing
    /// records must be committed. If the log was recovered after a crash, it is enough that they may be
    /// committed. Returns whether this broker stopped leading.
    ///
    /// This broker continues to lead if it has appended new records at these offsets, and the new records are
    /// committed or may be on a follower. That follower could not detect that they are replaced, because the
    /// leader epoch stays the same. If the missing records are not known to be committed, this broker
    /// continues if it has appended any record.
    pub fn resign(&self, follower: &FollowersLog) -> bool {
        let last_epoch = self.log.position().last_epoch.unwrap_or(LeaderEpoch::NONE);
        let mut leader = self.leader.lock();
        let Some(state) = &*leader else { return false };
        let begun = state.epoch_start();
        if self.log.high_watermark() > begun {
            return false;
        }
        let is_untouched = self.log.log_end_offset() == begun;
        let lacks_committed = follower.committed > begun && (is_untouched || !state.is_followed());
        let may_lack =
            is_untouched && self.log.is_unchanged_since_recovery() && follower.end > (last_epoch, begun);
        let resigns = lacks_committed || may_lack;
        if resigns {
            *leader = None;
            self.resigned_for_uncommitted.store(!lacks_committed, Ordering::Release);
        }
        resigns
    }

    /// Whether this log may have lacked records of the follower when this broker began to lead. A quick check
    /// before [`resign`](Partition::resign).
    pub fn may_lack(&self, follower: &FollowersLog) -> bool {
        let begun = Offset(self.epoch_start.load(Ordering::Acquire));
        let has_more =
            follower.committed > begun || (self.log.is_unchanged_since_recovery() && follower.end.1 > begun);
        has_more && self.log.high_watermark() <= begun
    }

    /// Whether this broker stopped leading because a follower had more records, none of which is known to be
    /// committed.
    pub fn resigned_for_uncommitted(&self) -> bool {
        self.resigned_for_uncommitted.load(Ordering::Acquire)
    }

    /// The size of the ISR.
    pub fn in_sync(&self) -> usize {
        self.role.load().isr.len()
    }

    /// The offset below which every replica in the ISR has all records on stable storage, as far as the
    /// leader knows.
    pub fn isr_flushed_offset(&self) -> Offset {
        Offset(self.isr_flushed.load(Ordering::Acquire))
    }

    /// Notes that the records below `end` are acknowledged, although they may be above the high watermark.
    pub(crate) fn acknowledge_early(&self, end: Offset) {
        self.acknowledged_early.fetch_max(end.get(), Ordering::AcqRel);
    }

    /// The offset after the last acknowledged record, as the leader knows it. It is above the high watermark while
    /// records that were written with `acks=1` are being replicated.
    pub fn acknowledged_end(&self) -> Offset {
        let early = Offset(self.acknowledged_early.load(Ordering::Acquire));
        early.min(self.log.log_end_offset()).max(self.log.high_watermark())
    }

    /// Whether this broker was just elected and does not know the high watermark yet. An earlier leader may
    /// have reported a higher one (catalogue 6).
    pub fn is_high_watermark_unknown(&self) -> bool {
        self.log.high_watermark() < self.epoch_start()
    }

    /// Where the log ended when this broker began to lead; 0 while it does not lead.
    pub(crate) fn epoch_start(&self) -> Offset {
        Offset(self.epoch_start.load(Ordering::Acquire))
    }

    /// Marks `slot` whenever the partition changes, until the registration is dropped.
    pub fn register(self: &Arc<Partition>, slot: Arc<Slot>) -> Registration {
        self.waiters.add(Arc::clone(&slot));
        Registration { partition: Arc::clone(self), slot, follower: false }
    }

    /// For replication. Marks `slot` after each change of the role, each append as the leader, and each flush as a
    /// follower. Does not mark it when the high watermark moves.
    pub fn register_follower(self: &Arc<Partition>, slot: Arc<Slot>) -> Registration {
        self.followers.add(Arc::clone(&slot));
        Registration { partition: Arc::clone(self), slot, follower: true }
    }

    /// A waiter that waits for this partition only.
    pub fn new_waiter(self: &Arc<Partition>) -> (Arc<Waiter>, Registration) {
        let waiter = Waiter::new();
        let registration = self.register(waiter.slot(0));
        (waiter, registration)
    }

    /// A follower begins to follow in `leader_epoch`. Returns whether the ISR should be checked. `None` if
    /// the message does not count: this broker does not lead in that epoch, the follower is no replica, or a
    /// newer incarnation has replaced it.
    pub fn follow(&self, who: BrokerRef, leader_epoch: LeaderEpoch, at: ReplicaProgress) -> Option<bool> {
        self.update_follower(who, leader_epoch, |state, end, now| state.follow(who, at, end, now))
    }

    /// A follower has a new position. Returns the same as [`follow`](Partition::follow).
    pub fn position(&self, who: BrokerRef, leader_epoch: LeaderEpoch, at: ReplicaProgress) -> Option<bool> {
        self.update_follower(who, leader_epoch, |state, end, now| state.position(who, at, end, now))
    }

    /// A follower has reported the first offset that its log has after a crash. Call this before
    /// [`follow`](Partition::follow) or [`position`](Partition::position), which say whether the message counts.
    pub fn follower_stored_start(&self, who: BrokerRef, leader_epoch: LeaderEpoch, start: Option<Offset>) {
        let mut leader = self.leader.lock();
        let Some(state) = leader.as_mut().filter(|state| state.leader_epoch() == leader_epoch) else {
            return;
        };
        if state.set_stable_log_start(who, start).is_ok() {
            self.waiters.mark_all();
        }
    }

    /// How far the followers have stored this log start. From now on, none joins the ISR without it. `None` if this
    /// broker does not lead in `leader_epoch`.
    pub(crate) fn trim_progress(&self, leader_epoch: LeaderEpoch, start: Offset) -> Option<TrimProgress> {
        let mut leader = self.leader.lock();
        let state =
            leader.as_mut().filter(|state| state.leader_epoch() == leader_epoch && !self.is_retired())?;
        state.require_start(start);
        Some(state.trim_progress(start))
    }

    /// A follower takes no records until it follows again. `None` if the message does not count, as for
    /// [`follow`](Partition::follow).
    pub fn follower_paused(&self, who: BrokerRef, leader_epoch: LeaderEpoch, why: &str) -> Option<()> {
        let mut leader = self.leader.lock();
        leader.as_mut().filter(|state| state.leader_epoch() == leader_epoch)?.pause(who, why).ok()
    }

    /// The followers that take records, as far as this leader knows.
    pub fn active_followers(&self) -> Vec<BrokerId> {
        self.leader.lock().as_ref().map(LeaderState::active_followers).unwrap_or_default()
    }

    /// Whether the positions of this follower count: it follows in `leader_epoch`, and this broker leads in
    /// that epoch. If they do not, the follower must [`follow`](Partition::follow) again. It may have been
    /// removed and added again without noticing.
    pub fn is_followed_by(&self, who: BrokerRef, leader_epoch: LeaderEpoch) -> bool {
        let leader = self.leader.lock();
        leader.as_ref().is_some_and(|state| state.leader_epoch() == leader_epoch && state.is_followed_by(who))
    }

    fn update_follower(
        &self,
        who: BrokerRef,
        leader_epoch: LeaderEpoch,
        take: impl FnOnce(&mut LeaderState, Offset, Instant) -> Result<(), Stale>,
    ) -> Option<bool> {
        let now = Instant::now();
        let mut leader = self.leader.lock();
        // A message to the leader of another epoch must not move anything (catalogue 3).
        let state = leader.as_mut().filter(|state| state.leader_epoch() == leader_epoch)?;
        take(state, self.log.log_end_offset(), now).ok()?;
        self.advance(state);
        Some(state.may_join(who.id, self.log.high_watermark(), now))
    }

    /// The position that a follower has reported to this leader.
    pub fn follower_progress(&self, id: BrokerId) -> Option<ReplicaProgress> {
        self.leader.lock().as_ref()?.progress(id)
    }

    /// The ISR to ask the controllers for, if it should change. The proposal counts as sent after this call.
    pub fn propose_isr(
        &self,
        own_epoch: BrokerEpoch,
        max_lag: Duration,
        epoch_of: impl Fn(BrokerId) -> Option<BrokerEpoch>,
    ) -> Option<IsrProposal> {
        let mut leader = self.leader.lock();
        let state = leader.as_mut().filter(|_| !self.is_retired())?;
        let (high_watermark, end) = (self.log.high_watermark(), self.log.log_end_offset());
        // The local log of a tiered partition starts later than the partition.
        state.limit_required_start(self.log_start());
        let isr = state.propose(own_epoch, high_watermark, end, max_lag, Instant::now(), epoch_of)?;
        Some(IsrProposal {
            leader_epoch: state.leader_epoch(),
            partition_epoch: state.partition_epoch(),
            isr,
        })
    }

    /// Takes the outcome of a proposal. Returns whether to propose again later.
    pub fn isr_proposal_ended(&self, proposal: &IsrProposal, outcome: Outcome) -> bool {
        let mut leader = self.leader.lock();
        let Some(state) = leader.as_mut().filter(|state| state.leader_epoch() == proposal.leader_epoch)
        else {
            return false;
        };
        let again = state.answered(proposal.partition_epoch, outcome, Instant::now());
        self.advance(state);
        again
    }

    /// Lets the high watermark move again if a follower has not joined the ISR in time. Returns whether it
    /// still stops for another follower.
    pub fn release_high_watermark(&self) -> bool {
        let mut leader = self.leader.lock();
        let Some(state) = leader.as_mut() else { return false };
        if state.release_high_watermark(Instant::now()) {
            self.advance(state);
        }
        state.is_high_watermark_held()
    }

    /// Whether the high watermark stops for a follower that may join the ISR.
    pub fn is_high_watermark_held(&self) -> bool {
        self.leader.lock().as_ref().is_some_and(LeaderState::is_high_watermark_held)
    }

    /// Lets the broker's [`CommitHold`](super::CommitHold)s apply to this partition.
    pub(super) fn obey_holds(&self, holds: &Arc<Holds>) {
        self.holds.get_or_init(|| Arc::clone(holds));
    }

    /// Moves the high watermark after a [`CommitHold`](super::CommitHold).
    pub(super) fn resume_commits(&self) {
        if let Some(state) = &*self.leader.lock() {
            self.advance(state);
        }
    }

    fn mark_everyone(&self) {
        self.waiters.mark_all();
        self.followers.mark_all();
    }

    /// Moves the high watermark as far as possible. The caller holds the lock of `state`.
    fn advance(&self, state: &LeaderState) {
        let own = ReplicaProgress {
            // Read the flushed offset first. An append in between must not make it look larger than the log
            // end.
            flushed: self.log.flushed_offset(),
            log_end: self.log.log_end_offset(),
        };
        let isr_flushed = state.isr_flushed(own).get();
        let isr_flushed_moved = self.isr_flushed.swap(isr_flushed, Ordering::AcqRel) < isr_flushed;
        let before = self.log.high_watermark();
        let mut after = state.high_watermark(before, own);
        if after > before && self.holds.get().is_some_and(|holds| holds.is_held()) {
            after = before;
        }
        if after > before {
            self.log.set_high_watermark(after);
        }
        // The last stable offset may move without the high watermark: the log start passes an open
        // transaction, or the index of aborted transactions can be written again.
        let last_stable = self.log.last_stable_offset().get();
        let last_stable_moved = self.last_stable.swap(last_stable, Ordering::AcqRel) != last_stable;
        // After write caching was switched off, the high watermark may be ahead of the flushed records.
        // Writes then wait for the flush, not for the high watermark.
        if after > before
            || last_stable_moved
            || (isr_flushed_moved && !self.role.load().settings.write_caching)
        {
            // Followers first: a producer may read at one as soon as it has its answer.
            self.followers.mark_requested();
            self.waiters.mark_all();
        }
        if self.traces.has_batches() {
            self.update_traces(state);
        }
    }
}

impl FlushListener for Partition {
    fn flushed(&self, _up_to: Offset) {
        match &*self.leader.lock() {
            Some(state) => self.advance(state),
            // The follower reports the flush to its leader. The last stable offset may have moved too.
            None => self.mark_everyone(),
        }
    }

    fn failed(&self) {
        tracing::error!(partition = %self.topic_partition, "the log's directory failed; the partition accepts no writes");
        self.mark_everyone();
    }
}

/// Keeps a slot registered with a partition until it is dropped.
#[derive(Debug)]
pub struct Registration {
    partition: Arc<Partition>,
    slot: Arc<Slot>,
    follower: bool,
}

impl Registration {
    /// The partition.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Call this before you look at the partition.
    pub fn acknowledge(&self) {
        self.slot.acknowledge();
    }

    /// For a follower's slot: the next move of the high watermark marks it too, once.
    pub fn want_high_watermark(&self) {
        self.slot.request_mark();
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let waiters = if self.follower { &self.partition.followers } else { &self.partition.waiters };
        waiters.remove(&self.slot);
    }
}
