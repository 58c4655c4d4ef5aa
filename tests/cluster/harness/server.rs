//! A server process of a cluster. It can be started, stopped, killed and frozen, and started again with the
//! same arguments.

use super::cli::{Cli, program_in};
use super::running_command::read_lines;
use rustix::process::Signal;
use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::process::{Child, ExitStatus, Stdio};
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant};

/// Time limit of a start with recovery, even on a slow machine.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// Time limit of a clean stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of bytes of standard error that a failed test prints.
const TAIL_BYTES: u64 = 8 * 1024;

/// A server, running or not. Dropping it kills the process.
pub struct Server {
    name: String,
    namespace: Option<String>,
    args: Vec<String>,
    stderr: PathBuf,
    running: Option<Running>,
    /// Program to run instead of the program under test.
    program: Option<PathBuf>,
    variables: Vec<(String, String)>,
}

struct Running {
    child: Child,
    stdout: Option<Receiver<Vec<u8>>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

impl Server {
    /// Creates a server without starting it. Standard error is appended to the file `stderr`.
    pub fn new(name: &str, namespace: Option<&str>, args: Vec<String>, stderr: PathBuf) -> Server {
        let namespace = namespace.map(str::to_owned);
        Server {
            name: name.to_owned(),
            namespace,
            args,
            stderr,
            running: None,
            program: None,
            variables: Vec::new(),
        }
    }

    /// Starts the process without waiting.
    pub fn spawn(&mut self) {
        assert!(self.running.is_none(), "{} already runs", self.name);
        let stderr = OpenOptions::new().create(true).append(true).open(&self.stderr).unwrap();
        let mut command = program_in(self.program.as_deref(), self.namespace.as_deref());
        command
            .args(&self.args)
            .envs(self.variables.iter().cloned())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(stderr);
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let stdout = read_lines(child.stdout.take().expect("standard output is piped"));
        self.running = Some(Running { child, stdout: Some(stdout) });
    }

    /// Waits until the server is ready, and returns the address that it prints.
    #[track_caller]
    pub fn await_ready(&mut self) -> String {
        let running = self.running.as_mut().expect("the server was spawned");
        let stdout = running.stdout.take().expect("this is the first wait");
        let first = stdout.recv_timeout(START_TIMEOUT);
        // Keep reading, so that later output does not fail.
        thread::spawn(move || stdout.iter().for_each(drop));
        let text = first.as_ref().map(|line| String::from_utf8_lossy(line).into_owned());
        match text.as_deref().map(|line| line.strip_prefix("ready on ")) {
            Ok(Some(addr)) => addr.to_owned(),
            other => panic!(
                "{}: expected `ready on HOST:PORT`, got {other:?}; standard error:\n{}",
                self.name,
                self.stderr_tail()
            ),
        }
    }

    /// Starts the server and waits until it is ready.
    #[track_caller]
    pub fn start(&mut self) -> String {
        self.spawn();
        self.await_ready()
    }

    /// Sets the program for the next start. `None`: the program under test.
    pub fn set_program(&mut self, program: Option<PathBuf>) {
        self.program = program;
    }

    /// Sets environment variables for the next start.
    pub fn set_variables(&mut self, variables: Vec<(String, String)>) {
        self.variables = variables;
    }

    /// Waits until the health check on the metrics port succeeds, like a readiness probe.
    #[track_caller]
    pub fn await_health(&self) {
        let flag = self.args.iter().position(|arg| arg == "--metrics-listen");
        let address = flag.map(|at| &self.args[at + 1]).expect("the server has a metrics port");
        let begun = Instant::now();
        loop {
            let answer = Cli::new_in(self.namespace.as_deref(), &["health", address]).run();
            if answer.code == 0 {
                return;
            }
            assert!(begun.elapsed() < START_TIMEOUT, "{} is not ready: {}", self.name, answer.stderr);
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns the value of a flag.
    pub fn flag(&self, flag: &str) -> String {
        let at = self.args.iter().position(|arg| arg == flag);
        self.args[at.unwrap_or_else(|| panic!("{} has no {flag}", self.name)) + 1].clone()
    }

    /// Replaces the value of a flag for the next start.
    pub fn set_flag(&mut self, flag: &str, value: &str) {
        match self.args.iter().position(|arg| arg == flag) {
            Some(at) => self.args[at + 1] = value.to_owned(),
            None => self.args.extend([flag.to_owned(), value.to_owned()]),
        }
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        let mut running = self.running.take().unwrap_or_else(|| panic!("{} does not run", self.name));
        running.child.kill().unwrap();
        running.child.wait().unwrap();
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        let running = self.running.as_ref().unwrap_or_else(|| panic!("{} does not run", self.name));
        super::signals::send(&running.child, signal);
    }

    /// Freezes the process with SIGSTOP. Its connections stay open.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
    }

    /// Continues a frozen process.
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    /// Waits for the end of the process.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        self.wait_within(STOP_TIMEOUT)
    }

    #[track_caller]
    fn wait_within(&mut self, time: Duration) -> ExitStatus {
        let mut running = self.running.take().unwrap_or_else(|| panic!("{} does not run", self.name));
        let deadline = Instant::now() + time;
        loop {
            if let Some(status) = running.child.try_wait().unwrap() {
                return status;
            }
            assert!(
                Instant::now() < deadline,
                "{} does not stop; standard error:\n{}",
                self.name,
                self.stderr_tail()
            );
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Stops the server cleanly.
    #[track_caller]
    pub fn stop(&mut self) {
        self.stop_within(STOP_TIMEOUT);
    }

    /// The same with another time limit.
    #[track_caller]
    pub fn stop_within(&mut self, grace: Duration) {
        self.signal(Signal::TERM);
        let status = self.wait_within(grace);
        assert!(
            status.success(),
            "{}: stopping ended with {status}; standard error:\n{}",
            self.name,
            self.stderr_tail()
        );
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.running.as_ref().unwrap_or_else(|| panic!("{} does not run", self.name)).child.id()
    }

    /// Returns the whole log.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.stderr).unwrap()).into_owned()
    }

    /// Returns the last part of standard error.
    pub fn stderr_tail(&self) -> String {
        let Ok(mut file) = File::open(&self.stderr) else { return String::new() };
        let len = file.metadata().map_or(0, |meta| meta.len());
        let mut tail = Vec::new();
        drop(file.seek(SeekFrom::Start(len.saturating_sub(TAIL_BYTES))));
        drop(file.read_to_end(&mut tail));
        String::from_utf8_lossy(&tail).into_owned()
    }
}
