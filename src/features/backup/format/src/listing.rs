//! Describes restore points in the messages of the public API.

use crate::select::{Selector, storage_error};
use crate::{Loss, Point, PointKey, SavedTopic, Series, Store, count};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::cmp::Reverse;
use thalweg_metadata::MetadataImage;
use thalweg_object_store::TierError;
use thalweg_proto::{ApiError, v1};
use thalweg_types::Timestamp;

/// The most missing parts, gaps or losses that a description names.
const MAX_NAMED: usize = 100;
const DEFAULT_LIMIT: usize = 20;
const MAX_LIMIT: usize = 1_000;
/// How many points are read at the same time.
const PARALLEL_READS: usize = 4;

/// Serves ListRestorePoints. `own` is the metadata of the cluster that responds.
pub async fn list(
    stores: &[Store],
    own: Option<&MetadataImage>,
    request: &v1::ListRestorePointsRequest,
) -> Result<v1::ListRestorePointsResponse, ApiError> {
    let limit = match request.limit as usize {
        0 => DEFAULT_LIMIT,
        limit if limit <= MAX_LIMIT => limit,
        _ => return Err(ApiError::invalid("limit", format!("at most {MAX_LIMIT}"))),
    };
    let selector = Selector {
        cluster_id: Some(request.cluster_id.clone()).filter(|id| !id.is_empty()),
        point: None,
        time: request.time_ms.map(Timestamp),
    };
    let mut all = Vec::new();
    for candidates in selector.candidates(stores).await? {
        all.extend(candidates.points.iter().map(|key| (candidates.series.clone(), *key)));
    }
    all.sort_by_key(|(_, key)| Reverse(key.time));
    let total = count(all.len());
    all.truncate(limit);
    let read = |(series, key): (Series, PointKey)| {
        let own = own.filter(|image| image.cluster_id().is_some_and(|id| *id.0 == *series.cluster_id));
        async move {
            match series.load(key).await {
                Ok(point) => {
                    let is_own = own.is_some_and(|image| point.is_in_history_of(image));
                    Ok(v1::RestorePoint { is_own, ..describe(&series, key, &point) })
                }
                Err(error @ TierError::Unavailable(_)) => Err(storage_error(error)),
                Err(error) => Ok(v1::RestorePoint { error: error.to_string(), ..describe_key(&series, key) }),
            }
        }
    };
    let reads = Vec::from_iter(all.into_iter().map(read));
    let points = stream::iter(reads).buffered(PARALLEL_READS).try_collect().await?;
    let locations = stores.iter().map(|store| store.location.to_string()).collect();
    Ok(v1::ListRestorePointsResponse { points, total, locations })
}

/// Describes a point.
pub fn describe(series: &Series, key: PointKey, point: &Point) -> v1::RestorePoint {
    let missing = point.missing().map(|(name, reason)| v1::MissingPart { name, reason: reason.to_owned() });
    let gaps = || point.topics.iter().flat_map(gaps_of);
    v1::RestorePoint {
        topic_count: count(point.topics.iter().filter(|topic| !topic.is_internal).count()),
        bytes: point.bytes(),
        missing: missing.take(MAX_NAMED).collect(),
        missing_count: count(point.missing().count()),
        gaps: gaps().take(MAX_NAMED).collect(),
        gap_count: count(gaps().count()),
        losses: point.losses.iter().take(MAX_NAMED).map(lost_records).collect(),
        loss_count: count(point.losses.len()),
        ..describe_key(series, key)
    }
}

fn describe_key(series: &Series, key: PointKey) -> v1::RestorePoint {
    v1::RestorePoint {
        id: key.id.0,
        cluster_id: series.cluster_id.clone(),
        location: series.store.location.to_string(),
        time_ms: key.time.as_millis(),
        is_complete: key.is_complete,
        ..Default::default()
    }
}

fn lost_records(loss: &Loss) -> v1::LostRecords {
    v1::LostRecords {
        topic: loss.topic.to_string(),
        partition: loss.partition.get(),
        first_offset: loss.first.get(),
        next_offset: loss.end.get(),
        point_id: loss.point.0,
    }
}

fn gaps_of(topic: &SavedTopic) -> impl Iterator<Item = v1::UnsavedRecords> {
    topic.partitions().filter_map(|(index, partition)| {
        Some(v1::UnsavedRecords {
            first_offset: partition.unsaved_from?.get(),
            next_offset: partition.start.get(),
            topic: topic.name.to_string(),
            partition: index.get(),
        })
    })
}
