//! What the metadata says about a partition, and the ISR that its leader asks for.

use crate::replicas::leader_state::LeaderMetadata;
use crate::topic_settings::TopicSettings;
use thalweg_metadata::PartitionImage;
use thalweg_metadata::command::BrokerRef;
use thalweg_types::replication::default_min_insync;
use thalweg_types::tier::TierState;
use thalweg_types::{BrokerId, LeaderEpoch, PartitionEpoch};

/// What the metadata says about a partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Role {
    /// The leader; [`BrokerId::NONE`] if there is none.
    pub leader: BrokerId,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch. It grows with every change of the partition.
    pub partition_epoch: PartitionEpoch,
    /// Every replica, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The replicas in sync.
    pub isr: Vec<BrokerId>,
    /// The replicas that a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// The topic's configuration.
    pub settings: TopicSettings,
    /// The records in the object store.
    pub tier: Option<Box<TierState>>,
}

/// A change of the ISR that the leader asks the controllers for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    /// The epoch in which this broker leads.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows. The controllers refuse the change if it is outdated.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR.
    pub isr: Vec<BrokerRef>,
}

impl Role {
    /// The role of a partition in an image.
    pub fn of(state: &PartitionImage, settings: &TopicSettings) -> Role {
        Role {
            leader: state.leader,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            replicas: state.replicas.clone(),
            isr: state.isr.clone(),
            adding: state.adding.clone(),
            settings: settings.clone(),
            tier: state.tier.clone(),
        }
    }

    /// Whether a reassignment adds the replica on this broker, and the replica is not in sync yet.
    pub fn is_arriving(&self, broker: BrokerId) -> bool {
        self.adding.contains(&broker) && !self.isr.contains(&broker)
    }

    /// Whether an unclean election may have led from `before` to this role. It leaves one member in the ISR. Unless
    /// the topic allows it, it needs an epoch without a leader first.
    pub fn may_follow_unclean_election(&self, before: &Role) -> bool {
        let may_have_been_offline =
            before.leader == BrokerId::NONE || self.leader_epoch > before.leader_epoch.next();
        let is_allowed = before.settings.allows_unclean_election || self.settings.allows_unclean_election;
        self.isr.len() == 1 && (may_have_been_offline || is_allowed)
    }

    /// How many replicas must be in sync for `acks=all`. The same number lets the high watermark move. So a
    /// write is accepted exactly if it can be committed.
    pub fn min_isr(&self) -> usize {
        self.leader_metadata().min_isr()
    }

    /// The part that [`LeaderState`](crate::replicas::leader_state::LeaderState) needs.
    pub(super) fn leader_metadata(&self) -> LeaderMetadata<'_> {
        let settled = self.replicas.iter().filter(|id| !self.adding.contains(id)).count();
        LeaderMetadata {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            replicas: &self.replicas,
            adding: &self.adding,
            isr: &self.isr,
            min_insync_replicas: self.settings.min_insync_replicas.unwrap_or(default_min_insync(settled)),
            write_caching: self.settings.write_caching,
        }
    }
}
