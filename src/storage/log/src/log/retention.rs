//! Deletes old records: retention by age and size, and delete-records. Never passes the high watermark.

use super::{Appender, Lifecycle, Log, summaries};
use crate::config::{LogConfig, RetentionLimits};
use crate::error::{ReadError, StorageError};
use crate::id_files::IdFiles;
use crate::segment::Segment;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::{Moment, Offset, Timestamp};

/// [`Log::delete_records`] deletes up to this many segments before it returns, even beside producers.
const FEW_SEGMENTS: usize = 16;

impl Log {
    /// Moves the start of the log to `before`. Records below it are no longer readable, and segments that are
    /// wholly below it are removed. Returns the new start, which never moves back. The change is stable when
    /// this returns, but the files of many segments may be deleted later. `before` must not be above the high
    /// watermark.
    pub fn delete_records(&self, before: Offset) -> Result<Offset, ReadError> {
        let mut id_files = self.deleted_ids.files.lock();
        let _maintenance = self.maintenance.lock();
        let high_watermark = self.high_watermark();
        if before > high_watermark {
            return Err(ReadError::OffsetOutOfRange {
                requested: before,
                log_start: self.log_start_offset(),
                log_end: high_watermark,
            });
        }
        self.save_ids(&mut id_files, before);
        let flushing = self.flushing.lock();
        let unsynced = {
            let mut appender = self.appender.lock();
            self.check_writable()?;
            self.sync_rolls_up_to(&appender, before)?;
            if before > self.log_start_offset() {
                self.log_start.store(before.get(), Ordering::Release);
            }
            let segments = self.segments();
            // The last segment stays, even if the log is empty.
            let ends = segments.iter().skip(1).map(|segment| segment.base());
            let count = ends.take_while(|end| *end <= self.log_start_offset()).count();
            self.detach_segments(&mut appender, count)
        };
        drop(id_files);
        self.cut_epochs();
        // Delete the files before the log start is written, because a full disk may need their space for
        // that.
        let removed = self.remove_detached(unsynced, flushing, FEW_SEGMENTS);
        self.cut_epochs();
        self.volume.write_log_starts().map_err(StorageError::from)?;
        removed?;
        Ok(self.log_start_offset())
    }

    /// The start that the log keeps after a crash. It may be lower than [`Log::log_start_offset`].
    pub fn stable_log_start(&self) -> Offset {
        Offset(self.checkpointed_start.load(Ordering::Acquire)).min(self.log_start_offset())
    }

    /// Notes that the directory's checkpoint has this start.
    pub(crate) fn note_checkpointed_start(&self, start: Offset) {
        self.checkpointed_start.store(start.get(), Ordering::Release);
    }

    /// Makes the start stable that [`Log::raise_log_start`] was asked for. Blocks for file I/O. One write covers all
    /// logs of the directory.
    pub fn flush_log_start(&self) -> Result<(), StorageError> {
        if self.deleted_ids.wanted_start() > self.log_start_offset() {
            self.finish_raising_log_start();
        }
        let start = {
            let appender = self.appender.lock();
            self.check_writable()?;
            let start = self.log_start_offset();
            self.sync_rolls_up_to(&appender, start)?;
            start
        };
        if self.stable_log_start() < start {
            self.volume.write_log_starts()?;
        }
        Ok(())
    }

    /// Closes the active segment if it is too old. Removes the closed segments that exceed `retention.ms` or
    /// `retention.bytes`, but never records above the high watermark. Returns the number of removed segments.
    /// Files that could not be deleted are tried again by the next call.
    pub fn apply_retention(&self, now: impl Into<Moment>) -> Result<usize, ReadError> {
        self.apply_retention_below(Offset::ZERO, now.into())
    }

