//! The result of a restore, as text and as JSON.

use super::time;
use serde_json::{Value, json};
use thalweg_cli_common::output::table;
use thalweg_client::proto::{
    RestoreState, RestoreStoredTopicResponse as Topic, RestoreStoredTopicsResponse as Response,
    RestoredGroup, RestoredPartition,
};

/// Says what was restored, or would be, and what does not come back.
pub fn lines(response: &Response, is_dry_run: bool) -> Vec<String> {
    let mut lines = Vec::from_iter(
        response.topics.iter().flat_map(|topic| topic_lines(topic, is_dry_run, response.error.is_some())),
    );
    let schemas: u32 = response.topics.iter().map(|topic| topic.schema_count).sum();
    if schemas > 0 {
        let verb = if is_dry_run { "would add" } else { "added" };
        let noun = if schemas == 1 { "schema" } else { "schemas" };
        lines.push(format!("{verb} {schemas} {noun} to the registry"));
    }
    if !response.not_restored.is_empty() {
        lines.push(String::new());
        lines.push("These do not come back:".to_owned());
    }
    lines.extend(response.not_restored.iter().map(|what| format!("- {what}")));
    lines
}

fn topic_lines(topic: &Topic, is_dry_run: bool, has_stopped: bool) -> Vec<String> {
    let Topic { name, cluster_id, replication_factor, .. } = topic;
    let verb = if is_dry_run { "would restore" } else { "restored" };
    match topic.state() {
        RestoreState::RestoredBefore => {
            let mut lines = vec![format!("topic {name} is here already, and keeps its records and settings")];
            if is_dry_run || !has_stopped {
                lines.extend(topic.groups.iter().map(|group| group_line(group, verb)));
            }
            return lines;
        }
        RestoreState::Planned if !is_dry_run => return vec![format!("topic {name} is not restored yet")],
        RestoreState::Unfinished if !is_dry_run => {
            return vec![format!("topic {name} exists, but the offsets of its groups are not restored yet")];
        }
        _ => {}
    }
    let mut lines = vec![format!(
        "{verb} topic {name} from cluster {cluster_id}, with replication factor {replication_factor}"
    )];
    let head = ["PARTITION", "FIRST", "END", "LAST-WRITTEN", "NOT-IN-STORE"].map(str::to_owned).to_vec();
    lines.extend(table(&Vec::from_iter([head].into_iter().chain(topic.partitions.iter().map(row)))));
    lines.push(format!("Records that were written after {} may be missing too.", time(topic.saved_at_ms)));
    for RestoredPartition { partition, missing_segments, skipped_segments, .. } in &topic.partitions {
        let segments = format!("The segments of partition {partition} at the offsets");
        if !missing_segments.is_empty() {
            lines.push(format!(
                "{segments} {missing_segments:?} are missing or unreadable. Readers stop there, \
                 until you run `thalweg cluster store skip`."
            ));
        }
        if !skipped_segments.is_empty() {
            lines.push(format!("{segments} {skipped_segments:?} were lost and skipped in the old cluster."));
        }
    }
    if topic.is_folder_shared {
        let note = "A copy of the old cluster, or restored controllers, have used its folder too. \
            The newest records can be those of either.";
        lines.push(note.to_owned());
    }
    lines.extend(topic.groups.iter().map(|group| group_line(group, verb)));
    lines
}

fn row(one: &RestoredPartition) -> Vec<String> {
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
}

fn group_line(group: &RestoredGroup, verb: &str) -> String {
    let id = group.group_id.escape_debug();
    if let Some(error) = &group.error {
        return format!("the offsets of group {id} were not restored: {}", error.message);
    }
    let mut line = format!("{verb} the offsets of group {id}");
    if let Some(saved_at) = group.saved_at_ms {
        line += &format!(" as of {}", time(saved_at));
    }
    if group.repeated_offset_count > 0 {
        line += &format!("; it reads {} offsets again", group.repeated_offset_count);
    }
    if group.partitions_ahead > 0 {
        line += &format!(
            "; it had read further than the restored end in {} of the partitions",
            group.partitions_ahead
        );
    }
    line
}

/// Prints the warnings to standard error.
pub fn print_warnings(response: &Response, without_schemas: bool) {
    response.topics.iter().for_each(print_warnings_of_topic);
    for warning in &response.warnings {
        eprintln!("warning: {warning}");
    }
    if without_schemas {
        eprintln!(
            "warning: without their schemas, the ids in the records can name other schemas of this cluster"
        );
    }
}

fn print_warnings_of_topic(topic: &Topic) {
    for warning in &topic.warnings {
        eprintln!("warning: topic {}: {warning}", topic.name);
    }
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

/// One object for each topic. The first one also has the results that concern the whole restore.
pub fn json(response: &Response) -> Value {
    let mut topics = Vec::from_iter(response.topics.iter().map(topic_json));
    if let Some(first) = topics.first_mut() {
        first["not_restored"] = json!(response.not_restored);
    }
    Value::Array(topics)
}

fn topic_json(topic: &Topic) -> Value {
    json!({
        "name": topic.name,
        "state": topic.state().as_str_name().trim_start_matches("RESTORE_STATE_").to_lowercase(),
        "cluster_id": topic.cluster_id,
        "topic_id": topic.topic_id,
        "replication_factor": topic.replication_factor,
        "saved_at_ms": topic.saved_at_ms,
        "is_folder_shared": topic.is_folder_shared,
        "schema_count": topic.schema_count,
        "skipped_subject_count": topic.skipped_subject_count,
        "ambiguous_schema_ids": topic.ambiguous_schema_ids,
        "skipped_group_count": topic.skipped_group_count,
        "skipped_registry_settings": topic.skipped_registry_settings,
        "partitions": topic.partitions.iter().map(partition_json).collect::<Value>(),
        "groups": topic.groups.iter().map(group_json).collect::<Value>(),
        "refusals": Vec::from_iter(topic.refusals.iter().map(|error| &error.message)),
        "warnings": topic.warnings,
    })
}

fn partition_json(one: &RestoredPartition) -> Value {
    let known = |number: i64| (number >= 0).then_some(number);
    json!({
        "partition": one.partition,
        "start_offset": one.start_offset,
        "end_offset": one.end_offset,
        "known_end_offset": known(one.known_end_offset),
        "last_written_ms": known(one.last_written_ms),
        "missing_segments": one.missing_segments,
        "skipped_segments": one.skipped_segments,
        "expired_offset_count": one.expired_offset_count,
    })
}

fn group_json(group: &RestoredGroup) -> Value {
    json!({
        "group_id": group.group_id,
        "partitions_ahead": group.partitions_ahead,
        "repeated_offset_count": group.repeated_offset_count,
        "saved_at_ms": group.saved_at_ms,
        "error": group.error.as_ref().map(|error| &error.message),
    })
}
