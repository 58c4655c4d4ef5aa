//! `thalweg transaction resolve`: ends a transaction whose outcome no coordinator knows.

use super::refused;
use serde_json::json;
use thalweg_cli_args::{OutcomeArg, ResolveArgs};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_lines};
use thalweg_client::{Admin, proto};
use thalweg_types::ErrorCode;

/// Runs the command.
pub async fn run(global: &Global, admin: &Admin, args: ResolveArgs) -> Result<(), CliError> {
    let ResolveArgs { producer_id, producer_epoch, outcome } = args;
    let (outcome, done) = match outcome {
        OutcomeArg::Commit => (proto::TransactionOutcome::Commit, "committed"),
        OutcomeArg::Abort => (proto::TransactionOutcome::Abort, "aborted"),
    };
    let topics = admin.resolve_transaction(producer_id, producer_epoch.into(), outcome).await;
    let topics = topics.map_err(|error| match error.code() {
        Some(ErrorCode::InvalidTransactionState) => CliError::failed(error),
        _ => refused(error, None),
    })?;
    let transaction = format!("the transaction of producer {producer_id} with epoch {producer_epoch}");
    if topics.is_empty() {
        let error =
            CliError::failed(format_args!("{transaction} is not open in any partition that has a leader"));
        return Err(error.with_hint("see which transactions wait for an outcome: thalweg cluster health"));
    }
    let ended =
        topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.topic, *partition)));
    match global.output {
        OutputFormat::Text => print_lines(
            ended.map(|(topic, partition)| format!("{done} {transaction} in {topic}-{partition}")),
        ),
        OutputFormat::Json => print_json(&json!({
            "producer_id": producer_id,
            "producer_epoch": producer_epoch,
            "outcome": done,
            "partitions": ended.map(|(topic, partition)| json!({"topic": topic, "partition": partition})).collect::<Vec<_>>(),
        })),
    }
}
