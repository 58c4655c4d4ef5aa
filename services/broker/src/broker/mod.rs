//! The lifecycle of a broker: start, serve, stop.
//!
//! ```text
//!   ports ─► watch metadata ─► open logs ─► register ─► reconcile ─► unfenced ─► serve
//!   shutdown ─► controlled shutdown (leaderships move) ─► drain ─► close logs
//! ```
//! The broker opens its logs only after it knows the cluster's id, because it must refuse the data directory
//! of another cluster. It deletes no log before the metadata contains its registration, because an older
//! image can lack a topic that exists.

mod error;
mod seams;
mod start;
mod stop;

pub use error::{BrokerError, ServeError, StartError};
pub use seams::{BrokerSeams, Port, WallClock};

use crate::config::BrokerConfig;
use crate::kafka::metrics::KafkaMetrics;
use crate::metrics::BrokerSource;
use crate::parts::Parts;
use futures_util::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_controller_client::MetadataStore;
use thalweg_partition::replicas::ReplicaManager;
use thalweg_partition::storage::Storage;
use thalweg_runtime::observe::Registry;
use thalweg_runtime::{CallMetrics, Shutdown, Supervisor, blocking};
use thalweg_types::Clock;

/// The broker service.
#[derive(Debug)]
pub struct Broker;

/// A running broker.
pub struct BrokerHandle {
    listen: SocketAddr,
    internal_listen: SocketAddr,
    kafka_listen: Option<SocketAddr>,
    http_listen: Option<SocketAddr>,
    parts: Arc<Parts>,
    calls: Vec<(&'static str, CallMetrics)>,
    kafka_metrics: Arc<KafkaMetrics>,
    supervisor: Supervisor,
}

impl std::fmt::Debug for BrokerHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BrokerHandle").field("listen", &self.listen).finish_non_exhaustive()
    }
}

/// Runs a broker on the machine's clock, disks and network until `shutdown` is triggered.
pub async fn serve(config: BrokerConfig, shutdown: Shutdown) -> Result<(), ServeError> {
    let seams = BrokerSeams::machine(&config)?;
    let broker = Broker::start_with(config, seams, shutdown).await?;
    Ok(broker.join().await?)
}

impl Broker {
    /// Starts a broker on the machine's network. Returns once the broker is registered, has opened its
    /// partitions and serves calls.
    pub async fn start(
        config: BrokerConfig,
        clock: Arc<dyn Clock>,
        storage: Arc<dyn Storage>,
        shutdown: Shutdown,
    ) -> Result<BrokerHandle, StartError> {
        config.validate()?;
        // Open the ports first: the broker registers their addresses, and clients connect to those.
        let seams = BrokerSeams::new(&config, clock, storage)?;
        Broker::start_with(config, seams, shutdown).await
    }

    /// Starts a broker with the given clock, disks and network. Returns once the broker is registered, has
    /// opened its partitions and serves calls.
    ///
    /// `shutdown` starts a controlled shutdown, which moves the leaderships first. To simulate a crash, drop
    /// everything instead.
    pub fn start_with(
        config: BrokerConfig,
        seams: BrokerSeams,
        shutdown: Shutdown,
    ) -> BoxFuture<'static, Result<BrokerHandle, StartError>> {
        // Boxed, so that the broker is compiled in this crate and not in each caller.
        Box::pin(Broker::start_tasks(config, seams, shutdown))
    }

    async fn start_tasks(
        config: BrokerConfig,
        seams: BrokerSeams,
        shutdown: Shutdown,
    ) -> Result<BrokerHandle, StartError> {
        // The tasks get a shutdown of their own. So a failed task ends this broker and not the whole
        // process, and the tasks keep running during the controlled shutdown.
        let supervisor = Supervisor::new(Shutdown::new());
        let controlled_shutdown = Arc::new(OnceLock::new());
        supervisor.spawn(
            "stop",
            stop::run(shutdown, supervisor.shutdown().clone(), Arc::clone(&controlled_shutdown)),
        );
        let started = start::start(config, seams, &supervisor, &controlled_shutdown).await;
        if started.is_err() {
            supervisor.shutdown().trigger();
            let _ = supervisor.join(FAILED_START_TIMEOUT).await;
        }
        started
    }
}

/// How long the tasks of a broker that failed to start may take to end.
const FAILED_START_TIMEOUT: Duration = Duration::from_secs(5);

// === impl BrokerHandle ===

impl BrokerHandle {
    /// The address of the port for Kafka's protocol, if it is open.
    pub fn kafka_listen_addr(&self) -> Option<SocketAddr> {
        self.kafka_listen
    }

    /// The address of the port for the web console and the HTTP API, if it is open.
    pub fn http_listen_addr(&self) -> Option<SocketAddr> {
        self.http_listen
    }

    /// The address that clients connect to.
    pub fn listen_addr(&self) -> SocketAddr {
        self.listen
    }

    /// The address that other services connect to.
    pub fn internal_addr(&self) -> SocketAddr {
        self.internal_listen
    }

    /// This broker's copy of the cluster's metadata.
    pub fn metadata(&self) -> &Arc<MetadataStore> {
        &self.parts.engine.metadata
    }

    /// The replicas on this broker.
    pub fn replicas(&self) -> &Arc<ReplicaManager> {
        &self.parts.engine.replicas
    }

    /// Adds the metrics of the broker and of its calls to `registry`.
    pub fn observe(&self, registry: &Registry) {
        let id = self.parts.config.node_id;
        registry.add("broker", id, BrokerSource::new(&self.parts));
        for (port, calls) in &self.calls {
            registry.add("broker", id, calls.source(port));
        }
        if self.kafka_listen.is_some() {
            registry.add("broker", id, self.kafka_metrics.clone());
        }
    }

    /// Waits until the broker has stopped, either because its shutdown was triggered or because a task
    /// failed. The order is: controlled shutdown, end of calls and streams, closing of the logs.
    pub async fn join(self) -> Result<(), BrokerError> {
        let BrokerHandle { parts, supervisor, .. } = self;
        let within = parts.config.intervals.shutdown;
        let ended = supervisor.join(within).await;
        let (logs, epoch) = (Arc::clone(parts.engine.replicas.logs()), parts.controller.epoch());
        let (replicas, clock) = (Arc::clone(&parts.engine.replicas), Arc::clone(&parts.engine.clock));
        let closing = blocking::run(move || {
            logs.compare_clock(clock.now(), clock.latest());
            replicas.save_metadata();
            logs.close(epoch)
        });
        let closed = match tokio::time::timeout(within, closing).await {
            // The next start checks the logs, as after a crash. No acknowledged record is lost.
            Ok(Ok(Err(error))) if error.is_full() => {
                tracing::warn!(%error, "the logs were not closed cleanly, because the disk is full");
                Ok(())
            }
            Ok(Ok(closed)) => closed.map_err(BrokerError::from),
            Ok(Err(error)) => {
                tracing::error!(%error, "closing the logs panicked");
                Ok(())
            }
            Err(_) => Err(BrokerError::CloseTimedOut(within)),
        };
        if parts.engine.metadata.is_outdated() {
            closed?;
            return Err(BrokerError::OtherHistory);
        }
        // Return the error that ended the broker before the error from closing the logs. The second often
        // follows from the first: the log of a failed disk cannot be closed either.
        ended?;
        closed?;
        tracing::info!(broker = %parts.config.node_id, "broker stopped");
        Ok(())
    }
}
