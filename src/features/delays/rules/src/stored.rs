//! The records of a shard's log. Numbers are big-endian. Each key begins with its kind and the [`Target`], and a
//! record without a value removes its key.
//!
//! | kind | rest of the key | value |
//! |---|---|---|
//! | 1, a waiting record | due `i64`, own offset `i64` | codec `u8`, timestamp `i64`, topic's name and id of the record (each `u8` length, text), key and value (each `i32` length or -1, bytes) |
//! | 2, a delivery | | producer id `i64`, epoch `i16`, then due `i64` and offset `i64` of each record |
//! | 3, a producer | producer id `i64` | epoch `i16`, last sequence `i32` |
//! | 4, a message id (from feature level 19) | its hash, 16 bytes | the end of its window `i64` |
//!
//! A waiting record has the headers of the user's record. A producer's record can have the header `batch` with a
//! [`Fingerprint`]: first sequence `i32`, checksum `u32`. A message id can have a header with its [`IdFingerprint`],
//! and the header `content` with a [`ContentChecksum`] `u32`.
//! The timestamp of each record tells when it was stored.

use super::{ContentChecksum, Delivery, IdDigest, Place, Target};
use bytes::{Buf, BufMut, Bytes};
use thalweg_types::batch::{BatchBuilder, HEADER_LEN, Header, ProducerStamp, RecordView};
use thalweg_types::compression::Compression;
use thalweg_types::delay::MAX_DUE;
use thalweg_types::message_id::{IdFingerprint, stored_fingerprint_header};
use thalweg_types::{Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId, crc32c};

const WAITING: u8 = 1;
const DELIVERY: u8 = 2;
const PRODUCER: u8 = 3;
const MESSAGE_ID: u8 = 4;
const FINGERPRINT_HEADER: &[u8] = b"batch";
const CONTENT_HEADER: &[u8] = b"content";

/// A user's record while it waits, without its headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The id by which it can be cancelled. At most 255 bytes.
    pub id: &'a str,
    /// The codec of the producer's batch.
    pub codec: Compression,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: Option<&'a [u8]>,
}

/// The last record that a shard has stored of a producer, for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastSequence {
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
    /// The record's sequence.
    pub sequence: Sequence,
}

/// Tells two batches with the same sequences apart. After an error, kafkajs gives a batch's sequences to its next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint {
    /// The batch's first sequence.
    pub first: Sequence,
    /// Covers the keys, values and headers. A retry can have other timestamps.
    checksum: u32,
}

impl Fingerprint {
    /// The fingerprint of a producer's batch.
    pub fn of<'a>(first: Sequence, records: impl Iterator<Item = RecordView<'a>>) -> Fingerprint {
        let add = |checksum, bytes: Option<&[u8]>| {
            let length = bytes.map_or(u64::MAX, |bytes| bytes.len() as u64);
            crc32c::append(crc32c::append(checksum, &length.to_be_bytes()), bytes.unwrap_or_default())
        };
        let checksum = records.fold(0, |checksum, record| {
            let headers = record.headers.iter().flat_map(|header| [Some(header.key), header.value]);
            [record.key, record.value].into_iter().chain(headers).fold(checksum, add)
        });
        Fingerprint { first, checksum }
    }

    /// The fingerprint that is stored with a producer's record.
    pub(super) fn stored_in(record: &RecordView<'_>) -> Option<Fingerprint> {
        let mut bytes = record.headers.iter().find(|header| header.key == FINGERPRINT_HEADER)?.value?;
        Some(Fingerprint { first: Sequence(bytes.try_get_i32().ok()?), checksum: bytes.try_get_u32().ok()? })
    }
}

/// The checksum that is stored with a message id.
pub(super) fn content_of(record: &RecordView<'_>) -> Option<ContentChecksum> {
    let mut bytes = record.headers.iter().find(|header| header.key == CONTENT_HEADER)?.value?;
    bytes.try_get_u32().ok().map(ContentChecksum)
}

