//! Records between the two protocols.

use super::{Kafka, connect, connect_to, start};
use crate::harness::{Api, Cluster, Setup, batch, batch_of, eventually, reseal, stamped};
use bytes::Bytes;
use kafka_wire::fetch_response::PartitionData;
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::{FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, ProduceRequest};
use thalweg_proto::v1;
use thalweg_tests::kafka::{code, fetch_request, produce_request};
use thalweg_tests::kafka_message as message;
use thalweg_types::batch::{BatchIter, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::{ProducerEpoch, ProducerId, Sequence};

async fn produce(kafka: &mut Kafka, topic: &str, batch: Bytes) -> (i16, i64) {
    let answer = kafka.call(12, &produce_request(topic, 0, -1, batch)).await.unwrap();
    let result = &answer.responses[0].partition_responses[0];
    (result.error_code, result.base_offset)
}

async fn fetch(kafka: &mut Kafka, request: &FetchRequest) -> PartitionData {
    kafka.call(12, request).await.unwrap().responses.remove(0).partitions.remove(0)
}

#[tokio::test]
async fn what_default_producers_send_is_stored_by_both_protocols() {
    let (_dev, api) = start().await;
    let mut kafka = connect(&api).await;
    // kafkajs sends an epoch and a sequence without a producer id, and a wrong largest timestamp.
    let stamp =
        ProducerStamp { producer_epoch: ProducerEpoch(0), base_sequence: Sequence(0), ..ProducerStamp::NONE };
    let right = batch_of(Compression::Gzip, stamp, &[b"a", b"b"]);
    let mut sent = right.to_vec();
    sent[35..43].fill(0xff);
    assert_eq!(produce(&mut kafka, "t", reseal(sent.clone())).await, (0, 0));
    api.produce_batch("t", 0, reseal(sent)).await.unwrap();
    assert_eq!(api.values("t", 0).await, [b"a", b"b", b"a", b"b"]);
    let stored = fetch(&mut kafka, &fetch_request("t", 0, 0)).await.records.unwrap();
    let without_offset_and_epoch =
        Vec::from_iter(BatchIter::new(&stored).map(|batch| batch.unwrap().bytes[16..].to_vec()));
    assert_eq!(without_offset_and_epoch, [&right[16..]; 2]);
}

#[tokio::test]
async fn refused_writes_have_the_codes_that_clients_expect() {
    let (_dev, api) = start().await;
    let mut kafka = connect(&api).await;
    let (good, large) = (batch(&[b"v"]), batch(&[&vec![7; 2 << 20]]));
    let mut damaged = good.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let in_transaction = ProducerStamp {
        producer_id: ProducerId(5),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        transactional: true,
    };
    let cases = [
        ("t", [&5_i64.to_be_bytes(), &good[8..]].concat().into(), code::INVALID_RECORD),
        ("missing", good.clone(), code::UNKNOWN_TOPIC_OR_PARTITION),
        ("t", damaged.into(), code::CORRUPT_MESSAGE),
        ("t", [&good[..], &good].concat().into(), code::INVALID_RECORD),
        ("t", Bytes::new(), code::INVALID_RECORD),
        (
            "t",
            batch_of(Compression::None, in_transaction, &[b"v"]),
            code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ),
        ("t", large, code::MESSAGE_TOO_LARGE),
        ("__consumer_offsets", good.clone(), code::INVALID_TOPIC_EXCEPTION),
    ];
    for (n, (topic, batch, code)) in cases.into_iter().enumerate() {
        assert_eq!(produce(&mut kafka, topic, batch).await, (code, -1), "case {n}");
    }
    let answer = kafka.call(12, &produce_request("t", 0, 2, good.clone())).await.unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, code::INVALID_REQUIRED_ACKS);
    assert!(
        kafka.call(12, &produce_request("missing", 0, 0, good)).await.is_err(),
        "only this tells a producer without acks"
    );
    assert_eq!(api.end_offset("t", 0).await, 0);
}

