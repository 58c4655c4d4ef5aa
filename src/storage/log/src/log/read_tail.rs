//! Reads for followers. Recently appended batches come from memory, all others from the file.

use super::{Lifecycle, Log, LogRead, ReadBound};
use crate::error::ReadError;
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::Offset;

/// A follower that reads the log. While it exists, batches that it has not read yet stay in memory, within
/// limits.
#[derive(Debug)]
pub struct TailReader {
    log: Arc<Log>,
    id: u64,
}

/// The result of a read for a follower. Like [`LogRead`], but with the bytes in pieces.
#[derive(Debug, Clone)]
pub struct TailRead {
    /// Whole batches, one after the other. The pieces may be cut anywhere.
    pub data: Vec<Bytes>,
    /// The offset after `data`, where the next read starts.
    pub next_offset: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The first offset of the log.
    pub log_start_offset: Offset,
    /// The log's end.
    pub log_end_offset: Offset,
}

impl TailRead {
    /// The size of `data` in bytes.
    pub fn bytes(&self) -> usize {
        self.data.iter().map(Bytes::len).sum()
    }
}

impl Log {
    /// Registers a follower that will read from `next` on.
    pub fn tail_reader(self: &Arc<Log>, next: Offset) -> TailReader {
        TailReader { id: self.tail.add_reader(next), log: Arc::clone(self) }
    }

    /// Bytes of memory that the tails of all logs use, including the buffers that they keep alive.
    pub fn tail_bytes(&self) -> usize {
        self.memory.tails.held_bytes()
    }
}

impl TailReader {
    /// Reads like [`Log::read`] with [`ReadBound::LogEnd`] and at least one batch. Batches that are still in
    /// memory are not copied.
    pub fn read(&self, from: Offset, max_bytes: usize) -> Result<TailRead, ReadError> {
        if let Some(read) = self.read_memory(from, max_bytes) {
            return Ok(read);
        }
        self.log.tail.reads_file(self.id, from);
        let read = self.log.read(from, max_bytes, ReadBound::LogEnd, true)?;
        self.log.check_no_copy_is_needed(from, &read.data)?;
        let LogRead { data, next_offset, high_watermark, log_start_offset, log_end_offset, .. } = read;
        let data = if data.is_empty() { Vec::new() } else { vec![data] };
        Ok(TailRead { data, next_offset, high_watermark, log_start_offset, log_end_offset })
    }

    fn read_memory(&self, from: Offset, max_bytes: usize) -> Option<TailRead> {
        let log = &*self.log;
        let generation = log.generation.load(Ordering::Acquire);
        if !generation.is_multiple_of(2) || log.lifecycle() == Lifecycle::Deleted {
            return None;
        }
        // Read the offsets in the same order as [`Log::read`].
        let (high_watermark, log_end_offset) = (log.high_watermark(), log.log_end_offset());
        let log_start_offset = log.log_start_offset();
        if from < log_start_offset || from >= log_end_offset {
            return None;
        }
        let piece = log.tail.read(self.id, from, max_bytes, log_end_offset)?;
        // A truncation that started meanwhile may remove the batches that were found.
        if log.generation.load(Ordering::Acquire) != generation {
            return None;
        }
        let (data, next_offset) = (piece.data, piece.next_offset);
        Some(TailRead { data, next_offset, high_watermark, log_start_offset, log_end_offset })
    }
}

impl Drop for TailReader {
    fn drop(&mut self) {
        self.log.tail.remove_reader(self.id);
    }
}
