//! [`TierReader`]: reads uploaded records by offset and by time.

use crate::bundle::{Chunk, Index, decode_aborted};
use crate::cache::Cache;
use crate::encoding::Extent;
use crate::{EndState, Manifest, Segment, TierError};
use bytes::Bytes;
use object_store::ObjectStore;
use std::sync::Arc;
use thalweg_core::batch::{BatchError, BatchIter};
use thalweg_core::{LeaderEpoch, Offset, Timestamp};
use thalweg_log::AbortedTransaction;
use thalweg_runtime::blocking;

/// How many chunks are downloaded ahead of a reader.
const CHUNKS_AHEAD: usize = 4;
/// The largest size to which a stored batch may decompress, as in a local log.
const MAX_INFLATED_BYTES: usize = 256 << 20;

/// The place and the limits of a read.
#[derive(Debug, Clone, Copy)]
pub struct Read {
    /// The first offset.
    pub from: Offset,
    /// Batches that end after this offset are left out.
    pub end: Offset,
    /// The most bytes of batches.
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger than `max_bytes`.
    pub whole_first: bool,
    /// Whether the reader needs the aborted transactions.
    pub needs_aborted: bool,
}

/// The result of a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierRead {
    /// Whole batches as they were stored, from the first one that ends after the requested offset. Empty if that one is
    /// too large, or if its chunk has no record from the offset on.
    pub data: Bytes,
    /// Where the next read begins.
    pub next_offset: Offset,
    /// The leader epoch of the last batch. [`LeaderEpoch::NONE`] if there is none.
    pub last_epoch: LeaderEpoch,
    /// If the reader needs them: the aborted transactions that are open in `data`, or end there.
    pub aborted: Vec<AbortedTransaction>,
}

/// The reads of all partitions of a broker. Cheap to clone.
#[derive(Clone)]
pub struct TierReader {
    chunks: Arc<Cache>,
    /// Indexes have their own memory, so that a chunk does not push out the index that leads to it.
    bundles: Arc<Cache>,
}

impl TierReader {
    /// Reads from this store, whose requests must have a time limit. Running downloads and what is kept of them have at
    /// most `memory_bytes`, or one chunk and one range of a bundle.
    pub fn new(store: Arc<dyn ObjectStore>, memory_bytes: usize) -> TierReader {
        let of_bundles = memory_bytes / 4;
        TierReader {
            chunks: Cache::new(Arc::clone(&store), memory_bytes - of_bundles),
            bundles: Cache::new(store, of_bundles),
        }
    }

    /// The bytes of running downloads and kept chunks.
    pub fn memory_bytes(&self) -> usize {
        self.chunks.bytes() + self.bundles.bytes()
    }

    /// Reads batches of one chunk. If the future is dropped, the download goes on for the next call.
    pub async fn read(&self, manifest: &Manifest, wanted: Read) -> Result<TierRead, TierError> {
        let (from, start, end) = (wanted.from, manifest.start(), manifest.end());
        let Some((segment, later)) = manifest.segments_from(from).split_first().filter(|_| from >= start)
        else {
            return Err(TierError::OutOfRange { requested: from, start, end });
        };
        let index = self.index(segment).await?;
        let at = index.chunks.partition_point(|chunk| chunk.end <= from);
        let chunk = index.chunks.get(at).ok_or_else(|| TierError::Damaged(segment.id.bundle_key()))?;
        let aborted = async {
            match wanted.needs_aborted {
                true => self.in_bundle(segment, chunk.aborted, decode_aborted).await,
                false => Ok(Vec::new()),
            }
        };
        // A reader that arrives at the first record of a chunk probably reads in order.
        let is_in_order =
            from == at.checked_sub(1).map_or(segment.id.base, |before| index.chunks[before].end);
        let ahead = async {
            if is_in_order {
                self.read_ahead(segment, &index.chunks[at + 1..], later, wanted.needs_aborted);
            }
            Ok(())
        };
        let (batches, mut aborted, ()) =
            futures_util::try_join!(self.batches(segment, chunk), aborted, ahead)?;
        let mut read =
            select(&batches, chunk.end, wanted).map_err(|_| TierError::Damaged(segment.id.log_key()))?;
        aborted.retain(|one| {
            !read.data.is_empty() && one.last_offset >= from && one.first_offset < read.next_offset
        });
        read.aborted = aborted;
        Ok(read)
    }

