//! The commands that change the metadata, and their responses. The Raft log stores commands with their field
//! names. So a field must never be renamed, and a new field needs a default.

use super::backup::BackupChange;
use super::balancer_state::BalancerChange;
use super::deleted::Deletion;
use super::history::LeadershipId;
use super::mirror::MirrorCommand;
use super::tier::TierChange;
use crate::access::AccessRestore;
use serde::{Deserialize, Serialize};
use thalweg_types::access::AccessChange;
use thalweg_types::config::Overrides;
use thalweg_types::{
    BrokerEpoch, BrokerId, ClusterId, CoordinatorEpoch, CoordinatorId, Endpoint, LeaderEpoch, LeaseEpoch,
    MetadataVersion, NodeId, PartitionEpoch, PartitionId, ProducerId, Refusal, TopicId, TopicName,
    TopicPartition,
};

/// A change of the metadata. Commands are deterministic: the proposer draws random ids and seeds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Sets the cluster's id. The first command of every cluster. Repeating the command with the same id
    /// succeeds.
    InitCluster(InitCluster),
    /// Registers a broker process.
    RegisterBroker(RegisterBroker),
    /// Marks a broker as down. Its leaderships move to other brokers.
    FenceBroker(BrokerRef),
    /// Marks a broker as alive. It may lead partitions.
    UnfenceBroker(BrokerRef),
    /// A broker has asked to stop. Its leaderships move to other replicas where possible.
    BeginControlledShutdown(BrokerRef),
    /// Removes a broker that holds no replica from the metadata.
    UnregisterBroker(BrokerRef),
    /// Creates a topic.
    CreateTopic(CreateTopic),
    /// Deletes a topic without a grace period.
    DeleteTopic(DeleteTopic),
    /// Adds partitions to a topic.
    CreatePartitions(CreatePartitions),
    /// Changes the configuration that is set on a topic.
    AlterTopicConfig(AlterTopicConfig),
    /// Reserves a block of producer ids for a broker.
    AllocateProducerIds(AllocateProducerIds),
    /// A leader changes the ISR of its partition.
    AlterPartition(AlterPartition),
    /// A leader changes the ISR of many of its partitions. Each change succeeds or fails on its own.
    AlterPartitions(AlterPartitions),
    /// Moves leaderships to the preferred replicas, or elects leaders for offline partitions, which may lose
    /// records.
    ElectLeaders(ElectLeaders),
    /// Starts or cancels reassignments of partitions.
    ReassignPartitions(ReassignPartitions),
    /// Starts or cancels the drain of a broker. All replicas move off a draining broker.
    DrainBroker(DrainBroker),
    /// Sets the endpoint of a controller.
    PutController(PutController),
    /// Removes the endpoint of a controller that has left the Raft group.
    RemoveController(NodeId),
    /// Registers a coordinator process, and gives it its share of the shards.
    RegisterCoordinator(RegisterCoordinator),
    /// Marks a coordinator as down. Its shards go to other coordinators. To come back, it must register
    /// again.
    FenceCoordinator(CoordinatorRef),
    /// A coordinator has asked to stop. Its shards go to other coordinators.
    BeginCoordinatorShutdown(CoordinatorRef),
    /// Removes a coordinator from the metadata. It must be down, or stopping without shards.
    UnregisterCoordinator(CoordinatorRef),
    /// Renews the lease of a shard: the same owner, but a new epoch.
    RenewShardLease(RenewShardLease),
    /// Raises the feature level.
    FinalizeFeatureLevel(FinalizeFeatureLevel),
    /// The first command of a controller after it has become the leader.
    BeginLeadership(BeginLeadership),
    /// Recovers metadata that was lost or was restored from an older copy.
    Recovery(Recovery),
    /// Gives partitions that their leader cannot serve to other leaders.
    HandOverPartitions(HandOverPartitions),
    /// Changes access rules, roles and tokens: all of them, or none.
    ChangeAccess(Vec<AccessChange>),
    /// Restores users, tokens, rules, roles and quotas from a broker's saved metadata.
    RestoreAccess(AccessRestore),
    /// Leaves this many producer ids unused. The proposer draws the number.
    SkipProducerIds(i64),
    /// Changes what is known about the records in the object store.
    Tier(TierChange),
    /// Deletes a topic with a grace period, or changes such a deleted topic.
    Deletion(Deletion),
    /// Notes a restore point, or restores from one.
    Backup(BackupChange),
    /// Changes a mirror or its topics.
    Mirror(MirrorCommand),
    /// Changes the balancer's state.
    Balancer(BalancerChange),
    /// Names all brokers that are alive but very slow. They lose their leaderships and leave the ISRs where that is safe.
    SetSlowBrokers(Vec<BrokerId>),
}

