//! Dead records: lists, retries and discards them, and decides which dead letters a redrive writes
//! (design/queues.md).

use super::{Context, QueueEntry};
use crate::queue_messages::dead_records;
use crate::shard::{ClientOfCall, ImageTopics, Shard, wire};
use std::ops::Range;
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1::{
    ClaimLetters, DeadLetter, FinishLetters, FinishedLetters, LetterState, LettersReply, QueueReply,
    QueuedPartition,
};
use thalweg_proto::v1;
use thalweg_queue_rules::{Fate, Place, Queue, Time};
use thalweg_types::group::GroupId;
use thalweg_types::{PartitionId, Refusal, TopicId, TopicIdPartition, TopicName};

/// The default number of ranges on a page of dead records.
const DEFAULT_PAGE_SIZE: u32 = 1_000;
/// The maximum number of ranges on such a page.
const MAX_PAGE_SIZE: u32 = 10_000;
/// How long a claim keeps other redrives waiting at most. A broker stops writing long before.
const TURN_DURATION: Duration = Duration::from_secs(20);
/// How many words of 128 offsets the queues of a shard keep about their dead letters.
const MAX_DEAD_LETTER_WORDS: usize = 1_000_000;
const ALL_OFFSETS: Range<i64> = 0..i64::MAX;

/// The redrive that is writing dead letters of a queue.
#[derive(Debug, Clone, Copy)]
pub(super) struct RedriveTurn {
    redrive_id: u64,
    /// When other redrives stop waiting for it, as [`Time::steady`].
    until: Duration,
}

impl QueueEntry {
    /// Limits the queue to its share of the shard's memory for dead letters.
    pub(super) fn limit_dead_letters(&mut self, group: &GroupId, partitions_of_shard: usize) {
        let share = MAX_DEAD_LETTER_WORDS / partitions_of_shard.max(1) * self.queue.partition_count().max(1);
        if self.queue.limit_dead_letters(share) {
            tracing::warn!(%group, "the queue has too many dead letters, and forgets the oldest");
        }
    }
}

impl Shard {
    pub(super) fn list_dead(
        &self,
        request: &v1::ListDeadRecordsRequest,
        client: &ClientOfCall,
        cx: &Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let queue = &self.known_queue(cx.id)?.queue;
        let page_size = request.page_size.unwrap_or(DEFAULT_PAGE_SIZE).clamp(1, MAX_PAGE_SIZE) as usize;
        let mut page = v1::ListDeadRecordsResponse::default();
        for (topic, at) in readable(queue, &request.topic, None, client, cx.topics) {
            let partition = at.partition.get();
            let here = (topic.as_str(), partition);
            let from = match &request.after {
                Some(after) if here < (after.topic.as_str(), after.partition) => continue,
                Some(after) if here == (after.topic.as_str(), after.partition) => {
                    after.last_offset.saturating_add(1)
                }
                _ => 0,
            };
            if request.after.is_none() {
                page.only_in_letters += queue.only_in_dead_letters(at, &ALL_OFFSETS);
            }
            for range in queue.dead(at, from).take(page_size + 1 - page.ranges.len()) {
                page.ranges.push(v1::DeadRecords {
                    topic: topic.to_string(),
                    partition,
                    ..dead_records(range)
                });
            }
        }
        page.has_more = page.ranges.len() > page_size;
        page.ranges.truncate(page_size);
        Ok(QueueReply { dead: Some(page), ..QueueReply::default() })
    }

    pub(super) fn retry_dead(
        &mut self,
        request: &v1::RetryDeadRecordsRequest,
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let topics = cx.topics;
        let offsets = selected_offsets(request.offset);
        self.in_queue(cx, |entry, time| {
            entry.must_write = true;
            let mut reply = QueueReply::default();
            for (_, at) in readable(&entry.queue, &request.topic, request.partition, client, topics) {
                reply.retried += entry.queue.retry_dead(at, offsets.clone(), time);
                reply.only_in_letters += entry.queue.only_in_dead_letters(at, &offsets);
            }
            Ok(reply)
        })
    }

    pub(super) fn discard_dead(
        &mut self,
        request: &v1::DiscardDeadRecordsRequest,
        client: &ClientOfCall,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let topics = cx.topics;
        self.in_queue(cx, |entry, time| {
            entry.must_write = true;
            let mut reply = QueueReply::default();
            for (_, at) in readable(&entry.queue, &request.topic, request.partition, client, topics) {
                reply.discarded += entry.queue.discard_dead(at, selected_offsets(request.offset), time);
            }
            if request.all && request.topic.is_empty() && request.partition.is_none() {
                for at in unserved(&entry.queue, client, topics) {
                    reply.discarded += entry.queue.discard_dead(at, ALL_OFFSETS, time);
                }
            }
            Ok(reply)
        })
    }

