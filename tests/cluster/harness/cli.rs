//! Runs commands of the program and waits for their end.

use std::ffi::OsStr;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// Time limit of one command, even on a slow machine.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(90);
/// How often to check whether a process has ended.
const POLL: Duration = Duration::from_millis(5);

/// Returns the path of the program to test.
pub fn program_under_test() -> PathBuf {
    let Some(path) = std::env::var_os("THALWEG_TEST_BINARY") else {
        return PathBuf::from(env!("CARGO_BIN_EXE_thalweg-under-test"));
    };
    let path = from_workspace(Path::new(&path));
    assert!(path.is_file(), "THALWEG_TEST_BINARY: {} is not a file", path.display());
    path
}

/// The program of the last release.
pub fn released_program() -> PathBuf {
    let path = std::env::var_os("THALWEG_OLD_BINARY").expect("THALWEG_OLD_BINARY names a released version");
    from_workspace(Path::new(&path)).canonicalize().expect("THALWEG_OLD_BINARY is a file")
}

/// Resolves a path relative to the workspace root. Cargo runs tests in the package's folder, but users type
/// paths from the root.
pub fn from_workspace(path: &Path) -> PathBuf {
    if path.exists() {
        return path.to_owned();
    }
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the package lies in the workspace").join(path)
}

/// Creates a command for the program, without `THALWEG_` variables of the caller.
pub fn program() -> Command {
    program_in(None, None)
}

/// The same in a network namespace, and for another program if one is given.
pub fn program_in(program: Option<&Path>, namespace: Option<&str>) -> Command {
    let binary = program.map_or_else(program_under_test, Path::to_owned);
    let mut command = match namespace {
        Some(namespace) => {
            let mut command = Command::new("ip");
            command.args(["netns", "exec", namespace]).arg(binary);
            command
        }
        None => Command::new(binary),
    };
    for (name, _) in std::env::vars_os() {
        let name_bytes = name.as_encoded_bytes();
        if name_bytes.starts_with(b"THALWEG_") || name_bytes.starts_with(b"OTEL_") {
            command.env_remove(name);
        }
    }
    command
}

/// A command to run.
pub struct Cli {
    command: Command,
    input: Vec<u8>,
}

impl Cli {
    /// Creates a command with arguments.
    pub fn new(args: &[&str]) -> Cli {
        Cli::new_in(None, args)
    }

    /// The same in a network namespace.
    pub fn new_in(namespace: Option<&str>, args: &[&str]) -> Cli {
        let mut command = program_in(None, namespace);
        command.args(args);
        Cli { command, input: Vec::new() }
    }

    /// Creates a command of another program, such as an older version.
    pub fn with_program(program: &Path, args: &[&str]) -> Cli {
        Cli { command: program_in(Some(program), None), input: Vec::new() }.args(args)
    }

    /// Adds arguments.
    pub fn args(mut self, args: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Cli {
        self.command.args(args);
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: &str, value: &str) -> Cli {
        self.command.env(name, value);
        self
    }

    /// Sets the whole standard input.
    pub fn input(mut self, bytes: impl Into<Vec<u8>>) -> Cli {
        self.input = bytes.into();
        self
    }

    /// Runs the command and waits for its end.
    pub fn run(mut self) -> Output {
        super::empty_disks();
        let shown = format!("{:?}", self.command);
        self.command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = Reaped(self.command.spawn().unwrap_or_else(|error| panic!("{shown}: {error}")));
        let mut stdin = child.0.stdin.take().expect("standard input is piped");
        let input = self.input;
        // A command may end before it has read all input. The write then fails, and the command's output
        // explains why.
        thread::spawn(move || drop(stdin.write_all(&input)));
        let stdout = drain(child.0.stdout.take().expect("standard output is piped"));
        let stderr = drain(child.0.stderr.take().expect("standard error is piped"));
        let deadline = Instant::now() + COMMAND_TIMEOUT;
        let status = loop {
            if let Some(status) = child.0.try_wait().unwrap() {
                break status;
            }
            if Instant::now() > deadline {
                drop(child);
                let stderr = String::from_utf8_lossy(&stderr.join().unwrap()).into_owned();
                panic!("{shown} did not end within {COMMAND_TIMEOUT:?}; its standard error:\n{stderr}");
            }
            thread::sleep(POLL);
        };
        Output {
            shown,
            code: status.code().unwrap_or(-1),
            stdout: stdout.join().unwrap(),
            stderr: String::from_utf8_lossy(&stderr.join().unwrap()).into_owned(),
        }
    }
}

/// Kills the process if the test fails.
struct Reaped(Child);

impl Drop for Reaped {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

fn drain(mut from: impl Read + Send + 'static) -> thread::JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        drop(from.read_to_end(&mut bytes));
        bytes
    })
}

/// The result of a command.
#[derive(Debug)]
pub struct Output {
    shown: String,
    /// The exit code, or -1 if a signal ended the command.
    pub code: i32,
    /// Standard output.
    pub stdout: Vec<u8>,
    /// Standard error.
    pub stderr: String,
}

impl Output {
    /// Standard output as text.
    pub fn text(&self) -> String {
        String::from_utf8(self.stdout.clone()).expect("the command prints text")
    }

    /// Checks that the exit code is 0.
    #[track_caller]
    pub fn ok(self) -> Output {
        assert_eq!(self.code, 0, "{}\nstandard error:\n{}", self.shown, self.stderr);
        self
    }

    /// Checks that the exit code is 1, that standard error contains all these words, and that standard output
    /// is empty.
    #[track_caller]
    pub fn refused(self, words: &[&str]) -> Output {
        self.failed(1, words)
    }

    /// Checks that the exit code is 2 and that standard error contains all these words.
    #[track_caller]
    pub fn usage_error(self, words: &[&str]) -> Output {
        self.failed(2, words)
    }

    #[track_caller]
    fn failed(self, code: i32, words: &[&str]) -> Output {
        assert_eq!(self.code, code, "{}\nstandard error:\n{}", self.shown, self.stderr);
        for word in words {
            assert!(
                self.stderr.contains(word),
                "{}: no {word:?} in standard error:\n{}",
                self.shown,
                self.stderr
            );
        }
        self
    }
}
