//! ListOffsets and DeleteRecords: finds the start and end of partitions, and moves the start.

use super::{SETTLE_TIMEOUT, check_routing, read_bound};
use crate::local::LocalBroker;
use crate::logs::MAX_PARTITIONS;
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::ReadBound;
use thalweg_partition::engine::check_epoch;
use thalweg_partition::read::{
    Read, ReadLimits, by_time, manifest_unknown, read, rule_out_newer_leader, wait_until_settled,
};
use thalweg_partition::replicas::Partition;
use thalweg_partition::{errors, retention, trim};
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::BatchIter;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use tokio::time::Instant;

/// The most partitions in one request whose next record is looked up.
const MAX_NEXT_RECORDS: usize = 100;
/// How much such a lookup reads at once.
const NEXT_RECORD_READ: ReadLimits = ReadLimits { max_bytes: 64 << 10, whole_first: true };
/// How often it reads on behind batches from which compaction has removed all records.
const MAX_EMPTY_READS: usize = 4;

/// How many partitions of a request are served at the same time.
const AT_ONCE: usize = 16;
/// How long a request waits for other replicas if no controller confirms this broker. A coordinator
/// waits twice as long for the whole answer.
const REPLICAS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a trim waits for the followers to store it.
const TRIM_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves ListOffsets.
pub async fn list_offsets(
    local: Arc<LocalBroker>,
    request: v1::ListOffsetsRequest,
) -> Result<v1::ListOffsetsResponse, ApiError> {
    check_count(request.partitions.len())?;
    check_routing(request.routing)?;
    let bound = read_bound(request.isolation_level)?;
    let is_single = request.partitions.len() == 1;
    let count =
        |spec: v1::OffsetSpec| request.partitions.iter().filter(|wanted| wanted.spec() == spec).count();
    if count(v1::OffsetSpec::NextRecord) > MAX_NEXT_RECORDS {
        let message = format!("ask for the next record of at most {MAX_NEXT_RECORDS} partitions");
        return Err(ApiError::invalid("partitions", message));
    }
    settle(&local, &request.partitions).await;
    let local = &*local;
    let with_ends = request.partitions.iter().map(|wanted| {
        let needs_end = wanted.spec() != v1::OffsetSpec::Earliest;
        needs_end.then_some((wanted.topic.as_str(), wanted.partition))
    });
    let leaderships = check_leaderships(local, with_ends.collect()).await;
    let look_up = |(wanted, leadership): (v1::ListOffsetsPartition, Result<(), ApiError>)| async move {
        match offset_of(local, &wanted, bound, leadership).await {
            Ok(result) => Ok(result),
            Err(error) if is_single => Err(error),
            Err(error) => Ok(v1::ListOffsetsResult {
                topic: wanted.topic,
                partition: wanted.partition,
                offset: Offset::NONE.get(),
                timestamp_ms: Timestamp::NONE.as_millis(),
                leader_epoch: -1,
                error: Some(error.to_proto()),
                log_start_offset: None,
                log_bytes: None,
                total_bytes: None,
                acknowledged_end_offset: None,
                has_deleted_message_ids: false,
            }),
        }
    };
    let partitions = request.partitions.into_iter().zip(leaderships);
    let results = stream::iter(partitions).map(look_up).buffered(AT_ONCE).try_collect().await?;
    Ok(v1::ListOffsetsResponse { results })
}

/// Waits a moment for newly elected leaders to learn their high watermark.
async fn settle(local: &LocalBroker, partitions: &[v1::ListOffsetsPartition]) {
    let until = Instant::now() + SETTLE_TIMEOUT;
    for wanted in partitions.iter().filter(|wanted| wanted.spec != v1::OffsetSpec::Earliest as i32) {
        if let Ok(partition) = local.engine.led_here(&wanted.topic, wanted.partition) {
            // A partition that is not ready by then gets an error of its own.
            let _ = wait_until_settled(&partition, until).await;
        }
    }
}

/// Returns an error for each partition that another broker may lead by now. `None` needs no check. The checks
/// run at the same time, so that a silent replica delays no other partition.
async fn check_leaderships(
    local: &LocalBroker,
    partitions: Vec<Option<(&str, i32)>>,
) -> Vec<Result<(), ApiError>> {
    if local.controller.is_confirmed() {
        return vec![Ok(()); partitions.len()];
    }
    let until = Instant::now() + REPLICAS_TIMEOUT;
    let mut checks = Vec::new();
    for wanted in partitions {
        checks.push(async move {
            let Some((topic, index)) = wanted else { return Ok(()) };
            let partition = local.engine.led_here(topic, index)?;
            rule_out_newer_leader(&local.engine, &partition, until).await
        });
    }
    join_all(checks).await
}

