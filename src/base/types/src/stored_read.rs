//! A read of batches as they are stored, with the markers of transactions and with aborted records. The reader
//! leaves out what it must not see. Kafka's clients read like this.

use crate::{BrokerId, Offset, ProducerId, TopicId};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// What to read, and how long to wait for it.
#[derive(Debug, Clone)]
pub struct StoredFetch {
    /// What the read does with the session of its connection.
    pub session: SessionStep,
    /// The partitions to read. Those that come first get their bytes first. In a session: those that are new or have
    /// changed.
    pub partitions: Vec<(PartitionName, WantedPartition)>,
    /// The partitions that leave the session.
    pub forgotten: Vec<PartitionName>,
    /// The reader's rack. If it has one, followers serve it too.
    pub rack: Option<String>,
    /// Whether to stop before the first open transaction, and to list the aborted ones.
    pub committed_only: bool,
    /// Whether the reader also gets the batches that are for one queue. A mirror needs them.
    pub with_redriven_jobs: bool,
    /// The read waits until it has this many bytes.
    pub min_bytes: usize,
    /// The most bytes of all partitions. The first batch may be larger.
    pub max_bytes: usize,
    /// The longest wait for `min_bytes`.
    pub max_wait: Duration,
}

/// What a read does with the fetch session of its connection (KIP-227).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionStep {
    /// Nothing. The read names all its partitions.
    Without,
    /// Ends it. The read names all its partitions.
    End,
    /// Replaces it by one with the partitions of the read, if the broker has room for that.
    Begin,
    /// Changes and reads its partitions. The answer has only those with news.
    Continue,
}

/// A topic as a reader names it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TopicKey {
    /// By its name.
    Name(Arc<str>),
    /// By its id.
    Id(TopicId),
}

/// A topic and the number of a partition.
pub type PartitionName = (TopicKey, i32);

/// Where to read a partition.
#[derive(Debug, Clone, Copy)]
pub struct WantedPartition {
    /// The first offset.
    pub offset: Offset,
    /// The epoch in which the reader believes the broker to lead. `None`: it is not checked.
    pub leader_epoch: Option<i32>,
    /// The most bytes of this partition.
    pub max_bytes: usize,
}

/// The answer to a [`StoredFetch`]. `E` says why a partition cannot be read.
#[derive(Debug)]
pub struct StoredAnswer<E> {
    /// Whether the session exists after this read.
    pub has_session: bool,
    /// The result for each partition, or in a session for each one with news.
    pub partitions: Vec<(PartitionName, Result<StoredPartition, E>)>,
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
    /// The follower at which the reader should go on. There are no batches then.
    pub preferred_replica: Option<BrokerId>,
    /// Only for a mirror: how long ago the last batch was written, as retention counts it, in milliseconds.
    pub age_ms: Option<i64>,
}

impl StoredPartition {
    /// A partition of which nothing is known.
    pub fn unknown() -> StoredPartition {
        StoredPartition {
            batches: Vec::new(),
            aborted: None,
            ends: Ends::UNKNOWN,
            preferred_replica: None,
            age_ms: None,
        }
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
