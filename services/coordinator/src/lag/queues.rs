//! Adds to the description of a queue what only the leaders know, and keeps its statistics for the metrics.

use super::extents::Lag;
use thalweg_proto::v1;
use thalweg_types::{Offset, PartitionId, TopicName, TopicPartition};
use tokio::time::Instant;

/// The statistics of one queue.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueStatistics {
    /// The queue's id.
    pub id: String,
    /// The number of its workers.
    pub workers: usize,
    /// Whether its deliveries are paused.
    pub is_paused: bool,
    /// The sums of each topic, as [`v1::QueuePartition::sum`] returns them.
    pub topics: Vec<v1::QueuePartition>,
}

/// Adds the log ends, and the records that are not scanned yet. `since`: when the description was requested.
pub async fn complete<'a>(
    lag: &Lag,
    partitions: impl Iterator<Item = &'a mut v1::QueuePartition>,
    since: Instant,
) {
    let named = |one: &'a mut v1::QueuePartition| {
        Some((TopicPartition::new(TopicName::new(&one.topic).ok()?, PartitionId(one.partition)), one))
    };
    let partitions = Vec::from_iter(partitions.filter_map(named));
    let all = std::collections::BTreeSet::from_iter(partitions.iter().map(|(at, _)| at.clone()));
    let extents = lag.extents(all.into_iter().collect(), since).await;
    for (at, one) in partitions {
        let Some(extent) = extents.get(&at) else { continue };
        one.log_end_offset = Some(extent.end.get());
        if let Some(start) = &mut one.start_offset {
            // The queue learns of deleted records a little later.
            one.waiting =
                (one.waiting + extent.unread(Offset(one.scanned_offset))).min(extent.unread(Offset(*start)));
            *start = extent.start.get().max(*start);
        }
    }
}
