//! What the servers `dev`, `controller`, `broker`, `coordinator` and `operator` share: logging, telemetry,
//! signals and addresses.

mod broker;
mod controller;
mod coordinator;
mod dev;
mod exposure;
mod operator;

pub use broker::run as broker;
pub use controller::run as controller;
pub use coordinator::run as coordinator;
pub use dev::run as dev;
pub use operator::run as operator;

use std::fmt::Display;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use thalweg_broker::StartError as BrokerStart;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{OutputFormat, TlsFileArgs};
use thalweg_cli_common::output::print_line;
use thalweg_cli_parser::{AccessArgs, ServerArgs, TlsMode};
use thalweg_controller::StartError as ControllerStart;
use thalweg_coordinator::StartError as CoordinatorStart;
use thalweg_runtime::config::HostPort;
use thalweg_runtime::observe::{LogFilterAccess, OpsPort, ProcessSource, Registry};
use thalweg_runtime::telemetry::ServiceInfo;
use thalweg_runtime::tls::{CertificateSource, PortTls, warn_before_expiry};
use thalweg_runtime::{LogFormat, LogHandle, ServerTls, Shutdown, Telemetry, shutdown_on_signals};
use thalweg_tls::{ServerOptions, Tls};

/// The environment of a server process. Must be dropped last, so that the last log lines are written.
pub(super) struct Process {
    /// Triggered by SIGTERM and Ctrl-C.
    pub(super) shutdown: Shutdown,
    /// The metrics of this process.
    pub(super) metrics: Registry,
    ops: Option<OpsPort>,
    /// The certificates, if the operations port uses them.
    certificates: Option<Tls>,
    tls_options: ServerOptions,
    /// The permissions that new files do not get.
    umask: u16,
    telemetry: Telemetry,
}

/// The server names of a process that shows its certificate only on the metrics port. That port gives no rights to
/// servers, so the user need not list them.
fn names_for_metrics_only() -> Vec<String> {
    vec!["*".to_owned()]
}

