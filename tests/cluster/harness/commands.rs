//! [`Commands`]: runs commands that are given as one line.

use super::{Cli, Cluster, Dev};
use serde_json::Value;

/// A server for commands whose arguments are separated by spaces.
pub trait Commands {
    /// Creates the command.
    fn command(&self, line: &str) -> Cli;

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.command(line).run().ok().text()
    }

    /// The same with JSON as the output.
    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} -o json"))).unwrap()
    }

    /// Runs `produce` with these arguments.
    #[track_caller]
    fn write(&self, arguments: &str, records: &str) {
        self.command(&format!("produce {arguments}")).input(records).run().ok();
    }

    /// The topics that are deleted, but not purged.
    #[track_caller]
    fn deleted(&self) -> Vec<Value> {
        self.json("topic list --deleted").as_array().unwrap().clone()
    }
}

impl Commands for Dev {
    fn command(&self, line: &str) -> Cli {
        self.cli(&Vec::from_iter(line.split(' ')))
    }
}

impl Commands for Cluster {
    fn command(&self, line: &str) -> Cli {
        self.cli_at(1, &Vec::from_iter(line.split(' ')))
    }
}
