//! The metadata about restore points, and about a restore from one (design/backup.md).

use super::command::CreateTopic;
use super::image::{MetadataImage, TopicImage};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use thalweg_types::access::AccessChange;
use thalweg_types::{LeaderEpoch, MetadataVersion, Offset, PartitionId, Timestamp, TopicId, TopicName};

/// The most topics that a restore can choose or leave out.
pub const MAX_NAMED_TOPICS: usize = 1_000;
/// The most warnings that a finished restore keeps.
pub const MAX_RESTORE_WARNINGS: usize = 100;

/// What the metadata knows about backups.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BackupState {
    /// The time of the newest complete restore point.
    pub newest_complete: Option<Timestamp>,
    /// The restore in progress, or else the last one.
    pub restore: Option<Arc<Restore>>,
    /// The id of the cluster from whose point this whole cluster was restored.
    pub restored_from: Option<String>,
    /// The version at which that restore has finished. Its logs do not continue those of earlier points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<MetadataVersion>,
}

impl BackupState {
    pub(super) fn is_empty(&self) -> bool {
        *self == BackupState::default()
    }
}

/// A restore and its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// What it restores.
    pub spec: RestoreSpec,
    /// How many parts of the access data are applied.
    pub access_parts: u32,
    /// `None` while it runs.
    pub end: Option<RestoreEnd>,
}

/// How a restore has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreEnd {
    /// Its topics are served. The texts say what could not be restored.
    Finished(Vec<String>),
    /// Its topics are deleted.
    Cancelled,
}

/// What a restore does. It never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreSpec {
    /// A random number that identifies the restore.
    pub id: u64,
    /// A hash of the user's request. A repeated request joins the restore.
    pub request_hash: u64,
    /// The hash of a request that names the point, and is the same otherwise.
    pub resolved_hash: u64,
    /// When it was requested.
    pub begun_at: Timestamp,
    /// The key of the restore point.
    pub point: String,
    /// The id of the cluster that has taken the point.
    pub source_cluster: String,
    /// The topics.
    pub scope: RestoreScope,
    /// Whether groups and queues are restored.
    pub with_groups: bool,
    /// Whether chosen topics are restored without their schemas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_schemas: bool,
    /// Whether the records in lost and damaged objects are left out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_lost_records: bool,
    /// The least number of replicas of an internal topic.
    pub min_internal_replicas: i32,
    /// The least number of replicas of every topic.
    pub min_replicas: i32,
    /// The highest number of replicas of every topic.
    pub max_replicas: i32,
}

/// The part of a restore point that is restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreScope {
    /// Everything, into an empty cluster. Topics keep their names and ids.
    Cluster {
        /// The topics that are left out.
        except: Vec<TopicId>,
        /// Whether users, tokens, rules, roles and quotas are replaced.
        with_access: bool,
    },
    /// Some topics, beside those of the cluster.
    Topics(Vec<ChosenTopic>),
}

/// A topic of a restore point, and the topic that it becomes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenTopic {
    /// Its id in the point.
    pub source: TopicId,
    /// Its id in this cluster.
    pub id: TopicId,
    /// Its name in this cluster.
    pub name: TopicName,
}

/// Marks a topic whose records are being copied from a restore point. Clients cannot use it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restoring {
    /// The topic's id in the point.
    pub source: TopicId,
    /// The offset at which each partition's log begins.
    pub first_offsets: Vec<Offset>,
    /// The first leader epoch of each partition. No saved batch has a higher one.
    pub first_epochs: Vec<LeaderEpoch>,
}

/// See [`Command::Backup`](super::Command::Backup).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum BackupChange {
    /// A complete restore point of this time is in the store.
    PointTaken(Timestamp),
    /// Begins a restore. Repeating the command succeeds.
    BeginRestore(RestoreSpec),
    /// A step of the restore with this id. Repeating a step succeeds.
    Step(u64, RestoreStep),
}

/// A step of a restore.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum RestoreStep {
    /// Creates a hidden topic.
    AddTopic {
        /// The topic.
        topic: CreateTopic,
        /// Its source.
        restoring: Restoring,
    },
    /// Adds a part of the access data. Part 0 first removes the present data.
    AddAccess {
        /// The number of the part.
        index: u32,
        /// Its content.
        changes: Vec<AccessChange>,
    },
    /// Lets clients use the topics.
    Finish {
        /// [`MetadataImage::restoring_epochs`] when all leaders had all records.
        leader_epochs: i64,
        /// What could not be restored.
        warnings: Vec<String>,
    },
    /// Deletes the hidden topics.
    Cancel,
}

impl TopicImage {
    /// Whether the topic's records are being copied from a restore point.
    pub fn is_restoring(&self) -> bool {
        self.restoring.is_some()
    }

    /// The offset at which an empty log of a partition begins, while the topic is being restored.
    pub fn first_restored_offset(&self, partition: PartitionId) -> Option<Offset> {
        self.restoring.as_ref()?.first_offsets.get(usize::try_from(partition.get()).ok()?).copied()
    }

    /// The highest leader epoch of a partition's restored batches, while the topic is being restored.
    pub fn first_restored_epoch(&self, partition: PartitionId) -> Option<LeaderEpoch> {
        self.restoring.as_ref()?.first_epochs.get(usize::try_from(partition.get()).ok()?).copied()
    }
}

impl MetadataImage {
    /// The newest restore point, and the last restore.
    pub fn backup(&self) -> &BackupState {
        &self.backup
    }

    /// The restore in progress.
    pub fn running_restore(&self) -> Option<&Arc<Restore>> {
        self.backup.restore.as_ref().filter(|restore| restore.end.is_none())
    }

    /// The topics that are being restored.
    pub fn restoring_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics().filter(|topic| topic.is_restoring())
    }

    /// The sum of the leader epochs of their partitions. It rises with each change of a leader.
    pub fn restoring_epochs(&self) -> i64 {
        let partitions = self.restoring_topics().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| i64::from(partition.leader_epoch.get())).sum()
    }
}
