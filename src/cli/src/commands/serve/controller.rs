//! `thalweg controller`.

use super::{
    Callers, Process, check_address, controller_start_error, exposure, ready, require_advertise, resolve,
};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_parser::ControllerArgs;
use thalweg_controller::{Controller, ControllerConfig};
use thalweg_runtime::config::HostPort;
use thalweg_types::{ClusterId, Endpoint, NodeId};

/// Runs until SIGTERM or Ctrl-C.
pub async fn run(global: &Global, args: ControllerArgs) -> Result<(), CliError> {
    let process = Process::begin("thalweg-controller", &args.server, None, &global.tls, "info")?;
    let served = serve(&process, global, args).await;
    process.end().await;
    served
}

async fn serve(process: &Process, global: &Global, args: ControllerArgs) -> Result<(), CliError> {
    let tls = process.tls(args.server.tls_mode(), &global.tls)?;
    let config = ControllerConfig { tls, ..config(args).await? };
    let own = config.voters.iter().find(|voter| voter.id == config.node_id).map(|voter| &voter.endpoint);
    let advertise = config.advertise.as_ref().or(own).map(ToString::to_string);
    let callers =
        if config.voters.len() > 1 || config.join { Callers::Servers } else { Callers::SomeServers };
    check_address(config.tls.as_ref(), advertise.as_deref(), config.listen, callers)?;
    process.check_private(&config.data_dir);
    let controller =
        Controller::start(config, process.shutdown.clone()).await.map_err(controller_start_error)?;
    controller.observe(&process.metrics);
    // Print "ready" at once: the controller accepts calls, but is healthy only after the other controllers
    // have started. A script that starts controllers one by one must not wait for that.
    ready(controller.listen_addr());
    process.set_ready_after(controller.ready(), &["thalweg.controller"]);
    controller.join().await.map_err(CliError::failed)
}

async fn config(args: ControllerArgs) -> Result<ControllerConfig, CliError> {
    let listen = resolve("--listen", &args.listen).await?;
    let node_id = NodeId(args.node_id);
    if !args.voters.iter().any(|voter| voter.id == node_id) {
        require_advertise("--listen", listen, args.advertise.as_ref(), "--advertise")?;
    }
    exposure::check(&args.server, None, [("--listen", listen)])?;
    Ok(ControllerConfig {
        listen,
        cluster_id: args.cluster_id.map(|id| ClusterId(id.into())),
        join: args.join,
        advertise: args.advertise.as_ref().map(endpoint).transpose()?,
        default_partitions: args.default_partitions,
        default_replication_factor: args.default_replication_factor,
        deleted_topic_retention: args.deleted_topic_retention,
        broker_session: args.broker_session,
        coordinator_session: args.coordinator_session,
        coordinator_forget_after: args.coordinator_forget_after,
        session_grace: args.session_grace,
        offsets_topic_partitions: args.offsets_topic_partitions,
        offsets_topic_replication_factor: args.offsets_topic_replication_factor,
        transactions_topic_partitions: args.transactions_topic_partitions,
        transactions_topic_replication_factor: args.transactions_topic_replication_factor,
        leader_balance_interval: args.leader_balance_interval,
        leader_imbalance_percent: args.leader_imbalance_percent,
        auto_balance: args.auto_balance,
        max_moves_per_broker: args.max_moves_per_broker,
        max_moves: args.max_moves,
        repair_after: args.repair_after,
        rebalance_after: args.rebalance_after,
        manual_assignment_hold: args.manual_assignment_hold,
        stalled_move_after: args.stalled_move_after,
        raft_tick: args.raft_tick,
        ..ControllerConfig::new(node_id, args.voters, args.data_dir)
    })
}

fn endpoint(advertise: &HostPort) -> Result<Endpoint, CliError> {
    Endpoint::new(&advertise.host, advertise.port)
        .map_err(|error| CliError::usage(format_args!("--advertise {advertise}: {error}")))
}
