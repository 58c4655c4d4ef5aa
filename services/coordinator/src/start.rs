//! Starts and stops a coordinator.
//!
//! ```text
//!   start:    watch metadata ─► open port ─► register ─► serve the shards that the metadata assigns
//!   shutdown: move the shards to others ─► drain open calls
//! ```

use crate::config::CoordinatorConfig;
use crate::error::{CoordinatorError, ServeError, StartError};
use crate::exchange;
use crate::lag::LagSnapshot;
use crate::leaders::Leaders;
use crate::leases::follow_leases;
use crate::mailboxes::MarkerSender;
use crate::membership::{Heartbeats, Identity, Membership, register};
use crate::metrics::CoordinatorSource;
use crate::node::Node;
use crate::seams::CoordinatorSeams;
use futures_util::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_controller_client::{ClusterClock, Controllers, MetadataStore, Timing, watch_metadata};
use thalweg_metadata::MetadataImage;
use thalweg_runtime::observe::Registry;
use thalweg_runtime::{CallMetrics, Dialer, Shutdown, Supervisor};
use thalweg_types::feature_level::MIN_SERVING_LEVEL;
use tokio::time::Instant;

/// How long the parts of a coordinator that failed to start may take to stop.
const FAILED_START_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a shutdown checks whether all shards are gone.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Starts coordinators.
#[derive(Debug)]
pub struct Coordinator;

/// A running coordinator.
pub struct CoordinatorHandle {
    listen: SocketAddr,
    node: Arc<Node>,
    calls: CallMetrics,
    supervisor: Supervisor,
}

/// Runs a coordinator on the machine's clock and network until `shutdown`.
pub async fn serve(config: CoordinatorConfig, shutdown: Shutdown) -> Result<(), ServeError> {
    Ok(Coordinator::start(config, shutdown).await?.join().await?)
}

impl Coordinator {
    /// Starts a coordinator on the machine's clock and network. Returns once it is registered and accepts
    /// calls.
    pub async fn start(
        config: CoordinatorConfig,
        shutdown: Shutdown,
    ) -> Result<CoordinatorHandle, StartError> {
        config.validate()?;
        let seams = CoordinatorSeams::machine(&config)?;
        Coordinator::start_with(config, seams, shutdown).await
    }

    /// Like [`Coordinator::start`], but with a given clock and network.
    ///
    /// `shutdown` stops the coordinator cleanly: its shards move to others first. Dropping everything
    /// simulates a crash.
    pub fn start_with(
        config: CoordinatorConfig,
        seams: CoordinatorSeams,
        shutdown: Shutdown,
    ) -> BoxFuture<'static, Result<CoordinatorHandle, StartError>> {
        // The future is boxed, so that it is compiled in this crate and not in each caller.
        Box::pin(Coordinator::start_inner(config, seams, shutdown))
    }

    async fn start_inner(
        config: CoordinatorConfig,
        seams: CoordinatorSeams,
        shutdown: Shutdown,
    ) -> Result<CoordinatorHandle, StartError> {
        config.validate()?;
        // The parts have their own shutdown. If a part fails, only this coordinator stops. And the parts
        // keep running while the shards move to others.
        let supervisor = Supervisor::new(Shutdown::new());
        let controlled_shutdown = Arc::new(OnceLock::new());
        supervisor
            .spawn("stop", stop(shutdown, supervisor.shutdown().clone(), Arc::clone(&controlled_shutdown)));
        let started = start(config, seams, &supervisor, &controlled_shutdown).await;
        if started.is_err() {
            supervisor.shutdown().trigger();
            let _ = supervisor.join(FAILED_START_TIMEOUT).await;
        }
        started
    }
}

impl std::fmt::Debug for CoordinatorHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CoordinatorHandle").field("listen", &self.listen).finish_non_exhaustive()
    }
}

impl CoordinatorHandle {
    /// The address that brokers connect to.
    pub fn listen_addr(&self) -> SocketAddr {
        self.listen
    }

    /// The cluster's metadata as this coordinator knows it.
    pub fn metadata(&self) -> &Arc<MetadataStore> {
        &self.node.metadata
    }

    /// The last measured lag of the groups that are served here. Empty before the first measurement.
    pub fn lag(&self) -> Arc<LagSnapshot> {
        self.node.lag.snapshot()
    }

