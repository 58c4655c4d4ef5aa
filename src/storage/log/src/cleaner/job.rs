//! One cleaning of one log, in steps.

use super::map::OffsetMap;
use super::pace::Syncs;
use super::rewrite::{Rewrite, Rules, groups};
use super::{CleanError, DutyCycle, MAX_INFLATED_BYTES};
use crate::error::StorageError;
use crate::log::{AbortedWalk, Cleanable, Log};
use crate::segment::{BatchScan, Segment};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use thalweg_types::batch::{BatchError, BatchRef};
use thalweg_types::{Moment, Offset, TopicPartition, message_id};

/// Bytes of a log that one step reads, unless a single batch is larger.
const STEP_BYTES: u64 = 4 << 20;

/// Counters of a cleaning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CleanStats {
    /// Bytes that were read, for the map and for the new segments.
    pub bytes_read: u64,
    /// Bytes that were written.
    pub bytes_written: u64,
    /// Records that were read for the new segments.
    pub records_read: u64,
    /// How many of those records stay.
    pub records_kept: u64,
    /// Segments that were replaced.
    pub segments_replaced: usize,
    /// Segments that replaced them.
    pub segments_written: usize,
    /// Keys in the map.
    pub keys: usize,
}

/// How a step ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CleanStep {
    /// There is more to do. The value is the number of bytes that the step read and wrote.
    More(u64),
    /// The cleaning is complete.
    Done(CleanStats),
    /// The cleaning stopped early, for a reason that was logged. Segments that were already replaced stay
    /// valid.
    Stopped,
}

/// The exclusive right to clean a log. Dropping it releases the log.
struct CleaningClaim(Arc<Log>);

impl Drop for CleaningClaim {
    fn drop(&mut self) {
        self.0.release_cleaning();
    }
}

/// The current stage of a job.
enum Stage {
    /// Reads the dirty part of the log into the map, from `position` in the segment with this index.
    Mapping {
        segment: usize,
        position: u64,
    },
    Rewriting(Box<Rewrite>),
    Over,
}

/// One cleaning of one log.
///
/// Appends, reads and retention go on during a cleaning. The job holds a lock only while it swaps segments.
/// Dropping a job early leaves the log valid.
pub struct CleanJob {
    log: CleaningClaim,
    /// Base offset of the first segment.
    base: Offset,
    /// The segments to clean. Empty once the map is complete.
    segments: Vec<Arc<Segment>>,
    /// End offset of each segment.
    ends: Vec<Offset>,
    first_dirty: Offset,
    /// The end of the mapped part. This is the end of the segments, unless the map is full before.
    end: Offset,
    /// Tombstones from this offset on stay, because a consumer group has not read them.
    unread: Offset,
    /// When the job started.
    now: Moment,
    generation: u64,
    map: OffsetMap,
    aborted: AbortedWalk,
    stage: Stage,
    stats: CleanStats,
    scratch: Vec<u8>,
    duty_cycle: DutyCycle,
}

impl fmt::Debug for CleanJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("CleanJob");
        out.field("partition", self.partition())
            .field("first_dirty", &self.first_dirty)
            .field("end", &self.end);
        out.finish_non_exhaustive()
    }
}

impl CleanJob {
    /// A job for a log that the caller has claimed. `map_bytes` limits the memory of the key map.
    pub(crate) fn new(log: Arc<Log>, cleanable: Cleanable, map_bytes: usize, now: Moment) -> CleanJob {
        let Cleanable { segments, first_dirty, end, unread, generation, .. } = cleanable;
        let offsets = (end.get() - first_dirty.get()).unsigned_abs();
        let first = segments.partition_point(|segment| segment.base() <= first_dirty).saturating_sub(1);
        CleanJob {
            log: CleaningClaim(log),
            map: OffsetMap::new(map_bytes, offsets),
            aborted: AbortedWalk::default(),
            base: segments[0].base(),
            ends: segments.iter().skip(1).map(|segment| segment.base()).chain([end]).collect(),
            segments,
            first_dirty,
            end,
            unread,
            now,
            generation,
            stage: Stage::Mapping { segment: first, position: 0 },
            stats: CleanStats::default(),
            scratch: Vec::new(),
            duty_cycle: DutyCycle::new(1.0),
        }
    }

