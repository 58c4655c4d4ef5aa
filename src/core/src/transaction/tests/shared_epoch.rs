//! Tests of transactions that keep their epoch.

use super::{Id, MAX_BYTES, NO_ID, NOW, joining};
use crate::transaction::records::TransactionRecord;
use crate::transaction::requests::{end_in_epoch, join, verify};
use crate::transaction::shared_epoch::InSharedEpoch;
use crate::transaction::{Outcome, ProducerIdentity, TransactionalId};
use crate::{ErrorCode, LeaseEpoch};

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
