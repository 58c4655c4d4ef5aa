//! Finds and reports the committed records that a log has lost since the last point, for example with a disk.

use super::leader::Noted;
use crate::Backups;
use std::ops::Range;
use thalweg_backup_format::increment::Uploaded;
use thalweg_backup_format::select::storage_error;
use thalweg_backup_format::{Committed, Loss, Point, PointId, PointKey, SavedTopic, Series, retried};
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_metadata::MetadataImage;
use thalweg_proto::ApiError;
use thalweg_types::{Offset, PartitionId};

/// The subject of the problem in the cluster's health.
pub const LOSSES_SUBJECT: &str = "lost records";

/// The cluster's newest point, with which the logs are compared. It is the parent, unless a new series begins.
#[derive(Clone, Copy)]
pub struct LastPoint<'a> {
    id: PointId,
    pub point: &'a Point,
    /// The newest complete point of its series.
    complete: Option<PointId>,
}

impl<'a> LastPoint<'a> {
    pub async fn of(series: &Series, key: PointKey, point: &'a Point) -> Result<LastPoint<'a>, ApiError> {
        let keys = if key.is_complete {
            vec![key]
        } else {
            retried(|| series.points()).await.map_err(storage_error)?
        };
        let complete = keys.iter().rfind(|one| one.is_complete && one.id <= key.id).map(|one| one.id);
        Ok(LastPoint { id: key.id, point, complete })
    }

    /// The records of a partition that this point has, and that an upload has found missing in the log.
    pub fn lost_records(&self, topic: &SavedTopic, index: PartitionId, uploaded: &Uploaded) -> Vec<Loss> {
        let Some(saved) = topic.partition(index) else { return Vec::new() };
        let truncated = uploaded.lost_from.zip(saved.committed).map(|(from, committed)| from..committed.end);
        let is_new = |offsets: &&Range<Offset>| saved.dropped.iter().all(|known| known.end != offsets.end);
        let dropped = uploaded.dropped.iter().filter(is_new).cloned();
        truncated.into_iter().chain(dropped).filter_map(|offsets| self.loss(topic, index, offsets)).collect()
    }

    /// The records of the partitions that the controllers have lost since this point.
    pub fn lost_partitions(&self, image: &MetadataImage) -> Vec<Loss> {
        if self.point.is_in_history_of(image) {
            return Vec::new();
        }
        let mut losses = Vec::new();
        for topic in self.point.topics.iter().filter(|topic| image.deleted_topic(topic.id).is_none()) {
            let known = image.topic_by_id(topic.id).map_or(0, |known| known.partitions.len());
            for (index, saved) in topic.partitions().skip(known) {
                let loss = self.loss(topic, index, saved.start..saved.end);
                losses.extend(loss.map(|loss| Loss { is_set_aside: true, ..loss }));
            }
        }
        losses
    }

    /// The losses that this point names, without those of set-aside data that `next` has again.
    pub fn lasting_losses(&self, next: &Point) -> Vec<Loss> {
        let topics = next.topics_by_id();
        let has_returned = |loss: &Loss| {
            let saved = topics.get(&loss.topic_id).and_then(|topic| topic.partition(loss.partition));
            loss.is_set_aside && saved.is_some_and(|saved| saved.missing.is_none() && saved.end >= loss.end)
        };
        self.point.losses.iter().filter(|loss| !has_returned(loss)).cloned().collect()
    }

    /// The loss of the records that this point has at these offsets, if it has any.
    fn loss(&self, topic: &SavedTopic, partition: PartitionId, offsets: Range<Offset>) -> Option<Loss> {
        let saved = topic.partition(partition)?;
        // The points have been partial since the partition went offline, and a restore prefers a complete one.
        let point = match self.complete {
            Some(complete) if saved.missing.is_some() => complete,
            _ => self.id,
        };
        let first = offsets.start.max(saved.start);
        let end = offsets.end.min(saved.end);
        (first < end).then(|| Loss {
            topic: topic.name.clone(),
            topic_id: topic.id,
            partition,
            first,
            end,
            point,
            partial_point: (self.id != point).then_some(self.id),
            is_set_aside: false,
        })
    }
}

/// The offset from which a log has other records than before, if it no longer has the committed one.
pub fn lost_from(log: &Noted, committed: Committed) -> Option<Offset> {
    let epochs = log.partition.log().epochs();
    let later = epochs.entries().iter().find(|entry| entry.epoch > committed.epoch);
    let parted = later.map_or(log.end, |entry| entry.start.min(log.end));
    (parted < committed.end).then_some(parted)
}

/// Reports the losses that the newest point names. With `None`, this broker no longer knows that point.
pub fn report(backups: &Backups, newest: Option<&Point>) {
    let problems = &backups.context.problems;
    let mut losses = newest.into_iter().flat_map(|point| &point.losses);
    let Some(first) = losses.next() else { return problems.clear(ProblemKind::Backup, LOSSES_SUBJECT) };
    let message = match losses.count() {
        0 => first.to_string(),
        more => format!("{first}, and there are {more} more losses"),
    };
    let remedy = if first.is_set_aside {
        "run `thalweg cluster set-aside restore`; if the data is gone, restore that point, and if the topic was \
         deleted, run: thalweg backup create --accept-losses"
    } else {
        "restore the records with `thalweg backup restore --point`, and then run: thalweg backup create \
         --accept-losses"
    };
    problems.set(ProblemKind::Backup, LOSSES_SUBJECT, message, remedy);
}
