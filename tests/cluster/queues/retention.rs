//! Retention that waits for queues.

use super::json_of;
use crate::harness::{Cluster, Dev, Setup, Store, eventually};
use crate::tiered;
use thalweg_proto::v1::OffsetSpec;

/// Creates a topic that a queue reads, with the jobs `a` and `b`. Each has a segment of its own, and expires at once.
fn create(dev: &Dev, topic: &str, queue: &str, configs: &[&str]) {
    let configs = ["retention.ms=1", "segment.ms=1"].iter().chain(configs);
    let command = dev.cli(&["topic", "create", topic, "--partitions", "1"]);
    command.args(configs.flat_map(|config| ["--config", config])).run().ok();
    dev.cli(&["queue", "configure", queue, "--topic", topic]).run().ok();
    for line in ["a\n", "b\n"] {
        dev.cli(&["produce", topic]).input(line).run().ok();
    }
}

#[track_caller]
fn await_offset(dev: &Dev, topic: &str, spec: OffsetSpec, wanted: i64) {
    eventually(&format!("{spec:?} of {topic} is {wanted}"), || {
        (tiered::offset(&dev.addr().to_string(), topic, 0, spec)? == wanted).then_some(())
    });
}

fn health(dev: &Dev) -> String {
    dev.cli(&["cluster", "health"]).run().text()
}

#[test]
#[ignore = "slow"]
fn expired_jobs_stay_on_the_disk_and_in_the_store_until_all_queues_are_done() {
    let store = Store::folder();
    let variables = store.variables().into_iter().map(|(name, value)| (&*name.leak(), value));
    let mut dev = Dev::start_with_variables(variables.collect());
    let waits = "retention.queues=late";
    create(&dev, "local", "quick", &[waits, "remote.storage.enable=false"]);
    create(&dev, "uploaded", "quick", &[waits, "remote.storage.enable=true"]);
    create(&dev, "limited", "idle", &["retention.queues.max.bytes=1"]);
    dev.cli(&["queue", "work", "quick", "local", "uploaded", "--until-end"]).run().ok();
    await_offset(&dev, "uploaded", OffsetSpec::EarliestLocal, 2);
    dev.kill();
    dev.restart();

    eventually("the missing queue and the limit are reported", || {
        let health = health(&dev);
        let missing = health.matches("the queue late, which does not read").count();
        (missing == 2 && health.contains("the queue idle have reached")).then_some(())
    });
    await_offset(&dev, "limited", OffsetSpec::Earliest, 1);

    let rejects_b = ["--", "sh", "-c", "[ $(cat) = a ] || exit 65"];
    dev.cli(&["queue", "work", "late", "local", "uploaded", "--until-end"]).args(rejects_b).run().ok();
    for topic in ["local", "uploaded"] {
        await_offset(&dev, topic, OffsetSpec::Earliest, 1);
    }
    dev.cli(&["queue", "retry", "late"]).run().ok();
    let retried = dev.cli(&["queue", "work", "late", "local", "uploaded", "--until-end"]).run().ok();
    assert_eq!(retried.text(), "b\nb\n");
    for topic in ["local", "uploaded"] {
        await_offset(&dev, topic, OffsetSpec::Earliest, 2);
    }
    let queue = json_of(dev.cli(&["queue", "describe", "late"]));
    assert_eq!([&queue["accepted_total"], &queue["expired_total"]], [4, 0]);
    assert!(!health(&dev).contains("the queue late"));
}

#[test]
#[ignore = "slow"]
fn a_dead_letter_is_not_shortened() {
    let dev = Dev::start();
    let job = "x".repeat(5_000) + "\n";
    dev.cli(&["topic", "create", "t"]).run().ok();
    let small = ["--config", "max.message.bytes=2000", "--config", "compression.type=uncompressed"];
    dev.cli(&["topic", "create", "failed"]).args(small).run().ok();
    dev.cli(&["produce", "t"]).input(job.clone()).run().ok();
    dev.cli(&["queue", "configure", "q", "--dead-letter-topic", "failed"]).run().ok();
    dev.cli(&["queue", "work", "q", "t", "-n", "1"]).args(["--", "sh", "-c", "exit 65"]).run().ok();
    eventually("the problem is shown", || {
        json_of(dev.cli(&["queue", "describe", "q"]))["problem"].as_str().map(drop)
    });
    dev.cli(&["topic", "alter", "failed", "--delete-config", "max.message.bytes"]).run().ok();
    assert_eq!(dev.cli(&["consume", "failed", "--from-beginning", "-n", "1"]).run().ok().text(), job);
}

