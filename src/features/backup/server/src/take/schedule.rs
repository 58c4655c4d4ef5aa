//! Decides when points are taken and expired.

use super::losses;
use super::point::{self, Taken, is_cluster_restoring};
use crate::peer::LONG_POLL;
use crate::{BackupSettings, Backups};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_backup_format::expiry::Expiry;
use thalweg_backup_format::{PointId, listing};
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_cluster_tasks::{ClusterTask, DEFAULT_TOLERANCE, Demand, NOT_SET, TaskSpec, wait_for_image};
use thalweg_metadata::MetadataImage;
use thalweg_proto::{ApiError, v1};
use tokio::sync::watch;
use tokio::time::Instant;

/// After a failure or a partial point, the next attempt comes after one in so many parts of the interval.
const RETRIES_PER_INTERVAL: u32 = 5;
/// Health reports a problem when the newest complete point is this many intervals old.
const LATE_INTERVALS: u32 = 3;
/// The pause of expiry after the store has refused a deletion. Object Lock does that for days.
const REFUSED_DELETION_PAUSE: Duration = Duration::from_secs(3600);

/// The runs of this process, each of which takes one point. A ticket is the number of a run.
pub struct Runs {
    /// The number before the first run. It is random, so that a ticket of another process is not valid here.
    first: u64,
    state: watch::Sender<RunState>,
    /// The bytes of the present or last run.
    uploaded_bytes: AtomicU64,
    /// The last series that this process has begun.
    pub(super) begun_series: Mutex<Option<PointId>>,
}

struct RunState {
    requested: u64,
    started: u64,
    finished: u64,
    /// The last run that gives up the known losses.
    accepts_losses: u64,
    /// The result of the last finished run.
    result: Option<Result<v1::CreateRestorePointResponse, ApiError>>,
}

impl RunState {
    fn is_accepting_losses(&self) -> bool {
        self.accepts_losses == self.started
    }
}

impl Default for Runs {
    fn default() -> Runs {
        // JSON numbers are exact up to 2^53.
        let first = rand::random_range(1..1 << 52);
        let state = RunState {
            requested: first,
            started: first,
            finished: first,
            accepts_losses: first,
            result: None,
        };
        Runs {
            first,
            state: watch::Sender::new(state),
            uploaded_bytes: AtomicU64::new(0),
            begun_series: Mutex::new(None),
        }
    }
}

/// Asks for a run that begins after this call, unless `ticket` names one. Waits a moment for its end.
pub async fn request(
    backups: &Backups,
    ticket: u64,
    accept_losses: bool,
) -> Result<v1::CreateRestorePointResponse, ApiError> {
    let runs = &backups.runs;
    let mut ticket = ticket;
    runs.state.send_modify(|state| {
        if !(runs.first + 1..=state.requested).contains(&ticket) {
            ticket = state.started + 1;
            state.requested = ticket;
            if accept_losses {
                state.accepts_losses = ticket;
            }
        }
    });
    let mut state = runs.state.subscribe();
    let _ = tokio::time::timeout(LONG_POLL, state.wait_for(|state| state.finished >= ticket)).await;
    let state = state.borrow();
    match state.result.clone().filter(|_| state.finished >= ticket) {
        Some(result) => result.map(|response| v1::CreateRestorePointResponse { ticket, ..response }),
        None => {
            let has_begun = state.started >= ticket;
            let uploaded_bytes = if has_begun { runs.uploaded_bytes.load(Ordering::Relaxed) } else { 0 };
            Ok(v1::CreateRestorePointResponse { ticket, uploaded_bytes, ..Default::default() })
        }
    }
}

/// Runs the cluster's task that takes the points. Never ends.
pub async fn schedule(backups: &Backups) {
    let task = backups.tasks.add(task_spec(&backups.settings));
    let demand = |image: &MetadataImage| {
        if is_scheduled(backups, image) {
            Demand::Scheduled { success_age: age(backups, image) }
        } else {
            Demand::OnRequest
        }
    };
    // The request for a cancelled run stays open.
    let stop = || {
        backups.runs.state.send_modify(|state| state.started = state.finished);
        losses::report(backups, None);
    };
    task.run(demand, || take_points(backups, &task), stop).await;
}

fn task_spec(settings: &BackupSettings) -> TaskSpec {
    let mut flags = BTreeMap::from([("--backup".to_owned(), NOT_SET.to_owned())]);
    if let Some(store) = &settings.store {
        flags.insert("--backup".to_owned(), store.location.to_string());
        flags.insert("--backup-interval".to_owned(), format!("{:?}", settings.interval.unwrap_or_default()));
        flags.insert("--backup-retention".to_owned(), format!("{:?}", settings.retention));
    }
    TaskSpec {
        name: "backups".to_owned(),
        kind: ProblemKind::Backup,
        consequence: "there is no recent complete restore point".to_owned(),
        remedy: "see docs/runbooks/backup-too-old.md",
        tolerance: settings.interval.map_or(DEFAULT_TOLERANCE, |interval| interval * LATE_INTERVALS),
        settings: flags,
    }
}

