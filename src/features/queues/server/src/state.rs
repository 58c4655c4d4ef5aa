//! Exports and imports the state of queues: their settings, their progress and their dead jobs.

use crate::{Queues, readers};
use bytes::Bytes;
use std::collections::BTreeMap;
use thalweg_cluster_logs::CallFuture;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{ImportQueue, ImportedTopic, SavedQueueRecord};
use thalweg_proto::v1::GroupKind;
use thalweg_queue_rules::{QueueChange, QueueRecord, SavedQueue};
use thalweg_state_transfer::{
    Cut, Import, Mode, Parts, TopicCopy, TopicOfRecord, TopicState, caller, malformed_part, replay, shards,
};
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{TopicId, TopicName};
use tonic_prost::prost::Message;

/// A part is an [`ImportQueue`] that has only records, all of one queue.
impl TopicState for Queues {
    fn export<'a>(&'a self, cut: &'a dyn Cut, topics: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let names = source_names(topics);
            for shard in shards(cut, OFFSETS_TOPIC) {
                let mut queues = BTreeMap::<GroupId, SavedQueue>::new();
                let apply = |key: &[u8], value: Option<&[u8]>| {
                    let QueueRecord { group, change } = QueueRecord::decode(key, value)?;
                    queues.entry(group).or_default().replay(change);
                    Ok(())
                };
                replay(cut, OFFSETS_TOPIC, shard, apply).await?;
                for (id, queue) in queues {
                    for part in queue.into_parts(&names) {
                        parts.send(encode(&id, part)).await;
                    }
                }
            }
            Ok(())
        })
    }

    fn import<'a>(&'a self, part: Bytes, import: Import<'a>) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let (id, saved) = decode(part)?;
            if saved.has_no_topic() && !import.is_whole {
                return Ok(());
            }
            let parts = saved.into_parts(&source_names(import.topics));
            if parts.is_empty()
                || !import.readers.map_or(Ok(true), |readers| readers.has_queue(id.as_str()))?
            {
                return Ok(());
            }
            for part in parts {
                let request = ImportQueue {
                    records: records_of(&id, part),
                    topics: import.topics.iter().map(imported).collect(),
                    metadata_version: self.context.metadata.image().version().get(),
                    validate_only: import.mode == Mode::Check,
                    is_ahead: import.is_ahead,
                    is_end: false,
                };
                self.ask(&caller(), id.as_str(), Step::Import(request)).await.map_err(|error| {
                    let message = format!("the queue {id} cannot get its state: {}", error.message);
                    ApiError::new(error.code, message).with_field("without_groups")
                })?;
            }
            Ok(())
        })
    }

    /// A queue without saved state can wait for a topic too, for example if it is younger than the cut.
    fn end_import<'a>(&'a self, topics: &'a [TopicCopy]) -> CallFuture<'a, ()> {
        Box::pin(async move {
            if topics.is_empty() || self.context.metadata.image().topic(OFFSETS_TOPIC).is_none() {
                return Ok(());
            }
            for id in readers::list(&*self.coordinators, GroupKind::Queue, "").await? {
                let request = ImportQueue {
                    topics: topics.iter().map(imported).collect(),
                    metadata_version: self.context.metadata.image().version().get(),
                    is_end: true,
                    ..ImportQueue::default()
                };
                self.ask(&caller(), id.as_str(), Step::Import(request)).await?;
            }
            Ok(())
        })
    }

    /// A page has the reasons of dead jobs, which can quote their records. A cursor without its pages would skip jobs.
    fn topic_of_record(&self) -> Option<TopicOfRecord> {
        Some(|record| match QueueRecord::decode(record.key?, None).ok()?.change {
            QueueChange::Page(at, ..) | QueueChange::Cursor(at, _) => Some(at.topic),
            _ => None,
        })
    }
}

fn source_names(topics: &[TopicCopy]) -> BTreeMap<TopicId, &TopicName> {
    topics.iter().map(|topic| (topic.source_id, &topic.source_name)).collect()
}

fn records_of(id: &GroupId, part: Vec<QueueChange>) -> Vec<SavedQueueRecord> {
    let records = part.into_iter().filter_map(|change| {
        let (key, value) = QueueRecord { group: id.clone(), change }.encode();
        Some(SavedQueueRecord { key: key.into(), value: value?.into() })
    });
    records.collect()
}

fn encode(id: &GroupId, part: Vec<QueueChange>) -> Bytes {
    ImportQueue { records: records_of(id, part), ..ImportQueue::default() }.encode_to_vec().into()
}

fn decode(part: Bytes) -> Result<(GroupId, SavedQueue), ApiError> {
    let mut id = None;
    let mut queue = SavedQueue::default();
    for record in ImportQueue::decode(part).map_err(malformed_part)?.records {
        let QueueRecord { group, change } =
            QueueRecord::decode(&record.key, Some(&record.value)).map_err(malformed_part)?;
        id = Some(group);
        queue.replay(change);
    }
    Ok((id.ok_or_else(|| malformed_part("it has no queue"))?, queue))
}

fn imported(topic: &TopicCopy) -> ImportedTopic {
    ImportedTopic {
        source_name: topic.source_name.to_string(),
        source_id: topic.source_id.0.to_vec().into(),
        name: topic.name.to_string(),
        id: topic.id.0.to_vec().into(),
        ends: topic.ends.iter().map(|end| end.get()).collect(),
    }
}
