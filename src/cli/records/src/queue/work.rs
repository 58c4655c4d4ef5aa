//! `thalweg queue work`: prints the records of a queue, or runs a command for each.

use crate::stalls::{CHECK_LIMIT, FailureWarning, check_object_store};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use serde_json::json;
use std::ffi::OsString;
use std::io::Write;
use std::process::Stdio;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use thalweg_cli_args::queues::WorkArgs;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::hints::queue_error;
use thalweg_cli_common::output::check_reader;
use thalweg_cli_common::permissions;
use thalweg_cli_common::signals::{exit_on_second_signal, stop_signal};
use thalweg_client::proto::QueuePartition;
use thalweg_client::{Admin, Client, Job, JobError, Worker, WorkerConfig};
use thalweg_core::access::Operation;
use thalweg_core::{ErrorCode, Offset, PartitionId, TopicName, TopicPartition};
use thalweg_json::fields_json;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::{Notify, oneshot, watch};

/// The records that are locked at the same time if they are only printed.
const PRINTED_AT_ONCE: usize = 100;
/// The longest key that a command gets in a variable, in bytes.
const MAX_KEY_BYTES: usize = 4 << 10;
/// How often to look whether the work is done, or the reader of the output is gone.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a worker is idle before it asks whether its queue has a problem.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(5);

type Handling = BoxFuture<'static, Result<(), JobError>>;

pub async fn run(global: &Global, client: &Client, args: WorkArgs) -> Result<(), CliError> {
    let (admin, halt, prints) = (client.admin(), Halt::default(), args.command.is_empty());
    for topic in &args.topics {
        match permissions::metadata_for(client, Operation::Read, topic).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopic) && !args.until_end => {
                eprintln!("warning: topic {topic} does not exist; waiting for it");
            }
            found => drop(found.map_err(|error| thalweg_cli_common::connect::refused(error, Some(topic)))?),
        }
    }
    let mut config = WorkerConfig::new(&args.queue, &args.topics)
        .concurrency(args.concurrency.unwrap_or(if prints { PRINTED_AT_ONCE } else { 1 }));
    (config.lock, config.max_jobs) = (args.lock, args.max_records);
    let mut handle: Box<dyn FnMut(Job) -> Handling + Send> = match prints {
        true => Box::new(printer(global.output, halt.clone())),
        false => {
            let (command, halt) = (Arc::<[OsString]>::from(args.command), halt.clone());
            Box::new(move |job| {
                run_command(Arc::clone(&command), job, args.reject_status, halt.clone()).boxed()
            })
        }
    };
    let running = watch::Sender::new(0usize);
    let handler = |job| {
        let (handling, running) = (handle(job), running.clone());
        running.send_modify(|count| *count += 1);
        handling.inspect(move |_| running.send_modify(|count| *count -= 1))
    };
    let done = async {
        tokio::select! {
            Some(done) = OptionFuture::from(args.until_end.then(|| until_all(&admin, &config, is_done))) => done,
            Some(()) = OptionFuture::from(args.timeout_ms.map(|ms| until_idle(running.subscribe(), Duration::from_millis(ms)))) => {
                check_all_read(client, &config).await
            }
            // `until_all` prints the problems itself.
            () = warn_of_problems(&admin, &config, running.subscribe()), if !args.until_end => Ok(()),
            Some(error) = OptionFuture::from(prints.then(until_reader_is_gone)) => Err(error),
            else => std::future::pending().await,
        }
    };
    halt.run(&client.worker(config.clone()), &args.queue, done, handler).await
}

/// Lets a handler end the whole command.
#[derive(Clone, Default)]
pub struct Halt(Arc<(Notify, Mutex<Option<Ending>>)>);

type Ending = Result<(), CliError>;

impl Halt {
    /// Ends the command with the first such result. Returns the error that gives the handler's record back.
    pub fn stop(&self, result: Result<(), CliError>) -> JobError {
        self.0.1.lock().get_or_insert(result);
        self.0.0.notify_one();
        JobError::not_begun()
    }

