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
    }
}
