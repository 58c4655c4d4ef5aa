//! `thalweg cluster set-aside`.

use crate::args::{Global, OutputFormat, SetAsideCommand};
use crate::commands::refused;
use crate::error::CliError;
use crate::output::{print_json, print_line, print_lines, table};
use serde_json::{Value, json};
use thalweg_client::{Admin, proto};

/// Lists, restores or deletes set-aside data.
pub async fn run(global: &Global, admin: &Admin, command: Option<SetAsideCommand>) -> Result<(), CliError> {
    match command {
        None => {
            let data = admin.list_set_aside().await.map_err(|error| refused(error, None))?;
            match global.output {
                OutputFormat::Text if data.is_empty() => print_line("nothing was set aside"),
                OutputFormat::Text => print_lines(text(&data)),
                OutputFormat::Json => print_json(&data.iter().map(as_json).collect::<Value>()),
            }
        }
        Some(SetAsideCommand::Restore { topics, new_name, without_missing }) => {
            let new_name = new_name.unwrap_or_default();
            let request = proto::RestoreSetAsideRequest { topics, new_name, without_missing };
            let results = admin.restore_set_aside(request).await.map_err(|error| refused(error, None))?;
            restored(global, &results)
        }
        Some(SetAsideCommand::Delete { topics }) => {
            let deleted = admin.delete_set_aside(&topics).await.map_err(|error| refused(error, None))?;
            match global.output {
                OutputFormat::Text => print_line(&format!("{deleted} folders deleted")),
                OutputFormat::Json => print_json(&json!({"deleted": deleted})),
            }
        }
    }
}

fn text(data: &[proto::SetAsideData]) -> Vec<String> {
    let mut rows =
        vec![["TOPIC", "PARTITION", "BROKER", "BYTES", "TOPIC-ID", "FOLDER"].map(str::to_owned).to_vec()];
    rows.extend(data.iter().map(|one| {
        let (partition, broker, bytes) = (one.partition, one.broker_id, one.log_bytes);
        vec![
            one.topic.clone(),
            partition.to_string(),
            broker.to_string(),
            bytes.to_string(),
            one.topic_id.clone(),
            one.path.clone(),
        ]
    }));
    table(&rows)
}

fn as_json(one: &proto::SetAsideData) -> Value {
    json!({
        "topic": one.topic,
        "topic_id": one.topic_id,
        "partition": one.partition,
        "broker": one.broker_id,
        "path": one.path,
        "log_bytes": one.log_bytes,
    })
}

/// Prints the result for each topic. Fails if a topic was not restored.
fn restored(global: &Global, results: &[proto::RestoreSetAsideResult]) -> Result<(), CliError> {
    let error = |one: &proto::RestoreSetAsideResult| one.error.as_ref().map(|error| error.message.clone());
    match global.output {
        OutputFormat::Text if results.is_empty() => print_line("nothing was set aside")?,
        OutputFormat::Text => results.iter().try_for_each(|one| {
            print_line(&match error(one) {
                None => format!("restored topic {} with {} partitions", one.topic, one.partition_count),
                Some(error) => format!("topic {} was not restored: {}", one.topic, error),
            })
        })?,
        OutputFormat::Json => {
            let one = |one: &proto::RestoreSetAsideResult| {
                json!({
                    "topic": one.topic,
                    "partitions": one.partition_count,
                    "error": error(one),
                })
            };
            print_json(&results.iter().map(one).collect::<Value>())?;
        }
    }
    match results.iter().filter(|one| one.error.is_some()).count() {
        0 => Ok(()),
        n => Err(CliError::failed(format_args!("{n} of {} topics were not restored", results.len()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_one_line_per_folder() {
        let one = proto::SetAsideData {
            topic: "orders".into(),
            partition: 3,
            broker_id: 2,
            path: "/data/orders-3.ab-set-aside".into(),
            log_bytes: 77,
            ..Default::default()
        };
        let lines = text(std::slice::from_ref(&one));
        assert!(["orders", "3", "2", "77", "/data/"].iter().all(|word| lines[1].contains(word)), "{lines:?}");
        assert_eq!(as_json(&one)["broker"], 2);
    }
}
