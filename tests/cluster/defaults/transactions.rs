//! A transaction with a refused write cannot commit, and only a broker that knows says "not found".

use crate::harness::{
    Api, Cluster, Dev, Setup, Transactional, committed_values, eventually, records, refused, repeated,
};
use crate::schemas::{numbered, register};
use futures_util::{StreamExt, stream};
use std::fs;
use thalweg_core::ErrorCode;
use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE};
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use thalweg_proto::v1::schema_service_client::SchemaServiceClient;
use thalweg_proto::{ApiError, v1};
use tonic::{Request, Status};

const TOPIC: &str = "ledger";
const GROUP: &str = "billing";

/// A topic with two partitions that takes no [`too_large`] record, and a transaction with a record in partition 0.
async fn begin(api: &Api) -> Transactional {
    api.create_topic(TOPIC, 2, &[("max.message.bytes", "2000")]).await;
    let mut producer = Transactional::open(api, "transfer").await;
    producer.write(TOPIC, 0, &["debit"]).await.unwrap();
    producer
}

fn too_large() -> String {
    "credit".repeat(1_000)
}

/// The first write of the transaction to partition 1.
fn credit(producer: &Transactional, values: &[&str]) -> v1::ProduceRequest {
    let Transactional { producer_id, producer_epoch, .. } = *producer;
    v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        partition: Some(1),
        payload: Some(Payload::Records(records(values))),
        producer: Some(v1::ProducerSequence { producer_id, producer_epoch, sequence: 0 }),
        transactional_id: producer.transactional_id.clone(),
        ..Default::default()
    }
}

fn error_of<T: std::fmt::Debug>(answer: Result<T, Status>) -> ApiError {
    ApiError::from_status(&answer.unwrap_err()).unwrap()
}

