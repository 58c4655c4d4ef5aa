//! `thalweg transaction`: list, describe, abort and resolve transactions.

mod partitions;
mod resolve;

use super::group::describe::short;
use serde_json::{Value, json};
use std::time::Duration;
use thalweg_cli_args::{AbortArgs, TransactionArgs, TransactionCommand, TransactionStateArg};
use thalweg_cli_common::connect::connect;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_cli_common::time::now;
use thalweg_client::{Admin, ClientError, proto};
use thalweg_types::access::{Operation, ResourceType};
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;
use thalweg_types::{ErrorCode, Timestamp};

/// Runs a subcommand.
pub async fn run(global: &Global, args: TransactionArgs) -> Result<(), CliError> {
    let client = connect(global).await?;
    let admin = client.admin();
    match args.command {
        TransactionCommand::List { states, open_for, topics } if topics.is_empty() => {
            list(global, &admin, &states, open_for.unwrap_or_default()).await
        }
        TransactionCommand::List { topics, open_for, .. } => {
            partitions::list(global, &client, &topics, open_for.unwrap_or_default()).await
        }
        TransactionCommand::Describe { ids } => describe(global, &admin, &ids).await,
        TransactionCommand::Abort(args) => abort(global, &admin, args).await,
        TransactionCommand::Resolve(args) => resolve::run(global, &admin, args).await,
    }
}

async fn list(
    global: &Global,
    admin: &Admin,
    states: &[TransactionStateArg],
    open_for: Duration,
) -> Result<(), CliError> {
    let states: Vec<proto::TransactionState> = states.iter().map(|state| asked(*state)).collect();
    let listed =
        admin.list_available_transactions(&states, open_for).await.map_err(|error| refused(error, None))?;
    let (found, now) = (listed.transactions, now());
    match global.output {
        OutputFormat::Text => {
            let header = ["TRANSACTIONAL-ID", "STATE", "PRODUCER-ID", "EPOCH", "OPEN-FOR"];
            let mut rows = vec![header.map(str::to_owned).to_vec()];
            rows.extend(found.iter().map(|listing| {
                vec![
                    listing.transactional_id.clone(),
                    state_name(listing.state()).to_owned(),
                    listing.producer_id.to_string(),
                    listing.producer_epoch.to_string(),
                    age(listing.started_at_ms, now),
                ]
            }));
            print_lines(table(&rows))
        }
        OutputFormat::Json => print_json(&found.iter().map(listing_json).collect()),
    }?;
    CliError::check_shards(TRANSACTIONS_TOPIC, &listed.missing_shards)
}

fn listing_json(listing: &proto::TransactionListing) -> Value {
    json!({
        "id": listing.transactional_id,
        "state": state_name(listing.state()),
        "producer_id": listing.producer_id,
        "producer_epoch": listing.producer_epoch,
        "started_at": time(listing.started_at_ms),
    })
}

async fn describe(global: &Global, admin: &Admin, ids: &[String]) -> Result<(), CliError> {
    let (mut described, mut failed) = (Vec::with_capacity(ids.len()), None);
    for id in ids {
        match admin.describe_transaction(id).await {
            Ok(found) => described.push(found),
            // The first error is returned after the ids that were found are printed.
            Err(error) => failed = failed.or(Some(refused(error, Some(id)))),
        }
    }
    match global.output {
        OutputFormat::Text => {
            described.iter().try_for_each(|found| print_line(&description_text(found, now())))?;
        }
        OutputFormat::Json if described.is_empty() => {}
        OutputFormat::Json => print_json(&match &described[..] {
            [only] => description_json(only),
            several => several.iter().map(description_json).collect(),
        })?,
    }
    failed.map_or(Ok(()), Err)
}

fn description_text(found: &proto::TransactionDescription, now: Timestamp) -> String {
    let partitions = short(&found.partitions);
    format!(
        "Transaction: {}\tState: {}\tOpen for: {}\tTimeout: {}\tProducer: {} (epoch {})\tCoordinator: {}\tPartitions: {}",
        found.transactional_id,
        state_name(found.state()),
        age(found.started_at_ms, now),
        seconds(found.timeout_ms.into()),
        found.producer_id,
        found.producer_epoch,
        found.coordinator_id,
        if partitions.is_empty() { "none" } else { &partitions },
    )
}

fn description_json(found: &proto::TransactionDescription) -> Value {
    let partitions = found.partitions.iter();
    let partitions = partitions.map(|topic| json!({"topic": topic.topic, "partitions": topic.partitions}));
    json!({
        "id": found.transactional_id,
        "state": state_name(found.state()),
        "producer_id": found.producer_id,
        "producer_epoch": found.producer_epoch,
        "timeout_ms": found.timeout_ms,
        "started_at": time(found.started_at_ms),
        "updated_at": time(found.updated_at_ms),
        "coordinator": found.coordinator_id,
        "partitions": partitions.collect::<Vec<_>>(),
    })
}

