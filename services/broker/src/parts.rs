//! [`Parts`]: puts the parts of a broker together. Each part gets only what it needs.

use crate::access::AccessControl;
use crate::byte_budget::ByteBudget;
use crate::config::BrokerConfig;
use crate::controller::{ControllerLink, Reports, tier_context};
use crate::coordinator::{CoordinatorStreams, Coordinators};
use crate::delay::Delays;
use crate::forward::Forwarder;
use crate::group::Groups;
use crate::local::Local;
use crate::local::flush_times::FlushTimes;
use crate::local::session_memory::SessionMemory;
use crate::operations::Operations;
use crate::peers::Peers;
use crate::produce::Writes;
use crate::queue::Queues;
use crate::schemas::Schemas;
use crate::transaction::Transactions;
use futures_util::FutureExt;
use std::sync::Arc;
use thalweg_client::controllers::{ClusterClock, MetadataStore};
use thalweg_partition::Engine;
use thalweg_partition::connections::Connections;
use thalweg_partition::repair::ScanCounts;
use thalweg_partition::replicas::{HandOverRequests, IsrChecks, ReplicaManager};
use thalweg_partition::tier::{BrokerTier, TierContext};
use thalweg_partition::upkeep::CleanerCounts;
use thalweg_runtime::{Dialer, Supervisor};

/// The parts of one broker. Only its start, its stop and its metrics see all of them.
pub struct Parts {
    /// The broker's configuration.
    pub config: Arc<BrokerConfig>,
    /// The partition engine.
    pub engine: Arc<Engine>,
    /// This broker's partitions and metadata.
    pub local: Arc<Local>,
    /// The parts that the reports to the controllers need.
    pub reports: Arc<Reports>,
    /// Who may do what.
    pub access: Arc<AccessControl>,
    /// The transactions.
    pub transactions: Arc<Transactions>,
    /// The consumer groups.
    pub groups: Arc<Groups>,
    /// The queues.
    pub queues: Arc<Queues>,
    /// The writes to partitions that this broker leads.
    pub writes: Arc<Writes>,
    /// What clients can ask for. The front ends get nothing else.
    pub operations: Arc<Operations>,
    /// Limits the bytes of incomplete messages on the ports for clients.
    pub half_received: Arc<ByteBudget>,
    /// Limits the bytes of incomplete messages on the internal port.
    pub half_received_internal: Arc<ByteBudget>,
    /// How long the syncs of each log directory take.
    pub flushes: FlushTimes,
    /// The counters of each log cleaner.
    pub cleaners: Vec<Arc<CleanerCounts>>,
    /// Opens connections to other services.
    pub dialer: Dialer,
}

impl Parts {
    /// What the uploads to the object store need. The store gets the schemas before the records that name them.
    pub fn uploads(&self) -> Arc<TierContext> {
        let schemas = Arc::clone(&self.writes.schemas);
        let save = move |store: Arc<BrokerTier>| {
            let schemas = Arc::clone(&schemas);
            async move { schemas.save(&store).await }.boxed()
        };
        Arc::new(TierContext {
            before_upload: Some(Box::new(save)),
            ..tier_context(&self.engine, &self.local.controller)
        })
    }

