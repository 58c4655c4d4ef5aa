//! Exports and imports the state of queues: their settings, their progress and their dead jobs.

use crate::Queues;
use bytes::Bytes;
use std::collections::BTreeMap;
use thalweg_cluster_logs::CallFuture;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{ImportQueue, ImportedTopic, QueueCall, SavedQueueRecord};
use thalweg_queue_rules::{QueueChange, QueueRecord, SavedQueue};
use thalweg_state_transfer::{
    Cut, Mode, Parts, TopicCopy, TopicState, caller, malformed_part, replay, shards,
};
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use tonic_prost::prost::Message;

/// A part is a [`QueueCall`] with an [`ImportQueue`] that has no topics yet.
impl TopicState for Queues {
    fn export<'a>(&'a self, cut: &'a dyn Cut, topics: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let names = BTreeMap::from_iter(topics.iter().map(|topic| (topic.source_id, &topic.source_name)));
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

    fn import<'a>(&'a self, part: Bytes, topics: &'a [TopicCopy], mode: Mode) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let QueueCall { group_id, step, .. } = QueueCall::decode(part).map_err(malformed_part)?;
            let Some(Step::Import(saved)) = step else { return Err(malformed_part("it has no queue")) };
            let request = ImportQueue {
                records: saved.records,
                topics: topics.iter().map(imported).collect(),
                metadata_version: self.context.metadata.image().version().get(),
                validate_only: mode == Mode::Check,
            };
            let imported = self.ask(&caller(), &group_id, Step::Import(request)).await;
            imported.map(drop).map_err(|error| {
                let message = format!("the queue {group_id} cannot get its state: {}", error.message);
                ApiError::new(error.code, message).with_field("without_groups")
            })
        })
    }
}

fn encode(id: &GroupId, part: Vec<QueueChange>) -> Bytes {
    let records = part.into_iter().filter_map(|change| {
        let (key, value) = QueueRecord { group: id.clone(), change }.encode();
        Some(SavedQueueRecord { key: key.into(), value: value?.into() })
    });
    let step = Step::Import(ImportQueue { records: records.collect(), ..ImportQueue::default() });
    QueueCall { group_id: id.to_string(), earlier_attempts: 0, step: Some(step) }.encode_to_vec().into()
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
