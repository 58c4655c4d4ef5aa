//! Converts metadata into messages, for controllers and brokers.

use thalweg_metadata::{LeadershipId, Position, TopicImage};
use thalweg_proto::v1;
use thalweg_types::{BrokerId, MetadataVersion};

/// The complete description of a topic.
pub fn topic(topic: &TopicImage) -> v1::Topic {
    let partition = |(index, partition): (
        thalweg_types::PartitionId,
        &std::sync::Arc<thalweg_metadata::PartitionImage>,
    )| {
        v1::Partition {
            partition: index.get(),
            leader_id: partition.leader.get(),
            leader_epoch: partition.leader_epoch.get(),
            partition_epoch: partition.partition_epoch.get(),
            replicas: ids(&partition.replicas),
            isr: ids(&partition.isr),
            eligible_leader_replicas: ids(&partition.elr),
            adding_replicas: ids(&partition.adding),
            removing_replicas: ids(&partition.removing),
        }
    };
    v1::Topic {
        name: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        partitions: topic.partitions().map(partition).collect(),
        replication_factor: count(topic.replication_factor()),
        configs: (*topic.overrides).clone().into_iter().collect(),
        internal: topic.internal,
        warnings: Vec::new(),
    }
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.get()).collect()
}

/// The position of a caller's metadata. An invalid leadership id counts as none.
pub fn position(version: u64, leadership_id: &[u8]) -> Position {
    let leadership = leadership_id.try_into().ok().map(LeadershipId);
    Position { version: MetadataVersion(version), leadership }
}

/// An entry in a list of topics.
pub fn topic_listing(topic: &TopicImage) -> v1::TopicListing {
    v1::TopicListing {
        name: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        partition_count: count(topic.partitions.len()),
        replication_factor: count(topic.replication_factor()),
        internal: topic.internal,
    }
}

/// The metadata's limits keep all counts far below `i32::MAX`.
fn count(n: usize) -> i32 {
    i32::try_from(n).unwrap_or(i32::MAX)
}
