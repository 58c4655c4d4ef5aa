//! [`Scope`]: gives each job its own resources, so that jobs can share a server.

use super::table;
use crate::access_control::ADMIN_TOKEN;
use crate::harness::{Cli, Output, RunningCommand, eventually, within};
use serde_json::Value;
use tempfile::TempDir;
use thalweg_client::{Client, ClientConfig, Token};

/// The words that stand for names in the table, in command lines and in expected output.
const PLACEHOLDERS: [&str; 11] =
    ["TOPIC", "SOURCE", "TARGET", "LETTERS", "GROUP", "QUEUE", "ID", "SUBJECT", "REFERENCE", "USER", "ROLE"];

/// The super user.
pub const ADMIN: &str = "admin";

/// The standard input of every command. It is also a valid value of the Avro schema `"string"`.
const INPUT: &str = "\"hello\"\n";

/// The names and files of one job on one server.
pub struct Scope {
    endpoint: String,
    /// The beginning of the job's names. It is the same on every server.
    prefix: String,
    /// The folder for which `FILES` stands. It has each user's token, in a file with the user's name.
    files: TempDir,
}

impl Scope {
    pub fn new(endpoint: &str, job: &str) -> Scope {
        let prefix = format!("job{}", table::index_of(job));
        let scope = Scope { endpoint: endpoint.to_owned(), prefix, files: tempfile::tempdir().unwrap() };
        scope.write_file(ADMIN, ADMIN_TOKEN);
        scope
    }

    /// Replaces the placeholders in a text: `TOPIC` becomes `job7-topic`.
    pub fn expand(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for word in PLACEHOLDERS {
            text = text.replace(word, &format!("{}-{}", self.prefix, word.to_lowercase()));
        }
        text.replace("FILES", self.files.path().to_str().unwrap())
    }

    /// Writes the file that command lines name as `FILES/name`.
    pub fn write_file(&self, name: &str, content: &str) {
        std::fs::write(self.path(name), content).unwrap();
    }

    fn path(&self, name: &str) -> String {
        self.files.path().join(name).to_str().unwrap().to_owned()
    }

    fn arguments(&self, user: &str, line: &str) -> Vec<String> {
        let mut words = Vec::from_iter(line.split(' ').map(|word| self.expand(word)));
        let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
        words.insert(end, format!("--bootstrap={}", self.endpoint));
        words.insert(end, format!("--token-file={}", self.path(user)));
        words
    }

    /// Runs a command line as a user.
    pub fn run(&self, user: &str, line: &str) -> Output {
        let command = Cli::new(&[]).args(self.arguments(user, line));
        command.env("XDG_CONFIG_HOME", &self.path("config")).input(INPUT).run()
    }

    /// Runs command lines as the super user. They must succeed.
    #[track_caller]
    pub fn prepare(&self, lines: &[&str]) {
        for line in lines {
            self.run(ADMIN, line).ok();
        }
    }

    /// Repeats a command line as the super user until it succeeds, for example after a restart.
    #[track_caller]
    pub fn repeat(&self, line: &str) {
        eventually(line, || (self.run(ADMIN, line).code == 0).then_some(()));
    }

    /// Starts a command line as the super user. Its standard input stays open.
    pub fn start(&self, line: &str) -> RunningCommand {
        let arguments = self.arguments(ADMIN, line);
        let mut command = RunningCommand::start(&Vec::from_iter(arguments.iter().map(String::as_str)));
        assert!(command.write(INPUT.as_bytes()));
        command
    }

    /// Returns the output that the super user gets for a command line.
    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_slice(&self.run(ADMIN, &format!("{line} -o json")).ok().stdout).unwrap()
    }

    /// Runs a program with the SDK as a user.
    pub fn with_client<T>(&self, user: &str, program: impl AsyncFnOnce(Client) -> T) -> T {
        let config = ClientConfig::new([&self.endpoint]).token(Token::from_file(self.path(user)).unwrap());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(within("a program", async { program(Client::connect(config).await.unwrap()).await }))
    }
}