    /// The number of shards that are loaded and served here.
    pub fn shards_served(&self) -> usize {
        self.node.served_count()
    }

    /// Registers the metrics of the shards, groups and calls.
    pub fn observe(&self, registry: &Registry) {
        let id = self.node.config.node_id;
        registry.add("coordinator", id, CoordinatorSource::new(&self.node));
        registry.add("coordinator", id, self.calls.source("internal"));
    }

    /// Waits until the coordinator has stopped, because of its shutdown or because a part failed.
    pub async fn join(self) -> Result<(), CoordinatorError> {
        let ended = self.supervisor.join(self.node.config.intervals.shutdown).await;
        if self.node.metadata.is_outdated() {
            return Err(CoordinatorError::OtherHistory);
        }
        ended?;
        tracing::info!(coordinator = %self.node.config.node_id, "coordinator stopped");
        Ok(())
    }
}

/// Moves the shards of a registered coordinator to others before it stops.
#[derive(Debug)]
struct ControlledShutdown {
    node: Arc<Node>,
    within: Duration,
}

impl ControlledShutdown {
    async fn run(&self) {
        let membership = &self.node.membership;
        tracing::info!(coordinator = %membership.id, "stopping: asking the cluster to move the shards");
        membership.stop.send_replace(true);
        let mut may_shutdown = membership.may_shutdown.subscribe();
        let shards_gone = async {
            // The sender lives as long as this process.
            let _ = may_shutdown.wait_for(|may| *may).await;
            // The permission to stop can arrive before the metadata with the new owners. Wait for it, so that
            // callers are told who serves the shards.
            while self.node.shard_count() > 0 {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        if tokio::time::timeout(self.within, shards_gone).await.is_err() {
            tracing::warn!(coordinator = %membership.id, "stopping although the cluster has not let go");
        }
    }
}

/// Waits for `asked`, moves the shards to others if the coordinator was registered, and triggers `parts`.
/// Returns early if the parts end on their own.
async fn stop(asked: Shutdown, parts: Shutdown, controlled_shutdown: Arc<OnceLock<ControlledShutdown>>) {
    tokio::select! {
        () = asked.triggered() => {}
        () = parts.triggered() => return,
    }
    if let Some(controlled_shutdown) = controlled_shutdown.get() {
        tokio::select! {
            () = controlled_shutdown.run() => {}
            () = parts.triggered() => {}
        }
    }
    parts.trigger();
}

async fn start(
    config: CoordinatorConfig,
    seams: CoordinatorSeams,
    supervisor: &Supervisor,
    controlled_shutdown: &OnceLock<ControlledShutdown>,
) -> Result<CoordinatorHandle, StartError> {
    let metadata = Arc::new(MetadataStore::new());
    let started = start_with(config, seams, supervisor, controlled_shutdown, Arc::clone(&metadata)).await;
    started.map_err(|error| if metadata.is_outdated() { StartError::OtherHistory } else { error })
}

async fn start_with(
    config: CoordinatorConfig,
    seams: CoordinatorSeams,
    supervisor: &Supervisor,
    controlled_shutdown: &OnceLock<ControlledShutdown>,
    metadata: Arc<MetadataStore>,
) -> Result<CoordinatorHandle, StartError> {
    let shutdown = supervisor.shutdown().clone();
    let intervals = config.intervals;
    let CoordinatorSeams { clock, dialer, incoming, address } = seams;
    let clock = Arc::new(ClusterClock::new(clock));
    let controllers = Arc::new(controllers(&config, dialer.clone())?);
    let watching = watch_metadata(Arc::clone(&controllers), Arc::clone(&metadata));
    let stopped = shutdown.clone();
    supervisor.spawn_critical("metadata-watch", async move {
        tokio::select! {
            other_history = watching => Err(other_history),
            () = stopped.triggered() => Ok(()),
        }
    });
    let late = || StartError::NoMetadata { controllers: config.controllers.clone(), within: intervals.start };
    let can_serve = |image: &MetadataImage| image.feature_level() >= MIN_SERVING_LEVEL;
    let image = wait_for(&metadata, &shutdown, intervals.start, can_serve)
        .await?
        .ok_or_else(|| metadata.level_too_low().map_or_else(late, StartError::UnsupportedLevel))?;
    let cluster_id = image.cluster_id().cloned().ok_or_else(late)?;
    if let Some(wanted) = config.cluster_id.as_ref().filter(|wanted| **wanted != cluster_id) {
        return Err(StartError::OtherCluster { found: cluster_id, wanted: wanted.clone() });
    }

    let who = Identity {
        id: config.node_id,
        cluster_id: cluster_id.0.to_string(),
        incarnation: rand::random(),
        endpoint: config.advertise.clone().unwrap_or_else(|| advertised(address)),
        rack: config.rack.clone(),
    };
    let membership = Arc::new(Membership::new(config.node_id));
    let leaders = Arc::new(Leaders::new(dialer, Arc::clone(&metadata)));
    let (markers, orders) = MarkerSender::new();
    let node = Arc::new(Node::new(
        config,
        who.endpoint.clone(),
        Arc::clone(&clock),
        Arc::clone(&metadata),
        Arc::clone(&membership),
        Arc::clone(&controllers),
        leaders,
        markers,
        shutdown.clone(),
    ));
    // Start the server before registering: brokers may call as soon as they see the registration.
    let server = exchange::server(&node)?;
    let calls = server.metrics();
    supervisor.spawn_critical("server", server.serve(incoming, shutdown.clone()));
    let registered = tokio::select! {
        registered = register(&controllers, &who, &membership, intervals.start) => registered?,
        () = shutdown.triggered() => return Err(StartError::Stopped),
    };
    let id = who.id;
    let _ = controlled_shutdown
        .set(ControlledShutdown { node: Arc::clone(&node), within: intervals.controlled_shutdown });
    let beats = Heartbeats::new(controllers, Arc::clone(&metadata), membership, intervals, who, clock);
    supervisor.spawn_critical("heartbeats", beats.run(shutdown.clone()));
    supervisor.spawn_critical("leases", follow_leases(Arc::clone(&node)));
    supervisor.spawn_critical("markers", crate::markers::run(Arc::clone(&node), orders));
    supervisor.spawn_critical("lag", crate::lag_monitor::update_snapshots(Arc::clone(&node)));
    wait_for(&metadata, &shutdown, intervals.start, |image| image.version() >= registered)
        .await?
        .ok_or_else(|| StartError::NoMetadata {
            controllers: node.config.controllers.clone(),
            within: intervals.start,
        })?;
    tracing::info!(coordinator = %id, listen = %address, "coordinator ready");
    Ok(CoordinatorHandle { listen: address, node, calls, supervisor: supervisor.clone() })
}

fn controllers(config: &CoordinatorConfig, dialer: Dialer) -> Result<Controllers, StartError> {
    let intervals = &config.intervals;
    let timing = Timing {
        call: intervals.controller_call,
        session_answer: intervals.heartbeat_timeout,
        backoff: intervals.backoff(),
    };
    let dial = move |address: &str| dialer.channel(address).map_err(|error| error.to_string());
    let wrong = |problem| crate::config::ConfigError { setting: "controllers", problem };
    Ok(Controllers::new(&config.controllers, Arc::new(dial), timing).map_err(wrong)?)
}

/// Waits for an image for which `wanted` returns true. `None` if it does not arrive in time.
async fn wait_for(
    metadata: &MetadataStore,
    shutdown: &Shutdown,
    within: Duration,
    wanted: impl Fn(&MetadataImage) -> bool,
) -> Result<Option<Arc<MetadataImage>>, StartError> {
    let deadline = Instant::now() + within;
    let mut versions = metadata.watch();
    loop {
        let image = metadata.snapshot();
        if wanted(&image) {
            return Ok(Some(image));
        }
        if let Some(why) = metadata.unsupported() {
            return Err(StartError::UnsupportedLevel(why));
        }
        tokio::select! {
            changed = versions.changed() => if changed.is_err() { return Err(StartError::Stopped) },
            () = tokio::time::sleep_until(deadline) => return Ok(None),
            () = shutdown.triggered() => return Err(StartError::Stopped),
        }
    }
}

/// The default address for brokers: the listener's address, or the loopback address if it listens on all
/// addresses.
fn advertised(listen: SocketAddr) -> String {
    if listen.ip().is_unspecified() {
        let loopback = SocketAddr::from(([127, 0, 0, 1], listen.port()));
        tracing::warn!(%listen, advertised = %loopback, "no address to advertise was given; others cannot connect");
        return loopback.to_string();
    }
    listen.to_string()
}
