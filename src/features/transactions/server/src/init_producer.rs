//! InitProducer with a transactional id.

use super::{call, shards};
use crate::Transactions;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::transaction::{check_producer, check_transactional_id_up_to};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ProducerId;

/// Serves one call. The coordinator answers when the transaction that the id's last producer left open is
/// aborted.
pub async fn init_producer(
    transactions: &Transactions,
    caller: &Caller,
    request: v1::InitProducerRequest,
) -> Result<v1::InitProducerResponse, ApiError> {
    let max_len = caller.max_id_len();
    let id = check_transactional_id_up_to(max_len, &request.transactional_id, "transactional_id")?;
    if request.producer_id.is_some_and(|id| id != ProducerId::NONE.get()) {
        check_producer(request.producer_id(), request.producer_epoch.unwrap_or(-1))?;
    }
    if request.transaction_timeout_ms == Some(0) {
        let message = "a transaction needs time; leave the field out for the default of 60,000 ms";
        return Err(ApiError::invalid("transaction_timeout_ms", message));
    }
    let until = caller.until();
    shards::create_topic(transactions, until).await?;
    let fresh_producer_id = call::fresh_producer_id(transactions, until).await?.get();
    let call = internal::InitTransactionalProducer { request: Some(request), fresh_producer_id };
    call::init_producer(transactions, caller, &id, call).await
}
