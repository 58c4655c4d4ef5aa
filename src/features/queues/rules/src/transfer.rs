//! Takes a queue's state in some topics out of a saved log, and gives it to a queue in the restored topics.

use super::dead::Place;
use super::marks::{Mark, MarkKey, Marks};
use super::orders::OrderState;
use super::partition::{Partition, Step};
use super::state::{Queue, Time, reads_own_dead_letters};
use super::stored::{Cursor, Page, QueueChange, QueueValue, TopicOrigin};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::queue::MAX_TOPICS;
use thalweg_types::queue::settings::{FILTER, PAUSED, Settings, Start};
use thalweg_types::{ErrorCode, PartitionId, Refusal, TopicId, TopicIdPartition, TopicName};

/// The most changes in a part, besides those that each part repeats.
const CHANGES_IN_PART: usize = 1_000;
/// The size of the pages at which a part is full.
const PAGE_BYTES_IN_PART: usize = 256 << 10;
/// The most earlier ids that a queue remembers of a topic.
const MAX_ORIGINS: usize = 8;

/// The records that a saved log has of one queue.
#[derive(Debug, Default)]
pub struct SavedQueue {
    pub(super) value: Option<QueueValue>,
    pub(super) cursors: BTreeMap<TopicIdPartition, Cursor>,
    pub(super) pages: BTreeMap<(TopicIdPartition, u32), Page>,
    pub(super) marks: BTreeMap<MarkKey, u128>,
}

/// A topic that gets the saved state of another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportedTopic {
    /// The name of the saved topic.
    pub source_name: TopicName,
    /// Its id.
    pub source_id: TopicId,
    /// The name of the restored topic.
    pub name: TopicName,
    /// Its id.
    pub id: TopicId,
    /// For each partition, the offset below which both topics have the same records.
    pub ends: Vec<i64>,
}

/// One part of a [`SavedQueue`], and the topics that get it.
#[derive(Debug)]
pub struct QueueImport {
    pub(super) saved: SavedQueue,
    pub(super) topics: BTreeMap<TopicId, ImportedTopic>,
    /// Whether the output of its finished jobs may be missing. It then only tells where the queue begins, in the
    /// partitions that have no state yet.
    is_ahead: bool,
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

/// A queue's filter in a message.
fn shown_filter(settings: &Settings) -> String {
    match settings.filter.as_deref() {
        Some(filter) => format!("the filter {filter:?}"),
        None => "no filter".to_owned(),
    }
}

impl SavedQueue {
    /// Applies a record of the log.
    pub fn replay(&mut self, change: QueueChange) {
        match change {
            QueueChange::Queue(value) => self.value = value,
            QueueChange::Cursor(at, cursor) => set(&mut self.cursors, at, cursor),
            QueueChange::Page(at, slot, page) => set(&mut self.pages, (at, slot), page),
            QueueChange::Marks(key, word) => set(&mut self.marks, key, word),
        }
    }

    /// Whether the queue has only settings, because no worker has named a topic yet.
    pub fn has_no_topic(&self) -> bool {
        self.value.as_ref().is_some_and(|value| value.topics.is_empty()) && self.cursors.is_empty()
    }

    /// The queue's filter, if it has one.
    pub fn filter(&self) -> Option<&str> {
        self.value.as_ref()?.overrides.get(FILTER).map(String::as_str)
    }

    /// The queue's cursors in these topics.
    pub fn cursors_in(&self, topics: &BTreeMap<TopicId, &TopicName>) -> Vec<Cursor> {
        self.cursors
            .iter()
            .filter(|(at, _)| topics.contains_key(&at.topic))
            .map(|(_, cursor)| *cursor)
            .collect()
    }

