//! Keeps recently appended batches in memory until the log's followers have read them. The batches then need
//! not be read from the file (design/replication.md).
//!
//! ```text
//!   append ──► [ batch ][ batch ][ batch ]   the log's tail
//!                 ▲                  └ dropped when every follower that keeps up has read it
//!                 └ dropped first, from any log, when all tails together use too much memory
//! ```
//!
//! A tail is only a cache of the file's end. A reader that does not find a batch here reads the file.

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use thalweg_types::Offset;
use thalweg_types::batch::BatchHeader;

/// The limit for all tails of a process together, in bytes.
pub const DEFAULT_TAIL_BYTES: usize = 64 << 20;
/// The limit for the tail of one log, in bytes. A follower that is further behind reads the file.
const LOG_BYTES: usize = 16 << 20;
/// Batches below this size in bytes are copied, so that they do not keep the buffer of the transport alive.
const COPY_BELOW: usize = 16 << 10;
/// The memory that a batch counts as if it is not copied, in bytes. It keeps a buffer of the transport alive,
/// which holds one frame.
const PINNED_BYTES: usize = 260 << 10;
/// Memory per batch besides its bytes.
const OVERHEAD_BYTES: usize = 256;
/// The most batches in one read. With more small batches a read of the file is equally fast.
const MAX_BATCHES: usize = 512;
/// The budget's queue is cleaned up when it has more released entries than this.
const MAX_RELEASED_ENTRIES: usize = 64;

/// The memory limit for all tails together. The queue holds the batches, oldest first.
#[derive(Debug)]
pub(crate) struct TailBudget {
    max_bytes: usize,
    usage: Arc<Usage>,
    queue: Mutex<VecDeque<Arc<CachedBatch>>>,
}

#[derive(Debug, Default)]
struct Usage {
    bytes: AtomicUsize,
    batches: AtomicUsize,
}

/// One batch. Its log or the budget releases it.
#[derive(Debug)]
struct CachedBatch {
    charge: usize,
    usage: Arc<Usage>,
    parts: Mutex<Option<Parts>>,
}

/// The bytes of a batch: header and body, or both in one buffer.
#[derive(Debug, Clone)]
enum Parts {
    One(Bytes),
    Two(Bytes, Bytes),
}

impl CachedBatch {
    fn parts(&self) -> Option<Parts> {
        self.parts.lock().clone()
    }

    fn is_released(&self) -> bool {
        self.parts.lock().is_none()
    }

    fn release(&self) {
        if let Some(parts) = self.parts.lock().take() {
            self.usage.bytes.fetch_sub(self.charge, Ordering::Relaxed);
            self.usage.batches.fetch_sub(1, Ordering::Relaxed);
            drop(parts);
        }
    }
}

// === impl TailBudget ===

impl TailBudget {
    /// A budget of `max_bytes` for all tails.
    pub fn new(max_bytes: usize) -> Arc<TailBudget> {
        Arc::new(TailBudget { max_bytes, usage: Arc::default(), queue: Mutex::default() })
    }

    /// Bytes that the tails use.
    pub fn held_bytes(&self) -> usize {
        self.usage.bytes.load(Ordering::Relaxed)
    }

    fn keep(&self, charge: usize, parts: Parts) -> Arc<CachedBatch> {
        self.usage.bytes.fetch_add(charge, Ordering::Relaxed);
        self.usage.batches.fetch_add(1, Ordering::Relaxed);
        let cached =
            Arc::new(CachedBatch { charge, usage: Arc::clone(&self.usage), parts: Mutex::new(Some(parts)) });
        let mut queue = self.queue.lock();
        queue.push_back(Arc::clone(&cached));
        while queue.front().is_some_and(|oldest| self.held_bytes() > self.max_bytes || oldest.is_released()) {
            if let Some(oldest) = queue.pop_front() {
                oldest.release();
            }
        }
        if queue.len() > 2 * self.usage.batches.load(Ordering::Relaxed) + MAX_RELEASED_ENTRIES {
            queue.retain(|cached| !cached.is_released());
        }
        cached
    }
}

/// The tail of one log.
#[derive(Debug)]
pub(crate) struct Tail {
    budget: Arc<TailBudget>,
    /// The number of readers. A log without followers needs no lock.
    readers: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    // Consecutive batches without gaps.
    batches: VecDeque<Batch>,
    charged: usize,
    readers: Vec<Reader>,
    next_reader: u64,
}

#[derive(Debug)]
struct Batch {
    base: Offset,
    next: Offset,
    size: usize,
    cached: Arc<CachedBatch>,
}

#[derive(Debug)]
struct Reader {
    id: u64,
    // The offset of its next read.
    next: Offset,
}

/// Whole batches from a tail.
#[derive(Debug)]
pub(crate) struct TailPiece {
    pub data: Vec<Bytes>,
    pub next_offset: Offset,
}

