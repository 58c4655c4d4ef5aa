//! Brings back the offsets, filters and queues that `__consumer_offsets` has lost, and reports topics whose groups
//! still wait.

use super::{Choice, SourceTopic, TopicOffsets, import, is_permanent, plan};
use crate::backup::{describe, load_description};
use crate::saved_state::{StateImport, StateTarget};
use crate::state::as_itself;
use crate::watch::task_spec;
use crate::{AT_ONCE, Tiering, api_error, count};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::local::partitions::{BrokerTier, Work};
use thalweg_cluster_tasks::Demand;
use thalweg_group_rules::UNCHOSEN_FILTER;
use thalweg_metadata::tier::TierChange;
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_object_store::offsets_plan::choose_states;
use thalweg_object_store::topics::SavedTopic;
use thalweg_object_store::{Folder, Manifest};
use thalweg_proto::ApiError;
use thalweg_state_transfer::{ChosenReaders, Import, Mode, QueueOutline, StateKind, TopicCopy};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::shard::shard_of;
use thalweg_types::tier::TierState;
use thalweg_types::{ErrorCode, PartitionId};

const RECOVERING: Work = Work {
    name: "lost offsets",
    consequence: "groups have lost their offsets, and wait for the saved ones (to give these up, set \
        remote.storage.enable=false on the topic)",
};
const RESTORING: Work =
    Work { name: "unfinished restore", consequence: "the groups of a restored topic wait for their offsets" };
/// The most topics that are planned together. Their manifests are in memory meanwhile.
const TOPICS_AT_ONCE: usize = 1_000;

impl Tiering {
    /// Runs the cluster's task that recovers lost offsets. Never ends.
    pub(crate) async fn recover_offsets(&self, tier: &BrokerTier, interval: Duration) {
        let task =
            self.tasks.add(task_spec(RECOVERING.name, "lost offsets of groups are not recovered", interval));
        let demand = |image: &MetadataImage| {
            if image.topics().any(|topic| topic.uses_tier()) { Demand::Continuous } else { Demand::Idle }
        };
        let attempt = || async move {
            let image = self.local.context.metadata.snapshot();
            tier.report(RESTORING, "", &check_restores(&image));
            let recovered = recover(self, tier, &image).await;
            tier.report(RECOVERING, "", &recovered);
            recovered
        };
        let forget_failures = || {
            tier.retain_failures(RESTORING, |_| false);
            tier.retain_failures(RECOVERING, |_| false);
        };
        task.run(demand, || task.repeat(interval, interval, attempt), forget_failures).await;
    }
}

fn check_restores(image: &MetadataImage) -> Result<(), String> {
    let Some(topic) = image.topics().find(|topic| topic.awaits_offsets) else { return Ok(()) };
    let name = &topic.name;
    Err(format!(
        "the restore of {name} is not finished; if it has stopped, run `thalweg cluster store restore` again"
    ))
}

/// Recovers the offsets of all topics that lack some. A topic that fails holds back no other.
async fn recover(tiering: &Tiering, tier: &BrokerTier, image: &MetadataImage) -> Result<(), ApiError> {
    let lost_at = image.last_loss_of_offsets();
    let is_due = |topic: &&Arc<TopicImage>| topic.lacks_offsets_lost_at(lost_at) && !topic.awaits_offsets;
    let due = Vec::from_iter(image.topics().filter(is_due).cloned());
    let mut result = Ok(());
    for topics in due.chunks(TOPICS_AT_ONCE) {
        let recovered = recover_topics(tiering, tier, image, topics).await;
        result = result.and(recovered);
    }
    result
}

async fn recover_topics(
    tiering: &Tiering,
    tier: &BrokerTier,
    image: &MetadataImage,
    topics: &[Arc<TopicImage>],
) -> Result<(), ApiError> {
    let mut result = Ok(());
    let mut stored = Vec::new();
    for topic in topics {
        match StoredTopic::load(tier, topic).await {
            Ok(loaded) => stored.push(loaded),
            Err(error) => {
                result = Err(ApiError::new(error.code, format!("{}: {}", topic.name, error.message)))
            }
        }
    }
    if stored.is_empty() {
        return result;
    }
    let sources = Vec::from_iter(stored.iter().map(StoredTopic::source));
    let planned = plan(tier, tier.owner(), &sources, Choice::default()).await.map_err(api_error)?;
    import_lost(tiering, tier, image, &stored).await?;
    let mut done = Vec::new();
    for (StoredTopic { topic, .. }, offsets) in stored.iter().zip(planned.topics) {
        match commit_lost(tiering, image, topic, offsets).await {
            Ok(()) => done.push(topic.id),
            Err(error) => result = Err(error),
        }
    }
    if !done.is_empty() {
        let change = TierChange::OffsetsRecovered { topics: done, lost_at: image.last_loss_of_offsets() };
        tiering.local.partitions.change_tier(change).await?;
    }
    result
}

