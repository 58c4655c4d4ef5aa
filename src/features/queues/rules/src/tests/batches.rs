//! Locks for workers that download whole batches.

use super::*;

/// A queue whose partition has batches with these numbers of records.
fn with_batches(settings: &[(&str, &str)], sizes: &[usize]) -> World {
    let mut world = World::new(settings);
    world.whole_batches = true;
    for &size in sizes {
        world.batches.push(world.log.end..world.log.end + size as i64);
        world.append(vec![None; size]);
    }
    world
}

#[test]
fn a_lock_ends_with_a_batch_only_if_the_worker_asks_for_that() {
    let mut world = with_batches(&[], &[600, 10, 10, 1, 1, 10]);
    assert_eq!(world.offsets(1, 1).1, Vec::from_iter(0..600));
    assert_eq!(world.offsets(1, 10).1, Vec::from_iter(600..610));
    assert_eq!(world.offsets(1, 11).1, Vec::from_iter(610..621));
    world.whole_batches = false;
    assert_eq!(world.offsets(1, 3).1, Vec::from_iter(621..624));
    world.whole_batches = true;
    assert_eq!(world.offsets(1, 1).1, Vec::from_iter(624..632));
}

#[test]
fn the_limit_of_locks_applies_within_a_batch() {
    let mut world = with_batches(&[(MAX_LOCKS, "15")], &[10, 10]);
    assert_eq!(world.offsets(1, 12).1, Vec::from_iter(0..15));
    assert!(world.offsets(2, 12).1.is_empty());
}

#[test]
fn a_redelivery_takes_no_records_of_another_batch() {
    let mut world = with_batches(&[], &[10, 10]);
    let (lock, _) = world.offsets(1, 1);
    assert!(world.settle(4..5, lock, Outcome::Return));
    assert_eq!(world.offsets(2, 1).1, [4]);
}
