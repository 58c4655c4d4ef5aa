//! The start of a broker.

use super::seams::{BrokerSeams, Port};
use super::stop::ControlledShutdown;
use super::{BrokerHandle, StartError};
use crate::access::AccessMode;
use crate::config::{BackupConfig, BrokerConfig, KafkaConfig, StoreConfig};
use crate::controller::{
    BrokerIdentity, ControllerLink, HealthSources, Heartbeats, OnDuplicateId, Reporter, hand_over, isr,
    register, report_outdated_metadata,
};
use crate::grpc;
use crate::health::clock_check::watch_clock;
use crate::health::unreachable_brokers;
use crate::kafka::KafkaPort;
use crate::parts::{Outside, Parts};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use thalweg_backup::BackupSettings;
use thalweg_controller_client::{ClusterClock, MetadataStore, watch_metadata};
use thalweg_metadata::MetadataImage;
use thalweg_partition::recovery::{self, PreviousMetadata, save_metadata};
use thalweg_partition::replicas::ReplicaManager;
use thalweg_partition::replication::follower::{FollowerConfig, FollowerContext, follow_leaders};
use thalweg_partition::storage::Storage;
use thalweg_partition::tier::{self, BrokerTier};
use thalweg_partition::upkeep::{self, Cleaner, OwnRegistration, full_disks};
use thalweg_partition::{CommitMode, LogManager, LogManagerConfig, repair};
use thalweg_runtime::{Dialer, GrpcServer, Shutdown, Supervisor, blocking};
use thalweg_types::feature_level::MIN_SERVING_LEVEL;
use thalweg_types::{ClusterId, MetadataVersion};
use tokio::time::Instant;

/// Starts all tasks under `supervisor`. Sets `controlled_shutdown` once the broker is registered.
pub async fn start(
    config: BrokerConfig,
    seams: BrokerSeams,
    supervisor: &Supervisor,
    controlled_shutdown: &OnceLock<ControlledShutdown>,
) -> Result<BrokerHandle, StartError> {
    config.validate()?;
    let metadata = Arc::new(MetadataStore::new());
    let started = start_with(config, seams, supervisor, controlled_shutdown, Arc::clone(&metadata)).await;
    started.map_err(|error| if metadata.is_outdated() { StartError::OtherHistory } else { error })
}

async fn start_with(
    config: BrokerConfig,
    seams: BrokerSeams,
    supervisor: &Supervisor,
    controlled_shutdown: &OnceLock<ControlledShutdown>,
    metadata: Arc<MetadataStore>,
) -> Result<BrokerHandle, StartError> {
    let shutdown = supervisor.shutdown().clone();
    let deadline = Instant::now() + config.intervals.start;
    let BrokerSeams {
        clock,
        storage,
        objects,
        backup,
        restore_from,
        dialer,
        public,
        internal,
        kafka,
        http,
        commit_mode,
    } = seams;
    let BackupConfig { interval, retention, .. } = config.backup;
    let backups = BackupSettings { store: backup, restore_from, interval, retention };
    let clock = Arc::new(ClusterClock::new(clock));

    let link = Arc::new(ControllerLink::new(&config, dialer.clone())?);
    let watching = watch_metadata(Arc::clone(link.controllers()), Arc::clone(&metadata));
    let stopped = shutdown.clone();
    supervisor.spawn_critical("metadata-watch", async move {
        tokio::select! {
            other_history = watching => Err(other_history),
            () = stopped.triggered() => Ok(()),
        }
    });
    let no_metadata = || no_metadata(&config);
    let can_serve = |image: &MetadataImage| image.feature_level() >= MIN_SERVING_LEVEL;
    let late = || metadata.level_too_low().map_or_else(no_metadata, StartError::UnsupportedLevel);
    let image = wait_for(&metadata, &shutdown, deadline, can_serve, late).await?;
    let cluster_id = image.cluster_id().cloned().ok_or_else(no_metadata)?;
    if let Some(wanted) = config.cluster_id.as_ref().filter(|wanted| **wanted != cluster_id) {
        return Err(StartError::OtherCluster { found: cluster_id, wanted: wanted.clone() });
    }
    if let Some(stricter) = config.access.stricter_broker(config.node_id, &image) {
        return Err(StartError::AccessControlRequired(stricter));
    }

    let StoreConfig { cache_bytes, interval, .. } = config.store;
    let tier = objects.map(|objects| BrokerTier::new(objects, cluster_id.clone(), cache_bytes, interval));
    if let Some(tier) = &tier {
        tier.limit_uploads(config.store.uploads);
        tokio::select! {
            checked = thalweg_tiering::check_at_start(tier, config.node_id, &image) => checked.map_err(StartError::ObjectStore)?,
            () = shutdown.triggered() => return Err(StartError::Stopped),
        }
    }

    let (logs, known) = tokio::select! {
        opened = open_logs(&config, &clock, storage, cluster_id.clone(), commit_mode, image) => opened?,
        // A recovery can take long. It continues in the background after the stop, and the next start repeats
        // it.
        () = shutdown.triggered() => return Err(StartError::Stopped),
    };
    let opened = Opened {
        cluster_id,
        dialer,
        public,
        internal,
        kafka,
        http,
        link,
        metadata,
        commit_mode,
        known,
        tier,
        backups,
    };
    let link = Arc::clone(&opened.link);
    let joined =
        join_cluster(config, clock, Arc::clone(&logs), opened, supervisor, controlled_shutdown).await;
    if joined.is_err() {
        // Nothing was written, so the logs are as clean as before and the next start need not recover them.
        let epoch = link.epoch().or(logs.clean_shutdown_epoch());
        let _ = blocking::run(move || logs.close(epoch)).await;
    }
    joined
}

