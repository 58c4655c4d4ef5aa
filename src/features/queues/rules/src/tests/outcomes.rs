//! Late acceptances, snoozes, job timeouts and paused queues.

use super::*;
use std::time::Duration;

/// A queue with one record whose first lock has expired, and the id of that lock.
fn with_expired_lock(settings: &[(&str, &str)]) -> (World, u64) {
    let mut world = World::new(settings);
    world.append([None]);
    let (lock, _) = world.lock(1, 1);
    world.wait(31);
    (world, lock)
}

#[test]
fn a_late_acceptance_counts_however_the_next_delivery_has_ended() {
    for outcome in [
        Outcome::Release(None, ""),
        Outcome::Reject(""),
        Outcome::Return,
        Outcome::Snooze(Duration::from_secs(5)),
        Outcome::Lose(None, ""),
    ] {
        let (mut world, late) = with_expired_lock(&[]);
        let (next, _) = world.lock(2, 1);
        assert!(!world.settle(0..1, late, Outcome::Accept), "another worker has the job");
        assert!(world.settle(0..1, next, outcome));
        world.fail_over();
        assert!(!world.settle(0..1, late, Outcome::Release(None, "")));
        assert!(world.settle(0..1, late, Outcome::Accept), "{outcome:?}");
        world.fail_over();
        assert_eq!(world.summary().counts, RecordCounts::default());
    }
}

#[test]
fn a_late_acceptance_ends_a_dead_job_while_it_is_copied() {
    let (mut world, late) = with_expired_lock(&[(MAX_DELIVERIES, "1"), (DEAD_LETTER_TOPIC, "dead")]);
    assert_eq!(world.dead(), [0]);
    assert!(world.settle(0..1, late, Outcome::Accept));
    let order = world.copies.pop().unwrap();
    world.queue.copied(&order, Ok(1), world.now);
    assert_eq!(world.summary().counts, RecordCounts::default());
}

#[test]
fn a_late_acceptance_ends_a_dead_job_that_was_sent_back() {
    let (mut world, late) = with_expired_lock(&[(MAX_DELIVERIES, "1")]);
    assert_eq!(world.queue.retry_dead(AT, 0..1, world.now), 1);
    assert!(world.settle(0..1, late, Outcome::Accept));
}

#[test]
fn a_lock_from_before_a_reset_settles_nothing() {
    let (mut world, late) = with_expired_lock(&[]);
    world.queue.reset(AT, 0, world.now);
    world.run();
    assert!(!world.settle(0..1, late, Outcome::Accept));
    assert_eq!(world.lock(1, 1).1, [(0, 1)]);
}

#[test]
fn a_snooze_holds_its_key_and_uses_up_no_delivery() {
    let mut world = World::new(&[(MAX_DELIVERIES, "1"), (ORDER_BY_KEY, "true")]);
    world.append([Some(1), Some(1)]);
    for _ in 0..3 {
        let (lock, records) = world.lock(1, 2);
        assert_eq!(records, [(0, 1)]);
        assert!(world.settle(0..1, lock, Outcome::Snooze(Duration::from_secs(60))));
        world.wait(59);
        world.fail_over();
        assert_eq!(world.lock(1, 2).1, []);
        world.wait(1);
    }
    assert_eq!(world.summary().totals, Totals::default());
}

#[test]
fn neither_renewals_nor_failovers_pass_the_job_timeout() {
    let mut world = World::new(&[(JOB_TIMEOUT, "1m"), (MAX_DELIVERIES, "1")]);
    world.append([None]);
    let (lock, _) = world.lock(1, 1);
    for _ in 0..3 {
        world.wait(20);
        assert!(world.settle(0..1, lock, Outcome::Renew(Some(Duration::from_secs(3_600)))));
        world.fail_over();
    }
    world.wait(1);
    let dead = world.queue.dead(AT, 0).next().unwrap();
    assert_eq!(&*dead.reason, "the last delivery has failed: the job has timed out");
    assert_eq!(world.configure(&[(JOB_TIMEOUT, "30")]), Err(ErrorCode::InvalidConfig));
}

#[test]
fn a_paused_queue_takes_settlements_and_delivers_nothing() {
    let mut world = World::new(&[(MAX_LOCKS, "1")]);
    world.append([None, None]);
    let (lock, _) = world.lock(1, 1);
    world.configure(&[(PAUSED, "true")]).unwrap();
    assert_eq!(world.queue.limit(|_| true), None);
    assert!(world.settle(0..1, lock, Outcome::Accept));
    assert_eq!(world.lock(1, 1).1, []);
    world.fail_over();
    assert_eq!(world.lock(1, 1).1, []);
    world.configure(&[(PAUSED, "false")]).unwrap();
    assert_eq!(world.lock(1, 1).1, [(1, 1)]);
}

#[test]
fn a_late_renewal_brings_the_lock_back_unless_the_job_has_timed_out_or_freed_its_key() {
    for (deliveries, key, timeout, is_renewed) in [
        ("5", None, "0", true),
        ("5", Some(1), "1m", true),
        ("1", None, "0", true),
        ("1", Some(1), "0", false),
        ("5", None, "31s", false),
    ] {
        let mut world =
            World::new(&[(MAX_DELIVERIES, deliveries), (ORDER_BY_KEY, "true"), (JOB_TIMEOUT, timeout)]);
        world.append([key]);
        let (lock, _) = world.lock(1, 1);
        world.wait(31);
        assert_eq!(world.settle(0..1, lock, Outcome::Renew(None)), is_renewed);
        world.fail_over();
        assert_eq!(world.queue.locked_for(1), i64::from(is_renewed));
    }
}

#[test]
fn a_late_acknowledgement_of_kafka_counts_only_from_the_session_that_had_the_lock() {
    for deliveries in ["1", "5"] {
        let (mut world, _) = with_expired_lock(&[(MAX_DELIVERIES, deliveries)]);
        for (session, matched) in [(7, 0), (0, 1)] {
            let owner = Owner::Holder(Holder { worker: 1, session });
            assert_eq!(world.queue.settle(AT, 0..1, owner, Outcome::Accept, world.now).matched, matched);
        }
    }
}
