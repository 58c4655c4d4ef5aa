//! The assignment of shards to coordinators.
//!
//! Each partition of `__consumer_offsets`, `__transaction_state` and `__schemas` is a shard. A shard is leased to one
//! active coordinator, with an epoch that increases with each change of the owner. The leases change in the
//! same command that makes the change necessary: a coordinator registers, fails or stops, or a topic is
//! created. So it is always defined which coordinator serves a group or a transactional id.
//!
//! If the metadata was lost, the epochs start again below those in the shard's log. For groups this does no
//! harm. But partitions refuse transaction markers with an older epoch. So the owner of a shard of
//! `__transaction_state` looks for the newest epoch in the log, and renews its lease with a higher one before
//! it sends markers ([`RenewShardLease::above`](super::command::RenewShardLease::above)).

use super::image::MetadataImage;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use thalweg_types::feature_level::TRANSACTIONS_LEVEL;
use thalweg_types::internal_topics::{INTERNAL_TOPICS, OFFSETS_TOPIC};
use thalweg_types::internal_topics::{InternalTopic, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::{
    CoordinatorEpoch, CoordinatorId, Endpoint, LeaseEpoch, MetadataVersion, ProducerEpoch, ProducerId,
    TopicPartition,
};

/// The internal topics whose state is saved in the object store.
pub const SAVED_TOPICS: [&str; 2] = [OFFSETS_TOPIC, SCHEMAS_TOPIC];

/// The settings of the topics of schemas and of delayed records that cannot be changed. With other values, they could lose records.
pub const FIXED_SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("max.message.bytes", "8388608"),
    ("unclean.leader.election.enable", "false"),
    ("write.caching", "false"),
];

/// The internal topics that coordinators serve. The order decides which shards get the next producer ids
/// first.
pub const SHARDED_TOPICS: [&str; 3] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SCHEMAS_TOPIC];

/// A coordinator as described in the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatorRegistration {
    /// The coordinator's id.
    pub id: CoordinatorId,
    /// The metadata version of this registration.
    pub epoch: CoordinatorEpoch,
    /// Random; each start of the process has a new value.
    pub incarnation: [u8; 16],
    /// The endpoint for brokers.
    pub endpoint: Endpoint,
    /// The coordinator's rack or zone.
    pub rack: Option<String>,
    /// Whether the controllers regard the coordinator as down. A fenced coordinator has no shards.
    pub fenced: bool,
    /// Whether the coordinator has asked to stop. Its shards go to other coordinators.
    pub in_controlled_shutdown: bool,
}

impl CoordinatorRegistration {
    /// Whether the coordinator may have shards.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }
}

/// The lease of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardLease {
    /// The owner; `None` if there is no active coordinator.
    pub coordinator: Option<CoordinatorId>,
    /// Increases with each change of the owner, starting with 1; 0 before the first owner.
    pub epoch: LeaseEpoch,
    /// The producer id with which the owner writes the shard's records. Each owner gets a higher producer
    /// epoch. So the log refuses writes of a former owner after the first write of the new owner. When the
    /// epochs are used up, the shard gets a new producer id. [`ProducerId::NONE`] before the first owner.
    pub producer_id: ProducerId,
    /// See [`producer_id`](ShardLease::producer_id).
    pub producer_epoch: ProducerEpoch,
    /// The last version at which the shard's log may have lost committed records, or 0. Only set for
    /// `__consumer_offsets` and `__schemas`.
    #[serde(default, skip_serializing_if = "super::codec::is_zero")]
    pub lost_at: MetadataVersion,
}

impl ShardLease {
    /// The lease of a shard that never had an owner.
    pub const NEW: ShardLease = ShardLease {
        coordinator: None,
        epoch: LeaseEpoch(0),
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        lost_at: MetadataVersion(0),
    };

    /// The lease after the shard is given to a coordinator. This may be the same coordinator again, with a
    /// new process. If the producer ids of the cluster are used up, the shard gets no owner: two shards with
    /// the same producer id could write to each other's logs.
    pub(super) fn granted(self, to: CoordinatorId, next_producer_id: &mut i64) -> ShardLease {
        let (producer_id, producer_epoch) = match self.producer_epoch.get().checked_add(1) {
            Some(epoch) if self.producer_id.is_some() => (self.producer_id, epoch),
            _ => {
                let fresh = *next_producer_id;
                let Some(next) = fresh.checked_add(1) else { return self.withdrawn() };
                *next_producer_id = next;
                (ProducerId(fresh), 0)
            }
        };
        ShardLease {
            coordinator: Some(to),
            epoch: next(self.epoch),
            producer_id,
            producer_epoch: ProducerEpoch(producer_epoch),
            lost_at: self.lost_at,
        }
    }

