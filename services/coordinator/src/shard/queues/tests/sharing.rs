//! How workers share a batch.

use super::*;

fn count(fixture: &Fixture, call: CallId) -> i64 {
    fixture.delivered(call).iter().map(|(offsets, _)| offsets.end - offsets.start).sum()
}

fn join(fixture: &mut Fixture, worker: &str, topic: &str) {
    let heartbeat = QueueHeartbeat {
        worker_id: worker.to_owned(),
        topics: vec![topic.to_owned()],
        has_topics: true,
        ..Default::default()
    };
    fixture.ask(call(Step::Heartbeat(heartbeat))).unwrap();
}

#[test]
fn idle_workers_share_a_small_batch_but_not_a_backlog() {
    for (records, expected) in [(10, [4, 3, 3]), (900, [400, 400, 100])] {
        let mut fixture = Fixture::new(0);
        let polls = [1, 2, 3].map(|worker| {
            join(&mut fixture, &worker.to_string(), TOPIC);
            fixture.send(lock_in(TOPIC, worker, 400))
        });
        fixture.produce_batch(records);
        assert_eq!(polls.map(|poll| count(&fixture, poll)), expected);
    }
}

#[test]
fn a_member_without_a_call_has_a_share_but_holds_up_nothing() {
    let mut fixture = Fixture::new(4);
    join(&mut fixture, "asks", TOPIC);
    join(&mut fixture, "busy", TOPIC);
    for expected in [2, 1, 1] {
        let poll = fixture.send(lock_in(TOPIC, 1, 10));
        assert_eq!(count(&fixture, poll), expected);
    }
}

#[test]
fn workers_of_other_topics_have_no_share() {
    let mut fixture = Fixture::new(0);
    let poll = fixture.send(lock_in(TOPIC, 1, 10));
    for worker in [2, 3] {
        join(&mut fixture, &worker.to_string(), "other");
        fixture.send(lock_in("other", worker, 10));
    }
    fixture.produce_batch(10);
    assert_eq!(count(&fixture, poll), 10);
}