/// See [`Command::InitCluster`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct InitCluster {
    /// The id that the proposer has drawn.
    pub cluster_id: ClusterId,
    /// The initial feature level.
    pub feature_level: u16,
}

/// See [`Command::RegisterBroker`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RegisterBroker {
    /// The broker's id.
    pub id: BrokerId,
    /// The cluster that the broker's data belongs to; `None` at the first start.
    pub cluster_id: Option<ClusterId>,
    /// Random; each start of the process has a new value.
    pub incarnation: [u8; 16],
    /// The endpoint for clients.
    pub endpoint: Endpoint,
    /// The endpoint for other services.
    pub internal_endpoint: Endpoint,
    /// The broker's rack or zone.
    pub rack: Option<String>,
    /// The ids of its log directories.
    pub log_dirs: Vec<String>,
    /// The epoch of the registration under which the broker last closed its logs cleanly; `None` if it did
    /// not close them cleanly.
    #[serde(default)]
    pub clean_shutdown_epoch: Option<BrokerEpoch>,
    /// Whether a disk of the broker has lost records that had been flushed.
    #[serde(default)]
    pub damaged: bool,
    /// Whether the broker refuses clients without a credential and rights.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_access: bool,
    /// The endpoint of each port for Kafka's protocol.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kafka_endpoints: Vec<Endpoint>,
}

/// A registration of a broker. A command that names an older registration is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRef {
    /// The broker's id.
    pub id: BrokerId,
    /// The epoch of the registration.
    pub epoch: BrokerEpoch,
}

/// The placement of a topic's partitions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum PlacementSpec {
    /// The cluster chooses the replicas: spread evenly over the active brokers and their racks.
    Counts {
        /// The number of partitions.
        partitions: i32,
        /// The number of replicas of each partition.
        replication_factor: i32,
    },
    /// The replicas of each partition, with the preferred leader first.
    Explicit(Vec<Vec<BrokerId>>),
}

/// See [`Command::CreateTopic`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CreateTopic {
    /// The topic's name.
    pub name: TopicName,
    /// The topic's id, drawn by the proposer. Not all zeros.
    pub id: TopicId,
    /// The placement of the partitions.
    pub placement: PlacementSpec,
    /// The configuration that is set on the topic.
    pub overrides: Overrides,
    /// A random number, drawn by the proposer. Decides where the placement starts.
    pub seed: u64,
    /// Whether the topic is internal. Only the services create internal topics, never a user.
    #[serde(default)]
    pub internal: bool,
}

/// A topic by its name or its id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicRef {
    /// By name.
    Name(TopicName),
    /// By id. Never selects a topic that was created again under the same name.
    Id(TopicId),
}

/// See [`Command::DeleteTopic`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DeleteTopic {
    /// The topic.
    pub topic: TopicRef,
}

/// See [`Command::CreatePartitions`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CreatePartitions {
    /// The topic.
    pub name: TopicName,
    /// The total number of partitions after the change. Must be higher than the current number: partitions
    /// cannot be removed.
    pub new_total: i32,
    /// The replicas of each new partition; `None`: spread evenly, with the topic's replication factor.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
    /// A random number, drawn by the proposer. Decides where the placement starts.
    pub seed: u64,
}

/// See [`Command::AlterTopicConfig`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AlterTopicConfig {
    /// The topic.
    pub name: TopicName,
    /// Keys to set, with their values.
    pub set: Overrides,
    /// Keys to reset to their defaults. A key that is not set is accepted.
    pub remove: Vec<String>,
}

/// See [`Command::AllocateProducerIds`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllocateProducerIds {
    /// The broker that asks.
    pub broker: BrokerRef,
    /// The number of ids; usually [`thalweg_types::limits::PRODUCER_ID_BLOCK`].
    pub count: i32,
}