    /// The partition whose log is cleaned.
    pub fn partition(&self) -> &TopicPartition {
        self.log.0.topic_partition()
    }

    /// Whether replaced segments come faster than their disk space can be freed without delaying producers.
    /// The caller should then call [`super::Pace::slow_down`].
    pub fn is_freeing_behind(&self) -> bool {
        self.log.0.is_freeing_behind()
    }

    /// All syncs so far in the log's data directory. [`super::Pace`] needs them.
    pub fn syncs(&self) -> Syncs {
        self.log.0.syncs()
    }

    /// The counters so far.
    pub fn stats(&self) -> CleanStats {
        self.stats
    }

    /// Sets the share of its time that the job works: above 0 and at most 1. The job pauses within each step
    /// to keep to it. See [`super::Pace`].
    pub fn set_share(&mut self, share: f64) {
        self.duty_cycle.set_share(share);
        if let Stage::Rewriting(rewrite) = &mut self.stage {
            rewrite.set_share(share);
        }
    }

    /// Does one step of the work. Blocks for file I/O: some megabytes, one batch, or the swap of some
    /// segments.
    ///
    /// Errors are logged. A log that cannot be cleaned is not tried again until it is reopened. Other logs
    /// are not affected.
    pub fn step(&mut self) -> CleanStep {
        let before = self.stats;
        // A panic in the cleaning of one log must not end the broker.
        let result = catch_unwind(AssertUnwindSafe(|| self.try_step())).unwrap_or(Err(CleanError::Panicked));
        let log = &self.log.0;
        match result {
            Ok(false) => {
                let stats = &self.stats;
                let read = stats.bytes_read - before.bytes_read;
                CleanStep::More(read + stats.bytes_written - before.bytes_written)
            }
            Ok(true) => {
                let stats = self.stats;
                tracing::info!(
                    partition = %log.topic_partition(), from = %self.first_dirty, to = %self.end, keys = stats.keys,
                    bytes_read = stats.bytes_read, bytes_written = stats.bytes_written,
                    records = stats.records_read, kept = stats.records_kept,
                    segments = stats.segments_replaced, into = stats.segments_written, "log compacted"
                );
                CleanStep::Done(stats)
            }
            Err(err) => {
                self.stop();
                let partition = self.partition();
                match err {
                    // Retention may have deleted files before they were opened.
                    err if matches!(err, CleanError::Interrupted)
                        || !self.log.0.may_clean(self.generation)
                        || self.log.0.first_base() != self.base =>
                    {
                        tracing::debug!(%partition, error = %err, "compaction interrupted");
                    }
                    err if err.is_temporary() => {
                        tracing::warn!(%partition, error = %err, "compaction stopped, to be tried again");
                        self.log.0.postpone_cleaning();
                    }
                    err => {
                        tracing::error!(%partition, error = %err, "the log cannot be compacted, and is left alone");
                        self.log.0.give_up_cleaning();
                    }
                }
                CleanStep::Stopped
            }
        }
    }

    fn stop(&mut self) {
        if let Stage::Rewriting(rewrite) = std::mem::replace(&mut self.stage, Stage::Over) {
            rewrite.discard(&self.log.0);
        }
    }

    /// Returns whether the job is complete.
    fn try_step(&mut self) -> Result<bool, CleanError> {
        if !self.log.0.may_clean(self.generation) {
            return Err(CleanError::Interrupted);
        }
        match &mut self.stage {
            Stage::Mapping { segment, position } => {
                let (at, from) = (*segment, *position);
                let next = self.map_step(at, from)?;
                self.stage = match next {
                    Some((segment, position)) => Stage::Mapping { segment, position },
                    None => self.begin_rewrite(),
                };
                Ok(false)
            }
            Stage::Rewriting(rewrite) => {
                // The horizon is stored and compared after a restart. If the clocks differ, store the later
                // time, and compare with the steady clock, which is never ahead.
                let Moment { wall, steady } = self.now;
                let horizon = wall.max(steady).saturating_add_millis(self.log.0.config().delete_retention_ms);
                let rules = Rules {
                    log: &self.log.0,
                    map: &self.map,
                    end: self.end,
                    now: steady,
                    horizon,
                    unreplicated: self.log.0.first_unreplicated(),
                    unread: self.unread,
                    keeps_tombstones: self.log.0.config().keeps_tombstones,
                };
                let generation = rewrite.step(
                    &self.log.0,
                    &rules,
                    self.generation,
                    STEP_BYTES,
                    &mut self.stats,
                    &mut self.scratch,
                )?;
                self.generation = generation;
                if rewrite.is_over() {
                    self.log.0.finish_cleaning(self.end, generation)?;
                    self.log.0.note_held_tombstones(std::mem::take(&mut rewrite.held_tombstones));
                    self.stage = Stage::Over;
                    return Ok(true);
                }
                Ok(false)
            }
            Stage::Over => Err(CleanError::Interrupted),
        }
    }