/// A change of what a shard knows about one [`Target`]. `None` removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change<'a> {
    /// A record waits.
    Waiting(Place, Option<Message<'a>>),
    /// Records are being appended.
    Delivery(Option<Delivery>),
    /// A producer has written.
    Producer(ProducerId, Option<LastSequence>),
    /// A write with this message id is a repeat until this time.
    MessageId(IdDigest, Option<Timestamp>),
}

/// Decodes a record. `None` if it is not valid.
pub fn decode<'a>(record: &RecordView<'a>) -> Option<(Target, Change<'a>)> {
    let mut key = record.key?;
    let kind = key.try_get_u8().ok()?;
    let topic_id = TopicId(*key.split_off(..16)?.first_chunk()?);
    let target = Target { topic_id, partition: PartitionId(key.try_get_i32().ok()?) };
    let change = match kind {
        WAITING => {
            let place = take_place(&mut key)?;
            let message = value(record, take_message)?;
            (message.is_none() || place.offset == record.offset).then_some(Change::Waiting(place, message))?
        }
        DELIVERY => Change::Delivery(value(record, take_delivery)?),
        PRODUCER => Change::Producer(ProducerId(key.try_get_i64().ok()?), value(record, take_last_sequence)?),
        MESSAGE_ID => {
            let id = IdDigest([key.try_get_u64().ok()?, key.try_get_u64().ok()?]);
            Change::MessageId(id, value(record, take_time)?)
        }
        _ => return None,
    };
    key.is_empty().then_some((target, change))
}

/// Decodes the whole value. The inner `None` is a record without a value.
#[allow(clippy::option_option, reason = "outer: not valid; inner: null")]
fn value<'a, T>(record: &RecordView<'a>, take: impl FnOnce(&mut &'a [u8]) -> Option<T>) -> Option<Option<T>> {
    let Some(mut bytes) = record.value else { return Some(None) };
    take(&mut bytes).filter(|_| bytes.is_empty()).map(Some)
}

fn take_time(bytes: &mut &[u8]) -> Option<Timestamp> {
    bytes.try_get_i64().ok().map(Timestamp)
}

fn take_place(bytes: &mut &[u8]) -> Option<Place> {
    let place =
        Place { due: Timestamp(bytes.try_get_i64().ok()?), offset: Offset(bytes.try_get_i64().ok()?) };
    ((Timestamp(0)..=MAX_DUE).contains(&place.due) && place.offset >= Offset::ZERO).then_some(place)
}

fn take_message<'a>(bytes: &mut &'a [u8]) -> Option<Message<'a>> {
    let codec = Compression::from_bits(bytes.try_get_u8().ok()?.into())?;
    let timestamp = Timestamp(bytes.try_get_i64().ok()?);
    let mut text = || {
        let length = bytes.try_get_u8().ok()?;
        str::from_utf8(bytes.split_off(..length.into())?).ok()
    };
    let (topic, id) = (text()?, text()?);
    let mut nullable = || match bytes.try_get_i32().ok()? {
        -1 => Some(None),
        length => bytes.split_off(..length.try_into().ok()?).map(Some),
    };
    Some(Message { topic, id, codec, timestamp, key: nullable()?, value: nullable()? })
}

fn take_delivery(bytes: &mut &[u8]) -> Option<Delivery> {
    let (producer_id, producer_epoch) =
        (ProducerId(bytes.try_get_i64().ok()?), ProducerEpoch(bytes.try_get_i16().ok()?));
    let places = (0..bytes.len() / 16).map(|_| take_place(bytes)).collect::<Option<_>>()?;
    Some(Delivery { producer_id, producer_epoch, places })
}

fn take_last_sequence(bytes: &mut &[u8]) -> Option<LastSequence> {
    Some(LastSequence {
        epoch: ProducerEpoch(bytes.try_get_i16().ok()?),
        sequence: Sequence(bytes.try_get_i32().ok()?),
    })
}

