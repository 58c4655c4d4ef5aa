//! Exports and imports the records that wait for a topic, and their message ids.

use super::Delays;
use super::mirrored::{self, MirroredRecords};
use super::route::{self, ShardClient};
use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_cluster_logs::CallFuture;
use thalweg_delay_rules::transfer::{Export, Part, PartitionImport};
use thalweg_delay_rules::{MAX_SHARD_MEMORY, Shard, Target, shard_of, stored};
use thalweg_partition::errors;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{ImportInShardRequest, ImportInShardResponse};
use thalweg_state_transfer::{
    Cut, Import, Mirrored, Mode, OpenTransaction, Parts, Replacement, TopicCopy, TopicOfRecord, TopicState,
    caller, malformed_part, records_of, unreadable,
};
use thalweg_types::batch::{BatchError, BatchIter, BatchRef, check_crc};
use thalweg_types::internal_topics::DELAYED_TOPIC;
use thalweg_types::transaction::{EndMarker, UNKNOWN_MARKER};
use thalweg_types::{ErrorCode, Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, TopicId};
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// The number of the last marker of a producer that has had none.
const NO_MARKER: i32 = -1;

/// The delayed records as the state of their topics. A part is an [`ImportInShardRequest`] for the saved topic.
pub struct DelayedState(pub Arc<Delays>);

impl TopicState for DelayedState {
    fn export<'a>(&'a self, cut: &'a dyn Cut, topics: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let ids = BTreeSet::from_iter(topics.iter().map(|topic| topic.source_id));
            for shard in shards_of(cut.shard_count(DELAYED_TOPIC), topics) {
                let state = load(cut, shard).await?;
                let mut export = Export::new(state);
                let mut reads = cut.read(DELAYED_TOPIC, shard);
                while let Some(bytes) = reads.try_next().await? {
                    for batch in BatchIter::new(&bytes) {
                        let is_wanted = |target: Target| ids.contains(&target.topic_id);
                        let added = batch
                            .and_then(|batch| records_of(&batch, |record| export.add(record, is_wanted)));
                        added.map_err(|error| unreadable(DELAYED_TOPIC, shard, error))?;
                        for part in export.take_parts() {
                            parts.send(encode(part)).await;
                        }
                        tokio::task::consume_budget().await;
                    }
                }
                for part in export.finish() {
                    parts.send(encode(part)).await;
                }
            }
            Ok(())
        })
    }

    fn import<'a>(&'a self, part: Bytes, import: Import<'a>) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let mut request = ImportInShardRequest::decode(part).map_err(malformed_part)?;
            let topic = import.topics.iter().find(|topic| topic.source_id.0 == *request.topic_id);
            let Some(topic) = topic else { return Ok(()) };
            if let Some(readers) = import.readers {
                readers.note_delayed(topic.id);
            }
            if import.mode == Mode::Check {
                return Ok(());
            }
            request.topic_id = topic.id.0.to_vec().into();
            send(&self.0, topic, request).await
        })
    }

    fn replacement<'a>(
        &'a self,
        own: &'a dyn Cut,
        mirrored: Mirrored<'a>,
    ) -> CallFuture<'a, Option<Box<dyn Replacement + 'a>>> {
        Box::pin(async move { Ok(Some(Box::new(MirroredRecords::read(&self.0, own, mirrored).await?) as _)) })
    }

    fn await_earlier_changes<'a>(&'a self, topics: &'a [TopicCopy]) -> CallFuture<'a, ()> {
        Box::pin(await_earlier_changes(&self.0, topics))
    }

    fn can_conflict(&self) -> bool {
        false
    }

    fn topic_of_record(&self) -> Option<TopicOfRecord> {
        Some(|record| stored::decode(record).map(|(target, _)| target.topic_id))
    }
}

fn encode(Part { target, sequence, batch }: Part) -> Bytes {
    request_for(target, sequence, batch).encode_to_vec().into()
}

pub(super) fn request_for(target: Target, sequence: Sequence, batch: Bytes) -> ImportInShardRequest {
    ImportInShardRequest {
        topic_id: target.topic_id.0.to_vec().into(),
        partition: target.partition.get(),
        sequence: sequence.get(),
        batch,
        ..ImportInShardRequest::default()
    }
}

/// Sends a part to the shard of its partition.
pub(super) async fn send(
    delays: &Arc<Delays>,
    topic: &TopicCopy,
    request: ImportInShardRequest,
) -> Result<(), ApiError> {
    let count = route::create_topic(delays, caller().until()).await?;
    let shard = shard_of(topic.name.as_str(), request.partition, count);
    send_to_shard(delays, ImportInShardRequest { shard, ..request }).await
}

async fn send_to_shard(delays: &Arc<Delays>, mut request: ImportInShardRequest) -> Result<(), ApiError> {
    let until = caller().until();
    request.metadata_version = delays.context.metadata.image().version().get();
    let to = route::to_shard(request.shard, until);
    let here = |request| delays.import_in_shard(request, until);
    let there = |mut client: ShardClient, request| async move { client.import_in_shard(request).await };
    route::call(&delays.local, to, request, here, there).await.map(drop)
}

/// Waits until the topics' shards have this broker's metadata, and have committed what they have stored before.
pub(super) async fn await_earlier_changes(
    delays: &Arc<Delays>,
    topics: &[TopicCopy],
) -> Result<(), ApiError> {
    let shards = shards_of(route::shard_count(delays).unwrap_or(0) as usize, topics);
    let request = |shard: PartitionId| ImportInShardRequest { shard: shard.get(), ..Default::default() };
    try_join_all(shards.into_iter().map(|shard| send_to_shard(delays, request(shard)))).await.map(drop)
}