impl Process {
    /// Sets up logging, telemetry, the limit of open files and signal handling. `service` is the server's
    /// name in exported telemetry, such as `thalweg-broker`. Only brokers have `access`.
    pub(super) fn begin(
        service: &'static str,
        args: &ServerArgs,
        access: Option<&AccessArgs>,
        files: &TlsFileArgs,
        default_level: &str,
    ) -> Result<Process, CliError> {
        let format = match args.log_format {
            OutputFormat::Text => LogFormat::Text,
            OutputFormat::Json => LogFormat::Json,
        };
        let level = args.log_level.as_deref().unwrap_or(default_level);
        let metrics = Registry::new();
        let about = ServiceInfo { service, version: env!("CARGO_PKG_VERSION") };
        let (telemetry, log) = Telemetry::of_server(about, format, level, &metrics)
            .map_err(|error| CliError::usage(format_args!("--log-level {level:?}: {error}")))?;
        if thalweg_cli_common::IS_UNOPTIMISED {
            tracing::warn!(
                "this build is not optimised; for production and benchmarks, build with --release"
            );
        }
        if let Err(error) = thalweg_runtime::process::raise_nofile_limit() {
            tracing::warn!(%error, "the limit of open files could not be raised");
        }
        let shutdown = Shutdown::new();
        shutdown_on_signals(&shutdown)
            .map_err(|error| CliError::failed(format_args!("signals cannot be watched: {error}")))?;
        metrics.add_process(Arc::new(ProcessSource { version: env!("CARGO_PKG_VERSION") }));
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(args.umask.into()));
        let mut tls_options = ServerOptions {
            server_names: args
                .tls_server_names
                .iter()
                .map(|name| name.trim().to_owned())
                .filter(|name| !name.is_empty())
                .collect(),
            client_ca_file: args.tls_client_ca_file.clone(),
            public_identity: access.and_then(|access| {
                access.tls_public_cert_file.clone().zip(access.tls_public_key_file.clone())
            }),
        };
        if args.tls_mode() == TlsMode::Off
            && (tls_options.client_ca_file.is_some() || tls_options.public_identity.is_some())
        {
            return Err(CliError::usage(
                "--tls-client-ca-file and --tls-public-cert-file need --tls required or permissive",
            ));
        }
        if args.tls_mode() == TlsMode::Off {
            tls_options.server_names = names_for_metrics_only();
        }
        let encrypts_ops = args.metrics_listen.is_some() && args.metrics_tls != TlsMode::Off;
        let certificates =
            encrypts_ops.then(|| read_certificates(files, &tls_options, &metrics)).transpose()?;
        let ops_tls = certificates.clone().and_then(|certificates| args.metrics_tls.of_server(certificates));
        let ops_tls = ops_tls.map(|tls| tls.metrics_port());
        let is_open = matches!(args.tls, Some(TlsMode::Off | TlsMode::Permissive))
            && !access.is_some_and(AccessArgs::is_required);
        let filter_access = if is_open { LogFilterAccess::Everyone } else { LogFilterAccess::ThisMachine };
        let ops = args
            .metrics_listen
            .as_ref()
            .map(|listen| open_ops(listen, ops_tls, &metrics, (log, filter_access)))
            .transpose()?;
        Ok(Process { shutdown, metrics, ops, certificates, tls_options, umask: args.umask, telemetry })
    }

    /// Reads the certificates that `--tls` demands, and adds their metrics.
    pub(super) fn tls(&self, mode: TlsMode, files: &TlsFileArgs) -> Result<Option<ServerTls>, CliError> {
        if mode == TlsMode::Off {
            return Ok(None);
        }
        let certificates = match &self.certificates {
            Some(certificates) => certificates.clone(),
            None => read_certificates(files, &self.tls_options, &self.metrics)?,
        };
        let tls = mode.of_server(certificates);
        if let Some(tls) = &tls {
            self.metrics.add_process(Arc::new(tls.clone()));
        }
        Ok(tls)
    }

    /// Warns if all users of the machine can read what an earlier start has written to this folder.
    pub(super) fn check_private(&self, dir: &Path) {
        let allows =
            |path: &Path, bits: u32| path.symlink_metadata().is_ok_and(|found| found.mode() & bits != 0);
        let mut entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        if self.umask & 0o004 != 0 && allows(dir, 0o001) && entries.any(|entry| allows(&entry.path(), 0o004))
        {
            let dir = dir.display();
            tracing::warn!(
                "other users of this machine may be able to read the data in {dir}; run: chmod -R go-rwx {dir}"
            );
        }
    }

    /// Exports the remaining telemetry. Every server must call this last.
    pub(super) async fn end(self) {
        self.telemetry.end().await;
    }

    /// Prints that the server is ready, and reports it as healthy on the operations port until shutdown
    /// begins. `services` are the service names for health checks.
    pub(super) async fn set_ready(&self, endpoint: impl Display, services: &'static [&'static str]) {
        if let Some(ops) = &self.ops {
            ops.set_ready(true, services).await;
        }
        self.set_ready_after(async {}, services);
        ready(endpoint);
    }

    /// Sets what one health service of the operations port reports.
    pub(super) async fn set_serving(&self, serves: bool, service: &str) {
        if let Some(ops) = &self.ops {
            ops.set_serving(serves, service).await;
        }
    }

    /// Reports the server as healthy on the operations port from the end of `ready` until shutdown begins.
    pub(super) fn set_ready_after(
        &self,
        ready: impl Future<Output = ()> + Send + 'static,
        services: &'static [&'static str],
    ) {
        let Some(ops) = self.ops.clone() else { return };
        let shutdown = self.shutdown.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = ready => ops.set_ready(true, services).await,
                () = shutdown.triggered() => {}
            }
            shutdown.triggered().await;
            ops.set_ready(false, services).await;
        });
    }
}

/// Opens the operations port. The port stays open while the process drains, because operators need it then.
fn open_ops(
    listen: &HostPort,
    tls: Option<PortTls>,
    metrics: &Registry,
    log: (LogHandle, LogFilterAccess),
) -> Result<OpsPort, CliError> {
    let wrong = |error: &dyn Display| CliError::usage(format_args!("--metrics-listen {listen}: {error}"));
    let mut found = (listen.host.as_str(), listen.port).to_socket_addrs().map_err(|error| wrong(&error))?;
    let address = found.next().ok_or_else(|| wrong(&"the host has no address"))?;
    OpsPort::open(address, tls, metrics.clone(), log, Shutdown::new()).map_err(|error| wrong(&error))
}

