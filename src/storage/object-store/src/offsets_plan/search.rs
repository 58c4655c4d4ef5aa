//! [`Search`]: collects the offsets of one topic's groups from checkpoints. It has no I/O.

use super::coverage::StoredRecords;
use super::{Choice, PlannedGroup, SourceTopic, TopicOffsets};
use crate::Manifest;
use crate::checkpoint::GroupFilter;
use crate::topics::{SavedGroups, SavedOffset, filter_of};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::{LeaderEpoch, Timestamp, TopicId};

/// The filters of all groups in a checkpoint, by their ids.
type Filters = BTreeMap<String, GroupFilter>;

/// The search for one topic. It gets the checkpoints with the topic, the newest first.
pub(super) struct Search<'a> {
    source: SourceTopic<'a>,
    choice: Choice,
    has_checkpoint: bool,
    /// Whether the description is older than the newest checkpoint.
    is_description_stale: bool,
    /// The groups to restore, with their last saved offsets.
    newest: SavedGroups,
    /// Whether a whole checkpoint was seen. Groups that only earlier ones have were deleted.
    has_all_newest: bool,
    /// The offsets from covered checkpoints, and the time of each.
    covered: BTreeMap<String, (Vec<SavedOffset>, Timestamp)>,
    /// Whether a whole checkpoint was covered. Groups that it lacks began later.
    has_all_covered: bool,
    /// The groups that only covered checkpoints have.
    deleted: BTreeSet<String>,
    /// The filter of each group in its earliest checkpoint so far, even if it had not read this topic then.
    first_filters: Filters,
    /// The last filter of each group in the checkpoints after [`Choice::before`].
    later_filters: BTreeMap<String, String>,
}

