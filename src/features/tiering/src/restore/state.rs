//! Lets the features import the saved state of restored topics.

use super::Restore;
use super::topic::{Stage, TopicPlan};
use crate::api_error;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_object_store::offsets_plan::ChosenStates;
use thalweg_object_store::state::{PartsObject, SavedState};
use thalweg_proto::ApiError;
use thalweg_state_transfer::{ChosenReaders, Import, Mode, StateKind, TopicCopy};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{ErrorCode, Offset, PartitionId, Timestamp, TopicId};

/// The kinds that a topic gets after its creation. It needs its deny rules and schemas before.
pub(super) const OF_READERS_AND_WRITERS: [StateKind; 3] =
    [StateKind::Groups, StateKind::Queues, StateKind::DelayedRecords];

/// The kinds that must not be ahead of the restored records.
const PROGRESS: [StateKind; 2] = [StateKind::Queues, StateKind::DelayedRecords];

impl Restore<'_> {
    /// Imports some kinds of state into the topics whose restore is not finished.
    pub(super) async fn import_state(
        &self,
        topics: &[TopicPlan],
        kinds: &[StateKind],
        mode: Mode,
    ) -> Result<(), ApiError> {
        // The cluster's other deny rules return with all topics, also if each was restored by its name before.
        let is_for_all = self.request.all && kinds == [StateKind::DenyRules];
        let is_due = |topic: &&TopicPlan| (is_for_all || topic.stage != Stage::Finished) && !topic.is_own();
        let unfinished = topics.iter().filter(is_due);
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

    /// Says so if the topic's state does not fit its records, or the offsets of its groups.
    pub(super) fn warning_of_state(&self, topic: &TopicPlan) -> Option<String> {
        let newest =
            topic.states.newest.as_ref().filter(|_| topic.stage != Stage::Finished && !topic.is_own())?;
        let has_progress = |object: &PartsObject| PROGRESS.iter().any(|kind| kind.name() == object.kind);
        let is_older = !self.request.newest_offsets && newest.objects.iter().any(has_progress);
        let Some(covered) = &topic.states.covered else {
            let text = "the store lacks records from before each saved state, so its queues run all jobs again, and \
                delayed records that were delivered, but not uploaded, are lost";
            return is_older.then(|| text.to_owned());
        };
        let seconds_before = |later: Timestamp| later.millis_since(covered.checkpoint.taken_at) / 1_000;
        let groups_at = topic.offsets.groups.values().filter_map(|group| group.saved_at).max();
        if let Some(seconds @ 1..) = groups_at.map(seconds_before) {
            return Some(format!(
                "its queues and delayed records were saved {seconds} s before the offsets of its groups, which do not \
                 write their later delayed records again; --offsets-before chooses earlier offsets"
            ));
        }
        (is_older && covered.objects != newest.objects).then(|| {
            format!(
                "the store lacks later records, so its queues and delayed records go back by {} s: jobs run again, and \
                 records that were delayed since then are lost",
                seconds_before(newest.checkpoint.taken_at)
            )
        })
    }

    /// The state from which a topic gets one kind, and how far its offsets are valid there.
    fn source_of<'a>(
        &self,
        topic: &'a TopicPlan,
        kind: StateKind,
    ) -> Option<(&'a Arc<SavedState>, TopicCopy)> {
        let ChosenStates { newest, covered, .. } = &topic.states;
        let safe = if PROGRESS.contains(&kind) && !self.request.newest_offsets { covered } else { newest };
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
                let message = format!("{error}; bring it back, or delete it and allow missing objects");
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
