//! [`TierReader`]: reads uploaded records by offset and by time.
//!
//! ```text
//!   manifest ─► segment ─► index ─► chunk ─► block table ─► span: the blocks of one download
//! ```

mod ahead;
mod bundles;
mod runs;
mod spans;

use crate::blocks::{BLOCK_BYTES, BlockTable};
use crate::bundle::{Chunk, decode_aborted};
use crate::cache::{Cache, Download, Key, Load};
use crate::encoding::Extent;
use crate::{EndState, Manifest, Segment, TierError};
use bundles::Bundles;
use bytes::Bytes;
use futures_util::{FutureExt, TryFutureExt, try_join};
use object_store::ObjectStore;
use object_store::path::Path;
use parking_lot::{Mutex, MutexGuard};
use runs::Runs;
use spans::{Place, Span};
use std::sync::Arc;
use thalweg_log::AbortedTransaction;
use thalweg_runtime::blocking;
use thalweg_types::batch::{BatchError, BatchIter};
use thalweg_types::{LeaderEpoch, Offset, Timestamp};
use tokio::time::Instant;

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
    store: Arc<dyn ObjectStore>,
    records: Arc<Cache<Span>>,
    /// The bytes that all partitions can have in the cache together without evicting each other.
    shared_bytes: usize,
    bundles: Bundles,
    runs: Arc<Mutex<Runs>>,
}

impl TierReader {
    /// Reads from this store, whose requests must have a time limit. Running downloads and what is kept of
    /// them have at most `memory_bytes`, or one chunk and one range of a bundle.
    pub fn new(store: Arc<dyn ObjectStore>, memory_bytes: usize) -> TierReader {
        let of_bundles = memory_bytes / 4;
        let of_records = memory_bytes - of_bundles;
        TierReader {
            records: Cache::new(of_records),
            // Half of the cache can be protected, and a reader can be at the border of two spans.
            shared_bytes: of_records / 4,
            bundles: Bundles::new(Arc::clone(&store), of_bundles),
            runs: Arc::default(),
            store,
        }
    }

    /// The bytes of running and kept downloads.
    pub fn memory_bytes(&self) -> usize {
        self.records.bytes() + self.bundles.memory_bytes()
    }

    /// The bytes of records and indexes that were downloaded so far.
    pub fn downloaded_bytes(&self) -> u64 {
        self.records.downloaded_bytes() + self.bundles.downloaded_bytes()
    }

    /// Whether the records at an offset are in memory or on their way.
    pub fn has(&self, manifest: &Manifest, offset: Offset) -> bool {
        let segment = manifest.segments_from(offset).first();
        segment.is_some_and(|segment| self.records.span_at(&segment.id, offset).is_some())
    }

    /// Reads batches of one download, which can be fewer than wanted. If the future is dropped, the download
    /// goes on for the next call.
    pub async fn read(&self, manifest: &Manifest, wanted: Read) -> Result<TierRead, TierError> {
        let place = self.find(manifest, wanted.from).await?;
        let (span, mut aborted) =
            try_join!(self.plan(manifest, &place, wanted), self.aborted(&place, wanted))?;
        let batches = self.request(&span, place.chunk)?.take().await?;
        let mut read =
            select(&batches, span.end, wanted).map_err(|_| TierError::Damaged(span.segment.log_key()))?;
        if read.next_offset >= span.end {
            self.records.end_protection(&span);
        }
        self.runs().note_read(
            manifest.folder(),
            wanted.from..read.next_offset,
            read.data.len(),
            Instant::now(),
        );
        aborted.retain(|one| {
            !read.data.is_empty() && one.last_offset >= wanted.from && one.first_offset < read.next_offset
        });
        read.aborted = aborted;
        Ok(read)
    }

    /// Downloads all that [`read`](Self::read) needs, and keeps it for a moment.
    pub async fn prepare(&self, manifest: &Manifest, wanted: Read) -> Result<(), TierError> {
        let place = self.find(manifest, wanted.from).await?;
        let (span, _) = try_join!(self.plan(manifest, &place, wanted), self.aborted(&place, wanted))?;
        self.request(&span, place.chunk)?.wait().await
    }

    /// The first record, by offset, with a timestamp at or after `at`.
    pub async fn offset_for_timestamp(
        &self,
        manifest: &Manifest,
        at: Timestamp,
    ) -> Result<Option<(Offset, Timestamp)>, TierError> {
        let start = manifest.start();
        for segment in manifest.segments().iter().filter(|segment| segment.max_timestamp >= at) {
            let index = self.bundles.index(segment).await?;
            let damaged = || TierError::Damaged(segment.id.log_key());
            for chunk in index.chunks.iter().filter(|chunk| chunk.max_timestamp >= at && chunk.end > start) {
                let table = self.bundles.table(&segment.id, chunk).await?;
                let mut offsets = table.offsets_since(at);
                offsets.retain(|offset| *offset >= start);
                for offset in offsets {
                    let place =
                        Place::find(&segment.id, &index, offset).filter(|place| place.chunk == *chunk);
                    let batches = self.block(&place.ok_or_else(damaged)?, &table).await?;
                    let found = blocking::run(move || first_record(&batches, start, at)).await;
                    let found = found.map_err(|error| TierError::Unavailable(error.to_string()))?;
                    if let Some(found) = found.map_err(|_| damaged())? {
                        return Ok(Some(found));
                    }
                }
            }
        }
        Ok(None)
    }

