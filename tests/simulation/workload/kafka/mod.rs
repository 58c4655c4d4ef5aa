//! Clients with Kafka's protocol: idempotent producers with several batches in flight, readers that leave out
//! aborted records themselves, and members of a classic group. They act as the Java client does.

use super::read::View;
use super::{decode, encode};
use crate::checker::{Hold, Partition, Poll, Promise, Value};
use crate::credentials::ADMIN_TOKEN;
use crate::dice::Dice;
use crate::net;
use crate::run_state::{CLASSIC_GROUP, Phase, RunState, partitions};
use bytes::Bytes;
use kafka_wire::fetch_response::PartitionData;
use kafka_wire::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_wire::{
    InitProducerIdRequest, LeaveGroupRequest, MetadataRequest, OffsetFetchRequest, ProduceRequest,
    RequestResponsePair,
};
use kafka_wire_core::{KafkaDecode, KafkaEncode};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use thalweg_core::batch::{BatchBuilder, BatchIter, ProducerStamp};
use thalweg_core::compression::Compression;
use thalweg_core::{ProducerEpoch, ProducerId, Sequence, Timestamp};
use thalweg_tests::kafka::{self, KafkaConnection, code};
use thalweg_tests::kafka_message;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// How long a client waits for an answer. A join waits for the other members too.
const PATIENCE: Duration = Duration::from_secs(12);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Starts the clients of one machine. The tasks that are returned end when the run must finish.
pub fn start(
    run_state: &Rc<RunState>,
    brokers: &[String],
    has_groups: bool,
    has_transactions: bool,
) -> Vec<JoinHandle<()>> {
    let client = || Client::new(run_state, brokers);
    let mut tasks = vec![
        tokio::task::spawn_local(client().produce()),
        tokio::task::spawn_local(client().read(View::Plain)),
    ];
    if has_transactions {
        tasks.extend(
            [View::Committed, View::Uncommitted].map(|view| tokio::task::spawn_local(client().read(view))),
        );
    }
    if has_groups {
        tokio::task::spawn_local(client().consume());
    }
    tasks
}

/// A client with one connection at a time.
pub(super) struct Client {
    run_state: Rc<RunState>,
    dice: Dice,
    brokers: Vec<String>,
    connection: Option<KafkaConnection<turmoil::net::TcpStream>>,
}

