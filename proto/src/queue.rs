//! Converts between the messages about queues and the types of `thalweg_core::queue`.

use crate::internal::v1 as internal;
use crate::internal::v1::queue_call::Step;
use crate::internal::v1::scan_request::From as ScanStart;
use crate::v1;
use std::time::Duration;
use thalweg_core::group::assignor::TopicIdPartition;
use thalweg_core::queue::{DeadRange, Holder, ScanFrom, ScanOrder, ScanResult, Scanned};
use thalweg_core::{Timestamp, TopicName};

impl internal::QueuedPartition {
    /// A partition of the topic with this name.
    pub fn new(topic: &TopicName, at: TopicIdPartition) -> Self {
        Self { topic: topic.to_string(), topic_id: at.topic.0.to_vec().into(), partition: at.partition.get() }
    }
}

impl internal::QueueCall {
    /// Whether the call changes nothing, and is answered without waiting for the shard's log.
    pub fn is_read(&self) -> bool {
        matches!(self.step, Some(Step::Describe(_) | Step::ListDead(_) | Step::PreviewLocks(_)))
    }
}

impl From<Holder> for internal::LockHolder {
    fn from(Holder { worker, session }: Holder) -> Self {
        Self { worker, session }
    }
}

impl internal::ScanRequest {
    /// The request for an order. The leader may wait for records for `wait`.
    pub fn new(group_id: &str, order: &ScanOrder, wait: Duration) -> Self {
        let (from, last_leader_epoch) = match order.from {
            ScanFrom::Offset(offset, epoch) => (ScanStart::Offset(offset), epoch),
            ScanFrom::Time(time) => (ScanStart::TimestampMs(time.as_millis()), None),
        };
        Self {
            partition: Some(internal::QueuedPartition::new(&order.topic, order.at)),
            from: Some(from),
            last_leader_epoch,
            is_read_committed: order.is_read_committed,
            with_keys: order.with_keys,
            group_id: group_id.to_owned(),
            known_from: order.known_from,
            max_records: order.max_records,
            max_wait_ms: wait.as_millis().try_into().unwrap_or(u32::MAX),
        }
    }
}

impl From<internal::ScanResponse> for ScanResult {
    fn from(answer: internal::ScanResponse) -> ScanResult {
        let scanned = |one: internal::ScannedRecords| Scanned {
            offsets: one.offset..one.offset.saturating_add(one.count.into()),
            key: one.key_hash,
            timestamp: Timestamp(one.timestamp_ms),
            record_bytes: one.record_bytes,
        };
        ScanResult {
            records: answer.records.into_iter().map(scanned).collect(),
            next: answer.next_offset,
            epoch: answer.last_leader_epoch,
            log_start: answer.log_start_offset,
            is_at_end: answer.is_at_end,
            lost_records: answer.lost_records,
            replaced: answer.replaced_offsets,
            batches: answer.batches.iter().map(|batch| batch.offset..batch.end_offset).collect(),
        }
    }
}

impl From<DeadRange> for v1::DeadRecords {
    /// The topic and the partition are not set.
    fn from(range: DeadRange) -> Self {
        Self {
            offset: range.offsets.start,
            last_offset: range.offsets.end - 1,
            delivery_count: range.deliveries.into(),
            reason: range.reason.to_string(),
            is_copied: range.is_copied,
            ..Self::default()
        }
    }
}

