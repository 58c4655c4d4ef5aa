//! Keeps compaction from removing what queues and consumer groups still need.
//!
//! The log does not know its readers. It tells its owner what it could compact ([`Log::pending_cleaning`]). The owner
//! asks the readers, and says how far the cleaner may go ([`Log::permit_cleaning`]). Nothing of this is stored: after a
//! restart, the log waits for a new permit, and its next cleaning counts the held tombstones again.

use super::{Cleanable, Log};
use crate::error::ReadError;
use thalweg_types::Timestamp;
use thalweg_types::retention::{CompactionHold, CompactionWork, ExpiredSegment};

/// What a log could compact at one moment.
#[derive(Debug)]
pub struct PendingCleaning {
    /// Has dirty segments only if they are large or old enough for a cleaning.
    pub work: CompactionWork,
    generation: u64,
}

/// What a log keeps for its readers.
#[derive(Debug, Default)]
pub(super) struct Holds {
    permit: Option<Permit>,
    /// The expired tombstones that the last cleaning has kept for consumer groups.
    tombstones: Vec<ExpiredSegment>,
}

#[derive(Debug, Clone, Copy)]
struct Permit {
    hold: CompactionHold,
    /// After a truncation or a cleaning, the readers are asked again.
    generation: u64,
}

impl Log {
    /// What this log would compact if it had no readers. `None` if it needs no permit. Rarely reads files.
    pub fn pending_cleaning(&self, now: Timestamp) -> Result<Option<PendingCleaning>, ReadError> {
        let config = self.config();
        if !config.cleanup_compact || !config.needs_cleaning_permit || self.is_uncleanable() {
            return Ok(None);
        }
        let generation = self.clean_generation();
        let mut work = CompactionWork::default();
        if let Some(due) = self.cleanable(now)?.filter(|cleanable| cleanable.is_due(&config)) {
            work.dirty = due.dirty_segments();
            work.overdue_end = due.overdue_end;
        }
        let start = self.log_start_offset();
        work.tombstones.extend(self.cleaning_holds.lock().tombstones.iter().filter(|held| held.end > start));
        Ok(Some(PendingCleaning { work, generation }))
    }

    /// Lets the cleaner do the part of `pending` that `hold` leaves to it. Replaces an earlier permit.
    pub fn permit_cleaning(&self, pending: &PendingCleaning, hold: CompactionHold) {
        self.cleaning_holds.lock().permit = Some(Permit { hold, generation: pending.generation });
    }

    /// The part of `cleanable` that no reader needs.
    pub(crate) fn permitted(&self, cleanable: Cleanable) -> Option<Cleanable> {
        if !self.config().needs_cleaning_permit {
            return Some(cleanable);
        }
        let permit = self.cleaning_holds.lock().permit?;
        if permit.generation != cleanable.generation {
            return None;
        }
        Cleanable { unread: permit.hold.tombstones_from, ..cleanable }.below(permit.hold.end)
    }

    /// Notes the expired tombstones that a complete cleaning has kept for consumer groups.
    pub(crate) fn note_held_tombstones(&self, tombstones: Vec<ExpiredSegment>) {
        self.cleaning_holds.lock().tombstones = tombstones;
    }
}
