//! Writes in which headers delay some of the records (`delay.header.enable`). The shard gets those records
//! first. Then the partition gets the batch with gaps in their place, because the producer counts them in its
//! sequences.

pub mod request;
pub mod running;

use super::Writes;
use super::admission::{Admitted, with_leader};
use super::request::DEFAULT_TIMEOUT;
use crate::local::acks::acknowledged;
use crate::peers::failure::interrupted;
use bytes::Bytes;
use std::sync::Arc;
use thalweg_partition::append::{
    Acks, AppendOptions, BatchToAppend, SequenceRules, Write, admit, append_valid,
};
use thalweg_partition::errors;
use thalweg_partition::replicas::{Partition, Role};
use thalweg_proto::internal::v1::StoreDelayedRequest;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::batch::{BatchError, BatchRef, ValidBatch};
use thalweg_types::delay::Delay;
use tokio::time::Instant;

/// A batch whose delayed records are in their shard, and whose other records are in the partition.
pub struct SplitWrite {
    /// The write to the partition.
    pub write: Write,
    /// The shard's result. `None` if this attempt has sent nothing to the shard.
    pub stored: Option<v1::ProduceResult>,
}

/// Whether headers can delay records in this topic.
pub fn are_allowed(writes: &Writes, topic: &str) -> bool {
    writes.local.engine.metadata.image().topic(topic).is_some_and(|topic| topic.config.delay_header_enable)
}

/// Stores the delayed records of a batch, and appends the others. Waits only if there are delayed ones.
pub async fn append(
    writes: &Writes,
    partition: &Arc<Partition>,
    bytes: Bytes,
    admitted: Admitted<'_>,
    transactional_id: &str,
) -> Result<SplitWrite, ApiError> {
    let Admitted { acks, field, joined, rules, .. } = admitted;
    let engine = &writes.local.engine;
    let max_inflated_bytes = writes.local.config.limits.max_inflated_bytes;
    let of_batch = |error| errors::of_batch(&error, field);
    let role = leading(writes, partition)?;
    let span = admitted.begin_span(partition, &role, &bytes, max_inflated_bytes);
    let span = span.as_ref();
    let note_refusal = |error: &ApiError| span.iter().for_each(|span| span.refused(error));
    let incoming = BatchToAppend {
        bytes,
        field,
        acks,
        max_inflated_bytes,
        joined,
        rules,
        expected: None,
        span,
        dedup: Some(engine),
    };
    let mut batch = admit(partition, &role, incoming, engine.clock.now()).inspect_err(note_refusal)?;

    let mut stored = None;
    if has_delayed(&batch.as_ref(), max_inflated_bytes).map_err(of_batch)? {
        let without_unit = first_without_unit(&batch.as_ref(), max_inflated_bytes).map_err(of_batch)?;
        without_unit.map_or(Ok(()), Err).inspect_err(note_refusal)?;
        stored = store(writes, partition, &role, &batch, admitted, transactional_id)
            .await
            .inspect_err(note_refusal)?;
        batch = batch
            .retained(max_inflated_bytes, |record| !Delay::is_named(record.headers.iter()))
            .map_err(of_batch)?;
    }

    engine.bulk_reads.wrote(partition.topic_partition().topic.as_str());
    let options = AppendOptions { acks, rules, span, dedup: Some(engine), ..AppendOptions::OWN };
    let appended = leading(writes, partition)
        .and_then(|role| append_valid(partition, &role, &batch, options, engine.clock.moment()))
        .map_err(|error| with_leader(engine, partition, error))
        .inspect_err(note_refusal);
    match appended {
        Ok(write) => Ok(SplitWrite { write, stored }),
        Err(error) if stored.is_some() => Err(partly_written(error, admitted.is_from_kafka())),
        Err(error) => Err(error),
    }
}

fn leading(writes: &Writes, partition: &Partition) -> Result<Arc<Role>, ApiError> {
    let at = partition.topic_partition();
    let role = partition.leading().map(|role| Arc::clone(&role));
    role.ok_or_else(|| writes.local.engine.not_led_here(at.topic.as_str(), at.partition.get()))
}

