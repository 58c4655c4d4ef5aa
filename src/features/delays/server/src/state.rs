//! Exports and imports the records that wait for a topic, and their message ids.

use super::Delays;
use super::route::{self, ShardClient};
use bytes::Bytes;
use futures_util::TryStreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_cluster_logs::CallFuture;
use thalweg_delay_rules::transfer::{Export, Part, PartitionImport};
use thalweg_delay_rules::{MAX_SHARD_MEMORY, Shard, Target, shard_of, stored};
use thalweg_partition::append::AppendOptions;
use thalweg_partition::errors;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{ImportInShardRequest, ImportInShardResponse};
use thalweg_state_transfer::{
    Cut, Import, Mode, OpenTransaction, Parts, TopicCopy, TopicOfRecord, TopicState, caller, malformed_part,
    records_of, shards, unreadable,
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
            for shard in shards_of(cut, topics) {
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
            let (Some(topic), Mode::Apply) = (topic, import.mode) else { return Ok(()) };
            let delays = &self.0;
            let until = caller().until();
            request.topic_id = topic.id.0.to_vec().into();
            request.shard =
                shard_of(topic.name.as_str(), request.partition, route::create_topic(delays, until).await?);
            let to = route::to_shard(request.shard, until);
            let here = |request| delays.import_in_shard(request, until);
            let there =
                |mut client: ShardClient, request| async move { client.import_in_shard(request).await };
            route::call(&delays.local, to, request, here, there).await.map(drop)
        })
    }

    fn can_conflict(&self) -> bool {
        false
    }

    fn topic_of_record(&self) -> Option<TopicOfRecord> {
        Some(|record| stored::decode(record).map(|(target, _)| target.topic_id))
    }
}

fn encode(Part { target, sequence, batch }: Part) -> Bytes {
    let topic_id = target.topic_id.0.to_vec().into();
    let partition = target.partition.get();
    ImportInShardRequest { shard: 0, topic_id, partition, sequence: sequence.get(), batch }
        .encode_to_vec()
        .into()
}

/// The shards of the cut that have the records of these topics.
fn shards_of(cut: &dyn Cut, topics: &[TopicCopy]) -> BTreeSet<PartitionId> {
    let count = u32::try_from(cut.shard_count(DELAYED_TOPIC)).unwrap_or(u32::MAX);
    let mut found = BTreeSet::new();
    for topic in topics {
        // Later partitions share the shards of the first ones.
        for index in shards(cut, DELAYED_TOPIC).take(topic.ends.len()) {
            found.insert(PartitionId(shard_of(topic.source_name.as_str(), index.get(), count)));
        }
    }
    found
}

/// The state of a saved shard, after its open transactions have ended.
async fn load(cut: &dyn Cut, shard: PartitionId) -> Result<Shard, ApiError> {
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
    let shard = delays.shard(request.shard)?;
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
    if topic.awaits_restored_offsets() && sequence >= expected {
        if sequence > expected {
            let message = "the shard has lost earlier delayed records of the restored topic; retry";
            return Err(ApiError::new(ErrorCode::StorageError, message));
        }
        if state.memory() > MAX_SHARD_MEMORY {
            let message = format!(
                "{} has no room for more delayed records; cancel some",
                shard.partition.topic_partition()
            );
            return Err(ApiError::new(ErrorCode::DelayLimitReached, message));
        }
        loop {
            let end = shard.partition.log().log_end_offset();
            let batch = import.batch(&part, sequence, end, shard.now()?.earliest).map_err(of_batch)?;
            match shard.append(batch, AppendOptions { end: Some(end), ..AppendOptions::OWN }) {
                // The key of each record has its offset, and a transaction marker has taken the first one.
                Err(error) if error.code == ErrorCode::OffsetConflict => {}
                appended => break appended.map(drop)?,
            }
        }
    }
    drop(state);
    shard.committed(until).await.map(|_| ImportInShardResponse {})
}
