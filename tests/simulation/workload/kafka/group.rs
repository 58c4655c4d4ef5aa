//! Members of one group with Kafka's two protocols. Each new member chooses one, so the group changes between them.

use super::{Client, Place, RETRY_PAUSE, View};
use crate::checker::{Hold, Poll};
use crate::run_state::{KAFKA_GROUP, Phase, TOPICS, partitions};
use kafka_wire::consumer_group_heartbeat_request::TopicPartitions;
use kafka_wire::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_wire::{ConsumerGroupHeartbeatRequest, LeaveGroupRequest, MetadataRequest, OffsetFetchRequest};
use std::rc::Rc;
use std::time::Duration;
use thalweg_group_rules::classic::{ConsumerAssignment, ConsumerSubscription};
use thalweg_tests::kafka::{self, code};
use thalweg_tests::kafka_message;
use tokio::time::{Instant, sleep, timeout};

/// What a member knows about itself.
#[derive(Default, Clone, PartialEq)]
struct Member {
    is_classic: bool,
    id: String,
    /// Its generation in the classic protocol, or its epoch.
    epoch: i32,
    assigned: Vec<Place>,
    /// Whether another member must take its place.
    must_end: bool,
}

impl Member {
    fn who(&self) -> (&str, &str, i32) {
        (KAFKA_GROUP.name, &self.id, self.epoch)
    }
}

impl Client {
    /// Runs one member after another. The last one stays.
    pub(super) async fn consume(mut self) {
        self.run_state.reached(Phase::Faults).await;
        let mut readers = Vec::from_iter(partitions().map(|_| Client::new(&self.run_state, &self.brokers)));
        while self.run_state.phase() < Phase::Done {
            let is_classic = self.dice.chance(70);
            let id =
                if is_classic { String::new() } else { format!("member-{}", self.run_state.process().0) };
            let mut member = Member { is_classic, id, ..Member::default() };
            let end = Instant::now() + self.dice.time(Duration::from_secs(8), Duration::from_secs(70));
            while self.stays(end) && !member.must_end {
                let joined =
                    if is_classic { self.join(&mut member).await } else { self.heartbeat(&mut member).await };
                match joined {
                    Some(()) => self.work(&mut member, &mut readers, end).await,
                    None => sleep(RETRY_PAUSE).await,
                }
            }
            // The others end like a killed process.
            if self.dice.chance(if is_classic { 50 } else { 80 }) {
                self.leave(member).await;
            }
        }
    }

    fn stays(&self, end: Instant) -> bool {
        let phase = self.run_state.phase();
        phase < Phase::Done && (Instant::now() < end || phase >= Phase::Finish)
    }

    async fn leave(&mut self, member: Member) {
        let (group_id, member_id) = (KAFKA_GROUP.name.into(), member.id.into());
        if member.is_classic {
            self.call(2, &kafka_message!(LeaveGroupRequest { group_id: group_id, member_id: member_id }))
                .await;
        } else {
            let request = kafka_message!(ConsumerGroupHeartbeatRequest {
                group_id: group_id,
                member_id: member_id,
                member_epoch: -1
            });
            self.call(1, &request).await;
        }
    }

    /// Takes a classic member through a round.
    async fn join(&mut self, member: &mut Member) -> Option<()> {
        let mut request = kafka::join_request(KAFKA_GROUP.name, &member.id);
        let topics = Vec::from(TOPICS.map(|topic| topic.name));
        request.protocols[0].metadata = ConsumerSubscription { topics, owned: Vec::new() }.encode();
        let joined = self.call(9, &request).await?;
        match joined.error_code {
            0 | code::MEMBER_ID_REQUIRED => member.id = joined.member_id.to_string(),
            code::UNKNOWN_MEMBER_ID => member.id.clear(),
            code => assert!(
                [code::COORDINATOR_NOT_AVAILABLE, code::REBALANCE_IN_PROGRESS].contains(&code),
                "a member gives up after the code {code}"
            ),
        }
        if joined.error_code != 0 {
            return None;
        }
        member.epoch = joined.generation_id;
        let assignments = joined.members.iter().enumerate().map(|(at, one)| {
            let share = partitions().skip(at).step_by(joined.members.len());
            let share = share.map(|(_, topic, index)| (topic, vec![index]));
            (&*one.member_id, ConsumerAssignment::encode(&share.collect()))
        });
        let synced = self.call(5, &kafka::sync_request(member.who(), assignments.collect())).await?;
        assert!(
            [0, 15, 22, 25, 27].contains(&synced.error_code),
            "a member gives up after the code {}",
            synced.error_code
        );
        let assigned =
            ConsumerAssignment::decode(&synced.assignment).expect("the assignment is intact").partitions;
        let has =
            |place: &Place| assigned.iter().any(|(topic, all)| *topic == place.1 && all.contains(&place.2));
        member.assigned = partitions().filter(has).collect();
        (synced.error_code == 0).then_some(())
    }

