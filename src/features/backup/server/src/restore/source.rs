//! [`RestoreSource`]: the point of a restore, and the topics that the restore makes of it.

use super::progress::RestoreFailure;
use super::transactions::SavedTransactions;
use crate::Backups;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use thalweg_backup_format::{
    Extent, ExtentError, Point, PointKey, SavedPartition, SavedTopic, Series, TierError,
};
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::backup::{MAX_RESTORE_WARNINGS, RestoreScope, RestoreSpec};
use thalweg_metadata::recovery::SKIPPED_EPOCHS;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{Cut, Mode, OpenTransaction, StateKind, TopicCopy};
use thalweg_types::access::{AccessChange, AccessRule};
use thalweg_types::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::transaction::Outcome;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, Timestamp, TopicId, TopicName};
use tokio::sync::OnceCell;

/// How many extents of an internal partition are downloaded at the same time.
const PARALLEL_READS: usize = 4;

/// A restore with its point.
pub struct RestoreSource {
    pub spec: RestoreSpec,
    pub series: Series,
    pub key: PointKey,
    pub point: Point,
    /// The index of each topic in the point.
    indexes: BTreeMap<TopicId, usize>,
    transactions: OnceCell<SavedTransactions>,
    /// The records that this broker has left out, because their objects are lost or damaged. One sentence each.
    skipped: Mutex<BTreeSet<String>>,
}

/// A topic that a restore creates.
pub struct TargetTopic<'a> {
    pub saved: &'a SavedTopic,
    pub id: TopicId,
    pub name: &'a TopicName,
    pub replication_factor: i32,
}

impl TargetTopic<'_> {
    /// Whether it gets another name than it has in the point.
    pub fn is_renamed(&self) -> bool {
        *self.name != self.saved.name
    }
}

impl RestoreSource {
    pub fn new(spec: RestoreSpec, series: Series, key: PointKey, point: Point) -> RestoreSource {
        let indexes = point.topics.iter().enumerate().map(|(index, topic)| (topic.id, index)).collect();
        RestoreSource {
            spec,
            series,
            key,
            point,
            indexes,
            transactions: OnceCell::new(),
            skipped: Mutex::default(),
        }
    }

    /// Reads the point from the first store that has it.
    pub async fn load(backups: &Backups, spec: &RestoreSpec) -> Result<RestoreSource, RestoreFailure> {
        let mut failure = RestoreFailure::permanent(format!("the object {} does not exist", spec.point));
        for store in backups.stores().map_err(|error| RestoreFailure::permanent(error.message))? {
            let Some((series, key)) = store.resolve(&spec.point) else { continue };
            match series.load(key).await {
                Ok(point) => return Ok(RestoreSource::new(spec.clone(), series, key, point)),
                Err(TierError::Missing(_)) => {}
                Err(error @ TierError::Unavailable(_)) => {
                    failure = RestoreFailure::transient(error.to_string())
                }
                Err(error) => failure = RestoreFailure::permanent(error.to_string()),
            }
        }
        Err(failure)
    }

    /// The topic that has this id in the point.
    fn saved(&self, id: TopicId) -> Option<&SavedTopic> {
        self.point.topics.get(*self.indexes.get(&id)?)
    }

    /// The saved topic and partition of a replica that is being restored.
    pub fn saved_partition(
        &self,
        image: &MetadataImage,
        replica: &Partition,
    ) -> Option<(&SavedTopic, &SavedPartition)> {
        let topic = self.saved(image.topic_by_id(replica.topic_id())?.restoring.as_ref()?.source)?;
        Some((topic, topic.partition(replica.topic_partition().partition)?))
    }

