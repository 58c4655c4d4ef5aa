//! `thalweg broker list|drain|unregister`.

use super::cluster::damaged_replicas;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use thalweg_cli_args::BrokerCommand;
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::change;
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_client::{Admin, BrokerReport, ClientError, proto};
use thalweg_core::ErrorCode;
use thalweg_core::metadata::balance::StuckDrain;

/// How often the progress of a drain is checked.
const DRAIN_POLL: Duration = Duration::from_millis(500);

/// Runs a subcommand.
pub async fn run(global: &Global, command: BrokerCommand) -> Result<(), CliError> {
    let admin = connect(global).await?.admin();
    match command {
        BrokerCommand::List => list(global, &admin).await,
        BrokerCommand::Drain { id, cancel: true, .. } => {
            change(&admin, admin.drain_broker(id, true), request_error).await?;
            match global.output {
                OutputFormat::Text => print_line(&format!("broker {id} can hold replicas again")),
                OutputFormat::Json => print_json(&json!({"id": id, "draining": false})),
            }
        }
        BrokerCommand::Drain { id, no_wait, timeout_ms, .. } => {
            let wait = if no_wait { Some(Duration::ZERO) } else { timeout_ms.map(Duration::from_millis) };
            drain(global, &admin, id, wait).await
        }
        BrokerCommand::Unregister { id } => {
            let refuse = |error: ClientError| match error.code() {
                Some(ErrorCode::UnknownBroker | ErrorCode::PermissionDenied) => request_error(error),
                _ => CliError::failed(error)
                    .with_hint(format!("move its replicas away (thalweg broker drain {id}), then stop it")),
            };
            change(&admin, admin.unregister_broker(id), refuse).await?;
            match global.output {
                OutputFormat::Text => print_line(&format!("broker {id} is unregistered")),
                OutputFormat::Json => print_json(&json!({"id": id, "unregistered": true})),
            }
        }
    }
}

fn request_error(error: ClientError) -> CliError {
    match error.code() {
        Some(ErrorCode::UnknownBroker) => {
            CliError::failed(error).with_hint("list the brokers: thalweg broker list")
        }
        _ => refused(error, None),
    }
}

/// Progress of a drain.
#[derive(Debug, Default)]
struct Progress {
    /// Number of replicas that the broker still holds.
    left: u32,
    /// Number of those replicas that cannot be moved at the moment.
    stuck: usize,
    /// The reasons.
    obstacles: Vec<String>,
}

/// Waits until the broker holds no replicas, or for `wait`. With `None`, stops waiting when no replica moves.
/// Prints new obstacles at once.
async fn drain(global: &Global, admin: &Admin, id: i32, wait: Option<Duration>) -> Result<(), CliError> {
    let begun = Instant::now();
    change(admin, admin.drain_broker(id, false), request_error).await?;
    let mut printed = Progress::default();
    let progress = loop {
        let now = progress(admin, id).await?;
        if global.output == OutputFormat::Text && now.left > 0 && now.left != printed.left {
            print_line(&format!("broker {id}: {} replicas left", now.left))?;
        }
        let nothing_moves = now.left as usize <= now.stuck;
        let left = wait.map(|wait| wait.saturating_sub(begun.elapsed()));
        if now.left == 0 || left.map_or(nothing_moves, |left| left.is_zero()) {
            break now;
        }
        if global.output == OutputFormat::Text {
            let mut news = now.obstacles.iter().filter(|obstacle| !printed.obstacles.contains(obstacle));
            news.try_for_each(|obstacle| print_line(&format!("broker {id}: {obstacle}")))?;
        }
        printed = now;
        tokio::time::sleep(left.map_or(DRAIN_POLL, |left| DRAIN_POLL.min(left))).await;
    };
    let Progress { left, obstacles, .. } = &progress;
    if global.output == OutputFormat::Json {
        print_json(&json!({
            "id": id, "draining": true, "replicas_left": left, "safe_to_stop": *left == 0, "obstacles": obstacles,
        }))?;
    } else if *left == 0 {
        print_line(&format!("broker {id} holds no replicas: it is safe to stop it"))?;
    }
    if *left == 0 || wait.is_some_and(|wait| wait.is_zero()) {
        return Ok(());
    }
    let why = if obstacles.is_empty() { String::new() } else { format!(": {}", obstacles.join("; ")) };
    Err(CliError::failed(format_args!("broker {id} still holds {left} replicas{why}")).with_hint(format!(
        "the drain continues in the background. Progress: `thalweg broker list`; moves: `thalweg topic reassign`; cancel it: \
         thalweg broker drain {id} --cancel"
    )))
}

async fn progress(admin: &Admin, id: i32) -> Result<Progress, CliError> {
    let cluster = admin.describe_cluster().await.map_err(request_error)?;
    let broker = cluster.brokers.iter().find(|broker| broker.id == id);
    match broker {
        None => Ok(Progress::default()),
        Some(broker) if !broker.draining => {
            Err(CliError::failed(format_args!("the drain of broker {id} was cancelled")))
        }
        Some(broker) => {
            let stuck = stuck(broker);
            let damaged: Vec<_> =
                damaged_replicas(&cluster).filter(|damage| damage.broker_id == id).collect();
            let mut obstacles = stuck.obstacles();
            obstacles.extend(
                damaged.first().map(|damage| format!("{}; what helps: {}", damage.message, damage.remedy)),
            );
            Ok(Progress { left: broker.replica_count, stuck: stuck.replicas() + damaged.len(), obstacles })
        }
    }
}

