//! Carries out what the [`Membership`](thalweg_types::group::member::Membership) state machine decides, and
//! passes the coordinator's answers to it.

use super::{Revocation, StreamMember};
use crate::subscribe::partitions::State;
use crate::subscribe::taken_over;
use crate::{call, filter, start_offsets};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::api::millis;
use thalweg_proto::v1::subscribe_response::Event as ClientEvent;
use thalweg_proto::{ApiError, v1};
use thalweg_types::group::member::{Answer, Event, Loss, Outgoing};
use thalweg_types::group::{MemberEpoch, Partitions};
use thalweg_types::{ErrorCode, Refusal, TopicIdPartition};
use tokio::time::Instant;

/// If another process joins with the same member id twice within this time, the stream ends.
const CONFLICT_WINDOW: Duration = Duration::from_secs(60);

/// Whether another process has joined with the same member id.
fn is_fenced(error: &ApiError) -> bool {
    error.code == ErrorCode::FencedMemberEpoch && error.field.as_deref() == Some("member_epoch")
}

impl StreamMember {
    pub(super) fn handle_event(&mut self, event: Event) {
        match event {
            Event::Send(outgoing) => self.send_heartbeat(outgoing),
            Event::Assigned(partitions) => {
                self.partitions.add(&partitions);
                self.lookup_due = true;
            }
            Event::Revoke { partitions, until } => self.revoke(partitions, until),
            Event::Lost { partitions, why } => self.lost(&partitions, &why),
            Event::Left => self.end = Some(Ok(())),
            Event::Failed(refusal) => self.end = Some(Err(refusal.into())),
        }
    }

    pub(super) fn send_heartbeat(&mut self, outgoing: Outgoing) {
        let Outgoing { number, epoch, subscription, has, heard, max_wait, leaving } = outgoing;
        let mut request = self.options.heartbeat(epoch);
        request.leaving_epoch = leaving.map(|epoch| epoch.0);
        if epoch < MemberEpoch::JOIN {
            request.join_life = Some(self.options.life);
            request.join_attempt = Some(number);
        }
        request.max_wait_ms = Some(millis(max_wait));
        request.has = has.as_ref().map(start_offsets::assigned_partitions);
        request.heard_step = heard;
        if subscription.is_some() {
            request = v1::HeartbeatRequest {
                has: request.has,
                max_wait_ms: request.max_wait_ms,
                member_epoch: request.member_epoch,
                heard_step: request.heard_step,
                ..self.options.join_request(number)
            };
        }
        let groups = Arc::clone(&self.groups);
        let caller = self.caller.clone();
        let group = self.options.group.clone();
        let heartbeat = async move { call::heartbeat(&groups, &caller, &group, request).await };
        // This drops the previous heartbeat, which cancels it.
        self.heartbeat = Some((number, Box::pin(heartbeat)));
    }

    pub(super) fn heartbeat_answered(&mut self, outcome: Result<v1::HeartbeatResponse, ApiError>) {
        let Some((number, _)) = self.heartbeat.take() else { return };
        if outcome.as_ref().is_err_and(is_fenced) && self.is_fenced_repeatedly() {
            self.end = Some(Err(taken_over()));
            return;
        }
        let outcome = outcome.and_then(|answer| {
            // The answer to a member that leaves has no filter.
            if answer.member_epoch >= MemberEpoch::JOIN.0 {
                self.relay.set_filter(filter::of_member(&self.groups, &self.caller, &answer)?);
            }
            Ok(Answer {
                epoch: MemberEpoch(answer.member_epoch),
                assignment: answer.assignment.as_ref().map(start_offsets::parse_assignment).transpose()?,
                step: answer.assignment_step,
                interval: Duration::from_millis(answer.heartbeat_interval_ms.into()),
                session: answer.session_timeout_ms.map(|ms| Duration::from_millis(ms.into())),
            })
        });
        let now = self.now();
        self.member.answered(number, outcome.map_err(Refusal::from), now);
        if self.member.is_joined() && !self.is_join_announced {
            self.is_join_announced = true;
            let member_id = self.options.member.to_string();
            let member_epoch = self.member.epoch().0;
            self.events.push_back(ClientEvent::Joined(v1::SubscribeJoined { member_id, member_epoch }));
        }
    }

    /// Records that another process joined with the same member id, and returns whether that has happened
    /// twice within [`CONFLICT_WINDOW`]. After the first time, the member joins again: it may have been a
    /// mistake or a lost connection. After the second time, two processes compete for the id, and this stream
    /// gives up.
    fn is_fenced_repeatedly(&mut self) -> bool {
        let now = Instant::now();
        let before = self.fenced_at.replace(now);
        before.is_some_and(|before| now - before < CONFLICT_WINDOW)
    }

