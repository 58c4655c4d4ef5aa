//! A producer with a transactional id that uses only unary calls and plain records, each at any broker. It
//! repeats a call until there is an answer, like a simple client in any language. Or it makes the
//! same calls in one of Kafka's protocols.

use super::kafka::KafkaCalls;
use crate::checker::{Partition, Process, TransactionId, Value, WriteId};
use crate::dice::Dice;
use crate::run_state::{RunState, all_partitions};
use crate::workload::api::{Api, deadline};
use crate::workload::encode;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Retriable};
use tokio::time::{Instant, sleep};

/// How long a call is repeated.
pub const TIME_LIMIT: Duration = Duration::from_secs(12);
/// Time between two attempts.
pub const RETRY: Duration = Duration::from_millis(150);
/// Maximum delay of a copy.
const LATE: Duration = Duration::from_secs(2);
/// Padding of each record in bytes.
const PADDING: usize = 40;

/// A producer with its current transaction.
pub struct Producer {
    pub run_state: Rc<RunState>,
    pub api: Api,
    /// The producer in the recorded events.
    pub process: Process,
    kafka: Option<KafkaCalls>,
    transactional_id: String,
    timeout: Duration,
    id: i64,
    epoch: i32,
    /// Number of records in each partition in the current transaction.
    sequences: BTreeMap<(String, Option<i32>), i32>,
    current: Option<TransactionId>,
    /// The last write of the current transaction.
    last_write: Option<proto::ProduceRequest>,
}

impl Producer {
    /// Takes over a transactional id.
    pub async fn open(
        run_state: &Rc<RunState>,
        api: Api,
        kafka: Option<KafkaCalls>,
        transactional_id: String,
        timeout: Duration,
    ) -> Result<Producer, ErrorCode> {
        let (run_state, process) = (Rc::clone(run_state), run_state.process());
        let mut producer = Producer {
            run_state,
            api,
            process,
            kafka,
            transactional_id,
            timeout,
            id: -1,
            epoch: -1,
            sequences: BTreeMap::new(),
            current: None,
            last_write: None,
        };
        producer.init(timeout).await?;
        Ok(producer)
    }

    /// Gets a new epoch. The server aborts the transaction that is still open.
    pub async fn init(&mut self, timeout: Duration) -> Result<(), ErrorCode> {
        let request = proto::InitProducerRequest {
            transactional_id: self.transactional_id.clone(),
            transaction_timeout_ms: Some(timeout.as_millis() as u32),
            ..Default::default()
        };
        if let Some(kafka) = &mut self.kafka {
            let (id, epoch) = kafka.init(&request).await?;
            self.next_transaction(id, epoch);
            return Ok(());
        }
        let answer = self
            .repeat("init", async |api: &Api| {
                let (mut service, request) = (api.producer(), request.clone());
                api.within(Duration::ZERO, async move { service.init_producer(deadline(request)).await })
                    .await
            })
            .await?;
        self.next_transaction(answer.producer_id, answer.producer_epoch);
        Ok(())
    }

    fn next_transaction(&mut self, id: i64, epoch: i32) {
        if (id, epoch) != (self.id, self.epoch) {
            self.sequences.clear();
        }
        (self.id, self.epoch, self.current, self.last_write) = (id, epoch, None, None);
    }

    /// Writes records to one partition.
    pub async fn write(&mut self, partition: Partition, values: &[Value]) -> Result<(), ErrorCode> {
        let (writes, request) = self.next_write(partition, values);
        let first = match self.produce(&request).await {
            Ok(offset) => Some(offset).filter(|offset| *offset >= 0),
            // An earlier attempt has written them, and the broker has forgotten where.
            Err(ErrorCode::DuplicateSequence) => None,
            Err(code) => return Err(code),
        };
        for (write, place) in writes.into_iter().zip(0..) {
            let offset = first.map(|first| first + place);
            self.run_state.transactions.borrow_mut().written(write, self.run_state.now(), offset);
        }
        Ok(())
    }

