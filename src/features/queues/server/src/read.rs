//! Reads the records at given offsets of one partition.

use crate::Queues;
use crate::batches::{for_each_run, partition_ref, unreadable};
use bytes::Bytes;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use thalweg_cluster_logs::decode::{self, RecordSelection};
use thalweg_cluster_logs::logs::{
    Deadlines, Isolation, OffsetQuery, OffsetsRequest, ReadRequest, ReadSource,
};
use thalweg_proto::internal::v1::{LockedRange, LockedRecords, QueuedPartition};
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::{BatchError, BatchIter};
use thalweg_types::{ErrorCode, Offset};
use tokio::time::{Instant, timeout_at};

/// The minimum size of one read from the log.
const MIN_CHUNK_BYTES: usize = 32 << 10;
/// The maximum size of one read from the log, and of the records that are decoded from it.
const MAX_CHUNK_BYTES: usize = 4 << 20;
/// The maximum number of records that are decoded from one read.
const MAX_CHUNK_RECORDS: u64 = 20_000;
/// Ranges that are closer than this many offsets are read together.
const NEARBY_OFFSETS: i64 = 64;

/// The format in which a worker gets records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Decoded records.
    Records,
    /// The stored batches that contain them.
    Batches,
}

/// The content of a partition in a range of offsets, from one read of the log.
#[derive(Debug, Default)]
pub struct Chunk {
    /// The offsets.
    pub offsets: Range<Offset>,
    /// The memory that the chunk takes.
    pub bytes: usize,
    /// The offsets that have records, in order.
    present: Vec<Range<Offset>>,
    /// The content for [`Format::Records`].
    records: Vec<v1::Record>,
    /// The content for [`Format::Batches`].
    stored: Bytes,
    /// The batches in `stored`.
    batches: Vec<StoredBatch>,
}

#[derive(Debug)]
struct StoredBatch {
    offsets: Range<Offset>,
    /// The batch's place in the bytes of its chunk.
    bytes: Range<usize>,
}

/// The result of reading one partition. Each wanted offset is in `found`, `deleted` or `unread`.
#[derive(Debug, Default)]
pub struct PartitionRecords {
    /// The partition.
    pub partition: QueuedPartition,
    /// The offsets of the records that were read.
    pub found: Vec<LockedRange>,
    /// The offsets that no longer have a record.
    pub deleted: Vec<Range<Offset>>,
    /// The offsets that were not read, because of the size limit or of `error`.
    pub unread: VecDeque<LockedRange>,
    /// The reason why the read has failed.
    pub error: Option<ApiError>,
    /// With [`Format::Records`]: the records that were read.
    pub records: Vec<v1::Record>,
    /// With [`Format::Batches`]: the batches with these records.
    pub batches: Bytes,
    /// The same batches until the read has ended.
    pieces: Vec<Bytes>,
    /// The size of the records or batches.
    pub bytes: usize,
    /// The offset after the last batch in `batches`.
    batches_end: Offset,
}

/// The offsets of a locked range.
pub fn offsets_of(range: &LockedRange) -> Range<Offset> {
    Offset(range.offset)..Offset(range.end_offset)
}

/// Reads the wanted records. Stops when they reach `max_bytes`, and fails at `until`.
pub async fn read(
    queues: &Queues,
    wanted: LockedRecords,
    format: Format,
    max_bytes: usize,
    until: Instant,
) -> PartitionRecords {
    let LockedRecords { partition, ranges, log_version } = wanted;
    let mut result = PartitionRecords {
        partition: partition.unwrap_or_default(),
        unread: ranges.into(),
        ..Default::default()
    };
    while result.bytes < max_bytes
        && let Some(from) = result.first_unread()
    {
        if format == Format::Records
            && let Some(cached) = queues.cache.find(&result.partition, log_version, from)
            && !is_known_as_deleted(queues, &result.partition, from)
        {
            result.take_from(&cached, max_bytes);
            continue;
        }
        let bytes = chunk_bytes(&result.unread, from);
        let reading = read_chunk(queues, &result.partition, from, bytes, format, until);
        let outcome = timeout_at(until, reading).await.unwrap_or_else(|_| Err(timed_out()));
        let chunk = match outcome {
            Ok(chunk) => chunk,
            Err(error) => {
                result.error = Some(error);
                break;
            }
        };
        result.take_from(&chunk, max_bytes);
        // The chunk has further records, which the next delivery is likely to need.
        if last_offset(&chunk.records) > last_offset(&result.records) {
            queues.cache.add(&result.partition, log_version, Arc::new(chunk));
        }
    }
    result.batches = match <[Bytes; 1]>::try_from(std::mem::take(&mut result.pieces)) {
        Ok([only]) => only,
        Err(pieces) => pieces.concat().into(),
    };
    result
}

