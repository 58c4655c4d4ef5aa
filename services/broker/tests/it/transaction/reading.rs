//! What readers get while transactions are open, aborted and committed.

use super::*;
use crate::fetch;
use crate::group::options;
use crate::subscribe::{Member, start};
use std::time::Duration;
use thalweg_proto::v1::IsolationLevel::{ReadCommitted, ReadUncommitted};
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::v1::subscribe_response::Event;
use thalweg_types::batch::BatchIter;

/// Fills partition 0 of `t`: a plain record, a transaction that was aborted, one that was committed, and the
/// begin of another one. Returns its producer.
///
/// ```text
///   0 plain   1 aborted   2 marker   3 committed   4 marker   5 open
/// ```
async fn fill(channel: &Channel, groups: &Groups) -> Producer {
    let plain = produce_batch("t", 0, batch(&["plain"]), v1::Acks::All);
    within(ProducerServiceClient::new(channel.clone()).produce(plain)).await.unwrap();
    let mut producer = Producer::init(channel, "p").await.unwrap();
    producer.send("t", 0, "aborted").await.unwrap();
    producer.abort().await.unwrap();
    producer.send("t", 0, "committed").await.unwrap();
    producer.commit().await.unwrap();
    producer.send("t", 0, "open").await.unwrap();
    groups.transactions.completed("p").await;
    producer
}

async fn latest(channel: &Channel, isolation: v1::IsolationLevel) -> i64 {
    let wanted = v1::ListOffsetsPartition { topic: "t".into(), ..Default::default() };
    list_offset(channel, wanted, isolation).await
}

async fn offset_at(channel: &Channel, timestamp_ms: i64, isolation: v1::IsolationLevel) -> i64 {
    let spec = v1::OffsetSpec::Timestamp as i32;
    let wanted = v1::ListOffsetsPartition { topic: "t".into(), spec, timestamp_ms, ..Default::default() };
    list_offset(channel, wanted, isolation).await
}

async fn list_offset(
    channel: &Channel,
    wanted: v1::ListOffsetsPartition,
    isolation: v1::IsolationLevel,
) -> i64 {
    let request = v1::ListOffsetsRequest {
        partitions: vec![wanted],
        isolation_level: isolation as i32,
        ..Default::default()
    };
    let answer = within(ConsumerServiceClient::new(channel.clone()).list_offsets(request)).await.unwrap();
    answer.results[0].offset
}

fn fetching(offset: i64, isolation: v1::IsolationLevel, format: v1::RecordFormat) -> v1::FetchRequest {
    v1::FetchRequest {
        partitions: vec![v1::FetchPartition { topic: "t".into(), offset, ..Default::default() }],
        isolation_level: isolation as i32,
        format: format as i32,
        max_wait_ms: Some(0),
        ..Default::default()
    }
}

/// The offsets of the records in a message.
fn offsets(data: &v1::PartitionData) -> Vec<i64> {
    match data.data.as_ref().unwrap() {
        Data::Records(set) => set.records.iter().map(|record| record.offset).collect(),
        Data::RecordBatches(batches) => {
            BatchIter::new(batches).map(|batch| batch.unwrap().header.base_offset.get()).collect()
        }
    }
}

