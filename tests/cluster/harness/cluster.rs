//! A cluster of controllers, brokers and coordinators, each in a separate process.

mod replicas;
mod state;

pub use state::PartitionState;

use super::all_tiered;
use super::api::Api;
use super::cli::Cli;
use super::failure::{remember_reasons, repeat_reason};
use super::ports::free_ports;
use super::server::Server;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Time limit for what the cluster does by itself, even on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The shortest pause between two checks of the cluster.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// The longest pause between them.
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// All servers on one machine, and their folders. Dropping the cluster kills all servers.
pub struct Cluster {
    // Must be dropped first: the processes must end before their folders are deleted.
    controllers: Vec<(u64, Server)>,
    brokers: Vec<(i32, Server)>,
    coordinators: Vec<(i32, Server)>,
    hosts: Hosts,
    home: TempDir,
    voters: Vec<String>,
    broker_flags: Vec<String>,
    controller_flags: Vec<String>,
    coordinator_flags: Vec<String>,
    /// Client address of each broker.
    endpoints: Vec<(i32, String)>,
    shows_metrics: bool,
    program: Option<PathBuf>,
    variables: Vec<(String, String)>,
    metrics: Vec<(String, String)>,
    /// Environment variables of commands.
    command_variables: Vec<(String, String)>,
}

/// The network namespaces and addresses of the processes.
pub trait HostLayout: Send {
    /// Returns the network namespace and the address of a broker.
    fn broker(&self, id: i32) -> (Option<String>, String);
    /// Returns the network namespace and the address of controllers, coordinators and clients.
    fn rest(&self) -> (Option<String>, String);
}

type Hosts = Box<dyn HostLayout>;

/// All processes use the loopback address.
struct Loopback;

impl HostLayout for Loopback {
    fn broker(&self, _: i32) -> (Option<String>, String) {
        self.rest()
    }

    fn rest(&self) -> (Option<String>, String) {
        (None, "127.0.0.1".to_owned())
    }
}

/// Options of a new cluster.
pub struct Setup {
    pub controllers: u64,
    pub brokers: i32,
    /// Number of coordinators. With 0, `__consumer_offsets` is not created.
    pub coordinators: i32,
    pub controller_flags: Vec<&'static str>,
    pub broker_flags: Vec<&'static str>,
    /// Whether each process exposes its metrics; see [`Cluster::metrics`].
    pub metrics: bool,
    /// Program to run instead of the program under test.
    pub program: Option<PathBuf>,
    /// Environment variables of all servers.
    pub variables: Vec<(String, String)>,
    /// Environment variables of all commands.
    pub command_variables: Vec<(String, String)>,
}

impl Default for Setup {
    fn default() -> Setup {
        Setup {
            controllers: 3,
            brokers: 3,
            coordinators: 0,
            controller_flags: Vec::new(),
            broker_flags: Vec::new(),
            metrics: false,
            program: None,
            variables: Vec::new(),
            command_variables: Vec::new(),
        }
    }
}

impl Cluster {
    /// Starts three controllers and three brokers, and waits until all are ready.
    pub fn start() -> Cluster {
        Cluster::start_with(Setup::default())
    }

    /// The same with two coordinators, and with few partitions of the internal topics.
    pub fn with_groups() -> Cluster {
        Cluster::start_with(Setup {
            coordinators: 2,
            controller_flags: vec!["--offsets-topic-partitions", "8", "--transactions-topic-partitions", "4"],
            ..Setup::default()
        })
    }

    /// Starts a cluster with these options.
    pub fn start_with(setup: Setup) -> Cluster {
        Cluster::start_in(setup, Box::new(Loopback))
    }

