//! A cluster in memory, whose object store is a temporary folder.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::logs::{PartitionRef, ReadRequest};
use thalweg_cluster_logs::testing::{MemoryBroker, append_values, client, no_hooks, values};
use thalweg_cluster_logs::{CallFuture, Logs};
use thalweg_core::group::OFFSETS_TOPIC;
use thalweg_core::metadata::shards::FIXED_SETTINGS;
use thalweg_core::{ErrorCode, Offset, PartitionId, TopicId};
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_tier::StoreLocation;
use thalweg_tier::topics::SavedTopic;
use thalweg_tiering::{GroupOffsets, RestoredSchemas, SchemaBackup, Tiering};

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
    pub coordinator: Arc<Coordinator>,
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
        let coordinator = Arc::new(Coordinator::default());
        let tiering = Arc::new(Tiering::new(
            broker.local(),
            logs.clone(),
            coordinator.clone(),
            coordinator.clone(),
            is_default,
        ));
        tokio::spawn(Arc::clone(&tiering).watch(Duration::from_secs(1)));
        Cluster { broker, tiering, coordinator, logs }
    }

    pub fn stop(self) {
        self.broker.local().engine.shutdown.trigger();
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
        let partition = self.broker.local().engine.led_here("t", 0).unwrap();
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
        let tier = local.engine.replicas.tier().unwrap();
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
        self.broker.local().engine.problems.list(10).into_iter().map(|problem| problem.subject).collect()
    }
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

/// Serves the group `g`, and a registry to which each restore adds one schema.
#[derive(Default)]
pub struct Coordinator {
    /// The group's offset in partition 0 of `t`.
    pub offset: Mutex<i64>,
    pub is_down: Mutex<bool>,
    /// Whether the next commit comes before the metadata with its topic.
    pub is_behind: Mutex<bool>,
}

impl Coordinator {
    fn respond<T: Send + 'static>(&self, response: T) -> CallFuture<'_, T> {
        Box::pin(async move {
            if *self.is_down.lock() {
                return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, "no response"));
            }
            Ok(response)
        })
    }
}

fn no_charge() -> Charge {
    ByteBudget::new(1).charge(0)
}

impl GroupOffsets for Coordinator {
    fn list_groups<'a>(
        &'a self,
        _: &'a Caller,
        _: v1::ListGroupsRequest,
    ) -> CallFuture<'a, (v1::ListGroupsResponse, Charge)> {
        let groups = vec![v1::ListedGroup { group_id: "g".to_owned(), ..Default::default() }];
        self.respond((v1::ListGroupsResponse { groups, ..Default::default() }, no_charge()))
    }

    fn fetch_offsets<'a>(
        &'a self,
        _: &'a Caller,
        _: v1::FetchOffsetsRequest,
    ) -> CallFuture<'a, (v1::FetchOffsetsResponse, Charge)> {
        let offset = *self.offset.lock();
        let offsets = vec![v1::CommittedOffset { topic: "t".to_owned(), offset, ..Default::default() }];
        self.respond((v1::FetchOffsetsResponse { offsets }, no_charge()))
    }

    fn restore_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::CommitOffsetsRequest,
    ) -> CallFuture<'a, v1::CommitOffsetsResponse> {
        Box::pin(async move { Ok(self.commit_offsets(caller, request).await?.0) })
    }

    fn commit_offsets<'a>(
        &'a self,
        _: &'a Caller,
        request: v1::CommitOffsetsRequest,
    ) -> CallFuture<'a, (v1::CommitOffsetsResponse, Charge)> {
        if std::mem::take(&mut *self.is_behind.lock()) {
            return Box::pin(async { Err(ApiError::new(ErrorCode::UnknownTopic, "no such topic")) });
        }
        *self.offset.lock() = request.offsets[0].offset;
        self.respond((v1::CommitOffsetsResponse::default(), no_charge()))
    }
}

impl SchemaBackup for Coordinator {
    fn save<'a>(&'a self, _: &'a BrokerTier) -> CallFuture<'a, ()> {
        self.respond(())
    }

    fn reserve_ids<'a>(&'a self, _: &'a Caller, _: &'a BrokerTier, _: &'a str) -> CallFuture<'a, ()> {
        self.respond(())
    }

    fn restore<'a>(
        &'a self,
        _: &'a Caller,
        _: &'a BrokerTier,
        _: &'a BTreeMap<String, Vec<String>>,
        _: bool,
    ) -> CallFuture<'a, RestoredSchemas> {
        self.respond(RestoredSchemas { added_schemas: 1, ..Default::default() })
    }
}
