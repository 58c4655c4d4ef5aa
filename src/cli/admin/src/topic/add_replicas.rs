//! `thalweg topic reassign --min-replicas`: raises the replication factor of topics.

use super::moves;
use serde_json::json;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::change;
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_cli_common::permissions;
use thalweg_client::Admin;
use thalweg_types::access::{Operation, Resource};

/// Adds replicas to the partitions of one topic, or of all topics. With `wait`, returns when they are in sync.
pub async fn run(
    global: &Global,
    admin: &Admin,
    topic: Option<&str>,
    min_replicas: u32,
    wait: bool,
) -> Result<(), CliError> {
    permissions::require(admin, Operation::Operate, Resource::CLUSTER).await?;
    if wait {
        // The command lists the moves after it has started them.
        permissions::require(admin, Operation::Describe, Resource::CLUSTER).await?;
    }
    let topics = Vec::from_iter(topic.map(str::to_owned));
    let adding = admin.add_replicas(&topics, min_replicas);
    let extended = change(admin, adding, |error| refused(error, topic)).await?;
    if wait {
        return moves::wait_for(global, admin, &topics).await;
    }
    match (global.output, extended) {
        (OutputFormat::Json, _) => print_json(&json!({"min_replicas": min_replicas, "partitions": extended})),
        (OutputFormat::Text, 0) => {
            print_line(&format!("no partition has fewer than {min_replicas} replicas"))
        }
        (OutputFormat::Text, _) => print_line(&format!(
            "partitions that get more replicas: {extended}; show the progress: thalweg topic reassign"
        )),
    }
}
