//! What a leader knows about its followers. The high watermark and the ISR follow from it. This code does no
//! I/O: the caller passes the time and the log's offsets.
//!
//! ```text
//!   positions ──► followers ──┬──► high watermark: the smallest safe offset in the maximal ISR
//!   time ─────────────────────┴──► proposed ISR: drops followers that lag, adds those that caught up
//! ```
//! A proposed ISR may or may not come into force, and the leader must be right in both cases. So until the
//! metadata has a newer partition epoch, the high watermark waits for the *maximal* ISR: the members in force
//! and the proposed ones.

mod follower;

use follower::Follower;
use std::time::Duration;
use thalweg_metadata::command::BrokerRef;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::replication::{ReplicaProgress, effective_min_insync, high_watermark, may_commit};
use thalweg_types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch};
use tokio::time::Instant;

/// How long the high watermark may stop for a follower that is about to join the ISR. Without this stop, the
/// follower may never reach the high watermark of a partition that is written to all the time.
pub const JOIN_HOLD: Duration = Duration::from_millis(500);
/// The pause before the high watermark may stop again for the same follower, after a stop that did not help.
const HOLD_PAUSE: Duration = Duration::from_secs(10);
/// How long a proposed ISR may still come into force after its request ended without an answer.
pub const UNANSWERED_FOR: Duration = Duration::from_secs(10);

/// What the metadata says about a partition, for its leader.
#[derive(Debug, Clone, Copy)]
pub struct LeaderMetadata<'a> {
    /// The epoch in which this broker leads.
    pub leader_epoch: LeaderEpoch,
    /// The partition's epoch.
    pub partition_epoch: PartitionEpoch,
    /// Every replica.
    pub replicas: &'a [BrokerId],
    /// The replicas that a reassignment adds.
    pub adding: &'a [BrokerId],
    /// The replicas in sync.
    pub isr: &'a [BrokerId],
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// `write.caching`.
    pub write_caching: bool,
}

impl LeaderMetadata<'_> {
    /// How many replicas must be in sync before records can be committed: `min.insync.replicas`, but not more
    /// than the partition has. Replicas that are being added do not count, so that the partition can be
    /// written to meanwhile. The controllers count in the same way (`PartitionImage::min_insync` in core).
    pub fn min_isr(&self) -> usize {
        let settled = self.replicas.iter().filter(|id| !self.adding.contains(id));
        effective_min_insync(self.min_insync_replicas, settled.count())
    }
}

/// What the leader of one partition knows.
#[derive(Debug)]
pub struct LeaderState {
    me: BrokerId,
    leader_epoch: LeaderEpoch,
    epoch_start: Offset,
    partition_epoch: PartitionEpoch,
    isr: Vec<BrokerId>,
    min_isr: usize,
    write_caching: bool,
    followers: Vec<Follower>,
    proposal: Option<Proposal>,
    /// A follower joins the ISR only if no crash can bring back its records below this offset.
    required_start: Offset,
}

#[derive(Debug)]
struct Proposal {
    isr: Vec<BrokerRef>,
    sending: bool,
    /// Set if a request ended without an answer. The proposed ISR may still come into force.
    unanswered_since: Option<Instant>,
}

/// Why a follower's message does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stale {
    /// The follower is no replica of the partition.
    NoReplica,
    /// A newer incarnation of the follower has sent messages, or this one has not begun to follow.
    OldIncarnation,
}

/// The outcome of a proposed ISR.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It is in force, or the metadata has changed meanwhile. The next metadata shows which.
    Wait,
    /// The controllers refused it at this partition epoch. It is not in force.
    Refused,
    /// There was no answer. It may be in force.
    Unknown,
}

/// How far the replicas have stored a new log start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrimProgress {
    /// Every replica that can be elected has stored it.
    Durable,
    /// This follower has not stored it yet.
    WaitsFor(BrokerId),
    /// This follower has a version that does not report its log start.
    NotReportedBy(BrokerId),
    /// The ISR is smaller than `min.insync.replicas`, so a replica outside of it can be elected (KIP-966).
    TooFewInSync,
}

// === impl LeaderState ===

impl LeaderState {
    /// The state at the start of a leader epoch. The log ends at `epoch_start`. The members of the ISR count
    /// as caught up.
    pub fn new(
        me: BrokerId,
        metadata: &LeaderMetadata<'_>,
        epoch_start: Offset,
        now: Instant,
    ) -> LeaderState {
        let mut state = LeaderState {
            me,
            leader_epoch: metadata.leader_epoch,
            epoch_start,
            partition_epoch: metadata.partition_epoch,
            isr: Vec::new(),
            min_isr: 1,
            write_caching: metadata.write_caching,
            followers: Vec::new(),
            proposal: None,
            required_start: Offset::ZERO,
        };
        state.apply_metadata(metadata, now);
        state
    }

