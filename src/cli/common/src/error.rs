//! Errors of commands, and how they are printed.

use std::fmt;
use std::io;
use std::process::ExitCode;
use thalweg_types::ErrorCode;

/// Error of a command: a message and often a hint.
#[derive(Debug)]
pub struct CliError {
    message: String,
    hint: Option<String>,
    exit: u8,
    /// Print nothing: the reader of standard output has closed the pipe.
    quiet: bool,
}

impl CliError {
    /// The request failed or was refused. Exit code 1.
    pub fn failed(message: impl fmt::Display) -> CliError {
        CliError { message: message.to_string(), hint: None, exit: 1, quiet: false }
    }

    /// The arguments are invalid. Exit code 2.
    pub fn usage(message: impl fmt::Display) -> CliError {
        CliError { message: message.to_string(), hint: None, exit: 2, quiet: false }
    }

    /// Adds a hint: what the user can do.
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> CliError {
        self.hint = Some(hint.into());
        self
    }

    /// Adds text to the end of the message.
    #[must_use]
    pub fn with_detail(mut self, detail: impl fmt::Display) -> CliError {
        self.message.push_str(&detail.to_string());
        self
    }

    /// An error while writing to standard output. A closed pipe prints no message, as users of `head` expect.
    pub fn output(error: io::Error) -> CliError {
        let quiet = error.kind() == io::ErrorKind::BrokenPipe;
        CliError { quiet, ..CliError::failed(format_args!("cannot write to standard output: {error}")) }
    }

    /// Fails if a printed list lacks the entries of these partitions of an internal topic.
    pub fn check_shards(topic: &str, missing: &[i32]) -> Result<(), CliError> {
        if missing.is_empty() {
            return Ok(());
        }
        let missing = crate::output::comma(missing);
        let message =
            format!("the list is incomplete: no coordinator serves these partitions of {topic}: {missing}");
        Err(CliError::failed(message).with_hint("see why: thalweg cluster health"))
    }

    /// The answer is no, and the command has printed it. Exit code 1.
    pub fn quiet() -> CliError {
        CliError { message: String::new(), hint: None, exit: 1, quiet: true }
    }

    /// Returns a hint for an error code.
    pub fn hint_for(code: ErrorCode, topic: Option<&str>) -> Option<String> {
        let topic = topic.unwrap_or("TOPIC");
        match code {
            ErrorCode::UnknownTopic => Some(format!(
                "list the topics: thalweg topic list; or create this one: thalweg topic create {topic}"
            )),
            ErrorCode::UnknownPartition => {
                Some(format!("list the partitions: thalweg topic describe {topic}"))
            }
            ErrorCode::TopicAlreadyExists => Some(format!("describe it: thalweg topic describe {topic}")),
            ErrorCode::InvalidConfig => {
                Some("list the settings: thalweg topic describe --all-configs".to_owned())
            }
            ErrorCode::MessageTooLarge => {
                Some(format!("raise the limit: thalweg topic alter {topic} --config max.message.bytes=BYTES"))
            }
            ErrorCode::OffsetConflict => Some("read the records from the expected offset on, and decide again".to_owned()),
            ErrorCode::DelayLimitReached => Some(format!("see what waits: thalweg delayed list {topic}")),
            ErrorCode::InvalidRecord => {
                Some(format!("correct the record; if the topic validates records against the subjects {topic}-value and {topic}-key, thalweg produce writes JSON for them with --encode and --encode-key; for other subjects, add --subject"))
            }
            ErrorCode::IncompatibleFeatureLevel => {
                Some("see which processes are too old, and raise the level: thalweg cluster features".to_owned())
            }
            ErrorCode::ProducerFenced => Some(
                "a later command with this transactional id has replaced this one; to run both, give each its own id"
                    .to_owned(),
            ),
            ErrorCode::TransactionAborted => {
                Some("run the command again with the records that were not committed".to_owned())
            }
            ErrorCode::StorageError => {
                Some("check thalweg cluster health, the free space on the broker's disk, and the broker's log".to_owned())
            }
            ErrorCode::Unauthenticated => Some(
                "log in with `thalweg login`, set a token with --token-file, or a client certificate with --tls-cert-file and --tls-key-file".to_owned(),
            ),
            ErrorCode::PermissionDenied => {
                Some("an administrator can allow it: thalweg acl add PRINCIPAL OPERATION RESOURCE".to_owned())
            }
            _ => None,
        }
    }

    /// Prints the error to standard error and returns the exit code.
    pub fn report(self) -> ExitCode {
        self.print();
        ExitCode::from(self.exit)
    }

    /// Prints the error and its hint to standard error.
    pub fn print(&self) {
        if !self.quiet {
            eprintln!("error: {}", self.message);
            if let Some(hint) = &self.hint {
                eprintln!("hint: {hint}");
            }
        }
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
