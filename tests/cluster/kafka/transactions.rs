//! Transactions in both of Kafka's protocols.

use super::{Kafka, connect, start};
use crate::delays::{batch_with_delays, delivered, shard_client, topic_id};
use crate::harness::{
    Api, Cluster, Dev, Setup, Transactional, batch_of, committed_values, eventually, within,
};
use crate::transactions::lost_outcomes::{await_committed, lose_controller};
use kafka_wire::{
    DescribeTransactionsRequest, EndTxnRequest, OffsetFetchRequest, ProduceRequest, RequestResponsePair,
};
use kafka_wire_core::{KafkaDecode, KafkaEncode};
use std::fmt::Debug;
use std::time::Duration;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::transaction_marker_service_client::TransactionMarkerServiceClient;
use thalweg_proto::v1;
use thalweg_tests::kafka::{code, codes};
use thalweg_tests::{kafka, kafka_message as message};
use thalweg_types::batch::ProducerStamp;
use thalweg_types::compression::Compression;
use thalweg_types::{ProducerEpoch, ProducerId, Sequence};

/// The codes after which a client repeats a request.
const RETRIABLE: [i16; 6] = [
    code::UNKNOWN_TOPIC_OR_PARTITION,
    code::NOT_LEADER_OR_FOLLOWER,
    code::COORDINATOR_LOAD_IN_PROGRESS,
    code::COORDINATOR_NOT_AVAILABLE,
    code::NOT_ENOUGH_REPLICAS,
    code::UNSTABLE_OFFSET_COMMIT,
];

/// A producer with the transactional id `a`. It writes to partition 0 of the topic `t`.
struct Producer {
    kafka: Kafka,
    /// Whether it uses the newer protocol.
    is_new: bool,
    who: kafka::Transactional<'static>,
    sequence: i32,
}

impl Producer {
    async fn open(api: &Api, is_new: bool, timeout_ms: i32) -> Producer {
        let mut producer = Producer { kafka: connect(api).await, is_new, who: ("a", -1, -1), sequence: 0 };
        let answer = producer.call(5, &kafka::init_request("a", timeout_ms)).await;
        assert_eq!(answer.error_code, 0);
        producer.who = ("a", answer.producer_id, answer.producer_epoch);
        producer
    }

