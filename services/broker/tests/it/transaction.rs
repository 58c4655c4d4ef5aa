//! Transactions, with real brokers and logs. The fake coordinators run the real rules from `core`.

mod admin;
mod bugs;
mod listing;
mod offsets;
mod produce;
mod reading;
mod refusals;
mod stream_commit;

use crate::brokers::Brokers;
use crate::coordinator::{FakeCoordinator, Groups};
use crate::harness::*;
use std::collections::BTreeMap;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_proto::v1::transaction_service_client::TransactionServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::ProducerStamp;
use thalweg_types::compression::Compression;
use tonic::Status;
use tonic::transport::Channel;

/// One broker and one coordinator. The topic `t` has 3 partitions.
pub struct Setup {
    pub cluster: Cluster,
    pub groups: Groups,
    pub coordinator: FakeCoordinator,
}

pub async fn setup() -> Setup {
    let cluster = Cluster::start().await;
    cluster.controller.begin_leadership(1);
    let groups = Groups::new(&cluster.controller, 2);
    let coordinator = groups.coordinator(1).await;
    cluster.topic("t", 3, &[]).await;
    Setup { cluster, groups, coordinator }
}

/// Three brokers and one coordinator. Each broker leads one partition of the topic `t`, which no other broker
/// has.
pub async fn setup_brokers() -> (Brokers, Groups, FakeCoordinator) {
    let brokers = Brokers::start(3).await;
    brokers.controller.begin_leadership(1);
    let groups = Groups::new(&brokers.controller, 2);
    let coordinator = groups.coordinator(1).await;
    brokers.topic("t", &[&[0], &[1], &[2]]).await;
    (brokers, groups, coordinator)
}

impl Setup {
    pub async fn producer(&self, id: &str) -> Producer {
        Producer::init(&self.cluster.channel, id).await.unwrap()
    }

    pub fn service(&self) -> TransactionServiceClient<Channel> {
        TransactionServiceClient::new(self.cluster.channel.clone())
    }
}

/// A transactional producer that sends plain records with unary calls.
#[derive(Debug, Clone)]
pub struct Producer {
    pub channel: Channel,
    pub id: String,
    pub producer_id: i64,
    pub epoch: i32,
    pub sequences: BTreeMap<(String, i32), i32>,
}

impl Producer {
    pub async fn init(channel: &Channel, id: &str) -> Result<Producer, ApiError> {
        let request = v1::InitProducerRequest { transactional_id: id.into(), ..Default::default() };
        Producer::init_with(channel, request).await
    }

    pub async fn init_with(
        channel: &Channel,
        request: v1::InitProducerRequest,
    ) -> Result<Producer, ApiError> {
        let id = request.transactional_id.clone();
        let got = within(ProducerServiceClient::new(channel.clone()).init_producer(request)).await?;
        Ok(Producer {
            channel: channel.clone(),
            id,
            producer_id: got.producer_id,
            epoch: got.producer_epoch,
            sequences: BTreeMap::new(),
        })
    }

    /// The request for the next record of a partition.
    pub fn request(&self, topic: &str, partition: i32, value: &str) -> v1::ProduceRequest {
        let sequence = self.sequences.get(&(topic.to_owned(), partition)).copied().unwrap_or(0);
        let (producer_id, producer_epoch) = (self.producer_id, self.epoch);
        v1::ProduceRequest {
            producer: Some(v1::ProducerSequence { producer_id, producer_epoch, sequence }),
            transactional_id: self.id.clone(),
            ..produce_records(topic, Some(partition), vec![record(Some("k"), value)])
        }
    }

    /// Notes that a record was written.
    pub fn sent(&mut self, topic: &str, partition: i32) {
        *self.sequences.entry((topic.to_owned(), partition)).or_default() += 1;
    }

    /// Writes a record and returns its offset.
    pub async fn send(&mut self, topic: &str, partition: i32, value: &str) -> Result<i64, ApiError> {
        let answer = self.produce(self.request(topic, partition, value)).await?;
        self.sent(topic, partition);
        Ok(answer.results[0].base_offset)
    }

    pub async fn produce(&self, request: v1::ProduceRequest) -> Result<v1::ProduceResponse, ApiError> {
        within(ProducerServiceClient::new(self.channel.clone()).produce(request)).await
    }