    /// The state in these topics, as parts that can be imported one by one. Empty if the queue reads only other topics.
    pub fn into_parts(self, topics: &BTreeMap<TopicId, &TopicName>) -> Vec<Vec<QueueChange>> {
        let has_no_topic = self.has_no_topic();
        let Some(value) = self.value else { return Vec::new() };
        let is_wanted = |at: TopicIdPartition| topics.contains_key(&at.topic);
        let mut changes = Vec::new();
        changes
            .extend(self.cursors.iter().map(|(at, cursor)| (*at, QueueChange::Cursor(*at, Some(*cursor)))));
        changes.extend(
            self.pages.into_iter().map(|((at, slot), page)| (at, QueueChange::Page(at, slot, Some(page)))),
        );
        changes.extend(
            self.marks.iter().map(|(key, word)| (key.partition(), QueueChange::Marks(*key, Some(*word)))),
        );
        changes.retain(|(at, _)| is_wanted(*at));
        // The first part decides whether the queue is paused, so the partitions with a changed filter come first.
        let has_one_filter = |at| !self.cursors.get(&at).is_some_and(Cursor::has_changed_filter);
        changes.sort_by_key(|(at, _)| (has_one_filter(*at), *at));
        if changes.is_empty()
            && !has_no_topic
            && !topics.values().any(|name| value.topics.contains_key(*name))
        {
            return Vec::new();
        }

        let floors = self.marks.iter().filter(|(key, _)| key.mark() == Mark::Handled && key.is_floor());
        let mut head = vec![QueueChange::Queue(Some(value))];
        head.extend(floors.map(|(key, word)| QueueChange::Marks(*key, Some(*word))));
        let mut parts = Vec::new();
        let mut part = head.clone();
        let mut page_bytes = 0;
        for (at, change) in changes {
            if part.len() >= head.len() + CHANGES_IN_PART || page_bytes >= PAGE_BYTES_IN_PART {
                parts.push(std::mem::replace(&mut part, head.clone()));
                part.push(QueueChange::Cursor(at, self.cursors.get(&at).copied()));
                page_bytes = 0;
            }
            if let QueueChange::Page(_, _, Some(page)) = &change {
                page_bytes += page.bytes();
            }
            part.push(change);
        }
        parts.push(part);
        parts
    }
}

impl ImportedTopic {
    fn keeps_name(&self) -> bool {
        self.name == self.source_name
    }

    /// Whether the topic has stayed, and only the state of its queues may be lost.
    fn is_itself(&self) -> bool {
        self.id == self.source_id
    }

    fn end_of(&self, at: TopicIdPartition) -> Option<i64> {
        self.ends.get(usize::try_from(at.partition.get()).ok()?).copied()
    }
}

impl QueueImport {
    /// The import of one result of [`SavedQueue::into_parts`].
    pub fn new(part: Vec<QueueChange>, topics: Vec<ImportedTopic>, is_ahead: bool) -> QueueImport {
        let mut saved = SavedQueue::default();
        part.into_iter().for_each(|change| saved.replay(change));
        QueueImport {
            saved,
            topics: topics.into_iter().map(|topic| (topic.source_id, topic)).collect(),
            is_ahead,
        }
    }

    /// Whether a queue that does not exist is created. One that has only written dead letters to the topics is not.
    pub fn creates_queue(&self) -> bool {
        let is_for_any_topic = self.saved.has_no_topic() && !self.topics.is_empty();
        is_for_any_topic || self.read_topics().next().is_some() || self.partitions().next().is_some()
    }

    /// The topics that the saved queue has read, and that keep their names. It does not read a copy under another name
    /// until a worker asks for that, or it would run each job twice.
    fn read_topics(&self) -> impl Iterator<Item = &ImportedTopic> {
        let has_read = |name| self.saved.value.as_ref().is_some_and(|value| value.topics.contains_key(name));
        self.topics.values().filter(move |topic| topic.keeps_name() && has_read(&topic.name))
    }

    /// Whether the queue begins again with a filter that can skip jobs which it has run before.
    fn lacks_earlier_filter(&self) -> bool {
        let mut cursors = self.saved.cursors.iter().filter(|(at, _)| self.topics.contains_key(&at.topic));
        self.is_ahead && cursors.any(|(_, cursor)| cursor.has_changed_filter())
    }

