//! A cluster in memory, whose backups are in a temporary folder.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_backup::{BackupSettings, Backups, MirrorSources, Store};
use thalweg_backup_format::StoreLocation;
use thalweg_cluster_logs::logs::{Isolation, PartitionRef, ReadRequest};
use thalweg_cluster_logs::{CallFuture, LocalBroker, Logs};
use thalweg_cluster_tasks::ClusterTasks;
use thalweg_group_rules::{Change, CommittedOffset, GroupRecord};
use thalweg_memory_logs::{MemoryBroker, START_TIME, append_values, client, no_hooks, values};
use thalweg_metadata::shards::FIXED_SETTINGS;
use thalweg_partition::append::{Acks, BatchToAppend, SequenceRules, append_batch};
use thalweg_proto::{ApiError, v1};
use thalweg_state_transfer::{DenyRules, States};
use thalweg_types::batch::{BatchBuilder, BatchIter, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, TopicName};
use tokio::time::{Instant, sleep};

/// More bytes than any test writes.
const ALL_BYTES: usize = 1 << 20;
/// The limit of each wait, in the paused time of a test.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Committed offsets by group, topic and partition.
pub type GroupOffsets = BTreeMap<(String, String, i32), i64>;

struct NoMirrors;

impl MirrorSources for NoMirrors {
    fn catch_up(&self, _: Instant) -> CallFuture<'_, ()> {
        Box::pin(async { Ok(()) })
    }
}

pub struct Cluster {
    pub broker: MemoryBroker,
    pub local: Arc<LocalBroker>,
    pub backups: Arc<Backups>,
    pub store: Store,
    logs: Arc<dyn Logs>,
}

impl Cluster {
    /// Starts an empty cluster that takes restore points only on request.
    pub async fn start(id: &str, folder: &TempDir) -> Cluster {
        let broker = MemoryBroker::start_with_id(id).await;
        broker.create_topic(OFFSETS_TOPIC, 1, &FIXED_SETTINGS);
        let local = broker.local();
        let logs: Arc<dyn Logs> = broker.logs(no_hooks());
        let store = Store {
            location: folder.path().display().to_string().into(),
            objects: StoreLocation::Folder(folder.path().to_owned()).open().unwrap(),
        };
        let settings = BackupSettings {
            store: Some(store.clone()),
            retention: Duration::from_secs(86_400),
            ..Default::default()
        };
        let tasks = Arc::new(ClusterTasks::of(&local));
        // The other kinds of state need coordinators: see `tests/cluster/backups/state.rs`.
        let states = States::new(|_| Arc::new(DenyRules(local.clone())));
        let backups = Arc::new(Backups::new(local.clone(), tasks, states, Arc::new(NoMirrors), settings));
        tokio::spawn(Arc::clone(&backups).watch());
        Cluster { broker, local, backups, store, logs }
    }

    pub fn has_topic(&self, name: &str) -> bool {
        self.local.context.known_topic(name).is_some()
    }

    /// Appends records, and returns the offset of the first one.
    pub async fn append(&self, topic: &str, index: i32, values: &[&str]) -> i64 {
        append_values(&*self.logs, topic, index, values).await.start.get()
    }

    /// Appends a batch at the leader, without the checks of a client's write.
    pub async fn append_batch(&self, topic: &str, bytes: Bytes) {
        let partition = self.local.partitions.led(topic, 0).unwrap();
        let batch = BatchToAppend {
            bytes,
            field: "records",
            acks: Acks::All,
            max_inflated_bytes: ALL_BYTES,
            joined: true,
            rules: SequenceRules::FromZero,
            expected: None,
            span: None,
            dedup: None,
        };
        let now = self.local.context.clock.moment();
        let write = append_batch(&partition, &partition.role(), batch, now).unwrap();
        self.local.partitions.acknowledged(&write, Instant::now() + TIMEOUT).await.unwrap();
    }

    /// The values of a partition's committed records.
    pub async fn read(&self, topic: &str, index: i32) -> Result<Vec<String>, ApiError> {
        let partition = PartitionRef::named(topic, PartitionId(index));
        let request = ReadRequest {
            isolation: Isolation::ReadCommitted,
            ..ReadRequest::one(partition, Offset::ZERO, ALL_BYTES)
        };
        let batches = self.logs.read(request).await?.take_one()?;
        Ok(batches.as_ref().map(values).unwrap_or_default())
    }

