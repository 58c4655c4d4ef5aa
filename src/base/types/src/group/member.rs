//! The client side of a group membership (KIP-848): joins, keeps the session, takes and gives back
//! partitions, and leaves. The state machine does no I/O: the caller sends the requests, and passes in the
//! answers, the actions of the application and the time.
//!
//! ```text
//!              answer                     finish_revocation                  leave
//!   Joining ─────────► Joined ── Revoke ───────────► Joined ───────────────► Leaving ─► Left
//!      ▲                 │ fenced, or no answer for a session: Lost             │ not polled in time: Lost
//!      └─────────────────┘◄──────────── the application polls again ────────── Out
//! ```
//! Two members must never have the same partition at the same time. So a revocation is only acknowledged when
//! the caller has finished with the partitions, or when the time for it has expired. And before the
//! coordinator can remove a member that it does not hear from, the member itself has given up its partitions.
//! All timeouts start when a heartbeat is sent, not when its answer arrives, because the coordinator starts
//! its own timeouts later.

mod answers;
mod event;
mod sending;
#[cfg(test)]
mod tests;

pub use event::{Answer, Event, Loss, Outgoing, Timeouts};

use super::ids::{InstanceId, MemberEpoch, MemberId};
use super::{Partitions, Subscription};
use crate::Refusal;
use std::collections::VecDeque;
use std::time::Duration;

/// The minimum time between two heartbeats without news, whatever interval the coordinator requests.
const MIN_INTERVAL: Duration = Duration::from_millis(20);

/// The membership of one member. See the diagram in the module documentation.
#[derive(Debug, Clone)]
pub struct Membership {
    id: MemberId,
    instance: Option<InstanceId>,
    timeouts: Timeouts,
    stage: Stage,
    epoch: MemberEpoch,
    subscription: Versioned<Subscription>,
    /// The member's partitions, including those that it has not given back yet.
    has: Versioned<Partitions>,
    /// The step of the last assignment that the member has applied.
    heard: Option<u64>,
    revoking: Option<Revoking>,
    /// Partitions were given back, and the coordinator must receive the report before this time. Otherwise it
    /// removes the member.
    report_deadline: Option<Duration>,
    in_flight: Option<InFlight>,
    last_number: u64,
    /// When to send the next heartbeat.
    next_send: Duration,
    /// Whether to send the next heartbeat without waiting for the pending answer.
    urgent: bool,
    /// When the last answered heartbeat was sent.
    last_answered: Duration,
    /// When the first heartbeat after that was sent. Any decision of the coordinator that the member does not
    /// know yet was made later.
    first_unanswered: Option<Duration>,
    /// Since when the application has been processing records without polling; `None` while it waits for
    /// records.
    processing_since: Option<Duration>,
    failures: u32,
    interval: Duration,
    events: VecDeque<Event>,
}

/// The state of a member that a stateless caller keeps between two calls.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SavedMembership {
    /// The member's epoch; [`MemberEpoch::JOIN`] if it has not joined yet.
    pub epoch: MemberEpoch,
    /// The member's partitions, including those that it has not given back yet.
    pub has: Partitions,
    /// The partitions that must be given back.
    pub revoking: Partitions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The member has no epoch yet.
    Joining,
    /// The member has an epoch and sends heartbeats.
    Joined,
    /// The member is leaving the group, until this time at most. `last_epoch` is its epoch before it started
    /// to leave.
    Leaving { until: Duration, epoch: MemberEpoch, last_epoch: MemberEpoch, rejoin: Rejoin },
    /// The member is not in the group. It joins when the application polls again.
    Out,
    /// The member has left or failed. This stage is final.
    Ended,
}

/// Whether a leaving member joins again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rejoin {
    Never,
    /// When the application polls again.
    WhenPolled,
    /// As soon as it has left: the application has already polled again.
    Immediately,
}

/// A value with a version, and the version that the coordinator has acknowledged.
#[derive(Debug, Clone)]
struct Versioned<T> {
    value: T,
    version: u64,
    acknowledged: Option<u64>,
}

#[derive(Debug, Clone)]
struct Revoking {
    partitions: Partitions,
    /// When the partitions are taken from the application.
    until: Duration,
    /// When the coordinator must have received the report.
    report_deadline: Duration,
}

#[derive(Debug, Clone, Copy)]
struct InFlight {
    number: u64,
    epoch: MemberEpoch,
    sent: Duration,
    has: Option<u64>,
    subscription: Option<u64>,
}

