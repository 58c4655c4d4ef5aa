//! The broker's rules for transactions, on one broker in memory with a stub as the coordinator.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_cluster_logs::hooks::{JoinMode, TransactionHook, WriteHooks};
use thalweg_cluster_logs::transaction::{Transaction, TransactionalRecords};
use thalweg_coordinator_client::testing::from_fn;
use thalweg_coordinator_client::unexpected_reply;
use thalweg_memory_logs::{MemoryBroker, client, client_denied, no_hooks, transactional_batch};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_transactions::{ProducerOwners, Transactions, WatchedWrite};
use thalweg_types::access::{Operation, Principal, Resource};
use thalweg_types::{ErrorCode, ProducerId};

const TOPIC: &str = "orders";
const TRANSACTIONAL_ID: &str = "billing";
const BOUND_ID: ProducerId = ProducerId(1_000_000);

/// Access control that is on, and turns every id into [`BOUND_ID`].
struct Owners;

impl ProducerOwners for Owners {
    fn is_enforced(&self) -> bool {
        true
    }

    fn bind(&self, _: ProducerId, _: Option<&Principal>) -> ProducerId {
        BOUND_ID
    }
}

/// A coordinator that knows only [`TRANSACTIONAL_ID`].
fn coordinator(call: Call) -> Result<Reply, ApiError> {
    match call {
        Call::InitProducer(call) => {
            let response =
                v1::InitProducerResponse { producer_id: call.fresh_producer_id, producer_epoch: 0 };
            Ok(Reply::InitProducer(response))
        }
        Call::JoinTransaction(call) if call.transactional_id == TRANSACTIONAL_ID => {
            Ok(Reply::JoinTransaction(Default::default()))
        }
        Call::JoinTransaction(_) => Err(ApiError::new(ErrorCode::UnknownTransactionalId, "no such id")),
        _ => Err(unexpected_reply()),
    }
}

struct Fixture {
    broker: MemoryBroker,
    transactions: Arc<Transactions>,
}

impl Fixture {
    async fn start() -> Fixture {
        let broker = MemoryBroker::start().await;
        broker.create_topic(TOPIC, 1, &[]);
        let coordinators = from_fn(broker.local().context.clone(), coordinator);
        let transactions = Arc::new(Transactions::new(broker.local(), coordinators, Arc::new(Owners)));
        Fixture { broker, transactions }
    }

    async fn init_producer(&self, transactional_id: &str) -> ProducerId {
        let request =
            v1::InitProducerRequest { transactional_id: transactional_id.into(), ..Default::default() };
        ProducerId(self.transactions.init_producer(&client(), request).await.unwrap().producer_id)
    }

    /// Writes one record in a transaction, and leaves the transaction open.
    async fn open_transaction(&self) -> ProducerId {
        let producer_id = self.init_producer(TRANSACTIONAL_ID).await;
        let logs = self.broker.logs(WriteHooks { transactions: self.transactions.clone(), ..no_hooks() });
        let request = v1::ProduceRequest {
            topic: TOPIC.into(),
            partition: Some(0),
            payload: Some(Payload::RecordBatch(transactional_batch(producer_id, &["a"]))),
            transactional_id: TRANSACTIONAL_ID.into(),
            ..Default::default()
        };
        logs.produce(&client(), request).await.unwrap();
        assert_eq!(self.open_count().await, 1);
        producer_id
    }

    /// The number of open transactions in the partition.
    async fn open_count(&self) -> usize {
        let request = v1::DescribeProducersRequest {
            partitions: vec![v1::ProducersPartition { topic: TOPIC.into(), ..Default::default() }],
            only_open_transactions: true,
            ..Default::default()
        };
        let (response, _) = self.transactions.describe_producers(&client(), request).await.unwrap();
        response.partitions[0].producers.len()
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_principal_only_transactional_producers_get_a_bound_id() {
    let fixture = Fixture::start().await;
    let first = fixture.init_producer("").await;
    assert_ne!(first, BOUND_ID);
    assert_ne!(fixture.init_producer("").await, first);
    assert_eq!(fixture.init_producer(TRANSACTIONAL_ID).await, BOUND_ID);
}

#[tokio::test(start_paused = true)]
async fn only_a_successful_join_confirms_a_producer_for_a_transactional_id() {
    let fixture = Fixture::start().await;
    let producer_id = fixture.init_producer(TRANSACTIONAL_ID).await.get();
    let own = Transaction::named(TRANSACTIONAL_ID, producer_id, 0).unwrap();
    let other = Transaction::named("other", producer_id, 0).unwrap();
    let hook = &fixture.transactions;
    assert!(hook.is_unconfirmed(&own));

    hook.join(&client(), &own, &[(TOPIC, 0)], JoinMode::OwnEpoch).await.unwrap();
    hook.join(&client(), &other, &[(TOPIC, 0)], JoinMode::OwnEpoch).await.unwrap_err();
    assert!(!hook.is_unconfirmed(&own));
    assert!(hook.is_unconfirmed(&other));
}

#[tokio::test(start_paused = true)]
async fn each_marker_has_its_own_result_and_a_retry_is_not_counted() {
    let fixture = Fixture::start().await;
    let topic = v1::TopicPartitions { topic: TOPIC.into(), partitions: vec![9, 0], ..Default::default() };
    let marker = internal::TransactionMarker {
        producer_id: fixture.open_transaction().await.get(),
        producer_epoch: 1,
        commit: true,
        topics: vec![topic],
        ..Default::default()
    };
    for _ in 0..2 {
        let request = internal::WriteMarkersRequest { markers: vec![marker.clone()] };
        let results = fixture.transactions.serve_write_markers(request, None).await.unwrap().results;
        assert_eq!(results[0].error.as_ref().unwrap().code(), v1::ErrorCode::UnknownPartition);
        assert_eq!(results[1].error, None);
    }
    assert_eq!(fixture.open_count().await, 0);
    assert_eq!(fixture.transactions.marker_counts().commit.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn an_abort_in_one_partition_waits_for_a_leader() {
    let fixture = Fixture::start().await;
    let producer_id = fixture.open_transaction().await.get();
    let wanted = v1::PartitionTransaction { topic: TOPIC.into(), partition: 0, producer_id, first_offset: 0 };
    let request = v1::AbortTransactionRequest { partition: Some(wanted), ..Default::default() };
    let caller = client();

    fixture.broker.fence();
    let elect = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        fixture.broker.unfence();
    };
    let (aborted, ()) = tokio::join!(fixture.transactions.abort_transaction(&caller, request.clone()), elect);
    aborted.unwrap();
    assert_eq!(fixture.open_count().await, 0);

    let error = fixture.transactions.abort_transaction(&caller, request).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidTransactionState);
}

#[tokio::test(start_paused = true)]
async fn only_a_caller_that_may_use_the_transactional_id_can_spoil_its_transaction() {
    let fixture = Fixture::start().await;
    let request = v1::ProduceRequest {
        topic: TOPIC.into(),
        partition: Some(0),
        payload: Some(Payload::RecordBatch(transactional_batch(BOUND_ID, &["a"]))),
        transactional_id: TRANSACTIONAL_ID.into(),
        ..Default::default()
    };
    let is_reported = |denied| {
        let caller = client_denied(Operation::Write, denied);
        WatchedWrite::of_records(&fixture.transactions, &caller, TransactionalRecords::of(&request).unwrap())
            .is_some()
    };
    assert!(is_reported(Resource::topic(TOPIC)));
    assert!(!is_reported(Resource::transactional_id(TRANSACTIONAL_ID)));
}
