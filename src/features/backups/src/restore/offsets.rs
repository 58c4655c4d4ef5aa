//! Gives groups and queues their offsets in chosen topics. A whole restore has them in its `__consumer_offsets`.

use super::copy::closed_shard;
use super::progress::Failure;
use super::source::{Source, Target};
use crate::Backups;
use std::time::Duration;
use thalweg_backup::groups::SavedReader;
use thalweg_cluster_logs::caller::Caller;
use thalweg_core::group::OFFSETS_TOPIC;
use thalweg_core::{LeaderEpoch, Offset, PartitionId, Retriable, TopicPartition};
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// The time limit of one commit. It is long enough for a change of coordinator.
const COMMIT_TIME: Duration = Duration::from_secs(15);
/// The most offsets in one commit. With their texts, they have at most about 2 MiB.
const OFFSETS_PER_COMMIT: usize = 500;
/// The most offsets that a warning names.
const MAX_NAMED: usize = 32;

/// Commits the saved offsets. Returns a warning for each group or queue that cannot take them, or loses dead jobs.
pub async fn restore(backups: &Backups, source: &Source) -> Result<Vec<String>, Failure> {
    let mut warnings = Vec::new();
    let Some(shards) = source.point.internal_topic(OFFSETS_TOPIC) else { return Ok(warnings) };
    let targets = source.targets();
    for (index, saved) in shards.partitions() {
        let shard = closed_shard(source, &TopicPartition::new(shards.name.clone(), index), saved).await?;
        for target in targets.iter().filter(|target| !target.saved.is_internal) {
            // A queue must not run the jobs of a copy beside those of its topic.
            for reader in shard
                .readers_of(target.saved)
                .into_iter()
                .filter(|one| !(one.is_queue && target.is_renamed()))
            {
                let kind = if reader.is_queue { "queue" } else { "group" };
                let failure = |error: ApiError| {
                    let offsets = places(reader.offsets.iter().map(|saved| (saved.partition, saved.offset)));
                    let SavedReader { id, .. } = &reader;
                    format!(
                        "{kind} {id} has not got its offsets in {}: {}. It was at {offsets}",
                        target.name, error.message
                    )
                };
                if !reader.first_dead.is_empty() {
                    let first = places(reader.first_dead.iter().copied());
                    warnings.push(format!(
                        "queue {} no longer lists its dead jobs in {}. They begin at {first}",
                        reader.id, target.name
                    ));
                }
                match commit(backups, target, &reader).await {
                    Ok(()) => {}
                    Err(error) if error.retriable() == Retriable::No => warnings.push(failure(error)),
                    Err(error) => return Err(Failure::passing(failure(error))),
                }
            }
        }
    }
    Ok(warnings)
}

/// Names the first of some offsets.
fn places(offsets: impl ExactSizeIterator<Item = (PartitionId, Offset)>) -> String {
    let more = if offsets.len() > MAX_NAMED { ", and more" } else { "" };
    let named = offsets
        .take(MAX_NAMED)
        .map(|(partition, offset)| format!("offset {offset} of partition {partition}"));
    Vec::from_iter(named).join(", ") + more
}

async fn commit(backups: &Backups, target: &Target<'_>, reader: &SavedReader) -> Result<(), ApiError> {
    for part in reader.offsets.chunks(OFFSETS_PER_COMMIT) {
        let offsets = part.iter().map(|saved| v1::OffsetToCommit {
            topic: target.name.to_string(),
            topic_id: target.id.0.to_vec().into(),
            partition: saved.partition.get(),
            offset: saved.offset.get(),
            metadata: saved.metadata.clone(),
            leader_epoch: (saved.leader_epoch != LeaderEpoch::NONE).then(|| saved.leader_epoch.get()),
        });
        let request = v1::CommitOffsetsRequest {
            group_id: reader.id.to_string(),
            offsets: offsets.collect(),
            ..Default::default()
        };
        let caller = Caller::of_broker(Instant::now() + COMMIT_TIME);
        let response = backups.readers.restore_offsets(&caller, request, reader.is_queue).await?;
        if let Some(error) = response.results.iter().find_map(|result| result.error.as_ref()) {
            return Err(ApiError::from_proto(error));
        }
    }
    Ok(())
}
