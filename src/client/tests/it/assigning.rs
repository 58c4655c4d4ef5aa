//! Tests of partitions that the application assigns to a consumer.

use super::cluster::{Cluster, TOPIC};
use super::consuming::{LONG, at, config, next};
use super::reading::fill;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_client::{CommitError, Consumer, ConsumerConfig, ConsumerError, OffsetReset, Start, TopicChange};
use thalweg_types::{ErrorCode, Offset, TopicId, TopicPartition};

/// A consumer that commits only when the test asks for it.
async fn assigned(cluster: &Arc<Cluster>, partitions: &[TopicPartition]) -> Consumer {
    let mut config = config();
    config.enable_auto_commit = false;
    let mut consumer = cluster.client().await.consumer(config).unwrap();
    consumer.assign(partitions).await.unwrap();
    consumer
}

#[tokio::test]
async fn assigned_partitions_are_read_without_joining_the_group() {
    let cluster = Cluster::start(3).await;
    fill(&cluster, 3, 50).await;
    let mut consumer = assigned(&cluster, &[at(0)]).await;
    for offset in 0..20 {
        assert_eq!(next(&mut consumer).await.offset, Offset(offset));
    }
    consumer.assign(&[at(0), at(2)]).await.unwrap();
    assert_eq!((consumer.assignment(), consumer.position(&at(0))), (vec![at(0), at(2)], Some(Offset(20))));
    consumer.pause(&[at(0)]);
    for offset in 0..50 {
        let record = next(&mut consumer).await;
        assert_eq!((record.at(), record.offset), (at(2), Offset(offset)));
    }
    consumer.resume(&[at(0)]);
    assert_eq!(next(&mut consumer).await.offset, Offset(20));
    consumer.assign(&[at(2)]).await.unwrap();
    assert_eq!(consumer.position(&at(0)), None);
    consumer.seek(&at(2), Start::Offset(Offset(44))).await.unwrap();
    assert_eq!(next(&mut consumer).await.offset, Offset(44));
    let missing = consumer.assign(&[at(0), at(7)]).await.unwrap_err();
    assert_eq!((missing.code(), consumer.assignment()), (Some(ErrorCode::UnknownPartition), vec![at(2)]));
    assert!(cluster.groups.lock().group.members.is_empty());
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn an_assigned_consumer_commits_only_while_the_group_has_no_members() {
    let cluster = Cluster::start(2).await;
    fill(&cluster, 2, 50).await;
    let mut first = assigned(&cluster, &[at(0)]).await;
    for _ in 0..20 {
        next(&mut first).await;
    }
    first.commit().await.unwrap();
    // Offsets of partitions that the consumer does not read can be committed too.
    first.commit_offsets([(at(1), Offset(7).into())]).await.unwrap();
    assert_eq!(cluster.groups.lock().committed(), [(0, 20), (1, 7)].into());
    first.close().await.unwrap();
    let mut second = assigned(&cluster, &[at(0), at(1)]).await;
    let mut begun = BTreeMap::new();
    while begun.len() < 2 {
        let record = next(&mut second).await;
        begun.entry(record.partition.get()).or_insert(record.offset.get());
    }
    assert_eq!(begun, [(0, 20), (1, 7)].into());
    let mut member = cluster.client().await.consumer(config()).unwrap();
    member.subscribe([TOPIC]).unwrap();
    next(&mut member).await;
    let refused = second.commit().await.unwrap_err();
    assert_eq!((refused.code(), refused.retriable()), (Some(ErrorCode::GroupNotEmpty), false), "{refused}");
    member.close().await.unwrap();
    second.commit().await.unwrap();
    let reached = [0, 1].map(|partition| (partition, second.position(&at(partition)).unwrap().get()));
    assert_eq!(cluster.groups.lock().committed(), reached.into());
    second.close().await.unwrap();
}

#[tokio::test]
async fn offsets_are_committed_before_partitions_are_dropped() {
    let cluster = Cluster::start(2).await;
    fill(&cluster, 2, 50).await;
    let mut consumer = cluster.client().await.consumer(config()).unwrap();
    consumer.assign(&[at(0)]).await.unwrap();
    for _ in 0..10 {
        next(&mut consumer).await;
    }
    consumer.assign(&[at(1)]).await.unwrap();
    assert_eq!(cluster.groups.lock().committed(), [(0, 10)].into());
    for _ in 0..5 {
        next(&mut consumer).await;
    }
    assert!(matches!(consumer.subscribe([TOPIC]), Err(ConsumerError::AlreadyAssigned)));
    consumer.unsubscribe().await.unwrap();
    assert_eq!(cluster.groups.lock().committed(), [(0, 10), (1, 5)].into());
    assert!(matches!(consumer.next().await, Err(ConsumerError::NotSubscribed)));
    consumer.subscribe([TOPIC]).unwrap();
    assert!(matches!(consumer.assign(&[at(0)]).await, Err(ConsumerError::AlreadySubscribed)));
    let record = next(&mut consumer).await;
    assert_eq!(record.offset, Offset(if record.at() == at(0) { 10 } else { 5 }));
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn a_consumer_without_a_group_cannot_commit() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let mut config = ConsumerConfig::without_group();
    config.offset_reset = OffsetReset::Earliest;
    let mut consumer = cluster.client().await.consumer(config).unwrap();
    let refused = consumer.subscribe([TOPIC]).unwrap_err();
    assert!(refused.to_string().starts_with("group: "), "{refused}");
    consumer.assign(&[at(0)]).await.unwrap();
    assert_eq!(consumer.poll(LONG).await.unwrap()[0].offset, Offset(0));
    assert!(matches!(consumer.commit().await, Err(CommitError::NoGroup)));
    assert!(consumer.committed(&[at(0)]).await.unwrap().is_empty());
    consumer.close().await.unwrap();
    assert_eq!(cluster.groups.lock().commit_calls, 0);
}

#[tokio::test]
async fn an_assigned_consumer_starts_again_in_a_recreated_topic() {
    let cluster = Cluster::start(1).await;
    cluster.recreate(TopicId([1; 16]), 1);
    fill(&cluster, 1, 10).await;
    let mut config = ConsumerConfig::new("g");
    config.offset_reset = OffsetReset::Earliest;
    let mut consumer = cluster.client().await.consumer(config).unwrap();
    consumer.assign(&[at(0)]).await.unwrap();
    while next(&mut consumer).await.offset != Offset(9) {}
    cluster.recreate(TopicId([2; 16]), 1);
    fill(&cluster, 1, 20).await;
    for offset in 0..20 {
        assert_eq!(next(&mut consumer).await.offset, Offset(offset));
    }
    let topic = TOPIC.parse().unwrap();
    assert_eq!(consumer.take_changes(), [TopicChange::CreatedAnew { topic }]);
    consumer.close().await.unwrap();
    assert_eq!(cluster.groups.lock().committed(), [(0, 20)].into());
}
