//! The unary Fetch: reads once, or waits until there is enough data (long poll).
//!
//! This call reads only partitions that this broker leads. `forward/fetch.rs` calls other leaders.

use super::confirm_leader::confirm_leader_by;
use super::{Amount, Chunk, Format, ReadOptions, check_routing, decode, partition_error, read, read_bound};
use crate::byte_budget::Charge;
use crate::local::Local;
use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::{ErrorCode, LeaderEpoch, Offset};
use thalweg_partition::engine::check_epoch;
use thalweg_partition::read::divergence;
use thalweg_partition::replicas::{Partition, Registration, Waiter};
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// The most partitions in one request.
pub const MAX_PARTITIONS: usize = 10_000;
/// How long to wait for data if the request does not say, in milliseconds.
pub const DEFAULT_MAX_WAIT_MS: u32 = 500;
/// The size of an answer if the request sets none, in bytes. With one more record of the usual
/// maximum size, the answer stays below 4 MiB, which is the limit of gRPC clients that change no settings.
pub const DEFAULT_ANSWER_BYTES: usize = 5 << 19;
/// The longest wait for data that a request may ask for, in milliseconds.
pub const MAX_WAIT_MS: u32 = 300_000;

/// Serves one call. `deadline` is the time by which the answer must be sent, if the call has a deadline. The
/// caller must keep the charge as long as the answer. If the memory budget for answers is used up, the answer
/// has less data or is refused with `THROTTLED`.
pub async fn fetch(
    local: &Local,
    request: v1::FetchRequest,
    deadline: Option<Instant>,
) -> Result<(v1::FetchResponse, Charge), ApiError> {
    let options = FetchOptions::of(local, &request)?;
    let is_single = request.partitions.len() == 1;
    let mut poll = LongPoll::new(options, request.partitions.len(), local.answers.charge(0));
    for wanted in request.partitions {
        match find(local, &wanted) {
            Ok(partition) => poll.add(wanted, partition),
            Err(error) if is_single => return Err(error),
            Err(error) => poll.refused.push(partition_error(wanted.topic, wanted.partition, 0, &error)),
        }
    }
    poll.read_all(local);
    if !poll.is_enough() && !options.max_wait.is_zero() {
        let until = Instant::now() + options.max_wait;
        let until = deadline.map_or(until, |deadline| until.min(deadline));
        poll.wait(local, until).await;
    }
    let old_bytes = poll.old_bytes();
    let pause = if old_bytes > 0 { local.engine.bulk_reads.reserve(old_bytes) } else { Duration::ZERO };
    if !pause.is_zero() {
        let until = Instant::now() + pause;
        tokio::time::sleep_until(deadline.map_or(until, |deadline| until.min(deadline))).await;
    }
    poll.confirm_leaders(local, deadline).await;
    poll.answer(is_single)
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
    fn of(local: &Local, request: &v1::FetchRequest) -> Result<FetchOptions, ApiError> {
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

fn find(local: &Local, wanted: &v1::FetchPartition) -> Result<Arc<Partition>, ApiError> {
    if wanted.offset < 0 {
        return Err(ApiError::invalid(
            "offset",
            "an offset must not be negative; ListOffsets finds the first and last offset",
        ));
    }
    let partition = local.engine.led_here_of(&wanted.topic, &wanted.topic_id, wanted.partition)?;
    check_epoch(wanted.current_leader_epoch, partition.role().leader_epoch)?;
    divergence::check(&partition, Offset(wanted.offset), wanted.last_leader_epoch)?;
    Ok(partition)
}

/// The data that was found so far.
struct LongPoll {
    options: FetchOptions,
    entries: Vec<Entry>,
    refused: Vec<v1::PartitionData>,
    bytes: usize,
    held: Charge,
    // The memory budget for answers was used up before there was enough data.
    out_of_budget: bool,
    // A partition is in the middle of a long aborted transaction.
    is_passing: bool,
}

struct Entry {
    wanted: v1::FetchPartition,
    partition: Arc<Partition>,
    max_bytes: usize,
    // Batches as stored. There are several pieces because more data can arrive while the call waits.
    pieces: Vec<Bytes>,
    bytes: usize,
    next: Offset,
    last: Option<Chunk>,
    error: Option<ApiError>,
    // The epoch in which this broker led the partition when the read failed.
    refused_in: Option<LeaderEpoch>,
}

impl LongPoll {
    fn new(options: FetchOptions, partitions: usize, held: Charge) -> LongPoll {
        let entries = Vec::with_capacity(partitions);
        LongPoll {
            options,
            entries,
            refused: Vec::new(),
            bytes: 0,
            held,
            out_of_budget: false,
            is_passing: false,
        }
    }

    fn add(&mut self, wanted: v1::FetchPartition, partition: Arc<Partition>) {
        let max_bytes = wanted.max_bytes.map_or(self.options.partition_bytes, |bytes| bytes as usize);
        self.entries.push(Entry {
            next: Offset(wanted.offset),
            wanted,
            partition,
            max_bytes,
            pieces: Vec::new(),
            bytes: 0,
            last: None,
            error: None,
            refused_in: None,
        });
    }

    fn is_enough(&self) -> bool {
        self.out_of_budget
            || self.bytes >= self.options.min_bytes
            || self.bytes >= self.options.max_bytes
            || !self.refused.is_empty()
            || self.entries.iter().any(|entry| entry.error.is_some())
            || self.entries.iter().all(|entry| entry.bytes >= entry.max_bytes)
    }

    /// The bytes that were read from partitions whose reader is behind.
    fn old_bytes(&self) -> usize {
        let is_behind =
            |entry: &&Entry| entry.last.as_ref().is_some_and(|last| last.next_offset < last.readable_end);
        self.entries.iter().filter(is_behind).map(|entry| entry.bytes).sum()
    }

    fn read_all(&mut self, local: &Local) {
        self.is_passing = false;
        for at in 0..self.entries.len() {
            if self.bytes >= self.options.max_bytes && self.bytes > 0 {
                break;
            }
            self.read_one(local, at);
        }
    }

    fn read_one(&mut self, local: &Local, at: usize) {
        // Collect stored batches in both formats, so that the byte limits mean the same. Plain records are
        // decoded at the end.
        let read_options = ReadOptions { format: Format::Batches, ..self.options.read };
        let entry = &mut self.entries[at];
        loop {
            let left = entry.max_bytes.saturating_sub(entry.bytes);
            let left = left.min(self.options.max_bytes.saturating_sub(self.bytes));
            let first = self.bytes == 0;
            if left == 0 && !first {
                return;
            }
            let leading = entry.partition.leading().map(|role| role.leader_epoch);
            if leading.is_none() {
                entry.error = Some(local.engine.not_led_here(&entry.wanted.topic, entry.wanted.partition));
                return;
            }
            if !local.answers.has_room() {
                self.out_of_budget = true;
                return;
            }
            let amount = Amount { max_bytes: left, whole_first: first, max_records: u64::MAX, until: None };
            match read(&entry.partition, entry.next, &read_options, amount, &mut Vec::new()) {
                Ok(None) => return,
                Ok(Some(mut chunk)) => {
                    entry.next = chunk.next_offset;
                    entry.bytes += chunk.bytes;
                    self.bytes += chunk.bytes;
                    self.held.grow(chunk.bytes);
                    if let v1::partition_data::Data::RecordBatches(piece) = &mut chunk.data {
                        entry.pieces.push(std::mem::take(piece));
                    }
                    let more = chunk.next_offset < chunk.readable_end;
                    if more && chunk.bytes == 0 {
                        // Other tasks of the thread get a turn before the next part of the transaction.
                        self.is_passing = true;
                        entry.last = Some(chunk);
                        return;
                    }
                    entry.last = Some(chunk);
                    // A read stops at the end of a segment, so continue in the next one.
                    if !more {
                        return;
                    }
                }
                Err(error) => {
                    // Return the data that was read before the error. The caller gets the error with its next
                    // request.
                    if entry.pieces.is_empty() {
                        (entry.error, entry.refused_in) = (Some(error), leading);
                    }
                    return;
                }
            }
        }
    }

    /// Confirms the leadership before any error that says that an offset is beyond the end.
    async fn confirm_leaders(&mut self, local: &Local, deadline: Option<Instant>) {
        // Run all checks concurrently: they share one call to the controllers.
        let mut unconfirmed = Vec::new();
        for (at, entry) in self.entries.iter().enumerate() {
            if let (Some(error), Some(epoch)) = (&entry.error, entry.refused_in) {
                let confirmed = confirm_leader_by(local, &entry.partition, epoch, error.clone(), deadline);
                unconfirmed.push(async move { (at, confirmed.await) });
            }
        }
        for (at, error) in join_all(unconfirmed).await {
            self.entries[at].error = Some(error);
        }
    }

    /// Waits for notifications, and reads only partitions that have one.
    async fn wait(&mut self, local: &Local, until: Instant) {
        let waiter = Waiter::new();
        let registrations: Vec<Registration> = (0u32..)
            .zip(&self.entries)
            .map(|(at, entry)| entry.partition.register(waiter.slot(at)))
            .collect();
        // A change between the first read and the registration sent no notification, so read again.
        self.read_all(local);
        let sleep = tokio::time::sleep_until(until);
        let stopping = local.engine.shutdown.triggered();
        tokio::pin!(sleep, stopping);
        let mut marked = Vec::new();
        while !self.is_enough() {
            tokio::select! {
                () = waiter.marked() => {}
                () = tokio::task::yield_now(), if self.is_passing => {
                    self.read_all(local);
                    continue;
                }
                () = &mut sleep => return,
                () = &mut stopping => return,
            }
            waiter.take_ready(&mut marked);
            for at in marked.drain(..) {
                registrations[at as usize].acknowledge();
                self.read_one(local, at as usize);
            }
        }
    }

    fn answer(self, is_single: bool) -> Result<(v1::FetchResponse, Charge), ApiError> {
        if self.out_of_budget && self.bytes == 0 {
            self.held.budget().refuse();
            return Err(ApiError::new(
                ErrorCode::Throttled,
                "the broker holds as many bytes of answers as it may; retry after a pause",
            ));
        }
        let mut partitions = self.refused;
        // Plain records are larger than their compressed batches. The limit applies to the data that is sent.
        let mut left = self.options.max_bytes;
        for entry in self.entries {
            if let Some(error) = &entry.error {
                if is_single {
                    return Err(error.clone());
                }
                partitions.push(partition_error(entry.wanted.topic, entry.wanted.partition, 0, error));
            } else if let Some((last, data)) = entry.last.map(|last| (last, joined(entry.pieces))) {
                let from = Offset(entry.wanted.offset);
                let limit = entry.max_bytes.min(left);
                if limit == 0 && !partitions.is_empty() {
                    continue;
                }
                let chunk = match self.options.read.format {
                    Format::Batches => Chunk { data: v1::partition_data::Data::RecordBatches(data), ..last },
                    Format::Records => match decoded(&data, from, limit, &self.options.read, last) {
                        Ok(chunk) => chunk,
                        Err(error) if is_single => return Err(error),
                        Err(error) => {
                            partitions.push(partition_error(
                                entry.wanted.topic,
                                entry.wanted.partition,
                                0,
                                &error,
                            ));
                            continue;
                        }
                    },
                };
                left = left.saturating_sub(chunk.bytes);
                partitions.push(chunk.into_proto(&entry.wanted.topic, entry.wanted.partition, 0));
            }
        }
        Ok((v1::FetchResponse { partitions }, self.held))
    }
}

fn joined(mut pieces: Vec<Bytes>) -> Bytes {
    if pieces.len() == 1
        && let Some(only) = pieces.pop()
    {
        return only;
    }
    let mut all = BytesMut::with_capacity(pieces.iter().map(Bytes::len).sum());
    pieces.iter().for_each(|piece| all.extend_from_slice(piece));
    all.freeze()
}

fn decoded(
    data: &Bytes,
    from: Offset,
    max_bytes: usize,
    options: &ReadOptions,
    last: Chunk,
) -> Result<Chunk, ApiError> {
    let wanted = decode::RecordSelection {
        from,
        until: None,
        max_bytes: max_bytes.max(1),
        max_records: u64::MAX,
        max_inflated_bytes: options.max_inflated_bytes,
    };
    let decoded = decode::decode(data, wanted, &mut Vec::new()).map_err(|error| {
        ApiError::new(ErrorCode::StorageError, format!("a stored batch cannot be read: {error}"))
    })?;
    Ok(Chunk {
        data: v1::partition_data::Data::Records(v1::RecordSet { records: decoded.records }),
        bytes: decoded.bytes,
        next_offset: if decoded.is_complete { last.next_offset } else { decoded.next_offset },
        ..last
    })
}