/// See [`Command::AlterPartition`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AlterPartition {
    /// The leader that asks.
    pub broker: BrokerRef,
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The epoch in which the broker leads.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR. Each member has the epoch of the registration that caught up (KIP-903).
    pub isr: Vec<BrokerRef>,
}

/// See [`Command::AlterPartitions`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AlterPartitions {
    /// The leader that asks.
    pub broker: BrokerRef,
    /// At most [`thalweg_types::limits::MAX_PARTITION_CHANGES`].
    pub changes: Vec<IsrChange>,
}

/// One partition of [`AlterPartitions`]. The fields are the same as in [`AlterPartition`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct IsrChange {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The epoch in which the broker leads.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR.
    pub isr: Vec<BrokerRef>,
}

/// See [`Command::HandOverPartitions`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOverPartitions {
    /// The leader of the partitions.
    pub broker: BrokerRef,
    /// At most [`thalweg_types::limits::MAX_PARTITION_CHANGES`]. Each partition succeeds or fails on its own.
    pub partitions: Vec<HandOver>,
}

/// One partition of [`HandOverPartitions`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The epoch in which the broker leads. A delayed request with an old epoch changes nothing.
    pub leader_epoch: LeaderEpoch,
    /// Whether the leader's log may lack committed records. If so, the leader is not eligible until it has
    /// joined the ISR again.
    pub damaged: bool,
    /// The brokers that could serve the partition, by what the proposer knows, the best one first. The first
    /// broker of the list that is active and eligible becomes the leader.
    pub successors: Vec<BrokerId>,
}

/// See [`Command::ReassignPartitions`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReassignPartitions {
    /// At most [`thalweg_types::limits::MAX_PARTITION_CHANGES`]. Each move succeeds or fails on its own.
    pub moves: Vec<PartitionMove>,
}

/// The new replicas of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionMove {
    /// The partition.
    pub partition: TopicPartition,
    /// The brokers that will hold the partition, with the preferred leader first; `None`: cancel the
    /// reassignment in progress.
    pub replicas: Option<Vec<BrokerId>>,
}

/// See [`Command::DrainBroker`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainBroker {
    /// The broker.
    pub id: BrokerId,
    /// `true`: cancel the drain. The broker can get replicas again.
    pub cancel: bool,
}

/// See [`Command::PutController`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutController {
    /// The controller's id in the Raft group.
    pub id: NodeId,
    /// The endpoint for other services.
    pub endpoint: Endpoint,
}

/// See [`Command::RegisterCoordinator`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterCoordinator {
    /// The coordinator's id.
    pub id: CoordinatorId,
    /// The cluster that the coordinator is configured for; `None` if it is not configured.
    pub cluster_id: Option<ClusterId>,
    /// Random; each start of the process has a new value. A process with the same id but another value
    /// replaces the previous process immediately.
    pub incarnation: [u8; 16],
    /// The endpoint for brokers.
    pub endpoint: Endpoint,
    /// The coordinator's rack or zone.
    pub rack: Option<String>,
}

/// A registration of a coordinator. A command that names an older registration is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatorRef {
    /// The coordinator's id.
    pub id: CoordinatorId,
    /// The epoch of the registration.
    pub epoch: CoordinatorEpoch,
}

/// See [`Command::FinalizeFeatureLevel`]. The command names all processes that are known to support the
/// level. If another process has registered since, the command fails.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalizeFeatureLevel {
    /// The new level.
    pub level: u16,
    /// All brokers. Fenced brokers too, because they hold replicas.
    pub brokers: Vec<BrokerRef>,
    /// All coordinators that are not fenced. A fenced coordinator has no shards, and must register again
    /// before it does anything.
    pub coordinators: Vec<CoordinatorRef>,
}

/// See [`Command::RenewShardLease`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewShardLease {
    /// The owner of the shard.
    pub coordinator: CoordinatorRef,
    /// The shard.
    pub shard: TopicPartition,
    /// The epoch of the current lease.
    pub lease_epoch: LeaseEpoch,
    /// The new epoch is higher than this one. Set if the shard's log knows newer epochs than the metadata,
    /// because the metadata was lost. 0: no condition.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub above: LeaseEpoch,
}

fn is_zero(epoch: &LeaseEpoch) -> bool {
    *epoch == LeaseEpoch(0)
}

