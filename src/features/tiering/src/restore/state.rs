//! Lets the features import the saved state of restored topics.

use super::Restore;
use super::plan::RestorePlan;
use super::queues::RestoredQueues;
use super::topic::{Stage, TopicPlan};
use crate::saved_state::{StateImport, StateTarget};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thalweg_object_store::Manifest;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{
    ChosenReaders, Import, Mode, Requester, RestoredSchemas, StateKind, StoredCut, TopicCopy,
};
use thalweg_types::{ErrorCode, TopicId};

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
        let readers = RestoredQueues::new(self, topics);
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

    /// Compares the time of each topic's state with that of its records and its groups, and with the requested one.
    /// `with_progress` has the topics that have queues or delayed records.
    pub(super) fn check_state_times(&self, plan: &mut RestorePlan, with_progress: &BTreeSet<TopicId>) {
        if self.request.newest_offsets {
            return;
        }
        let mut begins_again = false;
        for topic in plan.topics.iter_mut().filter(|topic| topic.stage != Stage::Finished && !topic.is_own())
        {
            let has_progress = with_progress.contains(&topic.id);
            begins_again |= has_progress && topic.states.covered.is_none();
            let Some(oldest) = self.too_late_state(topic) else {
                if has_progress {
                    topic.warnings.extend(self.warning_of_state(topic));
                }
                continue;
            };
            let lack = format!(
                "the store has no queues and delayed records from before --offsets-before; the oldest usable ones are \
                 from {oldest}"
            );
            if !has_progress {
                plan.not_restored.push(format!(
                    "the queues and delayed records of {} that were removed before {oldest}, if it had any",
                    topic.name
                ));
            } else if self.may_skip_records {
                topic.warnings.push(lack);
            } else {
                let message = format!(
                    "{lack}. Choose a later time, or restore a backup; or pass --allow-missing to move only the groups \
                     back that far"
                );
                topic.refusals.push(ApiError::new(ErrorCode::PolicyViolation, message));
            }
        }
        if begins_again {
            let text = "the store lacks records from before each saved state, so queues run all jobs again, and \
                delayed records that were delivered, but not uploaded, are lost";
            plan.warnings.push(text.to_owned());
        }
    }

    /// The time of the topic's state as RFC 3339, if it is not before the requested time.
    fn too_late_state(&self, topic: &TopicPlan) -> Option<String> {
        let before = self.request.offsets_before_ms?;
        let state = topic.states.covered.as_ref().or(topic.states.newest.as_ref())?;
        let millis = state.checkpoint.taken_at.as_millis();
        if millis < before {
            return None;
        }
        Some(
            jiff::Timestamp::from_millisecond(millis)
                .map_or_else(|_| millis.to_string(), |time| time.to_string()),
        )
    }

    /// Says so if the topic's covered state is older than its newest one, or than the offsets of its groups.
    fn warning_of_state(&self, topic: &TopicPlan) -> Option<String> {
        let newest = topic.states.newest.as_ref()?;
        let covered = topic.states.covered.as_ref()?;
        if covered.objects != newest.objects {
            let cause = if self.request.offsets_before_ms.is_some() {
                ""
            } else {
                "the store lacks later records, so "
            };
            return Some(format!(
                "{cause}its queues and delayed records go back by {} s: jobs run again, and records that were delayed \
                 since then are lost",
                newest.checkpoint.taken_at.millis_since(covered.checkpoint.taken_at) / 1_000
            ));
        }
        // The state has not changed up to the newest one, so only offsets from after that can be ahead of it.
        let groups_at = topic.offsets.groups.values().filter_map(|group| group.saved_at).max()?;
        let seconds = groups_at.millis_since(newest.checkpoint.taken_at) / 1_000;
        (seconds > 0).then(|| {
            format!(
                "its queues and delayed records were saved {seconds} s before the offsets of its groups, which do not \
                 write their later delayed records again; --offsets-before chooses earlier offsets"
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
