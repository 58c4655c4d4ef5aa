//! [`SavedShard`]: the groups and queues in one saved partition of `__consumer_offsets`.

use crate::transactions::SavedTransactions;
use crate::{ExtentError, Point, SavedPartition, SavedTopic, Series, batches};
use bytes::Bytes;
use std::collections::BTreeMap;
use thalweg_group_rules::records::GroupValue;
use thalweg_group_rules::{Change, CommittedOffset, Group, GroupRecord};
use thalweg_queue_rules::{Queue, QueueRecord, Time};
use thalweg_transaction_rules::ProducerIdentity;
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::group::GroupId;
use thalweg_types::shard::RecordError;
use thalweg_types::transaction::{EndMarker, UNKNOWN_MARKER};
use thalweg_types::{
    LeaderEpoch, Offset, PartitionId, ProducerEpoch, Timestamp, TopicIdPartition, TopicPartition,
};

/// The size at which a batch of [`SavedShard::closing_batches`] is full.
const BATCH_BYTES: usize = 512 << 10;

/// The groups and queues of one shard, after their transactions have ended and their members are gone.
#[derive(Debug, Default)]
pub struct SavedShard {
    groups: BTreeMap<GroupId, Group>,
    queues: BTreeMap<GroupId, Queue>,
    /// The records that lead from the saved log to this state.
    closing: Vec<GroupRecord>,
}

/// Where a group or a queue continues in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedOffset {
    /// The partition.
    pub partition: PartitionId,
    /// The next offset to read. For a queue, that of its first record that is not settled.
    pub offset: Offset,
    /// The leader epoch of the record before it, or [`LeaderEpoch::NONE`].
    pub leader_epoch: LeaderEpoch,
    /// The text of the commit.
    pub metadata: String,
}

/// The offsets of one group or queue in one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedReader {
    /// The id of the group or queue.
    pub id: GroupId,
    /// Whether it is a queue.
    pub is_queue: bool,
    /// Its offsets.
    pub offsets: Vec<SavedOffset>,
    /// The first dead job of a queue in each partition that has any.
    pub first_dead: Vec<(PartitionId, Offset)>,
}

impl SavedShard {
    /// Reads a shard's saved log.
    pub async fn load(series: &Series, partition: &SavedPartition) -> Result<SavedShard, ExtentError> {
        let mut shard = SavedShard::default();
        batches::replay(series, partition, |key, value| shard.replay(key, value)).await?;
        shard.groups.values_mut().for_each(Group::replayed);
        shard.groups.retain(|_, group| !group.is_empty());
        shard.queues.values_mut().for_each(|queue| queue.start(0, Time::default()));
        Ok(shard)
    }

