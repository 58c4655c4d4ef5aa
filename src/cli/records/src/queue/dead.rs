//! `thalweg queue dead` and `retry`.

use super::work::{Halt, until_all};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use thalweg_cli_args::queues::RetryArgs;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::hints::queue_error;
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_client::{
    Admin, Client, Header, Job, JobError, Producer, ProducerConfig, ProducerRecord, Start, WorkerConfig,
    proto,
};
use thalweg_core::access::{Operation, Resource};
use thalweg_core::queue::DEAD_LETTER_HEADER;
use thalweg_core::queue::settings::DEAD_LETTER_TOPIC;
use thalweg_core::{PartitionId, TopicName};

/// How many dead letters are written back at the same time. One, so that they keep their order.
const LETTERS_AT_ONCE: usize = 1;

pub async fn list(
    global: &Global,
    admin: &Admin,
    queue: String,
    topic: Option<String>,
) -> Result<(), CliError> {
    let mut request = proto::ListDeadRecordsRequest {
        group_id: queue.clone(),
        topic: topic.unwrap_or_default(),
        ..Default::default()
    };
    let mut ranges = Vec::new();
    loop {
        let page = admin.list_dead_records(&request).await.map_err(|error| queue_error(error, &queue))?;
        request.after = page.ranges.last().cloned();
        ranges.extend(page.ranges);
        if !page.has_more {
            break;
        }
    }
    if ranges.is_empty() && request.topic.is_empty() {
        permissions::note_hidden_topics(admin, Operation::Read).await;
    }
    if global.output == OutputFormat::Json {
        return print_json(&Value::from_iter(ranges.iter().map(|one| {
            json!({
                "topic": one.topic,
                "partition": one.partition,
                "offset": one.offset,
                "last_offset": one.last_offset,
                "deliveries": one.delivery_count,
                "reason": one.reason,
                "copied": one.is_copied,
            })
        })));
    }
    let mut rows =
        vec![["TOPIC", "PARTITION", "OFFSETS", "DELIVERIES", "COPIED", "REASON"].map(str::to_owned).to_vec()];
    rows.extend(ranges.into_iter().map(|one| {
        let offsets = if one.offset == one.last_offset {
            one.offset.to_string()
        } else {
            format!("{}-{}", one.offset, one.last_offset)
        };
        let (copied, reason) =
            (if one.is_copied { "yes" } else { "no" }, one.reason.replace(char::is_control, " "));
        vec![
            one.topic,
            one.partition.to_string(),
            offsets,
            one.delivery_count.to_string(),
            copied.to_owned(),
            reason,
        ]
    }));
    print_lines(table(&rows))
}

pub async fn retry(global: &Global, client: &Client, args: RetryArgs) -> Result<(), CliError> {
    let records = if args.from_dead_letter_topic {
        write_back(client, &args.queue).await?
    } else {
        deliver_again(&client.admin(), &args).await?
    };
    match global.output {
        OutputFormat::Text => print_line(&format!("dead records sent back: {records}")),
        OutputFormat::Json => print_json(&json!({"queue": args.queue, "records": records})),
    }
}

async fn deliver_again(admin: &Admin, args: &RetryArgs) -> Result<i64, CliError> {
    let (topic, partitions) =
        args.topic.clone().map_or_else(Default::default, |choice| (choice.topic, choice.partitions));
    if args.offset.is_some() && partitions.len() != 1 {
        return Err(CliError::usage(
            "--offset needs --topic with one partition, for example --topic mails:0",
        ));
    }
    let mut records = 0;
    for partition in partitions.iter().copied().map(Some).chain(partitions.is_empty().then_some(None)) {
        let request = proto::RetryDeadRecordsRequest {
            group_id: args.queue.clone(),
            topic: topic.clone(),
            partition,
            offset: args.offset,
        };
        records +=
            admin.retry_dead_records(&request).await.map_err(|error| queue_error(error, &args.queue))?;
    }
    if records == 0 && topic.is_empty() {
        permissions::note_hidden_topics(admin, Operation::Read).await;
    }
    Ok(records)
}

