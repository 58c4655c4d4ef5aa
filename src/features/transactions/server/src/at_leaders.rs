//! DescribeProducers and AbortTransaction for single partitions: both go to the partitions' leaders.

use crate::partition::{self, MAX_PARTITIONS};
use futures_util::future::{BoxFuture, FutureExt};
use std::sync::Arc;
use thalweg_cluster_logs::LocalBroker;
use thalweg_cluster_logs::logs::Deadlines;
use thalweg_cluster_logs::peers::failure::PeerError;
use thalweg_cluster_logs::retry::{Leader, Next, PartitionRequest, Retryable, Route, is_forwarded, scatter};
use thalweg_proto::v1::transaction_service_client::TransactionServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use tokio::time::Instant;

/// Serves DescribeProducers. Retries temporary errors within [`Deadlines::of_listing`].
pub async fn describe_producers(
    local: &Arc<LocalBroker>,
    request: v1::DescribeProducersRequest,
    until: Instant,
) -> Result<v1::DescribeProducersResponse, ApiError> {
    if !is_forwarded(request.routing, request.partitions.len(), MAX_PARTITIONS) {
        return partition::describe_producers(local, request);
    }
    let only_open_transactions = request.only_open_transactions;
    let deadlines = Deadlines::of_listing(request.partitions.len(), until);
    let ask = move |leader: Leader, wanted: Vec<WantedPartition>| {
        let request = v1::DescribeProducersRequest {
            partitions: wanted.into_iter().map(|wanted| wanted.0).collect(),
            only_open_transactions,
            routing: v1::Routing::LeaderOnly as i32,
        };
        describe_at(Arc::clone(local), leader, request, deadlines.respond).boxed()
    };
    let wanted: Vec<_> = request.partitions.into_iter().map(WantedPartition).collect();
    let partitions = scatter(local, wanted, deadlines.find_leaders, ask).await?;
    Ok(v1::DescribeProducersResponse { partitions })
}

/// Asks one leader for the producers of its partitions.
async fn describe_at(
    local: Arc<LocalBroker>,
    leader: Leader,
    request: v1::DescribeProducersRequest,
    until: Instant,
) -> Result<Vec<v1::PartitionProducers>, PeerError> {
    let response = match leader {
        Leader::Local => partition::describe_producers(&local, request).map_err(PeerError::of_error)?,
        Leader::Remote(leader) => {
            let call = |channel, request| async move {
                TransactionServiceClient::new(channel).describe_producers(request).await
            };
            local.peers.call(leader, until, request, call).await?
        }
    };
    Ok(response.partitions)
}

/// One partition of a DescribeProducers request.
#[derive(Clone)]
struct WantedPartition(v1::ProducersPartition);

impl PartitionRequest for WantedPartition {
    type Result = v1::PartitionProducers;

    fn partition(&self) -> (&str, i32) {
        (&self.0.topic, self.0.partition)
    }

    fn failed(&self, error: &ApiError) -> v1::PartitionProducers {
        v1::PartitionProducers {
            topic: self.0.topic.clone(),
            partition: self.0.partition,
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
    local: &LocalBroker,
    wanted: v1::PartitionTransaction,
    until: Instant,
) -> Result<(), ApiError> {
    let mut call = Abort { local, wanted, until, may_be_aborted: false };
    local.retry(until, &mut call).await
}

/// An abort between its attempts.
struct Abort<'a> {
    local: &'a LocalBroker,
    wanted: v1::PartitionTransaction,
    until: Instant,
    /// Whether an earlier attempt may have ended the transaction. It is then no error that none is open.
    may_be_aborted: bool,
}

impl Abort<'_> {
    async fn send(&self) -> Result<(), PeerError> {
        match self.local.route(&self.wanted.topic, self.wanted.partition) {
            Route::Local => {
                let aborted = partition::abort(self.local, &self.wanted, self.until).await;
                aborted.map_err(PeerError::of_error)
            }
            Route::Remote(leader) => {
                let partition = Some(self.wanted.clone());
                let request = v1::AbortTransactionRequest { partition, ..Default::default() };
                let call = |channel, request| async move {
                    TransactionServiceClient::new(channel).abort_transaction(request).await
                };
                self.local.peers.call(leader, self.until, request, call).await.map(drop)
            }
            Route::NoLeader(error) => Err(PeerError::NotDone(error)),
            Route::Invalid(error) => Err(PeerError::Rejected(error)),
        }
    }
}

impl Retryable for Abort<'_> {
    type Output = Result<(), ApiError>;

    fn attempt(&mut self) -> BoxFuture<'_, Next<Self::Output>> {
        Box::pin(async move {
            let Err(failure) = self.send().await else { return Next::Done(Ok(())) };
            let may_retry = !matches!(failure, PeerError::Rejected(_));
            self.may_be_aborted |= matches!(failure, PeerError::Unknown(_));
            let error = failure.into_error();
            if self.may_be_aborted && error.code == ErrorCode::InvalidTransactionState {
                return Next::Done(Ok(()));
            }
            if may_retry { Next::Retry(Err(error)) } else { Next::Done(Err(error)) }
        })
    }
}
