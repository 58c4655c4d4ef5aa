//! The records that a queue still needs, and that retention and compaction must keep.

use super::partition::Partition;
use super::state::Queue;
use thalweg_types::queue::settings::Settings;
use thalweg_types::{Offset, PartitionId, TopicId};

impl Queue {
    /// The first offset that the queue still needs, for each partition that it has of a topic.
    pub fn needed_offsets(&self, topic: TopicId) -> impl Iterator<Item = (PartitionId, Offset)> {
        let of_topic = self.partitions.iter().filter(move |(at, _)| at.topic == topic);
        of_topic.map(|(at, partition)| (at.partition, partition.needed_offset(&self.settings)))
    }
}

impl Partition {
    /// A dead record is needed until it has a copy, because it could not be retried otherwise.
    fn needed_offset(&self, settings: &Settings) -> Offset {
        // Without a scan, the log may have been truncated, and have new records before the cursor.
        if !self.order_state.has_last_scan_worked {
            return Offset::ZERO;
        }
        let Some(cursor) = self.cursor else { return Offset::ZERO };
        let mut needed = cursor.next;
        if let Some((live, _)) = self.runs.first_live() {
            needed = needed.min(live);
        }
        if settings.keeps_uncopied
            && let Some(uncopied) = self.runs.dead(false).keys().next()
        {
            needed = needed.min(*uncopied);
        }
        Offset(needed)
    }
}