/// What a broker has after it opened its logs and before it joins the cluster.
struct Opened {
    cluster_id: ClusterId,
    dialer: Dialer,
    public: Port,
    internal: Port,
    kafka: Vec<Port>,
    http: Option<Port>,
    link: Arc<ControllerLink>,
    metadata: Arc<MetadataStore>,
    commit_mode: CommitMode,
    known: PreviousMetadata,
    tier: Option<Arc<BrokerTier>>,
    backups: BackupSettings,
}

async fn join_cluster(
    config: BrokerConfig,
    clock: Arc<ClusterClock>,
    logs: Arc<LogManager>,
    opened: Opened,
    supervisor: &Supervisor,
    controlled_shutdown: &OnceLock<ControlledShutdown>,
) -> Result<BrokerHandle, StartError> {
    // The time starts here, because there is no limit on how long a recovery takes.
    let deadline = Instant::now() + config.intervals.start;
    let Opened {
        cluster_id,
        dialer,
        public,
        internal,
        kafka,
        http,
        link,
        metadata,
        commit_mode,
        known,
        tier,
        backups,
    } = opened;
    let shutdown = supervisor.shutdown().clone();
    if let Some(before) = metadata.snapshot().broker(config.node_id).map(|before| before.epoch) {
        let checked = Arc::clone(&logs);
        let _ = blocking::run(move || checked.check_registration(before)).await;
    }
    let replicas = Arc::new(ReplicaManager::new(config.node_id, Arc::clone(&logs)).with_tier(tier));
    let kafka_listen = kafka.first().map(|port| port.address);
    let mut kafka_advertise =
        config.kafka.iter().flat_map(KafkaConfig::ports).map(|(_, advertise)| advertise);
    let kafka_endpoints =
        kafka.iter().map(|port| further_endpoint(&config, kafka_advertise.next().flatten(), port.address));
    let kafka_endpoints = kafka_endpoints.collect();
    drop(kafka_advertise);
    let identity = BrokerIdentity {
        kafka_endpoints,
        node_id: config.node_id,
        cluster_id,
        incarnation: rand::random(),
        endpoint: config.advertise.clone().unwrap_or_else(|| default_endpoint(public.address)),
        internal_endpoint: further_endpoint(&config, config.internal_advertise.as_ref(), internal.address),
        rack: config.rack.clone(),
        log_directory_ids: logs.dir_states().iter().map(|dir| dir.id.to_string()).collect(),
        clean_shutdown_epoch: logs.clean_shutdown_epoch(),
        damaged: logs.is_damaged(),
        requires_access: config.access.mode == AccessMode::Required,
    };
    let within = deadline.saturating_duration_since(Instant::now());
    let registered = tokio::select! {
        registered = register(&link, &identity, within, OnDuplicateId::WaitForPredecessor) => registered?,
        () = shutdown.triggered() => return Err(StartError::Stopped),
    };
    if let Some(epoch) = link.epoch() {
        let noted = Arc::clone(&logs);
        let _ = blocking::run(move || noted.note_registration(epoch)).await;
    }
    let own = OwnRegistration { id: config.node_id, epoch: link.watch_epoch() };
    let seen = |image: &MetadataImage| image.version() >= registered && !own.is_replaced(image);
    let mut image = wait_for(&metadata, &shutdown, deadline, seen, || no_metadata(&config)).await?;
    // This must happen before any log leads or follows according to this metadata.
    let mut outdated = known.outdated(&image, &logs.logs(), config.node_id);
    if let Some(told) = &outdated
        && let Some(recovering) = report_outdated_metadata(&link, config.node_id, told).await
    {
        outdated = None;
        let seen = |image: &MetadataImage| image.version() >= recovering;
        image = wait_for(&metadata, &shutdown, deadline, seen, || no_metadata(&config)).await?;
    }
    let lost = known.clone().if_other_history(&image);
    apply_first_metadata(&replicas, &clock, image, known).await?;

    if commit_mode == CommitMode::Manual {
        supervisor.spawn_critical("commits", upkeep::run_committers(Arc::clone(&logs), shutdown.clone()));
    }
    let (listen, internal_listen) = (public.address, internal.address);
    let parts = Parts::new(config, clock, link, metadata, replicas, Outside { dialer, backups }, supervisor);
    let mut reporter = Reporter::new(Arc::clone(&parts.reports), lost, outdated);
    // This must happen before the first heartbeat, so that the controllers have the report when the broker
    // becomes active.
    if !reporter.report_once(deadline).await {
        let is_stopped = parts.engine.shutdown.is_triggered();
        return Err(if is_stopped { StartError::Stopped } else { no_metadata(&parts.config) });
    }
    let cluster_id = identity.cluster_id.clone();
    spawn_tasks(supervisor, &parts, identity, controlled_shutdown);
    spawn_optimised_tasks(supervisor, &parts, cluster_id.clone());
    supervisor.spawn_critical("reports", reporter.run());
    // The internal port opens first, so that followers can reach a partition as soon as this broker leads it.
    let server = grpc::internal(&parts)?;
    let internal_calls = server.metrics();
    serve(supervisor, "internal-server", server, internal, &parts.engine.shutdown);
    // A fenced broker leads no partition. The public port opens after the unfencing, so that clients find the
    // partitions served.
    let me = parts.config.node_id;
    let unfenced = |image: &MetadataImage| image.broker(me).is_some_and(|broker| !broker.fenced);
    let image = wait_for(&parts.engine.metadata, &parts.engine.shutdown, deadline, unfenced, || {
        no_metadata(&parts.config)
    })
    .await?;
    wait_applied(&parts.engine.replicas, image.version(), &parts.engine.shutdown).await?;
    let server = grpc::public(&parts)?;
    let mut calls = vec![("public", server.metrics()), ("internal", internal_calls)];
    serve(supervisor, "server", server, public, &parts.engine.shutdown);
    let http_listen = http.as_ref().map(|port| port.address);
    if let Some(port) = http {
        let server = grpc::web(&parts, &cluster_id)?;
        calls.push(("http", server.metrics()));
        serve(supervisor, "http-server", server, port, &parts.engine.shutdown);
    }
    let kafka_metrics = Arc::default();
    for (index, port) in kafka.into_iter().enumerate() {
        let (operations, budget) = (Arc::clone(&parts.operations), Arc::clone(&parts.half_received));
        let server = KafkaPort::new(
            operations,
            &parts.config,
            (cluster_id.clone(), index),
            budget,
            Arc::clone(&kafka_metrics),
            parts.engine.shutdown.clone(),
        );
        supervisor.spawn_critical("kafka-server", server.serve(port.incoming));
        tracing::info!(listen = %port.address, "serving Kafka's protocol");
    }
    let access = &parts.config.access;
    if access.mode != AccessMode::Off && access.admin_token.is_none() && access.super_users.is_empty() {
        tracing::warn!(
            "there is no administrator: set --admin-token-file or --super-users, unless a rule lets somebody change rules"
        );
    }
    for warning in parts.config.security_warnings() {
        tracing::warn!("{warning}");
    }
    tracing::info!(broker = %me, %listen, %internal_listen, partitions = parts.engine.replicas.len(), "broker ready");
    Ok(BrokerHandle {
        listen,
        internal_listen,
        kafka_listen,
        http_listen,
        parts,
        calls,
        kafka_metrics,
        supervisor: supervisor.clone(),
    })
}