    /// The offset below which the saved state of a partition holds.
    pub(super) fn end_of(&self, source: TopicIdPartition) -> Option<i64> {
        let end = self.topics.get(&source.topic)?.end_of(source)?;
        if !self.is_ahead {
            return Some(end);
        }
        Some(end.min(self.saved.cursors.get(&source)?.pass.start))
    }

    /// The restored partitions that get a cursor, each with the saved partition and that cursor.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (TopicIdPartition, TopicIdPartition, Cursor)> {
        self.saved.cursors.iter().filter_map(|(source, saved)| {
            let topic = self.topics.get(&source.topic)?;
            let end = self.end_of(*source)?;
            let mut cursor = *saved;
            // A partial point lacks records that the queue had scanned. New records get their offsets.
            if cursor.next > end {
                cursor =
                    Cursor { next: end, epoch: None, delivered_end: cursor.delivered_end.min(end), ..cursor };
                cursor.filter.start = cursor.filter.start.min(end);
            }
            Some((TopicIdPartition { topic: topic.id, ..*source }, *source, cursor))
        })
    }

    /// The earlier ids of a restored topic.
    fn origins_of(&self, topic: &ImportedTopic) -> Vec<TopicOrigin> {
        let saved = self.saved.value.iter().flat_map(|value| &value.origins);
        let mut origins = Vec::from_iter(saved.filter(|origin| origin.topic == topic.source_id).cloned());
        // A mirror can go back and forth between two topics.
        origins.retain(|origin| origin.earlier != topic.id);
        origins.push(TopicOrigin { topic: topic.id, earlier: topic.source_id, ends: topic.ends.clone() });
        for origin in &mut origins {
            origin.topic = topic.id;
            origin.ends = origin.ends.iter().zip(&topic.ends).map(|(one, other)| *one.min(other)).collect();
        }
        origins.split_off(origins.len().saturating_sub(MAX_ORIGINS))
    }
}

impl Queue {
    /// The value that the queue has after an import. `is_new`: the import creates the queue. `room` is the number of
    /// partitions that it may add.
    ///
    /// A queue that serves other topics keeps its settings. Otherwise it gets the saved ones, and a pause stays. If it
    /// would not treat the imported jobs as the saved queue did, it is paused, so that an operator can decide.
    ///
    /// Errors: `POLICY_VIOLATION`.
    pub fn imported_value(
        &self,
        import: &QueueImport,
        is_new: bool,
        room: usize,
    ) -> Result<QueueValue, Refusal> {
        let takes_settings = is_new || self.takes_saved_settings(import);
        let mut value = self.value_with(import, takes_settings, room)?;
        let skips_jobs = import.lacks_earlier_filter() && !self.resumes_earlier(import);
        let has_conflict = !is_new && self.check_kept_settings(import).is_err();
        if self.settings.is_paused || skips_jobs || has_conflict {
            value.overrides.insert(PAUSED.to_owned(), true.to_string());
        }
        Ok(value)
    }

    /// Checks that a queue which keeps its settings selects the same jobs as the saved one, and honours its pause.
    ///
    /// Errors: `POLICY_VIOLATION`, with the field [`FILTER`] or [`PAUSED`].
    pub fn check_kept_settings(&self, import: &QueueImport) -> Result<(), Refusal> {
        let Some(saved) = &import.saved.value else { return Ok(()) };
        // In a topic that has stayed, the present settings are later ones of the same queue.
        if import.read_topics().all(ImportedTopic::is_itself)
            || self.takes_saved_settings(import)
            || self.resumes_earlier(import)
        {
            return Ok(());
        }
        let saved = Settings::of(&saved.overrides, saved.is_from_kafka);
        if saved.filter != self.settings.filter {
            let message = format!(
                "it was saved with {}, and reads other topics here with {}; delete it, or give it the saved filter \
                 with `thalweg queue configure`, which then applies to those topics too",
                shown_filter(&saved),
                shown_filter(&self.settings)
            );
            return Err(Refusal::field(ErrorCode::PolicyViolation, FILTER, message));
        }
        if saved.is_paused && !self.settings.is_paused {
            let message = "it was paused when it was saved, and reads other topics here; run `thalweg queue pause`, or \
                delete it";
            return Err(Refusal::field(ErrorCode::PolicyViolation, PAUSED, message));
        }
        Ok(())
    }

