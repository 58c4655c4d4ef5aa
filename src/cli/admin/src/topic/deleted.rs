//! `thalweg topic list --deleted`, `undelete` and `purge`.

use serde_json::{Value, json};
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::change;
use thalweg_cli_common::output::{comma, print_json, print_line, print_lines, table};
use thalweg_cli_common::time::utc_text;
use thalweg_client::{Admin, ClientError, proto};
use thalweg_metadata::deleted::drain_obstacle;
use thalweg_types::{ErrorCode, Timestamp};

/// The most topics that an obstacle of a drain names.
const MAX_NAMED_TOPICS: usize = 10;

/// Lists the deleted topics whose names contain `search`.
pub async fn list(global: &Global, admin: &Admin, search: &str) -> Result<(), CliError> {
    let mut topics = admin.list_deleted_topics().await.map_err(|error| refused(error, None))?;
    let search = search.to_ascii_lowercase();
    topics.retain(|topic| topic.name.to_ascii_lowercase().contains(&search));
    match global.output {
        OutputFormat::Text if topics.is_empty() => Ok(()),
        OutputFormat::Text => {
            let header = ["TOPIC", "ID", "PARTITIONS", "LOST", "DELETED", "KEPT UNTIL"];
            let mut rows = vec![header.map(str::to_owned).to_vec()];
            rows.extend(topics.iter().map(row));
            print_lines(table(&rows))
        }
        OutputFormat::Json => print_json(&topics.iter().map(topic_json).collect()),
    }
}

fn row(topic: &proto::DeletedTopic) -> Vec<String> {
    vec![
        topic.name.clone(),
        topic.topic_id.clone(),
        topic.partition_count.to_string(),
        topic.lost_partitions.len().to_string(),
        utc_text(Timestamp(topic.deleted_at_ms)),
        utc_text(Timestamp(topic.purge_at_ms)),
    ]
}

fn topic_json(topic: &proto::DeletedTopic) -> Value {
    json!({
        "name": topic.name,
        "topic_id": topic.topic_id,
        "partitions": topic.partition_count,
        "lost_partitions": topic.lost_partitions,
        "deleted_at_ms": topic.deleted_at_ms,
        "purge_at_ms": topic.purge_at_ms,
    })
}

/// The deleted topics that would be lost with a draining broker, in one sentence with the remedy.
pub async fn deleted_topics_obstacle(admin: &Admin, broker: &proto::Broker) -> Option<String> {
    let obstacle = drain_obstacle(broker.drain_deleted as usize)?;
    // The caller may lack the permission to list the topics. The obstacle holds without their names.
    let topics = admin.list_deleted_topics().await.unwrap_or_default();
    let needed = topics.iter().filter(|topic| topic.needed_broker_ids.contains(&broker.id));
    let names = Vec::from_iter(needed.map(|topic| topic.name.as_str()).take(MAX_NAMED_TOPICS));
    let named = if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) };
    Some(format!("{obstacle}: thalweg topic undelete|purge NAME{named}"))
}

/// Undeletes a topic.
pub async fn undelete(
    global: &Global,
    admin: &Admin,
    request: proto::UndeleteTopicRequest,
) -> Result<(), CliError> {
    let name = request.name.clone();
    let done = change(admin, admin.undelete_topic(request), |error| explain(error, &name)).await?;
    let topic = done.topic.unwrap_or_default();
    let partitions = topic.partitions.len();
    let factor = topic.replication_factor;
    let leaderless = topic.partitions.iter().filter(|partition| partition.leader_id < 0).count();
    if leaderless > 0 {
        eprintln!("warning: {leaderless} of the partitions have no leader yet; see thalweg cluster health");
    }
    if global.output == OutputFormat::Json {
        return print_json(&json!({
            "name": name,
            "topic_id": topic.topic_id,
            "partitions": partitions,
            "replication_factor": factor,
            "lost_partitions": done.lost_partitions,
        }));
    }
    print_line(&format!("undeleted topic {name} (partitions: {partitions}, replication factor: {factor})"))?;
    if !done.lost_partitions.is_empty() {
        print_line(&format!("these partitions may have lost records: {}", comma(&done.lost_partitions)))?;
    }
    Ok(())
}

/// Purges the deleted topics with a name, or one of them.
pub async fn purge(global: &Global, admin: &Admin, name: &str, id: Option<&str>) -> Result<(), CliError> {
    change(admin, admin.purge_deleted_topic(name, id), |error| explain(error, name)).await?;
    match global.output {
        OutputFormat::Text => print_line(&format!("purged deleted topic {name}")),
        OutputFormat::Json => print_json(&json!({"name": name, "purged": true})),
    }
}

/// Adds the next step to a refusal.
fn explain(error: ClientError, name: &str) -> CliError {
    let field = error.api_error().and_then(|error| error.field.as_deref());
    let hint = match (error.code(), field) {
        (Some(ErrorCode::UnknownTopic), _) => "list the deleted topics: thalweg topic list --deleted",
        (Some(ErrorCode::TopicAlreadyExists), _) => "to keep the new topic's records: thalweg topic copy",
        (_, Some("topic_id")) => "set --id to one of the ids of: thalweg topic list --deleted",
        (_, Some("accept_loss")) => "add --accept-loss to get what brokers and the object store still have",
        _ => return refused(error, Some(name)),
    };
    CliError::failed(error).with_hint(hint)
}
