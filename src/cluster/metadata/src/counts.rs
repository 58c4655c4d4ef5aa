//! Numbers of partitions, for the cluster and for each broker. Each command updates them, so a check of a
//! healthy cluster need not visit all partitions.

use super::PartitionImage;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_types::BrokerId;

/// Numbers of partitions in the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionCounts {
    /// All partitions.
    pub all: usize,
    /// Partitions without a leader.
    pub offline: usize,
    /// Partitions without an ISR.
    pub without_isr: usize,
    /// Partitions of which [`PartitionImage::is_under_replicated`] holds.
    pub under_replicated: usize,
    /// Partitions with a reassignment in progress.
    pub reassigning: usize,
    /// Partitions that are not led by their preferred leader, including those without a leader.
    pub not_preferred: usize,
    /// Has no entry whose numbers are all 0, so that equal counts compare equal.
    brokers: Arc<BTreeMap<BrokerId, BrokerCounts>>,
}

/// Numbers of partitions on one broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BrokerCounts {
    /// Partitions that the broker leads.
    pub leaderships: usize,
    /// Replicas that the broker holds or is getting.
    pub replicas: usize,
    /// Replicas that are not in the ISR although the partition has a leader, except those that are being added.
    pub lagging: usize,
}

impl PartitionCounts {
    /// The numbers of one broker.
    pub fn of(&self, broker: BrokerId) -> BrokerCounts {
        self.brokers.get(&broker).copied().unwrap_or_default()
    }

    /// Counts partitions that are added to the metadata.
    pub(super) fn add(&mut self, partitions: &[Arc<PartitionImage>]) {
        partitions.iter().for_each(|partition| self.change(partition, 1));
    }

    /// Stops counting partitions that are removed from the metadata.
    pub(super) fn remove(&mut self, partitions: &[Arc<PartitionImage>]) {
        partitions.iter().for_each(|partition| self.change(partition, -1));
    }

    /// Counts the new state of a partition instead of the old one.
    pub(super) fn replace(&mut self, old: &PartitionImage, new: &PartitionImage) {
        self.change(new, 1);
        self.change(old, -1);
    }

    fn change(&mut self, partition: &PartitionImage, by: isize) {
        let count = |number: &mut usize, holds: bool| {
            *number = number.saturating_add_signed(if holds { by } else { 0 });
        };
        count(&mut self.all, true);
        count(&mut self.offline, !partition.is_online());
        count(&mut self.without_isr, partition.isr.is_empty());
        count(&mut self.under_replicated, partition.is_under_replicated());
        count(&mut self.reassigning, partition.is_reassigning());
        count(&mut self.not_preferred, partition.leader != partition.preferred_leader());
        let brokers = Arc::make_mut(&mut self.brokers);
        for id in &partition.replicas {
            let broker = brokers.entry(*id).or_default();
            count(&mut broker.leaderships, partition.leader == *id);
            count(&mut broker.replicas, true);
            let must_catch_up = partition.is_online() && !partition.adding.contains(id);
            count(&mut broker.lagging, must_catch_up && !partition.isr.contains(id));
            if broker.replicas == 0 {
                brokers.remove(id);
            }
        }
    }
}
