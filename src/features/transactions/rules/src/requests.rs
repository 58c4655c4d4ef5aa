//! The decisions about calls that name a transactional id.
//!
//! Each function gets the id's state, the call and the time. It returns the state to store, if it changes,
//! and how to respond. A repeated call gets the same response, and changes nothing.

use super::records::partitions_bytes;
use super::refused_writes::WriteReport;
use super::state::{
    EpochChange, ProducerIdentity, TopicIds, TransactionMetadata, TransactionPartitions, TransactionState,
};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::transaction::{LAST_PRODUCER_EPOCH, Outcome};
use thalweg_types::{ErrorCode, LeaseEpoch, MetadataVersion, ProducerId, Refusal, Timestamp};

/// What a call changes, and its response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The state to store. `None`: the call changes nothing.
    pub next: Option<TransactionMetadata>,
    /// How to respond.
    pub response: TransactionResponse,
}

/// The response to a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionResponse {
    /// With this identity, as soon as the id's state is durable.
    Producer(ProducerIdentity),
    /// Decide again when every partition has the marker of the previous transaction.
    WhenComplete,
}

type Decided = Result<Decision, Refusal>;

/// Responds without a change.
fn unchanged(identity: ProducerIdentity) -> Decided {
    Ok(Decision { next: None, response: TransactionResponse::Producer(identity) })
}

/// Responds to a caller whose epoch has ended, and the next one too. The response is the one that it got or would
/// have got before: its next call then learns that the server has aborted the next epoch.
fn successor(known: &TransactionMetadata, who: ProducerIdentity) -> Decided {
    unchanged(known.successor_of(who))
}

const WAIT: Decision = Decision { next: None, response: TransactionResponse::WhenComplete };

/// Stores a state, and responds with its producer.
fn changed(next: TransactionMetadata) -> Decided {
    let identity = next.current().unwrap_or(next.producer);
    Ok(Decision { next: Some(next), response: TransactionResponse::Producer(identity) })
}

fn refuse<T>(code: ErrorCode, message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(code, message))
}

fn fenced<T>(who: ProducerIdentity) -> Result<T, Refusal> {
    refuse(
        ErrorCode::ProducerFenced,
        format!("another producer uses the transactional id now; {who} must stop"),
    )
}

/// A call of InitProducer with a transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Init {
    /// The identity that the caller has. `None`: the caller takes over the transactional id.
    pub named: Option<ProducerIdentity>,
    /// How long a transaction may be open, in milliseconds.
    pub timeout_ms: i32,
    /// A producer id that nobody uses.
    pub fresh: ProducerId,
}

/// Gives a producer the next epoch. An open transaction is aborted first.
///
/// Errors: `PRODUCER_FENCED`, `INVALID_REQUEST` without a fresh producer id.
pub fn init_producer(known: Option<&TransactionMetadata>, init: Init, now: Timestamp) -> Decided {
    let Init { named, timeout_ms, fresh } = init;
    check_fresh(fresh)?;
    let Some(known) = known else {
        return changed(TransactionMetadata::new(fresh, timeout_ms, now));
    };
    let change = match named {
        None => EpochChange::TakenOver,
        Some(_) if named == known.current() => EpochChange::Renewed,
        Some(who) if who == known.last && known.change != EpochChange::TakenOver => {
            return renewed_already(known, timeout_ms, fresh, now);
        }
        Some(who) if who != known.last && known.end_of(who).is_some() => return successor(known, who),
        Some(who) => return fenced(who),
    };
    match known.state {
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => Ok(WAIT),
        TransactionState::Ongoing => {
            let next = known.decide(Outcome::Abort, change, fresh, now);
            Ok(Decision { next: Some(TransactionMetadata { timeout_ms, ..next }), ..WAIT })
        }
        TransactionState::Empty | TransactionState::CompleteCommit | TransactionState::CompleteAbort => {
            if named.is_none() && known.has_many_markers() {
                return changed(TransactionMetadata::new(fresh, timeout_ms, now));
            }
            let mut next = known.with_next_epoch(TransactionState::Empty, change, fresh, now);
            if named.is_none() && fresh.has_owner() && !known.producer.id.has_owner() {
                // Anybody could write with the old id outside of transactions.
                next.producer = ProducerIdentity::first(fresh);
            }
            changed(TransactionMetadata { timeout_ms, started_at: Timestamp::NONE, ..next })
        }
    }
}