    /// Writes a group's offset to `__consumer_offsets`, as a coordinator does.
    pub async fn commit(&self, group: &str, topic: &str, index: i32, offset: i64) {
        let committed = CommittedOffset {
            offset: Offset(offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: "".into(),
            at: START_TIME,
            topic: Some(self.local.context.known_topic(topic).unwrap().id),
            is_mirrored: false,
        };
        let record = GroupRecord {
            group: GroupId::new(group).unwrap(),
            change: Change::Offset(TopicName::new(topic).unwrap(), PartitionId(index), Some(committed)),
        };
        let (key, value) = record.encode();
        let mut batch = BatchBuilder::new(Compression::None, ALL_BYTES);
        batch.append(START_TIME, Some(&key), value.as_deref(), &[]);
        self.append_batch(OFFSETS_TOPIC, batch.finish(ProducerStamp::NONE)).await;
    }

    /// Replays `__consumer_offsets`, as a coordinator does. Leaves out the offsets of topics with another id.
    pub async fn stored_offsets(&self) -> GroupOffsets {
        let shard = PartitionRef::named(OFFSETS_TOPIC, PartitionId(0));
        let mut response = self.logs.read(ReadRequest::one(shard, Offset::ZERO, ALL_BYTES)).await.unwrap();
        let bytes = response.take_one().unwrap().map(|read| read.bytes).unwrap_or_default();
        let mut offsets = GroupOffsets::new();
        let mut scratch = Vec::new();
        for batch in BatchIter::new(&bytes) {
            let batch = batch.unwrap();
            for record in batch.records(&mut scratch, ALL_BYTES).unwrap() {
                let record = record.unwrap();
                let GroupRecord { group, change } =
                    GroupRecord::decode(record.key.unwrap(), record.value).unwrap();
                let Change::Offset(topic, index, committed) = change else { continue };
                let id = self.local.context.known_topic(topic.as_str()).map(|known| known.id);
                let key = (group.to_string(), topic.to_string(), index.get());
                match committed.filter(|committed| committed.topic == id) {
                    Some(committed) => offsets.insert(key, committed.offset.get()),
                    None => offsets.remove(&key),
                };
            }
        }
        offsets
    }

    /// Takes a restore point, which must be complete. Returns its id.
    pub async fn take_point(&self) -> i64 {
        let mut ticket = 0;
        let until = Instant::now() + TIMEOUT;
        loop {
            let request = v1::CreateRestorePointRequest { ticket, accept_losses: false };
            let response = self.backups.create_restore_point(&client(), request).await.unwrap();
            if let Some(point) = response.point {
                assert!(point.is_complete, "{point:?}");
                return point.id;
            }
            assert!(Instant::now() < until, "the point is not taken");
            ticket = response.ticket;
        }
    }

    pub async fn begin_restore(&self, request: v1::RestoreBackupRequest) -> Result<(), ApiError> {
        self.backups.restore_backup(&client(), request).await.map(drop)
    }

    /// Waits until the description of the restore meets a condition.
    pub async fn wait_for_restore(
        &self,
        is_reached: impl Fn(&v1::DescribeRestoreResponse) -> bool,
    ) -> v1::DescribeRestoreResponse {
        let until = Instant::now() + TIMEOUT;
        loop {
            let request = v1::DescribeRestoreRequest::default();
            let restore = self.backups.describe_restore(&client(), request).await.unwrap();
            if is_reached(&restore) {
                return restore;
            }
            assert!(Instant::now() < until, "{restore:?}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Waits until the restore has finished, without warnings.
    pub async fn finish_restore(&self) {
        let restore =
            self.wait_for_restore(|restore| restore.state() == v1::BackupRestoreState::Finished).await;
        assert!(restore.warnings.is_empty(), "{restore:?}");
    }

    pub async fn restore(&self, request: v1::RestoreBackupRequest) {
        self.begin_restore(request).await.unwrap();
        self.finish_restore().await;
    }
}
