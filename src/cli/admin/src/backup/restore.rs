//! `thalweg backup restore`.

use super::{call_error, points};
use crate::access::say;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use thalweg_cli_args::backups::RestoreArgs;
use thalweg_cli_common::connect::connect;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::time::now;
use thalweg_client::proto::{self, BackupRestoreState};
use thalweg_client::{Admin, ClientError};
use thalweg_types::ErrorCode;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// How long a lasting failure must be reported before the command ends. The brokers retry meanwhile, so a cause
/// that was just removed does not count.
const FAILURE_TIME: Duration = Duration::from_secs(3);
const FINISHED_BEFORE: &str = "this cluster has finished a restore before";
const GOES_ON: &str =
    "the brokers go on with the restore. Repeat the command to wait for it, or end it with --cancel";

/// Runs a restore to its end, or its dry run, or cancels it.
pub async fn run(global: &Global, args: RestoreArgs) -> Result<(), CliError> {
    let request = request(&args)?;
    let admin = connect(global).await?.admin();
    if args.cancel {
        admin.cancel_restore().await.map_err(call_error)?;
        return say(global, "the restore is cancelled, and its topics are deleted");
    }
    if args.once && has_finished_before(&admin, &args).await.map_err(call_error)? {
        return say(global, FINISHED_BEFORE);
    }
    await_brokers(&admin, args.await_brokers).await?;
    let plan = admin.restore_backup(&request).await;
    // A restore that was in progress may have finished since the first check.
    if plan.is_err() && args.once && has_finished_before(&admin, &args).await.map_err(call_error)? {
        return say(global, FINISHED_BEFORE);
    }
    let plan = plan.map_err(call_error)?;
    if global.output == OutputFormat::Text {
        print_lines(plan_lines(&plan))?;
    }
    plan.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    let left_out = if args.dry_run { Vec::new() } else { wait(&admin, &plan).await? };
    match global.output {
        OutputFormat::Text if args.dry_run => print_line("dry run: nothing was changed")?,
        OutputFormat::Text => print_line("the restore has finished")?,
        OutputFormat::Json => print_json(&plan_json(&plan, args.dry_run, &left_out))?,
    }
    left_out.iter().for_each(|text| eprintln!("warning: left out: {text}"));
    Ok(())
}

fn request(args: &RestoreArgs) -> Result<proto::RestoreBackupRequest, CliError> {
    let mut request = proto::RestoreBackupRequest {
        except_topics: args.except.clone(),
        cluster_id: args.selection.from_cluster.clone().unwrap_or_default(),
        point_id: args.point,
        time_ms: args.selection.time.map(|time| time.resolve(now()).as_millis()),
        allow_partial: args.allow_partial,
        replication_factor: args.replication_factor,
        without_access: args.without_access,
        with_access: args.with_access,
        allow_open: args.allow_open,
        without_schemas: args.without_schemas,
        without_groups: args.without_groups,
        validate_only: args.dry_run,
        ..Default::default()
    };
    for entry in &args.topics {
        let (topic, new_name) = match (entry.split_once('='), args.new_name.as_deref()) {
            (Some((topic, new_name)), None) => (topic, Some(new_name)),
            (None, new_name) if new_name.is_none() || args.topics.len() == 1 => (entry.as_str(), new_name),
            _ => return Err(CliError::usage("--as needs a single topic; for several, write OLD=NEW")),
        };
        request.topics.push(topic.to_owned());
        request.new_names.extend(new_name.map(|name| (topic.to_owned(), name.to_owned())));
    }
    Ok(request)
}

/// Whether the last restore has finished. A restore of the whole cluster also counts after later ones.
async fn has_finished_before(admin: &Admin, args: &RestoreArgs) -> Result<bool, ClientError> {
    // This call waits for the newest metadata.
    let last = admin.describe_restore().await?.state();
    let backup = admin.describe_cluster().await?.backup.unwrap_or_default();
    Ok(last == BackupRestoreState::Finished
        || (args.topics.is_empty() && !backup.restored_from_cluster_id.is_empty()))
}

async fn await_brokers(admin: &Admin, wanted: usize) -> Result<(), CliError> {
    loop {
        let cluster = admin.describe_cluster().await.map_err(call_error)?;
        let active = cluster.brokers.iter().filter(|broker| !broker.fenced).count();
        if active >= wanted {
            return Ok(());
        }
        eprintln!("waiting for brokers: {active} of {wanted} are active");
        tokio::time::sleep(PROGRESS_INTERVAL).await;
    }
}

