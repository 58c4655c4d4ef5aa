//! Functions that scans, reads and writes of batches have in common.

use bytes::Bytes;
use std::ops::Range;
use thalweg_cluster_logs::decode::weight;
use thalweg_cluster_logs::logs::PartitionRef;
use thalweg_proto::internal::v1::QueuedPartition;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::{
    BatchBuilder, BatchError, BatchRef, HEADER_LEN, Header, ProducerStamp, RecordView,
};
use thalweg_types::compression::Compression;
use thalweg_types::{ErrorCode, Offset, Timestamp};

/// The partition that a coordinator has named.
pub fn partition_ref(partition: &QueuedPartition) -> Result<PartitionRef, ApiError> {
    PartitionRef::from_fields(&partition.topic, &partition.topic_id, partition.partition)
}

/// The error for a stored batch that cannot be decoded.
pub fn unreadable(error: BatchError) -> ApiError {
    ApiError::new(ErrorCode::StorageError, format!("a stored batch cannot be read: {error}"))
}

/// Calls `visit` for each run of consecutive records in a batch, with its offsets, its timestamp and, if the
/// batch is decoded, its one record. That happens with `must_decode`, or if the batch has gaps.
pub fn for_each_run(
    batch: &BatchRef<'_>,
    must_decode: bool,
    scratch: &mut Vec<u8>,
    max_inflated_bytes: usize,
    mut visit: impl FnMut(Range<Offset>, Timestamp, Option<&RecordView<'_>>),
) -> Result<(), BatchError> {
    let header = &batch.header;
    if header.attributes.is_control() || header.record_count == 0 {
        return Ok(());
    }
    let has_gaps = header.record_count - 1 != header.last_offset_delta;
    if !must_decode && !has_gaps {
        visit(header.base_offset..header.next_offset(), header.max_timestamp, None);
        return Ok(());
    }
    batch.walk_with_permit(scratch, max_inflated_bytes, |records| {
        for record in records {
            let record = record?;
            visit(record.offset..record.offset.advance(1), record.timestamp, Some(&record));
        }
        Ok(())
    })
}

/// Encodes records as one batch.
pub fn batch_of(records: &[&v1::Record], codec: Compression, now: Timestamp) -> Bytes {
    let bytes: usize = records.iter().copied().map(weight).sum();
    let mut batch = BatchBuilder::new(codec, HEADER_LEN + bytes);
    for record in records {
        let headers: Vec<_> = record
            .headers
            .iter()
            .map(|header| Header { key: header.stored_key(), value: header.value.as_deref() })
            .collect();
        batch.append(now, record.key.as_deref(), record.value.as_deref(), &headers);
    }
    batch.finish(ProducerStamp::NONE)
}
