//! Backlogs of ordered queues. The broker's own tests cover stalled readers, because they need a small budget.

use crate::harness::{Cluster, Commands, Setup, eventually};
use crate::metrics::{get, sum_of};
use std::collections::BTreeMap;

const QUEUES: usize = 14;
const JOBS: usize = 50_000;
const KEYS: usize = 500;

/// The ranges in the coordinator, once all queues have scanned ahead.
fn ranges(cluster: &Cluster) -> u64 {
    for number in 0..QUEUES {
        let first = cluster.ok(&format!("queue work q{number} jobs --max-records 1"));
        assert_eq!(first.lines().count(), 1);
    }
    let (_, address) =
        cluster.metrics().iter().find(|(server, _)| server.starts_with("coordinator")).unwrap();
    eventually("the queues scan ahead", || {
        let ranges = sum_of(&get(address), "thalweg_coordinator_queue_ranges", &[]);
        // The partitions share 250,000 ranges, and each scans again when it has less than half of its share.
        (ranges >= 120_000).then_some(ranges)
    })
}

#[test]
#[ignore = "slow"]
fn ordered_queues_share_the_memory_of_their_coordinator_also_after_a_restart() {
    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 1,
        coordinators: 1,
        controller_flags: vec!["--offsets-topic-partitions", "8", "--offsets-topic-replication-factor", "1"],
        metrics: true,
        ..Setup::default()
    });
    cluster.ok("topic create jobs --partitions 5 --replication-factor 1");
    for number in 0..QUEUES {
        cluster.ok(&format!("queue configure q{number} --topic jobs --config share.order.by.key=true"));
    }
    let jobs = String::from_iter((0..JOBS).map(|number| format!("{}:{number}\n", number % KEYS)));
    cluster.write("jobs --key-separator :", &jobs);
    // Alone, each queue would scan all jobs.
    assert!(ranges(&cluster) < 600_000);

    let id = cluster.coordinator_ids()[0];
    cluster.coordinator(id).kill();
    cluster.coordinator(id).start();
    assert!(ranges(&cluster) < 600_000);

    let delivered = cluster.ok(&format!("queue work q{} jobs --max-records 2000", QUEUES - 1));
    assert_eq!(delivered.lines().count(), 2_000);
    let mut last_of_key = BTreeMap::new();
    for number in delivered.lines().map(|line| line.parse::<usize>().unwrap()) {
        let last = last_of_key.insert(number % KEYS, number);
        assert!(last.is_none_or(|last| last + KEYS == number), "{number} follows {last:?}");
    }
}
