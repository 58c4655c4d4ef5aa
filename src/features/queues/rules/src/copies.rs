//! Lets one record stand for a job, although a scan can find its original and the copies of several redrives
//! (design/queues.md).

use super::marks::{Mark, one_offset};
use super::partition::{Partition, Step};
use super::runs::{Run, RunState};
use super::stored::Pass;
use std::ops::Range;

/// A record that a redrive has written in place of a dead one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JobCopy {
    /// The offset of the copy.
    pub offset: i64,
    /// The offset of the dead record.
    pub record: i64,
    /// The offset of the job's first record. All copies of a job have the same.
    pub first: i64,
    /// The id of the queue's [`Pass`] at the redrive.
    pub pass_id: u64,
}

impl Partition {
    /// Decides whether a copy that a scan has just added stands for its job.
    pub(super) fn take_copy(&mut self, copy: JobCopy, pass: Pass, step: &mut Step<'_>) {
        // The filter has skipped it, and so its original too.
        if !self.is_unsettled(copy.offset) {
            return;
        }
        if copy.record < pass.start {
            self.inherit(copy, pass, step);
        } else if pass.replays(copy.record, copy.pass_id) {
            let first_in_pass = match step.marks.entry(Mark::Inherited, step.at, copy.first) {
                Some(inherited) if copy.first < pass.start => inherited,
                _ => copy.first,
            };
            self.supersede(copy.offset, first_in_pass, step);
        } else {
            // After a restore, the queue can be older than the redrive.
            let is_unlocked = |run: &Run| !matches!(run.state, RunState::Locked { .. });
            self.replace_all(one_offset(copy.record), step, is_unlocked, |_, _| None);
            step.close_dead_letters(&one_offset(copy.record));
        }
    }

    /// Takes the copy of a record that lies before the pass. Each earlier pass can have written one, and only the first
    /// one runs.
    fn inherit(&mut self, copy: JobCopy, pass: Pass, step: &mut Step<'_>) {
        let earlier_copy = step.marks.entry(Mark::Inherited, step.at, copy.first);
        if let Some(earlier_copy) = earlier_copy.filter(|offset| (pass.start..copy.offset).contains(offset)) {
            return self.supersede(copy.offset, earlier_copy, step);
        }
        step.marks.set_entry(Mark::Inherited, step.at, copy.first, copy.offset);
        let mut before_pass = Vec::from_iter([copy.first, copy.record].into_iter().chain(earlier_copy));
        before_pass.retain(|offset| *offset < pass.start);
        // The job may have died again since the copy was written, and may have been retried since the reset.
        match before_pass.iter().find(|offset| self.is_unsettled(**offset)) {
            Some(retried) => self.supersede(copy.offset, *retried, step),
            None => before_pass.into_iter().for_each(|dead| self.supersede(dead, copy.offset, step)),
        }
    }

    /// Reopens the dead letters that these records have superseded, unless they have run. Call it before the queue
    /// forgets the records, or a reset that is undone would lose these jobs.
    pub(super) fn reopen_superseded(&self, offsets: Range<i64>, step: &mut Step<'_>) {
        for (successor, dead) in step.marks.take_entries(Mark::Superseded, step.at, offsets) {
            let has_own_letter = step.marks.contains((Mark::Open, step.at), successor);
            if self.is_unsettled(successor) && !has_own_letter {
                step.open_dead_letters(&one_offset(dead));
            }
        }
    }

    /// Ends a record and its dead letter, because the record at `successor` runs the same job.
    fn supersede(&mut self, offset: i64, successor: i64, step: &mut Step<'_>) {
        if step.marks.contains((Mark::Open, step.at), offset) {
            step.marks.set_entry(Mark::Superseded, step.at, successor, offset);
        }
        self.replace_all(one_offset(offset), step, |_| true, |_, _| None);
        step.close_dead_letters(&one_offset(offset));
    }

    /// Whether a record waits for a worker, or a worker has it.
    fn is_unsettled(&self, offset: i64) -> bool {
        self.runs.within(one_offset(offset)).any(|(_, run)| !matches!(run.state, RunState::Dead { .. }))
    }
}
