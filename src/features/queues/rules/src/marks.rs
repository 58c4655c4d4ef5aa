//! [`Marks`]: sets of offsets that a queue stores about its dead letters, with one bit for each offset.

use super::stored::QueueChange;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use thalweg_types::shard::RecordError;
use thalweg_types::shard::bytes::Reader;
use thalweg_types::{TopicId, TopicIdPartition};

/// The number of offsets in one stored word.
const WORD_OFFSETS: i64 = u128::BITS as i64;
/// The index of the word that has the floor of a set. It is the lowest, so the floor is written first.
const FLOOR: i64 = -1;
/// The indexes that a word can have.
const INDEXES: RangeInclusive<i64> = FLOOR..=i64::MAX / WORD_OFFSETS;

/// The meaning of a set. The log stores the numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mark {
    /// Records that have a dead letter and have not ended. Below the floor, some may be missing.
    Open = 0,
    /// Dead records whose dead letter a redrive may have written to their topic.
    Claimed = 1,
    /// Dead letters that a redrive is done with. All below the floor count too.
    Handled = 2,
    /// No set, but a map: from the first offset of a job that died before a pass, to the copy that stands for it.
    Inherited = 3,
    /// Also a map: from a record that stands for a job, to the job's record whose dead letter has ended because of it.
    Superseded = 4,
}

impl Mark {
    const ALL: [Mark; 5] = [Mark::Open, Mark::Claimed, Mark::Handled, Mark::Inherited, Mark::Superseded];
}

/// Names a set of offsets.
pub(super) type Set = (Mark, TopicIdPartition);

/// The key of one stored word of a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MarkKey {
    set: Set,
    index: i64,
}

impl MarkKey {
    pub(super) fn partition(self) -> TopicIdPartition {
        self.set.1
    }

    pub(super) fn mark(self) -> Mark {
        self.set.0
    }

    pub(super) fn is_floor(self) -> bool {
        self.index == FLOOR
    }

    /// The same key in a partition of another topic.
    pub(super) fn in_topic(self, topic: TopicId) -> MarkKey {
        MarkKey { set: (self.mark(), TopicIdPartition { topic, ..self.partition() }), ..self }
    }

    /// The bytes that follow the partition in the record's key.
    pub(super) fn suffix(self) -> Vec<u8> {
        let mut bytes = vec![self.set.0 as u8];
        bytes.extend(self.index.to_be_bytes());
        bytes
    }

    /// Decodes the rest of a record's key, and its value.
    pub(super) fn decode(
        at: TopicIdPartition,
        suffix: &mut Reader<'_>,
        value: Option<&[u8]>,
    ) -> Result<QueueChange, RecordError> {
        let malformed = || RecordError::Malformed("the marks of dead letters");
        let [number] = suffix.take()?;
        let mark = *Mark::ALL.get(usize::from(number)).ok_or_else(malformed)?;
        let index = i64::from_be_bytes(suffix.take()?);
        if !INDEXES.contains(&index) {
            return Err(malformed());
        }
        let word = value.map(<[u8; 16]>::try_from).transpose().map_err(|_| malformed())?;
        Ok(QueueChange::Marks(MarkKey { set: (mark, at), index }, word.map(u128::from_be_bytes)))
    }
}

/// All sets of one queue.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// The words of each set, by their index. Only a floor can be 0.
    sets: BTreeMap<Set, BTreeMap<i64, u128>>,
    /// The words that may differ from the log.
    changed: BTreeSet<MarkKey>,
    /// Whether changes are written to the log. Until then, the sets exist only in memory.
    is_stored: bool,
}

impl Marks {
    pub(super) fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    pub(super) fn contains(&self, set: Set, offset: i64) -> bool {
        self.count(set, &one_offset(offset)) > 0
    }

    /// The number of marked offsets in a range.
    pub(super) fn count(&self, set: Set, offsets: &Range<i64>) -> i64 {
        let marked = |(index, word): (i64, u128)| i64::from((word & mask(index, offsets)).count_ones());
        self.words(set, offsets).map(marked).sum()
    }

    /// The parts of a range that are not marked, in order.
    pub(super) fn gaps(&self, set: Set, offsets: &Range<i64>) -> Vec<Range<i64>> {
        let mut gaps = Vec::new();
        let mut from = offsets.start;
        for (index, word) in self.words(set, offsets) {
            let marked = word & mask(index, offsets);
            for bit in (0..WORD_OFFSETS).filter(|bit| marked & (1 << bit) != 0) {
                let offset = index * WORD_OFFSETS + bit;
                gaps.push(from..offset);
                from = offset + 1;
            }
        }
        gaps.push(from..offsets.end);
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }

