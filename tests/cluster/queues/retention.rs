//! Retention that waits for queues.

use super::json_of;
use crate::harness::{Dev, Store, eventually};
use crate::tiered;
use thalweg_proto::v1::OffsetSpec;

/// Creates a topic with the jobs `a` and `b`. Each has a segment of its own, and expires at once.
fn create(dev: &Dev, topic: &str, configs: &[&str]) {
    let configs = ["retention.ms=1", "segment.ms=1"].iter().chain(configs);
    let command = dev.cli(&["topic", "create", topic, "--partitions", "1"]);
    command.args(configs.flat_map(|config| ["--config", config])).run().ok();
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
    let waits = "retention.queues=quick,late";
    create(&dev, "local", &[waits, "remote.storage.enable=false"]);
    create(&dev, "uploaded", &[waits, "remote.storage.enable=true"]);
    create(&dev, "limited", &["retention.queues=idle", "retention.queues.max.bytes=1"]);
    dev.cli(&["queue", "configure", "idle", "--topic", "limited"]).run().ok();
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
fn the_letter_of_a_held_job_is_not_shortened() {
    let dev = Dev::start();
    let job = "x".repeat(5_000) + "\n";
    dev.cli(&["topic", "create", "t", "--config", "retention.queues=q"]).run().ok();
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
