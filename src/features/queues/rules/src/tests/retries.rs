//! Records that come back from a pause, and dead records.

use super::*;

#[test]
fn records_that_fail_together_return_at_different_times() {
    let mut world = World::new(&[(FIRST_PAUSE, "40s")]);
    world.records.extend((0..200).map(|offset| (offset, None)));
    world.log.end = 200;
    let order = world.waiting_scan.take().unwrap();
    let together =
        Scanned { offsets: 0..200, key: None, tenant: NO_TENANT, timestamp: Timestamp(0), record_bytes: 1 };
    let result = ScanResult { records: vec![together], ..world.scan(&order) };
    world.queue.scanned(&order, Ok(result), world.now);
    let (lock, _) = world.lock(1, 200);
    assert!(world.settle(0..200, lock, Outcome::Release(None, "")));
    world.wait(30);
    assert_eq!(world.offsets(1, 200).1, []);
    let mut returned = Vec::new();
    for _ in 0..10 {
        world.wait(1);
        returned.push(world.offsets(1, 200).1.len());
    }
    assert_eq!(returned.iter().sum::<usize>(), 200);
    assert!(returned.iter().all(|count| (1..40).contains(count)), "{returned:?}");
}

#[test]
fn snoozed_records_starve_neither_new_ones_nor_each_other() {
    for pause in [Duration::ZERO, Duration::from_secs(1)] {
        let mut world = World::new(&[]);
        world.append(vec![None; 50]);
        let mut deliveries = [0; 50];
        for _ in 0..160 {
            let (lock, offsets) = world.offsets(1, 1);
            deliveries[offsets[0] as usize] += 1;
            assert!(world.settle(offsets[0]..offsets[0] + 1, lock, Outcome::Snooze(pause)));
            world.wait(1);
        }
        assert!(deliveries.iter().all(|count| *count >= 2), "{deliveries:?}");
    }
}

#[test]
fn more_snoozed_records_than_the_lookahead_do_not_stop_the_scans() {
    const RECORDS: usize = 30_000;
    let mut world = World::new(&[]);
    world.append(vec![None; RECORDS]);
    let mut delivered = BTreeSet::new();
    for _ in 0..100 {
        let (lock, offsets) = world.offsets(1, 1_000);
        for offset in offsets {
            delivered.insert(offset);
            let snooze = Outcome::Snooze(Duration::ZERO);
            world.queue.settle(AT, offset..offset + 1, Owner::Lock(lock), snooze, world.now);
        }
        world.run();
    }
    assert_eq!(delivered.len(), RECORDS);
}

#[test]
fn a_retry_does_not_wait_for_the_backlog() {
    let mut world = World::new(&[]);
    world.append(vec![None; 1_000]);
    let (lock, _) = world.lock(1, 4);
    assert!(world.settle(0..4, lock, Outcome::Release(None, "")));
    world.wait(1);
    assert_eq!(world.offsets(1, 4).1, [0, 1, 4, 5]);
}

#[test]
fn a_reset_keeps_the_dead_records_before_its_offset() {
    let mut world = World::new(&[]);
    world.append(vec![None; 5]);
    let (lock, _) = world.lock(1, 2);
    assert!(world.settle(1..2, lock, Outcome::Reject("")));
    world.queue.reset(AT, 5, world.now);
    world.run();
    world.fail_over();
    assert_eq!((world.dead(), world.summary().start), (vec![1], Some(5)));
    assert_eq!([0, 1, 2].map(|from| world.queue.kept_dead(AT, from)), [1, 1, 0]);
    assert_eq!(world.queue.retry_dead(AT, 0..i64::MAX, world.now), 1);
    assert_eq!(world.lock(1, 10).1, [(1, 1)]);
}

#[test]
fn the_dead_records_of_an_absent_topic_are_still_kept() {
    let mut world = World::new(&[]);
    world.append([None]);
    let (lock, _) = world.lock(1, 1);
    assert!(world.settle(0..1, lock, Outcome::Reject("")));
    world.queue.follow_topics(&Topics(None), 10, world.now);
    assert!(world.queue.served().is_empty());
    assert_eq!(Vec::from_iter(world.queue.partitions()), [AT]);
    assert_eq!(world.queue.kept_dead(AT, 0), 1);
}
