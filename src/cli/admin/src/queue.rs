//! `thalweg queue`: work on queues, and manage them.

mod describe;

use super::filter_starts;
use super::group::offsets;
use serde_json::json;
use thalweg_cli_args::queues::{ConfigureArgs, QueueArgs, QueueCommand};
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::hints::queue_error;
use thalweg_cli_common::output::{print_json, print_line, print_lines};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, proto};
use thalweg_json::filter_starts_json;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::queue::settings;

/// Runs a subcommand.
pub async fn run(global: &Global, args: QueueArgs) -> Result<(), CliError> {
    let client = connect(global).await?;
    let admin = client.admin();
    match args.command {
        QueueCommand::Work(args) => thalweg_cli_records::work(global, &client, args).await,
        QueueCommand::List => describe::list(global, &admin).await,
        QueueCommand::Describe { queue } => describe::describe(global, &admin, &queue).await,
        QueueCommand::Configure(args) => configure(global, &admin, *args).await,
        QueueCommand::Dead(selection) => thalweg_cli_records::list_dead(global, &admin, selection).await,
        QueueCommand::Retry(args) => thalweg_cli_records::retry_dead(global, &client, args).await,
        QueueCommand::Discard(args) => thalweg_cli_records::discard_dead(global, &admin, args).await,
        QueueCommand::Pause { queue } => set_paused(global, &admin, &queue, true).await,
        QueueCommand::Resume { queue } => set_paused(global, &admin, &queue, false).await,
        QueueCommand::Reset(args) => offsets::reset(global, &admin, args, proto::GroupKind::Queue).await,
        QueueCommand::Delete { queues } => delete(global, &admin, &queues).await,
    }
}

async fn configure(global: &Global, admin: &Admin, args: ConfigureArgs) -> Result<(), CliError> {
    let flags = [
        (settings::LOCK_DURATION, args.lock),
        (settings::JOB_TIMEOUT, args.job_timeout),
        (settings::MAX_DELIVERIES, args.deliveries),
        (settings::FIRST_PAUSE, args.pause),
        (settings::LONGEST_PAUSE, args.max_pause),
        (settings::START, args.start),
        (settings::ISOLATION, args.isolation),
        (settings::DEAD_LETTER_TOPIC, args.dead_letter_topic.clone()),
        (settings::ORDER_BY_KEY, args.order_by_key),
        (settings::FILTER, args.filter),
        (settings::PRIORITY, args.priority),
        (settings::FAIR_BY, args.fair_by),
    ];
    let set = Vec::from_iter(
        flags.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).chain(args.configs),
    );
    let names = Vec::from_iter(set.iter().map(|(name, _)| name).chain(&args.unset));
    if let Some(name) = names.iter().find(|name| names.iter().filter(|other| other == name).count() > 1) {
        return Err(CliError::usage(format!("the setting {name} is given twice")));
    }
    // Without any setting, the command still creates the queue if the caller may do that.
    let is_change = !names.is_empty()
        || !args.topics.is_empty()
        || permissions::may(admin, Operation::AlterConfigs, Resource::group(&args.queue)).await?;
    let changes_filter = names.iter().any(|name| name.as_str() == settings::FILTER);
    let request = proto::ConfigureQueueRequest {
        group_id: args.queue.clone(),
        set: set.into_iter().collect(),
        unset: args.unset,
        validate_only: false,
        topics: args.topics,
    };
    let answer = match is_change {
        true => admin
            .configure_queue_in_detail(&request)
            .await
            .map(|answer| (answer.settings, answer.filter_starts)),
        false => admin.describe_queue_settings(&args.queue).await.map(|all| (all, Vec::new())),
    };
    let (all, mut starts) = answer.map_err(|error| match error.code() {
        Some(ErrorCode::UnknownTopic) if !request.topics.is_empty() => refused(error, None),
        Some(ErrorCode::UnknownTopic) => refused(error, args.dead_letter_topic.as_deref()),
        _ => queue_error(error, &args.queue),
    })?;
    let has_earlier_jobs = filter_starts::has_earlier_jobs(admin, &args.queue, &starts).await;
    filter_starts::skip_deleted(admin, &mut starts).await;
    match global.output {
        OutputFormat::Text => {
            let mut lines = describe::settings_table(&all);
            if changes_filter {
                lines.push(String::new());
                lines.extend(filter_starts::lines(
                    starts.iter().map(|start| (start.topic.as_str(), start.partition, start.offset)),
                ));
            }
            print_lines(lines)
        }
        OutputFormat::Json => {
            let mut configured = json!({"queue": args.queue, "settings": describe::settings_json(&all)});
            if changes_filter {
                configured["filter_starts"] = filter_starts_json(&starts);
            }
            print_json(&configured)
        }
    }?;
    if has_earlier_jobs {
        eprintln!(
            "note: unfinished jobs before these offsets are still delivered, whatever the new filter says. To drop \
             them all, also those that match, stop the workers and run for each partition: \
             thalweg queue reset {} --topic TOPIC:PARTITION --to-offset OFFSET --execute",
            args.queue
        );
    }
    Ok(())
}

async fn set_paused(global: &Global, admin: &Admin, queue: &str, is_paused: bool) -> Result<(), CliError> {
    permissions::require(admin, Operation::AlterConfigs, Resource::group(queue)).await?;
    let changed = if is_paused { admin.pause_queue(queue).await } else { admin.resume_queue(queue).await };
    changed.map_err(|error| queue_error(error, queue))?;
    match global.output {
        OutputFormat::Text if is_paused => print_line(&format!("paused queue {queue}")),
        OutputFormat::Text => print_line(&format!("resumed queue {queue}")),
        OutputFormat::Json => print_json(&json!({"queue": queue, "paused": is_paused})),
    }
}

async fn delete(global: &Global, admin: &Admin, queues: &[String]) -> Result<(), CliError> {
    for queue in queues {
        permissions::require(admin, Operation::Delete, Resource::group(queue)).await?;
    }
    for queue in queues {
        // The call for the deletion would delete a consumer group too.
        admin.describe_queue(queue).await.map_err(|error| queue_error(error, queue))?;
        admin.delete_group(queue).await.map_err(|error| queue_error(error, queue))?;
        match global.output {
            OutputFormat::Text => print_line(&format!("deleted queue {queue}"))?,
            OutputFormat::Json => print_json(&json!({"queue": queue, "deleted": true}))?,
        }
    }
    Ok(())
}
