//! `thalweg dev`: a complete cluster in one process, with one data folder. It runs the same code as separate
//! servers, by default one controller, one broker and one coordinator.

use super::{
    Callers, Process, broker_start_error, check_address, controller_start_error, coordinator_start_error,
    exposure, print_status, resolve,
};
use futures_util::future::try_join_all;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use thalweg_broker::{AccessConfig, Broker, BrokerConfig, BrokerHandle, HttpConfig, KafkaConfig, WallClock};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_parser::DevArgs;
use thalweg_controller::{Controller, ControllerConfig, Voter};
use thalweg_coordinator::{Coordinator, CoordinatorConfig, CoordinatorHandle};
use thalweg_log::meta_properties::MetaProperties;
use thalweg_log::storage::OsStorage;
use thalweg_runtime::config::{ConfigFile, HostPort};
use thalweg_runtime::observe::Registry;
use thalweg_runtime::{ServerTls, Shutdown};
use thalweg_types::{BrokerId, ClusterId, CoordinatorId, Endpoint, NodeId};
use tokio::task::{JoinError, JoinSet};

/// The usual port of Kafka.
const KAFKA_PORT: u16 = 9092;
/// The usual port of the web console.
const HTTP_PORT: u16 = 9790;
/// A developer waits for the first records of a new group, and its members seldom start together.
const INITIAL_REBALANCE_DELAY: std::time::Duration = std::time::Duration::from_millis(100);

/// The numbers of brokers and controllers to start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Counts {
    brokers: u16,
    controllers: u16,
}

/// The file in the data folder that holds the numbers of the last complete start.
const COUNTS_FILE: &str = "dev.toml";

impl Counts {
    fn text(&self) -> String {
        let count =
            |number, what| if number == 1 { format!("1 {what}") } else { format!("{number} {what}s") };
        format!("{} and {}", count(self.brokers, "broker"), count(self.controllers, "controller"))
    }

    /// Compares the arguments with the data folder. A cluster keeps its controllers, and without one of its
    /// brokers partitions would lack replicas, so such numbers are refused before anything starts.
    fn of(args: &DevArgs) -> Result<Counts, CliError> {
        let before = Counts::before(&args.data_dir)?;
        let counts = Counts {
            brokers: args.brokers.unwrap_or(before.brokers.max(1)),
            controllers: args.controllers.unwrap_or(before.controllers.max(1)),
        };
        let other_controllers = before.controllers > 0 && counts.controllers != before.controllers;
        if other_controllers || counts.brokers < before.brokers {
            let message = format!(
                "the cluster in {} cannot start with {}: it has {}",
                args.data_dir.display(),
                counts.text(),
                before.text()
            );
            return Err(CliError::usage(message).with_hint(
                "leave out --brokers and --controllers to start it as it is, or choose another folder with --data-dir",
            ));
        }
        Ok(counts)
    }

    /// The numbers of the cluster in the data folder; 0 for a new folder.
    fn before(data_dir: &Path) -> Result<Counts, CliError> {
        let nodes = |kind| {
            let indexes = (0..MAX_NODES).rev();
            indexes
                .map(|index| index + 1)
                .find(|count| node_folder(data_dir, kind, count - 1).exists())
                .unwrap_or(0)
        };
        // A broker creates its folder before it registers. So the folders also show brokers whose first start
        // was interrupted before the file was written.
        let brokers = nodes("logs");
        let path = data_dir.join(COUNTS_FILE);
        if !path.exists() {
            return Ok(Counts { brokers, controllers: nodes("controller") });
        }
        let file = ConfigFile::load(&path).map_err(CliError::failed)?;
        let number = |key| match file.get(key).and_then(|text| text.parse().ok()).filter(|count| *count > 0) {
            Some(count) => Ok(count),
            None => {
                let message = format_args!("{} has no valid number of {key}", path.display()).to_string();
                Err(CliError::failed(message).with_hint("write the number of the cluster into the file"))
            }
        };
        Ok(Counts { brokers: brokers.max(number("brokers")?), controllers: number("controllers")? })
    }

