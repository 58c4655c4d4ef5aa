//! Mirrors between two Thalweg clusters. A test whose name has `mNN` excludes that bug of the list in
//! `docs/internals/hacking.md`. The simulation covers consistency under faults.

mod divergence;
mod failures;
mod features;
mod groups;
mod promotion;
mod records;
mod state;
mod topics;

use crate::harness::{Cli, Cluster, Commands, Dev, Setup, eventually, free_ports};
use serde_json::Value;
use std::ops::Range;

/// A `thalweg dev` whose port for Kafka's protocol stays the same after a restart.
pub struct Site {
    pub dev: Dev,
    /// The address of that port.
    pub kafka: String,
}

impl Site {
    pub fn start() -> Site {
        Site::start_with(&[])
    }

    /// Starts it with further environment variables.
    fn start_with(more: &[(&'static str, &str)]) -> Site {
        Site::start_at(format!("127.0.0.1:{}", free_ports(1)[0]), more)
    }

    fn start_at(kafka: String, more: &[(&'static str, &str)]) -> Site {
        let mut variables = vec![("THALWEG_KAFKA_LISTEN", kafka.clone())];
        variables.extend(more.iter().map(|(name, value)| (*name, (*value).to_owned())));
        Site { dev: Dev::start_with_variables(variables), kafka }
    }

    /// Starts a source with the topic `t`, which has one partition and these settings.
    fn with_topic(settings: &[&str]) -> Site {
        let site = Site::start_with(&[("THALWEG_CLEANER_BACKOFF", "100ms")]);
        let settings = String::from_iter(settings.iter().map(|setting| format!(" -c {setting}")));
        site.ok(&format!("topic create t --partitions 1{settings}"));
        site
    }

    /// Starts another cluster whose mirror `m` copies this one.
    fn mirrored(&self) -> Site {
        let copy = Site::start();
        copy.ok(&format!("mirror create m --from {}", self.kafka));
        copy
    }
}

impl Commands for Site {
    fn command(&self, line: &str) -> Cli {
        self.dev.command(line)
    }
}

/// Starts three brokers with one controller and one coordinator.
fn start_cluster() -> Cluster {
    Cluster::start_with(Setup {
        controllers: 1,
        coordinators: 1,
        controller_flags: vec!["--offsets-topic-partitions=2", "--transactions-topic-partitions=1"],
        broker_flags: vec!["--kafka-listen=127.0.0.1:0"],
        ..Setup::default()
    })
}

/// Lines with these numbers.
fn numbers(numbers: Range<u32>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

/// The output of `consume` for a whole topic, with any further arguments.
#[track_caller]
fn read(server: &impl Commands, arguments: &str) -> String {
    server.ok(&format!("consume --from-beginning --until-end {arguments}"))
}

/// Every field of every record of a topic, in a fixed order. `None` if it cannot be read now.
fn read_exactly(server: &impl Commands, topic: &str) -> Option<Vec<String>> {
    let output = server.command(&format!("consume {topic} --from-beginning --until-end -o json")).run();
    let mut lines = Vec::from_iter(output.text().lines().map(str::to_owned));
    lines.sort();
    (output.code == 0).then_some(lines)
}

/// Waits until a topic has the same records in both clusters.
#[track_caller]
fn await_copy(source: &impl Commands, copy: &impl Commands, topic: &str) {
    let wanted = eventually("the source can be read", || read_exactly(source, topic));
    eventually("the copy equals its source", || read_exactly(copy, topic).filter(|found| *found == wanted));
}

/// Waits until the output of a command has a text, and returns the output.
#[track_caller]
fn await_text(server: &impl Commands, line: &str, wanted: &str) -> String {
    let what = format!("`{line}` shows {wanted:?}");
    eventually(&what, || Some(server.command(line).run().text()).filter(|text| text.contains(wanted)))
}

/// The description of the first topic of the mirror `m`.
#[track_caller]
fn first_topic(copy: &impl Commands) -> Value {
    copy.json("mirror describe m")["topics"][0].take()
}

/// The offset that a group has committed for its first partition.
fn committed(server: &impl Commands, group: &str) -> Option<i64> {
    let output = server.command(&format!("group describe {group} -o json")).run();
    serde_json::from_slice::<Value>(&output.stdout).ok()?["partitions"][0]["current_offset"].as_i64()
}

#[track_caller]
fn await_committed(server: &impl Commands, group: &str, offset: i64) {
    eventually("the offset is copied", || committed(server, group).filter(|found| *found == offset));
}

/// Commits an offset for the topic `t`.
#[track_caller]
fn commit(server: &impl Commands, group: &str, offset: i64) {
    server.ok(&format!("group reset-offsets {group} --topic t --to-offset {offset} --execute"));
}
