//! [`Manifest`]: the list of a partition's segments in the store.
//!
//! ```text
//!   manifest   | start offset | leader epochs | pages { the manifest that wrote it, its place there } | later segments |
//!   page       | segments |
//! ```
//! An append or a new start writes no page again, however long the list is. [`Manifest::replace`] does.

use crate::bundle::{decode_epochs, encode_epochs};
use crate::encoding::{decode_list, encode_list, get_checked, put_checked};
use crate::{Folder, Segment, TierError, segment};
use bytes::{Buf, BufMut, Bytes};
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStore;
use object_store::path::Path;
use std::ops::Range;
use thalweg_log::leader_epoch::{EpochStart, LeaderEpochs};
use thalweg_types::tier::{ManifestId, TierState};
use thalweg_types::{LeaderEpoch, Offset};

/// The number of segments in a page.
pub const PAGE_SEGMENTS: usize = 1_000;
/// The size of an encoded [`ManifestId`].
const ID_BYTES: usize = 20;
/// How many pages are read at the same time.
const PARALLEL_PAGES: usize = 8;

/// The segments of a partition, in the order of their offsets, without gaps and overlaps.
///
/// To change the list, change a clone, [`store`](Manifest::store) it, and commit its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    folder: Folder,
    /// `None` if it was never stored.
    id: Option<ManifestId>,
    start: Offset,
    /// The leader epochs of the records.
    epochs: LeaderEpochs,
    /// Each ends above `start`.
    segments: Vec<Segment>,
    /// The pages that hold the oldest segments, each with the end of its last one.
    pages: Vec<(PageId, Offset)>,
}

/// The manifest that has written a page, and the page's place in it.
type PageId = (ManifestId, u32);

/// The content of a manifest's own object.
pub(crate) struct Root {
    start: Offset,
    epochs: Vec<EpochStart>,
    pages: Vec<PageId>,
    segments: Vec<Segment>,
}

impl Root {
    pub(crate) fn decode(mut bytes: Bytes) -> Option<Root> {
        let start = Offset(bytes.try_get_i64().ok()?);
        let epochs = decode_epochs(&mut bytes)?;
        let pages = decode_list(&mut bytes, ID_BYTES + 4, |bytes| Some((decode_id(bytes), bytes.get_u32())))?;
        Some(Root { start, epochs, pages, segments: segment::decode_list(&mut bytes)? })
    }
}

impl Manifest {
    /// A manifest without segments. The first one must begin at `start`.
    pub fn new(folder: Folder, start: Offset) -> Manifest {
        Manifest {
            folder,
            id: None,
            start,
            epochs: LeaderEpochs::default(),
            segments: Vec::new(),
            pages: Vec::new(),
        }
    }

    /// A manifest in another folder with the same segments. They stay where they are, and never count as unused.
    pub fn adopted_by(&self, folder: Folder) -> Manifest {
        Manifest {
            segments: self.segments.clone(),
            epochs: self.epochs.clone(),
            ..Manifest::new(folder, self.start)
        }
    }

    /// Its id. `None` if it was never stored.
    pub fn id(&self) -> Option<ManifestId> {
        self.id
    }

    /// The folder of the partition.
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// The leader epochs of the records.
    pub fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// Notes the leader epochs of the records from the end on. Call this before their segment is appended.
    pub fn add_epochs(&mut self, epochs: impl IntoIterator<Item = EpochStart>) {
        epochs.into_iter().for_each(|entry| _ = self.epochs.assign(entry.epoch, entry.start));
    }

    /// What the metadata says after this manifest is committed.
    pub fn state(&self) -> TierState {
        let last_epoch = self.epochs.epoch_at(Offset(self.end().get() - 1)).unwrap_or(LeaderEpoch::NONE);
        let (start, end, bytes) = (self.start, self.end(), self.bytes());
        TierState { start, end, manifest: self.id, bytes, last_epoch, is_outdated: false }
    }

    /// The first offset that may be read. It can be inside the first segment.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The offset at which the next segment begins.
    pub fn end(&self) -> Offset {
        self.segments.last().map_or(self.start, |last| last.end)
    }

    /// The segments.
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// The segment with this offset, and all later ones.
    pub fn segments_from(&self, offset: Offset) -> &[Segment] {
        &self.segments[self.segments.partition_point(|segment| segment.end <= offset)..]
    }

    /// The parts of `offsets` whose records are lost and were given up, in order.
    pub fn gaps(&self, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        self.segments_from(offsets.start)
            .iter()
            .take_while(|segment| segment.id.base < offsets.end)
            .filter(|segment| segment.is_gap())
            .map(|segment| segment.id.base.max(offsets.start)..segment.end.min(offsets.end))
            .filter(|gap| !gap.is_empty())
            .collect()
    }

    /// Whether the record at this offset was given up, and would not have expired yet.
    pub(crate) fn is_in_gap(&self, offset: Offset) -> bool {
        offset >= self.start && self.segments_from(offset).first().is_some_and(Segment::is_gap)
    }