/// Returns the replicas that cannot leave a broker, as the cluster reports them.
fn stuck(broker: &proto::Broker) -> StuckDrain {
    StuckDrain {
        nowhere_to_go: broker.drain_nowhere_to_go as usize,
        offline: broker.drain_offline as usize,
        waiting: broker.drain_waiting as usize,
    }
}

async fn list(global: &Global, admin: &Admin) -> Result<(), CliError> {
    let cluster = admin.describe_cluster().await.map_err(request_error)?;
    let reports = admin.describe_brokers().await.map_err(request_error)?;
    match global.output {
        OutputFormat::Json => print_json(&Value::Array(
            cluster
                .brokers
                .iter()
                .map(|broker| broker_json(broker, described(&reports, broker.id)))
                .collect(),
        )),
        OutputFormat::Text => {
            let mut rows = vec![
                ["ID", "ENDPOINT", "STATE", "RACK", "REPLICAS", "LEADERS", "LOG", "VERSION"]
                    .map(str::to_owned)
                    .to_vec(),
            ];
            for broker in &cluster.brokers {
                let own = described(&reports, broker.id);
                let bytes = own.map(|own| own.log_directories.iter().map(|dir| dir.log_bytes).sum::<u64>());
                rows.push(vec![
                    broker.id.to_string(),
                    broker.endpoint.clone(),
                    state(broker).to_owned(),
                    if broker.rack.is_empty() { "none".to_owned() } else { broker.rack.clone() },
                    broker.replica_count.to_string(),
                    broker.leader_count.to_string(),
                    bytes.map_or("unknown".to_owned(), |bytes| format!("{:.1} MB", bytes as f64 / 1e6)),
                    own.map_or("unknown".to_owned(), |own| own.version.clone()),
                ]);
            }
            if cluster.brokers.iter().any(|broker| !broker.kafka_endpoints.is_empty()) {
                let addresses =
                    cluster.brokers.iter().map(|broker| match broker.kafka_endpoints.as_slice() {
                        [] => "none".to_owned(),
                        all => all.join(","),
                    });
                for (row, cell) in rows.iter_mut().zip(["KAFKA".to_owned()].into_iter().chain(addresses)) {
                    row.push(cell);
                }
            }
            print_lines(table(&rows))
        }
    }
}

fn described(reports: &[BrokerReport], id: i32) -> Option<&proto::DescribeBrokerResponse> {
    reports.iter().find(|report| report.broker.id == id)?.described.as_ref().ok()
}

/// Returns the state of a broker in one or two words.
pub fn state(broker: &proto::Broker) -> &'static str {
    match (broker.fenced, broker.draining, broker.stopping) {
        (true, true, _) => "fenced, draining",
        (true, false, _) => "fenced",
        (false, _, true) => "stopping",
        (false, true, false) if broker.replica_count == 0 => "drained",
        // Some replicas cannot be moved at the moment.
        (false, true, false) if stuck(broker).replicas() > 0 => "draining, stuck",
        (false, true, false) => "draining",
        (false, false, false) => "alive",
    }
}

/// Converts a broker to JSON. Adds the broker's own description if the broker has answered.
fn broker_json(broker: &proto::Broker, own: Option<&proto::DescribeBrokerResponse>) -> Value {
    let mut value = known_json(broker);
    if let Some(own) = own {
        value["version"] = json!(own.version);
        value["uptime_ms"] = json!(own.uptime_ms);
        value["cpu_seconds"] = json!(own.cpu_seconds);
        value["resident_bytes"] = json!(own.resident_bytes);
        let directory = |dir: &proto::LogDirectory| {
            json!({
                "path": dir.path,
                "id": dir.id,
                "partitions": dir.partition_count,
                "log_bytes": dir.log_bytes,
                "available_bytes": dir.available_bytes,
                "failure": dir.failure,
            })
        };
        value["log_directories"] = Value::Array(own.log_directories.iter().map(directory).collect());
    }
    value
}

/// Converts the cluster's view of a broker to JSON.
pub fn known_json(broker: &proto::Broker) -> Value {
    json!({
        "id": broker.id,
        "endpoint": broker.endpoint,
        "kafka_endpoints": broker.kafka_endpoints,
        "rack": broker.rack,
        "fenced": broker.fenced,
        "stopping": broker.stopping,
        "draining": broker.draining,
        "epoch": broker.epoch,
        "replicas": broker.replica_count,
        "leaders": broker.leader_count,
        "drain_nowhere_to_go": broker.drain_nowhere_to_go,
        "drain_offline": broker.drain_offline,
        "drain_waiting": broker.drain_waiting,
    })
}
