//! `thalweg topic trim`: deletes the oldest records.

use serde_json::{Value, json};
use thalweg_cli_args::TrimArgs;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_cli_common::permissions;
use thalweg_cli_common::time::now;
use thalweg_client::{Admin, Start};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{ErrorCode, Offset, PartitionId};

/// The most partitions in one call for their producers.
const MAX_DESCRIBED: usize = 1_000;

/// Runs the command.
pub async fn run(global: &Global, admin: &Admin, args: TrimArgs) -> Result<(), CliError> {
    let name = args.name.as_str();
    let refuse = |error| refused(error, Some(name));
    permissions::require(admin, Operation::Delete, Resource::topic(name)).await?;
    let mut partitions = args.partitions;
    if partitions.is_empty() {
        let topics = admin.describe_topics(&[name.to_owned()]).await.map_err(refuse)?;
        partitions = topics.iter().flat_map(|topic| &topic.partitions).map(|known| known.partition).collect();
    }
    if let Some(offset) = args.offset {
        // Check all partitions before deleting anything.
        let all: Vec<_> =
            partitions.iter().map(|partition| (name.to_owned(), PartitionId(*partition))).collect();
        let known = admin.partition_offsets(&all).await.map_err(refuse)?;
        if let Some(short) = known.iter().find(|known| known.high_watermark < Offset(offset)) {
            let (at, end) = (short.partition, short.high_watermark);
            let error = CliError::failed(format_args!("{name}-{at} ends at offset {end}, before {offset}"));
            return Err(
                error.with_hint("choose partitions with --partition, or delete all records with --all")
            );
        }
    }
    let mut cuts = Vec::new();
    for partition in partitions {
        let partition = PartitionId(partition);
        let before = match (args.offset, args.time) {
            (Some(offset), _) => Offset(offset),
            (None, Some(time)) => {
                let start = Start::Timestamp(time.resolve(now()));
                admin.offset_of(name, partition, start).await.map_err(refuse)?
            }
            (None, None) => Offset::NONE,
        };
        cuts.push((partition, before));
    }
    // Only readers may ask for the open transactions. For other callers, each leader checks its own partition.
    if !args.force && permissions::may(admin, Operation::Read, Resource::topic(name)).await? {
        check_transactions(admin, name, &cuts).await?;
    }
    let mut trimmed = Vec::new();
    for (partition, before) in cuts {
        let start = match args.force {
            true => admin.force_delete_records(name, partition, before).await,
            false => admin.delete_records(name, partition, before).await,
        };
        let start = start.map_err(|error| match error.code() {
            Some(ErrorCode::InvalidTransactionState) => CliError::failed(error).with_hint(hint(name)),
            _ => refuse(error),
        })?;
        if global.output == OutputFormat::Text {
            print_line(&format!("{name}-{partition} begins at offset {start}"))?;
        }
        trimmed.push(json!({"topic": name, "partition": partition.get(), "log_start_offset": start.get()}));
    }
    match global.output {
        OutputFormat::Text => Ok(()),
        OutputFormat::Json => print_json(&Value::Array(trimmed)),
    }
}

/// Checks all partitions for open transactions before anything is deleted. The leaders check again.
async fn check_transactions(
    admin: &Admin,
    name: &str,
    cuts: &[(PartitionId, Offset)],
) -> Result<(), CliError> {
    for cuts in cuts.chunks(MAX_DESCRIBED) {
        let all: Vec<_> = cuts.iter().map(|(partition, _)| (name.to_owned(), *partition)).collect();
        // If the call fails, only the leaders check.
        let described = admin.describe_producers(&all, true).await.unwrap_or_default();
        for (known, (at, before)) in described.iter().zip(cuts) {
            let open = known.producers.iter().filter_map(|producer| producer.transaction_first_offset).min();
            if let Some(open) = open.filter(|open| *before == Offset::NONE || before.get() > *open) {
                let message = format!(
                    "a transaction is open in {name}-{at} since offset {open}, and would lose records"
                );
                return Err(CliError::failed(message).with_hint(hint(name)));
            }
        }
    }
    Ok(())
}

fn hint(name: &str) -> String {
    format!("wait for its end, or add --force; see it with: thalweg transaction list --topic {name}")
}