    /// Repeats a request while its answer says so.
    async fn call<R>(&mut self, version: i16, request: &R) -> R::Response
    where
        R: RequestResponsePair<Response: KafkaDecode + Debug> + KafkaEncode,
    {
        let repeat = async {
            loop {
                let answer = self.kafka.call(version, request).await.unwrap();
                if !codes(&answer).iter().any(|code| RETRIABLE.contains(code)) {
                    return answer;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        within(R::NAME, repeat).await
    }

    /// The request with the next batch.
    fn next_batch(&self, value: &str) -> ProduceRequest {
        self.next_request(|stamp| batch_of(Compression::None, stamp, &[value.as_bytes()]))
    }

    /// The request with a record that is due at once.
    fn next_delayed(&self, value: &str) -> ProduceRequest {
        self.next_request(|stamp| batch_with_delays(stamp, &[(value, Some("0"))]))
    }

    fn next_request(&self, batch: impl FnOnce(ProducerStamp) -> bytes::Bytes) -> ProduceRequest {
        let stamp = ProducerStamp {
            producer_id: ProducerId(self.who.1),
            producer_epoch: ProducerEpoch(self.who.2),
            base_sequence: Sequence(self.sequence),
            transactional: true,
        };
        let mut request = kafka::produce_request("t", 0, -1, batch(stamp));
        request.transactional_id = Some("a".into());
        request
    }

    /// Sends the next batch, and nothing before it.
    async fn send(&mut self, value: &str) -> Vec<i16> {
        let request = self.next_batch(value);
        let refused = codes(&self.call(if self.is_new { 12 } else { 9 }, &request).await);
        self.sequence += i32::from(refused.is_empty());
        refused
    }

    async fn add(&mut self, topic: &str) {
        assert_eq!(codes(&self.call(3, &kafka::add_partition_request(self.who, topic, 0)).await), [0; 0]);
    }

    /// Runs a transaction that has only the topic `other`.
    async fn skip_partition(&mut self, commits: bool) {
        self.add("other").await;
        assert_eq!(self.end(commits).await, 0);
    }

    async fn write(&mut self, value: &str) {
        if !self.is_new {
            self.add("t").await;
        }
        assert_eq!(self.send(value).await, [0; 0]);
    }

    async fn write_delayed(&mut self, value: &str) {
        self.add("t").await;
        assert_eq!(codes(&self.call(9, &self.next_delayed(value)).await), [0; 0]);
        self.sequence += 1;
    }

    async fn commit_offset(&mut self, offset: i64) {
        if !self.is_new {
            assert_eq!(self.call(3, &kafka::add_group_request(self.who, "g")).await.error_code, 0);
        }
        let request = kafka::commit_in_transaction_request(self.who, "g", ("t", 0), offset);
        assert_eq!(codes(&self.call(if self.is_new { 5 } else { 3 }, &request).await), [0; 0]);
    }

    async fn end(&mut self, commits: bool) -> i16 {
        let answer = self.call(if self.is_new { 5 } else { 4 }, &kafka::end_request(self.who, commits)).await;
        if self.is_new && answer.error_code == 0 {
            (self.who, self.sequence) = (("a", answer.producer_id, answer.producer_epoch), 0);
        }
        answer.error_code
    }

    /// The offset of the group `g`, when no transaction has one pending.
    async fn committed_offset(&mut self) -> i64 {
        let request =
            message!(OffsetFetchRequest { group_id: "g".into(), topics: None, require_stable: true });
        self.call(7, &request).await.topics[0].partitions[0].committed_offset
    }

    /// Waits until all partitions have the marker of an abort.
    async fn wait_until_aborted(&mut self) {
        let describe = message!(DescribeTransactionsRequest { transactional_ids: vec!["a".into()] });
        let aborted = async {
            while &*self.call(0, &describe).await.transaction_states[0].transaction_state != "CompleteAbort" {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        within("the abort", aborted).await;
    }

    async fn reconnect(&mut self, dev: &Dev) {
        self.kafka = connect(&Api::connect(dev).await).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_record_counts_only_if_its_transaction_is_committed() {
    for is_new in [true, false] {
        let (dev, api) = start().await;
        dev.cli(&["topic", "alter", "t", "--config", "delay.header.enable=true"]).run().ok();
        let mut producer = Producer::open(&api, is_new, 60_000).await;
        for (name, commits) in [("a", true), ("b", false), ("c", true)] {
            if !is_new {
                producer.add("t").await;
            }
            let (first, second) = (format!("{name}1"), format!("{name}2"));
            for records in [&[(first.as_str(), Some("0"))][..], &[(name, None), (&second, Some("0"))]] {
                let request = producer.next_request(|stamp| batch_with_delays(stamp, records));
                for _ in 0..2 {
                    assert_eq!(codes(&producer.call(if is_new { 12 } else { 9 }, &request).await), [0; 0]);
                }
                producer.sequence += records.len() as i32;
            }
            let read = dev
                .cli(&["consume", "t", "--from-beginning", "--until-end", "--isolation", "read_uncommitted"])
                .run()
                .ok()
                .text();
            assert!(read.lines().any(|line| line == name), "{read}");
            assert!(!read.contains(&first), "{read}");
            assert_eq!(producer.end(commits).await, 0);
        }
        delivered(|args| dev.cli(args), "t", 0);
        let mut values = committed_values(&api, "t", 0).await;
        values.sort_unstable();
        assert_eq!(values, ["a", "a1", "a2", "c", "c1", "c2"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_and_offsets_count_together_or_not_at_all_across_a_crash() {
    for is_new in [true, false] {
        let (mut dev, api) = start().await;
        let mut producer = Producer::open(&api, is_new, 60_000).await;
        let first = producer.who;
        for n in 0..6 {
            producer.write(&n.to_string()).await;
            producer.commit_offset(n).await;
            if n == 2 {
                dev.kill();
                dev.restart();
                producer.reconnect(&dev).await;
            }
            assert_eq!(producer.end(n % 2 == 0).await, 0);
        }
        assert_eq!(producer.who == first, !is_new, "only the newer protocol changes the epoch");
        assert_eq!(producer.committed_offset().await, 4);
        await_committed(&dev, "t", "0\n2\n4\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn late_requests_do_not_act_on_the_next_transaction() {
    let (dev, api) = start().await;
    let mut old = Producer::open(&api, false, 60_000).await;
    assert_eq!(old.send("not added").await, [code::INVALID_TXN_STATE]);
    old.write("aborted").await;
    assert_eq!(old.end(false).await, 0);
    old.wait_until_aborted().await;
    assert_eq!(old.send("late").await, [code::INVALID_TXN_STATE]);
    let late_offset = kafka::commit_in_transaction_request(old.who, "g", ("t", 0), 9);
    assert_eq!(codes(&old.call(3, &late_offset).await), [code::INVALID_TXN_STATE]);
    assert_eq!(
        (old.end(false).await, old.end(true).await),
        (0, code::INVALID_TXN_STATE),
        "an end can be repeated"
    );
    old.write("one").await;
    assert_eq!(old.end(true).await, 0);
    old.write("of a replaced producer").await;

    let mut new = Producer::open(&api, true, 60_000).await;
    assert_eq!(old.end(true).await, code::PRODUCER_FENCED);
    assert_eq!(old.send("fenced").await, [code::INVALID_PRODUCER_EPOCH]);
    new.write("aborted").await;
    let mut late = Producer { kafka: connect(&api).await, ..new };
    assert_eq!(new.end(false).await, 0);
    new.write("two").await;
    assert_eq!(late.send("late").await, [code::INVALID_TXN_STATE]);
    late.end(false).await;
    assert_eq!(new.end(true).await, 0);

    // The id changes to gRPC and back.
    let mut grpc = Transactional::open(&api, "a").await;
    grpc.write("t", 0, &["three"]).await.unwrap();
    grpc.commit().await.unwrap();
    let mut old = Producer::open(&api, false, 60_000).await;
    old.write("four").await;
    assert_eq!(old.end(true).await, 0);
    await_committed(&dev, "t", "one\ntwo\nthree\nfour\n");
}

/// Flink commits after a restart with the producer id and epoch of its checkpoint, in the older protocol.
#[tokio::test(flavor = "multi_thread")]
async fn another_client_commits_a_transaction_of_the_newer_protocol() {
    let (dev, api) = start().await;
    let mut writer = Producer::open(&api, true, 60_000).await;
    writer.write("one").await;
    let mut committer = Producer { kafka: connect(&api).await, is_new: false, ..writer };
    assert_eq!((committer.end(true).await, committer.end(true).await), (0, 0));
    await_committed(&dev, "t", "one\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_producer_goes_on_after_its_transaction_has_timed_out() {
    let (dev, api) = start().await;
    let mut producer = Producer::open(&api, false, 1_000).await;
    producer.write("too slow").await;
    producer.wait_until_aborted().await;
    assert_eq!(producer.end(true).await, code::PRODUCER_FENCED);
    let mut again = kafka::init_request("a", 60_000);
    (_, again.producer_id, again.producer_epoch) = producer.who;
    let answer = producer.call(4, &again).await;
    (producer.who, producer.sequence) = (("a", answer.producer_id, answer.producer_epoch), 0);
    producer.write("one").await;
    assert_eq!(producer.end(true).await, 0);
    await_committed(&dev, "t", "one\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restored_topic_learns_the_outcome_that_it_has_missed_in_a_shared_epoch() {
    let (mut dev, api) = start().await;
    api.create_topic("other", 1, &[]).await;
    // The transaction names a version of the metadata that the new controller does not reach.
    for days in 1..=30 {
        let retention = format!("retention.ms={}", days * 86_400_000_u64);
        dev.cli(&["topic", "alter", "other", "--config", &retention]).run().ok();
    }
    let mut producer = Producer::open(&api, false, 600_000).await;
    producer.write("aborted").await;
    assert_eq!(producer.end(false).await, 0);
    producer.write("one").await;
    lose_controller(&mut dev, None);
    eventually("the other topic is restored", || {
        (dev.cli(&["cluster", "set-aside", "restore", "other"]).run().code == 0).then_some(())
    });
    producer.reconnect(&dev).await;
    assert_eq!(producer.end(true).await, 0);
    producer.skip_partition(false).await;
    dev.cli(&["cluster", "set-aside", "restore", "t"]).run().ok();
    // Neither the marker nor the batch of a later transaction joins the open one.
    producer.add("t").await;
    assert_eq!(producer.end(false).await, 0);
    producer.write("aborted").await;
    assert_eq!(producer.end(false).await, 0);
    producer.write("two").await;
    assert_eq!(producer.end(true).await, 0);
    await_committed(&dev, "t", "one\ntwo\n");
}

/// Sends an abort marker to partition 0 of `t`, as a late call of the coordinator would.
async fn send_late_marker(
    cluster: &mut Cluster,
    (_, producer_id, epoch): kafka::Transactional<'_>,
    number: i32,
) {
    let marker = internal::TransactionMarker {
        producer_id,
        producer_epoch: epoch.into(),
        coordinator_epoch: number,
        topics: vec![v1::TopicPartitions { topic: "t".into(), partitions: vec![0], ..Default::default() }],
        keeps_epoch: true,
        ..Default::default()
    };
    let request = internal::WriteMarkersRequest { markers: vec![marker] };
    let channel = Api::at(&cluster.broker(1).flag("--internal-listen")).await.channel;
    TransactionMarkerServiceClient::new(channel).write_markers(request).await.unwrap();
}

/// The number of the last marker that partition 0 of this topic has of its only transactional producer.
async fn last_marker(api: &Api, topic: &str) -> i32 {
    let request = v1::DescribeProducersRequest {
        partitions: vec![v1::ProducersPartition { topic: topic.into(), ..Default::default() }],
        ..Default::default()
    };
    let described = api.transactions.clone().describe_producers(request).await.unwrap().into_inner();
    described.partitions[0].producers.iter().map(|producer| producer.coordinator_epoch).max().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_marker_that_a_partition_has_missed_does_not_end_the_next_transaction_after_a_restart() {
    let (mut cluster, api) = start_apart().await;
    let mut producer = Producer::open(&api, false, 60_000).await;
    producer.skip_partition(false).await;
    producer.write("one").await;
    let missed = last_marker(&api, "other").await;
    cluster.broker(1).kill();
    cluster.broker(1).start();
    producer.kafka = connect(&cluster.api(1).await).await;
    producer.write("two").await;
    send_late_marker(&mut cluster, producer.who, missed).await;
    assert_eq!(producer.end(true).await, 0);
    let read = ["consume", "t", "--from-beginning", "--until-end", "--isolation", "read_committed"];
    eventually("both records are committed", || {
        (cluster.cli(&read).run().text() == "one\ntwo\n").then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_does_not_pass_a_refused_one_where_its_producer_is_unknown() {
    let (dev, api) = start().await;
    let mut producer = Producer::open(&api, false, 60_000).await;
    producer.sequence = 40;
    assert_eq!(producer.send("one").await, [code::INVALID_TXN_STATE]);
    producer.add("t").await;
    producer.sequence = 41;
    assert_eq!(producer.send("two").await, [code::OUT_OF_ORDER_SEQUENCE_NUMBER]);
    producer.sequence = 40;
    producer.write("one").await;
    producer.write("two").await;
    assert_eq!(producer.end(true).await, 0);
    await_committed(&dev, "t", "one\ntwo\n");
}

/// Starts one process of each kind, with the topics `t` and `other`. They may be frozen for some seconds.
async fn start_apart() -> (Cluster, Api) {
    let cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 1,
        coordinators: 1,
        controller_flags: vec![
            "--offsets-topic-partitions=1",
            "--offsets-topic-replication-factor=1",
            "--transactions-topic-partitions=1",
            "--transactions-topic-replication-factor=1",
            // A broker that joins must get only the replicas that the test gives it.
            "--auto-balance=false",
        ],
        broker_flags: vec!["--kafka-listen", "127.0.0.1:0"],
        ..Setup::default()
    });
    let api = cluster.api(1).await;
    api.create_topic("t", 1, &[]).await;
    api.create_topic("other", 1, &[]).await;
    (cluster, api)
}

/// Time for a process to do what it would do with a request.
const PAUSE: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_end_of_a_transaction_is_dropped_if_its_client_has_left() {
    let (mut cluster, api) = start_apart().await;
    let coordinator = cluster.coordinator_ids()[0];
    let mut producer = Producer::open(&api, false, 60_000).await;
    // The request waits in the broker's socket, or for the coordinator's first answer.
    for freezes_broker in [true, false] {
        producer.write("one").await;
        let mut leaving = connect(&api).await;
        let frozen = if freezes_broker { cluster.broker(1) } else { cluster.coordinator(coordinator) };
        frozen.freeze();
        leaving.send::<EndTxnRequest>(4, &kafka::end_request(producer.who, false)).await.unwrap();
        tokio::time::sleep(PAUSE).await;
        drop(leaving);
        tokio::time::sleep(PAUSE).await;
        frozen.thaw();
        tokio::time::sleep(PAUSE).await;
        assert_eq!(producer.end(true).await, 0, "the abort has not happened");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_batch_is_refused_if_a_marker_arrives_while_the_coordinator_is_asked() {
    let (mut cluster, api) = start_apart().await;
    let coordinator = cluster.coordinator_ids()[0];
    let mut producer = Producer::open(&api, false, 60_000).await;
    producer.skip_partition(false).await;
    producer.add("t").await;
    let number = last_marker(&api, "other").await;
    cluster.coordinator(coordinator).freeze();
    let request = producer.next_batch("one");
    producer.kafka.send(9, &request).await.unwrap();
    tokio::time::sleep(PAUSE).await;
    send_late_marker(&mut cluster, producer.who, number).await;
    cluster.coordinator(coordinator).thaw();
    assert_eq!(
        codes(&producer.kafka.receive::<ProduceRequest>(9).await.unwrap()),
        [code::NOT_ENOUGH_REPLICAS]
    );
    producer.write("one").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_delayed_record_that_reaches_its_shard_late_does_not_join_the_next_transaction() {
    let (mut cluster, _) = start_apart().await;
    cluster.cli(&["topic", "alter", "t", "--config", "delay.header.enable=true"]).run().ok();
    let mut producer = Producer::open(&cluster.api(1).await, false, 60_000).await;
    // The numbers of the markers grow with the coordinator's lease, also during a transaction.
    producer.write("one").await;
    let coordinator = cluster.coordinator_ids()[0];
    for value in ["two", "three"] {
        cluster.coordinator(coordinator).kill();
        cluster.coordinator(coordinator).start();
        producer.write_delayed(value).await;
    }
    assert_eq!(producer.end(true).await, 0);
    delivered(|args| cluster.cli(args), "t", 0);
    cluster.join_broker(2, &[]);
    cluster.cli(&["topic", "reassign", "__delayed", "--replicas", "2", "--wait"]).run().ok();

    producer.add("t").await;
    let (mut late, request) = (connect(&cluster.api(1).await).await, producer.next_delayed("aborted"));
    cluster.broker(2).freeze();
    late.send(9, &request).await.unwrap();
    tokio::time::sleep(PAUSE).await;
    assert_eq!(producer.end(false).await, 0);
    producer.wait_until_aborted().await;
    producer.add("t").await;
    cluster.broker(2).thaw();
    assert_ne!(codes(&late.receive::<ProduceRequest>(9).await.unwrap()), [0; 0]);
    producer.write_delayed("four").await;

    // Now the next transaction is open in the shard before the request comes.
    let open_after = Some(last_marker(&cluster.api(1).await, "t").await - 1);
    let batch = producer.next_delayed("aborted").topic_data[0].partition_data[0].records.clone().unwrap();
    let request = internal::StoreDelayedRequest {
        topic: "t".into(),
        topic_id: topic_id(&mut producer.kafka, "t").await,
        batch,
        transactional_id: "a".into(),
        open_after,
        ..Default::default()
    };
    let refusal = shard_client(&mut cluster, 2).await.store_delayed(request).await.unwrap_err();
    assert!(refusal.message().contains("a transaction has ended"), "{refusal}");

    assert_eq!(producer.end(true).await, 0);
    delivered(|args| cluster.cli(args), "t", 0);
    assert_eq!(committed_values(&cluster.api(1).await, "t", 0).await, ["one", "two", "three", "four"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_operator_cannot_contradict_what_is_known_of_one_partition_in_a_shared_epoch() {
    let (mut dev, api) = start().await;
    api.create_topic("other", 1, &[]).await;
    let mut producer = Producer::open(&api, false, 600_000).await;
    producer.skip_partition(false).await;
    producer.write("one").await;
    lose_controller(&mut dev, None);
    eventually("the other topic is restored", || {
        (dev.cli(&["cluster", "set-aside", "restore", "other"]).run().code == 0).then_some(())
    });
    producer.reconnect(&dev).await;
    assert_eq!(producer.end(true).await, 0);
    producer.skip_partition(false).await;
    dev.cli(&["cluster", "set-aside", "restore", "t"]).run().ok();
    let (id, epoch) = (producer.who.1.to_string(), producer.who.2.to_string());
    let abort =
        ["transaction", "resolve", "--producer-id", &id, "--producer-epoch", &epoch, "--outcome", "abort"];
    assert_ne!(dev.cli(&abort).run().code, 0);
    await_committed(&dev, "t", "one\n");
}
