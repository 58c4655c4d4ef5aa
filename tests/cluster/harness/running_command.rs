//! A command that runs while the test sends and reads lines.

use super::cli::{program, program_in};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

/// Time limit for a line or for the end of the command.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running command.
pub struct RunningCommand {
    child: Child,
    stdin: Option<ChildStdin>,
    lines: Receiver<Vec<u8>>,
    stderr: Receiver<Vec<u8>>,
    /// Whether the end of the command was seen. Its last lines may still be on their way.
    has_ended: bool,
}

impl RunningCommand {
    /// Starts the program with arguments.
    pub fn start(args: &[&str]) -> RunningCommand {
        let mut command = program();
        command.args(args);
        RunningCommand::spawn(command)
    }

    /// The same in a network namespace.
    pub fn start_in(namespace: Option<&str>, args: &[&str]) -> RunningCommand {
        let mut command = program_in(None, namespace);
        command.args(args);
        RunningCommand::spawn(command)
    }

    /// The same with environment variables.
    pub fn start_with_env(args: &[&str], vars: &[(&str, &str)]) -> RunningCommand {
        let mut command = program();
        command.args(args).envs(vars.iter().copied());
        RunningCommand::spawn(command)
    }

    /// The same with a limit of open files.
    pub fn start_with_files(files: u32, args: &[&str]) -> RunningCommand {
        let program = program();
        let mut command = Command::new("sh");
        command.args(["-c", "ulimit -n \"$0\" && exec \"$@\"", &files.to_string()]);
        command.arg(program.get_program()).args(args);
        for (name, _) in program.get_envs() {
            command.env_remove(name);
        }
        RunningCommand::spawn(command)
    }

    fn spawn(mut command: Command) -> RunningCommand {
        super::empty_disks();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let stdin = child.stdin.take();
        let lines = read_lines(child.stdout.take().expect("standard output is piped"));
        let stderr = read_lines(child.stderr.take().expect("standard error is piped"));
        RunningCommand { child, stdin, lines, stderr, has_ended: false }
    }

    /// Writes to standard input. Returns false if the command no longer reads.
    pub fn write(&mut self, bytes: &[u8]) -> bool {
        let stdin = self.stdin.as_mut().expect("standard input is open");
        stdin.write_all(bytes).and_then(|()| stdin.flush()).is_ok()
    }

    /// Takes standard input, for use in another thread.
    pub fn take_stdin(&mut self) -> ChildStdin {
        self.stdin.take().expect("standard input is open")
    }

    /// Closes standard input.
    pub fn close_stdin(&mut self) {
        self.stdin = None;
    }

    /// Closes standard output, so that the next write of the command fails.
    pub fn close_stdout(&mut self) {
        self.lines = mpsc::channel().1;
    }

    /// Returns the next line of standard output, without the newline.
    #[track_caller]
    pub fn line(&mut self) -> Vec<u8> {
        match self.line_within(TIMEOUT) {
            Some(line) => line,
            None => panic!("no line on standard output; standard error:\n{}", self.stderr_text()),
        }
    }

    /// Returns the next line, or `None` after the timeout or at the end of the output.
    pub fn line_within(&mut self, timeout: Duration) -> Option<Vec<u8>> {
        self.lines.recv_timeout(timeout).ok()
    }

    /// Returns all remaining lines of standard output.
    pub fn rest_of_lines(&mut self) -> Vec<Vec<u8>> {
        let mut lines = Vec::new();
        while let Some(line) = self.line_within(TIMEOUT) {
            lines.push(line);
        }
        lines
    }

    /// Returns whether the command still runs.
    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        super::signals::send(&self.child, signal);
    }

    /// Waits for the end of the command.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                self.has_ended = true;
                return status;
            }
            assert!(Instant::now() < deadline, "still running; standard error:\n{}", self.stderr_text());
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Returns what the command has written to standard error since the last call.
    pub fn stderr_text(&self) -> String {
        let lines: Vec<_> =
            if self.has_ended { self.stderr.iter().collect() } else { self.stderr.try_iter().collect() };
        String::from_utf8_lossy(&lines.join(&b'\n')).into_owned()
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Reads lines on a separate thread until the pipe ends.
pub fn read_lines(from: impl std::io::Read + Send + 'static) -> Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut from = BufReader::new(from);
        loop {
            let mut line = Vec::new();
            match from.read_until(b'\n', &mut line) {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
            if line.last() == Some(&b'\n') {
                line.pop();
            }
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    receiver
}
