//! Deletes expired points, and then the objects that no point needs.

use crate::{ObjectId, PointId, PointKey, Series};
use std::collections::BTreeSet;
use thalweg_object_store::TierError;
use thalweg_types::Timestamp;
use thalweg_types::planted::{Bug, planted};

/// The most points that one round tries to delete. A store may refuse all deletions for months.
const MAX_DELETED_POINTS: usize = 1_000;

/// The points that are not needed to restore the cluster to any time from `cutoff` on. `points` is ordered by id.
/// The newest complete point before that time stays, and so does the newest point.
pub fn expired(points: &[PointKey], cutoff: Timestamp) -> Vec<PointKey> {
    let Some((_, earlier)) = points.split_last() else { return Vec::new() };
    let covering = points.iter().rfind(|point| point.is_complete && point.time < cutoff);
    earlier.iter().filter(|point| point.time < cutoff && Some(*point) != covering).copied().collect()
}

/// Deletes what has expired before `cutoff`. A point that the store refuses to delete keeps its objects.
pub async fn expire(series: &Series, cutoff: Timestamp) -> Result<(), TierError> {
    let store = &*series.store.objects;
    let mut points = series.points().await?;
    let expired = expired(&points, cutoff);
    let mut deleted = Ok(());
    if !expired.is_empty() {
        let keys = expired.iter().take(MAX_DELETED_POINTS).map(|key| series.point_path(*key));
        deleted = thalweg_object_store::delete(store, keys.collect()).await;
        points = series.points().await?;
    }
    // The objects of a later id may belong to a point that is still being uploaded.
    let Some(newest) = points.last() else { return deleted };
    let first_kept = newest.id.min(PointId(cutoff.as_millis()));
    let mut unused = BTreeSet::from_iter(series.object_sizes().await?.into_keys());
    let ids = BTreeSet::from_iter(points.iter().map(|point| point.id));
    unused.retain(|object| object.point < first_kept && !ids.contains(&object.point));
    if !unused.is_empty() && !planted(Bug::ExpiryDeletesNeededObjects) {
        remove_inherited(series, &points, &mut unused).await?;
    }
    if unused.is_empty() {
        return deleted;
    }
    let keys = unused.into_iter().map(|object| series.object_path(object));
    deleted.and(thalweg_object_store::delete(store, keys.collect()).await)
}

/// Removes the objects that `points` have from deleted points. A point uses only its own objects and those that
/// its parent uses, so a point with a readable parent need not be read.
async fn remove_inherited(
    series: &Series,
    points: &[PointKey],
    unused: &mut BTreeSet<ObjectId>,
) -> Result<(), TierError> {
    let mut covered = BTreeSet::new();
    for key in points {
        if key.parent.is_some_and(|parent| !covered.contains(&parent)) {
            match series.load(*key).await {
                Ok(point) => point.extents().for_each(|extent| _ = unused.remove(&extent.object)),
                // Its children are read in its place.
                Err(error) if error.is_loss() => continue,
                Err(error) => return Err(error),
            }
        }
        covered.insert(key.id);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ids of the expired points. Each point's time is its id, and a negative id stands for a partial point.
    fn expired_ids(ids: &[i64], cutoff: i64) -> Vec<i64> {
        let key = |id: &i64| PointKey {
            id: PointId(id.abs()),
            parent: None,
            time: Timestamp(id.abs()),
            is_complete: *id > 0,
        };
        expired(&Vec::from_iter(ids.iter().map(key)), Timestamp(cutoff)).iter().map(|key| key.id.0).collect()
    }

    #[test]
    fn the_point_that_covers_the_cutoff_stays() {
        assert_eq!(expired_ids(&[1, 2, -3, 5, 6], 4), [1, 3]);
    }

    #[test]
    fn the_newest_complete_point_stays_however_old_it_is() {
        assert_eq!(expired_ids(&[1, 2, -3, -4], 100), [1, 3]);
        assert_eq!(expired_ids(&[1], 100), [0; 0]);
        assert_eq!(expired_ids(&[], 100), [0; 0]);
    }
}
