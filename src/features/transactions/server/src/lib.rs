//! Transactions. The coordinator of a transactional id decides; this broker passes the calls on to it, and
//! carries out what it decides in the partitions that this broker leads.
//!
//! ```text
//!   client ─► InitProducer, EndTransaction ───────────────────────► call ─► the id's coordinator
//!          ─► Produce ─► the leader ─► join (once for each partition) ─┘         │
//!          ─► AddOffsets ─► groups: join, then the group's coordinator           │
//!   the partitions' leaders ─► markers: end the transaction in the log ◄─────────┘
//! ```
//! If a marker gets lost, `outcomes` asks the coordinator for it. If nobody knows it, an operator uses
//! `resolve`. `watched` keeps a transaction with a refused write from being committed.
#![forbid(unsafe_code)]

mod at_leaders;
mod call;
mod check;
mod init_producer;
mod join;
mod list;
mod marker_counts;
mod markers;
mod open;
mod outcomes;
mod partition;
mod producer_ids;
mod producers;
mod reports;
mod resolve;
mod shards;
mod watched;

pub use marker_counts::MarkerCounts;
pub use partition::producer_state;
pub use watched::WatchedWrite;

use futures_util::future::BoxFuture;
use producers::TransactionalProducers;
use reports::Reports;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::api::DEFAULT_TIMEOUT;
use thalweg_cluster_logs::caller::{CallOrigin, Caller};
use thalweg_cluster_logs::config::LogsConfig;
use thalweg_cluster_logs::hooks::{EarlyMarkers, JoinMode, TransactionHook};
use thalweg_cluster_logs::local::time_left;
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_cluster_logs::{BrokerContext, CallFuture, LocalBroker};
use thalweg_coordinator_client::Coordinators;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::ProducerId;
use thalweg_types::access::Principal;
use tokio::time::Instant;
use tonic_prost::prost::Message as _;

/// The part of access control that binds producer ids to principals.
pub trait ProducerOwners: Send + Sync {
    /// Whether access control is on.
    fn is_enforced(&self) -> bool;

    /// Derives an id from `unused` that only `owner` may write with outside of transactions. Without an
    /// owner, nobody may. Returns `unused` if the cluster does not bind ids.
    fn bind(&self, unused: ProducerId, owner: Option<&Principal>) -> ProducerId;
}

/// The transactions and producer ids of one broker.
pub struct Transactions {
    local: Arc<LocalBroker>,
    context: BrokerContext,
    config: Arc<LogsConfig>,
    coordinators: Arc<dyn Coordinators>,
    owners: Arc<dyn ProducerOwners>,
    marker_counts: MarkerCounts,
    /// The transactional ids of the producers that write here.
    producers: TransactionalProducers,
    reports: Reports,
}

impl Transactions {
    /// Creates the feature. Starts no task: see [`watch_outcomes`](Self::watch_outcomes).
    pub fn new(
        local: Arc<LocalBroker>,
        coordinators: Arc<dyn Coordinators>,
        owners: Arc<dyn ProducerOwners>,
    ) -> Transactions {
        Transactions {
            context: local.context.clone(),
            config: Arc::clone(&local.config),
            local,
            coordinators,
            owners,
            marker_counts: MarkerCounts::default(),
            producers: TransactionalProducers::default(),
            reports: Reports::new(),
        }
    }

