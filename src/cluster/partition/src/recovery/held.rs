//! What this broker reports to the controllers after their metadata was recovered: its replicas, and data
//! that was set aside.

use super::PreviousMetadata;
use crate::replicas::{Lookup, ReplicaManager};
use std::collections::BTreeMap;
use thalweg_log::{Log, SetAside};
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::{BrokerId, ErrorCode, TopicId};

/// This broker's replicas of partitions that have no ISR. A replica whose log cannot be opened is left out,
/// because nobody knows what it has.
pub fn held_replicas(
    image: &MetadataImage,
    replicas: &ReplicaManager,
    lost: &PreviousMetadata,
    me: BrokerId,
) -> Vec<internal::HeldReplica> {
    if image.without_isr_count() == 0 {
        return Vec::new();
    }
    let mut held = Vec::new();
    for topic in image.topics() {
        let waiting = topic.partitions().filter(|(_, one)| one.isr.is_empty() && one.replicas.contains(&me));
        for (index, partition) in waiting {
            let nothing = internal::HeldReplica {
                topic_id: topic.id.0.to_vec().into(),
                partition: index.get(),
                ..Default::default()
            };
            match replicas.find(topic.name.as_str(), index) {
                Lookup::Found(replica) if replica.topic_id() == topic.id => {
                    let newest =
                        partition.leader_epoch.max(lost.leader_epoch(replica.log()).unwrap_or_default());
                    held.push(with_log(nothing, replica.log(), newest.get()));
                }
                Lookup::Failed(error) if error.code == ErrorCode::LeaderNotAvailable => held.push(nothing),
                _ => {}
            }
        }
    }
    held
}

fn with_log(held: internal::HeldReplica, log: &Log, known_epoch: i32) -> internal::HeldReplica {
    let at = log.position();
    internal::HeldReplica {
        has_log: true,
        last_epoch: at.last_epoch.map_or(-1, |epoch| epoch.get()),
        log_end: at.log_end.get(),
        newest_epoch: log.latest_epoch().map_or(known_epoch, |epoch| epoch.get().max(known_epoch)),
        damaged: log.is_incomplete() || log.log_is_failed(),
        ..held
    }
}

/// The data that was set aside, by topic. Folders without a topic id are left out: the user must decide about
/// them.
pub fn set_aside_topics(set_aside: &[SetAside]) -> Vec<internal::SetAsideTopic> {
    let mut topics: BTreeMap<TopicId, internal::SetAsideTopic> = BTreeMap::new();
    for one in set_aside {
        let Some(id) = one.topic_id else { continue };
        let topic = topics.entry(id).or_insert_with(|| internal::SetAsideTopic {
            topic_id: id.0.to_vec().into(),
            name: one.partition.topic.to_string(),
            ..Default::default()
        });
        if let Some(known) = one.topic.as_ref().filter(|known| known.known_at.get() > topic.known_at) {
            topic.known_at = known.known_at.get();
            topic.internal = known.internal;
            topic.is_restoring = known.is_restoring;
            topic.overrides = known.overrides.clone();
            topic.partition_count = i32::try_from(known.partitions).unwrap_or(i32::MAX);
        }
        topic.partitions.push(internal::SetAsidePartition {
            partition: one.partition.partition.get(),
            replicas: one.topic.iter().flat_map(|known| &known.replicas).map(|id| id.get()).collect(),
            path: one.path.display().to_string(),
            log_bytes: one.log_bytes,
        });
    }
    topics.into_values().collect()
}
