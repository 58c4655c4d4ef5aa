//! `thalweg cluster`.

pub mod balancer;
mod features;
mod set_aside;
mod skip;
mod store;

use super::backup::age_text;
use super::broker::{known_json, state};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use thalweg_cli_args::{ClusterArgs, ClusterCommand};
use thalweg_cli_common::connect::{connect_within, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::{change, have_leader};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, proto};
use thalweg_types::access::{Operation, Resource};

/// How often the cluster's health is checked while waiting.
const HEALTH_POLL: Duration = Duration::from_millis(500);

/// Runs a subcommand.
pub async fn run(global: &Global, args: ClusterArgs) -> Result<(), CliError> {
    let begun = Instant::now();
    let wait = match args.command {
        ClusterCommand::Health { timeout_ms, .. } => Duration::from_millis(timeout_ms),
        _ => Duration::ZERO,
    };
    let admin = connect_within(global, wait).await?.admin();
    match args.command {
        ClusterCommand::Describe => describe(global, &admin).await,
        ClusterCommand::Health { min_brokers, .. } => {
            health(global, &admin, wait.saturating_sub(begun.elapsed()), min_brokers).await
        }
        ClusterCommand::AddVoter { voter } => {
            let endpoint = voter.endpoint.to_string();
            let added = admin.add_voter(voter.id.get(), &endpoint);
            let voters = change(&admin, added, |error| refused(error, None)).await?;
            print_voters(global, &format!("controller {} is a voter", voter.id), &voters)
        }
        ClusterCommand::Balancer { command } => balancer::run(global, &admin, command).await,
        ClusterCommand::Features { command } => features::run(global, &admin, command).await,
        ClusterCommand::SetAside { command } => set_aside::run(global, &admin, command).await,
        ClusterCommand::Store { command } => store::run(global, &admin, command).await,
        ClusterCommand::RemoveCoordinator { id } => {
            change(&admin, admin.unregister_coordinator(id), |error| refused(error, None)).await?;
            match global.output {
                OutputFormat::Text => print_line(&format!("coordinator {id} is removed")),
                OutputFormat::Json => print_json(&json!({"id": id, "unregistered": true})),
            }
        }
        ClusterCommand::RemoveVoter { id } => {
            let voters = change(&admin, admin.remove_voter(id), |error| refused(error, None)).await?;
            print_voters(global, &format!("controller {id} is no longer a voter"), &voters)
        }
    }
}

fn print_voters(global: &Global, done: &str, voters: &[u64]) -> Result<(), CliError> {
    match global.output {
        OutputFormat::Text => {
            let voters: Vec<String> = voters.iter().map(u64::to_string).collect();
            print_line(&format!("{done}; the voters are {}", voters.join(",")))
        }
        OutputFormat::Json => print_json(&json!({"voters": voters})),
    }
}

async fn describe(global: &Global, admin: &Admin) -> Result<(), CliError> {
    let cluster = admin.describe_cluster().await.map_err(|error| refused(error, None))?;
    match global.output {
        OutputFormat::Text => print_line(&cluster_text(&cluster))?,
        OutputFormat::Json => {
            warn_of_hidden_problems(admin).await;
            print_json(&cluster_json(&cluster))?;
        }
    }
    match cluster.offline_partitions {
        0 => Ok(()),
        n => Err(CliError::failed(format_args!("{n} partitions have no leader"))),
    }
}

