//! The headers by which queues recognise the copies that a redrive writes. The log hides their batches from all other
//! readers.

use thalweg_proto::v1;
use thalweg_queue_rules::{Pass, Place};
use thalweg_types::batch::{BatchHeader, RecordView};
use thalweg_types::message_id::{self, ID_HEADER, STORED_ID_HEADER};
use thalweg_types::queue::REDRIVE_HEADER;
use thalweg_types::{PartitionId, TopicIdPartition};

/// The start of the message ids of copies.
pub const MESSAGE_ID_PREFIX: &str = "redrive-";
/// The header in which a copy keeps the message id that its producer has chosen.
const ORIGINAL_ID_HEADER: &str = "thalweg-original-id";
/// The header with the dead record that a copy replaces: `TOPIC_ID:PARTITION:OFFSET`.
const RECORD_HEADER: &str = "thalweg-redrive-record";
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
    /// The id of the queue's [`Pass`] at the redrive.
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
    /// can have the headers of a copy, so these count only in their own partition, and at their own offset.
    pub fn of(stored: &RecordView<'a>, at: TopicIdPartition) -> Option<Origin<'a>> {
        let queue = text(stored, REDRIVE_HEADER)?;
        let record = parse_place(text(stored, RECORD_HEADER)?)?;
        let (id, _) = message_id::stored(stored)?;
        let is_copy = record.at == at && id.starts_with(MESSAGE_ID_PREFIX.as_bytes());
        is_copy.then_some(Origin {
            queue,
            record,
            pass_id: text(stored, PASS_HEADER).and_then(|id| id.parse().ok()).unwrap_or(0),
            is_compacted: text(stored, COMPACTED_HEADER).is_some(),
        })
    }

    /// Whether a pass runs the job's record again, and so does not need the copy.
    pub fn is_replayed_by(&self, pass: Pass) -> bool {
        self.pass_id != pass.id && self.record.offset >= pass.start
    }
}

/// Whether a record is a copy that only another queue may deliver.
pub fn is_for_another_queue(batch: &BatchHeader, stored: &RecordView<'_>, queue: &str) -> bool {
    batch.attributes.is_for_one_queue() && text(stored, REDRIVE_HEADER) != Some(queue)
}

/// Gives a copy its queue, its message id and its origin, in place of those of an earlier redrive. A copy without an
/// origin replaces no dead job.
pub fn mark(copy: &mut v1::Record, queue: &str, id: &str, origin: Option<Origin<'_>>) {
    let own = [REDRIVE_HEADER, RECORD_HEADER, PASS_HEADER, COMPACTED_HEADER];
    copy.headers.retain(|header| !own.contains(&header.key.as_str()));
    for header in &mut copy.headers {
        if header.key == STORED_ID_HEADER && !header.value().starts_with(MESSAGE_ID_PREFIX.as_bytes()) {
            header.key = ORIGINAL_ID_HEADER.to_owned();
        }
    }
    let header = |name: &str, value: String| v1::Header::new(name.as_bytes(), Some(value.into()));
    copy.headers.push(header(REDRIVE_HEADER, queue.to_owned()));
    if let Some(Origin { record: Place { at, offset }, pass_id, is_compacted, .. }) = origin {
        copy.headers.push(header(RECORD_HEADER, format!("{}:{}:{offset}", at.topic, at.partition.get())));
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
