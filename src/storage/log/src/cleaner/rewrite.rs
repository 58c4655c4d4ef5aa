//! Writes the compacted segments: which records stay, and which segments are merged into one.

use super::map::OffsetMap;
use super::transactions::{BatchAction, Transactions};
use super::{CleanError, CleanStats, MAX_INFLATED_BYTES};
use crate::config::MAX_SEGMENT_BYTES;
use crate::error::StorageError;
use crate::log::{LastBatch, Log};
use crate::segment::{BatchScan, CleanedSegment, ScanError, Scanned, Segment};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use thalweg_types::batch::{BatchHeader, BatchRef, HEADER_LEN, RecordView, Retained, empty_batch};
use thalweg_types::retention::ExpiredSegment;
use thalweg_types::{LeaderEpoch, Offset, ProducerId, Timestamp};

/// Decides which records stay.
pub(super) struct Rules<'a> {
    pub log: &'a Log,
    /// The last offset of each key below `end`.
    pub map: &'a OffsetMap,
    /// Records from this offset on stay, because the map does not cover them.
    pub end: Offset,
    /// When the job started.
    pub now: Timestamp,
    /// Tombstones that are cleaned for the first time stay until this time.
    pub horizon: Timestamp,
    /// Tombstones and markers from this offset on stay, because a follower is on its way to them.
    pub unreplicated: Offset,
    /// Tombstones from this offset on stay, because a consumer group has not read them.
    pub unread: Offset,
    /// Whether only a later record of its key removes a tombstone.
    pub keeps_tombstones: bool,
}

impl Rules<'_> {
    /// Whether a record stays. Adds it to `held` if it is a tombstone that stays only for a consumer group.
    fn keeps(&self, batch: &BatchHeader, record: &RecordView<'_>, held: &mut ExpiredSegment) -> bool {
        // A record without a key cannot be replaced by a later one.
        let Some(key) = record.key else { return true };
        if record.offset >= self.end {
            return true;
        }
        if self.map.get(key).is_some_and(|last| record.offset < last) {
            return false;
        }
        if record.value.is_some() || self.keeps_tombstones || !self.is_horizon_past(batch) {
            return true;
        }
        if record.offset < self.unread {
            return false;
        }
        held.end = batch.next_offset();
        // The tombstone may be all that is left of its batch.
        held.bytes += (HEADER_LEN + key.len()) as u64;
        true
    }

    /// Whether the batch's tombstones or its marker stayed for `delete.retention.ms` after their first
    /// cleaning, and no follower still needs them.
    pub fn is_horizon_past(&self, batch: &BatchHeader) -> bool {
        batch.attributes.has_delete_horizon()
            && batch.base_timestamp <= self.now
            && batch.last_offset() < self.unreplicated
    }
}

/// Groups neighbouring segments that fit into one segment, by size and by offsets. `ends` are the end offsets
/// of the segments.
pub(super) fn groups(
    segments: Vec<Arc<Segment>>,
    ends: &[Offset],
    limit: u64,
) -> VecDeque<Vec<Arc<Segment>>> {
    let mut groups: VecDeque<Vec<Arc<Segment>>> = VecDeque::new();
    let mut bytes = 0;
    for (segment, end) in segments.into_iter().zip(ends) {
        let size = segment.size();
        if let Some(group) = groups.back_mut() {
            // An index entry stores the offset relative to the group's base offset, as an `i32`.
            let reach = end.get() - group[0].base().get();
            if bytes + size <= limit && reach <= i64::from(i32::MAX) {
                bytes += size;
                group.push(segment);
                continue;
            }
        }
        groups.push_back(vec![segment]);
        bytes = size;
    }
    groups
}

/// The group of segments that is being rewritten.
struct Group {
    segments: Vec<Arc<Segment>>,
    /// Index of the segment that is being read. `position` is the place in it.
    at: usize,
    position: u64,
    new: CleanedSegment,
    /// The leader epoch of the last batch that was read.
    epoch: Option<LeaderEpoch>,
    /// Whether the new segment differs from the old ones.
    changed: bool,
    /// The tombstones that stay only for consumer groups.
    held: ExpiredSegment,
}

