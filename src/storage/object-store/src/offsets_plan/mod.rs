//! Chooses the offsets at which the groups of restored topics continue (design/tiering.md).
//!
//! Each group gets its offsets from the newest [`Checkpoint`] that the store covers in all topics, because
//! any topic can hold the group's output.

mod coverage;
mod search;
mod states;
#[cfg(test)]
mod tests;

pub use states::{ChosenStates, choose_states};

use crate::checkpoint::{self, Checkpoint, CheckpointId};
use crate::topics::{self, SavedOffset, SavedTopic};
use crate::{Manifest, TierError, TierReader};
use coverage::Coverage;
use object_store::ObjectStore;
use search::Search;
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::{Timestamp, TopicId, TopicName};

/// A topic whose groups are restored.
#[derive(Debug, Clone, Copy)]
pub struct SourceTopic<'a> {
    /// Its id in the cluster that has saved it.
    pub id: TopicId,
    /// Its description.
    pub saved: &'a SavedTopic,
    /// The restored records of each partition.
    pub manifests: &'a [Manifest],
}

/// An operator's choice of other offsets than the safe and newest ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Choice {
    /// Takes the newest offsets, even if the store lacks output that belongs to them.
    pub is_newest: bool,
    /// Ignores what was saved at this time or later.
    pub before: Option<Timestamp>,
}

/// The result of [`plan`].
#[derive(Debug, Clone, Default)]
pub struct OffsetsPlan {
    /// The offsets of each source, in the same order.
    pub topics: Vec<TopicOffsets>,
    /// The topics whose last records the store lacks, so that groups get earlier offsets.
    pub lagging_topics: BTreeSet<TopicName>,
    /// The topics that did not upload their new records. Groups can be ahead of their output there.
    pub unsaved_topics: BTreeSet<TopicName>,
}

/// The planned offsets in one topic.
#[derive(Debug, Clone, Default)]
pub struct TopicOffsets {
    /// The groups, by their ids.
    pub groups: BTreeMap<String, PlannedGroup>,
    /// Whether the groups can be ahead of their output: no checkpoint has the topic, or the operator has
    /// chosen the newest offsets.
    pub is_unchecked: bool,
    /// Whether the store has no offsets from before [`Choice::before`], so that the groups begin at the first record.
    pub lacks_earlier_offsets: bool,
    /// The groups that had offsets at the planned time, and lost them later. They do not return.
    pub deleted_groups: BTreeSet<String>,
}

/// The planned offsets of one group in one topic.
#[derive(Debug, Clone, Default)]
pub struct PlannedGroup {
    /// An offset for every partition, so that `auto.offset.reset` never applies.
    pub offsets: Vec<SavedOffset>,
    /// The number of partitions in which the group had read records that are not restored.
    pub partitions_ahead: u32,
    /// The number of offsets that the group is known to read again.
    pub repeated: u64,
    /// The time of the checkpoint. `None` if no checkpoint was used.
    pub saved_at: Option<Timestamp>,
    /// The newest saved filter, if the group goes back to offsets that it had with another one.
    pub later_filter: Option<String>,
    /// Whether the group begins again, and may have read its first records with a filter that no checkpoint has.
    pub lacks_earlier_filter: bool,
}

impl PlannedGroup {
    /// The filter with which the group resumes.
    pub fn filter(&self) -> &str {
        topics::filter_of(&self.offsets).unwrap_or_default()
    }

    /// Replaces that filter.
    pub fn set_filter(&mut self, filter: &str) {
        if let Some(first) = self.offsets.first_mut() {
            filter.clone_into(&mut first.filter);
        }
    }
}

