//! `thalweg cluster balancer`.

use serde_json::{Value, json};
use std::time::Duration;
use thalweg_cli_args::{BalancerCommand, ThrottleRate};
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::change;
use thalweg_cli_common::output::{comma, print_json, print_line, print_lines, table};
use thalweg_client::{Admin, ClientError, proto};
use thalweg_types::ErrorCode;

/// Time limit for [`describe_if_available`].
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of recent moves in the text output. JSON has all.
const RECENT_MOVES_SHOWN: usize = 10;

/// Describes the balancer, or changes its settings.
pub async fn run(global: &Global, admin: &Admin, command: Option<BalancerCommand>) -> Result<(), CliError> {
    let mut request = proto::AlterBalancerRequest::default();
    match command {
        None => return describe(global, admin, false).await,
        Some(BalancerCommand::Plan) => return describe(global, admin, true).await,
        Some(BalancerCommand::Pause) => request.paused = Some(true),
        Some(BalancerCommand::Resume) => request.paused = Some(false),
        Some(BalancerCommand::Throttle { rate }) => match rate {
            ThrottleRate::Default => request.reset_throttle = true,
            ThrottleRate::Unlimited => request.throttle_bytes_per_second = Some(0),
            ThrottleRate::BytesPerSecond(rate) => request.throttle_bytes_per_second = Some(rate),
        },
    }
    let settings = change(admin, admin.alter_balancer(request), request_error).await?;
    match (global.output, request.paused) {
        (OutputFormat::Text, Some(true)) => print_line(
            "the balancer is paused: it starts no move, not even for a drain or a repair. To resume it: thalweg \
             cluster balancer resume",
        ),
        (OutputFormat::Text, Some(false)) => print_line("the balancer is resumed"),
        (OutputFormat::Text, None) => {
            print_line(&format!("the throttle is {}", throttle_text(settings.throttle_bytes_per_second)))
        }
        (OutputFormat::Json, _) => print_json(&json!({
            "paused": settings.paused,
            "throttle_bytes_per_second": settings.throttle_bytes_per_second,
        })),
    }
}

/// Describes the balancer for a command that also works without controllers. Empty if they do not answer in time.
pub async fn describe_if_available(admin: &Admin) -> proto::DescribeBalancerResponse {
    let described = admin.describe_balancer(proto::DescribeBalancerRequest::default());
    match tokio::time::timeout(OPTIONAL_TIMEOUT, described).await {
        Ok(Ok(balancer)) => balancer,
        _ => proto::DescribeBalancerResponse::default(),
    }
}

async fn describe(global: &Global, admin: &Admin, dry_run: bool) -> Result<(), CliError> {
    let request = proto::DescribeBalancerRequest { dry_run, ..Default::default() };
    let balancer = change(admin, admin.describe_balancer(request), request_error).await?;
    match global.output {
        OutputFormat::Text => print_lines(text(&balancer, dry_run)),
        OutputFormat::Json => print_json(&as_json(&balancer, dry_run)),
    }
}

fn request_error(error: ClientError) -> CliError {
    match error.code() {
        Some(ErrorCode::IncompatibleFeatureLevel) => {
            CliError::failed(error).with_hint("finish the upgrade: thalweg cluster features upgrade")
        }
        _ => refused(error, None),
    }
}

fn text(balancer: &proto::DescribeBalancerResponse, dry_run: bool) -> Vec<String> {
    let throttle = throttle_text(balancer.throttle_bytes_per_second);
    let mut lines = vec![format!("State: {}\tThrottle: {throttle}", state_name(balancer))];
    lines.extend(balancer.obstacles.iter().map(|obstacle| format!("Waiting: {}", obstacle.message)));
    let mut rows = Vec::from_iter(balancer.moves.iter().map(|one| row(one, progress_text(one))));
    if dry_run {
        rows.extend(balancer.planned_moves.iter().map(|one| row(one, "planned".to_owned())));
    } else {
        let recent = balancer.recent_moves.iter().take(RECENT_MOVES_SHOWN);
        rows.extend(recent.map(|one| row(one, "ended".to_owned())));
    }
    if !rows.is_empty() {
        rows.insert(0, ["PARTITION", "FROM", "TO", "SIZE", "STATE", "REASON"].map(str::to_owned).to_vec());
        lines.extend(table(&rows));
    }
    if dry_run {
        lines.push(plan_summary(&balancer.planned_moves));
    }
    lines
}