    /// Serves InitProducer, with or without a transactional id.
    pub fn init_producer<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::InitProducerRequest,
    ) -> CallFuture<'a, v1::InitProducerResponse> {
        Box::pin(async move {
            if request.transactional_id.is_empty() {
                let within = time_left(self.local.until(caller.deadline));
                return producer_ids::init(self, &caller.access, within, request).await;
            }
            let caller = caller.clone().with_timeout(DEFAULT_TIMEOUT);
            init_producer::init_producer(self, &caller, request).await
        })
    }

    /// Serves EndTransaction.
    pub fn end_transaction<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::EndTransactionRequest,
    ) -> CallFuture<'a, v1::EndTransactionResponse> {
        Box::pin(async move {
            let caller = caller.clone().with_timeout(DEFAULT_TIMEOUT);
            call::end(self, &caller, request, None).await
        })
    }

    /// Commits or aborts a transaction whose producer keeps its epoch.
    pub fn end_in_epoch<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::EndTransactionRequest,
    ) -> CallFuture<'a, v1::EndTransactionResponse> {
        Box::pin(call::end_in_epoch(self, caller, request))
    }

    /// Serves ListTransactions. Keep the charge as long as the response.
    pub fn list_transactions<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ListTransactionsRequest,
    ) -> CallFuture<'a, (v1::ListTransactionsResponse, Charge)> {
        Box::pin(list::list(self, caller, request))
    }

    /// Serves DescribeTransactions. Keep the charge as long as the response.
    pub fn describe_transactions<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DescribeTransactionsRequest,
    ) -> CallFuture<'a, (v1::DescribeTransactionsResponse, Charge)> {
        Box::pin(list::describe(self, caller, request))
    }

    /// Serves AbortTransaction, for a transactional id or for one partition.
    pub fn abort_transaction<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::AbortTransactionRequest,
    ) -> CallFuture<'a, v1::AbortTransactionResponse> {
        Box::pin(async move {
            let until = self.local.until(caller.deadline);
            match (request.partition, caller.source) {
                (Some(_), _) if !request.transactional_id.is_empty() => {
                    let message = "name either the transactional id or the partition, not both";
                    return Err(ApiError::invalid("partition", message));
                }
                (Some(wanted), CallOrigin::Client) => at_leaders::abort(&self.local, wanted, until).await?,
                (Some(wanted), CallOrigin::Server { .. }) => {
                    partition::abort(&self.local, &wanted, until).await?
                }
                (None, _) => call::abort(self, caller, &request.transactional_id).await?,
            }
            Ok(v1::AbortTransactionResponse {})
        })
    }

    /// Serves ResolveTransaction. A client's call goes to all brokers.
    pub fn resolve_transaction<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ResolveTransactionRequest,
    ) -> CallFuture<'a, v1::ResolveTransactionResponse> {
        match caller.source {
            CallOrigin::Client => Box::pin(resolve::everywhere(self, caller, request)),
            CallOrigin::Server { .. } => Box::pin(resolve::here(self, caller, request)),
        }
    }

    /// Serves DescribeProducers. Keep the charge as long as the response.
    pub fn describe_producers<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DescribeProducersRequest,
    ) -> CallFuture<'a, (v1::DescribeProducersResponse, Charge)> {
        Box::pin(async move {
            let until = self.local.until(caller.deadline);
            let response = match caller.source {
                CallOrigin::Client => at_leaders::describe_producers(&self.local, request, until).await?,
                CallOrigin::Server { .. } => partition::describe_producers(&self.local, request)?,
            };
            let charge = self.context.answers.charge(response.encoded_len());
            Ok((response, charge))
        })
    }

    /// Serves a coordinator's WriteMarkers. `deadline` is the time by which the response must be sent.
    pub fn serve_write_markers(
        &self,
        request: internal::WriteMarkersRequest,
        deadline: Option<Instant>,
    ) -> CallFuture<'_, internal::WriteMarkersResponse> {
        Box::pin(markers::write(self, request, deadline))
    }

    /// Looks for transactions with a missing marker once per `interval`, until the shutdown.
    pub fn watch_outcomes(self: Arc<Self>, interval: Duration) -> BoxFuture<'static, ()> {
        Box::pin(outcomes::watch(self, interval))
    }

    /// The numbers of markers that this broker has written.
    pub fn marker_counts(&self) -> &MarkerCounts {
        &self.marker_counts
    }
}

impl TransactionHook for Transactions {
    fn is_unconfirmed(&self, transaction: &Transaction) -> bool {
        self.owners.is_enforced() && !self.producers.is_confirmed(transaction)
    }

    fn join<'a>(
        &'a self,
        caller: &'a Caller,
        transaction: &'a Transaction,
        partitions: &'a [(&'a str, i32)],
        mode: JoinMode,
    ) -> CallFuture<'a, internal::JoinTransactionReply> {
        Box::pin(join::join(self, caller, transaction, partitions, mode))
    }

    fn write_markers<'a>(
        &'a self,
        transaction: &'a Transaction,
        joined: &'a internal::JoinTransactionReply,
        partitions: &'a [(&'a str, i32)],
    ) -> CallFuture<'a, EarlyMarkers> {
        Box::pin(join::write_markers(self, transaction, joined, partitions))
    }

    fn end<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::EndTransactionRequest,
        markers: Option<internal::LeaderMarkers>,
    ) -> CallFuture<'a, v1::EndTransactionResponse> {
        Box::pin(call::end(self, caller, request, markers))
    }
}
