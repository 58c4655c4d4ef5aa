//! A broker's part of a cut: it holds commits, notes the ends of the logs that it leads, and uploads them.

use super::upload::{self, UploadPlan, UploadResults};
use super::{PartitionKey, TakeCounts};
use crate::Backups;
use crate::peer::LONG_POLL;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_backup_format::Committed;
use thalweg_backup_format::increment::LogState;
use thalweg_cluster_logs::LocalPartitions;
use thalweg_cluster_logs::local::partitions::{CommitHold, Partition};
use thalweg_partition::copy::CleaningLimit;
use thalweg_proto::ApiError;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The longest hold, whatever another broker asks for.
const MAX_HOLD: Duration = Duration::from_secs(5);
/// A cut is given up when nobody has asked about it for this long.
const IDLE_LIMIT: Duration = Duration::from_secs(30);

/// A random number that names a cut.
pub type CutId = u64;

/// A log at the moment of a cut.
#[derive(Debug, Serialize, Deserialize)]
pub struct NotedLog {
    /// The partition.
    pub at: PartitionKey,
    /// Its log.
    pub log: LogState,
}

/// The progress of a broker's upload.
#[derive(Debug, Serialize, Deserialize)]
pub struct UploadState {
    /// The bytes so far.
    pub bytes: u64,
    /// `None` while it runs.
    pub results: Option<UploadResults>,
}

/// A log whose end is noted. Compaction keeps what the upload needs.
pub struct Noted {
    pub partition: Arc<Partition>,
    pub epoch: LeaderEpoch,
    pub start: Offset,
    pub end: Offset,
    _limit: CleaningLimit,
}

/// The cut in which this broker takes part. A new one replaces it.
#[derive(Default)]
pub struct Cuts(Arc<Mutex<Option<Cut>>>);

struct Cut {
    id: CutId,
    /// The hold, and when it began.
    hold: Option<(CommitHold, Instant)>,
    noted: BTreeMap<PartitionKey, Noted>,
    last_used: Instant,
    uploaded_bytes: Arc<AtomicU64>,
    results: watch::Sender<Option<UploadResults>>,
    /// They end with the cut.
    tasks: JoinSet<()>,
}

impl Cuts {
    /// Begins a cut: holds commits for at most `limit`, and notes the ends of `__consumer_offsets`.
    pub fn hold(&self, partitions: &LocalPartitions, id: CutId, limit: Duration) {
        let now = Instant::now();
        let mut cut = Cut {
            id,
            hold: Some((partitions.hold_commits(), now)),
            noted: BTreeMap::new(),
            last_used: now,
            uploaded_bytes: Arc::default(),
            results: watch::Sender::new(None),
            tasks: JoinSet::new(),
        };
        cut.note(partitions, |topic| topic == OFFSETS_TOPIC);
        let mut current = self.0.lock();
        cut.tasks.spawn(expire(Arc::clone(&self.0), id, limit.min(MAX_HOLD)));
        *current = Some(cut);
    }

    /// Notes the ends of all other logs.
    pub fn note(&self, partitions: &LocalPartitions, id: CutId) -> Result<(), ApiError> {
        self.with(id, |cut| cut.note(partitions, |topic| topic != OFFSETS_TOPIC))
    }

    /// Ends the hold, and returns the noted logs.
    ///
    /// Errors: the hold has expired, so the ends may belong to different moments.
    pub fn release(&self, id: CutId, counts: &TakeCounts) -> Result<Vec<NotedLog>, ApiError> {
        self.with(id, |cut| {
            let (hold, begun) = cut.hold.take().ok_or_else(expired)?;
            drop(hold);
            let pause = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
            counts.last_pause_us.store(pause, Ordering::Relaxed);
            Ok(cut.noted.iter().map(|(at, noted)| NotedLog { at: *at, log: noted.state() }).collect())
        })?
    }

