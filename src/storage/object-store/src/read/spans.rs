//! [`Span`]: the unit in which records are downloaded and cached.

use crate::SegmentId;
use crate::blocks::BlockTable;
use crate::bundle::{Chunk, Index};
use crate::cache::{Cache, Key};
use crate::encoding::Extent;
use thalweg_types::Offset;

/// Consecutive blocks of one chunk. The order of the fields sorts a segment's spans by their offsets.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub segment: SegmentId,
    pub start: Offset,
    pub end: Offset,
    /// Its place in the `.log` object.
    pub extent: Extent,
}

impl Key for Span {
    fn bytes(&self) -> usize {
        self.extent.len as usize
    }
}

impl Span {
    /// A key that sorts directly after the spans that begin at or before this offset.
    fn bound(segment: &SegmentId, offset: Offset) -> Span {
        Span { segment: segment.clone(), start: offset, end: Offset(i64::MAX), extent: Extent::default() }
    }
}

impl Cache<Span> {
    /// The span with this offset, if it is in memory or on its way.
    pub fn span_at(&self, segment: &SegmentId, offset: Offset) -> Option<Span> {
        let before = self.key_before(&Span::bound(segment, offset));
        before.filter(|span| span.segment == *segment && offset < span.end)
    }

    /// The offset at which a download must end, so that it repeats nothing that the cache has.
    pub fn end_of_gap(&self, place: &Place<'_>) -> Offset {
        let next = self.key_from(&Span::bound(place.segment, place.offset));
        next.filter(|span| span.segment == *place.segment).map_or(place.chunk.end, |span| span.start)
    }
}

/// An offset, with the chunk that has it.
pub struct Place<'a> {
    pub segment: &'a SegmentId,
    pub chunk: Chunk,
    chunk_start: Offset,
    pub offset: Offset,
}

impl<'a> Place<'a> {
    /// Looks up an offset. `None` if the index ends before it.
    pub fn find(segment: &'a SegmentId, index: &Index, offset: Offset) -> Option<Place<'a>> {
        let (earlier, rest) =
            index.chunks.split_at(index.chunks.partition_point(|chunk| chunk.end <= offset));
        let chunk_start = earlier.last().map_or(segment.base, |before| before.end);
        Some(Place { segment, chunk: *rest.first()?, chunk_start, offset })
    }

    /// The result of [`span`](Self::span) if that is the whole chunk, for which no block table is needed.
    pub fn whole_chunk(&self, end: Offset, max_bytes: usize) -> Option<Span> {
        let has_all_offsets = self.offset == self.chunk_start && end >= self.chunk.end;
        let is_whole = has_all_offsets && max_bytes >= self.chunk.batches.len as usize;
        is_whole.then(|| self.span(&BlockTable::undivided(&self.chunk), end, max_bytes))
    }

    /// The blocks from here up to `end`: the first one, and as many more as fit into `max_bytes`.
    pub fn span(&self, table: &BlockTable, end: Offset, max_bytes: usize) -> Span {
        let (offsets, extent) = table.select(&self.chunk, self.chunk_start, self.offset..end, max_bytes);
        Span { segment: self.segment.clone(), start: offsets.start, end: offsets.end, extent }
    }
}
