//! Tests of transactions that keep their epoch.

use super::{Id, MAX_BYTES, NO_ID, NOW, joining};
use crate::ProducerIdentity;
use crate::records::TransactionRecord;
use crate::requests::{end_in_epoch, join, verify};
use crate::shared_epoch::InSharedEpoch;
use thalweg_types::transaction::{Outcome, TransactionalId, UNKNOWN_MARKER};
use thalweg_types::{ErrorCode, LeaseEpoch};

const LEASE: LeaseEpoch = LeaseEpoch(3);

/// Begins a transaction. Returns the number of the last marker before it.
fn begin(id: &mut Id, who: ProducerIdentity) -> i32 {
    id.finish(|id| join(id.state.as_ref(), &joining(who, 0), MAX_BYTES, NOW)).unwrap();
    id.state().last_marker(LEASE)
}

fn end(
    id: &mut Id,
    who: ProducerIdentity,
    outcome: Outcome,
    open_after: i32,
) -> Result<ProducerIdentity, ErrorCode> {
    id.finish(|id| end_in_epoch(id.state.as_ref(), who, outcome, NO_ID, (open_after, LEASE), NOW))
}

#[test]
fn late_calls_do_not_act_on_the_next_transaction() {
    let mut id = Id::default();
    let who = id.init(None).unwrap();
    let verifies =
        |id: &Id, partition| verify(id.state.as_ref(), &joining(who, partition), MAX_BYTES, NOW).is_ok();
    let first = begin(&mut id, who);
    assert_eq!((verifies(&id, 0), verifies(&id, 1)), (true, false));
    assert_eq!(end(&mut id, who, Outcome::Commit, first), Ok(who));
    assert!(!verifies(&id, 0));
    assert_eq!(end(&mut id, who, Outcome::Commit, first), Ok(who));
    assert_eq!(end(&mut id, who, Outcome::Abort, first), Err(ErrorCode::InvalidTransactionState));

    let second = begin(&mut id, who);
    assert_eq!(end(&mut id, who, Outcome::Commit, first), Err(ErrorCode::ConcurrentTransactions));
    assert_eq!(end(&mut id, who, Outcome::Abort, second), Ok(who));
}

#[test]
fn a_lost_marker_is_replaced_only_if_its_outcome_is_certain() {
    let mut id = Id::default();
    let who = id.init(None).unwrap();
    for outcome in [Outcome::Abort, Outcome::Commit, Outcome::Commit] {
        let before = begin(&mut id, who);
        end(&mut id, who, outcome, before).unwrap();
    }
    let record = TransactionRecord { id: TransactionalId::new("a").unwrap(), metadata: id.state.clone() };
    let (key, value) = record.encode();
    let stored = TransactionRecord::decode(&key, value.as_deref()).unwrap().metadata.unwrap();
    let found = [3, 4, 5, 6].map(|last_marker| stored.find_in_shared_epoch(who, last_marker, false));
    let committed = Some(InSharedEpoch::Ended(Outcome::Commit, 6));
    assert_eq!(found, [Some(InSharedEpoch::Unknown), committed, committed, None]);
}

/// Runs one transaction and adds its marker to the history. Returns the number before it.
fn run_with_history(id: &mut Id, who: ProducerIdentity, outcome: Outcome) -> i32 {
    let number = begin(id, who);
    let before = id.state.clone();
    end(id, who, outcome, number).unwrap();
    let metadata = id.state.take().map(|state| state.with_marker_history(before.as_ref()));
    let (key, value) = TransactionRecord { id: TransactionalId::new("a").unwrap(), metadata }.encode();
    id.state = TransactionRecord::decode(&key, value.as_deref()).unwrap().metadata;
    number
}

#[test]
fn the_history_tells_the_outcome_of_each_transaction_until_it_is_full() {
    let mut id = Id::default();
    let unshared = id.init(None).unwrap();
    let mut ended = Vec::new();
    for _ in 0..2 {
        let who = id.init(None).unwrap();
        for outcome in [Outcome::Abort, Outcome::Commit, Outcome::Commit, Outcome::Commit, Outcome::Abort] {
            ended.push((who, run_with_history(&mut id, who, outcome), outcome));
        }
    }
    let find = |id: &Id, who, number| id.state().find_in_shared_epoch(who, number, false);
    for (who, number, outcome) in ended.iter().copied() {
        assert!(matches!(find(&id, who, number), Some(InSharedEpoch::Ended(found, _)) if found == outcome));
    }
    let (aborted, number, _) = ended[0];
    assert_eq!(find(&id, aborted, number), Some(InSharedEpoch::Ended(Outcome::Abort, number + 1)));
    let (first, who) = (ended[0].0, ended[9].0);
    assert_eq!(find(&id, unshared, -1), None);
    assert_eq!(find(&id, who, UNKNOWN_MARKER), Some(InSharedEpoch::Unknown));
    let open = begin(&mut id, who);
    assert_eq!((id.state().began_after(), find(&id, who, open)), (Some(open), None));

    for outcome in [Outcome::Commit, Outcome::Abort].repeat(20) {
        run_with_history(&mut id, who, outcome);
    }
    assert_eq!([find(&id, first, -1), find(&id, who, open)], [Some(InSharedEpoch::Unknown); 2]);
}

#[test]
fn a_transaction_from_before_the_history_is_not_taken_for_an_earlier_one() {
    let mut id = Id::default();
    let who = id.init(None).unwrap();
    let first = begin(&mut id, who);
    end(&mut id, who, Outcome::Abort, first).unwrap();
    begin(&mut id, who);
    assert_eq!(id.state().began_after(), None);
    assert_eq!(id.state().find_in_shared_epoch(who, -1, true), Some(InSharedEpoch::Pending));
    run_with_history(&mut id, who, Outcome::Commit);
    let third = run_with_history(&mut id, who, Outcome::Abort);
    let found = [-1, third].map(|number| id.state().find_in_shared_epoch(who, number, false));
    assert_eq!(found, [Some(InSharedEpoch::Unknown), Some(InSharedEpoch::Ended(Outcome::Abort, third + 1))]);
}
