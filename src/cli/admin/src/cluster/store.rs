//! `thalweg cluster store`.

use crate::access::say;
use serde_json::{Value, json};
use thalweg_cli_args::StoreCommand;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, ClientError, proto};
use thalweg_core::ErrorCode;

/// Lists or restores the topics of the object store, or claims the cluster's folder there.
pub async fn run(global: &Global, admin: &Admin, command: Option<StoreCommand>) -> Result<(), CliError> {
    let list =
        async |cluster: &str| admin.list_stored_topics(cluster).await.map_err(|error| refused(error, None));
    match command {
        None => {
            let topics = list("").await?;
            match global.output {
                OutputFormat::Text if topics.is_empty() => {
                    let visible = permissions::topic_qualifier(admin).await?;
                    print_line(&format!("the object store has no topics{visible}"))
                }
                OutputFormat::Text => print_lines(listing(&topics)),
                OutputFormat::Json => print_json(&topics.iter().map(topic_json).collect()),
            }
        }
        Some(StoreCommand::Claim) => {
            admin.claim_store().await.map_err(|error| refused(error, None))?;
            say(
                global,
                "the folder is claimed; the brokers delete unused objects again, unless another cluster still writes there",
            )
        }
        Some(StoreCommand::Restore {
            topics,
            from_cluster,
            new_name,
            replication_factor,
            configs,
            without_schemas,
            skip_denied_groups,
        }) => {
            if new_name.is_some() && topics.len() > 1 {
                return Err(CliError::usage("--as needs a single topic"));
            }
            let stored = list(from_cluster.as_deref().unwrap_or_default()).await?;
            let visible = permissions::topic_qualifier(admin).await?;
            if let Some(id) = from_cluster.filter(|_| stored.is_empty()) {
                return Err(CliError::failed(format_args!(
                    "the object store has no topics of a cluster with the id {id}{visible}"
                ))
                .with_hint("list the topics with the ids of their clusters: thalweg cluster store"));
            }
            let chosen =
                topics.iter().map(|name| choose(&stored, name, visible)).collect::<Result<Vec<_>, _>>()?;
            // The first call checks the permissions for all topics.
            let mut next_topics = Vec::from_iter(chosen.iter().skip(1).copied().cloned());
            let (mut restored, mut failure) = (Vec::new(), None);
            for proto::StoredTopic { cluster_id, topic_id, .. } in chosen.into_iter().cloned() {
                let name = new_name.clone().unwrap_or_default();
                match admin
                    .restore_stored_topic(proto::RestoreStoredTopicRequest {
                        cluster_id,
                        topic_id,
                        name,
                        replication_factor,
                        configs: configs.iter().cloned().collect(),
                        without_schemas,
                        skip_denied_groups,
                        next_topics: std::mem::take(&mut next_topics),
                    })
                    .await
                {
                    Ok(answer) => restored.push(answer),
                    Err(error) => {
                        failure = Some(restore_error(error));
                        break;
                    }
                }
            }
            restored.iter().for_each(print_warnings);
            if without_schemas && !restored.is_empty() {
                eprintln!(
                    "warning: without their schemas, the ids in the records can name other schemas of this cluster"
                );
            }
            match global.output {
                OutputFormat::Text => print_lines(restored.iter().flat_map(report))?,
                OutputFormat::Json => print_json(&restored.iter().map(restored_json).collect())?,
            }
            let lacks_groups =
                restored.iter().flat_map(|topic| &topic.groups).any(|group| group.error.is_some());
            let lacks_objects = restored
                .iter()
                .flat_map(|topic| &topic.partitions)
                .any(|one| !one.missing_segments.is_empty());
            failure
                .or(lacks_objects.then(|| {
                    CliError::failed("objects are missing in the store")
                        .with_hint("see docs/runbooks/object-store.md")
                }))
                .or(lacks_groups.then(|| CliError::failed("the offsets of some groups were not restored")))
                .map_or(Ok(()), Err)
        }
    }
}

fn restore_error(error: ClientError) -> CliError {
    let hint = match (error.code(), error.api_error().and_then(|error| error.field.as_deref())) {
        (Some(ErrorCode::TopicAlreadyExists), _) => "choose another name with --as NEW-NAME",
        (_, Some("skip_denied_groups")) => {
            "ask for the permission, or leave such groups out with --skip-denied-groups"
        }
        (Some(ErrorCode::PermissionDenied), Some("without_schemas")) => {
            "ask for the permission, or leave the schemas out with --without-schemas"
        }
        (_, Some("without_schemas")) => {
            "restore into a cluster without other schemas, or leave them out with --without-schemas"
        }
        _ => return refused(error, None),
    };
    CliError::failed(error).with_hint(hint)
}

fn print_warnings(topic: &proto::RestoreStoredTopicResponse) {
    if !topic.skipped_registry_settings.is_empty() {
        eprintln!(
            "warning: the settings of the whole registry ({}) were not restored; an administrator \
             can set them with `thalweg schema configure`",
            topic.skipped_registry_settings
        );
    }
    if !topic.ambiguous_schema_ids.is_empty() {
        eprintln!(
            "warning: the schema ids {:?} may also have named schemas that this cluster or the old one has deleted \
             permanently; records of such schemas would decode wrongly",
            topic.ambiguous_schema_ids
        );
    }
    if topic.skipped_group_count > 0 {
        eprintln!(
            "warning: {} of the saved groups were not restored with {}, because you may not read them",
            topic.skipped_group_count, topic.name
        );
    }
    if topic.skipped_subject_count > 0 {
        eprintln!(
            "warning: {} of the saved subjects were not restored with {}, because you may not change them",
            topic.skipped_subject_count, topic.name
        );
    }
}

