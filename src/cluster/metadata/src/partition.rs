//! The metadata of one partition.

use serde::{Deserialize, Serialize};
use thalweg_types::replication::{default_min_insync, effective_min_insync};
use thalweg_types::tier::TierState;
use thalweg_types::{BrokerId, LeaderEpoch, PartitionEpoch};

/// The metadata of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionImage {
    /// The leader; [`BrokerId::NONE`] if there is none.
    pub leader: BrokerId,
    /// Increases by one with each change of the leader. Starts at 0.
    pub leader_epoch: LeaderEpoch,
    /// Increases by one with each change of this partition. Starts at 0.
    pub partition_epoch: PartitionEpoch,
    /// All replicas; the first one is the preferred leader. During a reassignment the list holds the target
    /// replicas first, then the replicas that will be removed.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas, in the order of `replicas`. The last member stays in the ISR even if it is down.
    /// The ISR is only empty while it is unknown, because the metadata was recovered; then there is no
    /// leader.
    pub isr: Vec<BrokerId>,
    /// Replicas outside the ISR that have all committed records (KIP-966), in the order of `replicas`. Only
    /// set while the ISR is smaller than `min.insync.replicas`, because nothing can be committed during that
    /// time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub elr: Vec<BrokerId>,
    /// Replicas that a reassignment adds, in the order of `replicas`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adding: Vec<BrokerId>,
    /// Replicas that a reassignment removes: the last ones of `replicas`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removing: Vec<BrokerId>,
    /// Whether the data is lost: the only replica with all committed records came back without its log
    /// directory. The partition has no leader until this broker brings the directory back, or until someone
    /// starts an unclean election.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// The records in the object store. `None` if the partition has never used it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tier: Option<Box<TierState>>,
}

impl PartitionImage {
    /// Whether the partition has a leader.
    pub fn is_online(&self) -> bool {
        self.leader != BrokerId::NONE
    }

    /// Whether a replica is not in sync. Replicas that are just being added do not count.
    pub fn is_under_replicated(&self) -> bool {
        self.settled_replicas().any(|id| !self.isr.contains(&id))
    }

    /// The replica that should lead if it can.
    pub fn preferred_leader(&self) -> BrokerId {
        self.replicas.first().copied().unwrap_or(BrokerId::NONE)
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas after the reassignment: all except those that are being removed. The preferred leader
    /// comes first.
    pub fn target_replicas(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id))
    }

    /// The replicas before the reassignment: all except those that are being added. A cancelled reassignment
    /// restores them.
    pub fn settled_replicas(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().copied().filter(|id| !self.adding.contains(id))
    }

    /// The number of replicas that must be in sync for acks=all and for the high watermark to advance, given
    /// `min.insync.replicas`. Never more than the number of replicas. Replicas that are being added do not
    /// count, so that adding replicas does not block the partition.
    pub fn min_insync(&self, setting: Option<usize>) -> usize {
        let replicas = self.settled_replicas().count();
        effective_min_insync(setting.unwrap_or(default_min_insync(replicas)), replicas)
    }

    /// Whether a clean election may choose this replica if it is active, because it has all committed
    /// records.
    pub fn is_eligible(&self, id: BrokerId) -> bool {
        !self.lost && (self.isr.contains(&id) || self.elr.contains(&id))
    }
}
