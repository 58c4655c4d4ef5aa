//! [`Bundles`]: the cached parts of bundles.

use super::load;
use crate::blocks::BlockTable;
use crate::bundle::{Chunk, Index};
use crate::cache::{Cache, Key};
use crate::encoding::Extent;
use crate::{Segment, SegmentId, TierError};
use bytes::Bytes;
use object_store::ObjectStore;
use std::sync::Arc;
use thalweg_types::Offset;

/// Indexes, block tables and aborted transactions. They have their own memory, so that records do not evict
/// the index that leads to them.
#[derive(Clone)]
pub struct Bundles {
    store: Arc<dyn ObjectStore>,
    cache: Arc<Cache<Part>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// A range of a bundle.
    Stored(SegmentId, Extent),
    /// The block table of the chunk with this end, made from the chunk because the bundle has none.
    DerivedTable(SegmentId, Offset),
}

impl Key for Part {
    fn bytes(&self) -> usize {
        match self {
            Part::Stored(_, extent) => extent.len as usize,
            // A table is smaller than the least weight of an entry.
            Part::DerivedTable(..) => 0,
        }
    }
}

impl Bundles {
    /// An empty cache of `limit` bytes.
    pub fn new(store: Arc<dyn ObjectStore>, limit: usize) -> Bundles {
        Bundles { store, cache: Cache::new(limit) }
    }

    /// The bytes of kept parts and running downloads.
    pub fn memory_bytes(&self) -> usize {
        self.cache.bytes()
    }

    /// The bytes of all successful downloads so far.
    pub fn downloaded_bytes(&self) -> u64 {
        self.cache.downloaded_bytes()
    }

    /// Reads and decodes a range of a bundle.
    pub async fn get<T>(
        &self,
        id: &SegmentId,
        extent: Extent,
        decode: fn(Bytes) -> Option<T>,
    ) -> Result<T, TierError> {
        let mut bytes = Bytes::new();
        if extent.len > 0 {
            let part = Part::Stored(id.clone(), extent);
            bytes = self.cache.request(&part, || load(&self.store, id.bundle_key(), extent))?.take().await?;
            self.cache.end_protection(&part);
        }
        decode(bytes).ok_or_else(|| TierError::Damaged(id.bundle_key()))
    }

    /// Returns a range of a bundle if it is in memory. Otherwise begins to download it, and protects it until
    /// it is used.
    pub fn read_ahead(&self, id: &SegmentId, extent: Extent) -> Option<Bytes> {
        if extent.len == 0 {
            return Some(Bytes::new());
        }
        let part = Part::Stored(id.clone(), extent);
        self.cache.read_ahead(&part, || load(&self.store, id.bundle_key(), extent));
        self.cache.peek(&part)
    }

    /// The index of a segment.
    pub async fn index(&self, segment: &Segment) -> Result<Index, TierError> {
        self.get(&segment.id, segment.index, Index::decode).await
    }

    /// The blocks of a chunk, as far as they are known.
    pub async fn table(&self, id: &SegmentId, chunk: &Chunk) -> Result<BlockTable, TierError> {
        match self.get(id, chunk.blocks, Some).await {
            Ok(stored) => Ok(self.decode_table(id, chunk, stored)),
            // The chunk has a checksum of its own.
            Err(TierError::Damaged(_)) => Ok(BlockTable::undivided(chunk)),
            Err(error) => Err(error),
        }
    }

    /// Like [`table`](Self::table), but returns `None` instead of waiting for a download.
    pub fn table_ahead(&self, id: &SegmentId, chunk: &Chunk) -> Option<BlockTable> {
        let stored = self.read_ahead(id, chunk.blocks)?;
        self.cache.end_protection(&Part::Stored(id.clone(), chunk.blocks));
        Some(self.decode_table(id, chunk, stored))
    }

    /// Makes the block table of a downloaded chunk, and keeps it.
    pub fn derive_table(&self, id: SegmentId, chunk: &Chunk, batches: &[u8]) {
        self.cache.insert(&Part::DerivedTable(id, chunk.end), BlockTable::of(batches, chunk.end).encode());
    }

    fn decode_table(&self, id: &SegmentId, chunk: &Chunk, stored: Bytes) -> BlockTable {
        let bytes = self.cache.peek(&Part::DerivedTable(id.clone(), chunk.end)).unwrap_or(stored);
        let table = BlockTable::decode(bytes).filter(|table| table.fits(chunk));
        table.unwrap_or_else(|| BlockTable::undivided(chunk))
    }
}
