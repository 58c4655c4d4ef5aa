//! Compaction that waits for queues and consumer groups.

use crate::harness::{Cli, Cluster, Dev, Setup, eventually};

/// Nearly every write closes a segment, which is compacted at once. Tombstones expire at once too.
const AT_ONCE: [&str; 4] =
    ["cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0", "delete.retention.ms=1"];

/// Runs a command line at a cluster.
type Commands<'a> = &'a dyn Fn(&[&str]) -> Cli;

fn start() -> Dev {
    Dev::start_with_variables(vec![("THALWEG_CLEANER_BACKOFF", "50ms".to_owned())])
}

fn create(dev: &Dev, topic: &str, configs: &[&str]) {
    let command = dev.cli(&["topic", "create", topic, "--partitions", "1"]);
    command.args(AT_ONCE.iter().chain(configs).flat_map(|config| ["--config", config])).run().ok();
}

fn put(cli: Commands<'_>, topic: &str, key: &str, value: &str) {
    cli(&["produce", topic, "--key", key]).input(format!("{value}\n")).run().ok();
}

fn delete(cli: Commands<'_>, topic: &str, key: &str) {
    cli(&["produce", topic, "--key", key, "--null-value"]).input("\n").run().ok();
}

fn has(cli: Commands<'_>, topic: &str, offset: i64) -> bool {
    let offsets = cli(&["consume", topic, "--until-end", "-f", "%o,"]).run().ok().text();
    offsets.split(',').any(|found| found.trim() == offset.to_string())
}

/// Writes to all topics, because only new records start a compaction, until the first topic has lost a record.
#[track_caller]
fn await_removal(cli: Commands<'_>, topics: &[&str], offset: i64) {
    eventually(&format!("offset {offset} of {} is removed", topics[0]), || {
        for topic in topics.iter().rev() {
            put(cli, topic, "filler", "filler");
        }
        (!has(cli, topics[0], offset)).then_some(())
    });
}

fn health(cli: Commands<'_>) -> String {
    cli(&["cluster", "health"]).run().text()
}

#[test]
#[ignore = "slow"]
fn unfinished_jobs_stay_also_after_a_restart_unless_a_limit_is_reached() {
    let mut dev = start();
    create(&dev, "jobs", &[]);
    create(&dev, "erased", &["max.compaction.lag.ms=100"]);
    create(&dev, "limited", &["retention.queues.max.bytes=1"]);
    for topic in ["jobs", "erased", "limited"] {
        dev.cli(&["queue", "configure", topic, "--topic", topic]).run().ok();
    }
    for value in ["first", "second"] {
        put(&|args| dev.cli(args), "jobs", "k", value);
    }
    dev.kill();
    dev.restart();

    let cli: Commands<'_> = &|args| dev.cli(args);
    for topic in ["erased", "limited"] {
        put(cli, topic, "k", "first");
        put(cli, topic, "k", "second");
        await_removal(cli, &[topic, "jobs"], 0);
    }
    eventually("the limit is reported", || {
        health(cli)
            .contains("uncompacted records that are kept for the queue limited have reached")
            .then_some(())
    });
    assert_eq!(cli(&["queue", "work", "jobs", "jobs", "-n", "2"]).run().ok().text(), "first\nsecond\n");
    await_removal(cli, &["jobs"], 0);
}

#[test]
#[ignore = "slow"]
fn tombstones_stay_until_a_group_has_read_them_also_after_a_restart() {
    let mut dev = start();
    create(&dev, "table", &["retention.queues.max.bytes=1"]);
    create(&dev, "unread", &[]);
    let read = ["consume", "table", "--group", "monthly", "--until-end", "-f", "%k,"];
    put(&|args| dev.cli(args), "table", "deleted", "value");
    assert!(dev.cli(&read).run().ok().text().contains("deleted"));
    delete(&|args| dev.cli(args), "table", "deleted");
    await_removal(&|args| dev.cli(args), &["table"], 0);
    dev.kill();
    dev.restart();

    let cli: Commands<'_> = &|args| dev.cli(args);
    delete(cli, "unread", "deleted");
    await_removal(cli, &["unread", "table"], 0);
    eventually("the group is named", || {
        put(cli, "table", "filler", "filler");
        health(cli).contains("expired tombstones that are kept for the group monthly").then_some(())
    });
    assert!(cli(&read).run().ok().text().contains("deleted"));
    await_removal(cli, &["table"], 1);
    eventually("the finding is over", || (!health(cli).contains("monthly")).then_some(()));
}

#[test]
#[ignore = "slow"]
fn no_replica_compacts_jobs_while_the_coordinator_is_down() {
    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        coordinators: 1,
        controller_flags: vec!["--offsets-topic-partitions", "2", "--transactions-topic-partitions", "1"],
        broker_flags: vec!["--cleaner-backoff", "50ms"],
        ..Setup::default()
    });
    for topic in ["jobs", "unread"] {
        cluster.create_topic(topic, 1, &AT_ONCE);
    }
    cluster.cli(&["queue", "configure", "q", "--topic", "jobs"]).run().ok();
    let coordinator = cluster.coordinator_ids()[0];
    cluster.coordinator(coordinator).kill();
    for topic in ["jobs", "unread"] {
        for value in ["first", "second", "third"] {
            put(&|args| cluster.cli(args), topic, "k", value);
        }
    }
    eventually("all brokers report that compaction waits", || {
        (health(&|args| cluster.cli(args)).matches("compaction waits").count() == 3).then_some(())
    });
    cluster.coordinator(coordinator).start();
    await_removal(&|args| cluster.cli(args), &["unread", "jobs"], 0);

    let leader = cluster.describe("jobs")[0].leader;
    cluster.broker(leader).stop();
    assert_eq!(cluster.cli(&["queue", "work", "q", "jobs", "-n", "2"]).run().ok().text(), "first\nsecond\n");
}
