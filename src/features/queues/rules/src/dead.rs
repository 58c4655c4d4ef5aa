//! The ways out of the state "dead": a retry, a redrive of the record's dead letter, and a discard
//! (design/queues.md).
//!
//! A dead letter can outlive its record and the record's entry in the list of dead records. So the queue also marks
//! each record with a dead letter until the record has ended.

use super::MAX_DEAD_RANGES;
use super::marks::{Mark, one_offset};
use super::partition::{Partition, Step};
use super::runs::{Run, RunState};
use super::state::{Queue, Time};
use std::ops::Range;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{TopicId, TopicIdPartition, crc32c};

/// The place of a record or of a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The partition.
    pub at: TopicIdPartition,
    /// The offset.
    pub offset: i64,
}

/// What has become of a record that has a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It is still dead, or dead again.
    Dead,
    /// It waits for a worker again, or a worker has it.
    Retried,
    /// It was accepted, discarded or written again.
    Ended,
    /// The queue does not remember it.
    Unknown,
}

/// A checksum of parts of a dead letter. Dead letters store it, so it must never change.
pub fn letter_checksum(parts: &[Option<&[u8]>]) -> u32 {
    parts.iter().fold(0, |checksum, part| {
        let length = part.map_or(u64::MAX, |bytes| bytes.len() as u64);
        let with_length = crc32c::append(checksum, &length.to_be_bytes());
        crc32c::append(with_length, part.unwrap_or_default())
    })
}

impl Queue {
    /// Lets the listed dead records at these offsets be delivered again. Returns their number. Records that a
    /// redrive has claimed stay dead while the queue has a dead-letter topic.
    pub fn retry_dead(&mut self, at: TopicIdPartition, offsets: Range<i64>, now: Time) -> i64 {
        if self.settings.dead_letter_topic.is_none() {
            self.marks.remove((Mark::Claimed, at), &offsets);
        }
        let mut retried = 0;
        for unclaimed in self.marks.gaps((Mark::Claimed, at), &offsets) {
            self.change(at, now, |partition, step| retried += partition.retry_dead(unclaimed, step));
        }
        retried
    }

    /// Ends the dead records at these offsets, listed or not. Returns their number.
    pub fn discard_dead(&mut self, at: TopicIdPartition, offsets: Range<i64>, now: Time) -> i64 {
        let unlisted = self.unlisted(at, &offsets);
        unlisted + self.change(at, now, |partition, step| partition.end_dead(offsets, step)).unwrap_or(0)
    }

    /// The number of dead records at these offsets that only a redrive can deliver again.
    pub fn only_in_dead_letters(&self, at: TopicIdPartition, offsets: &Range<i64>) -> i64 {
        let Some(partition) = self.partitions.get(&at) else { return 0 };
        let dead = partition.runs.within(offsets.clone()).filter(|(_, run)| is_dead(run));
        let claimed: i64 = dead.map(|(part, _)| self.marks.count((Mark::Claimed, at), &part)).sum();
        claimed + self.unlisted(at, offsets)
    }

    /// What has become of a record that a dead letter names.
    pub fn fate(&self, Place { at, offset }: Place) -> Fate {
        let Some(partition) = self.partitions.get(&at) else { return Fate::Unknown };
        if let Some((_, run)) = partition.runs.within(one_offset(offset)).next() {
            return if is_dead(run) { Fate::Dead } else { Fate::Retried };
        }
        // After a reset, the queue comes to the record again.
        if partition.cursor.is_none_or(|cursor| offset >= cursor.next) {
            return Fate::Retried;
        }
        if self.marks.contains((Mark::Open, at), offset) || planted(Bug::RedriveTrustsLetters) {
            return Fate::Dead;
        }
        match self.marks.floor((Mark::Open, at)) {
            Some(floor) if floor <= offset => Fate::Ended,
            _ => Fate::Unknown,
        }
    }

    /// The id of the queue's pass through a partition.
    pub fn pass_id(&self, at: TopicIdPartition) -> u64 {
        self.partitions.get(&at).and_then(|partition| partition.cursor).unwrap_or_default().pass.id
    }

    /// Reserves a dead record for a redrive. Its dead letter may be written when the queue's changes are durable.
    pub fn claim(&mut self, record: Place) {
        self.marks.insert((Mark::Claimed, record.at), &one_offset(record.offset));
    }

    /// Whether a redrive has claimed this record, and has not reported its result.
    pub fn is_claimed(&self, record: Place) -> bool {
        self.marks.contains((Mark::Claimed, record.at), record.offset)
    }

    /// Ends a claimed record before its copy is delivered. Its redrive may never report the copy, and the next
    /// one cannot find a copy that has run and was deleted.
    pub(super) fn found_copy(&mut self, record: Place, now: Time) {
        if self.is_claimed(record) {
            self.discard_dead(record.at, one_offset(record.offset), now);
        }
    }

    /// Ends the claim on a record whose dead letter was refused.
    pub fn unclaim(&mut self, record: Place) {
        self.marks.remove((Mark::Claimed, record.at), &one_offset(record.offset));
    }

