//! The cluster's metadata at one version: an immutable value that is cheap to clone.

use super::backup::{BackupState, Restoring};
use super::balancer_state::BalancerState;
use super::counts::PartitionCounts;
use super::deleted::DeletedTopics;
use super::history::Leadership;
use super::mirror::{MirrorState, TopicMirror};
pub use super::partition::PartitionImage;
use super::shards::{CoordinatorRegistration, ShardLease};
use crate::access::AccessImage;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_types::Endpoint;
use thalweg_types::config::{Overrides, TopicConfig};
use thalweg_types::feature_level::MIN_INSYNC_LEVEL;
use thalweg_types::{
    BrokerEpoch, BrokerId, ClusterId, CoordinatorId, MetadataVersion, NodeId, PartitionId, TopicId,
    TopicName, TopicPartition,
};

/// A broker as described in the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRegistration {
    /// The broker's id.
    pub id: BrokerId,
    /// The metadata version of this registration.
    pub epoch: BrokerEpoch,
    /// Random; each start of the broker's process has a new value.
    pub incarnation: [u8; 16],
    /// The endpoint for clients.
    pub endpoint: Endpoint,
    /// The endpoint for other services.
    pub internal_endpoint: Endpoint,
    /// The broker's rack or zone.
    pub rack: Option<String>,
    /// The ids of the broker's log directories. The id of a directory never changes.
    pub log_dirs: Vec<String>,
    /// Whether the controllers regard the broker as down. A broker is fenced when it registers.
    pub fenced: bool,
    /// Whether the broker has asked to stop. It gets no new leaderships.
    pub in_controlled_shutdown: bool,
    /// Whether all replicas move off the broker. It gets no new replicas.
    #[serde(default)]
    pub draining: bool,
    /// Set if the broker came back without a log directory and a partition was lost because of this. The list
    /// holds the log directories that the broker had before. When the broker has all of them again, the data
    /// of the lost partitions is back. At most [`MAX_NEEDED_LOG_DIRS`].
    ///
    /// [`MAX_NEEDED_LOG_DIRS`]: thalweg_types::limits::MAX_NEEDED_LOG_DIRS
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needed_log_dirs: Vec<String>,
    /// Whether the broker refuses clients without a credential and rights.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_access: bool,
    /// The endpoint of each port for Kafka's protocol.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kafka_endpoints: Vec<Endpoint>,
    /// Whether the broker is alive but very slow. It leads, and is in an ISR, only where a partition needs it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub slow: bool,
}

impl BrokerRegistration {
    /// Whether the broker may lead partitions, be in an ISR and get replicas.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether the broker may get new replicas.
    pub fn takes_replicas(&self) -> bool {
        self.is_active() && !self.draining
    }
}

/// A topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicImage {
    /// The topic's id. It never changes.
    pub id: TopicId,
    /// Its name.
    pub name: TopicName,
    /// The partitions, by index. Each one is shared, so that a change of one partition does not copy the
    /// others.
    pub partitions: Vec<Arc<PartitionImage>>,
    /// The configuration that is set on the topic.
    pub overrides: Arc<Overrides>,
    /// The complete configuration: defaults, with the topic's own settings applied.
    pub config: Arc<TopicConfig>,
    /// Whether the topic is internal.
    pub internal: bool,
    /// The version at which the configuration was changed last; 0 if it has not changed since feature level
    /// 3.
    pub configured: MetadataVersion,
    /// Whether a restore has created the topic, and has not committed the offsets of its groups yet.
    pub awaits_offsets: bool,
    /// Offsets that were lost up to this version are recovered from the object store, or were never there.
    pub offsets_recovered: MetadataVersion,
    /// Set while its records are copied from a restore point.
    pub restoring: Option<Arc<Restoring>>,
    /// Set if its records are or were copied from another cluster.
    pub mirror: Option<Arc<TopicMirror>>,
}

impl TopicImage {
    /// The partition with this index.
    pub fn partition(&self, partition: PartitionId) -> Option<&Arc<PartitionImage>> {
        self.partitions.get(usize::try_from(partition.get()).ok()?)
    }

