//! The format of a dead letter: the record, followed by headers that tell where it comes from.
//!
//! A fuzz target includes this file, so it uses nothing else of its crate.

use bytes::Bytes;
use thalweg_proto::internal::v1::QueuedPartition;
use thalweg_proto::v1;
use thalweg_queue_rules::letter_checksum;
use thalweg_types::TopicId;
use thalweg_types::config::TopicConfig;
use thalweg_types::delay::{AFTER_HEADER, AT_HEADER};
use thalweg_types::message_id::{ID_HEADER, STORED_ID_HEADER};
use thalweg_types::queue::DEAD_LETTER_HEADER;

/// The start of the names of Kafka's headers (KIP-1191).
const KAFKA_HEADER: &str = "__dlq.errors.";
/// The starts of the names of the headers that a letter's checksum does not cover.
const UNCHECKED_HEADERS: [&str; 4] = ["thalweg-", KAFKA_HEADER, "traceparent", "tracestate"];

/// Who has made a letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Author {
    /// A queue: the checksum matches.
    Queue,
    /// A user, who has changed the key, the value or the headers of a queue's letter.
    Editor,
    /// A user or an older version: the letter has no checksum.
    Unknown,
}

/// A letter that was read from a dead-letter topic. Whoever may write to that topic can choose all its fields.
#[derive(Debug, Clone)]
pub struct Letter {
    /// The dead record's key, value and headers, with the letter's own offset.
    pub record: v1::Record,
    /// The name of the record's topic.
    pub topic: String,
    /// The id of that topic.
    pub topic_id: Option<TopicId>,
    /// The record's partition.
    pub partition: Option<i32>,
    /// The record's offset. `None` also if the partition is not known.
    pub offset: Option<i64>,
    /// Whether parts of the record are omitted.
    pub is_incomplete: bool,
    /// Who has made it.
    pub author: Author,
}

impl Letter {
    /// Reads a record of a dead-letter topic. `None` if it is no letter of this queue.
    pub fn parse(mut record: v1::Record, queue: &str) -> Option<Letter> {
        // The dead record can itself be a letter. Its own headers then come first, and stay.
        let last_topic = record.headers.iter().rposition(|header| is_named(header, "topic"))?;
        let is_in_order = text(&record.headers[last_topic..], "group").is_some();
        let origin = record.headers.split_off(if is_in_order { last_topic } else { 0 });
        if text(&origin, "group") != Some(queue) {
            return None;
        }
        let is_own = |header: &&v1::Header| !header.key.starts_with(DEAD_LETTER_HEADER) && !is_kafkas(header);
        record.headers.extend(origin.iter().filter(is_own).cloned());
        let partition = text(&origin, "partition").and_then(|number| number.parse::<i32>().ok());
        let is_incomplete = text(&origin, "omitted").is_some();
        let author = match text(&origin, "checksum") {
            None => Author::Unknown,
            Some(stored) if is_incomplete || stored == checksum(&record) => Author::Queue,
            Some(_) => Author::Editor,
        };
        Some(Letter {
            topic: text(&origin, "topic")?.to_owned(),
            topic_id: text(&origin, "topic-id").and_then(|id| id.parse().ok()),
            partition,
            offset: partition.and(text(&origin, "offset")).and_then(|number| number.parse().ok()),
            is_incomplete,
            author,
            record,
        })
    }

    /// Whether the letter has the key, the value and the headers of this record.
    pub fn has_content_of(&self, record: &v1::Record) -> bool {
        self.record.key == record.key
            && self.record.value == record.value
            && checksum(&self.record) == checksum(record)
    }
}

/// Where a dead record comes from, and why it is dead.
pub struct Origin<'a> {
    /// The queue's id.
    pub queue: &'a str,
    /// The record's partition.
    pub source: &'a QueuedPartition,
    /// The record's offset.
    pub offset: i64,
    /// Its entry in the list of dead records.
    pub dead: &'a v1::DeadRecords,
}

impl Origin<'_> {
    /// The letter for a record.
    pub fn letter(&self, record: v1::Record) -> v1::Record {
        let checksum = header(DEAD_LETTER_HEADER, "checksum", &checksum(&record));
        let v1::Record { key, value, mut headers, .. } = record;
        let fields = self.fields();
        headers.extend(fields.iter().map(|(name, _, value)| header(DEAD_LETTER_HEADER, name, value)));
        if let Ok(id) = self.source.topic_id[..].try_into() {
            headers.push(header(DEAD_LETTER_HEADER, "topic-id", &TopicId(id).to_string()));
        }
        headers.push(checksum);
        headers.extend(fields.iter().map(|(_, name, value)| header(KAFKA_HEADER, name, value)));
        v1::Record { key, value, headers, ..Default::default() }
    }

    /// The letter for a record that is deleted.
    pub fn empty_letter(&self) -> v1::Record {
        let mut letter = self.letter(v1::Record::default());
        letter.value = Some(Bytes::new());
        letter.headers.push(header(DEAD_LETTER_HEADER, "omitted", "key,value,headers"));
        letter
    }

    /// Our name, Kafka's name and the value of each header. [`Letter::parse`] relies on the topic being first.
    fn fields(&self) -> [(&'static str, &'static str, String); 6] {
        [
            ("topic", "topic", self.source.topic.clone()),
            ("partition", "partition", self.source.partition.to_string()),
            ("offset", "offset", self.offset.to_string()),
            ("error", "message", self.dead.reason.clone()),
            ("group", "group", self.queue.to_owned()),
            ("deliveries", "delivery.count", self.dead.delivery_count.to_string()),
        ]
    }
}

/// Removes the headers for which `target` would delay the copy of a record, or drop it as a repeat.
pub fn remove_instructions(record: &mut v1::Record, target: &TopicConfig) {
    if target.delay_header_enable {
        record.headers.retain(|header| header.key != AFTER_HEADER && header.key != AT_HEADER);
    }
    // Only older versions have stored this header.
    for header in record.headers.iter_mut().filter(|header| header.key == ID_HEADER) {
        header.key = STORED_ID_HEADER.to_owned();
    }
}

/// Covers the key, the value and the headers in any order, apart from those that servers and tracing change.
fn checksum(record: &v1::Record) -> String {
    let is_covered =
        |header: &&v1::Header| !UNCHECKED_HEADERS.iter().any(|start| header.key.starts_with(start));
    let of_header =
        |header: &v1::Header| letter_checksum(&[Some(header.stored_key()), header.value.as_deref()]);
    let content = letter_checksum(&[record.key.as_deref(), record.value.as_deref()]);
    let sum = record.headers.iter().filter(is_covered).map(of_header).fold(content, u32::wrapping_add);
    format!("{sum:08x}")
}

fn header(prefix: &str, name: &str, value: &str) -> v1::Header {
    let key = format!("{prefix}{name}");
    v1::Header::new(key.as_bytes(), Some(Bytes::copy_from_slice(value.as_bytes())))
}

fn is_kafkas(header: &v1::Header) -> bool {
    header.key.starts_with(KAFKA_HEADER)
}

fn is_named(header: &v1::Header, name: &str) -> bool {
    header.key.strip_prefix(DEAD_LETTER_HEADER) == Some(name)
}

fn text<'a>(headers: &'a [v1::Header], name: &str) -> Option<&'a str> {
    let header = headers.iter().rfind(|header| is_named(header, name))?;
    str::from_utf8(header.value.as_deref()?).ok()
}
