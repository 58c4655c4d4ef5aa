//! [`RedrivePlan`]: decides what happens to each letter of one call, and collects the results.

use crate::copy::MESSAGE_ID_PREFIX;
use crate::letter::{Author, Letter};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use thalweg_cluster_logs::caller::Access;
use thalweg_proto::internal::v1::{DeadLetter, FinishedLetters, LetterState, LettersReply, QueuedPartition};
use thalweg_proto::v1::{RedriveDeadLettersRequest, RedriveDeadLettersResponse};
use thalweg_proto::{ApiError, v1};
use thalweg_queue_rules::letter_checksum;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{ErrorCode, TopicName};

/// A letter to write to its topic.
pub struct Outgoing {
    /// The letter.
    pub letter: Letter,
    /// The message id of the copy. It is the same in each attempt, so the topic stores only one copy.
    pub message_id: String,
    /// The id of the queue's pass through the partition of the letter's record.
    pub pass_id: u64,
    /// Whether the queue has confirmed that this record is dead, and no other doubt is left.
    pub is_verified: bool,
    /// Whether an interrupted redrive has claimed the record, and so may have written the copy.
    pub was_claimed: bool,
}

/// The decisions and results for a range of a dead-letter topic.
pub struct RedrivePlan {
    partition: QueuedPartition,
    /// The offsets that no later redrive needs. They end at the first letter that is kept.
    handled: Range<i64>,
    written: Vec<DeadLetter>,
    refused: Vec<DeadLetter>,
    response: RedriveDeadLettersResponse,
}

impl RedrivePlan {
    /// A plan for the letters at these offsets.
    pub fn new(partition: QueuedPartition, offsets: Range<i64>) -> RedrivePlan {
        RedrivePlan {
            partition,
            handled: offsets,
            written: Vec::new(),
            refused: Vec::new(),
            response: Default::default(),
        }
    }

    /// The queue's letters that the request selects, and that the caller may write.
    pub fn select(
        &mut self,
        records: Vec<v1::Record>,
        request: &RedriveDeadLettersRequest,
        access: &Access,
    ) -> Vec<Letter> {
        let mut selected = Vec::new();
        // One check for each topic, so that the audit log has one line.
        let mut rights = BTreeMap::new();
        for letter in records.into_iter().filter_map(|record| Letter::parse(record, &request.group_id)) {
            if !is_selected(&letter, request) {
                self.keep(&letter);
            } else if TopicName::new(&letter.topic).is_err() {
                self.report_unusable(&letter, "it names no valid topic".to_owned());
            } else {
                let check = || access.check(Operation::Write, Resource::topic(&letter.topic));
                match rights.entry(letter.topic.clone()).or_insert_with(check) {
                    Ok(()) => selected.push(letter),
                    Err(error) => self.report(&letter, error, false),
                }
            }
        }
        selected
    }

    /// The letters to write, given what the queue knows about each. An older version has written those
    /// below the offset `sent_end` already. `interrupted` has the records that were claimed before.
    pub fn decide(
        &mut self,
        letters: Vec<Letter>,
        claimed: &LettersReply,
        sent_end: i64,
        interrupted: &[v1::DeadRecords],
        request: &RedriveDeadLettersRequest,
    ) -> Vec<Outgoing> {
        let interrupted = BTreeSet::from_iter(
            interrupted.iter().map(|dead| (dead.topic.clone(), Some(dead.partition), Some(dead.offset))),
        );
        let mut outgoing = Vec::new();
        let mut message_ids = BTreeSet::new();
        for (index, (letter, state)) in letters.into_iter().zip(claimed.states()).enumerate() {
            if letter.record.offset < sent_end && !letter.is_incomplete {
                self.written.push(reference(&letter));
                continue;
            }
            if !self.admit(&letter, state, request) {
                continue;
            }
            let pass_id = claimed.pass_ids.get(index).copied().unwrap_or(0);
            let message_id = self.message_id(&letter, &request.group_id, pass_id);
            if message_ids.insert(message_id.clone()) {
                let is_verified = state == LetterState::Dead && letter.author != Author::Editor;
                let was_claimed =
                    interrupted.contains(&(letter.topic.clone(), letter.partition, letter.offset));
                outgoing.push(Outgoing { letter, message_id, pass_id, is_verified, was_claimed });
            } else {
                self.response.skipped += 1;
            }
        }
        outgoing
    }

    /// Notes that a letter is in its topic.
    pub fn written(&mut self, copy: &Outgoing) {
        self.written.push(reference(&copy.letter));
        self.response.records += 1;
        self.response.unverified += i64::from(!copy.is_verified);
    }

    /// Notes that its topic does not take a letter.
    pub fn refused(&mut self, copy: &Outgoing, error: &ApiError) {
        self.refused.push(reference(&copy.letter));
        // Without a dead record to discard, the letter would fail every later redrive.
        self.report(&copy.letter, error, !copy.is_verified);
    }

