//! Drains, repairs, and moves that cannot finish.

use super::*;

/// The default wait before a repair, in seconds.
const REPAIR_AFTER: u64 = 15 * 60;

fn stuck(world: &mut World, id: i32) -> Option<StuckDrain> {
    world.plan().stuck_drains.remove(&BrokerId(id))
}

fn begin_next(world: &mut World) {
    let planned = world.plan();
    world.begin(&planned);
}

/// The brokers fail, and stay down for this many seconds.
fn fail(world: &mut World, ids: &[i32], seconds: u64) {
    for id in ids {
        world.cluster.fence(*id);
    }
    world.report();
    world.pass(seconds);
}

#[test]
fn a_drained_broker_is_emptied_even_when_it_is_dead() {
    for dead in [false, true] {
        let mut world = World::with_brokers(&[1, 2, 3, 4]);
        world.create("a", counts(40, 3), 0);
        if dead {
            world.cluster.fence(1);
            assert_eq!(world.plan().moves, [], "one that is only fenced may come back");
        }
        world.drain(1);
        world.limits.automatic = false;
        assert_eq!(world.settle(), 30);
        assert!(world.begun.iter().all(|one| one.reason == Reason::Drain(BrokerId(1))));
        assert_eq!([1, 2, 3, 4].map(|id| world.replicas(id)), [0, 40, 40, 40]);
        assert_eq!(world.cluster.image.leaderships_of(BrokerId(1)), 0);
        let drained = world.cluster.broker(1);
        world.cluster.run(Command::UnregisterBroker(drained)).unwrap();
    }
}

#[test]
fn a_broker_that_nobody_can_replace_keeps_what_it_has() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.create("a", counts(4, 3), 0);
    world.create("b", explicit(&[&[1, 2]]), 0);
    world.drain(1);
    world.settle();
    assert_eq!([1, 2, 3].map(|id| world.replicas(id)), [4, 5, 5]);
    world.start(4, None);
    world.settle();
    assert_eq!(world.replicas(1), 0);
}

#[test]
fn what_moves_to_a_broker_that_is_drained_then_moves_on() {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    world.create("a", explicit(&[&[1, 2]]), 0);
    world.cluster.reassign("a", 0, Some(&[1, 3])).unwrap();
    world.drain(3);
    world.cluster.fence(3);
    assert!(world.step());
    assert_eq!(world.replicas(3), 0);
    assert_eq!(world.cluster.image.reassignments().count(), 0);
}

#[test]
fn a_drain_does_not_wait_for_a_target_that_died() {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    world.create("a", explicit(&[&[1, 2]]), 0);
    world.drain(1);
    begin_next(&mut world);
    assert_eq!(world.cluster.replicas("a", 0), "3 2 1 +3 -1", "the place of 1 is given to 3");
    assert_eq!(world.plan().moves, [], "it is on its way");
    world.cluster.fence(3);
    assert!(world.step());
    assert_eq!(world.cluster.replicas("a", 0), "4 2");
}

#[test]
fn a_move_between_brokers_that_stay_waits_for_a_target_that_died() {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    world.create("a", explicit(&[&[1, 2]]), 0);
    world.cluster.reassign("a", 0, Some(&[1, 3])).unwrap();
    world.cluster.fence(3);
    assert_eq!(world.plan().moves, [], "it may come back, and nothing is missing");
    // If another broker of the partition is drained, the partition must not wait for the dead broker.
    world.drain(1);
    while world.step() {}
    assert_eq!(world.replicas(1), 0);
    assert_eq!(world.cluster.image.reassignments().count(), 0);
}

#[test]
fn a_drain_that_cannot_end_says_why() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.create("a", counts(4, 3), 0);
    world.create("b", explicit(&[&[1], &[1]]), 0);
    assert_eq!(stuck(&mut world, 1), None);
    world.drain(1);
    let nowhere = StuckDrain { nowhere_to_go: 4, ..StuckDrain::default() };
    assert_eq!(stuck(&mut world, 1), Some(nowhere));
    world.cluster.fence(1);
    assert_eq!(stuck(&mut world, 1), Some(StuckDrain { offline: 2, ..nowhere }));
    world.cluster.unfence(1);
    world.start(4, None);
    assert_eq!(stuck(&mut world, 1), None);
    // The only broker that could take the replicas dies while it gets them.
    begin_next(&mut world);
    world.cluster.fence(4);
    assert_eq!(stuck(&mut world, 1), Some(nowhere));
}

#[test]
fn a_drain_waits_for_another_broker_only_to_keep_the_minimum_isr() {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    let strict = topic("a", explicit(&[&[1, 2], &[1, 3]]), &[("min.insync.replicas", "2")]);
    world.cluster.run(Command::CreateTopic(strict)).unwrap();
    world.create("b", explicit(&[&[1, 2, 3]]), 0);
    world.cluster.fence(2);
    world.drain(1);
    world.settle();
    let waiting = stuck(&mut world, 1).unwrap();
    assert_eq!(waiting, StuckDrain { waiting: 1, ..StuckDrain::default() });
    assert!(waiting.obstacles()[0].starts_with("1 replica cannot leave: another replica"), "{waiting:?}");
    assert_eq!(world.replicas(1), 1, "the one that waits");
    world.drain(2);
    assert_eq!(stuck(&mut world, 1), None);
    world.settle();
    assert_eq!(world.replicas(1), 0);
}