fn plan_summary(moves: &[proto::BalancerMove]) -> String {
    if moves.is_empty() {
        return "no move is planned".to_owned();
    }
    let copied_bytes = |one: &proto::BalancerMove| {
        let added = one.to_replicas.iter().filter(|id| !one.from_replicas.contains(id));
        added.count() as f64 * one.size_bytes as f64
    };
    let megabytes = moves.iter().map(copied_bytes).sum::<f64>() / 1e6;
    format!(
        "the planned moves copy {megabytes:.1} MB. The list has at most 1,000 moves, and is an estimate: the balancer \
         plans again after each move"
    )
}

fn row(one: &proto::BalancerMove, state: String) -> Vec<String> {
    vec![
        format!("{}-{}", one.topic, one.partition),
        comma(&one.from_replicas),
        comma(&one.to_replicas),
        format!("{:.1} MB", one.size_bytes as f64 / 1e6),
        state,
        match one.obstacle.as_str() {
            "" => one.message.clone(),
            obstacle => format!("{}; {obstacle}", one.message),
        },
    ]
}

fn progress_text(one: &proto::BalancerMove) -> String {
    let state = if one.obstacle.is_empty() { "moving" } else { "stalled" };
    match one.copied_bytes.saturating_mul(100).checked_div(one.size_bytes) {
        Some(percent) => format!("{state}, {}%", percent.min(100)),
        None => state.to_owned(),
    }
}

fn throttle_text(rate: Option<u64>) -> String {
    match rate {
        None => "each broker's --replication-throttled-rate".to_owned(),
        Some(0) => "unlimited".to_owned(),
        Some(rate) if rate < 1 << 20 => format!("{:.1} KiB/s per broker", rate as f64 / 1024.0),
        Some(rate) => format!("{:.1} MiB/s per broker", rate as f64 / (1024.0 * 1024.0)),
    }
}

fn state_name(balancer: &proto::DescribeBalancerResponse) -> String {
    balancer.state().as_str_name().trim_start_matches("BALANCER_STATE_").to_lowercase()
}

fn as_json(balancer: &proto::DescribeBalancerResponse, dry_run: bool) -> Value {
    let moves = |moves: &[proto::BalancerMove]| Vec::from_iter(moves.iter().map(move_json));
    json!({
        "state": state_name(balancer),
        "throttle_bytes_per_second": balancer.throttle_bytes_per_second,
        "obstacles": Vec::from_iter(balancer.obstacles.iter().map(obstacle_json)),
        "moves": moves(&balancer.moves),
        "planned_moves": dry_run.then(|| moves(&balancer.planned_moves)),
        "recent_moves": moves(&balancer.recent_moves),
    })
}

fn move_json(one: &proto::BalancerMove) -> Value {
    json!({
        "topic": one.topic,
        "partition": one.partition,
        "from": one.from_replicas,
        "to": one.to_replicas,
        "reason": one.reason().as_str_name().trim_start_matches("MOVE_REASON_").to_lowercase(),
        "message": one.message,
        "size_bytes": one.size_bytes,
        "copied_bytes": one.copied_bytes,
        "obstacle": Some(&one.obstacle).filter(|obstacle| !obstacle.is_empty()),
    })
}

/// Converts an obstacle to JSON.
pub fn obstacle_json(obstacle: &proto::BalancerObstacle) -> Value {
    json!({
        "kind": obstacle.kind().as_str_name().trim_start_matches("OBSTACLE_KIND_").to_lowercase(),
        "broker": obstacle.broker_id,
        "replicas": obstacle.replica_count,
        "message": obstacle.message,
    })
}