impl Tail {
    pub fn new(budget: Arc<TailBudget>) -> Tail {
        Tail { budget, readers: AtomicUsize::new(0), state: Mutex::default() }
    }

    /// Registers a follower that will read from `next` on. Returns its id.
    pub fn add_reader(&self, next: Offset) -> u64 {
        let mut state = self.state.lock();
        let id = state.next_reader;
        state.next_reader += 1;
        state.readers.push(Reader { id, next });
        self.readers.store(state.readers.len(), Ordering::Release);
        id
    }

    /// The next offset of the follower that is furthest behind.
    pub fn slowest_reader(&self) -> Option<Offset> {
        self.state.lock().readers.iter().map(|reader| reader.next).min()
    }

    /// Removes a follower.
    pub fn remove_reader(&self, id: u64) {
        let mut state = self.state.lock();
        state.readers.retain(|reader| reader.id != id);
        self.readers.store(state.readers.len(), Ordering::Release);
        if state.readers.is_empty() {
            state.clear();
        } else {
            state.drop_read();
        }
    }

    /// Keeps a batch that was just written at the log's end. The caller holds the append lock.
    pub fn push(&self, header: &BatchHeader, header_bytes: &[u8], body: impl FnOnce() -> Bytes) {
        if self.readers.load(Ordering::Acquire) == 0 {
            return;
        }
        let body = body();
        let size = header_bytes.len() + body.len();
        let (charge, parts) = if size < COPY_BELOW {
            (size, Parts::One([header_bytes, &body].concat().into()))
        } else {
            (size.max(PINNED_BYTES), Parts::Two(Bytes::copy_from_slice(header_bytes), body))
        };
        let cached = self.budget.keep(charge + OVERHEAD_BYTES, parts);
        let mut state = self.state.lock();
        // The last reader may have left meanwhile.
        if state.readers.is_empty() {
            cached.release();
            return;
        }
        if state.batches.back().is_some_and(|last| last.next != header.base_offset) {
            state.clear();
        }
        state.charged += cached.charge;
        state.batches.push_back(Batch { base: header.base_offset, next: header.next_offset(), size, cached });
        while state.charged > LOG_BYTES && state.batches.len() > 1 {
            state.drop_first();
        }
    }

    /// Whole batches from the one that contains `from`, up to `end`. At most `max_bytes`, but at least one
    /// batch. `None` if the batch that contains `from` is not in memory.
    pub fn read(&self, reader: u64, from: Offset, max_bytes: usize, end: Offset) -> Option<TailPiece> {
        let mut state = self.state.lock();
        state.set_next(reader, from);
        let first = state.batches.partition_point(|batch| batch.next <= from);
        let mut piece = TailPiece { data: Vec::new(), next_offset: from };
        let mut bytes = 0;
        for batch in state.batches.range(first..).take(MAX_BATCHES) {
            let too_much = bytes > 0 && bytes + batch.size > max_bytes;
            if batch.base > piece.next_offset || batch.next > end || too_much {
                break;
            }
            // The budget may have released the batch.
            let Some(parts) = batch.cached.parts() else { break };
            match parts {
                Parts::One(all) => piece.data.push(all),
                Parts::Two(header, body) => piece.data.extend([header, body]),
            }
            bytes += batch.size;
            piece.next_offset = batch.next;
        }
        if piece.data.is_empty() {
            return None;
        }
        state.set_next(reader, piece.next_offset);
        Some(piece)
    }

    /// Reports that a follower reads the file from `from` on.
    pub fn reads_file(&self, reader: u64, from: Offset) {
        self.state.lock().set_next(reader, from);
    }

    /// Drops all batches, because the log's end is about to change, or because followers may no longer read
    /// from memory.
    pub fn clear(&self) {
        self.state.lock().clear();
    }
}

impl State {
    fn set_next(&mut self, reader: u64, next: Offset) {
        if let Some(reader) = self.readers.iter_mut().find(|known| known.id == reader) {
            reader.next = next;
        }
        self.drop_read();
    }

    /// Drops the batches that every follower that keeps up has read. A follower that is further behind than
    /// the tail does not count. It reads the file until it catches up.
    fn drop_read(&mut self) {
        while let Some(first) = self.batches.front() {
            let keeping_up = self.readers.iter().filter(|reader| reader.next >= first.base);
            let slowest = keeping_up.map(|reader| reader.next).min();
            if slowest.is_some_and(|slowest| slowest >= first.next) || first.cached.is_released() {
                self.drop_first();
            } else {
                break;
            }
        }
    }

    fn drop_first(&mut self) {
        if let Some(first) = self.batches.pop_front() {
            self.charged -= first.cached.charge;
            first.cached.release();
        }
    }

    fn clear(&mut self) {
        while !self.batches.is_empty() {
            self.drop_first();
        }
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests;
