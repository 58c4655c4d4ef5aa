//! `thalweg broker list|drain|unregister`.

use super::cluster::{balancer, damaged_replicas};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use thalweg_cli_args::BrokerCommand;
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::change;
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, BrokerReport, ClientError, proto};
use thalweg_metadata::balance::StuckDrain;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

/// How often the progress of a drain is checked.
const DRAIN_POLL: Duration = Duration::from_millis(500);
/// The time for which a drain must be stuck before the command gives up. The obstacles are those of the balancer's
/// latest plan, which can be a second old.
const STUCK_LIMIT: Duration = Duration::from_secs(2);
/// The most partitions with set-aside data that a drain names.
const MAX_NAMED_SET_ASIDE: usize = 10;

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
            let refuse = |error: ClientError| {
                match error.code() {
                Some(ErrorCode::UnknownBroker | ErrorCode::PermissionDenied) => request_error(error),
                _ => CliError::failed(error).with_hint(format!(
                    "run `thalweg broker drain {id}` until it succeeds, stop the broker if it still runs, and try again"
                )),
            }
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
    /// Whether none of those replicas can be moved at the moment.
    is_stuck: bool,
    /// The reasons why replicas cannot be moved, or why a broker without replicas cannot be removed yet.
    obstacles: Vec<String>,
}

