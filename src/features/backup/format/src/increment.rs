//! Decides which extents of a partition a new point keeps, and what its leader must upload.

use crate::{Extent, LastBatch, MAX_SHARED_BYTES, SavedPartition};
use serde::{Deserialize, Serialize};
use thalweg_types::{LeaderEpoch, Offset};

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
    /// Whether any record has had a message id.
    pub has_message_ids: bool,
}

/// What a leader must upload of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// The batch after which the upload begins. `None`: it begins at the start of the log.
    pub after: Option<LastBatch>,
    /// Whether to upload the message ids of the deleted records too.
    pub deleted_ids: bool,
}

/// What a leader has uploaded of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uploaded {
    /// If set, the extents replace the kept ones, and the partition starts at this offset.
    pub new_start: Option<Offset>,
    /// The extents, up to the end of the log.
    pub extents: Vec<Extent>,
    /// The message ids of the deleted records, if they were asked for.
    pub id_extents: Vec<Extent>,
}

/// The part of a partition that the store has already.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Increment {
    log: LogState,
    kept: Vec<Extent>,
    /// `None` if the message ids of the deleted records must be uploaded.
    kept_ids: Option<Vec<Extent>>,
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
        let kept_ids = match before {
            _ if !log.has_message_ids || log.start == Offset::ZERO => Some(Vec::new()),
            Some(before) if before.start == log.start && before.missing.is_none() => {
                Some(before.id_extents.clone())
            }
            _ => None,
        };
        Increment { log, kept, kept_ids }
    }

    /// What the store lacks, if anything.
    pub fn wanted(&self) -> Option<Wanted> {
        let after = self.kept.last().map(|extent| extent.last);
        let lacks_records = after.map_or(self.log.start, |last| last.end) < self.log.end;
        let deleted_ids = self.kept_ids.is_none();
        (lacks_records || deleted_ids).then_some(Wanted { after, deleted_ids })
    }

    /// The partition in the new point.
    pub fn complete(self, uploaded: Option<Uploaded>) -> SavedPartition {
        let Increment { log, kept: mut extents, kept_ids: mut id_extents } = self;
        let mut start = log.start;
        if let Some(uploaded) = uploaded {
            if let Some(new_start) = uploaded.new_start {
                start = new_start;
                extents.clear();
            }
            extents.extend(uploaded.extents);
            id_extents = id_extents.or(Some(uploaded.id_extents));
        }
        SavedPartition {
            start,
            end: log.end,
            leader_epoch: log.leader_epoch,
            extents,
            has_message_ids: log.has_message_ids,
            id_extents: id_extents.unwrap_or_default(),
            // The next attempt shows a moment after the deletion.
            missing: (start > log.start)
                .then(|| "its first records were deleted during the upload".to_owned()),
            unsaved_from: None,
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ObjectId, PointId};
    use proptest::prelude::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);

    /// An extent with one byte for each offset.
    fn extent(base: i64, end: i64) -> Extent {
        Extent {
            object: ObjectId { point: PointId(1), random: 1 },
            position: 0,
            len: u32::try_from(end - base).unwrap(),
            crc: 0,
            is_shared: true,
            base: Offset(base),
            last: LastBatch { end: Offset(end), leader_epoch: EPOCH, crc: 0 },
        }
    }

    fn log(start: i64, end: i64) -> LogState {
        LogState {
            leader_epoch: EPOCH,
            start: Offset(start),
            end: Offset(end),
            last_epoch: Some(EPOCH),
            compacted_bytes: None,
            has_message_ids: false,
        }
    }

    fn saved(extents: &[Extent]) -> SavedPartition {
        SavedPartition {
            end: extents.last().unwrap().last.end,
            extents: extents.to_vec(),
            ..Default::default()
        }
    }

    /// The offset after which the upload begins, if there is one.
    fn begins_after(before: &SavedPartition, log: LogState) -> Option<Option<i64>> {
        Increment::plan(Some(before), log).wanted().map(|wanted| wanted.after.map(|last| last.end.get()))
    }

    #[test]
    fn only_a_log_that_continues_the_saved_one_is_incremental() {
        let before = saved(&[extent(0, 100), extent(100, 110)]);
        assert_eq!(begins_after(&before, log(0, 110)), None);
        assert_eq!(begins_after(&before, log(105, 120)), Some(Some(110)));
        assert_eq!(begins_after(&before, log(115, 120)), Some(None), "retention has passed it");
        assert_eq!(begins_after(&before, log(0, 105)), Some(None), "it was truncated");
        let rewritten = LogState { last_epoch: Some(LeaderEpoch(4)), ..log(0, 110) };
        assert_eq!(begins_after(&before, rewritten), Some(None));
    }

    #[test]
    fn a_mostly_compacted_log_is_uploaded_again() {
        let before = saved(&[extent(0, 3 << 20)]);
        let compacted_to = |bytes| LogState { compacted_bytes: Some(bytes), ..log(0, 3 << 20) };
        assert_eq!(begins_after(&before, compacted_to(2 << 20)), None);
        assert_eq!(begins_after(&before, compacted_to(100)), Some(None));
    }

    #[test]
    fn a_deletion_during_the_upload_makes_the_partition_missing() {
        let uploaded =
            Uploaded { new_start: Some(Offset(8)), extents: vec![extent(8, 10)], id_extents: Vec::new() };
        let first = Increment::plan(None, log(0, 10)).complete(Some(uploaded));
        assert!(first.missing.is_some());
        let second = Increment::plan(Some(&first), log(8, 10));
        assert_eq!(second.wanted(), None);
        assert_eq!(second.complete(None), SavedPartition { missing: None, ..first });
    }

    #[test]
    fn deleted_ids_are_uploaded_when_the_start_moves() {
        let before = saved(&[extent(0, 10)]);
        let wanted = |start| {
            Increment::plan(Some(&before), LogState { has_message_ids: true, ..log(start, 10) }).wanted()
        };
        assert_eq!(wanted(0), None);
        assert!(wanted(4).unwrap().deleted_ids);
    }

    proptest! {
        #[test]
        fn small_increments_leave_few_extents_without_gaps(sizes in prop::collection::vec(0i64..2_000, 1..400)) {
            let mut partition = SavedPartition::default();
            for size in sizes {
                let end = partition.end.get() + size;
                let increment = Increment::plan(Some(&partition), log(0, end));
                let uploaded = increment.wanted().map(|wanted| Uploaded {
                    extents: vec![extent(wanted.after.map_or(0, |last| last.end.get()), end)],
                    ..Default::default()
                });
                partition = increment.complete(uploaded);
                prop_assert_eq!(partition.bytes(), end.unsigned_abs());
                prop_assert!(partition.extents.windows(2).all(|pair| pair[0].last.end == pair[1].base));
                prop_assert!(partition.extents.len() <= 24);
            }
        }
    }
}
