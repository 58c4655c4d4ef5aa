//! Tail: sends a topic's plain records from a starting point on. HTTP/2 flow control is the only limit on the
//! client's side.
//!
//! This module serves the internal port. `forward/tail.rs` serves clients.

use super::chunks::{Assigned, Chunks};
use super::confirm_leader::confirm_leader;
use super::lost::join_notices;
use super::reader::Wanted;
use super::{Chunk, Format, ReadOptions, SETTLE_TIMEOUT, read_bound};
use crate::local::LocalBroker;
use crate::stream::Stopping;
use futures_util::{Stream, stream};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use thalweg_core::{Offset, Timestamp};
use thalweg_partition::ReadBound;
use thalweg_partition::errors;
use thalweg_partition::errors::unknown_topic;
use thalweg_partition::read::{by_time, readable_end, wait_until_settled};
use thalweg_partition::replicas::Partition;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;
use tonic::Status;

/// The most partitions in one request.
const MAX_PARTITIONS: usize = 10_000;
/// The size of one message, in bytes. It is small because simple clients have low message limits.
const CHUNK_BYTES: usize = 256 * 1024;

/// Opens the stream. Has the same errors as Fetch, and they end the call.
pub async fn tail(
    local: Arc<LocalBroker>,
    request: v1::TailRequest,
) -> Result<impl Stream<Item = Result<v1::TailResponse, Status>> + use<>, ApiError> {
    let bound = read_bound(request.isolation_level)?;
    let start = Start::of(&request)?;
    let partitions = partitions(&local, &request)?;
    if request.until_end || !matches!(start, Start::Earliest | Start::Offset(_)) {
        let until = Instant::now() + SETTLE_TIMEOUT;
        for partition in &partitions {
            wait_until_settled(partition, until).await?;
        }
    }
    if let Start::Offset(_) = start {
        for partition in &partitions {
            let Some(epoch) = partition.leading().map(|role| role.leader_epoch) else { continue };
            if let Err(error) = start.offset(partition, bound).await {
                return Err(confirm_leader(&local, partition, epoch, error).await);
            }
        }
    }
    // `until_end` covers every acknowledged record, so an open transaction must not lower the offsets.
    let lookup = if request.until_end { ReadBound::HighWatermark } else { bound };
    let mut starts = Vec::new();
    for partition in partitions {
        let offset = start.offset(&partition, lookup).await?;
        starts.push((partition, offset));
    }

    let max_inflated_bytes = local.config.limits.max_inflated_bytes;
    let mut reader =
        Chunks::new(Arc::clone(&local), ReadOptions { format: Format::Records, bound, max_inflated_bytes });
    let mut ends = HashMap::new();
    for (partition, offset) in starts {
        let end = readable_end(&partition, lookup);
        if request.until_end {
            if offset >= end {
                continue;
            }
            ends.insert(partition.topic_partition().partition.get(), end);
        }
        let topic_id = partition.topic_id();
        let at = partition.topic_partition();
        let topic = at.topic.as_str();
        let partition = at.partition.get();
        let wanted = Wanted {
            topic,
            topic_id: &topic_id.0,
            partition,
            offset,
            leader_epoch: None,
            last_epoch: None,
            accepts_follower: false,
        };
        reader.assign(wanted, 0, request.until_end.then_some(end))?;
    }
    let state = Tail {
        stopping: Stopping::of(&local.engine),
        local,
        reader,
        ends: request.until_end.then_some(ends),
        left: if request.max_records == 0 { u64::MAX } else { request.max_records },
        done: false,
    };
    Ok(stream::unfold(state, |mut tail| async move {
        let message = tail.next().await?;
        Some((message.map_err(Status::from), tail))
    }))
}

#[derive(Debug, Clone, Copy)]
enum Start {
    Latest,
    Earliest,
    Offset(Offset),
    Timestamp(Timestamp),
}

impl Start {
    fn of(request: &v1::TailRequest) -> Result<Start, ApiError> {
        match v1::TailStart::try_from(request.start) {
            Ok(v1::TailStart::Unspecified | v1::TailStart::Latest) => Ok(Start::Latest),
            Ok(v1::TailStart::Earliest) => Ok(Start::Earliest),
            Ok(v1::TailStart::Offset) if request.offset < 0 => Err(ApiError::invalid(
                "offset",
                "an offset is not negative; start at earliest or latest instead",
            )),
            Ok(v1::TailStart::Offset) => Ok(Start::Offset(Offset(request.offset))),
            Ok(v1::TailStart::Timestamp) => Ok(Start::Timestamp(Timestamp(request.timestamp_ms))),
            Err(_) => Err(ApiError::invalid("start", format!("{} is not a valid start", request.start))),
        }
    }

