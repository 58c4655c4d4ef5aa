//! Decides which brokers are alive but very slow, and takes them out of the path of writes. All functions are pure.
//!
//! ```text
//!   each broker's stalls ──► judge ──► SetSlowBrokers ──► other in-sync replicas lead
//!                                                    └──► the broker leaves the ISRs that do not need it
//! ```
//! Brokers measure their stalls themselves, so a pause of the controller changes nothing. They are compared with each
//! other, so an overload of all brokers makes none of them slow.

use crate::command::Command;
use crate::image::{BrokerRegistration, MetadataImage, PartitionImage, TopicImage};
use crate::successors::BrokerReports;
use std::cmp::Reverse;
use std::time::Duration;
use thalweg_types::BrokerId;

/// The period over which a broker adds up its stalls.
pub const STALL_WINDOW: Duration = Duration::from_secs(30);

/// A broker becomes slow above this limit.
const BECOMES_SLOW: Limit = Limit { stalled: Duration::from_secs(10), times_usual: 4 };
/// A slow broker stays slow above this limit. The gap between both limits prevents flapping.
const STAYS_SLOW: Limit = Limit { stalled: Duration::from_secs(1), times_usual: 2 };

/// A limit for a broker's stalls within [`STALL_WINDOW`]. The broker must exceed both parts.
#[derive(Debug, Clone, Copy)]
struct Limit {
    stalled: Duration,
    /// A multiple of the stalls that are usual in the cluster.
    times_usual: u32,
}

/// The brokers that are slow by these reports, ordered by id. A broker that is down keeps its state.
pub fn judge(image: &MetadataImage, reports: &BrokerReports) -> Vec<BrokerId> {
    let mut stalls = Vec::from_iter(image.active_brokers().map(|broker| reports.stalled(broker.id)));
    stalls.sort_unstable_by_key(|stalled| Reverse(*stalled));
    // At most a third of the brokers can stand out, or one of two.
    let usual = stalls.get((stalls.len() / 3).max(1));
    let is_slow = |broker: &BrokerRegistration| {
        if !broker.is_active() {
            return broker.slow;
        }
        let limit = if broker.slow { STAYS_SLOW } else { BECOMES_SLOW };
        usual.is_some_and(|usual| reports.stalled(broker.id) > limit.stalled.max(*usual * limit.times_usual))
    };
    image.brokers().filter(|broker| is_slow(broker)).map(|broker| broker.id).collect()
}

/// The command that makes exactly these brokers slow. `None` if it would change nothing. Elections, new partitions and
/// replicas that catch up can make the same command necessary again.
pub fn command(image: &MetadataImage, slow: &[BrokerId]) -> Option<Command> {
    let is_new = image.brokers().any(|broker| broker.slow != slow.contains(&broker.id));
    let can_relieve = |topic: &TopicImage| {
        topic.partitions.iter().any(|partition| image.without_slow_brokers(topic, partition).is_some())
    };
    let is_due = is_new || (!slow.is_empty() && image.topics().any(|topic| can_relieve(topic)));
    is_due.then(|| Command::SetSlowBrokers(slow.to_vec()))
}

impl MetadataImage {
    /// Whether the broker is alive but very slow.
    pub fn is_slow(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| broker.slow)
    }

    /// Whether a replica must stay out of the ISR: its broker is slow, and enough other replicas are in sync. A replica
    /// that a reassignment adds may join, so that the reassignment ends.
    pub fn leaves_out_of_isr(&self, topic: &TopicImage, partition: &PartitionImage, id: BrokerId) -> bool {
        let stays = |member: &&BrokerId| self.is_responsive(**member) && !partition.removing.contains(member);
        self.is_slow(id)
            && !partition.adding.contains(&id)
            && partition.isr.iter().filter(stays).count() >= topic.min_insync(partition)
    }

    /// The partition with a responsive leader, and without the slow members that its ISR does not need. The epochs are
    /// unchanged. `None` if nothing can be improved.
    pub(crate) fn without_slow_brokers(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
    ) -> Option<PartitionImage> {
        if !partition.is_online() || !partition.isr.iter().any(|id| self.is_slow(*id)) {
            return None;
        }
        let successor = partition.isr.iter().copied().find(|id| self.is_responsive(*id))?;
        let mut next = partition.clone();
        if self.is_slow(partition.leader) {
            next.leader = successor;
        }
        next.isr.retain(|id| !self.leaves_out_of_isr(topic, partition, *id));
        (next != *partition).then_some(next)
    }

    fn is_responsive(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| broker.is_active() && !broker.slow)
    }
}
