//! [`Slot`]: the copy of one partition, for one pair of leaders.
//!
//! ```text
//!   Validate ──the source has the log's last epoch up to its end──► Fetch ◄──► FindStart
//!      ▲                                                              │   out of range
//!      └──────────────── any other error, or a new connection ────────┘
//! ```

use super::MISSED_DELETIONS;
use super::batches::{self, Continuation, LogEnd, Unfit};
use crate::problem::Problem;
use crate::status::Led;
use crate::tasks::Task;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_kafka::source::{FetchedPartition, Position};
use thalweg_metadata::mirror::{TopicChange, TopicMirror};
use thalweg_partition::copy;
use thalweg_types::batch::{BatchHeader, BatchIter};
use thalweg_types::config::TopicConfig;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{LeaderEpoch, Offset, Timestamp};
use tokio::time::Instant;

/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The pause after an error that only a user can end.
const LONG_PAUSE: Duration = Duration::from_secs(2);
/// A leader appends at most about twice this many bytes that its followers lack.
const UNCOMMITTED_BYTES: usize = 16 << 20;
/// How many small requests follow a response that has withheld records.
const SMALL_FETCHES: u32 = 100;

/// A partition, and the epochs in which it is copied.
#[derive(Clone)]
pub struct Assigned {
    pub led: Arc<Led>,
    pub origin: Arc<TopicMirror>,
    pub config: Arc<TopicConfig>,
    /// The epoch in which this broker leads.
    pub own_epoch: LeaderEpoch,
    /// The epoch of the source's leader.
    pub source_epoch: LeaderEpoch,
}

/// The next request for a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Ask where the log's last epoch ends.
    Validate,
    /// Ask for the source's log start.
    FindStart,
    /// Ask for batches.
    Fetch,
}

/// Why a step has failed.
pub enum CopyFailure {
    /// It is tried again.
    Retry(Problem),
    /// The topic cannot be copied any more.
    Incompatible(String),
}

impl<T: Into<Problem>> From<T> for CopyFailure {
    fn from(problem: T) -> CopyFailure {
        CopyFailure::Retry(problem.into())
    }
}

pub struct Slot {
    pub assigned: Assigned,
    pub step: Step,
    /// No request is sent before this time.
    pub retry_at: Instant,
    /// When it last got batches. Those that have waited longest come first in a request.
    pub served_at: Instant,
    /// How many of the next requests must be small. Kafka gives up a read from its tiered storage after 500 ms.
    pub small_fetches: u32,
    log: LogEnd,
    /// The leader epoch at [`LogEnd::source_start`].
    start_epoch: LeaderEpoch,
    /// The copy waits until this offset is committed, when it has appended [`UNCOMMITTED_BYTES`] after it.
    checkpoint: Offset,
    bytes_since_checkpoint: usize,
}

impl Slot {
    pub fn new(assigned: Assigned) -> Slot {
        Slot {
            step: Step::Validate,
            retry_at: Instant::now(),
            served_at: Instant::now(),
            small_fetches: 0,
            log: log_end(&assigned),
            start_epoch: LeaderEpoch::NONE,
            checkpoint: Offset::ZERO,
            bytes_since_checkpoint: 0,
            assigned,
        }
    }

    /// Whether an assignment continues this one, so that the log need not be validated again.
    pub fn continues_as(&self, new: &Assigned) -> bool {
        let old = &self.assigned;
        Arc::ptr_eq(&old.led, &new.led)
            && old.own_epoch == new.own_epoch
            && old.source_epoch == new.source_epoch
    }

    fn partition(&self) -> &Arc<Partition> {
        &self.assigned.led.partition
    }

