//! The partitions on this broker, by topic name. Lookups share the table. Each change replaces it by a new
//! one that shares all other entries.

use super::partition::Partition;
use imbl::{HashMap, OrdSet};
use std::sync::Arc;
use thalweg_metadata::TopicImage;
use thalweg_proto::ApiError;
use thalweg_types::{PartitionId, TopicName};

/// The partitions on this broker. A clone shares all entries.
#[derive(Debug, Clone, Default)]
pub(super) struct Table {
    topics: HashMap<TopicName, Arc<TopicReplicas>>,
    /// The topics that have a log that could not be opened.
    failed: OrdSet<TopicName>,
}

/// The partitions of one topic on this broker.
#[derive(Debug, Clone)]
pub(super) struct TopicReplicas {
    /// The topic in the metadata that the partitions were last reconciled with.
    pub image: Arc<TopicImage>,
    /// By partition index; `None` if this broker has no replica.
    pub partitions: Vec<Option<Replica>>,
}

/// One replica.
#[derive(Debug, Clone)]
pub(super) enum Replica {
    Serving(Arc<Partition>),
    Failed(ApiError),
    /// Its log is being created or opened.
    Opening,
}

impl Table {
    /// The partitions of a topic.
    pub fn get(&self, topic: &str) -> Option<&Arc<TopicReplicas>> {
        self.topics.get(topic)
    }

    /// The partitions of all topics, in no particular order.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicReplicas>> {
        self.topics.values()
    }

    /// The topics that have a log that could not be opened, by name.
    pub fn failed(&self) -> impl Iterator<Item = &TopicName> {
        self.failed.iter()
    }

    /// Replaces the partitions of a topic.
    pub fn insert(&mut self, topic: TopicReplicas) {
        let name = topic.image.name.clone();
        if topic.has_failed() {
            self.failed.insert(name.clone());
        } else {
            self.failed.remove(&name);
        }
        self.topics.insert(name, Arc::new(topic));
    }

    /// Removes a topic, and returns its partitions.
    pub fn remove(&mut self, topic: &TopicName) -> Option<Arc<TopicReplicas>> {
        self.failed.remove(topic);
        self.topics.remove(topic)
    }

    /// Replaces single replicas of a topic. Does nothing if the topic is not in the table.
    pub fn set(&mut self, topic: &TopicName, replicas: Vec<(PartitionId, Replica)>) {
        let Some(mut changed) = self.topics.get(topic).map(|topic| TopicReplicas::clone(topic)) else {
            return;
        };
        for (index, replica) in replicas {
            let slot = usize::try_from(index.get()).ok().and_then(|index| changed.partitions.get_mut(index));
            if let Some(slot) = slot {
                *slot = Some(replica);
            }
        }
        self.insert(changed);
    }
}

impl TopicReplicas {
    pub fn get(&self, partition: PartitionId) -> Option<&Replica> {
        self.partitions.get(usize::try_from(partition.get()).ok()?)?.as_ref()
    }

    /// The replicas that are served.
    pub fn serving(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.partitions.iter().flatten().filter_map(|replica| match replica {
            Replica::Serving(partition) => Some(partition),
            Replica::Failed(_) | Replica::Opening => None,
        })
    }

    /// Whether any log could not be opened.
    fn has_failed(&self) -> bool {
        self.partitions.iter().any(|replica| matches!(replica, Some(Replica::Failed(_))))
    }
}
