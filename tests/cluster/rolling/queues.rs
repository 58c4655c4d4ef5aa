//! Queues need a feature level that older releases do not have.

use crate::harness::Cluster;
use thalweg_core::metadata::features::QUEUES_LEVEL;

/// Checks that a queue reads the first records of a topic if the cluster's level allows it, and is refused if not.
pub fn follow_the_level(cluster: &Cluster, level: u64, topic: &str) {
    let worked = cluster.cli(&["queue", "work", "workers", topic, "-n", "3"]).run();
    if level < u64::from(QUEUES_LEVEL) {
        worked.refused(&["thalweg cluster features upgrade"]);
    } else {
        assert_eq!(worked.ok().text().lines().count(), 3);
        redrive_one_job(cluster);
    }
}

/// Lets one job die, and checks that a redrive sends back only this one, whatever earlier calls have sent.
fn redrive_one_job(cluster: &Cluster) {
    for topic in ["redriven", "letters"] {
        cluster.cli(&["topic", "create", topic, "--partitions", "1", "--if-not-exists"]).run().ok();
    }
    cluster.cli(&["queue", "configure", "redriving", "--dead-letter-topic", "letters"]).run().ok();
    cluster.cli(&["produce", "redriven"]).input("job\n").run().ok();
    let work = || cluster.cli(&["queue", "work", "redriving", "redriven", "--until-end"]);
    work().args(["--", "sh", "-c", "exit 65"]).run().ok();
    cluster.cli(&["queue", "retry", "redriving", "--from-dead-letter-topic"]).run().ok();
    assert_eq!(work().run().ok().text(), "job\n");
}
