//! [`StateSaver`]: stores what the features export for tiered topics, and deletes the states that no restore needs.

use crate::offsets::is_uploading;
use crate::{Tiering, api_error};
use bytes::Bytes;
use futures_util::future::try_join;
use ring::digest;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::local::partitions::{BrokerTier, Work};
use thalweg_metadata::{MetadataImage, PartitionImage, TopicImage};
use thalweg_object_store::TierError;
use thalweg_object_store::checkpoint::{Checkpoint, CheckpointId, PartitionEnd, Series};
use thalweg_object_store::state::{PartsObject, SavedState, StateFolder};
use thalweg_proto::ApiError;
use thalweg_state_transfer::{LiveCut, Parts, SavedGroup, StateKind, TopicCopy, encode_part};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{Offset, TopicId};

pub(crate) const DELETING: Work =
    Work { name: "old states", consequence: "old copies of queues and delayed records are not deleted" };
/// The size at which an object with parts is full.
const OBJECT_BYTES: usize = 8 << 20;
/// The most groups in an object.
const GROUPS_PER_OBJECT: usize = 1_000;
/// Exports should read only this much of the internal topics on average. Larger states are saved less often.
const READ_BYTES_PER_SECOND: usize = 8 << 20;
/// The most rounds that are left out for that.
const MAX_PAUSED_ROUNDS: u32 = 5;

/// The objects of a state, by the SHA-256 of their kind and their parts.
type ObjectsByHash = BTreeMap<Vec<u8>, PartsObject>;

/// The states that this broker has saved since it was elected.
#[derive(Default)]
pub(crate) struct StateSaver {
    last: Option<(CheckpointId, SavedState)>,
    /// The next state shares these objects if it has the same parts.
    objects_of_last: ObjectsByHash,
    /// When the store has the records of this state, the earlier states are deleted.
    awaited: Option<(CheckpointId, SavedState)>,
    /// The last state before which all others are deleted.
    oldest: Option<CheckpointId>,
    /// How much the exports have read since the last pause.
    read_bytes: usize,
}

/// A state whose parts are stored, but not yet its index.
pub(crate) struct Exported {
    id: CheckpointId,
    folder: StateFolder,
    topics: Vec<TopicId>,
    objects: Vec<PartsObject>,
    by_hash: ObjectsByHash,
}

impl Exported {
    /// Deletes the objects that no other state has.
    pub async fn discard(&self, tier: &BrokerTier) {
        let new = self.objects.iter().filter(|object| !self.folder.has(object));
        let keys = new.map(|object| object.key(tier.owner())).collect();
        // If this fails, they are deleted with the next earlier states.
        let _ = thalweg_object_store::delete(tier.objects(), keys).await;
    }
}

impl StateSaver {
    /// Exports the state of all tiered topics, and stores its parts. `None` if the cluster has no groups yet.
    /// `unstarted` has the groups with only a filter.
    pub async fn export(
        &mut self,
        tiering: &Tiering,
        tier: &BrokerTier,
        image: &Arc<MetadataImage>,
        unstarted: &BTreeMap<String, SavedGroup>,
    ) -> Result<Option<Exported>, ApiError> {
        let Some(offsets_topic) = image.topic(OFFSETS_TOPIC) else { return Ok(None) };
        // The states from before a loss may be the only copy of some queues. In another series, they are not deleted.
        let recovered_at = image.recovered_at().max(image.last_loss_of_offsets());
        let series = Series { offsets_topic: offsets_topic.id, recovered_at };
        if self.last.as_ref().is_some_and(|(id, _)| id.series != series) {
            *self = StateSaver::default();
        }
        let folder = StateFolder::list(tier.objects(), tier.owner()).await.map_err(api_error)?;
        let id =
            CheckpointId { number: folder.next_number(), series, attempt: rand::random(), is_partial: false };
        let lost_at = image.last_loss_of_offsets();
        let waits =
            |topic: &TopicImage| topic.awaits_restored_offsets() || topic.lacks_offsets_lost_at(lost_at);
        let in_use = image.topics().filter(|topic| topic.uses_tier() && !waits(topic));
        // A restore can bring back a deleted topic too. Of two with the same name, the later one has the queues.
        let deleted = image.deleted_topics().filter(|deleted| deleted.topic.uses_tier());
        let deleted = deleted.map(|deleted| as_itself(&deleted.topic));
        let topics = Vec::from_iter(deleted.chain(in_use.map(|topic| as_itself(topic))));
        let ids = topics.iter().map(|topic| topic.id).collect();
        let mut exported =
            Exported { id, folder, topics: ids, objects: Vec::new(), by_hash: BTreeMap::new() };

        let cut = LiveCut::new(&*tiering.logs, Arc::clone(image));
        let stored = self.store_parts(tiering, tier, &cut, &topics, unstarted, &mut exported).await;
        self.count_read(cut.read_bytes());
        if stored.is_err() {
            exported.discard(tier).await;
        }
        stored.map(|()| Some(exported))
    }

    async fn store_parts(
        &self,
        tiering: &Tiering,
        tier: &BrokerTier,
        cut: &LiveCut<'_>,
        topics: &[TopicCopy],
        unstarted: &BTreeMap<String, SavedGroup>,
        exported: &mut Exported,
    ) -> Result<(), ApiError> {
        let is_due = |kind: &StateKind| *kind != StateKind::Groups && !kind.is_saved_before_uploads();
        for kind in StateKind::ALL.into_iter().filter(is_due) {
            let (parts, mut receiver) = Parts::channel();
            let store = async {
                let mut next = Vec::new();
                let mut bytes = 0;
                while let Some(part) = receiver.recv().await {
                    bytes += part.len();
                    next.push(part);
                    if bytes >= OBJECT_BYTES {
                        self.add_object(tier, exported, kind, std::mem::take(&mut next)).await?;
                        bytes = 0;
                    }
                }
                self.add_object(tier, exported, kind, next).await
            };
            try_join(store, tiering.states.of(kind).export(cut, topics, parts)).await?;
        }
        // The checkpoints have the other groups.
        let unstarted = Vec::from_iter(unstarted.values());
        for some in unstarted.chunks(GROUPS_PER_OBJECT) {
            self.add_object(tier, exported, StateKind::Groups, vec![encode_part(&some)]).await?;
        }
        Ok(())
    }

