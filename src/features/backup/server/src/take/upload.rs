//! Uploads the batches that a point lacks, of the partitions that this broker leads.

use super::leader::Noted;
use super::{PartitionKey, TakeCounts, losses};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_backup_format::increment::{Uploaded, Wanted};
use thalweg_backup_format::{
    Content, Extent, LastBatch, MAX_OBJECT_BYTES, MAX_SHARED_BYTES, ObjectWriter, Place, PointId, Series,
    Store, batches,
};
use thalweg_partition::copy;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{States, TopicOfRecord};
use thalweg_types::batch::{BatchError, BatchHeader, BatchIter, RecordView, Retained};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicId};

/// The size of one read of a log. Several make an object.
const READ_BYTES: usize = 1 << 20;
/// How often an upload begins again because retention has deleted the records that it was reading.
const MAX_RESTARTS: usize = 5;
/// The most ranges of dropped records that one upload reports.
const MAX_DROPPED_RANGES: usize = 100;

/// What a broker must upload.
#[derive(Debug, Serialize, Deserialize)]
pub struct UploadPlan {
    /// The id of the cluster.
    pub cluster_id: String,
    /// The first point of the series.
    pub series: PointId,
    /// The point.
    pub point: PointId,
    /// The partitions, each with what the store lacks.
    pub partitions: Vec<(PartitionKey, Wanted)>,
    /// The topics whose records are saved. `None`: all.
    #[serde(default)]
    pub saved_topics: Option<BTreeSet<TopicId>>,
}

/// The extents of each partition of a plan, or why it has failed.
pub type UploadResults = Vec<(PartitionKey, Result<Uploaded, String>)>;

/// The counters of uploaded bytes.
pub struct Counters {
    pub cut: Arc<AtomicU64>,
    pub all: Arc<TakeCounts>,
}

/// A log to upload.
pub struct UploadedLog {
    noted: Noted,
    /// Set if it stores the records of other topics.
    topic_of_record: Option<TopicOfRecord>,
}

/// The noted logs that a plan needs. Compaction resumes at once in the others.
pub fn logs_of(
    plan: &UploadPlan,
    mut noted: BTreeMap<PartitionKey, Noted>,
    states: &States,
) -> BTreeMap<PartitionKey, UploadedLog> {
    let needed = |(at, _): &(PartitionKey, Wanted)| {
        let noted = noted.remove(at)?;
        let topic_of_record = states.topic_of_record(noted.partition.topic_partition().topic.as_str());
        Some((*at, UploadedLog { noted, topic_of_record }))
    };
    plan.partitions.iter().filter_map(needed).collect()
}

/// Uploads the partitions of a plan, one after the other.
pub async fn run(
    store: Store,
    plan: UploadPlan,
    mut logs: BTreeMap<PartitionKey, UploadedLog>,
    counters: Counters,
) -> UploadResults {
    let is_compacted =
        |at| logs.get(at).is_some_and(|log| log.noted.partition.log().cleaned_offset().is_some());
    let (compacted, others): (Vec<_>, Vec<_>) = plan.partitions.iter().partition(|(at, _)| is_compacted(at));
    let series = Series { store, cluster_id: plan.cluster_id.clone(), first: plan.series };
    let writer = ObjectWriter::new(series, plan.point);
    let mut uploader = Uploader {
        writer,
        counters,
        saved_topics: plan.saved_topics.as_ref(),
        filter: None,
        dropped: Vec::new(),
    };
    let mut results = UploadResults::new();
    // The next compaction replaces the extents of its log, and then all others must leave their objects.
    for partitions in [others, compacted] {
        for &(at, wanted) in partitions {
            let result = match logs.remove(&at) {
                Some(log) => uploader.upload(&log, wanted).await.map_err(|error| error.message),
                None => Err("its leader has not noted its end".to_owned()),
            };
            results.push((at, result));
        }
        uploader.writer.end_shared(0).await;
    }
    let failed = uploader.writer.finish().await;
    for (_, result) in &mut results {
        let extents = result.iter().flat_map(|uploaded| uploaded.extents.iter().chain(&uploaded.id_extents));
        if let Some(error) = extents.filter_map(|extent| failed.get(&extent.object)).next() {
            *result = Err(error.to_string());
        }
    }
    results
}

