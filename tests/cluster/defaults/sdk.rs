//! The defaults of the Rust SDK, and of the commands that read and write records.

use crate::harness::{Api, Commands, Dev, RunningCommand, Transactional, eventually, within};
use std::time::Duration;
use thalweg_client::{
    Client, ClientConfig, ClientError, Consumer, ConsumerConfig, ErrorCode, NewTopic, PartitionId,
    ProducerConfig, ReaderConfig, Record, SendError, Start, Timestamp, Token, message_id, proto,
};
use thalweg_core::partitioner::partition_for_key;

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
