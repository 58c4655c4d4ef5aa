//! Topics that keep their old records in an object store. A comment above a test names the fault of another system that
//! it excludes.

mod buckets;
mod conditions;
mod histories;
mod lost_objects;
mod offsets;
mod outages;
mod readers;
mod reads;
mod replicas;
mod restore;
mod schemas;
mod settings;
mod transactions;
mod undelete;

use crate::harness::{Api, Cluster, Setup, Store, eventually, segments};
use serde_json::Value;
use std::ops::Range;
use thalweg_proto::v1::{self, OffsetSpec};

/// With these settings, records leave the disks within a second.
pub const AT_ONCE: [&str; 3] =
    ["remote.storage.enable=true", "remote.max.lag.ms=200", "local.retention.ms=1"];

/// A cluster with one controller, one coordinator and a store.
fn setup(store: &Store, brokers: i32) -> Setup {
    Setup {
        controllers: 1,
        brokers,
        coordinators: 1,
        controller_flags: vec![
            // It could undo the moves of a test.
            "--auto-balance",
            "false",
            "--offsets-topic-partitions",
            "2",
            "--transactions-topic-partitions",
            "1",
            "--offsets-topic-replication-factor",
            "1",
            "--transactions-topic-replication-factor",
            "1",
        ],
        variables: store.variables(),
        ..Setup::default()
    }
}

fn start(store: &Store, brokers: i32) -> Cluster {
    Cluster::start_with(setup(store, brokers))
}

/// Creates the topic `t` with one partition.
fn create(cluster: &Cluster, replicas: i32, configs: &[&str]) {
    let create = ["topic", "create", "t", "--partitions", "1", "--replication-factor", &replicas.to_string()];
    cluster.cli(&create).args(configs.iter().flat_map(|config| ["--config", config])).run().ok();
    cluster.await_in_sync("t");
}

/// Changes settings of a topic.
pub fn alter(cluster: &Cluster, topic: &str, configs: &[&str]) {
    cluster
        .cli(&["topic", "alter", topic])
        .args(configs.iter().flat_map(|config| ["--config", config]))
        .run()
        .ok();
}

/// Lines of 1,000 bytes with these numbers.
fn lines(numbers: Range<i64>) -> String {
    numbers.map(|n| format!("{n:0999}\n")).collect()
}

fn produce(cluster: &Cluster, numbers: Range<i64>) {
    cluster.cli(&["produce", "t", "--compression", "none"]).input(lines(numbers)).run().ok();
}

/// Checks that `t` has exactly these lines.
#[track_caller]
fn assert_records(cluster: &Cluster, numbers: Range<i64>) {
    let read = cluster.cli(&["consume", "t", "--from-beginning", "--until-end"]).run().ok().text();
    let first = read.lines().next().map(|line| line.trim_start_matches('0'));
    assert!(
        read == lines(numbers.clone()),
        "{} lines from {first:?} on, and not {numbers:?}",
        read.lines().count()
    );
}

/// Asks a broker for an offset. `None` after an error.
pub fn offset(endpoint: &str, topic: &str, partition: i32, spec: OffsetSpec) -> Option<i64> {
    let wanted = v1::ListOffsetsPartition {
        topic: topic.to_owned(),
        partition,
        spec: spec.into(),
        ..Default::default()
    };
    let ask = async {
        let request = v1::ListOffsetsRequest { partitions: vec![wanted], ..Default::default() };
        let result =
            Api::at(endpoint).await.consumer.list_offsets(request).await.ok()?.into_inner().results.pop()?;
        result.error.is_none().then_some(result.offset)
    };
    // On its own thread, because the caller may have a runtime.
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(ask);
    std::thread::scope(|scope| scope.spawn(run).join().unwrap())
}

/// An offset of `t`, as broker 1 answers.
#[track_caller]
fn offset_of(cluster: &Cluster, spec: OffsetSpec) -> i64 {
    eventually("the offset is known", || offset(cluster.endpoint(1), "t", 0, spec))
}

#[track_caller]
fn await_offset(cluster: &Cluster, spec: OffsetSpec, wanted: i64) {
    eventually(&format!("{spec:?} is {wanted}"), || (offset_of(cluster, spec) == wanted).then_some(()));
}

/// Waits until only the store has the records of a partition of `t`.
#[track_caller]
fn await_empty_disk(endpoint: &str, partition: i32) {
    let of = |spec| offset(endpoint, "t", partition, spec);
    eventually("all records have left the disk", || {
        (of(OffsetSpec::Latest)? == of(OffsetSpec::EarliestLocal)?).then_some(())
    });
}

/// Waits until no broker has records of `t` on its disk. Each broker must have a replica.
#[track_caller]
fn await_empty_disks(cluster: &Cluster) {
    await_empty_disk(cluster.endpoint(1), 0);
    let files = || cluster.broker_ids().into_iter().flat_map(|id| segments(&cluster.broker_dir(id), "t", 0));
    eventually("the followers have deleted their records", || {
        files().flat_map(std::fs::metadata).all(|file| file.len() == 0).then_some(())
    });
}

/// Waits until `cluster health` reports a problem with these words.
#[track_caller]
fn await_problem(cluster: &Cluster, words: &str) -> String {
    eventually(words, || {
        Some(cluster.cli(&["cluster", "health"]).run().text()).filter(|text| text.contains(words))
    })
}

#[track_caller]
fn await_health(cluster: &Cluster) {
    cluster.cli(&["cluster", "health", "--timeout-ms", "80000"]).run().ok();
}

/// The output of a command as JSON.
#[track_caller]
fn json(cluster: &Cluster, args: &[&str]) -> Value {
    serde_json::from_slice(&cluster.cli(args).args(["-o", "json"]).run().ok().stdout).unwrap()
}

/// Lets the brokers run many rounds of their work, to show that something does not happen.
fn let_rounds_pass(seconds: u64) {
    std::thread::sleep(std::time::Duration::from_secs(seconds));
}

/// The sum of a broker's series with this name.
fn metric(cluster: &Cluster, broker: i32, name: &str) -> f64 {
    let (_, address) =
        cluster.metrics().iter().find(|(process, _)| *process == format!("broker {broker}")).unwrap();
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    std::io::Write::write_all(&mut stream, b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let text = std::io::read_to_string(stream).unwrap();
    let series = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}
