//! Imports and deletes offsets on a broker in memory.

use std::sync::Arc;
use thalweg_cluster_logs::Logs;
use thalweg_cluster_logs::logs::Isolation;
use thalweg_memory_groups::MemoryGroups;
use thalweg_memory_logs::{MemoryBroker, append_values, no_hooks};
use thalweg_offset_import::{GroupOffsets, LogEnds, OffsetImporter, OutputPresent, TopicEnds};
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, Offset};

struct Cluster {
    broker: MemoryBroker,
    logs: Arc<dyn Logs>,
    groups: Arc<MemoryGroups>,
    importer: OffsetImporter,
}

impl Cluster {
    async fn start() -> Cluster {
        let broker = MemoryBroker::start().await;
        let logs: Arc<dyn Logs> = broker.logs(no_hooks());
        let groups = Arc::new(MemoryGroups::default());
        let importer = OffsetImporter::new(broker.local(), logs.clone(), groups.clone());
        Cluster { broker, logs, groups, importer }
    }

    /// Imports offset 7 in so many partitions of `t` for the groups `a` and `b`. Returns the groups' errors.
    async fn import(&self, partitions: i32) -> Vec<Option<ErrorCode>> {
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
        let results =
            self.importer.import(&groups, MirroredOffsets::Running, OutputPresent::CHECKED_BY_CALLER).await;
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
    assert_eq!(cluster.import(250).await, [Some(ErrorCode::CoordinatorNotAvailable), None]);
    assert!((0..250).all(|partition| cluster.groups.get("b", "t", partition) == Some(7)));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_removes_only_the_named_offsets_and_can_be_repeated() {
    let cluster = Cluster::start().await;
    cluster.import(2).await;
    let topics = [v1::TopicPartitions { topic: "t".to_owned(), partitions: vec![1], ..Default::default() }];
    for group in ["a", "a", "unknown"] {
        cluster.importer.delete(group, &topics).await.unwrap();
    }
    assert_eq!([0, 1].map(|partition| cluster.groups.get("a", "t", partition)), [Some(7), None]);
    assert_eq!(cluster.groups.get("b", "t", 1), Some(7));

    cluster.groups.fail("b", unavailable());
    assert!(cluster.importer.delete("b", &topics).await.is_err());
}
