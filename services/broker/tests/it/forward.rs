//! Every call works at any of three brokers, whoever leads the partitions.

use crate::brokers::*;
use crate::harness::*;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_metadata::command::{BrokerRef, RegisterBroker};
use thalweg_metadata::{Command as Change, Response};
use thalweg_proto::v1;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_runtime::Shutdown;
use thalweg_types::{BrokerId, ErrorCode, partitioner};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

const THREE: &[&[i32]] = &[&[0], &[1], &[2]];

fn keyed(count: usize) -> Vec<v1::Record> {
    (0..count).map(|n| record(Some(&format!("k{n}")), &n.to_string())).collect()
}

#[tokio::test]
async fn a_batch_reaches_its_leader_from_any_broker() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", THREE).await;
    for via in 0..3 {
        for partition in 0..3 {
            let value = format!("{via}{partition}");
            let request = produce_batch("t", partition, batch(&[&value]), v1::Acks::All);
            let answer = brokers.produce(via, request).await.unwrap();
            assert_eq!(
                (answer.results[0].partition, answer.results[0].base_offset),
                (partition, i64::from(via))
            );
        }
    }
    let expected: Vec<_> =
        (0..3).flat_map(|p| (0..3).map(move |v| (p, i64::from(v), format!("{v}{p}")))).collect();
    for via in 0..3 {
        assert_eq!(brokers.values(via, "t", &[]).await, expected, "at {via}");
    }
}

#[tokio::test]
async fn keyed_records_are_split_by_leader_and_positions_are_returned() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", &[&[0], &[1], &[2], &[0], &[1]]).await;
    let answer = brokers.produce(1, produce_records("t", None, keyed(50))).await.unwrap();
    assert!(answer.results.iter().all(|result| result.error.is_none()));
    let values = brokers.values(2, "t", &[]).await;
    assert_eq!(values.len(), 50);
    for (n, position) in answer.positions.iter().enumerate() {
        let partition = partitioner::partition_for_key(format!("k{n}").as_bytes(), 5).get();
        assert_eq!(position.partition, partition);
        assert!(values.contains(&(position.partition, position.offset, n.to_string())), "{n}");
    }
    // All records without a key go to one partition, whichever broker leads it.
    for _ in 0..8 {
        let records = vec![record(None, "x"), record(None, "y")];
        let answer = brokers.produce(0, produce_records("t", None, records)).await.unwrap();
        assert_eq!((answer.results.len(), answer.positions.len()), (1, 2));
        assert_eq!(answer.positions[0].offset + 1, answer.positions[1].offset);
    }
}

#[tokio::test]
async fn an_error_from_one_leader_does_not_hide_the_other_results() {
    let brokers = Brokers::start(2).await;
    brokers.topic("t", &[&[0], &[1]]).await;
    brokers.members[&1].storage.sim.set_capacity(Some(brokers.members[&1].storage.sim.used_bytes()));
    let large: Vec<_> = (0..20).map(|n| record(Some(&format!("k{n}")), &"x".repeat(40_000))).collect();
    let answer = brokers
        .producer(0)
        .produce(with_item_results(produce_records("t", None, large)))
        .await
        .unwrap()
        .into_inner();
    let failed: Vec<_> = answer.results.iter().map(|r| (r.partition, r.error.is_some())).collect();
    assert!(failed.contains(&(0, false)) && failed.contains(&(1, true)), "{failed:?}");
    assert!(answer.positions.iter().all(|at| (at.offset < 0) == (at.partition == 1)));
}

