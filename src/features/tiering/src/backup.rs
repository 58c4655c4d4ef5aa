//! [`Backups`]: saves the descriptions of topics, a checkpoint with the offsets of their groups, and their state.

use crate::offsets::{LiveOffsets, Snapshot, save_checkpoint};
use crate::rounds::Round;
use crate::state::StateSaver;
use crate::{AT_ONCE, Tiering, api_error};
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_metadata::TopicImage;
use thalweg_object_store::TierError;
use thalweg_object_store::topics::{self, SavedGroups, SavedTopic};
use thalweg_proto::ApiError;
use thalweg_types::TopicId;

/// How many unchanged descriptions each round compares with the object store.
const VERIFIED_PER_ROUND: usize = 100;

/// The descriptions that are known to be in the object store.
#[derive(Default)]
pub struct Backups {
    saved: BTreeMap<TopicId, Version>,
    /// The next topic whose description is verified.
    next_verified: TopicId,
    pub state: StateSaver,
}

/// The inputs from which a description was saved.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Version {
    checksum: u32,
    has_all_groups: bool,
    may_replace: bool,
}

impl Backups {
    /// Saves what has changed or vanished, as far as the round allows. After a failure, it saves the rest
    /// and then returns the error.
    pub async fn save(
        &mut self,
        tiering: &Tiering,
        tier: &BrokerTier,
        round: &Round,
    ) -> Result<(), ApiError> {
        // Progress is read before its output: the offsets of groups, then queues and delayed records, then the ends.
        let taken_at = tiering.local.context.clock.now();
        let offsets = LiveOffsets::export(tiering, &round.image, TopicImage::uses_tier).await;
        self.state.count_read(offsets.read_bytes);
        // A shard that has just failed would only delay the checkpoint.
        let exported = if round.may_add_checkpoint() && offsets.failed_shards.is_empty() {
            self.state.export(tiering, tier, &round.image, &offsets.unstarted).await
        } else {
            Ok(None)
        };
        let mut snapshot = Snapshot::take(tiering, &round.image, offsets, taken_at).await?;
        let may_replace = round.may_replace();
        snapshot.checkpoint.has_stale_descriptions = !may_replace;
        let checkpoint =
            if round.may_add_checkpoint() { save_checkpoint(tier, &mut snapshot).await } else { Ok(()) };
        let state = match exported {
            // It may come from an emptied shard, and would replace the only copy of that shard's queues.
            Ok(Some(exported)) if !snapshot.image.unreliable_offset_shards(&round.image).is_empty() => {
                exported.discard(tier).await;
                Ok(())
            }
            Ok(Some(exported)) => self
                .state
                .finish(tier, exported, &snapshot.checkpoint, &snapshot.image)
                .await
                .map_err(api_error),
            other => other.map(drop),
        };
        let descriptions = self.save_descriptions(tier, &snapshot, may_replace).await;
        checkpoint.and(descriptions).map_err(api_error)?;
        snapshot.check().and(state)
    }