    /// The request for an encoded batch of one record. Its value is the sequence.
    pub fn batch_request(&self, topic: &str, partition: i32, sequence: i32) -> v1::ProduceRequest {
        let epoch = i16::try_from(self.epoch).unwrap();
        let stamp = ProducerStamp { transactional: true, ..stamp(self.producer_id, epoch, sequence) };
        let batch = batch_with(&[sequence.to_string().as_bytes()], Compression::None, stamp);
        v1::ProduceRequest {
            transactional_id: self.id.clone(),
            ..produce_batch(topic, partition, batch, v1::Acks::All)
        }
    }

    /// The request that ends the current transaction.
    pub fn ending(&self, outcome: v1::TransactionOutcome) -> v1::EndTransactionRequest {
        v1::EndTransactionRequest {
            transactional_id: self.id.clone(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            outcome: outcome as i32,
        }
    }

    pub async fn end(&mut self, outcome: v1::TransactionOutcome) -> Result<(), ApiError> {
        let next = end(&self.channel, self.ending(outcome)).await?;
        (self.producer_id, self.epoch) = (next.producer_id, next.producer_epoch);
        self.sequences.clear();
        Ok(())
    }

    pub async fn commit(&mut self) -> Result<(), ApiError> {
        self.end(v1::TransactionOutcome::Commit).await
    }

    pub async fn abort(&mut self) -> Result<(), ApiError> {
        self.end(v1::TransactionOutcome::Abort).await
    }
}

pub async fn end(
    channel: &Channel,
    request: v1::EndTransactionRequest,
) -> Result<v1::EndTransactionResponse, ApiError> {
    within(TransactionServiceClient::new(channel.clone()).end_transaction(request)).await
}

/// The answer of a call. Fails the test if there is none.
pub async fn within<T>(
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, ApiError> {
    let answer = tokio::time::timeout(TEST_TIMEOUT, call).await.expect("the call is answered");
    answer.map(tonic::Response::into_inner).map_err(|status| api_error(&status))
}

/// The values that a partition has for readers of this isolation level, up to its high watermark. Waits for
/// open transactions.
pub async fn values(
    channel: &Channel,
    topic: &str,
    partition: i32,
    isolation: v1::IsolationLevel,
) -> Vec<String> {
    let request = v1::TailRequest {
        topic: topic.into(),
        partitions: vec![partition],
        start: v1::TailStart::Earliest as i32,
        until_end: true,
        isolation_level: isolation as i32,
        ..Default::default()
    };
    let mut stream = within(ConsumerServiceClient::new(channel.clone()).tail(request)).await.unwrap();
    let mut values = Vec::new();
    while let Some(message) = tokio::time::timeout(TEST_TIMEOUT, stream.message()).await.unwrap().unwrap() {
        values.extend(message.records.iter().map(value_of));
    }
    values
}

/// The values of committed records, up to the first open transaction.
pub async fn committed(channel: &Channel, topic: &str, partition: i32) -> Vec<String> {
    let mut consumer = ConsumerServiceClient::new(channel.clone());
    let isolation_level = v1::IsolationLevel::ReadCommitted as i32;
    let partitions = vec![v1::ListOffsetsPartition { topic: topic.into(), partition, ..Default::default() }];
    let request = v1::ListOffsetsRequest { partitions, isolation_level, ..Default::default() };
    let end = within(consumer.list_offsets(request)).await.unwrap().results.remove(0);
    let (mut offset, mut values) = (end.log_start_offset.unwrap(), Vec::new());
    while offset < end.offset {
        let partitions =
            vec![v1::FetchPartition { topic: topic.into(), partition, offset, ..Default::default() }];
        let request =
            v1::FetchRequest { partitions, isolation_level, max_wait_ms: Some(0), ..Default::default() };
        for data in within(consumer.fetch(request)).await.unwrap().partitions {
            offset = data.next_offset;
            if let Some(v1::partition_data::Data::Records(set)) = data.data {
                values.extend(set.records.iter().map(value_of));
            }
        }
    }
    values
}

pub fn value_of(record: &v1::Record) -> String {
    String::from_utf8(record.value.clone().unwrap_or_default().to_vec()).unwrap()
}
