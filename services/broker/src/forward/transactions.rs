//! DescribeProducers and AbortTransaction for single partitions: both go to the partitions' leaders.

use super::route::{Route, route};
use super::scatter::{PartitionRequest, is_forwarded, listing_limits, local_failure, scatter};
use crate::forward::Forwarder;
use crate::peers::LeaderRetry;
use crate::peers::failure::Failure;
use crate::transaction::partition::{self, MAX_PARTITIONS};
use futures_util::future::FutureExt;
use std::sync::Arc;
use thalweg_core::{BrokerId, ErrorCode};
use thalweg_proto::v1::transaction_service_client::TransactionServiceClient;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// Serves DescribeProducers. Retries temporary errors within the [`listing_limits`].
pub async fn describe_producers(
    forwarder: Arc<Forwarder>,
    request: v1::DescribeProducersRequest,
    until: Instant,
) -> Result<v1::DescribeProducersResponse, ApiError> {
    let v1::DescribeProducersRequest { partitions, only_open_transactions, routing } = &request;
    if !is_forwarded(*routing, partitions.len(), MAX_PARTITIONS) {
        return partition::describe_producers(&forwarder.writes.transactions, request);
    }
    let only_open_transactions = *only_open_transactions;
    let (leader_until, until) = listing_limits(partitions.len(), until);
    let ask =
        |forwarder: Arc<Forwarder>, leader: Option<BrokerId>, partitions: Vec<v1::ProducersPartition>| {
            let routing = v1::Routing::LeaderOnly as i32;
            let request = v1::DescribeProducersRequest { partitions, only_open_transactions, routing };
            async move {
                let answer = match leader {
                    None => partition::describe_producers(&forwarder.writes.transactions, request)
                        .map_err(local_failure)?,
                    Some(leader) => {
                        let call = |channel, request| async move {
                            TransactionServiceClient::new(channel).describe_producers(request).await
                        };
                        forwarder.peers.call(leader, until, request, call).await?
                    }
                };
                Ok(answer.partitions)
            }
            .boxed()
        };
    let partitions = scatter(&forwarder, request.partitions, leader_until, ask).await?;
    Ok(v1::DescribeProducersResponse { partitions })
}

impl PartitionRequest for v1::ProducersPartition {
    type Result = v1::PartitionProducers;

    fn partition(&self) -> (&str, i32) {
        (&self.topic, self.partition)
    }

    fn failed(&self, error: &ApiError) -> v1::PartitionProducers {
        v1::PartitionProducers {
            topic: self.topic.clone(),
            partition: self.partition,
            error: Some(error.to_proto()),
            ..Default::default()
        }
    }

    fn error(result: &v1::PartitionProducers) -> Option<&v1::Error> {
        result.error.as_ref()
    }
}

/// Aborts a transaction that hangs in one partition. Retries temporary errors until `until`.
pub async fn abort(
    forwarder: &Forwarder,
    wanted: v1::PartitionTransaction,
    until: Instant,
) -> Result<(), ApiError> {
    let mut retry = LeaderRetry::new(&forwarder.engine, until);
    let mut may_be_aborted = false;
    loop {
        retry.begin_attempt();
        let outcome = match route(forwarder, &wanted.topic, wanted.partition) {
            Route::Local => {
                partition::abort(&forwarder.writes.transactions, &wanted, until).await.map_err(local_failure)
            }
            Route::Remote(leader) => {
                let request =
                    v1::AbortTransactionRequest { partition: Some(wanted.clone()), ..Default::default() };
                let call = |channel, request| async move {
                    TransactionServiceClient::new(channel).abort_transaction(request).await
                };
                forwarder.peers.call(leader, until, request, call).await.map(drop)
            }
            Route::NoLeader(error) => Err(Failure::NotDone(error)),
            Route::Invalid(error) => Err(Failure::Rejected(error)),
        };
        let failure = match outcome {
            Ok(()) => return Ok(()),
            Err(failure) => failure,
        };
        let may_retry = !matches!(failure, Failure::Rejected(_));
        may_be_aborted |= matches!(failure, Failure::Unknown(_));
        let error = failure.into_error();
        if may_be_aborted && error.code == ErrorCode::InvalidTransactionState {
            return Ok(());
        }
        if !may_retry || !retry.wait(&forwarder.engine).await {
            return Err(error);
        }
    }
}
