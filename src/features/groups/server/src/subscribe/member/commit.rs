//! Sends the member's commits.

use super::{Committing, StreamMember};
use crate::commit_check::Origin;
use crate::subscribe::commits::{Next, Queued};
use crate::{call, check};
use std::sync::Arc;
use thalweg_proto::v1::subscribe_response::Event as ClientEvent;
use thalweg_proto::{ApiError, v1};
use thalweg_types::group::MemberEpoch;
use thalweg_types::group::positions::Position;
use thalweg_types::{ErrorCode, Offset, TopicIdPartition};

impl StreamMember {
    /// Starts an automatic commit of what the client has processed.
    pub(super) fn commit_processed(&mut self) {
        if self.commits.has_automatic() {
            return;
        }
        let offsets = self.uncommitted(|_| true);
        if !offsets.is_empty() {
            self.commit_automatically(offsets);
        }
    }

    pub(super) fn commit_automatically(&mut self, offsets: Vec<v1::OffsetToCommit>) {
        let epoch = self.member.epoch();
        self.commits.push(Queued::Commit { id: 0, epoch, offsets, failures: Vec::new() });
    }

    /// The offsets that the client has processed and that are not known to be committed.
    pub(super) fn uncommitted(&self, which: impl Fn(&TopicIdPartition) -> bool) -> Vec<v1::OffsetToCommit> {
        let behind = self.positions.to_commit().into_iter().filter(|(at, _)| which(at));
        let offset = |(at, position): (TopicIdPartition, Position)| {
            let (topic, partition) = self.partitions.get(&at)?.key(&at)?;
            let topic_id = at.topic.0.to_vec().into();
            let offset = position.offset.get();
            let leader_epoch = Some(position.leader_epoch.get()).filter(|epoch| *epoch >= 0);
            Some(v1::OffsetToCommit {
                topic,
                partition,
                offset,
                topic_id,
                leader_epoch,
                ..Default::default()
            })
        };
        behind.filter_map(offset).take(check::MAX_PARTITIONS).collect()
    }

    pub(super) fn run_commits(&mut self) {
        while let Some(next) = self.commits.next() {
            match next {
                Next::Call(epoch, offsets) => self.committing = Some(self.send_commit(epoch, offsets)),
                Next::Answer(answer) if answer.commit_id != 0 || !answer.failures.is_empty() => {
                    self.events.push_back(ClientEvent::Committed(answer))
                }
                Next::Answer(_) => {}
                Next::GiveBack(partitions) => self.give_back(&partitions),
                Next::Leave => {
                    let now = self.now();
                    self.member.leave(self.options.instance.is_some(), now);
                    while let Some(event) = self.member.poll(now) {
                        self.handle_event(event);
                    }
                }
            }
        }
    }

    /// Sends a commit. `epoch` is the member's epoch when the commit was requested. With the current epoch,
    /// the commit could count for a later membership.
    pub(super) fn send_commit(&mut self, epoch: MemberEpoch, offsets: Vec<v1::OffsetToCommit>) -> Committing {
        self.commits_sent += 1;
        let are_read = offsets.iter().all(|offset| self.has_read_up_to(offset));
        let origin = if are_read { Origin::Reads } else { Origin::Client };
        let request = v1::CommitOffsetsRequest {
            group_id: self.options.group.to_string(),
            member_id: self.options.member.to_string(),
            member_epoch: epoch.0,
            instance_id: self.options.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
            offsets,
            commit_life: Some(self.options.life),
            commit_number: Some(self.commits_sent),
            ..Default::default()
        };
        let is_out = epoch <= MemberEpoch::JOIN || self.member.epoch() <= MemberEpoch::JOIN;
        let groups = Arc::clone(&self.groups);
        let caller = self.caller.clone();
        let group = self.options.group.clone();
        Box::pin(async move {
            if is_out {
                let message = "the member is not in the group at the moment; it will join again by itself";
                return Err(ApiError::new(ErrorCode::UnknownMember, message));
            }
            call::commit(&groups, &caller, &group, request, origin).await
        })
    }

    /// Whether a read of this stream has reached the offset.
    fn has_read_up_to(&self, offset: &v1::OffsetToCommit) -> bool {
        let at = self.partitions.find(&offset.topic, offset.partition);
        let part = at.and_then(|at| self.partitions.get(&at));
        part.is_some_and(|part| part.epoch.is_some() && offset.offset <= part.next)
    }

    pub(super) fn commit_answered(&mut self, outcome: Result<v1::CommitOffsetsResponse, ApiError>) {
        self.committing = None;
        let (durable, answers) = self.commits.answered(outcome);
        for ((topic, partition), offset) in durable {
            if let Some(at) = self.partitions.find(&topic, partition) {
                self.positions.committed(&at, Offset(offset));
            }
        }
        self.events.extend(answers.into_iter().map(ClientEvent::Committed));
    }
}
