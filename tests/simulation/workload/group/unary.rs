//! A member that uses unary calls: Join, Poll with a cursor, CommitOffsets and Leave. Each call may use
//! another broker.

use super::heartbeat_member::accepted;
use super::member_slot::{MemberSlot, Place, Places};
use crate::checker::{CommitId, HoldId, Partition, Process};
use crate::dice::Dice;
use crate::run_state::{Phase, number};
use crate::workload::api::deadline;
use std::time::Duration;
use thalweg_client::proto;
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep};

/// Time limit of one poll.
const POLL: Duration = Duration::from_secs(1);
/// How long a member pauses: sometimes longer than its session.
const AWAY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(12));

/// Runs a member until `life` or the run ends.
pub async fn live(slot: &MemberSlot, dice: &mut Dice, life: Duration) {
    let (process, id) = slot.process();
    let mut member = Member { slot, process, id, places: Places::new(), cursor: Vec::new(), epoch: 0 };
    if let Err(code) = member.run(dice, Instant::now() + life).await {
        slot.say(&member.id, "gave up", &code);
    }
    member.places.values().for_each(|place| slot.end_hold(place.hold));
}

struct Member<'a> {
    slot: &'a MemberSlot,
    process: Process,
    id: String,
    places: Places,
    cursor: Vec<u8>,
    epoch: i32,
}

impl Member<'_> {
    async fn run(&mut self, dice: &mut Dice, end: Instant) -> Result<(), ErrorCode> {
        let slot = self.slot;
        let request = proto::JoinRequest { options: Some(slot.options(&self.id)) };
        let mut service = slot.api.service();
        let call = async move { service.join(deadline(request)).await };
        let joined = slot.api.within(Duration::ZERO, call).await.map_err(|error| error.code)?;
        (self.cursor, self.epoch) = (joined.cursor.to_vec(), joined.member_epoch);
        while slot.run_state.phase() < Phase::Done && (slot.is_calm() || Instant::now() < end) {
            let polled = self.poll().await;
            if let Err(code) = polled {
                slot.say(&self.id, "not polled", &code);
                match code {
                    ErrorCode::UnknownMember | ErrorCode::FencedMemberEpoch => return Err(code),
                    // Repeat the call with the same cursor, at another broker.
                    _ => sleep(Duration::from_millis(300)).await,
                }
                continue;
            }
            if !slot.group.auto && dice.chance(60) {
                self.commit().await;
            }
            if !slot.is_calm() && dice.chance(6) {
                sleep(dice.time(AWAY.0, AWAY.1)).await;
                // The member does not know what has happened meanwhile.
                if !slot.group.auto {
                    self.commit().await;
                }
            }
            if dice.chance(10) {
                slot.api.turn();
            }
        }
        if !slot.is_calm() && dice.chance(55) {
            self.commit().await;
            self.places.values().for_each(|place| slot.end_hold(place.hold));
            let request = proto::LeaveRequest {
                group_id: slot.group.name.to_owned(),
                member_id: self.id.clone(),
                leaving_epoch: Some(self.epoch),
                ..Default::default()
            };
            let mut service = slot.api.service();
            let call = async move { service.leave(deadline(request)).await };
            slot.api.within(Duration::ZERO, call).await.map_err(|error| error.code)?;
        }
        Ok(())
    }

    async fn poll(&mut self) -> Result<(), ErrorCode> {
        let slot = self.slot;
        let request = proto::PollRequest {
            group_id: slot.group.name.to_owned(),
            member_id: self.id.clone(),
            cursor: self.cursor.clone().into(),
            max_wait_ms: Some(POLL.as_millis() as u32),
            ..Default::default()
        };
        let mut service = slot.api.service();
        let call = async move { service.poll(deadline(request)).await };
        let answer = slot.api.within(POLL, call).await.map_err(|error| error.code)?;
        (self.cursor, self.epoch) = (answer.cursor.to_vec(), answer.member_epoch);
        // Revoked partitions are given back with the poll that was answered.
        for partition in named(&answer.lost) {
            if let Some(place) = self.places.remove(&partition) {
                slot.end_hold(place.hold);
            }
        }
        for partition in named(&answer.assigned) {
            let (hold, session) = slot.begin_hold(self.process, partition, Some(self.epoch), false);
            let place = Place { hold, session, next: None, committed: None };
            if let Some(before) = self.places.insert(partition, place) {
                slot.end_hold(before.hold);
            }
        }
        for data in &answer.partitions {
            if let Some(error) = &data.error {
                slot.say(&self.id, "not read", &error.message);
                continue;
            }
            let Some((partition, records, next)) = slot.records(data) else { continue };
            let Some(place) = self.places.get_mut(&partition) else { continue };
            slot.note_poll(self.process, place.session, partition, records);
            place.next = Some(next);
        }
        let revoking = named(&answer.revoking);
        if !revoking.is_empty() {
            if !slot.group.auto {
                self.commit().await;
            }
            for partition in revoking {
                if let Some(place) = self.places.remove(&partition) {
                    slot.end_hold(place.hold);
                }
            }
        }
        Ok(())
    }

    /// Commits the received records.
    async fn commit(&mut self) {
        let slot = self.slot;
        let mut commits: Vec<(Partition, HoldId, CommitId, i64)> = Vec::new();
        for (partition, place) in &self.places {
            let Some(next) = place.next.filter(|next| Some(*next) != place.committed) else { continue };
            commits.push((*partition, place.hold, slot.begin_commit(place.hold, next), next));
        }
        if commits.is_empty() {
            return;
        }
        let mut request = proto::CommitOffsetsRequest {
            group_id: slot.group.name.to_owned(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            ..Default::default()
        };
        if self.places.values().all(|place| place.next.is_some()) {
            request.cursor = self.cursor.clone().into();
        } else {
            // The cursor also covers partitions without records so far. Their start offsets are only in the
            // cursor, but the history needs them.
            request.offsets =
                commits.iter().filter_map(|(partition, _, _, next)| offset(*partition, *next)).collect();
        }
        let mut service = slot.api.service();
        let call = async move { service.commit_offsets(deadline(request)).await };
        match slot.api.within(Duration::ZERO, call).await {
            Ok(answer) => {
                let accepted = accepted(&answer);
                for (partition, hold, commit, offset) in commits {
                    if accepted.contains(&partition) {
                        slot.end_commit(commit);
                        if let Some(place) =
                            self.places.get_mut(&partition).filter(|place| place.hold == hold)
                        {
                            place.committed = Some(offset);
                        }
                    }
                }
            }
            Err(error) => slot.say(&self.id, "not committed", &error),
        }
    }
}

fn offset(partition: Partition, offset: i64) -> Option<proto::OffsetToCommit> {
    let (_, topic, index) = crate::run_state::partitions().find(|(number, ..)| *number == partition)?;
    Some(proto::OffsetToCommit { topic: topic.to_owned(), partition: index, offset, ..Default::default() })
}

/// Returns the partitions of an answer.
pub fn named(topics: &[proto::TopicPartitions]) -> Vec<Partition> {
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (&topic.topic, *index)));
    all.filter_map(|(topic, index)| number(topic, index)).collect()
}
