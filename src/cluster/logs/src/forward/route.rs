//! Finds the replicas that can serve a call with the least forwarding, according to this broker's metadata.

use crate::ClusterLogs;
use crate::read::nearby::follower_in;
use thalweg_partition::replicas::Lookup;
use thalweg_types::{BrokerId, PartitionId};

/// Whether this broker leads all partitions of a topic. `false` if the topic does not exist.
pub fn leads_all(logs: &ClusterLogs, topic: &str) -> bool {
    let Some(count) = logs.local.engine.metadata.partition_count(topic) else { return false };
    (0..count).all(|partition| {
        matches!(
            logs.local.engine.replicas.find(topic, PartitionId(partition as i32)),
            Lookup::Found(replica) if replica.leading().is_some() && logs.local.engine.is_current(&replica)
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
pub fn nearest(logs: &ClusterLogs, topic: &str, partition: i32) -> Nearest {
    let image = logs.local.engine.metadata.image();
    let me = logs.local.config.node_id;
    let index = PartitionId(partition);
    let found = image.topic(topic).and_then(|topic| Some((topic.id, topic.partition(index)?)));
    let Some((id, state)) = found.filter(|(_, state)| ![me, BrokerId::NONE].contains(&state.leader)) else {
        return Nearest::Leader;
    };
    let (follower, serves) = match &logs.local.config.rack {
        _ if state.isr.contains(&me) => {
            (Some(me), logs.local.engine.served_as_follower(topic, partition).is_some())
        }
        Some(rack) => (follower_in(rack, &image, index, state), true),
        None => (None, false),
    };
    let has_refused = || logs.leader_reads.lock().contains(id, index);
    match follower {
        Some(follower) if serves && !has_refused() => Nearest::Follower(follower),
        Some(_) => Nearest::LeaderForNow,
        None => Nearest::Leader,
    }
}

/// Notes that a follower has not served a partition. It is read at its leader for a while.
pub fn follower_refused(logs: &ClusterLogs, topic: &str, partition: i32) {
    // After a change of the leader, this broker's own replica serves again as soon as it can.
    if !matches!(nearest(logs, topic, partition), Nearest::Follower(_)) {
        return;
    }
    if let Some(topic) = logs.local.engine.known_topic(topic) {
        logs.leader_reads.lock().insert(topic.id, PartitionId(partition));
    }
}
