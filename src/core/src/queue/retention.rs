//! Retention that waits for queues: which records a queue needs, and which expired segments must stay for
//! them (ADR 58).

use super::partition::Partition;
use super::settings::Settings;
use super::state::Queue;
use crate::{Offset, PartitionId, TopicId};

/// A segment that exceeds `retention.ms` or `retention.bytes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpiredSegment {
    /// The offset after its last record.
    pub end: Offset,
    /// Its size.
    pub bytes: u64,
}

/// The decision about the expired segments of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hold {
    /// The records before this offset are deleted. `None`: all segments stay.
    pub delete_before: Option<Offset>,
    /// The size of the expired segments that stay.
    pub bytes: u64,
}

impl Hold {
    /// Keeps the segments that have records from `needed` on. As with `retention.bytes`, the oldest of them
    /// is deleted nevertheless if the others have at least `max_bytes`. `expired` is ordered by offset.
    pub fn decide(expired: &[ExpiredSegment], needed: Offset, max_bytes: u64) -> Hold {
        let bytes = expired.iter().map(|segment| segment.bytes).sum();
        let mut hold = Hold { delete_before: None, bytes };
        for segment in expired {
            let remaining = hold.bytes - segment.bytes;
            if segment.end > needed && remaining < max_bytes {
                break;
            }
            hold = Hold { delete_before: Some(segment.end), bytes: remaining };
        }
        hold
    }
}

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
        if !self.progress.has_last_scan_worked {
            return Offset::ZERO;
        }
        let Some(cursor) = self.cursor else { return Offset::ZERO };
        let live = self.runs.first_live().map(|(first, _)| first);
        let uncopied = self.runs.dead(false).keys().next().copied().filter(|_| settings.keeps_uncopied);
        Offset(live.into_iter().chain(uncopied).fold(cursor.next, i64::min))
    }
}
