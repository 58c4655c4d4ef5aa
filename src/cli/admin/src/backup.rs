//! `thalweg backup`.

mod points;
mod restore;
mod verify;

use serde_json::json;
use thalweg_backup_format::{Store, StoreLocation, listing};
use thalweg_cli_args::backups::{BackupArgs, BackupCommand, CreateArgs, ListArgs, SelectionArgs};
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines};
use thalweg_cli_common::time::now;
use thalweg_client::{ClientError, proto};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;

pub use points::age_text;

/// Runs a subcommand.
pub async fn run(global: &Global, args: BackupArgs) -> Result<(), CliError> {
    match args.command {
        BackupCommand::Create(args) => create(global, args).await,
        BackupCommand::List(args) => list(global, args).await,
        BackupCommand::Verify(args) => verify::run(global, args).await,
        BackupCommand::Restore(args) => restore::run(global, args).await,
    }
}

async fn create(global: &Global, args: CreateArgs) -> Result<(), CliError> {
    let admin = connect(global).await?.admin();
    let print_progress = |bytes| eprintln!("uploading: {}", points::size_text(bytes));
    let response = if args.accept_losses {
        admin.accept_backup_losses(print_progress).await
    } else {
        admin.create_restore_point(print_progress).await
    };
    let response = response.map_err(call_error)?;
    let point = response.point.unwrap_or_default();
    match global.output {
        OutputFormat::Text => print_line(&format!(
            "{}; {} uploaded, commits paused for {:.1} ms",
            points::summary(&point),
            points::size_text(response.uploaded_bytes),
            response.pause_us as f64 / 1e3
        ))?,
        OutputFormat::Json => print_json(&json!({
            "point": points::json(&point),
            "uploaded_bytes": response.uploaded_bytes,
            "pause_us": response.pause_us,
        }))?,
    }
    points::gap_lines(&point).iter().for_each(|line| eprintln!("warning: {line}"));
    points::check_complete(&point)
}

async fn list(global: &Global, args: ListArgs) -> Result<(), CliError> {
    let request = list_request(&args.selection, args.limit);
    let listed = match &args.source.from {
        Some(url) => listing::list(&[open(url)?], None, &request).await.map_err(api_error)?,
        None => connect(global).await?.admin().list_restore_points(&request).await.map_err(call_error)?,
    };
    match global.output {
        OutputFormat::Json => print_json(&listed.points.iter().map(points::json).collect())?,
        OutputFormat::Text if listed.points.is_empty() => {
            print_line(&format!("no restore points in {}", listed.locations.join(" or ")))?;
        }
        OutputFormat::Text => print_lines(points::lines(&listed.points))?,
    }
    let older = (listed.total as usize).saturating_sub(listed.points.len());
    if older > 0 {
        eprintln!("note: {older} older points are not shown; use --limit or --time");
    }
    Ok(())
}

fn list_request(selection: &SelectionArgs, limit: u32) -> proto::ListRestorePointsRequest {
    proto::ListRestorePointsRequest {
        cluster_id: selection.from_cluster.clone().unwrap_or_default(),
        time_ms: selection.time.map(|time| time.resolve(now()).as_millis()),
        limit,
    }
}

/// Opens a store for this process.
fn open(url: &str) -> Result<Store, CliError> {
    let location: StoreLocation =
        url.parse().map_err(|error| CliError::usage(format_args!("--from: {error}")))?;
    Ok(Store { objects: location.open().map_err(CliError::failed)?, location: location.to_string().into() })
}

fn call_error(error: ClientError) -> CliError {
    match error.api_error().filter(|error| hint(error).is_some()) {
        Some(error) => api_error(error.clone()),
        None => refused(error, None),
    }
}

fn api_error(error: ApiError) -> CliError {
    match hint(&error) {
        Some(hint) => CliError::failed(error.message).with_hint(hint),
        None => CliError::failed(error.message),
    }
}

/// The flags or commands that overcome an error.
fn hint(error: &ApiError) -> Option<&'static str> {
    Some(match (error.code, error.field.as_deref()?) {
        (ErrorCode::TopicAlreadyExists, _) => {
            "give it another name with --as NEW-NAME, or delete the topic first"
        }
        (ErrorCode::UnknownTopic, _) | (_, "point") => "see the points with: thalweg backup list",
        (_, "cluster_id") => "choose one with --from-cluster",
        (_, "point_id") => "choose a point with --point; `thalweg backup list` shows them",
        (_, "allow_partial") => "use it with --allow-partial, or choose another point with --time or --point",
        (_, "cluster") => {
            "restore single topics with `thalweg backup restore TOPIC`, or delete and purge these. Stop the clients \
             and the operator first, because they can create topics"
        }
        (_, "restore") => {
            "repeat its command with this --point to wait for it, or end it with: thalweg backup restore --cancel"
        }
        (_, "objects") => {
            "bring the objects back, choose another point, or restore the rest with --allow-partial"
        }
        (_, "allow_open") => {
            "start the brokers with --access-control required, or restore it anyway with --allow-open"
        }
        (_, "with_access") => "pass --with-access and revoke them again afterwards, or pass --without-access",
        (_, "disk_space") => {
            "free some space, add brokers, or choose fewer replicas with --replication-factor"
        }
        (_, "without_groups") => {
            "remove the cause, or restore without groups and queues with --without-groups"
        }
        (_, "without_schemas") => "restore the records anyway with --without-schemas",
        (_, "replication_factor") => {
            "wait for the other brokers, or choose fewer replicas with --replication-factor"
        }
        _ => return None,
    })
}
