//! Compaction, which leaves alone the jobs that a queue has not finished, and keeps the tombstones that a consumer
//! group has not read.
//!
//! The cleaner works only with a permit. In each round, a broker finds its replicas that are due for a compaction, asks
//! the coordinators what the readers need, and permits the rest. Followers and mirrors do this too. Internal topics need
//! no permit.

use crate::findings::{Finding, Kept, is_near_limit};
use crate::readers::{Listed, Readers, Slowest, TOPICS_AT_ONCE};
use futures_util::future::{join, join_all};
use std::collections::BTreeMap;
use thalweg_cluster_logs::local::partitions::Compacted;
use thalweg_metadata::TopicImage;
use thalweg_proto::v1::GroupKind;
use thalweg_types::TopicId;
use thalweg_types::retention::CompactionWork;
use tokio::task::JoinError;

/// Gives a new permit to each replica on this broker that is due for a compaction.
pub async fn round(readers: &Readers) -> Result<Vec<Finding>, JoinError> {
    let image = readers.local.context.metadata.snapshot();
    let mut by_topic: BTreeMap<TopicId, Vec<Compacted>> = BTreeMap::new();
    for compacted in readers.local.partitions.find_compacted().await? {
        by_topic.entry(compacted.partition.topic_id()).or_default().push(compacted);
    }
    let mut topics = Vec::new();
    for (id, mut partitions) in by_topic {
        // The readers of a restored topic get their offsets before the restore ends.
        let Some(topic) = image.topic_by_id(id).filter(|topic| !topic.is_restoring()) else { continue };
        partitions.retain(|compacted| depends_on_readers(&compacted.pending.work, topic));
        if !partitions.is_empty() {
            topics.push((topic, partitions));
        }
    }
    if topics.is_empty() {
        return Ok(Vec::new());
    }

    let (all_queues, all_groups) =
        join(readers.all(GroupKind::Queue), readers.all(GroupKind::Consumer)).await;
    let mut findings = Vec::new();
    findings.extend(Finding::of_silence(
        "compaction",
        "compaction waits for the offsets of the queues",
        &all_queues,
    ));
    for chunk in topics.chunks(TOPICS_AT_ONCE) {
        let mut permits = Vec::new();
        for (topic, partitions) in chunk {
            permits.push(permit(readers, topic, partitions, &all_queues, &all_groups));
        }
        findings.extend(join_all(permits).await.into_iter().flatten());
    }
    Ok(findings)
}

/// Whether a replica needs a permit, or may have a finding.
fn depends_on_readers(work: &CompactionWork, topic: &TopicImage) -> bool {
    let tombstone_bytes = work.tombstones.iter().map(|held| held.bytes).sum();
    !work.dirty.is_empty() || is_near_limit(tombstone_bytes, topic.config.retention_queues_max_bytes)
}

/// Asks a topic's readers, and lets the cleaner remove what they do not need.
async fn permit(
    readers: &Readers,
    topic: &TopicImage,
    partitions: &[Compacted],
    all_queues: &Listed,
    all_groups: &Listed,
) -> Vec<Finding> {
    let (queues, groups) =
        join(readers.needs_of_queues(topic, all_queues), readers.needs_of_groups(topic, all_groups)).await;
    let limit = topic.config.retention_queues_max_bytes;
    let mut findings = Vec::new();
    for Compacted { partition, pending } in partitions {
        let queue = Slowest::of(&queues, partition);
        let group = Slowest::of(&groups, partition);
        let hold = pending.work.hold(queue.offset, group.offset, limit);
        partition.log().permit_cleaning(pending, hold);
        findings.extend(Finding::of_size(
            Kept::UncompactedJobs,
            partition,
            queue.reader,
            hold.dirty_bytes,
            limit,
        ));
        findings.extend(Finding::of_size(
            Kept::Tombstones,
            partition,
            group.reader,
            hold.tombstone_bytes,
            limit,
        ));
    }
    findings
}
