//! Transactions: list, describe and abort them, and find those that hang in a partition.

use super::{Admin, REPEATED_PAGE};
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::transaction_service_client::TransactionServiceClient;
use crate::trace::Traced;
use crate::{ClientError, proto};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, PartitionId};

impl Admin {
    /// Lists the transactional ids of the cluster, sorted by id. With `states`, only ids in one of these
    /// states; an empty slice selects all ids. With `min_duration` above zero, only transactions that have
    /// been open for at least this time.
    pub async fn list_transactions(
        &self,
        states: &[proto::TransactionState],
        min_duration: Duration,
    ) -> Result<Vec<proto::TransactionListing>, ClientError> {
        Ok(self.all_transaction_pages(states, min_duration, false).await?.transactions)
    }

    /// Like [`list_transactions`](Self::list_transactions), but does not fail if partitions of
    /// `__transaction_state` have no leader. `missing_shards` names the partitions whose ids are missing.
    pub async fn list_available_transactions(
        &self,
        states: &[proto::TransactionState],
        min_duration: Duration,
    ) -> Result<proto::ListTransactionsResponse, ClientError> {
        self.all_transaction_pages(states, min_duration, true).await
    }

    async fn all_transaction_pages(
        &self,
        states: &[proto::TransactionState],
        min_duration: Duration,
        allow_partial: bool,
    ) -> Result<proto::ListTransactionsResponse, ClientError> {
        let mut request = proto::ListTransactionsRequest {
            states: states.iter().map(|state| (*state).into()).collect(),
            min_duration_ms: u64::try_from(min_duration.as_millis()).unwrap_or(u64::MAX),
            page_token: String::new(),
            allow_partial,
        };
        let mut all = proto::ListTransactionsResponse::default();
        loop {
            let page = self
                .client
                .call(|channel| {
                    let request = request.clone();
                    async move { transactions(channel).list_transactions(request).await }
                })
                .await?;
            if page.transactions.first().is_some_and(|first| first.transactional_id <= request.page_token)
                || (!page.next_page_token.is_empty() && page.next_page_token == request.page_token)
            {
                return Err(REPEATED_PAGE);
            }
            all.transactions.extend(page.transactions);
            all.missing_shards.extend(page.missing_shards);
            if page.next_page_token.is_empty() {
                all.missing_shards.sort_unstable();
                all.missing_shards.dedup();
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Describes 1 to 1,000 transactional ids. Returns one entry for each id, in the order of `ids`. An entry
    /// with an error has no description.
    pub async fn describe_transactions(
        &self,
        ids: &[String],
    ) -> Result<Vec<proto::TransactionDescription>, ClientError> {
        let request = proto::DescribeTransactionsRequest { transactional_ids: ids.to_vec() };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { transactions(channel).describe_transactions(request).await }
            })
            .await?;
        Ok(answer.transactions)
    }

    /// Describes one transactional id and its current transaction. Fails with `UNKNOWN_TRANSACTIONAL_ID` if
    /// the id does not exist.
    pub async fn describe_transaction(&self, id: &str) -> Result<proto::TransactionDescription, ClientError> {
        let found = self.describe_transactions(&[id.to_owned()]).await?.into_iter().next();
        let found = found.ok_or(ClientError::Protocol("an answer has no result"))?;
        match &found.error {
            Some(error) => Err(ApiError::from_proto(error).into()),
            None => Ok(found),
        }
    }

    /// Aborts the current transaction of a transactional id. Its producer learns of this, and can begin
    /// another transaction.
    pub async fn abort_transaction(&self, id: &str) -> Result<(), ClientError> {
        let transactional_id = id.to_owned();
        self.abort(proto::AbortTransactionRequest { transactional_id, partition: None }).await
    }

    /// Aborts a transaction that hangs: it is open in one partition, and its coordinator does not know it.
    /// [`describe_producers`](Self::describe_producers) finds its values. If the transaction is alive, its
    /// records in this partition are lost, although it may be committed.
    pub async fn abort_hanging_transaction(
        &self,
        transaction: proto::PartitionTransaction,
    ) -> Result<(), ClientError> {
        let transactional_id = String::new();
        self.abort(proto::AbortTransactionRequest { transactional_id, partition: Some(transaction) }).await
    }

    /// Commits or aborts a transaction whose outcome no coordinator knows, wherever it is open. The brokers report
    /// such a transaction as a problem, with its producer id and epoch. Returns the partitions that had it open.
    pub async fn resolve_transaction(
        &self,
        producer_id: i64,
        producer_epoch: i32,
        outcome: proto::TransactionOutcome,
    ) -> Result<Vec<proto::TopicPartitions>, ClientError> {
        let request =
            proto::ResolveTransactionRequest { producer_id, producer_epoch, outcome: outcome.into() };
        let resolve = |channel| async move { transactions(channel).resolve_transaction(request).await };
        Ok(self.client.call(resolve).await?.partitions)
    }

    async fn abort(&self, request: proto::AbortTransactionRequest) -> Result<(), ClientError> {
        let limit = self.client.config().request_timeout;
        let abort = |channel| {
            let request = request.clone();
            async move { transactions(channel).abort_transaction(request).await }
        };
        match self.client.change(limit, abort).await {
            // An earlier request, whose answer was lost, has aborted it.
            (Err(error), true) if error.code() == Some(ErrorCode::InvalidTransactionState) => Ok(()),
            (answer, _) => answer.map(drop),
        }
    }

    /// Describes the producers that 1 to 1,000 partitions remember, with the transactions that are open
    /// there. Returns one entry for each partition, in the order of `partitions`.
    pub async fn describe_producers(
        &self,
        partitions: &[(String, PartitionId)],
        only_open_transactions: bool,
    ) -> Result<Vec<proto::PartitionProducers>, ClientError> {
        let wanted = |(topic, partition): &(String, PartitionId), from| proto::ProducersPartition {
            topic: topic.clone(),
            partition: partition.get(),
            from_producer_id: Some(from),
        };
        let first_pages = partitions.iter().map(|at| wanted(at, 0)).collect();
        let mut all = self.producer_pages(first_pages, only_open_transactions).await?;
        for (at, found) in partitions.iter().zip(&mut all) {
            while found.truncated {
                let from = found.producers.last().map_or(0, |last| last.producer_id.saturating_add(1));
                let page = self.producer_pages(vec![wanted(at, from)], only_open_transactions).await?.pop();
                let page = page.ok_or(ClientError::Protocol("an answer has no result"))?;
                if page.producers.first().map_or(page.truncated, |first| first.producer_id < from) {
                    return Err(REPEATED_PAGE);
                }
                found.producers.extend(page.producers);
                (found.truncated, found.error) = (page.truncated, page.error);
            }
        }
        Ok(all)
    }

    /// One page of producers for each partition.
    async fn producer_pages(
        &self,
        partitions: Vec<proto::ProducersPartition>,
        only_open_transactions: bool,
    ) -> Result<Vec<proto::PartitionProducers>, ClientError> {
        let routing = proto::Routing::AnyBroker.into();
        let request = proto::DescribeProducersRequest { partitions, only_open_transactions, routing };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { transactions(channel).describe_producers(request).await }
            })
            .await?;
        Ok(answer.partitions)
    }
}

fn transactions(channel: Traced) -> TransactionServiceClient<Traced> {
    TransactionServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE)
}
