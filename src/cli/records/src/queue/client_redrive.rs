//! The redrive for clusters whose feature level is too low for the one in the server (ADR 57).
//!
//! It reads the letters as a worker of the queue `NAME.retry`, and does not know which jobs are still dead.
//! The first redrive in the server continues at that queue's position.

use super::work::halt::Halt;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::queue_error;
use thalweg_cli_common::permissions;
use thalweg_cli_common::signals::stop_signal;
use thalweg_client::proto::QueuePartition;
use thalweg_client::{
    Admin, Client, Header, Job, JobError, Producer, ProducerConfig, ProducerRecord, Start, WorkerConfig,
};
use thalweg_core::access::{Operation, Resource};
use thalweg_core::queue::DEAD_LETTER_HEADER;
use thalweg_core::queue::settings::DEAD_LETTER_TOPIC;
use thalweg_core::{ErrorCode, PartitionId, TopicName};

/// How often to look whether all letters are handled.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The prefixes of the headers that a letter adds to its record.
const LETTER_HEADERS: [&str; 2] = [DEAD_LETTER_HEADER, "__dlq.errors."];

/// One run of the redrive.
struct Redrive {
    admin: Admin,
    producer: Producer,
    queue: String,
    /// The topics of the queue that the caller may describe.
    sources: BTreeSet<String>,
    /// The ends of the dead-letter topic at the start. Jobs that die again must not keep the command running.
    ends: Vec<i64>,
    written: AtomicI64,
    halt: Halt,
}

/// Writes the letters that are in a queue's dead-letter topic now to their topics. Returns their number.
pub async fn run(client: &Client, queue: &str) -> Result<i64, CliError> {
    let admin = client.admin();
    let described = admin.describe_queue(queue).await.map_err(|error| queue_error(error, queue))?;
    let setting = described.settings.into_iter().find(|setting| setting.name == DEAD_LETTER_TOPIC);
    let Some(topic) = setting.map(|setting| setting.value).filter(|topic| !topic.is_empty()) else {
        let error = CliError::failed(format_args!("the queue {queue} has no dead-letter topic"));
        return Err(error.with_hint("leave out --from-dead-letter-topic"));
    };
    permissions::require(&admin, Operation::Read, Resource::topic(&topic)).await?;
    eprintln!(
        "warning: until `thalweg cluster features upgrade`, a redrive also sends back jobs that were retried \
         already, and a later `thalweg queue retry {queue}` runs the redriven jobs again"
    );
    let redrive = Arc::new(Redrive {
        admin,
        producer: client
            .producer(ProducerConfig::default())
            .await
            .map_err(|error| queue_error(error, queue))?,
        queue: queue.to_owned(),
        sources: described.partitions.into_iter().map(|partition| partition.topic).collect(),
        ends: end_offsets(client, &topic).await?,
        written: AtomicI64::new(0),
        halt: Halt::default(),
    });
    let helper = format!("{queue}.retry");
    // One letter at a time keeps their order.
    let worker = client.worker(WorkerConfig::new(&helper, [&topic]).concurrency(1));
    let stop = redrive.halt.wait(async {
        tokio::select! {
            result = stop_signal() => result,
            result = redrive.until_done(&helper, &topic) => result,
        }
    });
    let worked = worker.run_until(stop, |job| Arc::clone(&redrive).handle(job)).await;
    worked.map_err(|error| queue_error(error, &helper))?;
    redrive.halt.result()?;
    Ok(redrive.written.load(Ordering::Relaxed))
}

async fn end_offsets(client: &Client, topic: &str) -> Result<Vec<i64>, CliError> {
    let metadata = client.metadata(topic).await.map_err(|error| refused(error, Some(topic)))?;
    let mut ends = Vec::new();
    for index in 0..metadata.partitions.len() {
        let end = client.admin().offset_of(topic, PartitionId(index as i32), Start::Latest).await;
        ends.push(end.map_err(|error| refused(error, Some(topic)))?.get());
    }
    Ok(ends)
}

impl Redrive {
    fn end_of(&self, partition: i32) -> i64 {
        self.ends.get(partition as usize).copied().unwrap_or(0)
    }

    /// Waits until the queue `helper` has passed the ends of the dead-letter topic.
    async fn until_done(&self, helper: &str, topic: &str) -> Result<(), CliError> {
        let is_done = |one: &QueuePartition| one.start_offset >= Some(self.end_of(one.partition));
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let mut partitions = match self.admin.describe_queue(helper).await {
                Ok(described) => described.partitions,
                // The worker may not have created the queue yet.
                Err(error) if error.retriable() || error.code() == Some(ErrorCode::UnknownGroup) => continue,
                Err(error) => return Err(queue_error(error, helper)),
            };
            partitions.retain(|one| one.topic == topic);
            if !partitions.is_empty() && partitions.iter().all(is_done) {
                return Ok(());
            }
        }
    }

    async fn handle(self: Arc<Self>, job: Job) -> Result<(), JobError> {
        if job.record.offset >= self.end_of(job.partition.get()) {
            return Err(JobError::not_begun());
        }
        let sent = match self.target(&job).await {
            Ok(Some(topic)) => self.write(&job, topic).await,
            skipped => skipped.map(drop),
        };
        sent.map_err(|error| self.halt.fail(error))
    }

    /// The topic for a letter. `None` if the letter is of another queue, or cannot be sent back.
    async fn target<'a>(&self, job: &'a Job) -> Result<Option<&'a str>, CliError> {
        let is_own = letter_header(job, "group") == Some(self.queue.as_str());
        let Some(topic) = letter_header(job, "topic").filter(|_| is_own) else { return Ok(None) };
        // Whoever may write to the dead-letter topic can name any topic.
        let reason = if !self.sources.contains(topic) {
            // The topic may only be hidden from this caller, and a skipped letter is skipped for everyone.
            if TopicName::new(topic).is_ok() {
                let required = permissions::require(&self.admin, Operation::Describe, Resource::topic(topic));
                required.await.map_err(|error| error.with_detail(", which a dead letter names"))?;
            }
            format!("the queue does not read the topic {topic:?}")
        } else if let Some(parts) = letter_header(job, "omitted") {
            format!("it lacks the record's {}", parts.escape_debug())
        } else {
            return Ok(Some(topic));
        };
        eprintln!(
            "warning: the letter at offset {} of {}-{} is not sent back: {reason}",
            job.record.offset, job.topic, job.partition
        );
        Ok(None)
    }

    async fn write(&self, job: &Job, topic: &str) -> Result<(), CliError> {
        let mut headers = Vec::new();
        for header in &job.record.headers {
            if !LETTER_HEADERS.iter().any(|prefix| header.key.starts_with(prefix)) {
                headers.push(Header { key: header.stored_key(), value: header.value.as_deref() });
            }
        }
        let key = job.record.key.as_deref();
        let value = job.record.value.as_deref();
        let record =
            ProducerRecord { topic, partition: None, key, value, headers: &headers, timestamp: None };
        let failed = |error: &dyn Display| {
            CliError::failed(format_args!("a letter cannot be written to {topic}: {error}"))
        };
        let delivery = self.producer.send(record).await.map_err(|error| failed(&error))?;
        delivery.await.map_err(|error| failed(&error))?;
        self.written.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

/// The last value of one of the letter's own headers. A job that has died twice can have two.
fn letter_header<'a>(job: &'a Job, name: &str) -> Option<&'a str> {
    let header =
        job.record.headers.iter().rfind(|one| one.key.strip_prefix(DEAD_LETTER_HEADER) == Some(name))?;
    str::from_utf8(header.value.as_deref()?).ok()
}
