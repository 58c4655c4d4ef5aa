//! Looks into the topics of letters, for what their queue cannot know.

use super::plan::{Outgoing, RedrivePlan};
use super::{Redrive, partition_of};
use crate::letter::{Author, Letter};
use crate::read::{Format, log_range, read};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use thalweg_metadata::TopicImage;
use thalweg_proto::internal::v1::{LockedRange, LockedRecords, QueuedPartition};
use thalweg_proto::{ApiError, v1};
use thalweg_types::message_id::{ID_HEADER, STORED_ID_HEADER};
use thalweg_types::queue::REDRIVE_HEADER;
use thalweg_types::{ErrorCode, PartitionId, TopicId};
use tokio::time::Instant;

/// How long one call compares letters with their records at most.
const COMPARE_TIME: Duration = Duration::from_secs(5);
/// A search ends this long before its deadline, which leaves time for its last read and for the writes.
const SPARE_TIME: Duration = Duration::from_secs(2);
/// The size of one read.
const READ_BYTES: usize = 1 << 20;
/// The topic id for a letter that may be of a former topic. No queue knows it.
const UNKNOWN_TOPIC: TopicId = TopicId([0xff; 16]);

/// What a partition has from the records of some letters on.
#[derive(Default)]
struct Findings {
    /// The message ids of the copies that were not found.
    missing_ids: BTreeSet<Bytes>,
    /// The last offset of each of the letters' keys.
    newest: BTreeMap<Bytes, Option<i64>>,
    /// All records from this offset on were read. `None` if the search has not reached the end.
    complete_from: Option<i64>,
}

impl Findings {
    /// Notes a record for a redrive of `queue`.
    fn note(&mut self, record: &v1::Record, queue: &str) {
        // Another queue's copy is no value of its key.
        let addressee = record.headers.iter().find(|header| header.key == REDRIVE_HEADER);
        let is_foreign = addressee.is_some_and(|header| header.value() != queue.as_bytes());
        if !is_foreign && let Some(newest) = record.key.as_ref().and_then(|key| self.newest.get_mut(key)) {
            *newest = Some(record.offset);
        }
        for header in record.headers.iter().filter(|one| one.key == STORED_ID_HEADER || one.key == ID_HEADER)
        {
            self.missing_ids.remove(header.value());
        }
    }

    /// Decides about the copy of the record at `offset`.
    fn verdict(&self, copy: &Outgoing, offset: i64, is_compacted: bool) -> Verdict {
        if copy.was_claimed && !self.missing_ids.contains(copy.message_id.as_bytes()) {
            return Verdict::Written;
        }
        if is_compacted && let Some(key) = &copy.letter.record.key {
            return match self.newest.get(key).copied().flatten() {
                Some(newest) if newest > offset => Verdict::Superseded,
                Some(newest) if newest == offset && self.complete_from.is_some() => Verdict::Needed,
                // A tombstone may have removed the record, and then itself.
                _ => Verdict::MaybeSuperseded,
            };
        }
        let has_seen_all = self.complete_from.is_some_and(|from| from - 1 <= offset);
        if copy.was_claimed && !has_seen_all { Verdict::MaybeWritten } else { Verdict::Needed }
    }
}

/// What a partition says about a copy.
enum Verdict {
    Needed,
    /// An interrupted redrive has written it.
    Written,
    MaybeWritten,
    /// Its key has a newer value.
    Superseded,
    MaybeSuperseded,
}

impl Redrive {
    /// A letter of 0.10 has no topic id, and so may be of a former topic with the same name. Unless it equals
    /// the record at its offset, makes it unknown to the queue, so that it does not end another job.
    pub(super) async fn identify(&self, letters: &mut [Letter]) -> Result<(), ApiError> {
        let image = self.queues.context.metadata.snapshot();
        let until = self.caller.cap(Instant::now() + COMPARE_TIME);
        let mut unconfirmed = BTreeMap::<_, Vec<_>>::new();
        for letter in letters {
            if letter.topic_id.is_none()
                && letter.author == Author::Unknown
                && !letter.is_incomplete
                && let Some((index, offset)) = letter.partition.zip(letter.offset)
            {
                letter.topic_id = Some(UNKNOWN_TOPIC);
                unconfirmed.entry((letter.topic.clone(), index)).or_default().push((offset, letter));
            }
        }
        for ((name, index), letters) in unconfirmed {
            if let Some(topic) = image.topic(&name)
                && topic.partition(PartitionId(index)).is_some()
            {
                self.confirm(topic, index as usize, letters, until).await?;
            }
        }
        Ok(())
    }