#[tokio::test]
async fn repeated_plain_records_are_written_once_whichever_broker_gets_them() {
    let brokers = Brokers::start(2).await;
    brokers.topic("t", &[&[0], &[1]]).await;
    let producer = Some(v1::ProducerSequence { producer_id: 7, producer_epoch: 0, sequence: 0 });
    let records = vec![record(None, "a"), record(None, "b")];
    let request = v1::ProduceRequest { producer, ..produce_records("t", Some(1), records) };
    let first = brokers.produce(0, request.clone()).await.unwrap();
    assert_eq!(
        first.positions.iter().map(|at| (at.partition, at.offset)).collect::<Vec<_>>(),
        [(1, 0), (1, 1)]
    );
    for via in [1, 0] {
        let again = brokers.produce(via, request.clone()).await.unwrap();
        assert!(again.results[0].duplicate, "by broker {via}");
        assert_eq!(again.positions, first.positions, "by broker {via}");
    }
    assert_eq!(brokers.values(0, "t", &[1]).await.len(), 2);
}

#[tokio::test]
async fn leader_only_and_forwarded_calls_are_not_forwarded_again() {
    let brokers = Brokers::start(2).await;
    brokers.topic("t", &[&[0], &[1]]).await;
    let any = produce_batch("t", 1, batch(&["a"]), v1::Acks::All);
    let only = v1::ProduceRequest { routing: v1::Routing::LeaderOnly as i32, ..any.clone() };
    let refused = brokers.produce(0, only).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::NotLeader);
    assert!(refused.detail.is_some());

    let internal = connect(&brokers.handle(0).internal_addr().to_string()).await;
    let mut producer = ProducerServiceClient::new(internal.clone());
    let refused = api_error(&producer.produce(any).await.unwrap_err());
    assert_eq!(refused.code, ErrorCode::NotLeader);
    let wanted = v1::FetchPartition { topic: "t".into(), partition: 1, ..Default::default() };
    let request = v1::FetchRequest { partitions: vec![wanted], ..Default::default() };
    let refused = api_error(&ConsumerServiceClient::new(internal).fetch(request).await.unwrap_err());
    assert_eq!(refused.code, ErrorCode::NotLeader);
}

#[tokio::test]
async fn bad_requests_get_the_same_error_from_any_broker() {
    let brokers = Brokers::start(2).await;
    brokers.topic("t", &[&[0], &[1]]).await;
    for via in 0..2 {
        let produce = |request| brokers.produce(via, request);
        let unknown = produce_batch("nowhere", 0, batch(&["a"]), v1::Acks::All);
        assert_eq!(code(produce(unknown).await), ErrorCode::UnknownTopic);
        let missing = produce_batch("t", 7, batch(&["a"]), v1::Acks::All);
        assert_eq!(code(produce(missing).await), ErrorCode::UnknownPartition);
        let mut broken = batch(&["a"]).to_vec();
        broken[20] ^= 1;
        for partition in 0..2 {
            let broken = produce_batch("t", partition, broken.clone().into(), v1::Acks::All);
            assert_eq!(code(produce(broken).await), ErrorCode::CorruptBatch);
        }
        let mut without = produce_batch("t", 0, batch(&["a"]), v1::Acks::All);
        without.partition = None;
        assert_eq!(code(produce(without).await), ErrorCode::InvalidRequest);
        let wanted = v1::FetchPartition { topic: "t".into(), partition: 1, offset: 99, ..Default::default() };
        let request = v1::FetchRequest { partitions: vec![wanted], ..Default::default() };
        let refused = api_error(&brokers.consumer(via).fetch(request).await.unwrap_err());
        assert_eq!(refused.code, ErrorCode::OffsetOutOfRange);
        assert!(refused.detail.is_some(), "the valid range comes along");
    }
    assert_eq!(brokers.values(0, "t", &[]).await, []);
}