    /// Stores the numbers for the next start.
    fn save(self, data_dir: &Path) -> Result<(), CliError> {
        let text = format!("brokers = {}\ncontrollers = {}\n", self.brokers, self.controllers);
        let path = data_dir.join(COUNTS_FILE);
        let new = data_dir.join("dev.toml.new");
        std::fs::write(&new, text)
            .and_then(|()| std::fs::rename(&new, &path))
            .map_err(|error| CliError::failed(format_args!("cannot write {}: {error}", path.display())))
    }
}

/// Distance between the first broker's port and the first of several controllers' ports. The default ports of
/// `thalweg broker` and `thalweg controller` have the same distance.
const CONTROLLER_PORTS: u16 = 198;
/// More nodes of one kind than any version allows.
const MAX_NODES: u16 = 64;
/// The most replicas of the internal topics.
const MAX_INTERNAL_REPLICAS: u16 = 3;

/// Number of partitions of `__consumer_offsets`, and also of `__transaction_state`. It is small because a
/// development cluster has few groups and producers, and each partition is a folder to create.
const INTERNAL_TOPIC_PARTITIONS: i32 = 8;

/// All nodes, with a separate shutdown for each kind. Coordinators stop first, because they write through the
/// brokers. Controllers stop last, because all others unregister with them.
#[derive(Default)]
struct Nodes {
    controllers: Vec<Controller>,
    brokers: Vec<BrokerHandle>,
    coordinators: Vec<CoordinatorHandle>,
    stop_controllers: Shutdown,
    stop_brokers: Shutdown,
    stop_coordinators: Shutdown,
}

/// Runs until SIGTERM or Ctrl-C.
pub async fn run(global: &Global, args: DevArgs) -> Result<(), CliError> {
    // Damage is logged as an error, so the end of its repair must show too.
    let log_level = "warn,thalweg_log::log::damage=info";
    let process = Process::begin("thalweg-dev", &args.server, Some(&args.access), &global.tls, log_level)?;
    let served = serve(&process, global, args).await;
    process.end().await;
    served
}

async fn serve(process: &Process, global: &Global, args: DevArgs) -> Result<(), CliError> {
    let tls = process.tls(args.server.tls_mode(), &global.tls)?;
    let listen = resolve("--listen", &args.listen).await?;
    let mut ports = vec![("--listen", listen)];
    for (flag, address) in [("--kafka-listen", &args.kafka_listen), ("--http-listen", &args.http_listen)] {
        if let Some(address) = address {
            ports.push((flag, resolve(flag, address).await?));
        }
    }
    exposure::check(&args.server, Some(&args.access), ports)?;
    // The nodes reach each other on the loopback address, and the brokers at their advertised host.
    let advertise = args.advertise.as_ref().map(ToString::to_string);
    for host in [None, advertise.as_deref()] {
        check_address(tls.as_ref(), host, (Ipv4Addr::LOCALHOST, 0).into(), Callers::Servers)?;
    }
    check_address(tls.as_ref(), advertise.as_deref(), to_loopback(listen), Callers::Clients)?;
    process.check_private(&args.data_dir);
    let mut nodes = Nodes::default();
    let started = tokio::select! {
        started = nodes.start(&args, listen, tls.as_ref()) => started,
        // A signal arrived before the start was complete.
        () = process.shutdown.triggered() => Ok(false),
    };
    if let Ok(true) = started {
        nodes.observe(&process.metrics);
        let ca_file = tls.as_ref().and(global.tls.tls_ca_file.as_deref());
        let token_file = args.access.admin_token_file.as_deref();
        let files = [("--tls-ca-file", ca_file), ("--token-file", token_file)];
        print_welcome(process, &nodes.brokers, files, tls.is_some()).await;
    }
    nodes.run(&process.shutdown, started).await
}

