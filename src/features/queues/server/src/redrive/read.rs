//! Reads the letters for one call of a redrive.

use super::Redrive;
use crate::batches::{partition_ref, unreadable};
use std::ops::Range;
use thalweg_cluster_logs::decode::{RecordSelection, decode};
use thalweg_cluster_logs::logs::{Isolation, ReadRequest, ReadSource};
use thalweg_proto::internal::v1::QueuedPartition;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::{ErrorCode, Offset};
use tokio::time::Instant;

/// The maximum number of letters in one call.
const MAX_LETTERS: u64 = 2_000;
/// The maximum size of the letters in one call, unless the first one is larger.
const MAX_BYTES: usize = 1 << 20;

/// The records in a range of a dead-letter topic.
pub struct Chunk {
    /// The partition.
    pub partition: QueuedPartition,
    /// The range. It is not empty.
    pub offsets: Range<i64>,
    /// The committed records that still exist in it.
    pub records: Vec<v1::Record>,
    /// Their memory.
    pub charge: Charge,
}

impl Redrive {
    /// Reads the first records of a range.
    pub(super) async fn read(
        &self,
        partition: QueuedPartition,
        wanted: Range<i64>,
    ) -> Result<Chunk, ApiError> {
        let from = Offset(wanted.start);
        let request = ReadRequest {
            isolation: Isolation::ReadCommitted,
            source: ReadSource::Leader,
            max_wait: self.caller.until().saturating_duration_since(Instant::now()),
            deadline: self.caller.deadline,
            ..ReadRequest::one(partition_ref(&partition)?, from, MAX_BYTES)
        };
        let mut response = self.queues.logs.read(request).await?;
        let (records, next) = match response.take_one() {
            Ok(Some(batches)) if batches.next_offset > from => {
                let selection = RecordSelection {
                    from,
                    until: Some(Offset(wanted.end)),
                    max_bytes: MAX_BYTES,
                    max_records: MAX_LETTERS,
                    max_inflated_bytes: self.queues.context.config.limits.max_inflated_bytes,
                };
                let decoded = decode(&batches.bytes, selection, &mut Vec::new()).map_err(unreadable)?;
                response.charge.grow(decoded.bytes);
                (decoded.records, if decoded.is_complete { batches.next_offset } else { decoded.next_offset })
            }
            Ok(_) => {
                let message = "the letters could not be read in time; an open transaction may hold them up";
                return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
            }
            Err(error) => (Vec::new(), error.deleted_records().ok_or(error)?.next),
        };
        let offsets = wanted.start..next.get().min(wanted.end);
        Ok(Chunk { partition, offsets, records, charge: response.charge })
    }
}
