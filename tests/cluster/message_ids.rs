//! Deduplication by message id, through each port. The simulation covers it under faults.

use crate::delays::{delivered, json_lines, texts, waiting};
use crate::harness::{Api, Cluster, Dev, Setup, eventually};
use crate::http::Web;
use serde_json::{Value, json};
use thalweg_client::{Client, ProducerConfig, Record, Timestamp, TransactionalProducerConfig, message_id};
use thalweg_core::batch::{BatchBuilder, ProducerStamp};
use thalweg_core::compression::Compression;
use thalweg_core::{ProducerEpoch, ProducerId, Sequence};
use thalweg_proto::v1::{CreatePartitionsRequest, MetadataRequest};
use thalweg_tests::kafka::{KafkaConnection, produce_request};
use tokio::net::TcpStream;

fn values(dev: &Dev, topic: &str) -> Vec<String> {
    texts(&json_lines(dev.cli(&["consume", topic, "--from-beginning", "--until-end"])), "value")
}

/// Writes a body with an `Idempotency-Key`. Returns the positions, or the error's code.
async fn post(web: &Web, path: &str, key: &str, body: &str) -> Value {
    let header = format!("idempotency-key: {key}");
    let mut response = web.call(&format!("POST /topics/{path}"), &[&header], body).await.json();
    if response["error"].is_null() { response["records"].take() } else { response["error"]["code"].take() }
}

fn new_at(offset: i64) -> Value {
    json!([{"partition": 0, "offset": offset}])
}

fn repeat_of(offset: i64) -> Value {
    json!([{"partition": 0, "offset": offset, "repeat": true}])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_gets_the_first_position_and_is_not_stored() {
    let web = Web::free();
    let mut dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let api = Api::connect(&dev).await;
    api.create_topic("hooks", 8, &[]).await;
    for topic in ["copies", "conditions", "later", "several", "headers", "transactions"] {
        api.create_topic(topic, 1, &[]).await;
    }
    all_ports_choose_the_same_partition(&dev, &web).await;
    copies_are_no_repeats(&dev, &web).await;
    a_repeated_conditional_write_succeeds(&dev, &web).await;
    delayed_records_are_delivered_once(&dev, &web).await;
    one_cancellation_reaches_all_records_of_an_id(&dev, &web).await;
    no_header_is_ignored_silently(&web).await;
    only_a_commit_takes_an_id(&dev, &web).await;

    dev.cli(&["topic", "trim", "headers", "--offset", "1"]).run().ok();
    dev.cli(&["topic", "trim", "transactions", "--offset", "6"]).run().ok();
    dev.kill();
    dev.restart();
    assert_eq!(post(&web, "copies/records", "a", "").await, repeat_of(0));
    assert_eq!(post(&web, "transactions/records", "committed", "").await, repeat_of(0));
    assert!(post(&web, "transactions/records", "aborted too", "").await[0]["offset"].as_i64() > Some(6));
    assert_eq!(post(&web, "headers/records", "a", "").await, repeat_of(0));

    let growth = CreatePartitionsRequest {
        topic: "hooks".into(),
        total_partitions: 9,
        force: true,
        ..Default::default()
    };
    let grown = Api::connect(&dev).await.admin.create_partitions(growth).await.unwrap();
    assert!(grown.get_ref().warnings.iter().any(|warning| warning.contains("message id")));
    await_log(&dev, "message ids select other partitions");
}

fn await_log(dev: &Dev, words: &str) {
    eventually(words, || String::from_utf8_lossy(&dev.log()).contains(words).then_some(()));
}

#[test]
fn at_the_limit_a_write_without_acks_is_stored_with_a_warning() {
    let dev = Dev::start_with_variables(vec![("THALWEG_MAX_MESSAGE_IDS", "1000".to_owned())]);
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "t", "--acks", "0", "--message-id", "file"])
        .input(&*"line\n".repeat(2_000))
        .run()
        .ok();
    await_log(&dev, "acks=0 are not deduplicated");
    eventually("all records are stored", || {
        (json_lines(dev.cli(&["consume", "t", "--from-beginning", "--until-end"])).len() == 2_000)
            .then_some(())
    });
}