    pub(super) fn revoke(&mut self, partitions: Partitions, until: Duration) {
        let partitions = self.drop_deleted(partitions);
        self.stop_reading(&partitions);
        let (announced, unannounced): (Partitions, Partitions) = partitions
            .into_iter()
            .partition(|at| self.partitions.get_mut(at).is_some_and(|part| part.is_announced));
        for at in &announced {
            if let Some(part) = self.partitions.get_mut(at) {
                part.state = State::Revoking;
            }
        }
        // The client does not know these partitions, so it need not give them back.
        self.give_back(&unannounced);
        if announced.is_empty() {
            return;
        }
        let revocation_id = self.new_number();
        let timeout = until.saturating_sub(self.now()).min(self.revoke_timeout);
        self.events.push_back(ClientEvent::Revoke(v1::SubscribeRevoke {
            revocation_id,
            partitions: self.partitions.describe(&announced),
            timeout_ms: millis(timeout),
        }));
        let until = Instant::now() + self.revoke_timeout;
        self.revocations.insert(revocation_id, Revocation { partitions: announced, until });
    }

    /// Gives back the partitions of deleted topics at once, because there is nothing left to commit. Returns
    /// the other partitions.
    fn drop_deleted(&mut self, partitions: Partitions) -> Partitions {
        let image = self.groups.context.metadata.snapshot();
        let is_there = |at: &TopicIdPartition| image.topic_by_id(at.topic).is_some();
        let (there, gone): (Partitions, Partitions) = partitions.into_iter().partition(is_there);
        if !gone.is_empty() {
            self.partitions.note_deleted(&gone);
            self.lost(&gone, &Loss::TopicDeleted);
            let now = self.now();
            self.member.finish_revocation(&gone, now);
        }
        there
    }

    /// Does the same for revoked partitions whose topics were deleted after the client was asked to give them
    /// back.
    pub(super) fn drop_deleted_revocations(&mut self) {
        let revoked = self.revocations.values().flat_map(|revocation| revocation.partitions.iter().copied());
        let revoked: Partitions = revoked.collect();
        if !revoked.is_empty() {
            self.drop_deleted(revoked);
        }
    }

    pub(super) fn give_back(&mut self, partitions: &Partitions) {
        self.forget(partitions);
        let now = self.now();
        self.member.finish_revocation(partitions, now);
    }

    pub(super) fn lost(&mut self, partitions: &Partitions, why: &Loss) {
        self.stop_reading(partitions);
        let announced: Partitions = partitions
            .iter()
            .filter(|at| self.partitions.get_mut(at).is_some_and(|part| part.is_announced))
            .copied()
            .collect();
        let error = ApiError::from(why.refusal()).to_proto();
        // The client gets this event before the answers to the commits that fail because of it.
        let keys = partitions.iter().filter_map(|at| self.partitions.get(at)?.key(at)).collect();
        self.commits.fail_lost(partitions, &keys, &error);
        if !announced.is_empty() || matches!(why, Loss::NotPolled) {
            let partitions = self.partitions.describe(&announced);
            self.events.push_back(ClientEvent::Lost(v1::SubscribeLost { partitions, error: Some(error) }));
        }
        self.forget(partitions);
    }

    pub(super) fn forget(&mut self, partitions: &Partitions) {
        for at in partitions {
            self.partitions.remove(at);
            self.positions.remove(at);
        }
        self.progress.forget(partitions);
        self.revocations.retain(|_, revocation| {
            revocation.partitions.retain(|at| !partitions.contains(at));
            !revocation.partitions.is_empty()
        });
    }

    /// Takes the partitions that the client has not given back in time. The client's time may be shorter than
    /// the member's.
    pub(super) fn expire_revocations(&mut self, now: Instant) {
        while let Some((id, _)) = self.revocations.iter().find(|(_, revocation)| revocation.until <= now) {
            let id = *id;
            let Some(Revocation { partitions, .. }) = self.revocations.remove(&id) else { return };
            self.lost(&partitions, &Loss::NotGivenBack);
            let now = self.now();
            self.member.finish_revocation(&partitions, now);
        }
    }

    pub(super) fn stop_reading(&mut self, partitions: &Partitions) {
        let keys: Vec<_> = partitions.iter().filter_map(|at| self.partitions.get_mut(at)?.key(at)).collect();
        self.relay.unassign(keys);
    }

    pub(super) fn new_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}
