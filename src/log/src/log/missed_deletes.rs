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
use crate::error::{AppendError, ReadError};
use thalweg_core::batch::{BatchHeader, BatchIter};
use thalweg_core::{Offset, Timestamp};

/// A follower that begins a stream within this many milliseconds after an append has only changed the stream.
const STREAM_CHANGE_MS: i64 = 1_000;

/// The progress of a follower.
#[derive(Debug, Default)]
pub(super) struct Copying {
    /// Whether a stream has begun in the present leader epoch. Other appends come from a repair.
    pub is_streaming: bool,
    /// When a stream last began with an empty log.
    empty_at: Option<Timestamp>,
    /// When the leader last sent batches.
    appended_at: Option<Timestamp>,
    /// Whether the log was outdated when a stream began, and has not caught up since. Later records do not change
    /// that, because those of a compacted segment look as young as its last one.
    began_outdated: bool,
}

impl Log {
    /// Notes that the follower asks its leader for the records from its log's end on.
    pub fn begin_copying(&self, now: Timestamp) {
        let config = self.config();
        let mut appender = self.appender.lock();
        if self.log_start_offset() >= self.log_end_offset() {
            appender.copying = Copying { empty_at: Some(now), ..Copying::default() };
        } else if appender.copying.appended_at.is_none_or(|at| now.millis_since(at) > STREAM_CHANGE_MS) {
            appender.copying.began_outdated |= self.is_outdated(&appender, &config, now);
        }
        appender.copying.is_streaming = true;
    }

    /// Notes the leader's high watermark. A log that has reached it has missed nothing.
    pub fn note_leaders_end(&self, high_watermark: Offset) {
        if self.log_end_offset() >= high_watermark && self.may_have_gaps() {
            self.appender.lock().copying.began_outdated = false;
        }
    }

    /// Checks that no deletion can be missing between the log and the leader's next batches.
    pub(super) fn check_deletes(
        &self,
        appender: &mut Appender,
        headers: &[BatchHeader],
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let copying = &mut appender.copying;
        if copying.is_streaming
            && copying.began_outdated
            && lacks_records(self.log_end_offset(), headers.iter().copied())
        {
            return Err(AppendError::MissedDeletes);
        }
        copying.appended_at = Some(now);
        Ok(())
    }

    /// Checks that a follower may get these batches from `from` on. Compacted ones could make it drop its log, which
    /// may be the only copy of a segment that is damaged here.
    pub(super) fn check_no_copy_is_needed(&self, from: Offset, batches: &[u8]) -> Result<(), ReadError> {
        let headers = BatchIter::new(batches).flatten().map(|batch| batch.header);
        match self.first_damaged().filter(|damaged| *damaged < from && self.config().cleanup_compact) {
            Some(damaged) if lacks_records(from, headers) => Err(self.damaged_from(damaged, damaged)),
            _ => Ok(()),
        }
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

/// Whether some offsets from `from` to the end of the batches have no record.
fn lacks_records(from: Offset, headers: impl Iterator<Item = BatchHeader>) -> bool {
    let add = |(records, _): (i64, Offset), header: BatchHeader| {
        (records + i64::from(header.record_count), header.next_offset())
    };
    let (records, end) = headers.fold((0, from), add);
    records < end.get() - from.get()
}