    /// Runs a worker until `done` ends, a signal arrives, or [`stop`](Self::stop) is called.
    pub async fn run<F>(
        &self,
        worker: &Worker,
        queue: &str,
        done: impl Future<Output = Result<(), CliError>>,
        handler: impl FnMut(Job) -> F,
    ) -> Result<(), CliError>
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        tokio::spawn(exit_on_second_signal(
            "stopped; the unsettled records are delivered again when their locks have expired",
        ));
        let stop = async {
            tokio::select! {
                () = self.0.0.notified() => {}
                result = stop_signal() => drop(self.stop(result)),
                result = done => drop(self.stop(result)),
            }
        };
        worker.run_until(stop, handler).await.map_err(|error| queue_error(error, queue))?;
        self.0.1.lock().take().unwrap_or(Ok(()))
    }
}

/// Whether all records are accepted or dead.
fn is_done(one: &QueuePartition) -> bool {
    one.start_offset.and(one.log_end_offset).is_some()
        && one.waiting + one.locked + one.retrying + one.uncopied == 0
}

/// Waits until `holds` returns `true` for each partition of a worker's topics.
pub async fn until_all(
    admin: &Admin,
    config: &WorkerConfig,
    holds: impl Fn(&QueuePartition) -> bool,
) -> Result<(), CliError> {
    let mut last_problem = String::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let partitions = match admin.describe_queue(&config.group).await {
            // The worker may not have created the queue yet.
            Err(error) if error.retriable() || error.code() == Some(ErrorCode::UnknownGroup) => continue,
            described => described.map_err(|error| queue_error(error, &config.group))?.partitions,
        };
        let problem = QueuePartition::sum(&partitions).problem;
        if !problem.is_empty() && problem != last_problem {
            eprintln!("warning: {problem}");
        }
        last_problem = problem;
        let holds_in = |topic: &String| {
            let mut of_topic = partitions.iter().filter(|one| one.topic == *topic).peekable();
            of_topic.peek().is_some() && of_topic.all(&holds)
        };
        if config.topics.iter().all(holds_in) {
            return Ok(());
        }
    }
}

/// The partitions of a worker's topics. Empty if the queue cannot be described at the moment.
async fn own_partitions(admin: &Admin, config: &WorkerConfig) -> Vec<QueuePartition> {
    let Ok(Ok(queue)) = tokio::time::timeout(CHECK_LIMIT, admin.describe_queue(&config.group)).await else {
        return Vec::new();
    };
    queue.partitions.into_iter().filter(|one| config.topics.contains(&one.topic)).collect()
}

/// Prints a lasting problem of the queue while the worker is idle. Never returns.
async fn warn_of_problems(admin: &Admin, config: &WorkerConfig, running: watch::Receiver<usize>) {
    let mut warning = FailureWarning::default();
    loop {
        until_idle(running.clone(), PROBLEM_INTERVAL).await;
        let mut problems = own_partitions(admin, config).await.into_iter().map(|one| one.problem);
        warning.update(problems.find(|problem| !problem.is_empty()));
    }
}

/// Fails if the worker is idle only because its records do not arrive from the object store.
async fn check_all_read(client: &Client, config: &WorkerConfig) -> Result<(), CliError> {
    let mut positions = Vec::new();
    for one in own_partitions(&client.admin(), config).await {
        // Records can also wait for others with the same key, which are locked or will be retried.
        let is_stuck = one.waiting > 0 && (one.locked + one.retrying == 0 || !one.problem.is_empty());
        if is_stuck || one.start_offset.is_none() {
            let topic = TopicName::new(&one.topic).map_err(CliError::failed)?;
            let at = TopicPartition::new(topic, PartitionId(one.partition));
            positions.push((at, Offset(one.start_offset.unwrap_or(0))));
        }
    }
    check_object_store(client, positions).await
}

