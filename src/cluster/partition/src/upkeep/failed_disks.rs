//! Stops the broker when a data directory fails.

use std::path::PathBuf;
use std::sync::Arc;
use thalweg_log::{DISK_CHECK_INTERVAL, LogManager};
use thalweg_runtime::Shutdown;
use tokio::sync::Notify;

/// A data directory has failed, so the broker stops. A restart helps when the disk works again; the logs are
/// then recovered.
#[derive(Debug, thiserror::Error)]
#[error("the data directory {} failed: {reason}", dir.display())]
pub struct DiskFailure {
    dir: PathBuf,
    reason: String,
}

/// Returns an error as soon as a data directory fails (catalogue 12), and the broker stops. If it continued,
/// it would lead partitions and count as in sync although it cannot append. It stops without telling the
/// controllers and without marking its shutdown as clean. So its session breaks, the controllers fence it,
/// and healthy replicas lead.
///
/// With several directories, the first failure stops the broker too. The metadata does not say which replicas
/// are in which directory, so a broker cannot give up those of one directory only (KIP-112).
pub async fn watch_for_failures(logs: Arc<LogManager>, shutdown: Shutdown) -> Result<(), DiskFailure> {
    let failed = Arc::new(Notify::new());
    let notify = Arc::clone(&failed);
    logs.on_dir_failure(Arc::new(move || notify.notify_one()));
    loop {
        tokio::select! {
            () = failed.notified() => {}
            () = tokio::time::sleep(DISK_CHECK_INTERVAL) => logs.check_disks(),
            () = shutdown.triggered() => return Ok(()),
        }
        if let Some((dir, reason)) = logs.failed_dir() {
            return Err(DiskFailure { dir, reason });
        }
    }
}
