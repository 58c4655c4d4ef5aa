//! Sends the state of a source's queues to the coordinators, where it differs from what they have got before.

use crate::Queues;
use crate::state::{decode, imported, load, records_of};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_cluster_logs::api::stable_hash;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{ImportQueue, MirroredQueue};
use thalweg_queue_rules::SavedQueue;
use thalweg_state_transfer::{Cut, Mirrored, Replaced, Replacement, TopicCopy, caller, shards};
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::successor::MirrorEra;
use thalweg_types::{ErrorCode, Timestamp, TopicId};
use tonic_prost::prost::Message;

/// How many queues are changed at the same time.
const PARALLEL_QUEUES: usize = 16;
/// The largest state of all queues of a source, in bytes.
const MAX_BYTES: usize = 512 << 20;
/// The largest call. A coordinator takes 16 MiB.
const MAX_CALL_BYTES: usize = 15 << 20;

/// The queues of both clusters.
pub(crate) struct MirroredQueues<'a> {
    queues: &'a Queues,
    mirrored: Mirrored<'a>,
    all: BTreeMap<GroupId, BothSides>,
    received_bytes: usize,
}

#[derive(Default)]
struct BothSides {
    /// The hash of the state that this mirror has last given to this cluster's queue.
    own_digest: Option<u64>,
    /// The topics in which this cluster's queue only follows the source.
    own_topics: BTreeSet<TopicId>,
    /// The topics about whose dead letters it has marks.
    own_marked_topics: BTreeSet<TopicId>,
    /// Whether this cluster's queue has only settings.
    has_no_topic: bool,
    /// Whether it reads a topic that a forced failover has moved, so that the source may never have got it.
    is_from_before_failover: bool,
    source: Option<SavedQueue>,
    /// The hash of the source's parts.
    digest: u64,
}

