//! `thalweg queue list` and `describe`.

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::hints::queue_error;
use thalweg_cli_common::output::{print_json, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, proto};
use thalweg_json::{priorities_json, tenants_json};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation;
use thalweg_types::internal_topics::OFFSETS_TOPIC;

/// How many queues of a list are described at the same time.
const QUEUES_AT_ONCE: usize = 16;
const COUNT_COLUMNS: [&str; 5] = ["WAITING", "LOCKED", "RETRYING", "DEAD", "OLDEST"];

pub async fn list(global: &Global, admin: &Admin) -> Result<(), CliError> {
    let listed = admin.list_queues().await.map_err(|error| queue_error(error, "QUEUE"))?;
    let calls = Vec::from_iter(listed.groups.iter().map(|queue| admin.describe_queue(&queue.group_id)));
    let mut described = stream::iter(calls).buffered(QUEUES_AT_ONCE);
    let (mut rows, mut objects) = (vec![header(&["QUEUE", "TOPICS", "WORKERS"])], Vec::new());
    let mut lacks_topics = false;
    while let Some(queue) = described.next().await {
        let queue = match queue {
            // It was deleted a moment ago.
            Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => continue,
            queue => queue.map_err(|error| queue_error(error, "QUEUE"))?,
        };
        let topics = queue.topics();
        lacks_topics |= topics.is_empty();
        let sum = queue.sum();
        rows.push(row(vec![queue.group_id.clone(), topics.join(","), queue.workers.len().to_string()], &sum));
        let object = json!({
            "queue": queue.group_id,
            "topics": topics,
            "workers": queue.workers.len(),
            "backlog": queue.backlog,
            "paused": queue.is_paused,
        });
        objects.push(with_counts(object, &sum));
        if queue.is_paused {
            eprintln!("note: {} is paused", queue.group_id);
        }
        if !sum.problem.is_empty() {
            eprintln!("warning: {}: {}", queue.group_id, sum.problem);
        }
    }
    match global.output {
        OutputFormat::Text => print_lines(table(&rows)),
        OutputFormat::Json => print_json(&Value::Array(objects)),
    }?;
    if lacks_topics {
        permissions::note_hidden_topics(admin, Operation::Describe).await;
    }
    CliError::check_shards(OFFSETS_TOPIC, &listed.missing_shards)
}

pub async fn describe(global: &Global, admin: &Admin, name: &str) -> Result<(), CliError> {
    let queue = admin.describe_queue_with_tenants(name).await.map_err(|error| queue_error(error, name))?;
    if queue.partitions.is_empty() {
        permissions::note_hidden_topics(admin, Operation::Describe).await;
    }
    match global.output {
        OutputFormat::Json => print_json(&description_json(&queue)),
        OutputFormat::Text => {
            let mut sections = vec![summary_lines(&queue), partition_lines(&queue.partitions)];
            if !queue.priorities().is_empty() {
                sections.push(priorities_table(&queue));
            }
            if !queue.tenants.is_empty() {
                sections.push(tenants_table(&queue.tenants));
            }
            if !queue.workers.is_empty() {
                sections.push(workers_table(&queue.workers));
            }
            sections.push(settings_table(&queue.settings));
            print_lines(sections.join(&String::new()))
        }
    }
}

fn description_json(queue: &proto::DescribeQueueResponse) -> Value {
    let partition = |one: &proto::QueuePartition| {
        let place = json!({
            "topic": one.topic,
            "partition": one.partition,
            "start_offset": one.start_offset,
            "log_end_offset": one.log_end_offset,
        });
        with_counts(place, one)
    };
    let worker = |one: &proto::QueueWorker| {
        json!({
            "worker": one.worker_id,
            "client_id": one.client_id,
            "host": one.host,
            "topics": one.topics,
            "locked": one.locked,
        })
    };
    let described = json!({
        "queue": queue.group_id,
        "coordinator": queue.coordinator_id,
        "backlog": queue.backlog,
        "paused": queue.is_paused,
        "settings": settings_json(&queue.settings),
        "workers": Vec::from_iter(queue.workers.iter().map(worker)),
        "partitions": Vec::from_iter(queue.partitions.iter().map(partition)),
        "priorities": priorities_json(queue),
        "tenants": tenants_json(queue),
    });
    with_counts(described, &queue.sum())
}

fn summary_lines(queue: &proto::DescribeQueueResponse) -> Vec<String> {
    let name = &queue.group_id;
    let sum = queue.sum();
    let mut lines = vec![
        format!(
            "queue {name}: workers {}, coordinator {}, backlog {}",
            queue.workers.len(),
            queue.coordinator_id,
            shown(queue.backlog)
        ),
        format!(
            "so far: accepted {}, retried {}, dead {}, expired {}, skipped {}",
            shown(sum.accepted_total),
            shown(sum.retried_total),
            sum.dead_total,
            shown(sum.expired_total),
            shown(sum.skipped_total)
        ),
    ];
    if queue.is_paused {
        lines.push(format!("paused; continue with: thalweg queue resume {name}"));
    }
    lines
}

fn shown(count: Option<i64>) -> String {
    count.map_or("unknown".to_owned(), |count| count.to_string())
}

