//! Finds and deletes the oldest records of a partition, on the disk and in the object store together.

use crate::replicas::Partition;
use crate::tier::{self, TierContext};
use crate::{Engine, errors};
use futures_util::{StreamExt, stream};
use std::sync::Arc;
use thalweg_log::{Log, ReadError, RetentionLimits};
use thalweg_object_store::{Manifest, Retention};
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_types::retention::ExpiredSegment;
use thalweg_types::{LeaderEpoch, Moment, Offset};
use tokio::task::JoinError;

/// How many new starts of tiered partitions are proposed to the controllers at the same time.
const PROPOSALS_AT_ONCE: usize = 16;

/// A replica with segments that exceed `retention.ms` or `retention.bytes`.
#[derive(Debug)]
pub struct Expired {
    /// The replica.
    pub partition: Arc<Partition>,
    /// The leader epoch in which the segments were found.
    pub leader_epoch: LeaderEpoch,
    /// The segments, oldest first.
    pub segments: Vec<ExpiredSegment>,
}

/// Finds the replicas on this broker that have expired segments. A tiered partition counts only at its leader.
pub async fn find_expired(engine: &Engine) -> Result<Vec<Expired>, JoinError> {
    let (partitions, now) = (engine.replicas.served(), engine.clock.latest());
    let look_at = move |partition: Arc<Partition>| {
        if partition.uses_tier() && partition.leading().is_none() {
            return None;
        }
        let leader_epoch = partition.role().leader_epoch;
        let segments = expired_segments(&partition, now).unwrap_or_else(|error| {
            tracing::warn!(partition = %partition.topic_partition(), %error, "retention failed");
            Vec::new()
        });
        (!segments.is_empty()).then_some(Expired { partition, leader_epoch, segments })
    };
    blocking::run(move || partitions.into_iter().filter_map(look_at).collect()).await
}

/// The segments that exceed `retention.ms` or `retention.bytes`, oldest first. May block for file I/O. Never waits
/// for the object store: the list is empty until the partition's manifest is loaded.
pub(crate) fn expired_segments(partition: &Partition, now: Moment) -> Result<Vec<ExpiredSegment>, ReadError> {
    let log = partition.log();
    let limits = log.config().total_retention();
    let mut expired = Vec::new();
    if limits == RetentionLimits::default() {
        return Ok(expired);
    }
    if let Some(state) = partition.tier_state().filter(|state| state.may_have_records()) {
        let is_current = |manifest: &Arc<Manifest>| !state.is_outdated && manifest.id() == state.manifest;
        let Some(manifest) = partition.tier().loaded().filter(is_current) else { return Ok(expired) };
        let manifest = starting_at(&manifest, state.start);
        let end = expired_end_in_store(log, &manifest, limits, now);
        let uploaded = manifest.segments().iter().take_while(|segment| segment.end <= end);
        expired.extend(uploaded.map(|segment| ExpiredSegment { end: segment.end, bytes: segment.bytes }));
        if end < manifest.end() {
            return Ok(expired);
        }
    }
    let on_disk = log.expired_segments(limits, now)?;
    let listed_end = expired.last().map_or(partition.log_start(), |segment| segment.end);
    expired.extend(on_disk.into_iter().filter(|segment| segment.end > listed_end));
    Ok(expired)
}

/// Deletes expired segments of these replicas, each up to its offset. Errors are logged.
pub async fn delete_expired(
    context: &TierContext,
    deletions: Vec<(Arc<Partition>, Offset)>,
) -> Result<(), JoinError> {
    let (tiered, local): (Vec<_>, Vec<_>) =
        deletions.into_iter().partition(|(partition, _)| partition.uses_tier());
    if !local.is_empty() {
        let (manager, now) = (Arc::clone(context.engine.replicas.logs()), context.engine.clock.latest());
        let logs = Vec::from_iter(local.iter().map(|(partition, end)| (Arc::clone(partition.log()), *end)));
        blocking::run(move || manager.delete_expired(&logs, now)).await?;
        local.iter().for_each(|(partition, _)| partition.log_start_moved());
    }
    // All replicas delete their segments when the metadata has the new start.
    let propose = |(partition, start): (Arc<Partition>, Offset)| async move {
        if let Err(error) = tier::raise_start(context, &partition, start).await {
            tracing::warn!(partition = %partition.topic_partition(), %error, "retention failed");
        }
    };
    stream::iter(tiered).for_each_concurrent(PROPOSALS_AT_ONCE, propose).await;
    Ok(())
}

/// Deletes the records before an offset, in a partition that this broker leads. The followers do the same
/// when they learn the new start: see [`trim::confirm`](crate::trim::confirm).
pub async fn delete_before(
    context: &TierContext,
    partition: &Arc<Partition>,
    before: Offset,
) -> Result<(), ApiError> {
    // Before the disk loses the records, so that no gap is left behind those in the store. And after that,
    // because the first upload may have begun meanwhile.
    let raise_start = || async {
        if partition.uses_tier() { tier::raise_start(context, partition, before).await } else { Ok(()) }
    };
    raise_start().await?;
    let log = Arc::clone(partition.log());
    let deleted = blocking::run(move || {
        log.delete_records(before).map_err(|error| errors::of_read(&error, log.high_watermark()))
    });
    deleted.await.map_err(|error| errors::internal("the records could not be deleted", error))??;
    raise_start().await?;
    partition.log_start_moved();
    Ok(())
}

/// The manifest without the records before the committed start.
fn starting_at(manifest: &Arc<Manifest>, start: Offset) -> Arc<Manifest> {
    let mut manifest = Arc::clone(manifest);
    if manifest.start() < start {
        Arc::make_mut(&mut manifest).raise_start(start);
    }
    manifest
}

/// The offset below which all uploaded segments exceed the limits of the whole partition.
fn expired_end_in_store(log: &Log, manifest: &Manifest, limits: RetentionLimits, now: Moment) -> Offset {
    // A local segment that is partly uploaded does not count. So no record counts twice.
    let end = manifest.end();
    let not_uploaded = match log.next_closed(Offset(end.get() - 1), now.steady) {
        Some(next) => log.bytes_from(next.end),
        None if log.log_start_offset() >= end => log.size_bytes(),
        None => 0,
    };
    Retention { millis: limits.millis, bytes: limits.bytes }.start(manifest, not_uploaded, now)
}
