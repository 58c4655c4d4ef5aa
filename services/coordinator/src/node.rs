//! What all parts of one coordinator share.

use crate::budget::{REPLIES_BYTES, units};
use crate::config::CoordinatorConfig;
use crate::copy_rights::CopyRights;
use crate::counters::Counters;
use crate::lag::extents::Lag;
use crate::leaders::Leaders;
use crate::mailboxes::{Mailboxes, MarkerSender, Message};
use crate::membership::Membership;
use crate::shard::{CallId, ClusterTopics, Now, QueueBudget, ShardCall, ShardId};
use crate::transactions::{TransactionCall, TransactionMetrics};
use crate::writer::AppendStreams;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_controller_client::{ClusterClock, Controllers, MetadataStore};
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1::SchemaLogCall;
use thalweg_runtime::Shutdown;
use thalweg_trace::Tracing;
use thalweg_types::{BrokerId, Moment};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

/// The most scans of queues that wait for records at the same time. A broker takes 65,536 calls on one connection.
const MAX_WAITING_SCANS: usize = 50_000;
/// The most other orders to one broker at the same time. Each makes it read megabytes.
const MAX_BUSY_ORDERS: usize = 16;

/// The parts of one coordinator.
pub struct Node {
    /// The settings.
    pub config: CoordinatorConfig,
    /// The address at which brokers reach the coordinator.
    pub endpoint: String,
    /// The cluster's time.
    pub clock: Arc<ClusterClock>,
    /// When the coordinator started. Monotonic time counts from here.
    pub started: Instant,
    /// The cluster's metadata.
    pub metadata: Arc<MetadataStore>,
    /// The topics in the metadata, as groups see them.
    pub topics: watch::Sender<Arc<ClusterTopics>>,
    /// The registration of this coordinator.
    pub membership: Arc<Membership>,
    /// Connections to the controllers.
    pub controllers: Arc<Controllers>,
    /// Connections to partition leaders.
    pub leaders: Arc<Leaders>,
    /// The streams on which shards write to the brokers.
    pub append_streams: Arc<AppendStreams>,
    /// The shards of `__consumer_offsets` that are loaded or served here.
    pub groups: Mailboxes<ShardCall>,
    /// The shards of `__transaction_state` that are loaded or served here.
    pub transactions: Mailboxes<TransactionCall>,
    /// The shard of `__schemas`, if it is loaded or served here.
    pub schemas: Mailboxes<SchemaLogCall>,
    /// Tells partitions the end of transactions.
    pub markers: MarkerSender,
    /// Counts transactions for metrics.
    pub transaction_metrics: TransactionMetrics,
    /// Limits how many shards are loaded at the same time.
    pub load_permits: Semaphore,
    /// The free part of the call budget, in units of [`BUDGET_UNIT`](crate::budget::BUDGET_UNIT).
    pub call_budget: Arc<Semaphore>,
    /// The free part of the reply budget [`REPLIES_BYTES`], in the same
    /// units.
    pub reply_budget: Arc<Semaphore>,
    /// Limits the ranges of all queues.
    pub queue_budget: Arc<QueueBudget>,
    /// Limits the scans of queues that wait for records.
    pub waiting_scans: Semaphore,
    /// Checks the copies to dead-letter topics.
    pub copy_rights: CopyRights,
    /// The lag of the groups.
    pub lag: Lag,
    /// Counters for metrics.
    pub counters: Counters,
    /// The process's tracer.
    pub tracing: Tracing,
    /// Stops all parts.
    pub shutdown: Shutdown,
    busy_orders: [Semaphore; 16],
    calls: AtomicU64,
}

impl Node {
    /// Creates the shared state.
    #[expect(clippy::too_many_arguments, reason = "each is a part that is made before")]
    pub fn new(
        config: CoordinatorConfig,
        endpoint: String,
        clock: Arc<ClusterClock>,
        metadata: Arc<MetadataStore>,
        membership: Arc<Membership>,
        controllers: Arc<Controllers>,
        leaders: Arc<Leaders>,
        markers: MarkerSender,
        shutdown: Shutdown,
    ) -> Node {
        let topics = ClusterTopics::new(metadata.snapshot(), crate::shard::Patterns::default());
        Node {
            load_permits: Semaphore::new(config.limits.loads_at_once),
            call_budget: Arc::new(Semaphore::new(units(config.limits.in_flight_bytes))),
            reply_budget: Arc::new(Semaphore::new(units(REPLIES_BYTES))),
            lag: Lag::new(Arc::clone(&leaders), &config.intervals),
            append_streams: Arc::new(AppendStreams::new(Arc::clone(&leaders))),
            topics: watch::Sender::new(Arc::new(topics)),
            started: Instant::now(),
            groups: Mailboxes::default(),
            transactions: Mailboxes::default(),
            schemas: Mailboxes::default(),
            transaction_metrics: TransactionMetrics::default(),
            counters: Counters::default(),
            calls: AtomicU64::new(1),
            queue_budget: Arc::default(),
            waiting_scans: Semaphore::new(MAX_WAITING_SCANS),
            copy_rights: CopyRights::default(),
            busy_orders: std::array::from_fn(|_| Semaphore::new(MAX_BUSY_ORDERS)),
            tracing: Tracing::of_process(env!("CARGO_PKG_NAME")),
            config,
            endpoint,
            clock,
            metadata,
            membership,
            controllers,
            leaders,
            markers,
            shutdown,
        }
    }

    /// The number of shards that are loaded or served here.
    pub fn shard_count(&self) -> usize {
        self.groups.len() + self.transactions.len() + self.schemas.len()
    }

    /// The number of shards that are loaded and served.
    pub fn served_count(&self) -> usize {
        self.groups.served() + self.transactions.served() + self.schemas.served()
    }

    /// Tells a shard that the callers of these calls are gone.
    pub fn cancel(&self, shard: ShardId, calls: Vec<CallId>) {
        match shard {
            ShardId::Groups(shard) => _ = self.groups.send(shard, Message::Cancel(calls)),
            ShardId::Transactions(shard) => _ = self.transactions.send(shard, Message::Cancel(calls)),
            ShardId::Schemas => {}
        }
    }

    /// Limits the other orders of queues to a broker. Few brokers share a limit, so one that hangs holds up few others.
    pub fn busy_orders(&self, broker: BrokerId) -> &Semaphore {
        &self.busy_orders[broker.get().unsigned_abs() as usize % self.busy_orders.len()]
    }

    /// The time for the shards.
    pub fn now(&self) -> Now {
        let Moment { wall, steady } = self.clock.latest();
        Now { mono: self.started.elapsed(), wall, steady }
    }

    /// A call id that is unique in this process.
    pub fn next_call(&self) -> CallId {
        CallId(self.calls.fetch_add(1, Ordering::Relaxed))
    }

    /// The number of partitions of an internal topic. 0 if it does not exist.
    pub fn partitions_of(image: &MetadataImage, topic: &str) -> i32 {
        let topic = image.topic(topic);
        topic.map_or(0, |topic| i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("id", &self.config.node_id).finish_non_exhaustive()
    }
}