    pub(super) fn insert(&mut self, set: Set, offsets: &Range<i64>) {
        for index in indexes(offsets) {
            let key = MarkKey { set, index };
            self.put(key, Some(self.get(key).unwrap_or(0) | mask(index, offsets)));
        }
    }

    pub(super) fn remove(&mut self, set: Set, offsets: &Range<i64>) {
        for (index, word) in Vec::from_iter(self.words(set, offsets)) {
            let rest = word & !mask(index, offsets);
            self.put(MarkKey { set, index }, (rest != 0).then_some(rest));
        }
    }

    /// The floor of a set, if it has one. [`Mark`] says what it means.
    pub(super) fn floor(&self, set: Set) -> Option<i64> {
        self.get(MarkKey { set, index: FLOOR })?.try_into().ok()
    }

    pub(super) fn set_floor(&mut self, set: Set, offset: i64) {
        self.put(MarkKey { set, index: FLOOR }, u128::try_from(offset).ok());
    }

    /// The offset to which a map leads from `from`.
    pub(super) fn entry(&self, map: Mark, at: TopicIdPartition, from: i64) -> Option<i64> {
        self.get(MarkKey { set: (map, at), index: from })?.try_into().ok()
    }

    pub(super) fn set_entry(&mut self, map: Mark, at: TopicIdPartition, from: i64, to: i64) {
        if INDEXES.contains(&from) && from != FLOOR {
            self.put(MarkKey { set: (map, at), index: from }, u128::try_from(to).ok());
        }
    }

    /// Removes the entries of a map that lead from these offsets, and returns them.
    pub(super) fn take_entries(
        &mut self,
        map: Mark,
        at: TopicIdPartition,
        from: Range<i64>,
    ) -> Vec<(i64, i64)> {
        let Some(entries) = self.sets.get(&(map, at)) else { return Vec::new() };
        let from = from.start..from.end.max(from.start);
        let taken = Vec::from_iter(
            entries.range(from).filter_map(|(from, to)| Some((*from, i64::try_from(*to).ok()?))),
        );
        for (index, _) in &taken {
            self.put(MarkKey { set: (map, at), index: *index }, None);
        }
        taken
    }

    /// Forgets the inherited copies from an offset on.
    pub(super) fn forget_inherited_copies(&mut self, at: TopicIdPartition, from: i64) {
        let set = (Mark::Inherited, at);
        let entries = self.sets.get(&set).into_iter().flatten();
        let later = entries.filter(|(_, copy)| i64::try_from(**copy).is_ok_and(|copy| copy >= from));
        for index in Vec::from_iter(later.map(|(index, _)| *index)) {
            self.put(MarkKey { set, index }, None);
        }
    }

    /// Moves the floors of handled dead letters back to `earlier`, or to 0. The letters in between stay marked.
    pub(super) fn lower_handled_floors(&mut self, earlier: &Marks) {
        for set in Vec::from_iter(self.sets.keys().copied().filter(|(mark, _)| *mark == Mark::Handled)) {
            let offsets = earlier.floor(set).unwrap_or(0)..self.floor(set).unwrap_or(0);
            if !offsets.is_empty() {
                self.insert(set, &offsets);
                self.set_floor(set, offsets.start);
            }
        }
    }

    /// Sets a word that comes from a saved state, without the offsets from `end` on. New records get these.
    pub(super) fn import(&mut self, key: MarkKey, word: u128, end: i64) {
        self.is_stored = true;
        let end_as_word = u128::try_from(end).unwrap_or(0);
        let kept = match key.mark() {
            _ if key.is_floor() => Some(word.min(end_as_word)),
            Mark::Inherited | Mark::Superseded => Some(word).filter(|copy| *copy < end_as_word),
            _ if indexes(&(0..end)).contains(&key.index) => {
                Some(word & mask(key.index, &(0..end))).filter(|rest| *rest != 0)
            }
            _ => None,
        };
        self.put(key, kept);
    }

    /// Deletes the sets for which `is_meant` returns `true`.
    pub(super) fn delete(&mut self, is_meant: impl Fn(Set) -> bool) {
        let mut keys = Vec::new();
        for (set, words) in self.sets.iter().filter(|(set, _)| is_meant(**set)) {
            keys.extend(words.keys().map(|index| MarkKey { set: *set, index: *index }));
        }
        for key in keys {
            self.put(key, None);
        }
    }