async fn offset_of(
    local: &LocalBroker,
    wanted: &v1::ListOffsetsPartition,
    bound: ReadBound,
    leadership: Result<(), ApiError>,
) -> Result<v1::ListOffsetsResult, ApiError> {
    let spec = v1::OffsetSpec::try_from(wanted.spec)
        .map_err(|_| ApiError::invalid("spec", format!("{} is not a valid offset spec", wanted.spec)))?;
    let partition = local.engine.led_here_of(&wanted.topic, &wanted.topic_id, wanted.partition)?;
    if let (Some(least), Some(role)) = (wanted.min_leader_epoch, partition.leading())
        && role.leader_epoch < LeaderEpoch(least)
    {
        check_epoch(Some(least), role.leader_epoch)?;
    }
    let log = partition.log();
    let end = match bound {
        ReadBound::LastStable => log.last_stable_offset(),
        _ => log.high_watermark(),
    };
    let found = match spec {
        v1::OffsetSpec::Unspecified | v1::OffsetSpec::Latest => Some((end, Timestamp::NONE)),
        v1::OffsetSpec::Earliest if partition.is_log_start_unknown() => {
            return Err(manifest_unknown(&partition));
        }
        v1::OffsetSpec::Earliest => Some((partition.log_start(), Timestamp::NONE)),
        v1::OffsetSpec::EarliestLocal => {
            Some((log.log_start_offset().max(partition.log_start()), Timestamp::NONE))
        }
        v1::OffsetSpec::UploadedEnd => {
            partition.tier_state().filter(|tier| tier.has_records()).map(|tier| (tier.end, Timestamp::NONE))
        }
        v1::OffsetSpec::Timestamp => by_time::first_at(&partition, Timestamp(wanted.timestamp_ms)).await?,
        v1::OffsetSpec::MaxTimestamp => by_time::latest(&partition).await?,
        v1::OffsetSpec::NextRecord => {
            let from = Offset(wanted.from_offset).max(partition.log_start());
            next_record(local, &partition, from..end, bound).await?.map(|offset| (offset, Timestamp::NONE))
        }
    };
    let is_by_time = matches!(spec, v1::OffsetSpec::Timestamp | v1::OffsetSpec::MaxTimestamp);
    // The log searches all of its records, but a caller may only see committed ones.
    let found = found.filter(|(offset, _)| !is_by_time || *offset < end);
    let latest = matches!(spec, v1::OffsetSpec::Unspecified | v1::OffsetSpec::Latest);
    if latest || spec == v1::OffsetSpec::MaxTimestamp || found.is_none() {
        // An earlier leader may have returned a higher offset than this new leader can return yet (catalogue 6).
        if partition.is_high_watermark_unknown() {
            return Err(errors::offset_not_available(&partition));
        }
        // So may a later one. A caller that reads up to this end would miss acknowledged records.
        leadership?;
    }
    let log_start = partition.log_start();
    let (offset, timestamp) = found.unwrap_or((Offset::NONE, Timestamp::NONE));
    Ok(v1::ListOffsetsResult {
        topic: wanted.topic.clone(),
        partition: wanted.partition,
        offset: offset.get(),
        timestamp_ms: timestamp.as_millis(),
        leader_epoch: partition.role().leader_epoch.get(),
        error: None,
        log_start_offset: Some(log_start.get()),
        log_bytes: i64::try_from(log.size_bytes()).ok(),
        total_bytes: i64::try_from(partition.total_bytes()).ok(),
        acknowledged_end_offset: Some(partition.acknowledged_end().get()),
        has_deleted_message_ids: log_start > Offset::ZERO && log.may_have_message_ids_below(log_start),
    })
}

/// The first offset from `from` on, and before `end`, that may have a record for a reader with this bound.
async fn next_record(
    local: &LocalBroker,
    partition: &Arc<Partition>,
    Range { start: mut from, end }: Range<Offset>,
    bound: ReadBound,
) -> Result<Option<Offset>, ApiError> {
    for _ in 0..MAX_EMPTY_READS {
        if from >= end {
            return Ok(None);
        }
        let turn = || local.room_for_disk_read(NEXT_RECORD_READ.max_bytes);
        let read =
            read(partition, Read { from, bound, with_redriven_jobs: false, limits: NEXT_RECORD_READ }, turn)
                .await?;
        if read.next_offset <= from {
            return Ok(None);
        }
        let batches = read.pieces.iter().flat_map(|piece| BatchIter::new(piece).flatten());
        let mut headers = batches.map(|batch| batch.header);
        match headers.find(|header| header.record_count > 0) {
            Some(first) => return Ok(Some(first.base_offset.max(from))),
            None => from = read.next_offset,
        }
    }
    Ok((from < end).then_some(from))
}

