//! Topics that change while they are read: deleted and created again, grown, or with deleted records.

use crate::fetch::{Stream, fill, values};
use crate::group::{GroupSetup, Poller, client, options, setup};
use crate::harness::*;
use crate::subscribe::{Member, start};
use thalweg_proto::v1;
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::v1::subscribe_response::Event;
use thalweg_types::ErrorCode;

async fn delete(cluster: &Cluster) {
    let names = vec!["t".to_owned()];
    cluster.admin().delete_topics(v1::DeleteTopicsRequest { names, ..Default::default() }).await.unwrap();
}

async fn delete_records(cluster: &Cluster, before_offset: i64) {
    let partition = v1::DeleteRecordsPartition { topic: "t".into(), partition: 0, before_offset };
    let request = v1::DeleteRecordsRequest { partitions: vec![partition], ..Default::default() };
    cluster.admin().delete_records(request).await.unwrap();
}

fn skipped(first_offset: i64, next_offset: i64) -> v1::SkippedRecords {
    v1::SkippedRecords { topic: "t".into(), partition: 0, first_offset, next_offset }
}

#[tokio::test]
async fn a_stream_continues_after_deleted_records_and_in_a_recreated_topic() {
    let cluster = Cluster::start().await;
    cluster.topic("t", 1, &[]).await;
    fill(&cluster, "t", 0, &["a", "b", "c", "d"]).await;
    let mut stream = Stream::start(&cluster, 1).await;
    stream.assign("t", 0, 0, 7).await;
    stream.credit(1 << 20, Some(1)).await;
    assert_eq!(stream.data().await.next_offset, 1);
    delete_records(&cluster, 3).await;
    stream.credit(0, None).await;
    let data = stream.data().await;
    assert_eq!((data.tag, data.next_offset, data.skipped.clone()), (7, 4, Some(skipped(1, 3))));
    assert_eq!(values(&data), ["d"]);
    // The new topic gets more records than were read from the old one.
    let old = cluster.controller.image().topic("t").unwrap().id;
    delete(&cluster).await;
    cluster.topic("t", 1, &[]).await;
    let new: Vec<String> = (0..6).map(|n| format!("new{n}")).collect();
    fill(&cluster, "t", 0, &new.iter().map(String::as_str).collect::<Vec<_>>()).await;
    for (value, next) in new.into_iter().zip(1..) {
        let data = stream.data().await;
        assert_eq!((data.tag, data.next_offset, values(&data)), (7, next, vec![value.into()]));
    }
    // The offset in this assignment belongs to the old topic, which the topic id names. It must not be used
    // for the new topic.
    let topic_id = bytes::Bytes::copy_from_slice(&old.0);
    let partition =
        v1::FetchStreamPartition { topic: "t".into(), topic_id: topic_id.clone(), ..Default::default() };
    stream
        .send(Command::Assign(v1::FetchStreamAssign { partitions: vec![partition], ..Default::default() }))
        .await;
    assert_eq!(stream.data().await.error.unwrap().code(), v1::ErrorCode::UnknownTopic);
    let partition = v1::FetchPartition { topic: "t".into(), topic_id, ..Default::default() };
    let request = v1::FetchRequest { partitions: vec![partition], ..Default::default() };
    let refused = cluster.consumer().fetch(request).await.unwrap_err();
    assert_eq!(api_error(&refused).code, ErrorCode::UnknownTopic);
}

