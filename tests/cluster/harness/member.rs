//! A consumer group member: a `thalweg consume --group` process, and the records that it prints.

use super::cli::program_in;
use super::running_command::read_lines;
use base64::Engine;
use rustix::process::Signal;
use serde_json::Value;
use std::process::{Child, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Time limit for the end of the process.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A record that a member has printed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrintedRecord {
    pub at: Instant,
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub value: Vec<u8>,
}

/// A running member. Dropping it kills the process.
pub struct Member {
    child: Child,
    seen: Arc<Mutex<Vec<PrintedRecord>>>,
    stderr_lines: Arc<Mutex<Vec<String>>>,
}

impl Member {
    /// Starts a member that reads from the oldest record if nothing is committed.
    pub fn start(bootstrap: &str, topic: &str, group: &str, more: &[&str]) -> Member {
        let mut command = program_in(None, None);
        command
            .args(["consume", topic, "--group", group, "--auto-offset-reset", "earliest", "-o", "json"])
            .args(["--bootstrap", bootstrap])
            .args(more)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let stdout = read_lines(child.stdout.take().expect("standard output is piped"));
        let stderr = read_lines(child.stderr.take().expect("standard error is piped"));
        let (seen, stderr_lines) =
            (Arc::<Mutex<Vec<PrintedRecord>>>::default(), Arc::<Mutex<Vec<String>>>::default());
        let (into_seen, into_notes) = (Arc::clone(&seen), Arc::clone(&stderr_lines));
        thread::spawn(move || {
            for line in stdout {
                // A killed process may leave an incomplete line, which does not count as printed.
                if let Some(record) = read(&line) {
                    lock(&into_seen).push(record);
                }
            }
        });
        thread::spawn(move || {
            for line in stderr {
                lock(&into_notes).push(String::from_utf8_lossy(&line).into_owned());
            }
        });
        Member { child, seen, stderr_lines }
    }

    /// Returns the records printed so far.
    pub fn seen(&self) -> Vec<PrintedRecord> {
        lock(&self.seen).clone()
    }

    /// Returns the number of records printed so far.
    pub fn count(&self) -> usize {
        lock(&self.seen).len()
    }

    /// Returns when the member printed the first record of this partition after `moment`.
    pub fn first_after(&self, partition: i32, moment: Instant) -> Option<Instant> {
        let seen = lock(&self.seen);
        seen.iter().find(|record| record.partition == partition && record.at > moment).map(|record| record.at)
    }

    /// Returns the longest time without a record of this partition between two moments.
    pub fn longest_gap(&self, partition: i32, from: Instant, to: Instant) -> Duration {
        let seen = lock(&self.seen);
        let of_partition = seen.iter().filter(|record| record.partition == partition);
        let times = of_partition.map(|record| record.at).filter(|at| (from..to).contains(at));
        let (mut last, mut longest) = (from, Duration::ZERO);
        for at in times.chain([to]) {
            longest = longest.max(at.saturating_duration_since(last));
            last = at;
        }
        longest
    }

    /// Returns the lines of standard error.
    pub fn stderr_lines(&self) -> Vec<String> {
        lock(&self.stderr_lines).clone()
    }

    /// Returns whether a line of standard error starts with this text.
    pub fn has_printed_error(&self, begin: &str) -> bool {
        lock(&self.stderr_lines).iter().any(|note| note.starts_with(begin))
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        super::signals::send(&self.child, signal);
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Waits for the end of the process.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            assert!(Instant::now() < deadline, "a member does not stop: {:?}", self.stderr_lines());
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Sends SIGTERM, and waits until the member has left the group.
    #[track_caller]
    pub fn leave(&mut self) {
        self.signal(Signal::TERM);
        let status = self.wait();
        assert!(status.success(), "{status}: {:?}", self.stderr_lines());
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
        if thread::panicking() {
            let stderr_lines = self.stderr_lines();
            let from = stderr_lines.len().saturating_sub(20);
            eprintln!(
                "--- a member printed {} records; its last lines on standard error: {:#?}",
                self.count(),
                &stderr_lines[from..]
            );
        }
    }
}

fn lock<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

fn read(line: &[u8]) -> Option<PrintedRecord> {
    let record: Value = serde_json::from_slice(line).ok()?;
    let value = match &record["value"] {
        Value::String(text) => text.clone().into_bytes(),
        other => {
            let coded = other["base64"].as_str().unwrap_or_default();
            base64::engine::general_purpose::STANDARD.decode(coded).ok()?
        }
    };
    Some(PrintedRecord {
        at: Instant::now(),
        topic: record["topic"].as_str()?.to_owned(),
        partition: record["partition"].as_i64()?.try_into().ok()?,
        offset: record["offset"].as_i64()?,
        value,
    })
}
