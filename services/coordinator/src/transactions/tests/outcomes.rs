//! Outcomes that leaders ask for, takeovers between two transactions, and topics that are created again.

use super::*;
use thalweg_types::{ProducerEpoch, TopicId};
use v1::TransactionOutcome::{Abort, Commit, Unspecified};

/// What the shard says about a transaction in a partition: its outcome, and whether the partition must join.
fn found(
    server: &mut Server,
    who: ProducerIdentity,
    partition: i32,
) -> Option<(v1::TransactionOutcome, bool)> {
    let call = server.ask(who, partition);
    server.settle();
    let Some(Ok(Reply::FindOutcomes(mut reply))) = server.response(call) else { panic!("no answer") };
    reply.found.pop().map(|found| (found.outcome(), found.must_join))
}

/// Runs a transaction in partition 0. Returns the next identity.
fn transact(server: &mut Server, who: ProducerIdentity, outcome: Outcome) -> ProducerIdentity {
    server.join("a", who, 0).unwrap();
    let next = identity(&server.call("a", end(who, outcome)).unwrap());
    server.mark_all();
    next
}

#[test]
fn earlier_outcomes_are_known_within_the_history() {
    let mut server = Server::new();
    let first = server.init("a");
    let with_epoch = |epoch| ProducerIdentity { epoch: ProducerEpoch(epoch), ..first };
    let mut who = transact(&mut server, first, Outcome::Abort);
    for _ in 0..100 {
        who = transact(&mut server, who, Outcome::Commit);
    }
    server.join("a", who, 1).unwrap();
    server.restart();
    assert_eq!(found(&mut server, first, 0), Some((Abort, false)));
    assert_eq!(found(&mut server, with_epoch(1), 0), Some((Commit, false)));
    assert_eq!(found(&mut server, who, 1), Some((Unspecified, false)));
    assert_eq!(found(&mut server, who, 2), Some((Unspecified, true)));
    assert_eq!(found(&mut server, with_epoch(102), 0), None, "the shard is behind the partition");
    assert_eq!(found(&mut server, ProducerIdentity::first(ProducerId(5)), 0), None);
    for outcome in [Outcome::Abort, Outcome::Commit].repeat(16) {
        who = transact(&mut server, who, outcome);
    }
    assert_eq!(found(&mut server, with_epoch(100), 0), None, "that is forgotten");
    assert_eq!(found(&mut server, with_epoch(101), 0), Some((Abort, false)));
}

#[test]
fn a_shard_that_is_behind_a_partition_does_not_use_its_epochs_again() {
    let mut server = Server::new();
    let first = server.init("a");
    let ahead = ProducerIdentity { epoch: ProducerEpoch(2), ..first };
    assert_eq!(found(&mut server, ahead, -1), None);
    assert_eq!(server.init("a").id, first.id, "only a leader's question counts");
    assert_eq!(found(&mut server, ahead, 0), None);
    assert_ne!(server.init("a").id, first.id);
}

#[test]
fn an_outcome_is_told_only_when_it_is_durable() {
    let mut server = Server::new();
    let who = server.init("a");
    server.join("a", who, 0).unwrap();
    server.send("a", commit(who));
    let call = server.ask(who, 0);
    server.write();
    assert!(server.response(call).is_none());
    server.settle();
    assert!(server.response(call).is_some());
}

#[test]
fn a_restart_right_after_a_commit_does_not_fail_the_next_transaction() {
    let mut server = Server::new();
    let first = server.init("a");
    let second = transact(&mut server, first, Outcome::Commit);
    for _ in 0..2 {
        server.restart();
        server.mark_all();
        server.pass(Duration::from_secs(3_600));
        server.settle();
    }
    assert_eq!((server.shard.open.len(), server.shard.counts.timeouts), (0, 0));
    transact(&mut server, second, Outcome::Commit);
}

#[test]
fn a_transaction_that_began_without_a_write_times_out_when_a_leader_asks() {
    let mut server = Server::new();
    let first = server.init("a");
    let second = transact(&mut server, first, Outcome::Commit);
    server.join("a", second, 0).unwrap();
    server.restart();
    server.mark_all();
    assert_eq!(found(&mut server, second, 0), Some((Unspecified, false)));
    server.pass(Duration::from_secs(60));
    server.settle();
    let order = server.orders.pop().unwrap();
    assert_eq!((order.marker.outcome, order.partitions), (Outcome::Abort, vec![at(0)]));
}

#[test]
fn a_repeated_commit_succeeds_after_a_takeover_and_gives_no_valid_identity() {
    let mut server = Server::new();
    let first = server.init("a");
    transact(&mut server, first, Outcome::Commit);
    let taken = server.init("a");
    server.join("a", taken, 0).unwrap();
    let last = server.init("a");
    server.restart();
    let returned = identity(&server.call("a", commit(first)).unwrap());
    assert_eq!(server.join("a", returned, 0), Err(ErrorCode::ProducerFenced));
    assert_eq!(server.call("a", end(first, Outcome::Abort)), Err(ErrorCode::InvalidTransactionState));
    assert_eq!(server.call("a", commit(taken)), Err(ErrorCode::ProducerFenced), "that one was aborted");
    // An empty transaction.
    let next = identity(&server.call("a", commit(last)).unwrap());
    assert_eq!(identity(&server.call("a", commit(last)).unwrap()), next);
}

#[test]
fn a_topic_with_another_id_aborts_the_transaction_but_not_the_next_one() {
    let join_topic = |who, partition, id: u8| {
        let IdCall::Join(plain) = join(who, partition) else { unreachable!() };
        IdCall::Join(Join { topic_ids: [(at(0).topic, TopicId([id; 16]))].into(), ..plain })
    };
    let mut server = Server::new();
    let first = server.init("a");
    server.call("a", join_topic(first, 0, 1)).unwrap();
    server.restart();
    assert_eq!(server.call("a", join_topic(first, 1, 2)), Err(ErrorCode::TransactionAborted));
    server.restart();
    assert_eq!(server.state("a").recreated, Some(at(0).topic));
    assert_eq!(server.call("a", commit(first)), Err(ErrorCode::TransactionAborted));
    let second = identity(&server.call("a", end(first, Outcome::Abort)).unwrap());
    server.call("a", join_topic(second, 0, 2)).unwrap();
    server.call("a", commit(second)).unwrap();
}
