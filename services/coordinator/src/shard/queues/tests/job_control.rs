//! Pauses, job timeouts, and the calls that a queue refuses.

use super::*;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::queue::settings::{JOB_TIMEOUT, PAUSED};

fn set(name: &str, value: &str) -> ShardCall {
    let set = [(name.to_owned(), value.to_owned())].into();
    call(Step::Configure(v1::ConfigureQueueRequest { set, ..Default::default() }))
}

#[test]
fn resuming_serves_the_calls_that_wait() {
    let mut fixture = Fixture::new(1);
    fixture.ask(set(PAUSED, "true")).unwrap();
    let poll = fixture.send(lock(1));
    assert!(fixture.is_waiting(poll));
    fixture.ask(set(PAUSED, "false")).unwrap();
    assert_eq!(fixture.delivered(poll), [(0..1, 1)]);
}

#[test]
fn a_delivery_tells_its_timeout_and_the_lock_that_it_shortens() {
    let mut fixture = Fixture::new(1);
    fixture.ask(set(JOB_TIMEOUT, "2s")).unwrap();
    let reply = fixture.ask(lock(1)).unwrap();
    assert_eq!((reply.job_timeout_ms, reply.lock_ms), (Some(2_000), 3_000));
    let poll = fixture.send(lock(2));
    fixture.pass(reply.lock_ms + BACKOFF_MS);
    assert_eq!(fixture.delivered(poll), [(0..1, 2)]);
}

#[test]
fn an_unknown_outcome_is_not_taken_for_an_acceptance() {
    let mut fixture = Fixture::new(1);
    fixture.send(lock(1));
    let unknown =
        v1::Settlement { topic: TOPIC.to_owned(), lock_id: lock_id(1), outcome: 99, ..Default::default() };
    let step = Step::Settle(SettleRecords { settlements: vec![unknown], ..Default::default() });
    assert_eq!(failure(fixture.ask(call(step))), Some(ErrorCode::Unsupported));
}

#[test]
fn a_queue_cannot_read_the_topic_with_its_own_state() {
    let mut fixture = Fixture::new(0);
    assert_eq!(fixture.ask(lock_in(OFFSETS_TOPIC, 1, 1)), Err(ErrorCode::InvalidRequest));
    assert!(fixture.log.is_empty());
}
