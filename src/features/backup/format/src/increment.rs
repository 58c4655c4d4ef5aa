//! Decides which extents of a partition a new point keeps, and what its leader must upload.

use crate::{
    Committed, Content, Extent, LastBatch, MAX_SHARED_BYTES, Merged, Point, PointId, SavedPartition,
};
use serde::{Deserialize, Serialize};
use std::ops::{Range, RangeInclusive};
use thalweg_types::{LeaderEpoch, Offset};

/// About the most extents that the points between two merges add to a point's own object.
const UNMERGED_EXTENTS: usize = 1_000_000;
/// The least and the most points from one merge to the next.
const POINTS_PER_MERGE: RangeInclusive<usize> = 16..=256;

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
    /// The offset up to which the leader has compacted it.
    #[serde(default)]
    pub cleaned_end: Option<Offset>,
    /// Its last committed record, if that is on the leader's disk.
    #[serde(default)]
    pub committed: Option<Committed>,
}

/// What a leader must upload of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// The batch after which the upload begins. `None`: it begins at the start of the log.
    pub after: Option<LastBatch>,
    /// Whether to upload the message ids of the deleted records too.
    pub deleted_ids: bool,
    /// A record that the log has had. The leader tells whether it still has it.
    #[serde(default)]
    pub committed: Option<Committed>,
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
    /// The offset from which the log has lost its records, if it lacks [`Wanted::committed`].
    #[serde(default)]
    pub lost_from: Option<Offset>,
    /// The topics of the uploaded records, if the log stores the records of other topics.
    #[serde(default)]
    pub content: Option<Content>,
    /// The uploaded offsets whose records the log has dropped.
    #[serde(default)]
    pub dropped: Vec<Range<Offset>>,
}

/// The part of a partition that the store has already.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Increment {
    log: LogState,
    kept: Vec<Extent>,
    /// `None` if the message ids of the deleted records must be uploaded.
    kept_ids: Option<Vec<Extent>>,
    /// The fields of the partition that has the kept extents.
    kept_cleaned_end: Option<Offset>,
    kept_content: Option<Content>,
    kept_dropped: Vec<Range<Offset>>,
}

/// The [`Point::merged`] of the point `id` after this parent. All partitions merge their small extents in the same
/// point, so that they leave their shared objects together.
pub fn next_merge(parent: &Point, id: PointId) -> Merged {
    let partitions: usize = parent.topics.iter().map(|topic| topic.partitions.len()).sum();
    let interval =
        (UNMERGED_EXTENTS / partitions.max(1)).clamp(*POINTS_PER_MERGE.start(), *POINTS_PER_MERGE.end());
    match parent.merged.points_since + 1 {
        points_since if points_since < interval => Merged { points_since, ..parent.merged },
        _ => Merged { at: id, points_since: 0 },
    }
}

impl Increment {
    /// Compares a log with what was saved of it before. With `merge_after`, the small extents of later points are
    /// uploaded again as one.
    pub fn plan(before: Option<&SavedPartition>, log: LogState, merge_after: Option<PointId>) -> Increment {
        let extents = before.map_or(&[][..], |before| &before.extents);
        let mut kept = Vec::from_iter(extents.iter().filter(|extent| extent.last.end > log.start).cloned());
        let kept_cleaned_end = before.and_then(|before| before.cleaned_end);
        // The saved records may have values that compaction has removed since.
        if !may_continue(&kept, &log) || log.cleaned_end > kept_cleaned_end {
            kept.clear();
        }
        if let Some(after) = merge_after {
            kept.truncate(kept.len() - extents_to_merge(&kept, after));
        }
        let kept_ids = match before {
            _ if !log.has_message_ids || log.start == Offset::ZERO => Some(Vec::new()),
            Some(before) if before.start == log.start && before.missing.is_none() => {
                Some(before.id_extents.clone())
            }
            _ => None,
        };
        let kept_content = before.and_then(|before| before.content.clone());
        let kept_end = kept.last().map_or(log.start, |extent| extent.last.end);
        let mut kept_dropped = before.map(|before| before.dropped.clone()).unwrap_or_default();
        kept_dropped.retain(|offsets| log.start < offsets.end && offsets.end <= kept_end);
        Increment { log, kept, kept_ids, kept_cleaned_end, kept_content, kept_dropped }
    }

    /// The leader's work, if it has any. `committed` is the last committed record of the point before.
    pub fn wanted(&self, committed: Option<Committed>) -> Option<Wanted> {
        let after = self.kept.last().map(|extent| extent.last);
        let lacks_records = after.map_or(self.log.start, |last| last.end) < self.log.end;
        let deleted_ids = self.kept_ids.is_none();
        let committed =
            committed.filter(|last| last.seen_in != self.log.leader_epoch || last.end > self.log.end);
        (lacks_records || deleted_ids || committed.is_some()).then_some(Wanted {
            after,
            deleted_ids,
            committed,
        })
    }

