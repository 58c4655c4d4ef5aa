//! Checks delayed records against their topic, and hands them to their shard.

use super::admission::{Authorized, Validated};
use super::fence::refuse_internal;
use super::records::{self, PartitionChoice};
use super::request::{ProduceOptions, delay_of};
use super::{Writes, record_bytes, topic_settings};
use std::sync::Arc;
use thalweg_partition::append::check_batch;
use thalweg_partition::errors;
use thalweg_proto::internal::v1::StoreDelayedRequest;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::{BatchError, HEADER_LEN};
use thalweg_types::{Offset, PartitionId};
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
                let mut encoded = records::encode(
                    &records,
                    PartitionChoice::Partition(PartitionId(partition)),
                    &options,
                    None,
                    now,
                );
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
        has_second_sequence: false,
    };
    let result = Arc::clone(&writes.hooks.delays).store(request, until).await?;

    let default = delay.as_ref().map(delay_of).transpose()?.unwrap_or_default();
    let id = |(index, record): (usize, &v1::Record)| {
        let chosen = default.of(record.stored_headers()).ok().and_then(|delay| delay.id);
        chosen.map_or_else(|| format!("{}{index}", result.delay_id_prefix), str::to_owned)
    };
    let delay_ids = plain.iter().enumerate().map(id).collect();
    let mut positions =
        vec![v1::RecordPosition { partition, offset: Offset::NONE.get(), repeat: false }; plain.len()];
    records::mark_repeats(&mut positions, &result.repeats);
    Ok(v1::ProduceResponse { results: vec![result], positions, delay_ids })
}