    pub(crate) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        match GroupRecord::decode(key, value) {
            Ok(GroupRecord { group, change }) => self.groups.entry(group).or_default().replay(&change),
            Err(RecordError::UnknownKind(_)) => {
                let QueueRecord { group, change } = QueueRecord::decode(key, value)?;
                if !self.queues.entry(group.clone()).or_default().replay(change) {
                    self.queues.remove(&group);
                }
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Whether offsets wait for the outcome of a transaction.
    pub fn has_pending_offsets(&self) -> bool {
        self.groups.values().any(|group| !group.pending.is_empty())
    }

    /// Ends the transactions, removes the members, and moves offsets back to the ends of missing partitions. `at`
    /// is this shard. The groups count as empty since `now`.
    pub fn close(
        &mut self,
        at: &TopicPartition,
        point: &Point,
        transactions: &SavedTransactions,
        now: Timestamp,
    ) {
        for (id, group) in &mut self.groups {
            let mut apply = |group: &mut Group, changes: Vec<Change>| {
                for change in changes {
                    group.replay(&change);
                    self.closing.push(GroupRecord { group: id.clone(), change });
                }
            };
            for marker in markers(group, at, transactions) {
                apply(group, group.end_transaction(&marker));
            }
            apply(group, limited_offsets(group, point));
            apply(group, without_members(group, now));
        }
    }

    /// The batches with the changes of [`close`](Self::close), from the offset `base` on.
    pub fn closing_batches(&self, base: Offset, epoch: LeaderEpoch, now: Timestamp) -> Vec<Bytes> {
        let mut records = self.closing.iter().map(GroupRecord::encode).peekable();
        let mut all = Vec::new();
        let mut next = base;
        while records.peek().is_some() {
            let mut batch = BatchBuilder::new(Compression::None, BATCH_BYTES);
            while let Some((key, value)) = records.next_if(|_| batch.is_empty() || batch.len() < BATCH_BYTES)
            {
                batch.append(now, Some(&key), value.as_deref(), &[]);
            }
            let count = batch.record_count();
            all.push(thalweg_types::batch::placed(&batch.finish(ProducerStamp::NONE), next, epoch));
            next = next.advance(count.into());
        }
        all
    }

    /// The groups and queues that have offsets in a topic.
    pub fn readers_of(&self, topic: &SavedTopic) -> Vec<SavedReader> {
        let groups = self.groups.iter().map(|(id, group)| SavedReader {
            id: id.clone(),
            is_queue: false,
            offsets: offsets_of_group(group, topic),
            first_dead: Vec::new(),
        });
        let queues = self.queues.iter().map(|(id, queue)| SavedReader {
            id: id.clone(),
            is_queue: true,
            offsets: offsets_of_queue(queue, topic),
            first_dead: first_dead(queue, topic),
        });
        groups.chain(queues).filter(|reader| !reader.offsets.is_empty()).collect()
    }
}

/// One marker for each transaction that has offsets in the group, the earlier epoch of a producer first.
fn markers(group: &Group, at: &TopicPartition, transactions: &SavedTransactions) -> Vec<EndMarker> {
    let mut open = BTreeMap::new();
    // A superseded offset can belong to an earlier transaction of the same epoch. Its outcome does not matter.
    for (_, pending) in group.pending.iter() {
        let who = ProducerIdentity { id: pending.producer_id, epoch: pending.producer_epoch };
        let last_marker = open.entry(who).or_insert(UNKNOWN_MARKER);
        if !pending.is_superseded {
            *last_marker = pending.last_marker.unwrap_or(UNKNOWN_MARKER);
        }
    }
    let marker = |(who, last_marker): (ProducerIdentity, i32)| EndMarker {
        producer_id: who.id,
        producer_epoch: ProducerEpoch(who.epoch.get().saturating_add(1)),
        outcome: transactions.outcome(who, at, last_marker),
        coordinator_epoch: 0,
        keeps_epoch: false,
        began_after: None,
    };
    open.into_iter().map(marker).collect()
}

/// A group that has passed the end of a missing partition would skip its next records.
fn limited_offsets(group: &Group, point: &Point) -> Vec<Change> {
    let mut changes = Vec::new();
    for ((name, index), offset) in &group.offsets {
        let Some(topic) = point.topic(name.as_str()).filter(|topic| offset.is_of(topic.id)) else { continue };
        let Some(partition) = topic.partition(*index) else { continue };
        if (partition.missing.is_some() || topic.is_excluded) && offset.offset > partition.end {
            let limited =
                CommittedOffset { offset: partition.end, leader_epoch: LeaderEpoch::NONE, ..offset.clone() };
            changes.push(Change::Offset(name.clone(), *index, Some(limited)));
        }
    }
    changes
}

/// A member that is still running could commit a position beyond the restored end.
fn without_members(group: &Group, now: Timestamp) -> Vec<Change> {
    let mut changes = group.removal_changes(&Vec::from_iter(group.members.keys().cloned()), now);
    if group.classic.is_some() {
        changes.push(Change::Classic(None));
    }
    // The offsets of an old point must not expire before their consumers have had time to start.
    if group.members.is_empty() {
        changes.push(Change::Group(Some(GroupValue { empty_since: Some(now), ..group.value() })));
    }
    changes
}

fn offsets_of_group(group: &Group, topic: &SavedTopic) -> Vec<SavedOffset> {
    let of_partition = |(partition, _)| {
        let committed = group.offsets.get(&(topic.name.clone(), partition))?;
        (committed.is_of(topic.id) && committed.offset >= Offset::ZERO).then(|| SavedOffset {
            partition,
            offset: committed.offset,
            leader_epoch: committed.leader_epoch,
            metadata: committed.metadata.to_string(),
        })
    };
    topic.partitions().filter_map(of_partition).collect()
}

fn offsets_of_queue(queue: &Queue, topic: &SavedTopic) -> Vec<SavedOffset> {
    let of_partition = |(partition, saved): (PartitionId, &SavedPartition)| {
        let start = queue.summary(TopicIdPartition { topic: topic.id, partition })?.start?;
        let offset = Offset(start).min(saved.end);
        Some(SavedOffset { partition, offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() })
    };
    topic.partitions().filter_map(of_partition).collect()
}

fn first_dead(queue: &Queue, topic: &SavedTopic) -> Vec<(PartitionId, Offset)> {
    let of_partition = |(partition, _)| {
        let first = queue.dead(TopicIdPartition { topic: topic.id, partition }, 0).next()?;
        Some((partition, Offset(first.offsets.start)))
    };
    topic.partitions().filter_map(of_partition).collect()
}
