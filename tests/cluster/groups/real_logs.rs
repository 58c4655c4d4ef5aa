//! Three members of a group print real log files once, in a cluster of separate processes. A second group
//! reads all lines again.

use crate::harness::{
    Cluster, Member, Output, assigned, await_group, await_sizes, count_each, eventually, log_like_files,
    split_lines,
};
use std::collections::BTreeSet;

const TOPIC: &str = "logs";

#[test]
#[ignore = "slow"]
fn each_group_reads_every_line_once() {
    let cluster = Cluster::with_groups();
    let bootstrap = cluster.bootstrap();
    cluster.create_topic(TOPIC, 6, &[]);
    let folder = tempfile::tempdir().unwrap();
    let files = log_like_files(folder.path());
    let lines: Vec<Vec<u8>> =
        files.iter().flat_map(|file| split_lines(&std::fs::read(file).unwrap())).collect();

    // The members join before the first record is written.
    let mut members: Vec<Member> = (0..3).map(|_| Member::start(&bootstrap, TOPIC, "first", &[])).collect();
    let group = await_sizes(&bootstrap, "first", &[2, 2, 2]);
    assert_eq!(group["assignor"], "uniform");
    assert!((1..=2).contains(&group["coordinator"]["id"].as_i64().unwrap()), "{group}");
    cluster.cli(&["produce", TOPIC]).args(&files).run().ok();
    let count = || members.iter().map(Member::count).sum::<usize>();
    eventually("every line is printed", || (count() >= lines.len()).then_some(()));
    members.iter_mut().for_each(Member::leave);
    let printed: Vec<_> = members.iter().flat_map(Member::seen).collect();
    let places: BTreeSet<_> = printed.iter().map(|record| (record.partition, record.offset)).collect();
    assert_eq!(places.len(), printed.len(), "a record was printed twice, although all members left cleanly");
    assert_eq!(printed.len(), lines.len());
    assert!(
        count_each(printed.iter().map(|record| &record.value)) == count_each(&lines),
        "the printed lines differ from those that were sent"
    );
    // The producer chooses a random partition for each batch, so a partition may be empty.
    let mut read = BTreeSet::new();
    for member in &members {
        let partitions: BTreeSet<_> = member.seen().iter().map(|record| record.partition).collect();
        assert!(partitions.len() <= 2, "each member read only its own partitions");
        assert!(read.is_disjoint(&partitions), "two members read the same partition");
        read.extend(partitions);
    }

    // All printed records are committed.
    let empty = await_group(&bootstrap, "first", "empty", |group| group["state"] == "empty");
    assert_eq!(empty["lag"], 0, "{empty}");
    assert!(assigned(&empty).is_empty());
    let again = |group: &str, more: &[&str]| -> Output {
        let consume = ["consume", TOPIC, "--group", group, "--auto-offset-reset", "earliest"];
        cluster.cli(&consume).args(["--timeout-ms", "5000"]).args(more).run().ok()
    };
    let count = lines.len().to_string();
    let second = again("second", &["--max-records", &count]);
    assert!(
        count_each(split_lines(&second.stdout)) == count_each(lines),
        "the second group reads everything"
    );
    assert_eq!(again("first", &[]).stdout, b"", "the first group has read everything");
    let both = cluster.cli(&["group", "list"]).run().ok().text();
    assert!(both.contains("first") && both.contains("second"), "{both}");
}
