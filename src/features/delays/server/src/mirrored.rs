//! Makes the records that wait for mirror topics equal to those at their source.

use super::Delays;
use super::shard::LedShard;
use super::state::{await_earlier_changes, load, request_for, send, shards_of};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_delay_rules::mirrored::{Difference, Differences};
use thalweg_delay_rules::stored::{self, Change, Changes};
use thalweg_delay_rules::{Place, Target};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{ImportInShardRequest, MirroredDelays};
use thalweg_state_transfer::{
    Cut, Mirrored, Replaced, Replacement, TopicCopy, malformed_part, records_of, unreadable,
};
use thalweg_types::batch::{BatchError, BatchIter, BatchRef, ProducerStamp, check_crc};
use thalweg_types::internal_topics::DELAYED_TOPIC;
use thalweg_types::{ErrorCode, PartitionId, Timestamp, TopicId};
use tonic_prost::prost::Message;

/// The most bytes of new records that one round keeps in memory. Later rounds copy the rest.
const MAX_NEW_BYTES: usize = 256 << 20;
/// How many partitions are changed at the same time.
const PARALLEL_PARTITIONS: usize = 64;

/// The difference between the waiting records of both clusters.
pub(super) struct MirroredRecords<'a> {
    delays: &'a Arc<Delays>,
    is_final: bool,
    /// The topics, by their ids in this cluster.
    topics: BTreeMap<TopicId, MirrorTopic<'a>>,
    /// These ids, by those at the source.
    own_ids: BTreeMap<TopicId, TopicId>,
    differences: Differences,
    new_bytes: usize,
    is_incomplete: bool,
}

struct MirrorTopic<'a> {
    copy: &'a TopicCopy,
    /// Set if the source may lack records that this cluster has stored as the primary: when the failback began, and the
    /// id under which it sets records aside.
    set_aside: Option<(Timestamp, TopicId)>,
}

impl<'a> MirroredRecords<'a> {
    pub async fn read(
        delays: &'a Arc<Delays>,
        own: &dyn Cut,
        mirrored: Mirrored<'a>,
    ) -> Result<MirroredRecords<'a>, ApiError> {
        if mirrored.is_final {
            // A round from before the promotion may still be writing.
            await_earlier_changes(delays, mirrored.topics).await?;
        }
        let image = delays.context.metadata.snapshot();
        let mut topics = BTreeMap::new();
        for copy in mirrored.topics {
            let origin = image.topic_by_id(copy.id).and_then(|topic| topic.mirror.as_ref());
            let set_aside = origin.and_then(|origin| {
                let fork = origin.fork.as_ref().filter(|fork| fork.moved_state.is_unknown())?;
                Some((origin.since, fork.set_aside_as))
            });
            topics.insert(copy.id, MirrorTopic { copy, set_aside });
        }
        let copied_since = |target: Target| {
            Some(topics.get(&target.topic_id)?.set_aside.map_or(Timestamp::NONE, |(since, _)| since))
        };

        let mut differences = Differences::default();
        for shard in shards_of(own.shard_count(DELAYED_TOPIC), mirrored.topics) {
            let state = load(own, shard).await?;
            differences.add_shard(&state, |target| topics.contains_key(&target.topic_id));
            let mut reads = own.read(DELAYED_TOPIC, shard);
            while let Some(bytes) = reads.try_next().await? {
                for batch in BatchIter::new(&bytes) {
                    let added = batch.and_then(|batch| {
                        records_of(&batch, |record| differences.add_own(&state, record, copied_since))
                    });
                    added.map_err(|error| unreadable(DELAYED_TOPIC, shard, error))?;
                    tokio::task::consume_budget().await;
                }
            }
        }
        Ok(MirroredRecords {
            delays,
            is_final: mirrored.is_final,
            topics,
            own_ids: mirrored.topics.iter().map(|topic| (topic.source_id, topic.id)).collect(),
            differences,
            new_bytes: 0,
            is_incomplete: false,
        })
    }

    async fn write(&self, target: Target, difference: Difference) -> Result<Vec<String>, ApiError> {
        let MirrorTopic { copy, set_aside } = &self.topics[&target.topic_id];
        for (sequence, write) in difference.into_writes(target) {
            let set_aside_as = set_aside.filter(|_| write.sets_aside).map(|(_, id)| id.0.to_vec().into());
            let mirrored = Some(MirroredDelays {
                is_final: self.is_final,
                set_aside_as: set_aside_as.unwrap_or_default(),
            });
            let request = ImportInShardRequest { mirrored, ..request_for(target, sequence, write.batch) };
            send(self.delays, copy, request).await.map_err(|error| {
                ApiError::new(error.code, format!("the delayed records of {}: {}", copy.name, error.message))
            })?;
        }
        Ok(Vec::new())
    }
}

