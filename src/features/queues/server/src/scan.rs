//! Tells a coordinator which records a partition has: their offsets, sizes, timestamps, keys and tenants.

use crate::Queues;
use crate::batches::{for_each_run, partition_ref, unreadable};
use crate::copy::{Origin, is_for_another_queue};
use crate::sieve::Sieve;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::errors;
use thalweg_cluster_logs::logs::{
    Deadlines, FoundOffset, Isolation, OffsetQuery, OffsetsRequest, PartitionRef, ReadBatches, ReadRequest,
    ReadSource,
};
use thalweg_proto::internal::v1::scan_request::From as Start;
use thalweg_proto::internal::v1::{JobCopy, ScanRequest, ScanResponse, ScannedBatch, ScannedRecords};
use thalweg_proto::{ApiError, Detail};
use thalweg_queue_rules::Pass;
use thalweg_runtime::blocking;
use thalweg_types::batch::{BatchError, BatchHeader, BatchIter, RecordView};
use thalweg_types::partitioner::murmur2;
use thalweg_types::queue::{FairBy, NO_TENANT};
use thalweg_types::{LeaderEpoch, Offset, Timestamp, TopicIdPartition};
use tokio::time::Instant;

/// The bytes to read for each wanted record.
const READ_BYTES_PER_RECORD: u32 = 2 << 10;
/// The maximum size of a read.
const MAX_READ_BYTES: u32 = 4 << 20;
/// The maximum size of a read of uploaded records. They should stay in the cache until they are delivered.
const MAX_UPLOADED_READ_BYTES: u32 = 512 << 10;
/// How often a scan that waits for records looks whether records were deleted.
const DELETION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Neighbouring records are reported together if their timestamps differ by less than this.
const SAME_TIME_MS: u64 = 1_000;

/// What a scan needs to know to handle the copies that redrives have written.
#[derive(Debug, Clone, Copy)]
struct CopyRules {
    at: TopicIdPartition,
    /// The same partition in the cluster from which it was mirrored.
    source: Option<TopicIdPartition>,
    /// The queue has scanned the records from this offset on.
    known_from: i64,
    is_compacted: bool,
}

impl CopyRules {
    fn origin_of<'a>(&self, record: &RecordView<'a>, batch: &BatchHeader) -> Option<Origin<'a>> {
        Origin::of(record, batch, self.at).or_else(|| Origin::of(record, batch, self.source?))
    }

    /// Whether the queue has had the original of a copy from before feature level 20. Compaction can remove that before its scan.
    fn has_had(&self, origin: &Origin<'_>) -> bool {
        origin.record.offset >= self.known_from && !self.is_compacted && !origin.is_compacted
    }
}

