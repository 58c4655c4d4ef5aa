//! The schema registry. `tools/schema-suites` runs the tests and clients of other projects against it.

mod commands;
mod copies;
mod faults;
mod files;
mod forms;
mod import;
mod json_files;
mod records;
mod rest;
mod times;

use crate::harness::{Cli, Output};
use crate::queues::json_of;

/// An Avro schema that differs for each number. All are compatible.
pub fn numbered(number: usize) -> String {
    format!(r#"{{"type":"string","number":{number}}}"#)
}

/// An Avro schema with the fields `id` and `note`.
pub const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"note","type":"string","default":""}]}"#;

/// All values of a topic, as `thalweg consume --decode` prints them.
#[track_caller]
pub fn decoded(cli: Cli, topic: &str) -> Output {
    cli.args(["consume", topic, "--from-beginning", "--until-end", "--decode"]).run().ok()
}

/// Runs `thalweg schema register` with an Avro schema. `cli` is the command without arguments.
pub fn try_register(cli: Cli, subject: &str, schema: &str) -> Output {
    cli.args(["schema", "register", subject, "-", "--format", "avro", "-o", "json"]).input(schema).run()
}

/// The same. Returns the id.
#[track_caller]
pub fn register(cli: Cli, subject: &str, schema: &str) -> i64 {
    serde_json::from_slice::<serde_json::Value>(&try_register(cli, subject, schema).ok().stdout).unwrap()["id"].as_i64().unwrap()
}

/// The text of the schema with an id.
#[track_caller]
fn text_of(cli: Cli, id: i64) -> String {
    json_of(cli.args(["schema", "show", "--id", &id.to_string()]))["schema"].as_str().unwrap().to_owned()
}
