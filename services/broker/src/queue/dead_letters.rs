//! Copies dead records to a dead-letter topic.
//!
//! One call writes one batch to one partition, so a copy that fails and is repeated doubles nothing, unless the
//! batch was written and its answer got lost.

use super::read::{Form, read};
use super::{Queues, check};
use crate::forward;
use crate::produce::topic_settings;
use crate::read::decode::weight;
use bytes::Bytes;
use std::collections::BTreeMap;
use thalweg_core::Timestamp;
use thalweg_core::batch::{BatchBuilder, HEADER_LEN, Header, ProducerStamp};
use thalweg_core::compression::Compression;
use thalweg_core::queue::DEAD_LETTER_HEADER;
use thalweg_partition::errors::unknown_topic;
use thalweg_proto::internal::v1::{
    CopyDeadLettersRequest, CopyDeadLettersResponse, LockedRange, LockedRecords,
};
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// The most letters of one call.
const MAX_LETTERS: i64 = 5_000;
/// The most bytes of one call, unless its first letter is larger.
const MAX_BYTES: usize = 1 << 20;
/// A batch needs at most this many bytes more for a record than [`weight`] counts.
const RECORD_SLACK: usize = 12;
/// The number of headers that tell where a letter comes from.
const ORIGIN_HEADERS: usize = 6;

/// The names and values of these headers.
type Origin = [(&'static str, String); ORIGIN_HEADERS];

/// Serves CopyDeadLetters.
pub async fn copy(
    queues: &Queues,
    request: CopyDeadLettersRequest,
    deadline: Option<Instant>,
) -> Result<CopyDeadLettersResponse, ApiError> {
    let (forwarder, topic) = (&queues.groups.forwarder, &request.dead_letter_topic);
    let metadata = &forwarder.engine.metadata;
    let (settings, count) = topic_settings(metadata, topic)
        .zip(metadata.partition_count(topic))
        .ok_or_else(|| unknown_topic(topic))?;
    // The topic may have changed since it was named.
    check::dead_letter_topic(queues, topic, false)?;
    let room = settings.max_message_bytes.saturating_sub(HEADER_LEN);

    let mut left = MAX_LETTERS;
    let ranges = request.ranges.iter().map_while(|dead| {
        let count = (dead.last_offset - dead.offset + 1).min(left);
        left -= count;
        (count > 0).then(|| LockedRange {
            offset: dead.offset,
            end_offset: dead.offset + count,
            delivery_count: 0,
            bytes: count.unsigned_abs() << 10,
        })
    });
    let wanted = LockedRecords {
        partition: request.partition.clone(),
        ranges: ranges.collect(),
        log_version: rand::random(),
    };
    let found =
        read(queues, wanted, Form::Records, MAX_BYTES.min(room).max(1), forwarder.local.until(deadline))
            .await;
    let mut records = BTreeMap::from_iter(found.deleted.into_iter().flatten().map(|offset| (offset, None)));
    records.extend(found.records.into_iter().map(|record| (record.offset, Some(record))));

    let (mut letters, mut bytes, mut next_offset) = (Vec::new(), 0, 0);
    for (offset, record) in records {
        let dead = &request.ranges[request.ranges.partition_point(|dead| dead.last_offset < offset)];
        let origin: Origin = [
            ("topic", found.at.topic.clone()),
            ("partition", found.at.partition.to_string()),
            ("offset", offset.to_string()),
            ("error", dead.reason.clone()),
            ("group", request.group_id.clone()),
            ("deliveries", dead.delivery_count.to_string()),
        ];
        let letter = letter(record, &origin);
        bytes += size(&letter);
        if bytes > MAX_BYTES.min(room) && !letters.is_empty() {
            break;
        }
        letters.push(letter);
        next_offset = offset + 1;
    }
    let Some(bytes_of_first) = letters.first().map(size) else {
        return Err(found.error.unwrap_or_else(|| ApiError::invalid("ranges", "name at least one record")));
    };
    // A letter that is too large is the only one.
    let payload = match letters.pop_if(|_| bytes_of_first > room) {
        None => Payload::Records(v1::RecordSet { records: letters }),
        Some(large) => {
            // The leader would convert the batch to its topic's codec.
            let codec = settings.compression.unwrap_or(Compression::Zstd);
            let may_inflate = bytes_of_first + HEADER_LEN <= forwarder.config.limits.max_inflated_bytes;
            let batch = may_inflate.then(|| compressed(&large, codec, forwarder.engine.clock.now()));
            match batch.filter(|batch| batch.len() <= settings.max_message_bytes) {
                Some(batch) => Payload::RecordBatch(batch),
                None => Payload::Records(v1::RecordSet { records: vec![shortened(large, room)] }),
            }
        }
    };
    let write = v1::ProduceRequest {
        topic: topic.clone(),
        partition: Some(found.at.partition.rem_euclid(count.max(1).cast_signed())),
        payload: Some(payload),
        acks: v1::Acks::All as i32,
        ..Default::default()
    };
    let written = forward::produce::produce(forwarder, write, deadline).await?;
    match written.results.iter().find_map(|result| result.error.as_ref()) {
        Some(error) => Err(ApiError::from_proto(error)),
        None => Ok(CopyDeadLettersResponse { next_offset }),
    }
}

/// The most bytes that a letter needs in a batch without compression.
fn size(letter: &v1::Record) -> usize {
    weight(letter) + RECORD_SLACK
}

fn header(name: &str, value: &str) -> v1::Header {
    v1::Header::new(
        format!("{DEAD_LETTER_HEADER}{name}").as_bytes(),
        Some(Bytes::copy_from_slice(value.as_bytes())),
    )
}

/// The dead letter for a record, or for one that was deleted.
fn letter(record: Option<v1::Record>, origin: &Origin) -> v1::Record {
    let origin = origin.iter().map(|(name, value)| header(name, value));
    let Some(v1::Record { key, value, mut headers, .. }) = record else { return empty(origin.collect()) };
    headers.extend(origin);
    v1::Record { key, value, headers, ..Default::default() }
}

/// A letter that has nothing of its record.
fn empty(mut origin: Vec<v1::Header>) -> v1::Record {
    origin.push(header("omitted", "key,value,headers"));
    v1::Record { value: Some(Bytes::new()), headers: origin, ..Default::default() }
}

/// A compressed batch with one letter.
fn compressed(letter: &v1::Record, codec: Compression, now: Timestamp) -> Bytes {
    let headers = letter.headers.iter();
    let headers =
        Vec::from_iter(headers.map(|one| Header { key: one.stored_key(), value: one.value.as_deref() }));
    let mut batch = BatchBuilder::new(codec, HEADER_LEN + size(letter));
    batch.append(now, letter.key.as_deref(), letter.value.as_deref(), &headers);
    batch.finish(ProducerStamp::NONE)
}

/// Leaves out parts of a letter that has more than `room` bytes, in the way of the client libraries.
fn shortened(mut letter: v1::Record, room: usize) -> v1::Record {
    if letter.headers.last() == empty(Vec::new()).headers.last() {
        return letter;
    }
    let origin = letter.headers[letter.headers.len() - ORIGIN_HEADERS..].to_vec();
    letter.value = Some(Bytes::new());
    letter.headers.push(header("omitted", "value"));
    if size(&letter) <= room { letter } else { empty(origin) }
}
