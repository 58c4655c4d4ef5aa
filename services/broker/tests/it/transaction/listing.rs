//! Lists that have several pages, or that lack a partition without a leader.

use super::*;
use std::sync::atomic::Ordering;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_types::ErrorCode;
use thalweg_types::internal_topics::OFFSETS_TOPIC;

/// Takes a broker's partitions offline.
async fn fence(brokers: &Brokers, id: i32) {
    brokers.controller.keeps_fenced.store(true, Ordering::Relaxed);
    brokers.controller.fence(id);
    brokers.wait_applied(brokers.controller.image().version().get()).await;
}

#[tokio::test]
async fn producers_are_listed_from_an_id_on() {
    let setup = setup().await;
    let mut ids = Vec::new();
    for name in ["a", "b", "c"] {
        let mut producer = setup.producer(name).await;
        producer.send("t", 0, "x").await.unwrap();
        ids.push(producer.producer_id);
    }
    ids.sort_unstable();
    let wanted = v1::ProducersPartition { topic: "t".into(), partition: 0, from_producer_id: Some(ids[1]) };
    let request = v1::DescribeProducersRequest { partitions: vec![wanted], ..Default::default() };
    let page = within(setup.service().describe_producers(request)).await.unwrap().partitions.remove(0);
    assert_eq!(page.producers.iter().map(|one| one.producer_id).collect::<Vec<_>>(), ids[1..]);
    assert!(!page.truncated);
}

#[tokio::test]
async fn a_partition_without_a_leader_does_not_fail_a_listing_of_several() {
    let (brokers, _groups, _coordinator) = setup_brokers().await;
    fence(&brokers, 1).await;
    let channel = &brokers.members[&0].channel;
    let wanted = |partition| v1::ProducersPartition { topic: "t".into(), partition, from_producer_id: None };
    let request =
        v1::DescribeProducersRequest { partitions: (0..3).map(wanted).collect(), ..Default::default() };
    let mut transactions = TransactionServiceClient::new(channel.clone());
    let producers = within(transactions.describe_producers(with_item_results(request)));

    let wanted = |partition| v1::ListOffsetsPartition { topic: "t".into(), partition, ..Default::default() };
    let request = v1::ListOffsetsRequest { partitions: (0..3).map(wanted).collect(), ..Default::default() };
    let mut consumer = brokers.consumer(0);
    let offsets = within(consumer.list_offsets(with_item_results(request)));

    let request = v1::ResetOffsetsRequest {
        kind: 0,
        group_id: "g".into(),
        topics: vec![v1::TopicPartitions { topic: "t".into(), ..Default::default() }],
        to: Some(v1::reset_offsets_request::To::Offset(0)),
        dry_run: true,
    };
    let mut groups = GroupServiceClient::new(channel.clone());
    let (producers, offsets, reset) =
        tokio::join!(producers, offsets, within(groups.reset_offsets(with_item_results(request))));
    let failed: [Vec<bool>; 3] = [
        producers.unwrap().partitions.iter().map(|one| one.error.is_some()).collect(),
        offsets.unwrap().results.iter().map(|one| one.error.is_some()).collect(),
        reset.unwrap().results.iter().map(|one| one.error.is_some()).collect(),
    ];
    assert_eq!(failed, [[false, true, false]; 3]);
}

#[tokio::test]
async fn a_partial_list_names_the_shards_that_it_lacks() {
    let (brokers, groups, first) = setup_brokers().await;
    let second = groups.coordinator(2).await;
    let image = brokers.controller.image();
    let leader = image.topic(OFFSETS_TOPIC).unwrap().partitions[0].leader.get();
    fence(&brokers, leader).await;
    let mut service = GroupServiceClient::new(brokers.members[&((leader + 1) % 3)].channel.clone());
    let partial = v1::ListGroupsRequest { allow_partial: true, ..Default::default() };
    let listed = within(service.list_groups(partial.clone())).await.unwrap();
    assert!(listed.missing_shards.is_empty(), "the coordinator has loaded the shard");

    let mut leases = image.leases().filter(|(at, _)| at.topic.as_str() == OFFSETS_TOPIC);
    let owner = leases.find(|(at, _)| at.partition.get() == 0).unwrap().1.coordinator.unwrap();
    let owner = if owner.get() == first.id { first } else { second };
    owner.shared.loads_ms.store(1, Ordering::SeqCst);
    assert_eq!(within(service.list_groups(partial)).await.unwrap().missing_shards, [0]);
    let whole = within(service.list_groups(v1::ListGroupsRequest::default())).await;
    assert_eq!(code(whole), ErrorCode::CoordinatorNotAvailable);
}