    /// The same with these network namespaces and addresses.
    pub fn start_in(setup: Setup, hosts: Box<dyn HostLayout>) -> Cluster {
        remember_reasons();
        let home = tempfile::tempdir().unwrap();
        let (namespace, host) = hosts.rest();
        let ports = free_ports(usize::try_from(setup.controllers).unwrap());
        let voters = (1..).zip(ports).map(|(id, port): (u64, u16)| format!("{id}@{host}:{port}")).collect();
        let log_level = std::env::var("THALWEG_TEST_LOG_LEVEL").unwrap_or("info".to_owned());
        let owned = |flags: Vec<&str>| {
            let mut flags: Vec<String> = flags.into_iter().map(str::to_owned).collect();
            flags.extend(["--log-level".to_owned(), log_level.clone()]);
            flags
        };
        let mut variables = all_tiered::variables(home.path());
        if namespace.is_some() {
            // The addresses are not loopback, but only this test's namespaces can reach them.
            variables.extend(
                ["THALWEG_TLS", "THALWEG_ACCESS_CONTROL"].map(|name| (name.to_owned(), "off".to_owned())),
            );
        }
        variables.extend(setup.variables);
        let mut cluster = Cluster {
            controllers: Vec::new(),
            brokers: Vec::new(),
            coordinators: Vec::new(),
            hosts,
            home,
            voters,
            broker_flags: owned(setup.broker_flags),
            controller_flags: owned(setup.controller_flags),
            coordinator_flags: owned(Vec::new()),
            endpoints: Vec::new(),
            shows_metrics: setup.metrics,
            program: setup.program,
            variables,
            metrics: Vec::new(),
            command_variables: setup.command_variables,
        };
        for voter in cluster.voters.clone() {
            let (id, listen) = voter.split_once('@').unwrap();
            let voters = cluster.voters.join(",");
            cluster.new_controller(id.parse().unwrap(), listen, &["--voters", &voters]);
        }
        cluster.controllers.iter_mut().for_each(|(_, server)| server.spawn());
        cluster.controllers.iter_mut().for_each(|(_, server)| drop(server.await_ready()));
        for id in 1..=setup.brokers {
            cluster.new_broker(id, &[]);
        }
        (1..=setup.coordinators).for_each(|id| cluster.new_coordinator(id));
        let rest = cluster.brokers.iter_mut().chain(&mut cluster.coordinators);
        rest.for_each(|(_, server)| server.spawn());
        let rest = cluster.brokers.iter_mut().chain(&mut cluster.coordinators);
        rest.for_each(|(_, server)| drop(server.await_ready()));
        all_tiered::set_brokers(cluster.endpoints.iter().map(|(_, endpoint)| endpoint.clone()).collect());
        cluster
    }

    /// Adds a controller without starting it.
    fn new_controller(&mut self, id: u64, listen: &str, more: &[&str]) {
        let folder = self.controller_dir(id);
        let mut args: Vec<String> =
            ["controller", "--node-id", &id.to_string(), "--listen", listen, "--data-dir"]
                .map(str::to_owned)
                .to_vec();
        args.push(folder.to_str().unwrap().to_owned());
        args.extend(more.iter().map(|arg| (*arg).to_owned()));
        args.extend(self.controller_flags.iter().cloned());
        let (namespace, host) = self.hosts.rest();
        args.extend(self.metrics_flag(&format!("controller {id}"), &host));
        let stderr = self.home.path().join(format!("controller-{id}.log"));
        let mut server = Server::new(&format!("controller {id}"), namespace.as_deref(), args, stderr);
        server.set_program(self.program.clone());
        server.set_variables(self.variables.clone());
        self.controllers.push((id, server));
    }

    /// Adds a broker without starting it.
    pub fn new_broker(&mut self, id: i32, more: &[&str]) {
        let (namespace, host) = self.hosts.broker(id);
        let ports = free_ports(2);
        let (public, internal) = (format!("{host}:{}", ports[0]), format!("{host}:{}", ports[1]));
        let controllers = self.controllers();
        let mut args: Vec<String> = [
            "broker",
            "--node-id",
            &id.to_string(),
            "--listen",
            &public,
            "--internal-listen",
            &internal,
            "--controllers",
            &controllers,
            "--data-dir",
        ]
        .map(str::to_owned)
        .to_vec();
        args.push(self.broker_dir(id).to_str().unwrap().to_owned());
        args.extend(more.iter().map(|arg| (*arg).to_owned()));
        args.extend(self.broker_flags.iter().cloned());
        args.extend(self.metrics_flag(&format!("broker {id}"), &host));
        let stderr = self.home.path().join(format!("broker-{id}.log"));
        let mut server = Server::new(&format!("broker {id}"), namespace.as_deref(), args, stderr);
        server.set_program(self.program.clone());
        server.set_variables(self.variables.clone());
        self.brokers.push((id, server));
        self.endpoints.push((id, public));
    }