impl Nodes {
    async fn start(
        &mut self,
        args: &DevArgs,
        listen: SocketAddr,
        tls: Option<&ServerTls>,
    ) -> Result<bool, CliError> {
        // Check this before anything starts.
        let mut groups = args.groups;
        groups.group_initial_rebalance_delay.get_or_insert(INITIAL_REBALANCE_DELAY);
        let (groups, transactions) = (groups.config()?, args.transactions.config()?);
        let counts = Counts::of(args)?;
        self.controllers = start_controllers(args, counts, listen, tls, &self.stop_controllers).await?;
        let controllers: Vec<String> =
            self.controllers.iter().map(|one| one.listen_addr().to_string()).collect();
        start_brokers(args, counts.brokers, listen, tls, &controllers, &self.stop_brokers, &mut self.brokers)
            .await?;
        for index in 0..args.coordinators {
            let id = CoordinatorId(i32::from(index));
            let config = CoordinatorConfig {
                groups: groups.clone(),
                transactions: transactions.clone(),
                tls: tls.cloned(),
                ..CoordinatorConfig::new(id, controllers.clone())
            };
            let coordinator = Coordinator::start(config, self.stop_coordinators.clone()).await;
            self.coordinators.push(coordinator.map_err(coordinator_start_error)?);
        }
        // Not earlier: brokers that could not start, for example because their ports are in use, are not part
        // of the cluster.
        counts.save(&args.data_dir)?;
        Ok(true)
    }

    fn observe(&self, metrics: &Registry) {
        self.controllers.iter().for_each(|controller| controller.observe(metrics));
        self.brokers.iter().for_each(|broker| broker.observe(metrics));
        self.coordinators.iter().for_each(|coordinator| coordinator.observe(metrics));
    }

    /// Waits for a signal or a failed node, then stops all nodes in order. Returns the first error.
    async fn run(self, asked: &Shutdown, started: Result<bool, CliError>) -> Result<(), CliError> {
        let mut coordinators: RunningNodes =
            self.coordinators.into_iter().map(|one| ended(one.join())).collect();
        let mut brokers: RunningNodes = self.brokers.into_iter().map(|one| ended(one.join())).collect();
        let mut result = match started {
            Err(error) => Err(error),
            Ok(false) => Ok(()),
            // If one node fails, stop the others too.
            Ok(true) => tokio::select! {
                () = asked.triggered() => Ok(()),
                () = self.stop_controllers.triggered() => Ok(()),
                // For example, the broker's disk has failed.
                Some(ended) = brokers.join_next() => stopped(ended),
                Some(ended) = coordinators.join_next() => stopped(ended),
            },
        };
        for (stop, mut running) in [(self.stop_coordinators, coordinators), (self.stop_brokers, brokers)] {
            stop.trigger();
            while let Some(ended) = running.join_next().await {
                result = result.and(stopped(ended));
            }
        }
        self.stop_controllers.trigger();
        for controller in self.controllers {
            result = result.and(controller.join().await.map_err(CliError::failed));
        }
        result
    }
}

/// The running nodes of one kind.
type RunningNodes = JoinSet<Result<(), CliError>>;

async fn ended<E: Display>(end: impl Future<Output = Result<(), E>>) -> Result<(), CliError> {
    end.await.map_err(CliError::failed)
}

fn stopped(ended: Result<Result<(), CliError>, JoinError>) -> Result<(), CliError> {
    ended.unwrap_or_else(|died| {
        Err(CliError::failed(format_args!("a node panicked while it stopped: {died}")))
    })
}