#[tokio::test]
async fn requests_in_flight_keep_their_order_and_a_repeated_batch_is_stored_once() {
    let (mut dev, api) = start().await;
    let mut kafka = connect(&api).await;
    for sequence in 0..200 {
        kafka.send(9, &produce_request("t", 0, -1, stamped(7, 0, sequence, &[b"v"]))).await.unwrap();
    }
    kafka.send(12, &fetch_request("t", 0, 199)).await.unwrap();
    for offset in 0..200 {
        assert_eq!(
            kafka.receive::<ProduceRequest>(9).await.unwrap().responses[0].partition_responses[0].base_offset,
            offset
        );
    }
    assert_eq!(
        kafka.receive::<FetchRequest>(12).await.unwrap().responses[0].partitions[0].high_watermark,
        200
    );
    dev.kill();
    dev.restart();
    let mut kafka = connect(&crate::harness::Api::connect(&dev).await).await;
    assert_eq!(produce(&mut kafka, "t", stamped(7, 0, 199, &[b"v"])).await, (0, 199));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_reader_that_is_behind_gets_what_it_asks_for_whatever_was_read_ahead() {
    let (dev, api) = start().await;
    let mut kafka = connect(&api).await;
    for n in 0..30 {
        produce(&mut kafka, "t", batch(&[&vec![n; 300_000]])).await;
    }
    let mut read = async |offset: i64, max_bytes: i32| {
        let mut request = fetch_request("t", 0, offset);
        request.topics[0].partitions[0].partition_max_bytes = max_bytes;
        let found = fetch(&mut kafka, &request).await;
        let records = found.records.unwrap_or_default();
        (
            found.error_code,
            Vec::from_iter(BatchIter::new(&records).map(|batch| batch.unwrap().header.base_offset.get())),
        )
    };
    assert_eq!(read(0, 1 << 20).await, (0, vec![0, 1, 2]));
    assert_eq!(read(3, 1 << 20).await, (0, vec![3, 4, 5]));
    assert_eq!(read(6, 700_000).await, (0, vec![6, 7]), "a lower limit");
    assert_eq!(read(1, 700_000).await, (0, vec![1, 2]), "another offset");
    assert_eq!(read(3, 1).await, (0, vec![3]));
    assert_eq!(read(4, 1 << 20).await, (0, vec![4, 5, 6]));
    dev.cli(&["topic", "delete", "t"]).run().ok();
    api.create_topic("t", 1, &[]).await;
    assert_eq!(read(7, 1 << 20).await, (code::OFFSET_OUT_OF_RANGE, vec![]), "nothing of the former topic");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_slow_reader_gets_whole_answers_from_the_file_of_a_deleted_topic() {
    let (dev, api) = start().await;
    api.create_topic("cached", 1, &[("write.caching", "true")]).await;
    let mut kafka = connect(&api).await;
    let sent = Vec::from_iter((0..32).map(|n| batch(&[&vec![n; 900_000]])));
    for batch in &sent {
        produce(&mut kafka, "cached", batch.clone()).await;
    }
    let request = |offset| {
        let mut request = fetch_request("cached", 0, offset);
        (request.max_bytes, request.topics[0].partitions[0].partition_max_bytes) = (8 << 20, 8 << 20);
        request
    };
    let mut got = fetch(&mut kafka, &request(0)).await.records.unwrap().to_vec();
    // This answer is larger than the buffers of the socket.
    kafka.send(12, &request(BatchIter::new(&got).count() as i64)).await.unwrap();
    api.end_offset("cached", 0).await;
    dev.cli(&["topic", "delete", "cached"]).run().ok();
    let mut answer = kafka.receive::<FetchRequest>(12).await.unwrap();
    got.extend(answer.responses.remove(0).partitions.remove(0).records.unwrap());
    let got = Vec::from_iter(BatchIter::new(&got).map(Result::unwrap));
    assert_eq!(got.len(), 18);
    assert!(got.iter().zip(&sent).all(|(got, sent)| got.bytes[16..] == sent[16..]));
}

#[tokio::test]
async fn a_fetch_waits_for_records_and_names_what_is_wrong() {
    let (_dev, api) = start().await;
    let mut kafka = connect(&api).await;
    let mut waiting = fetch_request("t", 0, 0);
    (waiting.max_wait_ms, waiting.max_bytes) = (i32::MAX, 1);
    kafka.send(12, &waiting).await.unwrap();
    api.produce_batch("t", 0, batch(&[b"v"])).await.unwrap();
    let data = kafka.receive::<FetchRequest>(12).await.unwrap().responses.remove(0).partitions.remove(0);
    assert_eq!((BatchIter::new(&data.records.unwrap()).count(), data.aborted_transactions), (1, None));
    let mut ahead = fetch_request("t", 0, 0);
    ahead.topics[0].partitions[0].current_leader_epoch = 99;
    for (request, code) in [
        (fetch_request("t", 0, 2), 1),
        (fetch_request("t", 0, -5), 1),
        (fetch_request("t", 1, 0), 3),
        (ahead, 75),
    ] {
        assert_eq!(fetch(&mut kafka, &request).await.error_code, code);
    }
    waiting.session_id = 3;
    assert_eq!(
        fetch(&mut kafka, &waiting).await.high_watermark,
        1,
        "the epoch says that the request is full"
    );
    waiting.session_epoch = 1;
    assert_eq!(kafka.call(12, &waiting).await.unwrap().error_code, code::FETCH_SESSION_ID_NOT_FOUND);
}

#[tokio::test]
async fn a_reader_of_committed_records_gets_markers_and_the_aborted_transactions() {
    let (dev, api) = start().await;
    let write = async |id: &str| {
        let request = v1::InitProducerRequest { transactional_id: id.to_owned(), ..Default::default() };
        let producer = api.producer.clone().init_producer(request).await.unwrap().into_inner();
        let sequence = v1::ProducerSequence {
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            sequence: 0,
        };
        let request = v1::ProduceRequest {
            topic: "t".into(),
            partition: Some(0),
            transactional_id: id.to_owned(),
            producer: Some(sequence),
            payload: Some(v1::produce_request::Payload::Records(crate::harness::records(&[id]))),
            ..Default::default()
        };
        api.produce(request).await.unwrap();
        producer.producer_id
    };
    let aborted = write("aborted").await;
    dev.cli(&["transaction", "abort", "aborted"]).run().ok();
    let mut kafka = connect(&api).await;
    let mut request = fetch_request("t", 0, 1);
    (request.isolation_level, request.max_wait_ms) = (1, 60_000);
    let only_the_marker = fetch(&mut kafka, &request).await;
    write("open").await;
    request.topics[0].partitions[0].fetch_offset = 0;
    let all = fetch(&mut kafka, &request).await;
    assert_eq!((all.last_stable_offset, all.high_watermark), (2, 3));
    for (data, are_markers) in [(only_the_marker, vec![true]), (all, vec![false, true])] {
        let records = data.records.unwrap();
        assert_eq!(
            Vec::from_iter(
                BatchIter::new(&records).map(|batch| batch.unwrap().header.attributes.is_control())
            ),
            are_markers
        );
        assert_eq!(
            Vec::from_iter(
                data.aborted_transactions.unwrap().iter().map(|one| (one.producer_id, one.first_offset))
            ),
            [(aborted, 0)]
        );
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leader_epoch_without_records_ends_with_the_log() {
    let (mut dev, api) = start().await;
    let mut kafka = connect(&api).await;
    let topics = ["t", "not a name"].map(|name| {
        message!(ListOffsetsTopic {
            name: name.into(),
            partitions: vec![message!(ListOffsetsPartition { timestamp: -1 })]
        })
    });
    let latest = message!(ListOffsetsRequest { topics: topics.to_vec() });
    let listed = kafka.call(7, &latest).await.unwrap().topics;
    assert_eq!(
        (listed[0].partitions[0].error_code, listed[1].partitions[0].error_code),
        (0, code::UNKNOWN_TOPIC_OR_PARTITION)
    );
    let leader_epoch = listed[0].partitions[0].leader_epoch;
    dev.kill();
    dev.restart();
    let mut kafka = connect(&Api::connect(&dev).await).await;
    assert!(kafka.call(7, &latest).await.unwrap().topics[0].partitions[0].leader_epoch > leader_epoch);
    let partitions = vec![message!(OffsetForLeaderPartition { leader_epoch: leader_epoch })];
    let topics = vec![message!(OffsetForLeaderTopic { topic: "t".into(), partitions: partitions })];
    let answer = kafka.call(4, &message!(OffsetForLeaderEpochRequest { topics: topics })).await.unwrap();
    let end = &answer.topics[0].partitions[0];
    assert_eq!((end.error_code, end.leader_epoch, end.end_offset), (0, leader_epoch, 0));
}

/// A sync covers all appends before it, so the requests share their syncs.
#[tokio::test]
#[ignore = "slow"]
async fn pipelined_writes_are_appended_before_the_first_one_is_acknowledged() {
    let setup = Setup { broker_flags: vec!["--kafka-listen", "127.0.0.1:0"], ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    cluster.create_topic("t", 1, &["min.insync.replicas=3"]);
    let leader = cluster.describe("t")[0].leader;
    let mut kafka = connect_to(&cluster.api(leader).await, leader).await;
    // The command waits until the broker leads.
    cluster.cli_at(leader, &["produce", "t"]).input("first\n").run().ok();
    let segment = cluster.broker_dir(leader).join("t-0").join(format!("{:020}.log", 0));

    let follower = leader % 3 + 1;
    cluster.broker(follower).freeze();
    for _ in 0..5 {
        kafka.send(12, &produce_request("t", 0, -1, batch(&[b"pipelined"]))).await.unwrap();
    }
    eventually("the leader has appended all batches", || {
        let stored = std::fs::read(&segment).unwrap();
        (BatchIter::new(&stored).map_while(Result::ok).count() == 6).then_some(())
    });
    cluster.broker(follower).thaw();
    for offset in 1..6 {
        let answer = kafka.receive::<ProduceRequest>(12).await.unwrap();
        let result = &answer.responses[0].partition_responses[0];
        assert_eq!((result.error_code, result.base_offset), (0, offset));
    }
}
