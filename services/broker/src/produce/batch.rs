//! Appends one encoded batch of a client, outside of transactions.

use super::fence::{Writer, refuse_internal};
use super::request::Acks;
use super::{Appender, Writes};
use crate::access::Access;
use bytes::Bytes;
use thalweg_core::ProducerId;
use thalweg_core::batch::BatchHeader;
use thalweg_partition::append::Write;
use thalweg_proto::ApiError;

/// Checks the caller's rights and the batch, and appends it to a partition that this broker leads.
pub fn append(
    writes: &Writes,
    access: &Access,
    topic: &str,
    partition: i32,
    batch: Bytes,
    acks: Acks,
) -> Result<Write, ApiError> {
    // A batch without a valid header is refused by the append.
    let header = BatchHeader::parse(&batch).ok();
    access.check_write(topic, header.map_or(ProducerId::NONE, |header| header.producer_id))?;
    refuse_internal(&writes.engine.metadata, topic)?;
    if header.is_some_and(|header| header.attributes.is_transactional()) {
        return Err(ApiError::invalid("records", "a batch of a transaction needs its transactional id"));
    }
    let partition = writes.engine.led_here(topic, partition)?;
    Appender::new(Writer::Client(access.clone())).write(
        writes,
        &partition,
        batch,
        acks,
        writes.engine.clock.now(),
        "records",
    )
}