    /// Adds a part of the dirty records to the map, from `position` in segment `at` on. Returns where to
    /// continue. Returns `None` if all dirty records are mapped or the map is full.
    fn map_step(&mut self, at: usize, position: u64) -> Result<Option<(usize, u64)>, CleanError> {
        let segment = Arc::clone(&self.segments[at]);
        let file = segment.open_file()?;
        let size = segment.size();
        let mut scan = BatchScan::checked(&*file, position, size);
        let age_ms = self.now.steady.millis_since(segment.last_written(self.now.steady));
        let is_in_dedup_window = age_ms < self.log.0.config().dedup_window_ms;
        let mut has_recent_id = false;
        let mut reached = position;
        while reached - position < STEP_BYTES {
            let Some(batch) = scan.next().map_err(|err| segment.scan_error(err))? else { break };
            reached = batch.end();
            self.duty_cycle.pause();
            self.stats.bytes_read += batch.header.size() as u64;
            // Control records have their own keys. Batches below `first_dirty` were already compacted.
            // Aborted records do not replace earlier ones.
            if batch.header.attributes.is_control()
                || batch.header.last_offset() < self.first_dirty
                || batch.header.record_count == 0
                || self.aborted.contains(&self.log.0, &batch.header)?
            {
                continue;
            }
            let bytes = scan.batch(&batch).map_err(|err| StorageError::io("read", &segment.path(), err))?;
            let (map, first_dirty) = (&mut self.map, self.first_dirty);
            let view = BatchRef { header: batch.header, bytes };
            // Most readers do not get a redriven job, so they still need the record before it.
            let replaces = !batch.header.attributes.is_for_one_queue();
            let full = view.walk_with_permit(&mut self.scratch, MAX_INFLATED_BYTES, |records| {
                for record in records {
                    let record = record?;
                    has_recent_id |= is_in_dedup_window && message_id::stored(&record).is_some();
                    // An earlier job ended inside this batch and has mapped these records. If they were
                    // mapped again, a small map would always be full at the same record.
                    if record.offset < first_dirty {
                        continue;
                    }
                    if let Some(key) = record.key.filter(|_| replaces)
                        && !map.put(key, record.offset)
                    {
                        return Ok(Some(record.offset));
                    }
                }
                Ok::<_, BatchError>(None)
            });
            if has_recent_id {
                self.log.0.protect_message_ids();
                return Err(CleanError::Interrupted);
            }
            let corrupt = |reason| crate::segment::ScanError::Bad { position: batch.position, reason };
            if let Some(full) = full.map_err(|reason| segment.scan_error(corrupt(reason)))? {
                tracing::info!(
                    partition = %self.partition(), keys = self.map.len(), end = %full,
                    "the cleaner's map is full; the rest is compacted in a further round"
                );
                self.end = full;
                return Ok(None);
            }
        }
        if reached < size {
            return Ok(Some((at, reached)));
        }
        Ok((at + 1 < self.segments.len()).then_some((at + 1, 0)))
    }

    fn begin_rewrite(&mut self) -> Stage {
        self.stats.keys = self.map.len();
        let log = &self.log.0;
        let end = self.end;
        self.segments.retain(|segment| segment.base() < end);
        let limit = log.segment_limit(&log.config());
        // Do not hold segments longer than needed: a replaced segment uses disk space while it is held.
        let groups = groups(std::mem::take(&mut self.segments), &self.ends, limit);
        Stage::Rewriting(Box::new(Rewrite::new(groups, log.last_batches())))
    }
}

impl Drop for CleanJob {
    fn drop(&mut self) {
        self.stop();
    }
}
