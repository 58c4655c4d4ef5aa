//! Offsets that are part of an open transaction. They become committed offsets when the transaction is
//! committed.
//!
//! A partition has at most one pending offset. Until it is decided, a transaction of another producer cannot
//! commit the partition, and the next owner of the partition waits. A commit without a transaction supersedes
//! the pending offset: then the outcome of the transaction does not matter for the partition.

use super::offsets::Committer;
use super::records::Change;
use super::state::{CommittedOffset, Group};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{ErrorCode, PartitionId, ProducerEpoch, ProducerId, Refusal, TopicId, TopicName};

/// An offset that counts when its transaction is committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingOffset {
    /// The producer of the transaction.
    pub producer_id: ProducerId,
    /// The producer epoch of the transaction.
    pub producer_epoch: ProducerEpoch,
    /// Set if the transaction may end without a new epoch. Its marker then has a higher number than this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_marker: Option<i32>,
    /// The offset.
    pub offset: CommittedOffset,
    /// Whether the partition has got another committed offset since. Not stored, because the order of the
    /// records in the log tells it.
    #[serde(skip)]
    pub is_superseded: bool,
}

impl PendingOffset {
    /// Whether a marker of its producer decides about it. If its own marker was lost, it waits for that outcome.
    fn is_ended_by(&self, marker: &EndMarker) -> bool {
        let distance = i32::from(marker.producer_epoch.get()) - i32::from(self.producer_epoch.get());
        let is_own = match marker.number() {
            Some(number) => distance == 0 && self.last_marker.is_some_and(|last| number > last),
            None => distance == 1,
        };
        let is_for_later = self.last_marker.is_some_and(|last| marker.is_for_later_than(last));
        (is_own && (self.is_superseded || !is_for_later))
            || (distance > 0 && (self.is_superseded || planted(Bug::NextMarkerDecides)))
    }
}

/// The pending offsets of a group, by partition and by producer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PendingOffsets {
    offsets: BTreeMap<(TopicName, PartitionId), PendingOffset>,
    producers: BTreeMap<ProducerId, BTreeSet<(TopicName, PartitionId)>>,
}

impl PendingOffsets {
    /// The pending offset of a partition. It may be superseded.
    pub fn get(&self, at: &(TopicName, PartitionId)) -> Option<&PendingOffset> {
        self.offsets.get(at)
    }

    /// The same with the key.
    pub fn get_key_value(
        &self,
        at: &(TopicName, PartitionId),
    ) -> Option<(&(TopicName, PartitionId), &PendingOffset)> {
        self.offsets.get_key_value(at)
    }

    /// Whether the outcome of a transaction decides about the partition's committed offset.
    pub fn is_open(&self, at: &(TopicName, PartitionId)) -> bool {
        self.get(at).is_some_and(|pending| !pending.is_superseded)
    }

    /// The pending offsets, ordered by partition.
    pub fn iter(&self) -> impl Iterator<Item = (&(TopicName, PartitionId), &PendingOffset)> {
        self.offsets.iter()
    }

    /// The first partition for which [`is_open`](PendingOffsets::is_open) is true.
    pub fn first_open(&self) -> Option<&(TopicName, PartitionId)> {
        self.offsets.iter().find(|(_, pending)| !pending.is_superseded).map(|(at, _)| at)
    }

    /// The pending offsets of all topics with this name, including earlier topics.
    pub fn of_topic(
        &self,
        name: &TopicName,
    ) -> impl Iterator<Item = (&(TopicName, PartitionId), &PendingOffset)> {
        let all = (name.clone(), PartitionId(i32::MIN))..=(name.clone(), PartitionId(i32::MAX));
        self.offsets.range(all)
    }

    /// The producers that have a pending offset.
    pub fn producers(&self) -> impl Iterator<Item = ProducerId> {
        self.producers.keys().copied()
    }

    /// The producer's pending offsets that are not superseded.
    pub fn open_of(&self, id: ProducerId) -> impl Iterator<Item = &PendingOffset> {
        let pending = self.producers.get(&id).into_iter().flatten().filter_map(|at| self.get(at));
        pending.filter(|pending| !pending.is_superseded)
    }