impl Replacement for MirroredRecords<'_> {
    fn add(&mut self, part: Bytes) -> Result<(), ApiError> {
        let request = ImportInShardRequest::decode(part).map_err(malformed_part)?;
        let source_id = TopicId(request.topic_id[..].try_into().map_err(malformed_part)?);
        let topic_id =
            *self.own_ids.get(&source_id).ok_or_else(|| malformed_part("it is of another topic"))?;
        let target = Target { topic_id, partition: PartitionId(request.partition) };
        let batch =
            BatchRef { header: check_crc(&request.batch).map_err(malformed_part)?, bytes: &request.batch };
        let has_room = self.new_bytes < MAX_NEW_BYTES;
        let difference = self.differences.0.entry(target).or_default();
        let bytes = difference.add_part(target, &batch, has_room).map_err(malformed_part)?;
        self.new_bytes += bytes;
        self.is_incomplete |= bytes > 0 && !has_room;
        Ok(())
    }

    fn apply<'a>(mut self: Box<Self>, _: &'a [TopicCopy]) -> BoxFuture<'a, Replaced>
    where
        Self: 'a,
    {
        Box::pin(async move {
            let Differences(all) = std::mem::take(&mut self.differences);
            let mut set_aside = BTreeMap::<TopicId, usize>::new();
            for (target, difference) in &all {
                *set_aside.entry(target.topic_id).or_default() += difference.records_to_set_aside();
            }
            let warning = |(topic, count): (TopicId, usize)| {
                let text = format!(
                    "the failback has set {count} delayed records aside that the source lacks; it may never have got \
                     them; `thalweg delayed list` shows them as undeliverable"
                );
                (count > 0).then_some((topic, text))
            };
            let writes =
                Vec::from_iter(all.into_iter().map(|(target, difference)| self.write(target, difference)));
            let mut results: Vec<_> =
                stream::iter(writes).buffer_unordered(PARALLEL_PARTITIONS).collect().await;
            if self.is_incomplete {
                results.push(Err(ApiError::new(
                    ErrorCode::OffsetNotAvailable,
                    "more delayed records are to be copied",
                )));
            }
            Replaced {
                warnings: set_aside.into_iter().filter_map(warning).collect(),
                ..results.into_iter().collect()
            }
        })
    }
}

/// Whether a shard takes a mirror's write. Hold its state meanwhile. Fails if the write was made for an earlier state.
pub(super) fn is_due(
    delays: &Delays,
    target: Target,
    mirrored: &MirroredDelays,
    is_next: bool,
) -> Result<bool, ApiError> {
    let image = delays.context.metadata.image();
    let origin = image.topic_by_id(target.topic_id).and_then(|topic| topic.takes_mirrored(mirrored.is_final));
    if origin.is_some() && !is_next {
        return Err(ApiError::new(
            ErrorCode::OffsetNotAvailable,
            "they have changed since they were compared",
        ));
    }
    Ok(origin.is_some())
}

/// What a part does to the waiting records.
#[derive(Default)]
pub(super) struct Effects {
    pub adds_records: bool,
    pub removed: Vec<Place>,
}

impl Effects {
    pub fn of(part: &BatchRef<'_>) -> Result<Effects, BatchError> {
        let mut effects = Effects::default();
        records_of(part, |record| match stored::decode(record) {
            Some((_, Change::Waiting(place, None))) => effects.removed.push(place),
            Some((_, Change::Waiting(..) | Change::MessageId(_, Some(_)))) => effects.adds_records = true,
            _ => {}
        })?;
        Ok(effects)
    }
}

/// Stores copies of records for a topic that is set aside. They are undeliverable until that is restored. Hold the
/// shard's state meanwhile.
pub(super) async fn set_aside(shard: &LedShard, target: Target, places: &[Place]) -> Result<(), ApiError> {
    let mut reader = shard.reader();
    for place in places {
        let Some(record) = reader.read(*place).await? else { continue };
        let headers = Vec::from_iter(record.headers.iter());
        shard.append_at_end(|offset| {
            let mut changes = Changes::new(record.stored, 0);
            changes.add(target, &Change::Waiting(Place { offset, ..*place }, Some(record.message)), &headers);
            Ok(changes.finish(ProducerStamp::NONE))
        })?;
    }
    Ok(())
}
