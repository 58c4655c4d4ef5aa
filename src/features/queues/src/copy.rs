//! The headers by which queues recognise the copies that a redrive writes (ADR 57).

use thalweg_core::batch::{BatchHeader, RecordView};
use thalweg_core::message_id::{self, ID_HEADER, STORED_ID_HEADER};
use thalweg_proto::v1;

/// The start of the message ids of copies.
pub const MESSAGE_ID_PREFIX: &str = "redrive-";
/// The header in which a copy keeps the message id that its producer has chosen.
const ORIGINAL_ID_HEADER: &str = "thalweg-original-id";
/// The header with the queue for which a copy was written.
const QUEUE_HEADER: &str = "thalweg-redrive-group";
/// The header with the offset of the dead record that a copy replaces.
const OFFSET_HEADER: &str = "thalweg-redrive-offset";

/// Why a copy was written.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    /// The queue whose job it is.
    pub queue: &'a str,
    /// The offset of the dead record in the same partition, if the queue has confirmed it.
    pub replaces: Option<i64>,
}

impl<'a> Origin<'a> {
    /// Whether a batch can have copies. Those of idempotent producers have none, and need not be decoded.
    pub fn may_be_in(batch: &BatchHeader) -> bool {
        !batch.producer_id.is_some()
    }

    /// The origin of a stored copy. `None` for other records, also if a program has given them the headers of
    /// a copy: a stored message id counts only at its own offset.
    pub fn of(record: &RecordView<'a>) -> Option<Origin<'a>> {
        let text = |name: &str| {
            let header = record.headers.iter().find(|header| header.key == name.as_bytes())?;
            str::from_utf8(header.value?).ok()
        };
        let queue = text(QUEUE_HEADER)?;
        let (id, _) = message_id::stored(record)?;
        let replaces = text(OFFSET_HEADER).and_then(|offset| offset.parse().ok());
        id.starts_with(MESSAGE_ID_PREFIX.as_bytes()).then_some(Origin { queue, replaces })
    }

    /// Gives a copy its headers and its message id, in place of those of an earlier redrive.
    pub fn mark(self, copy: &mut v1::Record, id: &str) {
        copy.headers.retain(|header| header.key != QUEUE_HEADER && header.key != OFFSET_HEADER);
        for header in &mut copy.headers {
            if header.key == STORED_ID_HEADER && !header.value().starts_with(MESSAGE_ID_PREFIX.as_bytes()) {
                header.key = ORIGINAL_ID_HEADER.to_owned();
            }
        }
        let header = |name: &str, value: String| v1::Header::new(name.as_bytes(), Some(value.into()));
        copy.headers.push(header(QUEUE_HEADER, self.queue.to_owned()));
        copy.headers.extend(self.replaces.map(|offset| header(OFFSET_HEADER, offset.to_string())));
        copy.headers.push(header(ID_HEADER, id.to_owned()));
    }
}
