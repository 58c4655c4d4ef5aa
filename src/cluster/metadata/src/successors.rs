//! Finds replicas that could lead a partition better than its current leader, from the latest reports of the
//! brokers. All functions are pure.
//!
//! ```text
//!   heartbeats ──► BrokerReports ─┬─► successors()         a leader asks to be replaced:
//!                                 │                        its disk is full, or its log is damaged
//!                                 └─► unreachable_leaders()  followers cannot reach their leader,
//!                                                          but could reach another replica
//! ```
//! A leadership only moves to a replica that is strictly better by these reports. So leaderships do not move
//! back and forth, even if no broker can serve the partition.

use super::command::{HandOver, HandOverPartitions};
use super::image::{MetadataImage, PartitionImage};
use crate::command::BrokerRef;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thalweg_types::BrokerId;
use thalweg_types::limits::MAX_PARTITION_CHANGES;

/// The report of one broker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BrokerReport {
    /// Whether one of the broker's disks has no room for more records.
    pub has_full_disk: bool,
    /// The brokers from which the broker cannot copy, because it cannot reach them.
    pub unreachable: BTreeSet<BrokerId>,
    /// How long the broker has recently stood still. See [`slow_brokers`](crate::slow_brokers).
    pub stalled: Duration,
}

/// The reports of all brokers. A broker without a report is assumed to be healthy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BrokerReports(BTreeMap<BrokerId, BrokerReport>);

/// How well a replica could lead a partition. A greater value is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Fitness {
    /// Whether the replica accepts records.
    takes_records: bool,
    /// Whether its broker is not slow.
    is_responsive: bool,
    /// The number of replicas that would be in sync, including the leader.
    in_sync: usize,
}

impl FromIterator<(BrokerId, BrokerReport)> for BrokerReports {
    fn from_iter<I: IntoIterator<Item = (BrokerId, BrokerReport)>>(reports: I) -> BrokerReports {
        // Healthy brokers need no entry.
        let worth_keeping = |(_, report): &(BrokerId, BrokerReport)| *report != BrokerReport::default();
        BrokerReports(reports.into_iter().filter(worth_keeping).collect())
    }
}

impl BrokerReports {
    /// Whether all brokers are healthy.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the broker has reported a full disk.
    pub fn has_full_disk(&self, id: BrokerId) -> bool {
        self.0.get(&id).is_some_and(|report| report.has_full_disk)
    }

    /// How long the broker has recently stood still.
    pub fn stalled(&self, id: BrokerId) -> Duration {
        self.0.get(&id).map_or(Duration::ZERO, |report| report.stalled)
    }

    fn takes_records(&self, id: BrokerId) -> bool {
        !self.has_full_disk(id)
    }

    fn reaches(&self, from: BrokerId, to: BrokerId) -> bool {
        self.0.get(&from).is_none_or(|report| !report.unreachable.contains(&to))
    }

    /// How well `id` could lead the partition. `takes_records` is the known state of this replica.
    fn fitness(
        &self,
        image: &MetadataImage,
        partition: &PartitionImage,
        id: BrokerId,
        takes_records: bool,
    ) -> Fitness {
        let could_follow = |other: &BrokerId| {
            *other != id && is_active(image, *other) && self.takes_records(*other) && self.reaches(*other, id)
        };
        let in_sync = 1 + partition.settled_replicas().filter(could_follow).count();
        Fitness { takes_records, is_responsive: !image.is_slow(id), in_sync }
    }

    /// The eligible replicas that could lead better than `leader`, the best one first.
    fn better_than(
        &self,
        leader: Fitness,
        image: &MetadataImage,
        partition: &PartitionImage,
        takes_records: impl Fn(BrokerId) -> bool,
    ) -> Vec<BrokerId> {
        let could_lead =
            |id: &BrokerId| *id != partition.leader && partition.is_eligible(*id) && is_active(image, *id);
        let candidates = partition.replicas.iter().copied().filter(could_lead);
        let mut better: Vec<(Fitness, BrokerId)> = candidates
            .map(|id| (self.fitness(image, partition, id, takes_records(id)), id))
            .filter(|(fitness, _)| fitness.takes_records && *fitness > leader)
            .collect();
        // Among equals, prefer a member of the ISR, because its followers need not catch up first. Then
        // prefer the first replica: the sort is stable.
        better.sort_by_key(|(fitness, id)| std::cmp::Reverse((*fitness, partition.isr.contains(id))));
        better.into_iter().map(|(_, id)| id).collect()
    }
}

/// The replicas that could replace a leader that cannot serve the partition, or does not accept records. The
/// best one comes first. `fit` names followers that accept records of this partition, as the leader knows,
/// even if their brokers report problems.
pub fn successors(
    image: &MetadataImage,
    reports: &BrokerReports,
    partition: &PartitionImage,
    fit: &[BrokerId],
) -> Vec<BrokerId> {
    let leader = Fitness { takes_records: false, is_responsive: false, in_sync: 0 };
    reports.better_than(leader, image, partition, |id| fit.contains(&id) || reports.takes_records(id))
}

/// Finds partitions whose followers cannot reach the leader, although more of them could reach another
/// replica. Returns one command for each leader; none if all brokers reach each other.
pub fn unreachable_leaders(image: &MetadataImage, reports: &BrokerReports) -> Vec<HandOverPartitions> {
    let unreached: BTreeSet<BrokerId> =
        reports.0.values().flat_map(|report| &report.unreachable).copied().collect();
    let mut found: BTreeMap<BrokerId, HandOverPartitions> = BTreeMap::new();
    if unreached.is_empty() {
        return Vec::new();
    }
    for topic in image.topics() {
        for (id, partition) in topic.partitions().filter(|(_, now)| unreached.contains(&now.leader)) {
            let Some(leader) = image.broker(partition.leader) else { continue };
            let successors = better_connected(image, reports, partition);
            if successors.is_empty() {
                continue;
            }
            let command = found.entry(leader.id).or_insert_with(|| HandOverPartitions {
                broker: BrokerRef { id: leader.id, epoch: leader.epoch },
                partitions: Vec::new(),
            });
            if command.partitions.len() < MAX_PARTITION_CHANGES {
                command.partitions.push(HandOver {
                    topic_id: topic.id,
                    partition: id,
                    leader_epoch: partition.leader_epoch,
                    damaged: false,
                    successors,
                });
            }
        }
    }
    found.into_values().collect()
}

/// The replicas that more followers can reach than the current leader, the best one first.
fn better_connected(
    image: &MetadataImage,
    reports: &BrokerReports,
    partition: &PartitionImage,
) -> Vec<BrokerId> {
    let takes_records = |id| reports.takes_records(id);
    let leader = reports.fitness(image, partition, partition.leader, takes_records(partition.leader));
    reports.better_than(leader, image, partition, takes_records)
}

/// Whether the preferred replica would serve the partition worse than the current leader. If so, the
/// leadership must not move back yet.
pub fn is_preferred_worse(
    image: &MetadataImage,
    reports: &BrokerReports,
    partition: &PartitionImage,
) -> bool {
    let fitness = |id| reports.fitness(image, partition, id, reports.takes_records(id));
    let preferred = partition.preferred_leader();
    image.is_slow(preferred) || (!reports.is_empty() && fitness(preferred) < fitness(partition.leader))
}

fn is_active(image: &MetadataImage, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| broker.is_active())
}
