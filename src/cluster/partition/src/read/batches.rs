//! [`Batches`]: the result of a read, and how it is made from reads of the log.

use super::Read;
use crate::replicas::Partition;
use bytes::{Bytes, BytesMut};
use thalweg_log::{LogRead, ReadBound};
use thalweg_types::batch::{BatchHeader, BatchIter, empty_batch};
use thalweg_types::stored_read::Ends;
use thalweg_types::{LeaderEpoch, Offset, ProducerId};

/// How many reads of the log one call makes if there is no record for the reader.
const MAX_EMPTY_READS: usize = 64;

/// Whole batches of one partition, as stored.
#[derive(Debug)]
pub struct Batches {
    /// The batches in the order of their offsets. Empty if there is nothing for the reader before `next_offset`.
    pub pieces: Vec<Bytes>,
    /// The number of their records and markers, by their headers.
    pub records: u64,
    /// Where to continue. This may be above the end of the last batch.
    pub next_offset: Offset,
    /// The leader epoch of the last batch before `next_offset`. [`LeaderEpoch::NONE`] if nothing was read.
    pub last_epoch: LeaderEpoch,
    /// The offsets of the log at the time of the read.
    pub ends: Ends,
    /// The end of what this reader may read.
    pub readable_end: Offset,
    /// With [`ReadBound::StoredStable`]: the producer and first offset of each aborted transaction that has records
    /// or its marker in the batches.
    pub aborted: Vec<(ProducerId, Offset)>,
    /// Whether later batches must not be sent in the same answer.
    pub must_end: bool,
}

impl Batches {
    /// The size of the batches.
    pub fn bytes(&self) -> usize {
        self.pieces.iter().map(Bytes::len).sum()
    }

    /// Whether the reader may read more from `next_offset` on.
    pub fn has_more(&self) -> bool {
        self.next_offset < self.readable_end
    }

    /// Takes the batches as one piece. Copies them only if there are several.
    pub fn take_joined(&mut self) -> Bytes {
        if self.pieces.len() <= 1 {
            return self.pieces.pop().unwrap_or_default();
        }
        let mut all = BytesMut::with_capacity(self.bytes());
        self.pieces.drain(..).for_each(|piece| all.extend_from_slice(&piece));
        all.freeze()
    }

    /// Adds the result of the read that began at `next_offset`.
    pub fn append(&mut self, mut later: Batches) {
        // An answer has a batch without records only if it has no other one.
        match (self.records, later.records) {
            (0, _) if !later.pieces.is_empty() => self.pieces.clear(),
            (1.., 0) => later.pieces.clear(),
            _ => {}
        }
        self.pieces.append(&mut later.pieces);
        self.aborted.append(&mut later.aborted);
        self.records += later.records;
        self.last_epoch = self.last_epoch.max(later.last_epoch);
        (self.next_offset, self.ends) = (later.next_offset, later.ends);
        (self.readable_end, self.must_end) = (later.readable_end, later.must_end);
    }

    /// Sets the offsets to those that the log has now.
    pub fn update_ends(&mut self, partition: &Partition, bound: ReadBound) {
        self.ends = super::ends(partition);
        self.readable_end = self.ends.readable(bound.is_stable());
    }
}

/// Calls `read_log` with the next offset until it has records for the reader, or nothing more. `log_start` is the first
/// offset of the partition.
pub(super) fn collect<E>(
    wanted: Read,
    log_start: Offset,
    read_log: impl Fn(Offset) -> Result<LogRead, E>,
) -> Result<Batches, E> {
    let mut collector = Collector::new(wanted, log_start);
    loop {
        if let Some(batches) = collector.add(read_log(collector.at)?) {
            return Ok(batches);
        }
    }
}

/// Makes [`Batches`] from reads of a log.
///
/// A reader of stored batches gets none without records, because some of Kafka's clients stop at them or go back.
/// It gets one only if there is nothing else. Then the other clients need it to reach the end. A batch that is for one
/// queue counts as one without records.
pub(crate) struct Collector {
    /// Where the next read begins.
    pub at: Offset,
    bound: ReadBound,
    with_redriven_jobs: bool,
    log_start: Offset,
    last_epoch: LeaderEpoch,
    last_empty: Option<BatchHeader>,
    reads: usize,
}

impl Collector {
    pub fn new(Read { from, bound, with_redriven_jobs, .. }: Read, log_start: Offset) -> Collector {
        Collector {
            at: from,
            bound,
            with_redriven_jobs,
            log_start,
            last_epoch: LeaderEpoch::NONE,
            last_empty: None,
            reads: 0,
        }
    }