    /// The reply's field `dead` lists the records that an interrupted redrive has claimed before.
    pub(super) fn claim_dead_letters(
        &mut self,
        request: &ClaimLetters,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let image = cx.topics.image();
        let at = dead_letter_partition(request.partition.as_ref())?;
        self.in_queue(cx, |entry, time| {
            check_dead_letter_topic(&entry.queue, request)?;
            let redrive_id = request.redrive_id;
            if entry.redrive.is_some_and(|turn| turn.redrive_id != redrive_id && time.steady < turn.until) {
                return Ok(reply_with(LettersReply { is_busy: true, ..LettersReply::default() }));
            }
            entry.redrive = Some(RedriveTurn { redrive_id, until: time.steady + TURN_DURATION });
            entry.must_write = true;
            let interrupted = claimed_records(&entry.queue, &request.letters, image);
            let mut reply = LettersReply::default();
            for dead_letter in &request.letters {
                reply.push_states(claim(&mut entry.queue, at, dead_letter, image));
                let record = record_of(&entry.queue, dead_letter, image);
                reply.pass_ids.push(record.map_or(0, |record| entry.queue.pass_id(record.at)));
            }
            Ok(QueueReply { dead: Some(interrupted), ..reply_with(reply) })
        })
    }

    /// It needs no turn, because the dead letters may have been claimed at a former owner of the shard.
    pub(super) fn finish_dead_letters(
        &mut self,
        request: &FinishLetters,
        cx: &mut Context<'_>,
    ) -> Result<QueueReply, Refusal> {
        let image = cx.topics.image();
        self.in_queue(cx, |entry, time| {
            entry.redrive.take_if(|turn| turn.redrive_id == request.redrive_id);
            entry.must_write = true;
            let is_gone = |id| image.topic_by_id(id).is_none() && image.deleted_topic(id).is_none();
            entry.queue.forget_dead_letter_topics(is_gone);
            let mut reply = LettersReply::default();
            for finished in &request.partitions {
                reply.start_offsets.push(finish(&mut entry.queue, finished, image, time)?);
            }
            Ok(reply_with(reply))
        })
    }
}

/// The claimed records of these dead letters.
fn claimed_records(
    queue: &Queue,
    dead_letters: &[DeadLetter],
    image: &MetadataImage,
) -> v1::ListDeadRecordsResponse {
    let mut claimed = v1::ListDeadRecordsResponse::default();
    for record in dead_letters.iter().filter_map(|dead_letter| record_of(queue, dead_letter, image)) {
        if queue.is_claimed(record) {
            claimed.ranges.push(v1::DeadRecords {
                topic: queue.name_of(record.at).map(ToString::to_string).unwrap_or_default(),
                partition: record.at.partition.get(),
                offset: record.offset,
                last_offset: record.offset,
                ..Default::default()
            });
        }
    }
    claimed
}

/// Returns the state of a dead letter in the partition `at`, and claims its record if that is dead.
fn claim(
    queue: &mut Queue,
    at: TopicIdPartition,
    dead_letter: &DeadLetter,
    image: &MetadataImage,
) -> LetterState {
    let record = record_of(queue, dead_letter, image);
    // A restore has undone the redrive of such a record.
    let is_dead_again = record.is_some_and(|record| {
        let named = dead_letter.source.as_ref().and_then(topic_id);
        named.is_some_and(|named| named != record.at.topic) && queue.fate(record) == Fate::Dead
    });
    if queue.is_handled(Place { at, offset: dead_letter.letter_offset }) && !is_dead_again {
        return LetterState::Handled;
    }
    if dead_letter
        .source
        .as_ref()
        .is_none_or(|source| !queue.value().topics.contains_key(source.topic.as_str()))
    {
        return LetterState::Foreign;
    }
    let Some(record) = record else { return LetterState::Unspecified };
    let named = dead_letter.source.as_ref().and_then(|source| image.topic(&source.topic));
    let fate = match queue.fate(record) {
        // The copy would go to another topic, which may have been created or restored to get rid of the record.
        Fate::Dead | Fate::Retried if named.is_some_and(|named| named.id != record.at.topic) => Fate::Unknown,
        fate => fate,
    };
    if fate == Fate::Dead && !dead_letter.is_incomplete {
        queue.claim(record);
    }
    match fate {
        Fate::Dead => LetterState::Dead,
        Fate::Retried => LetterState::Retried,
        Fate::Ended => LetterState::Ended,
        Fate::Unknown => LetterState::Unspecified,
    }
}

