//! Tests of the rules. A test with a number is about a bug that another system had: see the bug catalogue.

mod random;
mod records;
mod shared_epoch;

use super::requests::{abort, end, init_producer, join};
use super::*;
use thalweg_types::transaction::LAST_PRODUCER_EPOCH;
use thalweg_types::transaction::{Outcome, TransactionalId};
use thalweg_types::{
    ErrorCode, MetadataVersion, PartitionId, ProducerEpoch, ProducerId, Refusal, Timestamp, TopicName,
};

const NOW: Timestamp = Timestamp(1_000);
const MAX_BYTES: usize = 10_000;
/// A producer id that no call uses.
const NO_ID: ProducerId = ProducerId::NONE;

pub(super) fn who(id: i64, epoch: i16) -> ProducerIdentity {
    ProducerIdentity { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

pub(super) fn partitions(topic: &str, partitions: &[i32]) -> TransactionPartitions {
    let partitions = partitions.iter().copied().map(PartitionId).collect();
    TransactionPartitions::from([(TopicName::new(topic).unwrap(), partitions)])
}

pub(super) fn joining(who: ProducerIdentity, partition: i32) -> Join {
    Join {
        who,
        partitions: partitions("t", &[partition]),
        topic_ids: TopicIds::new(),
        metadata_version: MetadataVersion(5),
    }
}

/// One transactional id. Each call brings its own producer id.
#[derive(Debug, Default)]
struct Id {
    state: Option<TransactionMetadata>,
    fresh: i64,
}

impl Id {
    /// An id with a producer that has this epoch.
    fn with_epoch(epoch: ProducerEpoch) -> (Id, ProducerIdentity) {
        let mut id = Id::default();
        let first = id.init(None).unwrap();
        let producer = ProducerIdentity { epoch, ..first };
        id.state.as_mut().unwrap().producer = producer;
        (id, producer)
    }

    fn state(&self) -> &TransactionMetadata {
        self.state.as_ref().unwrap()
    }

    /// Stores the new state. `Ok(None)`: the call waits.
    fn take(&mut self, decided: Result<Decision, Refusal>) -> Result<Option<ProducerIdentity>, ErrorCode> {
        let Decision { next, response } = decided.map_err(|refusal| refusal.code)?;
        self.state = next.or(self.state.take());
        match response {
            TransactionResponse::Producer(identity) => Ok(Some(identity)),
            TransactionResponse::WhenComplete => Ok(None),
        }
    }

    /// Calls until the response does not wait. Every partition gets its marker at once.
    fn finish(
        &mut self,
        call: impl Fn(&Id) -> Result<Decision, Refusal>,
    ) -> Result<ProducerIdentity, ErrorCode> {
        loop {
            let decided = call(self);
            if let Some(identity) = self.take(decided)? {
                return Ok(identity);
            }
            assert!(self.complete(), "a call only waits for a transaction that is being completed");
        }
    }

    fn complete(&mut self) -> bool {
        let next = self.state().complete(NOW);
        let is_decided = next.is_some();
        self.state = next.or(self.state.take());
        is_decided
    }

    fn init(&mut self, named: Option<ProducerIdentity>) -> Result<ProducerIdentity, ErrorCode> {
        self.fresh += 100;
        let call = Init { named, timeout_ms: 60_000, fresh: ProducerId(self.fresh) };
        self.finish(|id| init_producer(id.state.as_ref(), call, NOW))
    }

    fn join(&mut self, who: ProducerIdentity, partition: i32) -> Result<(), ErrorCode> {
        self.finish(|id| join(id.state.as_ref(), &joining(who, partition), MAX_BYTES, NOW)).map(drop)
    }

    /// Ends a transaction. The markers are not written yet.
    fn end(&mut self, who: ProducerIdentity, outcome: Outcome) -> Result<ProducerIdentity, ErrorCode> {
        let is_last = who.epoch >= LAST_PRODUCER_EPOCH;
        self.fresh += if is_last { 100 } else { 0 };
        let fresh = if is_last { ProducerId(self.fresh) } else { NO_ID };
        self.finish(|id| end(id.state.as_ref(), who, outcome, fresh, NOW))
    }

    fn commit(&mut self, who: ProducerIdentity) -> Result<ProducerIdentity, ErrorCode> {
        self.end(who, Outcome::Commit)
    }

    fn abort(&mut self, who: ProducerIdentity) -> Result<ProducerIdentity, ErrorCode> {
        self.end(who, Outcome::Abort)
    }

    fn time_out(&mut self) {
        self.state = Some(self.state().time_out(NOW).expect("a transaction is open"));
    }

    fn operator_aborts(&mut self) -> Result<(), ErrorCode> {
        let decided = abort(self.state.as_ref(), NOW);
        self.take(decided).map(drop)
    }
}

#[test]
fn each_transaction_has_its_own_epoch_and_the_marker_has_the_next_one() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    assert_eq!(first, who(100, 0));
    id.join(first, 0).unwrap();
    id.join(first, 3).unwrap();
    assert_eq!(id.state().partitions, partitions("t", &[0, 3]));
    let second = id.commit(first).unwrap();
    assert_eq!(second, who(100, 1));
    let marker = id.state().marker(thalweg_types::LeaseEpoch(9)).unwrap();
    assert_eq!((marker.producer_id, marker.producer_epoch), (second.id, second.epoch));
    assert_eq!((marker.outcome, marker.coordinator_epoch), (Outcome::Commit, 9));
    assert!(id.complete() && id.state().marker(thalweg_types::LeaseEpoch(9)).is_none());
    assert_eq!((id.state().state, id.state().partition_count()), (TransactionState::CompleteCommit, 0));
}

#[test]
fn an_unknown_id_can_only_be_initialised() {
    let mut id = Id::default();
    let unknown = ErrorCode::UnknownTransactionalId;
    assert_eq!(id.join(who(1, 0), 0), Err(unknown));
    assert_eq!(id.commit(who(1, 0)), Err(unknown));
    assert_eq!(id.operator_aborts(), Err(unknown));
    // The id has expired since the producer got its identity. Nobody else has one.
    assert_eq!(id.init(Some(who(1, 7))), Ok(who(100, 0)));
}

#[test]
fn a_process_that_takes_over_aborts_the_open_transaction_and_fences_the_former_one() {
    let mut id = Id::default();
    let former = id.init(None).unwrap();
    id.join(former, 0).unwrap();
    let next = id.init(None).unwrap();
    assert!(next.id == former.id && next.epoch > former.epoch);
    let fenced = ErrorCode::ProducerFenced;
    assert_eq!((id.join(former, 0), id.commit(former)), (Err(fenced), Err(fenced)));
    assert_eq!((id.abort(former), id.init(Some(former))), (Err(fenced), Err(fenced)));
    id.join(next, 0).unwrap();
    id.commit(next).unwrap();
}

#[test]
fn a_producer_that_names_its_epoch_gets_the_next_one_once() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    let second = id.init(Some(first)).unwrap();
    assert_eq!(second, who(100, 1));
    assert_eq!(id.init(Some(first)), Ok(second), "the answer was lost");
    id.join(second, 0).unwrap();
    assert_eq!(id.init(Some(first)), Ok(second), "the call is late, and must not abort the transaction");
    assert_eq!(id.state().state, TransactionState::Ongoing);
    // With an open transaction it is aborted first.
    let third = id.init(Some(second)).unwrap();
    assert_eq!((third, id.state().state), (who(100, 2), TransactionState::CompleteAbort));
    assert_eq!(id.init(Some(second)), Ok(third));
    assert_eq!(id.init(Some(first)), Err(ErrorCode::ProducerFenced));
    assert_eq!(id.init(Some(who(7, 0))), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_transaction_has_one_outcome_and_may_be_empty() {
    let mut id = Id::default();
    let empty = id.init(None).unwrap();
    let invalid = ErrorCode::InvalidTransactionState;
    let first = id.commit(empty).unwrap();
    assert_eq!(
        (id.abort(empty), id.commit(empty), id.join(empty, 0)),
        (Err(invalid), Ok(first), Err(invalid))
    );
    id.join(first, 0).unwrap();
    let second = id.commit(first).unwrap();
    assert_eq!(id.abort(first), Err(invalid));
    id.join(second, 0).unwrap();
    let third = id.abort(second).unwrap();
    assert_eq!((id.commit(second), id.abort(second)), (Err(invalid), Ok(third)));
}

#[test]
fn an_operator_aborts_an_open_transaction_and_its_producer_goes_on() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    assert_eq!(id.operator_aborts(), Err(ErrorCode::InvalidTransactionState));
    id.join(first, 0).unwrap();
    id.operator_aborts().unwrap();
    id.operator_aborts().unwrap();
    let aborted = ErrorCode::TransactionAborted;
    assert_eq!((id.join(first, 1), id.commit(first)), (Err(aborted), Err(aborted)));
    let second = id.abort(first).unwrap();
    id.join(second, 1).unwrap();
    id.commit(second).unwrap();
    assert_eq!(id.operator_aborts(), Err(ErrorCode::InvalidTransactionState), "it is committed");
}

#[test]
fn a_transaction_has_as_many_partitions_as_a_record_can_hold() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    id.join(first, 0).unwrap();
    let many: Vec<i32> = (0..2_500).collect();
    let too_many = Join { partitions: partitions("t", &many), ..joining(first, 0) };
    let refusal = join(id.state.as_ref(), &too_many, MAX_BYTES, NOW).unwrap_err();
    assert_eq!((refusal.code, refusal.field.as_deref()), (ErrorCode::InvalidRequest, Some("topics")));
    assert!(
        refusal.message.contains("2500 partitions") && refusal.message.contains("10000 bytes"),
        "{refusal}"
    );
    let fitting = Join { partitions: partitions("t", &many[..2_400]), ..joining(first, 0) };
    let decided = join(id.state.as_ref(), &fitting, MAX_BYTES, NOW);
    id.take(decided).unwrap();
    assert!(
        TransactionRecord { id: TransactionalId::new("a").unwrap(), metadata: id.state }
            .encode()
            .1
            .is_some_and(|value| value.len() < MAX_BYTES + 100)
    );
}