    /// Forgets the lowest offsets of the largest sets, until about `max_words` are left. Returns whether it has
    /// forgotten any.
    pub(super) fn shrink(&mut self, max_words: usize) -> bool {
        let before: usize = self.sets.values().map(BTreeMap::len).sum();
        let mut left = before;
        while left > max_words
            && let Some((&set, words)) = self.sets.iter().max_by_key(|(_, words)| words.len())
        {
            let count = (left - max_words).min(words.len() / 2);
            let Some((last, _)) = words.range(0..).take(count).last() else { break };
            let end = (last + 1).saturating_mul(WORD_OFFSETS);
            if set.0 == Mark::Open {
                self.set_floor(set, end.max(self.floor(set).unwrap_or(0)));
            }
            self.remove(set, &(0..end));
            left -= count;
        }
        left < before
    }

    /// Applies a record of the log.
    pub(super) fn replay(&mut self, key: MarkKey, word: Option<u128>) {
        self.put(key, word);
        self.changed.remove(&key);
        self.is_stored = true;
    }

    /// From now on, [`take_changes`](Self::take_changes) returns all changes, also the earlier ones.
    pub(super) fn begin_storing(&mut self) {
        self.is_stored = true;
    }

    /// The records that bring these kinds of sets up to date in the log.
    pub(super) fn take_changes(&mut self, marks: &[Mark]) -> Vec<QueueChange> {
        if !self.is_stored {
            return Vec::new();
        }
        let keys = self.changed.iter().filter(|key| marks.contains(&key.set.0));
        let changes = keys.map(|key| QueueChange::Marks(*key, self.get(*key))).collect();
        self.changed.retain(|key| !marks.contains(&key.set.0));
        changes
    }

    /// The records that delete all sets from the log.
    pub(super) fn into_deletion(mut self) -> Vec<QueueChange> {
        self.delete(|_| true);
        self.take_changes(&Mark::ALL)
    }

    /// The words with offsets of a range, each with its index.
    fn words(&self, set: Set, offsets: &Range<i64>) -> impl Iterator<Item = (i64, u128)> {
        let found = self.sets.get(&set).map(|words| words.range(indexes(offsets)));
        found.into_iter().flatten().map(|(index, word)| (*index, *word))
    }

    fn get(&self, key: MarkKey) -> Option<u128> {
        self.sets.get(&key.set)?.get(&key.index).copied()
    }

    fn put(&mut self, key: MarkKey, word: Option<u128>) {
        let words = self.sets.entry(key.set).or_default();
        let before = match word {
            Some(word) => words.insert(key.index, word),
            None => words.remove(&key.index),
        };
        if words.is_empty() {
            self.sets.remove(&key.set);
        }
        if word.is_none() && !self.is_stored {
            self.changed.remove(&key);
        } else if word != before {
            self.changed.insert(key);
        }
    }
}

/// The range with only this offset.
pub(super) fn one_offset(offset: i64) -> Range<i64> {
    offset..offset.saturating_add(1)
}

/// The indexes of the words with these offsets. Negative offsets have none.
fn indexes(offsets: &Range<i64>) -> Range<i64> {
    let start = offsets.start.max(0);
    if offsets.end <= start {
        return 0..0;
    }
    start / WORD_OFFSETS..(offsets.end - 1) / WORD_OFFSETS + 1
}

/// The bits of a word that stand for these offsets.
fn mask(index: i64, offsets: &Range<i64>) -> u128 {
    let bits_from = |offset: i64| {
        let bit = offset.saturating_sub(index * WORD_OFFSETS).clamp(0, WORD_OFFSETS);
        u128::MAX.checked_shl(bit as u32).unwrap_or(0)
    };
    bits_from(offsets.start) & !bits_from(offsets.end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use thalweg_types::PartitionId;

    const SET: Set = (Mark::Open, TopicIdPartition { topic: TopicId([1; 16]), partition: PartitionId(0) });

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn marks_behave_like_a_set(steps in prop::collection::vec((any::<bool>(), -5..600i64, 0..300i64), 1..20)) {
            let mut marks = Marks::default();
            let mut model = BTreeSet::<i64>::new();
            marks.set_floor(SET, 7);
            for (adds, first, count) in steps {
                let offsets = first..first + count;
                prop_assert_eq!(marks.count(SET, &offsets), model.range(offsets.clone()).count() as i64);
                let unmarked = offsets.clone().filter(|offset| !model.contains(offset));
                prop_assert!(marks.gaps(SET, &offsets).into_iter().flatten().eq(unmarked));
                if adds {
                    marks.insert(SET, &offsets);
                    model.extend(offsets.filter(|offset| *offset >= 0));
                } else {
                    marks.remove(SET, &offsets);
                    model.retain(|offset| !offsets.contains(offset));
                }
            }
            prop_assert_eq!(marks.floor(SET), Some(7));
        }
    }
}
