//! [`LocalBroker`]: this broker's own replicas, and its links to the other servers.

pub mod acks;
mod controllers;
pub mod deliveries;
mod internal_topics;
pub mod partitions;
pub mod session_memory;
mod set_aside;

pub use controllers::{ControllerCalls, InternalTopic};
pub use partitions::LocalPartitions;

use crate::config::LogsConfig;
use crate::peers::Peers;
use crate::{BrokerContext, CallFuture};
use deliveries::Deliveries;
use session_memory::SessionMemory;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_partition::replicas::Partition;
use thalweg_partition::tier::TierContext;
use thalweg_partition::{Engine, errors};
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_types::limits::FIRST_DISTINCT_PRODUCER_ID;
use thalweg_types::{ErrorCode, LeaderEpoch, MetadataVersion, ProducerId};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long to wait until this broker's metadata has the version that the controllers reported.
const METADATA_TIMEOUT: Duration = Duration::from_millis(500);

/// The least size that a read from a disk counts as. Its first batch can exceed its limit, and it needs a
/// thread.
const MIN_DISK_READ_BYTES: usize = 1 << 20;

/// Is told of a write without acks that was refused.
pub type RefusalListener = Box<dyn Fn(&ApiError) + Send + Sync>;

/// This broker's partitions and metadata, its memory budgets, and its links to the other servers.
pub struct LocalBroker {
    /// The broker's configuration.
    pub config: Arc<LogsConfig>,
    /// The values that every feature of this broker needs.
    pub context: BrokerContext,
    /// The replicas on this broker.
    pub partitions: LocalPartitions,
    /// The partition engine. Only for the broker itself: features use `context` and `partitions`.
    pub engine: Arc<Engine>,
    /// The link to the controllers.
    pub controller: Arc<dyn ControllerCalls>,
    /// The connections to the other brokers.
    pub peers: Peers,
    /// Commits what partitions have in the object store. Only for the broker itself.
    pub tier: Arc<TierContext>,
    /// Limits the bytes of all responses to clients.
    pub answers: Arc<ByteBudget>,
    /// Limits the bytes of reads for coordinators and other brokers, so that clients cannot hold them up.
    pub answers_internal: Arc<ByteBudget>,
    /// Limits the buffers of all reads from the disks.
    pub disk_reads: Arc<ByteBudget>,
    /// The memory of the fetch sessions of Kafka's clients, and of the watched partitions of polling members.
    pub session_memory: Arc<SessionMemory>,
    /// The memory of writes that wait for their acknowledgement.
    pub in_flight: Arc<ByteBudget>,
    /// The records that this broker has sent to its clients.
    pub deliveries: Deliveries,
    refusal_listener: OnceLock<RefusalListener>,
    /// The last result of [`LocalBroker::set_aside_topics`].
    last_set_aside: set_aside::LastSetAside,
    /// The unused producer ids of the last block. Concurrent callers wait for the lock, and so share one new
    /// block.
    producer_ids: Mutex<Range<i64>>,
}

impl LocalBroker {
    /// Creates the memory budgets. Starts no task.
    pub fn new(
        config: LogsConfig,
        engine: Arc<Engine>,
        controller: Arc<dyn ControllerCalls>,
        tier: TierContext,
    ) -> LocalBroker {
        let limits = config.limits;
        let answers = ByteBudget::new(limits.fetch_answers_bytes);
        let config = Arc::new(config);
        let tier = Arc::new(tier);
        let context = BrokerContext {
            me: engine.me,
            config: Arc::clone(&config),
            metadata: Arc::clone(&engine.metadata),
            clock: Arc::clone(&engine.clock),
            answers: Arc::clone(&answers),
            problems: Arc::clone(&engine.problems),
            shutdown: engine.shutdown.clone(),
            tracing: engine.replicas.tracing().clone(),
        };
        LocalBroker {
            config,
            context,
            partitions: LocalPartitions::new(Arc::clone(&engine), Arc::clone(&tier)),
            peers: Peers::new(
                Arc::clone(&engine.connections),
                Arc::clone(&engine.metadata),
                Arc::clone(&answers),
            ),
            engine,
            controller,
            tier,
            answers,
            answers_internal: ByteBudget::new(limits.fetch_answers_bytes),
            disk_reads: ByteBudget::new(limits.disk_reads_bytes),
            session_memory: SessionMemory::new(limits.fetch_sessions_bytes),
            in_flight: ByteBudget::new(limits.in_flight_bytes),
            deliveries: Deliveries::default(),
            refusal_listener: OnceLock::new(),
            last_set_aside: Default::default(),
            producer_ids: Mutex::default(),
        }
    }

