//! Killed workers and servers.

use super::{Queue, await_counts, json_of, start};
use crate::harness::{Api, Cluster, Dev, eventually};
use std::collections::BTreeSet;
use thalweg_proto::v1::Outcome;
use thalweg_types::queue::settings::{DEAD_LETTER_TOPIC, FIRST_PAUSE, LOCK_DURATION};

#[test]
#[ignore = "slow"]
fn a_record_that_kills_every_worker_dies_alone() {
    let healthy = Vec::from_iter((0..24).map(|n| n.to_string()));
    let dev = start(&format!("{}\npoison\n{}\n", healthy[..12].join("\n"), healthy[12..].join("\n")));
    dev.cli(&["topic", "create", "failed"]).run().ok();
    dev.cli(&["queue", "configure", "q", "--lock", "1s", "--pause", "0", "--dead-letter-topic", "failed"])
        .run()
        .ok();
    let folder = tempfile::tempdir().unwrap();
    // The jobs take longer than the poison needs, so each kill loses the locks of all neighbours too.
    let script = r#"v=$(cat); [ $v != poison ] || exec kill -9 $PPID; sleep 0.2; touch "$0/$v""#;
    let work = || {
        dev.cli(&["queue", "work", "q", "t", "-j", "8", "--until-end"])
            .args(["--", "sh", "-c", script])
            .args([folder.path()])
            .run()
            .code
    };
    std::thread::scope(|scope| {
        for _ in 0..2 {
            // A supervisor starts the worker again after each kill.
            scope.spawn(|| assert!((0..6).any(|_| work() == 0)));
        }
    });
    await_counts(&dev, [0, 0, 0, 1]);
    assert_eq!(
        dev.cli(&["consume", "failed", "--from-beginning", "--until-end"]).run().ok().text(),
        "poison\n"
    );
    let done = std::fs::read_dir(folder.path())
        .unwrap()
        .map(|file| file.unwrap().file_name().into_string().unwrap());
    assert_eq!(BTreeSet::from_iter(done), BTreeSet::from_iter(healthy));
}

/// Leaves the first four records accepted, released, locked and dead. Returns what the survivor must do.
async fn begin(queue: &Queue) -> impl AsyncFnOnce(&Queue) + use<> {
    queue.configure(&[(FIRST_PAUSE, "0"), (LOCK_DURATION, "1h")]).await;
    let held = queue.expect(&["accepted", "released", "locked", "dead"]).await;
    for (index, outcome) in [(0, Outcome::Accept), (1, Outcome::Release), (3, Outcome::Reject)] {
        queue.settle(&held[index], outcome).await.unwrap();
    }
    async move |queue: &Queue| {
        let next = queue.expect(&["released", "new"]).await;
        assert_eq!((next[0].delivery_count, next[1].delivery_count), (2, 1));
        queue.expect_nothing().await;
        queue.accept(&[&next[..], &held[2..3]].concat()).await;
    }
}

const LINES: &str = "accepted\nreleased\nlocked\ndead\nnew\n";

#[tokio::test(flavor = "multi_thread")]
async fn settlements_locks_and_counts_survive_a_kill() {
    let mut dev = start(LINES);
    let go_on = begin(&Queue::at(&Api::connect(&dev).await)).await;
    dev.kill();
    dev.restart();
    go_on(&Queue::at(&Api::connect(&dev).await)).await;
    await_counts(&dev, [0, 0, 0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn they_survive_the_loss_of_the_coordinator_and_the_leader() {
    let mut cluster = Cluster::with_groups();
    cluster.create_topic("t", 1, &[]);
    cluster.cli(&["produce", "t"]).input(LINES).run().ok();
    let leader = cluster.await_in_sync("t")[0].leader;
    let queue = Queue::at(&cluster.api(leader % 3 + 1).await);
    let go_on = begin(&queue).await;
    let coordinator = json_of(cluster.cli(&["queue", "describe", "q"]))["coordinator"].as_i64().unwrap();
    cluster.coordinator(coordinator as i32).kill();
    cluster.broker(leader).kill();
    go_on(&queue).await;
    assert_eq!(json_of(cluster.cli(&["queue", "dead", "q"]))[0]["offset"], 3);
}

/// Rejects the first record after its dead-letter topic was deleted.
fn lose_the_dead_letter_topic(dev: &Dev) {
    dev.cli(&["topic", "create", "failed"]).run().ok();
    dev.cli(&["queue", "configure", "q", "--dead-letter-topic", "failed"]).run().ok();
    dev.cli(&["topic", "delete", "failed"]).run().ok();
    dev.cli(&["queue", "work", "q", "t", "-n", "1"]).args(["--", "sh", "-c", "exit 65"]).run().ok();
    eventually("the problem is shown", || {
        json_of(dev.cli(&["queue", "describe", "q"]))["problem"]
            .as_str()
            .filter(|text| text.contains("failed"))
            .map(drop)
    });
}

#[test]
#[ignore = "slow"]
fn a_dead_letter_waits_for_its_topic() {
    let mut dev = start("a\nb\n");
    lose_the_dead_letter_topic(&dev);
    assert_eq!(dev.cli(&["queue", "work", "q", "t", "-n", "1"]).run().ok().text(), "b\n");
    dev.cli(&["queue", "reset", "q", "--to-latest", "--execute"])
        .run()
        .refused(&["wait for their copy", "thalweg queue describe q"]);
    dev.cli(&["queue", "delete", "q"]).run().refused(&["wait for their copy"]);
    dev.kill();
    dev.restart();
    dev.cli(&["topic", "create", "failed", "--config", "cleanup.policy=compact"]).run().ok();
    eventually("a compacted topic gets no letter", || {
        json_of(dev.cli(&["queue", "describe", "q"]))["problem"]
            .as_str()
            .filter(|text| text.contains("compacted"))
            .map(drop)
    });
    dev.cli(&["topic", "alter", "failed", "--config", "cleanup.policy=delete"]).run().ok();
    assert_eq!(dev.cli(&["consume", "failed", "--from-beginning", "-n", "1"]).run().ok().text(), "a\n");
}

#[test]
#[ignore = "slow"]
fn the_problem_of_a_dead_letter_topic_ends_with_its_setting() {
    let dev = start("a\n");
    lose_the_dead_letter_topic(&dev);
    dev.cli(&["queue", "configure", "q", "--unset", DEAD_LETTER_TOPIC]).run().ok();
    assert!(json_of(dev.cli(&["queue", "describe", "q"]))["problem"].is_null());
}
