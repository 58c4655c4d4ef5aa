//! The offset index (`.index`): maps the last offset of a batch to the batch's position in the segment's
//! file.

use super::IndexEntry;

/// The file name's extension.
pub(crate) const EXTENSION: &str = "index";

/// The batch with the last offset `base + relative` begins at `position`. Stored as two big-endian `i32`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    /// The last offset of the batch minus the base offset of the segment.
    pub relative: u32,
    /// The start of the batch in the file, in bytes.
    pub position: u32,
}

impl IndexEntry for OffsetEntry {
    const SIZE: usize = 8;

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.relative.to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        let field = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        OffsetEntry { relative: field(0), position: field(4) }
    }
}