#[tokio::test]
async fn a_write_waits_for_a_leader_and_is_appended_once() {
    let brokers = Brokers::start(2).await;
    brokers.topic("t", &[&[0], &[1]]).await;
    brokers.controller.keeps_fenced.store(true, Ordering::Relaxed);
    brokers.controller.fence(1);
    let version = brokers.controller.image().version().get();
    brokers.wait_applied(version).await;
    let short =
        v1::ProduceRequest { timeout_ms: 100, ..produce_batch("t", 1, batch(&["late"]), v1::Acks::All) };
    assert_eq!(code(brokers.produce(0, short).await), ErrorCode::LeaderNotAvailable);
    let waiting = brokers.produce(0, produce_batch("t", 1, batch(&["a"]), v1::Acks::All));
    let returns = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        brokers.controller.keeps_fenced.store(false, Ordering::Relaxed);
    };
    let (answer, ()) = tokio::join!(waiting, returns);
    assert_eq!(answer.unwrap().results[0].base_offset, 0);
    assert_eq!(brokers.values(0, "t", &[1]).await, [(1, 0, "a".into())]);
}

#[tokio::test]
async fn a_stopped_leader_is_an_error_at_the_deadline() {
    let mut brokers = Brokers::start(2).await;
    brokers.topic("t", &[&[0], &[1]]).await;
    // The controllers do not notice that the broker stopped.
    brokers.controller.keeps_leaderships.store(true, Ordering::Relaxed);
    brokers.stop(1).await.unwrap();
    assert_eq!(brokers.controller.image().topic("t").unwrap().partitions[1].leader.get(), 1);
    let request =
        v1::ProduceRequest { timeout_ms: 300, ..produce_batch("t", 1, batch(&["a"]), v1::Acks::All) };
    let refused = brokers.produce(0, request).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::LeaderNotAvailable, "{refused}");
}

struct ProduceStream {
    requests: Option<mpsc::Sender<v1::ProduceStreamRequest>>,
    answers: Streaming<v1::ProduceStreamResponse>,
}

impl ProduceStream {
    async fn open(brokers: &Brokers, via: i32) -> ProduceStream {
        let (requests, queued) = mpsc::channel(1000);
        let answers = brokers.producer(via).produce_stream(ReceiverStream::new(queued)).await.unwrap();
        let mut stream = ProduceStream { requests: Some(requests), answers: answers.into_inner() };
        let opened = stream.answers.message().await.unwrap().unwrap().event;
        assert!(matches!(opened, Some(v1::produce_stream_response::Event::Opened(_))));
        stream
    }

    async fn send(&self, correlation_id: u64, produce: v1::ProduceRequest) {
        let request =
            v1::ProduceStreamRequest { correlation_id, produce: Some(produce), ..Default::default() };
        self.requests.as_ref().unwrap().send(request).await.unwrap();
    }

    /// Half-closes the stream and returns all answers: the correlation id, and the base offset or the error
    /// code.
    async fn finish(mut self) -> Vec<(u64, Result<i64, i32>)> {
        self.requests = None;
        let mut acks = Vec::new();
        while let Some(message) =
            tokio::time::timeout(TEST_TIMEOUT, self.answers.message()).await.unwrap().unwrap()
        {
            let Some(v1::produce_stream_response::Event::Ack(ack)) = message.event else { panic!() };
            let outcome = match ack.outcome.unwrap() {
                v1::produce_stream_ack::Outcome::Response(response) => Ok(response.results[0].base_offset),
                v1::produce_stream_ack::Outcome::Error(error) => Err(error.code),
            };
            acks.push((ack.correlation_id, outcome));
        }
        acks
    }
}

