//! Brokers restart with other addresses, as pods do.

use crate::harness::{Cluster, RunningCommand};

const TOPIC: &str = "t";

/// All records have the same key, so the producer talks only to the leader of one partition, which moves
/// last.
#[test]
#[ignore = "slow"]
fn a_producer_finds_brokers_that_have_all_moved() {
    let mut cluster = Cluster::start();
    cluster.create_topic(TOPIC, 3, &[]);
    let bootstrap = cluster.bootstrap();
    let args = ["produce", TOPIC, "--partition", "0", "-o", "json", "--bootstrap", &bootstrap];
    let mut producer = RunningCommand::start(&args);
    assert!(producer.write(b"before\n"));
    producer.line();
    let leader = cluster.describe(TOPIC)[0].leader;
    let mut ids = cluster.broker_ids();
    ids.sort_by_key(|id| *id == leader);
    for id in ids {
        cluster.broker(id).stop();
        cluster.move_broker(id);
        cluster.broker(id).start();
        cluster.await_in_sync(TOPIC);
    }
    for line in 0..10 {
        assert!(producer.write(format!("after {line}\n").as_bytes()));
        producer.line();
    }
    producer.close_stdin();
    assert!(producer.wait().success(), "{}", producer.stderr_text());
    let consume = ["consume", TOPIC, "--partition", "0", "--from-beginning", "--max-records", "11"];
    assert_eq!(cluster.cli(&consume).run().ok().text().lines().count(), 11);
}