#[test]
fn an_id_expires_when_it_is_idle_and_no_transaction_is_open() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    let (early, late) = (Timestamp(NOW.as_millis() + 99), Timestamp(NOW.as_millis() + 100));
    assert!(!id.state().is_expired(100, early) && id.state().is_expired(100, late));
    id.join(first, 0).unwrap();
    assert!(!id.state().is_expired(100, late));
    id.commit(first).unwrap();
    assert!(!id.state().is_expired(100, late), "partitions still get their markers");
    id.complete();
    assert!(id.state().is_expired(100, late));
}

#[test]
fn t01_a_late_commit_does_not_end_the_next_transaction() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    id.join(first, 0).unwrap();
    let second = id.commit(first).unwrap();
    assert_eq!(id.commit(first), Ok(second), "the answer was lost");
    id.join(second, 1).unwrap();
    let open = id.state.clone();
    assert_eq!(id.commit(first), Ok(second));
    assert_eq!(id.state, open, "the next transaction stays open");
}

#[test]
fn t03_a_partition_cannot_join_for_a_batch_of_an_ended_transaction() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    id.join(first, 0).unwrap();
    let second = id.abort(first).unwrap();
    id.join(second, 1).unwrap();
    assert_eq!(id.join(first, 0), Err(ErrorCode::InvalidTransactionState));
    assert_eq!(id.state().partitions, partitions("t", &[1]));
}

