//! `thalweg queue work`: prints the records of a queue, or runs a command for each.

mod command;
mod decoder;
mod error_output;
mod halt;
mod printer;
mod processes;
mod progress;
pub mod supervisor;
mod variables;

use crate::stalls::stopped;
use command::JobCommand;
use decoder::Decoder;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use halt::Halt;
use printer::{Printer, until_reader_is_gone};
use progress::Progress;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cli_args::queues::WorkArgs;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_common::hints::queue_error;
use thalweg_cli_common::permissions;
use thalweg_cli_common::signals::{exit_on_second_signal, stop_signal};
use thalweg_client::{Client, Job, JobError, WorkerConfig};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation;

/// The records that are locked at the same time if they are only printed.
const PRINTED_AT_ONCE: usize = 100;

type Handler = Box<dyn Fn(Job) -> BoxFuture<'static, Result<(), JobError>> + Send + Sync>;

pub async fn run(global: &Global, client: &Client, args: WorkArgs) -> Result<(), CliError> {
    let halt = Halt::default();
    let handler = handler(global, client, &args, &halt)?;
    check_topics(client, &args).await?;
    let config = worker_config(&args);
    let progress = Arc::new(Progress::new(client.clone(), config.clone()));
    let listener = Arc::clone(&progress);
    let worker = client.worker(config).on_notice(move |notice| listener.report(notice));
    tokio::spawn(exit_on_second_signal(
        "stopped; the unsettled records are delivered again when their locks have expired",
    ));
    let stop = halt.wait(until_done(&args, &progress));
    let worked = worker.run_until(stop, |job| progress.track(handler(job))).await;
    worked.map_err(|error| queue_error(error, &args.queue))?;
    halt.result()
}

fn handler(global: &Global, client: &Client, args: &WorkArgs, halt: &Halt) -> Result<Handler, CliError> {
    let decodes = args.decode || args.iso_times;
    let decoder = Decoder::new(decodes.then(|| client.clone()), args.iso_times, halt.clone());
    if args.command.is_empty() {
        let printer = Printer::start(global.output, decoder, halt.clone());
        return Ok(Box::new(move |job| printer.print(job).boxed()));
    }
    let command = Arc::new(JobCommand::new(args, decoder, halt.clone())?);
    Ok(Box::new(move |job| Arc::clone(&command).handle(job).boxed()))
}

async fn check_topics(client: &Client, args: &WorkArgs) -> Result<(), CliError> {
    for topic in &args.topics {
        match permissions::metadata_for(client, Operation::Read, topic).await {
            // The worker reports the topic, and waits for it.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopic) && !args.until_end => {}
            Err(error) => return Err(refused(error, Some(topic))),
            Ok(_) => {}
        }
    }
    Ok(())
}

fn worker_config(args: &WorkArgs) -> WorkerConfig {
    let mut config = WorkerConfig::new(&args.queue, &args.topics).cancel_lost_jobs(true);
    config.concurrency =
        args.concurrency.unwrap_or(if args.command.is_empty() { PRINTED_AT_ONCE } else { 1 });
    config.lock = args.lock;
    config.max_jobs = args.max_records;
    config
}

/// Waits until the worker should take no more jobs.
async fn until_done(args: &WorkArgs, progress: &Progress) -> Result<(), CliError> {
    let timeout = args.timeout_ms.map(Duration::from_millis);
    let idle = timeout.map(|timeout| progress.until_timeout(timeout, args.until_end));
    tokio::select! {
        result = stop_signal() => result.and_then(|()| stopped(args.until_end)),
        result = progress.until_end(timeout), if args.until_end => result,
        // `until_end` prints the problems itself.
        () = progress.warn_of_problems(), if !args.until_end => Ok(()),
        Some(result) = OptionFuture::from(idle) => result,
        error = progress.until_held_back(), if args.until_end && timeout.is_none() => Err(error),
        error = until_reader_is_gone(), if args.command.is_empty() => Err(error),
    }
}
