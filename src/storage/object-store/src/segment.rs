//! [`Segment`]: the description of one uploaded segment.

use crate::encoding::{self, Extent, SEAL_BYTES, seal, unseal};
use crate::{Folder, SegmentId, TierError};
use bytes::{Buf, BufMut, Bytes};
use object_store::{GetOptions, GetRange, ObjectStore, ObjectStoreExt};
use thalweg_types::batch::HEADER_LEN;
use thalweg_types::{LeaderEpoch, Offset, Timestamp};

/// The size of an encoded segment without its id.
const FIELDS_BYTES: usize = 32 + Extent::BYTES;
/// The size of a segment in a list, without the name of its folder.
const ENTRY_BYTES: usize = 2 + 20 + FIELDS_BYTES;

/// A segment whose two objects are complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    /// Its name, with its first offset.
    pub id: SegmentId,
    /// The offset after its last record.
    pub end: Offset,
    /// The size of its batches.
    pub bytes: u64,
    /// The largest timestamp of its records, without markers.
    pub max_timestamp: Timestamp,
    /// When the last record was appended, by the broker's clock.
    pub last_written: Timestamp,
    /// The index in the bundle.
    pub(crate) index: Extent,
}

impl Segment {
    /// Reads the description from the end of the segment's bundle. A lost manifest can be made again from these.
    pub async fn load(store: &dyn ObjectStore, id: SegmentId) -> Result<Segment, TierError> {
        let key = id.bundle_key();
        let failed = |error| TierError::of_store(&key, error);
        let size = store.head(&key).await.map_err(failed)?.size;
        let start =
            size.checked_sub((FIELDS_BYTES + SEAL_BYTES) as u64).ok_or(TierError::Damaged(key.clone()))?;
        let footer = store.get_range(&key, start..size).await.map_err(failed)?;
        unseal(&key, &footer, |mut bytes| Segment::decode_fields(id, &mut bytes))
    }

    /// Checks that both objects are complete and that the store serves them. Downloads only a few bytes.
    pub async fn check(&self, store: &dyn ObjectStore) -> Result<(), TierError> {
        let key = self.id.log_key();
        // Only a download fails for an archived object, and only its error has the store's message.
        let first_byte = GetOptions { range: Some(GetRange::Bounded(0..1)), ..GetOptions::default() };
        let size = match store.get_opts(&key, first_byte).await {
            Ok(found) => found.meta.size,
            // An empty object has no first byte.
            Err(_) if store.head(&key).await.is_ok_and(|found| found.size == 0) => 0,
            Err(error) => return Err(TierError::of_store(&key, error)),
        };
        if size != self.bytes {
            return Err(TierError::Damaged(key));
        }
        Segment::load(store, self.id.clone()).await.map(drop)
    }

    /// Whether the segment stands for lost records. It then has only the empty batches that cover its offsets.
    pub fn is_gap(&self) -> bool {
        let offsets = self.end.get().abs_diff(self.id.base.get());
        let batches = offsets.div_ceil(i32::MAX.unsigned_abs().into());
        self.max_timestamp == Timestamp::NONE && self.bytes == batches * HEADER_LEN as u64
    }

    /// The end of the bundle.
    pub(crate) fn footer(&self) -> Bytes {
        let mut out = Vec::new();
        self.encode_fields(&mut out);
        seal(&self.id.bundle_key(), out)
    }

    fn encode_fields(&self, out: &mut Vec<u8>) {
        out.put_i64(self.end.get());
        out.put_u64(self.bytes);
        out.put_i64(self.max_timestamp.as_millis());
        out.put_i64(self.last_written.as_millis());
        self.index.encode(out);
    }

    fn decode_fields(id: SegmentId, bytes: &mut Bytes) -> Option<Segment> {
        let end =
            bytes.try_get_i64().ok().map(Offset).filter(|end| (Offset::ZERO..*end).contains(&id.base))?;
        Some(Segment {
            id,
            end,
            bytes: bytes.try_get_u64().ok()?,
            max_timestamp: Timestamp(bytes.try_get_i64().ok()?),
            last_written: Timestamp(bytes.try_get_i64().ok()?),
            index: Extent::decode(bytes)?,
        })
    }
}

/// Appends a list of segments. The name of a folder is empty if it is that of the segment before.
pub(crate) fn encode_list(out: &mut Vec<u8>, segments: &[Segment]) {
    let mut last: Option<Folder> = None;
    encoding::encode_list(out, segments, |segment, out| {
        let SegmentId { folder, base, leader_epoch, attempt } = &segment.id;
        let name = if last.replace(folder.clone()).as_ref() == Some(folder) { "" } else { folder.as_str() };
        out.put_u16(u16::try_from(name.len()).expect("the name of a folder is short"));
        out.put_slice(name.as_bytes());
        out.put_i64(base.get());
        out.put_i32(leader_epoch.get());
        out.put_u64(*attempt);
        segment.encode_fields(out);
    });
}

/// Reads a list of segments.
pub(crate) fn decode_list(bytes: &mut Bytes) -> Option<Vec<Segment>> {
    let mut last: Option<Folder> = None;
    encoding::decode_list(bytes, ENTRY_BYTES, |bytes| {
        let len = usize::from(bytes.try_get_u16().ok()?);
        if bytes.len() + 2 < len + ENTRY_BYTES {
            return None;
        }
        if len > 0 {
            last = Folder::parse(str::from_utf8(&bytes.split_to(len)).ok()?);
        }
        let (base, leader_epoch, attempt) =
            (Offset(bytes.get_i64()), LeaderEpoch(bytes.get_i32()), bytes.get_u64());
        Segment::decode_fields(SegmentId { folder: last.clone()?, base, leader_epoch, attempt }, bytes)
    })
}
