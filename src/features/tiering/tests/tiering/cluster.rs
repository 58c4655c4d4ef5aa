//! A cluster in memory, whose object store is a temporary folder.

use bytes::Bytes;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_cluster_logs::logs::{PartitionRef, ReadRequest};
use thalweg_cluster_logs::{CallFuture, Logs};
use thalweg_cluster_tasks::ClusterTasks;
use thalweg_memory_groups::MemoryGroups;
use thalweg_memory_logs::{MemoryBroker, append_values, client, no_hooks, values};
use thalweg_metadata::shards::FIXED_SETTINGS;
use thalweg_object_store::StoreLocation;
use thalweg_object_store::topics::SavedTopic;
use thalweg_proto::{ApiError, v1};
use thalweg_state_transfer::{
    Cut, DenyRules, Import, Mirrored, Parts, Replacement, RestoredSchemas, StateKind, States, StoredCut,
    TopicCopy, TopicState,
};
use thalweg_tiering::{Tiering, TieringSettings};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicId};

/// The settings of a topic whose records leave the disk at once, and expire after ten minutes.
pub const TIERED: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("remote.max.lag.ms", "200"),
    ("local.retention.ms", "1"),
    ("retention.ms", "600000"),
];
/// The time between two rounds of a `MemoryBroker`.
const ROUND: Duration = Duration::from_secs(6);

pub struct Cluster {
    pub broker: MemoryBroker,
    pub tiering: Arc<Tiering>,
    /// It has the group `g`.
    groups: Arc<MemoryGroups>,
    registry: Arc<Registry>,
    logs: Arc<dyn Logs>,
}

impl Cluster {
    pub async fn start(id: &str, folder: &TempDir) -> Cluster {
        let objects = StoreLocation::Folder(folder.path().to_owned()).open().unwrap();
        Cluster::of(MemoryBroker::start_with_store(id, objects).await, true)
    }

    pub fn of(broker: MemoryBroker, is_default: bool) -> Cluster {
        broker.create_topic(OFFSETS_TOPIC, 1, &FIXED_SETTINGS);
        let logs: Arc<dyn Logs> = broker.logs(no_hooks());
        let groups = Arc::new(MemoryGroups::default());
        groups.set("g", "t", 0, 0);
        let registry = Arc::new(Registry::default());
        let tiering = start_tiering(&broker, &logs, &groups, &registry, is_default);
        Cluster { broker, tiering, groups, registry, logs }
    }

    /// Sets the offset of `g` in partition 0 of `t`.
    pub fn commit(&self, offset: i64) {
        self.groups.set("g", "t", 0, offset);
    }

    /// The offset of `g` in partition 0 of `t`.
    pub fn committed(&self) -> i64 {
        self.groups.get("g", "t", 0).unwrap()
    }

    /// Lets all calls about groups and schemas fail.
    pub fn stop_coordinator(&self) {
        *self.registry.is_down.lock() = true;
        self.groups.fail("g", no_coordinator());
    }

    pub fn start_coordinator(&self) {
        *self.registry.is_down.lock() = false;
        self.groups.repair();
    }

    pub fn stop(self) {
        self.broker.local().context.shutdown.trigger();
    }

    /// Creates the topic `t`, and uploads these records.
    pub async fn create(&self, values: &[&str]) -> TopicId {
        let id = self.broker.create_topic("t", 1, &TIERED);
        self.upload(values).await;
        id
    }

    /// Appends records to `t`, and waits until only the object store has them.
    pub async fn upload(&self, values: &[&str]) {
        let offsets = append_values(&*self.logs, "t", 0, values).await;
        pass_rounds(3).await;
        let partition = self.broker.local().partitions.led("t", 0).unwrap();
        assert_eq!(partition.log().log_start_offset(), offsets.end);
    }

    /// The values in the first segment of `t`.
    pub async fn read(&self) -> Vec<String> {
        let mut request = ReadRequest::one(PartitionRef::named("t", PartitionId(0)), Offset::ZERO, 1 << 20);
        request.max_wait = ROUND;
        let mut response = self.logs.read(request).await.unwrap();
        values(&response.take_one().unwrap().unwrap())
    }

