//! `thalweg operator`.

use super::{Process, ready};
use serde_json::json;
use std::time::Duration;
use thalweg_cli_common::connect::connect;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat, TlsFileArgs};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_cli_parser::{OperatorArgs, OperatorCommand, TlsMode};
use thalweg_client::Tls;
use thalweg_operator::prepare::prepare;
use thalweg_operator::thalweg::cluster_view;
use thalweg_operator::{Kubernetes, LeaseConfig, Operator, OperatorConfig, ReconcileIntervals, Scope, crd};

/// Minimum interval. Shorter intervals only add load.
const SHORTEST: Duration = Duration::from_millis(10);

/// Runs until SIGTERM or Ctrl-C, or runs a subcommand.
pub async fn run(global: &Global, mut args: OperatorArgs) -> Result<(), CliError> {
    match &args.command {
        Some(OperatorCommand::Crds) => return crds(global.output),
        Some(OperatorCommand::Prepare { release }) => return prepare_release(global, release).await,
        None => {}
    }
    let pace = pace(&args)?;
    args.server.tls_server_names = super::names_for_metrics_only();
    let process = Process::begin("thalweg-operator", &args.server, None, &global.tls, "info")?;
    let served = serve(&process, global, args, pace).await;
    process.end().await;
    served
}

async fn serve(
    process: &Process,
    global: &Global,
    args: OperatorArgs,
    pace: ReconcileIntervals,
) -> Result<(), CliError> {
    let tls = tls(args.server.tls_mode(), &global.tls)?;
    let token = global.token()?;
    // Everyone who may create a Topic resource can name an address for the operator to connect to.
    if token.is_some() && args.server.tls_mode() != TlsMode::Required {
        return Err(CliError::usage("the operator sends its token only with --tls required"));
    }
    let kubernetes = Kubernetes::find(args.kubeconfig.as_deref()).await.map_err(|error| {
        CliError::failed(error).with_hint(
            "set a file with --kubeconfig, or run the operator in a pod whose service account has the permissions (see the Helm chart)",
        )
    })?;
    let config = config(args, pace, kubernetes.namespace());
    let identity = config.identity.clone();
    let operator = Operator::new(config, kubernetes, tls, token);
    operator.observe(&process.metrics);
    ready(identity);
    // An operator that waits for the lease is healthy too.
    process.set_ready_after(operator.ready(), &["thalweg.operator"]);
    operator.run(process.shutdown.clone()).await.map_err(CliError::failed)
}

/// The certificates for connections to clusters.
fn tls(mode: TlsMode, files: &TlsFileArgs) -> Result<Option<Tls>, CliError> {
    if mode == TlsMode::Off {
        return Ok(None);
    }
    let tls = files.client()?.ok_or_else(|| CliError::usage("--tls-ca-file is missing"))?;
    Ok(Some(if mode == TlsMode::Permissive { tls.or_plaintext() } else { tls }))
}

fn pace(args: &OperatorArgs) -> Result<ReconcileIntervals, CliError> {
    for (flag, time) in [("--resync", args.resync), ("--step", args.step)] {
        if time < SHORTEST {
            return Err(CliError::usage(format_args!("{flag} {time:?}: the minimum is {SHORTEST:?}")));
        }
    }
    Ok(ReconcileIntervals { resync: args.resync, step: args.step, quiet: args.quiet })
}

fn config(args: OperatorArgs, pace: ReconcileIntervals, own_namespace: &str) -> OperatorConfig {
    let identity = args.identity.unwrap_or_else(|| {
        format!("{}-{}", rustix::system::uname().nodename().to_string_lossy(), std::process::id())
    });
    let scope = match args.namespace {
        _ if args.all_namespaces => Scope::All,
        Some(namespace) => Scope::Namespace(namespace),
        None => Scope::Namespace(own_namespace.to_owned()),
    };
    let lease_namespace = args.lease_namespace.as_deref().unwrap_or(own_namespace);
    let lease = args.leader_election.then(|| LeaseConfig::new(lease_namespace, &args.lease, &identity));
    OperatorConfig { identity, scope, pace, lease, awaits_restore: args.await_restore }
}

async fn prepare_release(global: &Global, release: &str) -> Result<(), CliError> {
    let release =
        serde_json::from_str(release).map_err(|error| CliError::usage(format_args!("RELEASE: {error}")))?;
    let kubernetes = Kubernetes::find(None).await.map_err(CliError::failed)?;
    let describe = async {
        let client = connect(global).await.map_err(|error| error.to_string())?;
        client.admin().describe_cluster().await.map(cluster_view).map_err(|error| error.to_string())
    };
    prepare(&kubernetes, &release, Box::pin(describe)).await.map_err(|error| {
        CliError::failed(error)
            .with_hint("after a refused rollback, Helm accepts upgrades again once you roll back to the revision that is deployed")
    })?;
    print_line("the release is prepared")
}

fn crds(output: OutputFormat) -> Result<(), CliError> {
    let definitions = crd::definitions_json();
    match output {
        OutputFormat::Json => print_json(&json!({"apiVersion": "v1", "kind": "List", "items": definitions})),
        OutputFormat::Text => {
            definitions.iter().try_for_each(|one| print_line(&format!("---\n{}", crd::yaml(one).trim_end())))
        }
    }
}
