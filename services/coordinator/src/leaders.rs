//! Connections to the internal ports of partition leaders.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use thalweg_controller_client::MetadataStore;
use thalweg_proto::ApiError;
use thalweg_runtime::Dialer;
use thalweg_types::{BrokerId, ErrorCode, PartitionId, TopicName, TopicPartition};
use tonic::transport::Channel;

/// Number of shards whose own streams share a connection. Must be less than the number of calls that a broker
/// accepts on one connection.
const SHARDS_PER_CONNECTION: i32 = 64;

/// What a connection is used for. Separate connections, so that bulk transfers do not delay other calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChannelUse {
    /// Writes of all shards on one stream.
    Appends,
    /// Writes of a range of shards, each on its own stream.
    Writes(i32),
    /// Loading shards.
    Reads,
    /// Short calls.
    ShortCalls,
    /// The ends of transactions.
    Markers,
    /// The scans and copies of queues.
    Queues,
}

impl ChannelUse {
    /// The connection for the writes of a shard on its own stream.
    pub fn writes_of(shard: PartitionId) -> ChannelUse {
        ChannelUse::Writes(shard.get() / SHARDS_PER_CONNECTION)
    }
}

/// The leader of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// The broker's id.
    pub id: BrokerId,
    /// Its internal endpoint.
    pub endpoint: Arc<str>,
}

/// Finds partition leaders and keeps connections to them.
pub struct Leaders {
    dialer: Dialer,
    metadata: Arc<MetadataStore>,
    channels: Mutex<BTreeMap<(Arc<str>, ChannelUse), Channel>>,
}

impl Leaders {
    /// `metadata` tells the leaders and their addresses.
    pub fn new(dialer: Dialer, metadata: Arc<MetadataStore>) -> Leaders {
        Leaders { dialer, metadata, channels: Mutex::default() }
    }

    /// The leader of a partition, according to the latest image.
    ///
    /// Errors: `UNKNOWN_TOPIC`, `LEADER_NOT_AVAILABLE`.
    pub fn leader_of(&self, at: &TopicPartition) -> Result<Leader, ApiError> {
        let image = self.metadata.image();
        let partition = image.partition(at);
        let partition = partition
            .ok_or_else(|| ApiError::new(ErrorCode::UnknownTopic, format!("there is no partition {at}")))?;
        match image.broker(partition.leader) {
            Some(broker) => {
                Ok(Leader { id: broker.id, endpoint: broker.internal_endpoint.to_string().into() })
            }
            None => {
                let message = format!("partition {at} has no leader at the moment");
                Err(ApiError::new(ErrorCode::LeaderNotAvailable, message))
            }
        }
    }

    /// All partitions of a topic, according to the latest image.
    pub fn partitions_of(&self, topic: &TopicName) -> impl Iterator<Item = TopicPartition> + use<> {
        let (count, topic) = (self.metadata.partition_count(topic.as_str()).unwrap_or(0), topic.clone());
        (0..count).map(move |index| TopicPartition::new(topic.clone(), PartitionId(index.cast_signed())))
    }

    /// A connection to a leader.
    pub fn channel(&self, leader: &Leader, what: ChannelUse) -> Result<Channel, ApiError> {
        let mut channels = self.channels.lock();
        let key = (Arc::clone(&leader.endpoint), what);
        if let Some(channel) = channels.get(&key) {
            return Ok(channel.clone());
        }
        let channel = self.dialer.channel(&leader.endpoint).map_err(|error| {
            ApiError::new(ErrorCode::LeaderNotAvailable, format!("broker {}: {error}", leader.id))
        })?;
        // Remove connections to brokers that have left or moved.
        let image = self.metadata.image();
        let known: Vec<String> = image.brokers().map(|broker| broker.internal_endpoint.to_string()).collect();
        channels.retain(|(endpoint, _), _| known.iter().any(|known| **known == **endpoint));
        channels.insert(key, channel.clone());
        Ok(channel)
    }
}

impl fmt::Debug for Leaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leaders").finish_non_exhaustive()
    }
}