/// The second half of a job: rewrites the segments.
pub(super) struct Rewrite {
    pending_groups: VecDeque<Vec<Arc<Segment>>>,
    group: Option<Group>,
    transactions: Transactions,
    /// The share of its time that the cleaner works.
    share: f64,
    /// The tombstones that stay only for consumer groups, for each complete segment that has some.
    pub held_tombstones: Vec<ExpiredSegment>,
}

impl Rewrite {
    pub fn new(
        pending_groups: VecDeque<Vec<Arc<Segment>>>,
        last_batches: HashMap<ProducerId, LastBatch>,
    ) -> Rewrite {
        Rewrite {
            pending_groups,
            group: None,
            transactions: Transactions::new(last_batches),
            share: 1.0,
            held_tombstones: Vec::new(),
        }
    }

    pub fn set_share(&mut self, share: f64) {
        self.share = share;
        if let Some(group) = &mut self.group {
            group.new.duty_cycle().set_share(share);
        }
    }

    pub fn is_over(&self) -> bool {
        self.pending_groups.is_empty() && self.group.is_none()
    }

    /// Discards the new segment of the current group.
    pub fn discard(self, log: &Log) {
        if let Some(group) = self.group {
            log.discard_cleaned(group.new);
        }
    }

    /// Rewrites about `budget` bytes, or swaps in a segment that is complete. Returns the log's new
    /// generation.
    #[allow(clippy::too_many_arguments, reason = "the job's parts, which it lends for one step")]
    pub fn step(
        &mut self,
        log: &Log,
        rules: &Rules<'_>,
        generation: u64,
        budget: u64,
        stats: &mut CleanStats,
        scratch: &mut Vec<u8>,
    ) -> Result<u64, CleanError> {
        if self.group.is_none() {
            let Some(next) = self.pending_groups.pop_front() else { return Ok(generation) };
            let needed = next.iter().map(|segment| segment.size()).sum();
            let mut new = log.begin_cleaned(next[0].base(), needed, generation)?;
            new.duty_cycle().set_share(self.share);
            let changed = next.len() > 1;
            let held = ExpiredSegment { end: next[0].base(), bytes: 0 };
            self.group = Some(Group { segments: next, at: 0, position: 0, new, epoch: None, changed, held });
        }
        let group = self.group.as_mut().expect("a group was begun if there was none");
        let mut left = budget;
        while group.at < group.segments.len() && left > 0 {
            let read = copy(group, rules, &mut self.transactions, left, stats, scratch)?;
            left = left.saturating_sub(read.max(1));
            if group.position >= group.segments[group.at].size() {
                // The records of all other aborted transactions are gone.
                let mut noted = Ok(());
                log.aborts_in(&group.segments[group.at], rules.end, |aborted| {
                    if noted.is_ok() {
                        noted = group.new.note_aborted(aborted);
                    }
                })?;
                noted?;
                (group.at, group.position) = (group.at + 1, 0);
            }
        }
        if group.at < group.segments.len() {
            return Ok(generation);
        }
        let Some(Group { segments, new, changed, held, .. }) = self.group.take() else {
            return Ok(generation);
        };
        if held.bytes > 0 {
            self.held_tombstones.push(held);
        }
        if !changed {
            log.discard_cleaned(new);
            return Ok(generation);
        }
        stats.segments_replaced += segments.len();
        stats.segments_written += 1;
        log.swap_cleaned(new, &segments, generation)
    }
}

