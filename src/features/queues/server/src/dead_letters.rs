//! Copies dead records to a dead-letter topic.
//!
//! One call writes one batch to one partition. So the retry of a failed copy creates no duplicates, unless
//! the batch was written and the response got lost.

use crate::batches::batch_of;
use crate::letter::{Origin, remove_instructions};
use crate::read::{Format, read};
use crate::trace::copy_span;
use crate::{Queues, check};
use std::collections::BTreeMap;
use std::ops::Range;
use thalweg_cluster_logs::api::topic_settings;
use thalweg_cluster_logs::decode::weight;
use thalweg_cluster_logs::errors::unknown_topic;
use thalweg_cluster_logs::logs::{AppendRequest, NewRecords, PartitionRef};
use thalweg_cluster_logs::{BrokerContext, CallFuture};
use thalweg_proto::internal::v1::{
    CopyDeadLettersRequest, CopyDeadLettersResponse, LockedRange, LockedRecords, QueuedPartition,
};
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::HEADER_LEN;
use thalweg_types::compression::Compression;
use thalweg_types::{Offset, PartitionId};
use tokio::time::Instant;

/// The maximum number of letters in one call.
const MAX_LETTERS: i64 = 5_000;
/// The maximum size of the letters in one call, unless the first one is larger.
const MAX_BYTES: usize = 1 << 20;
/// The assumed size of a dead record. It decides how much is read at once.
const ESTIMATED_RECORD_BYTES: u64 = 1 << 10;
/// A batch needs at most this many bytes more for a record than [`weight`] counts.
const RECORD_SLACK: usize = 12;

impl Queues {
    /// Serves CopyDeadLetters. The response has the offset at which the next call continues.
    pub fn copy_dead_letters(
        &self,
        request: CopyDeadLettersRequest,
        deadline: Option<Instant>,
    ) -> CallFuture<'_, CopyDeadLettersResponse> {
        Box::pin(copy(self, request, deadline))
    }
}

async fn copy(
    queues: &Queues,
    request: CopyDeadLettersRequest,
    deadline: Option<Instant>,
) -> Result<CopyDeadLettersResponse, ApiError> {
    let context = &queues.context;
    let topic = &request.dead_letter_topic;
    let settings = topic_settings(&context.metadata, topic).ok_or_else(|| unknown_topic(topic))?;
    let target = context.metadata.image().topic(topic).cloned().ok_or_else(|| unknown_topic(topic))?;
    // The topic may have changed since the queue was configured.
    check::dead_letter_topic(context, topic, false)?;
    let max_letter_bytes = settings.max_message_bytes.saturating_sub(HEADER_LEN);
    let max_bytes = MAX_BYTES.min(max_letter_bytes);

    let wanted = LockedRecords {
        partition: request.partition.clone(),
        ranges: ranges_to_read(&request.ranges),
        // A random version matches no entry of the cache.
        log_version: rand::random(),
    };
    let source = read(queues, wanted, Format::Records, max_bytes.max(1), context.until(deadline)).await;

    let mut letters = Vec::new();
    let mut bytes = 0;
    let mut next_offset = Offset::ZERO;
    for (offset, record) in by_offset(source.records, &source.deleted) {
        let origin = origin_of(&request, &source.partition, offset);
        let mut letter = record.map_or_else(|| origin.empty_letter(), |record| origin.letter(record));
        remove_instructions(&mut letter, &target.config);
        bytes += size(&letter);
        if bytes > max_bytes && !letters.is_empty() {
            break;
        }
        letters.push(letter);
        next_offset = offset.advance(1);
    }
    if letters.is_empty() {
        return Err(source.error.unwrap_or_else(|| ApiError::invalid("ranges", "name at least one record")));
    }
    let index = source.partition.partition.rem_euclid(target.partitions.len().max(1) as i32);
    let partition = PartitionRef::named(topic.as_str(), PartitionId(index));
    let span = copy_span(context, "dead-letter", &request.group_id, &partition, &letters);
    // If a letter is too large, it is the only one.
    let records = if size(&letters[0]) > max_letter_bytes {
        // The leader would convert the batch to its topic's codec.
        let codec = settings.compression.unwrap_or(Compression::Zstd);
        compress(context, letters.remove(0), codec, settings.max_message_bytes)
    } else {
        NewRecords::Plain(letters)
    };

    span.around(queues.logs.append(AppendRequest { partition, records, deadline })).await?;
    Ok(CopyDeadLettersResponse { next_offset: next_offset.get() })
}

/// The first [`MAX_LETTERS`] offsets of the dead records.
fn ranges_to_read(dead_ranges: &[v1::DeadRecords]) -> Vec<LockedRange> {
    let mut ranges = Vec::new();
    let mut letters_left = MAX_LETTERS;
    for dead in dead_ranges {
        let count = (dead.last_offset - dead.offset + 1).min(letters_left);
        if count <= 0 {
            break;
        }
        letters_left -= count;
        ranges.push(LockedRange {
            offset: dead.offset,
            end_offset: dead.offset + count,
            delivery_count: 0,
            bytes: count.unsigned_abs() * ESTIMATED_RECORD_BYTES,
        });
    }
    ranges
}

/// The record at each offset, or `None` if it was deleted.
fn by_offset(records: Vec<v1::Record>, deleted: &[Range<Offset>]) -> BTreeMap<Offset, Option<v1::Record>> {
    let mut all = BTreeMap::new();
    for range in deleted {
        for offset in range.start.get()..range.end.get() {
            all.insert(Offset(offset), None);
        }
    }
    for record in records {
        all.insert(Offset(record.offset), Some(record));
    }
    all
}

/// The maximum size of a letter in a batch without compression.
fn size(letter: &v1::Record) -> usize {
    weight(letter) + RECORD_SLACK
}

fn origin_of<'a>(
    request: &'a CopyDeadLettersRequest,
    source: &'a QueuedPartition,
    offset: Offset,
) -> Origin<'a> {
    let index = request.ranges.partition_point(|dead| Offset(dead.last_offset) < offset);
    Origin { queue: &request.group_id, source, offset: offset.get(), dead: &request.ranges[index] }
}

/// Compresses a letter that is too large for its topic. If that is not enough, the topic refuses it. It is never
/// shortened, because retention would then delete the only complete record.
fn compress(
    context: &BrokerContext,
    letter: v1::Record,
    codec: Compression,
    max_message_bytes: usize,
) -> NewRecords {
    if size(&letter) + HEADER_LEN <= context.config.limits.max_inflated_bytes {
        let batch = batch_of(&[&letter], codec, context.clock.now());
        if batch.len() <= max_message_bytes {
            return NewRecords::Batch(batch);
        }
    }
    NewRecords::Plain(vec![letter])
}