    /// Like [`Log::apply_retention`], when it is known that no queue needs the records below `needed`.
    pub(crate) fn apply_retention_below(&self, needed: Offset, moment: Moment) -> Result<usize, ReadError> {
        let now = moment.steady;
        let mut id_files = self.deleted_ids.files.lock();
        let _maintenance = self.maintenance.lock();
        let config = self.config();
        // Do this for all closed segments at once, so that the age of all segments with an unknown time
        // starts now.
        if let [closed @ .., _] = &self.segments()[..] {
            for segment in closed {
                segment.correct_file_time(moment);
            }
        }
        let limits = config.local_retention.unwrap_or(config.total_retention());
        self.remove_expired_ids(&mut id_files, now);
        let saved_end = self.save_ids_beyond_retention(&mut id_files, limits, needed, moment)?;
        let flushing = self.flushing.lock();
        let (count, unsynced) = {
            let mut appender = self.appender.lock();
            if self.lifecycle() != Lifecycle::Open || self.volume.failure().is_some() {
                return Ok(0);
            }
            appender.now = appender.now.max(now);
            // The clock may have been ahead when the log was opened.
            appender.active_since = appender.active_since.min(now);
            appender.active.correct_file_time(moment);
            if appender.active.size() > 0 && self.is_idle(&appender, &config, now) {
                self.try_roll(&mut appender, &config);
            }
            let kept_from = self.kept_from(&config, needed).min(saved_end);
            let mut count = self.beyond_retention(limits, kept_from, moment)?;
            // If all segments are expired, the active one must be closed first. If the disk has no space for
            // a new segment, at least the others are removed.
            if count == self.segment_count() && !self.try_roll(&mut appender, &config) {
                count -= 1;
            }
            self.sync_rolls_up_to(&appender, self.segments()[count].base())?;
            (count, self.detach_segments(&mut appender, count))
        };
        drop(id_files);
        self.cut_epochs();
        let removed = self.remove_detached(unsynced, flushing, 0);
        self.cut_epochs();
        if count > 0 {
            // The new log start may have passed the first records of an open transaction.
            self.tell_listener();
        }
        removed?;
        Ok(count)
    }

    /// Saves the message ids of the segments that exceed the limits. Returns an offset below which a deletion
    /// loses no id.
    fn save_ids_beyond_retention(
        &self,
        files: &mut IdFiles,
        limits: RetentionLimits,
        needed: Offset,
        now: Moment,
    ) -> Result<Offset, ReadError> {
        let appender = self.appender.lock();
        let log_end = self.log_end_offset();
        if !self.may_have_unsaved_ids() || self.check_writable().is_err() {
            return Ok(log_end);
        }
        let count = self.beyond_retention(limits, self.kept_from(&self.config(), needed), now)?;
        let end = self.segments().get(count).map_or(log_end, |kept| kept.base());
        drop(appender);
        self.save_ids(files, end);
        Ok(end)
    }

    /// Rolls the active segment and returns whether that succeeded. A full disk must not prevent retention
    /// from freeing space.
    fn try_roll(&self, appender: &mut Appender, config: &LogConfig) -> bool {
        let rolled = self.roll(appender, config);
        if let Err(err) = &rolled {
            tracing::warn!(partition = %self.topic_partition(), error = %err, "cannot roll a segment yet");
        }
        rolled.is_ok()
    }

    /// How long ago the segment that contains `offset` was last written, in milliseconds.
    pub fn age_at(&self, offset: Offset, now: Timestamp) -> i64 {
        let segments = self.segments();
        let segment =
            &segments[segments.partition_point(|segment| segment.base() <= offset).saturating_sub(1)];
        if segment.size() == 0 { 0 } else { now.millis_since(segment.last_written(now)).max(0) }
    }

    /// Counts all segments as written `by_ms` later, but not later than now.
    pub(crate) fn make_younger(&self, by_ms: i64) {
        let _appender = self.appender.lock();
        self.segments().iter().for_each(|segment| segment.make_younger(by_ms));
    }

    /// Sets the modification time of every segment to the time of its last write. Returns whether that
    /// succeeded.
    pub(crate) fn rewrite_file_times(&self, now: Moment) -> bool {
        let _maintenance = self.maintenance.lock();
        if matches!(self.lifecycle(), Lifecycle::Closed | Lifecycle::Deleted) {
            return true;
        }
        let rewrite = |segment: &&Arc<Segment>| {
            let _appender = self.appender.lock();
            segment.file_time_changed();
            segment.correct_file_time(now)
        };
        let segments = self.segments();
        segments.iter().filter(rewrite).count() == segments.len()
    }

    /// How many of the oldest segments exceed the limits, and have no record from `kept_from` on.
    pub(super) fn beyond_retention(
        &self,
        limits: RetentionLimits,
        kept_from: Offset,
        now: Moment,
    ) -> Result<usize, ReadError> {
        let segments = self.segments();
        let (log_start, high_watermark) = (self.log_start_offset(), self.high_watermark());
        let mut excess = limits.bytes.map_or(0, |limit| self.size_bytes().saturating_sub(limit));
        let mut count = 0;
        for (i, segment) in segments.iter().enumerate() {
            let is_active = i + 1 == segments.len();
            let end = if is_active { self.log_end_offset() } else { segments[i + 1].base() };
            // An empty segment that stands for a missing one is as old as the next segment.
            let Some(dated) = segments[i..].iter().find(|segment| segment.size() > 0) else { break };
            if end > high_watermark.min(kept_from) {
                break;
            }
            let hidden = end <= log_start && !is_active;
            let expired = limits.millis.map_or(Ok(false), |limit| is_expired(dated, now, limit))?;
            let surplus = !is_active && excess > 0 && excess >= segment.size();
            if !(hidden || expired || surplus) {
                break;
            }
            excess = excess.saturating_sub(segment.size());
            count += 1;
        }
        Ok(count)
    }

