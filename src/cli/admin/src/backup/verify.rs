//! `thalweg backup verify`. This process reads the store itself.

use super::{api_error, call_error, list_request, open, points};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use thalweg_backup_format::select::{Candidates, Selector};
use thalweg_backup_format::verify::verify;
use thalweg_backup_format::{PointId, Store, listing};
use thalweg_cli_args::backups::VerifyArgs;
use thalweg_cli_common::connect::connect;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines};
use thalweg_cli_common::time::now;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// How many of the newest points are searched for the cluster's own. A copy of the cluster can have taken the others.
const SEARCHED_POINTS: u32 = 20;

/// Checks a point. Fails if it is partial, or if any of its records cannot be read.
pub async fn run(global: &Global, args: VerifyArgs) -> Result<(), CliError> {
    let mut selector = Selector {
        cluster_id: args.selection.from_cluster.clone(),
        point: args.point.map(PointId),
        time: args.selection.time.map(|time| time.resolve(now())),
    };
    let stores = match &args.source.from {
        Some(url) => vec![open(url)?],
        None => ask_cluster(global, &args, &mut selector).await?,
    };
    let candidates = selector.candidates(&stores).await.map_err(api_error)?;
    let Candidates { series, points } = selector.only(candidates, &stores).map_err(api_error)?;
    let key = points[0];
    let point = series.load(key).await.map_err(CliError::failed)?;
    let described = listing::describe(&series, key, &point);

    let mut printed_at = Instant::now();
    let print_progress = |bytes| {
        if printed_at.elapsed() >= PROGRESS_INTERVAL {
            printed_at = Instant::now();
            eprintln!("checked {} of {}", points::size_text(bytes), points::size_text(described.bytes));
        }
    };
    let faults = verify(&series, &point, print_progress).await.map_err(CliError::failed)?;
    match global.output {
        OutputFormat::Text if faults.is_empty() => {
            print_line(&format!("{}; all its records are intact", points::summary(&described)))?;
        }
        OutputFormat::Text => print_lines(faults.iter().map(|(at, error)| format!("{at}, {error}")))?,
        OutputFormat::Json => {
            let faults = faults.iter().map(|(at, error)| {
                json!({
                    "topic": at.topic.as_str(),
                    "partition": at.partition.get(),
                    "first_offset": error.offsets.start.get(),
                    "next_offset": error.offsets.end.get(),
                    "error": error.cause.to_string(),
                })
            });
            print_json(&json!({"point": points::json(&described), "faults": Value::from_iter(faults)}))?;
        }
    }
    points::gap_lines(&described).iter().for_each(|line| eprintln!("warning: {line}"));
    if !faults.is_empty() {
        let hint = "bring the objects back. Or delete the damaged ones: the next point then uploads their records again";
        return Err(
            CliError::failed(format_args!("point {} cannot be restored completely", key.id)).with_hint(hint)
        );
    }
    points::check_complete(&described)
}

/// The cluster's stores. Unless the user has chosen, selects the cluster's own newest point.
async fn ask_cluster(
    global: &Global,
    args: &VerifyArgs,
    selector: &mut Selector,
) -> Result<Vec<Store>, CliError> {
    let connected = connect(global).await;
    let admin =
        connected.map_err(|error| error.with_hint("without a cluster, name the store with --from"))?.admin();
    let mut request = list_request(&args.selection, SEARCHED_POINTS);
    if selector.cluster_id.is_none() && selector.point.is_none() {
        request.cluster_id = admin.describe_cluster().await.map_err(call_error)?.cluster_id;
    }
    let listed = admin.list_restore_points(&request).await.map_err(call_error)?;
    if selector.point.is_none()
        && let Some(newest) = listed.points.iter().find(|point| point.is_own)
    {
        selector.cluster_id = Some(newest.cluster_id.clone());
        selector.point = Some(PointId(newest.id));
    }
    listed.locations.iter().map(|url| open(url)).collect()
}