#[tokio::test]
async fn every_way_to_read_respects_the_isolation_level_at_any_broker() {
    let (brokers, groups, _coordinator) = setup_brokers().await;
    let mut producer = fill(&brokers.members[&0].channel, &groups).await;
    let mut tails = Vec::new();
    for via in 0..3 {
        let channel = &brokers.members[&via].channel;
        assert_eq!(committed(channel, "t", 0).await, ["plain", "committed"], "at {via}");
        let all = values(channel, "t", 0, ReadUncommitted).await;
        assert_eq!(all, ["plain", "aborted", "committed", "open"], "at {via}");
        assert_eq!((latest(channel, ReadCommitted).await, latest(channel, ReadUncommitted).await), (5, 6));
        for format in [v1::RecordFormat::Records, v1::RecordFormat::Batches] {
            for (isolation, expected, next) in
                [(ReadCommitted, &[0, 3][..], 5), (ReadUncommitted, &[0, 1, 3, 5][..], 6)]
            {
                let mut consumer = ConsumerServiceClient::new(channel.clone());
                let answer = within(consumer.fetch(fetching(0, isolation, format))).await.unwrap();
                let data = &answer.partitions[0];
                assert_eq!((&offsets(data)[..], data.next_offset), (expected, next), "at {via}: {format:?}");
                assert_eq!((data.last_stable_offset, data.high_watermark), (5, 6));
            }
        }
        // A reader may start at the open transaction or in it, and waits for its end.
        for (offset, expected) in [(5, &["open", "later"][..]), (6, &["later"][..])] {
            let request = v1::TailRequest {
                topic: "t".into(),
                start: v1::TailStart::Offset as i32,
                partitions: vec![0],
                offset,
                max_records: expected.len() as u64,
                isolation_level: ReadCommitted as i32,
                ..Default::default()
            };
            let tail = within(ConsumerServiceClient::new(channel.clone()).tail(request)).await.unwrap();
            tails.push((tail, expected));
        }
    }
    producer.send("t", 0, "later").await.unwrap();
    for (tail, _) in &mut tails {
        let early = tokio::time::timeout(Duration::from_millis(50), tail.message()).await;
        assert!(early.is_err(), "before the commit: {early:?}");
    }
    producer.commit().await.unwrap();
    groups.transactions.completed("p").await;
    let channel = &brokers.members[&2].channel;
    assert_eq!(values(channel, "t", 0, ReadCommitted).await, ["plain", "committed", "open", "later"]);
    for (mut tail, expected) in tails {
        let mut found: Vec<String> = Vec::new();
        while let Some(message) = tokio::time::timeout(TEST_TIMEOUT, tail.message()).await.unwrap().unwrap() {
            found.extend(message.records.iter().map(value_of));
        }
        assert_eq!(found, expected);
    }
}

#[tokio::test]
async fn a_lookup_by_time_finds_a_record_when_it_is_committed() {
    let start = 1_700_000_000_000;
    let setup = setup().await;
    let channel = &setup.cluster.channel;
    let at = |millis: i64| vec![v1::Record { timestamp_ms: Some(millis), ..record(None, "x") }];
    let mut producer = setup.producer("p").await;
    let plain = produce_records("t", Some(0), at(start + 1_000));
    within(ProducerServiceClient::new(channel.clone()).produce(plain)).await.unwrap();
    let payload = Some(v1::produce_request::Payload::Records(v1::RecordSet { records: at(start + 2_000) }));
    producer.produce(v1::ProduceRequest { payload, ..producer.request("t", 0, "x") }).await.unwrap();
    assert_eq!(offset_at(channel, start + 500, ReadCommitted).await, 0);
    assert_eq!(offset_at(channel, start + 1_500, ReadUncommitted).await, 1);
    assert_eq!(offset_at(channel, start + 1_500, ReadCommitted).await, -1);
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(offset_at(channel, start + 1_500, ReadCommitted).await, 1);
}

#[tokio::test]
async fn a_waiting_reader_gets_the_records_when_they_are_committed() {
    let setup = setup().await;
    let mut producer = fill(&setup.cluster.channel, &setup.groups).await;
    let mut stream = fetch::Stream::open(&setup.cluster).await;
    let start = v1::FetchStreamStart { isolation_level: ReadCommitted as i32, ..Default::default() };
    stream.send(Command::Start(start)).await;
    stream.assign("t", 0, 5, 7).await;
    stream.credit(1 << 20, None).await;
    let polling = v1::FetchRequest {
        max_wait_ms: Some(30_000),
        ..fetching(5, ReadCommitted, v1::RecordFormat::Records)
    };
    let mut consumer = setup.cluster.consumer();
    let committing = async {
        assert!(stream.is_silent().await);
        producer.commit().await.unwrap();
    };
    let (polled, ()) = tokio::join!(within(consumer.fetch(polling)), committing);
    assert_eq!(offsets(&polled.unwrap().partitions[0]), [5]);
    let mut data = stream.data().await;
    assert_eq!(offsets(&data), [5]);
    // The position passes the marker, so that the reader does not lag behind.
    while data.next_offset < 7 {
        data = stream.data().await;
        assert!(offsets(&data).is_empty());
    }
    assert_eq!(data.next_offset, data.high_watermark);
}