/// Starts the background tasks that seldom run, or that leave their work to plain functions.
fn spawn_tasks(
    supervisor: &Supervisor,
    parts: &Arc<Parts>,
    identity: BrokerIdentity,
    controlled_shutdown: &OnceLock<ControlledShutdown>,
) {
    let shutdown = || parts.engine.shutdown.clone();
    let (replicas, clock) = (|| Arc::clone(&parts.engine.replicas), || Arc::clone(&parts.engine.clock));
    let intervals = &parts.config.intervals;
    let health = HealthSources {
        problems: Arc::clone(&parts.engine.problems),
        replicas: replicas(),
        stalls: Arc::clone(&parts.stalls),
    };
    let (beats, heartbeats) = Heartbeats::new(
        Arc::clone(&parts.controller),
        identity,
        parts.engine.replicas.watch(),
        health,
        clock(),
    );
    let within = intervals.controlled_shutdown;
    let _ = controlled_shutdown.set(ControlledShutdown {
        node_id: parts.config.node_id,
        heartbeats,
        replicas: replicas(),
        within,
    });
    supervisor.spawn_critical("heartbeats", beats.run(shutdown()));
    supervisor.spawn_critical("stalls", Arc::clone(&parts.stalls).watch(shutdown()));
    supervisor.spawn_critical("clock", watch_clock(clock(), Arc::clone(&parts.engine.problems), shutdown()));
    let metadata = Arc::clone(&parts.engine.metadata);
    let own = OwnRegistration { id: parts.config.node_id, epoch: parts.controller.watch_epoch() };
    supervisor.spawn_critical(
        "replicas",
        upkeep::apply_metadata(own, replicas(), metadata, clock(), intervals.reopen, shutdown()),
    );
    let (access, stopped) = (Arc::clone(&parts.access), shutdown());
    supervisor.spawn_critical("access", async move {
        tokio::select! {
            () = access.follow_metadata() => {}
            () = stopped.triggered() => {}
        }
    });
    let (access, stopped) = (Arc::clone(&parts.access), shutdown());
    supervisor.spawn_critical("audit", async move { access.audit().log_counts(&stopped).await });
    supervisor.spawn_critical("saved-metadata", save_metadata(replicas(), shutdown()));
    let logs = Arc::clone(parts.engine.replicas.logs());
    supervisor.spawn_critical(
        "housekeeping",
        upkeep::housekeeping(logs, clock(), intervals.housekeeping, shutdown()),
    );
    for (n, counts) in parts.cleaners.iter().enumerate() {
        let logs = Arc::clone(parts.engine.replicas.logs());
        let cleaner = Cleaner::new(&parts.config.cleaner, logs, clock(), Arc::clone(counts), shutdown());
        supervisor.spawn_critical(format!("cleaner-{n}"), cleaner.run());
    }
    let logs = Arc::clone(parts.engine.replicas.logs());
    if !blocking::is_inline() {
        parts.engine.bulk_reads.start_monitor();
    }
    supervisor.spawn_critical("data-directories", upkeep::watch_for_failures(logs, shutdown()));
    supervisor.spawn_critical("repair", repair::repair_logs(parts.tier_context()));
    if parts.engine.replicas.tier().is_some() {
        supervisor.spawn_critical("tier", tier::run(parts.tier_context()));
    }
    supervisor.spawn_critical(
        "object-store",
        Arc::clone(&parts.features.tiering).watch(parts.config.store.interval),
    );
    supervisor.spawn_critical("hand-over", hand_over::run(Arc::clone(&parts.reports)));
    supervisor.spawn_critical(
        "open-transactions",
        Arc::clone(&parts.features.transactions).watch_outcomes(parts.config.intervals.transaction_check),
    );
    supervisor.spawn_critical("backups", Arc::clone(&parts.features.backups).watch());
    supervisor.spawn_critical("mirrors", Arc::clone(&parts.features.mirrors).watch());
    supervisor.spawn_critical("registry", Arc::clone(&parts.features.schemas).watch());
    supervisor.spawn_critical("delays", Arc::clone(&parts.features.delays).watch());
    let held_retention = Arc::clone(&parts.features.held_retention);
    supervisor.spawn_critical(
        "held-retention",
        held_retention.watch(intervals.housekeeping, parts.config.cleaner.backoff),
    );
    supervisor.spawn_critical("disks", full_disks::watch(Arc::clone(&parts.engine)));
    supervisor.spawn_critical("certificates", Arc::clone(&parts.warnings).watch_certificates());
    supervisor.spawn_critical("links", unreachable_brokers::watch(Arc::clone(&parts.local)));
}

