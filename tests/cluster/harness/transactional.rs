//! A producer with a transactional id, and a reader with `read_committed`, that use only unary calls.

use super::api::{Api, records, within};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use thalweg_proto::ApiError;
use thalweg_proto::v1::{self, TransactionOutcome, produce_request::Payload};
use thalweg_types::Retriable;
use tonic::{Response, Status};

/// How long a call is repeated: for example until the coordinator of a new id is ready.
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// Time between two attempts.
const RETRY: Duration = Duration::from_millis(100);

/// Repeats a call as long as its error says that this can help.
pub async fn repeated<T>(call: impl AsyncFn() -> Result<Response<T>, Status>) -> Result<T, Status> {
    let end = Instant::now() + TIME_LIMIT;
    loop {
        let status = match within("a call", call()).await {
            Ok(answer) => return Ok(answer.into_inner()),
            Err(status) => status,
        };
        let retriable =
            ApiError::from_status(&status).is_some_and(|error| error.code.retriable() != Retriable::No);
        if !retriable || Instant::now() > end {
            return Err(status);
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// A producer with a transactional id. Its transaction begins with the first record.
#[derive(Clone)]
pub struct Transactional {
    api: Api,
    pub transactional_id: String,
    pub producer_id: i64,
    pub producer_epoch: i32,
    sequences: BTreeMap<(String, i32), i32>,
}

impl Transactional {
    /// Takes over a transactional id.
    pub async fn open(api: &Api, transactional_id: &str) -> Transactional {
        Transactional::open_for(api, transactional_id, Duration::from_secs(60)).await.unwrap()
    }

    /// The same with this timeout for transactions.
    pub async fn open_for(
        api: &Api,
        transactional_id: &str,
        timeout: Duration,
    ) -> Result<Transactional, Status> {
        let request = v1::InitProducerRequest {
            transactional_id: transactional_id.to_owned(),
            transaction_timeout_ms: Some(u32::try_from(timeout.as_millis()).unwrap()),
            ..Default::default()
        };
        let answer = repeated(async || api.producer.clone().init_producer(request.clone()).await).await?;
        Ok(Transactional {
            api: api.clone(),
            transactional_id: transactional_id.to_owned(),
            producer_id: answer.producer_id,
            producer_epoch: answer.producer_epoch,
            sequences: BTreeMap::new(),
        })
    }

    /// Writes records to one partition.
    pub async fn write(
        &mut self,
        topic: &str,
        partition: i32,
        values: &[&str],
    ) -> Result<v1::ProduceResult, Status> {
        self.write_records(topic, partition, records(values)).await
    }

    /// Writes records with keys and values to one partition.
    pub async fn write_keyed(
        &mut self,
        topic: &str,
        partition: i32,
        pairs: &[(&str, &str)],
    ) -> Result<v1::ProduceResult, Status> {
        let record = |(key, value): &(&str, &str)| v1::Record {
            key: Some(key.as_bytes().to_vec().into()),
            value: Some(value.as_bytes().to_vec().into()),
            ..Default::default()
        };
        let records = v1::RecordSet { records: pairs.iter().map(record).collect() };
        self.write_records(topic, partition, records).await
    }

    /// Writes these records to one partition.
    pub async fn write_records(
        &mut self,
        topic: &str,
        partition: i32,
        records: v1::RecordSet,
    ) -> Result<v1::ProduceResult, Status> {
        let count = i32::try_from(records.records.len()).unwrap();
        let sequence = self.sequences.entry((topic.to_owned(), partition)).or_default();
        let request = v1::ProduceRequest {
            topic: topic.to_owned(),
            partition: Some(partition),
            payload: Some(Payload::Records(records)),
            producer: Some(v1::ProducerSequence {
                producer_id: self.producer_id,
                producer_epoch: self.producer_epoch,
                sequence: *sequence,
            }),
            transactional_id: self.transactional_id.clone(),
            ..Default::default()
        };
        let mut answer = repeated(async || self.api.producer.clone().produce(request.clone()).await).await?;
        *sequence += count;
        assert_eq!(answer.results.len(), 1, "{answer:?}");
        Ok(answer.results.remove(0))
    }

    /// Sends one request to end the transaction. Does not use the identity of the answer.
    pub async fn ask(&self, outcome: TransactionOutcome) -> Result<v1::EndTransactionResponse, Status> {
        let request = v1::EndTransactionRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            outcome: outcome.into(),
        };
        repeated(async || self.api.transactions.clone().end_transaction(request.clone()).await).await
    }

    /// Commits the transaction.
    pub async fn commit(&mut self) -> Result<(), Status> {
        self.end(TransactionOutcome::Commit).await
    }

    /// Aborts the transaction.
    pub async fn abort(&mut self) -> Result<(), Status> {
        self.end(TransactionOutcome::Abort).await
    }

    async fn end(&mut self, outcome: TransactionOutcome) -> Result<(), Status> {
        let next = self.ask(outcome).await?;
        (self.producer_id, self.producer_epoch) = (next.producer_id, next.producer_epoch);
        self.sequences.clear();
        Ok(())
    }
}

/// Returns the values that a reader with `read_committed` gets from a partition. First waits until no
/// transaction holds the reader back.
pub async fn committed_values(api: &Api, topic: &str, partition: i32) -> Vec<String> {
    let end = api.end_offset(topic, partition).await;
    let (mut values, mut next, limit) = (Vec::new(), 0, Instant::now() + TIME_LIMIT);
    while next < end {
        assert!(Instant::now() < limit, "{topic}-{partition}: a transaction is open at {next} of {end}");
        let request = v1::FetchRequest {
            isolation_level: v1::IsolationLevel::ReadCommitted.into(),
            ..super::fetch_request(topic, partition, next)
        };
        let mut consumer = api.consumer.clone();
        let Some(data) =
            within("Fetch", consumer.fetch(request)).await.unwrap().into_inner().partitions.pop()
        else {
            tokio::time::sleep(RETRY).await;
            continue;
        };
        assert!(data.error.is_none(), "{data:?}");
        if let Some(v1::partition_data::Data::Records(set)) = data.data {
            let text = |record: v1::Record| String::from_utf8(record.value.unwrap().to_vec()).unwrap();
            values.extend(set.records.into_iter().map(text));
        }
        next = data.next_offset;
    }
    values
}
