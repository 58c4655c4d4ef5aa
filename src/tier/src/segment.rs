//! [`Segment`]: what a manifest knows of one uploaded segment.

use crate::encoding::{self, Extent};
use crate::{Folder, SegmentId};
use bytes::{Buf, BufMut, Bytes};
use thalweg_core::{LeaderEpoch, Offset, Timestamp};

/// The size of an encoded segment, without the name of its folder.
const ENTRY_BYTES: usize = 2 + 20 + 32 + Extent::BYTES;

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
        out.put_i64(segment.end.get());
        out.put_u64(segment.bytes);
        out.put_i64(segment.max_timestamp.as_millis());
        out.put_i64(segment.last_written.as_millis());
        segment.index.encode(out);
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
        let segment = Segment {
            id: SegmentId { folder: last.clone()?, base, leader_epoch, attempt },
            end: Offset(bytes.get_i64()),
            bytes: bytes.get_u64(),
            max_timestamp: Timestamp(bytes.get_i64()),
            last_written: Timestamp(bytes.get_i64()),
            index: Extent::decode(bytes)?,
        };
        (Offset::ZERO..segment.end).contains(&base).then_some(segment)
    })
}
