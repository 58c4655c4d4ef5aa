//! The controller service: the cluster's metadata, kept by a Raft group.
//!
//! ```text
//!   AdminService, ControllerService ─▶ Router ─▶ the leading controller
//!                                        │ here
//!                                        ▼
//!                          Quorum::propose ─▶ raft ─▶ MetadataStateMachine::apply ─▶ image + feed
//!                                              ║                                         │
//!                        RaftService, other controllers                                  │
//!   brokers ◀── WatchImage: a snapshot, then the committed commands ◀───────────────────┘
//! ```
//! The leading controller also runs the background tasks: it fences brokers and coordinators, moves replicas
//! and leaders, creates the internal topics, and records the controllers' addresses.
#![forbid(unsafe_code)]

mod add_replicas;
mod background;
mod balancer;
mod broker_heartbeats;
mod config;
mod coordinator_heartbeats;
mod counters;
mod disk;
mod error;
mod feed;
mod history;
pub mod metrics;
mod peers;
mod process_kind;
mod producer_ids;
mod quorum;
mod readiness;
mod recovery;
mod reports;
mod reserve;
mod router;
mod seams;
mod service;
mod session_stream;
mod session_tracker;
mod sessions;
mod state_machine;
mod transport;
mod unregister;

pub use config::{
    BROKER_SESSION, COORDINATOR_SESSION, ControllerConfig, DEFAULT_PARTITIONS, DRAIN,
    OFFSETS_TOPIC_PARTITIONS, OFFSETS_TOPIC_REPLICATION_FACTOR, SESSION_GRACE, TRANSACTIONS_TOPIC_PARTITIONS,
    TRANSACTIONS_TOPIC_REPLICATION_FACTOR, Voter, VoterError,
};
pub use error::{ControllerError, StartError};
pub use seams::{ControllerSeams, ControllerStore};

use background::BackgroundTasks;
use background::internal_topics::{InternalTopic, TopicsOnDemand};
use balancer::Balancer;
use broker_heartbeats::BrokerHeartbeats;
use coordinator_heartbeats::CoordinatorHeartbeats;
use disk::Disk;
use futures_util::future::BoxFuture;
use metrics::ControllerSource;
use peers::Peers;
use quorum::Quorum;
use recovery::Recoveries;
use reports::Reports;
use reserve::{Reserve, ReservedStore};
use router::Router;
use service::admin::Admin;
use service::internal::Internal;
use service::{Features, Voters};
use session_tracker::SessionTracker;
use state_machine::{MetadataStateMachine, Published};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::internal::v1::controller_service_server::ControllerServiceServer;
use thalweg_proto::internal::v1::raft_service_server::RaftServiceServer;
use thalweg_proto::v1::admin_service_server::AdminServiceServer;
use thalweg_raft::{RaftConfig, RaftNode, RaftStatus, RaftStore};
use thalweg_runtime::observe::Registry;
use thalweg_runtime::{CallMetrics, GrpcServer, Shutdown, Supervisor, SystemClock, blocking};
use thalweg_types::{ClusterId, Endpoint, NodeId};
use tokio::sync::watch;
use transport::{GrpcTransport, Links, Receiver};

/// How long the tasks may take to end after the server has drained.
const STOP_GRACE: Duration = Duration::from_secs(5);
/// How long a leader that stops waits for another controller to take over.
const HAND_OVER: Duration = Duration::from_secs(1);

/// A running controller.
pub struct Controller {
    supervisor: Supervisor,
    listen: SocketAddr,
    node_id: NodeId,
    quorum: Quorum,
    balancer: Arc<Balancer>,
    calls: CallMetrics,
    status: watch::Receiver<RaftStatus>,
    ready: watch::Receiver<bool>,
}

impl Controller {
    /// Opens the store, joins the Raft group and starts the server. Returns when the port is open. The group
    /// may still be electing a leader then.
    pub async fn start(config: ControllerConfig, shutdown: Shutdown) -> Result<Controller, StartError> {
        config.check()?;
        let seams = ControllerSeams::real(config.listen)?.with_tls(config.tls.as_ref());
        Controller::start_with(config, seams, shutdown).await
    }

