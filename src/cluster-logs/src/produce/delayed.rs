//! Checks delayed records against their topic, and hands them to their shard.

use super::admission::{Admitted, Authorized, Validated, with_leader};
use super::fence::refuse_internal;
use super::records::{self, Target};
use super::request::{DEFAULT_TIMEOUT, ProduceOptions, delay_of};
use super::{Writes, record_bytes, topic_settings};
use bytes::Bytes;
use std::sync::Arc;
use thalweg_core::batch::{BatchError, HEADER_LEN, Records};
use thalweg_core::delay::Delay;
use thalweg_core::{ErrorCode, Offset, PartitionId};
use thalweg_partition::append::{
    AppendOptions, BatchToAppend, SequenceRules, Write, admit, append_valid, check_batch,
};
use thalweg_partition::errors;
use thalweg_partition::replicas::Partition;
use thalweg_proto::internal::v1::StoreDelayedRequest;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// Serves a request with `delay`, on any broker.
pub async fn write(
    writes: &Writes,
    request: v1::ProduceRequest,
    _: Validated,
    _: Authorized,
    until: Instant,
) -> Result<v1::ProduceResponse, ApiError> {
    let engine = &writes.local.engine;
    let options = ProduceOptions::of(&request)?;
    let v1::ProduceRequest { topic, topic_id, partition, payload, transactional_id, delay, .. } = request;
    let partition = partition
        .ok_or_else(|| ApiError::invalid("partition", "name the partition of these delayed records"))?;
    // Not even the holder of a lease may delay records for an internal topic.
    refuse_internal(&engine.metadata, &topic)?;
    let known = engine.known_topic(&topic).filter(|known| (0..known.partitions).contains(&partition));
    let (known, mut settings) = known
        .zip(topic_settings(&engine.metadata, &topic))
        .ok_or_else(|| engine.not_led_here(&topic, partition))?;
    if !topic_id.is_empty() && known.id.0 != *topic_id {
        return Err(errors::another_topic(&topic));
    }
    let now = engine.clock.now();
    let (batch, plain, field) =
        match payload.ok_or_else(|| ApiError::invalid("payload", "send records or record_batch"))? {
            Payload::RecordBatch(batch) => (batch, Vec::new(), "record_batch"),
            Payload::Records(v1::RecordSet { records }) => {
                records::check(&records)?;
                // They are delivered in other batches, so only each record must fit.
                let limit = std::mem::replace(&mut settings.max_message_bytes, usize::MAX);
                if let Some(size) =
                    records.iter().map(|record| HEADER_LEN + record_bytes(record)).find(|size| *size > limit)
                {
                    return Err(errors::of_batch(&BatchError::TooLarge { size, limit }, "records"));
                }
                let mut encoded =
                    records::encode(&records, Target::Partition(PartitionId(partition)), &options, None, now);
                (encoded.groups.swap_remove(0).batch, records, "records")
            }
        };
    check_batch(batch.clone(), &settings, writes.local.config.limits.max_inflated_bytes, now, field)?;
    let topic_id = known.id.0.to_vec().into();
    let request = StoreDelayedRequest {
        shard: 0,
        topic,
        topic_id,
        partition,
        batch,
        delay: delay.clone(),
        transactional_id,
        open_after: None,
    };
    let result = Arc::clone(&writes.hooks.delays).store(request, until).await?;

    let default = delay.as_ref().map(delay_of).transpose()?.unwrap_or_default();
    let id = |(index, record): (usize, &v1::Record)| {
        let chosen = default.of(record.stored_headers()).ok().and_then(|delay| delay.id);
        chosen.map_or_else(|| format!("{}{index}", result.delay_id_prefix), str::to_owned)
    };
    let delay_ids = plain.iter().enumerate().map(id).collect();
    let positions = vec![v1::RecordPosition { partition, offset: Offset::NONE.get() }; plain.len()];
    Ok(v1::ProduceResponse { results: vec![result], positions, delay_ids })
}

/// Whether headers can delay the records of Kafka's clients in this topic.
pub(super) fn allows_headers(writes: &Writes, topic: &str) -> bool {
    writes.local.engine.metadata.image().topic(topic).is_some_and(|topic| topic.config.delay_header_enable)
}

/// Appends a batch of one of Kafka's clients, in which headers may delay records. The shard gets those first.
/// Then the partition gets the batch with gaps in their place, because the producer counts them in its
/// sequences.
pub(super) async fn append_with_headers(
    writes: &Writes,
    partition: &Arc<Partition>,
    bytes: Bytes,
    admitted: Admitted<'_>,
    transactional_id: &str,
) -> Result<Write, ApiError> {
    let Admitted { acks, rules, .. } = admitted;
    let engine = &writes.local.engine;
    let at = partition.topic_partition();
    let max_inflated_bytes = writes.local.config.limits.max_inflated_bytes;
    let role = || {
        partition
            .leading()
            .map(|role| Arc::clone(&role))
            .ok_or_else(|| engine.not_led_here(at.topic.as_str(), at.partition.get()))
    };
    let of_batch = |error| errors::of_batch(&error, "records");
    let incoming = BatchToAppend {
        bytes,
        field: "records",
        acks,
        max_inflated_bytes,
        joined: false,
        rules,
        expected: None,
        span: None,
    };
    let admitted_by = role()?;
    let mut batch = admit(partition, &admitted_by, incoming, engine.clock.now())?;
    let has_any = |mut records: Records<'_>| {
        Ok(records.any(|record| record.is_ok_and(|record| Delay::is_named(record.headers.iter()))))
    };
    if batch.as_ref().walk_with_permit(&mut Vec::new(), max_inflated_bytes, has_any).map_err(of_batch)? {
        // Read before the check, so that it is not the marker of the batch's own transaction.
        let open_after = match rules {
            SequenceRules::SharedEpoch(shared) => {
                shared.confirmed_after.or_else(|| partition.log().last_marker(batch.header().producer_id))
            }
            _ => None,
        };
        // A batch that the partition would refuse must store nothing. One that it has is in the shard too.
        if !partition.log().is_duplicate(batch.header(), rules).map_err(|error| errors::of_append(&error))? {
            let request = StoreDelayedRequest {
                topic: at.topic.to_string(),
                topic_id: partition.topic_id().0.to_vec().into(),
                partition: at.partition.get(),
                batch: batch.bytes().clone(),
                transactional_id: transactional_id.to_owned(),
                open_after,
                ..Default::default()
            };
            Arc::clone(&writes.hooks.delays)
                .store(request, Instant::now() + DEFAULT_TIMEOUT / 3)
                .await
                .map_err(for_kafka)?;
        }
        batch = batch
            .retained(max_inflated_bytes, |record| !Delay::is_named(record.headers.iter()))
            .map_err(of_batch)?;
    }
    engine.bulk_reads.wrote(at.topic.as_str());
    let appended = append_valid(
        partition,
        &*role()?,
        &batch,
        AppendOptions { acks, rules, ..AppendOptions::OWN },
        engine.clock.moment(),
    );
    appended.map_err(|error| match error.code {
        // The shard may have records of the batch.
        ErrorCode::NotEnoughReplicas => ApiError { code: ErrorCode::NotEnoughReplicasAfterAppend, ..error },
        _ => with_leader(engine, partition, error),
    })
}

/// Kafka's clients split a batch that is too large and send it again, without end if its one large record is
/// compressed.
fn for_kafka(error: ApiError) -> ApiError {
    if error.code == ErrorCode::MessageTooLarge {
        ApiError { code: ErrorCode::InvalidRequest, ..error }
    } else {
        error
    }
}
