//! Members of a group that copy every record of one topic to another. The copies and the group's offsets are
//! in the same transaction, so each record must have exactly one copy that counts.

use super::GROUP;
use super::kafka::KafkaCalls;
use super::producer::Producer;
use super::sdk;
use crate::checker::{Partition, Poll, Value};
use crate::dice::Dice;
use crate::run_state::{ORDERS, Phase, RESULTS, RunState, number, partitions_of};
use crate::workload::api::{Api, deadline};
use crate::workload::{connect, records_of};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto::{self, TransactionOutcome};
use thalweg_types::{ErrorCode, Retriable};
use tokio::time::{Instant, sleep};

/// How long a member exists.
const LIFE: (Duration, Duration) = (Duration::from_secs(8), Duration::from_secs(60));
/// Time between two members.
const PAUSE: Duration = Duration::from_millis(500);
/// `session.timeout.ms`.
pub const SESSION: Duration = Duration::from_secs(6);
/// `transaction.timeout.ms`.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit of one poll.
pub const POLL: Duration = Duration::from_secs(1);
/// Maximum number of records in a transaction.
pub const RECORDS: u32 = 10;
/// How long a member hangs in a transaction: often longer than its session.
pub const HANG: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(12));

/// Copies until all records are copied.
pub async fn copy(run_state: Rc<RunState>, bootstrap: Vec<String>, kafka: Vec<String>, index: usize) {
    run_state.copying.set(run_state.copying.get() + 1);
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    while !run_state.copied.get() {
        let life = dice.time(LIFE.0, LIFE.1);
        let kafka = KafkaCalls::choose(&run_state, &kafka, &mut dice);
        if kafka.is_some() || dice.chance(50) {
            if let Err(why) = live(&run_state, &bootstrap, kafka, index, &mut dice, life).await {
                tracing::info!(target: "thalweg_simulation", index, ?why, "a copying member ends");
            }
        } else if let Err(error) = sdk::copy(&run_state, &client, index, &mut dice, life).await {
            tracing::info!(target: "thalweg_simulation", index, %error, "a copying member of the SDK ends");
        }
        sleep(PAUSE).await;
    }
    run_state.copying.set(run_state.copying.get() - 1);
}

/// The error that ends a member. `None`: it was killed.
type Ended = Option<ErrorCode>;

async fn live(
    run_state: &Rc<RunState>,
    bootstrap: &[String],
    kafka: Option<KafkaCalls>,
    index: usize,
    dice: &mut Dice,
    life: Duration,
) -> Result<(), Ended> {
    let api = Api::new(bootstrap, dice.next() as usize);
    let end = Instant::now() + life;
    // This also ends the transaction of the member before, whose offsets the group waits for.
    let producer = Producer::open(run_state, api, kafka, format!("copier-{index}"), TIMEOUT).await?;
    let id = format!("copier-{index}-{}", producer.process.0);
    let mut member =
        Member { producer, id, epoch: 0, cursor: Vec::new(), seek: Vec::new(), sessions: BTreeMap::new() };
    member.join().await?;
    while !run_state.copied.get() && (member.is_calm() || Instant::now() < end) {
        let received = match member.poll().await {
            Ok(received) => received,
            Err(code) if code.retriable() == Retriable::No => return Err(code.into()),
            // The next poll repeats the cursor at another broker.
            Err(_) => {
                sleep(PAUSE).await;
                continue;
            }
        };
        if received.is_empty() {
            continue;
        }
        if member.copy_all(&received, dice).await? {
            continue;
        }
        // The member reads the records again, and copies them in another transaction.
        let start = |data: &Received| proto::PartitionPosition {
            topic: ORDERS.name.to_owned(),
            partition: data.index,
            offset: data.start,
        };
        member.seek = received.iter().map(start).collect();
    }
    if dice.chance(50) || run_state.copied.get() {
        member.leave().await?;
    }
    Ok(())
}

struct Member {
    producer: Producer,
    id: String,
    epoch: i32,
    cursor: Vec<u8>,
    /// New positions for the next poll.
    seek: Vec<proto::PartitionPosition>,
    /// The session number of the polls of each partition.
    sessions: BTreeMap<Partition, u32>,
}

/// Records of one partition.
struct Received {
    /// The partition of both topics.
    index: i32,
    values: Vec<Value>,
    start: i64,
    next: i64,
}

impl Member {
    fn is_calm(&self) -> bool {
        self.producer.run_state.phase() >= Phase::Finish
    }

    async fn join(&mut self) -> Result<(), ErrorCode> {
        let options = proto::MemberOptions {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            subscription: Some(proto::GroupSubscription {
                topics: vec![ORDERS.name.to_owned()],
                ..Default::default()
            }),
            session_timeout_ms: Some(SESSION.as_millis() as u32),
            offset_reset: proto::OffsetReset::Earliest.into(),
            isolation_level: proto::IsolationLevel::ReadCommitted.into(),
            ..Default::default()
        };
        let (api, request) = (&self.producer.api, proto::JoinRequest { options: Some(options) });
        let mut service = api.service();
        let call = async move { service.join(deadline(request)).await };
        let joined = api.within(Duration::ZERO, call).await.map_err(|error| error.code)?;
        (self.cursor, self.epoch) = (joined.cursor.to_vec(), joined.member_epoch);
        Ok(())
    }

