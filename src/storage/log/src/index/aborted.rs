//! The index of aborted transactions (`.txnindex`). An entry is in the segment that has the transaction's
//! abort marker. A segment without entries has no such file.

use super::IndexEntry;
use thalweg_types::{Offset, ProducerId};

/// The file name's extension.
pub(crate) const EXTENSION: &str = "txnindex";

const VERSION: i16 = 0;

/// An aborted transaction. Stored big-endian in this order, after an `i16` version. The entries of a segment
/// are in the order of their markers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer.
    pub producer_id: ProducerId,
    /// The offset of the transaction's first record.
    pub first_offset: Offset,
    /// The offset of the marker.
    pub last_offset: Offset,
    /// The first offset of the oldest transaction that was open when this one ended. The offset after the
    /// marker if there was none. Transactions that end later have no record below this offset.
    pub next_undecided: Offset,
}

/// In place of an entry of another version. No segment contains such an offset.
const UNREADABLE: Offset = Offset(-1);

impl AbortedTransaction {
    /// Whether the entry can be in an index whose segment has the offsets `[base, end)`, after an entry for
    /// the marker at `before`. The file has no checksum.
    pub fn is_plausible(&self, before: Option<Offset>, base: Offset, end: Offset) -> bool {
        let is_in_order = before.is_none_or(|before| before < self.last_offset);
        is_in_order
            && self.producer_id.is_some()
            && (base..end).contains(&self.last_offset)
            && (Offset::ZERO..self.last_offset).contains(&self.first_offset)
            && (Offset::ZERO..=self.last_offset.advance(1)).contains(&self.next_undecided)
    }
}

impl IndexEntry for AbortedTransaction {
    const SIZE: usize = 34;
    const HAS_CHECKSUM: bool = true;

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&VERSION.to_be_bytes());
        out.extend_from_slice(&self.producer_id.get().to_be_bytes());
        for offset in [self.first_offset, self.last_offset, self.next_undecided] {
            out.extend_from_slice(&offset.get().to_be_bytes());
        }
    }

    fn decode(bytes: &[u8]) -> Self {
        let field = |at: usize| {
            let mut field = [0; 8];
            field.copy_from_slice(&bytes[at..at + 8]);
            i64::from_be_bytes(field)
        };
        let is_known = bytes[..2] == VERSION.to_be_bytes();
        AbortedTransaction {
            producer_id: ProducerId(field(2)),
            first_offset: Offset(field(10)),
            last_offset: if is_known { Offset(field(18)) } else { UNREADABLE },
            next_undecided: Offset(field(26)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_has_kafkas_34_bytes() {
        let entry = AbortedTransaction {
            producer_id: ProducerId(4242),
            first_offset: Offset(258),
            last_offset: Offset(300),
            next_undecided: Offset(301),
        };
        let bytes = [
            [0, 0].as_slice(),               // version
            &[0, 0, 0, 0, 0, 0, 0x10, 0x92], // producer id
            &[0, 0, 0, 0, 0, 0, 0x01, 0x02], // first offset
            &[0, 0, 0, 0, 0, 0, 0x01, 0x2c], // last offset
            &[0, 0, 0, 0, 0, 0, 0x01, 0x2d], // last stable offset
        ]
        .concat();
        let mut encoded = Vec::new();
        entry.encode(&mut encoded);
        assert_eq!((encoded, AbortedTransaction::SIZE), (bytes.clone(), bytes.len()));
        assert_eq!(AbortedTransaction::decode(&bytes), entry);
        assert!(entry.is_plausible(Some(Offset(299)), Offset(300), Offset(301)));
        for (before, base, end) in [(Some(300), 0, 400), (None, 301, 400), (None, 0, 300)] {
            assert!(!entry.is_plausible(before.map(Offset), Offset(base), Offset(end)));
        }
        let mut newer = bytes;
        newer[1] = 1;
        assert!(!AbortedTransaction::decode(&newer).is_plausible(None, Offset(0), Offset(400)));
    }
}
