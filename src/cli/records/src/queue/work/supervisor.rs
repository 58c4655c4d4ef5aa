//! The process between a worker and one command. A worker that is killed cannot end its commands, so each has
//! a supervisor: this program, started with a hidden argument.
//!
//! The supervisor's standard input is a socket to the worker:
//!
//! 1. The worker sends the length of the value, and the value.
//! 2. The supervisor starts the command, and sends its process id, or 0.
//! 3. The supervisor sends the [`Ending`] as JSON, and shuts the socket down.
//!
//! If the worker's end closes earlier, the job is cancelled or the worker is dead. The supervisor then kills
//! the command and its children.

use super::error_output::ErrorOutput;
use super::processes::Processes;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

/// The first argument of a supervisor. The command follows it.
const ARGUMENT: &str = "__supervise";
/// How long to wait for the last error output of a failed command, which becomes the reason.
const DRAIN_AFTER_FAILURE: Duration = Duration::from_millis(500);
/// The same after a success. It only keeps the output of successive jobs in order.
const DRAIN_AFTER_SUCCESS: Duration = Duration::from_millis(20);

/// How a command has ended.
#[derive(Serialize, Deserialize)]
pub enum Ending {
    /// The command could not be started, for this reason.
    NotStarted(String),
    /// The command has exited, or a signal has ended it. `error_output` is the end of its standard error.
    Exited { wait_status: i32, error_output: String },
    /// The supervisor has ended without a report.
    Unknown,
}

// === The worker's side ===

/// The supervisor of a command. The command inherits its environment.
pub fn command(words: &[OsString]) -> io::Result<Command> {
    // This link still works after an upgrade has replaced the program's file.
    let link = PathBuf::from("/proc/self/exe");
    let mut command = Command::new(if link.exists() { link } else { std::env::current_exe()? });
    // In its own process group, the supervisor does not get the signals of the worker's terminal.
    command.arg0("thalweg").arg(ARGUMENT).args(words).process_group(0);
    Ok(command)
}

/// Runs a [`command`] with this input. Dropping the future kills the command. After an error, nothing has run.
pub async fn run(mut command: Command, value: &[u8]) -> io::Result<Ending> {
    let (own_end, other_end) = net::UnixStream::pair()?;
    let mut socket = asynchronous(own_end)?;
    // Tokio reaps the process when this handle is gone.
    let _supervisor = command.stdin(OwnedFd::from(other_end)).spawn()?;
    // Closes this process's copy of the other end.
    drop(command);
    Ok(exchange(&mut socket, value).await.unwrap_or(Ending::Unknown))
}

async fn exchange(socket: &mut UnixStream, value: &[u8]) -> io::Result<Ending> {
    socket.write_u64(value.len() as u64).await?;
    socket.write_all(value).await?;
    let group = Pid::from_raw(socket.read_i32().await?);
    let mut report = Vec::new();
    let ending = socket.read_to_end(&mut report).await.and_then(|_| Ok(serde_json::from_slice(&report)?));
    if let (Err(_), Some(group)) = (&ending, group) {
        let _ = kill_process_group(group, Signal::KILL);
    }
    ending
}

fn asynchronous(socket: net::UnixStream) -> io::Result<UnixStream> {
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

// === The supervisor's side ===

/// If `queue work` has started this process as a supervisor, does that work and returns the exit code.
pub fn supervise_if_asked() -> Option<ExitCode> {
    let mut words = std::env::args_os().skip(1);
    words.next().filter(|first| first == ARGUMENT)?;
    let mut command = std::process::Command::new(words.next()?);
    command.args(words);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.and_then(|runtime| runtime.block_on(supervise(command)));
    Some(if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn supervise(command: std::process::Command) -> io::Result<()> {
    // A service manager may signal all processes. The command decides how to react.
    let _ignored = [signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?];
    let mut worker = asynchronous(io::stdin().as_fd().try_clone_to_owned()?.into())?;
    let mut value = vec![0; worker.read_u64().await? as usize];
    worker.read_exact(&mut value).await?;
    let (mut errors, error_pipe) = ErrorOutput::forward()?;
    let ending = match Processes::start(command, value, error_pipe) {
        Ok(processes) => watch(processes, &mut errors, &mut worker).await?,
        Err(error) => {
            worker.write_i32(0).await?;
            Ending::NotStarted(error.to_string())
        }
    };
    worker.write_all(&serde_json::to_vec(&ending)?).await?;
    worker.shutdown().await?;
    errors.closed().await;
    Ok(())
}

/// Waits for the end of the command. Only a successful command may leave processes behind, because its job
/// does not run again.
async fn watch(
    mut processes: Processes,
    errors: &mut ErrorOutput,
    worker: &mut UnixStream,
) -> io::Result<Ending> {
    worker.write_i32(processes.id().as_raw_nonzero().get()).await?;
    let wait_status = tokio::select! {
        status = processes.wait() => status?,
        _ = worker.read_u8() => return Err(io::ErrorKind::ConnectionAborted.into()),
    };
    if wait_status == 0 {
        processes.detach();
    }
    let drain = if wait_status == 0 { DRAIN_AFTER_SUCCESS } else { DRAIN_AFTER_FAILURE };
    Ok(Ending::Exited { wait_status, error_output: errors.ending(drain).await })
}
