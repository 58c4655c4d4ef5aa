//! [`Shard`]: what waits in one partition of `__delayed`.

use super::stored::{self, Change, Fingerprint, LastSequence};
use super::{RecentIds, Target, Waiting};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::batch::{BatchError, BatchHeader, BatchRef, RecordView};
use thalweg_types::message_id::IdFingerprint;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicName};

/// The memory of a shard's index from which it takes no more records, in bytes.
pub const MAX_SHARD_MEMORY: usize = 128 << 20;

/// A producer is forgotten after a day without writes, as in a partition.
const PRODUCER_EXPIRY_MS: i64 = 86_400_000;
/// Above this number, the producers are forgotten that were idle the longest. A producer counts once for each partition.
const MAX_PRODUCERS: usize = 100_000;
/// About the memory of one of them, in bytes.
const PRODUCER_MEMORY: usize = 112;
/// The largest size of a shard's batch after decompression. Shards do not compress.
const MAX_INFLATED: usize = 64 << 20;

/// The state of one shard.
#[derive(Debug, Default)]
pub struct Shard {
    /// The offset after the last applied batch.
    next_offset: Offset,
    /// Each has at least one record.
    partitions: BTreeMap<Target, Waiting>,
    /// The sum of their memory.
    memory: usize,
    producers: BTreeMap<(ProducerId, Target), Producer>,
    /// The partitions for which each open transaction has written.
    transactions: BTreeMap<ProducerId, BTreeSet<Target>>,
    message_ids: RecentIds,
}

#[derive(Debug, Clone, Copy)]
struct Producer {
    /// `None` after its transaction was aborted. Its key is still in the log.
    last: Option<LastSequence>,
    /// The batch of `last`, if it came from one of Kafka's clients.
    batch: Option<Fingerprint>,
    stored: Timestamp,
}

/// Why a batch does not continue the delayed records of its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SequenceFault {
    /// The producer has a newer epoch.
    #[error("the producer's epoch is fenced, the current one is {0}")]
    Fenced(ProducerEpoch),
    /// Earlier records are missing.
    #[error("expected the sequence {0} for the producer's delayed records")]
    Gap(Sequence),
    /// The producer is not known, and does not begin with 0.
    #[error(
        "no delayed records of the producer are known, and the sequence is not 0; take a new producer epoch"
    )]
    Unknown,
}

impl SequenceFault {
    /// The code that a partition has for this fault.
    pub fn code(self) -> ErrorCode {
        match self {
            SequenceFault::Fenced(_) => ErrorCode::InvalidProducerEpoch,
            SequenceFault::Gap(_) => ErrorCode::OutOfOrderSequence,
            SequenceFault::Unknown => ErrorCode::UnknownProducerId,
        }
    }
}

impl Shard {
    /// The offset after the last applied batch.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The records that wait for a partition, if there are any.
    pub fn waiting(&self, target: Target) -> Option<&Waiting> {
        self.partitions.get(&target)
    }

    /// All partitions for which records wait.
    pub fn partitions(&self) -> impl Iterator<Item = (Target, &Waiting)> {
        self.partitions.iter().map(|(target, waiting)| (*target, waiting))
    }

    /// The message ids of recent writes.
    pub fn message_ids(&self) -> &RecentIds {
        &self.message_ids
    }

    /// About the memory of the state, in bytes.
    pub fn memory(&self) -> usize {
        self.memory + PRODUCER_MEMORY * self.producers.len() + self.message_ids.memory()
    }

    /// Applies the next batch of the log.
    ///
    /// Errors: a record is not valid. The state is then unchanged or incomplete, and must be built again.
    pub fn apply(&mut self, batch: &BatchRef<'_>) -> Result<(), BatchError> {
        let header = &batch.header;
        if header.attributes.is_control() {
            if header.record_count > 0 {
                self.end_transaction(header.producer_id, EndMarker::decode(batch)?.outcome);
            }
        } else {
            let transaction =
                if header.attributes.is_transactional() { header.producer_id } else { ProducerId::NONE };
            let mut last_target = None;
            for (index, record) in (0..).zip(batch.records(&mut Vec::new(), MAX_INFLATED)?) {
                let what = "it is no record of a shard";
                let target =
                    self.apply_record(&record?, transaction).ok_or(BatchError::Record { index, what })?;
                last_target = Some(target);
            }
            // A batch of a transaction has one partition.
            if let Some(target) = last_target.filter(|_| header.attributes.is_transactional()) {
                self.transactions.entry(header.producer_id).or_default().insert(target);
                self.change(target, |waiting| {
                    waiting.hold(header.base_offset..=header.last_offset(), header.producer_id)
                });
            }
        }
        self.next_offset = header.next_offset();
        Ok(())
    }

    /// Notes that the log has no further batches below this offset.
    pub fn skip_to(&mut self, offset: Offset) {
        self.next_offset = self.next_offset.max(offset);
    }