async fn health(global: &Global, admin: &Admin, wait: Duration, min_brokers: usize) -> Result<(), CliError> {
    let begun = Instant::now();
    let (complaints, cluster) = loop {
        let cluster = match admin.describe_cluster().await {
            Err(error) if error.retriable() && begun.elapsed() < wait => {
                tokio::time::sleep(HEALTH_POLL).await;
                continue;
            }
            described => described.map_err(|error| refused(error, None))?,
        };
        let mut complaints = complaints(&cluster);
        if cluster.brokers.len() < min_brokers {
            complaints.push(format!("{} of {min_brokers} brokers are registered", cluster.brokers.len()));
        }
        let left = wait.saturating_sub(begun.elapsed());
        if complaints.is_empty() || left.is_zero() {
            break (complaints, cluster);
        }
        tokio::time::sleep(HEALTH_POLL.min(left)).await;
    };
    let healthy = complaints.is_empty();
    let durability_warnings = Vec::from_iter(cluster.durability_warnings.iter().map(durability_text));
    let low_disks = cluster.balancer_obstacles.iter().filter(|obstacle| is_low_disk(&cluster, obstacle));
    let disk_warnings = Vec::from_iter(low_disks.map(|obstacle| obstacle.message.clone()));
    warn_of_hidden_problems(admin).await;
    match global.output {
        OutputFormat::Text if healthy => print_line("healthy")?,
        OutputFormat::Text => complaints.iter().try_for_each(|complaint| print_line(complaint))?,
        OutputFormat::Json => print_json(&json!({
            "healthy": healthy,
            "complaints": complaints,
            "security_warnings": cluster.security_warnings,
            "durability_warnings": durability_warnings,
            "disk_warnings": disk_warnings,
            "backup": backup_json(&cluster),
        }))?,
    }
    if global.output == OutputFormat::Text {
        backup_text(&cluster).iter().for_each(|text| eprintln!("backup: {text}"));
        for warning in cluster.security_warnings.iter().chain(&durability_warnings).chain(&disk_warnings) {
            eprintln!("warning: {warning}");
        }
    }
    if healthy {
        return Ok(());
    }
    Err(CliError::failed("the cluster is not healthy").with_hint("for details: thalweg cluster describe"))
}

/// The age of the newest complete restore point. `None` if the cluster has no point and no schedule.
fn backup_text(cluster: &proto::DescribeClusterResponse) -> Option<String> {
    let backup = cluster.backup.as_ref()?;
    match backup.newest_complete_age_ms {
        _ if backup.restore_state() == proto::BackupRestoreState::Running => {
            Some("a restore is in progress".to_owned())
        }
        Some(age) => Some(format!("the newest complete restore point is {} old", age_text(age))),
        None => (backup.interval_ms > 0).then(|| "there is no complete restore point yet".to_owned()),
    }
}

fn backup_json(cluster: &proto::DescribeClusterResponse) -> Value {
    let describe = |backup: &proto::BackupStatus| {
        json!({
            "enabled": backup.is_enabled,
            "interval_ms": backup.interval_ms,
            "newest_complete_age_ms": backup.newest_complete_age_ms,
            "is_restoring": backup.restore_state() == proto::BackupRestoreState::Running,
        })
    };
    cluster.backup.as_ref().map_or(Value::Null, describe)
}

/// Formats a warning with its topics and its remedy.
fn durability_text(warning: &proto::DurabilityWarning) -> String {
    let further = match (warning.topic_count as usize).saturating_sub(warning.topics.len()) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    format!("{} ({}{further}); {}", warning.message, warning.topics.join(", "), warning.remedy)
}

/// Warns a caller from whom the brokers hide their problems, or the warnings about some topics.
async fn warn_of_hidden_problems(admin: &Admin) {
    if let Ok(false) = permissions::may(admin, Operation::Describe, Resource::CLUSTER).await {
        eprintln!("warning: you may not describe the cluster, so problems such as full disks are left out");
    } else if let Ok(false) = permissions::may(admin, Operation::Describe, Resource::ALL_TOPICS).await {
        eprintln!("note: warnings about topics that you may not describe are left out");
    }
}

