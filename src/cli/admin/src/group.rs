//! `thalweg group`: list, describe, configure and delete consumer groups, and change their committed offsets.

pub mod describe;
pub mod offsets;

use super::filter_starts;
use serde_json::{Value, json};
use thalweg_cli_args::{GroupArgs, GroupCommand, StateArg};
use thalweg_cli_common::connect::connect;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::hints::queue_error;
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, ClientError, proto};
use thalweg_json::group_filter_json;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, ResourceType};
use thalweg_types::internal_topics::OFFSETS_TOPIC;

/// Runs a subcommand.
pub async fn run(global: &Global, args: GroupArgs) -> Result<(), CliError> {
    let admin = connect(global).await?.admin();
    match args.command {
        GroupCommand::List { states, topic } => list(global, &admin, &states, topic.as_deref()).await,
        GroupCommand::Describe { groups } => describe::run(global, &admin, &groups).await,
        GroupCommand::Configure { group, filter, no_filter } => match (filter, no_filter) {
            (Some(_), true) => Err(CliError::usage("give either --filter or --no-filter")),
            (Some(filter), false) => set_filter(global, &admin, &group, &filter).await,
            (None, true) => set_filter(global, &admin, &group, "").await,
            (None, false) => show_filter(global, &admin, &group).await,
        },
        GroupCommand::ResetOffsets(args) => {
            offsets::reset(global, &admin, args, proto::GroupKind::Consumer).await
        }
        GroupCommand::Delete { groups } => delete(global, &admin, &groups).await,
        GroupCommand::DeleteOffsets { group, topics } => {
            offsets::delete(global, &admin, &group, &topics).await
        }
    }
}

async fn list(
    global: &Global,
    admin: &Admin,
    states: &[StateArg],
    topic: Option<&str>,
) -> Result<(), CliError> {
    let states: Vec<proto::GroupState> = states.iter().map(|state| asked(*state)).collect();
    let listed = match topic {
        Some(topic) => admin.list_groups_of_topic(topic, &states).await,
        None => admin.list_available_groups(&states).await,
    };
    let listed = listed.map_err(|error| request_error(error, None))?;
    let groups = listed.groups;
    match global.output {
        OutputFormat::Text => {
            let mut rows = vec![["GROUP", "STATE", "MEMBERS"].map(str::to_owned).to_vec()];
            rows.extend(groups.iter().map(|group| {
                vec![group.group_id.clone(), state_name(group.state()).to_owned(), group.members.to_string()]
            }));
            print_lines(table(&rows))
        }
        OutputFormat::Json => print_json(&Value::Array(
            groups
                .iter()
                .map(|group| {
                    json!({
                        "group": group.group_id,
                        "state": state_name(group.state()),
                        "members": group.members,
                    })
                })
                .collect(),
        )),
    }?;
    CliError::check_shards(OFFSETS_TOPIC, &listed.missing_shards)
}

async fn set_filter(global: &Global, admin: &Admin, group: &str, filter: &str) -> Result<(), CliError> {
    let before = admin.describe_group(group).await;
    let is_new = before.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::UnknownGroup));
    let had_another_filter = before.is_ok_and(|before| !before.filter.is_empty() && before.filter != filter);
    let offsets = admin.set_group_filter(group, filter).await.map_err(|error| match error.code() {
        Some(ErrorCode::WrongGroupKind) => CliError::failed(error)
            .with_hint(format!("set the filter of a queue with: thalweg queue configure {group}")),
        _ => request_error(error, Some(group)),
    })?;
    if is_new {
        eprintln!("note: created the consumer group {group}; for a queue, use thalweg queue configure");
    }
    match global.output {
        OutputFormat::Text => {
            print_line(&filter_line(filter))?;
            let starts = offsets.iter().map(|start| (start.topic.as_str(), start.partition, start.offset));
            print_lines(filter_starts::lines(starts))
        }
        OutputFormat::Json => print_json(&group_filter_json(group, filter, &offsets)),
    }?;
    if had_another_filter && !offsets.is_empty() {
        eprintln!(
            "note: records before these offsets are not read again, even if the old filter has skipped them. To read \
             all records again, run: thalweg group reset-offsets {group} --to-earliest --execute"
        );
    }
    Ok(())
}

