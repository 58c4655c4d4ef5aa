//! [`CleaningLimit`]: keeps compaction from changing what a backup is about to read.

use super::Log;
use std::sync::Arc;
use thalweg_types::Offset;

/// While this exists, the log's records up to any later offset compact to the same state as at its creation.
/// Compaction replaces no record by one that was not stable then, and removes no tombstone or marker.
#[derive(Debug)]
pub struct CleaningLimit {
    log: Arc<Log>,
    stable_end: Offset,
}

impl Log {
    /// Limits compaction until the result is dropped.
    pub fn limit_cleaning(self: &Arc<Log>) -> CleaningLimit {
        let mut limits = self.cleaning_limits.lock();
        let stable_end = self.last_stable_offset();
        limits.push(stable_end);
        CleaningLimit { log: Arc::clone(self), stable_end }
    }

    /// The offset from which compaction must not use records, if there is a limit.
    pub(super) fn cleaning_limit(&self) -> Option<Offset> {
        self.cleaning_limits.lock().iter().min().copied()
    }
}

impl Drop for CleaningLimit {
    fn drop(&mut self) {
        let mut limits = self.log.cleaning_limits.lock();
        if let Some(index) = limits.iter().position(|limit| *limit == self.stable_end) {
            limits.swap_remove(index);
        }
    }
}
