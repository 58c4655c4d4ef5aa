//! When a segment was last written. Retention uses this time for the segment's age. Producers can choose any
//! timestamp, so a record's timestamp can only keep a segment longer (`is_expired` in `log/retention.rs`).
//!
//! A running process knows the time from its appends. After a restart the modification time of the `.log`
//! file is used. If records were copied from another replica or the file was rewritten, that time is wrong
//! and is corrected. `manager/clock_lag.rs` handles a machine whose clock was behind.

use super::Segment;
use crate::storage::OpenMode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use thalweg_types::{Moment, Timestamp};

/// The modification time of a file may differ from the true time by this many milliseconds.
const TOLERANCE_MS: i64 = 60_000;

/// The time of the last append, by the steady clock.
#[derive(Debug)]
pub(super) struct LastWrite {
    /// In milliseconds. In the future if the time is not known. Then the age counts from the first time that
    /// it is read.
    at: AtomicI64,
    /// Whether the modification time of the file is wrong.
    differs: AtomicBool,
}

impl LastWrite {
    /// The time for a segment with this modification time.
    pub fn of(file_time: Option<Timestamp>) -> LastWrite {
        let at = file_time.map_or(i64::MAX, Timestamp::as_millis);
        LastWrite { at: AtomicI64::new(at), differs: AtomicBool::new(false) }
    }

    /// The time for a segment without records.
    pub fn never() -> LastWrite {
        LastWrite::of(Some(Timestamp(i64::MIN)))
    }
}

impl Segment {
    /// Notes an append at `now`. `at` is when the records were first written, which is earlier if they were
    /// copied from another replica. The caller holds the append lock.
    pub fn record_write(&self, at: Timestamp, now: Timestamp) {
        let before = self.last_write.at.load(Ordering::Relaxed);
        // If the earlier time is not known, older records may have been written at any time up to now.
        let after = if before > now.as_millis() { now } else { at.max(Timestamp(before)) };
        self.last_write.at.store(after.as_millis(), Ordering::Relaxed);
        self.last_write.differs.store(now.millis_since(after) > TOLERANCE_MS, Ordering::Relaxed);
    }

    /// When the last record was written. Never later than `now`. A time in the future comes from a wrong
    /// clock, and is replaced by the time of the first call.
    pub fn last_written(&self, now: Timestamp) -> Timestamp {
        let (at, limit) = (&self.last_write.at, now.as_millis());
        let before = at.load(Ordering::Relaxed);
        if before <= limit {
            return Timestamp(before);
        }
        // A concurrent append may have set the correct time.
        if at.compare_exchange(before, limit, Ordering::Relaxed, Ordering::Relaxed).is_ok()
            && before.saturating_sub(limit) > TOLERANCE_MS
        {
            self.last_write.differs.store(true, Ordering::Relaxed);
        }
        now
    }

    /// Copies the time from the segments that this segment replaces.
    pub fn inherit_last_write(&self, from: &[Arc<Segment>]) {
        let times = from.iter().map(|segment| segment.last_write.at.load(Ordering::Relaxed));
        // An empty segment that stood for a missing one has no time.
        let last = times.max().filter(|last| *last > i64::MIN);
        self.last_write.at.store(last.unwrap_or(i64::MAX), Ordering::Relaxed);
        self.file_time_changed();
    }

    /// Notes that the file was changed without a new record, so that its modification time is wrong.
    pub fn file_time_changed(&self) {
        self.last_write.differs.store(true, Ordering::Relaxed);
    }

    /// Moves the time of the last write forward. The caller holds the append lock.
    pub fn make_younger(&self, by_ms: i64) {
        if self.size() > 0 {
            let at = &self.last_write.at;
            at.store(at.load(Ordering::Relaxed).saturating_add(by_ms), Ordering::Relaxed);
        }
    }

    /// Replaces an unknown time by the present one, and corrects the modification time of the file. Returns
    /// whether that succeeded. If not, the next call tries again. Must not run at the same time as an append.
    pub fn correct_file_time(&self, now: Moment) -> bool {
        let age = now.steady.millis_since(self.last_written(now.steady));
        if self.size() == 0 || !self.last_write.differs.swap(false, Ordering::Relaxed) {
            return true;
        }
        // A closed file stays closed, because all segments of a broker may need a correction at once.
        let open = self.file.lock().clone();
        let file = open.map_or_else(|| self.location.storage.open(&self.path(), OpenMode::ReadWrite), Ok);
        let stored = file.and_then(|file| file.set_modified(now.wall.saturating_add_millis(-age)));
        if let Err(error) = &stored {
            self.file_time_changed();
            tracing::debug!(path = %self.path().display(), %error, "cannot set a segment's time yet");
        }
        stored.is_ok()
    }
}
