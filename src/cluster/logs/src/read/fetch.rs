//! The unary Fetch: reads once, or waits until there is enough data (long poll).
//!
//! This call reads only replicas on this broker. `forward/fetch.rs` calls other brokers.

use super::long_poll::{DISK_PATIENCE, Found, PollOptions, Polled, long_poll};
use super::reader::{Reader, Wanted};
use super::{Amount, Chunk, Format, ReadOptions, check_routing, partition_error, read_bound};
use crate::local::LocalBroker;
use crate::logs::MAX_PARTITIONS;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_types::{ErrorCode, Offset};
use tokio::time::Instant;

/// How long to wait for data if the request does not say, in milliseconds.
pub const DEFAULT_MAX_WAIT_MS: u32 = 500;
/// The size of an answer if the request sets none, in bytes. With one more record of the usual
/// maximum size, the answer stays below 4 MiB, which is the limit of gRPC clients that change no settings.
pub const DEFAULT_ANSWER_BYTES: usize = 5 << 19;
/// The longest wait for data that a request may ask for, in milliseconds.
pub const MAX_WAIT_MS: u32 = 300_000;

/// Serves one call. `deadline` is the time by which the answer must be sent, if the call has a deadline. The
/// caller must keep the charge as long as the answer. If `budget` is used up, the answer
/// has less data or is refused with `THROTTLED`.
pub async fn fetch(
    local: &Arc<LocalBroker>,
    budget: &Arc<ByteBudget>,
    request: v1::FetchRequest,
    deadline: Option<Instant>,
) -> Result<(v1::FetchResponse, Charge), ApiError> {
    fetch_with(local, budget, request, deadline, false).await
}

/// Like [`fetch`]. With `tracks_offsets`, markers and aborted records end the wait too, and a request for
/// 0 bytes only checks its offsets.
pub async fn fetch_with(
    local: &Arc<LocalBroker>,
    budget: &Arc<ByteBudget>,
    request: v1::FetchRequest,
    deadline: Option<Instant>,
    tracks_offsets: bool,
) -> Result<(v1::FetchResponse, Charge), ApiError> {
    let options = FetchOptions::of(local, &request)?;
    let mut partitions = Vec::new();
    // The error of a single partition is the error of the call.
    let refusal = |wanted: &v1::FetchPartition, error: ApiError| match request.partitions.len() {
        1 => Err(error),
        _ => Ok(partition_error(wanted.topic.clone(), wanted.partition, 0, &error)),
    };
    let mut reader = Reader::new(Arc::clone(local), options.read.bound);
    reader.set_rack(&request.rack);
    reader.set_with_redriven_jobs(request.with_redriven_jobs);
    for one in &request.partitions {
        let wanted = Wanted {
            topic: &one.topic,
            topic_id: &one.topic_id,
            partition: one.partition,
            offset: Offset(one.offset),
            leader_epoch: one.current_leader_epoch,
            last_epoch: one.last_leader_epoch,
            accepts_follower: one.accepts_follower,
        };
        if let Err(error) = reader.add(wanted, one) {
            partitions.push(refusal(one, error)?);
        }
    }
    let FetchOptions { min_bytes, max_bytes, .. } = options;
    let until = Instant::now() + if partitions.is_empty() { options.max_wait } else { Duration::ZERO };
    let limit =
        |one: &&v1::FetchPartition| one.max_bytes.map_or(options.partition_bytes, |bytes| bytes as usize);
    let poll_options = PollOptions {
        min_bytes,
        max_bytes,
        until,
        deadline,
        patience: DISK_PATIENCE,
        fills: true,
        ends_at_any_offset: tracks_offsets,
        whole_first: max_bytes > 0 || !tracks_offsets,
    };
    let Polled { partitions: mut found, held, is_out_of_memory } =
        long_poll(&mut reader, poll_options, budget, limit).await;
    if is_out_of_memory && held.bytes() == 0 {
        held.budget().refuse();
        let message = "the broker holds as many bytes of answers as it may; retry after a pause";
        return Err(ApiError::new(ErrorCode::Throttled, message));
    }
    // The keys are in the order of the request.
    found.sort_unstable_by_key(|found| found.key);
    // Plain records are larger than their compressed batches. The limit applies to the data that is sent.
    let mut left = max_bytes;
    let mut scratch = Vec::new();
    for Found { key, from, result } in found {
        let one = reader.value(key);
        let partition = reader.partition(key);
        let max_bytes = limit(one).min(left);
        let has_room = max_bytes > 0 || partitions.is_empty();
        if result.as_ref().is_ok_and(|batches| batches.next_offset == from || !has_room) {
            continue;
        }
        let amount = Amount { max_bytes: max_bytes.max(1), max_records: u64::MAX };
        partitions.push(
            match result
                .and_then(|read| Chunk::of(partition, read, from, &options.read, amount, &mut scratch))
            {
                Ok(chunk) => {
                    left = left.saturating_sub(chunk.bytes);
                    chunk.into_proto(&one.topic, one.partition, 0)
                }
                Err(error) => refusal(one, error)?,
            },
        );
    }
    Ok((v1::FetchResponse { partitions, is_filtered: false }, held))
}

#[derive(Debug, Clone, Copy)]
struct FetchOptions {
    read: ReadOptions,
    min_bytes: usize,
    max_bytes: usize,
    partition_bytes: usize,
    max_wait: Duration,
}

impl FetchOptions {
    fn of(local: &LocalBroker, request: &v1::FetchRequest) -> Result<FetchOptions, ApiError> {
        let limits = &local.config.limits;
        if request.partitions.is_empty() || request.partitions.len() > MAX_PARTITIONS {
            return Err(ApiError::invalid("partitions", format!("name 1 to {MAX_PARTITIONS} partitions")));
        }
        let bytes = |field, value: Option<u32>, default: usize| match value.map(|value| value as usize) {
            Some(value) if value > limits.max_fetch_bytes => {
                Err(ApiError::invalid(field, format!("at most {} bytes", limits.max_fetch_bytes)))
            }
            value => Ok(value.unwrap_or(default)),
        };
        let max_wait_ms = request.max_wait_ms.unwrap_or(DEFAULT_MAX_WAIT_MS);
        if max_wait_ms > MAX_WAIT_MS {
            return Err(ApiError::invalid("max_wait_ms", format!("at most {MAX_WAIT_MS} ms may be waited")));
        }
        check_routing(request.routing)?;
        Ok(FetchOptions {
            read: ReadOptions {
                format: Format::of(request.format)?,
                bound: read_bound(request.isolation_level)?,
                max_inflated_bytes: limits.max_inflated_bytes,
            },
            min_bytes: bytes("min_bytes", request.min_bytes, 1)?,
            max_bytes: bytes(
                "max_bytes",
                request.max_bytes,
                DEFAULT_ANSWER_BYTES.min(limits.max_fetch_bytes),
            )?,
            partition_bytes: limits.partition_fetch_bytes,
            max_wait: Duration::from_millis(max_wait_ms.into()),
        })
    }
}
