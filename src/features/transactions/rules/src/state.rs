//! The state of one transactional id, and how it changes.

use super::history::History;
use super::marker_history::MarkerHistory;
use super::records::partitions_bytes;
use super::refused_writes::RefusedWrites;
use super::shared_epoch::SharedEpoch;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use thalweg_types::transaction::LAST_PRODUCER_EPOCH;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{
    LeaseEpoch, MetadataVersion, PartitionId, ProducerEpoch, ProducerId, Timestamp, TopicId, TopicName,
    TopicPartition,
};

/// A producer id with one of its epochs. Usually each transaction has its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerIdentity {
    /// The producer id.
    pub id: ProducerId,
    /// The epoch.
    pub epoch: ProducerEpoch,
}

impl ProducerIdentity {
    /// No producer.
    pub const NONE: ProducerIdentity = ProducerIdentity { id: ProducerId::NONE, epoch: ProducerEpoch::NONE };

    /// The first epoch of a producer id.
    pub const fn first(id: ProducerId) -> ProducerIdentity {
        ProducerIdentity { id, epoch: ProducerEpoch(0) }
    }
}

impl fmt::Display for ProducerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "producer {} with epoch {}", self.id, self.epoch)
    }
}

/// The state of a transactional id, as in Kafka. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum TransactionState {
    /// The id has a producer, and no transaction since.
    Empty = 0,
    /// A transaction is open.
    Ongoing = 1,
    /// The transaction is committed. Partitions get their markers.
    PrepareCommit = 2,
    /// The transaction is aborted. Partitions get their markers.
    PrepareAbort = 3,
    /// Every partition has the marker of the committed transaction.
    CompleteCommit = 4,
    /// Every partition has the marker of the aborted transaction.
    CompleteAbort = 5,
}

impl TransactionState {
    /// All states, ordered by number.
    pub const ALL: [TransactionState; 6] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
    ];

    /// The state after the decision, until every partition has its marker.
    pub(super) fn preparing(outcome: Outcome) -> TransactionState {
        match outcome {
            Outcome::Commit => TransactionState::PrepareCommit,
            Outcome::Abort => TransactionState::PrepareAbort,
        }
    }

    /// The outcome of a transaction whose partitions are getting their markers.
    pub fn decided(self) -> Option<Outcome> {
        match self {
            TransactionState::PrepareCommit => Some(Outcome::Commit),
            TransactionState::PrepareAbort => Some(Outcome::Abort),
            _ => None,
        }
    }
}

/// Why the epoch of a transactional id was raised last. The holder of the epoch before learns it. The numbers
/// are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum EpochChange {
    /// InitProducer without a producer id. Another process may have called it.
    TakenOver = 0,
    /// The holder itself called InitProducer.
    Renewed = 1,
    /// The holder committed its transaction.
    Committed = 2,
    /// The holder aborted its transaction.
    Aborted = 3,
    /// The transaction was open for too long.
    TimedOut = 4,
    /// An operator aborted the transaction.
    AbortedByOperator = 5,
    /// A topic of the transaction was deleted and created again.
    TopicRecreated = 6,
}

impl EpochChange {
    /// All reasons, ordered by number.
    pub const ALL: [EpochChange; 7] = [
        EpochChange::TakenOver,
        EpochChange::Renewed,
        EpochChange::Committed,
        EpochChange::Aborted,
        EpochChange::TimedOut,
        EpochChange::AbortedByOperator,
        EpochChange::TopicRecreated,
    ];

    /// The outcome of the epoch's transaction.
    fn outcome(self) -> Outcome {
        if self == EpochChange::Committed { Outcome::Commit } else { Outcome::Abort }
    }

    /// Whether the server has aborted the transaction, and its producer may go on.
    pub(super) fn is_by_server(self) -> bool {
        matches!(self, EpochChange::TimedOut | EpochChange::AbortedByOperator | EpochChange::TopicRecreated)
    }
}

