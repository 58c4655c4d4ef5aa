//! Handles the client's commands and the records that are sent to it.

use super::{READ_ERROR_PAUSE, Revocation, StreamMember, partition_at};
use crate::check;
use crate::subscribe::commits::{Queued, failure};
use crate::subscribe::partitions::State;
use crate::subscribe::progress::Processed;
use thalweg_cluster_logs::api::partition_error;
use thalweg_cluster_logs::relay::weight;
use thalweg_proto::v1::subscribe_request::Command;
use thalweg_proto::v1::subscribe_response::Event as ClientEvent;
use thalweg_proto::{ApiError, v1};
use thalweg_types::group::positions::Position;
use thalweg_types::group::{MemberEpoch, Partitions};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};

impl StreamMember {
    /// Handles a message of the relay and queues it for the client.
    pub fn handle_data(&mut self, mut data: v1::PartitionData) {
        let Some(at) = self.partitions.find(&data.topic, data.partition) else { return };
        let Some(part) = self.partitions.get_mut(&at).filter(|part| part.state == State::Reading) else {
            return;
        };
        if let Some(skipped) = data.skipped {
            part.next = data.next_offset;
            part.epoch = None;
            self.skip(at, skipped);
            return;
        }
        if let Some(error) = &data.error {
            if error.code == ErrorCode::OffsetOutOfRange as i32 {
                let is_beyond_end =
                    error.offset_range.as_ref().is_some_and(|range| part.next > range.high_watermark);
                if is_beyond_end && part.is_at_seek_target() {
                    // The seek has failed, so its offset must never be committed.
                    self.positions.seek(&at, Offset::NONE);
                } else if self.options.reset.query().is_some() {
                    match error.offset_range.as_ref().and_then(|range| range.parted_at) {
                        Some(parted_at) => self.read_again_from(at, parted_at),
                        None => self.find_reset_offset(at),
                    }
                    return;
                }
                part.state = State::NoOffset;
                part.next = Offset::NONE.get();
            } else {
                self.retry_later(&at, READ_ERROR_PAUSE);
            }
            self.send_without_records(data);
            return;
        }
        let has_moved = data.next_offset > part.next;
        part.next = data.next_offset;
        part.epoch = data.last_leader_epoch;
        if !data.lost.is_empty() {
            self.send_status(std::mem::take(&mut data.lost));
        }
        let epoch = data.last_leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch);
        let next = Position::new(Offset(data.next_offset), epoch);
        let (bytes, records) = weight(&data);
        self.positions.given(&at, next);
        if records == 0 {
            let processed = self.progress.passed(at, next);
            self.mark_processed(processed.into_iter());
            // A client that commits by itself must learn that its position has moved.
            if has_moved && self.options.auto_commit.is_none() {
                self.send_without_records(data);
            }
            return;
        }
        self.progress.sent(at, next, bytes, records);
        if !self.is_client_working {
            self.is_client_working = true;
            let now = self.now();
            self.member.works(now);
        }
        let data = self.with_seek_tag(data);
        self.events.push_back(ClientEvent::Records(data));
    }

    /// Handles records that were deleted before they were read. The relay continues after them.
    fn skip(&mut self, at: TopicIdPartition, skipped: v1::SkippedRecords) {
        // The earlier records of the client are deleted too. So the group continues at the new offset,
        // whichever member has the partition.
        self.positions.assign(at, Position::at(Offset(skipped.next_offset)), None);
        self.progress.forget(&[at].into());
        self.send_status(vec![skipped]);
    }

    /// Records that the client has read are lost, and other records have their offsets. The client reads the
    /// new ones too.
    fn read_again_from(&mut self, at: TopicIdPartition, to: i64) {
        let Some(part) = self.partitions.get_mut(&at) else { return };
        let Some((topic, partition)) = part.key(&at) else { return };
        tracing::warn!(group = %self.options.group, %topic, partition, offset = to, "records that were read are lost; reading on from there");
        part.next = to;
        part.epoch = None;
        part.first_offset = part.first_offset.map(|first_offset| first_offset.min(to));
        if !part.is_paused {
            self.relay.assign(vec![partition_at(&at, &topic, to, None)]);
        }
        // The committed offset belongs to the lost records. So the new offset must be committed even if it is
        // the same.
        self.positions.assign(at, Position::at(Offset(to)), None);
        self.progress.forget(&[at].into());
    }

    /// Sends a message that says why a partition cannot be read, or that has only a new position.
    pub(super) fn send_without_records(&mut self, data: v1::PartitionData) {
        let data = self.with_seek_tag(data);
        self.progress.sent_without_records();
        self.events.push_back(ClientEvent::Records(data));
    }

    /// Adds the number of seeks as a tag. The client uses it to distinguish data from before a seek from data
    /// after it.
    pub(super) fn with_seek_tag(&self, data: v1::PartitionData) -> v1::PartitionData {
        v1::PartitionData { tag: self.seeks, ..data }
    }

    /// Handles a command of the client. An error ends the stream.
    pub fn handle_command(&mut self, message: v1::SubscribeRequest) -> Result<(), ApiError> {
        let Some(command) = message.command else {
            let message = "send credit, commit, revoked, seek, pause, resume, subscription or alive";
            return Err(ApiError::invalid("command", message));
        };
        let by_count = message.dealt_with.map(|messages| self.progress.processed(messages));
        let by_command = match &command {
            Command::Credit(more) => self.progress.credit(*more),
            // A commit without offsets means that the client has processed everything it was given.
            Command::Commit(commit) if commit.offsets.is_empty() => self.progress.process_all(),
            _ => Vec::new(),
        };
        if !matches!(command, Command::Credit(_)) {
            self.progress.client_spoke();
        }
        self.mark_processed(by_count.into_iter().flatten().chain(by_command));
        let now = self.now();
        self.member.waits(now);
        self.is_client_working = self.progress.is_client_working();
        if self.is_client_working {
            self.member.works(now);
        }
        match command {
            Command::Start(_) => Err(ApiError::invalid("start", "start is the first message, once")),
            Command::Credit(more) => {
                self.relay.allow(more);
                Ok(())
            }
            Command::Commit(commit) => self.commit(commit),
            Command::Revoked(revoked) => {
                self.revoked(revoked.revocation_id);
                Ok(())
            }
            Command::Seek(seek) => self.seek(seek),
            Command::Pause(pause) => {
                self.pause(&pause.partitions);
                Ok(())
            }
            Command::Resume(resume) => {
                self.resume(&resume.partitions);
                Ok(())
            }
            Command::Subscription(requested) => {
                let subscription = check::subscription(&requested, "subscription")?;
                self.options.subscription_message = requested;
                self.options.subscription = subscription.clone();
                self.member.subscribe(subscription, now);
                Ok(())
            }
            Command::Alive(_) => Ok(()),
        }
    }

    pub(super) fn mark_processed(&mut self, done: impl Iterator<Item = Processed>) {
        for (at, next) in done {
            self.positions.done_to(&at, next);
        }
    }

    pub(super) fn commit(&mut self, commit: v1::SubscribeCommit) -> Result<(), ApiError> {
        if commit.commit_id == 0 {
            return Err(ApiError::invalid("commit.commit_id", "commits are numbered from 1"));
        }
        if !commit.offsets.is_empty() {
            check::offsets(&commit.offsets, "commit.offsets")?;
        }
        let id = commit.commit_id;
        let now = self.member.epoch();
        let epoch = commit.member_epoch.map_or(now, MemberEpoch);
        if epoch <= MemberEpoch::JOIN && commit.member_epoch.is_some() {
            return Err(ApiError::invalid("commit.member_epoch", "the epoch of an assignment is 1 or more"));
        }
        if epoch > now {
            let message = format!("the member is at epoch {now}, not {epoch}");
            let error =
                ApiError::new(ErrorCode::FencedMemberEpoch, message).with_field("commit.member_epoch");
            let error = Some(error.to_proto());
            self.commits.push(Queued::Rejected(v1::SubscribeCommitted {
                commit_id: id,
                failures: vec![],
                error,
            }));
            return Ok(());
        }
        let (mut offsets, failures) = match commit.offsets.is_empty() {
            true => (self.uncommitted(|_| true), Vec::new()),
            // The member is not in the group, so the whole commit will be refused.
            false if now <= MemberEpoch::JOIN => (commit.offsets, Vec::new()),
            false => self.may_commit(commit.offsets),
        };
        // The client has processed what it commits itself. A later automatic commit must not go back.
        for offset in &mut offsets {
            if let Some(at) = self.partitions.find(&offset.topic, offset.partition) {
                // The stream knows the epoch of what it has sent, even if the leader has changed since.
                let sent = self.partitions.get(&at).filter(|part| offset.offset <= part.next);
                offset.leader_epoch = offset.leader_epoch.or(sent.and_then(|part| part.epoch));
                let epoch = offset.leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch);
                self.positions.done_to(&at, Position::new(Offset(offset.offset), epoch));
            }
        }
        self.commits.push(Queued::Commit { id, epoch, offsets, failures });
        Ok(())
    }

    /// Separates the offsets that belong to an earlier assignment of the partition. They are refused, as if
    /// they had arrived after the member lost the partition, because another member may have continued since.
    /// The epoch is not enough to detect them, as it can be the same again.
    fn may_commit(
        &self,
        offsets: Vec<v1::OffsetToCommit>,
    ) -> (Vec<v1::OffsetToCommit>, Vec<v1::CommitResult>) {
        let may = |offset: &v1::OffsetToCommit| {
            let part =
                self.partitions.find(&offset.topic, offset.partition).and_then(|at| self.partitions.get(&at));
            // An offset that was not sent yet may belong to a deleted topic with the same name, if the commit
            // has no topic id.
            let is_of_this = |next| {
                offset.offset <= next
                    || !offset.topic_id.is_empty()
                    || !self.partitions.had_deleted(&offset.topic, offset.partition)
            };
            part.is_some_and(|part| part.may_commit(offset.offset) && is_of_this(part.next))
        };
        let (may, may_not): (Vec<_>, Vec<_>) = offsets.into_iter().partition(may);
        let message = "the member does not have the partition, or got it again at a later offset; \
                       seek to commit an earlier one";
        let error = ApiError::new(ErrorCode::StaleMemberEpoch, message).to_proto();
        let failures =
            may_not.into_iter().map(|offset| failure((offset.topic, offset.partition), &error)).collect();
        (may, failures)
    }

    pub(super) fn revoked(&mut self, id: u64) {
        // An unknown revocation has expired, and the client was told.
        let Some(Revocation { partitions, .. }) = self.revocations.remove(&id) else { return };
        if self.options.auto_commit.is_some() {
            // With this command the client has processed everything it got of these partitions. If it reports
            // exact counts, only those count.
            if !self.progress.has_exact_count() {
                partitions.iter().for_each(|at| self.positions.done(at));
            }
            let offsets = self.uncommitted(|at| partitions.contains(at));
            self.commit_automatically(offsets);
        }
        self.commits.push(Queued::GiveBack(partitions));
    }

    pub(super) fn seek(&mut self, seek: v1::SubscribeSeek) -> Result<(), ApiError> {
        if seek.positions.len() > check::MAX_PARTITIONS {
            let message = format!("name at most {} partitions", check::MAX_PARTITIONS);
            return Err(ApiError::invalid("seek.positions", message));
        }
        if seek.positions.iter().any(|position| position.offset < 0) {
            return Err(ApiError::invalid("seek.positions.offset", "an offset must be 0 or more"));
        }
        self.seeks += 1;
        let mut reading = Vec::new();
        let mut moved = Partitions::new();
        for position in seek.positions {
            let at = self.partitions.find(&position.topic, position.partition);
            let part = at.and_then(|at| Some((at, self.partitions.get_mut(&at)?)));
            match part {
                Some((at, part))
                    if matches!(part.state, State::Reading | State::NoOffset)
                        || (part.state == State::Failed && part.has_position()) =>
                {
                    part.state = State::Reading;
                    part.next = position.offset;
                    part.epoch = None;
                    part.first_offset = None;
                    moved.insert(at);
                    if !part.is_paused {
                        reading.push(partition_at(&at, &position.topic, position.offset, None));
                    }
                    self.positions.seek(&at, Offset(position.offset));
                }
                Some((_, part)) if part.state != State::Revoking => {
                    part.seek_to = Some(position.offset);
                    part.first_offset = None;
                }
                // The member may have lost the partition while the command was on its way.
                _ => self.reject_seek(position),
            }
        }
        self.progress.forget(&moved);
        if !reading.is_empty() {
            self.relay.assign(reading);
        }
        Ok(())
    }

    pub(super) fn reject_seek(&mut self, position: v1::PartitionPosition) {
        let message = "the partition is not assigned to the member, or no longer";
        let error = ApiError::new(ErrorCode::StaleMemberEpoch, message).with_field("seek.positions");
        self.send_without_records(partition_error(position.topic, position.partition, self.seeks, &error));
    }

    pub(super) fn pause(&mut self, topics: &[v1::TopicPartitions]) {
        let mut paused = Vec::new();
        for at in self.partitions.find_all(topics) {
            if let Some(part) = self.partitions.get_mut(&at) {
                part.is_paused = true;
                paused.extend(part.key(&at));
            }
        }
        self.relay.unassign(paused);
    }

    pub(super) fn resume(&mut self, topics: &[v1::TopicPartitions]) {
        let mut resumed = Vec::new();
        for at in self.partitions.find_all(topics) {
            let Some(part) = self.partitions.get_mut(&at).filter(|part| part.is_paused) else { continue };
            part.is_paused = false;
            if part.state == State::Reading
                && let Some(topic) = &part.topic
            {
                resumed.push(partition_at(&at, topic.as_str(), part.next, part.epoch));
            }
        }
        if !resumed.is_empty() {
            self.relay.assign(resumed);
        }
    }

    /// The client has closed its side. The member leaves the group when its commits are durable.
    pub fn client_finished(&mut self) {
        self.has_client_finished = true;
        let all: Partitions = self.partitions.iter().map(|(at, _)| *at).collect();
        self.stop_reading(&all);
        if self.options.auto_commit.is_some() {
            let offsets = self.uncommitted(|_| true);
            self.commit_automatically(offsets);
        }
        self.commits.push(Queued::Leave);
    }
}
