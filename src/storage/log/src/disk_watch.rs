//! Decides when a disk has failed although no sync has returned an error: it refuses writes again and again,
//! or a sync does not return.
//!
//! A single refused write changes nothing, and its caller may try again. But a leader whose writes all fail
//! must not stay the leader. A shortage of space or of file handles does not count here.

use crate::error::StorageError;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The time between two calls of [`LogManager::check_disks`](crate::LogManager::check_disks). Time is
/// counted in calls, so a process that was paused does not blame its disk.
pub const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The disk has failed when this many checks have found a new error. So one incident that hits many writes
/// counts once.
const MAX_CHECKS_WITH_ERROR: u32 = 3;
/// Errors are forgotten after this many checks without another one.
const FORGET_AFTER_CHECKS: u32 = 60;
/// The disk has failed if a sync is in progress, and none ends during this many checks.
const MAX_STALLED_CHECKS: u32 = 60;

/// The signs of a failure of one disk.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    begun_syncs: AtomicU64,
    ended_syncs: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// A reason that needs no confirmation.
    final_reason: Option<String>,
    /// The latest error since the last check.
    new_error: Option<String>,
    checks_with_error: u32,
    checks_since_error: u32,
    /// The number of ended syncs at the last check.
    ended_syncs: u64,
    stalled_checks: u32,
}

/// A sync in progress. Drop it when the sync has ended.
pub(crate) struct Syncing<'a>(&'a DiskWatch);

impl Drop for Syncing<'_> {
    fn drop(&mut self) {
        self.0.ended_syncs.fetch_add(1, Ordering::AcqRel);
    }
}

impl DiskWatch {
    /// Counts the error of a write, if it shows a broken disk or folder.
    pub fn note(&self, err: &StorageError) {
        if err.is_broken_disk() {
            self.state.lock().new_error = Some(err.to_string());
        }
    }

    /// Notes a failure that only a restart can repair.
    pub fn note_final(&self, reason: String) {
        self.state.lock().final_reason = Some(reason);
    }

    /// Notes that a sync begins.
    pub fn syncing(&self) -> Syncing<'_> {
        self.begun_syncs.fetch_add(1, Ordering::AcqRel);
        Syncing(self)
    }

    /// Returns the reason if the disk has failed.
    pub fn check(&self) -> Option<String> {
        let mut state = self.state.lock();
        let ended = self.ended_syncs.load(Ordering::Acquire);
        let is_syncing = self.begun_syncs.load(Ordering::Acquire) > ended;
        state
            .final_reason
            .clone()
            .or_else(|| state.check_errors())
            .or_else(|| state.check_syncs(ended, is_syncing))
    }
}

impl State {
    fn check_errors(&mut self) -> Option<String> {
        let Some(error) = self.new_error.take() else {
            self.checks_since_error = self.checks_since_error.saturating_add(1);
            if self.checks_since_error >= FORGET_AFTER_CHECKS {
                self.checks_with_error = 0;
            }
            return None;
        };
        (self.checks_with_error, self.checks_since_error) = (self.checks_with_error.saturating_add(1), 0);
        (self.checks_with_error >= MAX_CHECKS_WITH_ERROR).then(|| format!("writes keep failing: {error}"))
    }

    fn check_syncs(&mut self, ended: u64, is_syncing: bool) -> Option<String> {
        let has_progress = std::mem::replace(&mut self.ended_syncs, ended) != ended;
        self.stalled_checks =
            if is_syncing && !has_progress { self.stalled_checks.saturating_add(1) } else { 0 };
        let seconds = (DISK_CHECK_INTERVAL * self.stalled_checks).as_secs();
        (self.stalled_checks >= MAX_STALLED_CHECKS).then(|| format!("no sync has finished for {seconds} s"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::io::Errno;
    use std::path::Path;

    fn error(errno: Errno) -> StorageError {
        StorageError::io("append to", Path::new("/data/t-0"), errno.into())
    }

    #[test]
    fn only_errors_of_a_broken_disk_count() {
        let fails = |errno| {
            let watch = DiskWatch::default();
            (0..MAX_CHECKS_WITH_ERROR).any(|_| {
                watch.note(&error(errno));
                watch.check().is_some()
            })
        };
        for errno in [Errno::IO, Errno::ROFS, Errno::NOENT, Errno::ACCESS, Errno::STALE] {
            assert!(fails(errno), "{errno}");
        }
        for errno in [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NOMEM, Errno::FBIG] {
            assert!(!fails(errno), "{errno}");
        }
    }

    #[test]
    fn rare_incidents_are_forgotten_however_many_writes_they_hit() {
        let watch = DiskWatch::default();
        for _ in 0..2 * MAX_CHECKS_WITH_ERROR {
            (0..100).for_each(|_| watch.note(&error(Errno::IO)));
            assert!((0..=FORGET_AFTER_CHECKS).all(|_| watch.check().is_none()));
        }
    }

    #[test]
    fn a_slow_or_idle_disk_has_not_failed() {
        let watch = DiskWatch::default();
        assert!((0..2 * MAX_STALLED_CHECKS).all(|_| watch.check().is_none()));
        let _slow = watch.syncing();
        for _ in 0..3 {
            drop(watch.syncing());
            assert!((0..MAX_STALLED_CHECKS).all(|_| watch.check().is_none()));
        }
        assert_eq!(watch.check().unwrap(), "no sync has finished for 60 s");
    }
}
