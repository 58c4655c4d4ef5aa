//! Decides which extents of a partition a new point keeps, and what its leader must upload.

use crate::{Extent, LastBatch, MAX_SHARED_BYTES, SavedPartition};
use serde::{Deserialize, Serialize};
use thalweg_core::{LeaderEpoch, Offset};

/// A compacted log is uploaded again when its extents have twice its size, and this much more.
const COMPACTION_SLACK_BYTES: u64 = 1 << 20;

/// A partition's log at the moment of a point, as its leader reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogState {
    /// The epoch in which the broker leads.
    pub leader_epoch: LeaderEpoch,
    /// The first offset.
    pub start: Offset,
    /// The offset after the last record, committed or not.
    pub end: Offset,
    /// The leader epoch of the last record, if that is on the leader's disk.
    pub last_epoch: Option<LeaderEpoch>,
    /// The size of the log, if it is compacted.
    pub compacted_bytes: Option<u64>,
}

/// What a leader has uploaded of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uploaded {
    /// If set, the extents replace the kept ones, and the partition starts at this offset.
    pub new_start: Option<Offset>,
    /// The extents, up to the end of the log.
    pub extents: Vec<Extent>,
}

/// The part of a partition that the store has already.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Increment {
    log: LogState,
    kept: Vec<Extent>,
}

impl Increment {
    /// Compares a log with what was saved of it before.
    pub fn plan(before: Option<&SavedPartition>, log: LogState) -> Increment {
        let extents = before.map_or(&[][..], |before| &before.extents);
        let mut kept = Vec::from_iter(extents.iter().filter(|extent| extent.last.end > log.start).cloned());
        if !may_continue(&kept, &log) {
            kept.clear();
        }
        if kept.last().is_some_and(|extent| extent.last.end < log.end) {
            kept.truncate(kept.len() - extents_to_merge(&kept));
        }
        Increment { log, kept }
    }

    /// The batch after which the upload begins. `None`: it begins at the start of the log.
    pub fn last_kept(&self) -> Option<LastBatch> {
        self.kept.last().map(|extent| extent.last)
    }

    /// Whether the store lacks records of the log.
    pub fn needs_upload(&self) -> bool {
        self.last_kept().map_or(self.log.start, |last| last.end) < self.log.end
    }

    /// The partition in the new point.
    pub fn complete(self, uploaded: Option<Uploaded>) -> SavedPartition {
        let Increment { log, kept: mut extents } = self;
        let mut start = log.start;
        if let Some(uploaded) = uploaded {
            if let Some(new_start) = uploaded.new_start {
                start = new_start;
                extents.clear();
            }
            extents.extend(uploaded.extents);
        }
        SavedPartition { start, end: log.end, leader_epoch: log.leader_epoch, extents, ..Default::default() }
    }
}

/// Whether the log can be the continuation of these extents. If it has more records, its leader checks that too.
fn may_continue(extents: &[Extent], log: &LogState) -> bool {
    let (Some(first), Some(Extent { last, .. })) = (extents.first(), extents.last()) else { return false };
    let has_other_end = last.end == log.end && log.last_epoch.is_some_and(|epoch| epoch != last.leader_epoch);
    let bytes: u64 = extents.iter().map(|extent| u64::from(extent.len)).sum();
    let is_mostly_compacted =
        log.compacted_bytes.is_some_and(|size| bytes > 2 * size + COMPACTION_SLACK_BYTES);
    first.base <= log.start && last.end <= log.end && !has_other_end && !is_mostly_compacted
}

/// How many of the last extents are uploaded again together with the new records. An extent joins the later ones
/// when it has at most twice their size. So the number of small extents grows with the logarithm of their bytes.
fn extents_to_merge(extents: &[Extent]) -> usize {
    let mut count = 0;
    let mut bytes = 0;
    for extent in extents.iter().rev().take_while(|extent| extent.is_shared) {
        let len = extent.len as usize;
        if count > 0 && (len > 2 * bytes || bytes + len > MAX_SHARED_BYTES) {
            break;
        }
        count += 1;
        bytes += len;
    }
    if count > 1 { count } else { 0 }
}