#[test]
fn t04_the_first_batch_of_the_next_transaction_waits_for_the_markers() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    id.join(first, 0).unwrap();
    let second = id.commit(first).unwrap();
    let decided = join(id.state.as_ref(), &joining(second, 1), MAX_BYTES, NOW);
    assert_eq!(id.take(decided), Ok(None), "it waits");
    assert_eq!(id.state().partitions, partitions("t", &[0]), "it does not join the former transaction");
    id.join(second, 1).unwrap();
    assert_eq!(id.state().partitions, partitions("t", &[1]));
}

#[test]
fn t06_a_producer_cannot_commit_a_transaction_that_has_timed_out() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    id.join(first, 0).unwrap();
    id.time_out();
    let late = ErrorCode::TransactionTimedOut;
    assert_eq!((id.join(first, 1), id.commit(first)), (Err(late), Err(late)));
    id.complete();
    assert_eq!((id.join(first, 1), id.commit(first)), (Err(late), Err(late)));
    // It may abort, or ask for an epoch. Both give it the same one.
    let second = id.abort(first).unwrap();
    assert_eq!((second, id.init(Some(first))), (who(100, 1), Ok(second)));
    id.join(second, 0).unwrap();
    id.commit(second).unwrap();
}

#[test]
fn t07_a_timeout_at_the_last_epoch_raises_it_once_and_the_producer_gets_another_id() {
    for ask_while_completing in [false, true] {
        let (mut id, last) = Id::with_epoch(LAST_PRODUCER_EPOCH);
        id.join(last, 0).unwrap();
        id.time_out();
        assert_eq!(id.state().marker(thalweg_types::LeaseEpoch(1)).unwrap().producer_epoch.get(), i16::MAX);
        assert!(id.state().time_out(NOW).is_none(), "once");
        if !ask_while_completing {
            assert!(id.complete());
        }
        assert_eq!(id.commit(last), Err(ErrorCode::TransactionTimedOut));
        let next = id.abort(last).unwrap();
        assert!(next.id != last.id && next.epoch == ProducerEpoch(0));
        assert_eq!((id.abort(last), id.init(Some(last))), (Ok(next), Ok(next)));
        id.join(next, 0).unwrap();
        id.commit(next).unwrap();
    }
    // Another process takes over instead.
    let (mut id, last) = Id::with_epoch(LAST_PRODUCER_EPOCH);
    id.join(last, 0).unwrap();
    id.time_out();
    let next = id.init(None).unwrap();
    assert!(next.id != last.id);
    id.join(next, 0).unwrap();
}