    /// Sends a record without waiting for the answer. It may arrive after the end of the transaction.
    pub fn write_and_forget(&mut self, partition: Partition, value: Value) {
        let (_, request) = self.next_write(partition, &[value]);
        self.kafka.iter_mut().for_each(KafkaCalls::note_unanswered);
        let mut service = self.api.producer();
        tokio::task::spawn_local(async move { service.produce(deadline(request)).await });
    }

    fn next_write(
        &mut self,
        partition: Partition,
        values: &[Value],
    ) -> (Vec<WriteId>, proto::ProduceRequest) {
        let mut events = self.run_state.transactions.borrow_mut();
        let current = *self.current.get_or_insert_with(|| events.begin(self.process));
        let now = self.run_state.now();
        let writes = values.iter().map(|value| events.send(current, now, partition, *value)).collect();
        drop(events);
        (writes, self.in_transaction(plain_write(partition, values), values.len()))
    }

    /// Makes a request for this many records a part of the transaction.
    fn in_transaction(&mut self, plain: proto::ProduceRequest, records: usize) -> proto::ProduceRequest {
        let sequence = self.sequences.entry((plain.topic.clone(), plain.partition)).or_default();
        let (producer_id, producer_epoch) = (self.id, self.epoch);
        let producer = Some(proto::ProducerSequence { producer_id, producer_epoch, sequence: *sequence });
        *sequence += records as i32;
        let request =
            proto::ProduceRequest { transactional_id: self.transactional_id.clone(), producer, ..plain };
        self.last_write = Some(request.clone());
        request
    }

    /// Writes a record to a side topic, in a transaction that has other records already.
    pub async fn write_to_side(&mut self, topic: &str, index: i32) -> Result<(), ErrorCode> {
        let value = self.run_state.value();
        let current = self.current.expect("the transaction has begun");
        self.run_state.transactions.borrow_mut().side.writes.insert(value, current);
        let request = self.in_transaction(write_to(topic, index, &[value]), 1);
        self.produce(&request).await.map(drop)
    }

    /// Returns the offset of the first record, which is negative if it is unknown.
    async fn produce(&mut self, request: &proto::ProduceRequest) -> Result<i64, ErrorCode> {
        if let Some(kafka) = &mut self.kafka {
            return kafka.produce(request).await;
        }
        let answer = self.repeat("write", async |api: &Api| {
            let (mut service, request) = (api.producer(), request.clone());
            api.within(Duration::ZERO, async move { service.produce(deadline(request)).await }).await
        });
        Ok(answer.await?.results.first().map_or(-1, |result| result.base_offset))
    }