    /// The partitions with their indexes, in order.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Arc<PartitionImage>)> {
        // At most MAX_PARTITIONS_PER_TOPIC, so the index fits.
        self.partitions.iter().enumerate().map(|(index, partition)| (PartitionId(index as i32), partition))
    }

    /// The replication factor: the number of replicas of the first partition, because all partitions normally
    /// have the same number. A reassignment in progress counts as completed.
    pub fn replication_factor(&self) -> usize {
        self.partitions.first().map_or(0, |partition| partition.target_replicas().count())
    }

    /// Whether the topic uploads its records to the object store, or has done so.
    pub fn uses_tier(&self) -> bool {
        // A topic whose settings have never changed needs no look at its partitions.
        self.config.remote_storage_enable
            || (self.configured > MetadataVersion(0) && self.partitions.iter().any(|one| one.tier.is_some()))
    }

    /// The number of replicas of this partition that must be in sync for acks=all.
    pub fn min_insync(&self, partition: &PartitionImage) -> usize {
        partition.min_insync(self.config.min_insync_replicas)
    }
}

/// The cluster's metadata at one version. A clone shares all data with the original. A change of a topic
/// copies that topic and a few nodes of the trees below, so its cost hardly depends on the number of topics.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct MetadataImage {
    pub(super) version: MetadataVersion,
    pub(super) cluster_id: Option<ClusterId>,
    pub(super) feature_level: u16,
    pub(super) brokers: Arc<BTreeMap<BrokerId, Arc<BrokerRegistration>>>,
    pub(super) topics: OrdMap<TopicName, Arc<TopicImage>>,
    pub(super) topic_names: OrdMap<TopicId, TopicName>,
    pub(super) counts: PartitionCounts,
    pub(super) next_producer_id: i64,
    pub(super) controllers: Arc<BTreeMap<NodeId, Endpoint>>,
    pub(super) coordinators: Arc<BTreeMap<CoordinatorId, Arc<CoordinatorRegistration>>>,
    pub(super) leases: Arc<BTreeMap<TopicPartition, ShardLease>>,
    pub(super) leaderships: Arc<Vec<Leadership>>,
    /// The version at which the last recovery began.
    pub(super) recovered: MetadataVersion,
    pub(super) access: AccessImage,
    pub(super) owners_key: Option<[u8; 16]>,
    pub(super) to_purge: Arc<BTreeSet<TopicId>>,
    pub(super) deleted: DeletedTopics,
    pub(super) backup: BackupState,
    pub(super) mirrors: Arc<MirrorState>,
    pub(super) balancer: Arc<BalancerState>,
}

impl MetadataImage {
    /// The metadata of a cluster that is not initialized yet.
    pub fn new() -> MetadataImage {
        MetadataImage::default()
    }

    /// The version: the Raft index of the last applied command. It never decreases.
    pub fn version(&self) -> MetadataVersion {
        self.version
    }

    /// The cluster's id; `None` before the cluster is initialized.
    pub fn cluster_id(&self) -> Option<&ClusterId> {
        self.cluster_id.as_ref()
    }

    /// The feature level in force; 0 before the cluster is initialized.
    pub fn feature_level(&self) -> u16 {
        self.feature_level
    }

    /// The replicas of a new topic unless anybody names a number: one for each broker, up to three. Brokers that are
    /// down count too, so that an outage does not make a topic less durable.
    pub fn default_replication_factor(&self) -> usize {
        self.brokers().filter(|broker| !broker.draining).count().clamp(1, 3)
    }

    /// The `min.insync.replicas` of a topic on which elections can rely. `None` stands for the default. Below
    /// [`MIN_INSYNC_LEVEL`], some leaders may commit records with one replica unless the topic forbids it.
    pub fn enforced_min_insync(&self, topic: &TopicImage) -> Option<usize> {
        match topic.config.min_insync_replicas {
            None if self.feature_level < MIN_INSYNC_LEVEL => Some(1),
            setting => setting,
        }
    }

    /// The first producer id that has not been given out yet.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// The secret with which brokers bind producer ids to their owners. `None` below feature level 8.
    pub fn owners_key(&self) -> Option<&[u8; 16]> {
        self.owners_key.as_ref()
    }

    /// The deleted topics that cannot be undeleted, and may still have objects in the store.
    pub fn topics_to_purge(&self) -> &BTreeSet<TopicId> {
        &self.to_purge
    }

    /// The endpoints of the controllers, ordered by id.
    pub fn controllers(&self) -> impl ExactSizeIterator<Item = (NodeId, &Endpoint)> {
        self.controllers.iter().map(|(id, endpoint)| (*id, endpoint))
    }