/// The table of the partitions, followed by their problems and limits.
fn partition_lines(partitions: &[proto::QueuePartition]) -> Vec<String> {
    let mut rows = vec![header(&["TOPIC", "PARTITION", "START"])];
    for one in partitions {
        let start = one.start_offset.map_or("-".to_owned(), |offset| offset.to_string());
        rows.push(row(vec![one.topic.clone(), one.partition.to_string(), start], one));
    }
    let mut lines = table(&rows);
    for one in partitions.iter().filter(|one| !one.problem.is_empty()) {
        lines.push(format!("{}-{}: {}", one.topic, one.partition, one.problem));
    }
    for one in partitions.iter().filter(|one| one.is_lookahead_full) {
        lines.push(format!(
            "{}-{}: the look-ahead is full; the filter and fairness do not see the records from offset {} on yet",
            one.topic, one.partition, one.scanned_offset
        ));
    }
    let uncopied = proto::QueuePartition::sum(partitions).uncopied;
    if uncopied > 0 {
        lines.push(format!("dead records that wait for their copy to the dead-letter topic: {uncopied}"));
    }
    lines
}

fn priorities_table(queue: &proto::DescribeQueueResponse) -> Vec<String> {
    let mut rows = vec![["PRIORITY", "TOPICS", "BACKLOG"].map(str::to_owned).to_vec()];
    for one in queue.priorities() {
        rows.push(vec![one.priority.to_string(), one.topics.join(","), shown(one.backlog)]);
    }
    table(&rows)
}

fn tenants_table(tenants: &[proto::QueueTenant]) -> Vec<String> {
    let mut rows = vec![["TENANT", "WAITING", "LOCKED", "RETRYING"].map(str::to_owned).to_vec()];
    for one in tenants {
        let counts = [one.waiting, one.locked, one.retrying].map(|count| count.to_string());
        rows.push(Vec::from_iter([tenant_name(one)].into_iter().chain(counts)));
    }
    table(&rows)
}

/// Producers choose the names, so control characters and binary data are escaped.
fn tenant_name(tenant: &proto::QueueTenant) -> String {
    match tenant.name.as_deref() {
        Some([]) => "(empty)".to_owned(),
        Some(name) => match std::str::from_utf8(name) {
            Ok(text) => text.escape_debug().to_string(),
            Err(_) => name.escape_ascii().to_string(),
        },
        None if tenant.is_unnamed => "(none)".to_owned(),
        None => format!("(see offset {} of {}-{})", tenant.offset, tenant.topic, tenant.partition),
    }
}

fn workers_table(workers: &[proto::QueueWorker]) -> Vec<String> {
    let mut rows = vec![["WORKER", "CLIENT", "HOST", "LOCKED"].map(str::to_owned).to_vec()];
    for one in workers {
        rows.push(vec![
            one.worker_id.clone(),
            one.client_id.clone(),
            one.host.clone(),
            one.locked.to_string(),
        ]);
    }
    table(&rows)
}

pub fn settings_table(settings: &[proto::QueueSetting]) -> Vec<String> {
    let rows = settings
        .iter()
        .map(|one| [&*one.name, &*one.value, if one.is_overridden { "set" } else { "default" }]);
    table(&Vec::from_iter(
        [["SETTING", "VALUE", "SOURCE"]].into_iter().chain(rows).map(|row| row.map(str::to_owned).to_vec()),
    ))
}

pub fn settings_json(settings: &[proto::QueueSetting]) -> Value {
    settings.iter().map(|one| (one.name.clone(), json!(one.value))).collect()
}

fn header(first: &[&str]) -> Vec<String> {
    first.iter().chain(&COUNT_COLUMNS).map(ToString::to_string).collect()
}

fn row(mut cells: Vec<String>, counts: &proto::QueuePartition) -> Vec<String> {
    cells.push(match counts.known_waiting() {
        Some(waiting) => waiting.to_string(),
        None if counts.waiting == 0 => "unknown".to_owned(),
        None => format!("{}+", counts.waiting),
    });
    cells.extend([counts.locked, counts.retrying, counts.dead].map(|count| count.to_string()));
    cells.push(counts.oldest_age_ms.map_or("-".to_owned(), |ms| match ms / 1_000 {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ ..7_200 => format!("{}m", seconds / 60),
        seconds @ ..172_800 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }));
    cells
}

fn with_counts(mut object: Value, counts: &proto::QueuePartition) -> Value {
    counts.figures().into_iter().for_each(|(name, figure)| object[name] = json!(figure));
    object["lookahead_full"] = json!(counts.is_lookahead_full);
    object["problem"] = json!(Some(&counts.problem).filter(|text| !text.is_empty()));
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_is_named_without_control_characters() {
        let name = |name: Option<&'static [u8]>, is_unnamed| {
            let name = name.map(Into::into);
            let topic = "t".to_owned();
            tenant_name(&proto::QueueTenant { name, is_unnamed, topic, offset: 7, ..Default::default() })
        };
        assert_eq!(name(Some("Zürich\n".as_bytes()), false), "Zürich\\n");
        assert_eq!(name(Some(b"\xff\x1b"), false), "\\xff\\x1b");
        assert_eq!(name(Some(b""), false), "(empty)");
        assert_eq!(name(None, true), "(none)");
        assert_eq!(name(None, false), "(see offset 7 of t-0)");
    }

    #[test]
    fn a_full_lookahead_is_reported() {
        let full = proto::QueuePartition {
            topic: "t".to_owned(),
            scanned_offset: 500,
            is_lookahead_full: true,
            ..Default::default()
        };
        let partitions = vec![full, proto::QueuePartition::default()];
        let lines = partition_lines(&partitions);
        assert!(lines[3].starts_with("t-0: the look-ahead is full") && lines[3].contains("500"), "{lines:?}");
        assert_eq!(lines.len(), 4);
        let json = description_json(&proto::DescribeQueueResponse { partitions, ..Default::default() });
        assert_eq!([&json["lookahead_full"], &json["partitions"][1]["lookahead_full"]], [true, false]);
    }
}
