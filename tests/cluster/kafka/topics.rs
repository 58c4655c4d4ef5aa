//! The automatic creation of topics.

use super::{connect, start};
use crate::harness::{Api, Cluster, Setup};
use kafka_wire::create_topics_request::CreatableTopic;
use kafka_wire::metadata_request::MetadataRequestTopic;
use kafka_wire::{CreateTopicsRequest, MetadataRequest};
use thalweg_tests::kafka::{code, codes};
use thalweg_tests::kafka_message as message;

/// Asks for the metadata of a topic that does not exist. Returns whether the broker has created it.
async fn creates(api: &Api, allow_auto_topic_creation: bool) -> bool {
    let topics = Some(vec![message!(MetadataRequestTopic { name: Some("new".into()) })]);
    let request =
        message!(MetadataRequest { topics: topics, allow_auto_topic_creation: allow_auto_topic_creation });
    match codes(&connect(api).await.call(12, &request).await.unwrap())[..] {
        [code::UNKNOWN_TOPIC_OR_PARTITION] => false,
        // The topic may have no leader yet.
        [] | [code::LEADER_NOT_AVAILABLE, ..] => true,
        ref other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_dev_creates_topics_by_default_and_only_if_the_client_allows_it() {
    let (dev, api) = start().await;
    assert!(!creates(&api, false).await);
    assert!(creates(&api, true).await);
    dev.cli(&["topic", "describe", "new"]).run().ok();

    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 1,
        broker_flags: vec!["--kafka-listen", "127.0.0.1:0"],
        ..Setup::default()
    });
    assert!(!creates(&cluster.api(1).await, true).await);
    cluster.broker(1).stop();
    cluster.broker(1).set_flag("--kafka-auto-create-topics", "true");
    cluster.broker(1).start();
    assert!(creates(&cluster.api(1).await, true).await);
    cluster.cli(&["topic", "describe", "new"]).run().ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_settings_are_those_that_kafka_knows() {
    let (_dev, api) = start().await;
    let mut connection = connect(&api).await;
    for (name, expected) in [
        ("a.b", vec![]),
        ("a.b", vec![code::TOPIC_ALREADY_EXISTS]),
        ("a_b", vec![code::INVALID_TOPIC_EXCEPTION]),
        ("__cluster_metadata", vec![code::INVALID_REQUEST]),
    ] {
        let topic = message!(CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1 });
        let answer =
            connection.call(7, &message!(CreateTopicsRequest { topics: vec![topic] })).await.unwrap();
        assert_eq!(codes(&answer), expected, "{name}");
        assert!(answer.topics[0].configs.iter().flatten().all(|one| &*one.name != "write.caching"));
    }
    // gRPC keeps its own rules.
    api.create_topic("a_b", 1, &[]).await;
}