/// Serves DeleteRecords. Returns once the new log start offset is durable on all in-sync replicas.
pub async fn delete_records(
    local: Arc<LocalBroker>,
    request: v1::DeleteRecordsRequest,
) -> Result<v1::DeleteRecordsResponse, ApiError> {
    check_count(request.partitions.len())?;
    check_routing(request.routing)?;
    let is_single = request.partitions.len() == 1;
    let until = Instant::now() + SETTLE_TIMEOUT;
    for wanted in &request.partitions {
        if let Ok(partition) = local.engine.led_here(&wanted.topic, wanted.partition) {
            let _ = wait_until_settled(&partition, until).await;
        }
    }
    let local = &*local;
    let force = request.force;
    let names = request.partitions.iter().map(|wanted| Some((wanted.topic.as_str(), wanted.partition)));
    let leaderships = check_leaderships(local, names.collect()).await;
    let deletions = request.partitions.iter().zip(leaderships);
    let deletions =
        Vec::from_iter(deletions.map(|(wanted, leadership)| delete(local, wanted, force, leadership)));
    let deleted: Vec<_> = stream::iter(deletions).buffered(AT_ONCE).collect().await;

    // The followers store the starts of all partitions at the same time.
    let until = Instant::now() + TRIM_TIMEOUT;
    let mut results = Vec::new();
    for (wanted, trimmed) in request.partitions.into_iter().zip(deleted) {
        let (log_start, error) = match async { trimmed?.confirm(until).await }.await {
            Ok(log_start) => (log_start, None),
            Err(error) if is_single => return Err(error),
            Err(error) => (Offset::NONE, Some(error.to_proto())),
        };
        results.push(v1::DeleteRecordsResult {
            topic: wanted.topic,
            partition: wanted.partition,
            log_start_offset: log_start.get(),
            error,
        });
    }
    Ok(v1::DeleteRecordsResponse { results })
}

/// A partition whose records this broker has deleted as the leader in `epoch`.
struct Trimmed {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    start: Offset,
}

impl Trimmed {
    /// Waits for the followers, and returns the log start.
    async fn confirm(self, until: Instant) -> Result<Offset, ApiError> {
        trim::confirm(&self.partition, self.epoch, self.start, until).await?;
        Ok(self.start)
    }
}

async fn delete(
    local: &LocalBroker,
    wanted: &v1::DeleteRecordsPartition,
    force: bool,
    leadership: Result<(), ApiError>,
) -> Result<Trimmed, ApiError> {
    let partition = local.engine.led_here(&wanted.topic, wanted.partition)?;
    let epoch = partition.role().leader_epoch;
    check_policy(local, &wanted.topic)?;
    // A failback continues the log of a fenced topic, and would not notice the gap.
    partition.role().settings.check_not_read_only()?;
    // A later leader would keep the records, and may have more of them.
    leadership?;
    let log = partition.log();
    let high_watermark = log.high_watermark();
    let before = match Offset(wanted.before_offset) {
        Offset::NONE => high_watermark,
        before if before < Offset::ZERO => {
            return Err(ApiError::invalid(
                "before_offset",
                "must be the first offset to keep, or -1 for the high watermark",
            ));
        }
        before => before,
    };
    if partition.is_high_watermark_unknown() && (wanted.before_offset < 0 || before > high_watermark) {
        return Err(errors::offset_not_available(&partition));
    }
    if before > high_watermark {
        let error = errors::offset_out_of_range(before, partition.log_start(), high_watermark);
        return Err(error.with_field("before_offset"));
    }
    if !force {
        thalweg_partition::transaction::check_trim(&partition, before)?;
    }
    retention::delete_before(&local.tier, &partition, before).await?;
    Ok(Trimmed { start: partition.log_start(), partition, epoch })
}

/// Refuses to delete records of internal topics, and of topics without the `delete` cleanup policy, as Kafka
/// does. In a topic that is only compacted, every key's last record is current data. The cluster itself
/// depends on its internal topics.
fn check_policy(local: &LocalBroker, topic: &str) -> Result<(), ApiError> {
    let image = local.engine.metadata.image();
    let Some(topic) = image.topic(topic) else { return Ok(()) };
    if !topic.internal && topic.config.cleanup_policy.delete {
        return Ok(());
    }
    let message = format!(
        "records of topic {} cannot be deleted: it is internal, or its cleanup.policy has no \"delete\"",
        topic.name
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message).with_field("topic"))
}

fn check_count(partitions: usize) -> Result<(), ApiError> {
    if partitions == 0 || partitions > MAX_PARTITIONS {
        return Err(ApiError::invalid("partitions", format!("name 1 to {MAX_PARTITIONS} partitions")));
    }
    Ok(())
}