    /// Sends a heartbeat with `group.protocol=consumer`. It confirms the last assignment, and may bring the next.
    async fn heartbeat(&mut self, member: &mut Member) -> Option<()> {
        let topics = self.call(12, &kafka_message!(MetadataRequest { topics: None })).await?.topics;
        let id_of = |place: &Place| {
            topics.iter().find(|topic| topic.name.as_deref() == Some(place.1)).map(|topic| topic.topic_id)
        };
        let owned = member.assigned.iter().filter_map(|place| {
            Some(kafka_message!(TopicPartitions { topic_id: id_of(place)?, partitions: vec![place.2] }))
        });
        let request = kafka_message!(ConsumerGroupHeartbeatRequest {
            group_id: KAFKA_GROUP.name.into(),
            member_id: member.id.as_str().into(),
            member_epoch: member.epoch,
            rebalance_timeout_ms: 10_000,
            subscribed_topic_names: Some(TOPICS.map(|topic| topic.name.into()).into()),
            topic_partitions: Some(owned.collect())
        });
        let answer = self.call(1, &request).await?;
        match answer.error_code {
            0 => member.epoch = answer.member_epoch,
            code::UNKNOWN_MEMBER_ID | code::FENCED_MEMBER_EPOCH => member.must_end = true,
            code => assert!([14, 15].contains(&code), "a member gives up after the code {code}"),
        }
        if let Some(assigned) = answer.assignment.map(|assignment| assignment.topic_partitions) {
            let has = |place: &Place| {
                assigned
                    .iter()
                    .any(|one| Some(one.topic_id) == id_of(place) && one.partitions.contains(&place.2))
            };
            member.assigned = partitions().filter(has).collect();
        }
        (answer.error_code == 0).then_some(())
    }

    /// Sends a heartbeat, and returns whether the member goes on as it is.
    async fn keeps_assignment(&mut self, member: &mut Member) -> bool {
        if member.is_classic {
            return self
                .call(4, &kafka::heartbeat_request(member.who()))
                .await
                .is_some_and(|beat| beat.error_code == 0);
        }
        let before = member.clone();
        self.heartbeat(member).await.is_some() && *member == before
    }

    /// Reads and commits the assigned partitions until the generation or the member ends.
    async fn work(&mut self, member: &mut Member, readers: &mut [Client], end: Instant) {
        let run_state = Rc::clone(&self.run_state);
        let (process, mut holds) = (run_state.process(), Vec::new());
        for &place in &member.assigned {
            // A member that cannot reach the coordinator reads on. Generations begin again in an empty group.
            let (session, from, group) = (run_state.session(), run_state.now(), KAFKA_GROUP.group);
            let hold = Hold {
                group,
                process,
                session,
                partition: place.0,
                epoch: None,
                start: None,
                from,
                until: None,
                punctual: false,
            };
            holds.push((place, session, run_state.history.borrow_mut().groups.hold(hold), None));
        }
        let mut turn = 0;
        loop {
            if !self.keeps_assignment(member).await || !self.stays(end) {
                break;
            }
            let at = turn % holds.len().max(1);
            turn += 1;
            let Some((place, session, hold, position)) = holds.get_mut(at) else {
                sleep(Duration::from_secs(1)).await;
                continue;
            };
            let Some(position) = position else {
                *position = self.committed(*place).await;
                position.iter().for_each(|start| run_state.history.borrow_mut().groups.begins(*hold, *start));
                continue;
            };
            let fetched = timeout(
                Duration::from_secs(3),
                readers[place.0.0 as usize].fetch(*place, position, View::Plain),
            )
            .await;
            let Some(records) = fetched.ok().flatten().filter(|records| !records.is_empty()) else {
                continue;
            };
            // A fetch returns one segment at most. At the end, a member catches up before it waits for quiet partitions.
            if run_state.phase() >= Phase::Finish {
                turn = at;
            }
            let poll = Poll { process, session: *session, partition: place.0, at: run_state.now(), records };
            run_state.history.borrow_mut().polls.push(poll);
            let commit = run_state.history.borrow_mut().groups.commit(*hold, *position, run_state.now());
            match self.call(9, &kafka::commit_request(member.who(), place.1, place.2, *position)).await {
                Some(answer) if answer.topics[0].partitions[0].error_code == 0 => {
                    run_state.history.borrow_mut().groups.committed(commit, run_state.now())
                }
                // A commit of unknown outcome could overtake the next one of the same member.
                _ => {
                    member.must_end = true;
                    break;
                }
            }
        }
        for (_, _, hold, _) in holds {
            run_state.history.borrow_mut().groups.ends(hold, run_state.now());
        }
    }

    /// Where the group continues in a partition.
    async fn committed(&mut self, (_, topic, index): Place) -> Option<i64> {
        let wanted =
            kafka_message!(OffsetFetchRequestTopic { name: topic.into(), partition_indexes: vec![index] });
        let request = kafka_message!(OffsetFetchRequest {
            group_id: KAFKA_GROUP.name.into(),
            topics: Some(vec![wanted])
        });
        let mut answer = self.call(7, &request).await.filter(|answer| answer.error_code == 0)?;
        let found = answer.topics.remove(0).partitions.remove(0);
        (found.error_code == 0).then_some(found.committed_offset.max(0))
    }
}
