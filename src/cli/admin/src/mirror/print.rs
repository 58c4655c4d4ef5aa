//! Prints mirrors and promotions.

use crate::backup::age_text;
use serde_json::{Value, json};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_client::proto::{self, MirrorDescription, MirrorState, MirrorTopic};

/// A number with a noun in the singular or plural.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn state(state: MirrorState) -> String {
    state.as_str_name().trim_start_matches("MIRROR_STATE_").to_ascii_lowercase()
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

/// The lag of all topics that are not promoted. `None` if that of one is not known.
fn total_lag(mirror: &MirrorDescription) -> Option<i64> {
    let copied = mirror.topics.iter().filter(|topic| topic.state() != MirrorState::Promoted);
    copied.map(|topic| topic.lag).try_fold(0_i64, |sum, lag| Some(sum.saturating_add(lag?)))
}

pub fn list(global: &Global, mirrors: &[MirrorDescription]) -> Result<(), CliError> {
    let row = |mirror: &MirrorDescription| {
        let of_topics =
            mirror.topics.iter().map(|topic| usize::from(!topic.problem.is_empty()) + topic.warnings.len());
        vec![
            mirror.name.clone(),
            state(mirror.state()),
            mirror.topics.len().to_string(),
            or_dash(total_lag(mirror).map(|lag| lag.to_string())),
            (mirror.problems.len() + of_topics.sum::<usize>()).to_string(),
            mirror.bootstrap.join(","),
        ]
    };
    match global.output {
        OutputFormat::Json => print_json(&mirrors.iter().map(mirror_json).collect()),
        OutputFormat::Text if mirrors.is_empty() => print_line("no mirrors"),
        OutputFormat::Text => {
            let head = ["MIRROR", "STATE", "TOPICS", "LAG", "PROBLEMS", "SOURCE"].map(str::to_owned).to_vec();
            print_lines(table(&Vec::from_iter([head].into_iter().chain(mirrors.iter().map(row)))))
        }
    }
}

pub fn description(global: &Global, mirror: &MirrorDescription) -> Result<(), CliError> {
    if global.output == OutputFormat::Json {
        return print_json(&mirror_json(mirror));
    }
    let mut lines = vec![
        format!("mirror {}: {}", mirror.name, state(mirror.state())),
        format!("source: {} (cluster {})", mirror.bootstrap.join(","), mirror.source_cluster_id),
        format!("copies: {}", settings_text(&mirror.settings.clone().unwrap_or_default())),
    ];
    if mirror.state() != MirrorState::Promoted {
        let age = mirror.offsets_age_ms.map(|age| format!("read {} ago", age_text(age)));
        lines.push(format!("group offsets: {}", age.unwrap_or_else(|| "age not known yet".to_owned())));
    }
    lines.extend(topic_lines(&mirror.topics));
    lines.extend(mirror.problems.iter().map(|text| format!("problem: {text}")));
    lines.extend(mirror.notes.iter().map(|text| format!("note: {text}")));
    print_lines(lines)
}

pub fn promotion(
    global: &Global,
    request: &proto::PromoteMirrorRequest,
    response: &proto::PromoteMirrorResponse,
) -> Result<(), CliError> {
    if global.output == OutputFormat::Json {
        return print_json(&json!({
            "mirror": request.name,
            "is_dry_run": request.dry_run,
            "is_complete": response.waiting_for.is_empty(),
            "topics": Value::from_iter(response.topics.iter().map(topic_json)),
            "groups": response.group_count,
            "notes": response.notes,
        }));
    }
    let mut lines = topic_lines(&response.topics);
    lines.extend(response.notes.iter().map(|text| format!("note: {text}")));
    if response.waiting_for.is_empty() {
        let mut promoted = counted(response.topics.len(), "topic");
        if !request.force {
            let readers = if response.group_count == 1 { "group or queue" } else { "groups and queues" };
            promoted += &format!(", with the progress of {} {readers}", response.group_count);
        }
        lines.push(format!("{} {promoted}", if request.dry_run { "would promote" } else { "promoted" }));
    }
    print_lines(lines)
}