    /// Takes the next read. `None` if another one is needed.
    pub fn add(&mut self, mut read: LogRead) -> Option<Batches> {
        let is_cut = cut_at_lost_marker(&mut read);
        let hides_jobs = !self.with_redriven_jobs;
        let is_hidden = |header: &BatchHeader| hides_jobs && header.attributes.is_for_one_queue();
        let mut pieces = match self.bound.hides() {
            true => joined(runs_without(&read.data, is_hidden, &mut None)),
            false => {
                let is_empty = |header: &BatchHeader| header.record_count == 0 || is_hidden(header);
                runs_without(&read.data, is_empty, &mut self.last_empty)
            }
        };
        (self.last_epoch, self.reads) = (self.last_epoch.max(read.last_epoch), self.reads + 1);
        let LogRead { high_watermark, last_stable_offset, next_offset, .. } = read;
        if pieces.is_empty() && next_offset != self.at && self.reads < MAX_EMPTY_READS {
            self.at = next_offset;
            return None;
        }
        let ends = Ends { high_watermark, last_stable_offset, log_start_offset: self.log_start };
        let readable_end = ends.readable(self.bound.is_stable());
        let records = pieces.iter().map(|piece| count_records(piece)).sum();
        if pieces.is_empty() && (next_offset >= readable_end || self.reads == MAX_EMPTY_READS) {
            pieces.extend(
                self.last_empty
                    .map(|last| empty_batch(last.base_offset, last.last_offset(), last.leader_epoch)),
            );
        }
        // A later read of this answer would not notice that the marker of such a transaction is missing.
        let must_end = is_cut || read.aborted.iter().any(|aborted| aborted.last_offset >= next_offset);
        let aborted =
            read.aborted.iter().map(|aborted| (aborted.producer_id, aborted.first_offset)).collect();
        let last_epoch = self.last_epoch;
        Some(Batches { pieces, records, next_offset, last_epoch, ends, readable_end, aborted, must_end })
    }
}

/// Counts the records of whole batches by their headers.
fn count_records(batches: &[u8]) -> u64 {
    BatchIter::new(batches).flatten().map(|batch| u64::from(batch.header.record_count.unsigned_abs())).sum()
}

/// Makes one piece of several.
fn joined(pieces: Vec<Bytes>) -> Vec<Bytes> {
    if pieces.len() > 1 { vec![pieces.concat().into()] } else { pieces }
}

/// The runs of batches between those that are left out. `last_left_out` gets the header of the last of these.
fn runs_without(
    batches: &Bytes,
    is_left_out: impl Fn(&BatchHeader) -> bool,
    last_left_out: &mut Option<BatchHeader>,
) -> Vec<Bytes> {
    let (mut runs, mut start, mut end) = (Vec::new(), 0, 0);
    for header in BatchIter::new(batches).flatten().map(|batch| batch.header) {
        if is_left_out(&header) {
            runs.extend((start < end).then(|| batches.slice(start..end)));
            (start, *last_left_out) = (end + header.size(), Some(header));
        }
        end += header.size();
    }
    runs.extend((start < end).then(|| batches.slice(start..end)));
    runs
}

/// A reader drops the batches of a listed producer until it sees its marker. So if the marker of an aborted
/// transaction is missing, the answer must end there. Returns whether it must.
fn cut_at_lost_marker(read: &mut LogRead) -> bool {
    if read.aborted.is_empty() {
        return false;
    }
    let headers = Vec::from_iter(BatchIter::new(&read.data).flatten().map(|batch| batch.header));
    // No batch of the answer can be dropped for a transaction that ends before them.
    let first = headers.first().map_or(read.next_offset, |first| first.base_offset);
    read.aborted.retain(|aborted| aborted.last_offset >= first);
    let is_marker = |offset: Offset| {
        let at = headers.binary_search_by_key(&offset, |header| header.base_offset);
        at.is_ok_and(|at| headers[at].attributes.is_control() && headers[at].record_count > 0)
    };
    let ends = read.aborted.iter().map(|aborted| aborted.last_offset);
    let Some(lost) = ends.filter(|end| *end < read.next_offset && !is_marker(*end)).min() else {
        return false;
    };
    let kept = &headers[..headers.partition_point(|header| header.base_offset <= lost)];
    read.data.truncate(kept.iter().map(|header| header.size()).sum());
    read.next_offset = kept.last().map_or(first, |last| last.next_offset());
    true
}
