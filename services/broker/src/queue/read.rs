//! Reads the records at given offsets of one partition.

use super::Queues;
use super::scan::{fetch_request, for_each_run, unreadable};
use crate::forward;
use crate::group::options::millis;
use crate::read::decode::{self, RecordSelection};
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use thalweg_core::batch::BatchIter;
use thalweg_core::{ErrorCode, Offset};
use thalweg_proto::internal::v1::{LockedRange, LockedRecords, QueuedPartition};
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// The least and the most bytes of one fetch.
const FETCH_BYTES: (usize, usize) = (32 << 10, 4 << 20);
/// Ranges that are closer than this many offsets are fetched together.
const NEAR: i64 = 64;

/// The form in which a worker gets records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// Decoded records.
    Records,
    /// The stored batches that contain them.
    Batches,
}

/// All that a partition has at some offsets.
#[derive(Debug, Default)]
pub struct Piece {
    /// The offsets.
    pub offsets: Range<i64>,
    /// The memory that it takes.
    pub bytes: usize,
    /// The offsets that have records, in order.
    present: Vec<Range<i64>>,
    /// With [`Form::Records`].
    records: Vec<v1::Record>,
    /// With [`Form::Batches`]: each batch with its offsets.
    batches: Vec<(Range<i64>, Bytes)>,
}

/// The result of reading one partition. Each wanted offset is in one of its three lists.
#[derive(Debug, Default)]
pub struct Read {
    /// The partition.
    pub at: QueuedPartition,
    /// The offsets of the records that were read.
    pub found: Vec<LockedRange>,
    /// The offsets that no longer have a record.
    pub deleted: Vec<Range<i64>>,
    /// The offsets that were not read, because of the limit or of `error`.
    pub rest: VecDeque<LockedRange>,
    /// Why the read has failed.
    pub error: Option<ApiError>,
    /// With [`Form::Records`]: the records that were read.
    pub records: Vec<v1::Record>,
    /// With [`Form::Batches`]: the batches with these records.
    pub batches: BytesMut,
    /// The size of the records or batches.
    pub bytes: usize,
    /// The offset after the last batch in `batches`.
    batches_end: i64,
}

/// Reads records until they have `max_bytes`, at most until then.
pub async fn read(
    queues: &Queues,
    wanted: LockedRecords,
    form: Form,
    max_bytes: usize,
    until: Instant,
) -> Read {
    let mut read =
        Read { at: wanted.partition.unwrap_or_default(), rest: wanted.ranges.into(), ..Read::default() };
    while let Some(from) = read.rest.front().map(|range| range.offset).filter(|_| read.bytes < max_bytes) {
        let cached = (form == Form::Records)
            .then(|| queues.cache.find((&read.at, wanted.log_version), from))
            .flatten();
        let is_new = cached.is_none();
        let piece = match cached {
            Some(piece) => piece,
            None => match tokio::time::timeout_at(until, fetch(queues, &read, form, until))
                .await
                .unwrap_or_else(|_| Err(late()))
            {
                Ok(piece) => Arc::new(piece),
                Err(error) => return Read { error: Some(error), ..read },
            },
        };
        read.take(&piece, max_bytes);
        if is_new
            && piece.records.last().map(|last| last.offset) > read.records.last().map(|last| last.offset)
        {
            queues.cache.add((&read.at, wanted.log_version), piece);
        }
    }
    read
}

fn late() -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, "the records could not be read in time")
}

