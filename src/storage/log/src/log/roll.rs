//! When and how the active segment is closed.

use super::append::Incoming;
use super::{Appender, Log};
use crate::config::LogConfig;
use crate::error::{AppendError, ReadError, StorageError};
use crate::producer_state::{Snapshot, snapshot_file_name};
use crate::segment::{Location, Segment};
use crate::storage::OpenMode;
use std::io::ErrorKind;
use std::sync::Arc;
use thalweg_types::{Offset, Timestamp, TopicPartition};

/// The clock of a producer and the clock of the file system may differ by this many milliseconds.
const CLOCKS_DIFFER_MS: i64 = 60_000;

impl Log {
    /// Whether the active segment must be closed before the next batch: it is full or too old, its index is
    /// full, or its base offset is too far from the batch's offset.
    pub(super) fn must_roll(
        &self,
        appender: &mut Appender,
        config: &LogConfig,
        incoming: &Incoming,
    ) -> Result<bool, AppendError> {
        let size = appender.active.size();
        // There is no reason to replace an empty segment.
        if size == 0 {
            return Ok(false);
        }
        if size + incoming.size > self.segment_limit(config)
            || appender.should_roll_early(incoming.size)
            || self.is_old(appender, config, incoming.written).map_err(storage)?
        {
            return Ok(true);
        }
        appender.active.is_index_full(config.segment_index_bytes, incoming.last_offset).map_err(storage)
    }

    /// Whether more than `segment.ms` passed between the first record of the segment and a record written at
    /// `written`. The records' own timestamps do not count. A timestamp in the future would keep the segment
    /// open, and old timestamps would create many small segments.
    fn is_old(
        &self,
        appender: &mut Appender,
        config: &LogConfig,
        written: Timestamp,
    ) -> Result<bool, ReadError> {
        let first = match appender.first_written {
            Some(first) => first,
            None => {
                let segments = self.segments();
                *appender.first_written.insert(first_written(&segments, segments.len() - 1, appender.now)?)
            }
        };
        Ok(written.millis_since(first) > self.roll_after(&appender.active, config))
    }

    /// Whether `segment.ms` has passed for a log that gets no appends. If the age of the segment is not known
    /// yet, the time counts from when the log was opened. So thousands of idle logs do not all roll after a
    /// restart.
    pub(super) fn is_idle(&self, appender: &Appender, config: &LogConfig, now: Timestamp) -> bool {
        let since = appender.first_written.unwrap_or(appender.active_since);
        now.millis_since(since) > self.roll_after(&appender.active, config)
    }

    fn roll_after(&self, active: &Segment, config: &LogConfig) -> i64 {
        let jitter = jitter(self.topic_partition(), active.base(), config.segment_jitter_ms);
        // The active segment is never compacted, so it must be closed before its records exceed
        // `max.compaction.lag.ms`.
        let longest = config.max_compaction_lag_ms.filter(|_| config.cleanup_compact);
        let segment_ms = longest.map_or(config.segment_ms, |lag| config.segment_ms.min(lag));
        segment_ms.saturating_sub(jitter)
    }

    /// Closes the active segment and starts a new one at the log's end. After an error the old segment stays
    /// active, and a later call tries again.
    ///
    /// Syncs nothing, because one sync can wait for all cached writes of the disk. See [`sync_rolls`].
    pub(super) fn roll(&self, appender: &mut Appender, config: &LogConfig) -> Result<(), StorageError> {
        self.replace_active(appender, config).inspect_err(|err| self.volume.watch.note(err))
    }

    fn replace_active(&self, appender: &mut Appender, config: &LogConfig) -> Result<(), StorageError> {
        let old = Arc::clone(&appender.active);
        let base = self.log_end_offset();
        old.seal_without_waiting()?;
        // Take the snapshot before the first batch of the new segment, so that a restart replays at most one
        // segment. If a crash shortens the log, the next start deletes the snapshot, because it is above the
        // log's end.
        let Location { storage, dir, .. } = &self.location;
        self.summarize_active(
            appender,
            Some(|snapshot: &Snapshot| snapshot.write_unsynced(&**storage, dir)),
        )?;
        let new = match self.take_next_segment(appender, base, config) {
            Some(prepared) => Arc::new(prepared),
            None => self.create_unsynced_segment(base, config)?,
        };
        // This is needed even if its batches are already stable, because its indexes and the roll are not.
        appender.unsynced.push(old);
        let mut segments = self.segments().to_vec();
        segments.push(Arc::clone(&new));
        appender.active = new;
        appender.active_since = appender.now;
        appender.first_written = None;
        self.set_segments(segments);
        if config.cleanup_compact {
            // Compaction takes only stable segments. With write caching nothing else would sync this one
            // soon.
            self.request_flush();
        }
        tracing::debug!(partition = %self.topic_partition(), base = %base, "rolled a new segment");
        Ok(())
    }