/// Whether a record of the batch has a delay header.
fn has_delayed(batch: &BatchRef<'_>, max_inflated_bytes: usize) -> Result<bool, BatchError> {
    batch.walk_with_permit(&mut Vec::new(), max_inflated_bytes, |records| {
        Ok(records.map_while(Result::ok).any(|record| Delay::is_named(record.headers.iter())))
    })
}

/// The error for the first record of the batch whose delay has no unit.
fn first_without_unit(
    batch: &BatchRef<'_>,
    max_inflated_bytes: usize,
) -> Result<Option<ApiError>, BatchError> {
    batch.walk_with_permit(&mut Vec::new(), max_inflated_bytes, |records| {
        Ok(records.map_while(Result::ok).enumerate().find_map(|(index, record)| {
            let why = Delay::check_unit(record.headers.iter()).err()?;
            Some(ApiError::of_record(index, &why.to_string()).with_field("delay"))
        }))
    })
}

/// Sends the batch to its shard, and returns its result. `None` if the partition has the batch already.
async fn store(
    writes: &Writes,
    partition: &Arc<Partition>,
    role: &Role,
    batch: &ValidBatch,
    admitted: Admitted<'_>,
    transactional_id: &str,
) -> Result<Option<v1::ProduceResult>, ApiError> {
    let rules = admitted.rules;
    // Read before the check, so that it is not the marker of the batch's own transaction.
    let open_after = match rules {
        SequenceRules::SharedEpoch(shared) => {
            shared.confirmed_after.or_else(|| partition.log().last_marker(batch.header().producer_id))
        }
        _ => None,
    };
    // A batch that the partition would refuse must store nothing. One that it has is in the shard too.
    match partition.log().is_duplicate(batch.header(), rules).map_err(|error| errors::of_append(&error)) {
        Ok(false) => {}
        Ok(true) => return Ok(None),
        // Producers count this as a success. The append reports it, when the replicas have the batch.
        Err(error) if error.code == ErrorCode::DuplicateSequence => return Ok(None),
        Err(error) => return Err(error),
    }
    let until = Instant::now() + DEFAULT_TIMEOUT / 3;
    let header = batch.header();
    if admitted.acks == Acks::All && header.producer_id.is_some() && !header.attributes.is_transactional() {
        // If the producer's earlier batches were lost, it would send this one again with a new epoch, and the
        // shard would not recognise it. A transaction is aborted instead.
        acknowledged(&writes.local.engine, &Write::newest(partition, role), until).await?;
    }
    let at = partition.topic_partition();
    let request = StoreDelayedRequest {
        topic: at.topic.to_string(),
        topic_id: partition.topic_id().0.to_vec().into(),
        partition: at.partition.get(),
        batch: batch.bytes().clone(),
        transactional_id: transactional_id.to_owned(),
        open_after,
        has_second_sequence: !admitted.is_from_kafka(),
        ..Default::default()
    };
    match Arc::clone(&writes.hooks.delays).store(request, until).await {
        Ok(result) => Ok(Some(result)),
        // Kafka's clients split a batch that is too large and send it again, without end if its one large
        // record is compressed.
        Err(error) if error.code == ErrorCode::MessageTooLarge && admitted.is_from_kafka() => {
            Err(ApiError { code: ErrorCode::InvalidRequest, ..error })
        }
        Err(error) => Err(error),
    }
}

/// The error of an append after the shard has stored records. It must not say that nothing was written:
/// brokers and clients would then repeat a write that is not idempotent.
fn partly_written(error: ApiError, is_from_kafka: bool) -> ApiError {
    match error.code {
        ErrorCode::NotEnoughReplicas => ApiError { code: ErrorCode::NotEnoughReplicasAfterAppend, ..error },
        _ if is_from_kafka || error.maybe_written() => error,
        _ => interrupted(error),
    }
}