    /// The topics that the restore creates.
    pub fn targets(&self) -> Vec<TargetTopic<'_>> {
        match &self.spec.scope {
            RestoreScope::Cluster { except, .. } => {
                let is_restored = |topic: &&SavedTopic| match topic.name.as_str() {
                    TRANSACTIONS_TOPIC if topic.is_internal => false,
                    OFFSETS_TOPIC if topic.is_internal => self.spec.with_groups,
                    _ => !except.contains(&topic.id),
                };
                let topics = self.point.topics.iter().filter(is_restored);
                topics.map(|saved| self.target(saved, saved.id, &saved.name)).collect()
            }
            RestoreScope::Topics(chosen) => {
                let targets =
                    chosen.iter().map(|one| Some(self.target(self.saved(one.source)?, one.id, &one.name)));
                targets.flatten().collect()
            }
        }
    }

    fn target<'a>(&self, saved: &'a SavedTopic, id: TopicId, name: &'a TopicName) -> TargetTopic<'a> {
        let spec = &self.spec;
        let least = if saved.is_internal { spec.min_internal_replicas } else { spec.min_replicas };
        TargetTopic {
            saved,
            id,
            name,
            replication_factor: saved.replication_factor.max(least).min(spec.max_replicas),
        }
    }

    /// The kinds of state that the features import. A restore of the whole cluster brings back their logs instead.
    pub fn imported_kinds(&self) -> Vec<StateKind> {
        let chosen = match &self.spec.scope {
            RestoreScope::Cluster { with_access: true, .. } => return Vec::new(),
            RestoreScope::Cluster { with_access: false, .. } => return vec![StateKind::DenyRules],
            RestoreScope::Topics(chosen) => chosen,
        };
        let is_wanted = |kind: &StateKind| match kind {
            StateKind::Groups | StateKind::Queues => self.spec.with_groups,
            // A restore that 0.11 has begun can have the registry's log among its topics.
            StateKind::Schemas => {
                !self.spec.without_schemas
                    && chosen.iter().all(|topic| Some(topic.name.as_str()) != kind.log())
            }
            StateKind::DenyRules | StateKind::DelayedRecords => true,
        };
        StateKind::ALL.into_iter().filter(is_wanted).collect()
    }

    /// Lets the features import the state of the topics, or check that they could.
    pub async fn transfer_state(&self, backups: &Backups, mode: Mode) -> Result<(), ApiError> {
        let copy = |target: &TargetTopic<'_>| TopicCopy {
            source_name: target.saved.name.clone(),
            source_id: target.saved.id,
            name: target.name.clone(),
            id: target.id,
            ends: target.saved.partitions.iter().map(|partition| partition.end).collect(),
        };
        let topics =
            Vec::from_iter(self.targets().iter().filter(|target| !target.saved.is_internal).map(copy));
        backups.states.transfer(&self.imported_kinds(), self, &topics, mode).await?;
        if mode == Mode::Apply && matches!(self.spec.scope, RestoreScope::Topics(_)) {
            match backups.states.end_import(&topics).await {
                // Such a restore must also work while coordinators are down.
                Err(error) if !self.spec.with_groups => self.note_skipped(format!(
                    "queues may run the restored records, whatever their start position: {}",
                    error.message
                )),
                ended => ended?,
            }
        }
        Ok(())
    }

    /// Reads extents of a saved partition in their order. One that the restore leaves out has no bytes.
    pub fn read_extents<'a>(
        &'a self,
        topic: &'a str,
        partition: PartitionId,
        extents: &[Extent],
        ahead: usize,
    ) -> BoxStream<'a, Result<Option<Bytes>, ApiError>> {
        let check = move |read: Result<(Extent, Bytes), ExtentError>| match read {
            Ok((_, bytes)) => Ok(Some(bytes)),
            Err(error) if error.cause.is_loss() && self.spec.skips_lost_records => {
                self.note_skipped(format!("{topic}-{partition}, {error}"));
                Ok(None)
            }
            Err(error) => Err(unreadable(topic, partition, &error)),
        };
        self.series.read_all(extents.to_vec(), ahead).map(check).boxed()
    }

    /// Notes something that the restore has left out.
    pub fn note_skipped(&self, text: String) {
        let mut skipped = self.skipped.lock();
        if skipped.len() < MAX_RESTORE_WARNINGS {
            skipped.insert(text);
        }
    }

    /// The records that this broker has left out so far.
    pub fn skipped(&self) -> BTreeSet<String> {
        self.skipped.lock().clone()
    }
}

/// The error for saved records that cannot be read. `topic` is their name in the point.
pub fn unreadable(topic: &str, partition: PartitionId, error: &ExtentError) -> ApiError {
    let message = format!("{topic}-{partition}, {error}");
    if error.is_lasting() {
        ApiError::new(ErrorCode::PolicyViolation, message).with_field("objects")
    } else {
        ApiError::new(ErrorCode::StorageError, message)
    }
}

impl Cut for RestoreSource {
    fn cluster_id(&self) -> &str {
        &self.series.cluster_id
    }

    fn restored_at(&self) -> Timestamp {
        self.spec.begun_at
    }

    fn access_rules(&self) -> Vec<AccessRule> {
        let rule = |change: &AccessChange| match change {
            AccessChange::AddRule(rule) => Some(rule.clone()),
            _ => None,
        };
        self.point.access.iter().flatten().flatten().filter_map(rule).collect()
    }

    fn shard_count(&self, topic: &str) -> usize {
        self.point.internal_topic(topic).map_or(0, |topic| topic.partitions.len())
    }

    fn read<'a>(&'a self, topic: &'a str, shard: PartitionId) -> BoxStream<'a, Result<Bytes, ApiError>> {
        let saved = self.point.internal_topic(topic).and_then(|topic| topic.partition(shard));
        let extents = saved.map_or(&[][..], |saved| &saved.extents);
        self.read_extents(topic, shard, extents, PARALLEL_READS)
            .try_filter_map(|bytes| ready(Ok(bytes)))
            .boxed()
    }

    /// Serves the partitions of all topics. The first call reads the decisions.
    fn outcome<'a>(
        &'a self,
        topic: &'a str,
        shard: PartitionId,
        open: OpenTransaction,
    ) -> CallFuture<'a, Outcome> {
        Box::pin(async move {
            let transactions = self.transactions.get_or_try_init(|| SavedTransactions::load(self)).await?;
            Ok(transactions.outcome(topic, shard, open))
        })
    }

    fn early_end(&self, topic: &str, partition: PartitionId) -> Option<(TopicId, Offset)> {
        let topic = self.point.topic(topic)?;
        let saved = topic.partition(partition)?;
        (saved.missing.is_some() || topic.is_excluded).then_some((topic.id, saved.end))
    }
}

/// The first leader epoch of a restored partition, which is also that of the batches that the restore adds. It is far
/// above the saved one, so that a reader of the lost records notices that the log differs.
pub fn first_epoch(saved: &SavedPartition) -> LeaderEpoch {
    LeaderEpoch(saved.leader_epoch.get().saturating_add(SKIPPED_EPOCHS))
}
