//! How many records each group still has to read.
//!
//! The leaders tell where their partitions begin and end, all partitions of a leader in one call. Several
//! descriptions can share one call. A description uses only calls that began after it was requested, so it
//! includes everything that was written before.

pub mod extents;
pub mod queues;
mod snapshot;

pub use queues::QueueStatistics;
pub use snapshot::{GroupSize, KnownLag, LagSnapshot, PartitionLag};

use self::extents::Lag;
use snapshot::Extent;
use std::collections::{BTreeMap, BTreeSet};
use thalweg_proto::v1;
use thalweg_types::{Offset, PartitionId, TopicName, TopicPartition};
use tokio::time::Instant;

/// Adds log ends and lag to a description. `since`: when the description was requested.
pub async fn complete(lag: &Lag, group: &mut v1::GroupDescription, since: Instant) {
    let all = lag.whole_topics(Vec::from_iter(group.partitions.iter().filter_map(topic_partition)).iter());
    let extents = lag.extents(all.clone(), since).await;
    let committed = group.partitions.iter().filter(|partition| partition.committed_offset.is_some());
    let committed = BTreeSet::from_iter(committed.filter_map(topic_partition));
    let unknown = Vec::from_iter(with_records(all, &extents).filter(|at| !committed.contains(at)));
    let of_topic = |partitions: &[TopicPartition]| v1::UncommittedPartitions {
        topic: partitions[0].topic.to_string(),
        partitions: partitions.iter().map(|at| at.partition.get()).collect(),
        records: partitions.iter().map(|at| Some(extents.get(at)?.unread(Offset::ZERO))).sum(),
    };
    group.uncommitted = unknown.chunk_by(|one, other| one.topic == other.topic).map(of_topic).collect();
    for partition in &mut group.partitions {
        let extent = topic_partition(partition).and_then(|at| extents.get(&at).copied());
        partition.log_end_offset = extent.map(|extent| extent.end.get());
        let committed = partition.committed_offset.map(Offset);
        partition.lag = committed.zip(extent).map(|(committed, extent)| extent.unread(committed));
    }
}

/// The partitions that are not known to be empty.
pub fn with_records(
    all: Vec<TopicPartition>,
    extents: &BTreeMap<TopicPartition, Extent>,
) -> impl Iterator<Item = TopicPartition> {
    all.into_iter().filter(|at| extents.get(at).is_none_or(|extent| extent.start < extent.end))
}

/// The partition that an entry of a description names. `None` if the topic's name is invalid.
pub fn topic_partition(partition: &v1::GroupPartition) -> Option<TopicPartition> {
    let topic = TopicName::new(&partition.topic).ok()?;
    Some(TopicPartition::new(topic, PartitionId(partition.partition)))
}