struct Uploader<'a> {
    writer: ObjectWriter,
    counters: Counters,
    saved_topics: Option<&'a BTreeSet<TopicId>>,
    /// The filter for the log that is being uploaded.
    filter: Option<TopicFilter<'a>>,
    /// The uploaded offsets of that log whose records it has dropped.
    dropped: Vec<Range<Offset>>,
}

/// Leaves the records of the topics that are not saved out of an internal topic.
struct TopicFilter<'a> {
    topic_of: TopicOfRecord,
    saved_topics: &'a BTreeSet<TopicId>,
    content: Content,
}

impl TopicFilter<'_> {
    fn keeps(&mut self, record: &RecordView<'_>) -> bool {
        let Some(topic) = (self.topic_of)(record) else { return true };
        let is_kept = self.saved_topics.contains(&topic);
        if is_kept { &mut self.content.kept } else { &mut self.content.withheld }.insert(topic);
        is_kept
    }

    fn apply(&mut self, pieces: &[Bytes]) -> Result<Vec<Bytes>, BatchError> {
        let mut kept = Vec::new();
        for batch in pieces.iter().flat_map(|piece| BatchIter::new(piece)) {
            let batch = batch?;
            let retained = if batch.header.attributes.is_control() {
                Retained::All
            } else {
                batch
                    .retain(None, batches::MAX_INFLATED_BYTES, &mut Vec::new(), |record| self.keeps(record))?
            };
            match retained {
                Retained::All => kept.extend_from_slice(batch.bytes),
                Retained::Some(bytes) => kept.extend(bytes),
                Retained::None => kept.extend(batch.emptied()),
            }
        }
        Ok(vec![kept.into()])
    }
}

/// The batches of the next extent.
struct Pending {
    base: Offset,
    pieces: Vec<Bytes>,
    bytes: usize,
    last: Option<LastBatch>,
}

