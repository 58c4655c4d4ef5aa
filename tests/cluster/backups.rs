//! Restore points and restores. A test whose name has `bNN` excludes that bug of the list in
//! `docs/internals/hacking.md`. The simulation covers consistency under faults.

mod erasure;
mod failures;
mod features;
mod format;
mod histories;
mod records;
mod state;
mod stores;
mod topics;

use crate::harness::{Cli, Cluster, Commands, Dev, Setup, Store};
use serde_json::Value;
use std::path::PathBuf;

/// The environment of brokers that take points in this store, and only on request.
fn variables(store: &Store) -> Vec<(&'static str, String)> {
    let own = [("THALWEG_BACKUP", store.url.clone()), ("THALWEG_BACKUP_INTERVAL", "0s".to_owned())];
    own.into_iter().chain(store.credentials()).collect()
}

/// Starts `thalweg dev` with an empty disk.
fn start(store: &Store) -> Dev {
    start_with(store, &[])
}

/// The same with further variables, which can replace the usual ones.
fn start_with(store: &Store, more: &[(&'static str, &str)]) -> Dev {
    let more = more.iter().map(|(name, value)| (*name, (*value).to_owned()));
    Dev::start_with_variables(variables(store).into_iter().chain(more).collect())
}

/// Starts separate processes with empty disks.
fn start_cluster(store: &Store, brokers: i32, internal_replicas: &'static str) -> Cluster {
    let controller_flags = vec![
        // It would give the internal topics three replicas.
        "--auto-balance=false",
        "--offsets-topic-partitions=3",
        "--offsets-topic-replication-factor",
        internal_replicas,
        "--transactions-topic-replication-factor",
        internal_replicas,
    ];
    let variables = variables(store).into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    Cluster::start_with(Setup {
        controllers: 1,
        brokers,
        coordinators: 1,
        controller_flags,
        variables,
        ..Setup::default()
    })
}

/// Takes a complete point, and returns the output.
#[track_caller]
fn take_point(server: &impl Commands) -> Value {
    server.json("backup create")
}

/// Loses the disk, and restores the newest point of this cluster into a new one.
#[track_caller]
fn replace(store: &Store, old: Dev) -> Dev {
    let cluster = old.json("cluster describe")["cluster_id"].as_str().unwrap().to_owned();
    drop(old);
    let new = start(store);
    new.ok(&format!("backup restore --from-cluster {cluster}"));
    new
}

/// The output of `consume` for a whole topic, with any further arguments.
#[track_caller]
fn read(server: &impl Commands, arguments: &str) -> String {
    server.ok(&format!("consume --from-beginning --until-end {arguments}"))
}

/// Every field of every record of a topic, in a fixed order.
#[track_caller]
fn read_exactly(server: &impl Commands, topic: &str) -> Vec<String> {
    let mut lines = Vec::from_iter(read(server, &format!("{topic} -o json")).lines().map(str::to_owned));
    lines.sort();
    lines
}

/// Works through the topic `jobs` with the queue `q`. A job that lacks the pattern dies.
#[track_caller]
fn finish_jobs(dev: &Dev, pattern: &str) {
    dev.ok("queue configure q --topic jobs --deliveries 1");
    let work = Cli::new(&["queue", "work", "q", "jobs", "--until-end", "--", "grep", pattern]);
    work.env("THALWEG_BOOTSTRAP", &dev.addr().to_string()).run();
}

/// A command that reads the store itself, without a cluster.
fn offline(store: &Store, subcommand: &str) -> Cli {
    let command = Cli::new(&["backup", subcommand, "--from", &store.url]);
    store.credentials().iter().fold(command, |command, (name, value)| command.env(name, value))
}

/// The files of a folder's points or data objects, the oldest first.
fn objects(store: &Store, kind: &str) -> Vec<PathBuf> {
    store.files(|path| path.parent().is_some_and(|folder| folder.ends_with(kind)))
}

/// Lines with these numbers.
fn numbers(numbers: std::ops::Range<u32>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}
