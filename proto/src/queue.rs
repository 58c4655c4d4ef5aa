//! Converts between the messages about queues and the types of `thalweg_core::queue`.

use crate::internal::v1 as internal;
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

impl From<Holder> for internal::LockHolder {
    fn from(Holder { worker, session }: Holder) -> Self {
        Self { worker, session }
    }
}

impl internal::ScanRequest {
    /// The request for an order. The leader may wait for records for `wait`.
    pub fn new(order: &ScanOrder, wait: Duration) -> Self {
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
    /// The sums of the counts of partitions, with the first topic, the greatest age and the first problem. The log end
    /// is absent if that of a partition is.
    pub fn sum(partitions: &[Self]) -> Self {
        let sum = |count: fn(&Self) -> i64| partitions.iter().map(count).fold(0, i64::saturating_add);
        Self {
            topic: partitions.first().map(|one| one.topic.clone()).unwrap_or_default(),
            waiting: sum(|one| one.waiting),
            locked: sum(|one| one.locked),
            retrying: sum(|one| one.retrying),
            dead: sum(|one| one.dead),
            uncopied: sum(|one| one.uncopied),
            dead_total: sum(|one| one.dead_total),
            oldest_age_ms: partitions.iter().filter_map(|one| one.oldest_age_ms).max(),
            problem: partitions
                .iter()
                .map(|one| &one.problem)
                .find(|text| !text.is_empty())
                .cloned()
                .unwrap_or_default(),
            log_end_offset: partitions
                .iter()
                .try_fold(0i64, |sum, one| Some(sum.saturating_add(one.log_end_offset?))),
            ..Self::default()
        }
    }

    /// The counts and the age, with the names that they have in JSON.
    pub fn figures(&self) -> [(&'static str, Option<i64>); 7] {
        [
            ("waiting", Some(self.waiting)),
            ("locked", Some(self.locked)),
            ("retrying", Some(self.retrying)),
            ("dead", Some(self.dead)),
            ("uncopied", Some(self.uncopied)),
            ("dead_total", Some(self.dead_total)),
            ("oldest_age_ms", self.oldest_age_ms),
        ]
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
