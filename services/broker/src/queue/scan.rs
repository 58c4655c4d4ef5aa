//! Tells a coordinator which records a partition has: their offsets, sizes, times and keys.

use crate::forward::{Forwarder, scatter};
use crate::read;
use std::ops::Range;
use std::sync::Arc;
use thalweg_core::batch::{BatchError, BatchIter, BatchRef};
use thalweg_core::partitioner::murmur2;
use thalweg_core::{ErrorCode, Timestamp};
use thalweg_proto::internal::v1::scan_request::From as Start;
use thalweg_proto::internal::v1::{QueuedPartition, ScanRequest, ScanResponse, ScannedRecords};
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, Detail, v1};
use tokio::time::Instant;

/// The bytes to read for each wanted record, and at most.
const READ_BYTES: (u32, u32) = (2 << 10, 4 << 20);
/// Neighbouring records are reported together if their times differ by less than this, in milliseconds.
const SAME_TIME_MS: i64 = 1_000;

/// Serves Scan.
pub async fn scan(
    forwarder: &Arc<Forwarder>,
    request: ScanRequest,
    deadline: Option<Instant>,
) -> Result<ScanResponse, ApiError> {
    let at = request.partition.clone().unwrap_or_default();
    let isolation = if request.is_read_committed {
        v1::IsolationLevel::ReadCommitted
    } else {
        v1::IsolationLevel::ReadUncommitted
    };
    let from = match request.from.ok_or_else(|| ApiError::invalid("from", "it is missing"))? {
        Start::Offset(offset) => offset,
        Start::TimestampMs(time) => {
            let next_offset =
                find_start(forwarder, at, time, isolation, forwarder.local.until(deadline)).await?;
            return Ok(ScanResponse { next_offset, ..ScanResponse::default() });
        }
    };
    let bytes = request.max_records.saturating_mul(READ_BYTES.0).clamp(1, READ_BYTES.1);
    let mut wanted = fetch_request(forwarder, &at, from, bytes as usize, request.max_wait_ms);
    (wanted.isolation_level, wanted.routing) = (isolation as i32, v1::Routing::LeaderOnly as i32);
    wanted.partitions[0].last_leader_epoch = request.last_leader_epoch;
    // Until the queue has passed a marker, it counts as a record that waits.
    let fetching = read::fetch::fetch_with(&forwarder.local, wanted, deadline, true);
    let (mut fetched, _charge) = match fetching.await {
        Err(ApiError {
            detail: Some(Detail::OffsetRange { requested, log_start, high_watermark, parted_at }),
            ..
        }) => {
            let next = parted_at.unwrap_or(if requested < log_start { log_start } else { high_watermark });
            return Ok(ScanResponse {
                next_offset: next.get(),
                log_start_offset: log_start.get(),
                ..ScanResponse::default()
            });
        }
        fetched => fetched?,
    };
    let log_start =
        forwarder.engine.led_here(&at.topic, at.partition).map_or(0, |partition| partition.log_start().get());
    let mut answer = ScanResponse {
        records: Vec::new(),
        next_offset: from,
        last_leader_epoch: request.last_leader_epoch,
        log_start_offset: log_start,
        is_at_end: fetched.partitions.is_empty(),
    };
    if let Some(data) = fetched.partitions.pop().filter(|_| request.max_records > 0) {
        list_records(&mut answer, &data, &request, forwarder.config.limits.max_inflated_bytes)
            .map_err(unreadable)?;
    }
    Ok(answer)
}

/// A request for the stored batches of one partition from an offset on.
pub(super) fn fetch_request(
    forwarder: &Forwarder,
    at: &QueuedPartition,
    offset: i64,
    bytes: usize,
    wait_ms: u32,
) -> v1::FetchRequest {
    let max_bytes = u32::try_from(bytes.min(forwarder.config.limits.max_fetch_bytes)).ok();
    let (topic, topic_id, partition) = (at.topic.clone(), at.topic_id.clone(), at.partition);
    v1::FetchRequest {
        partitions: vec![v1::FetchPartition {
            topic,
            topic_id,
            partition,
            offset,
            max_bytes,
            ..Default::default()
        }],
        max_bytes,
        max_wait_ms: Some(wait_ms),
        format: v1::RecordFormat::Batches as i32,
        ..Default::default()
    }
}

pub(super) fn unreadable(error: BatchError) -> ApiError {
    ApiError::new(ErrorCode::StorageError, format!("a stored batch cannot be read: {error}"))
}

