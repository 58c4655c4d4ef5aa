//! `thalweg cluster store restore`.

use super::report;
use thalweg_cli_args::StoreRestoreArgs;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_lines};
use thalweg_cli_common::time::now;
use thalweg_client::{Admin, ClientError, proto};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;

const REPEAT: &str = "when the cause is gone, repeat the command; it skips what is done";

/// Runs a restore or its dry run to the end, and prints the result.
pub async fn run(global: &Global, admin: &Admin, args: StoreRestoreArgs) -> Result<(), CliError> {
    if args.new_name.is_some() && args.topics.len() != 1 {
        return Err(CliError::usage("--as needs a single topic"));
    }
    let request = request(args);
    let response = admin.restore_stored_topics(request.clone(), print_progress).await.map_err(call_error)?;
    let is_refused = response.topics.iter().any(|topic| !topic.refusals.is_empty());
    if !response.topics.is_empty() && (request.validate_only || !is_refused) {
        match global.output {
            OutputFormat::Text => print_lines(report::lines(&response, request.validate_only))?,
            OutputFormat::Json => print_json(&report::json(&response))?,
        }
        report::print_warnings(&response, request.without_schemas);
    }
    if is_refused {
        return Err(refusal(&response.topics));
    }
    if let Some(error) = &response.error {
        let error = ApiError::from_proto(error);
        return Err(match hint(&error) {
            None if error.code == ErrorCode::InvalidRequest => CliError::failed(error.message),
            hint => CliError::failed(error.message).with_hint(hint.unwrap_or(REPEAT)),
        });
    }
    if response.topics.iter().flat_map(|topic| &topic.groups).any(|group| group.error.is_some()) {
        return Err(CliError::failed("the offsets of some groups were not restored").with_hint(REPEAT));
    }
    Ok(())
}

fn request(args: StoreRestoreArgs) -> proto::RestoreStoredTopicsRequest {
    proto::RestoreStoredTopicsRequest {
        topics: args.topics,
        all: args.all,
        except_topics: args.except,
        cluster_id: args.from_cluster.unwrap_or_default(),
        name: args.new_name.unwrap_or_default(),
        replication_factor: args.replication_factor,
        configs: args.configs.into_iter().collect(),
        without_schemas: args.without_schemas,
        skip_denied_groups: args.skip_denied_groups,
        allow_missing: args.allow_missing,
        allow_expiry: args.allow_expiry,
        newest_offsets: args.newest_offsets,
        offsets_before_ms: args.offsets_before.map(|moment| moment.resolve(now()).as_millis()),
        validate_only: args.dry_run,
        job_id: 0,
    }
}

fn print_progress(progress: &proto::RestoreProgress) {
    match progress {
        proto::RestoreProgress { step, total: 0, .. } => eprintln!("{step}"),
        proto::RestoreProgress { step, done, total } => eprintln!("{step}: {done} of {total}"),
    }
}

/// One error with the refusals of all topics, and each of their hints once.
fn refusal(topics: &[proto::RestoreStoredTopicResponse]) -> CliError {
    let mut failure = CliError::failed("the restore is refused, and has changed nothing:");
    let mut hints = Vec::new();
    for topic in topics {
        for error in topic.refusals.iter().map(ApiError::from_proto) {
            failure = failure.with_detail(format_args!("\n  {}: {}", topic.name, error.message));
            if let Some(hint) = hint(&error)
                && !hints.contains(&hint)
            {
                hints.push(hint);
            }
        }
    }
    if hints.is_empty() { failure } else { failure.with_hint(hints.join("\n      ")) }
}

fn call_error(error: ClientError) -> CliError {
    let hint = match &error {
        ClientError::Unreachable { .. } => Some(REPEAT),
        error => error.api_error().and_then(hint),
    };
    match hint {
        Some(hint) => CliError::failed(error).with_hint(hint),
        None => refused(error, None),
    }
}

/// The flags or commands that overcome an error.
fn hint(error: &ApiError) -> Option<&'static str> {
    Some(match (error.code, error.field.as_deref()?) {
        (ErrorCode::TopicAlreadyExists, _) => {
            "restore such a topic with --as NEW-NAME, or leave it out of --all with --except. If clients have \
             created it anew, see docs/guides/restore.md#the-name-is-taken"
        }
        (ErrorCode::UnknownTopic, _) => "list the topics and their clusters: thalweg cluster store",
        (_, "cluster_id") => {
            "choose with --from-cluster, or name topics by their ids; `thalweg cluster store` lists them"
        }
        (_, "except_topics") => {
            "with --all, leave a topic out with --except ID; `thalweg cluster store` lists the ids"
        }
        (_, "replication_factor") => {
            "wait for the other brokers, or choose fewer replicas with --replication-factor"
        }
        (_, "allow_expiry") => "keep the records with --config, or let them expire with --allow-expiry",
        (_, "allow_missing") => {
            "bring the objects back, or restore the rest with --allow-missing; --dry-run lists the segments"
        }
        (_, "skip_denied_groups") => {
            "ask for the permission, or leave such groups out with --skip-denied-groups"
        }
        (ErrorCode::PermissionDenied, "without_schemas") => {
            "ask for the permission, or leave the schemas out with --without-schemas"
        }
        (_, "without_schemas") => {
            "see docs/guides/schemas.md#restore, or leave the schemas out with --without-schemas"
        }
        _ => return None,
    })
}
