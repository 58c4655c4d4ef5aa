//! Reads batches as they are stored, for readers that leave out markers and aborted records themselves.

use super::{MAX_HIDDEN_READS, ReadLimits, count_records};
use crate::errors;
use crate::replicas::Partition;
use bytes::Bytes;
use thalweg_core::Offset;
use thalweg_core::batch::{BatchHeader, BatchIter, compressed_empty_batch};
use thalweg_core::stored_read::StoredPartition;
use thalweg_log::{LogRead, ReadBound};
use thalweg_proto::ApiError;

/// How far a read has come.
#[derive(Debug, Clone, Copy)]
pub struct StoredRead {
    /// The bytes of the batches.
    pub bytes: usize,
    /// The number of their records.
    pub records: u64,
    /// Where to continue.
    pub next_offset: Offset,
    /// Whether the reader may read more from there.
    pub has_more: bool,
    /// Whether no further batch may be added to this answer.
    pub must_end: bool,
}

/// Reads batches from `from` on, and adds them to `found`. Blocks for file I/O. The caller counts them as
/// traffic if it sends them.
///
/// Batches without records are left out, because some of Kafka's clients stop at them or go back. An answer has
/// one only if it would be empty otherwise. Then the other clients need it to reach the end.
///
/// Errors: as [`read_batches`](super::read_batches).
pub fn read_stored(
    partition: &Partition,
    from: Offset,
    committed_only: bool,
    limits: ReadLimits,
    found: &mut StoredPartition,
) -> Result<StoredRead, ApiError> {
    let log = partition.log();
    let (mut at, mut last_empty, mut reads) = (from, None, 0);
    let (read, is_cut, mut pieces) = loop {
        let read = log.read(at, limits.max_bytes, bound(committed_only), limits.whole_first);
        let mut read = read.map_err(|error| errors::of_read(&error, log.high_watermark()))?;
        let is_cut = cut_at_lost_marker(&mut read);
        let pieces = without_empty_batches(&read.data, &mut last_empty);
        reads += 1;
        if !pieces.is_empty()
            || !found.batches.is_empty()
            || read.data.is_empty()
            || reads == MAX_HIDDEN_READS
        {
            break (read, is_cut, pieces);
        }
        at = read.next_offset;
    };
    let records = pieces.iter().map(|piece| count_records(piece)).sum();
    if let Some(header) = last_empty.filter(|_| pieces.is_empty() && found.batches.is_empty()) {
        let is_at_end = read.next_offset >= readable_end(&read, committed_only);
        pieces.extend((is_at_end || reads == MAX_HIDDEN_READS).then(|| compressed_empty_batch(header)));
    }
    // A later read of this answer would not notice that the marker of such a transaction is missing.
    let ends_in_aborted = read.aborted.iter().any(|aborted| aborted.last_offset >= read.next_offset);
    if committed_only {
        let listed = found.aborted.get_or_insert_default();
        listed.extend(read.aborted.iter().map(|aborted| (aborted.producer_id, aborted.first_offset)));
        // Some clients need this order.
        listed.sort_unstable_by_key(|(producer, first_offset)| (*first_offset, *producer));
        listed.dedup();
    }
    found.high_watermark = read.high_watermark;
    found.last_stable_offset = read.last_stable_offset;
    found.log_start_offset = read.log_start_offset;
    let bytes = pieces.iter().map(Bytes::len).sum();
    found.batches.extend(pieces);
    Ok(StoredRead {
        bytes,
        records,
        next_offset: read.next_offset,
        has_more: read.next_offset < readable_end(&read, committed_only),
        must_end: is_cut || ends_in_aborted,
    })
}

fn readable_end(read: &LogRead, committed_only: bool) -> Offset {
    if committed_only { read.last_stable_offset } else { read.high_watermark }
}

/// The runs of batches that have records. `last_empty` gets the header of the last batch that has none.
fn without_empty_batches(batches: &Bytes, last_empty: &mut Option<BatchHeader>) -> Vec<Bytes> {
    let (mut runs, mut start, mut end) = (Vec::new(), 0, 0);
    for header in BatchIter::new(batches).flatten().map(|batch| batch.header) {
        if header.record_count == 0 {
            runs.extend((start < end).then(|| batches.slice(start..end)));
            (start, *last_empty) = (end + header.size(), Some(header));
        }
        end += header.size();
    }
    runs.extend((start < end).then(|| batches.slice(start..end)));
    runs
}

/// Sets the offsets in `found` to those that the log has now. Returns the end of what the reader may read.
pub fn update_ends(partition: &Partition, committed_only: bool, found: &mut StoredPartition) -> Offset {
    let log = partition.log();
    (found.last_stable_offset, found.high_watermark) = (log.last_stable_offset(), log.high_watermark());
    found.log_start_offset = log.log_start_offset();
    if committed_only { found.last_stable_offset } else { found.high_watermark }
}

fn bound(committed_only: bool) -> ReadBound {
    if committed_only { ReadBound::StoredStable } else { ReadBound::Stored }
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