/// Takes the requested and the scheduled points. Never ends.
async fn take_points(backups: &Backups, task: &ClusterTask<'_>) {
    let runs = &backups.runs;
    let mut requests = runs.state.subscribe();
    let mut next_attempt = Instant::now();
    let mut next_expiry = Instant::now();
    let mut has_point = false;
    loop {
        tokio::select! {
            _ = async { requests.wait_for(|state| state.requested > state.started).await.is_ok() } => {}
            () = wait_until_due(backups, next_attempt) => {}
            () = report_earlier_losses(backups), if !has_point => {}
        }
        runs.uploaded_bytes.store(0, Ordering::Relaxed);
        runs.state.send_modify(|state| state.started += 1);
        let accept_losses = runs.state.borrow().is_accepting_losses();
        let taken = point::take(backups, &runs.uploaded_bytes, accept_losses).await;
        if let Ok(taken) = &taken {
            has_point = true;
            losses::report(backups, Some(&taken.point));
        }
        let result = taken.as_ref().map(|taken| response(runs, taken)).map_err(Clone::clone);
        log(&result);
        task.end_attempt(&failure(&result).map_or(Ok(()), Err));
        runs.state.send_modify(|state| {
            state.finished = state.started;
            state.result = Some(result);
        });
        next_attempt = Instant::now() + backups.settings.interval.unwrap_or_default() / RETRIES_PER_INTERVAL;
        if let Ok(taken) = taken
            && Instant::now() >= next_expiry
            && !expire(backups, &taken).await
        {
            next_expiry = Instant::now() + REFUSED_DELETION_PAUSE.min(backups.settings.retention);
        }
    }
}

/// Reports the losses in the newest point that another process has taken. Never ends.
async fn report_earlier_losses(backups: &Backups) {
    if let Ok(store) = backups.store()
        && backups.context.metadata.image().backup().newest_complete.is_some()
        && let Ok(image) = backups.current_image().await
        && let Ok(Some((_, _, newest))) = store.own_series(&image).await
    {
        losses::report(backups, Some(&newest));
    }
    std::future::pending().await
}

/// Whether the cluster takes scheduled points now. A new cluster takes none until it has a topic, because it may be
/// about to be restored.
fn is_scheduled(backups: &Backups, image: &MetadataImage) -> bool {
    if backups.settings.store.is_none() || backups.settings.interval.is_none() || is_cluster_restoring(image)
    {
        return false;
    }
    image.backup().newest_complete.is_some()
        || image.topics().any(|topic| !topic.internal && !topic.is_restoring())
}

/// The age of the newest complete point. `None` if there is none, or if a wrong clock has put it into the future.
fn age(backups: &Backups, image: &MetadataImage) -> Option<Duration> {
    let millis = backups.context.clock.now().millis_since(image.backup().newest_complete?);
    // The clocks of two brokers differ a little.
    let is_future = millis < -60_000;
    (!is_future).then(|| Duration::from_millis(millis.max(0).unsigned_abs()))
}

async fn wait_until_due(backups: &Backups, not_before: Instant) {
    tokio::time::sleep_until(not_before).await;
    loop {
        let image = wait_for_image(&backups.context, |image| is_scheduled(backups, image)).await;
        let interval = backups.settings.interval.unwrap_or_default();
        match age(backups, &image) {
            Some(age) if age < interval => tokio::time::sleep(interval - age).await,
            _ => return,
        }
    }
}

fn response(runs: &Runs, taken: &Taken) -> v1::CreateRestorePointResponse {
    v1::CreateRestorePointResponse {
        point: Some(v1::RestorePoint {
            is_own: true,
            ..listing::describe(&taken.series, taken.key, &taken.point)
        }),
        ticket: 0,
        uploaded_bytes: runs.uploaded_bytes.load(Ordering::Relaxed),
        pause_us: u64::try_from(taken.pause.as_micros()).unwrap_or(u64::MAX),
    }
}

fn log(result: &Result<v1::CreateRestorePointResponse, ApiError>) {
    if let Some(cause) = failure(result) {
        tracing::warn!(cause, "no complete restore point could be taken");
    }
    let Ok(v1::CreateRestorePointResponse { point: Some(point), uploaded_bytes, pause_us, .. }) = result
    else {
        return;
    };
    tracing::info!(point = point.id, point.is_complete, uploaded_bytes, pause_us, "restore point taken");
    if let Some(gap) = point.gaps.first() {
        tracing::warn!(
            partitions = point.gap_count,
            gap.topic,
            gap.partition,
            gap.first_offset,
            gap.next_offset,
            "records were deleted before a restore point could save them"
        );
    }
}

/// Why a run has not given a complete point.
fn failure(result: &Result<v1::CreateRestorePointResponse, ApiError>) -> Option<String> {
    match result {
        Err(error) => Some(error.message.clone()),
        Ok(response) => {
            let point = response.point.as_ref()?;
            let first = point.missing.first()?;
            let more = match point.missing_count - 1 {
                0 => String::new(),
                count => format!(" and {count} more partitions"),
            };
            Some(format!("the last point lacks {}{more}: {}", first.name, first.reason))
        }
    }
}

/// Deletes what has expired. Returns false if the store refuses that.
async fn expire(backups: &Backups, taken: &Taken) -> bool {
    // A restore may be reading the oldest point.
    let image = backups.context.metadata.snapshot();
    if image.running_restore().is_some() {
        return true;
    }
    // A single wrong clock must not expire anything.
    let Some(now) = backups.context.clock.range() else { return true };
    let expiry = Expiry {
        current: &taken.series,
        image: &image,
        now: now.earliest,
        retention_ms: taken.point.retention_ms,
        kept: taken.point.points_of_losses().collect(),
    };
    match expiry.run().await {
        Ok(()) => true,
        Err(error) => {
            tracing::warn!(%error, "expired restore points could not be deleted, and stay for now");
            !matches!(error, thalweg_backup_format::TierError::Refused(_))
        }
    }
}
