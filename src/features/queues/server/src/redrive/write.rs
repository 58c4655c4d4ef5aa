//! Writes the copies of letters to the partitions of their records.

use super::Redrive;
use super::plan::{Outgoing, RedrivePlan};
use crate::batches::batch_of;
use crate::copy::{Origin, first_offset, mark};
use crate::letter::{Letter, remove_instructions};
use crate::trace::copy_span;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_cluster_logs::api::TopicSettings;
use thalweg_cluster_logs::errors::unknown_topic;
use thalweg_cluster_logs::logs::{AppendRequest, NewRecords, PartitionRef};
use thalweg_metadata::TopicImage;
use thalweg_proto::ApiError;
use thalweg_queue_rules::Place;
use thalweg_types::batch::for_one_queue;
use thalweg_types::compression::Compression;
use thalweg_types::feature_level::HIDDEN_REDRIVE_LEVEL;
use thalweg_types::partitioner::partition_for_key;
use thalweg_types::{ErrorCode, PartitionId, Retriable, TopicIdPartition};
use tokio::time::Instant;

impl Redrive {
    /// Writes copies, and notes each result in the plan. Stops at an error that a retry can cure, because
    /// later copies must not overtake.
    pub(super) async fn write(
        &self,
        mut copies: Vec<Outgoing>,
        plan: &mut RedrivePlan,
        until: Instant,
    ) -> Result<(), ApiError> {
        let image = Arc::clone(&self.queues.context.metadata.image());
        // Without order by key, records do not die in their order.
        copies.sort_by_key(|copy| copy.letter.offset.unwrap_or(i64::MAX));
        let mut targets = BTreeMap::new();
        for mut copy in copies {
            let Some(topic) = image.topic(&copy.letter.topic) else {
                plan.refused(&copy, &unknown_topic(&copy.letter.topic));
                continue;
            };
            remove_instructions(&mut copy.letter.record, &topic.config);
            let index = target_partition(&copy.letter, topic);
            let (_, of_partition) = targets.entry((&topic.name, index)).or_insert((topic, Vec::new()));
            of_partition.push(copy);
        }
        for ((_, index), (topic, copies)) in targets {
            let mut needed = self.needed(topic, index, copies, plan, until).await?;
            for copy in &mut needed {
                let origin = self.origin_of(copy, topic, index);
                mark(&mut copy.letter.record, &self.request.group_id, &copy.message_id, origin);
            }
            if !needed.is_empty() {
                self.write_to(topic, index, &needed, plan, until).await?;
            }
        }
        Ok(())
    }

    /// The dead job that a copy replaces, if the queue has confirmed it.
    fn origin_of(&self, copy: &Outgoing, topic: &TopicImage, partition: PartitionId) -> Option<Origin<'_>> {
        let record =
            Place { at: TopicIdPartition { topic: topic.id, partition }, offset: copy.letter.offset? };
        let is_compacted = topic.config.cleanup_policy.compact;
        copy.is_verified.then_some(Origin {
            queue: &self.request.group_id,
            record,
            first_offset: first_offset(&copy.letter.record, record.offset),
            pass_id: copy.pass_id,
            is_compacted,
        })
    }

    /// Writes copies to one partition, in order. Halves a batch that is refused, to find the copies at fault.
    async fn write_to(
        &self,
        topic: &TopicImage,
        index: PartitionId,
        copies: &[Outgoing],
        plan: &mut RedrivePlan,
        until: Instant,
    ) -> Result<(), ApiError> {
        let mut batches = vec![copies];
        while let Some(batch) = batches.pop() {
            match self.append(topic, index, batch, until).await {
                Ok(()) => batch.iter().for_each(|copy| plan.written(copy)),
                Err(error) if !is_refusal(&error) => return Err(error),
                Err(error) if batch.len() == 1 => plan.refused(&batch[0], &error),
                Err(_) => {
                    let (first, second) = batch.split_at(batch.len() / 2);
                    batches.extend([second, first]);
                }
            }
        }
        Ok(())
    }

    /// Appends all of these copies or none.
    async fn append(
        &self,
        topic: &TopicImage,
        index: PartitionId,
        copies: &[Outgoing],
        until: Instant,
    ) -> Result<(), ApiError> {
        if Instant::now() >= until {
            return Err(ApiError::new(
                ErrorCode::RequestTimedOut,
                "the letters could not be written in time",
            ));
        }
        let settings = TopicSettings::from(&*topic.config);
        let records = Vec::from_iter(copies.iter().map(|copy| &copy.letter.record));
        let now = self.queues.context.clock.now();
        let mut batch = batch_of(&records, settings.compression.unwrap_or(Compression::None), now);
        if batch.len() > settings.max_message_bytes && records.len() == 1 {
            // The producer must have compressed the record.
            batch = batch_of(&records, Compression::Zstd, now);
        }
        // An older broker would not ask for such a batch, and its queue would lose the jobs.
        if self.queues.context.metadata.image().feature_level() >= HIDDEN_REDRIVE_LEVEL {
            batch = for_one_queue(&batch);
        }
        let bytes = batch.len();
        let partition = PartitionRef { topic: topic.name.to_string(), topic_id: Some(topic.id), index };
        let span = copy_span(&self.queues.context, "redrive", &self.request.group_id, &partition, records);
        let request = AppendRequest { partition, records: NewRecords::Batch(batch), deadline: Some(until) };
        span.around(self.queues.logs.append(request))
            .await
            .map_err(|error| forbid_unsafe_retry(error, topic))?;
        self.caller.access.charge_write_quota(bytes);
        Ok(())
    }
}

/// Keeps clients from repeating a write whose outcome is not known, if the topic would store it twice.
fn forbid_unsafe_retry(error: ApiError, topic: &TopicImage) -> ApiError {
    if topic.config.dedup_window_ms > 0 || is_refusal(&error) || !error.maybe_written() {
        return error;
    }
    let message = format!(
        "some letters may be written to {}, which has no deduplication, so another redrive can repeat them: {}",
        topic.name, error.message
    );
    ApiError::new(ErrorCode::Internal, message)
}

/// Whether nothing was written, and another attempt would fail too.
fn is_refusal(error: &ApiError) -> bool {
    error.retriable() == Retriable::No && error.code != ErrorCode::Internal
}

/// The partition of the letter's record. If the topic has no such partition, that of its key.
fn target_partition(letter: &Letter, topic: &TopicImage) -> PartitionId {
    let named = letter.partition.map(PartitionId).filter(|index| topic.partition(*index).is_some());
    named.unwrap_or_else(|| partition_for_key(letter.record.key(), topic.partitions.len() as u32))
}
