//! Reading: the code that Fetch, FetchStream and Tail share.

pub mod ahead;
pub mod confirm_leader;
pub mod credit;
pub mod decode;
pub mod fetch;
pub mod fetch_stream;
pub mod list_offsets;
pub mod reader;
pub mod stored;
pub mod tail;

use std::time::Duration;
use thalweg_core::batch::BatchIter;
use thalweg_core::{ErrorCode, LeaderEpoch, Offset};
use thalweg_partition::ReadBound;
use thalweg_partition::read::{ReadLimits, StoredBatches, read_batches};
use thalweg_partition::replicas::Partition;
use thalweg_proto::{ApiError, v1};

/// The format in which records are returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Plain records, decoded by the broker.
    Records,
    /// Batches as they are stored.
    Batches,
}

impl Format {
    /// Reads the format from a request.
    pub fn of(number: i32) -> Result<Format, ApiError> {
        match v1::RecordFormat::try_from(number) {
            Ok(v1::RecordFormat::Unspecified | v1::RecordFormat::Records) => Ok(Format::Records),
            Ok(v1::RecordFormat::Batches) => Ok(Format::Batches),
            Err(_) => Err(ApiError::invalid(
                "format",
                format!("{number} is not a valid format: 1 records, 2 batches"),
            )),
        }
    }
}

/// Converts an isolation level to the offset up to which a caller may read.
pub fn read_bound(isolation_level: i32) -> Result<ReadBound, ApiError> {
    match v1::IsolationLevel::try_from(isolation_level) {
        Ok(v1::IsolationLevel::Unspecified | v1::IsolationLevel::ReadUncommitted) => {
            Ok(ReadBound::HighWatermark)
        }
        Ok(v1::IsolationLevel::ReadCommitted) => Ok(ReadBound::LastStable),
        Err(_) => Err(ApiError::invalid(
            "isolation_level",
            format!("{isolation_level} is not a valid isolation level: 1 read_uncommitted, 2 read_committed"),
        )),
    }
}

/// Checks the routing field of a request.
pub fn check_routing(number: i32) -> Result<(), ApiError> {
    match v1::Routing::try_from(number) {
        Ok(_) => Ok(()),
        Err(_) => Err(ApiError::invalid(
            "routing",
            format!("{number} is not a valid routing: 1 any broker, 2 leader only"),
        )),
    }
}

/// How to read a partition.
#[derive(Debug, Clone, Copy)]
pub struct ReadOptions {
    /// The format in which records are returned.
    pub format: Format,
    /// The offset up to which a caller may read.
    pub bound: ReadBound,
    /// The most bytes that one batch may have when it is decompressed.
    pub max_inflated_bytes: usize,
}

/// How much to read at once.
#[derive(Debug, Clone, Copy)]
pub struct Amount {
    /// The most bytes of batches, or of decoded records.
    pub max_bytes: usize,
    /// Whether to return the first batch even if it exceeds `max_bytes`.
    pub whole_first: bool,
    /// The most plain records.
    pub max_records: u64,
    /// Stop before this offset.
    pub until: Option<Offset>,
}

/// Data of one partition.
#[derive(Debug)]
pub struct Chunk {
    /// The data.
    pub data: v1::partition_data::Data,
    /// The size of the data, in bytes.
    pub bytes: usize,
    /// The offset to continue from.
    pub next_offset: Offset,
    /// The offset up to which the caller may read.
    pub readable_end: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The first offset that still exists.
    pub log_start_offset: Offset,
    /// The leader epoch of the last batch.
    pub last_epoch: LeaderEpoch,
}

impl Chunk {
    /// How many records the data contains.
    pub fn records(&self) -> u64 {
        match &self.data {
            v1::partition_data::Data::Records(set) => set.records.len() as u64,
            v1::partition_data::Data::RecordBatches(bytes) => decode::count_records(bytes),
        }
    }

    /// Converts the data to the API's message.
    pub fn into_proto(self, topic: &str, partition: i32, tag: u64) -> v1::PartitionData {
        v1::PartitionData {
            topic: topic.to_owned(),
            partition,
            next_offset: self.next_offset.get(),
            high_watermark: self.high_watermark.get(),
            last_stable_offset: self.last_stable_offset.get(),
            log_start_offset: self.log_start_offset.get(),
            tag,
            error: None,
            last_leader_epoch: Some(self.last_epoch.get()),
            skipped: None,
            data: Some(self.data),
        }
    }
}

