//! [`Cache`]: recently decoded records. Workers often take the records of one batch one by one, and the batch
//! must not be read and decompressed for each.

use crate::read::Chunk;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::internal::v1::QueuedPartition;
use thalweg_types::Offset;
use tokio::time::Instant;

/// The maximum size of all entries.
const MAX_BYTES: usize = 64 << 20;
/// The maximum number of entries. A lookup visits all of them.
const MAX_ENTRIES: usize = 128;
/// How long an entry is used. Records may be deleted meanwhile.
const LIFETIME: Duration = Duration::from_secs(2);

/// The newest decoded chunks of all partitions. Entries expire in the order of their insertion, and a lookup
/// matches a range of offsets, so this is a FIFO queue and not an LRU map.
#[derive(Default)]
pub struct Cache(Mutex<VecDeque<Entry>>);

struct Entry {
    partition: QueuedPartition,
    /// The version of the partition's log that the coordinator has named.
    log_version: u64,
    chunk: Arc<Chunk>,
    expires_at: Instant,
}

impl Cache {
    /// The newest chunk that covers the offset.
    pub fn find(&self, partition: &QueuedPartition, log_version: u64, offset: Offset) -> Option<Arc<Chunk>> {
        let entries = self.unexpired();
        let entry = entries.iter().rfind(|entry| {
            entry.log_version == log_version
                && entry.chunk.offsets.contains(&offset)
                && entry.partition == *partition
        })?;
        Some(Arc::clone(&entry.chunk))
    }

    /// Adds a chunk, and evicts the oldest ones if necessary.
    pub fn add(&self, partition: &QueuedPartition, log_version: u64, chunk: Arc<Chunk>) {
        let mut entries = self.unexpired();
        let expires_at = Instant::now() + LIFETIME;
        entries.push_back(Entry { partition: partition.clone(), log_version, chunk, expires_at });
        let mut bytes: usize = entries.iter().map(|entry| entry.chunk.bytes).sum();
        while (bytes > MAX_BYTES || entries.len() > MAX_ENTRIES)
            && let Some(oldest) = entries.pop_front()
        {
            bytes -= oldest.chunk.bytes;
        }
    }

    /// Locks the entries, and removes those that have expired.
    fn unexpired(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        let mut entries = self.0.lock();
        let now = Instant::now();
        let expired = entries.partition_point(|entry| entry.expires_at <= now);
        entries.drain(..expired);
        entries
    }
}
