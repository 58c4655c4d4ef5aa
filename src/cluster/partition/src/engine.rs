//! What all parts of the engine share, and how a partition is found on this broker.

use crate::bulk_reads::BulkReads;
use crate::connections::Connections;
use crate::errors::{another_topic, unknown_topic};
use crate::problems::Problems;
use crate::repair::ScanCounts;
use crate::replicas::{HandOverRequests, IsrChecks, Lookup, Partition, ReplicaManager};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use thalweg_controller_client::{ClusterClock, MetadataStore};
use thalweg_metadata::MetadataImage;
use thalweg_proto::{ApiError, Detail};
use thalweg_runtime::Shutdown;
use thalweg_types::topic_changes::KnownTopic;
use thalweg_types::{BrokerId, ErrorCode, LeaderEpoch, PartitionId, TopicId, TopicName};

/// The partition engine of one broker.
#[derive(Debug)]
pub struct Engine {
    /// This broker.
    pub me: BrokerId,
    /// The cluster's metadata.
    pub metadata: Arc<MetadataStore>,
    /// The partitions on this broker.
    pub replicas: Arc<ReplicaManager>,
    /// The time.
    pub clock: Arc<ClusterClock>,
    /// Problems that last until somebody repairs them.
    pub problems: Arc<Problems>,
    /// Connections to other brokers.
    pub connections: Arc<Connections>,
    /// Partitions whose ISR the broker should check soon.
    pub isr_checks: IsrChecks,
    /// Partitions that another replica should lead.
    pub hand_overs: HandOverRequests,
    /// The limit for consumers that read old data.
    pub bulk_reads: Arc<BulkReads>,
    /// Topics whose damaged records are given up if no replica that answers has them.
    pub drop_damaged_records: Vec<TopicName>,
    /// Counters of the background scan.
    pub scanned: ScanCounts,
    /// After a shutdown begins, writes that are already appended may still be acknowledged for this long.
    pub answer_grace: Duration,
    /// The bytes that have gone to other racks.
    pub cross_rack: CrossRackBytes,
    /// Stops the engine.
    pub shutdown: Shutdown,
}

/// Bytes of records that a broker has sent to other racks, by the reason.
#[derive(Debug, Default)]
pub struct CrossRackBytes {
    /// To consumers, and to brokers that forward their reads.
    pub read: AtomicU64,
    /// To followers.
    pub replication: AtomicU64,
    /// To leaders, for producers that have called this broker.
    pub forwarded_writes: AtomicU64,
}

impl Engine {
    /// This broker's replica of a partition, if it may serve readers as a follower.
    pub fn served_as_follower(&self, topic: &str, partition: i32) -> Option<Arc<Partition>> {
        let Lookup::Found(replica) = self.replicas.find(topic, PartitionId(partition)) else { return None };
        (self.is_current(&replica) && replica.serving_as_follower().is_some()).then_some(replica)
    }

    /// Whether this broker and another one are known to be in different racks.
    pub fn is_in_other_rack(&self, other: BrokerId) -> bool {
        let image = self.metadata.image();
        let rack = |id| image.broker(id).and_then(|broker| broker.rack.as_deref());
        rack(self.me).zip(rack(other)).is_some_and(|(own, other)| own != other)
    }

    /// Finds a partition that this broker leads.
    ///
    /// Errors: `UNKNOWN_TOPIC`, `UNKNOWN_PARTITION`, `NOT_LEADER` with the leader, `LEADER_NOT_AVAILABLE`,
    /// `STORAGE_ERROR`.
    pub fn led_here(&self, topic: &str, partition: i32) -> Result<Arc<Partition>, ApiError> {
        match self.replicas.find(topic, PartitionId(partition)) {
            Lookup::Found(replica) if replica.leading().is_some() && self.is_current(&replica) => Ok(replica),
            Lookup::Failed(error) => Err(error),
            _ => Err(self.not_led_here(topic, partition)),
        }
    }

    /// Like [`led_here`](Engine::led_here), but only if the topic has this id. An empty `topic_id` accepts
    /// every id.
    ///
    /// Errors: as `led_here`, and `INVALID_REQUEST`.
    pub fn led_here_of(
        &self,
        topic: &str,
        topic_id: &[u8],
        partition: i32,
    ) -> Result<Arc<Partition>, ApiError> {
        let is_meant = |id: TopicId| topic_id.is_empty() || id.0 == *topic_id;
        if !matches!(topic_id.len(), 0 | 16) {
            return Err(ApiError::invalid("topic_id", "a topic's id has 16 bytes"));
        }
        if self.known_topic(topic).is_some_and(|known| !is_meant(known.id)) {
            return Err(another_topic(topic));
        }
        // The metadata may have changed since that check.
        let found = self.led_here(topic, partition)?;
        if is_meant(found.topic_id()) { Ok(found) } else { Err(another_topic(topic)) }
    }

