//! No move fills a disk, and a full disk is relieved.

use super::*;
use crate::balance::{avoided_brokers, check_room, drain_obstacles};

#[test]
fn a_small_disk_gets_only_what_fits_even_if_its_report_is_outdated() {
    let mut world = World::with_brokers(&[1, 2]);
    world.create("a", counts(48, 1), 8 * MB);
    world.start(3, None);
    world.capacities.insert(3, 100 * MB);
    world.report();
    for _ in 0..5 {
        let planned = world.plan_without_new_reports();
        world.begin(&planned);
        world.catch_up();
        world.pass(1);
    }
    assert_eq!(world.bytes(3), 64 * MB);
    world.settle();
    assert_eq!(world.bytes(3), 64 * MB);
}

#[test]
fn no_move_starts_that_its_destination_would_pause() {
    let mut world = World::with_brokers(&[1, 2]);
    world.create("a", explicit(&[&[1]]), GB);
    world.drain(1);
    world.report();
    // Other programs fill this disk.
    let usage = world.loads.brokers.get_mut(&BrokerId(2)).unwrap().usage.as_mut().unwrap();
    usage.directories = vec![Directory { capacity: 320 * GB, free: 10 * GB }];
    let planned = world.plan_without_new_reports();
    assert_eq!(planned.moves, []);
    assert_eq!(planned.stuck_drains[&BrokerId(1)].no_room, 1);
}

#[test]
fn an_added_broker_relieves_a_full_disk() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.create("a", counts(12, 3), 9 * MB);
    world.capacities.insert(3, 100 * MB);
    let leader = world.cluster.image.topic("a").unwrap().partitions[0].leader;
    world.cluster.set_isr("a", 0, &[leader.get()]);
    assert_eq!(world.plan().obstacles, [Obstacle::NoRoom(BrokerId(3))]);
    assert_eq!(avoided_brokers(&world.loads), [BrokerId(3)]);
    world.start(4, None);
    assert_eq!(world.plan().moves[0].reason, Reason::DiskSpace(BrokerId(3)));
    world.settle();
    assert!(world.bytes(3) <= 80 * MB, "{}", world.bytes(3));
    assert_eq!(world.plan().obstacles, []);
    assert_eq!(avoided_brokers(&world.loads), []);
}

#[test]
fn a_drain_stops_before_it_fills_a_disk_and_says_so() {
    let mut world = World::with_brokers(&[1, 2]);
    world.create("a", explicit(&[&[1][..]; 10]), 11 * GB);
    world.capacities.insert(2, 100 * GB);
    world.report();
    assert!(drain_obstacles(&world.cluster.image, &world.loads, world.now)[&BrokerId(1)].contains("75%"));
    world.drain(1);
    assert_eq!(world.settle(), 8);
    assert_eq!(world.plan().stuck_drains[&BrokerId(1)], StuckDrain { no_room: 2, ..StuckDrain::default() });
    world.start(3, None);
    world.report();
    assert_eq!(drain_obstacles(&world.cluster.image, &world.loads, world.now).get(&BrokerId(1)), None);
    world.settle();
    assert_eq!(world.replicas(1), 0);
}

#[test]
fn a_replica_must_fit_on_one_of_a_brokers_disks() {
    let mut world = World::with_brokers(&[1, 2]);
    world.create("a", explicit(&[&[1]]), 150 * GB);
    world.drain(1);
    world.report();
    let usage = world.loads.brokers.get_mut(&BrokerId(2)).unwrap().usage.as_mut().unwrap();
    usage.directories = vec![Directory { capacity: 100 * GB, free: 100 * GB }; 4];
    assert_eq!(world.plan_without_new_reports().stuck_drains[&BrokerId(1)].no_room, 1);
}

#[test]
fn other_programs_files_do_not_keep_a_broker_empty() {
    let mut world = World::with_brokers(&[1]);
    world.create("a", counts(4, 1), GB);
    world.start(2, None);
    world.report();
    let usage = world.loads.brokers.get_mut(&BrokerId(2)).unwrap().usage.as_mut().unwrap();
    usage.directories = vec![Directory { capacity: 1000 * GB, free: 100 * GB }];
    assert_eq!(world.plan_without_new_reports().moves.len(), 2);
    assert_eq!(avoided_brokers(&world.loads), []);
}

#[test]
fn a_move_whose_destination_fills_is_cancelled() {
    let mut world = World::with_brokers(&[1, 2]);
    world.create("a", explicit(&[&[1]]), GB);
    world.cluster.reassign("a", 0, Some(&[2])).unwrap();
    world.capacities.insert(2, 0);
    world.step();
    assert_eq!(world.begun[0].reason, Reason::Redirect(BrokerId(2)));
    assert_eq!(world.cluster.replicas("a", 0), "1");
}

#[test]
fn a_users_moves_are_checked_together() {
    let mut world = World::with_brokers(&[1, 2]);
    world.create("a", explicit(&[&[1][..]; 3]), 40 * GB);
    world.capacities.insert(2, 100 * GB);
    world.report();
    let moves = [0, 1, 2].map(|index| PartitionMove {
        partition: TopicPartition::new(name("a"), PartitionId(index)),
        replicas: Some(vec![BrokerId(2)]),
    });
    assert_eq!(
        check_room(&world.cluster.image, &world.loads, &moves, world.now),
        [None, None, Some(BrokerId(2))]
    );
    assert_eq!(check_room(&world.cluster.image, &Loads::default(), &moves, world.now), [None; 3]);
}

#[test]
fn a_broker_without_reports_gets_replicas_only_from_a_drain_and_after_a_wait() {
    let mut world = World::with_brokers(&[1]);
    world.create("a", counts(4, 1), GB);
    world.silent.insert(2);
    world.start(2, None);
    assert_eq!(world.settle(), 0);
    world.change_controller();
    world.drain(1);
    assert_eq!(world.plan().moves, [], "the report may still arrive");
    world.pass(10);
    assert_eq!(world.planned_copies(), 4);
}
