//! Imports, exports and deletes offsets on a broker in memory.

use std::sync::Arc;
use thalweg_cluster_logs::Logs;
use thalweg_cluster_logs::logs::Isolation;
use thalweg_memory_groups::MemoryGroups;
use thalweg_memory_logs::{MemoryBroker, append_values, no_hooks};
use thalweg_metadata::shards::FIXED_SETTINGS;
use thalweg_offset_import::{GroupOffsets, ImportRule, LogEnds, OffsetImporter, OutputPresent, TopicEnds};
use thalweg_proto::{ApiError, v1};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{ErrorCode, Offset, PartitionId};

struct Cluster {
    broker: MemoryBroker,
    logs: Arc<dyn Logs>,
    groups: Arc<MemoryGroups>,
    importer: OffsetImporter,
}

impl Cluster {
    async fn start() -> Cluster {
        let broker = MemoryBroker::start().await;
        broker.create_topic(OFFSETS_TOPIC, 1, &FIXED_SETTINGS);
        let logs: Arc<dyn Logs> = broker.logs(no_hooks());
        let groups = Arc::new(MemoryGroups::default());
        let importer = OffsetImporter::new(broker.local(), logs.clone(), groups.clone());
        Cluster { broker, logs, groups, importer }
    }

    /// Imports offset 7 in so many partitions of `t` for the groups `a` and `b`. Returns the groups' errors.
    async fn import(&self, partitions: i32, rule: ImportRule) -> Vec<Option<ErrorCode>> {
        let offset = |partition| v1::OffsetToCommit {
            topic: "t".to_owned(),
            partition,
            offset: 7,
            ..Default::default()
        };
        let groups = ["a", "b"].map(|id| GroupOffsets {
            id: id.to_owned(),
            is_queue: false,
            offsets: (0..partitions).map(offset).collect(),
        });
        let results = self.importer.import(&groups, rule, OutputPresent::CHECKED_BY_CALLER).await;
        results.into_iter().map(|result| result.err().map(|error| error.code)).collect()
    }
}

fn unavailable() -> ApiError {
    ApiError::new(ErrorCode::CoordinatorNotAvailable, "no response")
}

#[tokio::test(start_paused = true)]
async fn output_is_present_only_when_every_log_has_reached_its_end() {
    let cluster = Cluster::start().await;
    let id = cluster.broker.create_topic("output", 2, &[]);
    let ends = LogEnds([("output".to_owned(), TopicEnds { id, offsets: vec![Offset(1), Offset(2)] })].into());
    append_values(&*cluster.logs, "output", 0, &["a", "b", "c"]).await;
    assert!(cluster.importer.output_present(&ends).await.is_none());
    assert_eq!(
        Vec::from_iter(cluster.importer.behind(&ends, Isolation::ReadUncommitted).await),
        [("output", 2)]
    );

    append_values(&*cluster.logs, "output", 1, &["d", "e"]).await;
    assert!(cluster.importer.output_present(&ends).await.is_some());
    cluster.broker.delete_topic("output");
    assert!(cluster.importer.output_present(&ends).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_failing_group_holds_back_no_other() {
    let cluster = Cluster::start().await;
    cluster.groups.fail("a", unavailable());
    assert_eq!(
        cluster.import(250, ImportRule::Awaited).await,
        [Some(ErrorCode::CoordinatorNotAvailable), None]
    );
    assert!((0..250).all(|partition| cluster.groups.get("b", "t", partition) == Some(7)));
}

#[tokio::test(start_paused = true)]
async fn a_group_that_has_read_the_topic_keeps_its_offsets() {
    let cluster = Cluster::start().await;
    cluster.groups.set("a", "t", 0, 9);
    cluster.groups.set("b", "other", 0, 9);
    assert_eq!(cluster.import(1, ImportRule::IfUnread).await, [None, None]);
    assert_eq!(["a", "b"].map(|group| cluster.groups.get(group, "t", 0)), [Some(9), Some(7)]);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_import_completes_one_that_has_failed_in_the_middle() {
    let cluster = Cluster::start().await;
    cluster.groups.set("a", "t", 0, 7);
    cluster.groups.set("b", "t", 0, 8);
    assert_eq!(cluster.import(2, ImportRule::IfUnread).await, [None, None]);
    assert_eq!(["a", "b"].map(|group| cluster.groups.get(group, "t", 1)), [Some(7), None]);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_removes_only_the_named_offsets_and_can_be_repeated() {
    let cluster = Cluster::start().await;
    cluster.import(2, ImportRule::Awaited).await;
    let topics = [v1::TopicPartitions { topic: "t".to_owned(), partitions: vec![1], ..Default::default() }];
    for group in ["a", "a", "unknown"] {
        cluster.importer.delete(group, &topics).await.unwrap();
    }
    assert_eq!([0, 1].map(|partition| cluster.groups.get("a", "t", partition)), [Some(7), None]);
    assert_eq!(cluster.groups.get("b", "t", 1), Some(7));

    cluster.groups.fail("b", unavailable());
    assert!(cluster.importer.delete("b", &topics).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn an_export_has_the_ends_from_after_its_offsets_and_names_its_gaps() {
    let cluster = Cluster::start().await;
    cluster.broker.create_topic("t", 1, &[]);
    cluster.import(1, ImportRule::Awaited).await;
    cluster.groups.fail("b", unavailable());
    let before = cluster.broker.local().context.metadata.snapshot();
    let begun = cluster.importer.begin_export(&before, |topic| !topic.internal).await;

    let output = cluster.broker.create_topic("output", 1, &[]);
    append_values(&*cluster.logs, "output", 0, &["a"]).await;
    cluster.groups.set("a", "t", 0, 8);
    let export = begun.read_ends().await.unwrap();
    assert_eq!(export.groups["a"][0].offset, 7);
    assert_eq!(export.ends[&(output, PartitionId(0))].offset, Some(Offset(1)));
    assert_eq!(Vec::from_iter(export.gaps.groups.keys()), ["b"]);
}