/// The only topic with this name or id. `visible` qualifies the message if the list may be filtered.
fn choose<'a>(
    stored: &'a [proto::StoredTopic],
    name: &str,
    visible: &str,
) -> Result<&'a proto::StoredTopic, CliError> {
    match Vec::from_iter(stored.iter().filter(|topic| topic.name == name || topic.topic_id == name))[..] {
        [only] => Ok(only),
        [] => {
            let hint = match visible {
                "" => "list its topics: thalweg cluster store".to_owned(),
                _ => format!(
                    "a restore needs the right to read on topic {name:?}; list your topics: thalweg cluster store"
                ),
            };
            Err(CliError::failed(format_args!("the object store has no topic {name}{visible}"))
                .with_hint(hint))
        }
        ref several => {
            Err(CliError::failed(format_args!("the object store has {} topics called {name}", several.len()))
                .with_hint("name one by its id or with --from-cluster; `thalweg cluster store` lists them"))
        }
    }
}

fn time(millis: i64) -> String {
    jiff::Timestamp::from_second(millis / 1_000).map_or_else(|_| millis.to_string(), |time| time.to_string())
}

fn listing(topics: &[proto::StoredTopic]) -> Vec<String> {
    let head =
        ["TOPIC", "PARTITIONS", "SIZE", "GROUPS", "SAVED", "CLUSTER", "TOPIC-ID"].map(str::to_owned).to_vec();
    let row = |topic: &proto::StoredTopic| {
        vec![
            if topic.error.is_some() { "(unreadable)".to_owned() } else { topic.name.clone() },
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
        "error": topic.error.as_ref().map(|error| &error.message),
    })
}

/// Says what was restored, and what was not in the store.
fn report(topic: &proto::RestoreStoredTopicResponse) -> Vec<String> {
    let head = ["PARTITION", "FIRST", "END", "LAST-WRITTEN", "NOT-IN-STORE"].map(str::to_owned).to_vec();
    let row = |one: &proto::RestoredPartition| {
        let missing = match one.known_end_offset {
            known if known > one.end_offset => format!("{} to {}", one.end_offset, known - 1),
            0.. => "-".to_owned(),
            _ => "unknown".to_owned(),
        };
        let written = if one.last_written_ms < 0 { "-".to_owned() } else { time(one.last_written_ms) };
        vec![
            one.partition.to_string(),
            one.start_offset.to_string(),
            one.end_offset.to_string(),
            written,
            missing,
        ]
    };
    let mut lines = vec![format!("restored topic {}", topic.name)];
    lines.extend(table(&Vec::from_iter([head].into_iter().chain(topic.partitions.iter().map(row)))));
    lines.push(format!("Records that were written after {} may be missing too.", time(topic.saved_at_ms)));
    for one in topic.partitions.iter().filter(|one| !one.missing_segments.is_empty()) {
        lines.push(format!(
            "The segments of partition {} at the offsets {:?} are missing. Readers stop there.",
            one.partition, one.missing_segments
        ));
    }
    if topic.schema_count > 0 {
        lines.push(format!("added {} schemas to the registry", topic.schema_count));
    }
    if topic.is_folder_shared {
        lines.push("A copy of the old cluster, or restored controllers, have used its folder too. The newest records can be those of either.".to_owned());
    }
    lines.extend(topic.groups.iter().map(|group| {
        let id = group.group_id.escape_debug();
        match (&group.error, group.partitions_ahead) {
            (Some(error), _) => format!("the offsets of group {id} were not restored: {}", error.message),
            (None, 0) => format!("restored the offsets of group {id}"),
            (None, ahead) => format!("restored the offsets of group {id}; it had read further in {ahead} of the partitions, and continues at their end"),
        }
    }));
    lines
}

fn restored_json(topic: &proto::RestoreStoredTopicResponse) -> Value {
    let known = |number: i64| (number >= 0).then_some(number);
    let partition = |one: &proto::RestoredPartition| {
        json!({
            "partition": one.partition,
            "start_offset": one.start_offset,
            "end_offset": one.end_offset,
            "known_end_offset": known(one.known_end_offset),
            "last_written_ms": known(one.last_written_ms),
            "missing_segments": one.missing_segments,
        })
    };
    let group = |one: &proto::RestoredGroup| json!({"group_id": one.group_id, "partitions_ahead": one.partitions_ahead, "error": one.error.as_ref().map(|error| &error.message)});
    json!({
        "name": topic.name,
        "saved_at_ms": topic.saved_at_ms,
        "is_folder_shared": topic.is_folder_shared,
        "schema_count": topic.schema_count,
        "skipped_subject_count": topic.skipped_subject_count,
        "ambiguous_schema_ids": topic.ambiguous_schema_ids,
        "skipped_group_count": topic.skipped_group_count,
        "skipped_registry_settings": topic.skipped_registry_settings,
        "partitions": topic.partitions.iter().map(partition).collect::<Value>(),
        "groups": topic.groups.iter().map(group).collect::<Value>(),
    })
}