    /// Like [`Controller::start`], but with a given network and disk. Ignores `config.listen`.
    pub fn start_with(
        config: ControllerConfig,
        seams: ControllerSeams,
        shutdown: Shutdown,
    ) -> BoxFuture<'static, Result<Controller, StartError>> {
        // The future is boxed, so that it is compiled in this crate and not in each caller.
        Box::pin(Controller::start_inner(config, seams, shutdown))
    }

    async fn start_inner(
        config: ControllerConfig,
        seams: ControllerSeams,
        shutdown: Shutdown,
    ) -> Result<Controller, StartError> {
        config.check()?;
        let ControllerSeams { dialer, incoming, address, store } = seams;
        let own = advertised(&config, address)?;
        let reserve =
            Arc::new(if store.is_on_disk() { Reserve::of(&config.data_dir) } else { Reserve::none() });
        let disk = Disk::of(Arc::clone(&reserve));
        let runtime = tokio::runtime::Handle::current();

        let open = {
            let (config, dialer) = (config.clone(), dialer.clone());
            move || -> Result<_, StartError> {
                // `Links` spawns tasks on the current runtime. This closure may run on another thread, so
                // enter the runtime first.
                let _runtime = runtime.enter();
                let store = store.open(&config.data_dir, config.node_id)?;
                check_cluster(&config, store.identity().cluster_id.as_ref())?;
                let store = ReservedStore::new(store, Arc::clone(&reserve));
                reserve.fill();
                let published = Published::new(store.identity().cluster_id.clone());
                let peers = Arc::new(Peers::new(config.node_id, own, &config.voters, Arc::clone(&published)));
                let links = Links::new(dialer, Arc::clone(&peers), Arc::clone(&published), config.founding());
                let machine = MetadataStateMachine::new(Arc::clone(&published));
                let mut raft = RaftConfig::new(config.node_id, config.founding());
                raft.tick = config.raft_tick;
                raft.first_term = u64::try_from(SystemClock.now_millis()).unwrap_or(0);
                let (node, handle) = RaftNode::start(raft, store, machine, GrpcTransport::new(&links))?;
                links.attach(handle.clone());
                Ok((node, handle, published, peers, links))
            }
        };
        let opened = blocking::run(open).await;
        let (node, handle, published, peers, links) =
            opened.map_err(|error| StartError::Interrupted(error.to_string()))??;

        let status = handle.status();
        let quorum = Quorum::new(handle, published, disk);
        let router = Router::new(quorum.clone(), Arc::clone(&peers), dialer.clone());
        let (brokers, coordinators) =
            (SessionTracker::new(quorum.clone()), SessionTracker::new(quorum.clone()));
        let reports = Reports::default();
        let balancer =
            Balancer::new(Arc::clone(quorum.published()), reports.clone(), config.balance_limits());
        let voters = Voters::new(quorum.clone(), Arc::clone(&peers), config.catch_up, dialer);
        let features = Arc::new(Features::new(
            quorum.clone(),
            Arc::clone(&peers),
            voters.clone(),
            brokers.clone(),
            coordinators.clone(),
        ));
        let recoveries = Recoveries::new(quorum.clone());
        let on_demand = TopicsOnDemand {
            transactions: InternalTopic::transactions(&config),
            schemas: InternalTopic::schemas(&config),
            delayed: InternalTopic::delayed(&config),
        };
        // The server stops only after leadership was handed over, so that calls are answered until then.
        let serving = Shutdown::new();
        let server = GrpcServer::builder("controller")
            .service(AdminServiceServer::new(Admin::new(
                quorum.clone(),
                router.clone(),
                voters.clone(),
                Arc::clone(&features),
                recoveries.clone(),
                Arc::clone(&balancer),
                &config,
            )))
            .service(
                ControllerServiceServer::new(
                    Internal::new(
                        router.clone(),
                        BrokerHeartbeats::new(brokers.clone(), reports.clone(), Arc::clone(&balancer)),
                        CoordinatorHeartbeats::new(coordinators.clone()),
                        voters.clone(),
                        Arc::clone(&features),
                        recoveries.clone(),
                        on_demand.clone(),
                        serving.clone(),
                    )
                    .with_offsets_topic_replicas(config.offsets_topic_replication_factor)
                    .with_old_data(config.cluster_id.is_some()),
                )
                // A broker's report names all partitions that the broker has.
                .max_decoding_message_size(router::MAX_ANSWER_BYTES),
            )
            .service(RaftServiceServer::new(Receiver::new(links, serving.clone())))
            .descriptors(thalweg_proto::FILE_DESCRIPTOR_SET)
            .build()?;

        let (node_id, calls, observed) = (config.node_id, server.metrics(), quorum.clone());
        let supervisor = Supervisor::new(shutdown.clone());
        let (health, joins, is_ready) = (server.health(), config.join, watch::Sender::new(false));
        let ready = is_ready.subscribe();
        health.set_all_not_serving().await;
        if blocking::is_inline() {
            supervisor.spawn_critical("raft", node.run());
        } else {
            supervisor.spawn_critical("raft", node.spawn_thread()?.join());
        }
        supervisor.spawn_critical(
            "history",
            history::check_metadata_history(quorum.clone(), router, shutdown.clone()),
        );
        let background = BackgroundTasks::new(
            quorum.clone(),
            peers,
            brokers,
            coordinators,
            reports,
            Arc::clone(&balancer),
            voters,
            features,
            recoveries,
            on_demand,
            config,
        );
        supervisor.spawn_critical("background tasks", background.run(shutdown.clone()));
        supervisor.spawn("readiness", {
            let (quorum, shutdown) = (quorum.clone(), shutdown.clone());
            async move {
                tokio::select! {
                    () = readiness::caught_up(&quorum, joins) => {}
                    () = shutdown.triggered() => return,
                }
                tracing::info!(node = %node_id, "controller ready");
                health.set_all_serving().await;
                is_ready.send_replace(true);
            }
        });
        supervisor.spawn_critical("hand-over at shutdown", {
            let (quorum, serving) = (quorum.clone(), serving.clone());
            async move {
                shutdown.triggered().await;
                hand_over(&quorum).await;
                serving.trigger();
            }
        });
        supervisor.spawn_critical("controller server", async move {
            let served = server.serve(incoming, serving).await;
            // Stop the Raft node after the server: calls that are still being answered may need it.
            quorum.shutdown();
            served
        });
        tracing::info!(node = %node_id, listen = %address, "controller serves");
        Ok(Controller {
            supervisor,
            listen: address,
            node_id,
            quorum: observed,
            balancer,
            calls,
            status,
            ready,
        })
    }

    /// The address at which services reach this controller.
    pub fn listen_addr(&self) -> SocketAddr {
        self.listen
    }

    /// Registers the metrics of the Raft group, the cluster and the calls.
    pub fn observe(&self, registry: &Registry) {
        let source =
            Arc::new(ControllerSource { quorum: self.quorum.clone(), balancer: Arc::clone(&self.balancer) });
        registry.add("controller", self.node_id, source);
        registry.add("controller", self.node_id, self.calls.source("internal"));
    }

    /// The state of the Raft group as this controller sees it. The channel closes when the Raft node ends.
    pub fn status(&self) -> watch::Receiver<RaftStatus> {
        self.status.clone()
    }

    /// Waits until the metadata holds everything that the group had committed when this controller started.
    /// Never completes if the controller stops before that.
    pub fn ready(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut ready = self.ready.clone();
        async move {
            if ready.wait_for(|ready| *ready).await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Waits until the controller has stopped. An error names the task that failed.
    pub async fn join(self) -> Result<(), ControllerError> {
        self.supervisor.join(HAND_OVER + DRAIN + STOP_GRACE).await?;
        tracing::info!("controller stopped");
        Ok(())
    }
}

/// Refuses a data folder that belongs to another cluster than `config.cluster_id`.
fn check_cluster(config: &ControllerConfig, found: Option<&ClusterId>) -> Result<(), StartError> {
    match (&config.cluster_id, found) {
        (Some(wanted), Some(found)) if wanted != found => Err(StartError::OtherCluster {
            path: config.data_dir.clone(),
            found: found.clone(),
            wanted: wanted.clone(),
        }),
        _ => Ok(()),
    }
}

/// The address at which the other controllers reach this one.
fn advertised(config: &ControllerConfig, address: SocketAddr) -> Result<Endpoint, StartError> {
    let listed = || config.voters.iter().find(|voter| voter.id == config.node_id);
    if let Some(endpoint) = config.advertise.clone().or_else(|| listed().map(|voter| voter.endpoint.clone()))
    {
        return Ok(endpoint);
    }
    if address.ip().is_unspecified() && config.join {
        let message =
            "a controller that joins and listens on all addresses must be told which one to advertise";
        return Err(StartError::Config(message.to_owned()));
    }
    Endpoint::new(&address.ip().to_string(), address.port())
        .map_err(|error| StartError::Config(format!("{address} cannot be advertised: {error}")))
}

/// Hands leadership to another voter before this controller stops, so that the group needs no election
/// timeout.
async fn hand_over(quorum: &Quorum) {
    let mut status = quorum.status();
    let has_successor = {
        let status = status.borrow();
        status.serving && status.voters.len() > 1
    };
    if has_successor && quorum.hand_over().await {
        // If no successor takes over in time, the other voters elect one after this controller has stopped.
        let _ = tokio::time::timeout(HAND_OVER, status.wait_for(|status| !status.serving)).await;
    }
}

/// Starts a controller and runs it until the shutdown.
pub async fn serve(config: ControllerConfig, shutdown: Shutdown) -> Result<(), ServeError> {
    Ok(Controller::start(config, shutdown).await?.join().await?)
}

/// Why [`serve`] ended.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The controller did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The controller stopped without being told to.
    #[error(transparent)]
    Run(#[from] ControllerError),
}
