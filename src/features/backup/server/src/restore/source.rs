//! [`RestoreSource`]: the point of a restore, and the topics that the restore makes of it.

use super::progress::RestoreFailure;
use crate::Backups;
use std::collections::BTreeMap;
use thalweg_backup_format::transactions::SavedTransactions;
use thalweg_backup_format::{Point, PointKey, SavedPartition, SavedTopic, Series, TierError};
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::backup::{RestoreScope, RestoreSpec};
use thalweg_metadata::recovery::SKIPPED_EPOCHS;
use thalweg_types::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::{LeaderEpoch, TopicId, TopicName};
use tokio::sync::OnceCell;

/// A restore with its point.
pub struct RestoreSource {
    pub spec: RestoreSpec,
    pub series: Series,
    pub key: PointKey,
    pub point: Point,
    /// The index of each topic in the point.
    indexes: BTreeMap<TopicId, usize>,
    transactions: OnceCell<SavedTransactions>,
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
        RestoreSource { spec, series, key, point, indexes, transactions: OnceCell::new() }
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

    /// The decisions about the point's open transactions. They are read at the first call.
    pub async fn transactions(&self) -> Result<&SavedTransactions, RestoreFailure> {
        let load = || SavedTransactions::load(&self.series, &self.point);
        self.transactions
            .get_or_try_init(load)
            .await
            .map_err(|(at, error)| RestoreFailure::of_extent(&at, &error))
    }
}

/// The first leader epoch of a restored partition, which is also that of the batches that the restore adds. It is far
/// above the saved one, so that a reader of the lost records notices that the log differs.
pub fn first_epoch(saved: &SavedPartition) -> LeaderEpoch {
    LeaderEpoch(saved.leader_epoch.get().saturating_add(SKIPPED_EPOCHS))
}