async fn show_filter(global: &Global, admin: &Admin, group: &str) -> Result<(), CliError> {
    let filter = admin.describe_group(group).await.map_err(|error| request_error(error, Some(group)))?.filter;
    match global.output {
        OutputFormat::Text => print_line(&filter_line(&filter)),
        OutputFormat::Json => {
            print_json(&json!({"group": group, "filter": (!filter.is_empty()).then_some(&filter)}))
        }
    }
}

fn filter_line(filter: &str) -> String {
    if filter.is_empty() { "The group has no filter.".to_owned() } else { format!("Filter: {filter}") }
}

async fn delete(global: &Global, admin: &Admin, groups: &[String]) -> Result<(), CliError> {
    permissions::require_for_several(admin, Operation::Delete, ResourceType::Group, groups).await?;
    // One call per group: if a call fails, the groups before it are deleted and reported.
    for group in groups {
        if let Err(error) = admin.delete_group(group).await {
            return Err(deletion_error(admin, error, group).await);
        }
        match global.output {
            OutputFormat::Text => print_line(&format!("deleted group {group}"))?,
            OutputFormat::Json => print_json(&json!({"group": group, "deleted": true}))?,
        }
    }
    Ok(())
}

/// Converts the error of a deletion. The group can be a queue, which needs another hint.
async fn deletion_error(admin: &Admin, error: ClientError, group: &str) -> CliError {
    if error.code() == Some(ErrorCode::GroupNotEmpty) && admin.describe_queue_settings(group).await.is_ok() {
        return queue_error(error, group);
    }
    request_error(error, Some(group))
}

/// Converts an error, and adds a hint.
fn request_error(error: ClientError, group: Option<&str>) -> CliError {
    let code = error.code();
    let failed = CliError::failed(error);
    match code.and_then(|code| hint(code, group)) {
        Some(hint) => failed.with_hint(hint),
        None => failed,
    }
}

fn hint(code: ErrorCode, group: Option<&str>) -> Option<String> {
    let name = group.unwrap_or("GROUP");
    match code {
        ErrorCode::UnknownGroup => Some("list the groups: thalweg group list".to_owned()),
        ErrorCode::GroupNotEmpty => Some(format!(
            "stop its consumers first; a killed consumer, or a stopped static member, counts until its session expires \
                 (45 s by default); list them: thalweg group describe {name}"
        )),
        ErrorCode::CoordinatorNotAvailable => {
            Some("is a coordinator running? See: thalweg cluster describe".to_owned())
        }
        ErrorCode::WrongGroupKind => Some("queues have their own commands: thalweg queue --help".to_owned()),
        ErrorCode::UnknownTopic => Some("list the topics: thalweg topic list".to_owned()),
        ErrorCode::PermissionDenied => CliError::hint_for(code, None),
        _ => None,
    }
}

/// Returns the name of a group's state.
pub fn state_name(state: proto::GroupState) -> &'static str {
    match state {
        proto::GroupState::Unspecified => "unknown",
        proto::GroupState::Empty => "empty",
        proto::GroupState::Assigning => "assigning",
        proto::GroupState::Reconciling => "reconciling",
        proto::GroupState::Stable => "stable",
    }
}

fn asked(state: StateArg) -> proto::GroupState {
    match state {
        StateArg::Empty => proto::GroupState::Empty,
        StateArg::Assigning => proto::GroupState::Assigning,
        StateArg::Reconciling => proto::GroupState::Reconciling,
        StateArg::Stable => proto::GroupState::Stable,
    }
}
