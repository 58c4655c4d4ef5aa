//! The commands of the older version work with upgraded servers.

use crate::harness::{Cli, Cluster};
use std::path::Path;

const TOPIC: &str = "old-clients";

/// The older program writes and reads: first without markers, then with a marker at the end of the topic,
/// and then with a record after the marker.
pub fn work(cluster: &Cluster, program: &Path) {
    let bootstrap = cluster.bootstrap();
    let old = |args: &[&str]| Cli::with_program(program, args).args(["--bootstrap", &bootstrap]);
    let consume = |flags: &[&str]| old(&["consume", TOPIC]).args(flags).run().ok().text();
    let alone = |count: &str| consume(&["--from-beginning", "--max-records", count]);
    let in_group = |count: &str| consume(&["--group", "old", "--from-beginning", "--max-records", count]);
    cluster.create_topic(TOPIC, 1, &[]);

    old(&["produce", TOPIC]).input("1\n").run().ok();
    assert_eq!(alone("1"), "1\n");
    assert_eq!(in_group("1"), "1\n");

    cluster.cli(&["produce", TOPIC, "--transactional-id", "new"]).input("2\n").run().ok();
    // This reader ends when the marker is written, at offset 2.
    let committed = ["consume", TOPIC, "--from-beginning", "--isolation", "read_committed"];
    cluster.cli(&committed).args(["--max-records", "2"]).run().ok();
    assert_eq!(alone("2"), "1\n2\n");
    assert_eq!(in_group("1"), "2\n");
    // Only the marker is left to read.
    assert_eq!(consume(&["--offset", "2", "--timeout-ms", "5000"]), "");
    assert_eq!(consume(&["--group", "old", "--timeout-ms", "5000"]), "");

    old(&["produce", TOPIC]).input("3\n").run().ok();
    assert_eq!(alone("3"), "1\n2\n3\n");
    assert_eq!(in_group("1"), "3\n");
}