    /// Begins the upload if there is a plan, and waits a moment for its end.
    pub async fn upload(
        &self,
        backups: &Backups,
        id: CutId,
        plan: Option<UploadPlan>,
    ) -> Result<UploadState, ApiError> {
        let store = backups.store()?;
        let (bytes, mut results) = self.with(id, |cut| {
            if let Some(plan) = plan {
                let counters = upload::Counters {
                    cut: Arc::clone(&cut.uploaded_bytes),
                    all: Arc::clone(&backups.counts),
                };
                let logs = upload::logs_of(&plan, std::mem::take(&mut cut.noted), &backups.states);
                let upload = upload::run(store.clone(), plan, logs, counters);
                let results = cut.results.clone();
                cut.tasks.spawn(async move { drop(results.send_replace(Some(upload.await))) });
            }
            (Arc::clone(&cut.uploaded_bytes), cut.results.subscribe())
        })?;
        let _ = tokio::time::timeout(LONG_POLL, results.wait_for(Option::is_some)).await;
        let results = results.borrow().clone();
        Ok(UploadState { bytes: bytes.load(Ordering::Relaxed), results })
    }

    /// Gives up the cut.
    pub fn abandon(&self) {
        self.0.lock().take();
    }

    fn with<T>(&self, id: CutId, step: impl FnOnce(&mut Cut) -> T) -> Result<T, ApiError> {
        let mut current = self.0.lock();
        let cut = current.as_mut().filter(|cut| cut.id == id).ok_or_else(expired)?;
        cut.last_used = Instant::now();
        Ok(step(cut))
    }
}

fn expired() -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, "the brokers have not reached each other in time")
}

/// Ends the hold after `limit`, and the cut when it is idle.
async fn expire(current: Arc<Mutex<Option<Cut>>>, id: CutId, limit: Duration) {
    tokio::time::sleep(limit).await;
    current.lock().iter_mut().filter(|cut| cut.id == id).for_each(|cut| cut.hold = None);
    loop {
        tokio::time::sleep(IDLE_LIMIT).await;
        current.lock().take_if(|cut| cut.id == id && cut.last_used.elapsed() >= IDLE_LIMIT);
    }
}

impl Cut {
    /// Notes the logs of the topics with the wanted names. Commits wait for this, so it takes no append lock.
    fn note(&mut self, partitions: &LocalPartitions, is_wanted: impl Fn(&str) -> bool) {
        for partition in partitions.all_led() {
            let Some(role) = partition.leading() else { continue };
            if role.settings.is_restoring || !is_wanted(partition.topic_partition().topic.as_str()) {
                continue;
            }
            let at = (partition.topic_id(), partition.topic_partition().partition);
            let mut noted = Noted {
                _limit: partition.log().limit_cleaning(),
                epoch: role.leader_epoch,
                // Both only grow, so the start comes first.
                start: partition.log_start(),
                end: partition.log().log_end_offset(),
                partition: Arc::clone(&partition),
            };
            if planted(Bug::PointOffsetsAhead) && !is_wanted(OFFSETS_TOPIC) {
                noted.end = partition.log().last_stable_offset();
            }
            self.noted.insert(at, noted);
        }
    }
}

impl Noted {
    fn state(&self) -> LogState {
        let log = self.partition.log();
        let epochs = log.epochs();
        let epoch_before =
            |end: Offset| if end > log.log_start_offset() { epochs.epoch_at(end.advance(-1)) } else { None };
        let committed_end = log.high_watermark().min(self.end);
        LogState {
            leader_epoch: self.epoch,
            start: self.start.min(self.end),
            end: self.end,
            last_epoch: epoch_before(self.end),
            compacted_bytes: log.config().cleanup_compact.then(|| log.size_bytes()),
            has_message_ids: log.message_ids_end() > Offset::ZERO,
            cleaned_end: log.cleaned_offset(),
            committed: epoch_before(committed_end).map(|epoch| Committed {
                end: committed_end,
                epoch,
                seen_in: self.epoch,
            }),
        }
    }
}
