//! Deletes expired points, and then the objects that no point needs.

use crate::{ObjectId, PointId, PointKey, Series};
use std::collections::BTreeSet;
use thalweg_metadata::MetadataImage;
use thalweg_object_store::TierError;
use thalweg_types::Timestamp;
use thalweg_types::planted::{Bug, planted};

/// The most points that one round tries to delete. A store may refuse all deletions for months.
const MAX_DELETED_POINTS: usize = 1_000;
/// The least age at which the upload of a first point counts as abandoned. A copy of the cluster may run it.
const ABANDONED_AFTER_MS: i64 = 24 * 60 * 60 * 1_000;

/// The points that are not needed to restore the cluster to any time from `cutoff` on. `points` is ordered by id.
/// The newest complete point before that time stays, and so does the newest point.
pub fn expired(points: &[PointKey], cutoff: Timestamp) -> Vec<PointKey> {
    let Some((_, earlier)) = points.split_last() else { return Vec::new() };
    let covering = points.iter().rfind(|point| point.is_complete && point.time < cutoff);
    earlier.iter().filter(|point| point.time < cutoff && Some(*point) != covering).copied().collect()
}

/// One round of expiry by a cluster that has just taken a point.
#[derive(Debug)]
pub struct Expiry<'a> {
    /// The series of that point.
    pub current: &'a Series,
    /// The cluster's metadata.
    pub image: &'a MetadataImage,
    /// The present time.
    pub now: Timestamp,
    /// The retention of the new point. A point with a longer one keeps that.
    pub retention_ms: i64,
    /// The points that stay, because only they have records that a log has lost.
    pub kept: BTreeSet<PointId>,
}

impl Expiry<'_> {
    /// Deletes the cluster's expired points in all its series, but none of a copy of the cluster. A point that the
    /// store refuses to delete keeps its objects.
    pub async fn run(mut self) -> Result<(), TierError> {
        let current_points = self.current.points().await?;
        let mut others = Vec::new();
        let mut result = Ok(());
        for series in self.current.store.series(Some(&self.current.cluster_id)).await? {
            if series.is_same(self.current) {
                continue;
            }
            let Some((last, point)) = series.newest_readable().await? else {
                let cutoff = self.cutoff(self.retention_ms.max(ABANDONED_AFTER_MS));
                result = result.and(delete_if_without_points(&series, PointId(cutoff.as_millis())).await);
                continue;
            };
            let is_predecessor = point.is_before_recovery_of(self.image) && last.id < self.current.first;
            // If a copy of the cluster has continued the series, only the copy's points replace the earlier ones.
            let mut successors = Vec::new();
            if is_predecessor || point.is_in_history_of(self.image) {
                successors.extend(current_points.iter().filter(|key| key.id > last.id));
            } else {
                // The copy can need a point from the time that both clusters have in common.
                self.kept.extend(point.points_of_losses());
            }
            others.push((series, successors, is_predecessor));
        }
        result = result.and(self.expire(self.current, &current_points, &[], false).await);
        for (series, successors, is_predecessor) in others {
            let points = series.points().await?;
            result = result.and(self.expire(&series, &points, &successors, is_predecessor).await);
        }
        result
    }

    /// `successors` are the later points of another series that continue these.
    async fn expire(
        &self,
        series: &Series,
        points: &[PointKey],
        successors: &[PointKey],
        is_predecessor: bool,
    ) -> Result<(), TierError> {
        let store = &*series.store.objects;
        let due = self.due(series, points, successors, is_predecessor).await?;
        let mut deleted = Ok(());
        if !due.is_empty() {
            deleted =
                thalweg_object_store::delete(store, due.iter().map(|key| series.point_path(*key)).collect())
                    .await;
        }
        if let Some(last) = due.last()
            && due.len() == points.len()
        {
            deleted = deleted.and(delete_if_without_points(series, PointId(last.id.0 + 1)).await);
        }
        deleted.and(delete_unused_objects(series, self.cutoff(self.retention_ms)).await)
    }

    /// The points to delete, the oldest first.
    async fn due(
        &self,
        series: &Series,
        points: &[PointKey],
        successors: &[PointKey],
        is_predecessor: bool,
    ) -> Result<Vec<PointKey>, TierError> {
        let all = [points, successors].concat();
        let mut candidates = expired(&all, self.cutoff(self.retention_ms));
        candidates.retain(|key| !successors.contains(key) && !self.kept.contains(&key.id));
        let is_current = series.is_same(self.current);
        let mut due = Vec::new();
        for key in candidates.into_iter().take(MAX_DELETED_POINTS) {
            let point = match series.load(key).await {
                Ok(point) => point,
                Err(error) if error.is_loss() => {
                    due.extend((is_current || !successors.is_empty()).then_some(key));
                    continue;
                }
                Err(error) => return Err(error),
            };
            if !is_predecessor && !point.is_in_history_of(self.image) {
                // A copy of the cluster has taken it. It has taken all later ones too, unless it has left the series.
                if is_current {
                    continue;
                }
                break;
            }
            if point.retention_ms > self.retention_ms
                && !expired(&all, self.cutoff(point.retention_ms)).contains(&key)
            {
                break;
            }
            due.push(key);
        }
        Ok(due)
    }

    fn cutoff(&self, retention_ms: i64) -> Timestamp {
        self.now.saturating_add_millis(retention_ms.saturating_neg())
    }
}

/// Deletes the objects that were uploaded for the points before `end`, if the series has no point.
async fn delete_if_without_points(series: &Series, end: PointId) -> Result<(), TierError> {
    let objects = series.object_sizes().await?.into_keys().filter(|object| object.point < end);
    let keys = Vec::from_iter(objects.map(|object| series.object_path(object)));
    if keys.is_empty() || !series.points().await?.is_empty() {
        return Ok(());
    }
    thalweg_object_store::delete(&*series.store.objects, keys).await
}

/// Deletes the objects from before `cutoff` that no point of the series needs.
async fn delete_unused_objects(series: &Series, cutoff: Timestamp) -> Result<(), TierError> {
    let points = series.points().await?;
    // The objects of a later id may belong to a point that is still being uploaded.
    let Some(newest) = points.last() else { return Ok(()) };
    let first_kept = newest.id.min(PointId(cutoff.as_millis()));
    let mut unused = BTreeSet::from_iter(series.object_sizes().await?.into_keys());
    let ids = BTreeSet::from_iter(points.iter().map(|point| point.id));
    unused.retain(|object| object.point < first_kept && !ids.contains(&object.point));
    if !unused.is_empty() && !planted(Bug::ExpiryDeletesNeededObjects) {
        remove_inherited(series, &points, &mut unused).await?;
    }
    if unused.is_empty() {
        return Ok(());
    }
    let keys = unused.into_iter().map(|object| series.object_path(object));
    thalweg_object_store::delete(&*series.store.objects, keys.collect()).await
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