#[tokio::test]
async fn a_produce_stream_writes_to_every_leader_in_order() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", THREE).await;
    let stream = ProduceStream::open(&brokers, 0).await;
    // First several requests in a row for each partition, then another partition with each request.
    let partitions: Vec<i32> = (0..60).map(|n| if n < 30 { n / 10 } else { n % 3 }).collect();
    for (n, partition) in partitions.iter().enumerate() {
        let request = produce_batch("t", *partition, batch(&[&format!("{n:02}")]), v1::Acks::All);
        stream.send(n as u64, request).await;
    }
    stream.send(60, produce_batch("nowhere", 0, batch(&["x"]), v1::Acks::All)).await;
    stream.send(61, produce_batch("t", 1, batch(&["silent"]), v1::Acks::None)).await;
    stream.send(62, produce_records("t", None, keyed(9))).await;
    let acks = stream.finish().await;
    let names: Vec<_> = acks.iter().map(|(name, _)| *name).collect();
    assert_eq!(names, (0..61).chain([62]).collect::<Vec<u64>>(), "in order, and none for acks=none");
    assert_eq!(acks[60].1, Err(ErrorCode::UnknownTopic as i32));
    assert!(acks.iter().all(|(name, outcome)| *name == 60 || outcome.is_ok()), "{acks:?}");
    for partition in 0..3 {
        let values = brokers.values(1, "t", &[partition]).await;
        let sent = partitions.iter().enumerate().filter(|(_, p)| **p == partition);
        let sent: Vec<_> = sent.map(|(n, _)| format!("{n:02}")).collect();
        let written: Vec<_> = values.iter().map(|(.., value)| value.clone()).take(sent.len()).collect();
        assert_eq!(written, sent);
    }
    assert_eq!(brokers.values(2, "t", &[]).await.len(), 60 + 1 + 9);
}

#[tokio::test]
async fn a_produce_stream_outlives_a_change_of_the_leader() {
    let brokers = Brokers::start(3).await;
    // The replicas are empty, so any of them can lead.
    brokers.topic("t", &[&[1, 2]]).await;
    brokers.controller.fence(2);
    brokers.wait_applied(brokers.controller.image().version().get()).await;
    let stream = ProduceStream::open(&brokers, 0).await;
    stream.send(0, produce_batch("t", 0, batch(&["a"]), v1::Acks::Leader)).await;
    stream.send(1, produce_batch("t", 0, batch(&["b"]), v1::Acks::Leader)).await;
    let acks = stream.finish().await;
    assert_eq!(acks, [(0, Ok(0)), (1, Ok(1))]);
}

#[tokio::test]
async fn a_fetch_reads_from_several_leaders() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", THREE).await;
    for partition in 0..3 {
        let value = partition.to_string();
        brokers.produce(0, produce_batch("t", partition, batch(&[&value]), v1::Acks::All)).await.unwrap();
    }
    let wanted = |partition| v1::FetchPartition { topic: "t".into(), partition, ..Default::default() };
    let request = |partitions: Vec<_>| v1::FetchRequest { partitions, ..Default::default() };
    let all = request(vec![wanted(2), wanted(0), wanted(1), wanted(9)]);
    let answer = brokers.consumer(1).fetch(with_item_results(all)).await.unwrap().into_inner();
    let mut found: Vec<_> = answer.partitions.iter().map(|p| (p.partition, p.next_offset)).collect();
    found.sort_unstable();
    assert_eq!(found, [(0, 1), (1, 1), (2, 1), (9, -1)]);
    for data in answer.partitions.iter().filter(|data| data.error.is_none()) {
        let Some(Data::Records(set)) = &data.data else { panic!("{data:?}") };
        assert_eq!(value(&set.records[0]), data.partition.to_string());
    }
}

/// If a request asks for less data than there is, the partitions are served in the order of the request.
#[tokio::test]
async fn a_limited_fetch_serves_partitions_in_request_order() {
    let brokers = Brokers::start(2).await;
    brokers.topic("t", &[&[0], &[1]]).await;
    for partition in 0..2 {
        let large = "x".repeat(10_000);
        brokers.produce(0, produce_batch("t", partition, batch(&[&large]), v1::Acks::All)).await.unwrap();
    }
    for order in [[0, 1], [1, 0]] {
        let wanted =
            order.map(|partition| v1::FetchPartition { topic: "t".into(), partition, ..Default::default() });
        let request =
            v1::FetchRequest { partitions: wanted.to_vec(), max_bytes: Some(1), ..Default::default() };
        let answer = brokers.consumer(0).fetch(request).await.unwrap().into_inner();
        assert_eq!(answer.partitions.iter().map(|data| data.partition).collect::<Vec<_>>(), [order[0]]);
    }
}

