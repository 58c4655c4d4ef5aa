//! `thalweg topic`.

mod add_replicas;
mod deleted;
mod durability;
mod moves;
mod trim;
mod usage;

pub(crate) use deleted::deleted_topics_obstacle;

use futures_util::future::join_all;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;
use thalweg_cli_args::{TopicArgs, TopicCommand};
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::change;
use thalweg_cli_common::output::{comma, print_json, print_line, print_lines};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, ClientError, NewTopic, PartitionOffsets, proto};
use thalweg_types::access::{Operation, Resource, ResourceType};
use thalweg_types::config::with_unit;
use thalweg_types::{ErrorCode, PartitionId};
use tokio::time::timeout;

/// The most partitions in one request for offsets.
const MAX_OFFSETS_REQUEST: usize = 10_000;

/// Time limit of `topic describe` for offsets and sizes.
const OFFSETS_LIMIT: Duration = Duration::from_secs(2);

/// Runs a subcommand.
pub async fn run(global: &Global, args: TopicArgs) -> Result<(), CliError> {
    let admin = connect(global).await?.admin();
    match args.command {
        TopicCommand::Create { names, partitions, replication_factor, configs, if_not_exists } => {
            permissions::require_for_several(&admin, Operation::Create, ResourceType::Topic, &names).await?;
            let mut created = Vec::new();
            let mut failures = Failures::new(names.len());
            for name in names {
                let topic = NewTopic {
                    name,
                    partitions,
                    replication_factor,
                    configs: configs.iter().cloned().collect(),
                };
                let (value, text) = match create(&admin, topic, &configs, if_not_exists).await {
                    Ok(done) => done,
                    Err(error) => {
                        failures.add(error)?;
                        continue;
                    }
                };
                if global.output == OutputFormat::Text {
                    print_line(&text)?;
                }
                created.push(value);
            }
            failures.result("created")?;
            match global.output {
                OutputFormat::Text => Ok(()),
                OutputFormat::Json => print_one_or_all(created),
            }
        }
        TopicCommand::List { search, deleted: true, .. } => {
            deleted::list(global, &admin, &search.unwrap_or_default()).await
        }
        TopicCommand::List { search, unhealthy, deleted: false } => {
            let request = proto::ListTopicsRequest {
                name_contains: search.unwrap_or_default(),
                only_unhealthy: unhealthy,
                include_internal: unhealthy,
                ..Default::default()
            };
            list(global, &admin, request).await
        }
        TopicCommand::Usage { names } => usage::run(global, &admin, &names).await,
        TopicCommand::Describe { names, all_configs: false } => describe(global, &admin, &names).await,
        TopicCommand::Describe { names, all_configs: true } => match names.as_slice() {
            [] => configs(global, &admin, "").await,
            [name] => configs(global, &admin, name).await,
            _ => Err(CliError::usage("--all-configs describes one topic at a time")),
        },
        TopicCommand::Alter { name, configs, delete_configs, partitions, force } => {
            if configs.is_empty() && delete_configs.is_empty() && partitions.is_none() {
                return Err(CliError::usage(
                    "nothing to change: set --config, --delete-config or --partitions",
                ));
            }
            let refuse = |error| refused(error, Some(&name));
            let mut stored = BTreeMap::new();
            let changes_settings = !configs.is_empty() || !delete_configs.is_empty();
            if changes_settings {
                if partitions.is_some() {
                    permissions::require(&admin, Operation::Alter, Resource::topic(&name)).await?;
                }
                let altered = admin.alter_configs(&name, configs.iter().cloned().collect(), delete_configs);
                stored = change(&admin, altered, refuse).await?;
            }
            if let Some(total) = partitions {
                let detail = if changes_settings { "; only the settings were changed" } else { "" };
                let added = add_partitions(&admin, &name, total, force).await;
                stored = added.map_err(|error| error.with_detail(detail))?.configs;
            }
            match global.output {
                OutputFormat::Text => {
                    durability::warn_after_change(&admin, &name).await;
                    let settings = settings_text(&stored, &configs);
                    print_line(&format!("altered topic {name}{settings}"))
                }
                OutputFormat::Json if may_describe(&admin, &name).await? => {
                    describe(global, &admin, &[name]).await
                }
                OutputFormat::Json => print_json(&json!({"name": name, "configs": stored})),
            }
        }
        TopicCommand::Delete { names, purge } => {
            permissions::require_for_several(&admin, Operation::Delete, ResourceType::Topic, &names).await?;
            let mut deleted = Vec::new();
            let mut failures = Failures::new(names.len());
            for name in names {
                let refuse = |error: ClientError| match error.code() {
                    Some(ErrorCode::UnknownTopic) if purge => {
                        CliError::failed(error).with_hint("if it is deleted already: thalweg topic purge")
                    }
                    Some(ErrorCode::UnknownTopic) => {
                        CliError::failed(error).with_hint("list the topics: thalweg topic list")
                    }
                    _ => refused(error, Some(&name)),
                };
                let request = async {
                    if purge {
                        admin.delete_and_purge_topic(&name).await
                    } else {
                        admin.delete_topic(&name).await
                    }
                };
                if let Err(error) = change(&admin, request, refuse).await {
                    failures.add(error)?;
                    continue;
                }
                if global.output == OutputFormat::Text {
                    print_line(&format!("deleted topic {name}"))?;
                }
                deleted.push(json!({"name": name, "deleted": true}));
            }
            failures.result("deleted")?;
            match global.output {
                OutputFormat::Text => Ok(()),
                OutputFormat::Json => print_one_or_all(deleted),
            }
        }
        TopicCommand::Undelete { name, id, accept_loss } => {
            let request = proto::UndeleteTopicRequest { name, topic_id: id.unwrap_or_default(), accept_loss };
            deleted::undelete(global, &admin, request).await
        }
        TopicCommand::Purge { name, id } => deleted::purge(global, &admin, &name, id.as_deref()).await,
        TopicCommand::Trim(args) => trim::run(global, &admin, args).await,
        TopicCommand::Copy(args) => thalweg_cli_records::copy(global, args).await,
        TopicCommand::Reassign { name, min_replicas: Some(min_replicas), wait, .. } => {
            add_replicas::run(global, &admin, name.as_deref(), min_replicas, wait).await
        }
        TopicCommand::Reassign { name, partitions, replicas, cancel, wait, min_replicas: None } => {
            let asked = moves::Reassign { name, partitions, replicas, cancel, wait };
            moves::reassign(global, &admin, asked).await
        }
        TopicCommand::ElectLeaders { name, partitions, unclean } => {
            moves::elect(global, &admin, name, partitions, unclean).await
        }
    }
}

