//! Handles the answers to the heartbeats of a member.

use super::{Answer, Event, InFlight, Loss, MIN_INTERVAL, Membership, Revoking, Stage};
use crate::group::Partitions;
use crate::group::ids::MemberEpoch;
use crate::group::timeouts::SESSION_TIMEOUTS;
use crate::{ErrorCode, Refusal, Retriable};
use std::time::Duration;

impl Membership {
    pub(super) fn accept(&mut self, beat: InFlight, answer: Answer, now: Duration) {
        self.last_answered = beat.sent;
        let since = self.first_unanswered.take().unwrap_or(beat.sent);
        if let Some(session) = answer.session {
            self.timeouts.session = session.max(*SESSION_TIMEOUTS.start());
        }
        self.interval = answer.interval.clamp(MIN_INTERVAL, (self.timeouts.session / 3).max(MIN_INTERVAL));
        if matches!(self.stage, Stage::Leaving { .. }) {
            if beat.epoch < MemberEpoch::JOIN {
                self.finish_leaving(now);
            } else {
                // The answer to an earlier join. The member is leaving, so the assignment is not needed.
                self.epoch = answer.epoch;
                if let Stage::Leaving { last_epoch, .. } = &mut self.stage {
                    *last_epoch = answer.epoch;
                }
                self.next_send = now;
            }
            return;
        }
        if answer.epoch <= MemberEpoch::JOIN {
            // The join was accepted, but there is no assignment yet. The member asks for it by joining again.
            let fenced = "the coordinator has reset the member's epoch";
            match self.stage {
                Stage::Joined => {
                    self.lose_all(Loss::Fenced(Refusal::new(ErrorCode::FencedMemberEpoch, fenced)), now);
                }
                _ => self.next_send = now + self.timeouts.retry.min(self.interval),
            }
            return;
        }
        let mut news = self.epoch != answer.epoch || self.stage == Stage::Joining;
        self.stage = Stage::Joined;
        self.epoch = answer.epoch;
        self.has.acknowledged = beat.has.or(self.has.acknowledged);
        if self.has.acknowledged == Some(self.has.version) && self.revoking.is_none() {
            self.report_deadline = None;
        }
        self.subscription.acknowledged = beat.subscription.or(self.subscription.acknowledged);
        if let Some(assignment) = answer.assignment {
            let changed = self.follow(&assignment, since);
            // Partitions were assigned and taken again while answers were lost. The member never had them.
            // Other members get them when this member has reported that.
            if !changed && self.revoking.is_none() && answer.step != self.heard {
                self.has.acknowledged = None;
            }
            news |= changed;
            self.heard = answer.step;
        }
        let held =
            now.saturating_sub(beat.sent) * 2 >= self.timeouts.held() && !self.timeouts.held().is_zero();
        let at_once = news
            || held
            || self.has.unacknowledged().is_some()
            || self.subscription.unacknowledged().is_some();
        self.next_send = if at_once { now } else { beat.sent + self.interval };
    }

    /// Takes new partitions, and starts to give back those that are not assigned any more. Returns whether
    /// anything has changed.
    pub(super) fn follow(&mut self, assignment: &Partitions, since: Duration) -> bool {
        let under_way = self.revoking.as_ref().map(|revoking| &revoking.partitions);
        let taken: Partitions = self
            .has
            .value
            .difference(assignment)
            .filter(|at| under_way.is_none_or(|revoking| !revoking.contains(at)))
            .copied()
            .collect();
        let given: Partitions = assignment.difference(&self.has.value).copied().collect();
        let changed = !(taken.is_empty() && given.is_empty());
        if !taken.is_empty() {
            self.revoke(taken, since);
        }
        if !given.is_empty() {
            self.has.change().extend(given.iter().copied());
            self.events.push_back(Event::Assigned(given));
        }
        changed
    }

    /// Starts to give partitions back. The coordinator decided this at `since` or later.
    pub(super) fn revoke(&mut self, partitions: Partitions, since: Duration) {
        let (until, report_deadline) =
            (since + self.timeouts.revocation_timeout(), since + self.timeouts.rebalance);
        self.events.push_back(Event::Revoke { partitions: partitions.clone(), until });
        match &mut self.revoking {
            Some(revoking) => revoking.partitions.extend(partitions),
            none => *none = Some(Revoking { partitions, until, report_deadline }),
        }
    }

    pub(super) fn refused(&mut self, beat: InFlight, refusal: Refusal, now: Duration) {
        let retriable = refusal.code.retriable() != Retriable::No;
        let leaving = matches!(self.stage, Stage::Leaving { .. });
        match refusal.code {
            // The coordinator has refused the request to leave for good, so the member is not in the group.
            _ if leaving && beat.epoch < MemberEpoch::JOIN && !retriable => self.finish_leaving(now),
            _ if leaving => self.retry_later(now),
            ErrorCode::UnknownMember | ErrorCode::FencedMemberEpoch => {
                let joined = self.stage == Stage::Joined;
                self.lose_all(Loss::Fenced(refusal), now);
                // Join again immediately the first time. A member that is removed repeatedly waits longer.
                if !joined || self.failures > 0 {
                    self.retry_later(now);
                }
            }
            // Not an error of the member: for example, a subscribed topic does not exist yet.
            _ if retriable => self.retry_later(now),
            _ => {
                if !self.has.value.is_empty() {
                    self.lose_all(Loss::Fenced(refusal.clone()), now);
                }
                self.end(Event::Failed(refusal));
            }
        }
    }
}