impl From<Outcome> for EpochChange {
    fn from(outcome: Outcome) -> EpochChange {
        match outcome {
            Outcome::Commit => EpochChange::Committed,
            Outcome::Abort => EpochChange::Aborted,
        }
    }
}

/// The partitions of a transaction, by topic.
pub type TransactionPartitions = BTreeMap<TopicName, BTreeSet<PartitionId>>;

/// The ids of topics, by name.
pub type TopicIds = BTreeMap<TopicName, TopicId>;

/// The state of one transactional id, as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionMetadata {
    /// The producer's identity. In `Ongoing` that of the transaction, and in `Prepare*` that of its markers:
    /// one epoch higher, unless the producer keeps its epoch.
    pub producer: ProducerIdentity,
    /// In `Prepare*`, if the epochs of the producer id are used up: the producer id of the next transaction.
    pub next_producer_id: ProducerId,
    /// The identity before the current one. A call that names it is late, or is repeated because its response
    /// was lost.
    pub last: ProducerIdentity,
    /// What ended `last`.
    pub change: EpochChange,
    /// If the server has aborted `last`: the newest epoch of the same producer id that the producer ended
    /// itself, and how. The server has aborted all epochs after it. The producer may never have used them,
    /// because a new owner of the shard takes the next transaction for open.
    pub earlier: Option<(ProducerEpoch, Outcome)>,
    /// If `change` is [`EpochChange::TopicRecreated`]: the topic.
    pub recreated: Option<TopicName>,
    /// The outcomes of the epochs that have ended.
    pub history: History,
    /// The newest epoch in which a transaction has ended without a new epoch.
    pub shared: Option<SharedEpoch>,
    /// The outcomes in shared epochs. Empty in records that were written below feature level 11.
    pub markers: MarkerHistory,
    /// How long a transaction may be open, in milliseconds.
    pub timeout_ms: i32,
    /// The state.
    pub state: TransactionState,
    /// The partitions of the transaction. Empty in `Empty` and `Complete*`.
    pub partitions: TransactionPartitions,
    /// The refused writes of the current transaction. It may have some before a partition has opened it.
    pub refused: RefusedWrites,
    /// The ids of the transaction's topics, as far as the leaders have told them. In `Complete*` those of the
    /// last transaction.
    pub topic_ids: TopicIds,
    /// The newest metadata in which a partition's leader found the partition. Only newer metadata can show
    /// that a topic was deleted.
    pub metadata_version: MetadataVersion,
    /// When the state last changed.
    pub updated_at: Timestamp,
    /// When the transaction began. [`Timestamp::NONE`] in `Empty`.
    pub started_at: Timestamp,
}

impl TransactionMetadata {
    /// The state of a new transactional id.
    pub fn new(id: ProducerId, timeout_ms: i32, now: Timestamp) -> TransactionMetadata {
        TransactionMetadata {
            producer: ProducerIdentity::first(id),
            next_producer_id: ProducerId::NONE,
            last: ProducerIdentity::NONE,
            change: EpochChange::TakenOver,
            earlier: None,
            recreated: None,
            history: History::default(),
            shared: None,
            markers: MarkerHistory::default(),
            refused: RefusedWrites::default(),
            topic_ids: TopicIds::new(),
            timeout_ms,
            state: TransactionState::Empty,
            partitions: TransactionPartitions::new(),
            metadata_version: MetadataVersion(0),
            updated_at: now,
            started_at: Timestamp::NONE,
        }
    }

    /// The identity that the producer uses now. In `Prepare*` that of the next transaction. `None` if the
    /// epochs were used up when no other producer id was available.
    pub fn current(&self) -> Option<ProducerIdentity> {
        if self.next_producer_id.is_some() {
            return Some(ProducerIdentity::first(self.next_producer_id));
        }
        Some(self.producer).filter(|producer| producer.epoch <= LAST_PRODUCER_EPOCH)
    }

