//! Checks of requests from clients. Each error names the invalid field.

use thalweg_core::group::ids::MAX_KAFKA_ID_LEN;
use thalweg_core::transaction::{Outcome, TransactionalId};
use thalweg_core::{ProducerEpoch, ProducerId};
use thalweg_proto::{ApiError, v1};

/// Checks a transactional id that may come from any protocol.
pub fn transactional_id(id: &str, field: &str) -> Result<TransactionalId, ApiError> {
    transactional_id_up_to(MAX_KAFKA_ID_LEN, id, field)
}

/// Checks a transactional id that may have `max_len` bytes.
pub fn transactional_id_up_to(max_len: usize, id: &str, field: &str) -> Result<TransactionalId, ApiError> {
    TransactionalId::up_to(id, max_len).map_err(|error| ApiError::invalid(field, error.to_string()))
}

/// Checks the producer of a transaction.
pub fn producer(id: i64, epoch: i32) -> Result<(ProducerId, ProducerEpoch), ApiError> {
    let hint = "use the value from InitProducer or EndTransaction";
    if id < 0 {
        return Err(ApiError::invalid("producer_id", hint));
    }
    match i16::try_from(epoch) {
        Ok(epoch) if epoch >= 0 => Ok((ProducerId(id), ProducerEpoch(epoch))),
        _ => Err(ApiError::invalid("producer_epoch", hint)),
    }
}

/// Checks how a transaction is to end.
pub fn outcome(outcome: i32) -> Result<Outcome, ApiError> {
    match v1::TransactionOutcome::try_from(outcome) {
        Ok(v1::TransactionOutcome::Commit) => Ok(Outcome::Commit),
        Ok(v1::TransactionOutcome::Abort) => Ok(Outcome::Abort),
        _ => Err(ApiError::invalid("outcome", "1 commit, 2 abort")),
    }
}