/// Waits until the broker holds no replicas, or for `wait`. With `None`, stops waiting when no replica moves.
/// Prints new obstacles at once.
async fn drain(global: &Global, admin: &Admin, id: i32, wait: Option<Duration>) -> Result<(), CliError> {
    let begun = Instant::now();
    permissions::require(admin, Operation::Operate, Resource::CLUSTER).await?;
    // A rule can deny this implied permission. The command would then not see all data on the broker.
    permissions::require(admin, Operation::Describe, Resource::CLUSTER).await?;
    change(admin, admin.drain_broker(id, false), request_error).await?;
    let mut printed = Progress::default();
    let mut last_moving = Instant::now();
    let progress = loop {
        let now = progress(admin, id).await?;
        if global.output == OutputFormat::Text && now.left > 0 && now.left != printed.left {
            print_line(&format!("broker {id}: {} replicas left", now.left))?;
        }
        if !now.is_stuck {
            last_moving = Instant::now();
        }
        let nothing_moves = last_moving.elapsed() >= STUCK_LIMIT;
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
    let is_safe_to_stop = *left == 0 && obstacles.is_empty();
    if global.output == OutputFormat::Json {
        print_json(&json!({
            "id": id, "draining": true, "replicas_left": left, "safe_to_stop": is_safe_to_stop, "obstacles": obstacles,
        }))?;
    } else if is_safe_to_stop {
        print_line(&format!("broker {id} holds no replicas: it is safe to stop it"))?;
    }
    if is_safe_to_stop || wait.is_some_and(|wait| wait.is_zero()) {
        return Ok(());
    }
    let why = if obstacles.is_empty() { String::new() } else { format!(": {}", obstacles.join("; ")) };
    let held = if *left == 0 { "data".to_owned() } else { format!("{left} replicas") };
    Err(CliError::failed(format_args!("broker {id} still holds {held}{why}")).with_hint(format!(
        "the drain continues in the background. Progress: `thalweg broker list`; moves: `thalweg cluster balancer`; cancel it: \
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
            obstacles.extend(damaged.first().copied().map(with_remedy));
            let left = broker.replica_count;
            if left == 0 {
                let set_aside = admin.set_aside_on_broker(id).await.map_err(request_error)?;
                let named = set_aside.iter().flatten().take(MAX_NAMED_SET_ASIDE);
                return Ok(Progress { left, is_stuck: true, obstacles: named.map(with_remedy).collect() });
            }
            obstacles.extend(super::topic::deleted_topics_obstacle(admin, broker).await);
            let mut is_stuck =
                left as usize <= stuck.replicas() + damaged.len() + broker.drain_deleted as usize;
            for obstacle in &cluster.balancer_obstacles {
                match obstacle.kind() {
                    proto::ObstacleKind::Paused if obstacle.broker_id == Some(id) => is_stuck = true,
                    // The balancer can still give a stalled move another destination.
                    proto::ObstacleKind::StalledMove => {}
                    _ => continue,
                }
                obstacles.push(obstacle.message.clone());
            }
            Ok(Progress { left, is_stuck, obstacles })
        }
    }
}

/// Returns the replicas that cannot leave a broker, as the cluster reports them.
fn stuck(broker: &proto::Broker) -> StuckDrain {
    StuckDrain {
        nowhere_to_go: broker.drain_nowhere_to_go as usize,
        no_room: broker.drain_no_room as usize,
        offline: broker.drain_offline as usize,
        waiting: broker.drain_waiting as usize,
    }
}

/// One broker in `broker list`.
struct Listed<'a> {
    broker: &'a proto::Broker,
    state: &'static str,
    /// The broker's own description, if it has answered.
    own: Option<&'a proto::DescribeBrokerResponse>,
    /// The load that the broker has recently reported to the leading controller.
    load: Option<&'a proto::BrokerLoad>,
    /// The reasons why replicas cannot leave the broker.
    obstacles: Vec<&'a str>,
}

async fn list(global: &Global, admin: &Admin) -> Result<(), CliError> {
    let cluster = admin.describe_cluster().await.map_err(request_error)?;
    let (reports, balancer) = tokio::join!(admin.describe_brokers(), balancer::describe_if_available(admin));
    let reports = reports.map_err(request_error)?;
    let listed = Vec::from_iter(cluster.brokers.iter().map(|broker| {
        let obstacles = cluster.balancer_obstacles.iter().filter(|one| one.broker_id == Some(broker.id));
        Listed {
            broker,
            state: state(&cluster, broker),
            own: described(&reports, broker.id),
            load: balancer.brokers.iter().find(|load| load.broker_id == broker.id && load.has_report),
            obstacles: obstacles.map(|obstacle| obstacle.message.as_str()).collect(),
        }
    }));
    if global.output == OutputFormat::Json {
        return print_json(&Value::Array(listed.iter().map(broker_json).collect()));
    }
    let mut head =
        vec!["ID", "ENDPOINT", "STATE", "RACK", "REPLICAS", "LEADERS", "LOG", "DISK", "IN", "OUT", "VERSION"];
    let has_kafka = cluster.brokers.iter().any(|broker| !broker.kafka_endpoints.is_empty());
    if has_kafka {
        head.push("KAFKA");
    }
    let mut rows = vec![Vec::from_iter(head.into_iter().map(str::to_owned))];
    rows.extend(listed.iter().map(|one| row(one, has_kafka)));
    print_lines(table(&rows))?;
    cluster.balancer_obstacles.iter().for_each(|obstacle| eprintln!("warning: {}", obstacle.message));
    Ok(())
}

fn row(&Listed { broker, state, own, load, .. }: &Listed<'_>, has_kafka: bool) -> Vec<String> {
    let or_unknown = |cell: Option<String>| cell.unwrap_or_else(|| "unknown".to_owned());
    let or_none = |cell: String| if cell.is_empty() { "none".to_owned() } else { cell };
    let rate = |bytes: u64| format!("{:.2} MB/s", bytes as f64 / 1e6);
    let log_bytes = own.map(|own| own.log_directories.iter().map(|dir| dir.log_bytes).sum::<u64>());
    let mut row = vec![
        broker.id.to_string(),
        broker.endpoint.clone(),
        state.to_owned(),
        or_none(broker.rack.clone()),
        broker.replica_count.to_string(),
        broker.leader_count.to_string(),
        or_unknown(log_bytes.map(|bytes| format!("{:.1} MB", bytes as f64 / 1e6))),
        or_unknown(load.and_then(disk_used_percent).map(|percent| format!("{percent}%"))),
        or_unknown(load.map(|load| rate(load.bytes_in_per_second))),
        or_unknown(load.map(|load| rate(load.bytes_out_per_second))),
        or_unknown(own.map(|own| own.version.clone())),
    ];
    if has_kafka {
        row.push(or_none(broker.kafka_endpoints.join(",")));
    }
    row
}

/// The used share of a broker's disks, including the files of other programs. `None` if their size is not known.
fn disk_used_percent(load: &proto::BrokerLoad) -> Option<u64> {
    let used = load.capacity_bytes.saturating_sub(load.free_bytes);
    used.saturating_mul(100).checked_div(load.capacity_bytes)
}

fn described(reports: &[BrokerReport], id: i32) -> Option<&proto::DescribeBrokerResponse> {
    reports.iter().find(|report| report.broker.id == id)?.described.as_ref().ok()
}

fn with_remedy(problem: &proto::Problem) -> String {
    format!("{}; what helps: {}", problem.message, problem.remedy)
}

/// Returns the state of a broker in one or two words.
pub fn state(cluster: &proto::DescribeClusterResponse, broker: &proto::Broker) -> &'static str {
    let has_problem = |kind| {
        cluster.problems.iter().any(|problem| problem.broker_id == broker.id && problem.kind() == kind)
    };
    match (broker.fenced, broker.draining, broker.stopping) {
        (true, true, _) => "fenced, draining",
        (true, false, _) => "fenced",
        (false, _, true) => "stopping",
        (false, true, false) if has_problem(proto::ProblemKind::DataSetAside) => "draining, stuck",
        (false, true, false) if broker.replica_count == 0 => "drained",
        // Some replicas cannot be moved at the moment.
        (false, true, false) if stuck(broker).replicas() > 0 || broker.drain_deleted > 0 => "draining, stuck",
        (false, true, false) => "draining",
        (false, false, false) if has_problem(proto::ProblemKind::SlowBroker) => "slow",
        (false, false, false) => "alive",
    }
}

fn broker_json(listed: &Listed<'_>) -> Value {
    let mut value = known_json(listed.broker);
    value["state"] = json!(listed.state);
    value["obstacles"] = json!(listed.obstacles);
    if let Some(load) = listed.load {
        value["disk_used_percent"] = json!(disk_used_percent(load));
        value["bytes_in_per_second"] = json!(load.bytes_in_per_second);
        value["bytes_out_per_second"] = json!(load.bytes_out_per_second);
    }
    if let Some(own) = listed.own {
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
                "capacity_bytes": dir.capacity_bytes,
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
        "drain_no_room": broker.drain_no_room,
        "drain_deleted": broker.drain_deleted,
        "drain_offline": broker.drain_offline,
        "drain_waiting": broker.drain_waiting,
    })
}
