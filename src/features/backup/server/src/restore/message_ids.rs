//! Gives each restored replica on this broker the message ids of its deleted records (design/writes.md).
//! Followers do not get them from their leader, because they begin at the same offset.

use super::RETRY_PAUSE;
use super::progress::{LocalProgress, RestoreFailure};
use super::source::RestoreSource;
use crate::Backups;
use futures_util::TryStreamExt;
use std::time::Duration;
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_partition::copy;

/// The time between two searches for new replicas.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// How many extents are downloaded at the same time.
const PARALLEL_DOWNLOADS: usize = 4;

/// Prepares each replica that this broker has, or gets. Never ends.
pub async fn restore_all(backups: &Backups, source: &RestoreSource, progress: &LocalProgress) {
    loop {
        let mut failure = None;
        for partition in backups.local.partitions.all() {
            let at = (partition.topic_id(), partition.topic_partition().partition);
            if partition.role().settings.is_restoring && !progress.has_ids(at) {
                match restore(backups, source, &partition).await {
                    Ok(()) => {
                        progress.set_skipped(source.skipped());
                        progress.set_has_ids(at);
                    }
                    Err(error) => failure = Some(error),
                }
            }
        }
        let pause = if failure.is_some() { RETRY_PAUSE } else { SEARCH_INTERVAL };
        progress.report("message ids", failure);
        tokio::time::sleep(pause).await;
    }
}

async fn restore(
    backups: &Backups,
    source: &RestoreSource,
    partition: &Partition,
) -> Result<(), RestoreFailure> {
    let Some((topic, saved)) = source.saved_partition(&backups.context.metadata.snapshot(), partition) else {
        return Err(RestoreFailure::transient(format!(
            "{} is not in the point",
            partition.topic_partition()
        )));
    };
    if !saved.has_message_ids {
        return Ok(());
    }
    let index = partition.topic_partition().partition;
    let reads = source.read_extents(topic.name.as_str(), index, &saved.id_extents, PARALLEL_DOWNLOADS);
    let deleted = Vec::from_iter(reads.try_collect::<Vec<_>>().await?.into_iter().flatten());
    let restored = copy::restore_message_ids(partition, saved.end, &deleted).await;
    restored.map_err(|error| {
        RestoreFailure::transient(format!("{}: {}", partition.topic_partition(), error.message))
    })
}
