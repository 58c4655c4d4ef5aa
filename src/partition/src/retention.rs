//! Finds and deletes the oldest records of a partition, on the disk and in the object store together.

use crate::errors;
use crate::replicas::Partition;
use crate::tier::{self, TierContext};
use std::sync::Arc;
use thalweg_core::queue::retention::ExpiredSegment;
use thalweg_core::{Moment, Offset};
use thalweg_log::{Log, RetentionLimits};
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_tier::{Manifest, Retention};

/// The segments that exceed `retention.ms` or `retention.bytes`, oldest first. Never waits for the object
/// store: the list is empty until the partition's manifest is loaded.
pub async fn expired_segments(partition: &Partition, now: Moment) -> Result<Vec<ExpiredSegment>, ApiError> {
    let log = Arc::clone(partition.log());
    let limits = log.config().total_retention();
    let mut expired = Vec::new();
    if let Some(state) = partition.tier_state().filter(|state| state.may_have_records()) {
        let is_current = |manifest: &Arc<Manifest>| !state.is_outdated && manifest.id() == state.manifest;
        let Some(manifest) = partition.tier().loaded().filter(is_current) else { return Ok(expired) };
        let manifest = starting_at(&manifest, state.start);
        let end = expired_end_in_store(&log, &manifest, limits, now);
        let uploaded = manifest.segments().iter().take_while(|segment| segment.end <= end);
        expired.extend(uploaded.map(|segment| ExpiredSegment { end: segment.end, bytes: segment.bytes }));
        if end < manifest.end() {
            return Ok(expired);
        }
    }
    let on_disk = blocking::run(move || {
        log.expired_segments(limits, now).map_err(|error| errors::of_read(&error, log.high_watermark()))
    });
    let on_disk = on_disk.await.map_err(|error| errors::internal("retention has failed", error))??;
    let listed_end = expired.last().map_or(partition.log_start(), |segment| segment.end);
    expired.extend(on_disk.into_iter().filter(|segment| segment.end > listed_end));
    Ok(expired)
}

/// Deletes the records before an offset, in a partition that this broker leads. The followers do the same
/// when they learn the new start.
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
pub(crate) fn starting_at(manifest: &Arc<Manifest>, start: Offset) -> Arc<Manifest> {
    let mut manifest = Arc::clone(manifest);
    if manifest.start() < start {
        Arc::make_mut(&mut manifest).raise_start(start);
    }
    manifest
}

/// The offset below which all uploaded segments exceed the limits of the whole partition.
pub(crate) fn expired_end_in_store(
    log: &Log,
    manifest: &Manifest,
    limits: RetentionLimits,
    now: Moment,
) -> Offset {
    // A local segment that is partly uploaded does not count. So no record counts twice.
    let end = manifest.end();
    let not_uploaded = match log.next_closed(Offset(end.get() - 1), now.steady) {
        Some(next) => log.bytes_from(next.end),
        None if log.log_start_offset() >= end => log.size_bytes(),
        None => 0,
    };
    Retention { millis: limits.millis, bytes: limits.bytes }.start(manifest, not_uploaded, now)
}