/// Returns the problems of the cluster, one sentence each.
fn complaints(cluster: &proto::DescribeClusterResponse) -> Vec<String> {
    let mut complaints = Vec::new();
    if !have_leader(cluster) {
        complaints.push("the controllers have no leader: topics and brokers cannot be changed".to_owned());
    }
    let silent = cluster.controllers.iter().filter(|controller| controller.silent);
    complaints.extend(silent.map(|controller| {
        format!(
            "controller {} at {} is gone: the leading controller gets no answer from it",
            controller.id,
            or_unknown(&controller.endpoint)
        )
    }));
    let gone = cluster.brokers.iter().filter(|broker| broker.fenced);
    complaints.extend(gone.map(|broker| format!("broker {} at {} is gone", broker.id, broker.endpoint)));
    // It may have exited already. It is fenced only when its session ends, and reports no problems until then.
    let stopping = cluster.brokers.iter().filter(|broker| broker.stopping && !broker.fenced);
    complaints
        .extend(stopping.map(|broker| format!("broker {} at {} is stopping", broker.id, broker.endpoint)));
    let lost = cluster.coordinators.iter().filter(|coordinator| coordinator.fenced);
    let nobody = !cluster.coordinators.is_empty() && !cluster.coordinators.iter().any(serves);
    complaints.extend(lost.map(|one| {
        format!(
            "coordinator {} at {} is gone; if it will not come back: thalweg cluster remove-coordinator {}",
            one.id, one.endpoint, one.id
        )
    }));
    if nobody {
        complaints.push("no coordinator is running: consumer groups are not served".to_owned());
    }
    if let Some(wait) = &cluster.groups_wait {
        complaints.push(groups_wait_text(wait));
    }
    if cluster.offline_partitions > 0 {
        complaints.push(format!("{} partitions have no leader", cluster.offline_partitions));
    }
    if cluster.under_replicated_partitions > 0 {
        complaints.push(format!(
            "{} partitions have replicas that are not in sync",
            cluster.under_replicated_partitions
        ));
    }
    complaints.extend(cluster.problems.iter().map(problem));
    let stalled = cluster.balancer_obstacles.iter().filter(|obstacle| !is_low_disk(cluster, obstacle));
    complaints.extend(stalled.map(|obstacle| format!("the balancer is stalled: {}", obstacle.message)));
    complaints
}

/// Whether an obstacle only says that a broker in service is low on disk space. The cluster is healthy until that
/// disk is full.
fn is_low_disk(cluster: &proto::DescribeClusterResponse, obstacle: &proto::BalancerObstacle) -> bool {
    let mut in_service = cluster.brokers.iter().filter(|broker| !broker.fenced && !broker.draining);
    obstacle.kind() == proto::ObstacleKind::NoRoom
        && in_service.any(|broker| obstacle.broker_id == Some(broker.id))
}

/// The problems of replicas with damaged records that no other replica has. Such a replica cannot be copied.
pub fn damaged_replicas(cluster: &proto::DescribeClusterResponse) -> impl Iterator<Item = &proto::Problem> {
    // Other problems of this kind have a subject that is no partition's name.
    let is_replica = |problem: &&proto::Problem| !problem.subject.contains(' ');
    cluster
        .problems
        .iter()
        .filter(|problem| problem.kind() == proto::ProblemKind::DamagedData)
        .filter(is_replica)
}

/// Formats the problem of a broker, and its remedy if there is one.
pub fn problem(problem: &proto::Problem) -> String {
    let proto::Problem { broker_id, message, remedy, .. } = problem;
    match remedy.as_str() {
        "" => format!("broker {broker_id}: {message}"),
        remedy => format!("broker {broker_id}: {message}; what helps: {remedy}"),
    }
}

/// Explains why consumer groups cannot be served yet.
fn groups_wait_text(wait: &proto::GroupsWait) -> String {
    let (needed, brokers) = (wait.needed_brokers, wait.brokers);
    format!(
        "consumer groups wait for brokers: __consumer_offsets needs {needed} that can hold a replica, and there are {brokers}"
    )
}

fn or_unknown(endpoint: &str) -> &str {
    if endpoint.is_empty() { "unknown" } else { endpoint }
}