/// Builds a batch for a shard's log.
#[derive(Debug)]
pub struct Changes {
    batch: BatchBuilder,
    now: Timestamp,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Changes {
    /// An empty batch for about `bytes`, which is stored `now`.
    pub fn new(now: Timestamp, bytes: usize) -> Changes {
        let batch = BatchBuilder::new(Compression::None, HEADER_LEN + bytes);
        Changes { batch, now, key: Vec::new(), value: Vec::new() }
    }

    /// Adds a change. A waiting record must get the offset that its place names.
    pub fn add(&mut self, target: Target, change: &Change<'_>, headers: &[Header<'_>]) {
        let Changes { batch, now, key, value } = self;
        key.clear();
        value.clear();
        key.put_u8(match change {
            Change::Waiting(..) => WAITING,
            Change::Delivery(_) => DELIVERY,
            Change::Producer(..) => PRODUCER,
            Change::MessageId(..) => MESSAGE_ID,
        });
        key.put_slice(&target.topic_id.0);
        key.put_i32(target.partition.get());
        match change {
            Change::Waiting(place, message) => {
                put_place(key, place);
                message.iter().for_each(|message| put_message(value, message));
            }
            Change::Delivery(None) => {}
            Change::Delivery(Some(delivery)) => {
                value.put_i64(delivery.producer_id.get());
                value.put_i16(delivery.producer_epoch.get());
                delivery.places.iter().for_each(|place| put_place(value, place));
            }
            Change::MessageId(id, window_end) => {
                id.0.iter().for_each(|half| key.put_u64(*half));
                window_end.iter().for_each(|end| value.put_i64(end.as_millis()));
            }
            Change::Producer(id, last) => {
                key.put_i64(id.get());
                if let Some(last) = last {
                    value.put_i16(last.epoch.get());
                    value.put_i32(last.sequence.get());
                }
            }
        }
        batch.append(*now, Some(key), Some(&value[..]).filter(|value| !value.is_empty()), headers);
    }

    /// Adds a message id, and the fingerprint and the checksum of its record.
    pub fn add_message_id(
        &mut self,
        target: Target,
        id: IdDigest,
        window_end: Timestamp,
        fingerprint: Option<IdFingerprint>,
        content: ContentChecksum,
    ) {
        let fingerprint = fingerprint.as_ref().map(ToString::to_string);
        let content = content.0.to_be_bytes();
        let mut headers = vec![Header { key: CONTENT_HEADER, value: Some(content.as_slice()) }];
        headers.extend(fingerprint.as_deref().map(stored_fingerprint_header));
        self.add(target, &Change::MessageId(id, Some(window_end)), &headers);
    }

    /// Adds the last record of a producer, and the fingerprint of its batch.
    pub fn add_producer(
        &mut self,
        target: Target,
        id: ProducerId,
        last: LastSequence,
        batch: Option<Fingerprint>,
    ) {
        let value = batch.map(|batch| [batch.first.get().to_be_bytes(), batch.checksum.to_be_bytes()]);
        let header =
            value.as_ref().map(|value| Header { key: FINGERPRINT_HEADER, value: Some(value.as_flattened()) });
        self.add(target, &Change::Producer(id, Some(last)), header.as_slice());
    }

    /// The present size, in bytes.
    pub fn bytes(&self) -> usize {
        self.batch.len()
    }

    /// The number of changes.
    pub fn count(&self) -> i32 {
        self.batch.record_count()
    }

    /// The batch.
    pub fn finish(self, stamp: ProducerStamp) -> Bytes {
        self.batch.finish(stamp)
    }
}

fn put_place(out: &mut Vec<u8>, place: &Place) {
    out.put_i64(place.due.as_millis());
    out.put_i64(place.offset.get());
}

fn put_message(out: &mut Vec<u8>, message: &Message<'_>) {
    out.put_u8(message.codec.bits() as u8);
    out.put_i64(message.timestamp.as_millis());
    for text in [message.topic, message.id] {
        out.put_u8(text.len().try_into().expect("names and ids are checked to have at most 249 bytes"));
        out.put_slice(text.as_bytes());
    }
    for bytes in [message.key, message.value] {
        // A record is far smaller than 2 GiB.
        out.put_i32(bytes.map_or(-1, |bytes| bytes.len() as i32));
        out.put_slice(bytes.unwrap_or_default());
    }
}