/// See [`Command::BeginLeadership`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginLeadership {
    /// A random id, drawn by the new leader.
    pub id: LeadershipId,
}

/// See [`Command::Recovery`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Recovery {
    /// Removes the ISR of every partition, because replicas may have acknowledged more since this ISR was in
    /// force.
    Begin(BeginRecovery),
    /// Elects a leader for partitions without an ISR: the replica that has all committed records.
    Elect(ElectRecovered),
    /// Restores a topic that only brokers still know.
    Restore(RestoreTopic),
}

/// See [`Recovery::Begin`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BeginRecovery {
    /// The metadata version that was found to be outdated. The command does nothing if a recovery has begun
    /// after this version.
    pub outdated: MetadataVersion,
    /// The newest version that the lost history and the current history have in common.
    pub parted: MetadataVersion,
    /// The number of producer ids to skip, because they may have been given out in the lost history. Drawn by
    /// the proposer, at least 0.
    pub skip_producer_ids: i64,
    /// Topic configurations that were changed in the lost history.
    pub configs: Vec<RefreshedConfig>,
}

/// The latest known configuration of a topic.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RefreshedConfig {
    /// The topic.
    pub topic_id: TopicId,
    /// All keys that are set on the topic.
    pub overrides: Overrides,
}

/// See [`Recovery::Elect`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ElectRecovered {
    /// At most [`thalweg_types::limits::MAX_PARTITION_CHANGES`].
    pub partitions: Vec<RecoveredPartition>,
}

/// The leader of one partition of [`ElectRecovered`]. It is the only member of the ISR after the election.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveredPartition {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The replica that has all committed records.
    pub leader: BrokerId,
    /// The new leader epoch. Higher than every epoch in the replicas' logs.
    pub leader_epoch: LeaderEpoch,
    /// Whether too few replicas have an intact log to rule out a loss. Ignored below feature level 19.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_lack_records: bool,
}

/// See [`Recovery::Restore`]. If a topic with this id exists, only its missing partitions are added.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RestoreTopic {
    /// The topic id in the names of the partitions' folders.
    pub id: TopicId,
    /// The new name of the topic.
    pub name: TopicName,
    /// Whether the topic is internal.
    pub internal: bool,
    /// The configuration that is set on the topic.
    pub overrides: Overrides,
    /// The replicas of each partition, with the preferred leader first. All these brokers are registered.
    pub replicas: Vec<Vec<BrokerId>>,
    /// See [`BeginRecovery::skip_producer_ids`].
    pub skip_producer_ids: i64,
}

/// See [`Command::ElectLeaders`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElectLeaders {
    /// The partitions; empty: all partitions.
    pub partitions: Vec<TopicPartition>,
    /// `false`: the preferred replica becomes the leader if it is in sync. `true`: a partition without a
    /// leader gets any active replica as its leader, even if the replica is not in sync. Records that this
    /// replica does not have are lost.
    pub unclean: bool,
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    /// The command has succeeded and returns no data.
    Done,
    /// The broker is registered under this epoch.
    BrokerRegistered {
        /// The epoch of the registration. All later calls must send it.
        epoch: BrokerEpoch,
    },
    /// The coordinator is registered under this epoch.
    CoordinatorRegistered {
        /// The epoch of the registration. All later calls must send it.
        epoch: CoordinatorEpoch,
    },
    /// The topic was created, extended, configured or deleted.
    Topic {
        /// Its name.
        name: TopicName,
        /// Its id.
        id: TopicId,
    },
    /// The reserved producer ids.
    ProducerIds(ProducerIdBlock),
    /// The partition after the change.
    Partition(PartitionState),
    /// The result of each change in [`AlterPartitions`], or of each partition in [`HandOverPartitions`], in
    /// order.
    Partitions(Vec<Result<PartitionState, Refusal>>),
    /// The result of each move in [`ReassignPartitions`], in order.
    Moves(Vec<Result<(), Refusal>>),
    /// The partitions whose leader has changed.
    Elected(Vec<TopicPartition>),
}

/// The state of a partition after its leader has changed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionState {
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch, needed for the next change.
    pub partition_epoch: PartitionEpoch,
    /// The ISR in force.
    pub isr: Vec<BrokerId>,
}

/// A block of consecutive producer ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The first id.
    pub first: ProducerId,
    /// The number of ids.
    pub count: i32,
}