    /// Removes the leader epochs below the log's start. Call this before the files are deleted: after a crash
    /// the first epoch tells whether missing segments were deleted or lost. On a full disk this fails. Then
    /// it is called again after the files are deleted.
    fn cut_epochs(&self) {
        let mut appender = self.appender.lock();
        let cut = appender.epochs.truncate_from_start(self.log_start_offset());
        self.update_unwritten_epochs(&appender);
        if let [first, next, ..] = &self.segments()[..] {
            summaries::note_closed(first, next.base(), appender.epochs.epochs());
        }
        if let Err(err) = cut {
            tracing::warn!(partition = %self.topic_partition(), error = %err, "cannot shorten the leader epochs yet");
        }
    }
}

/// Whether the last record of the segment was written more than `limit` milliseconds ago.
///
/// Producers choose the timestamps, so a timestamp can only keep a segment longer. The segment stays while
/// its latest timestamp is within the limit and not in the future. This keeps records that a broker wrote
/// while its clock was behind. The steady clock may be behind too, so the later clock says what the future
/// is.
fn is_expired(segment: &Segment, moment: Moment, limit: i64) -> Result<bool, ReadError> {
    let now = moment.steady;
    if now.millis_since(segment.last_written(now)) <= limit {
        return Ok(false);
    }
    let latest = match segment.max_timestamp() {
        Ok(max) => max.map(|max| max.timestamp),
        Err(ReadError::Storage(err)) if !err.is_lost_file() => return Err(err.into()),
        // The timestamps of a damaged segment do not count.
        Err(_) => None,
    };
    Ok(!latest.is_some_and(|latest| now.millis_since(latest) <= limit && latest <= now.max(moment.wall)))
}

#[cfg(test)]
mod tests {
    use crate::storage::OsStorage;
    use crate::{CommitMode, LogConfig, LogManager, LogManagerConfig};
    use std::sync::Arc;
    use thalweg_types::batch::{BatchBuilder, Limits, ProducerStamp, ValidBatch};
    use thalweg_types::compression::Compression;
    use thalweg_types::{
        BrokerId, ClusterId, LeaderEpoch, Offset, PartitionId, Timestamp, TopicName, TopicPartition,
    };

    #[test]
    fn the_space_of_an_idle_log_is_given_back_in_pieces() {
        let dir = tempfile::tempdir().unwrap();
        let mut config =
            LogManagerConfig::new(vec![dir.path().to_owned()], ClusterId(Arc::from("c")), BrokerId(1));
        config.commit_mode = CommitMode::Manual;
        let (now, log_config) =
            (Timestamp(1_000), LogConfig { retention_ms: Some(1), ..LogConfig::default() });
        let manager =
            LogManager::open(Arc::new(OsStorage::new()), config, now, &|_| log_config.clone()).unwrap();
        let partition = TopicPartition::new(TopicName::new("t").unwrap(), PartitionId(0));
        let log = manager.get_or_create(&partition, None, log_config.clone(), now).unwrap();
        let mut batch = BatchBuilder::new(Compression::None, 1_000);
        batch.append(now, None, Some(b"x"), &[]);
        let batch = ValidBatch::check(batch.finish(ProducerStamp::NONE), &Limits::default()).unwrap();
        log.append_as_leader(&batch, LeaderEpoch(0), now).unwrap();
        log.set_high_watermark(Offset(1));
        log.volume.reclaimer.start();

        // A reader keeps the file in the reclaimer's queue, so that the test can see it.
        let read = log.segments()[0].file().unwrap();
        read.set_len(5 << 20).unwrap();
        assert_eq!(log.apply_retention(Timestamp(9_000)).unwrap(), 1);
        // The reclaimer's thread takes the file out of the queue for a moment while it looks at it.
        let is_queued = || format!("{:?}", log.volume.reclaimer).contains("files: 1");
        let until = std::time::Instant::now() + std::time::Duration::from_secs(10);
        while !is_queued() && std::time::Instant::now() < until {
            std::thread::yield_now();
        }
        assert!(is_queued());
    }
}
