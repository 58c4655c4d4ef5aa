//! Compares the planned offsets and filters with the groups and queues that this cluster has.

use super::Restore;
use super::topic::{Stage, TopicPlan};
use crate::offsets::{self, LiveOffsets};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_metadata::{MetadataImage, TopicImage};

impl Restore<'_> {
    /// A group in a shard that cannot be read counts as new. The import checks it again, and reports the failure.
    pub(super) async fn compare_groups(&self, image: &Arc<MetadataImage>, topics: &mut [TopicPlan]) {
        let with_groups = Vec::from_iter(topics.iter_mut().filter(|topic| !topic.offsets.groups.is_empty()));
        if with_groups.is_empty() {
            return;
        }
        self.progress.begin("reading the offsets of groups", 0);
        let ids = BTreeSet::from_iter(with_groups.iter().map(|topic| topic.id));
        let is_restored = |topic: &TopicImage| ids.contains(&topic.id);
        let mut present = LiveOffsets::export(self.tiering, image, is_restored).await;
        for topic in with_groups {
            if topic.stage == Stage::Finished {
                let readers = present.topics.remove(&topic.id).unwrap_or_default();
                self.skip_started_groups(topic, readers.into_keys());
            } else if topic.stage == Stage::Planned {
                let conflicts = offsets::conflicts(self.tiering, topic.target().topic, &topic.offsets).await;
                topic.refusals.extend(conflicts);
            }
            keep_present_filters(topic, &present.filters);
        }
    }

    /// Leaves out the groups that have offsets in a topic that is in use.
    fn skip_started_groups(&self, topic: &mut TopicPlan, readers: impl Iterator<Item = String>) {
        let started = BTreeSet::from_iter(readers.filter(|group| topic.offsets.groups.contains_key(group)));
        topic.offsets.groups.retain(|group, _| !started.contains(group));
        if self.request.offsets_before_ms.is_some() && !started.is_empty() {
            topic.warnings.push(format!(
                "the groups {started:?} keep their offsets; to replace them, first run `thalweg group delete-offsets`"
            ));
        }
    }
}

/// A filter of this cluster is newer than a saved one. Names each group that does not get its newest saved filter.
fn keep_present_filters(topic: &mut TopicPlan, filters: &BTreeMap<String, String>) {
    for (id, planned) in &mut topic.offsets.groups {
        let saved = planned.filter().to_owned();
        if let Some(present) = filters.get(id).filter(|present| **present != saved) {
            planned.set_filter(present);
            topic
                .warnings
                .push(format!("the group {id:?} keeps its filter {present:?}; it was saved with {saved:?}"));
        } else if let Some(later) = &planned.later_filter {
            topic.warnings.push(format!(
                "the group {id:?} goes back to its filter {saved:?}, so that it reads the same records again; \
                 it was changed to {later:?} later, which `thalweg group configure` repeats"
            ));
        }
    }
}