/// The caller's transaction has ended, and the current epoch is meant for the caller. So it keeps this epoch.
fn renewed_already(
    known: &TransactionMetadata,
    timeout_ms: i32,
    fresh: ProducerId,
    now: Timestamp,
) -> Decided {
    match (known.state, known.current()) {
        (TransactionState::PrepareCommit | TransactionState::PrepareAbort, _) => Ok(WAIT),
        (_, None) => changed(TransactionMetadata { timeout_ms, ..with_fresh_id(known, fresh, now) }),
        // The next transaction is open, so this call is late.
        (TransactionState::Ongoing, Some(current)) => unchanged(current),
        (_, Some(current)) if known.timeout_ms == timeout_ms => unchanged(current),
        (_, Some(_)) => changed(TransactionMetadata { timeout_ms, updated_at: now, ..known.clone() }),
    }
}

/// The epochs were used up when no producer id was available. Now there is one.
fn with_fresh_id(known: &TransactionMetadata, fresh: ProducerId, now: Timestamp) -> TransactionMetadata {
    TransactionMetadata { producer: ProducerIdentity::first(fresh), updated_at: now, ..known.clone() }
}

/// Partitions that join a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Join {
    /// The identity of the transaction's producer.
    pub who: ProducerIdentity,
    /// The partitions. At least one, unless they are only verified.
    pub partitions: TransactionPartitions,
    /// The ids of their topics, as far as the sender knows them.
    pub topic_ids: TopicIds,
    /// The metadata in which the sender found the partitions.
    pub metadata_version: MetadataVersion,
}

impl Join {
    /// Whether all of its partitions are among these.
    pub fn is_in(&self, partitions: &TransactionPartitions) -> bool {
        self.partitions
            .iter()
            .all(|(topic, some)| partitions.get(topic).is_some_and(|all| some.is_subset(all)))
    }
}

/// Like [`join`], but only for partitions that are part of the open transaction. So a late batch does not begin a
/// transaction that its producer does not know.
///
/// Errors: as `join`. `INVALID_TRANSACTION_STATE` also for other partitions.
pub fn verify(
    known: Option<&TransactionMetadata>,
    wanted: &Join,
    max_bytes: usize,
    now: Timestamp,
) -> Decided {
    let state = existing(known)?;
    let may_be_in = match state.state.decided() {
        // The next transaction may have begun without a write.
        Some(_) => !state.keeps_epoch(),
        None => state.state == TransactionState::Ongoing && wanted.is_in(&state.partitions),
    };
    if state.current() == Some(wanted.who) && !may_be_in {
        let message = "the partition is not part of an open transaction; add it first";
        return refuse(ErrorCode::InvalidTransactionState, message);
    }
    join(known, wanted, max_bytes, now)
}

/// Adds partitions to a transaction. The first partition begins it. `max_bytes` is the maximum size of the
/// partitions in a record.
///
/// Errors: `UNKNOWN_TRANSACTIONAL_ID`, `PRODUCER_FENCED`, `TRANSACTION_TIMED_OUT`, `TRANSACTION_ABORTED`,
/// `INVALID_TRANSACTION_STATE` if the transaction has ended, and `INVALID_REQUEST` if it has too many
/// partitions.
pub fn join(known: Option<&TransactionMetadata>, join: &Join, max_bytes: usize, now: Timestamp) -> Decided {
    let known = existing(known)?;
    let Join { who, partitions, topic_ids, metadata_version } = join;
    if known.current() != Some(*who) {
        return Err(ended(known, *who));
    }
    let mut next = match known.state {
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => return Ok(WAIT),
        TransactionState::Ongoing => {
            if join.is_in(&known.partitions) && *metadata_version <= known.metadata_version {
                return unchanged(*who);
            }
            known.clone()
        }
        TransactionState::Empty | TransactionState::CompleteCommit | TransactionState::CompleteAbort => {
            let (state, metadata_version) = (TransactionState::Ongoing, *metadata_version);
            TransactionMetadata { state, started_at: now, metadata_version, ..known.clone() }
        }
    };
    // Ids of the previous transaction do not count for this one.
    next.topic_ids.retain(|topic, _| next.partitions.contains_key(topic));
    next.topic_ids.extend(topic_ids.clone());
    for (topic, partitions) in partitions {
        next.partitions.entry(topic.clone()).or_default().extend(partitions);
    }
    next.metadata_version = next.metadata_version.max(*metadata_version);
    next.updated_at = now;
    if next.partition_bytes() > max_bytes {
        let message = format!(
            "the transaction would have {} partitions, which do not fit a record of {max_bytes} bytes; write to fewer \
             partitions in one transaction",
            next.partition_count()
        );
        return Err(Refusal::field(ErrorCode::InvalidRequest, "topics", message));
    }
    changed(next)
}

