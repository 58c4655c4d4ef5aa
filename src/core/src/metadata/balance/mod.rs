//! Plans which replicas and leaderships to move so that every broker has its share. The plan only depends on
//! the image, so there is no need to plan again before the image changes.
//!
//! ```text
//!   image ──► plan ─────────────► ReassignPartitions   draining brokers first, then uneven ones
//!         └─► leader_imbalance ─► ElectLeaders         when the preferred replicas are able to lead
//! ```

mod load;
mod planner;

use super::command::PartitionMove;
use super::image::{MetadataImage, PartitionImage};
use super::limits::MAX_ELECTIONS;
use crate::{BrokerId, TopicPartition};
use std::collections::BTreeMap;

/// The limits for concurrent moves, and for the imbalance of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BalanceLimits {
    /// The maximum number of partitions in the cluster that get new replicas at the same time. Default 20.
    pub max_moves: usize,
    /// The maximum number of partitions that get a new replica on the same broker at the same time. Default
    /// 5.
    pub max_moves_per_broker: usize,
    /// How far a broker may be above or below its share, in per cent of the share. Default 10.
    pub tolerance_percent: u32,
    /// Whether to spread replicas and preferred leaders evenly without a request. If false, only draining
    /// brokers are emptied. Default true.
    pub automatic: bool,
}

impl Default for BalanceLimits {
    fn default() -> BalanceLimits {
        BalanceLimits { max_moves: 20, max_moves_per_broker: 5, tolerance_percent: 10, automatic: true }
    }
}

/// The moves to start now, in addition to those in progress, for one `ReassignPartitions` command. Empty if
/// there is nothing to do, or if other moves must end first.
///
/// - First, replicas leave draining brokers. A replica goes to the broker that gives the partition the most
///   racks, and among these to the broker with the fewest replicas. A partition that lacks a replica on
///   another broker waits. If a replica is already moving to a broker that is down, it gets another
///   destination, so that a drain does not wait for a dead broker. Without a drain, such a move waits: the
///   broker may come back, no replica is missing in the meantime, and draining the dead broker gives the move
///   another destination.
/// - Then replicas move from the brokers with the most replicas to those with the fewest, until every broker
///   is within the tolerance. A move never reduces the number of racks of a partition. This step waits while
///   any partition lacks a replica.
/// - The preferred leader of a moved partition is the replica whose broker is the preferred leader of the
///   fewest partitions. If no replica moves, partitions may also change only the order of their replicas.
///   This costs nothing but a later election.
///
/// Only active brokers that are not draining get replicas. Every move makes the cluster more even, so the
/// balancing ends.
pub fn plan(image: &MetadataImage, limits: &BalanceLimits) -> Vec<PartitionMove> {
    planner::Planner::new(image, limits).plan()
}

/// The replicas on a draining broker that cannot move, by cause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StuckDrain {
    /// All active brokers that are not draining already have a replica of the partition. The cluster needs
    /// more brokers.
    pub nowhere_to_go: usize,
    /// The partition has no leader to copy from. A replica that was in sync must come back.
    pub offline: usize,
    /// Another replica of the partition is on a broker that is down and not draining. That replica must be
    /// restored first.
    pub waiting: usize,
}

impl StuckDrain {
    /// The number of replicas that cannot leave the broker.
    pub fn replicas(&self) -> usize {
        self.nowhere_to_go + self.offline + self.waiting
    }

    /// One sentence for each cause, with a remedy.
    pub fn obstacles(&self) -> Vec<String> {
        let causes = [
            (
                self.nowhere_to_go,
                "no other broker can take them: each one is down, is being drained, or already has the partition; add a broker",
            ),
            (self.offline, "their partitions have no leader to copy from; start the brokers that are down"),
            (
                self.waiting,
                "another replica of the partition is on a broker that is down; start that broker, or drain it too",
            ),
        ];
        let told = causes.into_iter().filter(|(count, _)| *count > 0);
        told.map(|(count, why)| {
            format!("{count} replica{} cannot leave: {why}", if count == 1 { "" } else { "s" })
        })
        .collect()
    }
}

/// Why a reassignment in progress cannot complete at the moment; `None` if nothing blocks it.
pub fn obstacle(image: &MetadataImage, partition: &PartitionImage) -> Option<String> {
    if !partition.is_reassigning() {
        return None;
    }
    if !partition.is_online() {
        let known = partition.isr.iter().chain(&partition.elr).map(ToString::to_string);
        let known: Vec<String> = known.collect();
        return Some(format!(
            "the partition has no leader to copy from; start a broker that has its records: {}",
            known.join(", ")
        ));
    }
    let is_gone = |id: &&BrokerId| !image.broker(**id).is_some_and(|broker| broker.is_active());
    let gone = partition.adding.iter().filter(|id| !partition.isr.contains(id)).find(is_gone)?;
    Some(format!("broker {gone}, which should get a replica, is down; start it, or choose another broker"))
}

/// The draining brokers with replicas that cannot move before brokers join or come back, ordered by id.
/// Replicas that only wait for their turn, or for another replica to catch up, do not count.
pub fn stuck_drains(image: &MetadataImage) -> BTreeMap<BrokerId, StuckDrain> {
    planner::Planner::new(image, &BalanceLimits::default()).stuck()
}

/// The partitions whose leadership should move back to the preferred replica, and can. Only for brokers whose
/// number of missing leaderships exceeds `tolerance_percent` of the partitions that prefer the broker
/// (Kafka's `leader.imbalance.per.broker.percentage`). The result is for one `ElectLeaders` command and has
/// at most [`MAX_ELECTIONS`] partitions. If it is empty, do not send the command, because `ElectLeaders`
/// without partitions means all partitions.
pub fn leader_imbalance(image: &MetadataImage, tolerance_percent: u32) -> Vec<TopicPartition> {
    /// The partitions for which one broker is the preferred leader.
    #[derive(Default)]
    struct Preferred {
        all: usize,
        elsewhere: Vec<TopicPartition>,
    }
    if image.counts().not_preferred == 0 {
        return Vec::new();
    }
    let mut brokers: BTreeMap<BrokerId, Preferred> =
        image.active_brokers().map(|broker| (broker.id, Preferred::default())).collect();
    for topic in image.topics() {
        for (id, partition) in topic.partitions() {
            let preferred = partition.preferred_leader();
            let Some(broker) = brokers.get_mut(&preferred) else { continue };
            broker.all += 1;
            if partition.is_online() && partition.leader != preferred && partition.isr.contains(&preferred) {
                broker.elsewhere.push(TopicPartition::new(topic.name.clone(), id));
            }
        }
    }
    let uneven = |preferred: &Preferred| {
        preferred.elsewhere.len() * 100 > preferred.all.saturating_mul(tolerance_percent as usize)
    };
    brokers
        .into_values()
        .filter(uneven)
        .flat_map(|preferred| preferred.elsewhere)
        .take(MAX_ELECTIONS)
        .collect()
}