/// Reads the certificates of a server, and adds their metrics.
fn read_certificates(
    files: &TlsFileArgs,
    options: &ServerOptions,
    metrics: &Registry,
) -> Result<Tls, CliError> {
    let certificates = files.server(options.clone())?;
    tokio::spawn(warn_before_expiry(certificates.clone()));
    metrics.add_process(Arc::new(CertificateSource(certificates.clone())));
    Ok(certificates)
}

/// Prints that the server accepts calls.
pub(super) fn ready(endpoint: impl Display) {
    print_status(&format!("ready on {endpoint}"));
}

/// Prints a line. If standard output is closed, the server continues.
pub(super) fn print_status(line: &str) {
    if let Err(error) = print_line(line) {
        tracing::debug!(%error, "standard output is closed");
    }
}

/// Returns the first address of a host, so that a server can listen on a name such as localhost.
pub(super) async fn resolve(flag: &str, listen: &HostPort) -> Result<SocketAddr, CliError> {
    let found = tokio::net::lookup_host((listen.host.as_str(), listen.port)).await;
    let found = found.map_err(|error| CliError::usage(format_args!("{flag} {listen}: {error}")))?.next();
    found.ok_or_else(|| CliError::usage(format_args!("{flag} {listen}: the host has no address")))
}

/// Refuses an unspecified listen address (such as `0.0.0.0`) without an advertised address.
pub(super) fn require_advertise(
    flag: &str,
    listen: SocketAddr,
    advertise: Option<&HostPort>,
    advertise_flag: &str,
) -> Result<(), CliError> {
    if listen.ip().is_unspecified() && advertise.is_none() {
        return Err(CliError::usage(format_args!(
            "{flag} {listen} listens on every address of this machine, none of which others know"
        ))
        .with_hint(format!("set it with {advertise_flag} HOST:PORT")));
    }
    Ok(())
}

/// Who connects to an address of a server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Callers {
    /// Other servers, which check that the certificate has the address.
    Servers,
    /// Other servers that may use another address, as with a single controller.
    SomeServers,
    /// Clients, which may come through a proxy with a certificate of its own.
    Clients,
}

/// Checks that the certificate has the host of `advertise`, or else the address of `listen`. Fails if the server
/// cannot work without it, and otherwise warns.
pub(super) fn check_address(
    tls: Option<&ServerTls>,
    advertise: Option<&str>,
    listen: SocketAddr,
    callers: Callers,
) -> Result<(), CliError> {
    let Some(tls) = tls else { return Ok(()) };
    let host = advertise.and_then(|advertise| advertise.rsplit_once(':')).map(|(host, _)| host.to_owned());
    match tls
        .client()
        .check_host(&host.unwrap_or_else(|| listen.ip().to_string()), callers == Callers::Clients)
    {
        Err(error) if callers == Callers::Servers && tls.is_required() => {
            Err(CliError::usage(error).with_hint("other servers connect to this address"))
        }
        Err(error) => {
            tracing::warn!("those who connect to the advertised address will refuse it: {error}");
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

/// Converts the start error of a controller.
pub(super) fn controller_start_error(error: ControllerStart) -> CliError {
    let in_use = error.is_in_use();
    let failed = match error {
        ControllerStart::Config(_) => CliError::usage(error),
        _ => CliError::failed(error),
    };
    if in_use {
        failed.with_hint(
            "another thalweg process uses this folder: stop it, or set another folder with --data-dir",
        )
    } else {
        failed
    }
}

/// Converts the start error of a broker.
pub(super) fn broker_start_error(error: BrokerStart) -> CliError {
    match error {
        BrokerStart::Config(_) => CliError::usage(error),
        _ => CliError::failed(error),
    }
}

/// Converts the start error of a coordinator.
pub(super) fn coordinator_start_error(error: CoordinatorStart) -> CliError {
    match error {
        CoordinatorStart::Config(_) => CliError::usage(error),
        _ => CliError::failed(error),
    }
}

/// Prints where a broker serves Kafka's protocol, if it does.
fn print_kafka_address(broker: &thalweg_broker::BrokerHandle) {
    if let Some(address) = broker.kafka_listen_addr() {
        print_status(&format!("Kafka's protocol on {address}"));
    }
}

/// Prints the link to a broker's web console, if it has one.
fn print_console_link(broker: &thalweg_broker::BrokerHandle, has_tls: bool) {
    if let Some(address) = broker.http_listen_addr().map(dev::to_loopback) {
        print_status(&format!(
            "Web console and HTTP API on {}://{address}",
            if has_tls { "https" } else { "http" }
        ));
    }
}
