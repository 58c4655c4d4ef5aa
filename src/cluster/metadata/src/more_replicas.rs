//! Plans more replicas for partitions that have too few, and fewer when the cluster shrinks again. All functions are pure.
//!
//! A plan consists of reassignments. New replicas do not count for `min.insync.replicas` until they are in sync, so writes
//! continue.

use crate::balancer_state::Shortage;
use crate::command::{AlterTopicConfig, Command, PartitionMove, ReassignPartitions};
use crate::image::{BrokerRegistration, MetadataImage, PartitionImage, TopicImage};
use std::collections::BTreeMap;
use thalweg_types::config::Overrides;
use thalweg_types::limits::MAX_PARTITION_CHANGES;
use thalweg_types::replication::default_min_insync;
use thalweg_types::{BrokerId, TopicPartition};

/// Changes of the number of replicas.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ReplicaChanges {
    /// The changes of settings that must come before the moves.
    settings: Vec<AlterTopicConfig>,
    /// One move for each partition whose number of replicas changes.
    pub moves: Vec<PartitionMove>,
    /// The number of partitions that still have too few replicas, because they have no leader, their topic is being
    /// restored, or too few brokers can take a replica.
    pub lacking: usize,
}

impl ReplicaChanges {
    /// The commands, in the order in which they must be applied.
    pub fn commands(&self) -> Vec<Command> {
        let settings = self.settings.iter().cloned().map(Command::AlterTopicConfig);
        let moves = self.moves.chunks(MAX_PARTITION_CHANGES);
        let moves =
            moves.map(|moves| Command::ReassignPartitions(ReassignPartitions { moves: moves.to_vec() }));
        settings.chain(moves).collect()
    }

    /// Gives each partition of a topic the replicas that `target` returns for it. `None` leaves a partition alone.
    fn change(
        &mut self,
        topic: &TopicImage,
        mut target: impl FnMut(&PartitionImage) -> Option<Vec<BrokerId>>,
    ) {
        let moves_before = self.moves.len();
        for (index, partition) in topic.partitions() {
            if let Some(replicas) = target(partition) {
                let partition = TopicPartition::new(topic.name.clone(), index);
                self.moves.push(PartitionMove { partition, replicas: Some(replicas) });
            }
        }
        if self.moves.len() > moves_before {
            self.settings.extend(unset_min_insync(topic));
        }
    }
}

/// Plans at least `wanted` replicas for each partition of these topics. Leaders stay where they are.
pub fn raise(image: &MetadataImage, topics: &[&TopicImage], wanted: usize) -> ReplicaChanges {
    let mut receivers = Receivers { image, added: BTreeMap::new() };
    let mut changes = ReplicaChanges::default();
    let mut lacking = 0;
    for topic in topics {
        changes.change(topic, |partition| {
            let present = partition.target_replicas().count();
            if present >= wanted {
                return None;
            }
            if !can_change(topic, partition) {
                lacking += 1;
                return None;
            }
            let target = receivers.extend(partition, wanted);
            if target.len() < wanted {
                lacking += 1;
            }
            (target.len() > present).then_some(target)
        });
    }
    ReplicaChanges { lacking, ..changes }
}

/// Plans to remove the replicas of draining brokers that have nowhere to go, because fewer brokers stay than a partition
/// has replicas. Plans nothing if fewer than `at_least` brokers stay.
pub fn lower_for_drains(image: &MetadataImage, topic: &TopicImage, at_least: usize) -> ReplicaChanges {
    let staying = image.brokers().filter(|broker| !broker.draining).count();
    let is_draining = |id: &BrokerId| image.broker(*id).is_some_and(|broker| broker.draining);
    let mut changes = ReplicaChanges::default();
    if staying < at_least.max(1) {
        return changes;
    }
    changes.change(topic, |partition| {
        let mut target = Vec::from_iter(partition.target_replicas());
        if target.len() <= staying || !can_change(topic, partition) {
            return None;
        }
        while target.len() > staying {
            let leaving = target.iter().rposition(is_draining)?;
            target.remove(leaving);
        }
        Some(target)
    });
    changes
}

fn can_change(topic: &TopicImage, partition: &PartitionImage) -> bool {
    partition.is_online() && topic.restoring.is_none()
}

/// An internal topic is created with the `min.insync.replicas` that suits its replicas. Without the setting, each
/// partition follows the default, which changes at the moment when its reassignment completes.
fn unset_min_insync(topic: &TopicImage) -> Option<AlterTopicConfig> {
    let replicas = topic.partitions.iter().map(|partition| partition.target_replicas().count()).min()?;
    if !topic.internal || topic.config.min_insync_replicas != Some(default_min_insync(replicas)) {
        return None;
    }
    let remove = vec!["min.insync.replicas".to_owned()];
    Some(AlterTopicConfig { name: topic.name.clone(), set: Overrides::new(), remove })
}

/// Chooses the brokers for new replicas.
struct Receivers<'a> {
    image: &'a MetadataImage,
    /// The number of replicas that the plan has given to each broker so far.
    added: BTreeMap<BrokerId, usize>,
}

impl Receivers<'_> {
    /// The replicas of a partition, with further ones up to `wanted`, as far as brokers can take them.
    fn extend(&mut self, partition: &PartitionImage, wanted: usize) -> Vec<BrokerId> {
        let mut target = Vec::from_iter(partition.target_replicas());
        while target.len() < wanted
            && let Some(id) = self.best(&target)
        {
            *self.added.entry(id).or_default() += 1;
            target.push(id);
        }
        target
    }

    /// Prefers a broker with enough disk space, then one that is not slow, then the least used rack, and then the fewest
    /// replicas. Never chooses a full disk.
    fn best(&self, target: &[BrokerId]) -> Option<BrokerId> {
        let image = self.image;
        let shortage = |id: BrokerId| image.balancer().short_of_space.get(&id).copied();
        let rank = |broker: &BrokerRegistration| {
            let holders = target.iter().filter_map(|id| image.broker(*id));
            let in_rack = holders.filter(|holder| holder.rack == broker.rack).count();
            let replicas = image.replicas_of(broker.id) + self.added.get(&broker.id).copied().unwrap_or(0);
            (shortage(broker.id), broker.slow, in_rack, replicas)
        };
        let candidates = image.brokers().filter(|broker| {
            broker.takes_replicas()
                && !target.contains(&broker.id)
                && shortage(broker.id) != Some(Shortage::Full)
        });
        candidates.min_by_key(|broker| rank(broker)).map(|broker| broker.id)
    }
}
