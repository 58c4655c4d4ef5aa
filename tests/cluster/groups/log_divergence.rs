//! Records that a group has read are lost in an unclean election, and other records get their offsets.

use crate::harness::{Cluster, RunningCommand};

const TOPIC: &str = "t";

fn lines(what: &str, count: usize) -> String {
    (0..count).map(|n| format!("{what} {n}\n")).collect()
}

#[test]
#[ignore = "slow"]
fn readers_get_the_records_that_replace_lost_ones() {
    let mut cluster = Cluster::with_groups();
    cluster.cli(&["topic", "create", TOPIC, "--replication-factor", "2"]).run().ok();
    cluster.cli(&["topic", "reassign", TOPIC, "--partition", "0", "--replicas", "1,2", "--wait"]).run().ok();
    cluster.cli(&["topic", "elect-leaders", TOPIC]).run().ok();
    cluster.await_topic(TOPIC, "led by broker 1", |partitions| partitions[0].leader == 1);
    let produce = |cluster: &Cluster, lines: String| {
        cluster.cli(&["produce", TOPIC]).input(lines).run().ok();
    };
    produce(&cluster, lines("kept", 10));
    cluster.broker(2).kill();
    cluster.await_topic(TOPIC, "in sync on broker 1 alone", |partitions| partitions[0].isr == [1]);
    produce(&cluster, lines("lost", 20));
    let bootstrap = cluster.bootstrap();
    let mut running = RunningCommand::start(&[
        "consume",
        TOPIC,
        "--group",
        "h",
        "--from-beginning",
        "--bootstrap",
        &bootstrap,
    ]);
    let consume = ["consume", TOPIC, "--group", "g", "--from-beginning"];
    let read = lines("kept", 10) + &lines("lost", 20);
    assert_eq!(cluster.cli(&consume).args(["--max-records", "30"]).run().ok().text(), read);
    assert_eq!((0..30).map(|_| running.line()).last().unwrap(), b"lost 19");

    cluster.broker(1).kill();
    cluster.broker(2).start();
    cluster.await_topic(TOPIC, "without a leader", |partitions| partitions[0].leader < 0);
    cluster.cli(&["topic", "elect-leaders", TOPIC, "--partition", "0", "--unclean"]).run().ok();
    cluster.await_topic(TOPIC, "led by broker 2", |partitions| partitions[0].leader == 2);
    // Write more records than the number that were read before.
    produce(&cluster, lines("new", 50));
    assert_eq!(cluster.cli(&consume).args(["--max-records", "50"]).run().ok().text(), lines("new", 50));
    // This consumer has run all the time.
    for n in 0..50 {
        assert_eq!(running.line(), format!("new {n}").into_bytes());
    }
}