    async fn offset(self, partition: &Arc<Partition>, bound: ReadBound) -> Result<Offset, ApiError> {
        let log = partition.log();
        let end = readable_end(partition, bound);
        let high_watermark = log.high_watermark();
        match self {
            Start::Latest => Ok(end),
            Start::Earliest => Ok(partition.log_start()),
            // A reader may start at the high watermark and wait there, also if it is behind an open
            // transaction. A newly elected leader may not know the full high watermark yet, so it accepts
            // offsets up to the end of its log.
            Start::Offset(offset)
                if offset < partition.log_start()
                    || (offset > high_watermark
                        && !(partition.is_high_watermark_unknown() && offset <= log.log_end_offset())) =>
            {
                Err(errors::offset_out_of_range(offset, partition.log_start(), high_watermark))
            }
            Start::Offset(offset) => Ok(offset),
            Start::Timestamp(at) => {
                let found = by_time::first_at(partition, at).await?;
                Ok(found.map_or(end, |(offset, _)| offset.min(end)))
            }
        }
    }
}

fn partitions(local: &LocalBroker, request: &v1::TailRequest) -> Result<Vec<Arc<Partition>>, ApiError> {
    if request.topic.is_empty() {
        return Err(ApiError::invalid("topic", "name the topic to read"));
    }
    if request.partitions.len() > MAX_PARTITIONS {
        return Err(ApiError::invalid("partitions", format!("name at most {MAX_PARTITIONS} partitions")));
    }
    let count =
        local.engine.metadata.partition_count(&request.topic).ok_or_else(|| unknown_topic(&request.topic))?;
    // Each partition once, in order.
    let mut wanted: BTreeSet<i32> = request.partitions.iter().copied().collect();
    if wanted.is_empty() {
        wanted.extend((0..count).map(|index| index as i32));
    }
    wanted.into_iter().map(|partition| local.engine.led_here(&request.topic, partition)).collect()
}

struct Tail {
    local: Arc<LocalBroker>,
    reader: Chunks,
    /// With `until_end`: the end offset of each partition that is still being read.
    ends: Option<HashMap<i32, Offset>>,
    left: u64,
    done: bool,
    stopping: Stopping,
}

impl Tail {
    async fn next(&mut self) -> Option<Result<v1::TailResponse, ApiError>> {
        loop {
            let finished = self.ends.as_ref().is_some_and(HashMap::is_empty);
            if self.done || finished || self.left == 0 {
                return None;
            }
            // Check this each time: a reader with much data to read may never have to wait.
            if self.stopping.is_triggered() {
                self.done = true;
                return Some(Err(errors::shutting_down()));
            }
            match self.reader.next(CHUNK_BYTES, self.left) {
                Some((_, Err(refusal))) => {
                    self.done = true;
                    return Some(Err(refusal.confirmed(Arc::clone(&self.local), None).await));
                }
                Some((assigned, Ok(chunk))) => {
                    if chunk.has_more {
                        let pause = self.local.engine.bulk_reads.reserve(chunk.bytes);
                        if !pause.is_zero() {
                            tokio::time::sleep(pause).await;
                        }
                    }
                    let answer = self.answer(assigned, chunk);
                    // The position can move without records, because of transaction markers.
                    if answer.records.is_empty() && answer.skipped.is_none() {
                        tokio::task::yield_now().await;
                        continue;
                    }
                    return Some(Ok(answer));
                }
                None => {
                    tokio::select! {
                        () = self.reader.changed() => {}
                        () = self.stopping.wait() => {
                            self.done = true;
                            return Some(Err(errors::shutting_down()));
                        }
                    }
                }
            }
        }
    }

    fn answer(&mut self, Assigned { topic, index, .. }: Assigned, chunk: Chunk) -> v1::TailResponse {
        if let Some(ends) = &mut self.ends
            && ends.get(&index).is_some_and(|end| chunk.next_offset >= *end)
        {
            ends.remove(&index);
            self.reader.unassign(&topic, index);
        }
        let records = match chunk.data {
            Some(v1::partition_data::Data::Records(set)) => set.records,
            _ => Vec::new(),
        };
        self.left = self.left.saturating_sub(records.len() as u64);
        let high_watermark = chunk.ends.high_watermark.get();
        let skipped = join_notices(chunk.lost);
        v1::TailResponse { partition: index, records, high_watermark, skipped, ..Default::default() }
    }
}