/// Starts the background tasks that must be fast.
fn spawn_optimised_tasks(supervisor: &Supervisor, parts: &Arc<Parts>, cluster_id: ClusterId) {
    let shutdown = || parts.engine.shutdown.clone();
    let (replicas, clock) = (|| Arc::clone(&parts.engine.replicas), || Arc::clone(&parts.engine.clock));
    supervisor.spawn_critical("flushes", upkeep::flush_due(replicas(), clock(), shutdown()));
    supervisor.spawn_critical("isr", isr::run(Arc::clone(&parts.reports)));
    supervisor.spawn_critical("scan", repair::scan(Arc::clone(&parts.engine), parts.config.scan_rate));
    let seams = FollowerContext {
        me: parts.config.node_id,
        cluster_id,
        dialer: parts.dialer.clone(),
        metadata: Arc::clone(&parts.engine.metadata),
        own_epoch: parts.controller.watch_epoch(),
        replicas: replicas(),
        clock: clock(),
        bulk_reads: Arc::clone(&parts.engine.bulk_reads),
        config: FollowerConfig {
            throttled_rate: Some(parts.config.replication.throttled_rate),
            ..FollowerConfig::default()
        },
    };
    supervisor.spawn_critical("followers", follow_leaders(seams, shutdown()));
}

