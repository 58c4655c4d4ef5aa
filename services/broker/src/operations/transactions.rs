//! Ends and describes transactions. The leaders of partitions serve some of these calls for other brokers too.

use crate::access::{Caller, Source};
use crate::byte_budget::Charge;
use crate::forward::{self, Forwarder};
use crate::produce::request::DEFAULT_TIMEOUT;
use crate::transaction::{self, Transactions, list, partition, resolve};
use std::sync::Arc;
use thalweg_proto::{ApiError, v1};
use tonic_prost::prost::Message;

/// The operations on transactions.
pub struct TransactionCalls {
    pub(super) transactions: Arc<Transactions>,
    pub(super) forwarder: Arc<Forwarder>,
}

impl TransactionCalls {
    pub async fn end_transaction(
        &self,
        caller: &Caller,
        request: v1::EndTransactionRequest,
    ) -> Result<v1::EndTransactionResponse, ApiError> {
        transaction::end(&self.transactions, &caller.clone().with_timeout(DEFAULT_TIMEOUT), request, None)
            .await
    }

    pub async fn list_transactions(
        &self,
        caller: &Caller,
        request: v1::ListTransactionsRequest,
    ) -> Result<(v1::ListTransactionsResponse, Charge), ApiError> {
        list::list(&self.transactions, caller, request).await
    }

    pub async fn describe_transactions(
        &self,
        caller: &Caller,
        request: v1::DescribeTransactionsRequest,
    ) -> Result<(v1::DescribeTransactionsResponse, Charge), ApiError> {
        list::describe(&self.transactions, caller, request).await
    }

    pub async fn abort_transaction(
        &self,
        caller: &Caller,
        request: v1::AbortTransactionRequest,
    ) -> Result<v1::AbortTransactionResponse, ApiError> {
        let until = self.transactions.local.until(caller.deadline);
        let v1::AbortTransactionRequest { transactional_id, partition } = request;
        match (partition, caller.source) {
            (Some(_), _) if !transactional_id.is_empty() => {
                let message = "name either the transactional id or the partition, not both";
                return Err(ApiError::invalid("partition", message));
            }
            (Some(wanted), Source::Client) => {
                forward::transactions::abort(&self.forwarder, wanted, until).await?
            }
            (Some(wanted), Source::Server { .. }) => {
                partition::abort(&self.transactions, &wanted, until).await?
            }
            (None, _) => transaction::abort(&self.transactions, caller, &transactional_id).await?,
        }
        Ok(v1::AbortTransactionResponse {})
    }

    pub async fn resolve_transaction(
        &self,
        caller: &Caller,
        request: v1::ResolveTransactionRequest,
    ) -> Result<v1::ResolveTransactionResponse, ApiError> {
        match caller.source {
            Source::Client => resolve::everywhere(&self.transactions, caller, request).await,
            Source::Server { .. } => resolve::here(&self.transactions, caller, request).await,
        }
    }

    pub async fn describe_producers(
        &self,
        caller: &Caller,
        request: v1::DescribeProducersRequest,
    ) -> Result<(v1::DescribeProducersResponse, Charge), ApiError> {
        let until = self.transactions.local.until(caller.deadline);
        let answer = match caller.source {
            Source::Client => {
                forward::transactions::describe_producers(Arc::clone(&self.forwarder), request, until).await?
            }
            Source::Server { .. } => partition::describe_producers(&self.transactions, request)?,
        };
        let charge = self.transactions.answers.charge(answer.encoded_len());
        Ok((answer, charge))
    }
}
