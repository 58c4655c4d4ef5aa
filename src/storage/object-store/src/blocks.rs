//! [`BlockTable`]: divides a chunk into small blocks, so that a part of it can be downloaded and checked.

use crate::bundle::Chunk;
use crate::encoding::{Extent, decode_list, encode_list};
use bytes::{Buf, BufMut, Bytes};
use std::ops::Range;
use thalweg_types::batch::BatchIter;
use thalweg_types::{Offset, Timestamp, crc32c};

/// The maximum size of a block, unless it is a single batch.
pub const BLOCK_BYTES: usize = 64 << 10;
/// The size of a block's entry in the table.
const ENTRY_BYTES: usize = 24;

/// Consecutive whole batches.
#[derive(Debug, Clone, Copy)]
struct Block {
    /// The offset after its last record.
    end: Offset,
    /// The largest timestamp of its records, without markers.
    max_timestamp: Timestamp,
    /// The number of bytes from the start of the chunk to the end of this block.
    prefix_len: u32,
    /// The checksum of these bytes. The checksum of any run of blocks follows from two such values.
    prefix_crc: u32,
}

impl Block {
    /// The empty block before the first one.
    fn before(start: Offset) -> Block {
        Block { end: start, max_timestamp: Timestamp::NONE, prefix_len: 0, prefix_crc: 0 }
    }
}

/// The blocks of one chunk, in order. There is at least one.
#[derive(Debug)]
pub struct BlockTable(Vec<Block>);

impl BlockTable {
    /// Divides the checked batches of a chunk that ends at `end`.
    pub fn of(batches: &[u8], end: Offset) -> BlockTable {
        let mut blocks = Vec::new();
        let mut block = Block::before(Offset::ZERO);
        let mut block_bytes = 0;
        for batch in BatchIter::new(batches).flatten() {
            if block_bytes > 0 && block_bytes + batch.bytes.len() > BLOCK_BYTES {
                blocks.push(block);
                block.max_timestamp = Timestamp::NONE;
                block_bytes = 0;
            }
            block_bytes += batch.bytes.len();
            block.end = batch.header.next_offset();
            block.prefix_len += batch.bytes.len() as u32;
            block.prefix_crc = crc32c::append(block.prefix_crc, batch.bytes);
            if !batch.header.attributes.is_control() {
                block.max_timestamp = block.max_timestamp.max(batch.header.max_timestamp);
            }
        }
        // A compacted log can lack the last offsets of a chunk.
        blocks.push(Block { end, ..block });
        BlockTable(blocks)
    }

    /// The table with a single block, for a chunk whose blocks are not known.
    pub fn undivided(chunk: &Chunk) -> BlockTable {
        let Chunk { end, max_timestamp, batches, .. } = *chunk;
        BlockTable(vec![Block { end, max_timestamp, prefix_len: batches.len, prefix_crc: batches.crc }])
    }

    /// Encodes the table. A table with a single block adds nothing to the index, so it has no bytes.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        if self.0.len() > 1 {
            encode_list(&mut out, &self.0, |block, out| {
                out.put_i64(block.end.get());
                out.put_i64(block.max_timestamp.as_millis());
                out.put_u32(block.prefix_len);
                out.put_u32(block.prefix_crc);
            });
        }
        out.into()
    }

    /// Reads the result of [`encode`](Self::encode).
    pub fn decode(mut bytes: Bytes) -> Option<BlockTable> {
        let blocks = decode_list(&mut bytes, ENTRY_BYTES, |bytes| {
            Some(Block {
                end: Offset(bytes.get_i64()),
                max_timestamp: Timestamp(bytes.get_i64()),
                prefix_len: bytes.get_u32(),
                prefix_crc: bytes.get_u32(),
            })
        })?;
        let is_sorted = blocks.is_sorted_by(|a, b| a.end < b.end && a.prefix_len < b.prefix_len);
        (is_sorted && !blocks.is_empty()).then_some(BlockTable(blocks))
    }

    /// Whether the table ends where this chunk ends.
    pub fn fits(&self, chunk: &Chunk) -> bool {
        self.0.last().is_some_and(|last| last.end == chunk.end && last.prefix_len == chunk.batches.len)
    }

    /// The last offset of each block that has a timestamp at or after `at`.
    pub fn offsets_since(&self, at: Timestamp) -> Vec<Offset> {
        self.0.iter().filter(|block| block.max_timestamp >= at).map(|block| block.end.advance(-1)).collect()
    }

    /// Selects the blocks with the `wanted` offsets: the first one, and as many more as fit into `max_bytes`.
    /// Returns their offsets and their place. The chunk begins at `start`, and must have `wanted.start`.
    pub fn select(
        &self,
        chunk: &Chunk,
        start: Offset,
        wanted: Range<Offset>,
        max_bytes: usize,
    ) -> (Range<Offset>, Extent) {
        let (earlier, rest) = self.0.split_at(self.0.partition_point(|block| block.end <= wanted.start));
        let before = earlier.last().copied().unwrap_or(Block::before(start));
        let mut last = rest[0];
        for next in &rest[1..] {
            if last.end >= wanted.end || (next.prefix_len - before.prefix_len) as usize > max_bytes {
                break;
            }
            last = *next;
        }
        let position = chunk.batches.position + u64::from(before.prefix_len);
        let len = last.prefix_len - before.prefix_len;
        // A CRC is linear, so the contribution of the earlier bytes can be subtracted.
        let earlier_crc = match earlier {
            [] => 0,
            _ => crc32c::combine(before.prefix_crc, 0, len.into()),
        };
        (before.end..last.end, Extent { position, len, crc: last.prefix_crc ^ earlier_crc })
    }
}