    /// Whether the queue has an earlier state than the import. The jobs that run again need the settings of that state.
    fn resumes_earlier(&self, import: &QueueImport) -> bool {
        import.is_ahead && import.topics.values().any(|topic| self.has_state_of(topic.id))
    }

    /// The queue's value with the topics of an import, and perhaps with its settings.
    pub(super) fn value_with(
        &self,
        import: &QueueImport,
        takes_settings: bool,
        room: usize,
    ) -> Result<QueueValue, Refusal> {
        let mut value = self.value.clone();
        let Some(saved) = &import.saved.value else { return Ok(value) };
        if takes_settings {
            let QueueValue { topics, origins, recovering, .. } = value;
            value = QueueValue { topics, origins, recovering, mirrored: None, ..saved.clone() };
        }
        for topic in import.read_topics() {
            let first_seen = saved.topics.get(&topic.name).copied().flatten();
            let count = first_seen.filter(|(id, _)| *id == topic.source_id).map(|(_, count)| count);
            value.topics.insert(topic.name.clone(), count.map(|count| (topic.id, count)));
        }
        // A copy under another name needs them when it is restored under the old one.
        let mut with_state = BTreeSet::from_iter(import.partitions().map(|(at, ..)| at.topic));
        with_state.extend(import.read_topics().map(|topic| topic.id));
        for topic in
            import.topics.values().filter(|topic| with_state.contains(&topic.id) && !topic.is_itself())
        {
            value.origins.retain(|origin| origin.topic != topic.id);
            value.origins.extend(import.origins_of(topic));
        }
        let lost = import.partitions().filter(|(at, source, _)| at == source && !self.has_survived_in(*at));
        value.recovering.extend(lost.map(|(at, ..)| (at.topic, at.partition)));

        let settings = Settings::of(&value.overrides, value.is_from_kafka);
        if let Some(topic) = settings.dead_letter_topic.filter(|topic| value.topics.contains_key(topic)) {
            return Err(reads_own_dead_letters(ErrorCode::PolicyViolation, "topics", &topic));
        }
        let added = import.partitions().filter(|(at, ..)| !self.partitions.contains_key(at)).count();
        if value.topics.len() > MAX_TOPICS || added > room {
            let message = "the queue or its shard has no room for further topics; delete a queue";
            return Err(Refusal::field(ErrorCode::PolicyViolation, "topics", message));
        }
        Ok(value)
    }

    /// Whether the queue has kept its state in a partition, although its shard may have lost records.
    fn has_survived_in(&self, at: TopicIdPartition) -> bool {
        let has_cursor = self.partitions.get(&at).is_some_and(|partition| partition.cursor.is_some());
        has_cursor && !self.value.recovering.contains(&(at.topic, at.partition))
    }

    fn takes_saved_settings(&self, import: &QueueImport) -> bool {
        let Some(topic) = import.read_topics().next() else { return false };
        if self.resumes_earlier(import) {
            return false;
        }
        if topic.is_itself() {
            // The workers of a lost queue create it again without settings.
            return self.value.overrides.is_empty();
        }
        self.served_topics().next().is_none()
    }