    /// The state with which a new replica begins its log at the end of this segment.
    pub async fn end_state(&self, segment: &Segment) -> Result<EndState, TierError> {
        let extent = self.bundles.index(segment).await?.end_state;
        self.bundles.get(&segment.id, extent, EndState::decode).await
    }

    async fn find<'a>(&self, manifest: &'a Manifest, offset: Offset) -> Result<Place<'a>, TierError> {
        let start = manifest.start();
        let segment = match manifest.segments_from(offset).first() {
            Some(segment) if offset >= start => segment,
            _ => return Err(TierError::OutOfRange { requested: offset, start, end: manifest.end() }),
        };
        let index = self.bundles.index(segment).await?;
        Place::find(&segment.id, &index, offset).ok_or_else(|| TierError::Damaged(segment.id.bundle_key()))
    }

    /// The span for a read: one that the cache has, or else the one to download.
    async fn plan(&self, manifest: &Manifest, place: &Place<'_>, wanted: Read) -> Result<Span, TierError> {
        let cached = || self.records.span_at(place.segment, place.offset);
        if let Some(span) = cached() {
            return Ok(span);
        }
        let end = self.records.end_of_gap(place).min(wanted.end);
        if let Some(span) = place.whole_chunk(end, self.download_bytes(manifest, place, wanted)) {
            return Ok(span);
        }
        let table = self.bundles.table(place.segment, &place.chunk).await?;
        // Other readers may have begun downloads meanwhile.
        Ok(cached().unwrap_or_else(|| place.span(&table, end, self.download_bytes(manifest, place, wanted))))
    }

    /// How much to download for a read. The size grows while the reader goes on in order, to save requests.
    /// If a part might be evicted unused, the size is limited to the partition's share of the cache.
    fn download_bytes(&self, manifest: &Manifest, place: &Place<'_>, wanted: Read) -> usize {
        let mut runs = self.runs();
        let is_trusted = runs.note_miss(manifest.folder(), wanted.from);
        let read_bytes = runs.bytes_before(manifest.folder(), wanted.from);
        let share = self.shared_bytes / runs.partition_count().max(1);
        drop(runs);
        let bytes = wanted.max_bytes.max(read_bytes / 2).min(place.chunk.batches.len as usize);
        if is_trusted && self.records.can_protect(bytes) { bytes } else { bytes.min(share) }
    }

    /// Batches among which are those of the block at this place.
    async fn block(&self, place: &Place<'_>, table: &BlockTable) -> Result<Bytes, TierError> {
        let block = place.span(table, place.offset, 0);
        let cached = self.records.span_at(place.segment, block.start).filter(|span| span.end >= block.end);
        self.request(&cached.unwrap_or(block), place.chunk)?.take().await
    }

    async fn aborted(&self, place: &Place<'_>, wanted: Read) -> Result<Vec<AbortedTransaction>, TierError> {
        if !wanted.needs_aborted {
            return Ok(Vec::new());
        }
        self.bundles.get(place.segment, place.chunk.aborted, decode_aborted).await
    }

    fn request(&self, span: &Span, chunk: Chunk) -> Result<Download, TierError> {
        self.records.request(span, || self.load_span(span, chunk))
    }

    /// Downloads a span. A chunk without a block table gets one, so that it is downloaded whole only once.
    fn load_span(&self, span: &Span, chunk: Chunk) -> Load {
        let batches = load(&self.store, span.segment.log_key(), span.extent);
        if chunk.blocks.len > 0 || span.extent != chunk.batches || span.bytes() <= BLOCK_BYTES {
            return batches;
        }
        let bundles = self.bundles.clone();
        let id = span.segment.clone();
        batches.inspect_ok(move |batches| bundles.derive_table(id, &chunk, batches)).boxed()
    }

    fn runs(&self) -> MutexGuard<'_, Runs> {
        let mut runs = self.runs.lock();
        runs.expire(Instant::now());
        runs
    }
}

/// Downloads and checks a range of an object.
fn load(store: &Arc<dyn ObjectStore>, key: Path, extent: Extent) -> Load {
    let store = Arc::clone(store);
    Box::pin(async move { if extent.len == 0 { Ok(Bytes::new()) } else { extent.get(&*store, &key).await } })
}

/// Takes the wanted batches from a span that ends at `end`.
fn select(span: &Bytes, end: Offset, wanted: Read) -> Result<TierRead, BatchError> {
    let mut skipped = 0;
    let mut len = 0;
    let mut next_offset = wanted.from;
    let mut last_epoch = LeaderEpoch::NONE;
    for batch in BatchIter::new(span) {
        let header = batch?.header;
        if header.next_offset() <= wanted.from {
            skipped += header.size();
            continue;
        }
        let fits = len + header.size() <= wanted.max_bytes || (len == 0 && wanted.whole_first);
        if !fits || header.next_offset() > wanted.end {
            break;
        }
        len += header.size();
        next_offset = header.next_offset();
        last_epoch = header.leader_epoch;
    }
    let range = skipped..skipped + len;
    // A compacted log can lack the last offsets of a chunk.
    let next_offset = if range.end == span.len() { end.min(wanted.end) } else { next_offset };
    // A slice keeps the whole span in memory, also after the cache has evicted it.
    let data = if len < span.len() / 2 { Bytes::copy_from_slice(&span[range]) } else { span.slice(range) };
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
