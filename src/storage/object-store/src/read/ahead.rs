//! Downloads records before a sequential reader asks for them.

use super::TierReader;
use super::spans::{Place, Span};
use crate::bundle::Index;
use crate::cache::Key;
use crate::{Manifest, Segment};
use std::ops::Range;
use thalweg_types::Offset;

/// No download begins further ahead of its reader than this.
const MAX_WINDOW_BYTES: usize = 64 << 20;
/// The most downloads of records ahead of one reader.
const MAX_SPANS: usize = 16;

impl TierReader {
    /// Begins downloads for a reader whose last read has ended at the start of `offsets`. They are never
    /// larger than what it has read in order so far. So a reader that stops has caused at most twice its reads.
    pub fn read_ahead(&self, manifest: &Manifest, offsets: Range<Offset>, needs_aborted: bool) {
        let from = offsets.start;
        let read_bytes = self.runs().bytes_before(manifest.folder(), from);
        let window = (read_bytes / 2).min(MAX_WINDOW_BYTES);
        // The indexes are wanted further ahead, so that they are there when their records are due.
        self.read_indexes_ahead(manifest.segments_from(from), 4 * window);
        let mut at = from;
        let mut ahead = 0;
        for _ in 0..MAX_SPANS {
            let Some(segment) = manifest.segments_from(at).first() else { return };
            if ahead >= window || at >= offsets.end {
                return;
            }
            let span = match self.records.span_at(&segment.id, at) {
                Some(cached) => Some(cached),
                None => self.begin_span(segment, at, window, read_bytes - ahead, needs_aborted),
            };
            let Some(span) = span else { return };
            // A use keeps the span protected, however slow its reader is.
            self.records.peek(&span);
            ahead += span.bytes();
            at = span.end;
        }
    }

    /// Begins to download the indexes of the segments after the first one, until they cover so many bytes.
    fn read_indexes_ahead(&self, segments: &[Segment], bytes: usize) {
        let mut covered = 0;
        for segment in segments.iter().skip(1).take(2 * MAX_SPANS) {
            if covered >= bytes as u64 {
                return;
            }
            self.bundles.read_ahead(&segment.id, segment.index);
            covered += segment.bytes;
        }
    }

    /// Begins to download about `bytes` from an offset on. `None` if that needs more than `max_bytes`, more
    /// memory, or a part of the bundle that is still on its way.
    fn begin_span(
        &self,
        segment: &Segment,
        from: Offset,
        bytes: usize,
        max_bytes: usize,
        needs_aborted: bool,
    ) -> Option<Span> {
        let index = Index::decode(self.bundles.read_ahead(&segment.id, segment.index)?)?;
        let place = Place::find(&segment.id, &index, from)?;
        let end = self.records.end_of_gap(&place);
        let span = match place.whole_chunk(end, bytes) {
            Some(span) => span,
            None => place.span(&self.bundles.table_ahead(&segment.id, &place.chunk)?, end, bytes),
        };
        if span.bytes() > max_bytes || !self.records.read_ahead(&span, || self.load_span(&span, place.chunk))
        {
            return None;
        }
        if needs_aborted {
            self.bundles.read_ahead(&segment.id, place.chunk.aborted);
        }
        Some(span)
    }
}