#[tokio::test]
async fn long_aborted_transactions_are_passed_in_small_steps() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    let large = "x".repeat(40_000);
    for _ in 0..10 {
        producer.send("t", 0, &large).await.unwrap();
    }
    producer.abort().await.unwrap();
    producer.send("t", 0, "a").await.unwrap();
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    let request =
        v1::FetchRequest { max_bytes: Some(1_000), ..fetching(0, ReadCommitted, v1::RecordFormat::Records) };
    let answer = within(setup.cluster.consumer().fetch(request)).await.unwrap();
    assert_eq!(offsets(&answer.partitions[0]), [11]);
    assert_eq!(values(&setup.cluster.channel, "t", 0, ReadCommitted).await, ["a"]);
}

#[tokio::test]
async fn a_polling_member_reads_committed_records_and_commits_behind_the_markers() {
    let setup = setup().await;
    let mut producer = fill(&setup.cluster.channel, &setup.groups).await;
    let mut groups = GroupServiceClient::new(setup.cluster.channel.clone());
    let options = v1::MemberOptions { isolation_level: ReadCommitted as i32, ..options("m") };
    let joined = within(groups.join(v1::JoinRequest { options: Some(options) })).await.unwrap();
    let (mut cursor, mut values) = (joined.cursor, Vec::new());
    while setup.groups.committed("g", "t", 0) < 7 {
        let request = v1::PollRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            cursor,
            max_wait_ms: Some(50),
            ..Default::default()
        };
        let polled = within(groups.poll(request)).await.unwrap();
        cursor = polled.cursor;
        for data in polled.partitions {
            let Some(Data::Records(set)) = data.data else { panic!("{:?}", data.error) };
            assert!(!set.records.is_empty());
            values.extend(set.records.iter().map(value_of));
        }
        let commit = v1::CommitOffsetsRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            cursor: cursor.clone(),
            ..Default::default()
        };
        within(groups.commit_offsets(commit)).await.unwrap();
        if values.len() == 2 && setup.groups.committed("g", "t", 0) == 5 {
            producer.commit().await.unwrap();
        }
    }
    assert_eq!(values, ["plain", "committed", "open"]);
}

#[tokio::test]
async fn a_subscribed_member_reads_committed_records_and_commits_behind_the_markers() {
    let setup = setup().await;
    let mut producer = fill(&setup.cluster.channel, &setup.groups).await;
    let options = v1::MemberOptions {
        isolation_level: ReadCommitted as i32,
        auto_commit_interval_ms: Some(10),
        ..options("m")
    };
    let mut member = Member::start(&setup.cluster, start(options)).await;
    member.credit(1 << 30, None).await;
    let mut values = Vec::new();
    while values.len() < 3 {
        if let Event::Records(data) = member.next().await {
            let Some(Data::Records(set)) = data.data else { panic!("{:?}", data.error) };
            values.extend(set.records.iter().map(value_of));
            member.credit(1 << 30, None).await;
        }
        if values.len() == 2 && producer.epoch < 3 {
            producer.commit().await.unwrap();
        }
    }
    assert_eq!(values, ["plain", "committed", "open"]);
    setup.groups.until("the offset behind the marker", |groups| groups.committed("g", "t", 0) == 7).await;
    assert!(
        tokio::time::timeout(Duration::from_millis(50), member.next()).await.is_err(),
        "no empty message"
    );
}

#[tokio::test]
async fn a_tail_until_the_end_waits_for_an_open_transaction() {
    for (commits, expected) in
        [(true, &["plain", "committed", "open", "after"][..]), (false, &["plain", "committed", "after"])]
    {
        let setup = setup().await;
        let mut producer = fill(&setup.cluster.channel, &setup.groups).await;
        setup.cluster.produce(produce_batch("t", 0, batch(&["after"]), v1::Acks::All)).await.unwrap();
        let request = v1::TailRequest {
            topic: "t".into(),
            start: v1::TailStart::Earliest as i32,
            until_end: true,
            isolation_level: ReadCommitted as i32,
            ..Default::default()
        };
        let mut tail = within(setup.cluster.consumer().tail(request)).await.unwrap();
        producer.send("t", 0, "too late").await.unwrap();
        let outcome = if commits { v1::TransactionOutcome::Commit } else { v1::TransactionOutcome::Abort };
        producer.end(outcome).await.unwrap();
        let mut found: Vec<String> = Vec::new();
        while let Some(message) = tokio::time::timeout(TEST_TIMEOUT, tail.message()).await.unwrap().unwrap() {
            found.extend(message.records.iter().map(value_of));
        }
        assert_eq!(found, expected);
    }
}

