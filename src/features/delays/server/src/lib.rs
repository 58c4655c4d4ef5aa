//! Delayed records (design/writes.md). The leader of each partition of `__delayed` serves that shard.
//!
//! ```text
//!   write ─► any broker: the topic's checks ─► shard: store ─due─► shard: deliver ─► the partition's leader
//!   list, count, cancel, reschedule ─► any broker ─► all shards
//! ```
#![forbid(unsafe_code)]

mod calls;
mod deliver;
mod find;
mod inspect;
mod mirrored;
mod repeats;
mod replace;
mod reschedule;
mod route;
mod schedule;
mod shard;
mod state;
mod statistics;
mod store;
mod trace;

pub use state::DelayedState;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use shard::LedShard;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::hooks::{DelayStore, TransactionHook};
use thalweg_cluster_logs::logs::PartitionRef;
use thalweg_cluster_logs::{BrokerContext, CallFuture, LocalBroker};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::Supervisor;
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::TopicName;
use thalweg_types::internal_topics::DELAYED_TOPIC;
use tokio::time::Instant;

/// The delayed records on one broker.
pub struct Delays {
    local: Arc<LocalBroker>,
    context: BrokerContext,
    /// The size limit of a decompressed batch.
    max_inflated_bytes: usize,
    transactions: Arc<dyn TransactionHook>,
    /// Runs the deliveries of each shard.
    supervisor: Supervisor,
    /// The shards that this broker leads.
    shards: Mutex<BTreeMap<i32, Arc<LedShard>>>,
    delivered: AtomicU64,
    cancelled: AtomicU64,
}

impl Delays {
    /// Creates the feature. Starts no task: see [`watch`](Self::watch).
    pub fn new(
        local: Arc<LocalBroker>,
        transactions: Arc<dyn TransactionHook>,
        supervisor: &Supervisor,
    ) -> Delays {
        Delays {
            context: local.context.clone(),
            max_inflated_bytes: local.config.limits.max_inflated_bytes,
            local,
            transactions,
            supervisor: supervisor.clone(),
            shards: Mutex::default(),
            delivered: AtomicU64::new(0),
            cancelled: AtomicU64::new(0),
        }
    }

