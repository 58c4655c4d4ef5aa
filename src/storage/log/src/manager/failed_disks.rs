//! Finds data directories that have failed while the broker runs.

use super::LogManager;
use super::dir::DataDir;
use std::sync::atomic::Ordering;

/// One round of housekeeping looks for the files of at most this many logs in each data directory.
const LOGS_PER_ROUND: usize = 1000;

impl LogManager {
    /// Takes each data directory out of use whose disk refuses writes again and again, or does not finish a
    /// sync. Call this every [`DISK_CHECK_INTERVAL`](crate::DISK_CHECK_INTERVAL). Does no I/O.
    pub fn check_disks(&self) {
        for volume in self.dirs.iter().map(|dir| &dir.volume).filter(|volume| volume.failure().is_none()) {
            if let Some(reason) = volume.watch.check() {
                volume.fail(&reason);
            }
        }
    }
}

impl DataDir {
    /// Takes the directory out of use if the active segment of a log was deleted from outside. Appends to an
    /// open file would still succeed, and be lost. The next start copies the records from other replicas.
    pub(super) fn check_active_segments(&self) {
        let logs = self.volume.logs();
        let first = self.checked_logs.fetch_add(LOGS_PER_ROUND, Ordering::Relaxed) % logs.len().max(1);
        for log in logs[first..].iter().chain(&logs[..first]).take(LOGS_PER_ROUND) {
            match log.missing_active_segment() {
                Ok(None) => {}
                Ok(Some(path)) => {
                    return self.volume.fail(&format_args!("{} was deleted or moved", path.display()));
                }
                Err(err) => self.volume.watch.note(&err),
            }
        }
    }
}
