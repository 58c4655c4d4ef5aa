//! [`Transaction`], and the checks of the fields that name one. Each error names the invalid field.

use thalweg_core::group::ids::MAX_KAFKA_ID_LEN;
use thalweg_core::transaction::TransactionalId;
use thalweg_core::{ProducerEpoch, ProducerId};
use thalweg_proto::ApiError;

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
