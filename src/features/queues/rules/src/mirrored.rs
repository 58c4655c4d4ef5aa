//! Replaces a queue's state in mirror topics with the state at their source (design/mirror.md).

use super::marks::Mark;
use super::orders::OrderState;
use super::pages::offsets_of;
use super::partition::{Partition, Step};
use super::runs::{Run, RunState};
use super::state::{Queue, Time};
use super::stored::{Cursor, MirroredCursor, Page, QueueChange, QueueValue};
use super::transfer::{QueueImport, SavedQueue};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::queue::settings::Settings;
use thalweg_types::successor::MirrorEra;
use thalweg_types::{Refusal, Timestamp, TopicId, TopicIdPartition, TopicName};

/// The size at which a part takes no further partition.
const PART_BYTES: usize = 256 << 10;
/// About the size of a record without its page.
const RECORD_BYTES: usize = 128;

/// One result of [`SavedQueue::into_whole_partitions`], and what it replaces.
#[derive(Debug)]
pub struct MirroredPart {
    /// The source's state. It has only the topics that take state now.
    pub import: QueueImport,
    /// The eras of these topics, by their ids in this cluster.
    pub eras: BTreeMap<TopicId, MirrorEra>,
    /// The mirror's name.
    pub mirror: String,
    /// Set in the last part: a hash of all parts.
    pub digest: Option<u64>,
    /// The topics in which the source's queue has no state.
    pub forgotten: Vec<TopicId>,
    /// Whether the source's settings replace those of the queue.
    pub takes_settings: bool,
}

impl QueueValue {
    /// Lets the mirror's next round replace the state, also if the source's has not changed. Returns whether that is news.
    pub(super) fn forget_mirrored_hash(&mut self) -> bool {
        self.mirrored.as_mut().is_some_and(|(_, digest)| std::mem::take(digest) != 0)
    }
}

impl Cursor {
    fn finished(&self) -> i64 {
        self.totals.accepted.saturating_add(self.dead_total)
    }

    /// Whether it is a copy of the source's cursor, or the source has got a copy of it.
    fn is_shared(&self, era: MirrorEra) -> bool {
        // The id of a pass is the time of its start.
        let started_at = Timestamp(i64::try_from(self.pass.id).unwrap_or(i64::MAX));
        self.mirrored.is_some_and(|copied| copied.since == era.since) || era.has_moved(started_at)
    }

    /// Whether it is a mirror's copy, and no worker of this cluster has finished a job since.
    pub(super) fn is_unworked_copy(&self) -> bool {
        self.mirrored.is_some_and(|copied| self.finished() == copied.finished)
    }

    /// Whether workers have finished jobs since the topic became a mirror, and since the last copy.
    fn has_own_work(&self, era: MirrorEra) -> bool {
        match self.mirrored.filter(|copied| copied.since == era.since) {
            Some(copied) => self.finished() > copied.finished,
            None => era.as_primary.is_none() && self.finished() > 0,
        }
    }
}

impl SavedQueue {
    /// See [`QueueValue::mirrored`].
    pub fn mirrored(&self) -> Option<&(String, u64)> {
        self.value.as_ref()?.mirrored.as_ref()
    }

    /// The topics in which the queue only follows their source.
    pub fn followed_topics(&self, era_of: impl Fn(TopicId) -> Option<MirrorEra>) -> BTreeSet<TopicId> {
        followed_topics(self.cursors.iter().map(|(at, cursor)| (at.topic, *cursor)), era_of)
    }

    /// Whether the queue reads a topic, or has a position in it.
    pub fn reads(&self, id: TopicId, name: &TopicName) -> bool {
        self.value.as_ref().is_some_and(|value| value.topics.contains_key(name))
            || self.cursors.keys().any(|at| at.topic == id)
    }

    /// The topics about whose records or dead letters the queue has marks.
    pub fn marked_topics(&self) -> BTreeSet<TopicId> {
        self.marks.keys().map(|key| key.partition().topic).collect()
    }

