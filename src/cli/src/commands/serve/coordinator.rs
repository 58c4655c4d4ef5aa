//! `thalweg coordinator`.

use super::{Callers, Process, check_address, coordinator_start_error, exposure, require_advertise, resolve};
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_parser::CoordinatorArgs;
use thalweg_coordinator::{Coordinator, CoordinatorConfig, CoordinatorError, StartError};
use thalweg_types::{ClusterId, CoordinatorId};

/// Time to wait before a restart, if the metadata went back to an older state during the start.
const RESTART_PAUSE: Duration = Duration::from_millis(500);

/// Runs until SIGTERM or Ctrl-C.
pub async fn run(global: &Global, args: CoordinatorArgs) -> Result<(), CliError> {
    let process = Process::begin("thalweg-coordinator", &args.server, None, &global.tls, "info")?;
    let served = serve(&process, global, args).await;
    process.end().await;
    served
}

async fn serve(process: &Process, global: &Global, args: CoordinatorArgs) -> Result<(), CliError> {
    let tls = process.tls(args.server.tls_mode(), &global.tls)?;
    let config = CoordinatorConfig { tls, ..config(args).await? };
    check_address(config.tls.as_ref(), config.advertise.as_deref(), config.listen, Callers::Servers)?;
    let mut is_ready = false;
    loop {
        let (config, id) = (config.clone(), config.node_id);
        let coordinator = match Coordinator::start(config, process.shutdown.clone()).await {
            Err(StartError::OtherHistory) if !process.shutdown.is_triggered() => {
                tokio::time::sleep(RESTART_PAUSE).await;
                continue;
            }
            started => started.map_err(coordinator_start_error)?,
        };
        process.metrics.remove("coordinator", id);
        coordinator.observe(&process.metrics);
        if !std::mem::replace(&mut is_ready, true) {
            process.set_ready(coordinator.listen_addr(), &["thalweg.coordinator"]).await;
        }
        match coordinator.join().await {
            // The metadata is of another history: restart the coordinator inside this process.
            Err(error @ CoordinatorError::OtherHistory) if !process.shutdown.is_triggered() => {
                tracing::warn!(coordinator = %id, %error, "the coordinator restarts");
            }
            ended => return ended.map_err(CliError::failed),
        }
    }
}

async fn config(args: CoordinatorArgs) -> Result<CoordinatorConfig, CliError> {
    let listen = resolve("--listen", &args.listen).await?;
    require_advertise("--listen", listen, args.advertise.as_ref(), "--advertise")?;
    exposure::check(&args.server, None, [("--listen", listen)])?;
    Ok(CoordinatorConfig {
        listen,
        advertise: args.advertise.map(|advertise| advertise.to_string()),
        rack: args.rack,
        cluster_id: args.cluster_id.map(|id| ClusterId(id.into())),
        groups: args.groups.config()?,
        transactions: args.transactions.config()?,
        ..CoordinatorConfig::new(
            CoordinatorId(args.node_id),
            args.controllers.iter().map(ToString::to_string).collect(),
        )
    })
}
