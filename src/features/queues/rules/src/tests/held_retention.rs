//! Retention that waits for a queue, and new partitions.

use super::*;
use thalweg_types::Offset;
use thalweg_types::retention::{CompactionWork, ExpiredSegment, Hold};

fn needed(world: &World) -> i64 {
    world.queue.needed_offsets(AT.topic).next().unwrap().1.get()
}

#[test]
fn needed_segments_stay_up_to_the_limit() {
    let expired = [10, 20, 30].map(|end| ExpiredSegment { end: Offset(end), bytes: 100 });
    for (needed, max_bytes, delete_before, bytes) in [
        (0, 1_000, None, 300),
        (9, 1_000, None, 300),
        (10, 1_000, Some(10), 200),
        (99, 1_000, Some(30), 0),
        (0, 201, None, 300),
        (0, 200, Some(10), 200),
        (0, 1, Some(20), 100),
    ] {
        let expected = Hold { delete_before: delete_before.map(Offset), bytes };
        assert_eq!(Hold::decide(&expired, Offset(needed), max_bytes), expected, "{needed}, {max_bytes}");
    }
}

#[test]
fn unfinished_jobs_are_compacted_only_above_the_limit_or_when_they_are_overdue() {
    let dirty = [10, 20, 30].map(|end| ExpiredSegment { end: Offset(end), bytes: 100 });
    for (unfinished, overdue_end, max_bytes, end, bytes) in [
        (9, None, 1_000, 0, 300),
        (10, None, 1_000, 10, 200),
        (i64::MAX, None, 1_000, 30, 0),
        (0, None, 200, 10, 200),
        (0, Some(20), 1_000, 20, 100),
        (25, Some(10), 1_000, 20, 100),
    ] {
        let work = CompactionWork {
            dirty: dirty.into(),
            overdue_end: overdue_end.map(Offset),
            tombstones: Vec::new(),
        };
        let hold = work.hold(Offset(unfinished), Offset::ZERO, max_bytes);
        assert_eq!(
            (hold.end, hold.dirty_bytes),
            (Offset(end), bytes),
            "{unfinished}, {overdue_end:?}, {max_bytes}"
        );
    }
}

#[test]
fn unread_tombstones_stay_up_to_the_limit_and_delay_no_compaction() {
    let work = CompactionWork {
        dirty: vec![ExpiredSegment { end: Offset(40), bytes: 5_000 }],
        overdue_end: Some(Offset(40)),
        tombstones: [10, 20, 30].map(|end| ExpiredSegment { end: Offset(end), bytes: 100 }).into(),
    };
    for (unread, max_bytes, from, bytes) in [
        (0, 1_000, 0, 300),
        (15, 1_000, 15, 200),
        (i64::MAX, 1_000, i64::MAX, 0),
        (5, 200, 10, 200),
        (5, 1, 20, 100),
    ] {
        let hold = work.hold(Offset(i64::MAX), Offset(unread), max_bytes);
        assert_eq!(
            (hold.tombstones_from, hold.tombstone_bytes),
            (Offset(from), bytes),
            "{unread}, {max_bytes}"
        );
        assert_eq!(hold.end, Offset(40));
    }
}

#[test]
fn a_record_is_needed_until_it_is_accepted_or_copied() {
    let mut world = World::new(&[(DEAD_LETTER_TOPIC, "failed")]);
    world.append([None; 4]);
    let (lock, _) = world.lock(1, 3);
    assert_eq!(needed(&world), 0);
    world.settle(0..1, lock, Outcome::Accept);
    world.settle(1..2, lock, Outcome::Reject(""));
    world.settle(2..3, lock, Outcome::Release(None, ""));
    world.fail_over();
    assert_eq!(needed(&world), 1);
    let copy = world.copies.pop().unwrap();
    world.queue.copied(&copy, Ok(2), world.now);
    assert_eq!(needed(&world), 2);
    assert_eq!(world.queue.needed_offsets(TopicId([2; 16])).count(), 0);
}

#[test]
fn a_share_group_without_a_dead_letter_topic_is_done_with_a_rejected_record() {
    let mut world = World::of_share_group(&[]);
    world.append([None; 2]);
    let (lock, _) = world.lock(1, 1);
    world.settle(0..1, lock, Outcome::Reject(""));
    assert_eq!(needed(&world), 1);
}

#[test]
fn all_records_are_needed_while_the_log_cannot_be_scanned() {
    let mut world = World::new(&[]);
    world.append([None]);
    let (lock, _) = world.lock(1, 1);
    world.settle(0..1, lock, Outcome::Accept);
    let scan = world.waiting_scan.take().unwrap();
    world.queue.scanned(&scan, Err("no leader".to_owned()), world.now);
    assert_eq!(needed(&world), 0);
    world.run();
    assert_eq!(needed(&world), 1);
}

#[test]
fn new_partitions_of_an_ordered_queue_are_reported_once() {
    for (is_ordered, events) in [("true", 1), ("false", 0)] {
        let mut world = World::new(&[(ORDER_BY_KEY, is_ordered)]);
        world.queue.follow_topics(&Topics(Some((AT.topic, 4))), 10, world.now);
        assert_eq!(world.queue.take_events().len(), events);
    }
}

#[test]
fn dead_records_without_a_copy_are_never_forgotten_and_count_as_expired_if_they_are_deleted() {
    let mut world = World::new(&[]);
    // With a full budget, a partition keeps only 100 other dead ranges.
    world.append(vec![None; 150]);
    world.is_budget_full = true;
    let (lock, _) = world.lock(1, 150);
    world.settle(0..150, lock, Outcome::Reject(""));
    assert_eq!((world.dead().len(), needed(&world)), (150, 0));

    world.log.start = 20;
    world.append([None]);
    world.queue.check_logs();
    world.run();
    assert_eq!(world.dead().len(), 130);
    assert!(world.queue.take_events().iter().any(|(_, event)| matches!(event, Event::Deleted(_))));
}