    /// The partition in the new point.
    pub fn complete(mut self, uploaded: Option<Uploaded>) -> SavedPartition {
        let log = self.log;
        let new_start = uploaded.as_ref().and_then(|uploaded| uploaded.new_start);
        if new_start.is_some() || self.kept.is_empty() {
            self.kept.clear();
            self.kept_cleaned_end = log.cleaned_end;
            self.kept_content = None;
            self.kept_dropped.clear();
        }
        let Increment { kept: mut extents, kept_ids: mut id_extents, kept_content: mut content, .. } = self;
        if let Some(uploaded) = uploaded {
            extents.extend(uploaded.extents);
            self.kept_dropped.extend(uploaded.dropped);
            id_extents = id_extents.or(Some(uploaded.id_extents));
            let earlier = content.unwrap_or_default();
            content = uploaded.content.map(|new| Content {
                kept: &new.kept | &earlier.kept,
                withheld: &new.withheld | &earlier.withheld,
            });
        }
        let start = new_start.unwrap_or(log.start);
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
            committed: log.committed,
            cleaned_end: self.kept_cleaned_end,
            content,
            dropped: self.kept_dropped,
        }
    }
}

/// Whether the log can be the continuation of these extents. If it has more records, its leader checks that too.
fn may_continue(extents: &[Extent], log: &LogState) -> bool {
    let (Some(first), Some(Extent { last, .. })) = (extents.first(), extents.last()) else { return false };
    let has_other_end = last.end == log.end && log.last_epoch.is_some_and(|epoch| epoch != last.leader_epoch);
    let bytes: u64 = extents.iter().map(|extent| u64::from(extent.len)).sum();
    // Compaction removes tombstones without getting any further.
    let has_shrunk = first.base == log.start && log.compacted_bytes.is_some_and(|size| size < bytes);
    first.base <= log.start && last.end <= log.end && !has_other_end && !has_shrunk
}

/// How many of the last extents are uploaded again as one: the small ones of the points after `after`, and each
/// earlier one that has at most twice the size of the later ones. So the number of merged extents grows with the
/// logarithm of their bytes.
fn extents_to_merge(extents: &[Extent], after: PointId) -> usize {
    let mut count = 0;
    let mut bytes = 0;
    for extent in extents.iter().rev() {
        let len = extent.len as usize;
        if len > MAX_SHARED_BYTES || (extent.object.point <= after && len > 2 * bytes) {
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
    use crate::ObjectId;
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
            cleaned_end: None,
            committed: None,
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
        Increment::plan(Some(before), log, None)
            .wanted(None)
            .map(|wanted| wanted.after.map(|last| last.end.get()))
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
    fn a_log_is_uploaded_again_after_its_compaction() {
        let before = SavedPartition { cleaned_end: Some(Offset(50)), ..saved(&[extent(0, 100)]) };
        let compacted = |end, bytes| LogState {
            cleaned_end: Some(Offset(end)),
            compacted_bytes: Some(bytes),
            ..log(0, 100)
        };
        assert_eq!(begins_after(&before, compacted(50, 100)), None);
        assert_eq!(begins_after(&before, compacted(20, 130)), None, "another leader has compacted less");
        assert_eq!(begins_after(&before, compacted(60, 100)), Some(None));
        assert_eq!(begins_after(&before, compacted(50, 99)), Some(None), "a tombstone is gone");
    }

    #[test]
    fn a_deletion_during_the_upload_makes_the_partition_missing() {
        let uploaded =
            Uploaded { new_start: Some(Offset(8)), extents: vec![extent(8, 10)], ..Default::default() };
        let first = Increment::plan(None, log(0, 10), None).complete(Some(uploaded));
        assert!(first.missing.is_some());
        let second = Increment::plan(Some(&first), log(8, 10), None);
        assert_eq!(second.wanted(None), None);
        assert_eq!(second.complete(None), SavedPartition { missing: None, ..first });
    }

    #[test]
    fn deleted_ids_are_uploaded_when_the_start_moves() {
        let before = saved(&[extent(0, 10)]);
        let wanted = |start| {
            Increment::plan(Some(&before), LogState { has_message_ids: true, ..log(start, 10) }, None)
                .wanted(None)
        };
        assert_eq!(wanted(0), None);
        assert!(wanted(4).unwrap().deleted_ids);
    }

    #[test]
    fn a_new_leader_is_asked_for_the_last_committed_record() {
        let increment = Increment::plan(Some(&saved(&[extent(0, 10)])), log(0, 10), None);
        let committed = |seen_in| Some(Committed { end: Offset(10), epoch: LeaderEpoch(1), seen_in });
        assert_eq!(increment.wanted(committed(EPOCH)), None);
        assert!(increment.wanted(committed(LeaderEpoch(2))).unwrap().committed.is_some());
    }

    proptest! {
        #[test]
        fn merges_leave_few_extents_without_gaps(sizes in prop::collection::vec(0i64..2_000, 1..400)) {
            let mut partition = SavedPartition::default();
            for (id, size) in (1..).zip(sizes) {
                let end = partition.end.get() + size;
                let merge_after = (id % 16 == 0).then_some(PointId(id - 16));
                let increment = Increment::plan(Some(&partition), log(0, end), merge_after);
                let uploaded = increment.wanted(None).map(|wanted| {
                    let new = extent(wanted.after.map_or(0, |last| last.end.get()), end);
                    let object = ObjectId { point: PointId(id), random: 1 };
                    Uploaded { extents: vec![Extent { object, ..new }], ..Default::default() }
                });
                partition = increment.complete(uploaded);
                prop_assert_eq!(partition.bytes(), end.unsigned_abs());
                prop_assert!(partition.extents.windows(2).all(|pair| pair[0].last.end == pair[1].base));
                prop_assert!(partition.extents.len() <= 16 + 8);
            }
        }
    }
}
