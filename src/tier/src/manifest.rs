//! [`Manifest`]: the list of a partition's segments in the store.
//!
//! ```text
//!   manifest   | start offset | parent, as a list | pages { the manifest that wrote it, its place there } | later segments |
//!   page       | segments |
//! ```
//! An append or a new start writes no page again, however long the list is. [`Manifest::replace`] does.

use crate::encoding::{decode_list, encode_list, get_checked, put_checked};
use crate::{Folder, ManifestId, Segment, TierError, segment};
use bytes::{Buf, BufMut, Bytes};
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStore;
use object_store::path::Path;
use std::collections::HashSet;
use thalweg_core::{LeaderEpoch, Offset};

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
    /// The manifest from which this one was made. After a restore of the controllers, two can have the same number.
    parent: Option<ManifestId>,
    start: Offset,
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
    parent: Option<ManifestId>,
    pages: Vec<PageId>,
    segments: Vec<Segment>,
}

impl Root {
    pub(crate) fn decode(mut bytes: Bytes) -> Option<Root> {
        let start = Offset(bytes.try_get_i64().ok()?);
        let parent = decode_list(&mut bytes, ID_BYTES, |bytes| Some(decode_id(bytes)))?.pop();
        let pages = decode_list(&mut bytes, ID_BYTES + 4, |bytes| Some((decode_id(bytes), bytes.get_u32())))?;
        Some(Root { start, parent, pages, segments: segment::decode_list(&mut bytes)? })
    }
}

impl Manifest {
    /// A manifest without segments. The first one must begin at `start`.
    pub fn new(folder: Folder, start: Offset) -> Manifest {
        Manifest { folder, id: None, parent: None, start, segments: Vec::new(), pages: Vec::new() }
    }

    /// A manifest in another folder with the same segments. They stay where they are, and never count as unused.
    pub fn adopted_by(&self, folder: Folder) -> Manifest {
        Manifest { segments: self.segments.clone(), ..Manifest::new(folder, self.start) }
    }

    /// Its id. `None` if it was never stored.
    pub fn id(&self) -> Option<ManifestId> {
        self.id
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
    }

    /// Writes the manifest under the next number. `attempt` is a random number.
    pub async fn store(
        mut self,
        store: &dyn ObjectStore,
        leader_epoch: LeaderEpoch,
        attempt: u64,
    ) -> Result<Manifest, TierError> {
        let id =
            ManifestId { number: self.id.map_or(1, |id| id.number.saturating_add(1)), leader_epoch, attempt };
        let paged =
            self.pages.last().map_or(0, |(_, end)| self.segments.partition_point(|one| one.end <= *end));
        let (full, rest) = self.segments[paged..].as_chunks::<PAGE_SEGMENTS>();
        for (place, page) in (0..).zip(full) {
            let mut body = Vec::new();
            segment::encode_list(&mut body, page);
            put_checked(store, &id.page_key(&self.folder, place), body).await?;
            self.pages.push(((id, place), page[PAGE_SEGMENTS - 1].end));
        }
        let mut body = self.start.get().to_be_bytes().to_vec();
        encode_list(&mut body, self.id.as_slice(), encode_id);
        encode_list(&mut body, &self.pages, |((writer, place), _), out| {
            encode_id(writer, out);
            out.put_u32(*place);
        });
        segment::encode_list(&mut body, rest);
        put_checked(store, &id.key(&self.folder), body).await?;
        Ok(Manifest { id: Some(id), parent: self.id, ..self })
    }

    /// Reads a manifest with all its pages.
    pub async fn load(
        store: &dyn ObjectStore,
        folder: Folder,
        id: ManifestId,
    ) -> Result<Manifest, TierError> {
        let key = id.key(&folder);
        let Root { start, parent, pages, segments: newest } = get_checked(store, &key, Root::decode).await?;
        let mut manifest = Manifest { id: Some(id), parent, ..Manifest::new(folder.clone(), start) };
        let damaged = |_| TierError::Damaged(key.clone());
        let get_page = |(writer, place): PageId| {
            let key = writer.page_key(&folder, place);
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

    /// The objects of this manifest that its successor does not need. Empty unless `successor` was stored directly after
    /// it. Delete them only after the successor is committed, and readers have had the time to learn of it.
    pub fn unused_after(&self, successor: &Manifest) -> Vec<Path> {
        let Some(own) = self.id.filter(|id| successor.parent == Some(*id) && successor.folder == self.folder)
        else {
            return Vec::new();
        };
        let kept: HashSet<_> = successor.segments.iter().map(|segment| &segment.id).collect();
        let ids = self.segments.iter().map(|segment| &segment.id);
        let segments = ids.filter(|id| id.folder == self.folder && !kept.contains(id));
        let kept: HashSet<_> = successor.pages.iter().map(|(page, _)| page).collect();
        let pages = self.pages.iter().map(|(page, _)| page).filter(|page| !kept.contains(page));
        let segments = segments.flat_map(|id| [id.log_key(), id.bundle_key()]);
        let pages = pages.map(|(writer, place)| writer.page_key(&self.folder, *place));
        segments.chain(pages).chain([own.key(&self.folder)]).collect()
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