#[test]
fn a_reassignment_that_cannot_end_says_why() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.run(create("a", explicit(&[&[1]]))).unwrap();
    let told = |cluster: &Cluster| {
        let partition = cluster.image.topic("a").unwrap().partition(PartitionId(0)).unwrap();
        obstacle(&cluster.image, partition)
    };
    cluster.reassign("a", 0, Some(&[2])).unwrap();
    assert_eq!(told(&cluster), None);
    cluster.fence(2);
    assert!(told(&cluster).unwrap().starts_with("broker 2"));
    cluster.fence(1);
    assert!(told(&cluster).unwrap().ends_with("records: 1"));
    cluster.unfence(1);
    cluster.reassign("a", 0, None).unwrap();
    assert_eq!(told(&cluster), None);
}

#[test]
fn a_dead_broker_does_not_stop_the_balancing() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.create("a", counts(24, 3), MB);
    world.cluster.fence(3);
    world.start(4, None);
    world.start(5, None);
    while world.step() {}
    assert_eq!(world.replicas(3), 24, "it may come back");
    assert!([4, 5].iter().all(|id| world.replicas(*id) >= 10));
}

#[test]
fn moves_to_a_broker_that_went_away_do_not_stop_the_others() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.create("a", counts(30, 2), 0);
    world.start(4, None);
    begin_next(&mut world);
    world.cluster.fence(4);
    world.start(5, None);
    world.limits.max_moves = 5;
    assert_eq!(world.planned_copies(), 5);
}

#[test]
fn replicas_of_a_dead_broker_are_rebuilt_after_the_wait() {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    world.create("a", counts(12, 3), GB);
    fail(&mut world, &[4], REPAIR_AFTER - 1);
    assert_eq!(world.plan().moves, []);
    world.pass(1);
    let limits = world.limits;
    world.limits.repair_after = None;
    assert_eq!(world.planned_copies(), 0);
    world.limits = limits;
    assert_eq!(world.plan().moves[0].reason, Reason::Repair(BrokerId(4)));
    world.change_controller();
    assert_eq!(world.planned_copies(), 0, "the wait begins again");
    world.pass(REPAIR_AFTER);
    let lost = world.replicas(4);
    assert_eq!(world.settle(), lost);
    assert_eq!(world.cluster.image.counts().under_replicated, 0);
}

#[test]
fn the_only_holder_of_records_is_never_replaced() {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    world.create("a", explicit(&[&[1], &[1]]), GB);
    world.create("b", explicit(&[&[1, 2]]), GB);
    world.cluster.set_isr("b", 0, &[1]);
    fail(&mut world, &[1], REPAIR_AFTER);
    let planned = world.plan();
    assert_eq!(planned.moves, []);
    let replicas = StuckDrain { offline: 3, ..StuckDrain::default() };
    assert_eq!(planned.obstacles, [Obstacle::RepairStuck { broker: BrokerId(1), replicas }]);
}

#[test]
fn repair_pauses_while_many_brokers_are_down() {
    let mut world = World::with_brokers(&[1, 2, 3, 4, 5, 6]);
    world.create("a", counts(12, 3), GB);
    fail(&mut world, &[5, 6], REPAIR_AFTER);
    let planned = world.plan();
    assert_eq!(planned.moves, []);
    assert_eq!(planned.obstacles, [Obstacle::RepairPaused { down: vec![BrokerId(5), BrokerId(6)] }]);
    world.cluster.unfence(5);
    world.settle();
    assert_eq!(world.replicas(6), 0);
}

#[test]
fn a_stalled_move_is_redirected_and_then_reported() {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    world.create("a", explicit(&[&[1, 2]]), GB);
    world.stalling.extend([3, 4]);
    world.drain(1);
    world.step();
    assert!(!world.step());
    world.pass(300);
    world.step();
    assert_eq!(world.begun[1].reason, Reason::Redirect(BrokerId(3)));
    assert_eq!(world.cluster.replicas("a", 0), "4 2 1 +4 -1");
    assert!(!world.step());
    world.pass(300);
    let partition = TopicPartition::new(name("a"), PartitionId(0));
    assert_eq!(world.plan().obstacles, [Obstacle::Stalled { partition, broker: BrokerId(4) }]);
    world.stalling.remove(&3);
    world.settle();
    assert_eq!(world.cluster.replicas("a", 0), "3 2");
}

#[test]
fn a_stalled_move_without_another_destination_is_cancelled_unless_a_user_began_it() {
    let mut world = World::with_brokers(&[1, 2]);
    world.create("a", explicit(&[&[1]]), GB);
    world.cluster.reassign("a", 0, Some(&[2])).unwrap();
    world.loads.assigned.insert(key("a", 0), world.now);
    world.report();
    world.pass(300);
    let planned = world.plan();
    assert_eq!(planned.moves, []);
    assert_eq!(planned.obstacles[0].name(), "stalled");
    world.loads.assigned.clear();
    begin_next(&mut world);
    assert_eq!(world.cluster.replicas("a", 0), "1");
}
