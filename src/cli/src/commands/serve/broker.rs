//! `thalweg broker` as a server.

use super::{Callers, Process, broker_start_error, check_address, exposure, require_advertise, resolve};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use thalweg_broker::KafkaConfig;
use thalweg_broker::{
    Broker, BrokerConfig, BrokerError, BrokerIntervals, ReplicationConfig, StartError, StoreConfig, WallClock,
};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_parser::BrokerArgs;
use thalweg_log::storage::OsStorage;
use thalweg_types::{BrokerId, ClusterId};

/// Time to wait before a restart, if the metadata went back to an older state during the start.
const RESTART_PAUSE: Duration = Duration::from_millis(500);

/// The health service that serves while the broker's replicas are in sync.
const IN_SYNC: &str = "thalweg.in-sync";
/// How often [`IN_SYNC`] is updated.
const IN_SYNC_INTERVAL: Duration = Duration::from_millis(250);

/// Runs until SIGTERM or Ctrl-C.
pub async fn run(global: &Global, args: BrokerArgs) -> Result<(), CliError> {
    let process = Process::begin("thalweg-broker", &args.server, Some(&args.access), &global.tls, "info")?;
    let served = serve(&process, global, args).await;
    process.end().await;
    served
}

async fn serve(process: &Process, global: &Global, args: BrokerArgs) -> Result<(), CliError> {
    let tls = process.tls(args.server.tls_mode(), &global.tls)?;
    let config = BrokerConfig { tls, ..config(args).await? };
    let (tls, advertise) = (config.tls.as_ref(), config.advertise.as_deref());
    check_address(
        tls,
        config.internal_advertise.as_deref().or(advertise),
        config.internal_listen,
        Callers::Servers,
    )?;
    check_address(tls, advertise, config.listen, Callers::Clients)?;
    config.data_dirs.iter().for_each(|dir| process.check_private(dir));
    let (mut is_ready, has_tls) = (false, config.tls.is_some());
    process.set_serving(false, IN_SYNC).await;
    loop {
        let (config, storage) = (config.clone(), Arc::new(OsStorage::new()));
        let id = config.node_id;
        let broker = match Broker::start(config, Arc::new(WallClock), storage, process.shutdown.clone()).await
        {
            Err(StartError::OtherHistory) if !process.shutdown.is_triggered() => {
                tokio::time::sleep(RESTART_PAUSE).await;
                continue;
            }
            started => started.map_err(broker_start_error)?,
        };
        process.metrics.remove("broker", id);
        broker.observe(&process.metrics);
        if !std::mem::replace(&mut is_ready, true) {
            process.set_ready(broker.listen_addr(), &["thalweg.broker"]).await;
            super::print_kafka_address(&broker);
            super::print_console_link(&broker, has_tls);
        }
        let metadata = Arc::clone(broker.metadata());
        let is_in_sync = || !process.shutdown.is_triggered() && metadata.image().reports_in_sync(id);
        let ended = tokio::select! {
            ended = broker.join() => ended,
            never = report_in_sync(process, is_in_sync) => match never {},
        };
        match ended {
            // The metadata is of another history: restart the broker inside this process.
            Err(error @ BrokerError::OtherHistory) if !process.shutdown.is_triggered() => {
                tracing::warn!(broker = %id, %error, "the broker restarts");
                process.set_serving(false, IN_SYNC).await;
            }
            ended => return ended.map_err(CliError::failed),
        }
    }
}

/// Keeps the health service [`IN_SYNC`] up to date.
async fn report_in_sync(process: &Process, is_in_sync: impl Fn() -> bool) -> Infallible {
    let mut reported = None;
    loop {
        let now = is_in_sync();
        if reported.replace(now) != Some(now) {
            process.set_serving(now, IN_SYNC).await;
        }
        tokio::time::sleep(IN_SYNC_INTERVAL).await;
    }
}

async fn config(args: BrokerArgs) -> Result<BrokerConfig, CliError> {
    let node_id = args.node_id.ok_or_else(|| CliError::usage("--node-id is missing"))?;
    let listen = resolve("--listen", &args.listen).await?;
    let internal_listen = resolve("--internal-listen", &args.internal_listen).await?;
    require_advertise("--listen", listen, args.advertise.as_ref(), "--advertise")?;
    let internal = args.internal_advertise.as_ref().or(args.advertise.as_ref());
    require_advertise("--internal-listen", internal_listen, internal, "--internal-advertise")?;
    let access = args.access.config()?;
    let mut ports = vec![("--listen", listen), ("--internal-listen", internal_listen)];
    let mut kafka = None;
    if let Some(address) = &args.kafka_listen {
        let listen = resolve("--kafka-listen", address).await?;
        ports.push(("--kafka-listen", listen));
        require_advertise(
            "--kafka-listen",
            listen,
            args.kafka_advertise.as_ref().or(args.advertise.as_ref()),
            "--kafka-advertise",
        )?;
        let advertise = args.kafka_advertise.map(|advertise| advertise.to_string());
        let mut external = None;
        if let Some((address, advertise)) = args.kafka_external_listen.zip(args.kafka_external_advertise) {
            let listen = resolve("--kafka-external-listen", &address).await?;
            ports.push(("--kafka-external-listen", listen));
            external = Some((listen, advertise.to_string()));
        }
        kafka = Some(KafkaConfig {
            external,
            listen,
            or_free_port: false,
            advertise,
            auto_create_topics: args.kafka_auto_create_topics,
        });
    }
    let mut http = None;
    if let Some(address) = &args.http_listen {
        let listen = resolve("--http-listen", address).await?;
        ports.push(("--http-listen", listen));
        http = Some(args.http.config(listen, false));
    }
    exposure::check(&args.server, Some(&args.access), ports)?;
    Ok(BrokerConfig {
        kafka,
        http,
        listen,
        advertise: args.advertise.map(|advertise| advertise.to_string()),
        internal_listen,
        internal_advertise: args.internal_advertise.map(|advertise| advertise.to_string()),
        rack: args.rack.filter(|rack| !rack.is_empty()),
        cluster_id: args.cluster_id.map(|id| ClusterId(id.into())),
        replication: ReplicationConfig {
            lag_time_max: args.replica_lag_time_max,
            throttled_rate: args.replication_throttled_rate,
        },
        cleaner: args.cleaner.config(),
        store: args.store.config(StoreConfig::default().interval)?,
        backup: args.backup.config(None)?,
        access,
        server: args.connection_limits.server(),
        scan_rate: args.scan_rate,
        max_unsynced_bytes: args.max_unsynced_bytes,
        max_message_ids: args.dedup.max_message_ids,
        drop_damaged_records: args.repair.drop_damaged_records,
        intervals: BrokerIntervals {
            session: args.broker_session,
            heartbeat: args.heartbeat_interval,
            ..BrokerIntervals::default()
        },
        ..BrokerConfig::new(
            BrokerId(node_id),
            args.controllers.iter().map(ToString::to_string).collect(),
            args.data_dir,
        )
    })
}