    async fn add_object(
        &self,
        tier: &BrokerTier,
        exported: &mut Exported,
        kind: StateKind,
        parts: Vec<Bytes>,
    ) -> Result<(), ApiError> {
        if parts.is_empty() {
            return Ok(());
        }
        let mut hash = digest::Context::new(&digest::SHA256);
        hash.update(kind.name().as_bytes());
        parts.iter().for_each(|part| hash.update(part));
        let hash = hash.finish().as_ref().to_vec();
        let object = match self.objects_of_last.get(&hash).filter(|object| exported.folder.has(object)) {
            Some(unchanged) => unchanged.clone(),
            None => {
                let place = (exported.id, exported.objects.len());
                let stored = PartsObject::store(tier.objects(), tier.owner(), place, kind.name(), &parts);
                stored.await.map_err(api_error)?
            }
        };
        exported.by_hash.insert(hash, object.clone());
        exported.objects.push(object);
        Ok(())
    }

    /// Stores the index, unless nothing has changed. `checkpoint` and `image` must be newer than the export.
    pub async fn finish(
        &mut self,
        tier: &BrokerTier,
        exported: Exported,
        checkpoint: &Checkpoint,
        image: &MetadataImage,
    ) -> Result<(), TierError> {
        let Exported { id, folder, topics, objects, by_hash } = exported;
        let mut checkpoint = checkpoint.clone();
        checkpoint.topics.iter_mut().for_each(|topic| topic.groups.clear());
        checkpoint.filters.clear();
        let new = SavedState { checkpoint, topics: topics.into_iter().collect(), objects };
        let is_same = |(id, last): &(CheckpointId, SavedState)| {
            folder.states().next() == Some(*id)
                && (&last.topics, &last.objects) == (&new.topics, &new.objects)
                && last.checkpoint.has_content_of(&new.checkpoint)
        };
        if !self.last.as_ref().is_some_and(is_same) {
            new.store(tier.objects(), tier.owner(), id).await?;
            self.last = Some((id, new));
            self.objects_of_last = by_hash;
        }
        if tier.may_delete() {
            self.delete_earlier(tier, &folder, image).await;
        }
        Ok(())
    }

    async fn delete_earlier(&mut self, tier: &BrokerTier, folder: &StateFolder, image: &MetadataImage) {
        self.awaited.take_if(|(_, state)| !has_reliable_ends(&state.checkpoint, image));
        let last = self.last.as_ref();
        let last = last
            .filter(|(id, state)| Some(*id) != self.oldest && has_reliable_ends(&state.checkpoint, image));
        let is_ready = |(_, state): &&(CheckpointId, SavedState)| is_uploaded(&state.checkpoint, image);
        let Some((id, state)) = last.filter(is_ready).or(self.awaited.as_ref().filter(is_ready)) else {
            self.awaited = self.awaited.take().or_else(|| last.cloned());
            return;
        };
        let deleted =
            thalweg_object_store::delete(tier.objects(), folder.before(tier.owner(), *id, state)).await;
        tier.report(DELETING, "", &deleted);
        if deleted.is_ok() {
            self.oldest = Some(*id);
            self.awaited = None;
        }
    }

    /// Lengthens the next pause.
    pub fn count_read(&mut self, bytes: usize) {
        self.read_bytes += bytes;
    }

    /// How long the next export should wait.
    pub fn take_pause(&mut self, tier: &BrokerTier) -> Duration {
        let seconds = std::mem::take(&mut self.read_bytes) / READ_BYTES_PER_SECOND;
        Duration::from_secs(seconds as u64).min(tier.long_interval() * MAX_PAUSED_ROUNDS)
    }
}

/// A topic whose whole state is exported.
pub(crate) fn as_itself(topic: &TopicImage) -> TopicCopy {
    TopicCopy {
        source_name: topic.name.clone(),
        source_id: topic.id,
        name: topic.name.clone(),
        id: topic.id,
        ends: vec![Offset(i64::MAX); topic.partitions.len()],
    }
}

/// Whether the checkpoint has all ends, and no election can have replaced records below them.
fn has_reliable_ends(checkpoint: &Checkpoint, image: &MetadataImage) -> bool {
    all_ends(checkpoint, image, |state, end| end.is_uploaded || end.leader_epoch == state.leader_epoch)
}

/// Whether the store has the records up to the checkpoint's ends.
fn is_uploaded(checkpoint: &Checkpoint, image: &MetadataImage) -> bool {
    all_ends(checkpoint, image, |state, end| {
        end.is_uploaded || state.tier.as_ref().is_some_and(|tier| end.offset <= tier.end)
    })
}

/// Whether each partition that still uploads has an end that meets a condition.
fn all_ends(
    checkpoint: &Checkpoint,
    image: &MetadataImage,
    is_good: impl Fn(&PartitionImage, PartitionEnd) -> bool,
) -> bool {
    checkpoint.uploading().all(|taken| {
        let uploading = image.topic_by_id(taken.id).filter(|topic| is_uploading(topic));
        let partitions = uploading.into_iter().flat_map(|topic| topic.partitions.iter());
        partitions.zip(&taken.ends).all(|(state, end)| end.is_some_and(|end| is_good(state, end)))
    })
}