fn serves(coordinator: &proto::Coordinator) -> bool {
    !coordinator.fenced && !coordinator.stopping
}

fn coordinator_state(coordinator: &proto::Coordinator) -> &'static str {
    match (coordinator.fenced, coordinator.stopping) {
        (true, _) => "fenced",
        (false, true) => "stopping",
        (false, false) => "alive",
    }
}

fn cluster_text(cluster: &proto::DescribeClusterResponse) -> String {
    let mut lines = vec![
        format!("Cluster: {}\tMetadataVersion: {}", cluster.cluster_id, cluster.metadata_version),
        format!(
            "Topics: {}\tPartitions: {}\tUnderReplicated: {}\tOffline: {}",
            cluster.topic_count,
            cluster.partition_count,
            cluster.under_replicated_partitions,
            cluster.offline_partitions
        ),
    ];
    for controller in &cluster.controllers {
        let role = match (controller.id == cluster.controller_leader_id, controller.voter) {
            (true, _) => format!("leader\tTerm: {}", cluster.controller_term),
            (false, true) => "voter".to_owned(),
            (false, false) => "observer".to_owned(),
        };
        let state = if controller.silent { "\tState: gone" } else { "" };
        let endpoint = or_unknown(&controller.endpoint);
        lines.push(format!("\tController: {}\tEndpoint: {endpoint}\tRole: {role}{state}", controller.id));
    }
    for broker in &cluster.brokers {
        let rack = if broker.rack.is_empty() { "none" } else { &broker.rack };
        lines.push(format!(
            "\tBroker: {}\tEndpoint: {}\tState: {}\tRack: {rack}\tReplicas: {}\tLeaders: {}",
            broker.id,
            broker.endpoint,
            state(cluster, broker),
            broker.replica_count,
            broker.leader_count
        ));
    }
    for coordinator in &cluster.coordinators {
        let rack = if coordinator.rack.is_empty() { "none" } else { &coordinator.rack };
        lines.push(format!(
            "\tCoordinator: {}\tEndpoint: {}\tState: {}\tRack: {rack}\tShards: {}",
            coordinator.id,
            coordinator.endpoint,
            coordinator_state(coordinator),
            coordinator.shard_count
        ));
    }
    lines.extend(cluster.groups_wait.iter().map(|wait| format!("\tWaiting: {}", groups_wait_text(wait))));
    lines.join("\n")
}

