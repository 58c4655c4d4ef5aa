//! Appends one encoded batch of one of Kafka's clients, outside of transactions.

use super::fence::{Writer, refuse_internal};
use super::request::Acks;
use super::{Appender, Writes, delayed};
use crate::access::Access;
use thalweg_core::ProducerId;
use thalweg_core::batch::BatchHeader;
use thalweg_core::transaction::BatchToWrite;
use thalweg_partition::append::{SequenceRules, Write};
use thalweg_proto::ApiError;

/// Checks the caller's rights and the batch, and appends it to a partition that this broker leads.
pub async fn append(
    writes: &Writes,
    access: &Access,
    batch: BatchToWrite<'_>,
    acks: Acks,
) -> Result<Write, ApiError> {
    let BatchToWrite { topic, topic_id, partition, bytes, may_start_anywhere } = batch;
    // A batch without a valid header is refused by the append.
    let header = BatchHeader::parse(&bytes).ok();
    access.check_write(topic, header.map_or(ProducerId::NONE, |header| header.producer_id))?;
    refuse_internal(&writes.engine.metadata, topic)?;
    if header.is_some_and(|header| header.attributes.is_transactional()) {
        return Err(ApiError::invalid(
            "transactional_id",
            "a batch of a transaction needs its transactional id",
        ));
    }
    let partition = writes.engine.led_here_of(topic, topic_id, partition)?;
    let rules = SequenceRules::Kafka { may_start_anywhere };
    if delayed::allows_headers(writes, topic) {
        // Boxed, so that the writes to other topics do not carry its state.
        return Box::pin(delayed::append_with_headers(writes, &partition, bytes, (acks, rules), "")).await;
    }
    let mut appender = Appender::new(Writer::Client(access.clone()));
    appender.rules = rules;
    appender.write(writes, &partition, bytes, acks, writes.engine.clock.now(), "records")
}
