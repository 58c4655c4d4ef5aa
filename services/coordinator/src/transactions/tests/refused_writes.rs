//! Refused writes prevent a commit until they are replaced.

use super::*;
use std::ops::Range;
use thalweg_transaction_rules::WriteReport;
use thalweg_types::transaction::{TransactionWrite, WriteContent, WriteKind, WriteTarget};

fn write(partition: i32, sequences: Range<i64>, digest: u64) -> TransactionWrite {
    let content = WriteContent { start: sequences.start, end: sequences.end, digest };
    TransactionWrite { target: WriteTarget::new(WriteKind::Records, "", "t", partition), content }
}

fn refuse(who: ProducerIdentity, write: TransactionWrite) -> IdCall {
    IdCall::Report(Some(who), WriteReport { refused: vec![write], ..Default::default() })
}

fn accept(who: ProducerIdentity, write: TransactionWrite) -> IdCall {
    IdCall::Report(Some(who), WriteReport { accepted: vec![write], ..Default::default() })
}

/// Tries to commit. Returns what prevents it.
fn try_commit(server: &mut Server, who: ProducerIdentity) -> Option<String> {
    match server.call("a", commit(who)).unwrap() {
        Reply::RefusedWrites(refused) => Some(refused.cause),
        Reply::EndTransaction(_) => None,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_new_owner_knows_the_refused_writes_until_they_are_replaced() {
    let mut server = Server::new();
    let who = server.init("a");
    server.call("a", refuse(who, write(1, 4..7, 30))).unwrap();
    server.restart();
    server.join("a", who, 0).unwrap();
    server.call("a", accept(who, write(1, 4..6, 10))).unwrap();
    server.call("a", accept(who, write(1, 4..6, 10))).unwrap();
    server.call("a", accept(who, write(2, 6..7, 20))).unwrap();
    assert!(try_commit(&mut server, who).unwrap().contains("partition 1"));
    server.call("a", accept(who, write(1, 6..7, 20))).unwrap();
    assert_eq!(try_commit(&mut server, who), None);
}

#[test]
fn each_refused_write_of_a_partition_needs_its_retry() {
    let mut server = Server::new();
    let who = server.init("a");
    server.call("a", refuse(who, write(1, 0..1, 5))).unwrap();
    server.call("a", refuse(who, write(1, 1..2, 6))).unwrap();
    server.call("a", accept(who, write(1, 0..1, 5))).unwrap();
    assert!(try_commit(&mut server, who).is_some());
    server.call("a", accept(who, write(1, 1..2, 6))).unwrap();
    assert_eq!(try_commit(&mut server, who), None);
    assert_eq!(server.shard.partition_bytes, 0);
}

#[test]
fn a_write_cannot_be_replaced_after_other_records_have_taken_its_sequences() {
    for other in [write(1, 1..3, 6), write(1, 1..2, 5), write(1, 1..4, 5), write(1, 0..2, 5)] {
        let mut server = Server::new();
        let who = server.init("a");
        server.call("a", refuse(who, write(1, 1..3, 5))).unwrap();
        server.call("a", accept(who, other.clone())).unwrap();
        server.call("a", accept(who, write(1, 1..3, 5))).unwrap();
        assert!(try_commit(&mut server, who).is_some(), "{other:?}");
    }
}

#[test]
fn a_refusal_counts_only_for_its_own_transaction() {
    let mut server = Server::new();
    let former = server.init("a");
    server.call("a", refuse(former, write(1, 0..1, 5))).unwrap();
    let who = server.init("a");
    server.call("a", refuse(former, write(1, 0..1, 5))).unwrap();
    assert_eq!(try_commit(&mut server, who), None);
}

#[test]
fn a_refusal_waits_until_the_previous_transaction_is_complete() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    let ending = server.send("a", commit(first));
    server.settle();
    let next = identity(&server.response(ending).unwrap().unwrap());
    let report = server.send("a", refuse(next, write(1, 0..1, 5)));
    server.mark_all();
    server.settle();
    server.response(report).unwrap().unwrap();
    server.restart();
    assert!(try_commit(&mut server, next).is_some());
}

#[test]
fn a_full_shard_remembers_that_writes_were_refused() {
    let mut server = Server::with(TransactionConfig { max_partition_bytes: 39, ..Default::default() });
    let who = server.init("a");
    server.join("a", who, 0).unwrap();
    server.call("a", refuse(who, write(1, 0..1, 5))).unwrap();
    server.call("a", accept(who, write(1, 0..1, 5))).unwrap();
    server.restart();
    assert!(try_commit(&mut server, who).unwrap().contains("too many"));
    let IdCall::End(end) = commit(who) else { unreachable!() };
    let response = server.call("a", IdCall::End(End { needs_all_writes: false, ..end })).unwrap();
    assert!(matches!(response, Reply::EndTransaction(_)), "Kafka's clients decide themselves");
}