impl Uploader<'_> {
    async fn upload(&mut self, log: &UploadedLog, wanted: Wanted) -> Result<Uploaded, ApiError> {
        let filter =
            |(topic_of, saved_topics)| TopicFilter { topic_of, saved_topics, content: Content::default() };
        self.filter = log.topic_of_record.zip(self.saved_topics).map(filter);
        let log = &log.noted;
        let mut uploaded = self.upload_batches(log, wanted.after).await?;
        if wanted.deleted_ids {
            uploaded.id_extents = self.upload_deleted_ids(log).await?;
        }
        uploaded.lost_from = wanted.committed.and_then(|committed| losses::lost_from(log, committed));
        uploaded.content = self.filter.take().map(|filter| filter.content);
        uploaded.dropped = std::mem::take(&mut self.dropped);
        Ok(uploaded)
    }

    /// The batches as they are saved: without records below `start`, and without those of unsaved topics.
    fn saved_form(&mut self, read: &Bytes, start: Offset) -> Result<Vec<Bytes>, BatchError> {
        let pieces = batches::cut_before(read, start)?;
        match &mut self.filter {
            Some(filter) => filter.apply(&pieces),
            None => Ok(pieces),
        }
    }

    /// Uploads the message ids of the records below the noted start.
    async fn upload_deleted_ids(&mut self, log: &Noted) -> Result<Vec<Extent>, ApiError> {
        let mut extents = Vec::new();
        let mut pending = Pending::at(Offset::ZERO);
        let mut next = Offset::ZERO;
        while next < log.start {
            let (ids, end) = copy::read_message_ids(&log.partition, next..log.start).await?;
            if pending.bytes + ids.len() > MAX_SHARED_BYTES {
                extents.extend(self.write(std::mem::replace(&mut pending, Pending::at(next)), false).await);
            }
            if !ids.is_empty() {
                pending.bytes += ids.len();
                pending.pieces.push(ids);
                pending.last = Some(LastBatch { end, leader_epoch: LeaderEpoch::NONE, crc: 0 });
            }
            next = end;
        }
        let is_shared = pending.bytes <= MAX_SHARED_BYTES;
        extents.extend(self.write(pending, is_shared).await);
        Ok(extents)
    }

    async fn upload_batches(&mut self, log: &Noted, after: Option<LastBatch>) -> Result<Uploaded, ApiError> {
        if let Some(after) = after {
            match self.upload_increment(log, after).await {
                Ok(Some(extents)) => return Ok(Uploaded { extents, ..Default::default() }),
                Err(error) if error.code != ErrorCode::OffsetOutOfRange => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        let mut start = log.start;
        for _ in 0..MAX_RESTARTS {
            start = start.max(log.partition.log_start()).min(log.end);
            match self.upload_from(log, start, None).await {
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => {}
                result => {
                    return Ok(Uploaded {
                        new_start: Some(start),
                        extents: result?.unwrap_or_default(),
                        ..Default::default()
                    });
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
        self.upload_from(log, after.end, Some(after)).await
    }

    /// Uploads the records from the offset `from` to the noted end. `None` if they should continue the
    /// batch `after`, but compaction may have removed a tombstone or a marker that the saved records need.
    async fn upload_from(
        &mut self,
        log: &Noted,
        from: Offset,
        after: Option<LastBatch>,
    ) -> Result<Option<Vec<Extent>>, ApiError> {
        let mut extents = Vec::new();
        let mut pending = Pending::at(from);
        let mut next = from;
        self.dropped.clear();
        while next < log.end {
            if let Some(error) = self.writer.failure() {
                return Err(ApiError::new(ErrorCode::StorageError, error.to_string()));
            }
            let read = copy::read(&log.partition, log.epoch, next, READ_BYTES).await?;
            let headers = BatchIter::new(&read).flatten().map(|batch| batch.header);
            let headers = Vec::from_iter(headers.take_while(|header| header.next_offset() <= log.end));
            let Some(last) = headers.last() else {
                let message = format!("its log has no batch from offset {next} to its end");
                return Err(ApiError::new(ErrorCode::StorageError, message));
            };
            let records: i64 = headers.iter().map(|header| i64::from(header.record_count)).sum();
            let has_gap = records < last.next_offset().get() - next.get();
            if has_gap && after.is_some_and(|after| may_be_compacted(log, after)) {
                return Ok(None);
            }
            let lost = headers.iter().filter(|header| header.stands_for_lost_records());
            self.dropped.extend(lost.map(|header| header.base_offset.max(from)..header.next_offset()));
            self.dropped.truncate(MAX_DROPPED_RANGES);
            let whole = read.slice(..headers.iter().map(BatchHeader::size).sum::<usize>());
            let pieces = self.saved_form(&whole, next).map_err(|error| {
                ApiError::new(
                    ErrorCode::StorageError,
                    format!("its batch at offset {next} is not valid: {error}"),
                )
            })?;
            let bytes: usize = pieces.iter().map(Bytes::len).sum();
            if pending.bytes + bytes > MAX_OBJECT_BYTES {
                extents.extend(self.write(std::mem::replace(&mut pending, Pending::at(next)), false).await);
            }
            pending.pieces.extend(pieces);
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

/// Whether compaction may have removed records after a batch. Repeated message ids and delays leave gaps too.
fn may_be_compacted(noted: &Noted, after: LastBatch) -> bool {
    let log = noted.partition.log();
    // Records of an earlier epoch may have been copied from a compacted log.
    log.may_have_gaps() && (after.leader_epoch != noted.epoch || log.compacted_end() > after.end)
}

impl Pending {
    fn at(base: Offset) -> Pending {
        Pending { base, pieces: Vec::new(), bytes: 0, last: None }
    }
}