/// Writes an aborted record and its marker to partition 0 of `t`.
async fn write_aborted(setup: &Setup) {
    let mut producer = setup.producer("p").await;
    producer.send("t", 0, "aborted").await.unwrap();
    producer.abort().await.unwrap();
    setup.groups.transactions.completed("p").await;
}

#[tokio::test]
async fn a_polling_member_learns_that_it_has_passed_an_aborted_transaction() {
    for format in [v1::RecordFormat::Records, v1::RecordFormat::Batches] {
        let setup = setup().await;
        write_aborted(&setup).await;
        let mut groups = GroupServiceClient::new(setup.cluster.channel.clone());
        let options = v1::MemberOptions {
            isolation_level: ReadCommitted as i32,
            format: format as i32,
            ..options("m")
        };
        let mut cursor =
            within(groups.join(v1::JoinRequest { options: Some(options) })).await.unwrap().cursor;
        let mut poll = async || {
            let request = v1::PollRequest {
                group_id: "g".into(),
                member_id: "m".into(),
                cursor: cursor.clone(),
                max_wait_ms: Some(50),
                ..Default::default()
            };
            let polled = within(groups.poll(request)).await.unwrap();
            cursor = polled.cursor;
            polled.partitions
        };
        let first_entry = async {
            loop {
                if let Some(data) = poll().await.pop() {
                    break data;
                }
            }
        };
        let data = tokio::time::timeout(TEST_TIMEOUT, first_entry).await.unwrap();
        assert_eq!((data.partition, offsets(&data), data.next_offset), (0, Vec::new(), 2));
        assert_eq!(poll().await, [], "the position is told once");
    }
}

#[tokio::test]
async fn a_subscribed_member_that_commits_by_itself_learns_that_it_has_passed_an_aborted_transaction() {
    let setup = setup().await;
    write_aborted(&setup).await;
    let options = v1::MemberOptions { isolation_level: ReadCommitted as i32, ..options("m") };
    let mut member = Member::start(&setup.cluster, start(options)).await;
    member.credit(1 << 30, None).await;
    loop {
        if let Event::Records(data) = member.next().await {
            assert_eq!((data.partition, offsets(&data), data.next_offset), (0, Vec::new(), 2));
            break;
        }
    }
}

#[tokio::test]
async fn a_reset_stops_before_an_open_transaction_or_says_that_it_splits_it() {
    use v1::reset_offsets_request::To;
    let setup = setup().await;
    let mut producer = fill(&setup.cluster.channel, &setup.groups).await;
    let reset = async |to| {
        let topic = v1::TopicPartitions { topic: "t".into(), partitions: vec![0], ..Default::default() };
        let request = v1::ResetOffsetsRequest {
            kind: 0,
            group_id: "g".into(),
            topics: vec![topic],
            to: Some(to),
            dry_run: false,
        };
        let mut groups = GroupServiceClient::new(setup.cluster.channel.clone());
        let result = within(groups.reset_offsets(request)).await.unwrap().results.remove(0);
        assert_eq!(setup.groups.committed("g", "t", 0), result.after);
        (result.after, result.open_transaction_offset)
    };
    let at = |spec: v1::OffsetSpec| {
        To::Position(v1::ListOffsetsPartition {
            spec: spec as i32,
            timestamp_ms: if spec == v1::OffsetSpec::Timestamp { 4_000_000_000_000 } else { 0 },
            ..Default::default()
        })
    };
    assert_eq!(reset(at(v1::OffsetSpec::Latest)).await, (5, Some(5)));
    assert_eq!(reset(at(v1::OffsetSpec::Timestamp)).await, (5, Some(5)));
    assert_eq!(reset(To::ShiftBy(1)).await, (6, Some(5)));
    assert_eq!(reset(To::Offset(5)).await, (5, None));
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(reset(at(v1::OffsetSpec::Latest)).await, (7, None));
}
