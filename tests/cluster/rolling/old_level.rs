//! A cluster whose feature level was never raised: the controllers raise it to the level at which clients are served.

use super::load::Load;
use super::readers::Readers;
use super::{PARTITIONS, Process, TOPIC, WHOLE_AGAIN_MS, check, order, restart, server_of};
use crate::harness::{
    Cluster, Setup, copy_folder, eventually, fetch_request, from_workspace, program_under_test, refused,
    released_program,
};
use crate::stored_data::unpack;
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use thalweg_proto::v1;
use thalweg_types::ErrorCode;
use thalweg_types::feature_level::MIN_SERVING_LEVEL;
use tonic::Code;

/// The feature level of the first release's stored data.
const STORED_LEVEL: u64 = 2;
/// The cluster id in that data.
const STORED_CLUSTER_ID: &str = "295ba98ab55c00560081a910327d62d6";
const SERVING_LEVEL: u64 = MIN_SERVING_LEVEL as u64;

/// Unpacks the data of the first release, and the output that the release gave for it.
fn unpack_first_release() -> TempDir {
    let home = tempfile::tempdir().unwrap();
    let stored = from_workspace(Path::new("tests/stored/6632d19"));
    unpack(&stored.join("data.tar.zst"), home.path());
    unpack(&stored.join("expected.tar.zst"), home.path());
    home
}

/// Starts controllers with the stored metadata.
fn start_stored_controllers(stored: &Path, program: Option<PathBuf>) -> Cluster {
    let mut cluster = Cluster::start_with(Setup { program, brokers: 0, metrics: true, ..Setup::default() });
    (1..=3).for_each(|id| cluster.controller(id).kill());
    for (id, folder) in [(1, "controller"), (2, "controller-1"), (3, "controller-2")] {
        copy_folder(&stored.join("cluster").join(folder), &cluster.controller_dir(id));
        cluster.controller(id).spawn();
    }
    (1..=3).for_each(|id| drop(cluster.controller(id).await_ready()));
    cluster
}

/// Starts a broker with its stored logs.
fn start_stored_broker(cluster: &mut Cluster, stored: &Path, id: i32) {
    let folder = if id == 0 { "logs".to_owned() } else { format!("logs-{id}") };
    copy_folder(&stored.join("cluster").join(folder), &cluster.broker_dir(id));
    cluster.join_broker(id, &[]);
}

fn start_coordinator(cluster: &mut Cluster, id: i32) {
    cluster.new_coordinator(id);
    cluster.coordinator(id).start();
}

fn level(cluster: &Cluster) -> u64 {
    let output = cluster.cli(&["cluster", "features", "-o", "json"]).run().ok();
    serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()["level"].as_u64().unwrap()
}

fn await_health(cluster: &Cluster) {
    cluster.cli(&["cluster", "health", "--timeout-ms", WHOLE_AGAIN_MS]).run().ok();
}

/// Compares the records of the topic `plain`, which has one partition, with those that the release has shown.
fn check_stored_records(cluster: &Cluster, stored: &Path) {
    let parse = |text: &str| -> Vec<serde_json::Value> {
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let found =
        cluster.cli(&["consume", "plain", "--from-beginning", "--until-end", "-o", "json"]).run().ok();
    let wanted = fs::read_to_string(stored.join("cluster.plain.jsonl")).unwrap();
    assert!(parse(&found.text()) == parse(&wanted), "the records differ");
}

/// Brokers of the previous release could be in the cluster, and would return the stored bytes.
fn check_decoding_is_refused(cluster: &Cluster) {
    let decoding = Some(v1::Decoding { value: v1::DataForm::Payload.into(), ..Default::default() });
    let request = v1::FetchRequest { decoding, ..fetch_request("plain", 0, 0) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let fetched = runtime.block_on(async { cluster.api(0).await.consumer.clone().fetch(request).await });
    refused(fetched, Code::FailedPrecondition, ErrorCode::IncompatibleFeatureLevel);
}

#[test]
#[ignore = "slow"]
fn processes_that_do_not_return_do_not_block_the_raise() {
    let stored = unpack_first_release();
    let mut cluster = start_stored_controllers(stored.path(), None);
    // The metadata also has the brokers 1 and 2, and coordinator 0.
    start_stored_broker(&mut cluster, stored.path(), 0);
    start_coordinator(&mut cluster, 1);
    assert_eq!(level(&cluster), SERVING_LEVEL);

    (1..=2).for_each(|id| start_stored_broker(&mut cluster, stored.path(), id));
    check_stored_records(&cluster, stored.path());
    check_decoding_is_refused(&cluster);
}

#[test]
#[ignore = "slow"]
fn new_controllers_recover_the_topics_of_an_old_level() {
    let stored = unpack_first_release();
    let controller_flags = vec!["--cluster-id", STORED_CLUSTER_ID];
    let mut cluster = Cluster::start_with(Setup { brokers: 0, controller_flags, ..Setup::default() });
    (0..=2).for_each(|id| start_stored_broker(&mut cluster, stored.path(), id));
    eventually("the topic is restored", || {
        (cluster.cli(&["cluster", "set-aside", "restore", "plain"]).run().code == 0).then_some(())
    });
    check_stored_records(&cluster, stored.path());
}

/// The Helm chart restarts all kinds of processes at the same time, so new ones may meet old controllers.
#[test]
#[ignore = "needs a released version in THALWEG_OLD_BINARY"]
fn a_rolling_upgrade_raises_an_old_level_also_if_the_controllers_are_not_first() {
    let stored = unpack_first_release();
    let new = program_under_test();
    let mut cluster = start_stored_controllers(stored.path(), Some(released_program()));
    (0..=2).for_each(|id| start_stored_broker(&mut cluster, stored.path(), id));
    (0..=1).for_each(|id| start_coordinator(&mut cluster, id));
    await_health(&cluster);
    assert_eq!(level(&cluster), STORED_LEVEL);
    cluster.create_topic(TOPIC, PARTITIONS, &[]);
    let readers = Readers::start(&cluster);
    let mut load = Load::start(&cluster.bootstrap());
    load.begin("the upgrade");

    let early = [Process::Broker(2), Process::Coordinator(1)];
    for process in early {
        let server = server_of(&mut cluster, process);
        server.stop();
        server.set_program(Some(new.clone()));
        server.spawn();
        let remedy = format!("cluster features upgrade --level {SERVING_LEVEL}");
        eventually("the process says why it waits", || server.log().contains(&remedy).then_some(()));
    }
    for id in cluster.controller_ids() {
        let server = cluster.controller(id);
        server.stop();
        server.set_program(Some(new.clone()));
        server.start();
        server.await_health();
    }
    for process in early {
        server_of(&mut cluster, process).await_ready();
    }
    await_health(&cluster);
    assert_eq!(level(&cluster), SERVING_LEVEL);
    for process in [Process::Broker(1), Process::Broker(0), Process::Coordinator(0)] {
        restart(&mut cluster, process, Some(&new));
    }

    // A rollback is still possible.
    assert_eq!(level(&cluster), SERVING_LEVEL);
    for process in order(&cluster) {
        restart(&mut cluster, process, Some(&released_program()));
    }
    println!("{}", check(&cluster, load, readers));
    check_stored_records(&cluster, stored.path());
}