/// The first offset whose record is not older than `time`, or the end.
async fn find_start(
    forwarder: &Arc<Forwarder>,
    at: QueuedPartition,
    time: i64,
    isolation: v1::IsolationLevel,
    until: Instant,
) -> Result<i64, ApiError> {
    let QueuedPartition { topic, topic_id, partition } = at;
    let look_up = async |spec: v1::OffsetSpec, timestamp_ms| {
        let (topic, topic_id, spec) = (topic.clone(), topic_id.clone(), spec as i32);
        let partitions = vec![v1::ListOffsetsPartition {
            topic,
            topic_id,
            partition,
            spec,
            timestamp_ms,
            ..Default::default()
        }];
        let request =
            v1::ListOffsetsRequest { partitions, isolation_level: isolation as i32, ..Default::default() };
        let result = scatter::list_offsets(Arc::clone(forwarder), request, until)
            .await?
            .results
            .pop()
            .unwrap_or_default();
        result.error.as_ref().map_or(Ok(result.offset), |error| Err(ApiError::from_proto(error)))
    };
    // The end comes first, so that no record is skipped that arrives between the two.
    let end = look_up(v1::OffsetSpec::Latest, 0).await?;
    let found = if time < i64::MAX { look_up(v1::OffsetSpec::Timestamp, time).await? } else { -1 };
    Ok(if found < 0 { end } else { found.min(end) })
}

/// Adds the fetched records to the answer, and moves its next offset behind them.
fn list_records(
    answer: &mut ScanResponse,
    data: &v1::PartitionData,
    request: &ScanRequest,
    max_inflated: usize,
) -> Result<(), BatchError> {
    let batches = if let Some(Data::RecordBatches(batches)) = &data.data { &batches[..] } else { &[] };
    let (from, mut left, mut scratch) = (answer.next_offset, i64::from(request.max_records), Vec::new());
    for batch in BatchIter::new(batches) {
        let batch = batch?;
        let record_bytes = (batch.bytes.len() / batch.header.record_count.max(1) as usize) as u32;
        let mut is_cut = false;
        for_each_run(&batch, request.with_keys, &mut scratch, max_inflated, |offsets, time, key| {
            let first = offsets.start.max(from);
            let count = (offsets.end - first).min(left);
            is_cut |= first + count < offsets.end;
            if count > 0 {
                let (timestamp_ms, key_hash) =
                    (time.as_millis(), key.map(|key| murmur2(key).cast_unsigned()));
                add(
                    &mut answer.records,
                    ScannedRecords {
                        offset: first,
                        count: count as u32,
                        record_bytes,
                        timestamp_ms,
                        key_hash,
                    },
                );
                (left, answer.next_offset, answer.last_leader_epoch) =
                    (left - count, first + count, Some(batch.header.leader_epoch.get()));
            }
        })?;
        if is_cut {
            return Ok(());
        }
    }
    let end = if request.is_read_committed { data.last_stable_offset } else { data.high_watermark };
    (answer.next_offset, answer.last_leader_epoch, answer.is_at_end) =
        (data.next_offset, data.last_leader_epoch, data.next_offset >= end);
    Ok(())
}

fn add(all: &mut Vec<ScannedRecords>, more: ScannedRecords) {
    let continues = |last: &&mut ScannedRecords| {
        last.offset + i64::from(last.count) == more.offset
            && last.key_hash == more.key_hash
            && last.timestamp_ms.abs_diff(more.timestamp_ms) < SAME_TIME_MS.unsigned_abs()
            && last.record_bytes.abs_diff(more.record_bytes) <= last.record_bytes / 4
    };
    match all.last_mut().filter(continues) {
        Some(last) => last.count += more.count,
        None => all.push(more),
    }
}

/// Calls `visit` with the offsets, the time and, if `with_keys`, the key of a batch's records. The batch is decoded only
/// for the keys, or if compaction has left gaps in it.
pub(super) fn for_each_run(
    batch: &BatchRef<'_>,
    with_keys: bool,
    scratch: &mut Vec<u8>,
    max_inflated: usize,
    mut visit: impl FnMut(Range<i64>, Timestamp, Option<&[u8]>),
) -> Result<(), BatchError> {
    let header = &batch.header;
    if header.attributes.is_control() || header.record_count == 0 {
        return Ok(());
    }
    if !with_keys && header.record_count - 1 == header.last_offset_delta {
        visit(header.base_offset.get()..header.next_offset().get(), header.max_timestamp, None);
        return Ok(());
    }
    batch.walk_with_permit(scratch, max_inflated, |records| {
        for record in records {
            let record = record?;
            visit(
                record.offset.get()..record.offset.get() + 1,
                record.timestamp,
                record.key.filter(|_| with_keys),
            );
        }
        Ok(())
    })
}