async fn abort(global: &Global, admin: &Admin, args: AbortArgs) -> Result<(), CliError> {
    permissions::require_for_several(admin, Operation::Write, ResourceType::TransactionalId, &args.ids)
        .await?;
    let mut failed = None;
    for id in &args.ids {
        if let Err(error) = admin.abort_transaction(id).await {
            let error = refused(error, Some(id));
            // The command returns the first error after it has tried all ids.
            if failed.is_some() {
                eprintln!("error: {id}: {error}");
            }
            failed.get_or_insert(error);
            continue;
        }
        match global.output {
            OutputFormat::Text => print_line(&format!("aborted the transaction of {id}"))?,
            OutputFormat::Json => print_json(&json!({"id": id, "aborted": true}))?,
        }
    }
    if let Some(error) = failed {
        return Err(error);
    }
    let (Some(at), Some(producer_id), Some(first_offset)) =
        (args.partition, args.producer_id, args.first_offset)
    else {
        return Ok(());
    };
    let (topic, partition) = (at.topic, at.partition);
    let transaction =
        proto::PartitionTransaction { topic: topic.clone(), partition, producer_id, first_offset };
    if let Some(id) = partitions::owner(admin, &transaction).await? {
        // Its records in this partition would be lost, although the others can be committed.
        let message =
            format!("the transaction does not hang: it belongs to {id}, whose coordinator will end it");
        return Err(CliError::failed(message).with_hint(format!("abort it: thalweg transaction abort {id}")));
    }
    admin.abort_hanging_transaction(transaction).await.map_err(|error| match error.code() {
        Some(ErrorCode::InvalidTransactionState) => CliError::failed(error)
            .with_hint(format!("see what is open there: thalweg transaction list --topic {topic}")),
        _ => refused(error, None),
    })?;
    match global.output {
        OutputFormat::Text => {
            print_line(&format!("aborted the transaction of producer {producer_id} in {topic}-{partition}"))
        }
        OutputFormat::Json => print_json(&json!({
            "topic": topic, "partition": partition, "producer_id": producer_id, "first_offset": first_offset, "aborted": true,
        })),
    }
}

/// Converts an error, and adds a hint.
fn refused(error: ClientError, id: Option<&str>) -> CliError {
    let code = error.code();
    let failed = match id {
        Some(id) if code == Some(ErrorCode::UnknownTransactionalId) => {
            CliError::failed(error).with_detail(format_args!(" ({id})"))
        }
        _ => CliError::failed(error),
    };
    match code.and_then(|code| hint(code, id)) {
        Some(hint) => failed.with_hint(hint),
        None => failed,
    }
}

fn hint(code: ErrorCode, id: Option<&str>) -> Option<String> {
    let id = id.unwrap_or("ID");
    match code {
        ErrorCode::UnknownTransactionalId => {
            Some("list the transactional ids: thalweg transaction list".to_owned())
        }
        ErrorCode::InvalidTransactionState => {
            Some(format!("it may have ended in the meantime: thalweg transaction describe {id}"))
        }
        ErrorCode::CoordinatorNotAvailable => {
            Some("is a coordinator running? See: thalweg cluster describe".to_owned())
        }
        code => CliError::hint_for(code, None),
    }
}

/// Returns the name of a state.
fn state_name(state: proto::TransactionState) -> &'static str {
    match state {
        proto::TransactionState::Unspecified => "unknown",
        proto::TransactionState::Empty => "empty",
        proto::TransactionState::Ongoing => "ongoing",
        proto::TransactionState::Committing => "committing",
        proto::TransactionState::Aborting => "aborting",
        proto::TransactionState::Committed => "committed",
        proto::TransactionState::Aborted => "aborted",
    }
}

fn asked(state: TransactionStateArg) -> proto::TransactionState {
    match state {
        TransactionStateArg::Empty => proto::TransactionState::Empty,
        TransactionStateArg::Ongoing => proto::TransactionState::Ongoing,
        TransactionStateArg::Committing => proto::TransactionState::Committing,
        TransactionStateArg::Aborting => proto::TransactionState::Aborting,
        TransactionStateArg::Committed => proto::TransactionState::Committed,
        TransactionStateArg::Aborted => proto::TransactionState::Aborted,
    }
}

/// A time for JSON. The protocol uses -1 for none.
fn time(millis: i64) -> Option<i64> {
    (millis >= 0).then_some(millis)
}

/// How long ago a time was.
fn age(millis: i64, now: Timestamp) -> String {
    match time(millis) {
        Some(millis) => seconds(now.as_millis().saturating_sub(millis).max(0).unsigned_abs()),
        None => "-".to_owned(),
    }
}

/// A duration with one decimal, such as `12.5 s`.
fn seconds(millis: u64) -> String {
    format!("{}.{} s", millis / 1_000, millis % 1_000 / 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_fits_on_a_line() {
        let topic =
            proto::TopicPartitions { topic: "t".into(), partitions: vec![1, 0], ..Default::default() };
        let found = proto::TransactionDescription {
            transactional_id: "copier".into(),
            state: proto::TransactionState::Ongoing.into(),
            started_at_ms: 1_000,
            timeout_ms: 60_000,
            partitions: vec![topic],
            ..Default::default()
        };
        let text = description_text(&found, Timestamp(13_570));
        assert!(text.contains("State: ongoing\tOpen for: 12.5 s\tTimeout: 60.0 s"), "{text}");
        assert!(text.ends_with("Partitions: t:0,1"), "{text}");
        let ended = proto::TransactionDescription { started_at_ms: -1, ..found };
        assert!(description_text(&ended, Timestamp(13_570)).contains("Open for: -"));
        assert_eq!(description_json(&ended)["started_at"], Value::Null);
    }
}