    /// The size of all batches.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().fold(0, |sum, segment| sum.saturating_add(segment.bytes))
    }

    /// Adds a segment at the end.
    pub fn append(&mut self, segment: Segment) -> Result<(), TierError> {
        // The start may have moved into the segment during its upload.
        let fits = match self.segments.last() {
            Some(last) => last.end == segment.id.base,
            None => (segment.id.base..segment.end).contains(&self.start),
        };
        if !fits {
            return Err(misplaced(&segment));
        }
        self.segments.push(segment);
        Ok(())
    }

    /// Puts a segment in the place of the one with the same offsets, whose objects are damaged.
    pub fn replace(&mut self, segment: Segment) -> Result<(), TierError> {
        let at = self.segments.partition_point(|old| old.end < segment.end);
        // Records before the start cannot be uploaded again.
        let first = |one: &Segment| one.id.base.max(self.start);
        if self.segments.get(at).is_none_or(|old| (first(old), old.end) != (first(&segment), segment.end)) {
            return Err(misplaced(&segment));
        }
        self.pages.retain(|(_, end)| *end < segment.end);
        self.segments[at] = segment;
        Ok(())
    }

    /// Moves the start, and drops the segments before it. It never moves back.
    pub fn raise_start(&mut self, start: Offset) {
        self.start = self.start.max(start);
        self.segments.retain(|segment| segment.end > self.start);
        self.pages.retain(|(_, end)| *end > self.start);
        self.epochs.truncate_from_start(self.start);
    }

    /// Drops the segments that have no record below `offset`.
    pub fn keep_below(&mut self, offset: Offset) {
        self.segments.retain(|segment| segment.id.base.max(self.start) < offset);
        let end = self.end();
        self.pages.retain(|(_, page_end)| *page_end <= end);
        self.epochs.truncate_from_end(end);
    }

    /// Writes the manifest under a new id.
    pub async fn store(mut self, store: &dyn ObjectStore, id: ManifestId) -> Result<Manifest, TierError> {
        let paged =
            self.pages.last().map_or(0, |(_, end)| self.segments.partition_point(|one| one.end <= *end));
        let (full, rest) = self.segments[paged..].as_chunks::<PAGE_SEGMENTS>();
        for (place, page) in (0..).zip(full) {
            let mut body = Vec::new();
            segment::encode_list(&mut body, page);
            put_checked(store, &self.folder.page_key(id, place), body).await?;
            self.pages.push(((id, place), page[PAGE_SEGMENTS - 1].end));
        }
        let mut body = self.start.get().to_be_bytes().to_vec();
        encode_epochs(&mut body, self.epochs.entries());
        encode_list(&mut body, &self.pages, |((writer, place), _), out| {
            encode_id(writer, out);
            out.put_u32(*place);
        });
        segment::encode_list(&mut body, rest);
        put_checked(store, &self.folder.manifest_key(id), body).await?;
        Ok(Manifest { id: Some(id), ..self })
    }

    /// Reads a manifest with all its pages.
    pub async fn load(
        store: &dyn ObjectStore,
        folder: Folder,
        id: ManifestId,
    ) -> Result<Manifest, TierError> {
        let key = folder.manifest_key(id);
        let Root { start, epochs, pages, segments: newest } = get_checked(store, &key, Root::decode).await?;
        let epochs = LeaderEpochs::from_entries(epochs);
        let mut manifest = Manifest { id: Some(id), epochs, ..Manifest::new(folder.clone(), start) };
        let damaged = |_| TierError::Damaged(key.clone());
        let get_page = |(writer, place): PageId| {
            let key = folder.page_key(writer, place);
            async move {
                let segments = get_checked(store, &key, |mut bytes| segment::decode_list(&mut bytes)).await?;
                Ok::<_, TierError>(((writer, place), segments))
            }
        };
        let mut pages = stream::iter(pages).map(get_page).buffered(PARALLEL_PAGES);
        while let Some((page, segments)) = pages.try_next().await? {
            // The first page can still have segments that were dropped.
            let mut kept = segments.into_iter().skip_while(|segment| segment.end <= start);
            kept.try_for_each(|segment| manifest.append(segment)).map_err(damaged)?;
            manifest.pages.push((page, manifest.end()));
        }
        newest.into_iter().try_for_each(|segment| manifest.append(segment)).map_err(damaged)?;
        Ok(manifest)
    }

    /// The keys of the manifest's own object and of its pages.
    pub(crate) fn own_keys(&self) -> impl Iterator<Item = Path> {
        let pages = self.pages.iter().map(|((writer, place), _)| self.folder.page_key(*writer, *place));
        pages.chain(self.id.map(|id| self.folder.manifest_key(id)))
    }

    /// Lets the next [`store`](Manifest::store) write all pages again.
    pub fn forget_pages(&mut self) {
        self.pages.clear();
    }
}

fn misplaced(segment: &Segment) -> TierError {
    TierError::Misplaced { base: segment.id.base, end: segment.end }
}

fn encode_id(id: &ManifestId, out: &mut Vec<u8>) {
    out.put_u64(id.number);
    out.put_i32(id.leader_epoch.get());
    out.put_u64(id.attempt);
}

fn decode_id(bytes: &mut Bytes) -> ManifestId {
    ManifestId {
        number: bytes.get_u64(),
        leader_epoch: LeaderEpoch(bytes.get_i32()),
        attempt: bytes.get_u64(),
    }
}