#[test]
#[ignore = "slow"]
fn jobs_stay_without_a_setting_also_after_a_restart_and_until_their_queue_is_deleted() {
    let store = Store::folder();
    let variables = store.variables().into_iter().map(|(name, value)| (&*name.leak(), value));
    let mut dev = Dev::start_with_variables(variables.collect());
    create(&dev, "local", "q", &["remote.storage.enable=false"]);
    create(&dev, "uploaded", "q", &["remote.storage.enable=true"]);
    create(&dev, "unread", "other", &[]);
    dev.kill();
    dev.restart();
    dev.cli(&["queue", "delete", "other"]).run().ok();
    await_offset(&dev, "unread", OffsetSpec::Earliest, 2);
    await_offset(&dev, "uploaded", OffsetSpec::EarliestLocal, 2);

    for topic in ["local", "uploaded"] {
        assert_eq!(dev.cli(&["queue", "work", "q", topic, "-n", "2"]).run().ok().text(), "a\nb\n");
        await_offset(&dev, topic, OffsetSpec::Earliest, 2);
    }
}

fn await_start(cluster: &Cluster, topic: &str, wanted: i64) {
    eventually(&format!("{topic} starts at {wanted}"), || {
        (tiered::offset(cluster.endpoint(1), topic, 0, OffsetSpec::Earliest)? == wanted).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn retention_needs_no_coordinator_in_a_cluster_that_never_had_one() {
    let cluster = Cluster::start_with(Setup { controllers: 1, brokers: 1, ..Setup::default() });
    cluster.create_topic("t", 1, &["retention.ms=1"]);
    cluster.cli(&["produce", "t"]).input("a\n").run().ok();
    await_start(&cluster, "t", 1);
}

#[test]
#[ignore = "slow"]
fn no_replica_deletes_jobs_while_the_coordinator_is_down() {
    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        coordinators: 1,
        controller_flags: vec!["--offsets-topic-partitions", "2", "--transactions-topic-partitions", "1"],
        ..Setup::default()
    });
    for topic in ["jobs", "unread"] {
        cluster.create_topic(topic, 1, &["retention.ms=1"]);
    }
    cluster.cli(&["queue", "configure", "q", "--topic", "jobs"]).run().ok();
    let coordinator = cluster.coordinator_ids()[0];
    cluster.coordinator(coordinator).kill();
    for topic in ["jobs", "unread"] {
        cluster.cli(&["produce", topic]).input("a\n").run().ok();
    }
    eventually("all brokers report that retention waits", || {
        let health = cluster.cli(&["cluster", "health"]).run().text();
        (health.matches("because queues may need them").count() == 3).then_some(())
    });
    cluster.coordinator(coordinator).start();
    await_start(&cluster, "unread", 1);

    let leader = cluster.describe("jobs")[0].leader;
    cluster.broker(leader).stop();
    assert_eq!(cluster.cli(&["queue", "work", "q", "jobs", "-n", "1"]).run().ok().text(), "a\n");
}

#[test]
#[ignore = "slow"]
fn jobs_stay_if_their_topic_is_restored_before_the_queues_after_a_loss_of_the_controllers() {
    let controller_flags = vec!["--offsets-topic-partitions=2", "--offsets-topic-replication-factor=1"];
    let setup = Setup { controllers: 1, brokers: 1, coordinators: 1, controller_flags, ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    cluster.create_topic("jobs", 1, &["retention.ms=1"]);
    cluster.cli(&["queue", "configure", "q", "--topic", "jobs"]).run().ok();
    cluster.cli(&["produce", "jobs"]).input("a\n").run().ok();
    let cluster_id = cluster.describe_cluster()["cluster_id"].as_str().unwrap().to_owned();
    let coordinator = cluster.coordinator_ids()[0];
    cluster.coordinator(coordinator).kill();
    cluster.controller(1).stop();
    std::fs::remove_dir_all(cluster.controller_dir(1)).unwrap();
    cluster.controller(1).set_flag("--cluster-id", &cluster_id);
    cluster.controller(1).start();
    eventually("the topic is restored, and retention waits", || {
        cluster.cli(&["cluster", "set-aside", "restore", "jobs"]).run();
        let health = cluster.cli(&["cluster", "health"]).run().text();
        let is_restored = cluster.cli(&["topic", "describe", "jobs"]).run().code == 0;
        (is_restored && health.contains("because queues may need them")).then_some(())
    });
    cluster.coordinator(coordinator).start();
    assert_eq!(cluster.cli(&["queue", "work", "q", "jobs", "-n", "1"]).run().ok().text(), "a\n");
}
