//! `thalweg topic reassign` and `elect-leaders`: change the replicas and leaders of partitions.

use crate::cluster::{self, balancer};
use serde_json::{Value, json};
use std::time::Duration;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::change;
use thalweg_cli_common::output::{comma, print_json, print_line, print_lines};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, ClientError, proto};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::internal_topics::is_reserved;

/// How often moves are checked while waiting.
const POLL: Duration = Duration::from_millis(500);
/// Maximum number of obstacles in one error message.
const OBSTACLES_TOLD: usize = 3;

/// Arguments of `topic reassign`.
pub struct Reassign {
    /// The topic. `None`: show the moves in progress.
    pub name: Option<String>,
    /// The partitions to move. Empty: all.
    pub partitions: Vec<i32>,
    /// The new replicas.
    pub replicas: Vec<i32>,
    /// Cancel the move.
    pub cancel: bool,
    /// Wait until the move is complete.
    pub wait: bool,
}

/// A reassignment in progress.
struct Moving {
    reassignment: proto::Reassignment,
    /// The reason for the move, if the leading controller has given one.
    reason: Option<String>,
}

/// Moves partitions to other brokers, or shows the moves in progress.
pub async fn reassign(global: &Global, admin: &Admin, asked: Reassign) -> Result<(), CliError> {
    let Reassign { name, partitions, replicas, cancel, wait } = asked;
    let topic = match name {
        Some(topic) if cancel || !replicas.is_empty() => topic,
        name => {
            if !partitions.is_empty() {
                return Err(CliError::usage("--partition needs --replicas or --cancel"));
            }
            let topics: Vec<String> = name.into_iter().collect();
            return match wait {
                true => wait_for(global, admin, &topics).await,
                false => show(global, &moving(admin, &topics).await?),
            };
        }
    };
    // The command lists the moves after it has started them.
    permissions::require(admin, Operation::Operate, Resource::CLUSTER).await?;
    permissions::require(admin, Operation::Describe, Resource::CLUSTER).await?;
    let chosen = match (partitions.is_empty(), cancel) {
        (false, _) => partitions,
        (true, false) => all_partitions(admin, &topic).await?,
        // Cancel only the partitions that move.
        (true, true) => {
            let moving = moving(admin, std::slice::from_ref(&topic)).await?;
            moving.iter().map(|one| one.reassignment.partition).collect()
        }
    };
    let count = chosen.len();
    if count > 0 {
        let reassignments = chosen.into_iter().map(|partition| proto::PartitionReassignment {
            topic: topic.clone(),
            partition,
            replicas: replicas.clone(),
        });
        let reassigned = admin.reassign(reassignments.collect());
        let refused_ones = change(admin, reassigned, |error| request_error(error, &topic)).await?;
        if let Some((partition, why)) = refused_ones.into_iter().next() {
            let error = ClientError::Refused(Box::new(why));
            let hint = hint(&error, &topic);
            let failed =
                CliError::failed(format_args!("{}-{}: {error}", partition.topic, partition.partition));
            return Err(match hint {
                Some(hint) => failed.with_hint(hint),
                None => failed,
            });
        }
    }
    super::durability::warn_after_change(admin, &topic).await;
    if wait {
        return wait_for(global, admin, &[topic]).await;
    }
    if global.output == OutputFormat::Text && !cancel {
        let moving = moving(admin, std::slice::from_ref(&topic)).await?;
        // Warnings go to standard error. Standard output only confirms the change.
        obstacles(&moving).for_each(|obstacle| eprintln!("warning: {obstacle}"));
    }
    let plural = if count == 1 { "" } else { "s" };
    match (global.output, cancel) {
        (OutputFormat::Json, _) => show(global, &moving(admin, &[topic]).await?),
        (OutputFormat::Text, true) => {
            print_line(&format!("{count} partition{plural} of {topic} keep their old replicas"))
        }
        (OutputFormat::Text, false) => print_line(&format!(
            "{count} partition{plural} of {topic} move to brokers {}; show the progress: thalweg topic reassign {topic}",
            comma(&replicas)
        )),
    }
}

async fn all_partitions(admin: &Admin, topic: &str) -> Result<Vec<i32>, CliError> {
    let described = admin.describe_topics(&[topic.to_owned()]).await;
    let described = described.map_err(|error| refused(error, Some(topic)))?;
    Ok(described.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.partition).collect())
}

async fn moving(admin: &Admin, topics: &[String]) -> Result<Vec<Moving>, CliError> {
    let topic = topics.first().map(String::as_str);
    let listed = admin.list_reassignments(topics).await.map_err(|error| refused(error, topic))?;
    if listed.is_empty() {
        return Ok(Vec::new());
    }
    // The metadata knows neither damage nor reasons. Without an answer, the moves are shown without them.
    let (described, balancer) =
        tokio::join!(admin.describe_cluster(), balancer::describe_if_available(admin));
    let described = described.unwrap_or_default();
    let explain = |mut reassignment: proto::Reassignment| {
        let name = format!("{}-{}", reassignment.topic, reassignment.partition);
        let damage = cluster::damaged_replicas(&described).find(|damage| damage.subject == name);
        let known = balancer
            .moves
            .iter()
            .find(|one| one.topic == reassignment.topic && one.partition == reassignment.partition);
        if reassignment.obstacle.is_empty() {
            let obstacle = damage.map(cluster::problem).or_else(|| known.map(|one| one.obstacle.clone()));
            reassignment.obstacle = obstacle.unwrap_or_default();
        }
        Moving { reassignment, reason: known.map(|one| one.message.clone()) }
    };
    Ok(listed.into_iter().map(explain).collect())
}

