//! CRC-32C, the checksum of record batches and of all other stored data.

use crc_fast::{CrcAlgorithm, Digest};

/// The checksum of `bytes`.
pub fn of(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// The checksum of earlier bytes and `bytes` together. `earlier` is the checksum of the earlier bytes, or 0 if there are none.
pub fn append(earlier: u32, bytes: &[u8]) -> u32 {
    // A checksum is the inverted state of the algorithm.
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!earlier));
    digest.update(bytes);
    narrow(digest.finalize())
}

/// The checksum of two parts together, from the checksum of each and the length of the second in bytes.
pub fn combine(first: u32, second: u32, second_len: u64) -> u32 {
    narrow(crc_fast::checksum_combine(CrcAlgorithm::Crc32Iscsi, first.into(), second.into(), second_len))
}

/// The library returns checksums of all widths as `u64`.
fn narrow(checksum: u64) -> u32 {
    u32::try_from(checksum).expect("a CRC-32C has 32 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The definition of the checksum, bit by bit.
    fn by_definition(bytes: &[u8]) -> u32 {
        let mut state = u32::MAX;
        for byte in bytes {
            state ^= u32::from(*byte);
            for _ in 0..8 {
                state = (state >> 1) ^ (0x82f6_3b78 * (state & 1));
            }
        }
        !state
    }

    /// The library chooses its instructions by length and alignment.
    #[test]
    fn every_length_alignment_and_split_gives_the_defined_checksum() {
        let data: Vec<u8> =
            (0..300_000u32).map(|at| at.wrapping_mul(2_654_435_761).to_be_bytes()[0]).collect();
        for len in (0..1_100).chain([4_095, 4_096, 65_537, 262_144]) {
            let bytes = &data[len % 67..][..len];
            let expected = by_definition(bytes);
            assert_eq!(of(bytes), expected, "{len} bytes");
            for split in [0, len.min(40), len / 2, len] {
                let (first, second) = bytes.split_at(split);
                assert_eq!(append(of(first), second), expected, "{split} of {len} bytes");
                assert_eq!(
                    combine(of(first), of(second), second.len() as u64),
                    expected,
                    "{split} of {len} bytes"
                );
            }
        }
    }
}
