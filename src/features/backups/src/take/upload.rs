//! Uploads the batches that a point lacks, of the partitions that this broker leads.

use super::leader::Noted;
use super::{PartitionKey, TakeCounts};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_backup::increment::Uploaded;
use thalweg_backup::{
    Extent, LastBatch, MAX_OBJECT_BYTES, MAX_SHARED_BYTES, ObjectWriter, Place, PointId, Series, Store,
};
use thalweg_core::batch::{BatchHeader, BatchIter};
use thalweg_core::{ErrorCode, Offset};
use thalweg_partition::copy;
use thalweg_proto::ApiError;

/// The size of one read of a log. Several make an object.
const READ_BYTES: usize = 1 << 20;
/// How often an upload begins again because retention has deleted the records that it was reading.
const MAX_RESTARTS: usize = 5;

/// What a broker must upload.
#[derive(Debug, Serialize, Deserialize)]
pub struct UploadPlan {
    /// The id of the cluster.
    pub cluster_id: String,
    /// The first point of the series.
    pub series: PointId,
    /// The point.
    pub point: PointId,
    /// The partitions, each with the last batch that the store has. Without one, the whole log is uploaded.
    pub partitions: Vec<(PartitionKey, Option<LastBatch>)>,
}

/// The extents of each partition of a plan, or why it has failed.
pub type UploadResults = Vec<(PartitionKey, Result<Uploaded, String>)>;

/// The counters of uploaded bytes.
pub struct Counters {
    pub cut: Arc<AtomicU64>,
    pub all: Arc<TakeCounts>,
}

/// Uploads the partitions of a plan, one after the other.
pub async fn run(
    store: Store,
    plan: UploadPlan,
    mut noted: BTreeMap<PartitionKey, Noted>,
    counters: Counters,
) -> UploadResults {
    // Compaction resumes at once in the other logs.
    let todo = Vec::from_iter(plan.partitions.into_iter().map(|(at, after)| (at, noted.remove(&at), after)));
    drop(noted);
    let series = Series { store, cluster_id: plan.cluster_id, first: plan.series };
    let mut uploader = Uploader { writer: ObjectWriter::new(series, plan.point), counters };
    let mut results = UploadResults::new();
    for (at, log, after) in todo {
        let result = match log {
            Some(log) => uploader.upload(&log, after).await.map_err(|error| error.message),
            None => Err("its leader has not noted its end".to_owned()),
        };
        results.push((at, result));
    }
    let failed = uploader.writer.finish().await;
    for (_, result) in &mut results {
        let extents = result.iter().flat_map(|uploaded| &uploaded.extents);
        if let Some(error) = extents.filter_map(|extent| failed.get(&extent.object)).next() {
            *result = Err(error.to_string());
        }
    }
    results
}

struct Uploader {
    writer: ObjectWriter,
    counters: Counters,
}

/// The batches of the next extent.
struct Pending {
    base: Offset,
    pieces: Vec<Bytes>,
    bytes: usize,
    last: Option<LastBatch>,
}

impl Uploader {
    async fn upload(&mut self, log: &Noted, after: Option<LastBatch>) -> Result<Uploaded, ApiError> {
        if let Some(after) = after {
            match self.upload_increment(log, after).await {
                Ok(Some(extents)) => return Ok(Uploaded { new_start: None, extents }),
                Err(error) if error.code != ErrorCode::OffsetOutOfRange => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        let mut start = log.start;
        for _ in 0..MAX_RESTARTS {
            start = start.max(log.partition.log_start()).min(log.end);
            match self.upload_from(log, start, Gaps::Allowed).await {
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => {}
                result => {
                    return Ok(Uploaded { new_start: Some(start), extents: result?.unwrap_or_default() });
                }
            }
        }
        Err(ApiError::new(
            ErrorCode::OffsetOutOfRange,
            "its records are deleted faster than they are uploaded",
        ))
    }

    /// Uploads the batches after a saved one. `None` if they do not continue the saved records.
    async fn upload_increment(
        &mut self,
        log: &Noted,
        after: LastBatch,
    ) -> Result<Option<Vec<Extent>>, ApiError> {
        let found = copy::read(&log.partition, log.epoch, Offset(after.end.get() - 1), 1).await?;
        if BatchHeader::parse(&found).ok().as_ref().map(LastBatch::from) != Some(after) {
            return Ok(None);
        }
        // Compaction may have removed a tombstone or a marker that the saved records need.
        let gaps = if log.partition.log().may_have_gaps() { Gaps::Refused } else { Gaps::Allowed };
        self.upload_from(log, after.end, gaps).await
    }

    /// Uploads the batches from the one that contains `from` to the noted end. `None` after a refused gap.
    async fn upload_from(
        &mut self,
        log: &Noted,
        from: Offset,
        gaps: Gaps,
    ) -> Result<Option<Vec<Extent>>, ApiError> {
        let mut extents = Vec::new();
        let mut pending = Pending::at(from);
        let mut next = from;
        while next < log.end {
            if let Some(error) = self.writer.failure() {
                return Err(ApiError::new(ErrorCode::StorageError, error.to_string()));
            }
            let read = copy::read(&log.partition, log.epoch, next, READ_BYTES).await?;
            let headers = BatchIter::new(&read).flatten().map(|batch| batch.header);
            let headers = Vec::from_iter(headers.take_while(|header| header.next_offset() <= log.end));
            let (Some(first), Some(last)) = (headers.first(), headers.last()) else {
                let message = format!("its log has no batch from offset {next} to its end");
                return Err(ApiError::new(ErrorCode::StorageError, message));
            };
            let records: i64 = headers.iter().map(|header| i64::from(header.record_count)).sum();
            if gaps == Gaps::Refused && records < last.next_offset().get() - next.get() {
                return Ok(None);
            }
            let bytes: usize = headers.iter().map(BatchHeader::size).sum();
            if pending.bytes + bytes > MAX_OBJECT_BYTES {
                extents.extend(self.write(std::mem::replace(&mut pending, Pending::at(next)), false).await);
            }
            // A log can start inside a batch.
            pending.base = pending.base.min(first.base_offset);
            pending.pieces.push(read.slice(..bytes));
            pending.bytes += bytes;
            pending.last = Some(LastBatch::from(last));
            next = last.next_offset();
        }
        let is_shared = extents.is_empty() && pending.bytes <= MAX_SHARED_BYTES;
        extents.extend(self.write(pending, is_shared).await);
        Ok(Some(extents))
    }

    /// Returns `None` if there are no batches.
    async fn write(&mut self, pending: Pending, is_shared: bool) -> Option<Extent> {
        let last = pending.last?;
        let Place { object, position, len, crc } = if is_shared {
            self.writer.write_shared(&pending.pieces).await
        } else {
            self.writer.write_own(pending.pieces).await
        };
        self.counters.cut.fetch_add(len.into(), Ordering::Relaxed);
        self.counters.all.uploaded_bytes.fetch_add(len.into(), Ordering::Relaxed);
        Some(Extent { object, position, len, crc, is_shared, base: pending.base, last })
    }
}

/// Whether an upload may have offsets without a record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Gaps {
    Allowed,
    Refused,
}

impl Pending {
    fn at(base: Offset) -> Pending {
        Pending { base, pieces: Vec::new(), bytes: 0, last: None }
    }
}