    /// Gives the topic's id to the letters that equal the records at their offsets in one partition.
    async fn confirm(
        &self,
        topic: &TopicImage,
        index: usize,
        mut letters: Vec<(i64, &mut Letter)>,
        until: Instant,
    ) -> Result<(), ApiError> {
        let partition = partition_of(topic, index);
        let log = log_range(&self.queues, &partition, until).await?;
        letters.retain(|(offset, _)| log.contains(offset));
        letters.sort_by_key(|(offset, _)| *offset);
        let mut records = Vec::new();
        let mut next = log.start;
        for (offset, letter) in letters {
            if offset >= next {
                (records, next) = self.records(&partition, offset..log.end, until).await?;
            }
            let found = records.binary_search_by_key(&offset, |record: &v1::Record| record.offset);
            if found.is_ok_and(|position| letter.has_content_of(&records[position])) {
                letter.topic_id = Some(topic.id);
            }
            if Instant::now() + SPARE_TIME >= until {
                break;
            }
        }
        Ok(())
    }

    /// The copies that a partition needs. Notes the others in the plan.
    pub(super) async fn needed(
        &self,
        topic: &TopicImage,
        index: PartitionId,
        copies: Vec<Outgoing>,
        plan: &mut RedrivePlan,
        until: Instant,
    ) -> Result<Vec<Outgoing>, ApiError> {
        let is_compacted = topic.config.cleanup_policy.compact;
        let in_doubt = copies.iter().filter(|copy| is_compacted || copy.was_claimed);
        let Some(first) = in_doubt.filter_map(|copy| copy.letter.offset).min() else { return Ok(copies) };
        let findings = self.search(&partition_of(topic, index.get() as usize), first, &copies, until).await?;
        let is_forced = self.request.include_unknown;
        let mut needed = Vec::new();
        for mut copy in copies {
            let verdict = copy.letter.offset.map(|offset| findings.verdict(&copy, offset, is_compacted));
            match verdict.unwrap_or(Verdict::Needed) {
                Verdict::Needed => needed.push(copy),
                Verdict::Written => plan.written(&copy),
                Verdict::Superseded => {
                    let message =
                        "its key has a newer value in the compacted topic, so the job is out of date";
                    plan.refused(&copy, &ApiError::new(ErrorCode::InvalidRecord, message));
                }
                Verdict::MaybeSuperseded if !is_forced => {
                    plan.doubted(&copy, "its key may have been changed or deleted in the compacted topic");
                }
                Verdict::MaybeWritten if !is_forced && !self.is_in_window(&copy.letter, topic) => {
                    plan.doubted(&copy, "an interrupted redrive may have written it already");
                }
                Verdict::MaybeSuperseded | Verdict::MaybeWritten => {
                    copy.is_verified = false;
                    needed.push(copy);
                }
            }
        }
        Ok(needed)
    }

    /// Whether the topic's deduplication covers all copies of a letter that still exist. A deleted one has not
    /// run: the queue would have ended the dead record before.
    fn is_in_window(&self, letter: &Letter, topic: &TopicImage) -> bool {
        let age = self.queues.context.clock.now().as_millis().saturating_sub(letter.record.timestamp_ms());
        age.max(0) < topic.config.dedup_window_ms
    }

    /// Reads a partition from an offset to its end, as far as the time allows.
    async fn search(
        &self,
        partition: &QueuedPartition,
        from: i64,
        copies: &[Outgoing],
        until: Instant,
    ) -> Result<Findings, ApiError> {
        let mut findings = Findings::default();
        for copy in copies {
            findings.missing_ids.insert(copy.message_id.clone().into());
            findings.newest.extend(copy.letter.record.key.clone().map(|key| (key, None)));
        }
        let log = log_range(&self.queues, partition, until).await?;
        let mut next = from.max(log.start);
        while next < log.end {
            let (records, reached) = self.records(partition, next..log.end, until).await?;
            records.iter().for_each(|record| findings.note(record, &self.request.group_id));
            next = reached;
            if Instant::now() + SPARE_TIME >= until {
                break;
            }
        }
        findings.complete_from = (next >= log.end).then_some(from.max(log.start));
        Ok(findings)
    }

    /// The first records of a range, and the offset at which the next read continues.
    async fn records(
        &self,
        partition: &QueuedPartition,
        offsets: Range<i64>,
        until: Instant,
    ) -> Result<(Vec<v1::Record>, i64), ApiError> {
        let range = LockedRange {
            offset: offsets.start,
            end_offset: offsets.end,
            delivery_count: 0,
            bytes: READ_BYTES as u64,
        };
        // A random version matches no entry of the cache.
        let wanted = LockedRecords {
            partition: Some(partition.clone()),
            ranges: vec![range],
            log_version: rand::random(),
        };
        let found = read(&self.queues, wanted, Format::Records, READ_BYTES, until).await;
        match found.error {
            Some(error) => Err(error),
            None => Ok((found.records, found.unread.front().map_or(offsets.end, |rest| rest.offset))),
        }
    }
}