    /// The lease with an epoch of at least `epoch`. The next owner gets a higher one.
    pub(super) fn raised_to(self, epoch: LeaseEpoch) -> ShardLease {
        ShardLease { epoch: self.epoch.max(epoch), ..self }
    }

    /// The lease after the owner has lost the shard and no coordinator can take it.
    fn withdrawn(self) -> ShardLease {
        match self.coordinator {
            Some(_) => ShardLease { coordinator: None, epoch: next(self.epoch), ..self },
            None => self,
        }
    }
}

impl MetadataImage {
    /// The internal topic that has this name, or will have it. `None` also if a user's topic has the name, which
    /// it can have from a version that did not reserve it yet.
    pub fn internal_topic(&self, name: &str) -> Option<&'static InternalTopic> {
        let declared = INTERNAL_TOPICS.iter().find(|topic| topic.name == name)?;
        self.topic(name).is_none_or(|topic| topic.internal).then_some(declared)
    }

    /// The last version at which the schema registry may have lost records, or 0.
    pub fn registry_lost_at(&self) -> MetadataVersion {
        let lease = shards_of(self, SCHEMAS_TOPIC).find_map(|shard| self.lease(&shard));
        lease.map_or(MetadataVersion(0), |lease| lease.lost_at)
    }
}

fn next(epoch: LeaseEpoch) -> LeaseEpoch {
    // Enough for one change a second over 68 years.
    LeaseEpoch(epoch.get().saturating_add(1))
}

/// The shards of one internal topic. Empty if the topic does not exist or is being restored, or if the feature
/// level does not have it.
pub(super) fn shards_of(image: &MetadataImage, topic: &str) -> impl Iterator<Item = TopicPartition> {
    let is_served = topic != TRANSACTIONS_TOPIC || image.feature_level >= TRANSACTIONS_LEVEL;
    let topic = image.topic(topic).filter(|topic| topic.internal && is_served && !topic.is_restoring());
    topic
        .into_iter()
        .flat_map(|topic| topic.partitions().map(|(id, _)| TopicPartition::new(topic.name.clone(), id)))
}

/// Assigns the shards of one topic to the `active` coordinators. Deterministic.
///
/// The numbers of shards of two coordinators differ by at most one, and only the shards that must move for
/// this do move. `restarted` is a coordinator with a new process: it keeps its shards, with new epochs. The
/// lease of a partition that is not a shard any more is removed. If a topic with the same name is created
/// later, its leases start from the beginning.
pub(super) fn assign_shards(
    leases: &BTreeMap<TopicPartition, ShardLease>,
    shards: impl Iterator<Item = TopicPartition>,
    active: impl Iterator<Item = CoordinatorId>,
    restarted: Option<CoordinatorId>,
    next_producer_id: &mut i64,
) -> BTreeMap<TopicPartition, ShardLease> {
    let mut held: BTreeMap<CoordinatorId, Vec<TopicPartition>> = active.map(|id| (id, Vec::new())).collect();
    let (mut free, mut count) = (Vec::new(), 0);
    for shard in shards {
        count += 1;
        let owner = leases.get(&shard).and_then(|lease| lease.coordinator);
        match owner.and_then(|owner| held.get_mut(&owner)) {
            Some(held) => held.push(shard),
            None => free.push(shard),
        }
    }
    let lease = |shard: &TopicPartition| leases.get(shard).copied().unwrap_or(ShardLease::NEW);
    if held.is_empty() {
        return free.into_iter().map(|shard| (shard.clone(), lease(&shard).withdrawn())).collect();
    }

    let (share, rest) = (count / held.len(), count % held.len());
    // The coordinators with the most shards may keep one more than the others, so that no shard moves without
    // need.
    let mut by_load: Vec<_> = held.into_iter().collect();
    by_load.sort_by_key(|(id, shards)| (Reverse(shards.len()), *id));
    let quota = |rank: usize| share + usize::from(rank < rest);
    for (rank, (_, shards)) in by_load.iter_mut().enumerate() {
        free.extend(shards.split_off(quota(rank).min(shards.len())));
    }
    free.sort_unstable();
    let mut free = free.into_iter();
    let mut owners = BTreeMap::new();
    for (rank, (id, shards)) in by_load.into_iter().enumerate() {
        let missing = quota(rank) - shards.len();
        owners.extend(shards.into_iter().chain(free.by_ref().take(missing)).map(|shard| (shard, id)));
    }
    // In the order of the shards, so that the new producer ids are in this order too.
    let given = owners.into_iter().map(|(shard, owner)| {
        let before = lease(&shard);
        let same = before.coordinator == Some(owner) && restarted != Some(owner);
        (shard, if same { before } else { before.granted(owner, next_producer_id) })
    });
    given.collect()
}