#[tokio::test]
async fn a_long_poll_ends_when_any_leader_has_data() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", THREE).await;
    for partitions in [vec![1], vec![0, 1, 2]] {
        let start = brokers.values(0, "t", &[1]).await.len() as i64;
        let wanted = |partition: &i32| {
            let offset = if *partition == 1 { start } else { 0 };
            v1::FetchPartition { topic: "t".into(), partition: *partition, offset, ..Default::default() }
        };
        let request = v1::FetchRequest {
            partitions: partitions.iter().map(wanted).collect(),
            max_wait_ms: Some(20_000),
            ..Default::default()
        };
        let mut consumer = brokers.consumer(0);
        let produce = async {
            tokio::time::sleep(Duration::from_millis(50)).await;
            brokers.produce(2, produce_batch("t", 1, batch(&["a"]), v1::Acks::All)).await.unwrap();
        };
        let (answer, ()) = tokio::join!(tokio::time::timeout(TEST_TIMEOUT, consumer.fetch(request)), produce);
        let answer = answer.unwrap().unwrap().into_inner();
        let found: Vec<_> = answer.partitions.iter().map(|p| (p.partition, p.next_offset)).collect();
        assert_eq!(found, [(1, start + 1)]);
    }
}

#[tokio::test]
async fn list_offsets_and_delete_records_keep_the_request_order() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", THREE).await;
    for partition in 0..3 {
        let values = vec!["x"; 1 + partition as usize];
        brokers.produce(0, produce_batch("t", partition, batch(&values), v1::Acks::All)).await.unwrap();
    }
    let order = [2, 0, 9, 1];
    let wanted = |partition| v1::ListOffsetsPartition { topic: "t".into(), partition, ..Default::default() };
    let request = v1::ListOffsetsRequest { partitions: order.map(wanted).into(), ..Default::default() };
    let listed =
        brokers.consumer(1).list_offsets(with_item_results(request)).await.unwrap().into_inner().results;
    let offsets: Vec<_> = listed.iter().map(|result| (result.partition, result.offset)).collect();
    assert_eq!(offsets, [(2, 3), (0, 1), (9, -1), (1, 2)]);
    assert_eq!(listed[2].error.as_ref().unwrap().code, ErrorCode::UnknownPartition as i32);

    let cut = |partition| v1::DeleteRecordsPartition { topic: "t".into(), partition, before_offset: -1 };
    let request = v1::DeleteRecordsRequest { partitions: order.map(cut).into(), ..Default::default() };
    let deleted =
        brokers.admin(0).delete_records(with_item_results(request)).await.unwrap().into_inner().results;
    let starts: Vec<_> = deleted.iter().map(|result| (result.partition, result.log_start_offset)).collect();
    assert_eq!(starts, [(2, 3), (0, 1), (9, -1), (1, 2)]);
    let request = v1::ListOffsetsRequest { partitions: vec![wanted(2)], ..Default::default() };
    assert_eq!(brokers.consumer(0).list_offsets(request).await.unwrap().into_inner().results[0].offset, 3);
    let too_far = v1::DeleteRecordsPartition { topic: "t".into(), partition: 1, before_offset: 7 };
    let request = v1::DeleteRecordsRequest { partitions: vec![too_far], ..Default::default() };
    let refused = api_error(&brokers.admin(0).delete_records(request).await.unwrap_err());
    assert_eq!(refused.code, ErrorCode::OffsetOutOfRange);
}