/// Creates one topic. Returns the result as JSON and as text. `typed` has the settings as the user wrote them.
async fn create(
    admin: &Admin,
    topic: NewTopic,
    typed: &[(String, String)],
    if_not_exists: bool,
) -> Result<(Value, String), CliError> {
    let name = topic.name.clone();
    let refuse = |error| refused(error, Some(&name));
    let request = async {
        match admin.create_topic(topic).await {
            Err(error) if if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(None),
            created => created.map(Some),
        }
    };
    if let Some(created) = change(admin, request, refuse).await? {
        durability::warn(&created);
        return Ok((topic_json(&created), created_text(&created, typed)));
    }
    let existing = match may_describe(admin, &name).await? {
        true => admin.describe_topics(std::slice::from_ref(&name)).await.map_err(refuse)?,
        false => Vec::new(),
    };
    let value = existing.first().map_or_else(|| json!({"name": name}), topic_json);
    Ok((value, format!("topic {name} exists already")))
}

/// Adds partitions, and prints what that breaks. Without `force`, the server refuses to break anything.
async fn add_partitions(
    admin: &Admin,
    name: &str,
    total: i32,
    force: bool,
) -> Result<proto::Topic, CliError> {
    let request = proto::CreatePartitionsRequest {
        topic: name.to_owned(),
        total_partitions: total,
        force,
        ..Default::default()
    };
    let refuse = |error: ClientError| match error.code() {
        Some(ErrorCode::ForceRequired) => CliError::failed(error).with_hint(
            "add --force to accept this, or copy the records to a larger topic: thalweg topic copy",
        ),
        _ => refused(error, Some(name)),
    };
    let response = change(admin, admin.create_partitions_with(request), refuse).await?;
    response.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    Ok(response.topic.unwrap_or_default())
}

/// Whether the caller may describe a topic. Neither `create` nor `alter-configs` implies that.
async fn may_describe(admin: &Admin, name: &str) -> Result<bool, CliError> {
    permissions::may(admin, Operation::Describe, Resource::topic(name)).await
}

/// The errors of a command that takes several names: one error does not prevent the others.
struct Failures {
    names: usize,
    failed: usize,
}

impl Failures {
    fn new(names: usize) -> Failures {
        Failures { names, failed: 0 }
    }

    /// Prints the error, or returns it if the command has only one name.
    fn add(&mut self, error: CliError) -> Result<(), CliError> {
        if self.names == 1 {
            return Err(error);
        }
        self.failed += 1;
        error.print();
        Ok(())
    }

    fn result(self, done: &str) -> Result<(), CliError> {
        match self.failed {
            0 => Ok(()),
            failed => {
                Err(CliError::failed(format_args!("{failed} of {} topics were not {done}", self.names)))
            }
        }
    }
}

