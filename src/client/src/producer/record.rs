//! [`Record`] and [`ProducerRecord`], a record to send, and [`RecordMetadata`], its position in the log.

use thalweg_types::batch::Header;
use thalweg_types::message_id::{ID_HEADER, InvalidId, requested};
use thalweg_types::{Offset, PartitionId, Timestamp, TopicName};

/// A record to send, made of text or bytes. It borrows them; they are copied once, into the batch.
///
/// ```
/// use thalweg_client::{Header, Record};
///
/// let headers = [Header { key: b"source", value: Some(b"import") }];
/// let record = Record::new("orders").key("customer-7").value("3 apples").headers(&headers);
/// let binary = Record::new("orders").partition(3).value(&[0xff, 0x00]);
/// ```
#[derive(Debug, Clone, Copy)]
pub struct Record<'a>(ProducerRecord<'a>);

impl<'a> Record<'a> {
    /// A record for a topic, without key, value and headers.
    pub const fn new(topic: &'a str) -> Record<'a> {
        Record(ProducerRecord::new(topic))
    }

    /// Sets the key. It selects the partition, and a compacted topic keeps the latest record of each key.
    #[must_use]
    pub fn key(mut self, key: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        self.0.key = Some(key.as_ref());
        self
    }

    /// Sets the value. In a compacted topic, a record without a value deletes its key.
    #[must_use]
    pub fn value(mut self, value: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        self.0.value = Some(value.as_ref());
        self
    }

    /// Sets the partition. Without this, the partitioner chooses.
    #[must_use]
    pub const fn partition(mut self, partition: i32) -> Self {
        self.0.partition = Some(partition);
        self
    }

    /// Sets the headers.
    #[must_use]
    pub const fn headers(mut self, headers: &'a [Header<'a>]) -> Self {
        self.0.headers = headers;
        self
    }

    /// Sets the timestamp, in milliseconds since 1970. Without this, it is the current time.
    #[must_use]
    pub const fn timestamp(mut self, timestamp: Timestamp) -> Self {
        self.0.timestamp = Some(timestamp);
        self
    }
}

impl<'a> From<Record<'a>> for ProducerRecord<'a> {
    fn from(record: Record<'a>) -> ProducerRecord<'a> {
        record.0
    }
}

/// The header that gives a record a message id of 1 to 249 bytes. If the partition has stored this id within
/// the topic's `dedup.window.ms`, the record is not stored, and gets the position of the first one. Without a
/// key, the id selects the partition.
///
/// ```
/// use thalweg_client::{Record, message_id};
///
/// let headers = [message_id("payment-17")];
/// let record = Record::new("payments").value("paid").headers(&headers);
/// ```
pub const fn message_id(id: &str) -> Header<'_> {
    Header { key: ID_HEADER.as_bytes(), value: Some(id.as_bytes()) }
}

/// A record to send, with all its fields. [`Record`] is shorter to write.
#[derive(Debug, Clone, Copy)]
pub struct ProducerRecord<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition. `None` lets the partitioner choose.
    pub partition: Option<i32>,
    /// The key. It selects the partition, and a compacted topic keeps the latest record of each key.
    pub key: Option<&'a [u8]>,
    /// The value. `None` is a tombstone in a compacted topic.
    pub value: Option<&'a [u8]>,
    /// The headers, in order.
    pub headers: &'a [Header<'a>],
    /// The record's timestamp. `None` is the current time.
    pub timestamp: Option<Timestamp>,
}

impl<'a> ProducerRecord<'a> {
    /// A record for a topic, without key, value and headers.
    pub const fn new(topic: &'a str) -> ProducerRecord<'a> {
        ProducerRecord { topic, partition: None, key: None, value: None, headers: &[], timestamp: None }
    }

    /// The record's message id, if it has one.
    #[inline]
    pub(super) fn message_id(&self) -> Result<Option<&'a str>, InvalidId> {
        requested(self.headers.iter().copied())
    }

    /// Sets the key.
    #[must_use]
    pub const fn key(mut self, key: &'a [u8]) -> Self {
        self.key = Some(key);
        self
    }

    /// Sets the value.
    #[must_use]
    pub const fn value(mut self, value: &'a [u8]) -> Self {
        self.value = Some(value);
        self
    }

    /// Sets the partition.
    #[must_use]
    pub const fn partition(mut self, partition: PartitionId) -> Self {
        self.partition = Some(partition.0);
        self
    }

    /// Sets the headers.
    #[must_use]
    pub const fn headers(mut self, headers: &'a [Header<'a>]) -> Self {
        self.headers = headers;
        self
    }

    /// Sets the timestamp.
    #[must_use]
    pub const fn timestamp(mut self, timestamp: Timestamp) -> Self {
        self.timestamp = Some(timestamp);
        self
    }
}

/// The position of a written record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordMetadata {
    /// The topic.
    pub topic: TopicName,
    /// The partition.
    pub partition: PartitionId,
    /// The record's offset. [`Offset::NONE`] if unknown: with [`Acks::None`](super::Acks::None), and for a
    /// retried batch that is too old for the broker to remember its offset.
    pub offset: Offset,
    /// The record's timestamp. If the topic uses `LogAppendTime`, this is the leader's time.
    pub timestamp: Timestamp,
}

/// A record in a [`ProducerInterceptor`](super::ProducerInterceptor), which may change it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnedRecord {
    /// The topic's name.
    pub topic: String,
    /// The partition. `None` lets the partitioner choose.
    pub partition: Option<i32>,
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value. `None` is a tombstone in a compacted topic.
    pub value: Option<Vec<u8>>,
    /// The headers, in order.
    pub headers: Vec<OwnedHeader>,
    /// The record's timestamp. `None` is the current time.
    pub timestamp: Option<Timestamp>,
}

/// A header of an [`OwnedRecord`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnedHeader {
    /// The header's name.
    pub key: Vec<u8>,
    /// The header's value. `None` is Kafka's null.
    pub value: Option<Vec<u8>>,
}

impl From<&ProducerRecord<'_>> for OwnedRecord {
    fn from(record: &ProducerRecord<'_>) -> OwnedRecord {
        let headers = record.headers.iter();
        OwnedRecord {
            topic: record.topic.to_owned(),
            partition: record.partition,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: headers
                .map(|h| OwnedHeader { key: h.key.to_vec(), value: h.value.map(<[u8]>::to_vec) })
                .collect(),
            timestamp: record.timestamp,
        }
    }
}

impl OwnedRecord {
    /// The headers in borrowed form, as [`as_record`](Self::as_record) needs them.
    pub fn borrowed_headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|h| Header { key: &h.key, value: h.value.as_deref() }).collect()
    }

    /// The record in borrowed form.
    pub fn as_record<'a>(&'a self, headers: &'a [Header<'a>]) -> ProducerRecord<'a> {
        ProducerRecord {
            topic: &self.topic,
            partition: self.partition,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers,
            timestamp: self.timestamp,
        }
    }
}