fn serve(supervisor: &Supervisor, name: &'static str, server: GrpcServer, port: Port, shutdown: &Shutdown) {
    supervisor.spawn_critical(name, server.serve(port.incoming, shutdown.clone()));
}

fn no_metadata(config: &BrokerConfig) -> StartError {
    StartError::NoMetadata { controllers: config.controllers.clone(), within: config.intervals.start }
}

async fn open_logs(
    config: &BrokerConfig,
    clock: &Arc<ClusterClock>,
    storage: Arc<dyn Storage>,
    cluster_id: ClusterId,
    commit_mode: CommitMode,
    image: Arc<MetadataImage>,
) -> Result<(Arc<LogManager>, PreviousMetadata), StartError> {
    let manager_config = LogManagerConfig {
        commit_mode,
        max_unsynced_bytes: config.max_unsynced_bytes,
        max_message_ids: config.max_message_ids,
        ..LogManagerConfig::new(config.data_dirs.clone(), cluster_id, config.node_id)
    };
    let now = clock.steady();
    let opened = blocking::run(move || recovery::open_logs(storage, manager_config, &image, now));
    Ok(opened.await.map_err(|_| StartError::Stopped)??)
}

async fn apply_first_metadata(
    replicas: &Arc<ReplicaManager>,
    clock: &Arc<ClusterClock>,
    image: Arc<MetadataImage>,
    known: PreviousMetadata,
) -> Result<(), StartError> {
    let (replicas, clock) = (Arc::clone(replicas), Arc::clone(clock));
    blocking::run(move || recovery::first_metadata(&replicas, &clock, &image, &known))
        .await
        .map_err(|_| StartError::Stopped)
}

async fn wait_for(
    metadata: &MetadataStore,
    shutdown: &Shutdown,
    deadline: Instant,
    wanted: impl Fn(&MetadataImage) -> bool,
    timeout_error: impl Fn() -> StartError,
) -> Result<Arc<MetadataImage>, StartError> {
    let mut versions = metadata.watch();
    loop {
        let image = metadata.snapshot();
        if wanted(&image) {
            return Ok(image);
        }
        if let Some(why) = metadata.unsupported() {
            return Err(StartError::UnsupportedLevel(why));
        }
        tokio::select! {
            changed = versions.changed() => if changed.is_err() { return Err(StartError::Stopped) },
            () = tokio::time::sleep_until(deadline) => return Err(timeout_error()),
            () = shutdown.triggered() => return Err(StartError::Stopped),
        }
    }
}

async fn wait_applied(
    replicas: &ReplicaManager,
    version: MetadataVersion,
    shutdown: &Shutdown,
) -> Result<(), StartError> {
    let mut applied = replicas.watch();
    tokio::select! {
        reached = applied.wait_for(|applied| *applied >= version) => {
            reached.map(drop).map_err(|_| StartError::Stopped)
        }
        () = shutdown.triggered() => Err(StartError::Stopped),
    }
}

/// The endpoint to advertise if none is configured: the listener's address, or the loopback address if the
/// broker listens on all interfaces.
fn default_endpoint(listen: SocketAddr) -> String {
    if listen.ip().is_unspecified() {
        let loopback = SocketAddr::from(([127, 0, 0, 1], listen.port()));
        tracing::warn!(%listen, advertised = %loopback, "no address to advertise was given; others cannot connect");
        return loopback.to_string();
    }
    listen.to_string()
}

/// The endpoint to advertise for another port than the public one. `advertise` is its own setting.
fn further_endpoint(config: &BrokerConfig, advertise: Option<&String>, listen: SocketAddr) -> String {
    if let Some(endpoint) = advertise {
        return endpoint.clone();
    }
    let host =
        config.advertise.as_deref().and_then(|advertise| advertise.rsplit_once(':')).map(|(host, _)| host);
    match host {
        Some(host) => format!("{host}:{}", listen.port()),
        None => default_endpoint(listen),
    }
}
