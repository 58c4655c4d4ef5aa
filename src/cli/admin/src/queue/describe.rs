//! `thalweg queue list` and `describe`.

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::hints::queue_error;
use thalweg_cli_common::output::{print_json, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, proto};
use thalweg_core::ErrorCode;
use thalweg_core::access::Operation;
use thalweg_core::group::OFFSETS_TOPIC;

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
        let mut topics = Vec::from_iter(queue.partitions.iter().map(|one| one.topic.as_str()));
        topics.dedup();
        lacks_topics |= topics.is_empty();
        let sum = proto::QueuePartition::sum(&queue.partitions);
        rows.push(row(vec![queue.group_id.clone(), topics.join(","), queue.workers.len().to_string()], &sum));
        objects.push(with_counts(
            json!({"queue": queue.group_id, "topics": topics, "workers": queue.workers.len()}),
            &sum,
        ));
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
    let queue = admin.describe_queue(name).await.map_err(|error| queue_error(error, name))?;
    if queue.partitions.is_empty() {
        permissions::note_hidden_topics(admin, Operation::Describe).await;
    }
    let sum = proto::QueuePartition::sum(&queue.partitions);
    if global.output == OutputFormat::Json {
        let partition = |one: &proto::QueuePartition| {
            let place = json!({"topic": one.topic, "partition": one.partition, "start_offset": one.start_offset, "log_end_offset": one.log_end_offset});
            with_counts(place, one)
        };
        let worker = |one: &proto::QueueWorker| json!({"worker": one.worker_id, "client_id": one.client_id, "host": one.host, "topics": one.topics, "locked": one.locked});
        let described = json!({
            "queue": name,
            "coordinator": queue.coordinator_id,
            "settings": settings_json(&queue.settings),
            "workers": Vec::from_iter(queue.workers.iter().map(worker)),
            "partitions": Vec::from_iter(queue.partitions.iter().map(partition)),
        });
        return print_json(&with_counts(described, &sum));
    }
    let mut lines = vec![format!(
        "queue {name}: workers {}, coordinator {}, dead records so far {}",
        queue.workers.len(),
        queue.coordinator_id,
        sum.dead_total
    )];
    let start =
        |one: &proto::QueuePartition| one.start_offset.map_or("-".to_owned(), |offset| offset.to_string());
    let partitions = queue
        .partitions
        .iter()
        .map(|one| row(vec![one.topic.clone(), one.partition.to_string(), start(one)], one));
    lines.push(String::new());
    lines.extend(table(&Vec::from_iter(
        [header(&["TOPIC", "PARTITION", "START"])].into_iter().chain(partitions),
    )));
    for one in &queue.partitions {
        lines.extend(
            (!one.problem.is_empty()).then(|| format!("{}-{}: {}", one.topic, one.partition, one.problem)),
        );
    }
    lines.extend((sum.uncopied > 0).then(|| {
        format!("dead records that wait for their copy to the dead-letter topic: {}", sum.uncopied)
    }));
    if !queue.workers.is_empty() {
        let workers = queue.workers.iter().map(|one| {
            vec![one.worker_id.clone(), one.client_id.clone(), one.host.clone(), one.locked.to_string()]
        });
        lines.push(String::new());
        lines.extend(table(&Vec::from_iter(
            [["WORKER", "CLIENT", "HOST", "LOCKED"].map(str::to_owned).to_vec()].into_iter().chain(workers),
        )));
    }
    lines.push(String::new());
    print_lines(lines.into_iter().chain(settings_table(&queue.settings)))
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
    // Without the log's end, more records may wait.
    cells.push(format!("{}{}", counts.waiting, if counts.log_end_offset.is_some() { "" } else { "+" }));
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
    object["problem"] = json!(Some(&counts.problem).filter(|text| !text.is_empty()));
    object
}
