//! Finds the replicas whose compaction depends on what their readers still need.

use crate::Engine;
use crate::replicas::Partition;
use std::sync::Arc;
use thalweg_log::PendingCleaning;
use thalweg_runtime::blocking;
use tokio::task::JoinError;

/// A replica that is compacted only with a permit.
#[derive(Debug)]
pub struct Compacted {
    /// The replica.
    pub partition: Arc<Partition>,
    /// What its cleaner could do now.
    pub pending: PendingCleaning,
}

/// Finds the replicas on this broker that are compacted only with a permit.
pub async fn find_compacted(engine: &Engine) -> Result<Vec<Compacted>, JoinError> {
    let partitions = engine.replicas.served();
    let now = engine.clock.latest().steady;
    let look_at = move |partition: Arc<Partition>| match partition.log().pending_cleaning(now) {
        Ok(pending) => Some(Compacted { pending: pending?, partition }),
        Err(error) => {
            // The cleaner reads the same files, and reports an error that lasts.
            tracing::debug!(partition = %partition.topic_partition(), %error, "cannot look what is to be compacted");
            None
        }
    };
    blocking::run(move || partitions.into_iter().filter_map(look_at).collect()).await
}
