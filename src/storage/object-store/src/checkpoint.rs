//! [`Checkpoint`]: the offsets of all groups, and the ends of the partitions after them (design/tiering.md).
//!
//! A group writes its output before it commits. So a store that has all records up to these ends also has
//! the output that belongs to these offsets. The store then *covers* the checkpoint.

use crate::TierError;
use crate::encoding::{MAX_BYTES, SEAL_BYTES, get_checked, put_checked};
use crate::topics::{SavedGroups, filter_of};
use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::ObjectStore;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::{LeaderEpoch, MetadataVersion, Offset, Timestamp, TopicId, TopicName};

/// This many of the newest checkpoints are all kept. Half as many are kept for each doubling of the age.
const KEPT_NEWEST: u64 = 16;
/// After this many doublings, none is kept: 45 days with one checkpoint per minute.
const MAX_DOUBLINGS: u32 = 12;

/// A checkpoint of a whole cluster. It is stored as JSON, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The time at which it was taken.
    pub taken_at: Timestamp,
    /// The topics that use the store.
    pub topics: Vec<CheckpointTopic>,
    /// The topics that do not upload their new records, except internal ones.
    pub unsaved_topics: BTreeSet<TopicName>,
    /// The deleted topics that used the store and can still be undeleted. Their ends are unknown.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub deleted_topics: BTreeSet<TopicId>,
    /// The topics that recovered metadata lacks, as a whole or in part. Their ends are unknown too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_topics: Vec<LostTopic>,
    /// Whether the descriptions of topics could not be replaced, so that their offsets are older than these.
    #[serde(default)]
    pub has_stale_descriptions: bool,
    /// The filters of the groups that have one, by their ids. This includes groups that have not read any topic yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub filters: BTreeMap<String, GroupFilter>,
}

/// The filter of a group in a [`Checkpoint`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupFilter {
    /// The filter. Empty: the group has none.
    pub text: String,
    /// Whether the group may have read records with an earlier filter.
    #[serde(default)]
    pub is_changed: bool,
}

/// A topic that the store or a broker has, but the metadata has lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostTopic {
    /// The id.
    pub id: TopicId,
    /// Its name, if it has used the store and is still set aside. Otherwise it may have been given up.
    pub set_aside_as: Option<TopicName>,
}

/// One topic of a [`Checkpoint`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointTopic {
    /// The id.
    pub id: TopicId,
    /// The name.
    pub name: TopicName,
    /// The committed offsets.
    pub groups: SavedGroups,
    /// The end of each partition, if its leader has responded.
    pub ends: Vec<Option<PartitionEnd>>,
}

/// The end of a partition in a [`Checkpoint`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionEnd {
    /// The high watermark.
    pub offset: Offset,
    /// The leader epoch. A record of a later epoch below `offset` has replaced a lost one.
    pub leader_epoch: LeaderEpoch,
    /// Whether all records below `offset` were already uploaded or expired.
    pub is_uploaded: bool,
}

/// The checkpoints of one offsets topic in one history of the metadata. Brokers delete only checkpoints of
/// their own series, because another one can have topics and groups that they do not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    /// The id of `__consumer_offsets`.
    pub offsets_topic: TopicId,
    /// The version at which the metadata was last recovered.
    pub recovered_at: MetadataVersion,
}

/// Names one checkpoint. Later ones are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckpointId {
    /// One more than the highest number that the folder had.
    pub number: u64,
    /// The series.
    pub series: Series,
    /// A random number. Take a new one for each attempt.
    pub attempt: u64,
    /// Whether some offsets or ends could not be read. A restore then needs earlier checkpoints.
    pub is_partial: bool,
}

impl CheckpointId {
    /// The key of the object.
    pub fn key(&self, owner: &str) -> Path {
        folder(owner).join(self.name())
    }

    pub(crate) fn name(&self) -> String {
        let CheckpointId { number, series, attempt, is_partial } = self;
        let Series { offsets_topic, recovered_at } = series;
        let kind = if *is_partial { "partial" } else { "whole" };
        format!("{number:020}-{offsets_topic}-{recovered_at}-{attempt:016x}-{kind}")
    }

    pub(crate) fn parse(name: &str) -> Option<CheckpointId> {
        let [number, topic, recovered_at, attempt, kind] = Vec::from_iter(name.split('-'))[..] else {
            return None;
        };
        let recovered_at = MetadataVersion(recovered_at.parse().ok()?);
        Some(CheckpointId {
            number: number.parse().ok()?,
            series: Series { offsets_topic: topic.parse().ok()?, recovered_at },
            attempt: u64::from_str_radix(attempt, 16).ok()?,
            is_partial: kind == "partial",
        })
    }
}

impl Checkpoint {
    /// Whether the two differ at most in their time.
    pub fn has_content_of(&self, other: &Checkpoint) -> bool {
        self.topics == other.topics
            && self.unsaved_topics == other.unsaved_topics
            && self.deleted_topics == other.deleted_topics
            && self.lost_topics == other.lost_topics
            && self.has_stale_descriptions == other.has_stale_descriptions
            && self.filters == other.filters
    }

