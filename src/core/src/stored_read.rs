//! A read of batches as they are stored, with the markers of transactions and with aborted records. The reader
//! leaves out what it must not see. Kafka's clients read like this.

use crate::{Offset, ProducerId, TopicId};
use bytes::Bytes;
use std::time::Duration;

/// What to read, and how long to wait for it.
#[derive(Debug, Clone)]
pub struct StoredFetch {
    /// The topics. Those that come first get their bytes first.
    pub topics: Vec<WantedTopic>,
    /// Whether to stop before the first open transaction, and to list the aborted ones.
    pub committed_only: bool,
    /// The read waits until it has this many bytes.
    pub min_bytes: usize,
    /// The most bytes of all partitions. The first batch may be larger.
    pub max_bytes: usize,
    /// The longest wait for `min_bytes`.
    pub max_wait: Duration,
}

/// The partitions of one topic to read.
#[derive(Debug, Clone)]
pub struct WantedTopic {
    /// The topic's name.
    pub name: String,
    /// The id that the topic must have. `None`: it is not checked.
    pub id: Option<TopicId>,
    /// Its partitions.
    pub partitions: Vec<WantedPartition>,
}

/// Where to read a partition.
#[derive(Debug, Clone, Copy)]
pub struct WantedPartition {
    /// The partition's number.
    pub partition: i32,
    /// The first offset.
    pub offset: Offset,
    /// The epoch in which the reader believes the broker to lead. `None`: it is not checked.
    pub leader_epoch: Option<i32>,
    /// The most bytes of this partition.
    pub max_bytes: usize,
}

/// What was read from a partition.
#[derive(Debug, Clone)]
pub struct StoredPartition {
    /// Whole batches in the order of their offsets, in several pieces.
    pub batches: Vec<Bytes>,
    /// The producer and the first offset of each aborted transaction that has records or its marker in the
    /// batches. `None` unless the reader wants only committed records.
    pub aborted: Option<Vec<(ProducerId, Offset)>>,
    /// The offsets of the log.
    pub ends: Ends,
}

impl StoredPartition {
    /// A partition of which nothing is known.
    pub fn unknown() -> StoredPartition {
        StoredPartition { batches: Vec::new(), aborted: None, ends: Ends::UNKNOWN }
    }
}

/// Where a log begins and ends for its readers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ends {
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The first offset that still exists.
    pub log_start_offset: Offset,
}

impl Ends {
    /// None of the offsets is known.
    pub const UNKNOWN: Ends = Ends {
        high_watermark: Offset::NONE,
        last_stable_offset: Offset::NONE,
        log_start_offset: Offset::NONE,
    };

    /// The end of what a reader may read.
    pub fn readable(self, committed_only: bool) -> Offset {
        if committed_only { self.last_stable_offset } else { self.high_watermark }
    }
}
