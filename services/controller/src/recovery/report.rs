//! Checks and decodes a broker's report about its data.

use std::collections::{BTreeMap, HashMap};
use thalweg_metadata::command::BrokerRef;
use thalweg_metadata::deleted::Deletion;
use thalweg_metadata::recovery::ReplicaState;
use thalweg_metadata::{Command, MetadataImage};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as wire;
use thalweg_types::config::Overrides;
use thalweg_types::limits::{
    MAX_BROKERS, MAX_CONFIG_ENTRIES, MAX_PARTITIONS, MAX_PARTITIONS_PER_TOPIC, MAX_REPLICATION_FACTOR,
};
use thalweg_types::{
    BrokerEpoch, BrokerId, LeaderEpoch, MetadataVersion, Offset, PartitionId, TopicId, TopicName,
};

/// Maximum length of a folder's path in bytes.
const MAX_PATH_LEN: usize = 4_096;

/// What one broker holds.
pub struct Report {
    epoch: BrokerEpoch,
    /// The broker's replicas of partitions without an ISR.
    pub replicas: HashMap<(TopicId, PartitionId), ReplicaState>,
    /// The data that the broker has set aside.
    pub set_aside: Vec<SetAsideTopic>,
    /// The broker's report for the restore of access data.
    pub access: Option<wire::AccessReport>,
}

/// A topic of which a broker has set data aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAsideTopic {
    /// The topic's id.
    pub id: TopicId,
    /// Its name.
    pub name: TopicName,
    /// Whether it is an internal topic.
    pub internal: bool,
    /// Whether its restore from a backup had not ended.
    pub is_restoring: bool,
    /// The topic's configuration overrides.
    pub overrides: Overrides,
    /// The number of partitions; 0 if it is not known.
    pub partition_count: usize,
    /// The metadata version from which the other fields come. 0 if the broker only has the folders.
    pub known_at: MetadataVersion,
    /// The partitions that the broker has.
    pub partitions: Vec<SetAsidePartition>,
}

/// A partition that was set aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAsidePartition {
    /// Its index.
    pub partition: PartitionId,
    /// The replicas; empty if they are not known.
    pub replicas: Vec<BrokerId>,
    /// The path of the folder on the broker.
    pub path: String,
    /// The size of the segments in bytes.
    pub log_bytes: u64,
}

impl Report {
    /// Decodes a report of the broker that is registered under `epoch`.
    pub fn read(epoch: BrokerEpoch, request: wire::ReportDataRequest) -> Result<Report, ApiError> {
        let aside = request.set_aside.iter().map(|topic| topic.partitions.len()).sum::<usize>();
        if request.replicas.len() > MAX_PARTITIONS || aside > MAX_PARTITIONS {
            let message = format!("a broker has at most {MAX_PARTITIONS} partitions");
            return Err(ApiError::invalid("replicas", message));
        }
        let saved = request.access.as_ref().and_then(|access| access.saved.as_ref());
        if saved.is_some_and(|saved| saved.broker_ids.len() > MAX_BROKERS) {
            return Err(ApiError::invalid("access", format!("a cluster has at most {MAX_BROKERS} brokers")));
        }
        let replica = |held: wire::HeldReplica| {
            let state = match held.has_log {
                false => ReplicaState::Nothing,
                true => ReplicaState::Log {
                    last_epoch: LeaderEpoch(held.last_epoch),
                    log_end: Offset(held.log_end),
                    newest_epoch: LeaderEpoch(held.newest_epoch),
                    damaged: held.damaged,
                },
            };
            Ok(((topic_id(&held.topic_id)?, PartitionId(held.partition)), state))
        };
        Ok(Report {
            epoch,
            access: request.access,
            replicas: request.replicas.into_iter().map(replica).collect::<Result<_, ApiError>>()?,
            set_aside: request.set_aside.into_iter().map(aside_topic).collect::<Result<_, _>>()?,
        })
    }

    /// Whether the broker is still registered under the epoch of the report.
    pub fn is_current(&self, image: &MetadataImage, broker: BrokerId) -> bool {
        image.broker(broker).is_some_and(|known| known.epoch == self.epoch)
    }

    /// Whether the broker has set data of that partition aside.
    pub fn has_aside(&self, topic: TopicId, partition: PartitionId) -> bool {
        let mine = self.set_aside.iter().filter(|aside| aside.id == topic);
        mine.flat_map(|aside| &aside.partitions).any(|aside| aside.partition == partition)
    }
}

fn aside_topic(topic: wire::SetAsideTopic) -> Result<SetAsideTopic, ApiError> {
    let name = TopicName::new(&topic.name)
        .map_err(|error| ApiError::invalid("set_aside", format!("{:?}: {error}", topic.name)))?;
    let partition = |one: wire::SetAsidePartition| {
        let index = usize::try_from(one.partition).unwrap_or(usize::MAX);
        if index >= MAX_PARTITIONS_PER_TOPIC
            || one.replicas.len() > MAX_REPLICATION_FACTOR
            || one.path.len() > MAX_PATH_LEN
        {
            let message = format!("partition {} of topic {name} cannot be", one.partition);
            return Err(ApiError::invalid("set_aside", message));
        }
        Ok(SetAsidePartition {
            partition: PartitionId(one.partition),
            replicas: one.replicas.into_iter().map(BrokerId).collect(),
            path: one.path,
            log_bytes: one.log_bytes,
        })
    };
    let partition_count = usize::try_from(topic.partition_count).unwrap_or(usize::MAX);
    if partition_count > MAX_PARTITIONS_PER_TOPIC || topic.overrides.len() > MAX_CONFIG_ENTRIES {
        return Err(ApiError::invalid("set_aside", format!("topic {name} cannot be")));
    }
    Ok(SetAsideTopic {
        id: topic_id(&topic.topic_id)?,
        internal: topic.internal,
        is_restoring: topic.is_restoring,
        overrides: BTreeMap::from_iter(topic.overrides),
        partition_count,
        known_at: MetadataVersion(topic.known_at),
        partitions: topic.partitions.into_iter().map(partition).collect::<Result<_, _>>()?,
        name,
    })
}

/// The command for a broker's report that it lacks partitions of deleted topics.
pub fn lose_copies(broker: BrokerRef, lost: wire::LostCopies) -> Result<Command, ApiError> {
    let mut topics = Vec::new();
    for topic in lost.topics {
        topics.push((topic_id(&topic.topic_id)?, topic.partitions.into_iter().map(PartitionId).collect()));
    }
    let compared = MetadataVersion(lost.metadata_version);
    Ok(Command::Deletion(Deletion::LoseCopies { broker, compared, topics }))
}

/// Decodes a topic id.
pub fn topic_id(bytes: &[u8]) -> Result<TopicId, ApiError> {
    let id = <[u8; 16]>::try_from(bytes);
    id.map(TopicId).map_err(|_| ApiError::invalid("topic_id", "a topic's id has 16 bytes"))
}