async fn start_controllers(
    args: &DevArgs,
    counts: Counts,
    listen: SocketAddr,
    tls: Option<&ServerTls>,
    shutdown: &Shutdown,
) -> Result<Vec<Controller>, CliError> {
    let internal_replicas = i32::from(counts.brokers.min(MAX_INTERNAL_REPLICAS));
    let voters = voters(counts.controllers, listen)?;
    let cluster_id = cluster_of_brokers(args, counts.brokers);
    // Start them together: a controller may wait for the others.
    let starting = (0..counts.controllers).map(|index| {
        let node_id = NodeId(u64::from(index) + 1);
        let own = voters.iter().find(|voter| voter.id == node_id);
        let port = own.map_or(0, |voter| voter.endpoint.port);
        let config = ControllerConfig {
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
            offsets_topic_partitions: INTERNAL_TOPIC_PARTITIONS,
            offsets_topic_replication_factor: internal_replicas,
            transactions_topic_partitions: INTERNAL_TOPIC_PARTITIONS,
            transactions_topic_replication_factor: internal_replicas,
            deleted_topic_retention: args.deleted_topic_retention,
            cluster_id: cluster_id.clone(),
            tls: tls.cloned(),
            ..ControllerConfig::new(node_id, voters.clone(), node_folder(&args.data_dir, "controller", index))
        };
        Controller::start(config, shutdown.clone())
    });
    try_join_all(starting).await.map_err(controller_start_error)
}

/// Returns the cluster id of the brokers' folders. If the controllers' folders were lost, new controllers get
/// this id, so that the brokers' data can be restored.
fn cluster_of_brokers(args: &DevArgs, brokers: u16) -> Option<ClusterId> {
    let folders = (0..brokers).map(|index| node_folder(&args.data_dir, "logs", index));
    // If the file cannot be read, the broker reports the error.
    let read = |folder: PathBuf| MetaProperties::read(&OsStorage::new(), &folder).ok().flatten();
    folders.filter_map(read).map(|properties| properties.cluster_id).next()
}

/// Returns the addresses of several controllers. They keep their ports, because the Raft group stores the
/// addresses. A single controller uses any free port.
fn voters(controllers: u16, listen: SocketAddr) -> Result<Vec<Voter>, CliError> {
    if controllers == 1 {
        return Ok(Vec::new());
    }
    let mut reserved = Vec::new();
    let mut voters = Vec::new();
    for index in 0..controllers {
        let port = match listen.port() {
            0 => {
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
                let listener =
                    listener.map_err(|error| CliError::failed(format_args!("no free port: {error}")))?;
                let address = listener.local_addr().map_err(CliError::failed)?;
                // Keep the port open until all ports are chosen. Otherwise the same port could be chosen
                // again.
                reserved.push(listener);
                address.port()
            }
            first => first.checked_add(CONTROLLER_PORTS + index).ok_or_else(|| {
                CliError::usage(format_args!(
                    "--listen {listen}: the controllers need the ports from {} above it",
                    CONTROLLER_PORTS
                ))
            })?,
        };
        let endpoint = Endpoint::new(&Ipv4Addr::LOCALHOST.to_string(), port).map_err(CliError::failed)?;
        voters.push(Voter { id: NodeId(u64::from(index) + 1), endpoint });
    }
    Ok(voters)
}

async fn start_brokers(
    args: &DevArgs,
    brokers: u16,
    listen: SocketAddr,
    tls: Option<&ServerTls>,
    controllers: &[String],
    shutdown: &Shutdown,
    started: &mut Vec<BrokerHandle>,
) -> Result<(), CliError> {
    let access = AccessConfig { ignores_other_brokers: true, ..args.access.config()? };
    let kafka = first_kafka_port(args, brokers, listen).await?;
    let mut http = Some(http_port(args, brokers, listen).await?);
    let store = object_store(args)?;
    let backup = args.backup.config(store.location.clone())?;
    if let Some(thalweg_broker::StoreLocation::Folder(folder)) = &backup.location {
        create_private_folder(folder)?;
    }
    for index in 0..brokers {
        let nth = |flag: &str, first: SocketAddr| match first.port() {
            0 => Ok(first),
            port => port.checked_add(index).map(|port| SocketAddr::new(first.ip(), port)).ok_or_else(|| {
                CliError::usage(format_args!("{flag} {first}: the port is too high for {brokers} brokers"))
            }),
        };
        let advertised = |first: &HostPort| {
            HostPort { port: first.port.saturating_add(index), ..first.clone() }.to_string()
        };
        let kafka = kafka.map(|first| nth("--kafka-listen", first)).transpose()?.map(|listen| KafkaConfig {
            listen,
            or_free_port: args.kafka_listen.is_none(),
            advertise: args.kafka_advertise.as_ref().map(advertised),
            auto_create_topics: args.kafka_auto_create_topics,
            external: None,
        });
        let config = BrokerConfig {
            listen: nth("--listen", listen)?,
            advertise: args.advertise.as_ref().map(advertised),
            kafka,
            http: http.take(),
            cleaner: args.cleaner.config(),
            store: store.clone(),
            backup: backup.clone(),
            drop_damaged_records: args.repair.drop_damaged_records.clone(),
            max_message_ids: args.dedup.max_message_ids,
            tls: tls.cloned(),
            access: access.clone(),
            server: args.connection_limits.server(),
            ..BrokerConfig::new(
                BrokerId(i32::from(index)),
                controllers.to_vec(),
                vec![node_folder(&args.data_dir, "logs", index)],
            )
        };
        let clock = Arc::new(WallClock);
        let broker = Broker::start(config, clock, Arc::new(OsStorage::new()), shutdown.clone()).await;
        started.push(broker.map_err(broker_start_error)?);
    }
    Ok(())
}

