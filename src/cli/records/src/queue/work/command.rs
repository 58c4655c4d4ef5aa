//! [`JobCommand`]: the handler that runs a command, and settles the job by its exit status.

use super::decoder::{Decoder, key_and_value, value_problem};
use super::halt::Halt;
use super::supervisor::{self, Ending};
use super::variables::describe_job;
use std::ffi::OsString;
use std::fmt::Display;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cli_args::queues::WorkArgs;
use thalweg_cli_common::error::CliError;
use thalweg_client::{Job, JobError};
use thalweg_types::queue::MAX_PAUSE;

/// The user's command, and the meaning of its exit statuses.
pub struct JobCommand {
    /// The program and its arguments. Not empty.
    words: Vec<OsString>,
    reject_status: i32,
    /// The exit status that snoozes a job, and for how long.
    snooze: Option<(i32, Duration)>,
    decoder: Decoder,
    halt: Halt,
}

impl JobCommand {
    pub fn new(args: &WorkArgs, decoder: Decoder, halt: Halt) -> Result<JobCommand, CliError> {
        if args.snooze > Some(MAX_PAUSE) {
            return Err(CliError::usage("--snooze must be at most 24h"));
        }
        if args.snooze.is_some() && args.snooze_status == args.reject_status {
            return Err(CliError::usage("--snooze-status and --reject-status must differ"));
        }
        Ok(JobCommand {
            words: args.command.clone(),
            reject_status: args.reject_status.into(),
            snooze: args.snooze.map(|pause| (args.snooze_status.into(), pause)),
            decoder,
            halt,
        })
    }

    /// Runs the command for a job. Dropping the future kills the command.
    pub async fn handle(self: Arc<Self>, job: Job) -> Result<(), JobError> {
        let decoded = self.decoder.decode(&job).await?;
        // The command expects JSON, and could not tell that it gets something else.
        if let Some(problem) = value_problem(&decoded).or_else(|| decoded.problem_in([true, false])) {
            return Err(failed(&job, problem.replace(char::is_control, " ")));
        }
        let (key, value) = key_and_value(&job, &decoded);
        let mut command = supervisor::command(&self.words).map_err(|error| self.cannot_run(error))?;
        describe_job(&mut command, &job, key);
        match supervisor::run(command, value).await.map_err(|error| self.cannot_run(error))? {
            Ending::NotStarted(error) => Err(self.cannot_run(error)),
            Ending::Unknown => Err(failed(&job, "the command's supervisor has died")),
            Ending::Exited { wait_status, error_output } => {
                self.outcome(&job, ExitStatus::from_raw(wait_status), &error_output)
            }
        }
    }

    fn outcome(&self, job: &Job, status: ExitStatus, error_output: &str) -> Result<(), JobError> {
        if status.success() {
            return Ok(());
        }
        if let Some((_, pause)) = self.snooze.filter(|(code, _)| status.code() == Some(*code)) {
            return Err(JobError::snooze(pause));
        }
        let is_rejected = status.code() == Some(self.reject_status);
        warn(job, status, is_rejected || job.is_last_delivery);
        let reason =
            if error_output.is_empty() { status.to_string() } else { format!("{status}: {error_output}") };
        Err(if is_rejected { JobError::reject(reason) } else { JobError::failed(reason) })
    }

    /// Ends the worker, because it could run no other job either.
    fn cannot_run(&self, error: impl Display) -> JobError {
        self.halt.fail(CliError::failed(format_args!("cannot run {}: {error}", self.words[0].display())))
    }
}

fn failed(job: &Job, reason: impl Display) -> JobError {
    warn(job, &reason, job.is_last_delivery);
    JobError::failed(reason)
}

fn warn(job: &Job, reason: impl Display, is_dead: bool) {
    let next = if is_dead { "the record is dead" } else { "the record is delivered again" };
    eprintln!("warning: {}, delivery {}: {reason}; {next}", job.position(), job.delivery_count);
}
