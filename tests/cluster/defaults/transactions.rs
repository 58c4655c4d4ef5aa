//! A transaction with a refused write cannot commit, and only a broker that knows says "not found".

use crate::harness::{
    Api, Cluster, Commands, Dev, Setup, Transactional, committed_values, eventually, records, refused,
    repeated, within,
};
use crate::schemas::{numbered, register};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, stream};
use std::fs;
use std::pin::pin;
use std::time::Duration;
use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE};
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use thalweg_proto::v1::schema_service_client::SchemaServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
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
    let changes: [fn(&mut v1::ProduceRequest); 11] = [
        |write| write.producer = None,
        |write| write.producer.as_mut().unwrap().producer_id = -1,
        |write| write.producer.as_mut().unwrap().producer_epoch = i32::MAX,
        |write| {
            write.producer = None;
            write.payload = Some(Payload::RecordBatch("no batch".into()));
        },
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
    let delay = Some(v1::Delay { due: Some(v1::delay::Due::AfterMs(3_600_000)), ..Default::default() });
    let delayed = |producer: &Transactional, value: &str| v1::ProduceRequest {
        delay: delay.clone(),
        ..credit(producer, &[value])
    };
    let refuse = async |write| {
        api.produce(v1::ProduceRequest { acks: v1::Acks::Leader.into(), ..write }).await.unwrap_err();
    };
    let accept = async |write: v1::ProduceRequest| {
        repeated(async || api.producer.clone().produce(write.clone()).await).await.unwrap();
    };
    for next in [&["a"][..], &["a", "c"], &["b", "a"], &["c", "d", "e"]] {
        refuse(credit(&producer, &["a", "b"])).await;
        producer.write(TOPIC, 1, next).await.unwrap();
        assert_aborts(&mut producer, "partition 1 of topic \"ledger\"").await;
    }

    // The retry comes too late, and is answered as a duplicate of the other record.
    refuse(credit(&producer, &["a"])).await;
    accept(credit(&producer, &["b"])).await;
    accept(credit(&producer, &["a"])).await;
    assert_aborts(&mut producer, "partition 1").await;

    refuse(delayed(&producer, "later")).await;
    accept(delayed(&producer, "other")).await;
    assert_aborts(&mut producer, "delayed records for partition 1").await;

    refuse(credit(&producer, &["a", "b"])).await;
    producer.write(TOPIC, 1, &["a"]).await.unwrap();
    producer.write(TOPIC, 1, &["b"]).await.unwrap();
    refuse(delayed(&producer, "later")).await;
    accept(delayed(&producer, "later")).await;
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
    let offsets_request = |producer: &Transactional, offsets: &[(i32, i64)]| {
        let offset = |&(partition, offset): &(i32, i64)| v1::OffsetToCommit {
            topic: TOPIC.to_owned(),
            partition,
            offset,
            ..Default::default()
        };
        let offsets = offsets.iter().map(offset).collect();
        v1::AddOffsetsRequest {
            transactional_id: producer.transactional_id.clone(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            commit: Some(v1::CommitOffsetsRequest {
                group_id: GROUP.to_owned(),
                offsets,
                ..Default::default()
            }),
        }
    };
    let add = async |producer: &Transactional, offsets: &[(i32, i64)]| {
        let request = offsets_request(producer, offsets);
        repeated(async || api.transactions.clone().add_offsets(request.clone()).await).await
    };
    add(&producer, &[(1, -5)]).await.unwrap_err();
    add(&producer, &[(0, 0)]).await.unwrap();
    assert_aborts(&mut producer, "the offset of group \"billing\" for partition 1").await;

    // Requests that are refused before their offsets are looked at.
    let changes: [fn(&mut v1::AddOffsetsRequest); 2] =
        [|request| request.producer_id = -1, |request| request.commit.as_mut().unwrap().member_epoch = 1];
    for change in changes {
        let mut request = offsets_request(&producer, &[(1, 0)]);
        change(&mut request);
        api.transactions.clone().add_offsets(request).await.unwrap_err();
        assert_aborts(&mut producer, "the offset of group \"billing\" for partition 1").await;
    }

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

    assert!(committed_values(&api, TOPIC, 0).await.is_empty());
    assert_eq!(committed_values(&api, TOPIC, 1).await, ["a"]);
}

/// Sends one write on a stream, and returns the code of its ack.
async fn refusal_on_stream(api: &Api, write: v1::ProduceRequest) -> ErrorCode {
    let requests = stream::iter([v1::ProduceStreamRequest { produce: Some(write), ..Default::default() }]);
    let responses = api.producer.clone().produce_stream(requests).await.unwrap().into_inner();
    match responses.skip(1).next().await.unwrap().unwrap().event {
        Some(Event::Ack(v1::ProduceStreamAck { outcome: Some(Outcome::Error(error)), .. })) => {
            ApiError::from_proto(&error).code
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn no_refusal_is_sent_before_a_coordinator_has_stored_it() {
    let mut cluster = Cluster::with_groups();
    let api = cluster.api(1).await;
    begin(&api).await;
    let other = cluster.api(2).await;
    let mut producers = Vec::new();
    for id in ["retriable", "permanent", "stream"] {
        let mut producer = Transactional::open(&api, id).await;
        producer.write(TOPIC, 0, &["debit"]).await.unwrap();
        producers.push(producer);
    }
    let coordinators = cluster.coordinator_ids();
    coordinators.iter().for_each(|id| cluster.coordinator(*id).kill());

    let short = |index: usize| v1::ProduceRequest { timeout_ms: 200, ..credit(&producers[index], &["a"]) };
    let to_missing = |index| v1::ProduceRequest { topic: "missing".to_owned(), ..short(index) };
    let unary = async |write| error_of(other.producer.clone().produce(write).await).code;
    let mut refusals = FuturesUnordered::from_iter([
        unary(to_missing(0)).boxed_local(),
        unary(v1::ProduceRequest { producer: None, ..short(1) }).boxed_local(),
        refusal_on_stream(&other, to_missing(2)).boxed_local(),
    ]);
    let early = tokio::time::timeout(Duration::from_secs(2), refusals.next()).await;
    assert!(early.is_err(), "{early:?}");
    cluster.coordinator(coordinators[0]).start();
    let mut codes: Vec<_> = within("the refusals", refusals.collect()).await;
    codes.sort_by_key(|code| *code == ErrorCode::UnknownTopic);
    assert_eq!(codes, [ErrorCode::InvalidRequest, ErrorCode::UnknownTopic, ErrorCode::UnknownTopic]);

    // The broker that has refused the writes is not needed for the aborts.
    cluster.broker(2).kill();
    for producer in &mut producers {
        assert_aborts(producer, "partition 1").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_stopping_broker_reports_the_writes_that_it_interrupts() {
    let mut cluster = Cluster::with_groups();
    begin(&cluster.api(1).await).await;
    cluster.ok("topic create offline --partitions 2 --replication-factor 1");
    let owner = cluster.await_in_sync("offline")[1].leader;
    // The partition must stay with its owner.
    cluster.ok("cluster balancer pause");
    cluster.join_broker(4, &[]);
    let api = cluster.api(owner % 3 + 1).await;
    cluster.broker(owner).stop();
    let mut producer = Transactional::open(&api, "transfer").await;
    producer.write(TOPIC, 0, &["debit"]).await.unwrap();

    // The write waits for a leader.
    let request = v1::ProduceRequest { topic: "offline".to_owned(), ..credit(&producer, &["credit"]) };
    let mut service = cluster.api(4).await.producer;
    let mut write = pin!(service.produce(request));
    tokio::time::timeout(Duration::from_secs(1), &mut write).await.unwrap_err();
    cluster.broker(4).stop();
    write.await.unwrap_err();
    assert_aborts(&mut producer, "partition 1 of topic \"offline\"").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_cancelled_write_counts_as_refused() {
    let mut cluster = Cluster::with_groups();
    let api = cluster.api(1).await;
    let mut producer = begin(&api).await;
    let coordinators = cluster.coordinator_ids();
    coordinators.iter().for_each(|id| cluster.coordinator(*id).kill());

    // The write waits for a coordinator, to add its partition to the transaction.
    let mut service = api.producer.clone();
    let write = service.produce(credit(&producer, &["credit"]));
    tokio::time::timeout(Duration::from_secs(2), write).await.unwrap_err();
    cluster.coordinator(coordinators[0]).start();
    assert_aborts(&mut producer, "partition 1").await;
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
