//! Replaces closed segments that are damaged or missing with a copy from other replicas, or from the object store.

use super::other_replicas::{self, CHUNK_BYTES};
use super::shard_loss;
use crate::engine::Engine;
use crate::problems::ProblemKind;
use crate::read::tier::read_once;
use crate::replicas::HandOverReason;
use crate::replicas::Partition;
use crate::tier::TierContext;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use thalweg_log::{SegmentRepair, StorageError};
use thalweg_object_store::Read;
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_types::{BrokerId, Offset};
use tokio::time::Instant;

/// How long other replicas have to answer before damaged records are dropped. They may be starting too.
const WAIT_BEFORE_DROP: Duration = Duration::from_secs(20);

/// Replaces the damaged segments of a log, one after the other. Returns whether no damage is left. `begun` is
/// the time of the first attempt.
pub async fn replace_damaged(context: &TierContext, partition: &Arc<Partition>, begun: Instant) -> bool {
    let engine = &context.engine;
    let log = partition.log();
    let subject = partition.topic_partition().to_string();
    while let Some(damaged) = log.damaged().into_iter().next() {
        // Meanwhile a replica that has all records should lead, if there is one.
        engine.hand_overs.request(partition, HandOverReason::Damaged);
        let damaged_log = Arc::clone(log);
        let repair = match blocking::run(move || damaged_log.begin_repair()).await {
            Ok(Ok(Some(repair))) => repair,
            // Retention has deleted the segment, or the log is being compacted.
            Ok(Ok(None)) => return log.damaged().is_empty(),
            Ok(Err(error)) => {
                tracing::warn!(partition = %subject, %error, "a damaged segment cannot be replaced yet");
                return false;
            }
            Err(_) => return false,
        };
        match copy(context, partition, repair, begun).await {
            Ok(true) => {
                partition.repaired();
                continue;
            }
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(partition = %subject, %error, "a damaged segment cannot be replaced yet")
            }
        }
        let last = Offset(damaged.to.get() - 1);
        let message = format!(
            "records of {subject} between the offsets {} and {last} are damaged or missing on this broker, and no other replica \
             answers that has them: {}",
            damaged.from, damaged.reason
        );
        let topic = &partition.topic_partition().topic;
        let first = match partition.role().replicas.len() {
            1 => "restore the files from a backup, or",
            _ => "start the other brokers that hold a replica; if no copy is left,",
        };
        let last_resort = if partition.role().settings.is_mirror {
            format!("copy the topic again: thalweg mirror recopy MIRROR {topic}")
        } else {
            format!("give up only the damaged records: start this broker with --drop-damaged-records {topic}")
        };
        let remedy = format!("{first} {last_resort} (docs/runbooks/damaged-data.md)");
        engine.problems.set(ProblemKind::DamagedData, &subject, message, remedy);
        return false;
    }
    engine.problems.clear(ProblemKind::DamagedData, &subject);
    true
}

/// Copies one segment from the replicas that have its records. Returns whether the segment was replaced.
async fn copy(
    context: &TierContext,
    partition: &Arc<Partition>,
    repair: SegmentRepair,
    begun: Instant,
) -> Result<bool, StorageError> {
    let engine = &context.engine;
    let mut has_dropped = false;
    let mut repair = Some(repair);
    // A mirror would then look complete, although its source has more records.
    let may_drop = engine.drop_damaged_records.contains(&partition.topic_partition().topic)
        && !partition.role().settings.is_mirror
        && (partition.role().replicas.len() == 1 || begun.elapsed() >= WAIT_BEFORE_DROP);
    let is_done = |repair: &Option<SegmentRepair>| repair.as_ref().is_none_or(SegmentRepair::is_complete);
    loop {
        for id in other_replicas::others(engine, partition) {
            repair = copy_from(partition, repair, |at| from_replica(engine, partition, id, at)).await;
        }
        repair = copy_from(partition, repair, |at| from_tier(partition, at)).await;
        if is_done(&repair) || !may_drop {
            break;
        }
        let Some((continued, is_dropped)) = continue_alone(partition, repair).await else { return Ok(false) };
        repair = Some(continued);
        has_dropped |= is_dropped;
    }
    let Some(repair) = repair.filter(SegmentRepair::is_complete) else { return Ok(false) };
    if has_dropped && let Err(error) = shard_loss::announce(context, partition.topic_partition()).await {
        let partition = partition.topic_partition();
        tracing::warn!(%partition, %error, "the damaged records stay until the controllers note their loss");
        return Ok(false);
    }
    // If the work panicked, or the process ends, the damage is still noted.
    blocking::run(move || repair.finish()).await.unwrap_or(Ok(())).map(|()| true)
}

/// Adds the next intact records of the damaged segment, or gives up the next damaged ones. Also returns
/// whether it gave up any. `None` if the copy is lost.
async fn continue_alone(
    partition: &Partition,
    repair: Option<SegmentRepair>,
) -> Option<(SegmentRepair, bool)> {
    let mut repair = repair?;
    let step = blocking::run(move || repair.continue_alone().map(|dropped| (repair, dropped)));
    let partition = partition.topic_partition();
    match step.await.ok()? {
        Ok((repair, dropped)) => {
            if let Some(dropped) = &dropped {
                let (from, to) = (dropped.start.get(), dropped.end.get() - 1);
                tracing::warn!(%partition, from, to, "damaged records are dropped, as --drop-damaged-records asks");
            }
            Some((repair, dropped.is_some()))
        }
        Err(error) => {
            tracing::warn!(%partition, %error, "the damaged records cannot be dropped yet");
            None
        }
    }
}

/// Batches from an offset on, and the offset after them.
type Copy = Result<(Bytes, Offset), ApiError>;

async fn from_replica(engine: &Arc<Engine>, partition: &Partition, id: BrokerId, at: Offset) -> Copy {
    let answer = other_replicas::read(engine, partition, id, at, None, CHUNK_BYTES).await?;
    Ok((answer.record_batches, Offset(answer.next_offset)))
}

async fn from_tier(partition: &Arc<Partition>, from: Offset) -> Copy {
    let (end, max_bytes) = (Offset(i64::MAX), CHUNK_BYTES as usize);
    let read =
        read_once(partition, Read { from, end, max_bytes, whole_first: true, needs_aborted: false }).await?;
    Ok((read.data, read.next_offset))
}

/// Adds the records that one source has. `None` if the copy is lost.
async fn copy_from<F: Future<Output = Copy>>(
    partition: &Partition,
    mut repair: Option<SegmentRepair>,
    read: impl Fn(Offset) -> F,
) -> Option<SegmentRepair> {
    loop {
        let at = repair.as_ref()?.next_offset();
        if repair.as_ref()?.is_complete() {
            return repair;
        }
        let (batches, next) = match read(at).await {
            Ok(answer) => answer,
            Err(error) => {
                tracing::debug!(partition = %partition.topic_partition(), %error, "no copy from one source");
                return repair;
            }
        };
        if batches.is_empty() || next <= at {
            return repair;
        }
        let mut taking = repair.take()?;
        let taken = blocking::run(move || {
            let appended = taking.append(&batches, next);
            (taking, appended)
        });
        let (taken, appended) = taken.await.ok()?;
        let stands_still = taken.next_offset() <= at;
        repair = Some(taken);
        if let Err(error) = appended {
            tracing::warn!(partition = %partition.topic_partition(), %error, "the copy is refused");
            return repair;
        }
        if stands_still {
            return repair;
        }
    }
}
