//! [`TopicChange`]: changes of the topics that a reader reads.

use crate::proto;
use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use thalweg_types::topic_changes::Skipped;
use thalweg_types::{Offset, PartitionId, TopicName, TopicPartition};

/// The largest number of changes that are kept until the application takes them.
const MAX_KEPT: usize = 1000;

/// A change in a topic that is being read. Reading continues by itself. The `Display` text is a sentence for
/// logs.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TopicChange {
    /// Records were deleted before they were read.
    RecordsDeleted {
        /// The partition.
        at: TopicPartition,
        /// The first missed offset.
        first: Offset,
        /// The first remaining offset, where reading continues.
        next: Offset,
    },
    /// The topic was deleted and created again. The new topic is read from its beginning.
    CreatedAnew {
        /// The topic.
        topic: TopicName,
    },
    /// The topic has new partitions. They are read from their beginning.
    PartitionsAdded {
        /// The topic.
        topic: TopicName,
        /// The indexes of the new partitions.
        partitions: Range<i32>,
    },
}

impl fmt::Display for TopicChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TopicChange::RecordsDeleted { at, first, next } => {
                let count = Skipped { first: *first, next: *next }.count();
                let last = next.advance(-1);
                write!(
                    f,
                    "{at}: {count} records were deleted before they were read, offsets {first} to {last}"
                )
            }
            TopicChange::CreatedAnew { topic } => {
                write!(f, "{topic} was deleted and created again; it is read from its beginning")
            }
            TopicChange::PartitionsAdded { topic, partitions } => {
                let last = partitions.end.saturating_sub(1);
                write!(f, "{topic} has new partitions, {} to {last}; they are read as well", partitions.start)
            }
        }
    }
}

/// The changes that the application has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Changes(VecDeque<TopicChange>);

impl Changes {
    /// Stores a change. All partitions of a topic are created again at the same time, so that change is
    /// stored once.
    pub(super) fn note(&mut self, change: TopicChange) {
        if matches!(change, TopicChange::CreatedAnew { .. }) && self.0.contains(&change) {
            return;
        }
        tracing::warn!("{change}");
        if self.0.len() == MAX_KEPT {
            self.0.pop_front();
        }
        self.0.push_back(change);
    }

    /// Stores a change for each gap whose records the object store has lost.
    pub(super) fn note_lost(&mut self, gaps: &[proto::SkippedRecords]) {
        for gap in gaps {
            let Ok(topic) = TopicName::new(&gap.topic) else { continue };
            self.note(TopicChange::RecordsDeleted {
                at: TopicPartition::new(topic, PartitionId(gap.partition)),
                first: Offset(gap.first_offset),
                next: Offset(gap.next_offset),
            });
        }
    }

    pub(super) fn take(&mut self) -> Vec<TopicChange> {
        self.0.drain(..).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_sentences_and_the_oldest_are_dropped() {
        let deleted = |first| TopicChange::RecordsDeleted {
            at: "t-1".parse().unwrap(),
            first: Offset(first),
            next: Offset(first + 3),
        };
        let topic = TopicName::new("t").unwrap();
        let new_topic = TopicChange::CreatedAnew { topic: topic.clone() };
        assert_eq!(
            deleted(5).to_string(),
            "t-1: 3 records were deleted before they were read, offsets 5 to 7"
        );
        let added = TopicChange::PartitionsAdded { topic, partitions: 2..4 };
        assert_eq!(added.to_string(), "t has new partitions, 2 to 3; they are read as well");
        let mut changes = Changes::default();
        for _ in 0..2 {
            changes.note(new_topic.clone());
        }
        assert_eq!(changes.take(), [new_topic]);
        (0..=MAX_KEPT as i64).for_each(|first| changes.note(deleted(first)));
        let kept = changes.take();
        assert_eq!((kept.len(), &kept[0]), (MAX_KEPT, &deleted(1)));
        assert_eq!(changes.take(), []);
    }
}