/// The offsets from the start of a partition's log to its high watermark.
pub async fn log_range(
    queues: &Queues,
    partition: &QueuedPartition,
    until: Instant,
) -> Result<Range<i64>, ApiError> {
    let start = look_up(queues, partition, OffsetQuery::Earliest, until).await?;
    Ok(start..look_up(queues, partition, OffsetQuery::Latest, until).await?)
}

/// The start or the end of a partition's log.
pub async fn look_up(
    queues: &Queues,
    partition: &QueuedPartition,
    query: OffsetQuery,
    until: Instant,
) -> Result<i64, ApiError> {
    let request = OffsetsRequest {
        partitions: vec![partition_ref(partition)?],
        query,
        isolation: Isolation::ReadUncommitted,
        deadlines: Deadlines::at(until),
    };
    let found = queues.logs.offsets(request).await?.pop().ok_or_else(timed_out)??;
    Ok(found.required()?.get())
}

/// Whether this broker leads the partition, and its log starts after the offset.
fn is_known_as_deleted(queues: &Queues, partition: &QueuedPartition, offset: Offset) -> bool {
    let start = partition_ref(partition).ok().and_then(|partition| queues.logs.local_log_start(&partition));
    start.is_some_and(|start| offset < start)
}

fn last_offset(records: &[v1::Record]) -> Option<Offset> {
    records.last().map(|record| Offset(record.offset))
}

fn timed_out() -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, "the records could not be read in time")
}

/// The size of a read that covers the range at `from` and the ranges that follow it closely.
fn chunk_bytes(ranges: &VecDeque<LockedRange>, from: Offset) -> usize {
    let mut bytes: usize = 0;
    let mut previous_end = from;
    for range in ranges {
        let offsets = offsets_of(range);
        if offsets.start >= previous_end.advance(NEARBY_OFFSETS) {
            break;
        }
        bytes += range.bytes as usize;
        previous_end = offsets.end;
    }
    // The sizes are estimates, so add a margin.
    (bytes + bytes / 8).clamp(MIN_CHUNK_BYTES, MAX_CHUNK_BYTES)
}

/// Reads a chunk that begins at `from`. It covers at least one offset.
async fn read_chunk(
    queues: &Queues,
    partition: &QueuedPartition,
    from: Offset,
    max_bytes: usize,
    format: Format,
    until: Instant,
) -> Result<Chunk, ApiError> {
    let partition = partition_ref(partition)?;
    // The leader has downloaded the records for its scan. A follower would download them again.
    let source = if queues.is_uploaded(&partition, from) { ReadSource::Leader } else { ReadSource::Nearest };
    let request = ReadRequest {
        source,
        with_redriven_jobs: true,
        max_wait: until.saturating_duration_since(Instant::now()),
        deadline: Some(until),
        ..ReadRequest::one(partition, from, max_bytes)
    };
    let mut response = queues.logs.read(request).await?;
    let batches = match response.take_one() {
        Ok(Some(batches)) if batches.next_offset > from => batches,
        Ok(_) => return Err(timed_out()),
        Err(error) => {
            let deleted = error.deleted_records().ok_or(error)?;
            return Ok(Chunk { offsets: from..deleted.next, ..Chunk::default() });
        }
    };
    let mut chunk =
        Chunk { offsets: from..batches.next_offset, bytes: batches.bytes.len(), ..Chunk::default() };
    let max_inflated_bytes = queues.context.config.limits.max_inflated_bytes;
    let filled = match format {
        Format::Records => chunk.fill_with_records(&batches.bytes, max_inflated_bytes),
        Format::Batches => chunk.fill_with_batches(&batches.bytes, max_inflated_bytes),
    };
    filled.map_err(unreadable)?;
    Ok(chunk)
}

impl Chunk {
    /// Decodes the batches. If they have too many records, the chunk ends earlier.
    fn fill_with_records(&mut self, batches: &Bytes, max_inflated_bytes: usize) -> Result<(), BatchError> {
        let selection = RecordSelection {
            from: self.offsets.start,
            until: None,
            max_bytes: MAX_CHUNK_BYTES,
            max_records: MAX_CHUNK_RECORDS,
            max_inflated_bytes,
        };
        let decoded = decode::decode(batches, selection, &mut Vec::new())?;
        for record in &decoded.records {
            let offset = Offset(record.offset);
            self.mark_present(offset..offset.advance(1));
        }
        if !decoded.is_complete {
            self.offsets.end = decoded.next_offset;
        }
        self.bytes = self.bytes.max(decoded.bytes) + size_of_val(&decoded.records[..]);
        self.records = decoded.records;
        Ok(())
    }