/// Fetches a piece that begins at the first offset that is not read yet.
async fn fetch(queues: &Queues, read: &Read, form: Form, until: Instant) -> Result<Piece, ApiError> {
    let (forwarder, from) = (&queues.groups.forwarder, read.rest.front().map_or(0, |range| range.offset));
    let (mut bytes, mut end) = (0, from);
    for range in read
        .rest
        .iter()
        .take_while(|range| range.offset < std::mem::replace(&mut end, range.end_offset) + NEAR)
    {
        bytes += range.bytes as usize;
    }
    let (bytes, wait) =
        ((bytes + bytes / 8).clamp(FETCH_BYTES.0, FETCH_BYTES.1), millis(until - Instant::now()));
    let request = fetch_request(forwarder, &read.at, from, bytes, wait);
    let (mut fetched, _charge) = match forward::fetch::fetch(forwarder, request, Some(until)).await {
        Err(error) => {
            return Ok(Piece {
                offsets: from..error.deleted_records().ok_or(error)?.next.get(),
                ..Piece::default()
            });
        }
        Ok(fetched) => fetched,
    };
    let data = fetched.partitions.pop().filter(|data| data.next_offset > from).ok_or_else(late)?;
    let batches = if let Some(Data::RecordBatches(batches)) = data.data { batches } else { Bytes::new() };
    let mut piece = Piece { offsets: from..data.next_offset, bytes: batches.len(), ..Piece::default() };
    let (max_inflated_bytes, mut scratch) = (forwarder.config.limits.max_inflated_bytes, Vec::new());
    let mut add =
        |offsets: Range<i64>| match piece.present.last_mut().filter(|last| last.end == offsets.start) {
            Some(last) => last.end = offsets.end,
            None => piece.present.push(offsets),
        };
    match form {
        Form::Records => {
            let selection = RecordSelection {
                from: Offset(from),
                until: None,
                max_bytes: FETCH_BYTES.1,
                max_records: 20_000,
                max_inflated_bytes,
            };
            let decoded = decode::decode(&batches, selection, &mut scratch).map_err(unreadable)?;
            decoded.records.iter().for_each(|record| add(record.offset..record.offset + 1));
            piece.offsets.end =
                if decoded.is_complete { data.next_offset } else { decoded.next_offset.get() };
            piece.bytes = piece.bytes.max(decoded.bytes) + size_of_val(&decoded.records[..]);
            piece.records = decoded.records;
        }
        Form::Batches => {
            for batch in BatchIter::new(&batches) {
                let batch = batch.map_err(unreadable)?;
                for_each_run(&batch, false, &mut scratch, max_inflated_bytes, |offsets, _, _| add(offsets))
                    .map_err(unreadable)?;
                piece.batches.push((
                    batch.header.base_offset.get()..batch.header.next_offset().get(),
                    batches.slice_ref(batch.bytes),
                ));
            }
        }
    }
    Ok(piece)
}

impl Read {
    /// Takes the wanted records that a piece has, until the limit is reached.
    fn take(&mut self, piece: &Piece, max_bytes: usize) {
        while let Some(mut range) = self
            .rest
            .front()
            .copied()
            .filter(|range| piece.offsets.contains(&range.offset) && self.bytes < max_bytes)
        {
            let (from, end) = (range.offset, range.end_offset.min(piece.offsets.end));
            let present = piece.present.get(piece.present.partition_point(|present| present.end <= from));
            range.offset = match present.filter(|present| present.start <= from) {
                Some(present) => {
                    let reached = self.copy(piece, from..present.end.min(end), max_bytes);
                    self.found.push(LockedRange { end_offset: reached, ..range });
                    reached
                }
                None => {
                    let reached = present.map_or(end, |present| present.start.min(end));
                    self.deleted.push(from..reached);
                    reached
                }
            };
            self.rest[0] = range;
            if range.offset >= range.end_offset {
                self.rest.pop_front();
            }
        }
    }

    /// Copies records that exist, until the limit is reached. Returns the offset after the last one.
    fn copy(&mut self, piece: &Piece, offsets: Range<i64>, max_bytes: usize) -> i64 {
        let records = &piece.records[piece.records.partition_point(|record| record.offset < offsets.start)..];
        for record in records.iter().take_while(|record| record.offset < offsets.end) {
            self.bytes += decode::weight(record);
            self.records.push(record.clone());
            if self.bytes >= max_bytes {
                return record.offset + 1;
            }
        }
        // A batch is sent once, also if it has several ranges.
        let from = offsets.start.max(self.batches_end);
        let batches = &piece.batches[piece.batches.partition_point(|(covered, _)| covered.end <= from)..];
        for (covered, batch) in batches.iter().take_while(|(covered, _)| covered.start < offsets.end) {
            self.batches.extend_from_slice(batch);
            (self.bytes, self.batches_end) = (self.batches.len(), covered.end);
            if self.bytes >= max_bytes {
                return covered.end.min(offsets.end);
            }
        }
        offsets.end
    }
}