    /// Adds offsets of a group to the transaction.
    pub async fn add_offsets(&mut self, commit: proto::CommitOffsetsRequest) -> Result<(), ErrorCode> {
        let request = proto::AddOffsetsRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            commit: Some(commit),
        };
        if let Some(kafka) = &mut self.kafka {
            return kafka.add_offsets(&request).await;
        }
        let answer = self
            .repeat("add offsets", async |api: &Api| {
                let (mut service, request) = (api.transactions(), request.clone());
                api.within(Duration::ZERO, async move { service.add_offsets(deadline(request)).await }).await
            })
            .await?;
        match answer.results.into_iter().find_map(|result| result.error) {
            Some(error) => {
                let error = ApiError::from_proto(&error);
                tracing::info!(target: "thalweg_simulation", id = self.transactional_id, %error, "offsets refused");
                Err(error.code)
            }
            None => Ok(()),
        }
    }

    /// Commits the transaction. Copies of its last write and of the commit arrive later, as if the network
    /// had delayed them. They must not change anything.
    pub async fn commit_with_late_copies(&mut self, dice: &mut Dice) -> Result<(), ErrorCode> {
        let (write, commit) = (self.last_write.clone(), self.end_request(proto::TransactionOutcome::Commit));
        let (mut producer, mut transactions) = (self.api.producer(), self.api.transactions());
        self.kafka.iter_mut().for_each(KafkaCalls::note_unanswered);
        let ended = self.end(proto::TransactionOutcome::Commit).await;
        let pauses = [(); 2].map(|()| dice.time(Duration::ZERO, LATE));
        tokio::task::spawn_local(async move {
            sleep(pauses[0]).await;
            let _ = transactions.end_transaction(deadline(commit)).await;
        });
        tokio::task::spawn_local(async move {
            sleep(pauses[1]).await;
            let _ = producer.produce(deadline(write.unwrap_or_default())).await;
        });
        ended
    }

    fn end_request(&self, outcome: proto::TransactionOutcome) -> proto::EndTransactionRequest {
        proto::EndTransactionRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            outcome: outcome.into(),
        }
    }

    /// Commits or aborts the transaction. After an error, its outcome may be unknown.
    pub async fn end(&mut self, outcome: proto::TransactionOutcome) -> Result<(), ErrorCode> {
        let commits = outcome == proto::TransactionOutcome::Commit;
        let (current, run_state) = (self.current, Rc::clone(&self.run_state));
        let note = |with: &dyn Fn(&mut crate::checker::Transactions, TransactionId)| {
            current.into_iter().for_each(|id| with(&mut run_state.transactions.borrow_mut(), id));
        };
        let now = || run_state.now();
        if commits {
            note(&|events, id| events.asks_for_commit(id, now()));
        }
        let request = self.end_request(outcome);
        let answer = if let Some(kafka) = &mut self.kafka {
            kafka.end(&request).await
        } else {
            let call = async |api: &Api| {
                let (mut service, request) = (api.transactions(), request.clone());
                api.within(Duration::ZERO, async move { service.end_transaction(deadline(request)).await })
                    .await
            };
            self.repeat("end", call).await
        };
        match answer {
            Ok(next) => {
                note(&|events, id| if commits { events.committed(id, now()) } else { events.aborted(id) });
                self.next_transaction(next.producer_id, next.producer_epoch);
                if self.kafka.as_ref().is_some_and(KafkaCalls::needs_epoch) {
                    self.init(self.timeout).await.map_err(|_| ErrorCode::ProducerFenced)?;
                }
                Ok(())
            }
            Err(code) => {
                match code {
                    ErrorCode::TransactionAborted | ErrorCode::TransactionTimedOut => {
                        note(&|events, id| events.aborted(id));
                    }
                    // The transaction has ended with the other outcome.
                    ErrorCode::InvalidTransactionState if commits => note(&|events, id| events.aborted(id)),
                    ErrorCode::InvalidTransactionState => note(&|events, id| events.committed(id, now())),
                    _ => {}
                }
                Err(code)
            }
        }
    }

    /// Repeats a call at other brokers until it succeeds or cannot succeed any more.
    async fn repeat<T>(
        &self,
        what: &str,
        call: impl AsyncFn(&Api) -> Result<T, ApiError>,
    ) -> Result<T, ErrorCode> {
        let end = Instant::now() + TIME_LIMIT;
        loop {
            let error = match call(&self.api).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let over = error.code.retriable() == Retriable::No || Instant::now() >= end;
            tracing::info!(target: "thalweg_simulation", id = self.transactional_id, epoch = self.epoch, what, over, %error, "transaction");
            if over {
                return Err(error.code);
            }
            sleep(RETRY).await;
        }
    }
}

/// Creates a request for plain records of one partition, without a transaction.
pub fn plain_write(partition: Partition, values: &[Value]) -> proto::ProduceRequest {
    let place = all_partitions().find(|(number, ..)| *number == partition);
    let (_, topic, index) = place.expect("the partition exists");
    write_to(topic, index, values)
}

/// Returns a request that writes these values to any topic, outside of a transaction.
pub fn write_to(topic: &str, index: i32, values: &[Value]) -> proto::ProduceRequest {
    let record =
        |value: &Value| proto::Record { value: Some(encode(*value, PADDING).into()), ..Default::default() };
    let records = proto::RecordSet { records: values.iter().map(record).collect() };
    proto::ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(index),
        payload: Some(proto::produce_request::Payload::Records(records)),
        acks: proto::Acks::All.into(),
        timeout_ms: 5_000,
        ..Default::default()
    }
}
