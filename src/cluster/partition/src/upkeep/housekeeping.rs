//! Calls the log manager's periodic work: retention, checkpoints, and flushes that are due.

use crate::replicas::ReplicaManager;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::ClusterClock;
use thalweg_log::LogManager;
use thalweg_runtime::{Shutdown, blocking};
use tokio::task::JoinError;

/// How often topics with write caching are checked for `flush.ms`. That setting is no more precise than this.
const FLUSH_TICK: Duration = Duration::from_millis(250);

/// Requests the flushes that `flush.ms` asks for, and lets the logs note if the machine's clock is behind.
/// The committers do the flushes.
pub async fn flush_due(
    replicas: Arc<ReplicaManager>,
    clock: Arc<ClusterClock>,
    shutdown: Shutdown,
) -> Result<(), JoinError> {
    loop {
        tokio::select! {
            () = tokio::time::sleep(FLUSH_TICK) => {}
            () = shutdown.triggered() => return Ok(()),
        }
        let (replicas, clock) = (Arc::clone(&replicas), Arc::clone(&clock));
        blocking::run(move || {
            replicas.logs().flush_due(clock.steady());
            replicas.logs().compare_clock(clock.now(), clock.latest());
        })
        .await?;
    }
}

/// Does the periodic work of the logs: see [`LogManager::housekeeping`].
pub async fn housekeeping(
    logs: Arc<LogManager>,
    clock: Arc<ClusterClock>,
    every: Duration,
    shutdown: Shutdown,
) -> Result<(), JoinError> {
    tokio::select! {
        () = clock.first_comparison() => {}
        () = shutdown.triggered() => return Ok(()),
    }
    loop {
        tokio::select! {
            () = tokio::time::sleep(every) => {}
            () = shutdown.triggered() => return Ok(()),
        }
        let (worker, now) = (Arc::clone(&logs), clock.latest());
        let mut work = pin!(blocking::run(move || worker.housekeeping(now)));
        tokio::select! {
            done = &mut work => done?,
            () = shutdown.triggered() => {
                logs.interrupt_housekeeping();
                return work.await;
            }
        }
    }
}
