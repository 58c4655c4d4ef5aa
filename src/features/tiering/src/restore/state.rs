//! Lets the features import the saved state of restored topics.

use super::Restore;
use super::topic::{Stage, TopicPlan};
use crate::api_error;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_object_store::offsets_plan::ChosenStates;
use thalweg_object_store::state::SavedState;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{ChosenReaders, Import, Mode, StateKind, TopicCopy};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicId};

/// The kinds that a topic gets after its creation. It needs its deny rules and schemas before.
pub(super) const OF_READERS_AND_WRITERS: [StateKind; 3] =
    [StateKind::Groups, StateKind::Queues, StateKind::DelayedRecords];

impl Restore<'_> {
    /// Imports some kinds of state into the topics whose restore is not finished.
    pub(super) async fn import_state(
        &self,
        topics: &[TopicPlan],
        kinds: &[StateKind],
        mode: Mode,
    ) -> Result<(), ApiError> {
        let unfinished = topics.iter().filter(|topic| topic.stage != Stage::Finished && !topic.is_own());
        let readers = Readers { restore: self, topics: unfinished.map(|topic| (topic.id, topic)).collect() };
        for kind in kinds {
            let mut by_state: Vec<(&str, &Arc<SavedState>, Vec<TopicCopy>)> = Vec::new();
            for topic in readers.topics.values() {
                let Some((state, copy)) = self.source_of(topic, *kind) else { continue };
                match by_state.iter_mut().find(|(_, other, _)| Arc::ptr_eq(other, state)) {
                    Some((_, _, copies)) => copies.push(copy),
                    None => by_state.push((&topic.source.owner, state, vec![copy])),
                }
            }
            for (owner, state, copies) in by_state {
                let import =
                    Import { topics: &copies, mode, is_whole: self.request.all, readers: Some(&readers) };
                self.import_kind(owner, state, *kind, import).await?;
            }
        }
        Ok(())
    }

    /// The state from which a topic gets one kind, and how far its offsets are valid there.
    fn source_of<'a>(
        &self,
        topic: &'a TopicPlan,
        kind: StateKind,
    ) -> Option<(&'a Arc<SavedState>, TopicCopy)> {
        let ChosenStates { newest, covered } = &topic.states;
        let is_progress = matches!(kind, StateKind::Queues | StateKind::DelayedRecords);
        let safe = if is_progress && !self.request.newest_offsets { covered } else { newest };
        // The store may lack the output of any finished job, unless it covers the state.
        let ends = topic
            .manifests
            .iter()
            .map(|manifest| if safe.is_some() { manifest.end() } else { manifest.start() });
        let copy = TopicCopy {
            source_name: topic.source.saved.name.clone(),
            source_id: topic.source.id,
            name: topic.name.clone(),
            id: topic.id,
            ends: ends.take(topic.partition_count).collect(),
        };
        Some((safe.as_ref().or(newest.as_ref())?, copy))
    }

    async fn import_kind(
        &self,
        owner: &str,
        state: &SavedState,
        kind: StateKind,
        import: Import<'_>,
    ) -> Result<(), ApiError> {
        for object in state.objects.iter().filter(|object| object.kind == kind.name()) {
            let parts = object.load(self.tier.objects(), owner).await.map_err(|error| {
                if !error.is_loss() {
                    return api_error(error);
                }
                let message =
                    format!("{error}; bring it back, or delete it to use an earlier state of the topics");
                ApiError::new(ErrorCode::StorageError, message)
            })?;
            for part in parts {
                self.tiering.states.of(kind).import(part, import).await?;
            }
        }
        Ok(())
    }
}

struct Readers<'a> {
    restore: &'a Restore<'a>,
    topics: BTreeMap<TopicId, &'a TopicPlan>,
}

impl ChosenReaders for Readers<'_> {
    fn offset_of_group(&self, id: &str, topic: &TopicCopy, partition: PartitionId) -> Option<Offset> {
        let planned = &self.topics.get(&topic.id)?.offsets.groups.get(id)?.offsets;
        planned.iter().find(|saved| saved.partition == partition.get()).map(|saved| Offset(saved.offset))
    }

    fn has_queue(&self, id: &str) -> Result<bool, ApiError> {
        let Restore { caller, request, .. } = self.restore;
        if request.skip_denied_groups {
            return Ok(caller.access.may(Operation::Read, Resource::group(id)));
        }
        let checked =
            caller.access.check_unnamed(Operation::Read, Resource::group(id), "a queue of the topic");
        checked.map(|()| true).map_err(|error| error.with_field("skip_denied_groups"))
    }
}
