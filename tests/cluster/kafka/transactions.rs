//! Transactions in both of Kafka's protocols.

use super::{Kafka, connect, start};
use crate::harness::{Api, Dev, Transactional, batch_of, eventually, within};
use crate::transactions::lost_outcomes::{await_committed, lose_controller};
use kafka_wire::{DescribeTransactionsRequest, OffsetFetchRequest, RequestResponsePair};
use kafka_wire_core::{KafkaDecode, KafkaEncode};
use std::fmt::Debug;
use std::time::Duration;
use thalweg_core::batch::ProducerStamp;
use thalweg_core::compression::Compression;
use thalweg_core::{ProducerEpoch, ProducerId, Sequence};
use thalweg_tests::kafka::codes;
use thalweg_tests::{kafka, kafka_message as message};

const INVALID_PRODUCER_EPOCH: i16 = 47;
const INVALID_TXN_STATE: i16 = 48;
const PRODUCER_FENCED: i16 = 90;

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
                if !codes(&answer).iter().any(|code| [3, 6, 14, 15, 19, 88].contains(code)) {
                    return answer;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        within(R::NAME, repeat).await
    }

    /// Sends the next batch, and nothing before it.
    async fn send(&mut self, value: &str) -> Vec<i16> {
        let stamp = ProducerStamp {
            producer_id: ProducerId(self.who.1),
            producer_epoch: ProducerEpoch(self.who.2),
            base_sequence: Sequence(self.sequence),
            transactional: true,
        };
        let mut request =
            kafka::produce_request("t", 0, -1, batch_of(Compression::None, stamp, &[value.as_bytes()]));
        request.transactional_id = Some("a".into());
        let refused = codes(&self.call(if self.is_new { 12 } else { 9 }, &request).await);
        self.sequence += i32::from(refused.is_empty());
        refused
    }

    async fn write(&mut self, value: &str) {
        if !self.is_new {
            assert_eq!(codes(&self.call(3, &kafka::add_partition_request(self.who, "t", 0)).await), [0; 0]);
        }
        assert_eq!(self.send(value).await, [0; 0]);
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
    assert_eq!(old.send("not added").await, [INVALID_TXN_STATE]);
    old.write("aborted").await;
    assert_eq!(old.end(false).await, 0);
    old.wait_until_aborted().await;
    assert_eq!(old.send("late").await, [INVALID_TXN_STATE]);
    let late_offset = kafka::commit_in_transaction_request(old.who, "g", ("t", 0), 9);
    assert_eq!(codes(&old.call(3, &late_offset).await), [INVALID_TXN_STATE]);
    assert_eq!((old.end(false).await, old.end(true).await), (0, INVALID_TXN_STATE), "an end can be repeated");
    old.write("one").await;
    assert_eq!(old.end(true).await, 0);
    old.write("of a replaced producer").await;

    let mut new = Producer::open(&api, true, 60_000).await;
    assert_eq!(old.end(true).await, PRODUCER_FENCED);
    assert_eq!(old.send("fenced").await, [INVALID_PRODUCER_EPOCH]);
    new.write("aborted").await;
    let mut late = Producer { kafka: connect(&api).await, ..new };
    assert_eq!(new.end(false).await, 0);
    new.write("two").await;
    assert_eq!(late.send("late").await, [INVALID_TXN_STATE]);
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
async fn a_producer_goes_on_after_its_transaction_has_timed_out() {
    let (dev, api) = start().await;
    let mut producer = Producer::open(&api, false, 1_000).await;
    producer.write("too slow").await;
    producer.wait_until_aborted().await;
    assert_eq!(producer.end(true).await, PRODUCER_FENCED);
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
    dev.cli(&["cluster", "set-aside", "restore", "t"]).run().ok();
    await_committed(&dev, "t", "one\n");
}
