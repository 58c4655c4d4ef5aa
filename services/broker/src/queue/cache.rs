//! [`Cache`]: records that were decoded a moment ago. Workers often take the records of one batch one by one, and
//! the batch must not be read and decompressed for each.

use super::read::Piece;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use thalweg_proto::internal::v1::QueuedPartition;
use tokio::time::Instant;

/// The most bytes of all entries.
const MAX_BYTES: usize = 64 << 20;
/// The most entries. A look-up visits all of them.
const MAX_ENTRIES: usize = 128;
/// How long an entry is used. Records may be deleted meanwhile.
const LIFETIME: Duration = Duration::from_secs(2);

/// A partition, and the version of its log that the coordinator has named.
pub type Source<'a> = (&'a QueuedPartition, u64);

/// The newest decoded pieces of all partitions.
#[derive(Default)]
pub struct Cache(Mutex<VecDeque<Entry>>);

struct Entry {
    partition: QueuedPartition,
    version: u64,
    piece: Arc<Piece>,
    until: Instant,
}

impl Cache {
    /// A piece that covers the offset.
    pub fn find(&self, (partition, version): Source<'_>, offset: i64) -> Option<Arc<Piece>> {
        let is_meant = |entry: &&Entry| {
            entry.version == version && entry.piece.offsets.contains(&offset) && entry.partition == *partition
        };
        self.current().iter().rfind(is_meant).map(|entry| Arc::clone(&entry.piece))
    }

    /// Adds a piece, and drops the oldest ones if necessary.
    pub fn add(&self, (partition, version): Source<'_>, piece: Arc<Piece>) {
        let mut entries = self.current();
        entries.push_back(Entry {
            partition: partition.clone(),
            version,
            piece,
            until: Instant::now() + LIFETIME,
        });
        let mut bytes: usize = entries.iter().map(|entry| entry.piece.bytes).sum();
        while bytes > MAX_BYTES || entries.len() > MAX_ENTRIES {
            bytes -= entries.pop_front().map_or(bytes, |entry| entry.piece.bytes);
        }
    }

    fn current(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        // The list is valid after each step, so a poisoned lock can be used.
        let (mut entries, now) = (self.0.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        let expired = entries.partition_point(|entry| entry.until <= now);
        entries.drain(..expired);
        entries
    }
}
