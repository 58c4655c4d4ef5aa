//! Compares the planned offsets and filters with the groups and queues that this cluster has.

use super::Restore;
use super::topic::{Stage, TopicPlan};
use crate::offsets::{self, LiveOffsets};
use crate::saved_state::shown_filter;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;

impl Restore<'_> {
    /// A group in a shard that cannot be read counts as new. The import checks it again, and reports the failure.
    pub(super) async fn compare_groups(&self, image: &Arc<MetadataImage>, topics: &mut [TopicPlan]) {
        let with_groups = Vec::from_iter(topics.iter_mut().filter(|topic| !topic.offsets.groups.is_empty()));
        if with_groups.is_empty() {
            return;
        }
        self.progress.begin("reading the offsets of groups", 0);
        // A filter applies to all topics of its group. Those that still wait for their offsets do not count.
        let is_in_use = |topic: &TopicImage| !topic.internal && !topic.awaits_restored_offsets();
        let mut present = LiveOffsets::export(self.tiering, image, is_in_use).await;
        for topic in with_groups {
            if topic.stage == Stage::Finished {
                let readers = present.topics.remove(&topic.id).unwrap_or_default();
                self.skip_started_groups(topic, readers.into_keys());
            } else if topic.stage == Stage::Planned {
                let conflicts = offsets::conflicts(self.tiering, topic.target().topic, &topic.offsets).await;
                topic.refusals.extend(conflicts);
            }
            compare_filters(topic, &present.filters);
        }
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
}

/// A filter of this cluster is newer than a saved one. Names each group that does not get its newest saved filter.
fn compare_filters(topic: &mut TopicPlan, filters: &BTreeMap<String, String>) {
    for (id, planned) in &mut topic.offsets.groups {
        let saved = shown_filter(planned.filter());
        match filters.get(id).filter(|present| *present != planned.filter()) {
            Some(present) if present.is_empty() => {
                let message = format!(
                    "the group {id} was saved with {saved}, and reads other topics here without one; give it a \
                     filter with `thalweg group configure`, or delete it"
                );
                topic.refusals.push(ApiError::new(ErrorCode::PolicyViolation, message));
            }
            Some(present) => {
                planned.set_filter(present);
                topic.warnings.push(format!(
                    "the group {id} keeps {}; it was saved with {saved}",
                    shown_filter(present)
                ));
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