    /// Notes that a letter is written only with `include_unknown`. The claim of an earlier redrive stays.
    pub fn doubted(&mut self, copy: &Outgoing, reason: &str) {
        if !copy.was_claimed {
            self.refused.push(reference(&copy.letter));
        }
        self.report(&copy.letter, &ApiError::new(ErrorCode::OffsetOutOfRange, reason), !copy.is_verified);
    }

    /// The results for the coordinator and for the client, after all letters were written or refused.
    pub fn complete(mut self) -> (FinishedLetters, RedriveDeadLettersResponse) {
        self.response.refused.sort_by_key(|letter| letter.offset);
        let finished = FinishedLetters {
            partition: Some(self.partition),
            written: self.written,
            refused: self.refused,
            handled_offset: self.handled.start,
            handled_end_offset: self.handled.end,
        };
        (finished, self.response)
    }

    /// The results after a failure. The next call reads the range again, and reports its other letters.
    pub fn interrupted(mut self) -> (FinishedLetters, RedriveDeadLettersResponse) {
        self.handled.end = self.handled.start;
        self.response.refused.clear();
        self.response.skipped = 0;
        self.complete()
    }

    /// Returns whether a letter is to be written. If not, notes why.
    fn admit(&mut self, letter: &Letter, state: LetterState, request: &RedriveDeadLettersRequest) -> bool {
        // A letter that a user has changed, or that names no record, is a new job.
        let is_original = letter.author != Author::Editor && letter.offset.is_some();
        // A letter without a checksum may be of a former topic, or of a record that an older version forgot.
        let may_be_mistaken = letter.author == Author::Unknown;
        let is_demanded = request.include_unknown && request.offset.is_some();
        match state {
            LetterState::Handled => {}
            LetterState::Foreign => {
                self.report_unusable(letter, format!("the queue does not read the topic {}", letter.topic));
            }
            LetterState::Ended if letter.author == Author::Queue => self.response.skipped += 1,
            LetterState::Ended if may_be_mistaken && !is_demanded => {
                self.keep(letter);
                self.response.skipped += 1;
            }
            LetterState::Retried if is_original => {
                // If the record is deleted before it is done, only its letter is left.
                self.keep(letter);
                self.response.skipped += 1;
            }
            _ if letter.is_incomplete => {
                self.report_unusable(letter, "it lacks parts of its record".to_owned())
            }
            LetterState::Unspecified if is_original && !request.include_unknown => {
                let message = "the queue does not remember its record, which may be done already";
                self.report(letter, &ApiError::new(ErrorCode::OffsetOutOfRange, message), true);
            }
            _ => return true,
        }
        false
    }

    /// All letters for one record have the same id in one pass. A letter that a user has made has its own.
    fn message_id(&self, letter: &Letter, queue: &str, pass_id: u64) -> String {
        let record = &letter.record;
        let (topic, partition, offset) = match letter.partition.zip(letter.offset) {
            Some((partition, offset)) if letter.author != Author::Editor => {
                (letter.topic.as_bytes(), partition, offset)
            }
            _ => (&self.partition.topic_id[..], self.partition.partition, record.offset),
        };
        // A pass goes on in a restored topic, whose letters can then have two topic ids.
        let topic_id = if pass_id == 0 { letter.topic_id.as_ref().map(|id| &id.0[..]) } else { None };
        let source = letter_checksum(&[Some(queue.as_bytes()), Some(topic), topic_id]);
        let content = letter_checksum(&[record.key.as_deref(), record.value.as_deref()]);
        let id = format!("{MESSAGE_ID_PREFIX}{source:08x}{content:08x}-{partition}-{offset}");
        // A job that dies again in a replay needs a new copy, which deduplication must not drop.
        if pass_id == 0 || letter.author == Author::Editor { id } else { format!("{id}-{pass_id:x}") }
    }

    /// Lets later redrives read a letter again.
    fn keep(&mut self, letter: &Letter) {
        self.handled.end = self.handled.end.min(letter.record.offset);
    }

    fn report_unusable(&mut self, letter: &Letter, reason: String) {
        self.report(letter, &ApiError::new(ErrorCode::InvalidRecord, reason), true);
    }

    fn report(&mut self, letter: &Letter, error: &ApiError, is_unusable: bool) {
        self.keep(letter);
        self.response.refused.push(v1::RefusedLetter {
            partition: self.partition.partition,
            offset: letter.record.offset,
            error: Some(error.to_proto()),
            is_unusable,
        });
    }
}

/// Names a letter and its record for the coordinator.
pub fn reference(letter: &Letter) -> DeadLetter {
    let source = QueuedPartition {
        topic: letter.topic.clone(),
        topic_id: letter.topic_id.map(|id| id.0.to_vec()).unwrap_or_default().into(),
        partition: letter.partition.unwrap_or_default(),
    };
    DeadLetter {
        letter_offset: letter.record.offset,
        source: Some(source),
        offset: letter.offset,
        is_incomplete: letter.is_incomplete,
    }
}

fn is_selected(letter: &Letter, request: &RedriveDeadLettersRequest) -> bool {
    (request.topic.is_empty() || request.topic == letter.topic)
        && (request.partition.is_none() || request.partition == letter.partition)
        && (request.offset.is_none() || request.offset == letter.offset)
}