/// A broker that has not learned yet that a topic was created again refuses in the same way: it knows the old
/// id, and the request names the new one.
#[tokio::test]
async fn writes_and_lookups_for_another_topic_of_the_same_name_are_refused() {
    let cluster = Cluster::start().await;
    let id = || cluster.controller.image().topic("t").unwrap().id.0.to_vec();
    cluster.topic("t", 1, &[]).await;
    let old = id();
    delete(&cluster).await;
    cluster.topic("t", 1, &[]).await;
    let requests = || {
        let plain = |partition| produce_records("t", partition, vec![record(None, "plain")]);
        [produce_batch("t", 0, batch(&["batch"]), v1::Acks::All), plain(Some(0)), plain(None)]
    };
    for request in requests() {
        for routing in [v1::Routing::AnyBroker, v1::Routing::LeaderOnly] {
            let (topic_id, routing) = (old.clone().into(), routing as i32);
            let request = v1::ProduceRequest { topic_id, routing, ..request.clone() };
            let refused = cluster.produce(request).await.unwrap_err();
            assert_eq!((refused.code, refused.field.as_deref()), (ErrorCode::UnknownTopic, Some("topic_id")));
        }
    }
    assert_eq!(cluster.end_offset("t", 0).await, 0);
    for (request, written) in requests().into_iter().zip(1..) {
        let request = v1::ProduceRequest { topic_id: id().into(), ..request };
        cluster.produce(request).await.unwrap();
        assert_eq!(cluster.end_offset("t", 0).await, written);
    }
    let list = |topic_id: Vec<u8>| {
        let wanted =
            v1::ListOffsetsPartition { topic: "t".into(), topic_id: topic_id.into(), ..Default::default() };
        let request = v1::ListOffsetsRequest { partitions: vec![wanted], ..Default::default() };
        let mut consumer = cluster.consumer();
        async move { consumer.list_offsets(request).await.map_err(|status| api_error(&status).code) }
    };
    assert_eq!(list(old).await.unwrap_err(), ErrorCode::UnknownTopic);
    assert_eq!(list(vec![1]).await.unwrap_err(), ErrorCode::InvalidRequest);
    assert_eq!(list(id()).await.unwrap().into_inner().results[0].offset, 3);
}

#[tokio::test]
async fn a_tail_of_a_topic_reads_new_partitions() {
    let cluster = Cluster::start().await;
    cluster.topic("t", 2, &[]).await;
    let request = v1::TailRequest { topic: "t".into(), ..Default::default() };
    let mut tail = cluster.consumer().tail(request).await.unwrap().into_inner();
    let mut next = async || {
        let message =
            tokio::time::timeout(TEST_TIMEOUT, tail.message()).await.expect("records in time").unwrap();
        let message = message.expect("it goes on");
        let values = message.records.into_iter().map(|record| record.value.unwrap());
        (message.partition, values.collect::<Vec<_>>().concat())
    };
    fill(&cluster, "t", 1, &["a"]).await;
    assert_eq!(next().await, (1, b"a".to_vec()));
    let grow = v1::CreatePartitionsRequest { topic: "t".into(), total_partitions: 4, ..Default::default() };
    cluster.admin().create_partitions(grow).await.unwrap();
    fill(&cluster, "t", 3, &["b"]).await;
    assert_eq!(next().await, (3, b"b".to_vec()));
    // The new topic has fewer partitions than the old one.
    delete(&cluster).await;
    cluster.topic("t", 1, &[]).await;
    fill(&cluster, "t", 0, &["c"]).await;
    assert_eq!(next().await, (0, b"c".to_vec()));
}

/// A group that committed offset 1 in a partition of six records, of which only the last two are left.
async fn group_with_deleted_offset() -> GroupSetup {
    let setup = setup(1).await;
    let cluster = &setup.cluster;
    cluster.topic("t", 1, &[]).await;
    fill(cluster, "t", 0, &["a", "b", "c", "d", "e", "f"]).await;
    let offset = v1::OffsetToCommit { topic: "t".into(), offset: 1, ..Default::default() };
    let request =
        v1::CommitOffsetsRequest { group_id: "g".into(), offsets: vec![offset], ..Default::default() };
    assert_eq!(client(cluster).commit_offsets(request).await.unwrap().into_inner().results[0].error, None);
    delete_records(cluster, 4).await;
    setup
}