/// Notes what has become of writes of the transaction of `who`. Changes nothing if that is not the current
/// identity, so that no other producer can spoil a transaction. Writes that name no producer count for the current
/// one. `max_bytes` is as for [`join`].
///
/// Errors: `UNKNOWN_TRANSACTIONAL_ID`.
pub fn report(
    known: Option<&TransactionMetadata>,
    who: Option<ProducerIdentity>,
    report: &WriteReport,
    max_bytes: usize,
    now: Timestamp,
) -> Decided {
    let known = existing(known)?;
    if who.is_some() && who != known.current() {
        return unchanged(known.producer);
    }
    let room = max_bytes.saturating_sub(partitions_bytes(&known.partitions));
    match known.refused.after(report, room) {
        None => unchanged(known.producer),
        Some(_) if known.state.decided().is_some() => Ok(WAIT),
        Some(refused) => changed(TransactionMetadata { refused, updated_at: now, ..known.clone() }),
    }
}

/// Why refused writes prevent a commit by `who`. `None` if they do not.
pub fn missing_write(known: Option<&TransactionMetadata>, who: ProducerIdentity) -> Option<String> {
    known.filter(|known| known.current() == Some(who))?.refused.cause()
}

/// Commits or aborts a transaction. `fresh` is a producer id that nobody uses, or none.
///
/// Errors: `UNKNOWN_TRANSACTIONAL_ID`, `PRODUCER_FENCED`, `TRANSACTION_TIMED_OUT`, `TRANSACTION_ABORTED`, and
/// `INVALID_TRANSACTION_STATE` if the transaction has the other outcome.
pub fn end(
    known: Option<&TransactionMetadata>,
    who: ProducerIdentity,
    outcome: Outcome,
    fresh: ProducerId,
    now: Timestamp,
) -> Decided {
    let known = existing(known)?;
    let confuse = |current: &ProducerIdentity| planted(Bug::RepeatedCommitEndsNext) && current.id == who.id;
    let who = known.current().filter(confuse).unwrap_or(who);
    if let Some(change) = known.end_of(who) {
        return end_again(known, who, change, outcome, fresh, now);
    }
    if known.outcome_of(who) == Some(Outcome::Commit) {
        return end_again(known, who, EpochChange::Committed, outcome, fresh, now);
    }
    if known.current() != Some(who) {
        return fenced(who);
    }
    if who.epoch >= LAST_PRODUCER_EPOCH {
        check_fresh(fresh)?;
    }
    let change = outcome.into();
    match known.state {
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => Ok(WAIT),
        TransactionState::Ongoing => changed(known.decide(outcome, change, fresh, now)),
        // The transaction is empty. A batch of it may still be on its way, and the new epoch fences it.
        TransactionState::Empty | TransactionState::CompleteCommit | TransactionState::CompleteAbort => {
            let state = match outcome {
                Outcome::Commit => TransactionState::CompleteCommit,
                Outcome::Abort => TransactionState::CompleteAbort,
            };
            let next = known.with_next_epoch(state, change, fresh, now);
            changed(TransactionMetadata { started_at: now, ..next })
        }
    }
}

/// Commits like [`end`], but as Kafka does: a transaction without partitions is an `INVALID_TRANSACTION_STATE`.
pub fn commit_open(
    known: Option<&TransactionMetadata>,
    who: ProducerIdentity,
    fresh: ProducerId,
    now: Timestamp,
) -> Decided {
    let state = existing(known)?;
    let is_open = state.state == TransactionState::Ongoing || state.state.decided().is_some();
    if state.current() == Some(who) && !is_open {
        return refuse(ErrorCode::InvalidTransactionState, "no transaction is open");
    }
    end(known, who, Outcome::Commit, fresh, now)
}

/// Commits or aborts a transaction whose producer keeps its epoch. `open_after` is what
/// [`last_marker`](TransactionMetadata::last_marker) was while it was open, or negative. `lease` is that of the
/// shard's owner.
///
/// Errors: as [`end`]. `CONCURRENT_TRANSACTIONS` if another transaction is open by now. `INVALID_TRANSACTION_STATE` also if no transaction is open, unless the last one had this
/// outcome.
pub fn end_in_epoch(
    known: Option<&TransactionMetadata>,
    who: ProducerIdentity,
    outcome: Outcome,
    fresh: ProducerId,
    (open_after, lease): (i32, LeaseEpoch),
    now: Timestamp,
) -> Decided {
    let state = existing(known)?;
    let is_late = open_after < state.shared.map_or(0, |shared| shared.last_marker);
    if is_late && state.state == TransactionState::Ongoing && state.producer == who {
        return refuse(
            ErrorCode::ConcurrentTransactions,
            "another transaction has begun since the call was made",
        );
    }
    // Without a number for the marker, the epoch must end, and the producer must start again.
    if state.current() != Some(who) || state.last_marker(lease) == i32::MAX {
        return end(known, who, outcome, fresh, now);
    }
    let last = state.shared.filter(|_| state.keeps_epoch()).map(|shared| shared.outcome);
    match (state.state, last) {
        (TransactionState::Ongoing, _) => changed(state.decide_in_epoch(outcome, lease, now)),
        (_, Some(last)) if last == outcome => unchanged(who),
        (_, Some(_)) => {
            refuse(ErrorCode::InvalidTransactionState, "the last transaction has the other outcome")
        }
        (TransactionState::PrepareCommit | TransactionState::PrepareAbort, None) => Ok(WAIT),
        (_, None) => refuse(ErrorCode::InvalidTransactionState, "no transaction is open"),
    }
}

