//! The first batch of each segment, by which a segment file of another partition is recognised.
//!
//! Kafka's format does not name the partition in a segment. But in one partition of one topic, an offset and
//! a leader epoch identify a batch. So a different batch at that place comes from another partition.
//!
//! Each data directory has one [checkpoint](crate::segment_checkpoint) for all its logs. An entry has the offset
//! (8 bytes), the leader epoch (4) and the checksum (4) of the batch.

use crate::log::Log;
use crate::segment_checkpoint::SegmentEntry;
use thalweg_types::batch::BatchHeader;
use thalweg_types::{LeaderEpoch, Offset};

/// What identifies the first batch of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FirstBatch {
    /// The base offset of the batch and of its segment.
    pub offset: Offset,
    pub epoch: LeaderEpoch,
    pub crc: u32,
}

impl FirstBatch {
    /// Identifies the first batch of the segment at `base`. `None` if compaction has changed or removed the
    /// batch, because each replica compacts at its own time.
    pub fn of(header: &BatchHeader, base: Offset) -> Option<FirstBatch> {
        let is_original = header.base_offset == base
            && i64::from(header.record_count) == i64::from(header.last_offset_delta) + 1
            && !header.attributes.has_delete_horizon();
        is_original.then_some(FirstBatch { offset: base, epoch: header.leader_epoch, crc: header.crc })
    }

    /// Whether the two batches cannot belong to the same partition.
    pub fn contradicts(self, other: FirstBatch) -> bool {
        self.offset == other.offset && self.epoch == other.epoch && self.crc != other.crc
    }
}

impl SegmentEntry for FirstBatch {
    const FILE_NAME: &'static str = "first-batch-checkpoint";
    const MAGIC: [u8; 4] = *b"TWF1";
    const BYTES: usize = 16;

    fn stable_in(log: &Log) -> Vec<FirstBatch> {
        log.stable_first_batches()
    }

    fn last_offset(&self) -> Offset {
        self.offset
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.offset.get().to_be_bytes());
        out.extend_from_slice(&self.epoch.get().to_be_bytes());
        out.extend_from_slice(&self.crc.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Option<FirstBatch> {
        let (offset, rest) = bytes.split_first_chunk()?;
        let (epoch, rest) = rest.split_first_chunk()?;
        Some(FirstBatch {
            offset: Offset(i64::from_be_bytes(*offset)),
            epoch: LeaderEpoch(i32::from_be_bytes(*epoch)),
            crc: u32::from_be_bytes(*rest.first_chunk()?),
        })
    }
}