    /// Takes newer metadata of the same leader epoch. A newer partition epoch ends the current proposal.
    pub fn update(&mut self, metadata: &LeaderMetadata<'_>, now: Instant) {
        if metadata.partition_epoch > self.partition_epoch {
            self.partition_epoch = metadata.partition_epoch;
            self.proposal = None;
        }
        self.apply_metadata(metadata, now);
    }

    fn apply_metadata(&mut self, metadata: &LeaderMetadata<'_>, now: Instant) {
        let before = std::mem::replace(&mut self.isr, metadata.isr.to_vec());
        self.min_isr = metadata.min_isr();
        self.write_caching = metadata.write_caching;
        self.followers.retain(|follower| metadata.replicas.contains(&follower.id));
        for &id in metadata.replicas {
            if id != self.me && self.followers.iter().all(|follower| follower.id != id) {
                self.followers.push(Follower::new(id));
            }
        }
        let isr = &self.isr;
        for follower in self.followers.iter_mut().filter(|follower| isr.contains(&follower.id)) {
            follower.held_since = None;
            if follower.caught_up_at.is_none() || !before.contains(&follower.id) {
                follower.caught_up_at = Some(now);
            }
        }
    }

    /// The epoch in which this broker leads.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Where the log ended when the epoch began. Until the high watermark reaches this offset, it may be
    /// lower than the one that an earlier leader reported.
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// The partition's epoch.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// The position that a follower has reported in this epoch.
    pub fn progress(&self, id: BrokerId) -> Option<ReplicaProgress> {
        self.followers.iter().find(|follower| follower.id == id)?.progress
    }

    /// A follower begins to follow from its log end. Its new position may be lower than an earlier one.
    pub fn follow(
        &mut self,
        who: BrokerRef,
        at: ReplicaProgress,
        leader_end: Offset,
        now: Instant,
    ) -> Result<(), Stale> {
        let write_caching = self.write_caching;
        let follower = self.follower(who)?;
        follower.epoch = Some(who.epoch);
        follower.progress = None;
        follower.mark = None;
        follower.paused = None;
        follower.advance_to(limit_to_leader_end(at, leader_end), leader_end, write_caching, now);
        Ok(())
    }

    /// A follower has a new position. A lower position than before is ignored; only
    /// [`follow`](LeaderState::follow) can set one.
    pub fn position(
        &mut self,
        who: BrokerRef,
        at: ReplicaProgress,
        leader_end: Offset,
        now: Instant,
    ) -> Result<(), Stale> {
        let write_caching = self.write_caching;
        let follower = self.follower(who)?;
        // This incarnation has not begun to follow, so its position does not count.
        if follower.epoch != Some(who.epoch) {
            return Err(Stale::OldIncarnation);
        }
        follower.advance_to(limit_to_leader_end(at, leader_end), leader_end, write_caching, now);
        Ok(())
    }

    /// Takes the first offset that a follower's log has after a crash.
    pub fn set_stable_log_start(&mut self, who: BrokerRef, start: Option<Offset>) -> Result<(), Stale> {
        self.follower(who)?.stable_log_start = start;
        Ok(())
    }

    /// Keeps followers out of the ISR until they have stored this log start.
    pub fn require_start(&mut self, start: Offset) {
        self.required_start = self.required_start.max(start);
    }

    /// Requires no start above `start`, because the leader itself has the records from there on.
    pub fn limit_required_start(&mut self, start: Offset) {
        self.required_start = self.required_start.min(start);
    }

    /// How far the members of the maximal ISR have stored this log start.
    pub fn trim_progress(&self, start: Offset) -> TrimProgress {
        if !may_commit(self.isr.len(), self.min_isr) {
            return TrimProgress::TooFewInSync;
        }
        let lacks_start = |follower: &&Follower| follower.stable_log_start.unwrap_or(Offset::ZERO) < start;
        let mut lacking = self.followers.iter().filter(lacks_start);
        // Such a follower counts outside of the ISR too, because it joins without a check of its start.
        let never_reports =
            |follower: &&Follower| follower.progress.is_some() && follower.stable_log_start.is_none();
        if let Some(follower) = lacking.clone().find(never_reports) {
            return TrimProgress::NotReportedBy(follower.id);
        }
        match lacking.find(|follower| self.is_in_maximal_isr(follower)) {
            Some(follower) => TrimProgress::WaitsFor(follower.id),
            None => TrimProgress::Durable,
        }
    }

