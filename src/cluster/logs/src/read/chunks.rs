//! [`Chunks`]: reads the partitions of a stream in turns, one message at a time.

use super::confirm_leader::Refusal;
use super::reader::{Key, Reader, Wanted};
use super::{Amount, Chunk, Format, ReadOptions};
use crate::local::LocalBroker;
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use thalweg_partition::read::{Batches, ReadLimits};
use thalweg_proto::ApiError;
use thalweg_types::Offset;
use thalweg_types::batch::BatchIter;

/// How many bytes of scratch memory a thread keeps between two reads. A larger buffer is freed.
const MAX_KEPT_SCRATCH: usize = 4 << 20;

thread_local! {
    /// Holds decompressed batches. The streams share it, so that one that waits holds no buffer.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The partitions of one stream.
pub struct Chunks {
    options: ReadOptions,
    reader: Reader<Assigned>,
    by_name: HashMap<(String, i32), Key>,
}

/// A partition of a stream.
#[derive(Debug, Clone)]
pub struct Assigned {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub index: i32,
    /// The caller's number of the assignment.
    pub tag: u64,
}

impl Chunks {
    /// A stream without partitions.
    pub fn new(local: Arc<LocalBroker>, options: ReadOptions) -> Chunks {
        Chunks { options, reader: Reader::new(local, options.bound), by_name: HashMap::new() }
    }

    /// Sets the caller's rack. Empty if it is not known.
    pub fn set_rack(&mut self, rack: &str) {
        self.reader.set_rack(rack);
    }

    /// The number of assigned partitions.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether this partition is assigned.
    pub fn has(&self, topic: &str, index: i32) -> bool {
        self.by_name.contains_key(&(topic.to_owned(), index))
    }

    /// Reads a partition. Ends an earlier assignment of it, also after an error.
    pub fn assign(&mut self, wanted: Wanted<'_>, tag: u64) -> Result<(), ApiError> {
        let topic = wanted.topic.to_owned();
        let index = wanted.partition;
        self.unassign(&topic, index);
        let key = self.reader.add(wanted, Assigned { topic: topic.clone(), index, tag })?;
        self.by_name.insert((topic, index), key);
        Ok(())
    }

    /// Stops reading a partition. Does nothing if it is not assigned.
    pub fn unassign(&mut self, topic: &str, index: i32) {
        if let Some(key) = self.by_name.remove(&(topic.to_owned(), index)) {
            self.reader.remove(key);
        }
    }

    /// Waits until [`next`](Chunks::next) may have something. Cancel safe.
    pub async fn changed(&mut self) {
        self.reader.changed().await;
    }

    /// The data or the error of the next partition that has one; `None` if there is none at the moment. After
    /// an error, the partition is not assigned any more. A chunk can have no records and only a higher
    /// offset: after the last batch that the reader must not see, and in a long aborted transaction.
    pub fn next(&mut self, max_bytes: usize, max_records: u64) -> Option<(Assigned, Result<Chunk, Refusal>)> {
        let limits = match self.options.format {
            Format::Offsets => ReadLimits { max_bytes: 0, whole_first: false },
            Format::Records | Format::Batches => ReadLimits { max_bytes, whole_first: true },
        };
        self.reader.take_notifications();
        loop {
            let Some((key, result)) = self.reader.take_finished() else {
                match self.reader.begin_next(|_, _| limits) {
                    true => continue,
                    false => return None,
                }
            };
            let amount = Amount { max_bytes, max_records };
            match result.and_then(|batches| Ok(self.chunk(key, batches, amount)?)) {
                Ok(None) => {}
                Ok(Some(chunk)) => return Some((self.reader.value(key).clone(), Ok(chunk))),
                Err(refusal) => {
                    let assigned = self.reader.remove(key);
                    self.by_name.remove(&(assigned.topic.clone(), assigned.index));
                    return Some((assigned, Err(refusal)));
                }
            }
        }
    }

    /// Converts what was read, and moves the partition's offset. `None` if there is nothing to send.
    fn chunk(&mut self, key: Key, mut batches: Batches, amount: Amount) -> Result<Option<Chunk>, ApiError> {
        let from = self.reader.offset(key);
        let has_batches = !batches.pieces.is_empty();
        let is_plain = self.options.format == Format::Records;
        if is_plain {
            keep_first_epoch(&mut batches, from);
        }
        let chunk = SCRATCH.with_borrow_mut(|scratch| {
            let chunk = Chunk::of(self.reader.partition(key), batches, from, &self.options, amount, scratch);
            if scratch.capacity() > MAX_KEPT_SCRATCH {
                *scratch = Vec::new();
            }
            chunk
        })?;
        if chunk.next_offset == from {
            return Ok(None);
        }
        self.reader.advance(key, chunk.next_offset, chunk.bytes);
        if chunk.has_more {
            self.reader.read_again(key);
        }
        // Batches may have no records from the offset on. The next ones follow at once.
        let is_empty = is_plain && has_batches && chunk.records == 0 && chunk.lost.is_empty();
        Ok(if is_empty && chunk.has_more { None } else { Some(chunk) })
    }
}

/// Drops the batches after those of the first leader epoch. Plain records have no epoch of their own, and a
/// reader needs it to tell a record that it has handled from one that has replaced it.
fn keep_first_epoch(read: &mut Batches, from: Offset) {
    let [data] = &mut read.pieces[..] else { return };
    let mut headers = BatchIter::new(data).map_while(Result::ok).map(|batch| batch.header).peekable();
    let first = headers.peek().map(|header| header.leader_epoch);
    let Some(epoch) = first.filter(|epoch| *epoch != read.last_epoch) else { return };
    let (len, next_offset) = headers
        .take_while(|header| header.leader_epoch == epoch)
        .fold((0, from), |(len, _), header| (len + header.size(), header.next_offset()));
    if next_offset > from {
        data.truncate(len);
        read.next_offset = next_offset;
        read.last_epoch = epoch;
    }
}
