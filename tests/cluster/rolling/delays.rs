//! Delays and conditions need a feature level. An older broker would ignore them.

use crate::harness::Cluster;
use thalweg_core::metadata::features::{DELAYS_LEVEL, MESSAGE_IDS_LEVEL, RESCHEDULE_LEVEL};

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
    let rescheduled = cluster.cli(&["delayed", "reschedule", "later", "a", "--delay", "1h"]).run();
    assert_eq!(rescheduled.code == 0, level >= u64::from(RESCHEDULE_LEVEL));
    let with_id = cluster.cli(&["produce", "later", "--message-id", "a"]).input("x\n").run();
    assert_eq!(with_id.code == 0, level >= u64::from(MESSAGE_IDS_LEVEL));
    cluster.cli(&["topic", "delete", "later"]).run().ok();
}