/// Takes the results for one partition of the dead-letter topic. Returns where the next redrive begins in it.
fn finish(
    queue: &mut Queue,
    finished: &FinishedLetters,
    image: &MetadataImage,
    time: Time,
) -> Result<i64, Refusal> {
    let at = dead_letter_partition(finished.partition.as_ref())?;
    let start = queue.pass_dead_letters(at, finished.handled_offset..finished.handled_end_offset);
    for dead_letter in &finished.written {
        let record = record_of(queue, dead_letter, image);
        queue.redriven(Place { at, offset: dead_letter.letter_offset }, record, time);
    }
    for dead_letter in &finished.refused {
        if let Some(record) = record_of(queue, dead_letter, image) {
            queue.unclaim(record);
        }
    }
    Ok(start)
}

/// The record that a dead letter names. A dead letter without a topic id means the topic that has the name now.
fn record_of(queue: &Queue, dead_letter: &DeadLetter, image: &MetadataImage) -> Option<Place> {
    let source = dead_letter.source.as_ref()?;
    let named = image.topic(&source.topic).map(|topic| topic.id);
    let topic = topic_id(source).or(named)?;
    // The caller's rights were checked for the name, so the id must not be that of another topic.
    if named != Some(topic) && image.topic_by_id(topic).is_some() {
        return None;
    }
    let at = TopicIdPartition { topic, partition: PartitionId(source.partition) };
    let record = Place { at, offset: dead_letter.offset? };
    Some(named.and_then(|named| queue.restored_record(record, named)).unwrap_or(record))
}

fn topic_id(partition: &QueuedPartition) -> Option<TopicId> {
    partition.topic_id[..].try_into().ok().map(TopicId)
}

fn dead_letter_partition(partition: Option<&QueuedPartition>) -> Result<TopicIdPartition, Refusal> {
    let invalid = || wire::invalid("partition", "it needs the id of its topic");
    let partition = partition.ok_or_else(invalid)?;
    let topic = topic_id(partition).ok_or_else(invalid)?;
    Ok(TopicIdPartition { topic, partition: PartitionId(partition.partition) })
}

fn check_dead_letter_topic(queue: &Queue, request: &ClaimLetters) -> Result<(), Refusal> {
    let configured = queue.settings().dead_letter_topic.as_ref().map(TopicName::as_str);
    if configured == request.partition.as_ref().map(|partition| partition.topic.as_str()) {
        return Ok(());
    }
    Err(wire::invalid("resume", "the queue's dead-letter topic has changed; begin again"))
}

fn reply_with(letters: LettersReply) -> QueueReply {
    QueueReply { letters: Some(letters), ..QueueReply::default() }
}

fn selected_offsets(offset: Option<i64>) -> Range<i64> {
    offset.map_or(ALL_OFFSETS, |offset| offset..offset.saturating_add(1))
}

/// The partitions that are not served, such as those of a deleted topic. Their names are not known, so the client must
/// be allowed to read all topics of the queue.
fn unserved(queue: &Queue, client: &ClientOfCall, topics: &dyn ImageTopics) -> Vec<TopicIdPartition> {
    let may_read =
        |name: &TopicName| client.reader.as_ref().is_none_or(|reader| topics.may_read(reader, name));
    if !queue.value().topics.keys().all(may_read) {
        return Vec::new();
    }
    queue.partitions().filter(|at| queue.name_of(*at).is_none()).collect()
}

/// The selected partitions, as far as the client may read them. An empty name selects all topics.
fn readable(
    queue: &Queue,
    topic: &str,
    partition: Option<i32>,
    client: &ClientOfCall,
    topics: &dyn ImageTopics,
) -> Vec<(TopicName, TopicIdPartition)> {
    let mut partitions = queue.served();
    partitions.retain(|(name, at)| {
        (topic.is_empty() || name.as_str() == topic)
            && partition.is_none_or(|index| index == at.partition.get())
            && client.reader.as_ref().is_none_or(|reader| topics.may_read(reader, name))
    });
    partitions
}
