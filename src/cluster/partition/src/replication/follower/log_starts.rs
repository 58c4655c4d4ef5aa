//! Writes the log starts that a leader has sent to the follower's disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_log::{Log, StorageError};
use thalweg_runtime::blocking;
use tokio::task::JoinHandle;

/// The delay after a failed write, for example on a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Logs by their keys on the stream.
type Logs = BTreeMap<u32, Arc<Log>>;

/// Flushes the starts of one stream's logs in the background. One flush runs at a time, and covers all logs that have
/// waited for it.
#[derive(Debug, Default)]
pub(super) struct StartFlusher {
    due: Logs,
    /// The keys of the running flush, and its task, which returns the logs to try again.
    running: Option<(Vec<u32>, JoinHandle<Logs>)>,
}

impl StartFlusher {
    /// Asks for a flush of this log's start.
    pub fn request(&mut self, key: u32, log: &Arc<Log>) {
        self.due.insert(key, Arc::clone(log));
    }

    /// Drops a log that is no longer followed on this stream.
    pub fn forget(&mut self, key: u32) {
        self.due.remove(&key);
    }

    /// Waits for the next flush, and returns the keys of its logs. Cancel safe.
    pub async fn flushed(&mut self) -> Vec<u32> {
        if self.running.is_none() && !self.due.is_empty() {
            let logs = std::mem::take(&mut self.due);
            self.running = Some((logs.keys().copied().collect(), tokio::spawn(flush(logs))));
        }
        let Some((keys, task)) = &mut self.running else { return std::future::pending().await };
        self.due.extend(task.await.unwrap_or_default());
        let keys = std::mem::take(keys);
        self.running = None;
        keys
    }
}

/// Returns the logs whose write has failed and may succeed later.
async fn flush(mut logs: Logs) -> Logs {
    let failed = blocking::run(move || {
        logs.retain(|_, log| match log.flush_log_start() {
            Err(error @ (StorageError::Io { .. } | StorageError::StateFile(_))) => {
                tracing::warn!(partition = %log.topic_partition(), %error, "cannot write the log start yet");
                true
            }
            // After the other errors, the log takes no more writes.
            Ok(()) | Err(_) => false,
        });
        logs
    });
    let failed = failed.await.unwrap_or_default();
    if !failed.is_empty() {
        tokio::time::sleep(RETRY_AFTER).await;
    }
    failed
}
