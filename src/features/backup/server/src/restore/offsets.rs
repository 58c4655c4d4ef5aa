//! Gives groups and queues their offsets in chosen topics. A whole restore has them in its `__consumer_offsets`.

use super::copy::closed_shard;
use super::progress::RestoreFailure;
use super::source::{RestoreSource, TargetTopic};
use crate::Backups;
use thalweg_backup_format::groups::SavedReader;
use thalweg_offset_import::{GroupOffsets, ImportRule, OutputPresent};
use thalweg_proto::v1;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, Retriable, TopicPartition};

/// The most offsets that a warning names.
const MAX_NAMED: usize = 32;

/// Commits the saved offsets. Returns a warning for each group or queue that cannot take them, or loses dead jobs.
pub async fn restore(backups: &Backups, source: &RestoreSource) -> Result<Vec<String>, RestoreFailure> {
    let mut warnings = Vec::new();
    let Some(shards) = source.point.internal_topic(OFFSETS_TOPIC) else { return Ok(warnings) };
    let targets = source.targets();
    for (index, saved) in shards.partitions() {
        let shard = closed_shard(source, &TopicPartition::new(shards.name.clone(), index), saved).await?;
        for target in targets.iter().filter(|target| !target.saved.is_internal) {
            let mut readers = shard.readers_of(target.saved);
            // A queue must not run the jobs of a copy beside those of its topic.
            readers.retain(|reader| !(reader.is_queue && target.is_renamed()));
            let groups = Vec::from_iter(readers.iter().map(|reader| offsets_in(target, reader)));
            // A point is one cut of all logs, and all its restored records are committed by now.
            let output = OutputPresent::CHECKED_BY_CALLER;
            let results = backups.offsets.import(&groups, ImportRule::Awaited, output).await;
            for (reader, result) in readers.iter().zip(results) {
                if !reader.first_dead.is_empty() {
                    let first = places(reader.first_dead.iter().copied());
                    warnings.push(format!(
                        "queue {} no longer lists its dead jobs in {}. They begin at {first}",
                        reader.id, target.name
                    ));
                }
                let Err(error) = result else { continue };
                let kind = if reader.is_queue { "queue" } else { "group" };
                let offsets = places(reader.offsets.iter().map(|saved| (saved.partition, saved.offset)));
                let message = format!(
                    "{kind} {} has not got its offsets in {}: {}. It was at {offsets}",
                    reader.id, target.name, error.message
                );
                if error.retriable() != Retriable::No {
                    return Err(RestoreFailure::transient(message));
                }
                warnings.push(message);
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

/// The saved offsets of a group or queue, for the restored topic.
fn offsets_in(target: &TargetTopic<'_>, reader: &SavedReader) -> GroupOffsets {
    let offsets = reader.offsets.iter().map(|saved| v1::OffsetToCommit {
        topic: target.name.to_string(),
        topic_id: target.id.0.to_vec().into(),
        partition: saved.partition.get(),
        offset: saved.offset.get(),
        metadata: saved.metadata.clone(),
        leader_epoch: (saved.leader_epoch != LeaderEpoch::NONE).then(|| saved.leader_epoch.get()),
    });
    GroupOffsets { id: reader.id.to_string(), is_queue: reader.is_queue, offsets: offsets.collect() }
}
