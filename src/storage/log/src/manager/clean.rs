//! Chooses the log that is compacted next.

use super::LogManager;
use crate::cleaner::{CleanError, CleanJob};
use crate::log::{Cleanable, Log};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::{Moment, Timestamp};

impl LogManager {
    /// The log with the largest share of dirty bytes, as a job that the caller runs step by step. `None` if
    /// no log needs compaction (`min.cleanable.dirty.ratio`, `max.compaction.lag.ms`). `map_bytes` limits the
    /// memory of the job's key map. Several jobs may run at the same time, each on its own log. Rarely reads
    /// files.
    pub fn next_cleaning(&self, now: impl Into<Moment>, map_bytes: usize) -> Option<CleanJob> {
        let moment = now.into();
        let now = moment.steady;
        let mut best: Option<(f64, Arc<Log>, Cleanable)> = None;
        for log in self.dirs.iter().flat_map(|dir| dir.volume.registry.compacted.logs()) {
            if self.closed.load(Ordering::Acquire) {
                return None;
            }
            // The claim is released below, except for the log that the job gets.
            if log.is_deleted()
                || log.is_uncleanable()
                || log.is_cleaning_postponed(now)
                || !log.config().cleanup_compact
                || !log.claim_cleaning()
            {
                continue;
            }
            match wanted(&log, now) {
                Some(found) if best.as_ref().is_none_or(|(ratio, ..)| found.ratio() > *ratio) => {
                    let before = best.replace((found.ratio(), log, found));
                    if let Some((_, before, _)) = before {
                        before.release_cleaning();
                    }
                }
                _ => log.release_cleaning(),
            }
        }
        let (_, log, cleanable) = best?;
        Some(CleanJob::new(log, cleanable, map_bytes, moment))
    }
}

/// The part of a log that may be cleaned, if it is large or old enough.
fn wanted(log: &Log, now: Timestamp) -> Option<Cleanable> {
    let base = log.first_base();
    match log.cleanable(now) {
        Ok(found) => log.permitted(found?).filter(|permitted| permitted.is_due(&log.config())),
        Err(err) => {
            let err = CleanError::from(err);
            // Retention may have deleted files before they were opened.
            if err.is_temporary() || log.first_base() != base {
                tracing::warn!(partition = %log.topic_partition(), error = %err, "cannot look what is to be compacted yet");
                return None;
            }
            tracing::error!(
                partition = %log.topic_partition(), error = %err, "the log cannot be compacted, and is left alone"
            );
            log.give_up_cleaning();
            None
        }
    }
}
