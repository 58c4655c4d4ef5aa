//! Takes one restore point: makes a cut, lets the leaders upload, and writes the point.

use super::cut::{self, Cut};
use super::losses::LastPoint;
use super::upload::{UploadPlan, UploadResults};
use super::{PartitionKey, standby};
use crate::{Backups, peer, requires_access};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_backup_format::increment::{Increment, Wanted, next_merge};
use thalweg_backup_format::select::storage_error;
use thalweg_backup_format::{
    Merged, ObjectSizes, Point, PointId, PointKey, SavedPartition, SavedTopic, Series, repack, retried,
};
use thalweg_metadata::backup::{BackupChange, RestoreScope};
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::ApiError;
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion, PartitionId, TopicId};

/// The pauses between the attempts to get a complete point. Together they outlast an election.
const RETRY_PAUSES: [Duration; 4] =
    [Duration::from_millis(200), Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];
/// The time limit of a step during the hold, in the first attempt. Each further attempt adds as much.
const STEP_TIME: Duration = Duration::from_millis(200);
/// How often in a row a broker may fail to report its upload.
const MAX_FAILED_POLLS: usize = 3;

/// A point that is in the store.
pub struct Taken {
    pub series: Series,
    pub key: PointKey,
    pub point: Point,
    /// The longest time for which an attempt has held commits.
    pub pause: Duration,
}

/// Takes a point. It is partial if some partitions fail in all attempts. Counts the bytes in `uploaded`. With
/// `accept_losses`, it does not name the losses that the point before it has named.
pub async fn take(backups: &Backups, uploaded: &AtomicU64, accept_losses: bool) -> Result<Taken, ApiError> {
    let (own, parent) = find_parent(backups).await?;
    let before_series = match &own {
        Some(_) => None,
        None => {
            let image = backups.current_image().await?;
            let store = backups.store()?;
            retried(|| store.last_point_of(&image)).await.map_err(storage_error)?
        }
    };
    let last = match (own.as_ref().zip(parent.as_ref()), &before_series) {
        (Some((series, (key, point))), _) | (None, Some((series, key, point))) => {
            Some(LastPoint::of(series, *key, point).await?)
        }
        (None, None) => None,
    };
    let after_parent = parent.as_ref().map_or(1, |(key, _)| key.id.0 + 1);
    let id = PointId(backups.context.clock.now().as_millis().max(after_parent));
    let series = match own {
        Some(series) => series,
        None => new_series(backups, id).await?,
    };
    // After a rollback, the logs can have other records with the same offsets and leader epochs.
    let restored_at = backups.context.metadata.image().backup().restored_at;
    let continued = parent.as_ref().filter(|(_, point)| Some(point.metadata_version) >= restored_at);
    let merged = parent.as_ref().map_or_else(Merged::default, |(_, point)| next_merge(point, id));
    let attempts = Attempts {
        backups,
        series: &series,
        id,
        uploaded,
        parent: continued.map(|(_, point)| point),
        last: last.filter(|last| Some(last.point.metadata_version) >= restored_at),
        restored_at,
        merged,
    };
    let Attempt { mut point, cut, sizes, pause } = attempts.run().await?;
    if let Some((_, parent)) = continued {
        note_gaps(&mut point, parent);
    }
    if let Some(last) = last {
        point.losses.extend(last.lost_partitions(&cut.after));
        if !accept_losses {
            point.losses.extend(last.lasting_losses(&point));
        }
    }
    if let Err(error) = repack::repack(&series, id, &mut point, &sizes).await {
        tracing::warn!(%error, "deleted records stay in the objects of the backup until the next point");
    }
    let parent = parent.map(|(key, _)| key.id);
    let key = PointKey { id, parent, time: cut.time, is_complete: point.is_complete() };
    retried(|| series.save(key, &point)).await.map_err(storage_error)?;
    if key.is_complete
        && let Err(error) = backups.change(BackupChange::PointTaken(key.time)).await
    {
        tracing::warn!(%error, point = %id, "the restore point is saved, but the metadata does not have its time");
    }
    Ok(Taken { series, key, point, pause })
}