/// A partition with its topic and index.
type Place = (Partition, &'static str, i32);

impl Client {
    pub(super) fn new(run_state: &Rc<RunState>, brokers: &[String]) -> Client {
        Client {
            run_state: Rc::clone(run_state),
            dice: run_state.dice(),
            brokers: brokers.to_vec(),
            connection: None,
        }
    }

    /// Ends the connection. The next call goes to any broker.
    pub(super) fn disconnect(&mut self) {
        self.connection = None;
    }

    async fn connect(&mut self, endpoint: String) -> Option<()> {
        let stream = timeout(Duration::from_secs(3), net::connect(endpoint)).await.ok()?.ok()?;
        let mut connection = KafkaConnection::new(stream);
        let code = timeout(PATIENCE, connection.log_in("admin", ADMIN_TOKEN)).await.ok()?.ok()?;
        assert_eq!(code, 0, "a client gives up after a refused login");
        self.connection = Some(connection);
        Some(())
    }

    /// Calls the broker of the connection, or any. After a failure there is no connection.
    pub(super) async fn call<R>(&mut self, version: i16, request: &R) -> Option<R::Response>
    where
        R: RequestResponsePair<Response: KafkaDecode> + KafkaEncode,
    {
        if self.connection.is_none() {
            sleep(RETRY_PAUSE).await;
            let endpoint = self.dice.pick(&self.brokers).clone();
            self.connect(endpoint).await?;
        }
        let mut connection = self.connection.take()?;
        let response = timeout(PATIENCE, connection.call(version, request)).await.ok()?.ok()?;
        self.connection = Some(connection);
        Some(response)
    }

    /// Connects to the leader of a partition.
    pub(super) async fn find_leader(&mut self, topic: &str, index: i32) -> Option<()> {
        self.connection = None;
        let answer = self.call(12, &kafka_message!(MetadataRequest { topics: None })).await?;
        self.connection = None;
        let topic = answer.topics.iter().find(|found| found.name.as_deref() == Some(topic))?;
        let leader = topic.partitions.iter().find(|partition| partition.partition_index == index)?.leader_id;
        let broker = answer.brokers.iter().find(|broker| broker.node_id == leader)?;
        self.connect(format!("{}:{}", broker.host, broker.port)).await
    }

    fn is_over(&self, end: Instant) -> bool {
        Instant::now() >= end || self.run_state.phase() >= Phase::Finish
    }

    /// Runs one producer after another. Each writes to one partition.
    async fn produce(mut self) {
        self.run_state.reached(Phase::Faults).await;
        while self.run_state.phase() < Phase::Finish {
            let answer =
                self.call(5, &kafka_message!(InitProducerIdRequest { transactional_id: None })).await;
            match answer.filter(|answer| answer.error_code == 0) {
                Some(answer) => self.produce_as(ProducerId(answer.producer_id)).await,
                None => self.connection = None,
            }
        }
    }

    async fn produce_as(&mut self, producer_id: ProducerId) {
        let (run_state, place) = (Rc::clone(&self.run_state), *self.dice.pick(&Vec::from_iter(partitions())));
        let (process, end) = (
            run_state.process(),
            Instant::now() + self.dice.time(Duration::from_secs(5), Duration::from_secs(40)),
        );
        let (mut unacknowledged, mut sequence) = (VecDeque::new(), 0);
        self.connection = None;
        while !self.is_over(end) {
            for _ in 0..self.dice.between(1, 5).min(5 - unacknowledged.len() as u64) {
                let (value, mut batch) = (run_state.value(), BatchBuilder::new(Compression::None, 1 << 20));
                batch.append(Timestamp(1), None, Some(&encode(value, 60)), &[]);
                let stamp = ProducerStamp {
                    producer_id,
                    producer_epoch: ProducerEpoch(0),
                    base_sequence: Sequence(sequence),
                    transactional: false,
                };
                let send = run_state.history.borrow_mut().invoke(
                    run_state.now(),
                    process,
                    place.0,
                    value,
                    Promise::FULL,
                );
                unacknowledged
                    .push_back((send, kafka::produce_request(place.1, place.2, -1, batch.finish(stamp))));
                sequence += 1;
            }
            if self.connection.is_none() && self.find_leader(place.1, place.2).await.is_none() {
                continue;
            }
            let mut connection = self.connection.take().expect("the leader was found");
            let exchange = async {
                for (_, request) in &unacknowledged {
                    connection.send(12, request).await?;
                }
                while let Some((send, _)) = unacknowledged.front() {
                    let result = connection
                        .receive::<ProduceRequest>(12)
                        .await?
                        .responses
                        .remove(0)
                        .partition_responses
                        .remove(0);
                    match result.error_code {
                        0 => run_state.history.borrow_mut().ok(
                            *send,
                            run_state.now(),
                            Some(result.base_offset),
                        ),
                        code::DUPLICATE_SEQUENCE_NUMBER => {
                            run_state.history.borrow_mut().ok(*send, run_state.now(), None)
                        }
                        code => return Ok(code),
                    }
                    unacknowledged.pop_front();
                }
                Ok::<_, std::io::Error>(0)
            };
            match timeout(PATIENCE, exchange).await {
                Ok(Ok(0)) => self.connection = Some(connection),
                // The log has lost records of the producer. A client goes on with another id.
                Ok(Ok(45 | 59)) => return,
                Ok(Ok(code)) => assert!(
                    [3, 6, 7, 19, 20, 56].contains(&code),
                    "a producer gives up after the code {code}"
                ),
                Ok(Err(_)) | Err(_) => {}
            }
            sleep(self.dice.time(Duration::from_millis(100), Duration::from_secs(2))).await;
        }
    }

    /// Reads a partition once. Returns the records that the reader sees, and moves its position.
    async fn fetch(&mut self, place: Place, position: &mut i64, view: View) -> Option<Vec<(i64, Value)>> {
        if self.connection.is_none() {
            self.find_leader(place.1, place.2).await?;
        }
        let mut request = kafka::fetch_request(place.1, place.2, *position);
        request.isolation_level = i8::from(view == View::Committed);
        request.topics[0].partitions[0].partition_max_bytes = *self.dice.pick(&[1, 2_000, 1 << 20]);
        let data = self.call(12, &request).await?.responses.remove(0).partitions.remove(0);
        if data.error_code != 0 {
            assert!(
                [1, 3, 6, 56, 78].contains(&data.error_code),
                "a consumer gives up after the code {}",
                data.error_code
            );
            self.connection = None;
            return None;
        }
        Some(visible(&data, position))
    }

    /// Reads one partition after another, each from its start.
    async fn read(mut self, view: View) {
        self.run_state.reached(Phase::Faults).await;
        while self.run_state.phase() < Phase::Finish {
            let (process, place) = (self.run_state.process(), *self.dice.pick(&view.partitions()));
            let (mut position, end) =
                (0, Instant::now() + self.dice.time(Duration::from_secs(5), Duration::from_secs(40)));
            self.connection = None;
            while !self.is_over(end) {
                if let Some(records) =
                    self.fetch(place, &mut position, view).await.filter(|records| !records.is_empty())
                {
                    let poll =
                        Poll { process, session: 0, partition: place.0, at: self.run_state.now(), records };
                    view.polls(&self.run_state, |polls| polls.push(poll));
                }
            }
        }
    }

    /// Runs one member of the classic group after another. The last one stays.
    async fn consume(mut self) {
        self.run_state.reached(Phase::Faults).await;
        let reader = |_| Client {
            run_state: Rc::clone(&self.run_state),
            dice: self.run_state.dice(),
            brokers: self.brokers.clone(),
            connection: None,
        };
        let mut readers = Vec::from_iter(partitions().map(reader));
        while self.run_state.phase() < Phase::Done {
            let (mut member, end) = (
                String::new(),
                Instant::now() + self.dice.time(Duration::from_secs(8), Duration::from_secs(70)),
            );
            while self.stays(end) {
                if let Some((generation, assigned)) = self.join(&mut member).await {
                    self.work((CLASSIC_GROUP.name, &member, generation), &assigned, &mut readers, end).await;
                } else {
                    sleep(RETRY_PAUSE).await;
                }
            }
            // The others end like a killed process.
            if self.dice.chance(50) {
                self.call(
                    2,
                    &kafka_message!(LeaveGroupRequest {
                        group_id: CLASSIC_GROUP.name.into(),
                        member_id: member.into()
                    }),
                )
                .await;
            }
        }
    }

    fn stays(&self, end: Instant) -> bool {
        let phase = self.run_state.phase();
        phase < Phase::Done && (Instant::now() < end || phase >= Phase::Finish)
    }

    /// Takes part in a round. Returns the generation, and the numbers of the member's partitions.
    async fn join(&mut self, member: &mut String) -> Option<(i32, Bytes)> {
        let joined = self.call(9, &kafka::join_request(CLASSIC_GROUP.name, member)).await?;
        match joined.error_code {
            0 | code::MEMBER_ID_REQUIRED => *member = joined.member_id.to_string(),
            code::UNKNOWN_MEMBER_ID => member.clear(),
            code => assert!(
                [code::COORDINATOR_NOT_AVAILABLE, code::REBALANCE_IN_PROGRESS].contains(&code),
                "a member gives up after the code {code}"
            ),
        }
        if joined.error_code != 0 {
            return None;
        }
        let count = joined.members.len();
        let assignments = joined.members.iter().enumerate().map(|(at, one)| {
            (&*one.member_id, (0..).take(partitions().count()).skip(at).step_by(count).collect())
        });
        let who = (CLASSIC_GROUP.name, &**member, joined.generation_id);
        let synced = self.call(5, &kafka::sync_request(who, assignments.collect())).await?;
        assert!(
            [0, 15, 22, 25, 27].contains(&synced.error_code),
            "a member gives up after the code {}",
            synced.error_code
        );
        (synced.error_code == 0).then_some((joined.generation_id, synced.assignment))
    }

    /// Reads and commits the assigned partitions until the generation or the member ends.
    async fn work(&mut self, who: (&str, &str, i32), assigned: &[u8], readers: &mut [Client], end: Instant) {
        let (run_state, all) = (Rc::clone(&self.run_state), Vec::from_iter(partitions()));
        let (process, mut holds) = (run_state.process(), Vec::new());
        for place in assigned.iter().map(|number| all[usize::from(*number)]) {
            // A member that cannot reach the coordinator reads on. Generations begin again in an empty group.
            let (session, from, group) = (run_state.session(), run_state.now(), CLASSIC_GROUP.group);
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
        for turn in 0.. {
            let beat = self.call(4, &kafka::heartbeat_request(who)).await;
            if beat.is_none_or(|beat| beat.error_code != 0) || !self.stays(end) {
                break;
            }
            let count = holds.len().max(1);
            let Some((place, session, hold, position)) = holds.get_mut(turn % count) else {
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
            let poll = Poll { process, session: *session, partition: place.0, at: run_state.now(), records };
            run_state.history.borrow_mut().polls.push(poll);
            let commit = run_state.history.borrow_mut().groups.commit(*hold, *position, run_state.now());
            match self.call(9, &kafka::commit_request(who, place.1, place.2, *position)).await {
                Some(answer) if answer.topics[0].partitions[0].error_code == 0 => {
                    run_state.history.borrow_mut().groups.committed(commit, run_state.now())
                }
                // A commit of unknown outcome could overtake the next one of the same generation.
                _ => break,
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
            group_id: CLASSIC_GROUP.name.into(),
            topics: Some(vec![wanted])
        });
        let found = self.call(7, &request).await?.topics.remove(0).partitions.remove(0);
        (found.error_code == 0).then_some(found.committed_offset.max(0))
    }
}

/// The records of an answer from `position` on, without markers and without the listed transactions. Moves the
/// position behind the last batch.
fn visible(data: &PartitionData, position: &mut i64) -> Vec<(i64, Value)> {
    let mut listed = VecDeque::from(data.aborted_transactions.clone().unwrap_or_default());
    let (mut aborting, mut records, mut scratch) = (BTreeSet::new(), Vec::new(), Vec::new());
    for batch in BatchIter::new(data.records.as_deref().unwrap_or_default()) {
        let batch = batch.expect("the batches are whole");
        if batch.verify().is_err() {
            // A client asks again from here, and the broker then checks this batch.
            break;
        }
        let header = batch.header;
        while listed.front().is_some_and(|next| next.first_offset <= header.last_offset().get()) {
            aborting.extend(listed.pop_front().map(|next| next.producer_id));
        }
        if header.attributes.is_control() {
            let marker = thalweg_core::transaction::EndMarker::decode(&batch);
            if marker.is_ok_and(|marker| marker.outcome == thalweg_core::transaction::Outcome::Abort) {
                aborting.remove(&header.producer_id.get());
            }
        } else if !(header.attributes.is_transactional() && aborting.contains(&header.producer_id.get())) {
            let all = batch
                .records(&mut scratch, 1 << 26)
                .expect("the batch is intact")
                .map(|record| record.expect("it is intact"));
            records.extend(
                all.map(|record| (record.offset.get(), decode(record.value)))
                    .filter(|(offset, _)| offset >= position),
            );
        }
        *position = header.next_offset().get();
    }
    records
}
