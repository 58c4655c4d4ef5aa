//! How a reader continues when the topic that it reads changes. These rules apply to `Poll`, `Subscribe`,
//! `Tail`, `FetchStream`, the client's readers, and the coordinator, which stores the offsets of groups.
//!
//! - An offset belongs to one topic id. A topic that is deleted and created again under the same name is read
//!   from its beginning.
//! - Partitions that were added after the start of a reader are read from their beginning.
//! - If records were deleted before they were read, the reader continues at the first remaining record and
//!   reports the number of missed offsets.

use crate::{Offset, TopicId};
use std::ops::Range;

/// Records that were deleted before a reader reached them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Skipped {
    /// The first missed offset.
    pub first: Offset,
    /// The first remaining offset. The reader continues here.
    pub next: Offset,
}

impl Skipped {
    /// The records that a reader misses if it wants to continue at `wanted` and the partition starts at
    /// `log_start`. `None` if the partition has not lost the wanted records. An invalid offset is then after
    /// the end of the log, and the reader starts as if it had no offset.
    pub fn before(wanted: Offset, log_start: Offset) -> Option<Skipped> {
        (Offset::ZERO <= wanted && wanted < log_start).then_some(Skipped { first: wanted, next: log_start })
    }

    /// The number of missed offsets. After compaction, not every offset had a record.
    pub fn count(self) -> u64 {
        u64::try_from(self.next.get().saturating_sub(self.first.get())).unwrap_or(0)
    }
}

/// The id and the size of a topic at some point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownTopic {
    /// The topic's id.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: i32,
}

/// The topics that the metadata lacks and whose data brokers have set aside, by name.
pub type SetAsideTopics = std::collections::BTreeMap<String, KnownTopic>;

impl KnownTopic {
    /// The partitions that were added since the topic had the state `before`; `None` if it did not exist. If
    /// the topic was created again, all partitions are new.
    pub fn new_since(self, before: Option<KnownTopic>) -> Range<i32> {
        let had = before.filter(|before| before.id == self.id).map_or(0, |before| before.partitions);
        had.min(self.partitions)..self.partitions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_deleted_before_they_were_read_are_counted() {
        let skipped = Skipped::before(Offset(3), Offset(10)).unwrap();
        assert_eq!((skipped.first, skipped.next, skipped.count()), (Offset(3), Offset(10), 7));
        assert_eq!(Skipped::before(Offset(10), Offset(10)), None);
        assert_eq!(Skipped::before(Offset(11), Offset(10)), None, "behind the end");
        assert_eq!(Skipped::before(Offset::NONE, Offset(10)), None, "no offset at all");
    }

    #[test]
    fn added_partitions_and_all_partitions_of_a_recreated_topic_are_new() {
        let topic = |id, partitions| KnownTopic { id: TopicId([id; 16]), partitions };
        assert_eq!(topic(1, 3).new_since(Some(topic(1, 3))), 3..3);
        assert_eq!(topic(1, 5).new_since(Some(topic(1, 3))), 3..5);
        assert_eq!(topic(1, 3).new_since(Some(topic(1, 5))), 3..3, "an older look came later");
        assert_eq!(topic(2, 2).new_since(Some(topic(1, 3))), 0..2);
        assert_eq!(topic(2, 2).new_since(None), 0..2);
    }
}
