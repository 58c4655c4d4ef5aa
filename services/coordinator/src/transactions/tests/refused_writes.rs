//! Refused writes prevent a commit until they are replaced.

use super::*;
use thalweg_core::transaction::{TransactionWrite, WriteKind, WriteReport, WriteTarget};
use thalweg_proto::internal::v1 as internal;

fn delayed(partition: i32, end: i64) -> TransactionWrite {
    TransactionWrite { target: WriteTarget::new(WriteKind::Delayed, "", "t", partition), end }
}

fn refuse(who: ProducerIdentity, write: TransactionWrite) -> IdCall {
    IdCall::Report(who, WriteReport { refused: vec![write], ..Default::default() })
}

fn accept(who: ProducerIdentity, write: TransactionWrite) -> IdCall {
    IdCall::Report(who, WriteReport { accepted: vec![write], ..Default::default() })
}

/// Tries to commit. Returns the writes that prevent it.
fn try_commit(
    server: &mut Server,
    who: ProducerIdentity,
    replaced: Option<u32>,
) -> Option<internal::RefusedWrites> {
    let IdCall::End(end) = commit(who) else { unreachable!() };
    match server.call("a", IdCall::End(End { replaced_version: replaced, ..end })).unwrap() {
        Reply::RefusedWrites(refused) => Some(refused),
        Reply::EndTransaction(_) => None,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_new_owner_knows_the_refused_writes_until_they_are_replaced() {
    let mut server = Server::new();
    let who = server.init("a");
    server.call("a", refuse(who, delayed(1, 3))).unwrap();
    server.restart();
    server.join("a", who, 0).unwrap();
    server.call("a", accept(who, delayed(1, 2))).unwrap();
    server.call("a", accept(who, delayed(2, 3))).unwrap();
    assert_eq!(try_commit(&mut server, who, Some(0)).unwrap().writes, [delayed(1, 3).into()]);
    server.call("a", accept(who, delayed(1, 3))).unwrap();
    assert_eq!(try_commit(&mut server, who, Some(0)), None);
}

#[test]
fn a_refusal_after_the_brokers_check_needs_another_check() {
    let mut server = Server::new();
    let who = server.init("a");
    server.call("a", refuse(who, delayed(1, 1))).unwrap();
    let first = try_commit(&mut server, who, Some(0)).unwrap().version;
    server.call("a", refuse(who, delayed(1, 2))).unwrap();
    let second = try_commit(&mut server, who, Some(first)).unwrap().version;
    assert_eq!(try_commit(&mut server, who, Some(second)), None);
    assert_eq!(server.shard.partition_bytes, 0);
}

#[test]
fn a_refusal_counts_only_for_its_own_transaction() {
    let mut server = Server::new();
    let former = server.init("a");
    server.call("a", refuse(former, delayed(1, 1))).unwrap();
    let who = server.init("a");
    server.call("a", refuse(former, delayed(1, 1))).unwrap();
    assert_eq!(try_commit(&mut server, who, Some(0)), None);
}

#[test]
fn a_refusal_waits_until_the_previous_transaction_is_complete() {
    let mut server = Server::new();
    let first = server.init("a");
    server.join("a", first, 0).unwrap();
    let ending = server.send("a", commit(first));
    server.settle();
    let next = identity(&server.answer(ending).unwrap().unwrap());
    let report = server.send("a", refuse(next, delayed(1, 1)));
    server.mark_all();
    server.settle();
    server.answer(report).unwrap().unwrap();
    server.restart();
    assert!(try_commit(&mut server, next, Some(0)).is_some());
}

#[test]
fn a_full_shard_remembers_that_writes_were_refused() {
    let mut server = Server::with(TransactionConfig { max_partition_bytes: 39, ..Default::default() });
    let who = server.init("a");
    server.join("a", who, 0).unwrap();
    server.call("a", refuse(who, delayed(1, 1))).unwrap();
    server.call("a", accept(who, delayed(1, 1))).unwrap();
    server.restart();
    assert!(try_commit(&mut server, who, Some(0)).unwrap().are_too_many);
    assert_eq!(try_commit(&mut server, who, None), None, "Kafka's clients decide themselves");
}
