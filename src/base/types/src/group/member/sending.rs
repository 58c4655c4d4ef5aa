//! Decides when a member sends which heartbeat, and handles its timeouts.

use super::{Event, InFlight, Loss, Membership, Outgoing, Rejoin, Stage};
use crate::backoff::doubled;
use crate::group::ids::MemberEpoch;
use std::time::Duration;

impl Membership {
    pub(super) fn check_deadlines(&mut self, now: Duration) {
        if self.stage == Stage::Joined
            && (now >= self.last_answered + self.timeouts.session
                || self.report_deadline.is_some_and(|by| now >= by))
        {
            self.lose_all(Loss::SessionExpired, now);
        }
        if self.in_flight.is_some_and(|beat| now >= beat.sent + self.timeouts.answer_timeout()) {
            self.in_flight = None;
            self.has.acknowledged = None;
            self.retry_later(now);
        }
        if let Some(revoking) = self.revoking.clone().filter(|revoking| now >= revoking.until) {
            let partitions = revoking.partitions;
            self.finish_revocation(&partitions, now);
            self.events.push_back(Event::Lost { partitions, why: Loss::NotGivenBack });
        }
        let in_group = matches!(self.stage, Stage::Joined | Stage::Joining);
        if in_group && self.processing_since.is_some_and(|since| now >= since + self.timeouts.rebalance) {
            let last_epoch = self.epoch;
            self.lose_all(Loss::NotPolled, now);
            let epoch = if self.instance.is_some() { MemberEpoch::LEAVE_FOR_NOW } else { MemberEpoch::LEAVE };
            self.start_leaving(epoch, last_epoch, Rejoin::WhenPolled, now);
        }
        if let Stage::Leaving { until, .. } = self.stage
            && now >= until
        {
            self.finish_leaving(now);
        }
    }

    pub(super) fn send(&mut self, now: Duration) -> Option<Event> {
        if now < self.next_send || (self.in_flight.is_some() && !self.urgent) {
            return None;
        }
        let (epoch, max_wait, leaving) = match self.stage {
            Stage::Joining => (MemberEpoch::JOIN, self.timeouts.held(), None),
            Stage::Joined => (self.epoch, self.timeouts.held(), None),
            Stage::Leaving { epoch, last_epoch, .. } => {
                (epoch, Duration::ZERO, Some(last_epoch).filter(|last_epoch| *last_epoch > MemberEpoch::JOIN))
            }
            Stage::Out | Stage::Ended => return None,
        };
        let replaces = self.in_flight.take().is_some();
        if replaces || epoch == MemberEpoch::JOIN {
            self.has.acknowledged = None;
        }
        if epoch == MemberEpoch::JOIN {
            self.subscription.acknowledged = None;
        }
        let stays = epoch >= MemberEpoch::JOIN;
        let subscription = self.subscription.unacknowledged().filter(|_| stays);
        let has = self.has.unacknowledged().filter(|_| stays);
        self.urgent = false;
        self.last_number += 1;
        self.first_unanswered.get_or_insert(now);
        self.in_flight = Some(InFlight {
            number: self.last_number,
            epoch,
            sent: now,
            has: has.as_ref().map(|_| self.has.version),
            subscription: subscription.as_ref().map(|_| self.subscription.version),
        });
        Some(Event::Send(Outgoing {
            number: self.last_number,
            epoch,
            subscription,
            heard: self.heard.filter(|_| has.is_some()),
            has,
            max_wait,
            leaving,
        }))
    }

    /// Sends the next heartbeat without waiting for a held answer. Exception: the answer to a join must
    /// arrive first, because its result must be known.
    pub(super) fn send_soon(&mut self, now: Duration) {
        self.next_send = self.next_send.min(now);
        self.urgent = self.in_flight.is_some_and(|beat| beat.epoch != MemberEpoch::JOIN);
    }

    pub(super) fn start_leaving(
        &mut self,
        epoch: MemberEpoch,
        last_epoch: MemberEpoch,
        rejoin: Rejoin,
        now: Duration,
    ) {
        self.stage = Stage::Leaving { until: now + self.timeouts.leave, epoch, last_epoch, rejoin };
        self.next_send = now;
        self.send_soon(now);
    }

    pub(super) fn retry_later(&mut self, now: Duration) {
        self.next_send = now + self.retry_delay();
        self.urgent = false;
        self.failures = self.failures.saturating_add(1);
    }

    /// 80 to 120 % of the pause, depending on the member's id, so that members which failed together do not
    /// retry together.
    pub(super) fn retry_delay(&self) -> Duration {
        let pause = doubled(self.timeouts.retry, self.timeouts.retry_max, self.failures);
        let seed = self.id.as_str().bytes().fold(self.last_number, |sum, byte| {
            sum.wrapping_mul(0x0100_0000_01b3).wrapping_add(u64::from(byte))
        });
        pause.saturating_mul(80 + (seed % 41) as u32) / 100
    }
}