fn settings_text(settings: &proto::MirrorSettings) -> String {
    let patterns = |list: &[String]| if list.is_empty() { "*".to_owned() } else { list.join(",") };
    let mut parts = vec![format!("topics {}", patterns(&settings.topics))];
    if !settings.excluded_topics.is_empty() {
        parts[0] += &format!(" except {}", settings.excluded_topics.join(","));
    }
    parts.push(format!("groups {}", patterns(&settings.groups)));
    parts.extend((!settings.without_schemas).then(|| "schemas".to_owned()));
    parts.extend(settings.with_access_rules.then(|| "ACLs".to_owned()));
    let rate = settings.max_bytes_per_second;
    parts.extend((rate > 0).then(|| format!("at most {rate} bytes a second for each broker")));
    let mut configs = Vec::from_iter(settings.configs.iter().map(|(key, value)| format!("{key}={value}")));
    configs.sort();
    [parts, configs].concat().join("; ")
}

/// A table of topics, and below it what there is to say about each.
fn topic_lines(topics: &[MirrorTopic]) -> Vec<String> {
    if topics.is_empty() {
        return vec!["no topics".to_owned()];
    }
    let head = ["TOPIC", "STATE", "PARTITIONS", "LAG", "BEHIND"].map(str::to_owned).to_vec();
    let row = |topic: &MirrorTopic| {
        let lag = or_dash(topic.lag.map(|lag| lag.to_string()));
        vec![
            topic.name.clone(),
            state(topic.state()),
            topic.partitions.to_string(),
            lag,
            or_dash(topic.lag_ms.map(age_text)),
        ]
    };
    let mut lines = table(&Vec::from_iter([head].into_iter().chain(topics.iter().map(row))));
    for MirrorTopic { name, problem, warnings, aborted, .. } in topics {
        lines.extend((!problem.is_empty()).then(|| format!("problem: {problem}")));
        lines.extend(warnings.iter().map(|warning| format!("warning: topic {name}: {warning}")));
        lines.extend(aborted.iter().map(|one| {
            let proto::AbortedMirrorTransaction { partition, producer_id, first_offset } = one;
            format!("aborted: the transaction of producer {producer_id} in {name}-{partition}, from offset {first_offset}")
        }));
    }
    lines
}

fn mirror_json(mirror: &MirrorDescription) -> Value {
    let settings = mirror.settings.clone().unwrap_or_default();
    json!({
        "name": mirror.name,
        "state": state(mirror.state()),
        "from": mirror.bootstrap,
        "source_cluster_id": mirror.source_cluster_id,
        "settings": {
            "topics": settings.topics,
            "exclude": settings.excluded_topics,
            "groups": settings.groups,
            "schemas": !settings.without_schemas,
            "schemas_topic": Some(&settings.schemas_topic).filter(|name| !name.is_empty()),
            "acls": settings.with_access_rules,
            "throttle": settings.max_bytes_per_second,
            "replication_factor": Some(settings.replication_factor).filter(|factor| *factor > 0),
            "topic_config": settings.configs,
        },
        "lag": total_lag(mirror),
        "offsets_age_ms": mirror.offsets_age_ms,
        "topics": Value::from_iter(mirror.topics.iter().map(topic_json)),
        "problems": mirror.problems,
        "notes": mirror.notes,
    })
}

fn topic_json(topic: &MirrorTopic) -> Value {
    let aborted = topic.aborted.iter().map(|one| {
        json!({"partition": one.partition, "producer_id": one.producer_id, "first_offset": one.first_offset})
    });
    json!({
        "name": topic.name,
        "state": state(topic.state()),
        "partitions": topic.partitions,
        "lag": topic.lag,
        "lag_ms": topic.lag_ms,
        "problem": Some(&topic.problem).filter(|text| !text.is_empty()),
        "warnings": topic.warnings,
        "aborted": Value::from_iter(aborted),
        "is_source_fenced": topic.is_source_fenced,
    })
}