fn cluster_json(cluster: &proto::DescribeClusterResponse) -> Value {
    let controllers: Vec<Value> = cluster
        .controllers
        .iter()
        .map(|controller| {
            json!({
                "id": controller.id,
                "voter": controller.voter,
                "endpoint": controller.endpoint,
                "silent": controller.silent,
            })
        })
        .collect();
    let coordinators: Vec<Value> = cluster
        .coordinators
        .iter()
        .map(|one| {
            json!({
                "id": one.id,
                "endpoint": one.endpoint,
                "rack": one.rack,
                "fenced": one.fenced,
                "stopping": one.stopping,
                "epoch": one.epoch,
                "shards": one.shard_count,
            })
        })
        .collect();
    json!({
        "cluster_id": cluster.cluster_id,
        "metadata_version": cluster.metadata_version,
        "controller_leader_id": cluster.controller_leader_id,
        "controller_term": cluster.controller_term,
        "controllers": controllers,
        "brokers": cluster.brokers.iter().map(known_json).collect::<Vec<_>>(),
        "coordinators": coordinators,
        "topics": cluster.topic_count,
        "partitions": cluster.partition_count,
        "under_replicated_partitions": cluster.under_replicated_partitions,
        "offline_partitions": cluster.offline_partitions,
        "balancer_obstacles": Vec::from_iter(cluster.balancer_obstacles.iter().map(balancer::obstacle_json)),
        "problems": cluster.problems.iter().map(|problem| json!({
            "kind": problem.kind().as_str_name().trim_start_matches("PROBLEM_KIND_").to_lowercase(),
            "broker": problem.broker_id,
            "subject": problem.subject,
            "message": problem.message,
            "remedy": problem.remedy,
        })).collect::<Vec<_>>(),
        "groups_wait": cluster.groups_wait.as_ref().map(|wait| json!({
            "brokers": wait.brokers,
            "needed_brokers": wait.needed_brokers,
        })),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_every_problem() {
        let broker = |id, fenced| proto::Broker { id, fenced, ..Default::default() };
        let mut cluster = proto::DescribeClusterResponse {
            brokers: vec![broker(0, false), broker(1, false)],
            controllers: vec![proto::Controller { id: 1, voter: true, ..Default::default() }],
            controller_leader_id: 1,
            ..Default::default()
        };
        assert!(complaints(&cluster).is_empty());
        cluster.brokers[1].stopping = true;
        assert!(complaints(&cluster)[0].ends_with("is stopping"));
        cluster.controller_leader_id = 0;
        cluster.brokers[1].fenced = true;
        cluster.offline_partitions = 2;
        cluster.under_replicated_partitions = 3;
        cluster.coordinators = vec![proto::Coordinator { id: 9, fenced: true, ..Default::default() }];
        cluster.groups_wait = Some(proto::GroupsWait { brokers: 1, needed_brokers: 3 });
        let reported = complaints(&cluster);
        assert_eq!(reported.len(), 7, "{reported:?}");
        cluster.problems = vec![proto::Problem {
            broker_id: 1,
            message: "the disk is full".to_owned(),
            remedy: "delete a topic".to_owned(),
            ..Default::default()
        }];
        let problem = "broker 1: the disk is full; what helps: delete a topic";
        assert_eq!(complaints(&cluster).last().map(String::as_str), Some(problem));
        cluster.problems.clear();
        let dead = proto::Controller { id: 3, voter: true, endpoint: "c:1".to_owned(), silent: true };
        cluster.controllers.push(dead);
        assert!(
            complaints(&cluster)[1].starts_with("controller 3 at c:1 is gone"),
            "{:?}",
            complaints(&cluster)
        );
        assert!(cluster_text(&cluster).contains("Controller: 3\tEndpoint: c:1\tRole: voter\tState: gone"));
        assert_eq!(cluster_json(&cluster)["controllers"][1]["silent"], json!(true));
        assert!(
            reported[1].contains("broker 1") && reported[5].contains('2') && reported[6].contains('3'),
            "{reported:?}"
        );
        let text = "__consumer_offsets needs 3 that can hold a replica, and there are 1";
        assert!(reported[4].contains(text) && cluster_text(&cluster).contains(text), "{reported:?}");
        assert_eq!(cluster_json(&cluster)["groups_wait"], json!({"brokers": 1, "needed_brokers": 3}));
        cluster.groups_wait = None;
        assert_eq!(cluster_json(&cluster)["groups_wait"], Value::Null);
        assert!(!cluster_text(&cluster).contains("Waiting"));
        assert!(
            reported[2].contains("coordinator 9") && reported[3].contains("groups are not served"),
            "{reported:?}"
        );
    }

    #[test]
    fn a_lack_of_room_is_a_complaint_only_if_replicas_must_leave_the_broker() {
        let no_room = proto::BalancerObstacle {
            kind: proto::ObstacleKind::NoRoom.into(),
            broker_id: Some(1),
            message: "no room".to_owned(),
            ..Default::default()
        };
        for (fenced, draining, is_complaint) in
            [(false, false, false), (false, true, true), (true, false, true)]
        {
            let cluster = proto::DescribeClusterResponse {
                brokers: vec![proto::Broker { id: 1, fenced, draining, ..Default::default() }],
                balancer_obstacles: vec![no_room.clone()],
                ..Default::default()
            };
            let reported = complaints(&cluster);
            assert_eq!(reported.iter().any(|one| one.contains("no room")), is_complaint, "{reported:?}");
        }
    }
}
