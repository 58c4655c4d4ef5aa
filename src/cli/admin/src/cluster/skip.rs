//! `thalweg cluster store skip`: gives up the records of a lost object.

use serde_json::json;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_client::Admin;
use thalweg_types::{Offset, PartitionId};

/// Runs the command.
pub async fn run(
    global: &Global,
    admin: &Admin,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Result<(), CliError> {
    let skipped = admin.skip_lost_segment(topic, PartitionId(partition), Offset(offset)).await;
    let gap = skipped.map_err(|error| refused(error, Some(topic)))?;
    match global.output {
        OutputFormat::Text => {
            let last = gap.end.advance(-1);
            print_line(&format!("readers of {topic}-{partition} skip the offsets {} to {last}", gap.start))
        }
        OutputFormat::Json => print_json(&json!({
            "topic": topic,
            "partition": partition,
            "first_offset": gap.start.get(),
            "next_offset": gap.end.get(),
        })),
    }
}