    /// What ended the epoch of `who`. `None` if it has not ended, or if it is too old.
    pub(super) fn end_of(&self, who: ProducerIdentity) -> Option<EpochChange> {
        if who == self.last {
            return Some(self.change);
        }
        let (epoch, outcome) = self.earlier.filter(|_| who.id == self.last.id)?;
        if who.epoch == epoch {
            return Some(outcome.into());
        }
        (epoch < who.epoch && who.epoch < self.last.epoch).then_some(self.change)
    }

    /// How the transaction of `who` has ended. `None` if it has not ended, or if that is not known any more.
    pub fn outcome_of(&self, who: ProducerIdentity) -> Option<Outcome> {
        if let Some(change) = self.end_of(who) {
            return Some(change.outcome());
        }
        let has_ended = who.id != self.producer.id || who.epoch < self.producer.epoch;
        self.history.outcome_of(who).filter(|_| has_ended)
    }

    /// The identity that followed one that has ended.
    pub(super) fn successor_of(&self, who: ProducerIdentity) -> ProducerIdentity {
        let earlier = self.history.runs().iter().map(|(first, _)| first.id);
        let mut later = earlier.chain([self.producer.id]).skip_while(|id| *id != who.id);
        match later.find(|id| *id != who.id).filter(|_| who.epoch >= LAST_PRODUCER_EPOCH) {
            Some(id) => ProducerIdentity::first(id),
            None => ProducerIdentity { epoch: ProducerEpoch(who.epoch.get().saturating_add(1)), ..who },
        }
    }

    /// The producer ids whose transactions this state may know. Some appear several times.
    pub fn producer_ids(&self) -> impl Iterator<Item = ProducerId> {
        let earlier = self.history.runs().iter().map(|(first, _)| first.id);
        [self.producer.id, self.next_producer_id, self.last.id].into_iter().chain(earlier)
    }

