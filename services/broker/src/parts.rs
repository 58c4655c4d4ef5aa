//! [`Parts`]: puts the parts of a broker together. Each part gets only what it needs.

use crate::access::AccessControl;
use crate::config::BrokerConfig;
use crate::controller::{ControllerLink, Reports, tier_context};
use crate::features::Features;
use crate::flush_times::FlushTimes;
use crate::health::warnings::SecurityWarnings;
use crate::operations::Operations;
use crate::stalls::Stalls;
use futures_util::FutureExt;
use std::sync::Arc;
use thalweg_backup::BackupSettings;
use thalweg_cluster_logs::LocalBroker;
use thalweg_controller_client::{ClusterClock, MetadataStore};
use thalweg_partition::Engine;
use thalweg_partition::connections::Connections;
use thalweg_partition::repair::ScanCounts;
use thalweg_partition::replicas::{HandOverRequests, IsrChecks, ReplicaManager};
use thalweg_partition::tier::{BrokerTier, TierContext};
use thalweg_partition::upkeep::CleanerCounts;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_runtime::{Dialer, Supervisor};

/// The parts of one broker. Only its start, its stop and its metrics see all of them.
pub struct Parts {
    /// The broker's configuration.
    pub config: Arc<BrokerConfig>,
    /// The partition engine.
    pub engine: Arc<Engine>,
    /// This broker's partitions and metadata.
    pub local: Arc<LocalBroker>,
    /// The parts that the reports to the controllers need.
    pub reports: Arc<Reports>,
    /// Who may do what.
    pub access: Arc<AccessControl>,
    /// The link to the controllers.
    pub controller: Arc<ControllerLink>,
    /// The cluster's logs, and the features on top of them.
    pub features: Features,
    /// The security warnings of `cluster health`.
    pub warnings: Arc<SecurityWarnings>,
    /// What clients can ask for. The front ends get nothing else.
    pub operations: Arc<Operations>,
    /// Limits the bytes of incomplete messages on the ports for clients.
    pub half_received: Arc<ByteBudget>,
    /// Limits the bytes of incomplete messages on the internal port.
    pub half_received_internal: Arc<ByteBudget>,
    /// How long the syncs of each log directory take.
    pub flushes: FlushTimes,
    /// The times in which this broker stood still.
    pub stalls: Arc<Stalls>,
    /// The counters of each log cleaner.
    pub cleaners: Vec<Arc<CleanerCounts>>,
    /// Opens connections to other services.
    pub dialer: Dialer,
}

/// What the parts need to reach other processes.
pub struct Outside {
    /// Opens connections to other servers.
    pub dialer: Dialer,
    /// The stores for backups.
    pub backups: BackupSettings,
}

impl Parts {
    /// What the uploads to the object store need. The store gets the schemas before the records that name them.
    pub fn tier_context(&self) -> Arc<TierContext> {
        let schemas = Arc::clone(&self.features.schemas);
        let save = move |store: Arc<BrokerTier>| {
            let schemas = Arc::clone(&schemas);
            async move { schemas.save(&store).await }.boxed()
        };
        Arc::new(TierContext {
            before_upload: Some(Box::new(save)),
            ..tier_context(&self.engine, &self.controller)
        })
    }

    /// Builds the parts. Starts no task.
    pub fn new(
        config: BrokerConfig,
        clock: Arc<ClusterClock>,
        controller: Arc<ControllerLink>,
        metadata: Arc<MetadataStore>,
        replicas: Arc<ReplicaManager>,
        Outside { dialer, backups }: Outside,
        supervisor: &Supervisor,
    ) -> Arc<Parts> {
        let config = Arc::new(config);
        let shutdown = supervisor.shutdown().clone();
        let stalls = Arc::new(Stalls::default());
        let flushes = FlushTimes::of(replicas.logs(), &stalls);
        let connections = Arc::new(Connections::new(dialer.clone()));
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
        let tier = tier_context(&engine, &controller);
        let local =
            Arc::new(LocalBroker::new(config.of_logs(), Arc::clone(&engine), controller.clone(), tier));
        let features =
            Features::new(&config, &local, Arc::clone(&access), dialer.clone(), backups, supervisor);
        let warnings = Arc::new(SecurityWarnings::new(Arc::clone(&config), Arc::clone(&engine)));
        let operations = Operations::new(
            &local,
            &controller,
            features.clone(),
            Arc::clone(&access),
            Arc::clone(&warnings),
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
            controller,
            features,
            warnings,
            flushes,
            stalls,
            dialer,
        })
    }
}