/// Prints the result of a command that takes several names: an object for one name, a list for more.
fn print_one_or_all(mut results: Vec<Value>) -> Result<(), CliError> {
    match results.len() {
        1 => print_json(&results.remove(0)),
        _ => print_json(&Value::Array(results)),
    }
}

fn created_text(topic: &proto::Topic, typed: &[(String, String)]) -> String {
    let count = topic.partitions.len();
    let plural = if count == 1 { "" } else { "s" };
    format!(
        "created topic {} with {count} partition{plural}{}",
        topic.name,
        settings_text(&topic.configs, typed)
    )
}

/// The settings that the cluster stores in another form than the user typed, for example `retention.ms=7d`,
/// each on a line of its own.
fn settings_text(stored: &BTreeMap<String, String>, typed: &[(String, String)]) -> String {
    let converted =
        typed.iter().filter_map(|(key, text)| Some((key, stored.get(key).filter(|value| *value != text)?)));
    converted.map(|(key, value)| format!("\n  {key}={}", with_unit(key, value))).collect()
}

async fn list(global: &Global, admin: &Admin, request: proto::ListTopicsRequest) -> Result<(), CliError> {
    let topics = admin.list_matching_topics(request).await.map_err(|error| refused(error, None))?;
    match global.output {
        OutputFormat::Text => print_lines(topics.iter().map(|topic| &topic.name)),
        OutputFormat::Json => {
            let topics: Vec<Value> = topics
                .iter()
                .map(|topic| {
                    json!({
                        "name": topic.name,
                        "topic_id": topic.topic_id,
                        "partitions": topic.partition_count,
                        "replication_factor": topic.replication_factor,
                        "internal": topic.internal,
                    })
                })
                .collect();
            print_json(&Value::Array(topics))
        }
    }
}

/// Describes these topics. Without names, describes all topics.
async fn describe(global: &Global, admin: &Admin, names: &[String]) -> Result<(), CliError> {
    let only = match names {
        [name] => Some(name.as_str()),
        _ => None,
    };
    let topics = admin.describe_topics(names).await.map_err(|error| refused(error, only))?;
    topics.iter().for_each(durability::warn);
    // Without a leader's answer, the description is useful too.
    let offsets = offsets(admin, &topics).await;
    let missing =
        topics.iter().map(|topic| topic.partitions.len()).sum::<usize>().saturating_sub(offsets.len());
    if missing > 0 {
        eprintln!("note: no leader has told the offsets and sizes of {missing} of the partitions");
    }
    match global.output {
        OutputFormat::Text => print_lines(topics.iter().map(|topic| topic_text(topic, &offsets))),
        OutputFormat::Json => print_json(&match only {
            Some(_) => topics.first().map_or(Value::Null, |topic| with_offsets(topic_json(topic), &offsets)),
            None => topics.iter().map(|topic| with_offsets(topic_json(topic), &offsets)).collect(),
        }),
    }
}

/// Offsets and sizes of partitions, by topic and partition.
type Offsets = BTreeMap<(String, i32), PartitionOffsets>;

/// Asks the leaders for the offsets and sizes of all partitions. Partitions without a leader are left out.
/// Each leader gets its own requests, so that a silent one hides no partition of the others.
async fn offsets(admin: &Admin, topics: &[proto::Topic]) -> Offsets {
    let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for topic in topics {
        for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
            let name = (topic.name.clone(), PartitionId(partition.partition));
            by_leader.entry(partition.leader_id).or_default().push(name);
        }
    }
    let requests = by_leader.values().flat_map(|partitions| partitions.chunks(MAX_OFFSETS_REQUEST));
    let calls = requests.map(|partitions| timeout(OFFSETS_LIMIT, admin.partition_offset_results(partitions)));
    let mut found = Offsets::new();
    for answer in join_all(calls).await {
        let Ok(Ok(partitions)) = answer else { continue };
        for offsets in partitions.into_iter().flatten() {
            found.insert((offsets.topic.clone(), offsets.partition.get()), offsets);
        }
    }
    found
}

fn with_offsets(mut topic: Value, offsets: &Offsets) -> Value {
    let name = topic["name"].as_str().unwrap_or_default().to_owned();
    for partition in topic["partitions"].as_array_mut().into_iter().flatten() {
        let index = partition["partition"].as_i64().and_then(|index| i32::try_from(index).ok()).unwrap_or(-1);
        if let Some(found) = offsets.get(&(name.clone(), index)) {
            partition["log_start_offset"] = json!(found.log_start.get());
            partition["high_watermark"] = json!(found.high_watermark.get());
            partition["log_bytes"] = json!(found.log_bytes);
        }
    }
    topic
}