    /// Begins the downloads of the next chunks: first `rest` of this segment, then those of the `later` ones.
    fn read_ahead(&self, segment: &Segment, rest: &[Chunk], later: &[Segment], needs_aborted: bool) {
        let mut chunks = Vec::from_iter(rest.iter().take(2 * CHUNKS_AHEAD).map(|chunk| (segment, *chunk)));
        // The indexes are wanted twice as far ahead, so that they are there when their chunks are due.
        let (mut covered, mut are_known) = (chunks.len(), true);
        for segment in later {
            if covered >= 2 * CHUNKS_AHEAD {
                break;
            }
            covered += Index::count_chunks(segment.index);
            let index =
                self.bundles.read_ahead(&(segment.id.bundle_key(), segment.index)).and_then(Index::decode);
            are_known &= index.is_some();
            let known = index.filter(|_| are_known).into_iter().flat_map(|index| index.chunks);
            chunks.extend(known.map(|chunk| (segment, chunk)));
        }
        for (segment, chunk) in chunks.into_iter().take(CHUNKS_AHEAD) {
            self.chunks.read_ahead(&(segment.id.log_key(), chunk.batches));
            if needs_aborted {
                self.bundles.read_ahead(&(segment.id.bundle_key(), chunk.aborted));
            }
        }
    }

    /// The first record, by offset, with a timestamp at or after `at`.
    pub async fn offset_for_timestamp(
        &self,
        manifest: &Manifest,
        at: Timestamp,
    ) -> Result<Option<(Offset, Timestamp)>, TierError> {
        let start = manifest.start();
        for segment in manifest.segments().iter().filter(|segment| segment.max_timestamp >= at) {
            let index = self.index(segment).await?;
            for chunk in index.chunks.iter().filter(|chunk| chunk.max_timestamp >= at && chunk.end > start) {
                let batches = self.batches(segment, chunk).await?;
                let found = blocking::run(move || first_record(&batches, start, at)).await;
                let found = found.map_err(|error| TierError::Unavailable(error.to_string()))?;
                if let Some(found) = found.map_err(|_| TierError::Damaged(segment.id.log_key()))? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// The state with which a new replica begins its log at the end of this segment.
    pub async fn end_state(&self, segment: &Segment) -> Result<EndState, TierError> {
        self.in_bundle(segment, self.index(segment).await?.end_state, EndState::decode).await
    }

    async fn index(&self, segment: &Segment) -> Result<Index, TierError> {
        self.in_bundle(segment, segment.index, Index::decode).await
    }

    async fn batches(&self, segment: &Segment, chunk: &Chunk) -> Result<Bytes, TierError> {
        self.chunks.get(&(segment.id.log_key(), chunk.batches)).await
    }

    async fn in_bundle<T>(
        &self,
        segment: &Segment,
        extent: Extent,
        decode: fn(Bytes) -> Option<T>,
    ) -> Result<T, TierError> {
        let range = (segment.id.bundle_key(), extent);
        decode(self.bundles.get(&range).await?).ok_or(TierError::Damaged(range.0))
    }
}

/// Takes the wanted batches from a chunk that ends at `end`.
fn select(chunk: &Bytes, end: Offset, wanted: Read) -> Result<TierRead, BatchError> {
    let (mut skipped, mut len, mut next_offset, mut last_epoch) = (0, 0, wanted.from, LeaderEpoch::NONE);
    for batch in BatchIter::new(chunk) {
        let header = batch?.header;
        if header.next_offset() <= wanted.from {
            skipped += header.size();
        } else if header.next_offset() > wanted.end {
            break;
        } else if len + header.size() <= wanted.max_bytes || (len == 0 && wanted.whole_first) {
            (len, next_offset, last_epoch) = (len + header.size(), header.next_offset(), header.leader_epoch);
        } else {
            break;
        }
    }
    let range = skipped..skipped + len;
    // A compacted log can lack the last offsets of a chunk.
    let next_offset = if range.end == chunk.len() { end.min(wanted.end) } else { next_offset };
    // A slice keeps the whole chunk in memory, also after the cache has dropped it.
    let data = if len < chunk.len() / 2 { Bytes::copy_from_slice(&chunk[range]) } else { chunk.slice(range) };
    Ok(TierRead { data, next_offset, last_epoch, aborted: Vec::new() })
}

/// The first record from `start` on whose timestamp is at or after `at`. Markers do not count.
fn first_record(
    batches: &[u8],
    start: Offset,
    at: Timestamp,
) -> Result<Option<(Offset, Timestamp)>, BatchError> {
    let mut scratch = Vec::new();
    for batch in BatchIter::new(batches) {
        let batch = batch?;
        let header = batch.header;
        if header.attributes.is_control() || header.max_timestamp < at || header.next_offset() <= start {
            continue;
        }
        let found = batch.walk_with_permit(&mut scratch, MAX_INFLATED_BYTES, |records| {
            let mut places = records.map(|record| record.map(|record| (record.offset, record.timestamp)));
            places
                .find(|place| !matches!(place, Ok((offset, timestamp)) if *offset < start || *timestamp < at))
                .transpose()
        })?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}