/// Imports the queues, and the groups that have only a filter, into the shards that have lost records.
async fn import_lost(
    tiering: &Tiering,
    tier: &BrokerTier,
    image: &MetadataImage,
    stored: &[StoredTopic],
) -> Result<(), ApiError> {
    let owner = tier.owner();
    let sources = Vec::from_iter(stored.iter().map(StoredTopic::source));
    let states =
        choose_states(tier.objects(), tier.reads(), owner, &sources, None).await.map_err(api_error)?;
    let targets = stored.iter().zip(&states).map(|(stored, states)| StateTarget {
        owner,
        states,
        topic: stored.as_copy(),
    });
    let import = StateImport {
        tiering,
        tier,
        targets: targets.collect(),
        readers: &LostReaders { image, topics: stored },
        mode: Mode::Apply,
        is_whole: true,
        takes_newest: false,
        skips_conflicts: true,
    };
    import.run(StateKind::Groups).await?;
    for (id, queue) in import.survey(&[StateKind::Queues]).await?.queues {
        if let Some(warning) = queue.warning(&id) {
            tracing::warn!("unless it has kept its state, {warning}");
        }
    }
    import.run(StateKind::Queues).await?;
    tracing::warn!(
        topics = stored.len(),
        "lost queues have got their saved state, and repeat their later jobs"
    );
    Ok(())
}

/// Whether the shard of a group or queue has lost records, and waits for their return in a topic.
fn waits(image: &MetadataImage, topic: &TopicImage, id: &str) -> bool {
    let shards = image.topic(OFFSETS_TOPIC).map_or(0, |shards| count(shards.partitions.len()));
    image.offsets_wait(topic, shard_of(id, shards)).is_some()
}

struct LostReaders<'a> {
    image: &'a MetadataImage,
    topics: &'a [StoredTopic],
}

impl LostReaders<'_> {
    fn contains(&self, id: &str) -> bool {
        self.topics.iter().any(|stored| waits(self.image, &stored.topic, id))
    }
}

impl ChosenReaders for LostReaders<'_> {
    fn has_queue(&self, queue: &QueueOutline) -> Result<bool, ApiError> {
        Ok(self.contains(&queue.id))
    }

    fn has_unstarted_group(&self, id: &str) -> bool {
        self.contains(id)
    }
}

/// Commits the offsets of the groups whose shards have lost records.
async fn commit_lost(
    tiering: &Tiering,
    image: &MetadataImage,
    topic: &TopicImage,
    mut offsets: TopicOffsets,
) -> Result<(), ApiError> {
    offsets.groups.retain(|group, _| waits(image, topic, group.as_str()));
    for planned in offsets.groups.values_mut().filter(|planned| planned.lacks_earlier_filter) {
        // The saved filter could skip records that the group has read with an earlier one.
        planned.set_filter(&format!("{UNCHOSEN_FILTER}{}", planned.filter()));
    }
    let topics = [as_itself(topic)];
    let failed = import(tiering, &topics[0], &offsets, Import::of(&topics, Mode::Apply)).await;
    if let Some(error) = failed.values().find(|error| !is_permanent(error)) {
        return Err(ApiError::new(error.code, format!("{}: {}", topic.name, error.message)));
    }
    for (group, planned) in &offsets.groups {
        let topic = &topic.name;
        let repeated = planned.repeated;
        if let Some(later_filter) = &planned.later_filter {
            tracing::warn!(%group, %topic, later_filter, "a group goes back to offsets from before its last filter");
        }
        if planned.lacks_earlier_filter {
            tracing::warn!(%group, %topic, "a group begins again, and an operator must choose its filter");
        }
        match failed.get(group) {
            Some(error) => tracing::error!(%group, %topic, %error, "a group cannot get its saved offsets"),
            None => tracing::warn!(%group, %topic, repeated, "a group has got saved offsets for lost ones"),
        }
    }
    Ok(())
}

/// A topic of this cluster, as the object store has it.
struct StoredTopic {
    topic: Arc<TopicImage>,
    saved: SavedTopic,
    manifests: Vec<Manifest>,
}

impl StoredTopic {
    async fn load(tier: &BrokerTier, topic: &Arc<TopicImage>) -> Result<StoredTopic, ApiError> {
        let saved = load_description(tier, topic.id).await.map_err(api_error)?;
        let manifests = stream::iter(0..count(topic.partitions.len()))
            .map(|index| committed_manifest(tier, topic, PartitionId(index)))
            .buffered(AT_ONCE)
            .try_collect()
            .await?;
        Ok(StoredTopic {
            topic: Arc::clone(topic),
            saved: saved.unwrap_or_else(|| describe(topic)),
            manifests,
        })
    }

    fn as_copy(&self) -> TopicCopy {
        TopicCopy {
            source_name: self.topic.name.clone(),
            source_id: self.topic.id,
            name: self.topic.name.clone(),
            id: self.topic.id,
            ends: self.manifests.iter().map(Manifest::end).collect(),
        }
    }

    fn source(&self) -> SourceTopic<'_> {
        SourceTopic { id: self.topic.id, saved: &self.saved, manifests: &self.manifests }
    }
}

/// The records of a partition that are certain to remain. Its disks may be lost like those of the offsets.
async fn committed_manifest(
    tier: &BrokerTier,
    topic: &TopicImage,
    index: PartitionId,
) -> Result<Manifest, ApiError> {
    let state = topic.partition(index).and_then(|state| state.tier.as_deref()).unwrap_or(&TierState::EMPTY);
    if state.is_outdated {
        let message = format!("no leader of partition {index} has found its uploads yet");
        return Err(ApiError::new(ErrorCode::OffsetNotAvailable, message));
    }
    let folder = Folder::new(tier.owner(), topic.id, index).expect("a cluster's id is short, and not empty");
    let mut manifest = match state.manifest {
        Some(id) => Manifest::load(tier.objects(), folder, id).await.map_err(api_error)?,
        None => Manifest::new(folder, state.start),
    };
    manifest.raise_start(state.start);
    Ok(manifest)
}