    /// Builds the parts. Starts no task.
    pub fn new(
        config: BrokerConfig,
        clock: Arc<ClusterClock>,
        controller: Arc<ControllerLink>,
        metadata: Arc<MetadataStore>,
        replicas: Arc<ReplicaManager>,
        dialer: Dialer,
        supervisor: &Supervisor,
    ) -> Arc<Parts> {
        let (config, shutdown) = (Arc::new(config), supervisor.shutdown().clone());
        let answers = ByteBudget::new(config.limits.fetch_answers_bytes);
        let flushes = FlushTimes::of(replicas.logs());
        let connections = Arc::new(Connections::new(dialer.clone()));
        let peers =
            Arc::new(Peers::new(Arc::clone(&connections), Arc::clone(&metadata), Arc::clone(&answers)));
        let streams = CoordinatorStreams::new(
            Arc::clone(&metadata),
            dialer.clone(),
            Arc::clone(&answers),
            shutdown.clone(),
        );
        let access = Arc::new(AccessControl::new(&config.access, Arc::clone(&metadata), Arc::clone(&clock)));
        let engine = Arc::new(Engine {
            me: config.node_id,
            metadata,
            replicas,
            clock,
            problems: Arc::default(),
            connections,
            isr_checks: IsrChecks::default(),
            hand_overs: HandOverRequests::default(),
            bulk_reads: Arc::default(),
            drop_damaged_records: config.drop_damaged_records.clone(),
            scanned: ScanCounts::default(),
            cross_rack: Default::default(),
            answer_grace: config.intervals.answer_grace,
            shutdown,
        });

        let reports = Arc::new(Reports {
            config: Arc::clone(&config),
            engine: Arc::clone(&engine),
            controller: Arc::clone(&controller),
        });
        let local = Arc::new(Local {
            config: Arc::clone(&config),
            engine: Arc::clone(&engine),
            tier: Arc::new(tier_context(&engine, &controller)),
            controller,
            answers: Arc::clone(&answers),
            disk_reads: ByteBudget::new(config.limits.disk_reads_bytes),
            session_memory: SessionMemory::new(config.limits.fetch_sessions_bytes),
            in_flight: ByteBudget::new(config.limits.in_flight_bytes),
            other_certificates: Default::default(),
            last_set_aside: Default::default(),
        });
        let coordinators =
            Arc::new(Coordinators { engine: Arc::clone(&engine), answers: Arc::clone(&answers), streams });
        let transactions = Arc::new(Transactions {
            config: Arc::clone(&config),
            engine: Arc::clone(&engine),
            answers: Arc::clone(&answers),
            local: Arc::clone(&local),
            coordinators: Arc::clone(&coordinators),
            peers: Arc::clone(&peers),
            access: Arc::clone(&access),
            marker_counts: Default::default(),
            producer_ids: Default::default(),
            producers: Default::default(),
        });
        let writes = Arc::new(Writes {
            config: Arc::clone(&config),
            engine: Arc::clone(&engine),
            in_flight: Arc::clone(&local.in_flight),
            access: Arc::clone(&access),
            transactions: Arc::clone(&transactions),
            schemas: Arc::new(Schemas::new(&local, &coordinators)),
            delays: Arc::new(Delays::new(&transactions, supervisor)),
            leases: Default::default(),
        });
        let forwarder = Arc::new(Forwarder {
            config: Arc::clone(&config),
            engine: Arc::clone(&engine),
            answers: Arc::clone(&answers),
            in_flight: Arc::clone(&writes.in_flight),
            peers,
            local: Arc::clone(&local),
            writes: Arc::clone(&writes),
            leader_reads: Default::default(),
        });
        let groups = Arc::new(Groups {
            config: Arc::clone(&config),
            engine: Arc::clone(&engine),
            answers,
            coordinators,
            transactions: Arc::clone(&transactions),
            forwarder: Arc::clone(&forwarder),
            member_streams: Default::default(),
            watches: Default::default(),
        });
        let queues = Arc::new(Queues::new(Arc::clone(&groups)));
        let operations = Operations::new(
            &local,
            &writes,
            &forwarder,
            &transactions,
            Arc::clone(&groups),
            Arc::clone(&queues),
            Arc::clone(&access),
        );
        Arc::new(Parts {
            operations: Arc::new(operations),
            half_received: ByteBudget::new(config.limits.half_received_bytes),
            half_received_internal: ByteBudget::new(config.limits.half_received_bytes),
            cleaners: (0..config.cleaner.threads).map(|_| Arc::default()).collect(),
            config,
            engine,
            local,
            reports,
            access,
            transactions,
            groups,
            queues,
            writes,
            flushes,
            dialer,
        })
    }
}
