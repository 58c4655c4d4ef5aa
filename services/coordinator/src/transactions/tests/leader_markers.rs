//! Markers that wait for the next transaction, with which the leader writes them.

use super::*;

const DELAY: Duration = Duration::from_millis(5);

/// A commit through the leader of one partition, which has written the previous marker in `written`.
fn quick_commit(who: ProducerIdentity, written: Option<i32>) -> IdCall {
    let written = written.map(at).map(|at| (at.topic, [at.partition].into())).into_iter().collect();
    end_at_leader(who, Outcome::Commit, LeaderMarkers { written, partitions: 1, delay: DELAY })
}

/// Makes a call that must get its response without any marker from the coordinator.
fn reply_to(server: &mut Server, call: IdCall) -> Reply {
    let call = server.send("a", call);
    server.settle();
    server.response(call).expect("the call does not wait for markers").unwrap()
}

/// A shard in which a transaction in partition 0 is committed and its marker waits. Returns the next
/// identity.
fn with_waiting_marker() -> (Server, ProducerIdentity) {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    let next = identity(&reply_to(&mut server, quick_commit(first, None)));
    assert_eq!(server.orders.len(), 0);
    (server, next)
}

#[test]
fn only_the_last_of_many_quick_transactions_gets_a_marker_from_the_coordinator() {
    let (mut server, mut who) = with_waiting_marker();
    for _ in 0..10 {
        server.pass(Duration::from_millis(1));
        let Reply::JoinTransaction(joined) = reply_to(&mut server, join(who, 0)) else { panic!() };
        assert_eq!(joined.previous.unwrap().producer_epoch, i32::from(who.epoch.get()));
        who = identity(&reply_to(&mut server, quick_commit(who, Some(0))));
        assert_eq!(server.orders.len(), 0);
    }
    assert_eq!(server.shard.next_wake(), Some(server.now().mono + DELAY));
    server.pass(DELAY);
    let epochs: Vec<_> = server.orders.iter().map(|order| order.marker.producer_epoch).collect();
    assert_eq!(epochs, [who.epoch]);
    server.mark_all();
    assert_eq!(server.state("a").state, TransactionState::CompleteCommit);
}

#[test]
fn a_repeated_commit_does_not_confirm_its_own_marker() {
    let (mut server, second) = with_waiting_marker();
    reply_to(&mut server, join(second, 0));
    let third = identity(&reply_to(&mut server, quick_commit(second, Some(0))));
    assert_eq!(identity(&reply_to(&mut server, quick_commit(second, Some(0)))), third);
    assert_eq!(server.state("a").state, TransactionState::PrepareCommit);
    server.pass(DELAY);
    assert_eq!(server.orders.len(), 1);
}

#[test]
fn markers_are_sent_at_once_when_a_call_waits_for_them() {
    let calls: [fn(ProducerIdentity) -> IdCall; 3] = [
        |who| join(who, 1),
        |who| end(who, Outcome::Abort),
        |_| IdCall::Init(Init { named: None, timeout_ms: 60_000, fresh: ProducerId(77) }),
    ];
    for call in calls {
        let (mut server, next) = with_waiting_marker();
        let call = server.send("a", call(next));
        assert_eq!(server.orders.len(), 1);
        server.pass(DELAY);
        assert_eq!(server.orders.len(), 1, "and only once");
        server.mark_all();
        assert!(server.response(call).unwrap().is_ok());
    }
}

#[test]
fn markers_do_not_wait_if_the_leader_has_only_some_of_the_partitions() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    server.join("a", first, 1).unwrap();
    reply_to(&mut server, quick_commit(first, None));
    assert_eq!(server.orders.len(), 1);
}

#[test]
fn a_leader_with_older_metadata_gets_no_marker_to_write() {
    let (mut server, next) = with_waiting_marker();
    let IdCall::Join(current) = join(next, 0) else { panic!() };
    let call = server.send("a", IdCall::Join(Join { metadata_version: MetadataVersion(4), ..current }));
    server.settle();
    assert!(server.response(call).is_none());
    server.mark_all();
    let Some(Ok(Reply::JoinTransaction(joined))) = server.response(call) else { panic!() };
    assert_eq!(joined.previous, None);
}

#[test]
fn the_next_owner_sends_markers_that_were_waiting() {
    let (mut server, _) = with_waiting_marker();
    server.restart();
    assert_eq!(server.orders.len(), 1);
}
