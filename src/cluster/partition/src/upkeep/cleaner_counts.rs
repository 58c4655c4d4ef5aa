//! Counters of one cleaner, for metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_log::{CleanStats, CleanStep};

/// What one cleaner has done since the broker started. The counters need no locks.
#[derive(Debug, Default)]
pub struct CleanerCounts {
    cleanings: AtomicU64,
    bytes_read: AtomicU64,
    bytes_written: AtomicU64,
    /// The bits of an `f64`.
    busy: AtomicU64,
}

impl CleanerCounts {
    /// Counts one step of a job. `before` and `after` are the job's totals. `share` is the part of its time
    /// that the cleaner may work.
    pub fn stepped(&self, step: CleanStep, before: CleanStats, after: CleanStats, share: f64) {
        self.bytes_read.fetch_add(after.bytes_read - before.bytes_read, Ordering::Relaxed);
        self.bytes_written.fetch_add(after.bytes_written - before.bytes_written, Ordering::Relaxed);
        self.cleanings.fetch_add(u64::from(matches!(step, CleanStep::Done(_))), Ordering::Relaxed);
        let busy = if matches!(step, CleanStep::More(_)) { share } else { 0.0 };
        self.busy.store(busy.to_bits(), Ordering::Relaxed);
    }

    /// How many logs were compacted.
    pub fn cleanings(&self) -> u64 {
        self.cleanings.load(Ordering::Relaxed)
    }

    /// How many bytes were read.
    pub fn bytes_read(&self) -> u64 {
        self.bytes_read.load(Ordering::Relaxed)
    }

    /// How many bytes were written.
    pub fn bytes_written(&self) -> u64 {
        self.bytes_written.load(Ordering::Relaxed)
    }

    /// The part of its time that the cleaner may work; 0 if it has nothing to do.
    pub fn busy_ratio(&self) -> f64 {
        f64::from_bits(self.busy.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_add_up_and_an_idle_cleaner_is_not_busy() {
        let counts = CleanerCounts::default();
        let all = || (counts.cleanings(), counts.bytes_read(), counts.bytes_written(), counts.busy_ratio());
        let did =
            |bytes_read, bytes_written| CleanStats { bytes_read, bytes_written, ..CleanStats::default() };
        counts.stepped(CleanStep::More(15), did(0, 0), did(10, 5), 0.5);
        assert_eq!(all(), (0, 10, 5, 0.5));
        counts.stepped(CleanStep::Done(did(30, 6)), did(10, 5), did(30, 6), 0.5);
        assert_eq!(all(), (1, 30, 6, 0.0));
        // Another job counts from 0 again. This one fails.
        counts.stepped(CleanStep::Stopped, did(0, 0), did(7, 0), 1.0);
        assert_eq!(all(), (1, 37, 6, 0.0));
    }
}