    /// Changes the address of a broker, from its next start.
    pub fn move_broker(&mut self, id: i32) {
        let (_, host) = self.hosts.broker(id);
        let ports = free_ports(2);
        let (public, internal) = (format!("{host}:{}", ports[0]), format!("{host}:{}", ports[1]));
        self.broker(id).set_flag("--listen", &public);
        self.broker(id).set_flag("--internal-listen", &internal);
        self.endpoints
            .iter_mut()
            .filter(|(broker, _)| *broker == id)
            .for_each(|(_, at)| at.clone_from(&public));
    }

    /// Adds a coordinator without starting it.
    pub fn new_coordinator(&mut self, id: i32) {
        let (namespace, host) = self.hosts.rest();
        let listen = format!("{host}:{}", free_ports(1)[0]);
        let args = ["coordinator", "--node-id", &id.to_string(), "--listen", &listen, "--controllers"];
        let mut args = args.map(str::to_owned).to_vec();
        args.push(self.controllers());
        args.extend(self.coordinator_flags.iter().cloned());
        args.extend(self.metrics_flag(&format!("coordinator {id}"), &host));
        let stderr = self.home.path().join(format!("coordinator-{id}.log"));
        let mut server = Server::new(&format!("coordinator {id}"), namespace.as_deref(), args, stderr);
        server.set_program(self.program.clone());
        server.set_variables(self.variables.clone());
        self.coordinators.push((id, server));
    }

    fn metrics_flag(&mut self, name: &str, host: &str) -> Vec<String> {
        if !self.shows_metrics {
            return Vec::new();
        }
        let address = format!("{host}:{}", free_ports(1)[0]);
        self.metrics.push((name.to_owned(), address.clone()));
        vec!["--metrics-listen".to_owned(), address]
    }

    /// Returns the metrics address of each process, by name, such as "broker 1".
    pub fn metrics(&self) -> &[(String, String)] {
        &self.metrics
    }

    /// Adds a broker, starts it and waits until it is ready.
    pub fn join_broker(&mut self, id: i32, more: &[&str]) {
        self.new_broker(id, more);
        self.broker(id).start();
    }

    /// Adds a controller with `--join`, waits until it is ready, and returns its address.
    pub fn join_controller(&mut self, id: u64) -> String {
        let (_, host) = self.hosts.rest();
        let listen = format!("{host}:{}", free_ports(1)[0]);
        let voters = self.voters.join(",");
        self.new_controller(id, &listen, &["--join", "--voters", &voters]);
        self.controller(id).start();
        listen
    }

    /// Starts a controller with another list of founding voters than the real one.
    pub fn stray_controller(&mut self, id: u64, others: &str) {
        let (_, host) = self.hosts.rest();
        let listen = format!("{host}:{}", free_ports(1)[0]);
        let voters = format!("{others},{id}@{listen}");
        self.new_controller(id, &listen, &["--voters", &voters]);
        self.controller(id).spawn();
    }

    /// Returns the broker that was added last, even if another broker has the same id.
    pub fn last_broker(&mut self) -> &mut Server {
        &mut self.brokers.last_mut().expect("a broker was added").1
    }

    /// Returns the process of a broker.
    pub fn broker(&mut self, id: i32) -> &mut Server {
        let found = self.brokers.iter_mut().find(|(broker, _)| *broker == id);
        &mut found.unwrap_or_else(|| panic!("no broker {id}")).1
    }

    /// Returns the process of a controller.
    pub fn controller(&mut self, id: u64) -> &mut Server {
        let found = self.controllers.iter_mut().find(|(controller, _)| *controller == id);
        &mut found.unwrap_or_else(|| panic!("no controller {id}")).1
    }

    /// Returns the process of a coordinator.
    pub fn coordinator(&mut self, id: i32) -> &mut Server {
        let found = self.coordinators.iter_mut().find(|(coordinator, _)| *coordinator == id);
        &mut found.unwrap_or_else(|| panic!("no coordinator {id}")).1
    }

    /// Returns the ids of the coordinators.
    pub fn coordinator_ids(&self) -> Vec<i32> {
        self.coordinators.iter().map(|(id, _)| *id).collect()
    }

    /// Returns the ids of the brokers.
    pub fn broker_ids(&self) -> Vec<i32> {
        self.brokers.iter().map(|(id, _)| *id).collect()
    }

    /// Returns the ids of the controllers.
    pub fn controller_ids(&self) -> Vec<u64> {
        self.controllers.iter().map(|(id, _)| *id).collect()
    }