/// The brokers' object store. By default it is a folder in the data directory.
fn object_store(args: &DevArgs) -> Result<thalweg_broker::StoreConfig, CliError> {
    let mut store = args.store.config(Duration::from_secs(1))?;
    if store.location.is_none() {
        let folder = args.data_dir.join("object-store");
        // The command line gets this path as a URL, to verify backups.
        let folder = std::path::absolute(folder).map_err(CliError::failed)?;
        create_private_folder(&folder)?;
        store.location = Some(thalweg_broker::StoreLocation::Folder(folder));
    }
    Ok(store)
}

fn create_private_folder(folder: &Path) -> Result<(), CliError> {
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder);
    created.map_err(|error| CliError::failed(format_args!("cannot create {}: {error}", folder.display())))
}

/// The first broker's port for the web console. It answers for all brokers.
async fn http_port(args: &DevArgs, brokers: u16, listen: SocketAddr) -> Result<HttpConfig, CliError> {
    let is_usual = listen.port() != 0 && listen.port().abs_diff(HTTP_PORT) >= brokers;
    let listen = match &args.http_listen {
        Some(address) => resolve("--http-listen", address).await?,
        None => SocketAddr::from((Ipv4Addr::LOCALHOST, if is_usual { HTTP_PORT } else { 0 })),
    };
    Ok(args.http.config(listen, args.http_listen.is_none()))
}

/// The first broker's address for Kafka's protocol.
async fn first_kafka_port(
    args: &DevArgs,
    brokers: u16,
    listen: SocketAddr,
) -> Result<Option<SocketAddr>, CliError> {
    if let Some(address) = &args.kafka_listen {
        let kafka = resolve("--kafka-listen", address).await?;
        let shares_host =
            kafka.ip() == listen.ip() || kafka.ip().is_unspecified() || listen.ip().is_unspecified();
        if shares_host
            && kafka.port().min(listen.port()) != 0
            && kafka.port().abs_diff(listen.port()) < brokers
        {
            return Err(CliError::usage(format_args!(
                "the ports of --listen {listen} and --kafka-listen {kafka} overlap: each flag needs one port for each broker"
            )));
        }
        return Ok(Some(kafka));
    }
    // The ports of --listen come first. Who asks for free ports there runs several clusters.
    let is_usual = listen.port() != 0 && listen.port().abs_diff(KAFKA_PORT) >= brokers;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, if is_usual { KAFKA_PORT } else { 0 }));
    // A broker would advertise another host for a port on which it listens only here.
    let is_local = args.advertise.is_none();
    Ok(is_local.then_some(address))
}

/// Returns the folder of a node: `logs`, `logs-1`, `logs-2` and so on. The first folder has no number, so
/// that nodes can be added later.
fn node_folder(data_dir: &Path, kind: &str, index: u16) -> PathBuf {
    data_dir.join(if index == 0 { kind.to_owned() } else { format!("{kind}-{index}") })
}

/// The flags of commands that name a file.
type FileFlags<'a> = [(&'static str, Option<&'a Path>); 2];

