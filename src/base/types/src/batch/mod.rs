//! Kafka's record batch, format v2 (magic 2). Batches are sent, stored and fetched in this format.
//!
//! ```text
//! baseOffset i64 | batchLength i32 | partitionLeaderEpoch i32 | magic i8 | crc u32 |
//! attributes i16 | lastOffsetDelta i32 | baseTimestamp i64 | maxTimestamp i64 |
//! producerId i64 | producerEpoch i16 | baseSequence i32 | recordCount i32 | records ...
//! ```
//! The checksum covers everything from the attributes on. So the leader can set the offset and the epoch
//! without changing the rest.

mod builder;
mod error;
mod header;
mod message_ids;
mod reader;
mod record;
mod retain;
#[cfg(test)]
mod tests;
mod validate;
pub mod varint;

pub use builder::{BatchBuilder, ProducerStamp, record_size_bound, restamp};
pub use error::BatchError;
pub use header::{
    Attributes, BatchHeader, CRC_START, HEADER_LEN, LOG_OVERHEAD, MAGIC, TimestampType, check_crc, crc_of,
    for_one_queue,
};
pub use reader::{BatchIter, BatchRef, Records, RecordsPosition};
pub use record::{Header, HeadersView, RecordView};
pub use retain::{Retained, compressed_empty_batch, empty_batch, lost_batch, placed};
pub use validate::{Limits, ValidBatch};