/// A message that says why a partition cannot be read.
pub fn partition_error(topic: String, partition: i32, tag: u64, error: &ApiError) -> v1::PartitionData {
    v1::PartitionData {
        topic,
        partition,
        next_offset: Offset::NONE.get(),
        high_watermark: Offset::NONE.get(),
        last_stable_offset: Offset::NONE.get(),
        log_start_offset: Offset::NONE.get(),
        tag,
        error: Some(error.to_proto()),
        ..Default::default()
    }
}

/// How long a call waits for a new leader to learn its high watermark. This usually takes one round trip to
/// the followers.
pub const SETTLE_TIMEOUT: Duration = Duration::from_millis(500);

/// Reads a partition from offset `from`; `None` if there is nothing to read. The result can have no records
/// and only a higher offset: after the last batch that the reader must not see, and in a long aborted
/// transaction. `scratch` holds decompressed batches and is reused. Blocks for file I/O.
pub fn read(
    partition: &Partition,
    from: Offset,
    options: &ReadOptions,
    amount: Amount,
    scratch: &mut Vec<u8>,
) -> Result<Option<Chunk>, ApiError> {
    let limits = ReadLimits { max_bytes: amount.max_bytes, whole_first: amount.whole_first };
    let mut from = from;
    loop {
        let Some(mut read) = read_batches(partition, from, options.bound, limits)? else { return Ok(None) };
        let (data, count, bytes, next_offset) = match options.format {
            Format::Batches => {
                let bytes = read.data.len();
                (v1::partition_data::Data::RecordBatches(read.data), read.records, bytes, read.next_offset)
            }
            Format::Records => {
                keep_first_epoch(&mut read, from);
                let (records, bytes, next) = records(&read, from, options, amount, scratch)?;
                if records.is_empty() && next == from {
                    return Ok(None);
                }
                let end = amount.until.unwrap_or(read.readable_end).min(read.readable_end);
                if records.is_empty() && next < end && !read.data.is_empty() {
                    // These batches have no records from `from` on.
                    from = next;
                    continue;
                }
                let count = records.len() as u64;
                (v1::partition_data::Data::Records(v1::RecordSet { records }), count, bytes, next)
            }
        };
        partition.traffic().read(count, bytes);
        return Ok(Some(Chunk {
            data,
            bytes,
            next_offset,
            readable_end: read.readable_end,
            high_watermark: read.high_watermark,
            last_stable_offset: read.last_stable_offset,
            log_start_offset: read.log_start_offset,
            last_epoch: read.last_epoch,
        }));
    }
}

/// Drops the batches after those of the first leader epoch. Plain records have no epoch of their own, and a reader
/// needs it to tell a record that it has handled from one that has replaced it.
fn keep_first_epoch(read: &mut StoredBatches, from: Offset) {
    let headers = BatchIter::new(&read.data).map_while(Result::ok).map(|batch| batch.header);
    let mut headers = headers.peekable();
    let first = headers.peek().map(|header| header.leader_epoch);
    let Some(epoch) = first.filter(|epoch| *epoch != read.last_epoch) else { return };
    let (len, next_offset) = headers
        .take_while(|header| header.leader_epoch == epoch)
        .fold((0, from), |(len, _), header| (len + header.size(), header.next_offset()));
    if next_offset > from {
        read.data.truncate(len);
        (read.next_offset, read.last_epoch) = (next_offset, epoch);
    }
}

fn records(
    read: &StoredBatches,
    from: Offset,
    options: &ReadOptions,
    amount: Amount,
    scratch: &mut Vec<u8>,
) -> Result<(Vec<v1::Record>, usize, Offset), ApiError> {
    let wanted = decode::RecordSelection {
        from,
        until: amount.until,
        max_bytes: amount.max_bytes,
        max_records: amount.max_records,
        max_inflated_bytes: options.max_inflated_bytes,
    };
    let decoded = decode::decode(&read.data, wanted, scratch).map_err(|error| {
        ApiError::new(ErrorCode::StorageError, format!("a stored batch cannot be read: {error}"))
    })?;
    if scratch.capacity() > MAX_KEPT_SCRATCH {
        *scratch = Vec::new();
    }
    let next = if decoded.is_complete { read.next_offset } else { decoded.next_offset };
    Ok((decoded.records, decoded.bytes, next))
}

/// How many bytes of scratch memory a stream keeps between two reads. A larger buffer is freed.
const MAX_KEPT_SCRATCH: usize = 4 << 20;