    fn apply_record(&mut self, record: &RecordView<'_>, transaction: ProducerId) -> Option<Target> {
        let (target, change) = stored::decode(record).filter(|_| record.offset >= self.next_offset)?;
        match change {
            Change::Waiting(place, Some(message)) => {
                if !self.partitions.contains_key(&target) {
                    let waiting = Waiting::new(TopicName::new(message.topic).ok()?);
                    self.memory += waiting.memory();
                    self.partitions.insert(target, waiting);
                }
                let headers = record
                    .headers
                    .iter()
                    .map(|header| header.key.len() + header.value.map_or(0, <[u8]>::len));
                let bytes = headers.sum::<usize>() + record.key?.len() + record.value?.len();
                self.change(target, |waiting| {
                    // Set-aside data can return under another name.
                    if waiting.topic.as_str() != message.topic
                        && let Ok(name) = TopicName::new(message.topic)
                    {
                        waiting.topic = name;
                    }
                    waiting.insert(place, message.id, bytes, record.timestamp);
                });
            }
            Change::Waiting(place, None) => self.change(target, |waiting| waiting.remove(place)),
            Change::Delivery(delivery) => self.change(target, |waiting| waiting.delivery = delivery),
            Change::MessageId(id, Some(end)) => {
                let fingerprint = IdFingerprint::stored(record.headers.iter());
                let content = stored::content_of(record);
                self.message_ids.insert((target, id), end, fingerprint, content, transaction);
            }
            Change::MessageId(id, None) => self.message_ids.remove((target, id)),
            Change::Producer(id, None) => {
                self.producers.remove(&(id, target));
            }
            Change::Producer(id, last) => {
                let batch = Fingerprint::stored_in(record);
                self.producers.insert((id, target), Producer { last, batch, stored: record.timestamp });
            }
        }
        Some(target)
    }

    /// Applies the outcome of a producer's open transaction.
    pub fn end_transaction(&mut self, id: ProducerId, outcome: Outcome) {
        self.message_ids.end_transaction(id, outcome);
        for target in self.transactions.remove(&id).unwrap_or_default() {
            self.change(target, |waiting| waiting.end_transaction(id, outcome == Outcome::Commit));
            // After an abort, some of Kafka's clients use the sequences of refused batches again.
            if outcome == Outcome::Abort {
                self.producers.entry((id, target)).and_modify(|producer| producer.last = None);
            }
        }
    }

    /// Changes the records of a partition, if it has any.
    fn change(&mut self, target: Target, change: impl FnOnce(&mut Waiting)) {
        let Some(waiting) = self.partitions.get_mut(&target) else { return };
        self.memory -= waiting.memory();
        change(waiting);
        match waiting.records() {
            0 => drop(self.partitions.remove(&target)),
            _ => self.memory += waiting.memory(),
        }
    }

    /// How many of the first records of a producer's batch an earlier attempt has handled. This may exceed the batch.
    /// With a `fingerprint`, only some of the producer's records are delayed, and the partition checks its sequences.
    pub fn repeated_records(
        &self,
        target: Target,
        batch: &BatchHeader,
        fingerprint: Option<Fingerprint>,
    ) -> Result<usize, SequenceFault> {
        let (known, allows_gaps) = (self.producers.get(&(batch.producer_id, target)), fingerprint.is_some());
        let expected = match known.and_then(|producer| producer.last) {
            _ if !batch.producer_id.is_some() => return Ok(0),
            Some(last) if batch.producer_epoch < last.epoch => return Err(SequenceFault::Fenced(last.epoch)),
            Some(last) if batch.producer_epoch == last.epoch => last.sequence.advance(1),
            _ if allows_gaps || batch.base_sequence == Sequence(0) => return Ok(0),
            None if !batch.attributes.is_transactional() => return Err(SequenceFault::Unknown),
            _ => return Err(SequenceFault::Gap(Sequence(0))),
        };
        // Sequences wrap around. The larger half of the distances means that `from` is ahead.
        let distance = |from: Sequence, to: Sequence| {
            Some((to.get().wrapping_sub(from.get()) & i32::MAX) as usize)
                .filter(|distance| *distance < 1 << 30)
        };
        // The partition has not taken the last batch, and the producer uses its sequences for other records.
        let is_other = |(last, new): (Fingerprint, Fingerprint)| {
            last != new && distance(last.first, new.first).is_some()
        };
        match distance(batch.base_sequence, expected) {
            _ if known.and_then(|producer| producer.batch).zip(fingerprint).is_some_and(is_other) => Ok(0),
            Some(behind) => Ok(behind),
            _ if allows_gaps => Ok(0),
            _ => Err(SequenceFault::Gap(expected)),
        }
    }

    /// The last sequence that the shard has stored of a producer.
    pub fn last_sequence(&self, id: ProducerId, target: Target) -> Option<Sequence> {
        Some(self.producers.get(&(id, target))?.last?.sequence)
    }

    /// The last sequence of a producer in each partition that has one.
    pub(super) fn last_sequences(&self, id: ProducerId) -> impl Iterator<Item = (Target, Sequence)> {
        let of_producer = self.producers.iter().filter(move |((own, _), _)| *own == id);
        of_producer.filter_map(|((_, target), producer)| Some((*target, producer.last?.sequence)))
    }

    /// The producers that should be forgotten, the oldest first.
    pub fn expired_producers(&self, now: Timestamp) -> Vec<(ProducerId, Target)> {
        let mut all = Vec::from_iter(self.producers.iter().map(|(key, producer)| (producer.stored, *key)));
        all.retain(|(_, (id, _))| !self.transactions.contains_key(id));
        all.sort_unstable();
        let old = all.partition_point(|(stored, _)| now.millis_since(*stored) > PRODUCER_EXPIRY_MS);
        let count = old.max(all.len().saturating_sub(MAX_PRODUCERS));
        all.into_iter().take(count).map(|(_, key)| key).collect()
    }
}