/// Copies the records that stay from the current segment. Reads about `budget` bytes. Returns the number of
/// bytes read.
fn copy(
    group: &mut Group,
    rules: &Rules<'_>,
    transactions: &mut Transactions,
    budget: u64,
    stats: &mut CleanStats,
    scratch: &mut Vec<u8>,
) -> Result<u64, CleanError> {
    let segment = &*Arc::clone(&group.segments[group.at]);
    let is_last_segment = group.at + 1 == group.segments.len();
    let file = segment.open_file()?;
    let size = segment.size();
    let start = group.position;
    let mut scan = BatchScan::checked(&*file, start, size);
    while group.position - start < budget {
        let Some(batch) = scan.next().map_err(|err| segment.scan_error(err))? else { break };
        let bytes = scan.batch(&batch).map_err(|err| StorageError::io("read", &segment.path(), err))?;
        let before = group.new.size();
        let header = &batch.header;
        // The new segment must end where the old one ended, and each leader epoch must start at the same
        // offset. Otherwise a replica that learns the epochs from the batches would assume a later start, and
        // keep records before it that were never committed.
        let starts_epoch = group.epoch.replace(header.leader_epoch) != Some(header.leader_epoch);
        let is_needed =
            starts_epoch || (is_last_segment && batch.end() == size) || transactions.is_last(header);
        let kept = match transactions.decide(rules, header)? {
            BatchAction::Keep => {
                group.new.append(header, bytes)?;
                header.record_count.unsigned_abs().into()
            }
            BatchAction::Remove => {
                remove(group, &batch, bytes, is_needed)?;
                0
            }
            BatchAction::Compact | BatchAction::Expire => {
                keep(group, segment, &batch, bytes, rules, is_needed, scratch)?
            }
        };
        transactions.kept(header, kept);
        group.position = batch.end();
        group.new.duty_cycle().pause();
        stats.bytes_read += header.size() as u64;
        stats.bytes_written += group.new.size() - before;
        stats.records_read += header.record_count.unsigned_abs() as u64;
        stats.records_kept += kept;
        if group.new.size() > MAX_SEGMENT_BYTES {
            return Err(CleanError::TooLarge);
        }
    }
    Ok(group.position - start)
}

/// Writes the records of a batch that stay. Returns their number.
fn keep(
    group: &mut Group,
    segment: &Segment,
    batch: &Scanned,
    bytes: &[u8],
    rules: &Rules<'_>,
    is_needed: bool,
    scratch: &mut Vec<u8>,
) -> Result<u64, CleanError> {
    let header = &batch.header;
    let all = header.record_count.unsigned_abs() as u64;
    let view = BatchRef { header: *header, bytes };
    // If the batch extends beyond the mapped part, the next cleaning sets its horizon.
    let horizon = (header.last_offset() < rules.end).then_some(rules.horizon);
    let retained = view.retain(horizon, MAX_INFLATED_BYTES, scratch, |record| {
        header.attributes.is_control() || rules.keeps(header, record, &mut group.held)
    });
    let corrupt = |reason| segment.scan_error(ScanError::Bad { position: batch.position, reason });
    match retained.map_err(corrupt)? {
        Retained::All => {
            group.new.append(header, bytes)?;
            Ok(all)
        }
        Retained::Some(less) => {
            let new = BatchHeader::parse(&less).map_err(corrupt)?;
            group.new.append(&new, &less)?;
            group.changed = true;
            Ok(new.record_count.unsigned_abs() as u64)
        }
        Retained::None => {
            remove(group, batch, bytes, is_needed)?;
            Ok(0)
        }
    }
}

/// Removes the records of a batch. A batch that is needed stays without records.
fn remove(group: &mut Group, batch: &Scanned, bytes: &[u8], is_needed: bool) -> Result<(), CleanError> {
    let header = &batch.header;
    let is_control = header.attributes.is_control();
    if is_needed && header.record_count == 0 && !is_control {
        group.new.append(header, bytes)?;
        return Ok(());
    }
    group.changed = true;
    if is_needed {
        let empty = match is_control {
            true => empty_batch(header.base_offset, header.last_offset(), header.leader_epoch),
            false => BatchRef { header: *header, bytes }.emptied(),
        };
        let new = BatchHeader::parse(&empty).expect("a batch that was just built has a valid header");
        group.new.append(&new, &empty)?;
    }
    Ok(())
}