    /// The brokers, including fenced ones, ordered by id.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &Arc<BrokerRegistration>> {
        self.brokers.values()
    }

    /// The broker with this id.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// The brokers that may lead partitions, ordered by id.
    pub fn active_brokers(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.brokers().filter(|broker| broker.is_active())
    }

    /// The coordinators, including fenced ones, ordered by id.
    pub fn coordinators(&self) -> impl ExactSizeIterator<Item = &Arc<CoordinatorRegistration>> {
        self.coordinators.values()
    }

    /// The coordinator with this id.
    pub fn coordinator(&self, id: CoordinatorId) -> Option<&Arc<CoordinatorRegistration>> {
        self.coordinators.get(&id)
    }

    /// The lease of each shard, ordered by topic and partition.
    pub fn leases(&self) -> impl ExactSizeIterator<Item = (&TopicPartition, &ShardLease)> {
        self.leases.iter()
    }

    /// The lease of a shard; `None` if the partition is not a shard.
    pub fn lease(&self, shard: &TopicPartition) -> Option<&ShardLease> {
        self.leases.get(shard)
    }

    /// The balancer's settings, users' choices of replicas, and the brokers that new partitions avoid.
    pub fn balancer(&self) -> &BalancerState {
        &self.balancer
    }

    /// Who may do what.
    pub fn access(&self) -> &AccessImage {
        &self.access
    }

    /// The topics, including internal ones, ordered by name.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    /// The topics with a name greater than `name`, in order: the next page of a list.
    pub fn topics_after<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        use std::ops::Bound;
        self.topics.range::<_, str>((Bound::Excluded(name), Bound::Unbounded)).map(|(_, topic)| topic)
    }

    /// The topic with this name. `name` may be any text.
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(name)
    }

    /// The topic with this id.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_names.get(&id)?)
    }

    /// One partition.
    pub fn partition(&self, at: &TopicPartition) -> Option<&Arc<PartitionImage>> {
        self.topic(at.topic.as_str())?.partition(at.partition)
    }

    /// The number of partitions of all topics.
    pub fn partition_count(&self) -> usize {
        self.counts.all
    }

    /// How many partitions are in which state, and on which broker.
    pub fn counts(&self) -> &PartitionCounts {
        &self.counts
    }

    /// The number of partitions without an ISR. The ISR of a partition is unknown after the metadata was
    /// restored from an older copy, and after the topic was restored.
    pub fn without_isr_count(&self) -> usize {
        self.counts.without_isr
    }

    /// The number of partitions that the broker leads. A broker that has asked to stop may stop when this
    /// number is 0.
    pub fn leaderships_of(&self, broker: BrokerId) -> usize {
        self.counts.of(broker).leaderships
    }

    /// The number of replicas that the broker holds or is getting. A drain is complete when this number is 0.
    pub fn replicas_of(&self, broker: BrokerId) -> usize {
        self.counts.of(broker).replicas
    }

    /// The reassignments in progress, ordered by topic and partition.
    pub fn reassignments(
        &self,
    ) -> impl Iterator<Item = (&Arc<TopicImage>, PartitionId, &Arc<PartitionImage>)> {
        let all =
            self.topics().flat_map(|topic| topic.partitions().map(move |(id, image)| (topic, id, image)));
        all.filter(|(_, _, partition)| partition.is_reassigning()).take(self.counts.reassigning)
    }

    /// The topics that differ between an older image and this one. The cost depends on the number of
    /// differences, because shared parts of the images are skipped. A topic that was deleted and created
    /// again under the same name is in both lists.
    pub fn changes_since(&self, older: &MetadataImage) -> Changes {
        let mut changes = Changes::default();
        for difference in older.topics.diff(&self.topics) {
            let (before, now) = match difference {
                DiffItem::Add(_, now) => (None, Some(now)),
                DiffItem::Update { old: (_, before), new: (_, now) } => (Some(before), Some(now)),
                DiffItem::Remove(_, before) => (Some(before), None),
            };
            let gone = before.filter(|topic| !self.topic_names.contains_key(&topic.id));
            changes.removed.extend(gone.map(Arc::clone));
            changes.changed.extend(now.map(Arc::clone));
        }
        changes
    }
}

/// The topics that differ between two images.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Changes {
    /// New and changed topics, in their new state.
    pub changed: Vec<Arc<TopicImage>>,
    /// Topics whose id does not exist any more, in their old state. Handle these before `changed`.
    pub removed: Vec<Arc<TopicImage>>,
}
