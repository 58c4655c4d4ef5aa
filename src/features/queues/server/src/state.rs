//! Exports and imports the state of queues: their settings, their progress and their dead jobs.

use crate::mirrored::MirroredQueues;
use crate::{Queues, readers};
use bytes::Bytes;
use std::collections::BTreeMap;
use thalweg_cluster_logs::CallFuture;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{ImportQueue, ImportedTopic, SavedQueueRecord};
use thalweg_proto::v1::GroupKind;
use thalweg_queue_rules::{Cursor, QueueChange, QueueRecord, SavedQueue};
use thalweg_state_transfer::{
    Cut, Import, Mirrored, Mode, Parts, QueueOutline, Replacement, TopicCopy, TopicOfRecord, TopicState,
    caller, malformed_part, replay, shards,
};
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::queue::settings::{FILTER, PAUSED};
use thalweg_types::{ErrorCode, PartitionId, TopicId, TopicName};
use tonic_prost::prost::Message;

/// A part is an [`ImportQueue`] that has only records, all of one queue.
impl TopicState for Queues {
    fn export<'a>(&'a self, cut: &'a dyn Cut, topics: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let names = source_names(topics);
            for shard in shards(cut, OFFSETS_TOPIC) {
                for (id, queue) in load(cut, shard).await? {
                    let has_no_topic = queue.has_no_topic();
                    let of_queue = queue.into_parts(&names);
                    let is_in_cut = match cut.has_reader(id.as_str()) {
                        Err(_) if has_no_topic || of_queue.is_empty() => false,
                        decided => decided?,
                    };
                    if is_in_cut {
                        for part in of_queue {
                            parts.send(encode(&id, part)).await;
                        }
                    }
                }
            }
            Ok(())
        })
    }

    fn import<'a>(&'a self, part: Bytes, import: Import<'a>) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let (id, changes) = decode(part)?;
            let mut saved = SavedQueue::default();
            changes.into_iter().for_each(|change| saved.replay(change));
            if saved.has_no_topic() && !import.is_whole {
                return Ok(());
            }
            let outline = outline_of(&id, &saved, import);
            let parts = saved.into_parts(&source_names(import.topics));
            if parts.is_empty() || !import.readers.map_or(Ok(true), |readers| readers.has_queue(&outline))? {
                return Ok(());
            }
            for part in parts {
                let request = ImportQueue {
                    records: records_of(&id, part),
                    topics: import.topics.iter().map(imported).collect(),
                    metadata_version: self.context.metadata.image().version().get(),
                    validate_only: import.mode == Mode::Check,
                    is_ahead: import.is_ahead,
                    ..ImportQueue::default()
                };
                let Err(error) = self.ask(&caller(), id.as_str(), Step::Import(request)).await else {
                    continue;
                };
                if matches!(error.field.as_deref(), Some(FILTER | PAUSED))
                    && let Some(readers) = import.readers
                    && readers.accepts_pause(&outline, &error.message)
                {
                    continue;
                }
                let cause = match error.code {
                    ErrorCode::WrongGroupKind => "its id is a consumer group here; delete that group",
                    _ => error.message.as_str(),
                };
                let message = format!("the queue {id} cannot get its state: {cause}");
                return Err(ApiError::new(error.code, message).with_field("without_groups"));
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

    fn replacement<'a>(
        &'a self,
        own: &'a dyn Cut,
        mirrored: Mirrored<'a>,
    ) -> CallFuture<'a, Option<Box<dyn Replacement + 'a>>> {
        Box::pin(async move { Ok(Some(Box::new(MirroredQueues::read(self, own, mirrored).await?) as _)) })
    }

    /// A page has the reasons of dead jobs, which can quote their records. A cursor without its pages would skip jobs.
    fn topic_of_record(&self) -> Option<TopicOfRecord> {
        Some(|record| match QueueRecord::decode(record.key?, None).ok()?.change {
            QueueChange::Page(at, ..) | QueueChange::Cursor(at, _) => Some(at.topic),
            _ => None,
        })
    }
}

/// The queues of one shard of a cut.
pub(crate) async fn load(
    cut: &dyn Cut,
    shard: PartitionId,
) -> Result<BTreeMap<GroupId, SavedQueue>, ApiError> {
    let mut queues = BTreeMap::<GroupId, SavedQueue>::new();
    let apply = |key: &[u8], value: Option<&[u8]>| {
        let QueueRecord { group, change } = QueueRecord::decode(key, value)?;
        queues.entry(group).or_default().replay(change);
        Ok(())
    };
    replay(cut, OFFSETS_TOPIC, shard, apply).await?;
    Ok(queues)
}

fn outline_of(id: &GroupId, saved: &SavedQueue, import: Import<'_>) -> QueueOutline {
    let cursors = saved.cursors_in(&source_names(import.topics));
    let read = import.topics.iter().filter(|topic| saved.reads(topic.source_id, &topic.source_name));
    QueueOutline {
        id: id.to_string(),
        topics: read.map(|topic| topic.id).collect(),
        filter: saved.filter().unwrap_or_default().to_owned(),
        has_begun: !cursors.is_empty(),
        has_changed_filter: cursors.iter().any(Cursor::has_changed_filter),
        is_ahead: import.is_ahead,
    }
}

fn source_names(topics: &[TopicCopy]) -> BTreeMap<TopicId, &TopicName> {
    topics.iter().map(|topic| (topic.source_id, &topic.source_name)).collect()
}

pub(crate) fn records_of(id: &GroupId, part: Vec<QueueChange>) -> Vec<SavedQueueRecord> {
    let records = part.into_iter().filter_map(|change| {
        let (key, value) = QueueRecord { group: id.clone(), change }.encode();
        Some(SavedQueueRecord { key: key.into(), value: value?.into() })
    });
    records.collect()
}

fn encode(id: &GroupId, part: Vec<QueueChange>) -> Bytes {
    ImportQueue { records: records_of(id, part), ..ImportQueue::default() }.encode_to_vec().into()
}

/// The id of a part's queue, and its changes.
pub(crate) fn decode(part: Bytes) -> Result<(GroupId, Vec<QueueChange>), ApiError> {
    let mut id = None;
    let mut changes = Vec::new();
    for record in ImportQueue::decode(part).map_err(malformed_part)?.records {
        let QueueRecord { group, change } =
            QueueRecord::decode(&record.key, Some(&record.value)).map_err(malformed_part)?;
        id = Some(group);
        changes.push(change);
    }
    Ok((id.ok_or_else(|| malformed_part("it has no queue"))?, changes))
}

pub(crate) fn imported(topic: &TopicCopy) -> ImportedTopic {
    ImportedTopic {
        source_name: topic.source_name.to_string(),
        source_id: topic.source_id.0.to_vec().into(),
        name: topic.name.to_string(),
        id: topic.id.0.to_vec().into(),
        ends: topic.ends.iter().map(|end| end.get()).collect(),
    }
}
