//! The jobs with data that brokers have set aside.

use super::effect::{lacks, shows};
use super::groups::GROUP_AT_START;
use super::records::{IN_TARGET, IN_TOPIC};
use super::scope::Scope;
use super::{Job, Secured, cluster, run};
use crate::transactions::lost_outcomes::lose_controller;

const LIST: &str = "cluster set-aside";

/// The jobs that begin with `TOPIC` and `SOURCE` set aside. The last one restores what the others have left.
pub const JOBS: &[Job] = &[
    ("see set-aside data", |job| job.reads(LIST, "TOPIC")),
    ("list the cluster's problems", |job| job.lists("cluster describe -o json", "set-aside")),
    ("restore a set-aside topic", |job| {
        job.changes("cluster set-aside restore TOPIC", &[lacks(LIST, "TOPIC")]);
        IN_TOPIC.wait(job);
    }),
    ("restore a set-aside topic under a new name", |job| {
        job.changes("cluster set-aside restore SOURCE --as TARGET", &[lacks(LIST, "SOURCE"), IN_TARGET]);
    }),
    ("delete a set-aside topic", |job| {
        job.changes("cluster set-aside delete TOPIC", &[lacks(LIST, "TOPIC")])
    }),
    ("restore all set-aside topics", |job| {
        job.changes("cluster set-aside restore", &[lacks(LIST, "TOPIC")]);
        IN_TOPIC.wait(job);
    }),
];

/// The jobs that begin after the cluster has replaced its lost access data and `__consumer_offsets`.
pub const REPLACED: &[Job] = &[
    ("restore an internal topic under a new name", |job| {
        shows(LIST, "__consumer_offsets").wait(job);
        let restored = shows("topic describe TARGET", "TARGET");
        job.changes("cluster set-aside restore __consumer_offsets --as TARGET", &[restored]);
    }),
    ("restore or delete `@access`", |job| {
        shows("cluster describe", "@access").wait(job);
        job.changes("cluster set-aside restore @access", &[shows("acl list", "user:earlier")]);
    }),
];

#[test]
#[ignore = "slow"]
fn jobs_with_set_aside_topics_need_exactly_their_permissions() {
    let mut secured = Secured::start(&[]);
    let endpoint = secured.dev.addr().to_string();
    let scopes = Vec::from_iter(JOBS.iter().map(|(name, _)| Scope::new(&endpoint, name)));
    for scope in &scopes {
        scope.prepare(&["topic create TOPIC SOURCE", "produce TOPIC", "produce SOURCE"]);
    }
    lose_controller(&mut secured.dev, None);
    shows("cluster describe", "set-aside").wait(&scopes[0]);
    // Internal topics return without a command.
    lacks(LIST, "__consumer_offsets").wait(&scopes[0]);
    run(&endpoint, &[JOBS]);
}

#[test]
#[ignore = "slow"]
fn only_super_users_restore_the_data_of_all_users() {
    let flags = vec!["--offsets-topic-partitions=1", "--offsets-topic-replication-factor=1"];
    let (mut cluster, _files) = cluster::start(flags);
    cluster.new_coordinator(1);
    cluster.coordinator(1).start();
    let earlier = Scope::new(cluster.endpoint(1), REPLACED[0].0);
    earlier.prepare(GROUP_AT_START);
    earlier.prepare(&["acl add earlier read TOPIC"]);
    let cluster_id = cluster.describe_cluster()["cluster_id"].as_str().unwrap().to_owned();
    cluster.coordinator(1).stop();
    cluster.broker(1).stop();
    cluster.controller(1).stop();
    std::fs::remove_dir_all(cluster.controller_dir(1)).unwrap();
    cluster.controller(1).set_flag("--cluster-id", &cluster_id);
    cluster.controller(1).start();

    // The cluster continues on an empty broker, before the broker with the old data returns.
    cluster.join_broker(2, &[]);
    cluster.coordinator(1).start();
    let later = Scope::new(cluster.endpoint(2), REPLACED[1].0);
    later.prepare(GROUP_AT_START);
    later.prepare(&["acl add later read TOPIC"]);
    cluster.broker(1).start();
    run(cluster.endpoint(2), &[REPLACED]);
}
