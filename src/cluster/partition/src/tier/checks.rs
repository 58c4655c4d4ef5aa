//! Finds the problems of a replica that its regular steps do not meet: failing reads and overdue uploads.

use super::BrokerTier;
use super::work::{OVERDUE, READING};
use crate::replicas::Partition;
use crate::topic_settings::TierMode;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_object_store::{Read, TierError};
use thalweg_types::{Offset, Timestamp};

/// The time that an upload may take beyond `remote.max.lag.ms`, in long intervals.
const UPLOAD_ALLOWANCE: u32 = 15;

/// Repeats a read that has failed, and reports the result. So the report lasts as long as its cause, whether
/// the reader stays or not.
pub(super) async fn retry_failed_read(tier: &BrokerTier, partition: &Arc<Partition>, subject: &str) {
    let Some(offset) = partition.tier().failed_read() else { return };
    let _turn = tier.turn().await;
    let result = read_at(tier, partition, offset).await;
    if result.is_ok() {
        partition.tier().forget_failed_read();
    }
    tier.report(READING, subject, &result);
}

/// Reads one batch. A lost segment is no error here, because the leader repairs or reports it.
async fn read_at(tier: &BrokerTier, partition: &Arc<Partition>, offset: Offset) -> Result<(), TierError> {
    let manifest = partition.manifest().await?;
    let from = offset.max(manifest.start());
    let Some(segment) = manifest.segments_from(from).first() else { return Ok(()) };
    let wanted = Read { from, end: segment.end, max_bytes: 1, whole_first: true, needs_aborted: true };
    let read = async {
        // The cache would hide a refusal.
        segment.check(tier.objects()).await?;
        tier.reads().read(&manifest, wanted).await.map(drop)
    };
    match read.await {
        Err(error) if error.is_loss() => {
            partition.tier().note_damage(segment.id.clone());
            Ok(())
        }
        result => result,
    }
}

/// Reports the led partitions for which the store is much further behind than `remote.max.lag.ms` allows.
pub(super) fn report_overdue(tier: &BrokerTier, partitions: &[Arc<Partition>], now: Timestamp) {
    let mut overdue = BTreeSet::new();
    for partition in partitions {
        if let Some(cause) = overdue_cause(tier, partition, now) {
            let subject = partition.topic_partition().to_string();
            tier.note_failure(OVERDUE, &subject, cause);
            overdue.insert(subject);
        }
    }
    tier.retain_failures(OVERDUE, |subject| overdue.contains(subject));
}

fn overdue_cause(tier: &BrokerTier, partition: &Partition, now: Timestamp) -> Option<String> {
    if partition.leading()?.settings.tier_mode != TierMode::Uploading {
        return None;
    }
    let log = partition.log();
    let from = partition.tier_state().map_or(Offset::ZERO, |state| state.end).max(log.log_start_offset());
    if from >= log.log_end_offset() {
        return None;
    }
    let oldest_ms =
        partition.role().settings.mirrored_since.map_or(i64::MAX, |since| now.millis_since(since).max(0));
    let age = Duration::from_millis(log.age_at(from, now).min(oldest_ms).unsigned_abs());
    let max_lag = Duration::from_millis(log.config().segment_ms.unsigned_abs());
    if age <= max_lag + tier.long_interval() * UPLOAD_ALLOWANCE {
        return None;
    }
    let cause = match log.next_closed(from, now) {
        None => "their segment is not closed",
        Some(next) if next.end > log.high_watermark() => "they are not replicated",
        Some(next) if next.end > log.last_stable_offset() => "a transaction is open",
        Some(_) => "the uploads fail or have not caught up",
    };
    Some(format!("the records from offset {from} on are not in the object store, because {cause}"))
}