    /// Returns the data folder of a broker.
    pub fn broker_dir(&self, id: i32) -> PathBuf {
        self.home.path().join(format!("broker-{id}"))
    }

    /// Returns the data folder of a controller.
    pub fn controller_dir(&self, id: u64) -> PathBuf {
        self.home.path().join(format!("controller-{id}"))
    }

    /// Returns the client address of a broker.
    pub fn endpoint(&self, id: i32) -> &str {
        let found = self.endpoints.iter().find(|(broker, _)| *broker == id);
        &found.unwrap_or_else(|| panic!("no broker {id}")).1
    }

    /// Returns the addresses of all brokers for `--bootstrap`.
    pub fn bootstrap(&self) -> String {
        let endpoints: Vec<&str> = self.endpoints.iter().map(|(_, endpoint)| endpoint.as_str()).collect();
        endpoints.join(",")
    }

    /// Returns the founding controllers for `--voters`.
    pub fn voters(&self) -> String {
        self.voters.join(",")
    }

    /// Returns the addresses of the founding controllers for `--controllers`.
    pub fn controllers(&self) -> String {
        let endpoints: Vec<&str> =
            self.voters.iter().filter_map(|voter| Some(voter.split_once('@')?.1)).collect();
        endpoints.join(",")
    }

    /// Returns the network namespace for commands.
    pub fn namespace(&self) -> Option<String> {
        self.hosts.rest().0
    }

    /// Sets the environment variables of commands.
    pub fn set_command_variables(&mut self, variables: Vec<(String, String)>) {
        self.command_variables = variables;
    }

    /// Creates a command that may use all brokers.
    pub fn cli(&self, args: &[&str]) -> Cli {
        self.command(args).args(["--bootstrap", &self.bootstrap()])
    }

    /// Creates a command that uses only one broker for bootstrap.
    pub fn cli_at(&self, id: i32, args: &[&str]) -> Cli {
        self.command(args).args(["--bootstrap", self.endpoint(id)])
    }

    fn command(&self, args: &[&str]) -> Cli {
        let command = Cli::new_in(self.namespace().as_deref(), args);
        self.command_variables.iter().fold(command, |command, (name, value)| command.env(name, value))
    }

    /// Connects a gRPC client to one broker.
    pub async fn api(&self, id: i32) -> Api {
        Api::at(self.endpoint(id)).await
    }

    /// Creates a topic and waits until all replicas are in sync. The replication factor is 3, or the number
    /// of brokers if there are fewer. `min.insync.replicas` is 2.
    pub fn create_topic(&self, name: &str, partitions: u32, configs: &[&str]) {
        let (partitions, factor) = (partitions.to_string(), self.endpoints.len().min(3).to_string());
        let create = ["topic", "create", name, "--partitions", &partitions, "--replication-factor", &factor];
        let configs = ["min.insync.replicas=2"].iter().chain(configs);
        let configs = configs.flat_map(|config| ["--config", config]);
        self.cli(&create).args(configs).run().ok();
        self.await_in_sync(name);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        all_tiered::set_brokers(Vec::new());
        let keep = std::env::var_os("THALWEG_TEST_KEEP").is_some();
        if thread::panicking() {
            let controllers = self.controllers.iter().map(|(_, server)| server);
            let rest = self.brokers.iter().chain(&self.coordinators).map(|(_, server)| server);
            for server in controllers.chain(rest) {
                eprintln!("--- last lines of a server's standard error:\n{}", server.stderr_tail());
            }
            repeat_reason();
        }
        if keep {
            let kept = std::mem::replace(&mut self.home, tempfile::tempdir().unwrap()).keep();
            eprintln!("--- the folders are kept in {}", kept.display());
        }
    }
}

/// Calls `look` until it returns a value. Fails after a time limit.
#[track_caller]
pub fn eventually<T>(what: &str, look: impl FnMut() -> Option<T>) -> T {
    let Some(found) = poll(look) else { panic!("{what}: not within {TIMEOUT:?}") };
    found
}

/// Calls `look` until it returns a value, or until the time limit has passed.
fn poll<T>(mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let begun = Instant::now();
        let found = look();
        if found.is_some() || Instant::now() >= deadline {
            return found;
        }
        // Many checks start a command, which takes processor time from the servers.
        thread::sleep((3 * begun.elapsed()).clamp(MIN_PAUSE, MAX_PAUSE));
    }
}
