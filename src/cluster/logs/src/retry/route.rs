//! Finds the broker that leads a partition, according to this broker's metadata.

use crate::local::LocalBroker;
use thalweg_partition::errors::another_topic;
use thalweg_partition::replicas::Lookup;
use thalweg_proto::ApiError;
use thalweg_types::topic_changes::KnownTopic;
use thalweg_types::{BrokerId, ErrorCode, PartitionId};

/// The broker that an attempt goes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Leader {
    /// This broker.
    Local,
    /// Another broker.
    Remote(BrokerId),
}

/// Where the leader of a partition is.
#[derive(Debug)]
pub enum Route {
    /// This broker leads the partition.
    Local,
    /// That broker leads the partition.
    Remote(BrokerId),
    /// The partition has no leader at the moment.
    NoLeader(ApiError),
    /// The partition cannot be served: for example, it does not exist.
    Invalid(ApiError),
}

impl LocalBroker {
    /// Finds the leader of a partition.
    pub fn route(&self, topic: &str, partition: i32) -> Route {
        let leader = {
            let image = self.engine.metadata.image();
            image.topic(topic).and_then(|topic| Some(topic.partition(PartitionId(partition))?.leader))
        };
        match leader {
            Some(leader) if leader != BrokerId::NONE && leader != self.config.node_id => {
                Route::Remote(leader)
            }
            Some(leader) if leader == self.config.node_id => {
                match self.engine.replicas.find(topic, PartitionId(partition)) {
                    Lookup::Found(replica)
                        if replica.leading().is_some() && self.engine.is_current(&replica) =>
                    {
                        Route::Local
                    }
                    Lookup::Failed(error) => Route::Invalid(error),
                    // The metadata names this broker before its replica has become the leader.
                    _ => Route::NoLeader(self.engine.not_led_here(topic, partition)),
                }
            }
            _ => match self.engine.not_led_here(topic, partition) {
                error if error.code == ErrorCode::LeaderNotAvailable => Route::NoLeader(error),
                error => Route::Invalid(error),
            },
        }
    }

    /// Finds the leader of a partition of the topic with this id. If `topic_id` is empty, any topic with this
    /// name matches.
    pub fn route_by_id(&self, topic: &str, topic_id: &[u8], partition: i32) -> Route {
        if !matches!(topic_id.len(), 0 | 16) {
            return Route::Invalid(ApiError::invalid("topic_id", "a topic's id has 16 bytes"));
        }
        let is_another = |known: KnownTopic| !topic_id.is_empty() && known.id.0 != *topic_id;
        match self.engine.known_topic(topic).is_some_and(is_another) {
            true => Route::Invalid(another_topic(topic)),
            false => self.route(topic, partition),
        }
    }
}
