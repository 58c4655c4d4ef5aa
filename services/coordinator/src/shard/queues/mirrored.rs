//! Lets a queue follow the queue with its id at the source of a mirror.

use super::Context;
use super::import::{decode, imported_topic};
use crate::shard::{ClientOfCall, Shard};
use std::collections::BTreeMap;
use thalweg_proto::internal::v1::{ImportQueue, MirroredQueue, QueueReply};
use thalweg_queue_rules::{MirroredPart, Queue, QueueImport};
use thalweg_types::{Refusal, TopicId};

impl Shard {
    /// Changes only what belongs to topics that take their mirror's state now.
    pub(super) fn mirror_queue(
        &mut self,
        request: &ImportQueue,
        mirrored: &MirroredQueue,
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        if cx.topics.image().mirrors().get(&mirrored.mirror).is_none_or(|mirror| mirror.is_promoted) {
            return Ok(QueueReply::default());
        }
        let own = self.queues.all.get(cx.id).map(|entry| &entry.queue);
        let part = part_of(request, mirrored, own, cx)?;
        if own.is_none() && !part.creates_queue() {
            return Ok(QueueReply::default());
        }
        let value = own.unwrap_or(&Queue::default()).mirrored_value(&part, self.queues.partition_room())?;
        let keeps_settings = part.has_other_settings(&value);
        self.open_queue(&[], client, cx)?;
        // The queue must know that its topics have become mirrors before it gets their dead jobs.
        self.queue_follows_topics(cx);
        let mut is_unused = false;
        let reply = self.in_queue(cx, |entry, time| {
            let keeps_progress = entry.queue.mirror(&part, value, time);
            entry.must_write = true;
            is_unused = entry.queue.value().topics.is_empty() && entry.queue.partition_count() == 0;
            Ok(QueueReply { keeps_progress, keeps_settings, ..QueueReply::default() })
        })?;
        // The queue serves the topics that it has got.
        self.queue_follows_topics(cx);
        if is_unused && !part.has_queue() {
            self.delete_queue(cx.id, cx.now, cx.out)?;
        }
        Ok(reply)
    }
}

fn part_of(
    request: &ImportQueue,
    mirrored: &MirroredQueue,
    own: Option<&Queue>,
    cx: &Context<'_>,
) -> Result<MirroredPart, Refusal> {
    let image = cx.topics.image();
    let mut topics = Vec::new();
    let mut eras = BTreeMap::new();
    for topic in &request.topics {
        let topic = imported_topic(topic)?;
        if let Some(origin) =
            image.topic_by_id(topic.id).and_then(|own| own.takes_mirrored(mirrored.is_final))
        {
            eras.insert(topic.id, origin.era(cx.id.as_str()));
            topics.push(topic);
        }
    }
    let names = own.into_iter().flat_map(|queue| queue.value().topics.keys());
    let mut read = names.filter_map(|name| image.topic(name.as_str()));
    let has_all_topics = topics.len() == request.topics.len();
    let forgotten = mirrored.forgotten_topics.iter().filter_map(|id| id[..].try_into().ok().map(TopicId));
    Ok(MirroredPart {
        import: QueueImport::new(decode(request)?, topics, false),
        eras,
        mirror: mirrored.mirror.clone(),
        digest: mirrored.digest.filter(|_| has_all_topics),
        forgotten: forgotten.collect(),
        takes_settings: read
            .all(|topic| topic.leaves_settings_to_mirror(&mirrored.mirror, mirrored.is_final)),
    })
}
