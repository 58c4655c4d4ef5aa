//! Identifies a write of a transaction, so that a retry can replace a refused one.

use std::fmt;

/// The most characters of a name. Longer names are invalid, and are cut.
const MAX_NAME_CHARS: usize = 256;

/// What a write of a transaction is. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum WriteKind {
    /// Records for a partition.
    Records = 0,
    /// Delayed records for a partition. They have their own sequences.
    Delayed = 1,
    /// A group's offset for a partition.
    Offset = 2,
    /// Offsets of a group whose partitions are not known.
    Group = 3,
}

impl WriteKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [WriteKind; 4] =
        [WriteKind::Records, WriteKind::Delayed, WriteKind::Offset, WriteKind::Group];
}

/// Where a write goes. The names are those of the client's request, and may be invalid.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteTarget {
    /// What is written.
    pub kind: WriteKind,
    /// The group; empty for records.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// The partition; -1 if the request names none.
    pub partition: i32,
}

impl WriteTarget {
    /// A target with names of a bounded length.
    pub fn new(kind: WriteKind, group: &str, topic: &str, partition: i32) -> WriteTarget {
        let cut = |name: &str| name.chars().take(MAX_NAME_CHARS).collect();
        WriteTarget { kind, group: cut(group), topic: cut(topic), partition }
    }
}

impl fmt::Display for WriteTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WriteTarget { kind, group, topic, partition } = self;
        match kind {
            WriteKind::Records => write!(f, "records for partition {partition} of topic {topic:?}"),
            WriteKind::Delayed => write!(f, "delayed records for partition {partition} of topic {topic:?}"),
            WriteKind::Offset => {
                write!(f, "the offset of group {group:?} for partition {partition} of topic {topic:?}")
            }
            WriteKind::Group => write!(f, "offsets of group {group:?}"),
        }
    }
}

/// Identifies what a write contains: a range of sequences, and a digest of the records that have them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteContent {
    /// The first sequence.
    pub start: i64,
    /// The sequence after the last one.
    pub end: i64,
    /// The wrapping sum of one hash for each record. So the digests of a write's parts add up to its digest.
    pub digest: u64,
}

impl WriteContent {
    /// An offset. Any other offset for the same target replaces it.
    pub const OFFSET: WriteContent = WriteContent { start: 0, end: 1, digest: 0 };
    /// A content that no write replaces, such as records that cannot be read.
    pub const IRREPLACEABLE: WriteContent = WriteContent { start: 0, end: 0, digest: 0 };

    /// What is still missing of this refused content after `accepted` was written. `None` if nothing is.
    pub fn missing_after(self, accepted: WriteContent) -> Option<WriteContent> {
        if self == WriteContent::IRREPLACEABLE || !(accepted.start..accepted.end).contains(&self.start) {
            return Some(self);
        }
        if accepted == self {
            return None;
        }
        if accepted.start == self.start && accepted.end < self.end {
            let digest = self.digest.wrapping_sub(accepted.digest);
            return Some(WriteContent { start: accepted.end, end: self.end, digest });
        }
        // Other records have taken the sequences. A retry would be answered as their duplicate.
        Some(WriteContent::IRREPLACEABLE)
    }
}

/// A write of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionWrite {
    /// Where it goes.
    pub target: WriteTarget,
    /// What it contains.
    pub content: WriteContent,
}