impl<'a> MirroredQueues<'a> {
    pub async fn read(
        queues: &'a Queues,
        own: &dyn Cut,
        mirrored: Mirrored<'a>,
    ) -> Result<MirroredQueues<'a>, ApiError> {
        let image = queues.context.metadata.snapshot();
        let mut all = BTreeMap::new();
        for shard in shards(own, OFFSETS_TOPIC) {
            for (id, queue) in load(own, shard).await? {
                let of_mirror = queue.mirrored().filter(|(mirror, _)| mirror == mirrored.mirror);
                let era_of = |topic| Some(image.topic_by_id(topic)?.mirror.as_ref()?.era(id.as_str()));
                let own_topics = queue.followed_topics(era_of);
                let is_from_before_failover = mirrored.topics.iter().any(|topic| {
                    era_of(topic.id).is_some_and(MirrorEra::follows_failover)
                        && queue.reads(topic.id, &topic.name)
                        && !own_topics.contains(&topic.id)
                });
                let sides = BothSides {
                    is_from_before_failover,
                    own_digest: of_mirror.map(|(_, digest)| *digest),
                    own_topics,
                    own_marked_topics: queue.marked_topics(),
                    has_no_topic: queue.has_no_topic(),
                    ..BothSides::default()
                };
                if own.has_reader(id.as_str())? {
                    all.insert(id, sides);
                }
            }
        }
        Ok(MirroredQueues { queues, mirrored, all, received_bytes: 0 })
    }

    /// The calls that replace a queue's state. None if it has that state already.
    fn requests(&self, id: &GroupId, sides: BothSides, topics: &[TopicCopy]) -> Vec<ImportQueue> {
        let Mirrored { mirror, is_final, is_whole, .. } = self.mirrored;
        let image = self.queues.context.metadata.snapshot();
        let has_source = sides.source.is_some();
        let source = sides.source.unwrap_or_default();
        let marked = source.marked_topics();
        let mut named = Vec::new();
        let mut forgotten_topics = Vec::new();
        let mut digest = sides.digest;
        for topic in topics {
            let is_read = source.reads(topic.source_id, &topic.source_name);
            let is_forgotten = !is_read && sides.own_topics.contains(&topic.id);
            if is_forgotten {
                forgotten_topics.push(topic.id.0.to_vec().into());
            }
            let is_at_source = is_read || marked.contains(&topic.source_id);
            if is_at_source {
                // A failback must replace the state, also if the source's is the same as at an earlier time.
                let since = image
                    .topic_by_id(topic.id)
                    .and_then(|own| own.mirror.as_ref())
                    .map(|origin| origin.since);
                digest = stable_hash(&[
                    &digest.to_be_bytes(),
                    &topic.id.0,
                    &since.unwrap_or(Timestamp::NONE).as_millis().to_be_bytes(),
                ]);
            }
            if is_at_source || is_forgotten || sides.own_marked_topics.contains(&topic.id) {
                named.push(imported(topic));
            }
        }
        let is_due = if has_source {
            is_final || sides.own_digest != Some(digest) || !forgotten_topics.is_empty()
        } else {
            !forgotten_topics.is_empty() || (is_whole && sides.has_no_topic && sides.own_digest.is_some())
        };
        if !is_due {
            return Vec::new();
        }
        let metadata_version = image.version().get();
        let parts = source.into_whole_partitions();
        let count = parts.len();
        let request = |(number, part)| ImportQueue {
            records: records_of(id, part),
            topics: named.clone(),
            metadata_version,
            mirrored: Some(MirroredQueue {
                mirror: mirror.to_owned(),
                is_final,
                digest: (number == count).then_some(digest),
                forgotten_topics: forgotten_topics.clone(),
            }),
            ..ImportQueue::default()
        };
        (1..).zip(parts).map(request).collect()
    }

    /// Returns notes about what the queue keeps.
    async fn replace(
        &self,
        id: &GroupId,
        sides: BothSides,
        topics: &[TopicCopy],
    ) -> Result<Vec<String>, ApiError> {
        if self.mirrored.is_whole
            && sides.has_no_topic
            && sides.source.is_none()
            && sides.own_digest.is_none()
        {
            return Ok(vec![format!("queue {id} has settings only in this cluster")]);
        }
        let mut notes = Vec::new();
        if sides.is_from_before_failover && sides.source.is_none() {
            notes.push(format!(
                "queue {id} stays, although the source lacks it; if it was deleted there, delete it here"
            ));
        }
        let mut keeps_progress = false;
        let mut keeps_settings = false;
        for request in self.requests(id, sides, topics) {
            if request.encoded_len() > MAX_CALL_BYTES {
                let message = format!(
                    "its state in one partition exceeds {} MiB; retry or discard its dead jobs at the source",
                    MAX_CALL_BYTES >> 20
                );
                return Err(ApiError::new(ErrorCode::PolicyViolation, message));
            }
            match self.queues.ask(&caller(), id.as_str(), Step::Import(request)).await {
                Ok((reply, _)) => {
                    keeps_progress |= reply.keeps_progress;
                    keeps_settings |= reply.keeps_settings;
                }
                // It is deleted when its workers have left.
                Err(error) if error.code == ErrorCode::GroupNotEmpty => {}
                Err(error) => return Err(error),
            }
        }
        if keeps_progress {
            notes.push(format!(
                "queue {id} keeps its own offsets and dead jobs, because it runs or has come further in this cluster"
            ));
        }
        if keeps_settings {
            notes.push(format!(
                "queue {id} keeps its own settings, because it also reads topics of this cluster"
            ));
        }
        Ok(notes)
    }
}

impl Replacement for MirroredQueues<'_> {
    fn add(&mut self, part: Bytes) -> Result<(), ApiError> {
        self.received_bytes += part.len();
        if self.received_bytes > MAX_BYTES {
            let message = format!("the queues' state exceeds {} MiB; copy fewer groups", MAX_BYTES >> 20);
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        let (id, changes) = decode(part.clone())?;
        let sides = self.all.entry(id).or_default();
        sides.digest = stable_hash(&[&sides.digest.to_be_bytes(), &part]);
        let source = sides.source.get_or_insert_default();
        changes.into_iter().for_each(|change| source.replay(change));
        sides.source.take_if(|source| source.has_no_topic() && !self.mirrored.is_whole);
        Ok(())
    }

    fn apply<'a>(mut self: Box<Self>, topics: &'a [TopicCopy]) -> BoxFuture<'a, Replaced>
    where
        Self: 'a,
    {
        Box::pin(async move {
            let all = std::mem::take(&mut self.all);
            let this = &*self;
            let replace = |(id, sides): (GroupId, BothSides)| async move {
                let replaced = this.replace(&id, sides, topics).await;
                replaced.map_err(|error| ApiError::new(error.code, format!("queue {id}: {}", error.message)))
            };
            let changes = Vec::from_iter(all.into_iter().map(replace));
            stream::iter(changes).buffered(PARALLEL_QUEUES).collect::<Vec<_>>().await.into_iter().collect()
        })
    }
}
