//! Slows writers down to the speed of the disks, so that the unsynced bytes stay below their limit.
//!
//! Below half of the limit, nobody waits. Above it, all writers together may use the remaining room in a second. So
//! their rate falls smoothly, and nobody waits for a whole sync.

use parking_lot::Mutex;
use std::time::Duration;
use thalweg_log::Unsynced;
use tokio::time::Instant;

/// After this time a writer looks again, because a sync may have ended. A writer that has waited too long, as timers
/// make it do, may make up for this much.
const STEP: Duration = Duration::from_millis(5);

/// The longest pause for one write. Without it, a write that nearly fills the room would be paid for after the sync.
const MAX_DEBT: Duration = Duration::from_millis(50);

/// The pauses of a broker's writers.
#[derive(Debug, Default)]
pub struct WritePace(Mutex<Option<Debt>>);

#[derive(Debug, Clone, Copy)]
struct Debt {
    /// The count of appended bytes at the last call.
    appended: u64,
    /// When the next write may begin.
    until: Instant,
}

impl WritePace {
    /// How long a writer must wait before it asks again. Zero if it may write.
    pub fn pause(&self, unsynced: &Unsynced) -> Duration {
        let (bytes, limit) = (unsynced.bytes(), unsynced.limit());
        if bytes <= limit / 2 {
            return Duration::ZERO;
        }
        self.pause_at(bytes, limit, unsynced.appended(), Instant::now())
    }

    fn pause_at(&self, bytes: u64, limit: u64, appended: u64, now: Instant) -> Duration {
        let Some(room) = limit.checked_sub(bytes).filter(|room| *room > 0) else { return STEP };
        let mut debt = self.0.lock();
        let last = debt.unwrap_or(Debt { appended, until: now });
        // Bytes below half of the limit are free.
        let new = appended.saturating_sub(last.appended).min(bytes - limit / 2).min(room);
        let until = last.until.max(now.checked_sub(STEP).unwrap_or(now));
        let until = (until + Duration::from_secs_f64(new as f64 / room as f64)).min(now + MAX_DEBT);
        *debt = Some(Debt { appended: appended.max(last.appended), until });
        until.saturating_duration_since(now).min(STEP)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_writer_gets_the_speed_of_the_disk_without_long_pauses() {
        let (limit, batch, disk_per_ms) = (1 << 30, 1 << 20, 200 << 10);
        let (pace, begun) = (WritePace::default(), Instant::now());
        let (mut appended, mut synced, mut syncing, mut sync_ends) = (0, 0, 0, 0);
        let (mut last_write, mut longest_pause) = (0, 0);
        for ms in 0..60_000 {
            if ms >= sync_ends {
                (synced, syncing) = (syncing, appended);
                sync_ends = ms + (syncing - synced) / disk_per_ms;
            }
            let (bytes, now) = (appended - synced, begun + Duration::from_millis(ms));
            assert!(bytes <= limit + batch);
            if bytes <= limit / 2 || pace.pause_at(bytes, limit, appended, now).is_zero() {
                appended += batch;
                (longest_pause, last_write) = (longest_pause.max(ms - last_write), ms);
            }
        }
        assert!(appended >= 60_000 * disk_per_ms, "the disk is always busy");
        assert!(longest_pause < 100, "{longest_pause} ms");
    }
}