    /// The first of `topics` whose id is not the one that this state has for its name.
    pub fn other_topic<'a>(&self, topics: &'a TopicIds) -> Option<&'a TopicName> {
        let is_other =
            |(name, id): &(&TopicName, &TopicId)| self.topic_ids.get(*name).is_some_and(|known| known != *id);
        topics.iter().find(is_other).map(|(name, _)| name)
    }

    /// The state after the open transaction of `who` is aborted because one of its topics has another id in
    /// `topics`. Its records in the deleted topic are gone, so the others must not count.
    pub fn abort_if_recreated(
        &self,
        who: ProducerIdentity,
        topics: &TopicIds,
        now: Timestamp,
    ) -> Option<TransactionMetadata> {
        if self.state != TransactionState::Ongoing || self.producer != who {
            return None;
        }
        let is_other = |name: &&TopicName| {
            topics.get(*name).zip(self.topic_ids.get(*name)).is_some_and(|(now, joined)| now != joined)
        };
        let recreated = Some(self.partitions.keys().find(is_other)?.clone());
        let mut next = self.decide(Outcome::Abort, EpochChange::TopicRecreated, ProducerId::NONE, now);
        // The next transaction may inherit the partitions.
        next.topic_ids.extend(topics.clone());
        Some(TransactionMetadata { recreated, ..next })
    }

    /// The number of partitions in the transaction.
    pub fn partition_count(&self) -> usize {
        self.partitions.values().map(BTreeSet::len).sum()
    }

    /// The size of the transaction's partitions and refused writes in a record, in bytes.
    pub fn partition_bytes(&self) -> usize {
        partitions_bytes(&self.partitions) + self.refused.bytes()
    }

    /// The partitions of the transaction, one by one.
    pub fn each_partition(&self) -> impl Iterator<Item = TopicPartition> {
        let of_topic = |(topic, partitions): (&TopicName, &BTreeSet<PartitionId>)| {
            let topic = topic.clone();
            partitions.iter().map(move |partition| TopicPartition::new(topic.clone(), *partition)).collect()
        };
        self.partitions.iter().flat_map::<Vec<_>, _>(of_topic)
    }

    /// The marker of a decided transaction, from the owner of the shard with this lease.
    pub fn marker(&self, lease: LeaseEpoch) -> Option<EndMarker> {
        Some(EndMarker {
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            outcome: self.state.decided()?,
            coordinator_epoch: self.last_marker(lease),
            keeps_epoch: self.keeps_epoch(),
            began_after: self.markers.before_last().filter(|_| self.has_numbered_decision()),
        })
    }

    /// Whether the id can be forgotten: nothing has happened for `retention_ms`, and no transaction is open.
    pub fn is_expired(&self, retention_ms: i64, now: Timestamp) -> bool {
        let is_idle = self.state != TransactionState::Ongoing && self.state.decided().is_none();
        is_idle && now.millis_since(self.updated_at) >= retention_ms
    }

    /// The state after the decision about an open transaction. `fresh` is the next producer id if the epochs
    /// are used up. Without one, the next call that has a producer id replaces it.
    pub(super) fn decide(
        &self,
        outcome: Outcome,
        change: EpochChange,
        fresh: ProducerId,
        now: Timestamp,
    ) -> TransactionMetadata {
        let ProducerIdentity { id, epoch } = self.producer;
        let state = TransactionState::preparing(outcome);
        let earlier = match self.change {
            EpochChange::Committed => Some((self.last.epoch, Outcome::Commit)),
            EpochChange::Aborted => Some((self.last.epoch, Outcome::Abort)),
            _ => self.earlier,
        };
        TransactionMetadata {
            earlier: earlier.filter(|_| change.is_by_server() && self.last.id == id),
            recreated: None,
            refused: RefusedWrites::default(),
            history: self.history.with(self.producer, outcome),
            producer: ProducerIdentity { id, epoch: ProducerEpoch(epoch.get().saturating_add(1)) },
            next_producer_id: if epoch >= LAST_PRODUCER_EPOCH { fresh } else { ProducerId::NONE },
            last: self.producer,
            change,
            state,
            updated_at: now,
            ..self.clone()
        }
    }

    /// The state after an open transaction has timed out.
    pub fn time_out(&self, now: Timestamp) -> Option<TransactionMetadata> {
        let is_open = self.state == TransactionState::Ongoing;
        is_open.then(|| self.decide(Outcome::Abort, EpochChange::TimedOut, ProducerId::NONE, now))
    }

    /// The state after every partition of a decided transaction has its marker.
    pub fn complete(&self, now: Timestamp) -> Option<TransactionMetadata> {
        let state = match self.state.decided()? {
            Outcome::Commit => TransactionState::CompleteCommit,
            Outcome::Abort => TransactionState::CompleteAbort,
        };
        Some(TransactionMetadata {
            producer: self.current().unwrap_or(self.producer),
            next_producer_id: ProducerId::NONE,
            state,
            partitions: TransactionPartitions::new(),
            updated_at: now,
            ..self.clone()
        })
    }

    /// The state with the next epoch, or with the first epoch of `fresh` if the epochs are used up. Only
    /// without an open transaction.
    pub(super) fn with_next_epoch(
        &self,
        state: TransactionState,
        change: EpochChange,
        fresh: ProducerId,
        now: Timestamp,
    ) -> TransactionMetadata {
        let ProducerIdentity { id, epoch } = self.producer;
        let producer = if epoch >= LAST_PRODUCER_EPOCH {
            ProducerIdentity::first(fresh)
        } else {
            ProducerIdentity { id, epoch: ProducerEpoch(epoch.get().saturating_add(1)) }
        };
        let (last, earlier, recreated) = (self.producer, None, None);
        let outcome = change.outcome();
        let history = self.history.with(last, outcome);
        TransactionMetadata {
            producer,
            last,
            earlier,
            recreated,
            refused: RefusedWrites::default(),
            history,
            change,
            state,
            updated_at: now,
            ..self.clone()
        }
    }
}