/// Plans the offsets for topics in the folder `owner`. Changes nothing, and holds one checkpoint in memory
/// at a time.
pub async fn plan(
    store: &dyn ObjectStore,
    reader: &TierReader,
    owner: &str,
    sources: &[SourceTopic<'_>],
    choice: Choice,
) -> Result<OffsetsPlan, TierError> {
    let mut searches = Vec::from_iter(sources.iter().map(|source| Search::new(*source, choice)));
    let mut coverage = Coverage::new(store, reader, owner, sources);
    let mut plan = OffsetsPlan::default();
    let ids = kept_checkpoints(store, owner).await?;
    for (age, id) in ids.into_iter().enumerate() {
        if searches.iter().all(Search::is_done) {
            break;
        }
        let loaded = match Checkpoint::load(store, owner, id).await {
            // An old one may be archived. Without it, groups only repeat more.
            Err(TierError::Refused(_)) if age > 0 => None,
            loaded => loaded?,
        };
        let Some(checkpoint) = loaded else {
            tracing::warn!(key = %id.key(owner), "a checkpoint cannot be read; earlier offsets are used");
            continue;
        };
        coverage.note(id.series, &checkpoint);
        let is_too_late = choice.before.is_some_and(|before| checkpoint.taken_at >= before);
        let topics = BTreeMap::from_iter(checkpoint.topics.iter().map(|topic| (topic.id, topic)));
        let filters = checkpoint.all_filters();
        let mut open = Vec::new();
        let mut is_newest_of_a_source = false;
        for search in &mut searches {
            let Some(topic) = topics.get(&search.topic_id()) else {
                search.confirm_filters(&filters);
                continue;
            };
            if is_too_late {
                search.add_later(&topic.groups, &filters);
                continue;
            }
            is_newest_of_a_source |= !search.has_checkpoint();
            if checkpoint.has_stale_descriptions && !search.has_checkpoint() {
                search.ignore_description();
            }
            search.add_newest(&topic.groups, &filters, id.is_partial);
            if !choice.is_newest && !search.is_done() {
                open.push((search, &topic.groups));
            }
        }
        if is_newest_of_a_source {
            plan.unsaved_topics.extend(checkpoint.unsaved_topics.iter().cloned());
        }
        if open.is_empty() {
            continue;
        }
        let lagging = coverage.lagging_topics(id.series, &checkpoint).await?;
        if lagging.is_empty() {
            for (search, groups) in open {
                search.add_covered(groups, id.is_partial, checkpoint.taken_at);
                search.confirm_filters(&filters);
            }
        }
        plan.lagging_topics.extend(lagging);
    }
    for search in searches {
        let mut initial = BTreeMap::new();
        if search.needs_initial() {
            initial = topics::load_initial_offsets(store, owner, search.topic_id()).await?;
        }
        plan.topics.push(search.finish(&initial));
    }
    share_earlier_filters(&mut plan.topics);
    Ok(plan)
}

/// A group has one filter for all its topics. If it goes back to an earlier one in any topic, it does so in all.
fn share_earlier_filters(topics: &mut [TopicOffsets]) {
    let mut going_back = Vec::from_iter(topics.iter().flat_map(|topic| &topic.groups));
    going_back.retain(|(_, group)| group.later_filter.is_some());
    // The last one counts. That is a topic in which the group repeats records from a checkpoint on, if there is one.
    going_back.sort_by_key(|(_, group)| (group.repeated > 0, group.saved_at.is_some()));
    let mut filters = BTreeMap::new();
    for (id, group) in going_back {
        filters.insert(id.clone(), (group.filter().to_owned(), group.later_filter.clone()));
    }
    for (id, group) in topics.iter_mut().flat_map(|topic| &mut topic.groups) {
        if let Some((filter, later)) = filters.get(id) {
            group.set_filter(filter);
            group.later_filter.clone_from(later);
        }
    }
}

/// The checkpoints that thinning keeps, the newest first. A store that refuses deletions has many more.
async fn kept_checkpoints(store: &dyn ObjectStore, owner: &str) -> Result<Vec<CheckpointId>, TierError> {
    let mut ids = checkpoint::list(store, owner).await?;
    for series in BTreeSet::from_iter(ids.iter().map(|id| id.series)) {
        let superfluous = BTreeSet::from_iter(checkpoint::superfluous(&ids, series));
        ids.retain(|id| !superfluous.contains(id));
    }
    Ok(ids)
}
