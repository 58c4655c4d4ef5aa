//! Loads the recent message ids of a partition, at the first write with an id in a leader epoch
//! (design/writes.md).

use crate::read::{self, Batches, Read, ReadBound, ReadLimits};
use crate::replicas::Partition;
use crate::{Engine, errors};
use futures_util::FutureExt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::ClusterClock;
use thalweg_log::{IdError, MessageIds};
use thalweg_object_store::Segment;
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_types::batch::{BatchError, BatchIter, BatchRef};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::sync::Semaphore;
use tokio::task::yield_now;

/// How many loads of a broker read from the disks at the same time.
pub(crate) const DISK_READS: usize = 4;
/// The size of one read. Other tasks run between two reads.
const READ_BYTES: usize = 256 << 10;
/// The search for the start of the window ends when its range has no more offsets than this.
const SEARCH_PRECISION: i64 = 1_000;
/// The pause after a failed load.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How long after the broker's start a load waits for the controller's clock.
const CLOCK_WAIT: Duration = Duration::from_secs(30);

/// The progress of a partition's load.
#[derive(Debug, Default)]
pub(crate) struct LoadState {
    is_running: bool,
    /// The reason why the last load has failed.
    failure: Option<String>,
    /// The last leader epoch in which ids were stored without a check.
    unchecked_in: Option<LeaderEpoch>,
}

/// Loads the ids at once if that needs only one read from the page cache. Otherwise the load continues in the
/// background, and the error tells the writer to retry.
pub(crate) fn load(engine: &Engine, partition: &Arc<Partition>, epoch: LeaderEpoch) -> Result<(), ApiError> {
    let was_running = std::mem::replace(&mut partition.id_load().is_running, true);
    if !was_running {
        let loader = Loader {
            partition: Arc::clone(partition),
            epoch,
            clock: Arc::clone(&engine.clock),
            disk_reads: Arc::clone(engine.replicas.id_reads()),
        };
        let mut loading = loader.run().boxed();
        if (&mut loading).now_or_never().is_some() {
            return Ok(());
        }
        tokio::spawn(loading);
    }
    let message = match &partition.id_load().failure {
        Some(why) => format!("the partition's leader cannot read its recent message ids: {why}"),
        None => IdError::NotLoaded.to_string(),
    };
    Err(ApiError::new(IdError::NotLoaded.code(), message))
}

/// Logs that ids are stored without a check, once in each leader epoch.
pub(crate) fn report_unchecked(partition: &Partition, epoch: LeaderEpoch, reason: &IdError) {
    if partition.id_load().unchecked_in.replace(epoch) != Some(epoch) {
        let partition = partition.topic_partition();
        tracing::warn!(%partition, %reason, "writes with acks=0 are not deduplicated; use acks=all");
    }
}

/// One attempt to load the ids. A partition has at most one at a time.
struct Loader {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    clock: Arc<ClusterClock>,
    disk_reads: Arc<Semaphore>,
}

