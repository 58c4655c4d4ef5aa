//! The jobs of a cluster's operator.

use super::effect::{Effect, lacks, shows};
use super::trial::Trial;
use super::{Job, Secured, run};
use crate::access_control::ADMIN_TOKEN;
use crate::harness::{Cluster, Setup, copy_folder, eventually, from_workspace};
use crate::stored_data::unpack;
use std::path::Path;
use tempfile::TempDir;

/// A job that also starts or stops servers.
type ClusterJob = (&'static str, fn(&Trial, &mut Cluster));

const CLUSTER: &str = "cluster describe";
const BALANCER: &str = "cluster balancer";
const TOPIC: &str = "topic describe TOPIC";
const MOVED: Effect = shows(TOPIC, r#""replicas":[2]"#);

/// The jobs that change nothing.
pub const VIEWS: &[Job] = &[
    ("see the brokers' addresses and the cluster's counts", |job| job.reads(CLUSTER, "127.0.0.1")),
    ("see the brokers' details, moves and feature levels", |job| {
        job.lists("broker list -o json", "log_directories");
        job.reads("topic reassign -o json", "[]");
        job.reads("cluster features", "FeatureLevel");
        job.reads("cluster balancer", "State");
    }),
];

/// The jobs that begin below the newest feature level.
pub const UPGRADES: &[Job] = &[("raise the feature level", |job| {
    job.changes("cluster features upgrade --level 20", &[shows("cluster features", r#""level":20"#)]);
})];

/// The jobs that need separate processes. They run in this order, and begin with brokers 1 and 2.
pub const OPERATIONS: &[ClusterJob] = &[
    ("pause, resume and throttle the balancer", |job, _| {
        job.changes("cluster balancer pause", &[shows(BALANCER, r#""state":"paused""#)]);
        job.changes("cluster balancer resume", &[lacks(BALANCER, r#""state":"paused""#)]);
        job.changes("cluster balancer throttle 1GiB", &[shows(BALANCER, "1073741824")]);
    }),
    // Elections come before moves: after a move, the controller elects the preferred leaders itself.
    ("elect leaders of single partitions, or of the whole cluster", |job, cluster| {
        elect(job, cluster, "topic elect-leaders TOPIC --partition 0");
        elect(job, cluster, "topic elect-leaders");
    }),
    ("elect the leaders of a topic", |job, cluster| elect(job, cluster, "topic elect-leaders TOPIC")),
    ("move single partitions", |job, cluster| {
        place(job, cluster, &[1]);
        job.changes("topic reassign TOPIC --partition 0 --replicas 2", &[MOVED]);
    }),
    ("move a whole topic", |job, cluster| {
        place(job, cluster, &[1]);
        job.changes("topic reassign TOPIC --replicas 2 --wait", &[MOVED]);
    }),
    ("drain and unregister a broker", |job, cluster| {
        job.changes("broker drain 2", &[shows(CLUSTER, r#""draining":true"#)]);
        cluster.broker(2).stop();
        shows(CLUSTER, r#""fenced":true"#).wait(job);
        job.changes("broker unregister 2", &[lacks(CLUSTER, r#""id":2"#)]);
    }),
    ("remove a coordinator", |job, cluster| {
        cluster.new_coordinator(7);
        cluster.coordinator(7).start();
        cluster.coordinator(7).kill();
        shows(CLUSTER, r#""fenced":true"#).wait(job);
        job.changes("cluster remove-coordinator 7", &[lacks(CLUSTER, r#""id":7"#)]);
    }),
    ("add and remove voters", |job, cluster| {
        let add = format!("cluster add-voter 9@{}", cluster.join_controller(9));
        job.changes(&add, &[shows(CLUSTER, r#""id":9,"voter":true"#)]);
        job.changes("cluster remove-voter 9", &[lacks(CLUSTER, r#""id":9"#)]);
    }),
];

/// Tries a command line that makes the preferred replica of `TOPIC` its leader.
fn elect(job: &Trial, cluster: &Cluster, line: &str) {
    place(job, cluster, &[1, 2]);
    job.prepare(&["topic elect-leaders TOPIC"]);
    place(job, cluster, &[2, 1]);
    job.changes(line, &[shows(TOPIC, r#""leader":2"#)]);
    // With replicas on both brokers, the topic would block the drain.
    job.prepare(&["topic delete TOPIC"]);
}

/// Creates `TOPIC` if necessary, moves it to these replicas, and waits until both brokers know that.
fn place(job: &Trial, cluster: &Cluster, replicas: &[i32]) {
    let list = Vec::from_iter(replicas.iter().map(i32::to_string)).join(",");
    job.prepare(&[&format!("topic create TOPIC --if-not-exists --replication-factor {}", replicas.len())]);
    job.repeat(&format!("topic reassign TOPIC --replicas {list} --wait"));
    for broker in [1, 2] {
        eventually("the move is complete", || {
            let state = cluster.cli_at(broker, &["topic", "describe", &job.expand("TOPIC")]).run().text();
            let is_complete = state.contains(&format!("Replicas: {list}\t")) && !state.contains("Adding");
            (is_complete && state.contains("Offsets")).then_some(())
        });
    }
}

/// Starts one controller and one broker with access control. The folder has the super user's token.
pub fn start(controller_flags: Vec<&'static str>) -> (Cluster, TempDir) {
    let files = tempfile::tempdir().unwrap();
    let token = files.path().join("admin").to_str().unwrap().to_owned();
    std::fs::write(&token, ADMIN_TOKEN).unwrap();
    let setup = Setup {
        controllers: 1,
        brokers: 1,
        controller_flags,
        variables: vec![
            ("THALWEG_ACCESS_CONTROL".to_owned(), "required".to_owned()),
            ("THALWEG_ADMIN_TOKEN_FILE".to_owned(), token.clone()),
        ],
        command_variables: vec![("THALWEG_TOKEN_FILE".to_owned(), token)],
        ..Setup::default()
    };
    (Cluster::start_with(setup), files)
}

#[test]
#[ignore = "slow"]
fn operations_need_exactly_their_permissions() {
    let (mut cluster, _files) = start(vec!["--auto-balance=false", "--leader-balance-interval=0s"]);
    // The users come first, so that the second broker knows them when it is ready.
    let trials = Vec::from_iter(OPERATIONS.iter().map(|(name, _)| Trial::new(cluster.endpoint(1), name)));
    cluster.join_broker(2, &[]);
    for ((_, work), trial) in OPERATIONS.iter().zip(&trials) {
        work(trial, &mut cluster);
    }
}

#[test]
#[ignore = "slow"]
fn an_upgrade_needs_exactly_its_permissions() {
    let released = tempfile::tempdir().unwrap();
    unpack(&from_workspace(Path::new("tests/stored/d9270c01/data.tar.zst")), released.path());
    let mut secured = Secured::start(&[]);
    secured.dev.kill();
    copy_folder(&released.path().join("clean"), secured.dev.data_dir());
    secured.dev.restart();
    run(&secured.dev.addr().to_string(), &[UPGRADES]);
}