async fn configs(global: &Global, admin: &Admin, name: &str) -> Result<(), CliError> {
    let configs = admin.describe_configs(name).await.map_err(|error| refused(error, Some(name)))?;
    match global.output {
        OutputFormat::Text => configs.iter().try_for_each(|config| {
            let origin = if config.is_overridden {
                format!("default {}", config.default_value)
            } else {
                "default".to_owned()
            };
            print_line(&format!("{}={} ({origin})\n    {}", config.name, config.value, config.documentation))
        }),
        OutputFormat::Json => {
            let configs: Vec<Value> = configs
                .iter()
                .map(|config| {
                    json!({
                        "name": config.name,
                        "value": config.value,
                        "default": config.default_value,
                        "overridden": config.is_overridden,
                        "unit": config.unit,
                        "documentation": config.documentation,
                    })
                })
                .collect();
            print_json(&Value::Array(configs))
        }
    }
}

/// Formats a topic like Kafka's `kafka-topics.sh --describe`.
fn topic_text(topic: &proto::Topic, offsets: &Offsets) -> String {
    let configs: Vec<String> = topic.configs.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let mut text = format!(
        "Topic: {}\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {}",
        topic.name,
        topic.partitions.len(),
        topic.replication_factor,
        configs.join(",")
    );
    for partition in &topic.partitions {
        let leader =
            if partition.leader_id < 0 { "none".to_owned() } else { partition.leader_id.to_string() };
        let written = write!(
            text,
            "\n\tTopic: {}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}",
            topic.name,
            partition.partition,
            comma(&partition.replicas),
            comma(&partition.isr)
        );
        written.expect("writing to a String cannot fail");
        for (name, brokers) in [
            ("Elr", &partition.eligible_leader_replicas),
            ("Adding", &partition.adding_replicas),
            ("Removing", &partition.removing_replicas),
        ] {
            if !brokers.is_empty() {
                text.push_str(&format!("\t{name}: {}", comma(brokers)));
            }
        }
        if let Some(found) = offsets.get(&(topic.name.clone(), partition.partition)) {
            text.push_str(&format!("\tOffsets: {}-{}", found.log_start, found.high_watermark));
            if let Some(bytes) = found.log_bytes {
                text.push_str(&format!("\tBytes: {bytes}"));
            }
        }
    }
    text
}

fn topic_json(topic: &proto::Topic) -> Value {
    let partitions: Vec<Value> = topic
        .partitions
        .iter()
        .map(|partition| {
            json!({
                "partition": partition.partition,
                "leader": partition.leader_id,
                "leader_epoch": partition.leader_epoch,
                "replicas": partition.replicas,
                "isr": partition.isr,
                "eligible_leader_replicas": partition.eligible_leader_replicas,
                "adding_replicas": partition.adding_replicas,
                "removing_replicas": partition.removing_replicas,
            })
        })
        .collect();
    json!({
        "name": topic.name,
        "topic_id": topic.topic_id,
        "replication_factor": topic.replication_factor,
        "internal": topic.internal,
        "configs": topic.configs,
        "partitions": partitions,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::Offset;

    #[test]
    fn describe_prints_kafkas_format() {
        let partition = |partition| proto::Partition {
            partition,
            leader_id: 0,
            replicas: vec![0, 1],
            isr: vec![0],
            ..Default::default()
        };
        let moving = proto::Partition {
            eligible_leader_replicas: vec![1],
            adding_replicas: vec![2, 3],
            removing_replicas: vec![0],
            ..partition(1)
        };
        let topic = proto::Topic {
            name: "first".into(),
            partitions: vec![partition(0), moving],
            replication_factor: 1,
            configs: [("segment.bytes".into(), "1073741824".into())].into(),
            ..Default::default()
        };
        let known = PartitionOffsets {
            topic: "first".into(),
            partition: PartitionId(0),
            log_start: Offset(5),
            high_watermark: Offset(12),
            log_bytes: Some(900),
        };
        let offsets = Offsets::from([(("first".to_owned(), 0), known)]);
        assert_eq!(
            topic_text(&topic, &offsets),
            "Topic: first\tPartitionCount: 2\tReplicationFactor: 1\tConfigs: segment.bytes=1073741824\n\
             \tTopic: first\tPartition: 0\tLeader: 0\tReplicas: 0,1\tIsr: 0\tOffsets: 5-12\tBytes: 900\n\
             \tTopic: first\tPartition: 1\tLeader: 0\tReplicas: 0,1\tIsr: 0\tElr: 1\tAdding: 2,3\tRemoving: 0"
        );
    }
}