    /// Serves DescribeDelays.
    pub fn describe_delays<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: v1::DescribeDelaysRequest,
    ) -> CallFuture<'a, v1::DescribeDelaysResponse> {
        Box::pin(calls::describe(self, caller, request))
    }

    /// Serves ListDelayedRecords. Keep the charge as long as the response.
    pub fn list_delayed_records<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: v1::ListDelayedRecordsRequest,
    ) -> CallFuture<'a, (v1::ListDelayedRecordsResponse, Charge)> {
        Box::pin(calls::list(self, caller, request))
    }

    /// Serves CancelDelayedRecords.
    pub fn cancel_delayed_records<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: v1::CancelDelayedRecordsRequest,
    ) -> CallFuture<'a, v1::CancelDelayedRecordsResponse> {
        Box::pin(calls::cancel(self, caller, request))
    }

    /// Serves RescheduleDelayedRecords.
    pub fn reschedule_delayed_records<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: v1::RescheduleDelayedRecordsRequest,
    ) -> CallFuture<'a, v1::RescheduleDelayedRecordsResponse> {
        Box::pin(calls::reschedule(self, caller, request))
    }

    /// Serves StoreDelayed for a shard that this broker leads.
    pub fn store_in_shard(
        self: &Arc<Self>,
        request: internal::StoreDelayedRequest,
        until: Instant,
    ) -> CallFuture<'_, internal::StoreDelayedResponse> {
        Box::pin(store::store_here(self, request, until))
    }

    /// Serves DescribeShard for a shard that this broker leads.
    pub fn describe_shard(
        self: &Arc<Self>,
        request: internal::DescribeShardRequest,
    ) -> CallFuture<'_, internal::DescribeShardResponse> {
        Box::pin(inspect::describe(self, request))
    }

    /// Serves ListShard for a shard that this broker leads.
    pub fn list_shard(
        self: &Arc<Self>,
        request: internal::ListShardRequest,
    ) -> CallFuture<'_, internal::ListShardResponse> {
        Box::pin(inspect::list(self, request))
    }

    /// Serves CancelInShard for a shard that this broker leads.
    pub fn cancel_in_shard(
        self: &Arc<Self>,
        request: internal::CancelInShardRequest,
        until: Instant,
    ) -> CallFuture<'_, internal::CancelInShardResponse> {
        Box::pin(inspect::cancel(self, request, until))
    }

    /// Serves RescheduleInShard for a shard that this broker leads.
    pub fn reschedule_in_shard(
        self: &Arc<Self>,
        request: internal::RescheduleInShardRequest,
        until: Instant,
    ) -> CallFuture<'_, internal::RescheduleInShardResponse> {
        Box::pin(reschedule::reschedule(self, request, until))
    }

    /// Serves ImportInShard for a shard that this broker leads.
    pub fn import_in_shard(
        self: &Arc<Self>,
        request: internal::ImportInShardRequest,
        until: Instant,
    ) -> CallFuture<'_, internal::ImportInShardResponse> {
        Box::pin(state::import_here(self, request, until))
    }

    /// Serves AppendDue for a partition that this broker leads.
    pub fn append_due(
        &self,
        request: internal::AppendDueRequest,
        until: Instant,
    ) -> CallFuture<'_, internal::AppendDueResponse> {
        Box::pin(async move {
            let to = PartitionRef::from_fields(&request.topic, &request.topic_id, request.partition)?;
            self.local.append_due(to, request.batch, until).await?;
            Ok(internal::AppendDueResponse {})
        })
    }

    /// Starts the deliveries of each shard when this broker becomes its leader. Runs until the shutdown.
    pub fn watch(self: Arc<Self>) -> BoxFuture<'static, Result<(), Infallible>> {
        Box::pin(schedule::watch(self))
    }

    /// The number of records that this broker's shards have delivered.
    pub fn delivered(&self) -> u64 {
        self.delivered.load(Ordering::Relaxed)
    }

    /// The number of records that were cancelled in this broker's shards.
    pub fn cancelled(&self) -> u64 {
        self.cancelled.load(Ordering::Relaxed)
    }

    /// The counts of the shards that this broker leads, at most about a second old.
    pub fn recent_counts(&self) -> Vec<v1::TopicDelays> {
        inspect::sum(self.shards.lock().values().flat_map(|shard| shard.statistics.load().counts.clone()))
    }

    /// For each topic with records in these shards, the used share of the limit that is closest to refusing
    /// its delayed writes. At most about a second old.
    pub fn recent_limit_ratios(&self) -> BTreeMap<TopicName, f64> {
        statistics::highest(
            self.shards.lock().values().flat_map(|shard| shard.statistics.load().limit_ratios.clone()),
        )
    }

    /// A shard that this broker leads. The first call in a leader epoch starts its deliveries.
    ///
    /// Errors: `NOT_LEADER`, `LEADER_NOT_AVAILABLE`, `STORAGE_ERROR`.
    fn shard(self: &Arc<Self>, number: i32) -> Result<Arc<LedShard>, ApiError> {
        let partition = self.local.partitions.led(DELAYED_TOPIC, number).map_err(route::of_shard)?;
        let mut shards = self.shards.lock();
        if let Some(shard) = shards.get(&number).filter(|shard| shard.serves(&partition)) {
            return Ok(Arc::clone(shard));
        }
        let shard = Arc::new(LedShard::new(Arc::clone(&self.local), partition)?);
        shards.insert(number, Arc::clone(&shard));
        let delays = Arc::clone(self);
        let led = Arc::clone(&shard);
        self.supervisor.spawn(format!("delay-shard-{number}"), async move {
            schedule::run(&delays, &led).await;
            // During a shutdown the shard stays, so that its last calls share one state.
            delays.shards.lock().retain(|_, shard| shard.role().is_ok());
        });
        Ok(shard)
    }
}

impl DelayStore for Delays {
    fn store(
        self: Arc<Self>,
        request: internal::StoreDelayedRequest,
        until: Instant,
    ) -> CallFuture<'static, v1::ProduceResult> {
        let span = trace::schedule_span(&self, &request);
        span.around(Box::pin(async move { store::store(&self, request, until).await }))
    }
}