    /// Notes that a dead letter was written to its topic. The copy takes the place of the dead record, unless a reset
    /// has ended the claim.
    pub fn redriven(&mut self, dead_letter: Place, record: Option<Place>, now: Time) {
        if !self.is_handled(dead_letter) {
            self.marks.insert((Mark::Handled, dead_letter.at), &one_offset(dead_letter.offset));
        }
        if let Some(record) = record {
            self.found_copy(record, now);
        }
    }

    /// Whether a redrive is done with this dead letter.
    pub fn is_handled(&self, dead_letter: Place) -> bool {
        let handled = (Mark::Handled, dead_letter.at);
        dead_letter.offset < self.marks.floor(handled).unwrap_or(0)
            || self.marks.contains(handled, dead_letter.offset)
    }

    /// Notes that no redrive needs the dead letters at these offsets. Returns the offset at which the next redrive
    /// begins, which does not advance past an earlier dead letter that is still needed.
    pub fn pass_dead_letters(&mut self, at: TopicIdPartition, offsets: Range<i64>) -> i64 {
        let handled = (Mark::Handled, at);
        let floor = self.marks.floor(handled).unwrap_or(0);
        if !offsets.contains(&floor) {
            return floor;
        }
        self.marks.set_floor(handled, offsets.end);
        self.marks.remove(handled, &(0..offsets.end));
        offsets.end
    }

    /// Forgets the dead-letter topics for which `is_gone` returns `true`.
    pub fn forget_dead_letter_topics(&mut self, is_gone: impl Fn(TopicId) -> bool) {
        self.marks.delete(|(mark, at)| mark == Mark::Handled && is_gone(at.topic));
    }

    /// Limits the memory for dead letters to `max_words` of 128 offsets each. Returns whether the queue has
    /// forgotten some. Their fate is then [`Fate::Unknown`].
    pub fn limit_dead_letters(&mut self, max_words: usize) -> bool {
        self.marks.shrink(max_words)
    }

    /// The number of dead records at these offsets that have a dead letter, and are no longer listed.
    fn unlisted(&self, at: TopicIdPartition, offsets: &Range<i64>) -> i64 {
        let Some(partition) = self.partitions.get(&at) else { return 0 };
        partition.gaps(offsets).iter().map(|gap| self.marks.count((Mark::Open, at), gap)).sum()
    }
}

impl Step<'_> {
    /// Notes that the records at these offsets have a dead letter.
    pub(super) fn open_dead_letters(&mut self, offsets: &Range<i64>) {
        self.marks.insert((Mark::Open, self.at), offsets);
    }

    /// Notes that the records at these offsets have ended, so that no redrive writes their dead letters.
    pub(super) fn close_dead_letters(&mut self, offsets: &Range<i64>) {
        self.marks.remove((Mark::Open, self.at), offsets);
        self.marks.remove((Mark::Claimed, self.at), offsets);
    }
}

impl Partition {
    /// Decides from which offset on the queue knows the fate of all dead letters, unless that is decided. Older
    /// versions kept no marks, and an earlier queue with this id may have left dead letters too.
    pub(super) fn begin_marks(&self, log_start: i64, step: &mut Step<'_>) {
        let open = (Mark::Open, step.at);
        let Some(cursor) = self.cursor else { return };
        if step.marks.floor(open).is_some() {
            return;
        }
        let first_run = self.runs.at_or_after(0).map_or(cursor.next, |(first, _)| first);
        let floor = match cursor.dead_total {
            0 => first_run,
            // The list was never full, so it lacks only deleted records.
            total if total <= MAX_DEAD_RANGES as i64 => log_start.min(first_run),
            _ => self.runs.dead(true).keys().next().copied().unwrap_or(cursor.delivered_end),
        };
        step.marks.set_floor(open, floor);
        for (first, run) in self.runs.dead(true) {
            step.open_dead_letters(&(*first..run.end));
        }
    }

    /// Ends the dead records at these offsets, listed or not. Returns the number of the listed ones.
    fn end_dead(&mut self, offsets: Range<i64>, step: &mut Step<'_>) -> i64 {
        let listed = self.replace_all(offsets.clone(), step, is_dead, |_, _| None);
        for gap in self.gaps(&offsets) {
            step.close_dead_letters(&gap);
        }
        listed
    }

    /// The parts of a range that the queue has scanned, and in which it has no runs.
    fn gaps(&self, offsets: &Range<i64>) -> Vec<Range<i64>> {
        let end = offsets.end.min(self.cursor.map_or(0, |cursor| cursor.next));
        let mut gaps = Vec::new();
        let mut from = offsets.start;
        for (part, _) in self.runs.within(offsets.start..end) {
            gaps.push(from..part.start);
            from = part.end;
        }
        gaps.push(from..end);
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }
}

fn is_dead(run: &Run) -> bool {
    matches!(run.state, RunState::Dead { .. })
}
