//! Finds records by their timestamps, in the object store and on the disk.

use super::tier::{uploaded, within_time_limit};
use crate::errors;
use crate::replicas::Partition;
use std::sync::Arc;
use thalweg_log::{Log, ReadError};
use thalweg_object_store::Manifest;
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_types::{Offset, Timestamp};

/// A record's offset and timestamp.
type Found = Option<(Offset, Timestamp)>;

/// The first record, by offset, with a timestamp at or after `at`. It may be above the high watermark.
pub async fn first_at(partition: &Arc<Partition>, at: Timestamp) -> Result<Found, ApiError> {
    loop {
        let older = older_records(partition).await?;
        if let Some(found) = in_tier(partition, older.as_deref(), at).await? {
            return Ok(Some(found));
        }
        let found = on_disk(partition, move |log| log.offset_for_timestamp(at)).await?;
        if covers(partition, older.as_deref()) {
            return Ok(found);
        }
    }
}

/// The first record with the largest timestamp. It may be above the high watermark.
pub async fn latest(partition: &Arc<Partition>) -> Result<Found, ApiError> {
    loop {
        let older = older_records(partition).await?;
        let local = on_disk(partition, Log::max_timestamp_offset).await?;
        if !covers(partition, older.as_deref()) {
            continue;
        }
        let mut maxima =
            Vec::from_iter(older.iter().flat_map(|older| older.segments()).map(|one| one.max_timestamp));
        maxima.retain(|max| *max > Timestamp::NONE && local.is_none_or(|(_, local)| *max >= local));
        maxima.sort_unstable();
        // The first segment's latest record may be deleted.
        for max in maxima.into_iter().rev().take(2) {
            if let Some(found) = in_tier(partition, older.as_deref(), max).await? {
                return Ok(Some(found));
            }
        }
        return Ok(local);
    }
}

/// The manifest, if the partition has records before those on the disk.
async fn older_records(partition: &Arc<Partition>) -> Result<Option<Arc<Manifest>>, ApiError> {
    let local_start = partition.log().log_start_offset();
    if partition.log_start() >= local_start {
        return Ok(None);
    }
    let state = uploaded(partition, local_start)?;
    let mut manifest = within_time_limit(partition, state.start, partition.manifest()).await?;
    if manifest.start() < state.start {
        Arc::make_mut(&mut manifest).raise_start(state.start);
    }
    Ok(Some(manifest))
}

/// Whether the disk still has all records after those of the manifest.
fn covers(partition: &Partition, older: Option<&Manifest>) -> bool {
    partition.log().log_start_offset() <= older.map_or(Offset::ZERO, Manifest::end).max(partition.log_start())
}

async fn in_tier(partition: &Partition, older: Option<&Manifest>, at: Timestamp) -> Result<Found, ApiError> {
    let Some(older) = older else { return Ok(None) };
    let Some(first) = older.segments().iter().find(|segment| segment.max_timestamp >= at) else {
        return Ok(None);
    };
    within_time_limit(partition, first.id.base.max(older.start()), async {
        partition.tier().broker()?.reads().offset_for_timestamp(older, at).await
    })
    .await
}

async fn on_disk(
    partition: &Partition,
    look_up: impl FnOnce(&Log) -> Result<Found, ReadError> + Send + 'static,
) -> Result<Found, ApiError> {
    let log = Arc::clone(partition.log());
    let found =
        blocking::run(move || look_up(&log).map_err(|error| errors::of_read(&error, log.high_watermark())));
    found.await.map_err(|error| errors::internal("the lookup failed", error))?
}
