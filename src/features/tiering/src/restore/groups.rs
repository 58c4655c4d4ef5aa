//! Compares the planned offsets and filters with the groups and queues that this cluster has.

use super::Restore;
use super::plan::RestorePlan;
use super::queues::{had_group, later_group};
use super::topic::{Stage, TopicPlan};
use crate::offsets::{self, LiveOffsets};
use crate::saved_state::shown_filter;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

/// The most deleted groups that are named for a topic.
const MAX_NAMED_GROUPS: usize = 20;

impl Restore<'_> {
    /// A group in a shard that cannot be read counts as new. The import checks it again, and reports the failure.
    pub(super) async fn compare_groups(&self, image: &Arc<MetadataImage>, plan: &mut RestorePlan) {
        plan.not_restored.extend(plan.topics.iter().filter_map(|topic| self.deleted_groups(topic)));
        let with_groups =
            Vec::from_iter(plan.topics.iter_mut().filter(|topic| !topic.offsets.groups.is_empty()));
        if with_groups.is_empty() {
            return;
        }
        self.progress.begin("reading the offsets of groups", 0);
        // A filter applies to all topics of its group. Those that still wait for their offsets do not count.
        let is_in_use = |topic: &TopicImage| !topic.internal && !topic.awaits_restored_offsets();
        let mut present = LiveOffsets::export(self.tiering, image, is_in_use).await;
        let mut later_groups = BTreeSet::new();
        for topic in with_groups {
            if topic.stage == Stage::Finished {
                let readers = present.topics.remove(&topic.id).unwrap_or_default();
                self.skip_started_groups(topic, readers.into_keys());
                later_groups.extend(self.skip_later_groups(topic).await);
            } else if topic.stage == Stage::Planned {
                let conflicts = offsets::conflicts(self.tiering, topic.target().topic, &topic.offsets).await;
                topic.refusals.extend(conflicts.into_values());
            }
            self.compare_filters(topic, &present);
        }
        plan.not_restored.extend(later_groups.iter().map(|id| later_group(id)));
    }

    /// Names the groups whose offsets in the topic were deleted after the restored time.
    fn deleted_groups(&self, topic: &TopicPlan) -> Option<String> {
        let deleted = &topic.offsets.deleted_groups;
        if deleted.is_empty() || topic.stage == Stage::Finished {
            return None;
        }
        let visible =
            deleted.iter().filter(|id| self.caller.access.may(Operation::Read, Resource::group(id)));
        let mut names = Vec::from_iter(visible.take(MAX_NAMED_GROUPS).cloned());
        if names.len() < deleted.len() {
            names.push(format!("{} unnamed", deleted.len() - names.len()));
        }
        Some(format!(
            "the offsets in {} of groups that were deleted after the restored time (--offsets-before chooses a time \
             before that): {}",
            topic.name,
            names.join(", ")
        ))
    }

    /// Leaves out the groups in whose place an earlier run has restored a queue, and returns their ids.
    async fn skip_later_groups(&self, topic: &mut TopicPlan) -> Vec<String> {
        if topic.is_own() {
            return Vec::new();
        }
        let conflicts = offsets::conflicts(self.tiering, topic.target().topic, &topic.offsets).await;
        let later = Vec::from_iter(conflicts.into_keys().filter(|id| !had_group(topic, id)));
        topic.offsets.groups.retain(|id, _| !later.contains(id));
        later
    }

    /// Leaves out the groups that have offsets in a topic that is in use.
    fn skip_started_groups(&self, topic: &mut TopicPlan, readers: impl Iterator<Item = String>) {
        let started = BTreeSet::from_iter(readers.filter(|group| topic.offsets.groups.contains_key(group)));
        topic.offsets.groups.retain(|group, _| !started.contains(group));
        if self.request.offsets_before_ms.is_some() && !started.is_empty() {
            let started = Vec::from_iter(started).join(", ");
            topic.warnings.push(format!(
                "the groups {started} keep their offsets; to replace them, first run `thalweg group delete-offsets`"
            ));
        }
    }

    /// A group keeps a filter that it has in this cluster. Unless an operator has chosen that filter before the group
    /// has read anything, a group that can skip records needs consent.
    fn compare_filters(&self, topic: &mut TopicPlan, present: &LiveOffsets) {
        let refusal = |message: String| ApiError::new(ErrorCode::PolicyViolation, message);
        for (id, planned) in &mut topic.offsets.groups {
            let saved = shown_filter(planned.filter());
            let is_chosen = present.unstarted.contains_key(id);
            let needs_consent = !is_chosen && !self.may_skip_records;
            let own = present.filters.get(id).map(|filter| filter.text.as_str());
            match own.filter(|own| *own != planned.filter()) {
                Some("") => topic.refusals.push(refusal(format!(
                    "the group {id} was saved with {saved}, and reads other topics here without one; give it a \
                     filter with `thalweg group configure`, or delete it"
                ))),
                Some(own) if needs_consent => topic.refusals.push(refusal(format!(
                    "the group {id} was saved with {saved}, and reads other topics here with {}; delete it, or give \
                     it the saved one with `thalweg group configure`, which then applies to those topics too; or pass \
                     --allow-missing to keep its present filter",
                    shown_filter(own)
                ))),
                Some(own) => {
                    planned.set_filter(own);
                    topic.warnings.push(format!("the group {id} keeps {}; it was saved with {saved}", shown_filter(own)));
                }
                None if planned.lacks_earlier_filter => {
                    let lack = format!(
                        "the group {id} begins again with {saved}, which can skip records that it has read with an \
                         earlier one"
                    );
                    if needs_consent {
                        topic.refusals.push(refusal(format!(
                            "{lack}; first choose its filter with `thalweg group configure`, or pass --allow-missing \
                             or --newest-offsets"
                        )));
                    } else {
                        topic.warnings.push(lack);
                    }
                }
                None => {
                    if let Some(later) = &planned.later_filter {
                        topic.warnings.push(format!(
                            "the group {id} goes back to {saved}, so that it reads the same records again; it had {} \
                             later, which you can set with `thalweg group configure`",
                            shown_filter(later)
                        ));
                    }
                }
            }
        }
    }
}