/// Whether a restore of the whole cluster runs. A point would lack all its topics.
pub fn is_cluster_restoring(image: &MetadataImage) -> bool {
    image.running_restore().is_some_and(|restore| matches!(restore.spec.scope, RestoreScope::Cluster { .. }))
}

fn check_not_restoring(image: &MetadataImage) -> Result<(), ApiError> {
    if is_cluster_restoring(image) {
        let message = "the cluster is being restored, and takes no restore point until that has ended";
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

/// A series without points. If an earlier run has failed to write the first point, its series is used again, so
/// that its objects expire.
async fn new_series(backups: &Backups, id: PointId) -> Result<Series, ApiError> {
    let cluster_id =
        backups.context.metadata.image().cluster_id().map(ToString::to_string).unwrap_or_default();
    let first = *backups.runs.begun_series.lock().get_or_insert(id);
    let mut series = Series { store: backups.store()?.clone(), cluster_id, first };
    if first != id && !retried(|| series.points()).await.map_err(storage_error)?.is_empty() {
        series.first = id;
        *backups.runs.begun_series.lock() = Some(id);
    }
    Ok(series)
}

/// The series of this history of the cluster, and its newest point.
async fn find_parent(backups: &Backups) -> Result<(Option<Series>, Option<(PointKey, Point)>), ApiError> {
    // Another broker may write a point with newer metadata during the first search.
    for _ in 0..2 {
        let image = backups.current_image().await?;
        check_not_restoring(&image)?;
        let store = backups.store()?;
        if let Some((series, key, point)) =
            retried(|| store.own_series(&image)).await.map_err(storage_error)?
        {
            return Ok((Some(series), Some((key, point))));
        }
    }
    Ok((None, None))
}

/// Notes the records that were deleted before any point could save them.
fn note_gaps(point: &mut Point, parent: &Point) {
    let earlier = parent.topics_by_id();
    for topic in point.topics.iter_mut().filter(|topic| !topic.is_excluded) {
        let Some(before) = earlier.get(&topic.id).filter(|before| !before.is_excluded) else { continue };
        for (partition, before) in topic.partitions.iter_mut().zip(&before.partitions) {
            partition.unsaved_from = (before.end < partition.start).then_some(before.end);
        }
    }
}

/// The attempts to take one point. Each keeps what the earlier ones have uploaded.
struct Attempts<'a> {
    backups: &'a Backups,
    series: &'a Series,
    id: PointId,
    uploaded: &'a AtomicU64,
    /// The point that the logs continue.
    parent: Option<&'a Point>,
    last: Option<LastPoint<'a>>,
    /// The end of the last restore of the whole cluster, when that point was chosen.
    restored_at: Option<MetadataVersion>,
    merged: Merged,
}

/// The result of the last attempt.
struct Attempt {
    point: Point,
    cut: Cut,
    sizes: ObjectSizes,
    pause: Duration,
}

impl Attempts<'_> {
    async fn run(&self) -> Result<Attempt, ApiError> {
        let mut last = self.attempt(self.parent, STEP_TIME).await?;
        for (number, wait) in (2..).zip(RETRY_PAUSES) {
            let Some((name, reason)) = last.point.missing().next() else { break };
            tracing::debug!(name, reason, "the restore point is not complete yet");
            tokio::time::sleep(wait).await;
            match self.attempt(Some(&last.point), STEP_TIME * number).await {
                Ok(mut next) => {
                    next.point.losses.append(&mut last.point.losses);
                    last = Attempt { pause: last.pause.max(next.pause), ..next };
                }
                // A partial point keeps the uploads for the next one.
                Err(error) => tracing::debug!(%error, "an attempt has failed"),
            }
        }
        Ok(last)
    }

    async fn attempt(&self, base: Option<&Point>, step_time: Duration) -> Result<Attempt, ApiError> {
        let cut = cut::cut(self.backups, step_time).await?;
        check_not_restoring(&cut.before)?;
        check_not_restoring(&cut.after)?;
        if cut.after.backup().restored_at != self.restored_at {
            return Err(ApiError::new(
                ErrorCode::LeaderNotAvailable,
                "the cluster was restored meanwhile; retry",
            ));
        }
        let whole = standby::check_whole(self.backups, &cut).await;
        let mut point = self.upload(&cut, base).await;
        if let Err(reason) = whole {
            mark_mirrored_partitions(&mut point, &cut.after, &reason);
        }
        let sizes = retried(|| self.series.object_sizes()).await.map_err(storage_error)?;
        self.drop_lost_extents(&mut point, &sizes);
        Ok(Attempt { point, pause: cut.pause, cut, sizes })
    }

    /// Lets the leaders upload what `base` lacks, and returns the point of the cut.
    async fn upload(&self, cut: &Cut, base: Option<&Point>) -> Point {
        let base = base.map(Point::topics_by_id).unwrap_or_default();
        let saved = |topic: &TopicImage, index| base.get(&topic.id).and_then(|saved| saved.partition(index));
        let last = self.last.map(|last| last.point.topics_by_id()).unwrap_or_default();
        let in_last =
            |topic: &TopicImage, index| last.get(&topic.id).and_then(|saved| saved.partition(index));
        let topics = cut.topics();
        let saved_topics =
            BTreeSet::from_iter(topics.iter().filter(|topic| !is_excluded(topic)).map(|topic| topic.id));
        let merge_after = match self.parent {
            Some(parent) if self.merged.at == self.id => Some(parent.merged.at),
            _ => None,
        };
        // A broker without work gets a plan too, so that its compaction resumes.
        let mut plans = BTreeMap::from_iter(cut.brokers.iter().map(|broker| (*broker, Vec::new())));
        let mut increments = BTreeMap::new();
        for topic in topics.iter().filter(|topic| !is_excluded(topic)) {
            let has_other_topics = self.backups.states.topic_of_record(topic.name.as_str()).is_some();
            let has_right_content = |before: &&SavedPartition| {
                !has_other_topics
                    || before.content.as_ref().is_some_and(|content| content.is_of(&saved_topics))
            };
            for (index, _) in topic.partitions() {
                let Ok((leader, log)) = cut.log(topic, index) else { continue };
                let increment =
                    Increment::plan(saved(topic, index).filter(has_right_content), log, merge_after);
                let wanted = increment.wanted(in_last(topic, index).and_then(|before| before.committed));
                if let Some(wanted) = wanted {
                    plans.entry(leader).or_default().push(((topic.id, index), wanted));
                }
                increments.insert((topic.id, index), (increment, wanted.is_some()));
            }
        }
        let upload_at = |(broker, partitions)| self.upload_at(cut, broker, partitions, &saved_topics);
        let mut results =
            BTreeMap::from_iter(join_all(plans.into_iter().map(upload_at)).await.into_iter().flatten());

        let mut losses = BTreeSet::new();
        let mut partition = |topic: &TopicImage, index: PartitionId| {
            let at = (topic.id, index);
            let result = match (cut.log(topic, index), increments.remove(&at), results.remove(&at)) {
                (Err(reason), ..) | (_, _, Some(Err(reason))) => Err(reason),
                (Ok((_, log)), None, _) => Ok(SavedPartition { end: log.end, ..Default::default() }),
                (_, Some((_, true)), None) => Err("its leader has not uploaded it".to_owned()),
                (_, Some((increment, false)), None) => Ok(increment.complete(None)),
                (_, Some((increment, _)), Some(Ok(uploaded))) => {
                    if let Some(compared) = self.last
                        && let Some(before) = last.get(&topic.id)
                    {
                        losses.extend(compared.lost_records(before, index, &uploaded));
                    }
                    Ok(increment.complete(Some(uploaded)))
                }
            };
            finish_partition(topic, index, result, saved(topic, index))
        };
        let topics = topics.iter().map(|topic| SavedTopic {
            id: topic.id,
            name: topic.name.clone(),
            is_internal: topic.internal,
            overrides: topic.overrides.as_ref().clone(),
            replication_factor: i32::try_from(topic.replication_factor()).unwrap_or(1),
            is_excluded: is_excluded(topic),
            partitions: topic.partitions().map(|(index, _)| partition(topic, index)).collect(),
        });
        let topics = topics.collect();
        let image = &cut.after;
        let retention =
            cut.states.values().map(|state| state.retention).fold(self.backups.settings.retention, Ord::max);
        Point {
            metadata_version: image.version(),
            leadership: image.position().leadership,
            feature_level: image.feature_level(),
            topics,
            access: image.access().restoring().is_none().then(|| image.access().parts()),
            requires_access: Some(requires_access(image)),
            recovered_at: image.recovered_at(),
            retention_ms: i64::try_from(retention.as_millis()).unwrap_or(i64::MAX),
            merged: self.merged,
            losses,
        }
    }

    /// Runs the upload of one broker to its end.
    async fn upload_at(
        &self,
        cut: &Cut,
        broker: BrokerId,
        partitions: Vec<(PartitionKey, Wanted)>,
        saved_topics: &BTreeSet<TopicId>,
    ) -> UploadResults {
        let keys = Vec::from_iter(partitions.iter().map(|(at, _)| *at));
        let mut plan = Some(UploadPlan {
            cluster_id: self.series.cluster_id.clone(),
            series: self.series.first,
            point: self.id,
            partitions,
            saved_topics: Some(saved_topics.clone()),
        });
        let mut counted = 0;
        let mut failed_polls = 0;
        loop {
            // After a failed call with the plan, it is not known whether the upload has begun.
            let may_retry = plan.is_none() && failed_polls < MAX_FAILED_POLLS;
            match peer::upload(self.backups, broker, cut.id, plan.take()).await {
                Ok(state) => {
                    self.uploaded.fetch_add(state.bytes.saturating_sub(counted), Ordering::Relaxed);
                    counted = state.bytes;
                    failed_polls = 0;
                    if let Some(results) = state.results {
                        return results;
                    }
                }
                Err(_) if may_retry => failed_polls += 1,
                Err(error) => return keys.into_iter().map(|at| (at, Err(error.message.clone()))).collect(),
            }
        }
    }

    /// Ends each partition before its first extent that the store lacks. The next attempt uploads the rest.
    fn drop_lost_extents(&self, point: &mut Point, sizes: &ObjectSizes) {
        for partition in point.partitions_mut() {
            let lost = self.series.lost(partition, sizes).next();
            if let Some((index, error)) = lost {
                tracing::warn!(%error, "an object of the backup is lost; its records are uploaded again");
                partition.truncate(index);
                partition.missing = Some(error.to_string());
            }
        }
    }
}