#[tokio::test]
async fn a_group_reads_the_remaining_records_and_learns_which_are_gone() {
    for offset_reset in [v1::OffsetReset::Latest, v1::OffsetReset::Earliest] {
        let options = || v1::MemberOptions { offset_reset: offset_reset as i32, ..options("m") };
        let GroupSetup { cluster, .. } = &group_with_deleted_offset().await;
        let mut member = Poller::join(cluster, options()).await;
        let answer = member.poll(cluster).await;
        assert_eq!(crate::group::values(&answer.partitions), ["e", "f"]);
        assert_eq!(answer.skipped, [skipped(1, 4)]);
        assert_eq!(member.poll(cluster).await.skipped, [], "once");

        let GroupSetup { cluster, .. } = &group_with_deleted_offset().await;
        let mut member = Member::start(cluster, start(options())).await;
        member.credit(1 << 20, None).await;
        let (mut read, mut told) = (Vec::new(), Vec::new());
        while read.len() < 2 {
            let message =
                tokio::time::timeout(TEST_TIMEOUT, member.events.message()).await.expect("events in time");
            match message.unwrap().unwrap().event.unwrap() {
                Event::Heartbeat(standing) => told.extend(standing.skipped),
                Event::Records(data) => read.extend(values(&data)),
                _ => {}
            }
        }
        assert_eq!((read, told), (vec!["e".into(), "f".into()], vec![skipped(1, 4)]));
    }
}

#[tokio::test]
async fn without_offset_reset_a_deleted_offset_is_an_error() {
    let none = || v1::MemberOptions { offset_reset: v1::OffsetReset::None as i32, ..options("m") };
    let GroupSetup { cluster, .. } = &group_with_deleted_offset().await;
    let answer = Poller::join(cluster, none()).await.poll(cluster).await;
    assert_eq!(answer.partitions[0].error.as_ref().unwrap().code(), v1::ErrorCode::OffsetOutOfRange);
    let GroupSetup { cluster, .. } = &group_with_deleted_offset().await;
    let mut member = Member::start(cluster, start(none())).await;
    member.credit(1 << 20, None).await;
    assert!(matches!(member.next().await, Event::Joined(_)));
    assert_eq!(member.assigned().await, [(0, 1)]);
    assert_eq!(member.records().await.error.unwrap().code(), v1::ErrorCode::OffsetOutOfRange);
}

/// The client need not give back the partitions of a deleted topic, because nobody can read them any more.
#[tokio::test]
async fn a_member_loses_a_deleted_topic_and_gets_the_recreated_one() {
    let GroupSetup { cluster, groups, .. } = &setup(1).await;
    cluster.topic("t", 1, &[]).await;
    fill(cluster, "t", 0, &["a", "b", "c"]).await;
    let mut member = Member::joined(cluster, "m", 1).await;
    for value in ["a", "b", "c"] {
        assert_eq!(member.value().await, value);
    }
    delete(cluster).await;
    groups.follow_topics("g");
    loop {
        match member.next().await {
            Event::Lost(lost) => {
                assert_eq!(lost.error.unwrap().code(), v1::ErrorCode::UnknownTopic);
                break;
            }
            // The broker may learn of the deletion before or after the group.
            Event::Records(data) => assert!(data.error.is_some(), "{data:?}"),
            Event::Revoke(_) => {}
            other => panic!("{other:?}"),
        }
    }
    cluster.topic("t", 1, &[]).await;
    groups.follow_topics("g");
    assert_eq!(member.assigned().await, [(0, 0)]);
    // This commit was meant for the deleted topic and arrives late.
    let late = v1::OffsetToCommit { topic: "t".into(), offset: 3, ..Default::default() };
    let commit = v1::SubscribeCommit { commit_id: 1, offsets: vec![late], member_epoch: None };
    let failures = member.commits(commit).await.failures;
    assert_eq!(failures[0].error.as_ref().unwrap().code(), v1::ErrorCode::StaleMemberEpoch);
    assert_eq!(groups.committed("g", "t", 0), 0);
    fill(cluster, "t", 0, &["new"]).await;
    assert_eq!(member.value().await, "new");
}