#[tokio::test]
async fn a_tail_reads_from_every_leader_and_stops_at_its_limit() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", THREE).await;
    let tail = |max_records, start: v1::TailStart, offset| v1::TailRequest {
        topic: "t".into(),
        start: start as i32,
        offset,
        max_records,
        ..Default::default()
    };
    let mut latest = brokers.consumer(0).tail(tail(6, v1::TailStart::Latest, 0)).await.unwrap().into_inner();
    for n in 0..2 {
        for partition in 0..3 {
            let value = format!("{partition}{n}");
            brokers.produce(1, produce_batch("t", partition, batch(&[&value]), v1::Acks::All)).await.unwrap();
        }
    }
    let mut values = Vec::new();
    while let Some(message) = tokio::time::timeout(TEST_TIMEOUT, latest.message()).await.unwrap().unwrap() {
        values.extend(message.records.iter().map(|r| (message.partition, value(r))));
    }
    values.sort();
    let expected: Vec<_> = (0..3).flat_map(|p| (0..2).map(move |n| (p, format!("{p}{n}")))).collect();
    assert_eq!(values, expected);
    let mut second = brokers.consumer(2).tail(tail(3, v1::TailStart::Offset, 1)).await.unwrap().into_inner();
    let mut count = 0;
    while let Some(message) = tokio::time::timeout(TEST_TIMEOUT, second.message()).await.unwrap().unwrap() {
        assert!(message.records.iter().all(|record| record.offset == 1));
        count += message.records.len();
    }
    assert_eq!(count, 3);
    let refused = brokers.consumer(1).tail(tail(0, v1::TailStart::Offset, 9)).await.unwrap_err();
    assert_eq!(api_error(&refused).code, ErrorCode::OffsetOutOfRange);
}

struct FetchStream {
    commands: mpsc::Sender<v1::FetchStreamRequest>,
    answers: Streaming<v1::FetchStreamResponse>,
}

impl FetchStream {
    async fn open(brokers: &Brokers, via: i32, format: v1::RecordFormat) -> FetchStream {
        let start = v1::FetchStreamStart { format: format as i32, ..Default::default() };
        FetchStream::start(brokers.consumer(via), start).await
    }

    async fn start(mut at: ConsumerServiceClient<Channel>, start: v1::FetchStreamStart) -> FetchStream {
        let (commands, queued) = mpsc::channel(100);
        let start = v1::FetchStreamRequest { command: Some(Command::Start(start)) };
        commands.send(start).await.unwrap();
        let answers = at.fetch_stream(ReceiverStream::new(queued)).await.unwrap();
        FetchStream { commands, answers: answers.into_inner() }
    }

    async fn send(&self, command: Command) {
        self.commands.send(v1::FetchStreamRequest { command: Some(command) }).await.unwrap();
    }

    async fn assign(&self, partition: i32, offset: i64, tag: u64) {
        let topic = "t".into();
        let wanted = v1::FetchStreamPartition { topic, partition, offset, tag, ..Default::default() };
        self.send(Command::Assign(v1::FetchStreamAssign { partitions: vec![wanted], ..Default::default() }))
            .await;
    }

    async fn allow(&self, bytes: u64) {
        self.send(Command::Credit(v1::FetchStreamCredit { bytes, records: None })).await;
    }

    async fn next(&mut self) -> v1::PartitionData {
        tokio::time::timeout(TEST_TIMEOUT, self.answers.message())
            .await
            .unwrap()
            .unwrap()
            .unwrap()
            .data
            .unwrap()
    }
}