    /// Creates a segment and makes its name stable. Otherwise a later segment could survive a crash that this
    /// one does not survive.
    pub(super) fn create_segment(
        &self,
        base: Offset,
        config: &LogConfig,
    ) -> Result<Arc<Segment>, StorageError> {
        let dir = &self.location.dir;
        let new = self.create_unsynced_segment(base, config)?;
        let _syncing = self.volume.watch.syncing();
        if let Err(err) = self.location.storage.sync_dir(dir) {
            // The empty segment is inside the range of the previous one. The next start would delete it, so
            // errors are ignored.
            let _ = new.remove();
            return Err(StorageError::io("sync", dir, err));
        }
        Ok(new)
    }

    fn create_unsynced_segment(
        &self,
        base: Offset,
        config: &LogConfig,
    ) -> Result<Arc<Segment>, StorageError> {
        let new = Segment::create(self.location.clone(), base, config);
        new.map(Arc::new).map_err(|err| StorageError::io("create a segment in", &self.location.dir, err))
    }
}

/// Makes the rolls at these offsets stable: the snapshots of the producers, and the names of the new
/// segments. This must happen before a record after a roll counts as stable, and before the segment before
/// a roll is deleted.
pub(super) fn sync_rolls(
    location: &Location,
    bases: impl IntoIterator<Item = Offset>,
) -> Result<(), StorageError> {
    let Location { storage, dir, .. } = location;
    let mut bases = bases.into_iter().peekable();
    if bases.peek().is_none() {
        return Ok(());
    }
    for base in bases {
        let path = dir.join(snapshot_file_name(base));
        match storage.open(&path, OpenMode::ReadWrite).and_then(|file| file.sync_data()) {
            Err(err) if err.kind() != ErrorKind::NotFound => {
                return Err(StorageError::io("sync", &path, err));
            }
            _ => {}
        }
    }
    storage.sync_dir(dir).map_err(|err| StorageError::io("sync", dir, err))
}

/// Approximately when the first record of a segment was written. This is between the last write to the
/// previous segment and the last write to this one. The record's timestamp is used only within these bounds.
/// If nothing is known, the result is the earliest possible time.
pub(super) fn first_written(
    segments: &[Arc<Segment>],
    at: usize,
    now: Timestamp,
) -> Result<Timestamp, ReadError> {
    let last = segments[at].last_written(now);
    let before = at.checked_sub(1).map(|before| segments[before].last_written(now));
    let is_believed =
        |first: &Timestamp| *first != Timestamp::NONE && first.millis_since(last) <= CLOCKS_DIFFER_MS;
    let stamped = segments[at].first_timestamp()?.filter(is_believed);
    Ok(stamped.max(before).unwrap_or(Timestamp(i64::MIN)).min(last))
}

/// Converts an index error for the appender.
fn storage(err: ReadError) -> AppendError {
    match err {
        ReadError::Storage(err) => err.into(),
        ReadError::Fenced(err) => err.into(),
        ReadError::Corrupt { reason, .. } => reason.into(),
        ReadError::Damaged { partition, .. } => StorageError::LogFailed { partition }.into(),
        ReadError::OffsetOutOfRange { requested, log_end, .. } => {
            AppendError::NotContinuous { expected: log_end, found: requested }
        }
    }
}

/// A value below `max` milliseconds that is always the same for the same segment.
fn jitter(partition: &TopicPartition, base: Offset, max: i64) -> i64 {
    if max <= 0 {
        return 0;
    }
    // FNV-1a. The values only have to be spread, and may be predictable.
    let mut hash = 0xcbf2_9ce4_8422_2325_u64 ^ base.get().unsigned_abs();
    for byte in partition.topic.as_str().bytes().chain(partition.partition.get().to_be_bytes()) {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    (hash % max.unsigned_abs()) as i64
}