/// Waits until no partition of these topics moves. Without topics, waits for all moves.
pub(super) async fn wait_for(global: &Global, admin: &Admin, topics: &[String]) -> Result<(), CliError> {
    let mut told = Vec::new();
    loop {
        let moving = moving(admin, topics).await?;
        if moving.is_empty() {
            return match global.output {
                OutputFormat::Text => print_line("all moves are complete"),
                OutputFormat::Json => print_json(&json!([])),
            };
        }
        let lines: Vec<String> = moving.iter().map(text).collect();
        if global.output == OutputFormat::Text && lines != told {
            print_lines(&lines)?;
            told = lines;
        }
        if moving.iter().all(|one| !one.reassignment.obstacle.is_empty()) {
            if global.output == OutputFormat::Json {
                show(global, &moving)?;
            }
            let why: Vec<String> = obstacles(&moving).take(OBSTACLES_TOLD).collect();
            return Err(CliError::failed(format_args!("no partition moves any more: {}", why.join("; ")))
                .with_hint("the move continues when the obstacle is gone; or cancel it with --cancel"));
        }
        tokio::time::sleep(POLL).await;
    }
}

fn show(global: &Global, moving: &[Moving]) -> Result<(), CliError> {
    match global.output {
        OutputFormat::Text => moving.iter().try_for_each(|one| print_line(&text(one))),
        OutputFormat::Json => print_json(&Value::Array(moving.iter().map(as_json).collect())),
    }
}

/// Formats the obstacles of partitions that cannot move.
fn obstacles(moving: &[Moving]) -> impl Iterator<Item = String> {
    let stuck = moving.iter().map(|one| &one.reassignment).filter(|one| !one.obstacle.is_empty());
    stuck.map(|one| format!("{}-{} cannot move yet: {}", one.topic, one.partition, one.obstacle))
}

fn text(Moving { reassignment: moving, reason }: &Moving) -> String {
    let reason = reason.as_ref().map_or(String::new(), |reason| format!("\tReason: {reason}"));
    let lag = moving.lag.map_or(String::new(), |lag| format!("\tLag: {lag} records"));
    let bytes =
        moving.log_bytes.map_or(String::new(), |bytes| format!("\tLog: {:.1} MB", bytes as f64 / 1e6));
    let obstacle =
        if moving.obstacle.is_empty() { String::new() } else { format!("\tWaiting: {}", moving.obstacle) };
    format!(
        "Topic: {}\tPartition: {}\tReplicas: {}\tAdding: {}\tRemoving: {}{bytes}{lag}{reason}{obstacle}",
        moving.topic,
        moving.partition,
        comma(&moving.replicas),
        comma(&moving.adding_replicas),
        comma(&moving.removing_replicas),
    )
}

fn as_json(Moving { reassignment: moving, reason }: &Moving) -> Value {
    json!({
        "topic": moving.topic,
        "partition": moving.partition,
        "replicas": moving.replicas,
        "adding": moving.adding_replicas,
        "removing": moving.removing_replicas,
        "log_bytes": moving.log_bytes,
        "lag": moving.lag,
        "reason": reason,
        "obstacle": Some(&moving.obstacle).filter(|obstacle| !obstacle.is_empty()),
    })
}

/// Elects the preferred replicas as leaders, or, with `unclean`, any live replica.
pub async fn elect(
    global: &Global,
    admin: &Admin,
    name: Option<String>,
    partitions: Vec<i32>,
    unclean: bool,
) -> Result<(), CliError> {
    let wanted = match name {
        None => Vec::new(),
        Some(topic) => {
            let chosen =
                if partitions.is_empty() { all_partitions(admin, &topic).await? } else { partitions };
            let named = |partition| proto::TopicPartition { topic: topic.clone(), partition };
            chosen.into_iter().map(named).collect()
        }
    };
    let topic = wanted.first().map(|partition| partition.topic.clone());
    let refuse = |error| match &topic {
        Some(topic) => request_error(error, topic),
        None => refused(error, None),
    };
    let elected = change(admin, admin.elect_leaders(wanted, unclean), refuse).await?;
    if unclean && let Some(first) = elected.first() {
        warn_of_groups(&first.topic);
    }
    match global.output {
        OutputFormat::Text => {
            for partition in &elected {
                print_line(&format!("elected a leader of {}-{}", partition.topic, partition.partition))?;
            }
            if elected.is_empty() {
                print_line("nothing to elect")?;
            }
            Ok(())
        }
        OutputFormat::Json => print_json(&Value::Array(
            elected
                .iter()
                .map(|partition| json!({"topic": partition.topic, "partition": partition.partition}))
                .collect(),
        )),
    }
}

/// Says what an unclean election in a topic means for consumer groups.
fn warn_of_groups(topic: &str) {
    if !is_reserved(topic) {
        eprintln!(
            "warning: if {topic} has lost records, new ones get their offsets. Reset the groups that have written \
             the lost records, and those whose offsets are beyond the new end"
        );
    }
}

fn request_error(error: ClientError, topic: &str) -> CliError {
    match hint(&error, topic) {
        Some(hint) => CliError::failed(error).with_hint(hint),
        None => refused(error, Some(topic)),
    }
}

fn hint(error: &ClientError, topic: &str) -> Option<String> {
    match error.code()? {
        ErrorCode::UnknownBroker => Some("list the brokers: thalweg broker list".to_owned()),
        code => CliError::hint_for(code, Some(topic)),
    }
}
