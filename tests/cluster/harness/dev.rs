//! A `thalweg dev` process with its own data folder.

use super::all_tiered;
use super::cli::{Cli, program};
use super::failure::{remember_reasons, repeat_reason};
use super::running_command::read_lines;
use super::signals;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Time limit of a start with recovery, even on a slow machine.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// Time limit of a clean stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of bytes of standard error that a failed test prints.
const TAIL_BYTES: u64 = 8 * 1024;

/// A `thalweg dev` and its folder. Dropping it kills the process and deletes the folder.
pub struct Dev {
    // Must be dropped first: the process must end before its folder is deleted.
    running: Option<Running>,
    addr: SocketAddr,
    home: TempDir,
    data_dir: PathBuf,
    variables: Vec<(&'static str, String)>,
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

impl Dev {
    /// Starts it with a new folder and a free port.
    pub fn start() -> Dev {
        let home = tempfile::tempdir().unwrap();
        let data_dir = home.path().join("data");
        Dev::start_with(home, data_dir)
    }

    /// Starts it with `data_dir`, which may be outside `home`. Standard error goes to a file in `home`.
    pub fn start_with(home: TempDir, data_dir: PathBuf) -> Dev {
        Dev::launch_new(home, data_dir, Vec::new())
    }

    /// Starts it with a new folder and this number of worker threads.
    pub fn start_with_threads(threads: usize) -> Dev {
        Dev::start_with_variables(vec![("TOKIO_WORKER_THREADS", threads.to_string())])
    }

    /// Starts it with a new folder and these environment variables.
    pub fn start_with_variables(variables: Vec<(&'static str, String)>) -> Dev {
        let home = tempfile::tempdir().unwrap();
        let data_dir = home.path().join("data");
        Dev::launch_new(home, data_dir, variables)
    }

    fn launch_new(home: TempDir, data_dir: PathBuf, variables: Vec<(&'static str, String)>) -> Dev {
        let mut dev = Dev { running: None, addr: ([127, 0, 0, 1], 0).into(), home, data_dir, variables };
        dev.launch(dev.addr);
        dev
    }

    /// Starts it with a pipe as standard output that nobody reads.
    pub fn start_unread() -> Dev {
        let home = tempfile::tempdir().unwrap();
        let data_dir = home.path().join("data");
        // The test cannot read which port the server selects: choose a free port here.
        let addr = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).unwrap();
        let mut dev = Dev { running: None, addr, home, data_dir, variables: Vec::new() };
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        dev.spawn(addr, writer.into());
        let deadline = Instant::now() + START_TIMEOUT;
        while TcpStream::connect(addr).is_err() {
            assert!(
                dev.is_running() && Instant::now() < deadline,
                "the server is not ready: {}",
                dev.stderr_tail()
            );
            thread::sleep(Duration::from_millis(20));
        }
        dev
    }

    /// Returns the client address.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the data folder.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Creates a command that uses this server.
    pub fn cli(&self, args: &[&str]) -> Cli {
        Cli::new(args).args(["--bootstrap", &self.addr.to_string()])
    }

    /// Creates a command of `thalweg-load` that uses this server.
    pub fn load(&self, args: &[&str]) -> Cli {
        let program = Path::new(env!("CARGO_BIN_EXE_thalweg-load-under-test"));
        Cli::with_program(program, args).args(["--bootstrap", &self.addr.to_string()])
    }

    /// Starts the server again with the same folder. The port may change.
    pub fn restart(&mut self) {
        self.launch(([127, 0, 0, 1], 0).into());
    }

    /// Sets an environment variable for the next start.
    pub fn set_variable(&mut self, name: &'static str, value: &str) {
        self.variables.push((name, value.to_owned()));
    }

    /// Starts the server again with the same folder and port.
    pub fn restart_on_same_port(&mut self) {
        self.launch(self.addr);
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        let mut running = self.running.take().expect("the server runs");
        running.0.kill().unwrap();
        running.0.wait().unwrap();
    }

    /// Stops the process with SIGSTOP. Its connections stay open.
    pub fn freeze(&self) {
        signals::send(&self.running.as_ref().expect("the server runs").0, Signal::STOP);
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        let running = self.running.as_ref().expect("the server runs");
        kill_process(Pid::from_child(&running.0), Signal::TERM).unwrap();
    }

    /// Waits until the process ends.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        let mut running = self.running.take().expect("it runs");
        let deadline = Instant::now() + STOP_TIMEOUT;
        loop {
            if let Some(status) = running.0.try_wait().unwrap() {
                return status;
            }
            assert!(
                Instant::now() < deadline,
                "the server does not stop; standard error:\n{}",
                self.stderr_tail()
            );
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Stops the server cleanly.
    #[track_caller]
    pub fn stop(&mut self) {
        self.terminate();
        let status = self.wait();
        assert!(status.success(), "stopping ended with {status}; standard error:\n{}", self.stderr_tail());
    }

    /// Returns whether the process still runs.
    pub fn is_running(&mut self) -> bool {
        self.running.as_mut().is_some_and(|running| running.0.try_wait().unwrap().is_none())
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.running.as_ref().expect("the server runs").0.id()
    }

    /// Returns the resident memory of the process, in bytes.
    pub fn resident_bytes(&self) -> u64 {
        super::resident_bytes(self.pid())
    }

    /// Returns the last part of standard error.
    pub fn stderr_tail(&self) -> String {
        let Ok(mut file) = File::open(self.stderr_path()) else { return String::new() };
        let len = file.metadata().map_or(0, |meta| meta.len());
        let mut tail = Vec::new();
        drop(file.seek(SeekFrom::Start(len.saturating_sub(TAIL_BYTES))));
        drop(file.read_to_end(&mut tail));
        String::from_utf8_lossy(&tail).into_owned()
    }

    /// Returns the whole log.
    pub fn log(&self) -> Vec<u8> {
        std::fs::read(self.stderr_path()).unwrap()
    }

    fn stderr_path(&self) -> PathBuf {
        self.home.path().join("stderr")
    }

    fn launch(&mut self, listen: SocketAddr) {
        let stdout = self.spawn(listen, Stdio::piped()).take().expect("standard output is piped");
        let stdout = read_lines(stdout);
        let first = stdout.recv_timeout(START_TIMEOUT);
        // Keep reading, so that later output does not fail.
        thread::spawn(move || stdout.iter().for_each(drop));
        let text = first.as_ref().map(|line| String::from_utf8_lossy(line).into_owned());
        match text.as_deref().map(|line| line.strip_prefix("ready on ").map(str::parse)) {
            Ok(Some(Ok(addr))) => self.addr = addr,
            other => {
                panic!(
                    "expected `ready on HOST:PORT`, got {other:?}; standard error:\n{}",
                    self.stderr_tail()
                )
            }
        }
        all_tiered::set_brokers(vec![self.addr.to_string()]);
    }

    fn spawn(&mut self, listen: SocketAddr, stdout: Stdio) -> &mut Option<ChildStdout> {
        remember_reasons();
        assert!(self.running.is_none(), "the server already runs");
        let stderr = OpenOptions::new().create(true).append(true).open(self.stderr_path()).unwrap();
        let mut command = program();
        command.arg("dev").arg("--data-dir").arg(&self.data_dir).args(["--listen", &listen.to_string()]);
        command.envs(all_tiered::variables(self.home.path()));
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        command.stdin(Stdio::null()).stdout(stdout).stderr(stderr);
        let child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        &mut self.running.insert(Running(child)).0.stdout
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        all_tiered::set_brokers(Vec::new());
        if thread::panicking() {
            eprintln!("last lines of the server's standard error:\n{}", self.stderr_tail());
            repeat_reason();
        }
    }
}
