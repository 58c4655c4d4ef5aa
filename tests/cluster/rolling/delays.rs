//! Delays and conditions need a feature level. An older broker would ignore them.

use crate::harness::Cluster;
use thalweg_core::metadata::features::DELAYS_LEVEL;

/// Checks that such writes are made if the cluster's level allows it, and are refused if not.
pub fn follow_the_level(cluster: &Cluster, level: u64) {
    cluster.cli(&["topic", "create", "later", "--partitions", "1"]).run().ok();
    for flags in [["--expect-offset", "0"], ["--delay", "1h"]] {
        let written = cluster.cli(&["produce", "later"]).args(flags).input("x\n").run();
        if level < u64::from(DELAYS_LEVEL) {
            written.refused(&["thalweg cluster features upgrade"]);
        } else {
            written.ok();
            cluster.cli(&["delayed", "cancel", "later", "--all"]).run().ok();
        }
    }
    cluster.cli(&["topic", "delete", "later"]).run().ok();
}