impl Queues {
    /// Serves Scan: lists the records from an offset on, or finds the offset for a timestamp.
    pub fn scan(&self, request: ScanRequest, deadline: Option<Instant>) -> CallFuture<'_, ScanResponse> {
        Box::pin(async move {
            let start = request.from.ok_or_else(|| ApiError::invalid("from", "it is missing"))?;
            let partition = partition_ref(&request.partition.clone().unwrap_or_default())?;
            match start {
                Start::Offset(offset) => self.scan_from(partition, Offset(offset), &request, deadline).await,
                Start::TimestampMs(time) => {
                    let until = self.context.until(deadline);
                    let offset =
                        self.find_start(partition, Timestamp(time), isolation_of(&request), until).await?;
                    Ok(ScanResponse { next_offset: offset.get(), ..ScanResponse::default() })
                }
            }
        })
    }

    async fn scan_from(
        &self,
        partition: PartitionRef,
        from: Offset,
        request: &ScanRequest,
        deadline: Option<Instant>,
    ) -> Result<ScanResponse, ApiError> {
        let limit = if self.is_uploaded(&partition, from) { MAX_UPLOADED_READ_BYTES } else { MAX_READ_BYTES };
        // A scan for no records reads no bytes, so an idle queue does not use the object store.
        let max_bytes = request.max_records.saturating_mul(READ_BYTES_PER_RECORD).min(limit);
        let mut wanted = ReadRequest {
            isolation: isolation_of(request),
            // A marker must end the wait: until the queue has passed it, it counts as a waiting record.
            source: ReadSource::LocalLeader,
            with_redriven_jobs: true,
            max_wait: Duration::from_millis(request.max_wait_ms.into()),
            deadline,
            ..ReadRequest::one(partition.clone(), from, max_bytes as usize)
        };
        wanted.partitions[0].last_epoch = request.last_leader_epoch.map(LeaderEpoch);
        let mut read = tokio::select! {
            biased;
            // Without its scan's answer, an idle queue would not learn of deleted records.
            () = self.await_deletion(&partition), if request.max_wait_ms > 0 => None,
            read = self.logs.read(wanted) => Some(read?),
        };
        let batches = match read.as_mut().map_or(Ok(None), |read| read.take_one()) {
            Ok(batches) => batches,
            Err(error) => return move_into_range(error),
        };
        let mut response = ScanResponse {
            records: Vec::new(),
            next_offset: from.get(),
            last_leader_epoch: request.last_leader_epoch,
            log_start_offset: self.logs.local_log_start(&partition).unwrap_or(Offset::ZERO).get(),
            is_at_end: request.max_records > 0 && batches.is_none(),
            ..ScanResponse::default()
        };
        if request.max_records > 0
            && let Some(batches) = batches
        {
            let copies = self.copy_rules(&partition, from, request);
            response = self.list(response, batches.clone(), request.clone(), copies, deadline).await?;
            for gap in batches.lost.iter().filter(|gap| gap.next_offset <= response.next_offset) {
                response.lost_records += (gap.next_offset - gap.first_offset.max(from.get())).max(0);
                tracing::warn!(
                    topic = gap.topic,
                    partition = gap.partition,
                    first_offset = gap.first_offset,
                    next_offset = gap.next_offset,
                    "a queue skips records that the object store has lost"
                );
            }
        }
        Ok(response)
    }

    /// Adds the queue's records among the batches to the response, and advances its position.
    async fn list(
        &self,
        mut response: ScanResponse,
        batches: ReadBatches,
        request: ScanRequest,
        copies: Option<CopyRules>,
        deadline: Option<Instant>,
    ) -> Result<ScanResponse, ApiError> {
        let max_inflated_bytes = self.context.config.limits.max_inflated_bytes;
        let mut sieve = Sieve::of(&request)?;
        let is_slow = sieve.as_ref().is_some_and(|sieve| sieve.is_slow(batches.bytes.len()));
        let work = move || {
            let listed =
                list_records(&mut response, &batches, &request, copies, &mut sieve, max_inflated_bytes);
            listed.map(|()| (response, sieve))
        };
        let listed = if is_slow {
            blocking::run(work).await.map_err(|error| errors::internal("a scan has failed", error))?
        } else {
            work()
        };
        let (mut response, sieve) = listed.map_err(unreadable)?;
        if let Some(sieve) = sieve {
            let broker = Caller::of_broker(self.context.until(deadline));
            sieve.finish(&mut response, &self.selector, &broker).await?;
        }
        response.records.dedup_by(|next, last| merge(last, next));
        Ok(response)
    }

    /// Waits until the start of a partition's log has changed.
    async fn await_deletion(&self, partition: &PartitionRef) {
        let start = self.logs.local_log_start(partition);
        while self.logs.local_log_start(partition) == start {
            tokio::time::sleep(DELETION_CHECK_INTERVAL).await;
        }
    }

    /// `None` if the coordinator is too old to name its queue. Copies are then ordinary records.
    fn copy_rules(&self, partition: &PartitionRef, from: Offset, request: &ScanRequest) -> Option<CopyRules> {
        if request.group_id.is_empty() {
            return None;
        }
        let image = self.context.metadata.image();
        let topic = image.topic(&partition.topic)?;
        Some(CopyRules {
            at: TopicIdPartition { topic: topic.id, partition: partition.index },
            source: topic
                .mirror
                .as_ref()
                .map(|origin| TopicIdPartition { topic: origin.source, partition: partition.index }),
            known_from: request.known_from.unwrap_or(from.get()),
            is_compacted: topic.config.cleanup_policy.compact,
        })
    }

    /// Whether the object store has the record at this offset.
    pub(crate) fn is_uploaded(&self, partition: &PartitionRef, offset: Offset) -> bool {
        let image = self.context.metadata.image();
        let state = image.topic(&partition.topic).and_then(|topic| topic.partition(partition.index));
        state.and_then(|state| state.tier.as_deref()).is_some_and(|tier| offset < tier.end)
    }

    /// The first offset whose record is not older than `time`, or else the end of the log.
    async fn find_start(
        &self,
        partition: PartitionRef,
        time: Timestamp,
        isolation: Isolation,
        until: Instant,
    ) -> Result<Offset, ApiError> {
        let latest = OffsetsRequest {
            partitions: vec![partition],
            query: OffsetQuery::Latest,
            isolation,
            deadlines: Deadlines::at(until),
        };
        // The end comes first, so that no record is skipped that arrives between the two lookups.
        let end = self.look_up_one(latest.clone()).await?.required()?;
        if time.as_millis() == i64::MAX {
            return Ok(end);
        }
        let found = self.look_up_one(OffsetsRequest { query: OffsetQuery::AtTime(time), ..latest }).await?;
        Ok(found.offset.map_or(end, |offset| offset.min(end)))
    }

    async fn look_up_one(&self, request: OffsetsRequest) -> Result<FoundOffset, ApiError> {
        let mut results = self.logs.offsets(request).await?;
        results.pop().ok_or_else(|| errors::internal("an offset is missing", "the leader has sent none"))?
    }
}

fn isolation_of(request: &ScanRequest) -> Isolation {
    if request.is_read_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
}