/// Writes the letters of a queue that are in its dead-letter topic now to their topics. Returns their number.
async fn write_back(client: &Client, queue: &str) -> Result<i64, CliError> {
    let admin = client.admin();
    let described = admin.describe_queue(queue).await.map_err(|error| queue_error(error, queue))?;
    let topic =
        described.settings.into_iter().find(|one| one.name == DEAD_LETTER_TOPIC && !one.value.is_empty());
    let topic = topic
        .ok_or_else(|| {
            CliError::failed(format_args!("the queue {queue} has no dead-letter topic"))
                .with_hint("leave out --from-dead-letter-topic")
        })?
        .value;
    permissions::require(&admin, Operation::Read, Resource::topic(&topic)).await?;
    let producer = Arc::new(
        client.producer(ProducerConfig::default()).await.map_err(|error| queue_error(error, queue))?,
    );
    // Records that die again meanwhile must not keep the command running.
    let mut ends = Vec::new();
    for index in
        0..client.metadata(&topic).await.map_err(|error| refused(error, Some(&topic)))?.partitions.len()
    {
        let end = admin.offset_of(&topic, PartitionId(index as i32), Start::Latest).await;
        ends.push(end.map_err(|error| refused(error, Some(&topic)))?.get());
    }
    let sources = Arc::new(BTreeSet::from_iter(described.partitions.into_iter().map(|one| one.topic)));
    if ends.iter().any(|end| *end > 0) {
        require_sources(&admin, queue, &sources).await?;
    }
    let config = WorkerConfig::new(format!("{queue}.retry"), [topic]).concurrency(LETTERS_AT_ONCE);
    let (written, halt) = (Arc::new(AtomicI64::new(0)), Halt::default());
    let end_of = |partition: i32| ends.get(partition as usize).copied().unwrap_or(0);
    let handler = |job: Job| {
        let (is_new, sources) = (job.record.offset >= end_of(job.partition.get()), Arc::clone(&sources));
        let (producer, written, halt, queue) =
            (Arc::clone(&producer), Arc::clone(&written), halt.clone(), queue.to_owned());
        let admin = admin.clone();
        async move {
            if is_new {
                return Err(JobError::not_begun());
            }
            let is_written = write_letter(&admin, &producer, &queue, &sources, &job)
                .await
                .map_err(|error| halt.stop(Err(error)))?;
            written.fetch_add(is_written.into(), Ordering::Relaxed);
            Ok(())
        }
    };
    let done = until_all(&admin, &config, |one| {
        one.start_offset.is_some_and(|start| start >= end_of(one.partition))
    });
    halt.run(&client.worker(config.clone()), &config.group, done, handler).await?;
    Ok(written.load(Ordering::Relaxed))
}

/// Checks that the caller may write the topics of a queue. `sources` lacks those that the caller may not describe.
async fn require_sources(admin: &Admin, queue: &str, sources: &BTreeSet<String>) -> Result<(), CliError> {
    if sources.is_empty() && !permissions::may(admin, Operation::Describe, Resource::ALL_TOPICS).await? {
        return Err(CliError::failed(format_args!(
            "you may not write any topic that the queue {queue} reads"
        ))
        .with_hint("an administrator can allow it: thalweg acl add PRINCIPAL write TOPIC"));
    }
    for topic in sources {
        permissions::require(admin, Operation::Write, Resource::topic(topic)).await?;
    }
    Ok(())
}

/// Returns `false` if the letter is of another group, lacks parts of its record, or names a topic that is not one of `sources`.
async fn write_letter(
    admin: &Admin,
    producer: &Producer,
    queue: &str,
    sources: &BTreeSet<String>,
    job: &Job,
) -> Result<bool, CliError> {
    let all = &job.record.headers;
    // A record that has died twice has the headers twice.
    let origin = |name: &str| {
        str::from_utf8(
            all.iter()
                .rfind(|one| one.key.strip_prefix(DEAD_LETTER_HEADER) == Some(name))?
                .value
                .as_deref()?,
        )
        .ok()
    };
    let Some(topic) = origin("topic").filter(|_| origin("group") == Some(queue)) else { return Ok(false) };
    // The topic may only be hidden from this caller, and a skipped letter is skipped for everyone.
    let is_unlisted = !sources.contains(topic) && TopicName::new(topic).is_ok();
    if is_unlisted && !permissions::may(admin, Operation::Describe, Resource::topic(topic)).await? {
        for operation in [Operation::Write, Operation::Describe] {
            let required = permissions::require(admin, operation, Resource::topic(topic)).await;
            required.map_err(|error| error.with_detail(", which a dead letter names"))?;
        }
    }
    // Whoever may write to the dead-letter topic can name any topic.
    let foreign = (!sources.contains(topic)).then(|| format!("the queue does not read the topic {topic:?}"));
    if let Some(why) =
        foreign.or(origin("omitted").map(|parts| format!("it lacks the record's {}", parts.escape_debug())))
    {
        eprintln!(
            "warning: the letter at offset {} of {}-{} is not sent back: {why}",
            job.record.offset, job.topic, job.partition
        );
        return Ok(false);
    }
    let own = all.iter().filter(|one| !one.key.starts_with(DEAD_LETTER_HEADER));
    let headers =
        Vec::from_iter(own.map(|one| Header { key: one.stored_key(), value: one.value.as_deref() }));
    let (key, value) = (job.record.key.as_deref(), job.record.value.as_deref());
    let record = ProducerRecord { topic, partition: None, key, value, headers: &headers, timestamp: None };
    let failed = |error: &dyn std::fmt::Display| {
        CliError::failed(format_args!("a letter cannot be written to {topic}: {error}"))
    };
    let delivery = producer.send(record).await.map_err(|error| failed(&error))?;
    delivery.await.map(|_| true).map_err(|error| failed(&error))
}