/// The epoch was raised since the caller's transaction, so it has ended. `change` says how.
fn end_again(
    known: &TransactionMetadata,
    who: ProducerIdentity,
    change: EpochChange,
    outcome: Outcome,
    fresh: ProducerId,
    now: Timestamp,
) -> Decided {
    match (change, outcome) {
        (EpochChange::TakenOver, _) => return fenced(who),
        (EpochChange::Committed, Outcome::Commit) => {}
        (EpochChange::Committed, Outcome::Abort) => {
            return refuse(ErrorCode::InvalidTransactionState, "the transaction is committed");
        }
        (_, Outcome::Commit) if change.is_by_server() => {
            return Err(ended(known, who));
        }
        (_, Outcome::Commit) => {
            return refuse(ErrorCode::InvalidTransactionState, "the transaction is aborted");
        }
        (_, Outcome::Abort) => {}
    }
    if who != known.last {
        return successor(known, who);
    }
    match (known.current(), known.state.decided()) {
        (Some(current), _) => unchanged(current),
        (None, Some(_)) => Ok(WAIT),
        (None, None) => {
            check_fresh(fresh)?;
            changed(with_fresh_id(known, fresh, now))
        }
    }
}

fn check_fresh(fresh: ProducerId) -> Result<(), Refusal> {
    if fresh.is_some() {
        return Ok(());
    }
    let message = "the call needs a new producer id, and brings none";
    Err(Refusal::field(ErrorCode::InvalidRequest, "fresh_producer_id", message))
}

/// Aborts an open transaction for an operator. Its producer learns it.
///
/// Errors: `UNKNOWN_TRANSACTIONAL_ID`, `INVALID_TRANSACTION_STATE` if no transaction is open.
pub fn abort(known: Option<&TransactionMetadata>, now: Timestamp) -> Decided {
    let known = existing(known)?;
    let change = EpochChange::AbortedByOperator;
    match known.state {
        TransactionState::Ongoing => changed(known.decide(Outcome::Abort, change, ProducerId::NONE, now)),
        TransactionState::PrepareAbort | TransactionState::CompleteAbort if known.change == change => {
            unchanged(known.producer)
        }
        TransactionState::PrepareCommit => {
            refuse(ErrorCode::InvalidTransactionState, "the transaction is committed")
        }
        _ => refuse(ErrorCode::InvalidTransactionState, "no transaction is open"),
    }
}

fn existing(known: Option<&TransactionMetadata>) -> Result<&TransactionMetadata, Refusal> {
    known.ok_or_else(|| {
        let message = "the transactional id does not exist, or has expired; check its name. A producer creates it with InitProducer";
        Refusal::new(ErrorCode::UnknownTransactionalId, message)
    })
}

/// Why a caller that does not have the current identity cannot write.
fn ended(known: &TransactionMetadata, who: ProducerIdentity) -> Refusal {
    let (code, message) = match known.end_of(who).unwrap_or(EpochChange::TakenOver) {
        EpochChange::TakenOver => {
            let message = format!("another producer uses the transactional id now; {who} must stop");
            return Refusal::new(ErrorCode::ProducerFenced, message);
        }
        EpochChange::TimedOut => (
            ErrorCode::TransactionTimedOut,
            format!(
                "the transaction was open for longer than its timeout of {} ms and was aborted; abort it or call \
                 InitProducer, and begin again",
                known.timeout_ms
            ),
        ),
        EpochChange::AbortedByOperator => (
            ErrorCode::TransactionAborted,
            "an operator has aborted the transaction; abort it too, and begin again".to_owned(),
        ),
        EpochChange::TopicRecreated => (
            ErrorCode::TransactionAborted,
            format!(
                "topic {} was deleted and created again during the transaction, so the transaction was aborted; abort it \
                 too, and begin again",
                known.recreated.as_ref().map_or("?", |topic| topic.as_str())
            ),
        ),
        EpochChange::Renewed | EpochChange::Committed | EpochChange::Aborted => (
            ErrorCode::InvalidTransactionState,
            "the transaction has ended; use the producer id and epoch of the last answer from EndTransaction or \
             InitProducer"
                .to_owned(),
        ),
    };
    Refusal::new(code, message)
}
