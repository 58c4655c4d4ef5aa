//! Bytes and traffic are evened out, at the right time.

use super::*;

/// Two brokers with the same replicas. The leaders with traffic are all on the first one.
fn with_hot_leaders() -> World {
    let mut world = World::with_brokers(&[1, 2]);
    for (name, replicas) in [("a", [1, 2]), ("b", [1, 2]), ("c", [2, 1]), ("d", [2, 1])] {
        world.create(name, explicit(&[&replicas]), GB);
    }
    world.settle();
    world.set_write_rate("a", 0, 10 * MB);
    world.set_write_rate("b", 0, 10 * MB);
    world
}

#[test]
fn a_drift_is_corrected_after_the_wait_and_by_leaders_alone() {
    let mut world = with_hot_leaders();
    assert!(!world.step());
    world.pass(290);
    assert!(!world.step());
    assert!(world.step());
    assert_eq!(world.begun[0].reason, Reason::Traffic(BrokerId(1)));
    assert_eq!(world.settle(), 0);
    assert_eq!(world.traffic(1), world.traffic(2));
}

#[test]
fn a_short_burst_moves_nothing() {
    let mut world = with_hot_leaders();
    for rate in [10 * MB, 0, 10 * MB, 0, 10 * MB] {
        world.set_write_rate("a", 0, rate);
        assert!(!world.step());
        world.pass(200);
    }
}

#[test]
fn a_restart_does_not_make_a_broker_new() {
    let mut world = World::with_brokers(&[1, 2]);
    world.plan();
    world.cluster.fence(2);
    world.create("a", counts(8, 1), GB);
    world.plan();
    world.cluster.unfence(2);
    assert!(!world.step());
    assert_eq!(world.settle(), 4, "after the wait");
}

#[test]
fn a_users_choice_is_kept_for_a_while() {
    let mut world = World::with_brokers(&[1, 2]);
    world.create("a", explicit(&[&[1], &[2]]), GB);
    world.cluster.reassign("a", 1, Some(&[1])).unwrap();
    world.catch_up();
    world.loads.assigned.extend([(key("a", 0), world.now), (key("a", 1), world.now)]);
    assert_eq!(world.settle(), 0);
    world.pass(30 * 60);
    assert_eq!(world.settle(), 1);
}

#[test]
fn new_brokers_get_the_large_partitions_and_not_only_idle_ones() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    for name in ["audit", "billing", "mails", "reports", "signups", "users"] {
        world.create(name, counts(12, 3), 0);
    }
    for name in ["clicks", "events", "logs", "orders"] {
        world.create(name, counts(1, 3), 40 * MB);
        world.set_write_rate(name, 0, MB);
    }
    // The brokers join one after the other.
    for id in 4..=6 {
        world.start(id, None);
        world.step();
    }
    let mut plans = 0;
    while world.step() {
        plans += 1;
    }
    assert!(plans <= 15, "{plans} plans");
    assert_eq!([1, 2, 3, 4, 5, 6].map(|id| world.bytes(id) / MB), [80; 6]);
}

/// No partition of a broker that leads 50 and 33 fits on another broker, so leaders must be exchanged.
#[test]
fn traffic_becomes_even_with_few_busy_partitions() {
    for seed in 0..6 {
        let mut world = World::with_brokers(&[1, 2, 3]);
        for name in ["clicks", "orders", "signups"] {
            let created = topic(name, counts(12, 3), &[]);
            world.cluster.run(Command::CreateTopic(CreateTopic { seed, ..created })).unwrap();
        }
        for partition in 0..12u64 {
            let rates = [
                ("clicks", 100 * MB / (partition / 2 + 2)),
                ("orders", 30 * MB / (partition + 1)),
                ("signups", MB / 10),
            ];
            for (name, write_rate) in rates {
                let usage = Usage { bytes: 100 * write_rate, write_rate, read_rate: 0 };
                world.usage.insert(key(name, partition as i32), usage);
            }
        }
        for id in 4..=6 {
            world.start(id, None);
        }
        while world.step() {}
        let traffic = unevenness((1..=6).map(|id| world.traffic(id)));
        let bytes = unevenness((1..=6).map(|id| world.bytes(id)));
        assert!(traffic <= 1.15 && bytes <= 1.15, "seed {seed}: traffic {traffic:.2}, bytes {bytes:.2}");
    }
}

#[test]
fn a_giant_partition_gets_a_broker_for_itself() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.create("giant", explicit(&[&[1]]), 500 * GB);
    world.create("small", counts(30, 1), 10 * GB);
    world.start(4, None);
    world.settle();
    assert_eq!([1, 2, 3, 4].map(|id| world.bytes(id) / GB), [500, 100, 100, 100]);
    assert!(world.copied_bytes <= 150 * GB, "{} GB", world.copied_bytes / GB);
}

#[test]
fn replicas_that_a_report_only_sums_up_count() {
    let mut world = World::with_brokers(&[1, 2]);
    world.listed = 3;
    world.create("a", counts(60, 1), GB);
    world.start(3, None);
    world.capacities.insert(3, 15 * GB);
    world.settle();
    assert_eq!(world.bytes(3), 10 * GB);
}