async fn all_ports_choose_the_same_partition(dev: &Dev, web: &Web) {
    let first = post(web, "hooks/records?input=lines", "k", "a\nb\nc").await;
    let mut repeated = first.clone();
    repeated.as_array_mut().unwrap().iter_mut().for_each(|position| position["repeat"] = json!(true));
    assert_eq!(post(web, "hooks/records?input=lines", "\"k\"", "a\nb\nc").await, repeated);
    assert_eq!(post(web, "hooks/records?message_id=k", "other", "a").await[0], repeated[0]);
    let named = web.call("POST /topics/hooks/records?id_header=Webhook-Id", &["webhook-id: k"], "a").await;
    assert_eq!(named.json()["records"][0], repeated[0]);
    let printed = json_lines(dev.cli(&["produce", "hooks", "--message-id", "k"]).input("a\nb\nc\n"));
    assert_eq!(json!(printed), first);
    for query in ["id_header=missing", "id_header=authorization", "message_id=", "header=thalweg-message-id:"]
    {
        assert_eq!(post(web, &format!("hooks/records?{query}"), "x", "").await, "INVALID_REQUEST", "{query}");
    }

    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let mut delivery = producer.send(Record::new("hooks").headers(&[message_id("k")])).await.unwrap();
    assert_eq!((&mut delivery).await.unwrap().offset.get(), 0);
    assert!(delivery.is_repeat());
    assert!(producer.send(Record::new("hooks").headers(&[message_id("")])).await.is_err());
    assert_eq!(values(dev, "hooks"), ["a", "b", "c"]);
}

async fn copies_are_no_repeats(dev: &Dev, web: &Web) {
    post(web, "copies/records", "a", "one").await;
    let export = dev.cli(&["consume", "copies", "--from-beginning", "--until-end", "-o", "json"]).run().ok();
    assert!(export.text().contains("thalweg-stored-id"));
    web.call("POST /topics/copies/records?input=json", &[], export.text()).await;
    assert_eq!(values(dev, "copies"), ["one", "one"]);
    for (key, position) in
        [("x".repeat(255), new_at(2)), ("x".repeat(256), new_at(3)), ("x".repeat(255), repeat_of(2))]
    {
        assert_eq!(post(web, "copies/records", &key, "").await, position, "a long key");
    }
}

async fn a_repeated_conditional_write_succeeds(dev: &Dev, web: &Web) {
    for _attempt in 0..2 {
        let write = dev.cli(&["produce", "conditions", "--expect-offset", "0", "--message-id", "a"]);
        assert_eq!(json!(json_lines(write.input("one\n"))), new_at(0));
    }
    assert_eq!(post(web, "conditions/records?expect_offset=0", "b", "").await, "OFFSET_CONFLICT");
    assert_eq!(
        post(web, "conditions/records?expect_offset=2&input=lines", "a", "1\n2").await,
        "INVALID_REQUEST"
    );
    assert_eq!(
        post(web, "conditions/records?expect_offset=1", "b", "").await,
        new_at(2),
        "a repeat is no record"
    );
}

async fn delayed_records_are_delivered_once(dev: &Dev, web: &Web) {
    for _attempt in 0..2 {
        post(web, "later/records?delay=10ms", "soon", "soon").await;
        assert_eq!(post(web, "later/records?delay=1d", "far", "far").await[0]["delay_id"], "far");
    }
    let write = dev.cli(&["produce", "later", "--delay", "1d", "--message-id", "far"]).input("far\n");
    assert_eq!(json_lines(write)[0]["delay_id"], "far");
    dev.cli(&["delayed", "reschedule", "later", "far", "--delay", "2d"]).run().ok();
    assert_eq!(post(web, "later/records?delay=10ms", "far", "far").await[0]["repeat"], true);
    delivered(|args| dev.cli(args), "later", 1);
    assert_eq!(texts(&waiting(dev.cli(&[]), "later"), "value"), ["far"]);
    dev.cli(&["delayed", "cancel", "later", "far"]).run().ok();
    for id in ["soon", "far"] {
        assert_eq!(post(web, "later/records?delay=10ms", id, id).await[0]["repeat"], true);
    }
    assert_eq!(texts(&delivered(|args| dev.cli(args), "later", 0), "value"), ["soon"]);
}

async fn one_cancellation_reaches_all_records_of_an_id(dev: &Dev, web: &Web) {
    assert_eq!(post(web, "several/records?delay=1d&input=lines", "a", "1\n2").await[1]["delay_id"], "a");
    let write = dev.cli(&["produce", "several", "--delay", "1d", "--message-id", "b"]).input("3\n4\n");
    assert_eq!(texts(&json_lines(write), "delay_id"), ["b", "b"]);
    dev.cli(&["delayed", "cancel", "several", "a", "b"]).run().ok();
    assert!(waiting(dev.cli(&[]), "several").is_empty());
}