    /// The state as parts of which each has whole partitions, so that none is ever half replaced. The last part also
    /// has the handled dead letters. If there is no such queue, the only part is empty.
    pub fn into_whole_partitions(self) -> Vec<Vec<QueueChange>> {
        let Some(value) = self.value else { return vec![Vec::new()] };
        let mut partitions = BTreeMap::<TopicIdPartition, Vec<QueueChange>>::new();
        let mut handled = Vec::new();
        for (at, cursor) in self.cursors {
            partitions.entry(at).or_default().push(QueueChange::Cursor(at, Some(cursor)));
        }
        for ((at, slot), page) in self.pages {
            partitions.entry(at).or_default().push(QueueChange::Page(at, slot, Some(page)));
        }
        for (key, word) in self.marks {
            let is_handled = key.mark() == Mark::Handled;
            let changes =
                if is_handled { &mut handled } else { partitions.entry(key.partition()).or_default() };
            changes.push(QueueChange::Marks(key, Some(word)));
        }

        let size = |change: &QueueChange| match change {
            QueueChange::Page(_, _, Some(page)) => RECORD_BYTES + page.bytes(),
            _ => RECORD_BYTES,
        };
        let head = vec![QueueChange::Queue(Some(value))];
        let mut parts = Vec::new();
        let mut part = head.clone();
        let mut bytes = 0;
        for changes in partitions.into_values().chain([handled]) {
            if bytes >= PART_BYTES {
                parts.push(std::mem::replace(&mut part, head.clone()));
                bytes = 0;
            }
            bytes += changes.iter().map(size).sum::<usize>();
            part.extend(changes);
        }
        parts.push(part);
        parts
    }
}

impl MirroredPart {
    /// Whether the source has the queue.
    pub fn has_queue(&self) -> bool {
        self.import.saved.value.is_some()
    }

    /// Whether a queue that does not exist is created.
    pub fn creates_queue(&self) -> bool {
        self.import.creates_queue() || self.import.saved.has_no_topic()
    }

    /// Whether the source has other settings than these.
    pub fn has_other_settings(&self, own: &QueueValue) -> bool {
        self.import.saved.value.as_ref().is_some_and(|saved| saved.overrides != own.overrides)
    }
}

impl Queue {
    /// The value that the queue has with a part. `room` is the number of partitions that it may add.
    ///
    /// Errors: `POLICY_VIOLATION`.
    pub fn mirrored_value(&self, part: &MirroredPart, room: usize) -> Result<QueueValue, Refusal> {
        self.value_with(&part.import, part.takes_settings, room)
    }

    /// Applies a part with the result of [`mirrored_value`](Self::mirrored_value). Returns whether the queue keeps its
    /// own progress somewhere, because its workers in this cluster have come at least as far.
    pub fn mirror(&mut self, part: &MirroredPart, value: QueueValue, now: Time) -> bool {
        let saved = &part.import.saved;
        let keeps_settings = part.has_other_settings(&value);
        self.configure(value, now);
        let mut keeps_progress = false;
        if let Some(saved_value) = &saved.value {
            let saved_settings = Settings::of(&saved_value.overrides, saved_value.is_from_kafka);
            let mut replaced = BTreeSet::new();
            for (at, source, cursor) in part.import.partitions() {
                let Some(era) = part.eras.get(&at.topic).copied() else { continue };
                let pages = saved.pages.range((source, 0)..=(source, u32::MAX)).map(|(_, page)| page);
                let copy = CopiedPartition::new(cursor, pages, era, now);
                let own = self.partitions.entry(at).or_default();
                if own.has_own_work(era) && own.summary().start >= Some(copy.start) {
                    keeps_progress = true;
                    continue;
                }
                self.change(at, now, |partition, step| partition.mirror(&copy, &saved_settings, step));
                replaced.insert(at);
            }
            self.mirror_marks(part, &replaced, part.digest.is_some() && !keeps_progress);
        }
        let cursors =
            self.partitions.iter().filter_map(|(at, partition)| Some((at.topic, partition.cursor?)));
        let followed = followed_topics(cursors, |topic| part.eras.get(&topic).copied());
        for topic in part.import.topics.values() {
            if part.forgotten.contains(&topic.id) && followed.contains(&topic.id) {
                self.forget_topic(Some(topic.id), Some(&topic.name), now);
            }
        }
        let digest = part.digest.filter(|_| !keeps_progress && !keeps_settings);
        self.value.mirrored = Some((part.mirror.clone(), digest.unwrap_or(0)));
        keeps_progress
    }