    /// Sets who is told of refused writes without acks. Only the first call has an effect.
    pub fn on_refusal_without_acks(&self, listener: RefusalListener) {
        self.refusal_listener.get_or_init(|| listener);
    }

    /// Reports the refusal of a write without acks. No answer shows it.
    pub(crate) fn refused_without_acks(&self, error: &ApiError) {
        if let Some(listener) = self.refusal_listener.get() {
            listener(error);
        }
    }

    /// A producer id that nobody uses. The ids come from blocks that the controllers allocate.
    pub fn new_producer_id(&self, within: Duration) -> CallFuture<'_, ProducerId> {
        Box::pin(async move {
            let mut unused = self.producer_ids.lock().await;
            // A block from before the ids began at a random number can have those of mirrored producers.
            let has_skipped = self.engine.metadata.image().next_producer_id() >= FIRST_DISTINCT_PRODUCER_ID;
            if unused.is_empty() || (has_skipped && unused.start < FIRST_DISTINCT_PRODUCER_ID) {
                *unused = self.controller.allocate_producer_ids(self.config.node_id, within).await?;
            }
            let message = "the controllers sent an empty block of producer ids";
            unused.next().map(ProducerId).ok_or_else(|| ApiError::new(ErrorCode::Internal, message))
        })
    }

    /// Waits until there is memory for a read of `max_bytes` from a disk. Keep the charge as long as its
    /// buffer.
    pub async fn room_for_disk_read(&self, max_bytes: usize) -> Charge {
        self.disk_reads.room().await;
        self.disk_reads.charge(max_bytes.max(MIN_DISK_READ_BYTES))
    }

    /// When a call must give up waiting. `deadline` is the time by which its answer must be sent, if it has a
    /// deadline.
    pub fn until(&self, deadline: Option<Instant>) -> Instant {
        self.config.until(deadline)
    }

    /// Waits until this broker's metadata is as new as that of the controllers was when this call began.
    /// Returns `false` if that cannot be confirmed. Takes at most two seconds, whatever the controllers do.
    pub async fn wait_for_current_metadata(&self) -> bool {
        match self.controller.current_version().await {
            Ok(version) => {
                let mut versions = self.engine.metadata.watch();
                let here = versions.wait_for(|here| *here >= version);
                matches!(tokio::time::timeout(METADATA_TIMEOUT, here).await, Ok(Ok(_)))
            }
            Err(error) => {
                tracing::debug!(%error, "the controllers do not confirm the metadata");
                false
            }
        }
    }

    /// Whether the controllers confirm that this broker still leads the partition in this epoch. No other
    /// broker has then led it since the epoch began. Takes at most two seconds.
    pub async fn still_leads(&self, partition: &Partition, epoch: LeaderEpoch) -> bool {
        let at = partition.topic_partition();
        let leads = || {
            let image = self.engine.metadata.image();
            let state = image.topic(at.topic.as_str()).and_then(|topic| topic.partition(at.partition));
            state.is_some_and(|state| state.leader == self.config.node_id && state.leader_epoch == epoch)
        };
        self.wait_for_current_metadata().await
            && leads()
            && partition.leading().is_some_and(|role| role.leader_epoch == epoch)
    }

    /// Waits until the partitions on this broker have applied a version of the metadata, so that a caller
    /// can use its change here at once.
    pub async fn wait_applied(&self, version: u64, until: Instant) -> Result<(), ApiError> {
        let mut versions = self.engine.replicas.watch();
        let wanted = MetadataVersion(version);
        let applied = tokio::select! {
            applied = versions.wait_for(|applied| *applied >= wanted) => applied.is_ok(),
            () = tokio::time::sleep_until(until) => false,
            () = self.engine.shutdown.triggered() => return Err(errors::shutting_down()),
        };
        if applied {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::RequestTimedOut,
            "the change was made, but this broker has not applied it in time; check the result before you retry",
        ))
    }
}

/// The time from now until `until`; zero if it has passed.
pub fn time_left(until: Instant) -> Duration {
    until.saturating_duration_since(Instant::now())
}
