//! The counters of accepted, retried and expired records.

use super::*;

fn expired(world: &World) -> i64 {
    world.summary().totals.expired
}

fn delete_before(world: &mut World, offset: i64) {
    world.log.start = offset;
    world.queue.check_logs();
    world.append([None]);
}

#[test]
fn each_outcome_is_counted_once_and_survives_a_reset_and_a_failover() {
    let mut world = World::new(&[(MAX_DELIVERIES, "2")]);
    world.append(vec![None; 7]);
    let (lock, _) = world.lock(1, 7);
    for _ in 0..2 {
        world.settle(0..3, lock, Outcome::Accept);
        world.settle(3..4, lock, Outcome::Deleted);
        world.settle(4..5, lock, Outcome::Reject(""));
        world.settle(5..6, lock, Outcome::Release(None, ""));
    }
    world.wait(31);
    let (last, offsets) = world.offsets(1, 1);
    assert_eq!(offsets, [6]);
    assert!(world.settle(6..7, last, Outcome::Release(None, "")));
    world.queue.reset(AT, 0, world.now);
    world.run();
    world.fail_over();
    assert_eq!(world.summary().totals, Totals { accepted: 3, retried: 2, expired: 1, skipped: 0 });
    assert_eq!(world.summary().dead_total, 2);
}

#[test]
fn deleted_records_expire_without_a_worker_also_beyond_the_scanned_ones() {
    let mut world = World::new(&[]);
    // These offsets have markers.
    world.log.end = 5;
    world.append(vec![None; 30_000]);
    assert!(world.summary().scanned < 25_005);
    delete_before(&mut world, 25_005);
    assert_eq!(expired(&world), 25_000);
    world.fail_over();
    assert_eq!(expired(&world), 25_000);
}

#[test]
fn accepted_and_running_records_do_not_expire_and_dead_ones_only_without_a_dead_letter() {
    for (settings, expected) in [(&[(DEAD_LETTER_TOPIC, "failed")][..], 2), (&[], 3)] {
        let mut world = World::new(settings);
        world.append(vec![None; 5]);
        let (lock, _) = world.lock(1, 4);
        assert!(world.settle(0..1, lock, Outcome::Accept));
        assert!(world.settle(1..2, lock, Outcome::Reject("")));
        assert!(world.settle(2..3, lock, Outcome::Release(None, "")));
        delete_before(&mut world, 5);
        assert_eq!(expired(&world), expected);
    }
}

#[test]
fn a_reset_to_deleted_records_counts_none_of_them() {
    let mut world = World::new(&[]);
    world.append(vec![None; 5]);
    delete_before(&mut world, 5);
    world.queue.reset(AT, 0, world.now);
    world.run();
    assert_eq!(expired(&world), 5);
}

#[test]
fn a_new_filter_does_not_count_deleted_records_that_were_skipped_also_after_a_failover() {
    let mut world = World::new(&[(FILTER, "old")]);
    // The scan lists no record at these offsets.
    world.log.end = 5;
    world.append([None]);
    delete_before(&mut world, 5);
    world.configure(&[(FILTER, "new")]).unwrap();
    let changes = world.queue.take_changes(world.now);
    world.store(changes);
    world.fail_over();
    assert_eq!(expired(&world), 0);
    assert_eq!(world.offsets(1, 10).1, [5, 6]);
}

#[test]
fn records_that_the_object_store_has_lost_expire() {
    let mut world = World::new(&[]);
    let order = world.waiting_scan.take().unwrap();
    let result = ScanResult { next: 9, lost_records: 9, ..ScanResult::default() };
    assert!(world.queue.scanned(&order, Ok(result), world.now), "the count must be written");
    assert_eq!(expired(&world), 9);
}