/// Those of `count` shards that have the records of these topics.
pub(super) fn shards_of(count: usize, topics: &[TopicCopy]) -> BTreeSet<PartitionId> {
    let shards = u32::try_from(count).unwrap_or(u32::MAX);
    let mut found = BTreeSet::new();
    for topic in topics {
        // Later partitions share the shards of the first ones.
        for index in (0..).take(count.min(topic.ends.len())) {
            found.insert(PartitionId(shard_of(topic.source_name.as_str(), index, shards)));
        }
    }
    found
}

/// The state of a saved shard, after its open transactions have ended.
pub(super) async fn load(cut: &dyn Cut, shard: PartitionId) -> Result<Shard, ApiError> {
    let mut state = Shard::default();
    let mut producers = Producers::default();
    let mut reads = cut.read(DELAYED_TOPIC, shard);
    while let Some(bytes) = reads.try_next().await? {
        for batch in BatchIter::new(&bytes) {
            let applied = batch.and_then(|batch| {
                producers.note(&batch, state.next_offset())?;
                state.apply(&batch)
            });
            applied.map_err(|error| unreadable(DELAYED_TOPIC, shard, error))?;
            tokio::task::consume_budget().await;
        }
    }
    for open in producers.open.into_values() {
        state.end_transaction(open.producer_id, cut.outcome(DELAYED_TOPIC, shard, open).await?);
    }
    Ok(state)
}

/// The transactional producers of a saved shard.
#[derive(Default)]
struct Producers {
    open: BTreeMap<ProducerId, OpenTransaction>,
    /// The number of each producer's last marker. Compaction can have removed a later one in a gap, so a gap clears them.
    last_markers: BTreeMap<ProducerId, i32>,
    has_gap: bool,
}

impl Producers {
    /// Takes the next batch. The one before it has ended at `expected`.
    fn note(&mut self, batch: &BatchRef<'_>, expected: Offset) -> Result<(), BatchError> {
        let header = &batch.header;
        if header.base_offset > expected || header.record_count == 0 {
            self.last_markers.clear();
            self.has_gap = true;
        }
        let producer_id = header.producer_id;
        if header.attributes.is_control() {
            self.open.remove(&producer_id);
            if header.record_count > 0 {
                self.last_markers.insert(producer_id, EndMarker::decode(batch)?.coordinator_epoch);
            }
        } else if header.attributes.is_transactional() {
            let without_marker = if self.has_gap { UNKNOWN_MARKER } else { NO_MARKER };
            let last_marker = self.last_markers.get(&producer_id).copied().unwrap_or(without_marker);
            let begun = OpenTransaction { producer_id, producer_epoch: ProducerEpoch::NONE, last_marker };
            self.open.entry(producer_id).or_insert(begun).producer_epoch = header.producer_epoch;
        }
        Ok(())
    }
}

/// Serves ImportInShard.
pub async fn import_here(
    delays: &Arc<Delays>,
    request: ImportInShardRequest,
    until: Instant,
) -> Result<ImportInShardResponse, ApiError> {
    delays.local.wait_applied(request.metadata_version, until).await?;
    let shard = delays.shard(request.shard)?;
    if request.batch.is_empty() {
        shard.append_no_change().await?;
        return shard.committed(until).await.map(|_| ImportInShardResponse {});
    }
    let of_batch = |error| errors::of_batch(&error, "batch");
    let part = BatchRef { header: check_crc(&request.batch).map_err(of_batch)?, bytes: &request.batch };
    let topic_id =
        TopicId(request.topic_id[..].try_into().map_err(|_| ApiError::invalid("topic_id", "16 bytes"))?);
    let Some(topic) = delays.context.metadata.image().topic_by_id(topic_id).cloned() else {
        return Err(ApiError::new(
            ErrorCode::LeaderNotAvailable,
            "the broker does not know the restored topic yet",
        ));
    };
    let target = Target { topic_id, partition: PartitionId(request.partition) };
    let import = PartitionImport { target, topic: topic.name.as_str() };
    let sequence = Sequence(request.sequence);
    delays.local.partitions.room_on_disks().await;

    let state = shard.state().await?;
    let expected = import.next_sequence(&state);
    let is_due = match &request.mirrored {
        Some(mirrored) => mirrored::is_due(delays, target, mirrored, sequence == expected)?,
        None if !topic.awaits_restored_offsets() => false,
        None if sequence > expected => {
            let message = "the shard has lost earlier delayed records of the restored topic; retry";
            return Err(ApiError::new(ErrorCode::StorageError, message));
        }
        None => sequence == expected,
    };
    if is_due {
        let changes = mirrored::Effects::of(&part).map_err(of_batch)?;
        if changes.adds_records && state.memory() > MAX_SHARD_MEMORY {
            let message = format!(
                "{} has no room for more delayed records; cancel some",
                shard.partition.topic_partition()
            );
            return Err(ApiError::new(ErrorCode::DelayLimitReached, message));
        }
        if let Some(id) = request.mirrored.as_ref().and_then(|one| one.set_aside_as[..].try_into().ok()) {
            mirrored::set_aside(&shard, Target { topic_id: TopicId(id), ..target }, &changes.removed).await?;
        }
        let now = shard.now()?.earliest;
        shard.append_at_end(|end| import.batch(&part, sequence, end, now).map_err(of_batch))?;
    }
    drop(state);
    shard.committed(until).await.map(|_| ImportInShardResponse {})
}
