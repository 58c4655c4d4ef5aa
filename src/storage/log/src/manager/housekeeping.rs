//! The periodic work on all logs: flushes that are due, retention, checkpoints, and deletion of folders.

use super::LogManager;
use crate::log::Log;
use crate::parallel::for_all;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::{Moment, Offset, Timestamp};

/// Limits how many lines of high watermarks are written per millisecond, on average. With more than 20,000
/// logs that have records, the interval between two checkpoints is therefore longer than the default.
const LINES_PER_MS: usize = 4;

/// When each kind of work last ran.
#[derive(Debug, Default)]
pub(super) struct LastRuns {
    pub(super) retention: Option<Timestamp>,
    checkpoint: Option<Timestamp>,
    high_watermark: Option<Timestamp>,
}

/// Whether `interval_ms` has passed. If so, the interval starts again.
fn is_due(last: &mut Option<Timestamp>, now: Timestamp, interval_ms: i64) -> bool {
    // The work must also run if the clock was set back.
    let due = last.is_none_or(|last| now < last || now.millis_since(last) >= interval_ms);
    if due {
        *last = Some(now);
    }
    due
}

impl LogManager {
    /// Requests a sync for each log whose oldest unsynced record is older than `flush.ms`. Does no I/O, but
    /// may wait for an append in progress. Logs that are fully synced cost nothing. Call this as often as
    /// the precision of `flush.ms` requires: every 100 to 500 ms.
    pub fn flush_due(&self, now: Timestamp) {
        if self.closed.load(Ordering::Acquire) {
            return;
        }
        for log in self.dirs.iter().flat_map(|dir| dir.volume.registry.take_cached()) {
            log.flush_if_due(now);
        }
    }

    /// The logs that may have open transactions. Others cost nothing.
    pub fn transactional_logs(&self) -> Vec<Arc<Log>> {
        self.dirs.iter().flat_map(|dir| dir.volume.registry.transactional.logs()).collect()
    }

    /// Ends periodic work that is in progress, because the broker stops. What is left is done when the logs
    /// are closed.
    pub fn interrupt_housekeeping(&self) {
        self.interrupted.store(true, Ordering::Release);
    }

    /// Writes leader epochs that are only in memory. After a restart of the broker, every partition with a
    /// new record has one.
    fn persist_epochs(&self, mut logs: Vec<Arc<Log>>) {
        logs.retain(|log| log.has_unwritten_epochs());
        let persist = |log: &Arc<Log>| {
            if self.interrupted.load(Ordering::Acquire) {
                return Ok(());
            }
            log.persist_epochs().inspect_err(|err| {
                tracing::warn!(partition = %log.topic_partition(), error = %err, "cannot write the leader epochs yet");
            })
        };
        // Each error is logged, and the next call tries again.
        let _ = for_all(&logs, self.threads(), persist);
    }

    /// Applies retention to logs that wait for queues. Each log comes with the first offset that it must keep for
    /// them. Blocks for file I/O. Errors are logged.
    pub fn delete_expired(&self, logs: &[(Arc<Log>, Offset)], now: Moment) {
        let is_running = || !self.closed.load(Ordering::Acquire) && !self.interrupted.load(Ordering::Acquire);
        for (log, needed) in logs.iter().take_while(|_| is_running()) {
            if let Err(err) = log.apply_retention_below(*needed, now) {
                tracing::warn!(partition = %log.topic_partition(), error = %err, "retention failed");
            }
        }
        // Only now, so that one write covers all logs, and a full disk has space for it.
        for (log, _) in logs.iter().take_while(|_| is_running()) {
            if let Err(err) = log.flush_log_start() {
                tracing::warn!(partition = %log.topic_partition(), error = %err, "cannot write the log start yet");
            }
        }
    }

    /// Does all periodic work that is due: `flush.ms`, retention, rolls by time, checkpoints, deletion of
    /// folders, expiry of idle producers, and closing of unused files. Call this about once a second.
    /// [`LogManager::flush_due`] checks `flush.ms` more often. Blocks for file I/O, but delays appends at
    /// most for the time of a roll. Errors are logged, and the next call tries again.
    ///
    /// The steady clock measures ages. The wall clock is used for times that are stored, such as modification
    /// times. If there are several wall clocks, pass the latest time.
    pub fn housekeeping(&self, now: impl Into<Moment>) {
        let moment = now.into();
        let now = moment.steady;
        if self.closed.load(Ordering::Acquire) {
            return;
        }
        self.flush_due(now);
        let lines: usize = self.dirs.iter().map(|dir| dir.volume.stored_high_watermarks()).sum();
        let for_size = i64::try_from(lines / LINES_PER_MS).unwrap_or(i64::MAX);
        let (retention, checkpoint, high_watermark) = {
            let mut last_runs = self.last_runs.lock();
            (
                is_due(&mut last_runs.retention, now, self.config.retention_check_ms),
                is_due(&mut last_runs.checkpoint, now, self.config.checkpoint_ms),
                is_due(
                    &mut last_runs.high_watermark,
                    now,
                    self.config.high_watermark_checkpoint_ms.max(for_size),
                ),
            )
        };
        let logs = if retention || checkpoint { self.logs() } else { Vec::new() };
        if retention {
            self.end_clock_lag(&logs, moment);
        }
        let mut has_removed = false;
        for log in &logs {
            if self.interrupted.load(Ordering::Acquire) {
                return;
            }
            match retention.then(|| log.apply_retention(moment)) {
                Some(Ok(removed)) => has_removed |= removed > 0,
                Some(Err(err)) => {
                    tracing::warn!(partition = %log.topic_partition(), error = %err, "retention failed");
                }
                None => {}
            }
            if checkpoint {
                log.flush_closed();
                log.release_idle(now);
                log.retry_aborts();
                log.retry_saving_ids();
            }
        }
        if checkpoint {
            self.persist_epochs(logs);
            self.memory.pool.trim();
        }
        if self.interrupted.load(Ordering::Acquire) {
            return;
        }
        for dir in self.dirs.iter().filter(|dir| dir.volume.failure().is_none()) {
            let volume = &dir.volume;
            // So a crash leaves few records to restore, and the files of idle logs can be closed.
            if checkpoint && volume.journal.switch_half() {
                volume.queue.wake();
            }
            let written = [
                if checkpoint { volume.write_recovery_points() } else { Ok(()) },
                // The files of removed segments may still be there. A crash must not bring their records
                // back.
                if checkpoint || has_removed { volume.write_log_starts() } else { Ok(()) },
                if checkpoint { volume.write_segment_checkpoints() } else { Ok(()) },
                if high_watermark { volume.write_high_watermarks() } else { Ok(()) },
            ];
            for err in written.into_iter().filter_map(Result::err) {
                tracing::warn!(dir = %dir.path().display(), error = %err, "cannot write a checkpoint");
                volume.watch.note(&err.into());
            }
            if high_watermark {
                dir.check_active_segments();
            }
        }
        self.retry_deletes();
        self.delete_folders(now);
        self.free_deleted();
    }
}
