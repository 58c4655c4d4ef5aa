//! `thalweg topic trim`: deletes the oldest records.

use crate::args::TrimArgs;
use crate::connect::refused;
use crate::error::CliError;
use crate::global::{Global, OutputFormat};
use crate::output::{print_json, print_line};
use crate::time::now;
use serde_json::{Value, json};
use thalweg_client::{Admin, Start};
use thalweg_core::{Offset, PartitionId};

/// Runs the command.
pub async fn run(global: &Global, admin: &Admin, args: TrimArgs) -> Result<(), CliError> {
    let name = args.name.as_str();
    let refuse = |error| refused(error, Some(name));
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
    let mut trimmed = Vec::new();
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
        let start = admin.delete_records(name, partition, before).await.map_err(refuse)?;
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
