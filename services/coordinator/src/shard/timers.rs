//! The timers of a shard, ordered by time.

use super::call::CallId;
use std::collections::BTreeSet;
use std::time::Duration;
use thalweg_types::group::{GroupId, MemberId};

/// What to do when a timer fires.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// Compare the topics, which may have changed while no coordinator served the shard.
    Topics,
    /// Look for expired offsets.
    Offsets,
    /// Compute a group's assignment.
    Assign(GroupId),
    /// Check a member: its session, its time to release partitions, or the time of its held heartbeat may be
    /// over.
    Member(GroupId, MemberId),
    /// Check the times of a group with the classic protocol.
    Classic(GroupId),
    /// Respond to a read that has waited too long for offsets of an open transaction.
    Read(CallId),
    /// Check a queue.
    Queue(GroupId),
    /// Respond to a call that has waited in vain for records of a queue.
    Waiter(CallId),
}

/// The timers, ordered by time. To move a timer, the caller must remember its time.
#[derive(Debug, Default)]
pub(super) struct Timers(BTreeSet<(Duration, Timer)>);

impl Timers {
    /// Moves a timer from time `from` to time `to`. `None` means that it is not set.
    pub(super) fn set(&mut self, timer: Timer, from: Option<Duration>, to: Option<Duration>) {
        if from == to {
            return;
        }
        let mut entry = (Duration::ZERO, timer);
        if let Some(from) = from {
            entry.0 = from;
            self.0.remove(&entry);
        }
        if let Some(to) = to {
            entry.0 = to;
            self.0.insert(entry);
        }
    }

    /// When the next timer fires.
    pub(super) fn next(&self) -> Option<Duration> {
        self.0.first().map(|(at, _)| *at)
    }

    /// Removes and returns the timers that are due, in order.
    pub(super) fn due(&mut self, now: Duration) -> Vec<Timer> {
        let mut due = Vec::new();
        while self.0.first().is_some_and(|(at, _)| *at <= now) {
            due.extend(self.0.pop_first().map(|(_, timer)| timer));
        }
        due
    }
}
