//! `thalweg cluster store`.

mod report;
mod restore;

use crate::access::say;
use serde_json::{Value, json};
use thalweg_cli_args::StoreCommand;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, proto};

/// Lists or restores the topics of the object store, or claims the cluster's folder there.
pub async fn run(global: &Global, admin: &Admin, command: Option<StoreCommand>) -> Result<(), CliError> {
    match command {
        None => {
            let topics = admin.list_stored_topics("").await.map_err(|error| refused(error, None))?;
            match global.output {
                OutputFormat::Text if topics.is_empty() => {
                    let visible = permissions::topic_qualifier(admin).await?;
                    print_line(&format!("the object store has no topics{visible}"))
                }
                OutputFormat::Text => print_lines(listing(&topics)),
                OutputFormat::Json => print_json(&topics.iter().map(topic_json).collect()),
            }
        }
        Some(StoreCommand::Skip { topic, partition, offset }) => {
            super::skip::run(global, admin, &topic, partition, offset).await
        }
        Some(StoreCommand::Claim) => {
            admin.claim_store().await.map_err(|error| refused(error, None))?;
            say(
                global,
                "the folder is claimed; the brokers delete unused objects again, unless another cluster still writes there",
            )
        }
        Some(StoreCommand::Restore(args)) => restore::run(global, admin, args).await,
    }
}

fn time(millis: i64) -> String {
    jiff::Timestamp::from_second(millis / 1_000).map_or_else(|_| millis.to_string(), |time| time.to_string())
}

fn listing(topics: &[proto::StoredTopic]) -> Vec<String> {
    let head =
        ["TOPIC", "PARTITIONS", "SIZE", "GROUPS", "SAVED", "CLUSTER", "TOPIC-ID"].map(str::to_owned).to_vec();
    let row = |topic: &proto::StoredTopic| {
        let name = match topic.error {
            Some(_) => "(unreadable)".to_owned(),
            None if topic.is_deleted => format!("{} (deleted)", topic.name),
            None => topic.name.clone(),
        };
        vec![
            name,
            topic.partition_count.to_string(),
            format!("{:.1} MB", topic.bytes as f64 / 1e6),
            topic.group_count.to_string(),
            time(topic.saved_at_ms),
            topic.cluster_id.clone(),
            topic.topic_id.clone(),
        ]
    };
    table(&Vec::from_iter([head].into_iter().chain(topics.iter().map(row))))
}

fn topic_json(topic: &proto::StoredTopic) -> Value {
    json!({
        "name": topic.name,
        "topic_id": topic.topic_id,
        "cluster_id": topic.cluster_id,
        "partitions": topic.partition_count,
        "bytes": topic.bytes,
        "groups": topic.group_count,
        "saved_at_ms": topic.saved_at_ms,
        "is_deleted": topic.is_deleted,
        "error": topic.error.as_ref().map(|error| &error.message),
    })
}