#[tokio::test]
async fn a_fetch_stream_reads_from_every_leader_within_its_credit() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", THREE).await;
    for format in [v1::RecordFormat::Records, v1::RecordFormat::Batches] {
        let mut stream = FetchStream::open(&brokers, 0, format).await;
        let from = brokers.values(0, "t", &[0]).await.len() as i64;
        for partition in 0..3 {
            stream.assign(partition, from, 10 + partition as u64).await;
        }
        for n in 0..20 {
            for partition in 0..3 {
                let value = format!("{partition}{n}");
                brokers
                    .produce(1, produce_batch("t", partition, batch(&[&value]), v1::Acks::All))
                    .await
                    .unwrap();
            }
        }
        // Without credit no data arrives.
        assert!(tokio::time::timeout(Duration::from_millis(50), stream.answers.message()).await.is_err());
        let mut next = [from; 3];
        while next != [from + 20; 3] {
            stream.allow(1).await;
            let data = stream.next().await;
            assert_eq!((data.error.clone(), data.tag), (None, 10 + data.partition as u64));
            assert!(data.next_offset > next[data.partition as usize]);
            next[data.partition as usize] = data.next_offset;
            // The last message exceeded the credit. New credit covers that amount first.
            let paid = match data.data.unwrap() {
                Data::Records(set) => {
                    let sizes = set.records.iter().map(|record| 24 + record.value.as_ref().unwrap().len());
                    sizes.sum::<usize>()
                }
                Data::RecordBatches(bytes) => bytes.len(),
            };
            stream.allow(paid as u64 - 1).await;
        }
        stream.assign(2, 3, 99).await;
        stream.allow(1).await;
        let data = stream.next().await;
        assert_eq!((data.partition, data.tag), (2, 99), "a seek");
        stream.assign(7, 0, 5).await;
        let refused = stream.next().await;
        assert_eq!((refused.tag, refused.error.unwrap().code), (5, ErrorCode::UnknownPartition as i32));
    }
}

#[tokio::test]
async fn streams_that_are_not_read_do_not_block_others() {
    let brokers = Brokers::start(2).await;
    brokers.topic("t", &[&[0], &[1]]).await;
    let large = "x".repeat(200_000);
    for _ in 0..3 {
        brokers.produce(0, produce_batch("t", 1, batch(&[&large]), v1::Acks::All)).await.unwrap();
    }
    // More streams than a client may have on one connection, and more bytes than one stream may have in
    // flight.
    let address = brokers.handle(0).listen_addr().to_string();
    let mut streams = Vec::new();
    for _ in 0..3 {
        let client = ConsumerServiceClient::new(connect(&address).await);
        for _ in 0..100 {
            let start = v1::FetchStreamStart { max_chunk_bytes: Some(1), ..Default::default() };
            let stream = FetchStream::start(client.clone(), start).await;
            stream.assign(1, 0, 0).await;
            stream.allow(1 << 30).await;
            streams.push(stream);
        }
    }
    let mut last = FetchStream::open(&brokers, 0, v1::RecordFormat::Records).await;
    last.assign(1, 0, 0).await;
    last.allow(1 << 30).await;
    let mut next = 0;
    while next < 3 {
        next = last.next().await.next_offset;
    }
}

#[tokio::test]
async fn a_fetch_stream_follows_its_partition_to_another_leader() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", &[&[1, 2]]).await;
    let mut stream = FetchStream::open(&brokers, 0, v1::RecordFormat::Records).await;
    stream.assign(0, 0, 7).await;
    stream.allow(1 << 20).await;
    // Nothing is written yet, so the second replica can take over with an empty log.
    brokers.controller.fence(1);
    brokers.wait_applied(brokers.controller.image().version().get()).await;
    let request = produce_batch("t", 0, batch(&["a"]), v1::Acks::Leader);
    let answer = brokers.produce(0, request).await.unwrap();
    assert_eq!(answer.results[0].base_offset, 0);
    let leader = brokers.controller.image().topic("t").unwrap().partitions[0].leader;
    assert_eq!(leader.get(), 2);
    // The record is committed once the first replica has it or has left the ISR.
    let data = stream.next().await;
    assert_eq!((data.partition, data.tag, data.next_offset), (0, 7, 1));
}