    /// Whether a follower must stay out of the ISR, because trimmed records could return if it led.
    fn lacks_trim(&self, follower: &Follower) -> bool {
        follower.stable_log_start.is_some_and(|start| start < self.required_start)
    }

    /// A follower takes no records until it follows again. It should leave the ISR, so that no write waits
    /// for it.
    pub fn pause(&mut self, who: BrokerRef, why: &str) -> Result<(), Stale> {
        let follower = self.follower(who)?;
        (follower.epoch, follower.paused, follower.held_since) = (Some(who.epoch), Some(why.into()), None);
        Ok(())
    }

    /// Why followers take no records, as far as they have reported it.
    pub fn pauses(&self) -> impl Iterator<Item = &str> {
        self.followers.iter().filter_map(|follower| follower.paused.as_deref())
    }

    /// The followers that take records, as far as this leader knows.
    pub fn active_followers(&self) -> Vec<BrokerId> {
        let fit = |follower: &&Follower| follower.progress.is_some() && follower.paused.is_none();
        self.followers.iter().filter(fit).map(|follower| follower.id).collect()
    }

    /// Whether any follower has begun to follow in this epoch.
    pub fn is_followed(&self) -> bool {
        self.followers.iter().any(|follower| follower.progress.is_some())
    }

    /// Whether this incarnation follows: it has reported its position since it became a replica.
    pub fn is_followed_by(&self, who: BrokerRef) -> bool {
        self.followers.iter().any(|follower| follower.id == who.id && follower.epoch == Some(who.epoch))
    }

    fn follower(&mut self, who: BrokerRef) -> Result<&mut Follower, Stale> {
        let follower =
            self.followers.iter_mut().find(|follower| follower.id == who.id).ok_or(Stale::NoReplica)?;
        if follower.epoch.is_some_and(|known| known > who.epoch) {
            return Err(Stale::OldIncarnation);
        }
        Ok(follower)
    }

    /// The new high watermark, from the leader's own position `own` and those of the followers. Never below
    /// `current`. It does not move while the ISR is smaller than `min.insync.replicas` (KIP-966).
    pub fn high_watermark(&self, current: Offset, own: ReplicaProgress) -> Offset {
        if !may_commit(self.isr.len(), self.min_isr) {
            return current;
        }
        let members = || self.followers.iter().filter(|follower| self.is_in_maximal_isr(follower));
        if members().any(|follower| follower.progress.is_none()) {
            return current;
        }
        let positions = members().filter_map(|follower| follower.progress);
        if planted(Bug::HighWatermarkAhead) {
            return high_watermark(current, [own], self.write_caching);
        }
        high_watermark(current, std::iter::once(own).chain(positions), self.write_caching)
    }

    /// The offset below which every replica in the ISR has all records on stable storage, as far as they have
    /// reported it.
    pub fn isr_flushed(&self, own: ReplicaProgress) -> Offset {
        let members = self.followers.iter().filter(|follower| self.isr.contains(&follower.id));
        let flushed = members.map(|follower| follower.progress.map_or(Offset::ZERO, |at| at.safe(false)));
        flushed.fold(own.safe(false), Offset::min)
    }

    /// Whether a follower belongs to the maximal ISR.
    fn is_in_maximal_isr(&self, follower: &Follower) -> bool {
        self.isr.contains(&follower.id)
            || follower.held_since.is_some()
            || self.proposal.as_ref().is_some_and(|p| p.isr.iter().any(|member| member.id == follower.id))
    }

    /// Whether a follower outside of the ISR is far enough to call [`propose`](LeaderState::propose).
    pub fn may_join(&self, id: BrokerId, high_watermark: Offset, now: Instant) -> bool {
        let asked = self.proposal.as_ref().is_some_and(|p| p.isr.iter().any(|member| member.id == id));
        let outside = !asked && !self.isr.contains(&id);
        let close = |follower: &Follower| {
            if follower.paused.is_some() {
                return false;
            }
            follower.has_all_committed(self.write_caching, high_watermark, self.epoch_start)
                || (follower.held_since.is_none() && self.is_close(follower, now))
                || (planted(Bug::IsrWithoutEpochs) && follower.caught_up_at.is_some())
        };
        outside && self.followers.iter().any(|follower| follower.id == id && close(follower))
    }

