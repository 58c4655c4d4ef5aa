//! The defaults of the Rust SDK, and of the commands that read and write records.

use crate::harness::{
    Api, Cluster, Commands, Dev, RunningCommand, Setup, Transactional, eventually, records, within,
};
use std::time::Duration;
use thalweg_client::{
    Client, ClientConfig, ClientError, Consumer, ConsumerConfig, ErrorCode, NewTopic, Offset, PartitionId,
    ProducerConfig, ReaderConfig, Record, SendError, Start, Timestamp, Token, message_id, proto,
};
use thalweg_types::partitioner::partition_for_key;

const HELD_BACK: &str = "an open transaction holds back the records from offset 1 in t-0";

async fn connect(dev: &Dev) -> Client {
    Client::connect(dev.addr().to_string().as_str()).await.unwrap()
}

fn start(dev: &Dev, line: &str) -> RunningCommand {
    let line = format!("{line} --bootstrap {}", dev.addr());
    RunningCommand::start(&Vec::from_iter(line.split(' ')))
}

/// Writes `first`, `open` in a transaction that stays open, and `last` to the new topic `t`.
async fn open_transaction(dev: &Dev) -> Transactional {
    dev.ok("topic create t");
    dev.write("t", "first\n");
    let mut transaction = Transactional::open(&Api::connect(dev).await, "a").await;
    transaction.write("t", 0, &["open"]).await.unwrap();
    dev.write("t", "last\n");
    transaction
}

