//! Finds the broker that leads a partition, or a nearer follower for a read, according to this broker's metadata.

use crate::forward::Forwarder;
use crate::read::nearby::follower_in;
use std::sync::PoisonError;
use thalweg_core::topic_changes::KnownTopic;
use thalweg_core::{BrokerId, ErrorCode, PartitionId};
use thalweg_partition::errors::another_topic;
use thalweg_partition::replicas::Lookup;
use thalweg_proto::ApiError;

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

/// Finds the leader of a partition.
pub fn route(forwarder: &Forwarder, topic: &str, partition: i32) -> Route {
    let leader = {
        let image = forwarder.engine.metadata.image();
        image.topic(topic).and_then(|topic| Some(topic.partition(PartitionId(partition))?.leader))
    };
    match leader {
        Some(leader) if leader != BrokerId::NONE && leader != forwarder.config.node_id => {
            Route::Remote(leader)
        }
        Some(leader) if leader == forwarder.config.node_id => {
            match forwarder.engine.replicas.find(topic, PartitionId(partition)) {
                Lookup::Found(replica)
                    if replica.leading().is_some() && forwarder.engine.is_current(&replica) =>
                {
                    Route::Local
                }
                Lookup::Failed(error) => Route::Invalid(error),
                // The metadata names this broker before its replica has become the leader.
                _ => Route::NoLeader(forwarder.engine.not_led_here(topic, partition)),
            }
        }
        _ => match forwarder.engine.not_led_here(topic, partition) {
            error if error.code == ErrorCode::LeaderNotAvailable => Route::NoLeader(error),
            error => Route::Invalid(error),
        },
    }
}

/// Finds the leader of a partition of the topic with this id. If `topic_id` is empty, any topic with this
/// name matches.
pub fn route_by_id(forwarder: &Forwarder, topic: &str, topic_id: &[u8], partition: i32) -> Route {
    if !matches!(topic_id.len(), 0 | 16) {
        return Route::Invalid(ApiError::invalid("topic_id", "a topic's id has 16 bytes"));
    }
    let is_another = |known: KnownTopic| !topic_id.is_empty() && known.id.0 != *topic_id;
    match forwarder.engine.known_topic(topic).is_some_and(is_another) {
        true => Route::Invalid(another_topic(topic)),
        false => route(forwarder, topic, partition),
    }
}

/// Whether this broker leads all partitions of a topic. `false` if the topic does not exist.
pub fn leads_all(forwarder: &Forwarder, topic: &str) -> bool {
    let Some(count) = forwarder.engine.metadata.partition_count(topic) else { return false };
    (0..count).all(|partition| {
        matches!(
            forwarder.engine.replicas.find(topic, PartitionId(partition as i32)),
            Lookup::Found(replica) if replica.leading().is_some() && forwarder.engine.is_current(&replica)
        )
    })
}

/// Where this broker reads a partition for a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nearest {
    /// At the leader.
    Leader,
    /// At this follower, which may be this broker.
    Follower(BrokerId),
    /// At the leader, because the nearer follower does not serve at the moment.
    LeaderForNow,
}

/// Finds the replica at which a read costs least: this broker's, then one in its rack, then the leader's.
pub fn nearest(forwarder: &Forwarder, topic: &str, partition: i32) -> Nearest {
    let (image, me, index) =
        (forwarder.engine.metadata.image(), forwarder.config.node_id, PartitionId(partition));
    let found = image.topic(topic).and_then(|topic| Some((topic.id, topic.partition(index)?)));
    let Some((id, state)) = found.filter(|(_, state)| ![me, BrokerId::NONE].contains(&state.leader)) else {
        return Nearest::Leader;
    };
    let (follower, serves) = match &forwarder.config.rack {
        _ if state.isr.contains(&me) => {
            (Some(me), forwarder.engine.served_as_follower(topic, partition).is_some())
        }
        Some(rack) => (follower_in(rack, &image, index, state), true),
        None => (None, false),
    };
    let has_refused =
        || forwarder.leader_reads.lock().unwrap_or_else(PoisonError::into_inner).contains(id, index);
    match follower {
        Some(follower) if serves && !has_refused() => Nearest::Follower(follower),
        Some(_) => Nearest::LeaderForNow,
        None => Nearest::Leader,
    }
}

/// Notes that a follower has not served a partition. It is read at its leader for a while.
pub fn follower_refused(forwarder: &Forwarder, topic: &str, partition: i32) {
    // After a change of the leader, this broker's own replica serves again as soon as it can.
    if !matches!(nearest(forwarder, topic, partition), Nearest::Follower(_)) {
        return;
    }
    if let Some(topic) = forwarder.engine.known_topic(topic) {
        forwarder
            .leader_reads
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(topic.id, PartitionId(partition));
    }
}