/// Prints the progress until the restore ends. Returns what it could not restore.
async fn wait(admin: &Admin, plan: &proto::RestoreBackupResponse) -> Result<Vec<String>, CliError> {
    let total: u64 = plan.topics.iter().map(|topic| topic.bytes).sum();
    let mut printed_at = Instant::now();
    let mut failing_since = None;
    loop {
        let state = admin.describe_restore().await.map_err(interrupted)?;
        match state.state() {
            _ if state.restore_id != plan.restore_id => {
                return Err(CliError::failed("the restore has ended, and another one has begun"));
            }
            BackupRestoreState::Finished => return Ok(state.warnings),
            BackupRestoreState::Cancelled => return Err(CliError::failed("the restore was cancelled")),
            BackupRestoreState::Running | BackupRestoreState::Unspecified => {}
        }
        let lasting = state.failures.iter().filter(|failure| failure.is_lasting);
        let lasting = Vec::from_iter(lasting.map(|failure| failure.message.as_str()));
        if lasting.is_empty() {
            failing_since = None;
        } else if failing_since.get_or_insert_with(Instant::now).elapsed() >= FAILURE_TIME {
            let failures = lasting.join("\n  ");
            return Err(CliError::failed(format_args!("the restore cannot continue:\n  {failures}")).with_hint(
                "clients cannot use its topics, and the brokers retry. Remove the cause and repeat the command, or end the \
                 restore with --cancel. Then choose an earlier point, or leave out the damaged records with --allow-partial",
            ));
        }
        if printed_at.elapsed() >= PROGRESS_INTERVAL {
            printed_at = Instant::now();
            print_progress(&state, total);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn interrupted(error: ClientError) -> CliError {
    if error.code() == Some(ErrorCode::Unauthenticated) {
        return CliError::failed(error).with_hint(
            "the last step of the restore has replaced the credentials. Continue with the admin token, or with one that \
             the point has",
        );
    }
    CliError::failed(error).with_hint(GOES_ON)
}

fn print_progress(state: &proto::DescribeRestoreResponse, total: u64) {
    let (done, all) = (points::size_text(state.done_bytes), points::size_text(total));
    let failure =
        state.failures.first().map(|failure| format!("; retrying: {}", failure.message)).unwrap_or_default();
    eprintln!(
        "copied {done} of {all}, {} of {} partitions{failure}",
        state.done_partitions, state.partitions
    );
}

fn plan_lines(plan: &proto::RestoreBackupResponse) -> Vec<String> {
    let point = points::summary(&plan.point.clone().unwrap_or_default());
    let verb = if plan.is_joined { "waiting for the restore from" } else { "restoring from" };
    let head = ["TOPIC", "PARTITIONS", "REPLICAS", "SIZE"].map(str::to_owned).to_vec();
    let row = |topic: &proto::RestoredTopic| {
        let is_renamed = topic.name != topic.source_name;
        vec![
            if is_renamed {
                format!("{} (was {})", topic.name, topic.source_name)
            } else {
                topic.name.clone()
            },
            topic.partitions.to_string(),
            topic.replication_factor.to_string(),
            if topic.is_excluded { "excluded".to_owned() } else { points::size_text(topic.bytes) },
        ]
    };
    let mut lines = vec![format!("{verb} {point}")];
    lines.extend(table(&Vec::from_iter([head].into_iter().chain(plan.topics.iter().map(row)))));
    let more = (plan.topic_count as usize).saturating_sub(plan.topics.len());
    lines.extend((more > 0).then(|| format!("and {more} more topics")));
    lines
}

fn plan_json(plan: &proto::RestoreBackupResponse, is_dry_run: bool, left_out: &[String]) -> Value {
    let topics = plan.topics.iter().map(|topic| {
        json!({
            "name": topic.name,
            "source_name": topic.source_name,
            "source_id": topic.source_id,
            "partitions": topic.partitions,
            "replication_factor": topic.replication_factor,
            "bytes": topic.bytes,
            "is_excluded": topic.is_excluded,
        })
    });
    json!({
        "point": plan.point.as_ref().map(points::json),
        "topics": Value::from_iter(topics),
        "topic_count": plan.topic_count,
        "dry_run": is_dry_run,
        "warnings": Vec::from_iter(plan.warnings.iter().chain(left_out)),
    })
}
