//! Saves the metadata beside the logs, for the next start.

use crate::replicas::ReplicaManager;
use std::sync::Arc;
use std::time::Duration;
use thalweg_runtime::{Shutdown, blocking};
use tokio::task::JoinError;
use tokio::time::Instant;

/// The shortest pause after saving, because further changes often follow at once.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
/// The pause is at least this many times as long as saving took. The metadata of a large cluster has several
/// megabytes.
const PAUSE_FACTOR: u32 = 20;
/// The pause is at least this long for each partition of the cluster. Producers wait while the disk writes a
/// large file, and this keeps that below one per cent of the time.
const PAUSE_FOR_EACH_PARTITION: Duration = Duration::from_micros(250);
/// The longest pause that the number of partitions causes.
const LONGEST_PAUSE_FOR_SIZE: Duration = Duration::from_secs(60);

/// Saves the metadata that the partitions here have reached: at once after a change, unless a pause is still
/// running. The broker saves it once more when it stops.
pub async fn save_metadata(replicas: Arc<ReplicaManager>, shutdown: Shutdown) -> Result<(), JoinError> {
    let mut versions = replicas.watch();
    versions.mark_changed();
    loop {
        tokio::select! {
            changed = versions.changed() => if changed.is_err() { return Ok(()) },
            () = shutdown.triggered() => return Ok(()),
        }
        let (replicas, begun) = (Arc::clone(&replicas), Instant::now());
        let partitions = blocking::run(move || replicas.save_metadata()).await?;
        let for_size = PAUSE_FOR_EACH_PARTITION.saturating_mul(u32::try_from(partitions).unwrap_or(u32::MAX));
        let pause =
            SHORTEST_PAUSE.max(begun.elapsed() * PAUSE_FACTOR).max(for_size.min(LONGEST_PAUSE_FOR_SIZE));
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = shutdown.triggered() => return Ok(()),
        }
    }
}