    /// Whether the producer has a pending offset.
    pub fn has_producer(&self, id: ProducerId) -> bool {
        self.producers.contains_key(&id)
    }

    /// The number of pending offsets, including superseded ones.
    pub fn len(&self) -> usize {
        self.offsets.len()
    }

    /// Whether there is no pending offset.
    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub(super) fn set(&mut self, at: (TopicName, PartitionId), pending: Option<PendingOffset>) {
        if let Some(before) = self.offsets.remove(&at)
            && let Some(partitions) = self.producers.get_mut(&before.producer_id)
        {
            partitions.remove(&at);
            if partitions.is_empty() {
                self.producers.remove(&before.producer_id);
            }
        }
        if let Some(pending) = pending {
            self.producers.entry(pending.producer_id).or_default().insert(at.clone());
            self.offsets.insert(at, pending);
        }
    }

    pub(super) fn supersede(&mut self, at: &(TopicName, PartitionId)) {
        if let Some(pending) = self.offsets.get_mut(at) {
            pending.is_superseded = true;
        }
    }
}

impl Group {
    /// The number of committed, pending and replaced offsets.
    pub fn offset_count(&self) -> usize {
        self.offsets.len() + self.pending.len() + self.replaced.len()
    }

    /// Commits the offset of one partition as a part of a transaction. The same rules apply as for
    /// [`commit`](Group::commit).
    ///
    /// Errors: as `commit`, and `PRODUCER_FENCED`, `CONCURRENT_TRANSACTIONS`, `UNSTABLE_OFFSETS`.
    pub fn commit_in_transaction(
        &self,
        by: &Committer,
        topic: &TopicName,
        topic_id: TopicId,
        partition: PartitionId,
        pending: PendingOffset,
    ) -> Result<Change, Refusal> {
        let committed = self.commit(by, topic, topic_id, partition, pending.offset.clone())?;
        if planted(Bug::OffsetsBeforeCommit) {
            return Ok(committed);
        }
        let before = self.pending.get(&(topic.clone(), partition));
        let before = before.filter(|before| !before.is_superseded && before.offset.is_of(topic_id));
        let refused =
            |code, message: &str| Err(Refusal::new(code, format!("{topic}-{partition}: {message}")));
        match before {
            Some(before) if before.producer_id != pending.producer_id => {
                let message = "the offset is part of another producer's transaction, which is still open";
                refused(ErrorCode::UnstableOffsets, message)
            }
            Some(before) if before.producer_epoch > pending.producer_epoch => {
                refused(ErrorCode::ProducerFenced, "the producer has begun another transaction since")
            }
            Some(before) if before.producer_epoch < pending.producer_epoch => {
                let message = "the producer's previous transaction is still being completed";
                refused(ErrorCode::ConcurrentTransactions, message)
            }
            _ => Ok(Change::Pending(topic.clone(), partition, Some(pending))),
        }
    }

    /// The changes that end a producer's transaction: on commit, its offsets become the committed ones,
    /// unless they are superseded. Does not change offsets of its other transactions.
    ///
    /// If the transaction is aborted and the committed offset belongs to an earlier topic with the same name,
    /// the group starts at the beginning of the new topic.
    pub fn end_transaction(&self, marker: &EndMarker) -> Vec<Change> {
        let mut changes = Vec::new();
        for at in self.pending.producers.get(&marker.producer_id).into_iter().flatten() {
            let Some(pending) = self.pending.get(at) else { continue };
            if !pending.is_ended_by(marker) {
                continue;
            }
            let offset = match (self.offsets.get(at), pending.offset.topic) {
                _ if pending.is_superseded => None,
                _ if marker.outcome == Outcome::Commit => Some(pending.offset.clone()),
                (Some(before), Some(id)) if !before.is_of(id) => {
                    Some(CommittedOffset::beginning_of(id, pending.offset.at))
                }
                _ => None,
            };
            let (topic, partition) = at.clone();
            let offset = offset.map(|offset| Change::Offset(topic.clone(), partition, Some(offset)));
            changes.extend(offset.into_iter().chain([Change::Pending(topic, partition, None)]));
        }
        changes
    }
}