    /// Replaces the marks of these partitions, and perhaps those of the handled dead letters.
    fn mirror_marks(
        &mut self,
        part: &MirroredPart,
        partitions: &BTreeSet<TopicIdPartition>,
        with_handled: bool,
    ) {
        let is_replaced = |mark: Mark, at: TopicIdPartition| match mark {
            Mark::Handled => with_handled && part.eras.contains_key(&at.topic),
            _ => partitions.contains(&at),
        };
        self.marks.delete(|(mark, at)| is_replaced(mark, at));
        for (key, word) in &part.import.saved.marks {
            let topic = part.import.topics.get(&key.partition().topic);
            if let Some((topic, end)) = topic.zip(part.import.end_of(key.partition())) {
                let key = key.in_topic(topic.id);
                if is_replaced(key.mark(), key.partition()) {
                    self.marks.import(key, *word, end);
                }
            }
        }
    }
}

/// The mirror topics in which the source has, or has had, all that the cursors stand for.
fn followed_topics(
    cursors: impl Iterator<Item = (TopicId, Cursor)>,
    era_of: impl Fn(TopicId) -> Option<MirrorEra>,
) -> BTreeSet<TopicId> {
    let mut shared = BTreeSet::new();
    let mut with_own_work = BTreeSet::new();
    for (topic, cursor) in cursors {
        let Some(era) = era_of(topic) else { continue };
        shared.extend(cursor.is_shared(era).then_some(topic));
        with_own_work.extend(cursor.has_own_work(era).then_some(topic));
    }
    &shared - &with_own_work
}

/// The state of a partition at the source.
struct CopiedPartition<'a> {
    cursor: Cursor,
    /// The pages, by their numbers.
    pages: BTreeMap<i64, &'a Page>,
    /// The first offset that is neither accepted nor dead.
    start: i64,
}

impl<'a> CopiedPartition<'a> {
    fn new(cursor: Cursor, pages: impl Iterator<Item = &'a Page>, era: MirrorEra, now: Time) -> Self {
        let mirrored = Some(MirroredCursor { since: era.since, finished: cursor.finished() });
        let mut copy = CopiedPartition {
            cursor: Cursor { mirrored, ..cursor },
            pages: BTreeMap::new(),
            start: cursor.next,
        };
        for page in pages {
            // The page was checked when its record was decoded.
            let Ok((number, runs)) = page.runs(now) else { continue };
            let live = runs.iter().find(|(_, run)| !matches!(run.state, RunState::Dead { .. }));
            copy.start = live.map_or(copy.start, |(first, _)| copy.start.min(*first));
            copy.pages.entry(number).or_insert(page);
        }
        copy
    }
}

impl Partition {
    fn has_own_work(&self, era: MirrorEra) -> bool {
        let has_workers = self.runs.counts().locked > 0 && era.as_primary.is_none();
        has_workers || self.cursor.is_some_and(|cursor| cursor.has_own_work(era))
    }

    /// Takes the state of a source whose queue has the settings `copied_with`. Pages that are equal are not written again.
    fn mirror(&mut self, copy: &CopiedPartition<'_>, copied_with: &Settings, step: &mut Step<'_>) {
        self.move_cursor_back(copy.cursor, step);
        self.order_state = OrderState::new(step);
        let mut from = 0;
        for (number, page) in &copy.pages {
            let offsets = offsets_of(*number);
            self.replace_all(from..offsets.start, step, |_| true, |_, _| None);
            from = offsets.end;
            if Page::of(*number, self.runs.within(offsets), step.now).as_ref() != Some(page) {
                self.import_page(page, step);
            }
        }
        self.replace_all(from..i64::MAX, step, |_| true, |_, _| None);
        // The source's workers cannot settle here, and the end of their locks could make a job dead.
        let is_locked = |run: &Run| matches!(run.state, RunState::Locked { .. });
        self.replace_all(0..i64::MAX, step, is_locked, |run, step| {
            Some(Run { state: step.ready(&run), ..run })
        });
        self.scan_again(copied_with, step);
    }
}
