//! Syncs logs in a task instead of threads, for a simulation.

use std::sync::Arc;
use std::time::Duration;
use thalweg_log::LogManager;
use thalweg_runtime::{Shutdown, blocking};
use tokio::sync::Notify;
use tokio::task::JoinError;

/// How long a sync takes in a simulation, in milliseconds. This is like a busy disk, and long enough for a
/// crash between an append and its sync.
const COMMIT_DELAY_MS: std::ops::RangeInclusive<u64> = 1..=40;

/// Does the work of the committer threads, for a simulation.
pub async fn run_committers(logs: Arc<LogManager>, shutdown: Shutdown) -> Result<(), JoinError> {
    let asked = Arc::new(Notify::new());
    let notify = Arc::clone(&asked);
    logs.on_sync_request(Arc::new(move || notify.notify_one()));
    loop {
        let logs = Arc::clone(&logs);
        // This also does the syncs that were requested before the callback was set.
        blocking::run(move || logs.run_committers()).await?;
        tokio::select! {
            () = asked.notified() => tokio::time::sleep(Duration::from_millis(rand::random_range(COMMIT_DELAY_MS))).await,
            () = shutdown.triggered() => return Ok(()),
        }
    }
}
