//! Clients with Kafka's protocol: idempotent producers with several batches in flight, readers that leave out
//! aborted records themselves, and members of a group. They act as the Java client does, with fetch sessions
//! and reads from followers.

mod group;

use super::read::View;
use super::{decode, encode, rack};
use crate::checker::{Partition, Poll, Promise, Value};
use crate::credentials::ADMIN_TOKEN;
use crate::dice::Dice;
use crate::net;
use crate::run_state::{Phase, RunState, partitions};
use kafka_wire::fetch_request::FetchTopic;
use kafka_wire::fetch_response::PartitionData;
use kafka_wire::{
    InitProducerIdRequest, MetadataRequest, MetadataResponse, ProduceRequest, RequestResponsePair,
};
use kafka_wire_core::{KafkaDecode, KafkaEncode};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use thalweg_tests::kafka::{self, KafkaConnection, code};
use thalweg_tests::kafka_message;
use thalweg_types::batch::{BatchBuilder, BatchIter, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::{ProducerEpoch, ProducerId, Sequence, Timestamp};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// How long a client waits for an answer. A join waits for the other members too.
const PATIENCE: Duration = Duration::from_secs(12);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// A broker drops a fetch session that is not used for this time.
const SESSION_IDLE: Duration = Duration::from_secs(120);

/// Starts the clients of one machine. The tasks that are returned end when the run must finish.
pub fn start(
    run_state: &Rc<RunState>,
    brokers: &[String],
    has_groups: bool,
    has_transactions: bool,
) -> Vec<JoinHandle<()>> {
    let client = || Client::new(run_state, brokers);
    let mut tasks = vec![
        tokio::task::spawn_local(Rc::clone(run_state).producing(client().produce())),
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
    /// Empty if the client reads only from leaders.
    rack: String,
    /// The connection's fetch session: its id, its next epoch, and what it reads.
    session: Option<(i32, i32, FetchTopic)>,
    /// When the last fetch was sent.
    fetched_at: Instant,
}

/// A partition with its topic and index.
type Place = (Partition, &'static str, i32);

impl Client {
    pub(super) fn new(run_state: &Rc<RunState>, brokers: &[String]) -> Client {
        let mut dice = run_state.dice();
        Client {
            run_state: Rc::clone(run_state),
            rack: if dice.chance(75) { rack(dice.next()) } else { String::new() },
            session: None,
            fetched_at: Instant::now(),
            dice,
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
        (self.connection, self.session) = (Some(connection), None);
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
        self.find_broker(|answer| {
            let topic = answer.topics.iter().find(|found| found.name.as_deref() == Some(topic))?;
            Some(topic.partitions.iter().find(|partition| partition.partition_index == index)?.leader_id)
        })
        .await
    }

    /// Connects to the broker that `choose` finds in the metadata.
    async fn find_broker(&mut self, choose: impl FnOnce(&MetadataResponse) -> Option<i32>) -> Option<()> {
        self.connection = None;
        let answer = self.call(12, &kafka_message!(MetadataRequest { topics: None })).await?;
        self.connection = None;
        let id = choose(&answer)?;
        let broker = answer.brokers.iter().find(|broker| broker.node_id == id)?;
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
        let max_bytes = *self.dice.pick(&[1, 2_000, 1 << 20]);
        // At the end, readers catch up as fast as they can.
        request.topics[0].partitions[0].partition_max_bytes =
            if self.run_state.phase() < Phase::Finish { max_bytes } else { 1 << 20 };
        (request.rack_id, request.session_epoch) = (self.rack.as_str().into(), 0);
        let wanted = request.topics[0].clone();
        let is_same =
            |known: &FetchTopic| known.topic == wanted.topic && known.partitions[0].partition == place.2;
        if let Some((id, epoch, known)) = self.session.take().filter(|(.., known)| is_same(known)) {
            (request.session_id, request.session_epoch) = (id, epoch);
            request
                .topics
                .retain(|topic| topic.partitions[0].fetch_offset != known.partitions[0].fetch_offset);
        }
        let last_fetched_at = std::mem::replace(&mut self.fetched_at, Instant::now());
        let mut answer = self.call(12, &request).await?;
        if answer.error_code == code::FETCH_SESSION_ID_NOT_FOUND && last_fetched_at.elapsed() >= SESSION_IDLE
        {
            return Some(Vec::new());
        }
        assert_eq!(answer.error_code, 0, "the broker has lost a session");
        self.session = Some((answer.session_id, request.session_epoch + 1, wanted));
        let Some(mut topic) = answer.responses.pop() else { return Some(Vec::new()) };
        let data = topic.partitions.remove(0);
        if data.error_code == 0 && data.preferred_read_replica >= 0 {
            self.find_broker(|_| Some(data.preferred_read_replica)).await?;
            return Some(Vec::new());
        }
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
            let marker = thalweg_types::transaction::EndMarker::decode(&batch);
            if marker.is_ok_and(|marker| marker.outcome == thalweg_types::transaction::Outcome::Abort) {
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