fn is_excluded(topic: &TopicImage) -> bool {
    !topic.config.backup_enable
}

/// Makes the point partial in the partitions that a mirror copies.
fn mark_mirrored_partitions(point: &mut Point, image: &MetadataImage, reason: &str) {
    let is_mirrored = |id| image.topic_by_id(id).is_some_and(|topic| topic.unpromoted_mirror().is_some());
    for topic in point.topics.iter_mut().filter(|topic| !topic.is_excluded && is_mirrored(topic.id)) {
        for partition in &mut topic.partitions {
            partition.missing.get_or_insert_with(|| reason.to_owned());
        }
    }
}

/// The partition as the point has it. After a failure, it keeps what was saved `before`.
fn finish_partition(
    topic: &TopicImage,
    index: PartitionId,
    result: Result<SavedPartition, String>,
    before: Option<&SavedPartition>,
) -> SavedPartition {
    let saved = result.unwrap_or_else(|reason| SavedPartition {
        missing: Some(reason),
        unsaved_from: None,
        ..before.cloned().unwrap_or_default()
    });
    let present_epoch = topic.partition(index).map(|state| state.leader_epoch).unwrap_or_default();
    let leader_epoch = saved.leader_epoch.max(present_epoch);
    if is_excluded(topic) {
        return SavedPartition { start: saved.end, end: saved.end, leader_epoch, ..Default::default() };
    }
    SavedPartition { leader_epoch, ..saved }
}