impl<T: Clone> Versioned<T> {
    fn new(value: T) -> Versioned<T> {
        Versioned { value, version: 1, acknowledged: None }
    }

    fn change(&mut self) -> &mut T {
        self.version += 1;
        &mut self.value
    }

    fn unacknowledged(&self) -> Option<T> {
        (self.acknowledged != Some(self.version)).then(|| self.value.clone())
    }
}

impl Membership {
    /// A member that joins with its first heartbeat. `now` may start at any value, but must never decrease.
    pub fn new(
        id: MemberId,
        instance: Option<InstanceId>,
        subscription: Subscription,
        timeouts: Timeouts,
        now: Duration,
    ) -> Membership {
        Membership {
            id,
            instance,
            timeouts,
            stage: Stage::Joining,
            epoch: MemberEpoch::JOIN,
            subscription: Versioned::new(subscription),
            has: Versioned::new(Partitions::new()),
            heard: None,
            revoking: None,
            report_deadline: None,
            in_flight: None,
            last_number: 0,
            next_send: now,
            urgent: false,
            last_answered: now,
            first_unanswered: None,
            processing_since: None,
            failures: 0,
            interval: timeouts.hold,
            events: VecDeque::new(),
        }
    }

    /// Restores a member. Assumes that its session has been kept alive until `now`.
    pub fn restore(
        id: MemberId,
        instance: Option<InstanceId>,
        subscription: Subscription,
        timeouts: Timeouts,
        now: Duration,
        saved: SavedMembership,
    ) -> Membership {
        let mut member = Membership::new(id, instance, subscription, timeouts, now);
        if saved.epoch > MemberEpoch::JOIN {
            member.stage = Stage::Joined;
            member.epoch = saved.epoch;
            member.subscription.acknowledged = Some(member.subscription.version);
            let revoking: Partitions = saved.revoking.intersection(&saved.has).copied().collect();
            member.has.value = saved.has;
            if !revoking.is_empty() {
                member.revoke(revoking, now);
            }
        }
        member
    }

    /// The state for [`restore`](Self::restore).
    pub fn save(&self) -> SavedMembership {
        let revoking = self.revoking.as_ref().map(|revoking| revoking.partitions.clone());
        SavedMembership {
            epoch: self.epoch,
            has: self.has.value.clone(),
            revoking: revoking.unwrap_or_default(),
        }
    }

    /// The member's id.
    pub fn id(&self) -> &MemberId {
        &self.id
    }

    /// The instance id of a static member.
    pub fn instance(&self) -> Option<&InstanceId> {
        self.instance.as_ref()
    }

    /// The epoch that fences the member's commits; [`MemberEpoch::JOIN`] while the member is not in the
    /// group.
    pub fn epoch(&self) -> MemberEpoch {
        self.epoch
    }

    /// The member's partitions, including those that it has not given back yet.
    pub fn has(&self) -> &Partitions {
        &self.has.value
    }

    /// Whether the member is in the group.
    pub fn is_joined(&self) -> bool {
        self.stage == Stage::Joined
    }

    /// Whether the member has left or failed for good.
    pub fn is_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    /// Changes the subscription.
    pub fn subscribe(&mut self, subscription: Subscription, now: Duration) {
        if self.subscription.value != subscription {
            *self.subscription.change() = subscription;
            self.send_soon(now);
        }
    }

    /// The caller has finished with these revoked partitions.
    pub fn finish_revocation(&mut self, partitions: &Partitions, now: Duration) {
        let Some(revoking) = &mut self.revoking else { return };
        let given: Partitions = revoking.partitions.intersection(partitions).copied().collect();
        if given.is_empty() {
            return;
        }
        revoking.partitions.retain(|at| !given.contains(at));
        let report_deadline = revoking.report_deadline;
        if revoking.partitions.is_empty() {
            self.revoking = None;
        }
        self.has.change().retain(|at| !given.contains(at));
        self.report_deadline =
            Some(self.report_deadline.map_or(report_deadline, |before| before.min(report_deadline)));
        self.send_soon(now);
    }

    /// The application has got records. It must poll again within the rebalance timeout.
    pub fn works(&mut self, now: Duration) {
        self.processing_since = Some(now);
    }

    /// The application polls for records. If the member left the group because the application had not
    /// polled, it joins again.
    pub fn waits(&mut self, now: Duration) {
        self.processing_since = None;
        match &mut self.stage {
            Stage::Out => self.join(now),
            Stage::Leaving { rejoin, .. } if *rejoin == Rejoin::WhenPolled => *rejoin = Rejoin::Immediately,
            _ => {}
        }
    }

