//! The headers by which queues recognise the copies that a redrive writes. The log hides their batches from all other
//! readers.

use thalweg_proto::v1;
use thalweg_queue_rules::Place;
use thalweg_types::batch::{BatchHeader, RecordView};
use thalweg_types::message_id::{self, ID_HEADER, STORED_AT_HEADER, STORED_ID_HEADER};
use thalweg_types::queue::REDRIVE_HEADER;
use thalweg_types::{PartitionId, TopicIdPartition};

/// The start of the message ids of copies.
pub const MESSAGE_ID_PREFIX: &str = "redrive-";
/// The header in which a copy keeps the message id that its producer has chosen.
const ORIGINAL_ID_HEADER: &str = "thalweg-original-id";
/// The header with the dead record that a copy replaces: `TOPIC_ID:PARTITION:OFFSET`.
const RECORD_HEADER: &str = "thalweg-redrive-record";
/// The header with the offset of the job's first record, if the dead record was a copy itself.
const FIRST_HEADER: &str = "thalweg-redrive-first";
/// The header with the id of the queue's pass in which the record has died.
const PASS_HEADER: &str = "thalweg-redrive-pass";
/// The header of a copy in a compacted topic.
const COMPACTED_HEADER: &str = "thalweg-redrive-compacted";

/// The dead job that a copy replaces.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    /// The job's queue.
    pub queue: &'a str,
    /// The job's record, in the partition of the copy.
    pub record: Place,
    /// The offset of the job's first record. It is earlier than `record` if that is a copy too.
    pub first_offset: i64,
    /// The id of the queue's pass at the redrive.
    pub pass_id: u64,
    /// Whether the topic was compacted at the redrive, so that the copy may have removed that record.
    pub is_compacted: bool,
}

impl<'a> Origin<'a> {
    /// Whether a batch can have copies. Those of idempotent producers have none, and need not be decoded.
    pub fn may_be_in(batch: &BatchHeader) -> bool {
        !batch.producer_id.is_some()
    }

    /// The origin of a copy in the partition `at`. `None` for other records. Dead letters and forwarded records
    /// can have the headers of a copy, so these count only in their own partition, and at their own offset. A batch
    /// for one queue has only copies, also after a restore has given its topic another id.
    pub fn of(stored: &RecordView<'a>, batch: &BatchHeader, at: TopicIdPartition) -> Option<Origin<'a>> {
        let queue = text(stored, REDRIVE_HEADER)?;
        let record = parse_place(text(stored, RECORD_HEADER)?)?;
        let (id, _) = message_id::stored(stored)?;
        let is_own = record.at == at || batch.attributes.is_for_one_queue();
        let is_copy = is_own && id.starts_with(MESSAGE_ID_PREFIX.as_bytes());
        is_copy.then_some(Origin {
            queue,
            record,
            first_offset: text(stored, FIRST_HEADER)
                .and_then(|first| first.parse().ok())
                .unwrap_or(record.offset),
            pass_id: text(stored, PASS_HEADER).and_then(|id| id.parse().ok()).unwrap_or(0),
            is_compacted: text(stored, COMPACTED_HEADER).is_some(),
        })
    }
}

/// Whether a record is a copy that only another queue may deliver.
pub fn is_for_another_queue(batch: &BatchHeader, stored: &RecordView<'_>, queue: &str) -> bool {
    batch.attributes.is_for_one_queue() && text(stored, REDRIVE_HEADER) != Some(queue)
}

/// The offset of the first record of the job that has died at `offset` with these headers.
pub fn first_offset(dead: &v1::Record, offset: i64) -> i64 {
    let value = |name: &str| dead.headers.iter().rfind(|header| header.key == name).map(v1::Header::value);
    let text = |name: &str| str::from_utf8(value(name)?).ok();
    let of_copy = || {
        let (_, stored_at) = message_id::parse_stored_at(value(STORED_AT_HEADER)?)?;
        let is_copy = stored_at.get() == offset && text(STORED_ID_HEADER)?.starts_with(MESSAGE_ID_PREFIX);
        let replaced = parse_place(text(RECORD_HEADER)?)?.offset;
        is_copy.then(|| text(FIRST_HEADER).and_then(|first| first.parse().ok()).unwrap_or(replaced))
    };
    of_copy().unwrap_or(offset)
}

/// Gives a copy its queue, its message id and its origin, in place of those of an earlier redrive. A copy without an
/// origin replaces no dead job.
pub fn mark(copy: &mut v1::Record, queue: &str, id: &str, origin: Option<Origin<'_>>) {
    let own = [REDRIVE_HEADER, RECORD_HEADER, FIRST_HEADER, PASS_HEADER, COMPACTED_HEADER];
    copy.headers.retain(|header| !own.contains(&header.key.as_str()));
    for header in &mut copy.headers {
        if header.key == STORED_ID_HEADER && !header.value().starts_with(MESSAGE_ID_PREFIX.as_bytes()) {
            header.key = ORIGINAL_ID_HEADER.to_owned();
        }
    }
    let header = |name: &str, value: String| v1::Header::new(name.as_bytes(), Some(value.into()));
    copy.headers.push(header(REDRIVE_HEADER, queue.to_owned()));
    if let Some(Origin { record: Place { at, offset }, first_offset, pass_id, is_compacted, .. }) = origin {
        copy.headers.push(header(RECORD_HEADER, format!("{}:{}:{offset}", at.topic, at.partition.get())));
        if first_offset != offset {
            copy.headers.push(header(FIRST_HEADER, first_offset.to_string()));
        }
        copy.headers.push(header(PASS_HEADER, pass_id.to_string()));
        if is_compacted {
            copy.headers.push(header(COMPACTED_HEADER, "true".to_owned()));
        }
    }
    copy.headers.push(header(ID_HEADER, id.to_owned()));
}

fn text<'a>(stored: &RecordView<'a>, name: &str) -> Option<&'a str> {
    let header = stored.headers.iter().find(|header| header.key == name.as_bytes())?;
    str::from_utf8(header.value?).ok()
}

fn parse_place(text: &str) -> Option<Place> {
    let (topic, rest) = text.split_once(':')?;
    let (index, offset) = rest.split_once(':')?;
    let at = TopicIdPartition { topic: topic.parse().ok()?, partition: PartitionId(index.parse().ok()?) };
    Some(Place { at, offset: offset.parse().ok()? })
}