    /// The filters of all its groups, also the empty ones.
    pub(crate) fn all_filters(&self) -> BTreeMap<String, GroupFilter> {
        let mut filters = self.filters.clone();
        for (id, offsets) in self.topics.iter().flat_map(|topic| &topic.groups) {
            let text = filter_of(offsets).unwrap_or_default();
            filters
                .entry(id.clone())
                .or_insert_with(|| GroupFilter { text: text.to_owned(), is_changed: false });
        }
        filters
    }

    /// The topics that upload their new records.
    pub fn uploading(&self) -> impl Iterator<Item = &CheckpointTopic> {
        self.topics.iter().filter(|topic| !self.unsaved_topics.contains(&topic.name))
    }

    pub(crate) fn decode(bytes: Bytes) -> Option<Checkpoint> {
        serde_json::from_slice(&bytes).ok()
    }

    /// Writes the checkpoint.
    pub async fn store(
        &self,
        store: &dyn ObjectStore,
        owner: &str,
        id: CheckpointId,
    ) -> Result<(), TierError> {
        let body = serde_json::to_vec(self).expect("all keys of the maps are texts");
        if body.len() + SEAL_BYTES > MAX_BYTES {
            return Err(TierError::Refused(format!("the offsets of all groups exceed {MAX_BYTES} bytes")));
        }
        put_checked(store, &id.key(owner), body).await
    }

    /// Reads a checkpoint. `None` if it is missing or damaged.
    pub async fn load(
        store: &dyn ObjectStore,
        owner: &str,
        id: CheckpointId,
    ) -> Result<Option<Checkpoint>, TierError> {
        match get_checked(store, &id.key(owner), Checkpoint::decode).await {
            Err(error) if error.is_loss() => Ok(None),
            loaded => loaded.map(Some),
        }
    }
}

fn folder(owner: &str) -> Path {
    Path::from_iter([owner, "checkpoints"])
}

/// The checkpoints in a cluster's folder, the newest first.
pub async fn list(store: &dyn ObjectStore, owner: &str) -> Result<Vec<CheckpointId>, TierError> {
    let folder = folder(owner);
    let mut listed = store.list(Some(&folder));
    let mut ids = Vec::new();
    while let Some(object) = listed.try_next().await.map_err(|error| TierError::of_list(&folder, error))? {
        let id = object.location.filename().and_then(CheckpointId::parse);
        ids.extend(id.filter(|id| id.key(owner) == object.location));
    }
    ids.sort_unstable_by(|a, b| b.cmp(a));
    Ok(ids)
}

/// The checkpoints of a series that may be deleted. Of those that stay, one is at most a seventh older than
/// any deleted one. A partial checkpoint never displaces what was kept with the last whole one.
pub fn superfluous(ids: &[CheckpointId], series: Series) -> Vec<CheckpointId> {
    let own = || ids.iter().copied().filter(|id| id.series == series);
    let newest = own().max();
    let newest_whole = own().filter(|id| !id.is_partial).max();
    let is_kept = |id: &CheckpointId| {
        let lifetime = KEPT_NEWEST << id.number.trailing_zeros().min(MAX_DOUBLINGS);
        let lives = id.number..id.number.saturating_add(lifetime);
        newest.iter().chain(&newest_whole).any(|latest| lives.contains(&latest.number))
    };
    own().filter(|id| !is_kept(id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    const SERIES: Series = Series { offsets_topic: TopicId([1; 16]), recovered_at: MetadataVersion(0) };

    fn write(ids: &mut Vec<CheckpointId>, numbers: Range<u64>, series: Series, is_partial: bool) {
        for number in numbers {
            ids.push(CheckpointId { number, series, attempt: 7, is_partial });
            let deleted = superfluous(ids, series);
            ids.retain(|id| !deleted.contains(id));
        }
    }

    #[test]
    fn few_checkpoints_stay_and_each_age_has_a_close_one() {
        let mut ids = Vec::new();
        write(&mut ids, 0..3_000, SERIES, false);
        assert!(ids.len() <= 80, "{}", ids.len());
        for wanted in 0..3_000 {
            let found = ids.iter().rfind(|id| id.number <= wanted).unwrap();
            assert!(wanted - found.number <= (3_000 - wanted) / 7, "{wanted}: {found:?}");
        }
    }

    #[test]
    fn partial_checkpoints_and_other_series_displace_nothing() {
        let mut ids = Vec::new();
        write(&mut ids, 0..100, SERIES, false);
        let before = ids.clone();
        write(&mut ids, 100..1_000, SERIES, true);
        write(&mut ids, 1_000..2_000, Series { recovered_at: MetadataVersion(9), ..SERIES }, false);
        assert!(ids.starts_with(&before));
        for id in ids {
            assert_eq!(CheckpointId::parse(id.key("c").filename().unwrap()), Some(id));
        }
    }
}
