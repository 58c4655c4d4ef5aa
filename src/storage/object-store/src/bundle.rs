//! The bundle: all that belongs to a segment besides its batches.
//!
//! ```text
//!   | block tables, lists of aborted transactions | end state | index | footer: the segment's description |
//! ```
//! Each is read by itself. A reader needs the index. For committed records it also needs the list of its chunk, which
//! has all aborted transactions that reach into the chunk. So it never looks at later segments.
//!
//! If there are block tables, their places are at the end of the index. Versions before 0.11 ignore them.

use crate::encoding::{Extent, decode_list, encode_list};
use bytes::{Buf, BufMut, Bytes};
use thalweg_log::AbortedTransaction;
use thalweg_log::leader_epoch::EpochStart;
use thalweg_types::{LeaderEpoch, Offset, ProducerId, Timestamp};

/// Whole batches with one checksum. No download is larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chunk {
    /// The offset after its last record.
    pub end: Offset,
    pub max_timestamp: Timestamp,
    /// Its place in the `.log` object.
    pub batches: Extent,
    /// A list with the aborted transactions that are open in it, or end there. Neighbours can share a list.
    pub aborted: Extent,
    /// Its [`BlockTable`](crate::blocks::BlockTable). Empty if the bundle has none.
    pub blocks: Extent,
}

/// The places of a segment's chunks and of its end state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Index {
    /// In the order of their offsets.
    pub chunks: Vec<Chunk>,
    pub end_state: Extent,
}

/// The size of a chunk's entry in the index.
const CHUNK_ENTRY_BYTES: usize = 16 + 2 * Extent::BYTES;

impl Index {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.end_state.encode(&mut out);
        encode_list(&mut out, &self.chunks, |chunk, out| {
            out.put_i64(chunk.end.get());
            out.put_i64(chunk.max_timestamp.as_millis());
            chunk.batches.encode(out);
            chunk.aborted.encode(out);
        });
        if self.chunks.iter().any(|chunk| chunk.blocks.len > 0) {
            self.chunks.iter().for_each(|chunk| chunk.blocks.encode(&mut out));
        }
        out
    }

    pub fn decode(mut bytes: Bytes) -> Option<Index> {
        let end_state = Extent::decode(&mut bytes)?;
        let mut chunks = decode_list(&mut bytes, CHUNK_ENTRY_BYTES, |bytes| {
            let (end, max_timestamp) = (Offset(bytes.get_i64()), Timestamp(bytes.get_i64()));
            Some(Chunk {
                end,
                max_timestamp,
                batches: Extent::decode(bytes)?,
                aborted: Extent::decode(bytes)?,
                blocks: Extent::default(),
            })
        })?;
        if !bytes.is_empty() {
            for chunk in &mut chunks {
                chunk.blocks = Extent::decode(&mut bytes)?;
            }
        }
        chunks.is_sorted_by(|a, b| a.end < b.end).then_some(Index { chunks, end_state })
    }
}

/// Encodes a list of aborted transactions. Without any, there are no bytes.
pub fn encode_aborted(aborted: &[AbortedTransaction]) -> Vec<u8> {
    let fields = |one: &AbortedTransaction| {
        [one.producer_id.get(), one.first_offset.get(), one.last_offset.get(), one.next_undecided.get()]
    };
    aborted.iter().flat_map(fields).flat_map(i64::to_be_bytes).collect()
}

/// Reads the result of [`encode_aborted`].
pub fn decode_aborted(bytes: Bytes) -> Option<Vec<AbortedTransaction>> {
    let (entries, []) = bytes.as_chunks::<32>() else { return None };
    let decode = |mut entry: &[u8]| AbortedTransaction {
        producer_id: ProducerId(entry.get_i64()),
        first_offset: Offset(entry.get_i64()),
        last_offset: Offset(entry.get_i64()),
        next_undecided: Offset(entry.get_i64()),
    };
    Some(entries.iter().map(|entry| decode(entry)).collect())
}

/// The state with which a new replica begins its log at the end of a segment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EndState {
    /// The leader epochs of the log up to that end.
    pub epochs: Vec<EpochStart>,
    /// The producer snapshot at that end, in the format of its file. Empty if the log had none there.
    pub producers: Bytes,
}

impl EndState {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        encode_epochs(&mut out, &self.epochs);
        out.put_slice(&self.producers);
        out
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<EndState> {
        let epochs = decode_epochs(&mut bytes)?;
        Some(EndState { epochs, producers: bytes })
    }
}

/// Appends a list of leader epochs.
pub fn encode_epochs(out: &mut Vec<u8>, epochs: &[EpochStart]) {
    encode_list(out, epochs, |entry, out| {
        out.put_i32(entry.epoch.get());
        out.put_i64(entry.start.get());
    });
}

/// Reads a list of leader epochs.
pub fn decode_epochs(bytes: &mut Bytes) -> Option<Vec<EpochStart>> {
    decode_list(bytes, 12, |bytes| {
        Some(EpochStart { epoch: LeaderEpoch(bytes.get_i32()), start: Offset(bytes.get_i64()) })
    })
}
