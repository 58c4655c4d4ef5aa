//! Plans which replicas and leaderships to move (design/balancing.md).
//!
//! ```text
//!   image, loads ──► plan ─────────────► ReassignPartitions
//!                ├─► avoided_brokers ──► Balancer             new partitions then avoid these brokers
//!                └─► leader_imbalance ─► ElectLeaders         when the preferred replicas are able to lead
//! ```
//! [`plan`] builds a model of the cluster as it will be after the moves in progress. Then each goal adds its
//! moves to the model, the most important goal first.

mod broker;
mod disk;
mod estimates;
mod goals;
mod history;
mod loads;
mod measure;
mod model;
mod outcome;
mod partition;
mod room;

pub use disk::avoided_brokers;
pub use history::History;
pub use loads::{BrokerLoad, BrokerUsage, Directory, Loads, Usage};
pub use outcome::{Move, Obstacle, Plan, Reason, StuckDrain};
pub use room::{check_room, drain_obstacles};

use super::image::{MetadataImage, PartitionImage};
use model::Model;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use thalweg_types::limits::MAX_ELECTIONS;
use thalweg_types::{BrokerId, TopicPartition};

/// The settings of the planner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BalanceLimits {
    /// The maximum number of partitions in the cluster that get new replicas at the same time. Default 20.
    pub max_moves: usize,
    /// The maximum number of partitions that get a new replica on the same broker at the same time. Default
    /// 5.
    pub max_moves_per_broker: usize,
    /// Whether to move replicas and leaders for disk space, racks and an even load. Drains and repairs happen
    /// either way. Default true.
    pub automatic: bool,
    /// The time for which a broker must be down before its replicas are rebuilt on others. `None`: never.
    /// Default 15 minutes.
    pub repair_after: Option<Duration>,
    /// The time for which the load must be uneven before replicas move. A change of the brokers needs no
    /// wait. Default 5 minutes.
    pub drift_after: Duration,
    /// The time for which a user's choice of replicas is kept, unless a broker is drained, dead or full.
    /// Default 30 minutes.
    pub rest: Duration,
    /// The time without progress after which a move gets another destination. Default 5 minutes.
    pub stalled_after: Duration,
}

impl Default for BalanceLimits {
    fn default() -> BalanceLimits {
        BalanceLimits {
            max_moves: 20,
            max_moves_per_broker: 5,
            automatic: true,
            repair_after: Some(Duration::from_secs(15 * 60)),
            drift_after: Duration::from_secs(5 * 60),
            rest: Duration::from_secs(30 * 60),
            stalled_after: Duration::from_secs(5 * 60),
        }
    }
}

/// The moves to start now, and the obstacles to others. The result depends only on the arguments. Plan again
/// when the image has changed, and every few seconds.
pub fn plan(image: &MetadataImage, loads: &Loads, limits: &BalanceLimits, now: Instant) -> Plan {
    goals::plan(Model::new(image, loads, limits, now))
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
    let mut brokers: BTreeMap<BrokerId, Preferred> = image
        .active_brokers()
        .filter(|broker| !broker.slow)
        .map(|broker| (broker.id, Preferred::default()))
        .collect();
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