    /// The description of one of this cluster's topics in the object store.
    pub async fn saved(&self, id: TopicId) -> SavedTopic {
        let local = self.broker.local();
        let tier = local.partitions.tier().unwrap();
        let (saved, _) = SavedTopic::load(tier.objects(), tier.owner(), id).await.unwrap();
        saved
    }

    pub async fn restore(
        &self,
        request: v1::RestoreStoredTopicRequest,
    ) -> Result<v1::RestoreStoredTopicResponse, ApiError> {
        self.tiering.restore_stored_topic(&client(), request).await
    }

    /// The subjects of the broker's problems.
    pub fn problems(&self) -> Vec<String> {
        self.broker.local().context.problems.list(10).into_iter().map(|problem| problem.subject).collect()
    }
}

pub fn start_tiering(
    broker: &MemoryBroker,
    logs: &Arc<dyn Logs>,
    groups: &Arc<MemoryGroups>,
    registry: &Arc<Registry>,
    is_default: bool,
) -> Arc<Tiering> {
    let local = broker.local();
    let tasks = Arc::new(ClusterTasks::of(&local));
    let settings = TieringSettings { location: None, is_default };
    let states = States::new(|kind| -> Arc<dyn TopicState> {
        match kind {
            StateKind::Schemas => registry.clone(),
            StateKind::Groups => groups.clone(),
            _ => Arc::new(DenyRules(local.clone())),
        }
    });
    let tiering = Arc::new(Tiering::new(local, logs.clone(), states, tasks, settings));
    tokio::spawn(Arc::clone(&tiering).watch(Duration::from_secs(1)));
    tiering
}

pub async fn pass_rounds(rounds: u32) {
    tokio::time::sleep(ROUND * rounds).await;
}

/// The files with the records of all segments below a folder, in order.
pub fn segments(folder: &Path) -> Vec<PathBuf> {
    files(folder, "log")
}

/// The files with this extension below a folder, in order.
pub fn files(folder: &Path, wanted: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    // Other folders can disappear during the search.
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files(&path, wanted));
        } else if path.extension().is_some_and(|extension| extension == wanted) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// A registry to which each restore adds one schema.
#[derive(Default)]
pub struct Registry {
    is_down: Mutex<bool>,
}

impl Registry {
    fn respond<T: Send + 'static>(&self, response: T) -> CallFuture<'_, T> {
        Box::pin(async move {
            if *self.is_down.lock() {
                return Err(no_coordinator().with_field("without_schemas"));
            }
            Ok(response)
        })
    }
}

fn no_coordinator() -> ApiError {
    ApiError::new(ErrorCode::CoordinatorNotAvailable, "no response")
}

impl TopicState for Registry {
    fn export<'a>(&'a self, _: &'a dyn Cut, _: &'a [TopicCopy], _: Parts) -> CallFuture<'a, ()> {
        self.respond(())
    }

    fn maintain_stored<'a>(&'a self, _: &'a BrokerTier) -> CallFuture<'a, ()> {
        self.respond(())
    }

    fn export_stored<'a>(&'a self, cut: StoredCut<'a>, parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async move {
            if !cut.topics.is_empty() {
                parts.send(Bytes::new()).await;
            }
            Ok(())
        })
    }

    fn import<'a>(&'a self, _: Bytes, import: Import<'a>) -> CallFuture<'a, ()> {
        let restored = RestoredSchemas { added_schemas: 1, ..Default::default() };
        import.requester.unwrap().schemas.set(restored).unwrap();
        self.respond(())
    }

    fn replacement<'a>(
        &'a self,
        _: &'a dyn Cut,
        _: Mirrored<'a>,
    ) -> CallFuture<'a, Option<Box<dyn Replacement + 'a>>> {
        Box::pin(async { Ok(None) })
    }
}
