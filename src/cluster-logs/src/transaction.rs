//! [`Transaction`], and the checks of the fields that name one. Each error names the invalid field.

use crate::api::DEFAULT_TIMEOUT;
use std::time::Duration;
use thalweg_core::batch::BatchHeader;
use thalweg_core::group::ids::MAX_KAFKA_ID_LEN;
use thalweg_core::transaction::{TransactionWrite, TransactionalId, WriteKind, WriteTarget};
use thalweg_core::{ProducerEpoch, ProducerId};
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};

/// A producer's open transaction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transaction {
    /// The producer's transactional id.
    pub id: TransactionalId,
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
}

impl Transaction {
    /// Checks the fields of a request that name a transaction.
    pub fn named(id: &str, producer_id: i64, producer_epoch: i32) -> Result<Transaction, ApiError> {
        let id = check_transactional_id(id, "transactional_id")?;
        let (producer_id, producer_epoch) = check_producer(producer_id, producer_epoch)?;
        Ok(Transaction { id, producer_id, producer_epoch })
    }
}

/// The records that a request writes in a transaction.
#[derive(Debug)]
pub struct TransactionalRecords {
    /// The transaction.
    pub transaction: Transaction,
    /// Their partition, and the sequence after the last one.
    pub write: TransactionWrite,
    /// How long the request may take.
    pub timeout: Duration,
}

impl TransactionalRecords {
    /// Reads a request, which need not be valid. `None` if it names no transaction, or has no records.
    pub fn of(request: &v1::ProduceRequest) -> Option<TransactionalRecords> {
        if request.transactional_id.is_empty() {
            return None;
        }
        let (producer, count) = match request.payload.as_ref()? {
            Payload::RecordBatch(batch) => match BatchHeader::parse(batch) {
                Ok(header) => (producer_of(&header), i64::from(header.last_offset_delta) + 1),
                Err(_) => (request.producer?, 1),
            },
            Payload::Records(set) => (request.producer?, i64::try_from(set.records.len()).ok()?),
        };
        let transaction =
            Transaction::named(&request.transactional_id, producer.producer_id, producer.producer_epoch)
                .ok()?;
        let kind = if request.delay.is_some() { WriteKind::Delayed } else { WriteKind::Records };
        let target = WriteTarget::new(kind, "", &request.topic, request.partition.unwrap_or(-1));
        let end = i64::from(producer.sequence.max(0)) + count;
        let timeout = match request.timeout_ms {
            0 => DEFAULT_TIMEOUT,
            millis => Duration::from_millis(millis.into()),
        };
        (count > 0).then_some(TransactionalRecords {
            transaction,
            write: TransactionWrite { target, end },
            timeout,
        })
    }
}

fn producer_of(header: &BatchHeader) -> v1::ProducerSequence {
    v1::ProducerSequence {
        producer_id: header.producer_id.get(),
        producer_epoch: header.producer_epoch.get().into(),
        sequence: header.base_sequence.get(),
    }
}

/// Checks a transactional id that may come from any protocol.
pub fn check_transactional_id(id: &str, field: &str) -> Result<TransactionalId, ApiError> {
    check_transactional_id_up_to(MAX_KAFKA_ID_LEN, id, field)
}

/// Checks a transactional id that may have `max_len` bytes.
pub fn check_transactional_id_up_to(
    max_len: usize,
    id: &str,
    field: &str,
) -> Result<TransactionalId, ApiError> {
    TransactionalId::up_to(id, max_len).map_err(|error| ApiError::invalid(field, error.to_string()))
}

/// Checks the producer of a transaction.
pub fn check_producer(id: i64, epoch: i32) -> Result<(ProducerId, ProducerEpoch), ApiError> {
    let hint = "use the value from InitProducer or EndTransaction";
    if id < 0 {
        return Err(ApiError::invalid("producer_id", hint));
    }
    match i16::try_from(epoch) {
        Ok(epoch) if epoch >= 0 => Ok((ProducerId(id), ProducerEpoch(epoch))),
        _ => Err(ApiError::invalid("producer_epoch", hint)),
    }
}