impl v1::QueuePartition {
    /// The sums of the counts of partitions, with the first topic, the greatest age and the first problem.
    /// A count or an offset is absent if that of a partition is.
    pub fn sum(partitions: &[Self]) -> Self {
        let sum = |count: fn(&Self) -> i64| partitions.iter().map(count).fold(0, i64::saturating_add);
        let sum_if_known = |count: fn(&Self) -> Option<i64>| {
            partitions.iter().try_fold(0_i64, |sum, one| Some(sum.saturating_add(count(one)?)))
        };
        let problem = partitions.iter().map(|one| &one.problem).find(|text| !text.is_empty());
        Self {
            topic: partitions.first().map(|one| one.topic.clone()).unwrap_or_default(),
            waiting: sum(|one| one.waiting),
            locked: sum(|one| one.locked),
            retrying: sum(|one| one.retrying),
            dead: sum(|one| one.dead),
            uncopied: sum(|one| one.uncopied),
            dead_total: sum(|one| one.dead_total),
            accepted_total: sum_if_known(|one| one.accepted_total),
            retried_total: sum_if_known(|one| one.retried_total),
            expired_total: sum_if_known(|one| one.expired_total),
            oldest_age_ms: partitions.iter().filter_map(|one| one.oldest_age_ms).max(),
            problem: problem.cloned().unwrap_or_default(),
            start_offset: sum_if_known(|one| one.start_offset),
            log_end_offset: sum_if_known(|one| one.log_end_offset),
            ..Self::default()
        }
    }

    /// The number of waiting records. `None` if there may be more than the field `waiting` says.
    pub fn known_waiting(&self) -> Option<i64> {
        (self.start_offset.is_some() && self.log_end_offset.is_some()).then_some(self.waiting)
    }

    /// The waiting and locked records of these partitions, if their number is known. A queue without
    /// partitions does not know its topics yet, and these may have records.
    pub fn backlog(partitions: &[Self]) -> Option<i64> {
        if partitions.is_empty() {
            return None;
        }
        let sum = Self::sum(partitions);
        Some(sum.known_waiting()?.saturating_add(sum.locked))
    }

    /// The counts and the age, with the names that they have in JSON.
    pub fn figures(&self) -> [(&'static str, Option<i64>); 10] {
        [
            ("waiting", self.known_waiting()),
            ("locked", Some(self.locked)),
            ("retrying", Some(self.retrying)),
            ("dead", Some(self.dead)),
            ("uncopied", Some(self.uncopied)),
            ("dead_total", Some(self.dead_total)),
            ("accepted_total", self.accepted_total),
            ("retried_total", self.retried_total),
            ("expired_total", self.expired_total),
            ("oldest_age_ms", self.oldest_age_ms),
        ]
    }
}

impl v1::DescribeQueueResponse {
    /// The names of the topics that the queue reads, in order.
    pub fn topics(&self) -> Vec<&str> {
        let mut topics = Vec::from_iter(self.partitions.iter().map(|one| one.topic.as_str()));
        topics.dedup();
        topics
    }
}

impl v1::RedriveDeadLettersResponse {
    /// Adds the result of one call to this total. Returns the `resume` for the next call.
    pub fn add_step(&mut self, step: Self) -> Option<v1::RedrivePosition> {
        self.records += step.records;
        self.unverified += step.unverified;
        self.skipped += step.skipped;
        self.uncopied += step.uncopied;
        self.refused.extend(step.refused);
        step.resume
    }
}

impl v1::ListGroupsRequest {
    /// Whether the request asks for groups of this kind.
    pub fn wants(&self, kind: v1::GroupKind) -> bool {
        let is_queue = |kind: i32| kind == v1::GroupKind::Queue as i32;
        let wanted = if self.kinds.is_empty() { &[0][..] } else { &self.kinds };
        wanted.iter().any(|wanted| is_queue(*wanted) == is_queue(kind as i32))
    }
}

#[cfg(test)]
mod tests {
    use crate::v1::QueuePartition;

    #[test]
    fn the_backlog_includes_locked_records_and_is_absent_if_any_part_is_unknown() {
        let known = QueuePartition {
            start_offset: Some(0),
            log_end_offset: Some(9),
            waiting: 2,
            locked: 3,
            retrying: 4,
            ..Default::default()
        };
        assert_eq!(QueuePartition::backlog(&[known.clone(), known.clone()]), Some(10));
        assert_eq!(QueuePartition::backlog(&[]), None);
        let without_leader = QueuePartition { log_end_offset: None, ..known.clone() };
        let without_start = QueuePartition { start_offset: None, ..known.clone() };
        for unknown in [without_leader, without_start] {
            assert_eq!(QueuePartition::backlog(&[known.clone(), unknown]), None);
        }
    }
}
