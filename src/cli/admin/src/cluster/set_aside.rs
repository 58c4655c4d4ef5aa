//! `thalweg cluster set-aside`.

use crate::access::say;
use serde_json::{Value, json};
use std::collections::HashMap;
use thalweg_cli_args::SetAsideCommand;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{comma, print_json, print_line, print_lines, table};
use thalweg_client::{Admin, ClientError, proto};
use thalweg_metadata::access::SET_ASIDE_ACCESS;
use thalweg_types::ErrorCode;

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
        Some(SetAsideCommand::Restore { topics, .. }) if topics == [SET_ASIDE_ACCESS] => {
            let request = proto::RestoreSetAsideRequest { topics, ..Default::default() };
            admin.restore_set_aside(request).await.map_err(|error| refused(error, None))?;
            say(global, "users, tokens, rules, roles and quotas restored")
        }
        Some(SetAsideCommand::Delete { topics }) if topics == [SET_ASIDE_ACCESS] => {
            admin.delete_set_aside(&topics).await.map_err(|error| refused(error, None))?;
            say(global, "the saved users, tokens, rules, roles and quotas are given up")
        }
        Some(SetAsideCommand::Restore { topics, new_name, without_missing }) => {
            let advice = advice_for_replaced(admin, &topics).await;
            let new_name = new_name.unwrap_or_default();
            let request = proto::RestoreSetAsideRequest { topics, new_name, without_missing };
            let results = admin
                .restore_set_aside(request)
                .await
                .map_err(|error| restore_error(error, advice.clone()))?;
            restored(global, &results)?;
            match advice {
                Some(advice) => Err(CliError::failed("some data stays set aside").with_hint(advice)),
                None => Ok(()),
            }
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

/// Says how to get back a set-aside replica of one of `names` whose partition has continued on other brokers.
/// A restore does not change such a partition. `None` if there is no such replica, or if that cannot be found
/// out.
async fn advice_for_replaced(admin: &Admin, names: &[String]) -> Option<String> {
    let mut data = admin.list_set_aside().await.ok()?;
    data.retain(|one| names.is_empty() || names.contains(&one.topic) || names.contains(&one.topic_id));
    let topics = admin.describe_topics(&[]).await.ok()?;
    let topics: HashMap<_, _> = topics.iter().map(|topic| (&topic.topic_id, topic)).collect();
    data.iter().find_map(|one| {
        let topic = topics.get(&one.topic_id)?;
        let state = topic.partitions.get(usize::try_from(one.partition).ok()?)?;
        let (name, partition, broker) = (&topic.name, one.partition, one.broker_id);
        (!state.isr.is_empty() && !state.replicas.contains(&broker)).then(|| {
            format!(
                "{name}-{partition} has continued without broker {broker}. Add that broker, which then sets aside only the records \
                 that the partition lacks: \"thalweg topic reassign {name} --partition {partition} --replicas {},{broker} --wait\". \
                 Then restore those with --as NEW-NAME --without-missing",
                comma(&state.replicas)
            )
        })
    })
}

fn restore_error(error: ClientError, advice: Option<String>) -> CliError {
    let hint = match error.code() {
        Some(ErrorCode::TopicAlreadyExists) => {
            advice.unwrap_or_else(|| "choose another name with --as NEW-NAME".to_owned())
        }
        Some(ErrorCode::UnknownTopic) => "list what was set aside: thalweg cluster set-aside".to_owned(),
        _ => return refused(error, None),
    };
    CliError::failed(error).with_hint(hint)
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
