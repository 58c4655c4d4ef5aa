//! Converts the orders and results of queues to and from messages.

use std::time::Duration;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::scan_request::From as ScanStart;
use thalweg_proto::v1;
use thalweg_queue_rules::{DeadRange, JobCopy, ScanFrom, ScanOrder, ScanResult, Scanned};
use thalweg_types::Timestamp;

/// The beginning of the reason why an order has failed, if the leader's error is `STORAGE_ERROR`.
pub const STORAGE_ERROR: &str = "storage error: ";

/// The request for an order. The leader may wait for records for `wait`.
pub fn scan_request(group_id: &str, order: &ScanOrder, wait: Duration) -> internal::ScanRequest {
    let (from, last_leader_epoch) = match order.from {
        ScanFrom::Offset(offset, epoch) => (ScanStart::Offset(offset), epoch),
        ScanFrom::Time(time) => (ScanStart::TimestampMs(time.as_millis()), None),
    };
    let owner = order.filter_owner.as_ref();
    internal::ScanRequest {
        partition: Some(internal::QueuedPartition::new(&order.topic, order.at)),
        from: Some(from),
        last_leader_epoch,
        is_read_committed: order.is_read_committed,
        with_keys: order.with_keys,
        group_id: group_id.to_owned(),
        known_from: order.known_from,
        filter: order.filter.clone().unwrap_or_default(),
        filter_owner: owner.map(|owner| owner.principal.to_string()).unwrap_or_default(),
        filter_owner_roles: owner.iter().flat_map(|owner| &owner.roles).map(ToString::to_string).collect(),
        pass_id: order.pass.id,
        pass_start: order.pass.start,
        counted_end: order.counted_end,
        fair_by: order.fair_by.as_ref().map(ToString::to_string).unwrap_or_default(),
        max_records: order.max_records,
        max_wait_ms: wait.as_millis().try_into().unwrap_or(u32::MAX),
    }
}

/// The result in a leader's response.
pub fn scan_result(response: internal::ScanResponse) -> ScanResult {
    let scanned = |one: internal::ScannedRecords| Scanned {
        offsets: one.offset..one.offset.saturating_add(one.count.into()),
        key: one.key_hash,
        tenant: one.tenant_hash,
        timestamp: Timestamp(one.timestamp_ms),
        record_bytes: one.record_bytes,
    };
    let copy = |one: &internal::JobCopy| JobCopy {
        offset: one.offset,
        record: one.record_offset,
        first: one.first_offset,
        pass_id: one.pass_id,
    };
    ScanResult {
        records: response.records.into_iter().map(scanned).collect(),
        next: response.next_offset,
        epoch: response.last_leader_epoch,
        log_start: response.log_start_offset,
        is_at_end: response.is_at_end,
        lost_records: response.lost_records,
        replaced: response.replaced_offsets,
        copies: response.copies.iter().map(copy).collect(),
        batches: response.batches.iter().map(|batch| batch.offset..batch.end_offset).collect(),
        skipped: response.skipped_records,
        skipped_bytes: response.skipped_bytes,
    }
}

/// The message for a range of dead records, without its topic and partition.
pub fn dead_records(range: DeadRange) -> v1::DeadRecords {
    v1::DeadRecords {
        offset: range.offsets.start,
        last_offset: range.offsets.end - 1,
        delivery_count: range.deliveries.into(),
        reason: range.reason.to_string(),
        is_copied: range.is_copied,
        ..Default::default()
    }
}
