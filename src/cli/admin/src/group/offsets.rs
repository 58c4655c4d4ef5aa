//! `thalweg group reset-offsets` and `delete-offsets`.

use super::request_error;
use serde_json::{Value, json};
use thalweg_cli_args::{ResetArgs, TopicChoice};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_cli_common::time::now;
use thalweg_client::proto::reset_offsets_request::To;
use thalweg_client::{Admin, proto};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

/// Changes committed offsets, or shows the new offsets with a dry run.
pub async fn reset(
    global: &Global,
    admin: &Admin,
    args: ResetArgs,
    kind: proto::GroupKind,
) -> Result<(), CliError> {
    let execute = args.execute;
    let request = proto::ResetOffsetsRequest {
        group_id: args.group.clone(),
        topics: chosen(&args.topics),
        to: Some(target(&args)?),
        dry_run: !execute,
        kind: kind.into(),
    };
    let results = admin.reset_offsets(request).await.map_err(|error| match kind {
        proto::GroupKind::Queue => thalweg_cli_common::hints::queue_error(error, &args.group),
        _ => request_error(error, Some(&args.group)),
    })?;
    results.iter().for_each(note_open_transaction);
    if args.topics.is_empty() {
        permissions::note_hidden_topics(admin, Operation::Read).await;
    }
    match global.output {
        OutputFormat::Text => {
            print_lines(rows(&results, execute))?;
            if !execute && !results.is_empty() {
                print_line("nothing was changed: add --execute to apply the new offsets")?;
            }
        }
        OutputFormat::Json => print_json(&json!({
            "group": args.group,
            "executed": execute,
            "partitions": results.iter().map(as_json).collect::<Vec<_>>(),
        }))?,
    }
    refusals(
        results.iter().filter_map(|result| Some((&*result.topic, result.partition, result.error.as_ref()?))),
    )
}

/// Says so if an open transaction begins before the requested offset.
fn note_open_transaction(result: &proto::ResetResult) {
    let Some(first) = result.open_transaction_offset else { return };
    let (topic, partition) = (&result.topic, result.partition);
    let open = format!("an open transaction begins at offset {first} in {topic}-{partition}");
    match result.after == first {
        true => {
            eprintln!("note: {open}; the new offset is there, so that the group gets the whole transaction")
        }
        false => eprintln!("warning: {open}; from offset {}, the group misses a part of it", result.after),
    }
}

fn target(args: &ResetArgs) -> Result<To, CliError> {
    let position = |spec: proto::OffsetSpec, timestamp_ms| {
        To::Position(proto::ListOffsetsPartition { spec: spec.into(), timestamp_ms, ..Default::default() })
    };
    let time = |timestamp_ms| position(proto::OffsetSpec::Timestamp, timestamp_ms);
    match args {
        ResetArgs { to_earliest: true, .. } => Ok(position(proto::OffsetSpec::Earliest, 0)),
        ResetArgs { to_latest: true, .. } => Ok(position(proto::OffsetSpec::Latest, 0)),
        ResetArgs { to_offset: Some(offset), .. } => Ok(To::Offset(*offset)),
        ResetArgs { shift_by: Some(shift), .. } => Ok(To::ShiftBy(*shift)),
        ResetArgs { to_time: Some(moment), .. } => Ok(time(moment.resolve(now()).as_millis())),
        ResetArgs { by_duration: Some(ago), .. } => {
            let millis = i64::try_from(ago.as_millis()).unwrap_or(i64::MAX);
            Ok(time(now().saturating_add_millis(-millis).as_millis()))
        }
        // Clap requires one of these flags, but an environment variable with the value "false" sets none.
        _ => Err(CliError::usage(
            "set the new position with --to-earliest, --to-latest, --to-offset, --to-time, --by-duration or --shift-by",
        )),
    }
}

fn rows(results: &[proto::ResetResult], execute: bool) -> Vec<String> {
    let after = if execute { "NEW-OFFSET" } else { "WOULD-BE" };
    let mut rows = vec![["TOPIC", "PARTITION", "OLD-OFFSET", after].map(str::to_owned).to_vec()];
    rows.extend(results.iter().map(|result| {
        vec![
            result.topic.clone(),
            result.partition.to_string(),
            result.before.map_or("-".to_owned(), |before| before.to_string()),
            match &result.error {
                None => result.after.to_string(),
                Some(error) => format!("not moved: {}", error.message),
            },
        ]
    }));
    table(&rows)
}

fn as_json(result: &proto::ResetResult) -> Value {
    json!({
        "topic": result.topic,
        "partition": result.partition,
        "before": result.before,
        "after": result.error.is_none().then_some(result.after),
        "open_transaction_offset": result.open_transaction_offset,
        "error": result.error.as_ref().map(|error| &error.message),
    })
}

/// Deletes committed offsets.
pub async fn delete(
    global: &Global,
    admin: &Admin,
    group: &str,
    topics: &[TopicChoice],
) -> Result<(), CliError> {
    // The response leaves out the topics that the caller may not describe, although their offsets are deleted.
    let mut hidden = Vec::new();
    for TopicChoice { topic, .. } in topics {
        if !permissions::may(admin, Operation::Describe, Resource::topic(topic)).await? {
            hidden.push(topic);
        }
    }
    let results = match admin.delete_offsets(group, chosen(topics)).await {
        Ok(results) => results,
        Err(error) => return Err(super::deletion_error(admin, error, group).await),
    };
    for topic in &hidden {
        eprintln!("note: you may not describe topic {topic}, so its deleted offsets are not listed");
    }
    match global.output {
        OutputFormat::Text => {
            for result in results.iter().filter(|result| result.error.is_none()) {
                print_line(&format!(
                    "deleted the committed offset of {group} for {}-{}",
                    result.topic, result.partition
                ))?;
            }
            if results.is_empty() && hidden.is_empty() {
                print_line(&format!("{group} has no committed offsets there"))?;
            }
        }
        OutputFormat::Json => print_json(&Value::Array(
            results
                .iter()
                .map(|result| {
                    json!({
                        "topic": result.topic,
                        "partition": result.partition,
                        "deleted": result.error.is_none(),
                        "error": result.error.as_ref().map(|error| &error.message),
                    })
                })
                .collect(),
        ))?,
    }
    refusals(
        results.iter().filter_map(|result| Some((&*result.topic, result.partition, result.error.as_ref()?))),
    )
}

fn chosen(topics: &[TopicChoice]) -> Vec<proto::TopicPartitions> {
    let one = |choice: &TopicChoice| proto::TopicPartitions {
        topic: choice.topic.clone(),
        partitions: choice.partitions.clone(),
        ..Default::default()
    };
    topics.iter().map(one).collect()
}

/// Returns an error for the first partition that was refused.
fn refusals<'a>(mut refused: impl Iterator<Item = (&'a str, i32, &'a proto::Error)>) -> Result<(), CliError> {
    match refused.next() {
        None => Ok(()),
        Some((topic, partition, why)) => {
            let code = ErrorCode::ALL.iter().copied().find(|code| *code as i32 == why.code);
            let failed = CliError::failed(format_args!("{topic}-{partition}: {}", why.message));
            Err(match code.and_then(|code| CliError::hint_for(code, Some(topic))) {
                Some(hint) => failed.with_hint(hint),
                None => failed,
            })
        }
    }
}