/// Waits until no job has run for this long.
async fn until_idle(mut running: watch::Receiver<usize>, time: Duration) {
    while running.wait_for(|count| *count == 0).await.is_ok()
        && tokio::time::timeout(time, running.changed()).await.is_ok()
    {}
}

async fn until_reader_is_gone() -> CliError {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let Err(error) = check_reader() {
            return error;
        }
    }
}

/// A handler that prints records in the order of their delivery. It writes on another thread, so that locks are
/// renewed while the output is blocked.
fn printer(output: OutputFormat, halt: Halt) -> impl FnMut(Job) -> Handling {
    let (lines, to_print) = mpsc::channel::<(Vec<u8>, oneshot::Sender<Result<(), JobError>>)>();
    std::thread::spawn(move || {
        for (line, printed) in to_print {
            let written = std::io::stdout().write_all(&line).and_then(|()| std::io::stdout().flush());
            let _ = printed.send(written.map_err(|error| halt.stop(Err(CliError::output(error)))));
        }
    });
    move |Job { topic, partition, record, delivery_count, .. }| {
        let mut line = match output {
            OutputFormat::Text => record.value.unwrap_or_default().to_vec(),
            OutputFormat::Json => {
                let headers =
                    record.headers.iter().map(|header| (header.stored_key(), header.value.as_deref()));
                let mut object = fields_json(
                    (partition.get(), record.offset, record.timestamp_ms()),
                    record.key.as_deref(),
                    record.value.as_deref(),
                    headers,
                );
                (object["topic"], object["delivery_count"]) = (json!(*topic), json!(delivery_count));
                object.to_string().into_bytes()
            }
        };
        line.push(b'\n');
        let (printed, is_printed) = oneshot::channel();
        let _ = lines.send((line, printed));
        is_printed.map(|result| result.unwrap_or(Err(JobError::not_begun()))).boxed()
    }
}

async fn run_command(
    words: Arc<[OsString]>,
    job: Job,
    reject_status: u8,
    halt: Halt,
) -> Result<(), JobError> {
    let mut command = Command::new(&words[0]);
    // In its own process group, the command does not get the terminal's Ctrl-C.
    command
        .args(&words[1..])
        .stdin(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true)
        .env_remove("QUEUE_KEY");
    command.env("QUEUE_TOPIC", &*job.topic).env("QUEUE_PARTITION", job.partition.to_string());
    command
        .env("QUEUE_OFFSET", job.record.offset.to_string())
        .env("QUEUE_DELIVERY", job.delivery_count.to_string());
    let key = job.record.key.as_deref().filter(|key| key.len() <= MAX_KEY_BYTES && !key.contains(&0));
    command.envs(key.and_then(|key| str::from_utf8(key).ok()).map(|key| ("QUEUE_KEY", key)));
    let cannot_run =
        |error| halt.stop(Err(CliError::failed(format_args!("cannot run {}: {error}", words[0].display()))));
    let mut child = command.spawn().map_err(cannot_run)?;
    let input = child.stdin.take();
    let writing = async {
        // A command need not read its input.
        if let Some(mut input) = input {
            let _ = input.write_all(job.record.value.as_deref().unwrap_or_default()).await;
        }
        std::future::pending().await
    };
    let status = tokio::select! {
        status = child.wait() => status?,
        never = writing => never,
    };
    let (error, next) = match status.code() {
        Some(0) => return Ok(()),
        Some(code) if code == i32::from(reject_status) => (JobError::reject(status), "the record is dead"),
        _ => (
            JobError::failed(status),
            if job.is_last_delivery { "the record is dead" } else { "the record is delivered again" },
        ),
    };
    eprintln!(
        "warning: {}-{} at offset {}, delivery {}: {status}; {next}",
        job.topic, job.partition, job.record.offset, job.delivery_count
    );
    Err(error)
}