async fn print_welcome(process: &Process, brokers: &[BrokerHandle], files: FileFlags<'_>, has_tls: bool) {
    let endpoints: Vec<SocketAddr> = brokers.iter().map(BrokerHandle::listen_addr).map(to_loopback).collect();
    let Some((broker, others)) = brokers.split_first() else { return };
    process
        .set_ready(broker.listen_addr(), &["thalweg.controller", "thalweg.broker", "thalweg.coordinator"])
        .await;
    for other in others {
        print_status(&format!("broker on {}", other.listen_addr()));
    }
    print_status(&next_commands(&endpoints, files));
    brokers.iter().for_each(super::print_kafka_address);
    super::print_console_link(broker, has_tls);
}

/// Replaces an unspecified address with the loopback address, for commands on this machine.
pub(super) fn to_loopback(mut endpoint: SocketAddr) -> SocketAddr {
    if endpoint.ip().is_unspecified() {
        endpoint.set_ip(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    endpoint
}

fn next_commands(endpoints: &[SocketAddr], files: FileFlags<'_>) -> String {
    let known = endpoints.first().is_some_and(|endpoint| endpoint.port() == 9292);
    let mut flags = match endpoints.first() {
        Some(endpoint) if !known => format!(" --bootstrap {endpoint}"),
        _ => String::new(),
    };
    for (flag, file) in files {
        if let Some(file) = file {
            flags.push_str(&format!(" {flag} {}", file.display()));
        }
    }
    format!(
        "try, in another terminal:
  thalweg{flags} topic create events --partitions 3
  echo hello | thalweg{flags} produce events
  thalweg{flags} consume events --from-beginning
  thalweg{flags} topic describe events
(Ctrl-C stops it and keeps the data)"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use thalweg_cli_parser::Cli;

    fn counts(folder: &Path, flags: &[&str]) -> Result<(u16, u16), String> {
        let folder = folder.to_str().unwrap();
        let cli = Cli::try_parse_from([&["thalweg", "dev", "--data-dir", folder], flags].concat()).unwrap();
        let thalweg_cli_parser::Command::Dev(args) = cli.command else { panic!("not dev") };
        let counts = Counts::of(&args).map_err(|error| error.to_string())?;
        counts.save(&args.data_dir).unwrap();
        Ok((counts.brokers, counts.controllers))
    }

    #[test]
    fn a_cluster_starts_again_with_its_nodes_or_with_more_brokers() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(counts(folder.path(), &["--brokers", "2", "--controllers", "3"]), Ok((2, 3)));
        assert_eq!(counts(folder.path(), &[]), Ok((2, 3)));
        for wrong in [["--brokers", "1"], ["--controllers", "1"], ["--controllers", "5"]] {
            let error = counts(folder.path(), &wrong).unwrap_err();
            assert!(error.contains("has 2 brokers and 3 controllers"), "{error}");
        }
        assert_eq!(counts(folder.path(), &["--brokers", "4"]), Ok((4, 3)));
        assert_eq!(counts(folder.path(), &[]), Ok((4, 3)));
    }

    #[test]
    fn folders_without_the_file_are_counted() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(Counts::before(folder.path()).unwrap(), Counts { brokers: 0, controllers: 0 });
        for name in ["logs", "logs-2", "controller"] {
            std::fs::create_dir(folder.path().join(name)).unwrap();
        }
        assert_eq!(Counts::before(folder.path()).unwrap(), Counts { brokers: 3, controllers: 1 });
    }

    #[test]
    fn brokers_whose_first_start_was_interrupted_are_counted() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(counts(folder.path(), &["--brokers", "1"]), Ok((1, 1)));
        for name in ["logs", "logs-1", "logs-2"] {
            std::fs::create_dir(folder.path().join(name)).unwrap();
        }
        assert!(counts(folder.path(), &["--brokers", "2"]).unwrap_err().contains("has 3 brokers"));
        assert_eq!(counts(folder.path(), &[]), Ok((3, 1)));
    }
}
