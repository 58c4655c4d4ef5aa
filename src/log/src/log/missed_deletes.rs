//! Notices that a follower of a compacted log was away for so long that it may have missed deletions.
//!
//! The leader removes a tombstone or a marker `delete.retention.ms` after it was first compacted. A follower that
//! has the older records and never gets the tombstone would keep the key, or keep the transaction open. While a
//! follower's stream is open, the leader keeps what that follower has not read. So the follower must copy the whole
//! log again if both hold:
//! - Its last record was older than `delete.retention.ms` when its stream began.
//! - The leader sends batches from which compaction has removed records.

use super::{Appender, Log};
use crate::config::LogConfig;
use crate::error::AppendError;
use thalweg_core::Timestamp;
use thalweg_core::batch::BatchHeader;

/// A follower that begins a stream within this many milliseconds after an append has only changed the stream.
const STREAM_CHANGE_MS: i64 = 1_000;

/// The progress of a follower in the present leader epoch.
#[derive(Debug, Default)]
pub(super) struct Copying {
    /// When a stream last began with an empty log.
    empty_at: Option<Timestamp>,
    /// When the leader last sent batches.
    appended_at: Option<Timestamp>,
    /// Whether the log was outdated when the stream began.
    began_outdated: bool,
}

impl Log {
    /// Notes that the follower asks its leader for the records from its log's end on.
    pub fn begin_copying(&self, now: Timestamp) {
        let config = self.config();
        let mut appender = self.appender();
        if self.log_start_offset() >= self.log_end_offset() {
            appender.copying = Copying { empty_at: Some(now), ..Copying::default() };
        } else if appender.copying.appended_at.is_none_or(|at| now.millis_since(at) > STREAM_CHANGE_MS) {
            appender.copying.began_outdated = self.is_outdated(&appender, &config, now);
        }
    }

    /// Checks that no deletion can be missing between the log and the leader's next batches.
    pub(super) fn check_deletes(
        &self,
        appender: &mut Appender,
        config: &LogConfig,
        headers: &[BatchHeader],
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let Some(last) = headers.last() else { return Ok(()) };
        if appender.copying.began_outdated {
            let records: i64 = headers.iter().map(|header| i64::from(header.record_count)).sum();
            if !self.is_outdated(appender, config, now) {
                appender.copying.began_outdated = false;
            } else if records < last.next_offset().get() - self.log_end_offset().get() {
                return Err(AppendError::MissedDeletes);
            }
        }
        appender.copying.appended_at = Some(now);
        Ok(())
    }

    /// Whether a tombstone after the log's last record may have expired.
    fn is_outdated(&self, appender: &Appender, config: &LogConfig, now: Timestamp) -> bool {
        if !config.cleanup_compact {
            return false;
        }
        let segments = self.segments();
        let last = segments.iter().rev().find(|segment| segment.size() > 0);
        let known = last.map(|segment| segment.last_written(now)).max(appender.copying.empty_at);
        known.is_some_and(|known| now.millis_since(known) >= config.delete_retention_ms)
    }
}