async fn next_value(consumer: &mut Consumer) -> Vec<u8> {
    within("a record", consumer.next()).await.unwrap().value.unwrap().to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn new_groups_get_all_committed_records_and_no_aborted_one() {
    let dev = Dev::start();
    open_transaction(&dev).await.abort().await.unwrap();
    for line in ["consume t --until-end", "consume t --from-beginning -n 2", "consume t --group g -n 2"] {
        assert_eq!(dev.ok(line), "first\nlast\n", "{line}");
    }
    assert_eq!(dev.ok("consume t --until-end --isolation read_uncommitted"), "first\nopen\nlast\n");

    let mut consumer = connect(&dev).await.consumer(ConsumerConfig::new("sdk")).unwrap();
    consumer.subscribe(["t"]).unwrap();
    assert_eq!(next_value(&mut consumer).await, b"first");
    assert_eq!(next_value(&mut consumer).await, b"last");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn reads_up_to_the_end_wait_for_an_open_transaction() {
    let dev = Dev::start();
    let mut transaction = open_transaction(&dev).await;
    let mut worker = start(&dev, "queue work q t --until-end");
    let lines = ["consume t -e", "consume t -e --group g", "consume t -e --tail 2", "topic copy t copy"];
    let waiting = lines.map(|line| start(&dev, line));
    for command in &waiting {
        eventually("the command waits", || command.stderr_text().contains(HELD_BACK).then_some(()));
    }
    assert!(worker.is_running());
    transaction.commit().await.unwrap();

    let all = "first\nopen\nlast";
    for (mut command, expected) in
        waiting.into_iter().zip([all, all, "open\nlast", "copied 3 records from t to copy"])
    {
        assert!(command.wait().success(), "{}", command.stderr_text());
        assert_eq!(String::from_utf8(command.rest_of_lines().join(&b'\n')).unwrap(), expected);
    }
    assert!(worker.wait().success(), "{}", worker.stderr_text());
    assert_eq!(worker.rest_of_lines().len(), 3);
    assert_eq!(dev.ok("consume copy -e"), "first\nopen\nlast\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn reads_up_to_the_end_fail_if_a_transaction_stays_open() {
    let dev = Dev::start();
    let _open = open_transaction(&dev).await;
    for line in ["consume t -e", "consume t -e --group g", "topic copy t copy", "queue work q t -e"] {
        let failed = dev.command(&format!("{line} --timeout-ms 2000")).run();
        failed.refused(&[HELD_BACK, "thalweg transaction list --topic t"]);
    }
    assert_eq!(dev.ok("consume copy -e"), "", "a repeated copy has no duplicates");
}

#[test]
fn a_copy_keeps_any_timestamp_and_leaves_delayed_records_out_only_on_request() {
    let dev = Dev::start();
    dev.ok("topic create t --config retention.ms=-1");
    dev.write("t --input json", r#"{"partition":0,"offset":0,"timestamp":1800000000,"value":"old"}"#);
    dev.write("t --delay 1h", "later\n");
    dev.command("topic copy t copy").run().refused(&["delayed records of t: 1", "--without-delayed"]);
    dev.ok("topic copy t copy --without-delayed");
    assert_eq!(dev.ok("consume copy -e -f %T:%s"), "1800000000:old");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn idle_producers_use_the_new_partition_count_at_once() {
    let dev = Dev::start();
    dev.ok("topic create t");
    let key =
        (0..).map(|n| format!("k{n}")).find(|key| partition_for_key(key.as_bytes(), 8).get() != 0).unwrap();
    let id = [message_id(&key)];
    let client = connect(&dev).await;
    let mut producers = Vec::new();
    for _ in 0..3 {
        let producer = client.producer(ProducerConfig::default()).await.unwrap();
        producer.send(Record::new("t").key(&key)).await.unwrap().await.unwrap();
        producers.push(producer);
    }
    let mut commands =
        ["--key", "--message-id"].map(|flag| start(&dev, &format!("produce t -o json {flag} {key}")));
    let partition_of_next_line = |command: &mut RunningCommand| {
        command.write(b"line\n");
        serde_json::from_slice::<serde_json::Value>(&command.line()).unwrap()["partition"].clone()
    };
    assert_eq!(commands.each_mut().map(partition_of_next_line), [0, 0]);

    let request = proto::CreatePartitionsRequest {
        topic: "t".into(),
        total_partitions: 8,
        force: true,
        ..Default::default()
    };
    connect(&dev).await.admin().create_partitions_with(request).await.unwrap();

    let expected = partition_for_key(key.as_bytes(), 8);
    let keyed = Record::new("t").key(&key);
    let deliveries = [
        producers[0].send_conditional([keyed], thalweg_client::Offset::ZERO).await,
        producers[1].send(keyed).await,
        producers[2].send(Record::new("t").headers(&id)).await,
    ];
    assert_eq!(deliveries.map(|delivery| delivery.unwrap().partition()), [expected; 3]);
    assert_eq!(commands.each_mut().map(partition_of_next_line), [expected.get(); 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_reports_a_failed_record_whose_delivery_was_dropped() {
    let dev = Dev::start();
    let client = connect(&dev).await;
    client.admin().create_topic(NewTopic::new("t").config("max.message.bytes", "1024")).await.unwrap();
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let too_large = Record::new("t").value(&[7_u8; 5_000]);

    producer.send(too_large).await.unwrap().await.unwrap_err();
    producer.flush().await.expect("the application knows of the failure");
    drop(producer.send(too_large).await.unwrap());
    assert_eq!(producer.flush().await.unwrap_err().code(), Some(ErrorCode::MessageTooLarge));
    producer.flush().await.expect("a failure is reported once");
    drop(producer.send(too_large).await.unwrap());
    assert!(matches!(producer.close().await, Err(SendError::NotDelivered(_))));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_second_process_with_the_same_ids_does_not_fence_the_first() {
    let dev = Dev::start();
    dev.ok("topic create orders invoices");
    let start_job = async || {
        let client = connect(&dev).await;
        let config = ConsumerConfig::new("billing").instance_id("billing-1").enable_auto_commit(false);
        let mut consumer = client.consumer(config).unwrap();
        consumer.subscribe(["orders"]).unwrap();
        client.transactional_producer("billing-1").await.map(|producer| (consumer, producer))
    };
    let (mut consumer, mut producer) = start_job().await.unwrap();
    dev.write("orders", "order\n");
    let order = next_value(&mut consumer).await;

    let refused = start_job().await.err().expect("the first process is alive");
    assert_eq!(refused.code(), Some(ErrorCode::FencedInstance), "{refused}");

    let mut transaction = producer.begin().await.unwrap();
    transaction.send(Record::new("invoices").value(&order)).await.unwrap();
    transaction.send_offsets(&consumer).await.unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(dev.ok("consume invoices -e"), "order\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamps_in_seconds_are_refused() {
    let dev = Dev::start();
    dev.ok("topic create t");
    let (client, seconds) = (connect(&dev).await, Timestamp(1_800_000_000));
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let record = Record::new("t").timestamp(seconds);
    let mut reader = client.reader(ReaderConfig::default()).await.unwrap();
    for error in [
        producer.send(record).await.unwrap_err().to_string(),
        producer.send_conditional([record], thalweg_client::Offset::ZERO).await.unwrap_err().to_string(),
        reader.assign("t", PartitionId(0), Start::Timestamp(seconds)).await.unwrap_err().to_string(),
    ] {
        assert!(error.contains("not seconds"), "{error}");
    }
}

#[test]
fn produce_refuses_input_of_which_it_would_ignore_a_part() {
    let dev = Dev::start();
    dev.ok("topic create t --partitions 2");
    let produce = |flags: &str, line: &str| dev.command(&format!("produce t {flags}")).input(line).run();
    produce("--input json", r#"{"value":"v","timestamp":1800000000}"#).refused(&["line 1", "not seconds"]);
    produce("--input json", r#"{"value":"v","topic":"door"}"#).refused(&["line 1", "\"topic\""]);
    produce("--input json", r#"{"value":"v","key":"k","partition":1}"#).refused(&["--keep-partitions"]);
    produce("--keep-partitions", "plain").usage_error(&["has no effect"]);
    produce("-H thalweg-delay=1h", "plain").usage_error(&["delay.header.enable"]);
    assert_eq!(dev.ok("consume t -e"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_without_tls_go_only_to_loopback_unless_allowed() {
    let dev = Dev::start();
    // This is no loopback address, but a connection to it reaches the test's server.
    let plain = ClientConfig::new([format!("0.0.0.0:{}", dev.addr().port())]);
    let with_token = plain.clone().token(Token::new("secret").unwrap());
    let without_token = Client::connect(plain.clone()).await.unwrap();
    for outcome in [
        Client::connect(with_token.clone()).await.map(drop),
        Client::log_in(plain, "user:alice", "password", Some(Duration::from_secs(60))).await.map(drop),
        without_token.admin().create_user("user:alice", "password").await,
    ] {
        let Err(ClientError::Config(error)) = outcome else { panic!("{outcome:?}") };
        assert_eq!(error.setting, "allow_plaintext_credentials");
    }
    Client::connect(with_token.allow_plaintext_credentials(true)).await.unwrap();
}

/// The values of a `Tail` of the topic `t` that names no start.
async fn tail_until_end(api: &Api) -> Result<Vec<Vec<u8>>, tonic::Status> {
    let request = proto::TailRequest { topic: "t".into(), until_end: true, ..Default::default() };
    let mut stream = api.consumer.clone().tail(request).await?.into_inner();
    let mut values = Vec::new();
    while let Some(message) = stream.message().await? {
        values.extend(message.records.into_iter().map(|record| record.value.unwrap().to_vec()));
    }
    Ok(values)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tail_until_the_end_starts_at_the_beginning() {
    let dev = Dev::start();
    dev.ok("topic create t");
    dev.write("t", "a\nb\n");
    assert_eq!(tail_until_end(&Api::connect(&dev).await).await.unwrap(), [b"a", b"b"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn reads_up_to_the_end_wait_for_records_that_only_the_leader_has_acknowledged() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    cluster.create_topic("t", 1, &[]);
    let leader = cluster.await_in_sync("t")[0].leader;
    let api = cluster.api(leader).await;
    // With too few in-sync replicas, the high watermark stands still.
    let followers = Vec::from_iter(cluster.broker_ids().into_iter().filter(|id| *id != leader));
    followers.iter().for_each(|id| cluster.broker(*id).kill());
    let write = proto::ProduceRequest {
        topic: "t".into(),
        partition: Some(0),
        payload: Some(proto::produce_request::Payload::Records(records(&["a"]))),
        acks: proto::Acks::Leader.into(),
        ..Default::default()
    };
    api.produce(write).await.unwrap();
    let consume = ["consume", "t", "--until-end"];
    cluster.cli_at(leader, &consume).args(["--timeout-ms", "200"]).run().refused(&["not replicated yet"]);
    let error = tail_until_end(&api).await.unwrap_err();
    assert!(error.message().contains("not replicated yet"), "{error}");

    followers.iter().for_each(|id| cluster.broker(*id).spawn());
    assert_eq!(cluster.cli_at(leader, &consume).run().ok().text(), "a\n");
    assert_eq!(tail_until_end(&api).await.unwrap(), [b"a"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_worker_with_a_timeout_waits_for_records_that_only_the_leader_has_acknowledged() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, coordinators: 1, ..Setup::default() });
    cluster.create_topic("t", 1, &["min.insync.replicas=3"]);
    let leader = cluster.await_in_sync("t")[0].leader;
    let work = |cluster: &Cluster, timeout_ms: &str| {
        cluster.cli_at(leader, &["queue", "work", "q", "t", "--until-end", "--timeout-ms", timeout_ms]).run()
    };
    work(&cluster, "20000").ok();
    // The high watermark of this topic stands still, but the queue's own topics stay writable.
    let follower = cluster.broker_ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.broker(follower).stop();
    cluster.cli_at(leader, &["produce", "t", "--acks", "1"]).input("a\n").run().ok();
    work(&cluster, "500").refused(&["not replicated yet"]);

    cluster.broker(follower).spawn();
    assert_eq!(work(&cluster, "20000").ok().text(), "a\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_cannot_start_beyond_the_end() {
    let dev = Dev::start();
    dev.ok("topic create t");
    dev.write("t", "a\nb\n");
    assert_eq!(dev.ok("consume t --offset 2 --until-end"), "");
    dev.command("consume t --offset 3 --until-end").run().refused(&["offset 3 is out of range", "ends at 2"]);

    let mut consumer = connect(&dev).await.consumer(ConsumerConfig::new("g")).unwrap();
    consumer.subscribe(["t"]).unwrap();
    let at = within("a record", consumer.next()).await.unwrap().at();
    let error = consumer.seek(&at, Start::Offset(Offset(3))).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::OffsetOutOfRange));
    assert_eq!(next_value(&mut consumer).await, b"b");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_offsets_of_several_partitions_leave_no_failed_one_out() {
    let dev = Dev::start();
    dev.ok("topic create t");
    let admin = connect(&dev).await.admin();
    let partitions = [0, 7].map(|index| ("t".to_owned(), PartitionId(index)));
    let error = admin.partition_offsets(&partitions).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UnknownPartition));
    let results = admin.partition_offset_results(&partitions).await.unwrap();
    assert_eq!(Vec::from_iter(results.iter().map(Result::is_ok)), [true, false]);
}

/// With one thread, the record cannot fail before both flushes have begun.
#[tokio::test]
async fn each_flush_that_waits_for_a_failed_record_fails() {
    let dev = Dev::start();
    dev.ok("topic create t --config max.message.bytes=1000");
    let producer = connect(&dev).await.producer(ProducerConfig::default()).await.unwrap();
    let too_large = vec![b'x'; 5_000];
    drop(producer.send(thalweg_client::ProducerRecord::new("t").value(&too_large)).await.unwrap());
    let (first, second) = tokio::join!(producer.flush(), producer.flush());
    assert!(first.is_err() && second.is_err(), "{first:?}, {second:?}");
}