    /// Leaves the group. With `for_now`, a static member will come back before its session expires. The
    /// caller has finished with all partitions.
    pub fn leave(&mut self, for_now: bool, now: Duration) {
        let for_now = for_now && self.instance.is_some();
        let epoch = if for_now { MemberEpoch::LEAVE_FOR_NOW } else { MemberEpoch::LEAVE };
        match &mut self.stage {
            Stage::Ended => {}
            Stage::Leaving { rejoin, .. } => *rejoin = Rejoin::Never,
            Stage::Out => self.end(Event::Left),
            Stage::Joining if self.last_number == 0 => self.end(Event::Left),
            Stage::Joining | Stage::Joined => {
                self.clear_assignment();
                self.start_leaving(epoch, self.epoch, Rejoin::Never, now);
            }
        }
    }

    /// Handles the answer to a heartbeat. Answers to older heartbeats than the last one are ignored.
    pub fn answered(&mut self, number: u64, outcome: Result<Answer, Refusal>, now: Duration) {
        let Some(beat) = self.in_flight.filter(|beat| beat.number == number) else { return };
        self.in_flight = None;
        match outcome {
            Ok(answer) => {
                self.failures = 0;
                self.accept(beat, answer, now);
            }
            Err(refusal) => {
                self.has.acknowledged = None;
                self.refused(beat, refusal, now);
            }
        }
    }

    /// The next action for the caller. `None`: nothing to do until [`next_wake`](Self::next_wake) or another
    /// call.
    pub fn poll(&mut self, now: Duration) -> Option<Event> {
        self.check_deadlines(now);
        self.events.pop_front().or_else(|| self.send(now))
    }

    /// From this time on, the coordinator may have removed the member: it was silent, or has kept revoked partitions.
    pub fn earliest_removal(&self) -> Duration {
        let revocation = self.revoking.as_ref().map(|revoking| revoking.report_deadline);
        let session_end = self.last_answered + self.timeouts.session;
        revocation.into_iter().chain(self.report_deadline).fold(session_end, Duration::min)
    }

    /// When to call [`poll`](Self::poll) again if nothing else happens.
    pub fn next_wake(&self) -> Option<Duration> {
        if !self.events.is_empty() {
            return Some(Duration::ZERO);
        }
        let joined = self.stage == Stage::Joined;
        let in_group = joined || self.stage == Stage::Joining;
        let leaving = match self.stage {
            Stage::Leaving { until, .. } => Some(until),
            _ => None,
        };
        let talks = in_group || leaving.is_some();
        let times = [
            self.in_flight.map(|beat| beat.sent + self.timeouts.answer_timeout()),
            (talks && (self.in_flight.is_none() || self.urgent)).then_some(self.next_send),
            self.revoking.as_ref().map(|revoking| revoking.until),
            self.report_deadline,
            joined.then(|| self.last_answered + self.timeouts.session),
            self.processing_since.filter(|_| in_group).map(|since| since + self.timeouts.rebalance),
            leaving,
        ];
        times.into_iter().flatten().min()
    }

    fn finish_leaving(&mut self, now: Duration) {
        self.in_flight = None;
        self.epoch = MemberEpoch::JOIN;
        match self.stage {
            Stage::Leaving { rejoin: Rejoin::WhenPolled, .. } => self.stage = Stage::Out,
            Stage::Leaving { rejoin: Rejoin::Immediately, .. } => self.join(now),
            _ => self.end(Event::Left),
        }
    }

    fn join(&mut self, now: Duration) {
        self.stage = Stage::Joining;
        self.epoch = MemberEpoch::JOIN;
        self.in_flight = None;
        self.urgent = false;
        self.first_unanswered = None;
        self.next_send = now;
    }

    fn end(&mut self, last: Event) {
        self.stage = Stage::Ended;
        self.in_flight = None;
        self.clear_assignment();
        self.events.push_back(last);
    }

    /// Gives up all partitions, and joins again.
    fn lose_all(&mut self, why: Loss, now: Duration) {
        let partitions = std::mem::take(&mut self.has.value);
        self.clear_assignment();
        if !partitions.is_empty() || matches!(why, Loss::NotPolled) {
            self.events.push_back(Event::Lost { partitions, why });
        }
        self.join(now);
    }

    fn clear_assignment(&mut self) {
        self.has.change().clear();
        self.has.acknowledged = None;
        self.heard = None;
        self.revoking = None;
        self.report_deadline = None;
    }
}