    fn fill_with_batches(&mut self, batches: &Bytes, max_inflated_bytes: usize) -> Result<(), BatchError> {
        self.stored = batches.clone();
        let mut scratch = Vec::new();
        let mut start = 0;
        for batch in BatchIter::new(batches) {
            let batch = batch?;
            for_each_run(&batch, false, &mut scratch, max_inflated_bytes, |run, _, _| {
                self.mark_present(run)
            })?;
            self.batches.push(StoredBatch {
                offsets: batch.header.base_offset..batch.header.next_offset(),
                bytes: start..start + batch.bytes.len(),
            });
            start += batch.bytes.len();
        }
        Ok(())
    }

    /// A part of the stored batches. A small part is copied, so that it does not keep the whole chunk in memory.
    fn piece(&self, bytes: Range<usize>) -> Bytes {
        if bytes.len() < self.stored.len() / 2 {
            return Bytes::copy_from_slice(&self.stored[bytes]);
        }
        self.stored.slice(bytes)
    }

    fn mark_present(&mut self, offsets: Range<Offset>) {
        match self.present.last_mut() {
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            _ => self.present.push(offsets),
        }
    }

    /// The run of records that contains `offset`, or else the next run.
    fn run_from(&self, offset: Offset) -> Option<&Range<Offset>> {
        self.present.get(self.present.partition_point(|run| run.end <= offset))
    }
}

impl PartitionRecords {
    fn first_unread(&self) -> Option<Offset> {
        self.unread.front().map(|range| Offset(range.offset))
    }

    /// Takes the wanted records that a chunk has, until the size limit is reached.
    fn take_from(&mut self, chunk: &Chunk, max_bytes: usize) {
        while let Some(range) = self.unread.front().copied() {
            let wanted = offsets_of(&range);
            if self.bytes >= max_bytes || !chunk.offsets.contains(&wanted.start) {
                break;
            }
            let end = wanted.end.min(chunk.offsets.end);
            let reached = match chunk.run_from(wanted.start) {
                Some(run) if run.start <= wanted.start => {
                    let reached = self.copy(chunk, wanted.start..run.end.min(end), max_bytes);
                    self.found.push(LockedRange { end_offset: reached.get(), ..range });
                    reached
                }
                next_run => {
                    let gap_end = next_run.map_or(end, |run| run.start.min(end));
                    self.deleted.push(wanted.start..gap_end);
                    gap_end
                }
            };
            if reached < wanted.end {
                self.unread[0].offset = reached.get();
            } else {
                self.unread.pop_front();
            }
        }
    }

    /// Copies records that exist, until the size limit is reached. Returns the offset after the last one.
    fn copy(&mut self, chunk: &Chunk, offsets: Range<Offset>, max_bytes: usize) -> Offset {
        let first_record = chunk.records.partition_point(|record| Offset(record.offset) < offsets.start);
        for record in
            chunk.records[first_record..].iter().take_while(|record| Offset(record.offset) < offsets.end)
        {
            self.bytes += decode::weight(record);
            self.records.push(record.clone());
            if self.bytes >= max_bytes {
                return Offset(record.offset).advance(1);
            }
        }
        self.add_batches(chunk, offsets, max_bytes)
    }

    /// Like [`copy`](Self::copy), for the batches that contain the records.
    fn add_batches(&mut self, chunk: &Chunk, offsets: Range<Offset>, max_bytes: usize) -> Offset {
        // A batch is sent once, even if it has several ranges.
        let from = offsets.start.max(self.batches_end);
        let first_batch = chunk.batches.partition_point(|batch| batch.offsets.end <= from);
        let mut taken: Option<Range<usize>> = None;
        let mut reached = offsets.end;
        for batch in chunk.batches[first_batch..].iter().take_while(|batch| batch.offsets.start < offsets.end)
        {
            taken.get_or_insert(batch.bytes.clone()).end = batch.bytes.end;
            self.bytes += batch.bytes.len();
            self.batches_end = batch.offsets.end;
            if self.bytes >= max_bytes {
                reached = batch.offsets.end.min(offsets.end);
                break;
            }
        }
        self.pieces.extend(taken.map(|bytes| chunk.piece(bytes)));
        reached
    }
}
