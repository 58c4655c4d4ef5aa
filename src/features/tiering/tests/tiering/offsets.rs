//! Saves and restores the offsets of several groups.

use crate::cluster::{TIERED, pass_rounds, start_tiering};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_cluster_logs::Logs;
use thalweg_memory_groups::MemoryGroups;
use thalweg_memory_logs::{MemoryBroker, append_values, client, no_hooks};
use thalweg_metadata::shards::FIXED_SETTINGS;
use thalweg_object_store::StoreLocation;
use thalweg_proto::{ApiError, v1};
use thalweg_tiering::Tiering;
use thalweg_tiering::histories::{self, Marker, Users};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::shard::shard_of;
use thalweg_types::{ErrorCode, TopicId};

/// The settings of a topic whose records stay on the disk during a test.
const LAGGING: [(&str, &str); 1] = [("remote.storage.enable", "true")];

struct Cluster {
    id: &'static str,
    broker: MemoryBroker,
    logs: Arc<dyn Logs>,
    groups: Arc<MemoryGroups>,
    tiering: Arc<Tiering>,
}

impl Cluster {
    async fn start(id: &'static str, folder: &TempDir) -> Cluster {
        let objects = StoreLocation::Folder(folder.path().to_owned()).open().unwrap();
        let broker = MemoryBroker::start_with_store(id, objects).await;
        assert_ne!(shard_of("a", 2), shard_of("b", 2));
        broker.create_topic(OFFSETS_TOPIC, 2, &FIXED_SETTINGS);
        let logs: Arc<dyn Logs> = broker.logs(no_hooks());
        let groups = Arc::new(MemoryGroups::default());
        let tiering = start_tiering(&broker, &logs, &groups, &Arc::default(), false);
        Cluster { id, broker, logs, groups, tiering }
    }

    /// A cluster with 100 uploaded records in `t`, and the saved groups `a` and `b` at 10.
    async fn with_groups(folder: &TempDir) -> Cluster {
        let cluster = Cluster::start("old", folder).await;
        cluster.broker.create_topic("t", 1, &TIERED);
        append_values(&*cluster.logs, "t", 0, &["x"; 100]).await;
        cluster.commit(10).await;
        cluster
    }

    /// Moves both groups, and lets a round pass.
    async fn commit(&self, offset: i64) {
        self.groups.set("a", "t", 0, offset);
        self.groups.set("b", "t", 0, offset);
        pass_rounds(2).await;
    }

    /// Writes output that does not reach the object store.
    async fn write_lagging_output(&self) {
        self.broker.create_topic("output", 1, &LAGGING);
        append_values(&*self.logs, "output", 0, &["x"]).await;
    }

    fn topic_id(&self) -> TopicId {
        self.broker.local().context.metadata.snapshot().topic("t").unwrap().id
    }

    /// Restores `t`, and returns the offsets of the groups.
    async fn restore_from(&self, old: &Cluster) -> Vec<i64> {
        let request = v1::RestoreStoredTopicRequest {
            cluster_id: old.id.to_owned(),
            topic_id: old.topic_id().to_string(),
            ..Default::default()
        };
        self.tiering.restore_stored_topic(&client(), request).await.unwrap();
        ["a", "b"].into_iter().filter_map(|group| self.groups.get(group, "t", 0)).collect()
    }

    fn problems(&self) -> String {
        self.broker.local().context.problems.list(10).into_iter().map(|problem| problem.message).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_shard_keeps_its_offsets_holds_back_no_other_and_is_reported() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::with_groups(&folder).await;
    old.groups.fail("a", ApiError::new(ErrorCode::Throttled, "too large"));
    for offset in 11..=50 {
        old.commit(offset).await;
    }
    assert!(old.problems().contains("keep their older offsets: too large"), "{}", old.problems());
    assert!(std::fs::read_dir(folder.path().join("old/checkpoints")).unwrap().count() < 35);
    assert_eq!(Cluster::start("new", &folder).await.restore_from(&old).await, [10, 50]);

    old.groups.repair();
    pass_rounds(2).await;
    assert_eq!(old.problems(), "");
}

#[tokio::test(start_paused = true)]
async fn groups_return_to_their_uploaded_output_also_after_a_second_disaster() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::with_groups(&folder).await;
    old.write_lagging_output().await;
    old.commit(50).await;

    // The store covers no checkpoint of this cluster.
    let new = Cluster::start("new", &folder).await;
    new.write_lagging_output().await;
    assert_eq!(new.restore_from(&old).await, [10, 10]);
    new.commit(70).await;
    assert_eq!(Cluster::start("third", &folder).await.restore_from(&new).await, [10, 10]);
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_restore_is_reported_and_loses_no_group() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::with_groups(&folder).await;
    let new = Cluster::start("new", &folder).await;
    new.groups.fail("a", ApiError::new(ErrorCode::Throttled, "too large"));
    assert_eq!(new.restore_from(&old).await, [10]);
    pass_rounds(3).await;
    assert!(new.problems().contains("the restore of t is not finished"), "{}", new.problems());
    assert_eq!(Cluster::start("third", &folder).await.restore_from(&new).await, [10, 10]);

    new.groups.repair();
    assert_eq!(new.restore_from(&old).await, [10, 10]);
    new.commit(20).await;
    assert_eq!(new.problems(), "");

    // A further run serves only the groups without offsets.
    new.groups.remove("b");
    assert_eq!(new.restore_from(&old).await, [20, 10]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_cluster_saves_only_what_has_vanished() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::with_groups(&folder).await;
    let checkpoints = folder.path().join("old/checkpoints");
    std::fs::remove_dir_all(&checkpoints).unwrap();
    std::fs::write(folder.path().join(format!("old/{}/topic", old.topic_id())), "damaged").unwrap();
    pass_rounds(5).await;
    assert_eq!(std::fs::read_dir(&checkpoints).unwrap().count(), 1);
    assert_eq!(Cluster::start("new", &folder).await.restore_from(&old).await, [10, 10]);
}

#[tokio::test(start_paused = true)]
async fn histories_see_each_other_without_overwriting_their_marks() {
    let folder = TempDir::new().unwrap();
    let store = StoreLocation::Folder(folder.path().to_owned()).open().unwrap();
    let own = MemoryBroker::start().await.local().context.metadata.snapshot();
    let other = MemoryBroker::start().await.local().context.metadata.snapshot();
    let users = || histories::users_without_marking(&*store, "c", &own, true);
    assert!(users().await.is_err());
    for (image, expected) in [(&own, Users::Unmarked), (&other, Users::Others)] {
        Marker::default().mark(&*store, "c", image, false, Duration::ZERO).await.unwrap();
        assert_eq!(users().await, Ok(expected));
        assert_eq!(histories::is_shared(&*store, "c").await, Ok(expected == Users::Others));
    }
    histories::claim(&*store, "c", &own).await.unwrap();
    assert_eq!(users().await, Ok(Users::Unmarked));
}