#[test]
fn t08_a_producer_is_not_fenced_by_the_abort_of_a_transaction_without_records() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    let second = id.abort(first).unwrap();
    assert_eq!((second, id.abort(first)), (who(100, 1), Ok(second)));
    assert_eq!(id.join(first, 0), Err(ErrorCode::InvalidTransactionState), "a batch that was on its way");
    id.join(second, 0).unwrap();
    id.commit(second).unwrap();
}

#[test]
fn t12_repeated_take_overs_raise_the_epoch_once_while_the_transaction_is_aborted() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    id.join(first, 0).unwrap();
    for fresh in 1..50 {
        let call = Init { named: None, timeout_ms: 1, fresh: ProducerId(fresh) };
        let decided = init_producer(id.state.as_ref(), call, NOW);
        assert_eq!(id.take(decided), Ok(None));
        assert_eq!(id.state().producer, who(100, 1));
    }
}

#[test]
fn t13_the_next_and_the_last_producer_id_survive_a_takeover_of_the_coordinator() {
    let (mut id, last) = Id::with_epoch(LAST_PRODUCER_EPOCH);
    id.join(last, 0).unwrap();
    let next = id.commit(last).unwrap();
    assert!(next.id != last.id);
    let load = |id: &mut Id| {
        let record = TransactionRecord { id: TransactionalId::new("a").unwrap(), metadata: id.state.take() };
        let (key, value) = record.encode();
        id.state = TransactionRecord::decode(&key, value.as_deref()).unwrap().metadata;
    };
    load(&mut id);
    assert_eq!(id.commit(last), Ok(next));
    assert!(id.complete());
    load(&mut id);
    assert_eq!((id.commit(last), id.state().producer), (Ok(next), next));
    id.join(next, 0).unwrap();
    load(&mut id);
    assert_eq!(id.commit(last), Ok(next), "the next transaction stays open");
    assert_eq!(id.commit(next), Ok(ProducerIdentity { epoch: ProducerEpoch(1), ..next }));
}

/// A new owner of the shard takes the next transaction for open, so it may time out although nobody began it.
#[test]
fn a_commit_can_be_repeated_after_the_server_has_aborted_later_transactions() {
    let mut id = Id::default();
    let first = id.init(None).unwrap();
    id.join(first, 0).unwrap();
    let second = id.commit(first).unwrap();
    for _ in 0..2 {
        let next = id.state().current().unwrap();
        id.join(next, 0).unwrap();
        id.time_out();
        let record = TransactionRecord { id: TransactionalId::new("a").unwrap(), metadata: id.state.take() };
        let (key, value) = record.encode();
        id.state = TransactionRecord::decode(&key, value.as_deref()).unwrap().metadata;
        assert_eq!(id.commit(first), Ok(second));
        assert_eq!(id.abort(first), Err(ErrorCode::InvalidTransactionState));
        assert_eq!(id.commit(second), Err(ErrorCode::TransactionTimedOut));
        assert_eq!(id.join(second, 0), Err(ErrorCode::TransactionTimedOut));
    }
    // The producer gets to the current epoch by aborting.
    let third = id.abort(second).unwrap();
    assert_eq!(id.init(Some(second)), Ok(third));
    let fourth = id.abort(third).unwrap();
    id.join(fourth, 0).unwrap();
    id.time_out();
    id.init(None).unwrap();
    assert_eq!(id.commit(first), Ok(second));
    assert_eq!(id.commit(second), Err(ErrorCode::ProducerFenced), "another producer has taken over");
}