async fn no_header_is_ignored_silently(web: &Web) {
    for position in [new_at(0), repeat_of(0)] {
        let response = web.call("POST /topics/headers/records", &["thalweg-message-id: a"], "").await;
        assert_eq!(response.json()["records"], position);
    }
    for (query, header) in [("", "thalweg-delay: 1h"), ("delay=1h&header=thalweg-delay-id:a", "accept: */*")]
    {
        let response = web.call(&format!("POST /topics/headers/records?{query}"), &[header], "").await;
        assert!(response.json()["error"]["message"].as_str().unwrap().contains("has no effect"));
    }
}

async fn only_a_commit_takes_an_id(dev: &Dev, web: &Web) {
    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let mut producer = client.transactional_producer(TransactionalProducerConfig::new("a")).await.unwrap();
    let mut offsets = Vec::new();
    for (ids, commits) in
        [(&["committed"][..], true), (&["committed", "aborted", "aborted", "aborted too"], false)]
    {
        let mut transaction = producer.begin().await.unwrap();
        for id in ids {
            let headers = [message_id(id)];
            let delivery = transaction.send(Record::new("transactions").headers(&headers)).await.unwrap();
            offsets.push(delivery.await.unwrap().offset.get());
        }
        assert_eq!(post(web, "transactions/records", ids[ids.len() - 1], "").await, "THROTTLED");
        if commits {
            transaction.commit().await.unwrap();
        } else {
            transaction.abort().await.unwrap();
        }
    }
    assert_eq!(offsets, [0, 0, 3, 3, 5]);
    // The command retries until the marker is there.
    let write = dev.cli(&["produce", "transactions", "--message-id", "aborted"]).input("x\n");
    assert_eq!(json!(json_lines(write)), new_at(7));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_new_leader_knows_the_ids_also_on_kafkas_port() {
    let broker_flags = vec!["--kafka-listen", "127.0.0.1:0"];
    let mut cluster = Cluster::start_with(Setup { controllers: 1, broker_flags, ..Setup::default() });
    cluster.create_topic("t", 1, &["delay.header.enable=true"]);
    // The new leader must load so many ids in the background.
    let lines = "line\n".repeat(20_000);
    let import =
        |cluster: &Cluster| json_lines(cluster.cli(&["produce", "t", "--message-id", "file"]).input(&*lines));
    let first = import(&cluster);
    let old_leader = cluster.await_in_sync("t")[0].leader;
    cluster.broker(old_leader).kill();
    assert!(import(&cluster) == first);

    let leader = cluster.describe("t")[0].leader;
    let metadata = cluster.api(leader).await.cluster.metadata(MetadataRequest::default()).await.unwrap();
    let broker = metadata.get_ref().brokers.iter().find(|broker| broker.id == leader).unwrap();
    let mut kafka = KafkaConnection::new(TcpStream::connect(&broker.kafka_endpoints[0]).await.unwrap());
    for (sequence, id, offset) in [(0, "file (record 8)", 7), (1, "new", 40_001), (2, "new", 40_001)] {
        let mut batch = BatchBuilder::new(Compression::Zstd, 100);
        batch.append(Timestamp(1), None, Some(b"line"), &[message_id(id)]);
        let batch = batch.finish(ProducerStamp {
            producer_id: ProducerId(77),
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(sequence),
            transactional: false,
        });
        let response = kafka.call(9, &produce_request("t", 0, -1, batch)).await.unwrap();
        let result = &response.responses[0].partition_responses[0];
        assert_eq!((result.error_code, result.base_offset), (0, offset));
    }
    assert_eq!(json_lines(cluster.cli(&["consume", "t", "--from-beginning", "--until-end"])).len(), 20_001);
}

#[test]
#[ignore = "slow"]
fn followers_and_new_replicas_know_the_ids_of_deleted_records() {
    let cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    cluster.create_topic("t", 1, &["min.insync.replicas=1"]);
    // These need several files.
    let lines = "line\n".repeat(10_000);
    let import = || json_lines(cluster.cli(&["produce", "t", "--message-id", "file"]).input(&*lines));
    let first = import();
    cluster.cli(&["topic", "trim", "t", "--offset", "9999"]).run().ok();
    let leader = cluster.await_in_sync("t")[0].leader;
    // The first broker has followed the deletion. The second one loses its replica, and then gets a new one.
    for broker in cluster.broker_ids().into_iter().filter(|broker| *broker != leader) {
        let replicas = broker.to_string();
        cluster.cli(&["topic", "reassign", "t", "--partition", "0", "--replicas", &replicas]).run().ok();
        eventually("the move", || (cluster.describe("t")[0].leader == broker).then_some(()));
        assert!(import() == first);
    }
}