impl Loader {
    async fn run(self) {
        let failure = match self.load().await {
            Err(error) if self.still_leads() => Some(error.message),
            _ => None,
        };
        let previous = std::mem::replace(&mut self.partition.id_load().failure, failure.clone());
        let Some(error) = failure else { return };
        if previous.is_none() {
            let partition = self.partition.topic_partition();
            tracing::warn!(%partition, error, "cannot read the recent message ids; writes with ids wait");
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }

    fn still_leads(&self) -> bool {
        self.partition.leading().is_some_and(|role| role.leader_epoch == self.epoch)
    }

    async fn load(&self) -> Result<(), ApiError> {
        let log = self.partition.log();
        // Another load may have ended since the append failed. Its ids are in use, and must not be replaced.
        if log.has_message_ids_loaded() {
            return Ok(());
        }
        self.clock.compared(CLOCK_WAIT).await;
        let mut ids = log.new_message_ids();
        let mut offsets = self.recent_offsets(&ids).await?;
        loop {
            let reached = self.replay(&mut ids, offsets).await?;
            let installed = log.install_message_ids(ids, reached, self.epoch);
            match installed.map_err(|error| errors::of_append(&error))? {
                Some(incomplete) => ids = incomplete,
                None => return Ok(()),
            }
            offsets = reached..log.log_end_offset();
        }
    }

    /// The offsets that may have ids within the window.
    async fn recent_offsets(&self, ids: &MessageIds) -> Result<Range<Offset>, ApiError> {
        let end = self.partition.log().recent_ids_end(ids, self.clock.steady());
        let end = match end {
            Some(end) if !planted(Bug::MessageIdsForgotten) => end,
            _ => return Ok(Offset::ZERO..Offset::ZERO),
        };
        let start = self.first_recent_segment(ids).await?;
        let start = self.skip_expired(ids, start..end).await?;
        let reaches_deleted_records = start <= self.partition.log_start();
        Ok(if reaches_deleted_records { Offset::ZERO..end } else { start..end })
    }

    /// The start of the first segment that was written within the window, on the disk or in the object store.
    async fn first_recent_segment(&self, ids: &MessageIds) -> Result<Offset, ApiError> {
        let log = self.partition.log();
        let now = self.clock.steady();
        let local = log.first_recent_segment(ids, now);
        if local > log.log_start_offset() || self.partition.log_start() >= local {
            return Ok(local);
        }
        let manifest = self.partition.manifest();
        let manifest = read::tier::within_time_limit(&self.partition, local.advance(-1), manifest).await?;
        // As for retention, a recent timestamp also counts: the clock of the uploader may have been behind.
        let is_recent = |segment: &&Segment| {
            !ids.is_expired(segment.last_written, now)
                || (segment.max_timestamp <= now && !ids.is_expired(segment.max_timestamp, now))
        };
        let recent = manifest.segments().iter().find(is_recent);
        Ok(recent.map_or(manifest.end(), |segment| segment.id.base).min(local))
    }

    /// Finds an offset before which all ids are expired, by a binary search. One segment can span many days.
    async fn skip_expired(&self, ids: &MessageIds, mut offsets: Range<Offset>) -> Result<Offset, ApiError> {
        while offsets.end.get() - offsets.start.get() > SEARCH_PRECISION {
            let middle = Offset(offsets.start.get().midpoint(offsets.end.get()));
            let mut is_expired = false;
            self.read(middle.max(self.partition.log_start()), |batch| {
                is_expired = is_expired || ids.has_expired_id(batch, self.clock.steady())?;
                Ok(())
            })
            .await?;
            if is_expired {
                offsets.start = middle;
            } else {
                offsets.end = middle;
            }
            yield_now().await;
        }
        Ok(offsets.start)
    }

    /// Replays at least these offsets, and returns the offset that it has reached.
    async fn replay(&self, ids: &mut MessageIds, offsets: Range<Offset>) -> Result<Offset, ApiError> {
        let mut next = offsets.start;
        let mut has_read = false;
        while next < offsets.end {
            ids.check_reserve().map_err(|error| errors::of_append(&error.into()))?;
            let from = next;
            let log_start = self.partition.log_start();
            if from < log_start {
                // A deletion has overtaken the load, and may have taken the marker. The next load needs none.
                if ids.has_open_transaction() {
                    return Err(errors::offset_not_available(&self.partition));
                }
                next = self.replay_deleted(ids, from..log_start).await?;
                continue;
            }
            if std::mem::replace(&mut has_read, true) {
                yield_now().await;
            }
            next = match self.read(from, |batch| ids.replay(batch, self.clock.steady())).await {
                Err(_) if from < self.partition.log_start() => continue,
                read => read?,
            };
            if next <= from {
                return Err(errors::offset_not_available(&self.partition));
            }
        }
        Ok(next)
    }

    /// Replays the first ids of these deleted records, and returns the offset after them.
    async fn replay_deleted(&self, ids: &mut MessageIds, offsets: Range<Offset>) -> Result<Offset, ApiError> {
        let log = Arc::clone(self.partition.log());
        if !log.may_have_message_ids_below(offsets.end) || planted(Bug::DeletedIdsForgotten) {
            return Ok(offsets.end);
        }
        let _turn = self.disk_reads.acquire().await;
        let page = blocking::run(move || log.read_message_ids(offsets)).await;
        let page = page.map_err(|error| errors::internal("message ids could not be read", error))?;
        let page = page.map_err(|error| errors::of_storage(&error))?;
        let now = self.clock.steady();
        for id in &page.ids {
            ids.replay_deleted(id, now);
        }
        Ok(page.next)
    }

    /// Passes some batches from `from` on to `each`, and returns the offset after them.
    async fn read(
        &self,
        from: Offset,
        mut each: impl FnMut(&BatchRef<'_>) -> Result<(), BatchError>,
    ) -> Result<Offset, ApiError> {
        if !self.still_leads() {
            return Err(ApiError::new(ErrorCode::NotLeader, "the leader has changed"));
        }
        let wanted = Read {
            from,
            bound: ReadBound::LogEnd,
            with_redriven_jobs: true,
            limits: ReadLimits { max_bytes: READ_BYTES, whole_first: true },
        };
        let turn = || Arc::clone(&self.disk_reads).acquire_owned();
        let Batches { pieces, next_offset, .. } = read::read(&self.partition, wanted, turn).await?;
        for batch in pieces.iter().flat_map(|piece| BatchIter::new(piece)) {
            batch.and_then(|batch| each(&batch)).map_err(|error| errors::of_batch(&error, "records"))?;
        }
        Ok(next_offset)
    }
}

impl Drop for Loader {
    fn drop(&mut self) {
        self.partition.id_load().is_running = false;
    }
}