/// Checks that the commit fails with this cause, and begins the next transaction.
async fn assert_aborts(producer: &mut Transactional, cause: &str) {
    let error = error_of(producer.commit().await);
    assert!(error.code == ErrorCode::TransactionAborted && error.message.contains(cause), "{error}");
    producer.abort().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_refusal_aborts_its_transaction_and_no_other() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    let mut producer = begin(&api).await;
    let changes: [fn(&mut v1::ProduceRequest); 7] = [
        |write| write.payload = Some(Payload::Records(records(&[&too_large()]))),
        |write| write.topic = "missing".to_owned(),
        |write| write.partition = Some(2),
        |write| write.partition = None,
        |write| write.expected_offset = Some(7),
        |write| write.set_acks(v1::Acks::Leader),
        |write| write.delay = Some(v1::Delay { due: Some(v1::delay::Due::AtMs(1)), ..Default::default() }),
    ];
    for change in changes {
        let mut write = credit(&producer, &["credit"]);
        change(&mut write);
        api.produce(write).await.unwrap_err();
        assert_aborts(&mut producer, "records for partition").await;
        producer.write(TOPIC, 0, &["debit"]).await.unwrap();
    }
    let mut late = credit(&producer, &[&too_large()]);
    late.producer.as_mut().unwrap().producer_epoch -= 1;
    api.produce(late).await.unwrap_err();
    producer.commit().await.unwrap();
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["debit"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_retry_of_all_refused_records_replaces_them() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    let mut producer = begin(&api).await;
    producer.write(TOPIC, 1, &["a", &too_large()]).await.unwrap_err();
    producer.write(TOPIC, 1, &["a"]).await.unwrap();
    assert_aborts(&mut producer, "partition 1 of topic \"ledger\"").await;

    producer.write(TOPIC, 1, &["a", &too_large()]).await.unwrap_err();
    producer.write(TOPIC, 1, &["a"]).await.unwrap();
    producer.write(TOPIC, 1, &["b"]).await.unwrap();
    let delay = Some(v1::Delay { due: Some(v1::delay::Due::AfterMs(3_600_000)), ..Default::default() });
    let delayed = |value: &str| v1::ProduceRequest { delay: delay.clone(), ..credit(&producer, &[value]) };
    api.produce(delayed(&too_large())).await.unwrap_err();
    repeated(async || api.producer.clone().produce(delayed("later")).await).await.unwrap();
    producer.commit().await.unwrap();
    assert_eq!(committed_values(&api, TOPIC, 1).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_on_a_stream_knows_the_refusal_before_it() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    let producer = begin(&api).await;
    let commit = v1::ProduceStreamCommit {
        transactional_id: producer.transactional_id.clone(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        next_transaction_follows: false,
    };
    // The request is refused before it waits for anything, so the commit behind it is not too early.
    let write = v1::ProduceRequest { topic: "missing".to_owned(), ..credit(&producer, &["credit"]) };
    let requests = [
        v1::ProduceStreamRequest { produce: Some(write), ..Default::default() },
        v1::ProduceStreamRequest { commit: Some(commit), ..Default::default() },
    ];
    let answers = api.producer.clone().produce_stream(stream::iter(requests)).await.unwrap().into_inner();
    let code = |answer: Result<v1::ProduceStreamResponse, Status>| match answer.unwrap().event {
        Some(Event::Ack(v1::ProduceStreamAck { outcome: Some(Outcome::Error(error)), .. })) => error.code(),
        other => panic!("{other:?}"),
    };
    let codes: Vec<_> = answers.skip(1).map(code).collect().await;
    assert_eq!(codes, [v1::ErrorCode::UnknownTopic, v1::ErrorCode::TransactionAborted]);
    assert!(committed_values(&api, TOPIC, 0).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_offset_must_be_replaced_by_one_for_its_partition() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    let mut producer = begin(&api).await;
    let add = async |producer: &Transactional, offsets: &[(i32, i64)]| {
        let offset = |&(partition, offset): &(i32, i64)| v1::OffsetToCommit {
            topic: TOPIC.to_owned(),
            partition,
            offset,
            ..Default::default()
        };
        let offsets = offsets.iter().map(offset).collect();
        let request = v1::AddOffsetsRequest {
            transactional_id: producer.transactional_id.clone(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            commit: Some(v1::CommitOffsetsRequest {
                group_id: GROUP.to_owned(),
                offsets,
                ..Default::default()
            }),
        };
        repeated(async || api.transactions.clone().add_offsets(request.clone()).await).await
    };
    add(&producer, &[(1, -5)]).await.unwrap_err();
    add(&producer, &[(0, 0)]).await.unwrap();
    assert_aborts(&mut producer, "the offset of group \"billing\" for partition 1").await;

    add(&producer, &[(1, -5)]).await.unwrap_err();
    add(&producer, &[(1, 0)]).await.unwrap();
    producer.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_that_checks_each_write_decides_itself() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    let mut producer = begin(&api).await;
    let mut write = Request::new(credit(&producer, &[&too_large()]));
    write.metadata_mut().insert(ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE.parse().unwrap());
    api.producer.clone().produce(write).await.unwrap_err();
    producer.commit().await.unwrap();
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["debit"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn refusals_count_at_every_broker_and_while_coordinators_change() {
    let mut cluster = Cluster::with_groups();
    let api = cluster.api(1).await;
    begin(&api).await;
    let leader = cluster.await_in_sync(TOPIC)[1].leader;
    let (api, other) = (cluster.api(leader % 3 + 1).await, cluster.api((leader + 1) % 3 + 1).await);
    let mut producer = Transactional::open(&api, "transfer").await;
    let coordinators = cluster.coordinator_ids();

    // The refusal, the retry and the commit go through brokers that do not lead the partition.
    let at_leader =
        v1::ProduceRequest { routing: v1::Routing::LeaderOnly.into(), ..credit(&producer, &["a"]) };
    assert_eq!(error_of(other.produce(at_leader).await).code, ErrorCode::NotLeader);
    producer.write(TOPIC, 1, &["a"]).await.unwrap();
    producer.commit().await.unwrap();

    producer.write(TOPIC, 0, &["debit"]).await.unwrap();
    other.produce(credit(&producer, &[&too_large()])).await.unwrap_err();
    coordinators.iter().for_each(|id| cluster.coordinator(*id).kill());
    cluster.coordinator(coordinators[0]).start();
    assert_aborts(&mut producer, "partition 1").await;

    producer.write(TOPIC, 0, &["debit"]).await.unwrap();
    cluster.coordinator(coordinators[0]).kill();
    api.produce(v1::ProduceRequest { timeout_ms: 200, ..credit(&producer, &["b"]) }).await.unwrap_err();
    cluster.coordinator(coordinators[0]).start();
    assert_aborts(&mut producer, "partition 1").await;

    assert!(committed_values(&api, TOPIC, 0).await.is_empty());
    assert_eq!(committed_values(&api, TOPIC, 1).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn an_empty_broker_with_empty_controllers_does_not_say_that_nothing_exists() {
    let controller_flags =
        vec!["--offsets-topic-replication-factor", "2", "--transactions-topic-replication-factor", "2"];
    let setup = Setup { controllers: 1, brokers: 2, coordinators: 1, controller_flags, ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    let id = i32::try_from(register(cluster.cli(&[]), "s", &numbered(1))).unwrap();
    Transactional::open(&cluster.api(1).await, "transfer").await;
    let cluster_id = cluster.describe_cluster()["cluster_id"].as_str().unwrap().to_owned();
    cluster.coordinator(1).kill();
    [1, 2].into_iter().for_each(|broker| cluster.broker(broker).stop());
    cluster.controller(1).kill();
    fs::remove_dir_all(cluster.controller_dir(1)).unwrap();
    fs::remove_dir_all(cluster.broker_dir(1)).unwrap();
    cluster.controller(1).set_flag("--cluster-id", &cluster_id);
    cluster.controller(1).start();
    cluster.broker(1).start();
    cluster.coordinator(1).start();

    let mut api = cluster.api(1).await;
    let mut schemas = SchemaServiceClient::new(api.channel.clone());
    let by_id = v1::GetSchemaRequest { id, ..Default::default() };
    let ids = v1::DescribeTransactionsRequest { transactional_ids: vec!["transfer".to_owned()] };
    let mut delays = v1::delay_service_client::DelayServiceClient::new(api.channel.clone());
    let (status, code) = (tonic::Code::Unavailable, ErrorCode::CoordinatorNotAvailable);
    refused(schemas.get_schema(by_id).await, status, code);
    refused(api.transactions.describe_transactions(ids).await, status, code);
    refused(api.transactions.list_transactions(v1::ListTransactionsRequest::default()).await, status, code);
    refused(delays.describe_delays(v1::DescribeDelaysRequest::default()).await, status, code);

    cluster.broker(2).start();
    eventually("the schema is back", || {
        let shown = cluster.cli_at(1, &["schema", "show", "--id", &id.to_string()]).run();
        (shown.code == 0).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sdk_does_not_commit_after_a_record_that_it_has_refused() {
    let dev = Dev::start();
    Api::connect(&dev).await.create_topic("ledger", 1, &[]).await;
    let client = thalweg_client::Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let mut producer = client.transactional_producer("transfer").await.unwrap();
    let mut transaction = producer.begin().await.unwrap();
    let record = |partition| thalweg_client::Record::new("ledger").value(&"half").partition(partition);
    drop(transaction.send(record(0)).await.unwrap());
    let refusal = transaction.send(record(7)).await.map(drop).unwrap_err();
    assert_eq!(transaction.commit().await.unwrap_err().to_string(), refusal.to_string());
    transaction.abort().await.unwrap();
    assert_eq!(dev.cli(&["consume", "ledger", "--until-end"]).run().ok().text(), "");
}
