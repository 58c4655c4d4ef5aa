//! Decides which logs of deleted topics this broker keeps, and finds those that it has lost.

use super::strays::describe_topic;
use std::sync::Arc;
use thalweg_log::{Log, LogManager, LogToKeep, SetAside};
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::BrokerId;

/// Describes a log that must be kept, because its topic can be undeleted. `None` for other logs.
pub fn log_to_keep(image: &MetadataImage, log: Arc<Log>, me: BrokerId) -> Option<LogToKeep> {
    let deleted = image.deleted_topic(log.topic_id()?)?;
    let topic = describe_topic(&deleted.topic, log.topic_partition().partition, deleted.version)?;
    topic.replicas.contains(&me).then_some(LogToKeep { log, topic })
}

/// Whether the folder of a deleted topic's log is still needed.
pub fn is_needed(image: &MetadataImage, logs: &LogManager, folder: &SetAside, me: BrokerId) -> bool {
    let Some(id) = folder.topic_id else { return false };
    let index = folder.partition.partition;
    if let Some(deleted) = image.deleted_topic(id) {
        // An emptied folder is the evidence of the loss until the controllers know of it.
        return !folder.is_emptied() || deleted.topic.partition(index).is_some_and(|one| one.is_eligible(me));
    }
    // The topic may exist again, with a log that could not be opened yet.
    let partition = image.topic_by_id(id).and_then(|topic| topic.partition(index));
    let is_open = logs.get(&folder.partition).is_some_and(|log| log.topic_id() == Some(id));
    partition.is_some_and(|partition| partition.replicas.contains(&me)) && !is_open
}

/// The partitions of deleted topics that this broker lacks, although the metadata counts on its copy.
pub fn lost_copies(image: &MetadataImage, logs: &LogManager, me: BrokerId) -> Option<internal::LostCopies> {
    let mut topics = Vec::new();
    for topic in image.deleted_topics().map(|deleted| &deleted.topic) {
        let counted = topic.partitions().filter(|(_, partition)| partition.is_eligible(me));
        let lost = counted.filter(|(index, _)| !logs.keeps_deleted(topic.id, *index));
        let partitions = Vec::from_iter(lost.map(|(index, _)| index.get()));
        if !partitions.is_empty() {
            topics.push(internal::LostTopicCopies { topic_id: topic.id.0.to_vec().into(), partitions });
        }
    }
    (!topics.is_empty()).then(|| internal::LostCopies { metadata_version: image.version().get(), topics })
}
