//! Transactions and producer ids while leaders, coordinators and controllers change.

use crate::harness::{Cluster, Transactional, committed_values, repeated};
use std::collections::BTreeSet;
use thalweg_proto::v1;

const TOPIC: &str = "t";
const GROUP: &str = "billing";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn t09_offsets_are_committed_with_their_records_after_a_change_of_leader_and_coordinator() {
    let mut cluster = Cluster::with_groups();
    cluster.create_topic(TOPIC, 1, &[]);
    let leader = cluster.describe(TOPIC)[0].leader;
    let api = cluster.api(leader % 3 + 1).await;
    cluster.cli(&["produce", TOPIC]).input("input\n").run().ok();
    let mut producer = Transactional::open(&api, "a").await;
    let offset = v1::OffsetToCommit { topic: TOPIC.to_owned(), offset: 1, ..Default::default() };
    let add = v1::AddOffsetsRequest {
        transactional_id: producer.transactional_id.clone(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        commit: Some(v1::CommitOffsetsRequest {
            group_id: GROUP.to_owned(),
            offsets: vec![offset],
            ..Default::default()
        }),
    };
    repeated(async || api.transactions.clone().add_offsets(add.clone()).await).await.unwrap();
    producer.write(TOPIC, 0, &["result"]).await.unwrap();

    cluster.broker(leader).kill();
    for id in cluster.coordinator_ids() {
        cluster.coordinator(id).kill();
    }
    let first = cluster.coordinator_ids()[0];
    cluster.coordinator(first).start();
    producer.commit().await.unwrap();

    cluster.await_topic(TOPIC, "another broker leads", |partitions| {
        ![leader, -1].contains(&partitions[0].leader)
    });
    let fetch = v1::FetchOffsetsRequest {
        group_id: GROUP.to_owned(),
        require_stable: Some(true),
        ..Default::default()
    };
    let committed = repeated(async || api.groups.clone().fetch_offsets(fetch.clone()).await).await.unwrap();
    assert_eq!(committed.offsets.iter().map(|offset| offset.offset).collect::<Vec<_>>(), [1]);
    assert_eq!(committed_values(&api, TOPIC, 0).await, ["input", "result"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn t17_each_leading_controller_gives_other_producer_ids() {
    let mut cluster = Cluster::start();
    let mut given = BTreeSet::new();
    // A broker asks for a block of ids when its first producer comes.
    for broker in cluster.broker_ids() {
        let api = cluster.api(broker).await;
        let init = async || api.producer.clone().init_producer(v1::InitProducerRequest::default()).await;
        let id = repeated(init).await.unwrap().producer_id;
        assert!(given.insert(id), "{id} is one of {given:?}");
        let leading = cluster.leading_controller();
        cluster.controller(leading).kill();
        cluster.controller(leading).start();
    }
}