    /// Whether the partition belongs to the topic that has its name now. The partitions follow the metadata a
    /// moment later. So for a moment after a topic was deleted and created again, the partitions of the
    /// deleted topic are still here. A partition that is being restored belongs to no topic yet.
    pub fn is_current(&self, partition: &Partition) -> bool {
        let known = self.known_topic(partition.topic_partition().topic.as_str());
        known.is_some_and(|known| known.id == partition.topic_id()) && !partition.role().settings.is_restoring
    }

    /// The id and partition count of the topic with this name.
    pub fn known_topic(&self, topic: &str) -> Option<KnownTopic> {
        let image = self.metadata.image();
        let topic = image.topic(topic)?;
        Some(KnownTopic { id: topic.id, partitions: i32::try_from(topic.partitions.len()).ok()? })
    }

    /// The error for a topic that the metadata lacks. After a loss of metadata, the topic's data may be set aside.
    pub fn unknown_topic(&self, topic: &str) -> ApiError {
        let mut error = unknown_topic(topic);
        let image = self.metadata.image();
        if !image.was_recovered() || thalweg_types::TopicName::new(topic).is_err() {
            return error;
        }
        if self.replicas.logs().set_aside().iter().any(|log| log.partition.topic.as_str() == topic) {
            error.message = crate::errors::set_aside_advice(topic);
        } else if image.brokers().len() > 1 {
            error.message = format!(
                "topic \"{topic}\" does not exist in the metadata, which was recovered after a loss; another broker \
                 may have set its data aside: thalweg cluster set-aside"
            );
        }
        error
    }

    /// The error for a partition that this broker does not lead. It names the leader if the metadata has one.
    pub fn not_led_here(&self, topic: &str, partition: i32) -> ApiError {
        let image = self.metadata.image();
        let Some(found) = image.topic(topic) else {
            return self.unknown_topic(topic);
        };
        let Some(state) = found.partition(PartitionId(partition)) else {
            let last = found.partitions.len().saturating_sub(1);
            return ApiError::new(
                ErrorCode::UnknownPartition,
                format!("topic \"{topic}\" has no partition {partition}; it has 0 to {last}"),
            )
            .with_field("partition");
        };
        if found.is_restoring() {
            return crate::errors::being_restored(topic);
        }
        if state.leader == BrokerId::NONE {
            let message = format!("partition {topic}-{partition} has no leader at the moment; retry");
            return ApiError::new(ErrorCode::LeaderNotAvailable, message);
        }
        if state.leader == self.me {
            let message = format!("partition {topic}-{partition} is being opened on this broker; retry");
            return ApiError::new(ErrorCode::LeaderNotAvailable, message);
        }
        let endpoint = endpoint_of(&image, state.leader);
        let message = format!("broker {} leads partition {topic}-{partition}, at {endpoint}", state.leader);
        ApiError::new(ErrorCode::NotLeader, message).with_detail(Detail::NotLeader {
            leader: state.leader,
            endpoint,
            epoch: state.leader_epoch,
        })
    }

    /// Waits until appended writes must be answered because the broker stops: the shutdown, and then
    /// `answer_grace`.
    pub async fn answers_due(&self) {
        self.shutdown.triggered().await;
        tokio::time::sleep(self.answer_grace).await;
    }
}

/// Compares the leader epoch that a caller knows with the current one.
///
/// Errors: `FENCED_LEADER_EPOCH` if the caller's is older, `UNKNOWN_LEADER_EPOCH` if it is newer.
pub fn check_epoch(known: Option<i32>, current: LeaderEpoch) -> Result<(), ApiError> {
    match known.map(LeaderEpoch) {
        Some(known) if known < current => Err(ApiError::new(
            ErrorCode::FencedLeaderEpoch,
            format!("leader epoch {known} is outdated, the current one is {current}; refresh the metadata"),
        )
        .with_field("current_leader_epoch")),
        Some(known) if known > current => Err(ApiError::new(
            ErrorCode::UnknownLeaderEpoch,
            format!(
                "leader epoch {known} is not known on this broker yet, its latest one is {current}; retry"
            ),
        )
        .with_field("current_leader_epoch")),
        _ => Ok(()),
    }
}

/// The address at which clients reach a broker; empty if the metadata does not have the broker.
pub fn endpoint_of(image: &MetadataImage, broker: BrokerId) -> String {
    image.broker(broker).map(|broker| broker.endpoint.to_string()).unwrap_or_default()
}
