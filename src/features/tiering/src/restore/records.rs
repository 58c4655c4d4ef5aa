//! Finds the segments of the restored partitions, and checks their objects.

use super::Restore;
use super::topic::{Stage, TopicPlan};
use crate::{api_error, count};
use thalweg_object_store::{Folder, Listing, Manifest, Segment, TierError};
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicId};

/// The results of the checks of one partition.
#[derive(Default)]
pub(super) struct Findings {
    /// The first offset of each segment that cannot be read.
    pub unreadable_segments: Vec<Offset>,
    /// The number of offsets that exceed the retention.
    pub expired_offsets: u64,
}

/// The result of the search for a partition's segments.
enum Found {
    /// The newest manifest.
    Intact(Manifest),
    /// A manifest that was made from the remaining objects, because the newest one is lost.
    Rebuilt(Manifest),
    /// The manifests are lost, and the remaining objects make no new one.
    Lost(Folder, TierError),
}

/// The folder of a partition.
pub(super) fn folder(owner: &str, topic: TopicId, index: usize) -> Result<Folder, ApiError> {
    Folder::new(owner, topic, PartitionId(count(index)))
        .ok_or_else(|| ApiError::invalid("cluster_id", "name a cluster's id"))
}

impl Restore<'_> {
    /// Reads the manifest of each partition.
    pub(super) async fn find_records(&self, topics: &mut [TopicPlan]) -> Result<(), ApiError> {
        let mut folders = Vec::new();
        for topic in topics.iter() {
            for index in 0..topic.partition_count {
                let folder = match topic.stage {
                    Stage::Planned => folder(&topic.source.owner, topic.source.id, index)?,
                    // The source may have grown since the topic was created.
                    _ => folder(self.tier.owner(), topic.id, index)?,
                };
                folders.push((folder, expected_end(topic, index)));
            }
        }
        let find = |(folder, end)| self.find_manifest(folder, end);
        let mut found = self.progress.each("reading manifests", folders, find).await?.into_iter();
        for topic in topics {
            for partition in found.by_ref().take(topic.partition_count) {
                self.add_partition(topic, partition);
            }
            self.check_ends(topic);
        }
        Ok(())
    }

    async fn find_manifest(&self, folder: Folder, expected_end: Offset) -> Result<Found, ApiError> {
        let listing = Listing::of(self.tier.objects(), folder.clone()).await.map_err(api_error)?;
        match listing.newest(self.tier.objects(), self.tier.reads()).await {
            Ok(earlier) if earlier.id().is_some() && earlier.end() < expected_end => {
                let extended = listing.extend(self.tier.objects(), self.tier.reads(), earlier).await;
                extended.map(Found::Rebuilt).map_err(api_error)
            }
            Ok(manifest) if listing.is_newest(&manifest) => Ok(Found::Intact(manifest)),
            Ok(manifest) => Ok(Found::Rebuilt(manifest)),
            Err(error) if error.is_loss() => Ok(Found::Lost(folder, error)),
            Err(error) => Err(api_error(error)),
        }
    }

    fn add_partition(&self, topic: &mut TopicPlan, found: Found) {
        let index = topic.manifests.len();
        let mut manifest = match found {
            Found::Intact(manifest) => manifest,
            Found::Rebuilt(manifest) => {
                topic.warnings.push(format!(
                    "the newest manifest of partition {index} is lost, so its first and last offset can differ \
                     from those in the old cluster"
                ));
                manifest
            }
            Found::Lost(folder, error) => {
                self.note_missing(topic, format!("no record of partition {index} can be restored: {error}"));
                Manifest::new(folder, Offset::ZERO)
            }
        };
        if topic.stage != Stage::Planned && !topic.is_own() {
            manifest.keep_below(restored_end(&manifest));
        }
        topic.manifests.push(manifest);
        topic.findings.push(Findings::default());
    }

    /// Finds partitions whose segments have vanished together with the manifests that named them.
    fn check_ends(&self, topic: &mut TopicPlan) {
        let is_short = |index: &usize| topic.manifests[*index].end() < expected_end(topic, *index);
        let short = Vec::from_iter((0..topic.partition_count).filter(is_short));
        if let Some(&first) = short.first() {
            let message = format!(
                "uploaded records of {} of its partitions have vanished: partition {first} ends at {}, not at {}",
                short.len(),
                topic.manifests[first].end(),
                expected_end(topic, first)
            );
            self.note_missing(topic, message);
        }
    }

    /// Checks both objects of each segment of the topics that will be created.
    pub(super) async fn check_objects(&self, topics: &mut [TopicPlan]) -> Result<(), ApiError> {
        let planned = Vec::from_iter(topics.iter_mut().filter(|topic| topic.stage == Stage::Planned));
        let mut segments = Vec::new();
        for topic in &planned {
            segments.extend(topic.manifests.iter().flat_map(Manifest::segments));
        }
        let check = |segment| self.fault_of(segment);
        let mut faults = self.progress.each("checking segments", segments, check).await?.into_iter();
        for topic in planned {
            let mut errors = Vec::new();
            for (manifest, findings) in topic.manifests.iter().zip(&mut topic.findings) {
                for segment in manifest.segments() {
                    if let Some(error) = faults.next().flatten() {
                        findings.unreadable_segments.push(segment.id.base.max(manifest.start()));
                        errors.push(error);
                    }
                }
            }
            if let Some(first) = errors.first() {
                self.note_missing(topic, format!("{} of its segments cannot be read: {first}", errors.len()));
            }
        }
        Ok(())
    }

    /// The reason why a segment cannot be read. An outage says nothing about the segment, and is an error.
    async fn fault_of(&self, segment: &Segment) -> Result<Option<TierError>, ApiError> {
        match segment.check(self.tier.objects()).await {
            Err(error @ TierError::Unavailable(_)) => Err(api_error(error)),
            checked => Ok(checked.err()),
        }
    }

    fn note_missing(&self, topic: &mut TopicPlan, message: String) {
        if self.request.allow_missing {
            topic.warnings.push(message);
        } else {
            topic.refusals.push(ApiError::new(ErrorCode::StorageError, message).with_field("allow_missing"));
        }
    }
}

/// The offset at which the own records of a restored partition begin.
fn restored_end(manifest: &Manifest) -> Offset {
    let last = manifest.segments().iter().rfind(|segment| segment.id.folder != *manifest.folder());
    last.map_or(manifest.start(), |segment| segment.end)
}

/// The offset up to which the old cluster is known to have uploaded a partition that will be created.
fn expected_end(topic: &TopicPlan, index: usize) -> Offset {
    match topic.source.saved.uploaded_ends.get(index) {
        Some(end) if topic.stage == Stage::Planned => Offset(*end),
        _ => Offset::ZERO,
    }
}