impl<'a> Search<'a> {
    pub fn new(source: SourceTopic<'a>, choice: Choice) -> Search<'a> {
        Search {
            source,
            choice,
            has_checkpoint: false,
            is_description_stale: false,
            newest: if choice.before.is_none() { source.saved.groups.clone() } else { SavedGroups::new() },
            has_all_newest: false,
            covered: BTreeMap::new(),
            has_all_covered: false,
            deleted: BTreeSet::new(),
            first_filters: BTreeMap::new(),
            later_filters: BTreeMap::new(),
        }
    }

    pub fn topic_id(&self) -> TopicId {
        self.source.id
    }

    pub fn has_checkpoint(&self) -> bool {
        self.has_checkpoint
    }

    /// Whether the result depends on the offsets with which the topic was restored before.
    pub fn needs_initial(&self) -> bool {
        !self.has_all_newest || self.lacks_groups()
    }

    /// Whether a group has no offsets from a covered checkpoint.
    fn lacks_groups(&self) -> bool {
        self.covered.len() < self.newest.len()
    }

    /// Whether earlier checkpoints cannot change the result.
    pub fn is_done(&self) -> bool {
        // Only a covered checkpoint shows which groups were deleted after it.
        let has_each_group = !self.covered.is_empty() && !self.lacks_groups();
        self.has_all_newest && (self.choice.is_newest || self.has_all_covered || has_each_group)
    }

    /// Forgets the offsets of the description. Call this before the first checkpoint is added.
    pub fn ignore_description(&mut self) {
        self.is_description_stale = true;
        self.newest.clear();
    }

    /// Adds the filters of a checkpoint after [`Choice::before`].
    pub fn add_later(&mut self, groups: &SavedGroups, filters: &Filters) {
        self.note_first_filters(filters);
        for (group, offsets) in groups {
            if let Some(filter) = filter_of(offsets) {
                self.later_filters.entry(group.clone()).or_insert_with(|| filter.to_owned());
            }
        }
    }

    /// Adds the groups of any other checkpoint.
    pub fn add_newest(&mut self, groups: &SavedGroups, filters: &Filters, is_partial: bool) {
        self.add_missing_groups(groups);
        // The search for another topic can go back further, to a deleted group with the same id.
        if !self.is_done() {
            self.note_first_filters(filters);
        }
        self.has_checkpoint = true;
        self.has_all_newest |= !is_partial;
    }

    fn note_first_filters(&mut self, filters: &Filters) {
        for group in self.newest.keys().chain(self.source.saved.groups.keys()) {
            if let Some(filter) = filters.get(group) {
                self.first_filters.insert(group.clone(), filter.clone());
            }
        }
    }

    /// Adds the filters of a checkpoint that is covered, or older than the topic. A change before it does not matter,
    /// because no group reads records again that it had read by then.
    pub fn confirm_filters(&mut self, filters: &Filters) {
        for (group, first) in &mut self.first_filters {
            if filters.get(group).is_some_and(|earlier| earlier.text == first.text) {
                first.is_changed = false;
            }
        }
    }

    fn add_missing_groups(&mut self, groups: &SavedGroups) {
        if self.has_all_newest {
            return;
        }
        for (group, offsets) in groups {
            self.newest.entry(group.clone()).or_insert_with(|| offsets.clone());
        }
    }

    /// Adds the groups of a checkpoint that the store covers.
    pub fn add_covered(&mut self, groups: &SavedGroups, is_partial: bool, taken_at: Timestamp) {
        for (group, offsets) in groups {
            if self.newest.contains_key(group) {
                self.covered.entry(group.clone()).or_insert_with(|| (offsets.clone(), taken_at));
            } else {
                self.deleted.insert(group.clone());
            }
        }
        self.has_all_covered = !is_partial;
    }

    /// The result. A group without a covered checkpoint gets its `initial` offsets, or else the first record.
    pub fn finish(mut self, initial: &SavedGroups) -> TopicOffsets {
        self.add_missing_groups(initial);
        // With `Choice::before`, groups that began later start at the first record.
        if self.choice.before.is_some() || !self.is_description_stale || !self.has_all_newest {
            for group in self.source.saved.groups.keys() {
                self.newest.entry(group.clone()).or_default();
            }
        }
        let lacks_offsets = !self.has_checkpoint && initial.is_empty();
        let lacks_earlier_offsets = lacks_offsets && self.choice.before.is_some();
        let is_unchecked = self.choice.is_newest || (lacks_offsets && !lacks_earlier_offsets);
        let mut groups = BTreeMap::new();
        for (group, newest) in &self.newest {
            let covered = self.covered.get(group);
            let safe: &[SavedOffset] = match covered {
                Some((offsets, _)) => offsets,
                None if is_unchecked => newest,
                None => initial.get(group).map(Vec::as_slice).unwrap_or_default(),
            };
            let mut planned = plan_group(safe, newest, self.source.manifests);
            planned.saved_at = covered.map(|(_, taken_at)| *taken_at);
            self.plan_filter(&mut planned, group, safe, newest);
            groups.insert(group.clone(), planned);
        }
        self.deleted.retain(|group| !groups.contains_key(group));
        TopicOffsets {
            is_unchecked: is_unchecked && !groups.is_empty(),
            lacks_earlier_offsets,
            deleted_groups: self.deleted,
            groups,
        }
    }

    /// A group that reads records again gets the filter with which it has read them. Another one would skip some.
    fn plan_filter(
        &self,
        planned: &mut PlannedGroup,
        group: &str,
        safe: &[SavedOffset],
        newest: &[SavedOffset],
    ) {
        let described = self.source.saved.groups.get(group).and_then(|offsets| filter_of(offsets));
        let chosen = filter_of(newest).or(described).unwrap_or_default();
        let first = self.first_filters.get(group);
        let reads_again = planned.repeated > 0 || newest.is_empty();
        let earlier = filter_of(safe).or(first.map(|first| first.text.as_str()));
        let filter = if reads_again { earlier.unwrap_or(chosen) } else { chosen };
        planned.set_filter(filter);
        planned.lacks_earlier_filter =
            reads_again && safe.is_empty() && first.is_some_and(|first| first.is_changed);
        let last = self.later_filters.get(group).map_or(chosen, String::as_str);
        planned.later_filter = (last != filter).then(|| last.to_owned());
    }
}

/// Takes the lower offset of each partition, because the group may have been reset since the safe one.
fn plan_group(safe: &[SavedOffset], newest: &[SavedOffset], manifests: &[Manifest]) -> PlannedGroup {
    let safe = by_partition(safe);
    let newest = by_partition(newest);
    let mut planned = PlannedGroup::default();
    for (partition, manifest) in (0..).zip(manifests) {
        let safe = safe.get(&partition).copied();
        let newest = newest.get(&partition).copied();
        let reached = within_records(newest, manifest);
        let offset = within_records(safe, manifest).min(reached);
        // The text of a commit belongs to its offset.
        let commit = newest.into_iter().chain(safe).find(|saved| saved.offset == offset);
        let metadata = commit.map(|saved| saved.metadata.clone()).unwrap_or_default();
        planned.offsets.push(SavedOffset { partition, offset, metadata, ..SavedOffset::default() });
        planned.partitions_ahead += u32::from(newest.is_some_and(|saved| saved.offset > reached));
        planned.repeated = planned.repeated.saturating_add(reached.abs_diff(offset));
    }
    planned
}

fn by_partition(offsets: &[SavedOffset]) -> BTreeMap<i32, &SavedOffset> {
    offsets.iter().map(|saved| (saved.partition, saved)).collect()
}

/// Limits an offset to the restored records that the group can have read. Kafka's clients would jump to the
/// end from an offset outside the log.
fn within_records(saved: Option<&SavedOffset>, manifest: &Manifest) -> i64 {
    let start = manifest.start().get();
    let Some(saved) = saved else { return start };
    let end = StoredRecords::of(manifest).end_in(saved.leader_epoch.map(LeaderEpoch));
    saved.offset.min(end.get()).max(start)
}
