//! Gives a queue its saved state in topics that are being restored, or whose state this shard has lost.

use super::{Context, topic_name};
use crate::shard::saved_offsets::check_metadata;
use crate::shard::{ClientOfCall, Shard, wire};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::{ImportQueue, QueueReply};
use thalweg_queue_rules::{ImportedTopic, Queue, QueueChange, QueueImport, QueueRecord};
use thalweg_types::{Refusal, TopicId};

impl Shard {
    /// Works also if the queue has workers. They get no job of a topic until its restore has finished.
    pub(super) fn import_queue(
        &mut self,
        request: &ImportQueue,
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        check_metadata(request.metadata_version, cx.topics)?;
        if let Some(mirrored) = &request.mirrored {
            return self.mirror_queue(request, mirrored, client, cx);
        }
        let topics = self.waiting_topics(request, cx)?;
        let room = self.queues.partition_room();
        if request.is_end {
            self.with_queue(cx, |entry, time| {
                topics.iter().for_each(|topic| entry.queue.start_in_restored(topic, room, time));
                entry.must_write = true;
            });
            return Ok(QueueReply::default());
        }
        let import = QueueImport::new(decode(request)?, topics, request.is_ahead);
        let value = match self.queues.all.get(cx.id) {
            Some(entry) => entry.queue.imported_value(&import, false, room)?,
            None if import.creates_queue() => {
                self.check_new_queue()?;
                Queue::default().imported_value(&import, true, room)?
            }
            None => return Ok(QueueReply::default()),
        };
        if request.validate_only {
            // This comes last, because a restore can accept it. The import then pauses the queue.
            if let Some(entry) = self.queues.all.get(cx.id) {
                entry.queue.check_kept_settings(&import)?;
            }
            return Ok(QueueReply::default());
        }
        self.open_queue(&[], client, cx)?;
        self.in_queue(cx, |entry, time| {
            entry.queue.import(&import, value, time);
            entry.must_write = true;
            Ok(QueueReply::default())
        })
    }

    /// The topics of a request in which the queue waits for its saved state.
    fn waiting_topics(&self, request: &ImportQueue, cx: &Context<'_>) -> Result<Vec<ImportedTopic>, Refusal> {
        let image = cx.topics.image();
        let waits =
            |id| image.topic_by_id(id).is_some_and(|topic| image.offsets_wait(topic, self.at).is_some());
        let mut topics = request.topics.iter().map(imported_topic).collect::<Result<Vec<_>, _>>()?;
        topics.retain(|topic| request.validate_only || waits(topic.id));
        Ok(topics)
    }
}

pub(super) fn decode(request: &ImportQueue) -> Result<Vec<QueueChange>, Refusal> {
    let mut part = Vec::new();
    for record in &request.records {
        let decoded = QueueRecord::decode(&record.key, Some(&record.value));
        part.push(decoded.map_err(|error| wire::invalid("records", error.to_string()))?.change);
    }
    Ok(part)
}

pub(super) fn imported_topic(topic: &internal::ImportedTopic) -> Result<ImportedTopic, Refusal> {
    let id = |bytes: &[u8]| {
        bytes.try_into().map(TopicId).map_err(|_| wire::invalid("topics", "an id has 16 bytes"))
    };
    Ok(ImportedTopic {
        source_name: topic_name(&topic.source_name)?,
        source_id: id(&topic.source_id)?,
        name: topic_name(&topic.name)?,
        id: id(&topic.id)?,
        ends: topic.ends.iter().map(|end| (*end).max(0)).collect(),
    })
}
