//! What the derived files of a segment must contain.
//!
//! Kafka's indexes and its list of leader epochs have no checksum, and no file tells that another one is
//! missing or is an older copy. So each data directory has a [checkpoint](crate::segment_checkpoint) with a
//! summary of each segment. A file that differs from the summary is built again from the batches. Without a
//! summary the batches are read before the file is trusted.

use crate::log::Log;
use crate::segment_checkpoint::SegmentEntry;
use thalweg_types::{Offset, Timestamp};

/// The summary of a closed segment, or of the active segment of a closed log. Stored in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentSummary {
    pub base: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The size of the segment's file, in bytes. Compaction changes it together with the indexes.
    pub bytes: u64,
    /// The last entry of the time index. All other entries of both sparse indexes are compared with their
    /// batch when they are used.
    pub max_timestamp: Timestamp,
    /// The checksum of the index of aborted transactions. 0 if it has no entry.
    pub aborts: u32,
    /// The checksum of the leader epochs in the segment.
    pub epochs: u32,
    /// The checksum of the producer snapshot at `end`. 0 if it is not known.
    pub snapshot: u32,
}

impl SegmentEntry for SegmentSummary {
    const FILE_NAME: &'static str = "segment-summary-checkpoint";
    const MAGIC: [u8; 4] = *b"TWS1";
    const BYTES: usize = 44;

    fn stable_in(log: &Log) -> Vec<SegmentSummary> {
        log.stable_summaries()
    }

    fn last_offset(&self) -> Offset {
        Offset(self.end.get().saturating_sub(1))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for number in
            [self.base.get(), self.end.get(), self.bytes.cast_signed(), self.max_timestamp.as_millis()]
        {
            out.extend_from_slice(&number.to_be_bytes());
        }
        for checksum in [self.aborts, self.epochs, self.snapshot] {
            out.extend_from_slice(&checksum.to_be_bytes());
        }
    }

    fn decode(bytes: &[u8]) -> Option<SegmentSummary> {
        let number = |at: usize| Some(i64::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        let checksum = |at: usize| Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        Some(SegmentSummary {
            base: Offset(number(0)?),
            end: Offset(number(8)?),
            bytes: number(16)?.cast_unsigned(),
            max_timestamp: Timestamp(number(24)?),
            aborts: checksum(32)?,
            epochs: checksum(36)?,
            snapshot: checksum(40)?,
        })
    }
}
