//! Tests of the planner: plans are carried out until there is nothing left to do. This file has counts, racks and
//! leaders.

mod disks;
mod generated;
mod load;
mod repair;
mod world;

use super::*;
use crate::balance::{
    BalanceLimits, BrokerUsage, Directory, Loads, Move, Obstacle, Plan, Reason, StuckDrain, Usage,
    leader_imbalance, obstacle, plan,
};
use std::collections::{BTreeMap, BTreeSet};
use world::{GB, MB, Random, World, key, unevenness};

#[test]
fn a_broker_that_joins_gets_its_share_of_replicas_and_leaders() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.create("a", counts(60, 3), 0);
    world.create("b", counts(20, 3), 0);
    assert_eq!(world.plan().moves, []);
    world.start(4, None);
    assert_eq!(world.planned_copies(), 5, "at once, but not more than one broker may get");
    let first = world.plan();
    assert_eq!(world.plan().moves, first.moves, "the same cluster, the same plan");
    world.begin(&first);
    assert_eq!(world.planned_copies(), 0, "they are under way");
    world.catch_up();
    let moved = 5 + world.settle();
    assert!((54..=60).contains(&moved), "a quarter of 240, not more: {moved}");
    for id in 1..=4 {
        assert!((54..=66).contains(&world.replicas(id)), "broker {id} has {} of 240", world.replicas(id));
        assert!((18..=22).contains(&world.preferred(id, "")), "broker {id}");
        assert!((4..=6).contains(&world.preferred(id, "b")), "broker {id}");
    }
    let cluster = &mut world.cluster;
    let of_b = cluster.image.topic("b").unwrap();
    let on_four =
        of_b.partitions.iter().filter(|partition| partition.replicas.contains(&BrokerId(4))).count();
    assert!((10..=20).contains(&on_four), "of each topic its share: {on_four}");
    let partitions = leader_imbalance(&cluster.image, 10);
    assert!(!partitions.is_empty());
    cluster.run(Command::ElectLeaders(ElectLeaders { partitions, unclean: false })).unwrap();
    assert_eq!(leader_imbalance(&cluster.image, 10), []);
    assert!((18..=22).contains(&cluster.image.leaderships_of(BrokerId(4))));
}

#[test]
fn the_limits_bound_a_plan() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.create("a", counts(30, 2), 0);
    world.start(4, None);
    world.limits.max_moves = 2;
    assert_eq!(world.planned_copies(), 2);
    world.limits.automatic = false;
    assert_eq!(world.plan().moves, []);
}

#[test]
fn racks_stay_as_spread_as_they_are() {
    let mut world = World::with_brokers(&[]);
    for (id, rack) in [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c")] {
        world.start(id, Some(rack));
    }
    world.create("a", counts(30, 3), 0);
    world.start(6, Some("a"));
    world.drain(3);
    world.settle();
    assert!(world.partitions().all(|(_, partition)| world.racks(partition) == 3));
    assert_eq!([3, 4, 5].map(|id| world.replicas(id)), [0, 30, 30], "alone in their racks");
    let in_a = [1, 2, 6].map(|id| world.replicas(id));
    assert!(in_a.iter().all(|count| (8..=12).contains(count)), "{in_a:?}");
}

#[test]
fn replicas_spread_at_once_when_a_zone_returns() {
    let mut world = World::with_brokers(&[]);
    for (id, rack) in [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c"), (6, "c")] {
        world.start(id, Some(rack));
    }
    world.create("others", counts(60, 3), 0);
    world.settle();
    world.cluster.fence(5);
    world.cluster.fence(6);
    world.create("orders", counts(6, 3), GB);
    assert_eq!(world.plan().moves, []);
    world.cluster.unfence(5);
    world.cluster.unfence(6);
    world.begun.clear();
    world.step();
    assert_eq!(world.begun.iter().filter(|one| one.reason == Reason::Racks).count(), 6);
    assert!(world.partitions().all(|(_, partition)| world.racks(partition) == 3));
}

#[test]
fn replicas_that_lead_too_often_change_places() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    let same: Vec<&[i32]> = vec![&[1, 2, 3]; 12];
    world.create("a", explicit(&same), 0);
    assert_eq!(world.settle(), 0, "no replica moves");
    for id in 1..=3 {
        assert!((3..=5).contains(&world.preferred(id, "")), "broker {id}");
    }
    assert_eq!(leader_imbalance(&world.cluster.image, 10).len(), 12 - world.preferred(1, ""));
    assert_eq!(leader_imbalance(&world.cluster.image, 100), []);
}

#[test]
fn each_topics_leaders_are_spread_although_the_totals_are_even() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    for (name, replicas) in [("a", [1, 2, 3]), ("b", [2, 3, 1]), ("c", [3, 1, 2])] {
        world.create(name, explicit(&[&replicas[..]; 6]), GB);
    }
    assert_eq!(world.settle(), 0);
    for id in 1..=3 {
        let led = ["a", "b", "c"].map(|name| world.preferred(id, name));
        assert!(led.iter().all(|count| (1..=3).contains(count)), "broker {id} leads {led:?}");
    }
}

#[test]
fn a_partition_that_waits_for_a_dead_broker_does_not_grow() {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    let same: Vec<&[i32]> = vec![&[1, 2, 3]; 12];
    world.create("a", explicit(&same), 0);
    world.cluster.reassign("a", 0, Some(&[1, 2, 4])).unwrap();
    world.cluster.fence(4);
    world.limits.drift_after = std::time::Duration::ZERO;
    let moves = world.plan().moves;
    assert!(!moves.is_empty(), "the others change places");
    assert!(moves.iter().all(|one| one.replicas.len() == 3), "{moves:?}");
}

#[test]
fn a_slow_broker_gets_neither_replicas_nor_leaderships() {
    let mut world = World::with_brokers(&[1, 2, 3, 4, 5]);
    let same: Vec<&[i32]> = vec![&[1, 2]; 12];
    world.create("a", explicit(&same), GB);
    for id in [2, 3] {
        world.loads.brokers.entry(BrokerId(id)).or_default().slow = true;
    }
    world.drain(1);
    world.settle();
    assert_eq!([1, 3].map(|id| world.replicas(id)), [0, 0]);
    assert_eq!(world.preferred(2, ""), 0);
    assert_eq!(crate::balance::avoided_brokers(&world.loads), [BrokerId(2), BrokerId(3)]);
}

#[test]
fn only_replicas_that_can_lead_count_as_imbalance() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.run(create("a", explicit(&[&[1, 2], &[1, 2]]))).unwrap();
    cluster.fence(1);
    assert_eq!(leader_imbalance(&cluster.image, 10), []);
    cluster.unfence(1);
    assert_eq!(leader_imbalance(&cluster.image, 10), [], "it is not in sync");
    cluster.set_isr("a", 1, &[1, 2]);
    assert_eq!(leader_imbalance(&cluster.image, 10), [TopicPartition::new(name("a"), PartitionId(1))]);
    assert_eq!(leader_imbalance(&cluster.image, 50), []);
}
