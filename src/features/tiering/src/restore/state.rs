//! Lets the features import the saved state of restored topics.

use super::Restore;
use super::queues::RestoredQueues;
use super::topic::{Stage, TopicPlan};
use crate::saved_state::{StateImport, StateTarget};
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_object_store::Manifest;
use thalweg_object_store::state::PartsObject;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{
    ChosenReaders, Import, Mode, Requester, RestoredSchemas, StateKind, StoredCut, TopicCopy,
};
use thalweg_types::Timestamp;

/// The time limit for checking or restoring the schemas.
const SCHEMAS_TIME: Duration = Duration::from_secs(120);

/// The kinds that must not be ahead of the restored records. A topic gets them after its creation.
pub(super) const PROGRESS: [StateKind; 2] = [StateKind::Queues, StateKind::DelayedRecords];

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
        let readers = RestoredQueues { restore: self, topics };
        let import = self.state_import(topics, is_for_all, &readers, mode);
        for kind in kinds {
            import.run(*kind).await?;
        }
        Ok(())
    }

    /// `is_for_all`: the topics whose restore is finished get the state too.
    pub(super) fn state_import<'a>(
        &'a self,
        topics: &'a [TopicPlan],
        is_for_all: bool,
        readers: &'a dyn ChosenReaders,
        mode: Mode,
    ) -> StateImport<'a> {
        let is_due = |topic: &&TopicPlan| (is_for_all || topic.stage != Stage::Finished) && !topic.is_own();
        StateImport {
            tiering: self.tiering,
            tier: self.tier,
            targets: topics.iter().filter(is_due).map(TopicPlan::target).collect(),
            readers,
            mode,
            is_whole: self.request.all,
            takes_newest: self.request.newest_offsets,
            skips_conflicts: false,
        }
    }

    /// Imports the state that the old clusters have saved before their uploads, which is that of their registries.
    pub(super) async fn import_stored(
        &self,
        topics: &[TopicPlan],
        mode: Mode,
    ) -> Result<RestoredSchemas, ApiError> {
        let mut sources: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for topic in topics.iter().filter(|topic| !topic.is_own()) {
            let names = sources.entry(topic.source.owner.clone()).or_default();
            if topic.stage == Stage::Planned {
                names.push(topic.source.saved.name.to_string());
            }
        }
        let is_left_out = self.request.without_schemas;
        let cut = StoredCut { tier: self.tier, topics: &sources, is_left_out };
        // A restore without schemas goes on if no coordinator runs, so it does not wait long for one.
        let caller =
            if is_left_out { self.caller.clone() } else { self.caller.clone().with_timeout(SCHEMAS_TIME) };
        let requester = Requester::new(caller);
        let import = Import { requester: Some(&requester), ..Import::of(&[], mode) };
        self.tiering.states.transfer_stored(cut, import).await?;
        Ok(requester.schemas.into_inner().unwrap_or_default())
    }

    /// Whether the topic gets queues or delayed records, and these may be older than the newest state.
    pub(super) fn progress_may_go_back(&self, topic: &TopicPlan) -> bool {
        if topic.stage == Stage::Finished || topic.is_own() || self.request.newest_offsets {
            return false;
        }
        let has_progress = |object: &PartsObject| PROGRESS.iter().any(|kind| kind.name() == object.kind);
        topic.states.newest.as_ref().is_some_and(|newest| newest.objects.iter().any(has_progress))
    }

    /// Says so if the topic's covered state does not fit its records, or the offsets of its groups.
    pub(super) fn warning_of_state(&self, topic: &TopicPlan) -> Option<String> {
        if topic.stage == Stage::Finished || topic.is_own() {
            return None;
        }
        let newest = topic.states.newest.as_ref()?;
        let covered = topic.states.covered.as_ref()?;
        let seconds_before = |later: Timestamp| later.millis_since(covered.checkpoint.taken_at) / 1_000;
        let groups_at = topic.offsets.groups.values().filter_map(|group| group.saved_at).max();
        if let Some(seconds @ 1..) = groups_at.map(seconds_before) {
            return Some(format!(
                "its queues and delayed records were saved {seconds} s before the offsets of its groups, which do not \
                 write their later delayed records again; --offsets-before chooses earlier offsets"
            ));
        }
        (self.progress_may_go_back(topic) && covered.objects != newest.objects).then(|| {
            format!(
                "the store lacks later records, so its queues and delayed records go back by {} s: jobs run again, and \
                 records that were delayed since then are lost",
                seconds_before(newest.checkpoint.taken_at)
            )
        })
    }

    /// Tells the features that the topics have got their saved state.
    pub(super) async fn end_import(&self, topics: &[TopicPlan]) -> Result<(), ApiError> {
        let unfinished = topics.iter().filter(|topic| topic.stage != Stage::Finished && !topic.is_own());
        self.tiering.states.end_import(&Vec::from_iter(unfinished.map(|topic| topic.target().topic))).await
    }
}

impl TopicPlan {
    pub(super) fn target(&self) -> StateTarget<'_> {
        let topic = TopicCopy {
            source_name: self.source.saved.name.clone(),
            source_id: self.source.id,
            name: self.name.clone(),
            id: self.id,
            ends: self.manifests.iter().map(Manifest::end).take(self.partition_count).collect(),
        };
        StateTarget { owner: &self.source.owner, states: &self.states, topic }
    }
}