    async fn save_descriptions(
        &mut self,
        tier: &BrokerTier,
        snapshot: &Snapshot,
        may_replace: bool,
    ) -> Result<(), TierError> {
        let descriptions = describe_all(snapshot);
        self.saved.retain(|id, _| descriptions.contains_key(id));
        self.forget_some();
        let mut due = Vec::new();
        for (id, description) in descriptions {
            let version = Version {
                checksum: description.checksum(),
                has_all_groups: snapshot.knows_all(id),
                may_replace,
            };
            if self.saved.get(&id) != Some(&version) {
                due.push(async move {
                    save_description(tier, snapshot, id, description, may_replace)
                        .await
                        .map(|()| (id, version))
                });
            }
        }
        let mut result = Ok(());
        let mut saving = stream::iter(due).buffer_unordered(AT_ONCE);
        while let Some(saved) = saving.next().await {
            match saved {
                Ok((id, version)) => _ = self.saved.insert(id, version),
                // Each further attempt would wait for its timeout too.
                Err(error @ TierError::Unavailable(_)) => return Err(error),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Forgets the next few descriptions, so that they are compared with the object store.
    fn forget_some(&mut self) {
        let mut ids = self.saved.range(self.next_verified..).map(|(id, _)| *id);
        let forgotten = Vec::from_iter(ids.by_ref().take(VERIFIED_PER_ROUND));
        self.next_verified = ids.next().unwrap_or_default();
        for id in forgotten {
            self.saved.remove(&id);
        }
    }
}

/// The description of a topic, without its ends and groups.
pub(crate) fn describe(topic: &TopicImage) -> SavedTopic {
    let uploaded = topic.partitions.iter().filter_map(|partition| partition.tier.as_ref());
    let uploaded_ends = topic.partitions.iter().map(|partition| match &partition.tier {
        Some(state) if state.has_records() => state.end.get(),
        _ => 0,
    });
    SavedTopic {
        name: topic.name.clone(),
        replication_factor: topic.replication_factor(),
        settings: (*topic.overrides).clone(),
        ends: vec![None; topic.partitions.len()],
        uploaded_ends: uploaded_ends.collect(),
        bytes: uploaded.map(|state| state.bytes).sum(),
        groups: SavedGroups::new(),
        is_deleted: false,
    }
}

/// The descriptions of all tiered topics, also of the deleted ones that are still kept.
fn describe_all(snapshot: &Snapshot) -> BTreeMap<TopicId, SavedTopic> {
    let mut all = BTreeMap::new();
    for taken in &snapshot.checkpoint.topics {
        let Some(topic) = snapshot.image.topic_by_id(taken.id) else { continue };
        let ends = taken.ends.iter().map(|end| end.map(|end| end.offset.get())).collect();
        all.insert(topic.id, SavedTopic { ends, groups: taken.groups.clone(), ..describe(topic) });
    }
    for deleted in snapshot.image.deleted_topics().filter(|deleted| deleted.topic.uses_tier()) {
        all.insert(deleted.topic.id, SavedTopic { is_deleted: true, ..describe(&deleted.topic) });
    }
    all
}

/// The description of one of this cluster's topics. `None` if it is missing or damaged.
pub(crate) async fn load_description(
    tier: &BrokerTier,
    id: TopicId,
) -> Result<Option<SavedTopic>, TierError> {
    match SavedTopic::load(tier.objects(), tier.owner(), id).await {
        Ok((description, _)) => Ok(Some(description)),
        Err(error) if error.is_loss() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes a description. What the snapshot does not know stays as the stored description has it.
async fn save_description(
    tier: &BrokerTier,
    snapshot: &Snapshot,
    id: TopicId,
    mut new: SavedTopic,
    may_replace: bool,
) -> Result<(), TierError> {
    let stored = match load_description(tier, id).await {
        // Nothing of it is needed, and a write takes it out of an archive.
        Err(TierError::Refused(_)) if may_replace && !new.is_deleted && snapshot.knows_all(id) => None,
        loaded => loaded?,
    };
    if stored.is_none() && !snapshot.knows_all(id) {
        // The restore of the topic may not have committed its offsets yet.
        let mut initial = topics::load_initial_offsets(tier.objects(), tier.owner(), id).await?;
        initial.retain(|group, _| !snapshot.knows(id, group));
        new.groups.extend(initial);
    }
    if let Some(stored) = stored {
        for (group, offsets) in &stored.groups {
            if new.is_deleted || !snapshot.knows(id, group) {
                new.groups.entry(group.clone()).or_insert_with(|| offsets.clone());
            }
        }
        for (end, stored_end) in new.ends.iter_mut().zip(&stored.ends) {
            *end = end.or(*stored_end);
        }
        if !may_replace || new == stored {
            return Ok(());
        }
    }
    new.store(tier.objects(), tier.owner(), id).await
}