/// Turns `OFFSET_OUT_OF_RANGE` into a response with the offset at which the queue continues. Returns other
/// errors as they are.
fn move_into_range(error: ApiError) -> Result<ScanResponse, ApiError> {
    let Some(Detail::OffsetRange { requested, log_start, high_watermark, parted_at }) = error.detail else {
        return Err(error);
    };
    let nearest = if requested < log_start { log_start } else { high_watermark };
    Ok(ScanResponse {
        next_offset: parted_at.unwrap_or(nearest).get(),
        log_start_offset: log_start.get(),
        ..ScanResponse::default()
    })
}

/// Adds the records of the batches to the response, and advances its position past them.
fn list_records(
    response: &mut ScanResponse,
    batches: &ReadBatches,
    request: &ScanRequest,
    copies: Option<CopyRules>,
    sieve: &mut Option<Sieve>,
    max_inflated_bytes: usize,
) -> Result<(), BatchError> {
    let from = Offset(response.next_offset);
    let mut records_left = i64::from(request.max_records);
    let fair_by = FairBy::parse(&request.fair_by);
    let needs_content = request.with_keys || fair_by.is_some() || sieve.is_some();
    let pass = Pass { id: request.pass_id, start: request.pass_start };
    let mut scratch = Vec::new();
    for batch in BatchIter::new(&batches.bytes) {
        let batch = batch?;
        let record_bytes = (batch.bytes.len() / batch.header.record_count.max(1) as usize) as u32;
        let listed_before = response.records.len();
        let mut is_truncated = false;
        let must_decode = needs_content || Origin::may_be_in(&batch.header);
        for_each_run(&batch, must_decode, &mut scratch, max_inflated_bytes, |run, time, record| {
            let start = run.start.max(from);
            let end = run.end.min(start.advance(records_left));
            is_truncated |= end < run.end;
            let is_foreign = |record| is_for_another_queue(&batch.header, record, &request.group_id);
            if end <= start || record.is_some_and(is_foreign) {
                return;
            }
            let mut is_replayed = false;
            if let Some(rules) = copies
                && let Some(origin) = record.and_then(|record| rules.origin_of(record, &batch.header))
            {
                if origin.queue == request.group_id {
                    // Below feature level 20, a server may have written the copy without its pass.
                    let has_pass = batch.header.attributes.is_for_one_queue();
                    is_replayed = has_pass && pass.replays(origin.record.offset, origin.pass_id);
                    if has_pass {
                        response.copies.push(JobCopy {
                            offset: start.get(),
                            record_offset: origin.record.offset,
                            first_offset: origin.first_offset,
                            pass_id: origin.pass_id,
                        });
                    }
                    if !is_replayed {
                        response.replaced_offsets.push(origin.record.offset);
                    }
                } else if rules.has_had(&origin) {
                    return;
                }
            }
            response.next_offset = end.get();
            response.last_leader_epoch = Some(batch.header.leader_epoch.get());
            // No filter may skip a copy that has replaced its dead job. For a replayed one, the filter tells
            // whether its original runs.
            if let Some((sieve, record)) = sieve.as_mut().zip(record)
                && (is_replayed || !batch.header.attributes.is_for_one_queue())
            {
                let is_skipped = sieve.skips(record, &batch.header, record_bytes);
                if sieve.is_exhausted() {
                    records_left = 0;
                }
                if is_skipped {
                    return;
                }
            }
            let key = if request.with_keys { record.and_then(|record| record.key) } else { None };
            let count = end.get() - start.get();
            let tenant = fair_by.as_ref().zip(record).map(|(fair_by, record)| fair_by.hash_of(record));
            response.records.push(ScannedRecords {
                offset: start.get(),
                count: count as u32,
                record_bytes,
                timestamp_ms: time.as_millis(),
                key_hash: key.map(|key| murmur2(key).cast_unsigned()),
                tenant_hash: tenant.unwrap_or(NO_TENANT),
            });
            records_left = (records_left - count).max(0);
        })?;
        if batch.header.record_count > 1 && !request.with_keys && response.records.len() > listed_before {
            let offset = batch.header.base_offset.get();
            response.batches.push(ScannedBatch { offset, end_offset: batch.header.next_offset().get() });
        }
        if is_truncated {
            return Ok(());
        }
    }
    response.next_offset = batches.next_offset.get();
    response.last_leader_epoch = batches.last_epoch.map(LeaderEpoch::get);
    response.is_at_end = batches.next_offset >= isolation_of(request).end(&batches.ends);
    Ok(())
}

/// Adds `next` to `last` if it directly follows, with the same key and tenant, and a similar timestamp and size.
/// Returns whether it has done so.
fn merge(last: &mut ScannedRecords, next: &ScannedRecords) -> bool {
    let is_similar = last.offset + i64::from(last.count) == next.offset
        && (last.key_hash, last.tenant_hash) == (next.key_hash, next.tenant_hash)
        && last.timestamp_ms.abs_diff(next.timestamp_ms) < SAME_TIME_MS
        && last.record_bytes.abs_diff(next.record_bytes) <= last.record_bytes / 4;
    if is_similar {
        last.count += next.count;
    }
    is_similar
}
