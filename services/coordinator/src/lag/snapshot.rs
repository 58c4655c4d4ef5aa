//! The lag of all groups at one point in time. If a leader does not respond, the last known lag is kept for a
//! while.

use super::QueueStatistics;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_types::group::{GroupId, total_lag};
use thalweg_types::{Offset, Timestamp, TopicName, TopicPartition};

/// How long a lag stays valid if it cannot be measured again. Longer than an election of a new partition
/// leader, and short enough that nobody acts on an outdated value.
const MAX_AGE: Duration = Duration::from_secs(120);

/// The lag of all groups at one point in time.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LagSnapshot {
    /// When the lag was measured, by the wall clock. `None` before the first measurement.
    pub taken_at: Option<Timestamp>,
    /// The groups, ordered by id.
    pub groups: Vec<GroupSize>,
    /// The lag of each partition, ordered by group, topic and partition.
    pub partitions: Vec<PartitionLag>,
    /// The partitions that are not known to be empty, of all topics in `partitions`, in order.
    pub with_records: Vec<TopicPartition>,
    /// The queues.
    pub queues: Vec<QueueStatistics>,
}

/// The size of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSize {
    /// The group's id.
    pub id: GroupId,
    /// The group's state: empty, assigning, reconciling or stable.
    pub state: &'static str,
    /// The number of members.
    pub members: u32,
}

/// The lag of one group in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionLag {
    /// The group.
    pub group: GroupId,
    /// The partition.
    pub at: TopicPartition,
    /// The next offset that the group reads.
    pub committed: Offset,
    /// The last measured lag, however old. `None` if it was never measured on this coordinator.
    pub known: Option<KnownLag>,
}

/// The start and end offset of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// The first offset that is not deleted.
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
}

/// A lag and the time of its measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownLag {
    /// The records between the committed offset and the high watermark that are not deleted.
    pub records: i64,
    /// When the partition's leader responded, as time since the start of the coordinator.
    pub learnt_at: Duration,
}

impl PartitionLag {
    /// The lag in records. `None` if it is not known or too old. `now` is the time since the start of the
    /// coordinator.
    pub fn lag(&self, now: Duration) -> Option<i64> {
        self.known.filter(|known| now.saturating_sub(known.learnt_at) <= MAX_AGE).map(|known| known.records)
    }
}

impl LagSnapshot {
    /// The partitions of one group.
    pub(crate) fn of(&self, group: &GroupId) -> &[PartitionLag] {
        let from = self.partitions.partition_point(|one| one.group < *group);
        let to = self.partitions.partition_point(|one| one.group <= *group);
        &self.partitions[from..to]
    }

    /// The lag in each topic, for the `partitions` of one group. A sum that lacks a partition whose leader does not
    /// response would be too small, and an autoscaler could remove members because of it.
    pub(crate) fn by_topic<'a>(
        &self,
        partitions: &'a [PartitionLag],
        now: Duration,
    ) -> Vec<(&'a TopicName, Option<i64>)> {
        let of_topic = |partitions: &'a [PartitionLag]| {
            let topic = &partitions[0].at.topic;
            let all = &self.with_records[self.with_records.partition_point(|at| at.topic < *topic)..];
            let all = &all[..all.partition_point(|at| at.topic == *topic)];
            let committed = partitions.iter().filter(|one| all.binary_search(&one.at).is_ok()).count();
            (topic, total_lag(partitions.iter().map(|one| one.lag(now)), committed < all.len()))
        };
        partitions.chunk_by(|one, other| one.at.topic == other.at.topic).map(of_topic).collect()
    }

    /// Calculates the lag from the leaders' responses. For partitions without a response, keeps the lag of
    /// `before`. It would be wrong to calculate with the old high watermark: the lag would shrink with each
    /// commit, even if more records were written.
    pub(crate) fn learn(
        &mut self,
        extents: &BTreeMap<TopicPartition, Extent>,
        before: &LagSnapshot,
        now: Duration,
    ) {
        for one in &mut self.partitions {
            one.known = match extents.get(&one.at) {
                Some(extent) => Some(KnownLag { records: extent.unread(one.committed), learnt_at: now }),
                None => before.find(&one.group, &one.at).and_then(|former| former.known),
            };
        }
    }

    fn find(&self, group: &GroupId, at: &TopicPartition) -> Option<&PartitionLag> {
        let found = self.partitions.binary_search_by(|one| (&one.group, &one.at).cmp(&(group, at)));
        found.ok().map(|index| &self.partitions[index])
    }
}

impl Extent {
    /// The number of records that a group with this committed offset still has to read. Deleted records do
    /// not count. If the committed offset is beyond the end, the result is 0.
    pub(crate) fn unread(self, committed: Offset) -> i64 {
        self.end.get().saturating_sub(committed.max(self.start).get()).max(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::{PartitionId, TopicName};

    #[test]
    fn deleted_records_do_not_count_as_unread() {
        let extent = Extent { start: Offset(4), end: Offset(10) };
        let unread = [0, 4, 7, 10, 12].map(|committed| extent.unread(Offset(committed)));
        assert_eq!(unread, [6, 6, 3, 0, 0]);
        let emptied = Extent { start: Offset(10), end: Offset(10) };
        assert_eq!(emptied.unread(Offset(1)), 0);
    }

    #[test]
    fn the_lag_stays_for_a_while_if_the_leader_does_not_respond() {
        let at = TopicPartition::new(TopicName::new("t").unwrap(), PartitionId(0));
        let look = |committed: i64, end: Option<i64>, before: &LagSnapshot, now: Duration| {
            let group = GroupId::new("g").unwrap();
            let one = PartitionLag { group, at: at.clone(), committed: Offset(committed), known: None };
            let mut snapshot = LagSnapshot { partitions: vec![one], ..LagSnapshot::default() };
            let extent = end.map(|end| Extent { start: Offset::ZERO, end: Offset(end) });
            let extents: BTreeMap<_, _> = extent.map(|extent| (at.clone(), extent)).into_iter().collect();
            snapshot.learn(&extents, before, now);
            snapshot
        };
        let at_second = Duration::from_secs;
        let told = look(5, Some(12), &LagSnapshot::default(), at_second(10));
        assert_eq!(told.partitions[0].lag(at_second(10)), Some(7));
        // The group commits further. Nobody knows how much was written meanwhile.
        let silent = look(11, None, &told, at_second(20));
        let silent = look(12, None, &silent, at_second(30));
        assert_eq!(silent.partitions[0].lag(at_second(10) + MAX_AGE), Some(7));
        assert_eq!(silent.partitions[0].lag(at_second(11) + MAX_AGE), None);
        let told = look(12, Some(14), &silent, at_second(40));
        assert_eq!(told.partitions[0].lag(at_second(40)), Some(2));
    }
}
