//! When a compacted log last had all committed records. A follower needs this time to tell whether it may have missed
//! a deletion (design/replication.md).
//!
//! Each data directory has one [checkpoint](crate::segment_checkpoint), with one entry for each compacted log: the
//! offset, the time and the retention, in 8 bytes each, and a leader epoch or -1 in 4 bytes.
//! An entry that is old or missing can only cause a needless copy.

use crate::log::Log;
use crate::segment_checkpoint::SegmentEntry;
use bytes::{Buf, BufMut};
use thalweg_types::{LeaderEpoch, Offset, Timestamp};

/// A moment at which a log was empty, or had all committed records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CaughtUp {
    /// The end of these records. The moment says nothing about a log that has become shorter.
    pub end: Offset,
    /// The steady time.
    pub at: Timestamp,
    /// `delete.retention.ms` at that time.
    pub retention_ms: i64,
    /// The leader epoch, if the log was only empty. Another leader may have removed a tombstone long ago whose record
    /// this leader still sends.
    pub only_in: Option<LeaderEpoch>,
}

impl CaughtUp {
    /// Whether all replicas still have the tombstones and markers that came later. A time in the future is from a
    /// wrong clock, and proves nothing.
    pub fn is_recent(&self, retention_ms: i64, now: Timestamp) -> bool {
        self.at <= now && now.millis_since(self.at) < self.retention_ms.min(retention_ms)
    }
}

impl SegmentEntry for CaughtUp {
    const FILE_NAME: &'static str = "caught-up-checkpoint";
    const MAGIC: [u8; 4] = *b"TWC1";
    const BYTES: usize = 28;

    fn stable_in(log: &Log) -> Vec<CaughtUp> {
        Vec::from_iter(log.caught_up())
    }

    fn last_offset(&self) -> Offset {
        Offset(self.end.get().saturating_sub(1))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_i64(self.end.get());
        out.put_i64(self.at.as_millis());
        out.put_i64(self.retention_ms);
        out.put_i32(self.only_in.map_or(-1, LeaderEpoch::get));
    }

    fn decode(mut bytes: &[u8]) -> Option<CaughtUp> {
        Some(CaughtUp {
            end: Offset(bytes.try_get_i64().ok()?),
            at: Timestamp(bytes.try_get_i64().ok()?),
            retention_ms: bytes.try_get_i64().ok()?,
            only_in: Some(LeaderEpoch(bytes.try_get_i32().ok()?)).filter(|epoch| epoch.get() >= 0),
        })
    }
}