    fn is_close(&self, follower: &Follower, now: Instant) -> bool {
        follower.progress.is_some_and(|at| at.safe(self.write_caching) >= self.epoch_start)
            && follower.no_hold_until.is_none_or(|until| now >= until)
            && follower.caught_up_at.is_some_and(|at| now.saturating_duration_since(at) < JOIN_HOLD)
    }

    /// The ISR to ask the controllers for. `None` if the ISR in force is right, or if a request is under way.
    /// The proposal counts as sent after this call. `epoch_of` gives the epoch of a broker that is active in
    /// the metadata.
    ///
    /// A follower may keep up and still never reach a high watermark that moves all the time. Then the high
    /// watermark stops for this follower, for at most [`JOIN_HOLD`]. Call this again when the follower
    /// reports its next position.
    pub fn propose(
        &mut self,
        own_epoch: BrokerEpoch,
        high_watermark: Offset,
        leader_end: Offset,
        max_lag: Duration,
        now: Instant,
        epoch_of: impl Fn(BrokerId) -> Option<BrokerEpoch>,
    ) -> Option<Vec<BrokerRef>> {
        if let Some(proposal) = &mut self.proposal {
            // Repeat the same proposal, because it may be in force already.
            let again = !proposal.sending && proposal.unanswered_since.is_some();
            proposal.sending |= again;
            return again.then(|| proposal.isr.clone());
        }
        let mut wanted = vec![BrokerRef { id: self.me, epoch: own_epoch }];
        for at in 0..self.followers.len() {
            let follower = self.followers[at].clone();
            let Some(epoch) = epoch_of(follower.id) else {
                self.followers[at].held_since = None;
                continue;
            };
            let member = if follower.paused.is_some() {
                false
            } else if self.isr.contains(&follower.id) {
                !follower.lags(self.write_caching, leader_end, max_lag, now)
            } else if follower.epoch != Some(epoch) || self.lacks_trim(&follower) {
                false
            } else {
                let holds = follower.has_all_committed(self.write_caching, high_watermark, self.epoch_start)
                    || (planted(Bug::IsrWithoutEpochs) && follower.caught_up_at.is_some());
                if !holds {
                    let close = self.is_close(&follower, now);
                    self.followers[at].hold(close, now);
                }
                holds
            };
            if member {
                wanted.push(BrokerRef { id: follower.id, epoch });
            }
        }
        let same =
            wanted.len() == self.isr.len() && wanted.iter().all(|member| self.isr.contains(&member.id));
        if same {
            return None;
        }
        self.proposal = Some(Proposal { isr: wanted.clone(), sending: true, unanswered_since: None });
        Some(wanted)
    }

    /// Takes the outcome of the proposal that was made at `partition_epoch`. Returns whether to call
    /// [`propose`](LeaderState::propose) again later.
    pub fn answered(&mut self, partition_epoch: PartitionEpoch, outcome: Outcome, now: Instant) -> bool {
        if partition_epoch != self.partition_epoch {
            return false;
        }
        let Some(proposal) = &mut self.proposal else { return false };
        proposal.sending = false;
        match outcome {
            Outcome::Wait => false,
            Outcome::Unknown => {
                proposal.unanswered_since = Some(now);
                true
            }
            // An earlier request may still be applied.
            Outcome::Refused
                if proposal
                    .unanswered_since
                    .is_some_and(|since| now.saturating_duration_since(since) < UNANSWERED_FOR) =>
            {
                true
            }
            Outcome::Refused => {
                self.proposal = None;
                true
            }
        }
    }

    /// Lets the high watermark move again if a follower has not joined in time. Returns whether it was
    /// stopped for such a follower.
    pub fn release_high_watermark(&mut self, now: Instant) -> bool {
        let mut released = false;
        for follower in &mut self.followers {
            if let Some(since) = follower.held_since
                && now.saturating_duration_since(since) >= JOIN_HOLD
            {
                follower.held_since = None;
                follower.no_hold_until = Some(now + HOLD_PAUSE);
                released = true;
            }
        }
        released
    }

    /// Whether the high watermark stops for a follower that may join the ISR.
    pub fn is_high_watermark_held(&self) -> bool {
        self.followers.iter().any(|follower| follower.held_since.is_some())
    }
}

/// A follower cannot have records that the leader does not have.
fn limit_to_leader_end(at: ReplicaProgress, leader_end: Offset) -> ReplicaProgress {
    let log_end = at.log_end.min(leader_end);
    ReplicaProgress { log_end, flushed: at.flushed.min(log_end) }
}

#[cfg(test)]
mod tests;