/// A leader that is cut off only from the controllers keeps its streams open, and never tells readers that
/// another broker leads.
#[tokio::test]
async fn a_fetch_stream_leaves_a_silent_leader_that_was_replaced() {
    let brokers = Brokers::start(2).await;
    let shutdown = Shutdown::new();
    let address = crate::silent::start(shutdown.clone());
    let registration = Change::RegisterBroker(RegisterBroker {
        id: BrokerId(7),
        cluster_id: None,
        incarnation: [7; 16],
        endpoint: address.parse().unwrap(),
        internal_endpoint: address.parse().unwrap(),
        rack: None,
        log_dirs: vec!["a".into()],
        clean_shutdown_epoch: None,
        damaged: false,
        requires_access: false,
        kafka_endpoints: Vec::new(),
    });
    let (_, registered) = brokers.controller.propose(registration).unwrap();
    let Response::BrokerRegistered { epoch } = registered else { panic!("{registered:?}") };
    let silent = BrokerRef { id: BrokerId(7), epoch };
    brokers.controller.propose(Change::UnfenceBroker(silent)).unwrap();
    brokers.topic("t", &[&[7, 1]]).await;
    let mut stream = FetchStream::open(&brokers, 0, v1::RecordFormat::Records).await;
    stream.assign(0, 0, 7).await;
    stream.allow(1 << 20).await;
    // Long enough for the stream to reach the silent leader.
    assert!(tokio::time::timeout(Duration::from_millis(100), stream.answers.message()).await.is_err());
    brokers.controller.fence(7);
    brokers.produce(0, produce_batch("t", 0, batch(&["a"]), v1::Acks::Leader)).await.unwrap();
    let data = stream.next().await;
    assert_eq!((data.partition, data.tag, data.next_offset), (0, 7, 1));
    shutdown.trigger();
}

#[tokio::test]
async fn many_commands_at_once_are_all_applied() {
    const PARTITIONS: i32 = 200;
    let brokers = Brokers::start(2).await;
    let replicas: Vec<[i32; 1]> = (0..PARTITIONS).map(|n| [n % 2]).collect();
    brokers.topic("t", &replicas.iter().map(|ids| ids.as_slice()).collect::<Vec<_>>()).await;
    let written = brokers.produce(0, produce_records("t", None, keyed(3000))).await.unwrap();
    assert!(written.results.len() == PARTITIONS as usize, "every partition has some");
    let mut stream = FetchStream::open(&brokers, 0, v1::RecordFormat::Records).await;
    for tag in 1..4 {
        for partition in 0..PARTITIONS {
            stream.assign(partition, 0, tag).await;
        }
        let all = (0..PARTITIONS).map(|partition| v1::UnassignedPartition { topic: "t".into(), partition });
        stream.send(Command::Unassign(v1::FetchStreamUnassign { partitions: all.collect() })).await;
    }
    for partition in 0..PARTITIONS {
        stream.assign(partition, 0, 9).await;
    }
    stream.allow(1 << 30).await;
    let mut seen = vec![0; PARTITIONS as usize];
    while seen.iter().sum::<usize>() < 3000 {
        let data = stream.next().await;
        assert_eq!((data.tag, data.error), (9, None));
        let Some(Data::Records(set)) = data.data else { panic!() };
        seen[data.partition as usize] += set.records.len();
    }
    assert!(seen.iter().all(|records| *records > 0));
}

#[tokio::test]
async fn a_forwarded_write_of_several_batches_has_its_positions_although_they_are_optional() {
    let brokers = Brokers::start(3).await;
    brokers.topic("t", THREE).await;
    let optional = |request| v1::ProduceRequest { positions_optional: true, ..request };

    let in_pieces = produce_records("t", Some(1), vec![record(None, &"x".repeat(700_000)); 2]);
    let answer = brokers.produce(0, optional(in_pieces)).await.unwrap();
    assert_eq!(Vec::from_iter(answer.positions.iter().map(|one| one.offset)), [0, 1]);

    let answer = brokers.produce(0, optional(produce_records("t", None, keyed(30)))).await.unwrap();
    assert_eq!((answer.results.len(), answer.positions.len()), (3, 30));
}
