//! [`Processes`]: a command and all processes that it starts. Only for a supervisor, because it reaps and
//! kills all children of this process.

use rustix::process::{Pid, Signal, WaitOptions, kill_process, kill_process_group, wait, waitpid};
use std::fs::File;
use std::io::{self, PipeWriter, Seek, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// How often to kill the remaining children. Those of another user cannot be killed.
const KILL_ROUNDS: usize = 200;
/// The time for killed processes to end. Their children then become ours.
const KILL_PAUSE: Duration = Duration::from_millis(5);

/// Dropping this kills the command's process group. On Linux, it also kills the descendants that have left
/// the group, as `timeout` and `setsid` do.
pub struct Processes {
    /// The id of the command and of its process group.
    id: Pid,
    is_detached: bool,
}

impl Processes {
    /// Starts a command. Its standard input is a file with the whole value: a pipe would end early, and
    /// without an error, if its writer died.
    pub fn start(mut command: Command, value: Vec<u8>, errors: PipeWriter) -> io::Result<Processes> {
        // Orphaned descendants become children of this process. Some sandboxes refuse that.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        let mut input = unnamed_file()?;
        input.write_all(&value)?;
        input.rewind()?;
        let child = command.stdin(input).stderr(errors).process_group(0).spawn()?;
        Ok(Processes { id: Pid::from_child(&child), is_detached: false })
    }

    pub fn id(&self) -> Pid {
        self.id
    }

    /// Waits for the command itself, and returns its status as `wait(2)` encodes it.
    pub async fn wait(&self) -> io::Result<i32> {
        let mut child_ended = signal(SignalKind::child())?;
        loop {
            while let Some((id, status)) = wait(WaitOptions::NOHANG)? {
                if id == self.id {
                    return Ok(status.as_raw());
                }
            }
            child_ended.recv().await;
        }
    }

    /// Lets the remaining processes run on.
    pub fn detach(&mut self) {
        self.is_detached = true;
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        if self.is_detached {
            return;
        }
        let _ = kill_process_group(self.id, Signal::KILL);
        // `wait` fails when no child is left.
        for _ in (0..KILL_ROUNDS).take_while(|_| wait(WaitOptions::NOHANG).is_ok()) {
            for child in running_children() {
                let _ = kill_process(child, Signal::KILL);
            }
            std::thread::sleep(KILL_PAUSE);
        }
    }
}

/// The running children of this process. Reaps those that have ended. Finds none without `/proc`.
fn running_children() -> impl Iterator<Item = Pid> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
    all.filter(|id| matches!(waitpid(Some(*id), WaitOptions::NOHANG), Ok(None)))
}

/// A file in memory. A container may have no writable directory.
#[cfg(target_os = "linux")]
fn unnamed_file() -> io::Result<File> {
    Ok(rustix::fs::memfd_create("thalweg-job", rustix::fs::MemfdFlags::CLOEXEC)?.into())
}

/// A temporary file that is deleted already.
#[cfg(not(target_os = "linux"))]
fn unnamed_file() -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;

    let nanos = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    let path = std::env::temp_dir().join(format!("thalweg-job-{}-{nanos}", std::process::id()));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    std::fs::remove_file(path)?;
    Ok(file)
}
