//! Appends the batches of a Kafka request, outside of transactions.

use super::Writes;
use super::admission::{self, Admitted, Validated};
use super::request::Acks;
use crate::caller::Access;
use futures_util::future::join_all;
use thalweg_partition::append::{SequenceRules, Write};
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::batch::BatchHeader;
use thalweg_types::transaction::BatchToWrite;

/// The result for one batch. Keep the charge until the write is acknowledged.
pub type BatchResult = Result<(Write, Charge), ApiError>;

/// Appends batches to partitions that this broker leads. The results are in the order of the batches.
pub async fn append(
    writes: &Writes,
    access: &Access,
    batches: Vec<BatchToWrite<'_>>,
    acks: Acks,
) -> Vec<BatchResult> {
    let validated = admission::validate_batches(writes, access, &batches).await;
    let mut appends = Vec::with_capacity(batches.len());
    for (batch, validated) in batches.into_iter().zip(validated) {
        appends.push(async move { append_one(writes, access, batch, validated?, acks).await });
    }
    // Only batches with delayed records wait here.
    join_all(appends).await
}

async fn append_one(
    writes: &Writes,
    access: &Access,
    batch: BatchToWrite<'_>,
    validated: Validated,
    acks: Acks,
) -> BatchResult {
    let charge = writes.local.in_flight.charge(batch.bytes.len());
    let authorized = admission::authorize_batch(writes, access, &batch, None)?;
    let BatchToWrite { topic, topic_id, partition, bytes, may_start_anywhere } = batch;
    // A batch without a valid header is refused by the append.
    if BatchHeader::parse(&bytes).is_ok_and(|header| header.attributes.is_transactional()) {
        let message = "a batch of a transaction needs its transactional id";
        return Err(ApiError::invalid("transactional_id", message));
    }
    let partition = writes.local.engine.led_here_of(topic, topic_id, partition)?;
    let mut admitted = Admitted::new(writes, validated, authorized, acks);
    admitted.rules = SequenceRules::Kafka { may_start_anywhere };
    let write = admission::append_or_delay(writes, &partition, bytes, admitted, "").await?;
    Ok((write, charge))
}