    /// Applies an import with the result of [`imported_value`](Self::imported_value). It can be repeated, and leaves
    /// out the partitions in which the queue has come further.
    pub fn import(&mut self, import: &QueueImport, value: QueueValue, now: Time) {
        let Some(saved) = &import.saved.value else { return };
        let saved_settings = Settings::of(&saved.overrides, saved.is_from_kafka);
        self.configure(value, now);
        let mut passed = BTreeSet::new();
        for (at, source, cursor) in import.partitions() {
            let has_survived = at == source && self.has_survived_in(at);
            let own = self.partitions.entry(at).or_default();
            let has_earlier_state = import.is_ahead && own.cursor.is_some_and(|own| own != cursor);
            if has_survived || has_earlier_state || own.has_passed(&cursor) {
                passed.insert(source);
                continue;
            }
            let pages = import.saved.pages.range((source, 0)..=(source, u32::MAX)).map(|(_, page)| page);
            self.change(at, now, |partition, step| partition.import(cursor, pages, &saved_settings, step));
        }

        let mut saved_marks = Marks::default();
        for (key, word) in &import.saved.marks {
            saved_marks.replay(*key, Some(*word));
            if let Some(topic) = import.topics.get(&key.partition().topic)
                && let Some(end) = import.end_of(key.partition())
                && !passed.contains(&key.partition())
                // A queue that has survived also knows more about its dead-letter topic.
                && !(topic.is_itself() && key.mark() == Mark::Handled && !passed.is_empty())
            {
                self.marks.import(key.in_topic(topic.id), *word, end);
            }
        }
        // Jobs that were redriven after the state was saved are dead again, so a redrive must read their letters.
        if !import.is_ahead && import.read_topics().next().is_some() {
            self.marks.lower_handled_floors(&saved_marks);
        }
    }

    /// Applies the queue's start position to a restored topic of which it has got no saved state. Unlike those of a new
    /// topic, its records are older than the queue. `room` is the number of partitions that it may add.
    pub fn start_in_restored(&mut self, topic: &ImportedTopic, room: usize, now: Time) {
        let has_saved_state = self.value.origins.iter().any(|origin| origin.topic == topic.id);
        let Some(first_seen) = self.value.topics.get_mut(&topic.name) else { return };
        if has_saved_state || first_seen.is_some_and(|(id, _)| id == topic.id) {
            return;
        }
        *first_seen = Some((topic.id, i32::try_from(topic.ends.len()).unwrap_or(i32::MAX)));
        self.is_value_changed = true;
        if self.settings.start != Start::Latest {
            return;
        }
        // The first scan would come too late for the records that are written right after the restore.
        for (index, end) in (0..).zip(&topic.ends).take(room) {
            let at = TopicIdPartition { topic: topic.id, partition: PartitionId(index) };
            self.partitions.entry(at).or_default();
            self.reset(at, *end, now);
        }
    }

    /// The record of the restored `topic` that was at this place in an earlier topic.
    pub fn restored_record(&self, earlier: Place, topic: TopicId) -> Option<Place> {
        let is_meant = |origin: &&TopicOrigin| origin.topic == topic && origin.earlier == earlier.at.topic;
        let ends = &self.value.origins.iter().find(is_meant)?.ends;
        let end = ends.get(usize::try_from(earlier.at.partition.get()).ok()?)?;
        (earlier.offset < *end).then_some(Place { at: TopicIdPartition { topic, ..earlier.at }, ..earlier })
    }
}

impl Partition {
    /// Whether workers have worked here, or the queue was reset, since it had this cursor.
    fn has_passed(&self, imported: &Cursor) -> bool {
        self.cursor.is_some_and(|own| {
            own.pass.id > imported.pass.id
                || own.delivered_end > imported.delivered_end
                || own.totals.accepted > imported.totals.accepted
        })
    }

    /// Takes a cursor and pages that a queue with the settings `saved_with` has stored.
    fn import<'a>(
        &mut self,
        cursor: Cursor,
        pages: impl Iterator<Item = &'a Page>,
        saved_with: &Settings,
        step: &mut Step<'_>,
    ) {
        self.cursor = Some(cursor);
        self.order_state = OrderState::new(step);
        for page in pages {
            self.import_page(page, step);
        }
        self.scan_again(saved_with, step);
    }
}
