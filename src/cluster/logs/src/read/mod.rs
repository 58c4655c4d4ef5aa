//! Reads the partitions on this broker, for all front ends.
//!
//! ```text
//!   Fetch ─────────┬─► long_poll ─┐
//!   Kafka's Fetch ─┘              ├─► Reader ─► thalweg_partition::read ─► page cache, or another thread
//!   FetchStream ─► Chunks ────────┘
//! ```

mod ahead;
mod chunks;
mod confirm_leader;
mod contacts;
pub mod credit;
pub mod decode;
pub mod fetch;
pub mod fetch_stream;
pub mod list_offsets;
mod long_poll;
pub mod lost;
pub mod nearby;
mod reader;
mod session;
mod store_turns;
pub mod stored;

use std::time::Duration;
use thalweg_partition::ReadBound;
use thalweg_partition::read::Batches;
use thalweg_partition::replicas::Partition;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, v1};
use thalweg_types::stored_read::Ends;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};

/// The format in which records are returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Plain records, decoded by the broker.
    Records,
    /// Batches as they are stored.
    Batches,
    /// No records, only the offset at which they end.
    Offsets,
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
            format!("{number} is not a valid routing: 1 any broker, 2 leader only, 3 any recent broker"),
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

/// How many plain records one message may have.
#[derive(Debug, Clone, Copy)]
pub struct Amount {
    /// The most bytes of decoded records. The first record may be larger.
    pub max_bytes: usize,
    /// The most plain records.
    pub max_records: u64,
}

/// Data of one partition.
#[derive(Debug)]
pub struct Chunk {
    /// The data. `None` with [`Format::Offsets`].
    pub data: Option<Data>,
    /// The size of the data, in bytes.
    pub bytes: usize,
    /// The number of its records.
    pub records: u64,
    /// The offset to continue from.
    pub next_offset: Offset,
    /// Whether the caller may read more from there.
    pub has_more: bool,
    /// The offsets of the log.
    pub ends: Ends,
    /// The leader epoch of the last batch.
    pub last_epoch: LeaderEpoch,
    /// The gaps in the data whose records the object store has lost.
    pub lost: Vec<v1::SkippedRecords>,
}

impl Chunk {
    /// Converts batches that were read at `from` to the caller's format. `scratch` holds decompressed
    /// batches.
    fn of(
        partition: &Partition,
        mut batches: Batches,
        from: Offset,
        options: &ReadOptions,
        amount: Amount,
        scratch: &mut Vec<u8>,
    ) -> Result<Chunk, ApiError> {
        let stored = batches.take_joined();
        let Batches { mut records, mut next_offset, readable_end, ends, last_epoch, .. } = batches;
        let (bytes, data) = match options.format {
            Format::Offsets => {
                next_offset = next_offset.max(readable_end);
                (0, None)
            }
            Format::Batches => (stored.len(), Some(Data::RecordBatches(stored))),
            Format::Records => {
                let Amount { max_bytes, max_records } = amount;
                let max_inflated_bytes = options.max_inflated_bytes;
                let wanted =
                    decode::RecordSelection { from, until: None, max_bytes, max_records, max_inflated_bytes };
                let decoded = decode::decode(&stored, wanted, scratch).map_err(|error| {
                    ApiError::new(ErrorCode::StorageError, format!("a stored batch cannot be read: {error}"))
                })?;
                records = decoded.records.len() as u64;
                if !decoded.is_complete {
                    next_offset = decoded.next_offset;
                }
                (decoded.bytes, Some(Data::Records(v1::RecordSet { records: decoded.records })))
            }
        };
        Ok(Chunk {
            data,
            bytes,
            records,
            next_offset,
            has_more: next_offset < readable_end,
            ends,
            last_epoch,
            lost: lost::lost_records(partition, from..next_offset),
        })
    }

    /// Converts the data to the API's message.
    pub fn into_proto(self, topic: &str, partition: i32, tag: u64) -> v1::PartitionData {
        v1::PartitionData {
            topic: topic.to_owned(),
            partition,
            next_offset: self.next_offset.get(),
            high_watermark: self.ends.high_watermark.get(),
            last_stable_offset: self.ends.last_stable_offset.get(),
            log_start_offset: self.ends.log_start_offset.get(),
            tag,
            error: None,
            last_leader_epoch: Some(self.last_epoch.get()),
            skipped: None,
            lost: self.lost,
            data: self.data,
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
