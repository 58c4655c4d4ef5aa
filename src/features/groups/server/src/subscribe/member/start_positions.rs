//! Finds the start offsets of new partitions, and new offsets for partitions whose offset was outside the
//! log.

use super::{Found, START_RETRY_PAUSE, StreamMember, partition_at};
use crate::poll::partition_error;
use crate::start_offsets::{self, Start, StartQuery};
use crate::subscribe::partitions::{MemberPartitions, State};
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::v1;
use thalweg_proto::v1::subscribe_response::Event as ClientEvent;
use thalweg_types::group::positions::Position;
use thalweg_types::{LeaderEpoch, Offset, TopicIdPartition};
use tokio::time::Instant;

impl StreamMember {
    pub(super) fn start_query(&self) -> StartQuery {
        StartQuery {
            group: self.options.group.clone(),
            member: self.options.member.clone(),
            epoch: self.member.epoch(),
            life: Some(self.options.life),
            reset: self.options.reset,
            isolation: self.options.isolation,
            leader_timeout: start_offsets::LEADER_TIMEOUT,
        }
    }

    pub(super) fn find_new_starts(&mut self) {
        self.versions.mark_unchanged();
        let job = self.new_number();
        let named = self.partitions.look_up_names(&self.groups.context.metadata.snapshot(), job);
        if named.is_empty() {
            return;
        }
        let groups = Arc::clone(&self.groups);
        let caller = self.caller.clone();
        let query = self.start_query();
        self.start_lookups.push(Box::pin(async move {
            let outcome = start_offsets::find(&groups, &caller, &query, named.clone()).await;
            Found { job, named, is_reset: false, outcome }
        }));
    }

    pub(super) fn find_reset_offset(&mut self, at: TopicIdPartition) {
        let job = self.new_number();
        let Some(part) = self.partitions.get_mut(&at) else { return };
        let Some(topic) = part.topic.clone() else { return };
        part.state = State::Finding(job);
        let groups = Arc::clone(&self.groups);
        let caller = self.caller.clone();
        let query = self.start_query();
        self.start_lookups.push(Box::pin(async move {
            let named = vec![(at, topic.clone())];
            let mut next = start_offsets::reset(&groups, &caller, &query, &named).await;
            let next = next.pop().unwrap_or(Ok(None));
            let outcome = Ok(vec![Start::of_reset((at, topic), next)]);
            Found { job, named, is_reset: true, outcome }
        }));
    }

    pub(super) fn starts_found(&mut self, found: Found) {
        if self.has_client_finished {
            return;
        }
        let Found { job, named, is_reset, outcome } = found;
        let wanted = |parts: &mut MemberPartitions, at: &TopicIdPartition| {
            parts.get_mut(at).is_some_and(|part| part.state == State::Finding(job))
        };
        let starts = match outcome {
            Ok(starts) => starts,
            Err(error) => {
                tracing::debug!(group = %self.options.group, %error, "cannot find start offsets; trying again");
                for (at, _) in named {
                    if wanted(&mut self.partitions, &at) {
                        self.retry_later(&at, START_RETRY_PAUSE);
                    }
                }
                return;
            }
        };
        let mut announced = Vec::new();
        let mut reading = Vec::new();
        let mut without_offset = Vec::new();
        for Start { at, topic, committed, epoch, next } in starts {
            if !wanted(&mut self.partitions, &at) {
                continue;
            }
            let Some(part) = self.partitions.get_mut(&at) else { continue };
            let seek_to = part.seek_to.take();
            // The first start offset is where the assignment begins, unless the client has sought.
            let found = if seek_to.is_none() { next.as_ref().ok().copied().flatten() } else { None };
            part.first_offset = match part.is_announced {
                false => found,
                // If the log has lost records, reading may continue before the first start offset.
                true => part.first_offset.map(|first_offset| found.unwrap_or(first_offset).min(first_offset)),
            };
            let next = match (seek_to, next) {
                (Some(seek_to), _) => Some(seek_to),
                (None, Ok(next)) => next,
                (None, Err(error)) => {
                    tracing::debug!(%topic, %error, "cannot find a start offset; trying again");
                    self.retry_later(&at, START_RETRY_PAUSE);
                    continue;
                }
            };
            part.next = next.unwrap_or(Offset::NONE.get());
            part.epoch = if seek_to.is_none() || next == committed { epoch } else { None };
            part.state = if next.is_some() { State::Reading } else { State::NoOffset };
            if !part.is_announced {
                part.is_announced = true;
                announced.push(v1::AssignedPartition {
                    topic_id: at.topic.0.to_vec().into(),
                    topic: topic.to_string(),
                    partition: at.partition.get(),
                    offset: part.next,
                });
            }
            match next {
                Some(offset) if !part.is_paused => {
                    reading.push(partition_at(&at, topic.as_str(), offset, part.epoch));
                }
                Some(_) => {}
                None => without_offset.push(partition_error(&topic, at, &start_offsets::no_start_offset())),
            }
            if is_reset {
                self.positions.seek(&at, Offset(next.unwrap_or(-1)));
                self.progress.forget(&[at].into());
            } else {
                let epoch = part.epoch.map_or(LeaderEpoch::NONE, LeaderEpoch);
                let begin = Position::new(Offset(next.unwrap_or(-1)), epoch);
                self.positions.assign(at, begin, committed.map(Offset));
            }
        }
        if !announced.is_empty() {
            let member_epoch = self.member.epoch().0;
            self.events.push_back(ClientEvent::Assigned(v1::SubscribeAssigned {
                partitions: announced,
                member_epoch,
            }));
        }
        for data in without_offset {
            self.send_without_records(data);
        }
        if !reading.is_empty() {
            self.relay.assign(reading);
        }
    }

    pub(super) fn retry_later(&mut self, at: &TopicIdPartition, pause: Duration) {
        if let Some(part) = self.partitions.get_mut(at) {
            part.state = State::Failed;
            self.retry_at.get_or_insert(Instant::now() + pause);
        }
    }

    pub(super) fn retry_failed(&mut self) {
        let mut reading = Vec::new();
        for at in self.partitions.retry_failed() {
            let part = self.partitions.get_mut(&at).filter(|part| !part.is_paused);
            let placed = part.and_then(|part| {
                Some(partition_at(&at, part.topic.as_ref()?.as_str(), part.next, part.epoch))
            });
            reading.extend(placed);
        }
        if !reading.is_empty() && !self.has_client_finished {
            self.relay.assign(reading);
        }
        self.lookup_due = true;
    }
}