    async fn poll(&mut self) -> Result<Vec<Received>, ErrorCode> {
        let (run_state, api) = (&self.producer.run_state, &self.producer.api);
        let request = proto::PollRequest {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            cursor: self.cursor.clone().into(),
            max_records: Some(RECORDS),
            max_wait_ms: Some(POLL.as_millis() as u32),
            seek: self.seek.clone(),
            ..Default::default()
        };
        let mut service = api.service();
        let call = async move { service.poll(deadline(request)).await };
        let answer = api.within(POLL, call).await.map_err(|error| error.code)?;
        (self.cursor, self.epoch) = (answer.cursor.to_vec(), answer.member_epoch);
        let sought =
            std::mem::take(&mut self.seek).into_iter().filter_map(|to| number(&to.topic, to.partition));
        let assigned = answer
            .assigned
            .iter()
            .flat_map(|topic| topic.partitions.iter().filter_map(|index| number(&topic.topic, *index)));
        self.sessions.extend(sought.chain(assigned).map(|partition| (partition, run_state.session())));
        let mut received = Vec::new();
        for data in &answer.partitions {
            let (records, partition) = (records_of(data), number(&data.topic, data.partition));
            let (Some((start, _)), Some(partition)) = (records.first().copied(), partition) else { continue };
            let session = self.sessions.get(&partition).copied().unwrap_or_default();
            let (process, at) = (self.producer.process, run_state.now());
            let values = records.iter().map(|(_, value)| *value).collect();
            let polls = &mut run_state.transactions.borrow_mut().committed.polls;
            polls.push(Poll { process, session, partition, at, records });
            received.push(Received { index: data.partition, values, start, next: data.next_offset });
        }
        Ok(received)
    }

    /// Copies records in one transaction. `false`: the transaction is aborted.
    async fn copy_all(&mut self, received: &[Received], dice: &mut Dice) -> Result<bool, Ended> {
        let calm = self.is_calm();
        let outcome = match self.write(received, dice).await {
            Ok(()) if !calm && dice.chance(6) => TransactionOutcome::Abort,
            Ok(()) => TransactionOutcome::Commit,
            Err(code @ ErrorCode::ProducerFenced) => return Err(code.into()),
            Err(_) => TransactionOutcome::Abort,
        };
        if !calm && dice.chance(4) {
            return Err(None);
        }
        match self.producer.end(outcome).await {
            Ok(()) => Ok(outcome == TransactionOutcome::Commit),
            // The server has aborted it. A new epoch is needed to go on.
            Err(ErrorCode::TransactionTimedOut | ErrorCode::TransactionAborted) => {
                self.producer.init(TIMEOUT).await?;
                Ok(false)
            }
            // The result is unknown: the next member continues at the committed offsets.
            Err(code) => Err(code.into()),
        }
    }

    async fn write(&mut self, received: &[Received], dice: &mut Dice) -> Result<(), ErrorCode> {
        let offsets_first = dice.chance(30);
        if offsets_first {
            self.add_offsets(received).await?;
        }
        for data in received {
            let copies: Vec<Value> = data.values.iter().map(|_| self.producer.run_state.value()).collect();
            let originals = copies.iter().copied().zip(data.values.iter().copied());
            self.producer.run_state.transactions.borrow_mut().copies.extend(originals);
            let mut results = partitions_of(RESULTS);
            let (partition, ..) =
                results.find(|(_, _, index)| *index == data.index).expect("both topics are alike");
            self.producer.write(partition, &copies).await?;
            if !self.is_calm() && dice.chance(3) {
                sleep(dice.time(HANG.0, HANG.1)).await;
            }
        }
        if !offsets_first {
            self.add_offsets(received).await?;
        }
        Ok(())
    }

    async fn add_offsets(&mut self, received: &[Received]) -> Result<(), ErrorCode> {
        let offset = |data: &Received| proto::OffsetToCommit {
            topic: ORDERS.name.to_owned(),
            partition: data.index,
            offset: data.next,
            ..Default::default()
        };
        let commit = proto::CommitOffsetsRequest {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            offsets: received.iter().map(offset).collect(),
            ..Default::default()
        };
        self.producer.add_offsets(commit).await
    }

    async fn leave(&self) -> Result<(), ErrorCode> {
        let request = proto::LeaveRequest {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            leaving_epoch: Some(self.epoch),
            ..Default::default()
        };
        let api = &self.producer.api;
        let mut service = api.service();
        let call = async move { service.leave(deadline(request)).await };
        api.within(Duration::ZERO, call).await.map(drop).map_err(|error| error.code)
    }
}