    /// The partition in the source.
    pub fn position(&self) -> Position<'_> {
        let at = self.partition().topic_partition();
        let Assigned { origin, source_epoch, .. } = &self.assigned;
        Position {
            topic: at.topic.as_str(),
            topic_id: origin.source,
            partition: at.partition,
            leader_epoch: *source_epoch,
        }
    }

    /// Reads the end of the log. Returns the epoch to ask the source about, unless the log is empty.
    pub fn begin_validation(&mut self) -> Option<LeaderEpoch> {
        self.log = log_end(&self.assigned);
        if self.log.last_epoch.is_none() {
            self.step = Step::Fetch;
        }
        self.log.last_epoch
    }

    /// Takes the source's answer: the newest epoch that it knows up to the log's last one, and where that ends.
    pub async fn validate(&mut self, (end, epoch): (Offset, LeaderEpoch)) -> Result<(), CopyFailure> {
        let own = self.log;
        if own.last_epoch > Some(own.source_epoch) {
            return Err(
                Problem::transient("the source's leader is older than the copy's last records").into()
            );
        }
        if Some(epoch) != own.last_epoch || end < own.end {
            return Err(CopyFailure::Incompatible(format!(
                "the source has lost or replaced records that the copy has, at offset {} or before it",
                end.min(own.end.advance(-1))
            )));
        }
        // A source whose disks were all restored can use the same epoch for other records.
        if self.partition().log().log_start_offset() < own.end {
            let last = copy::read(self.partition(), self.assigned.own_epoch, own.end.advance(-1), 1).await?;
            self.log.last_batch = BatchHeader::parse(&last).ok().filter(|last| last.next_offset() == own.end);
        }
        self.step = Step::Fetch;
        Ok(())
    }

    /// Takes the source's log start, after a fetch was out of range.
    pub async fn found_start(
        &mut self,
        task: &Task,
        (start, epoch): (Offset, LeaderEpoch),
    ) -> Result<(), CopyFailure> {
        let end = self.log.end;
        if start <= self.fetch_offset() {
            return Err(Problem::transient(format!("the source's log ends before offset {end}")).into());
        }
        let at = self.partition().topic_partition();
        if start > end {
            let last = start.advance(-1);
            let warning =
                format!("the source has deleted the offsets {end} to {last} of {at} before they were copied");
            self.change(task, TopicChange::Warn(warning)).await?;
        }
        self.log.last_batch = None;
        self.log.source_start = (start > end).then_some(start).or(self.log.source_start);
        self.start_epoch = epoch.min(self.log.source_epoch);
        self.step = Step::Fetch;
        Ok(())
    }

    /// The offset of the next fetch.
    pub fn fetch_offset(&self) -> Offset {
        match (self.log.last_batch, self.log.source_start) {
            (Some(last), _) => last.last_offset(),
            (None, start) => start.unwrap_or(self.log.end),
        }
    }

    /// Whether the followers are too far behind for more batches.
    pub fn waits_for_followers(&mut self) -> bool {
        if self.bytes_since_checkpoint >= UNCOMMITTED_BYTES {
            if self.partition().log().high_watermark() < self.checkpoint {
                self.assigned.led.report(Problem::transient("it waits for its replicas in this cluster"));
                return true;
            }
            self.checkpoint = self.log.end;
            self.bytes_since_checkpoint = 0;
        }
        false
    }

    /// Appends what a fetch has returned. It was sent at `asked`. `had_room`: whether its response was far from full.
    pub async fn append(
        &mut self,
        task: &Task,
        fetched: FetchedPartition,
        asked: Instant,
        had_room: bool,
    ) -> Result<(), CopyFailure> {
        let local = &task.mirrors.local;
        let next = self.continuation(&fetched)?;
        // Another fetcher may have had the partition, with a leader whose log differs.
        if self.partition().log().log_end_offset() != self.log.end {
            return Err(Problem::transient("its log has changed during a fetch").into());
        }
        if self.log.last_epoch.is_none() {
            self.assigned.led.progress.lock().complete_at = Some(local.context.clock.now());
        }
        let is_withheld = had_room && next.pieces.is_empty() && next.end < fetched.high_watermark;
        self.small_fetches = if is_withheld { SMALL_FETCHES } else { self.small_fetches.saturating_sub(1) };
        if !next.pieces.is_empty() {
            if next.lacks_records {
                self.check_deletions(task).await?;
            }
            if self.assigned.origin.can_fence {
                copy::expect_message_ids(self.partition(), next.end).await?;
            }
            let bytes: usize = next.pieces.iter().map(|piece| piece.len()).sum();
            let age_ms = self.age_ms(&fetched, local.context.clock.now());
            local
                .partitions
                .append_copies(self.partition(), self.assigned.own_epoch, next.pieces, age_ms)
                .await?;
            task.status.copied_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            self.bytes_since_checkpoint += bytes;
            self.served_at = Instant::now();
            self.log = LogEnd { end: next.end, last_epoch: next.last_epoch, source_start: None, ..self.log };
        }
        if next.has_any {
            self.log.last_batch = None;
        }
        // As a follower, this replica will need to know when it was last complete.
        let log = self.partition().log();
        log.note_leaders_end(log.high_watermark(), || local.context.clock.steady());
        self.assigned.led.note_source(
            fetched.log_start,
            fetched.high_watermark,
            asked,
            local.context.clock.now(),
        );
        if self.has_missed_outcome(&fetched) {
            self.assigned.led.report(Problem::transient(
                "the source has deleted the outcome of a transaction before it was copied, so readers of committed \
                 records and the group offsets wait; copy the topic again",
            ));
        } else if is_withheld {
            self.assigned.led.report(Problem::transient(format!(
                "the source does not send its records from offset {}; they may be damaged there, or its tiered \
                 storage is too slow for remote.fetch.max.wait.ms",
                self.log.end
            )));
        } else {
            self.assigned.led.end_problem();
        }
        Ok(())
    }

    /// The age of fetched records, as their source's retention counts it.
    fn age_ms(&self, fetched: &FetchedPartition, now: Timestamp) -> i64 {
        if self.assigned.origin.can_fence {
            return fetched.age_ms.unwrap_or(0);
        }
        // Kafka counts from the latest timestamp, unless the records have none.
        let timestamps =
            BatchIter::new(&fetched.batches).map_while(Result::ok).map(|batch| batch.header.max_timestamp);
        timestamps.max().filter(|latest| *latest > Timestamp(0)).map_or(0, |latest| now.millis_since(latest))
    }

    /// Whether a transaction is still open in the complete copy, although the source has ended and deleted it. The
    /// copy goes on, because the next marker of the same producer ends it.
    fn has_missed_outcome(&self, source: &FetchedPartition) -> bool {
        self.log.end >= source.stable_end
            && source.stable_end > source.log_start
            && self.partition().log().first_open_offset().is_some_and(|first| first < source.log_start)
    }

    fn continuation(&self, fetched: &FetchedPartition) -> Result<Continuation, CopyFailure> {
        let mut response = fetched.batches.clone();
        if planted(Bug::MirrorLeavesGap) && self.log.last_batch.is_some() {
            let skipped: usize =
                BatchIter::new(&response).flatten().take(2).map(|batch| batch.bytes.len()).sum();
            response = response.slice(skipped..);
        }
        let is_empty_from = |start: &Offset| *start > self.log.end && fetched.high_watermark == *start;
        let next = match self.log.source_start.filter(is_empty_from) {
            Some(start) => batches::skip_to(&self.log, start, self.start_epoch),
            None => batches::continuation(&self.log, &response),
        };
        next.map_err(|unfit| match unfit {
            Unfit::Damaged(error) => Problem::transient(format!(
                "the source has sent a damaged batch after offset {}: {error}",
                self.log.end
            ))
            .into(),
            Unfit::Incompatible(why) => CopyFailure::Incompatible(why),
        })
    }

    /// Reports that the source may have compacted away a tombstone or a marker that the log needs. The source keeps
    /// them for `delete.retention.ms` after it has removed the records that they are about.
    async fn check_deletions(&self, task: &Task) -> Result<(), CopyFailure> {
        let Assigned { led, origin, config, .. } = &self.assigned;
        let complete_at =
            led.progress.lock().complete_at.map_or(origin.caught_up_at, |at| at.max(origin.caught_up_at));
        let behind_ms = task.mirrors.context.clock.now().millis_since(complete_at);
        if !config.cleanup_policy.compact
            || self.log.last_epoch.is_none()
            || behind_ms <= config.delete_retention_ms
        {
            return Ok(());
        }
        if self.partition().log().first_open_offset().is_some() {
            return Err(CopyFailure::Incompatible(format!(
                "{MISSED_DELETIONS}, and may have missed the outcome of a transaction"
            )));
        }
        let warning =
            format!("{MISSED_DELETIONS}, and may still have keys that the source has deleted; copy it again");
        if !origin.warnings.contains(&warning) {
            self.change(task, TopicChange::Warn(warning)).await?;
        }
        Ok(())
    }

    /// Notes the result of a step. Returns whether it has failed.
    pub async fn settle(&mut self, task: &Task, result: Result<(), CopyFailure>) -> bool {
        let problem = match result {
            Ok(()) => return false,
            Err(CopyFailure::Retry(problem)) => problem,
            Err(CopyFailure::Incompatible(why)) => {
                let at = self.partition().topic_partition();
                let reason = format!("{at}: {why}");
                let failed = TopicChange::Fail {
                    partition: at.partition,
                    leader_epoch: self.assigned.own_epoch,
                    reason,
                };
                // If this fails, the next attempt finds the same reason.
                let _ = self.change(task, failed).await;
                Problem::permanent(why)
            }
        };
        self.retry_at = Instant::now() + if problem.is_permanent { LONG_PAUSE } else { RETRY_PAUSE };
        self.step = Step::Validate;
        self.assigned.led.report(problem);
        true
    }

    async fn change(&self, task: &Task, change: TopicChange) -> Result<(), Problem> {
        Ok(task.mirrors.change_topics(&task.name, vec![(self.partition().topic_id(), change)]).await?)
    }
}

fn log_end(assigned: &Assigned) -> LogEnd {
    let partition = &assigned.led.partition;
    let index = partition.topic_partition().partition;
    let position = partition.log().position();
    let end = position.log_end;
    let uploaded = partition.tier_state().filter(|tier| tier.has_records() && tier.end == end);
    let last_epoch = position.last_epoch.or(uploaded.map(|tier| tier.last_epoch));
    let is_first = last_epoch.is_none() && assigned.origin.first_offset(index) == Some(end);
    LogEnd {
        end,
        last_epoch,
        last_batch: None,
        source_start: is_first.then_some(end),
        source_epoch: assigned.source_epoch,
        fork: assigned.origin.fork_point(index),
    }
}
