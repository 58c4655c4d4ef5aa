//! The records of the internal topic `__transaction_state`, in Kafka's format: key version 0, value version 0
//! or 1. So Kafka's own tools can read the topic.
//!
//! Values are written in version 1, which has tagged fields. Fields that only Thalweg stores have their own
//! tags. Kafka's tools skip them.

use super::history::History;
use super::marker_history::{MarkerHistory, MarkerRun};
use super::refused_writes::RefusedWrites;
use super::shared_epoch::SharedEpoch;
use super::state::{
    EpochChange, ProducerIdentity, TopicIds, TransactionMetadata, TransactionPartitions, TransactionState,
};
use std::collections::BTreeSet;
use thalweg_types::shard::bytes::{Reader, put_text, put_varint};
use thalweg_types::shard::{MAX_VALUE_BYTES, RecordError};
use thalweg_types::transaction::{Outcome, TransactionalId};
use thalweg_types::{MetadataVersion, PartitionId, ProducerEpoch, ProducerId, Timestamp, TopicId, TopicName};

const KEY: i16 = 0;
/// The version without tagged fields.
const PLAIN: i16 = 0;
/// The version with tagged fields and compact lengths.
const FLEXIBLE: i16 = 1;
/// The version of the protocol in which each transaction has its own epoch.
const CLIENT_TRANSACTION_VERSION: i16 = 2;

/// The tags of a value, in the order in which they are written.
mod tag {
    pub(super) const PREVIOUS_PRODUCER_ID: usize = 0;
    pub(super) const NEXT_PRODUCER_ID: usize = 1;
    pub(super) const CLIENT_TRANSACTION_VERSION: usize = 2;
    // Far above Kafka's tags, so that Kafka can add some.
    pub(super) const LAST_EPOCH: usize = 1_000;
    pub(super) const EPOCH_CHANGE: usize = 1_001;
    pub(super) const METADATA_VERSION: usize = 1_002;
    pub(super) const EARLIER_END: usize = 1_003;
    /// For each run: producer id, first epoch, and one byte that is 1 for commits.
    pub(super) const HISTORY: usize = 1_004;
    pub(super) const RECREATED_TOPIC: usize = 1_005;
    /// Producer id, epoch, the two numbers of markers, and one byte that is 1 for a commit.
    pub(super) const SHARED_EPOCH: usize = 1_006;
    /// For each run: producer id, epoch, the number of its last marker, and one byte: 0 for aborts, 1 for commits,
    /// 2 if that is not known.
    pub(super) const MARKER_HISTORY: usize = 1_007;
    pub(super) const REFUSED_WRITES: usize = 1_008;
    /// A tag of each topic.
    pub(super) const TOPIC_ID: usize = 1_000;
}

/// The maximum number of tagged fields. A newer version may write fields that this version does not know.
const MAX_TAGS: usize = 64;
/// The largest size of a topic in a value, without its name and partitions: two lengths, and the tag with its
/// id.
const TOPIC_BYTES: usize = 8 + 19;
const PARTITION_BYTES: usize = 4;

/// A record of `__transaction_state`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionRecord {
    /// The transactional id.
    pub id: TransactionalId,
    /// Its state. `None`: the id has expired.
    pub metadata: Option<TransactionMetadata>,
}

impl TransactionRecord {
    /// Encodes the key and the value.
    pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        encode(&self.id, self.metadata.as_ref())
    }

    /// Decodes a record from its key and value.
    ///
    /// Errors: an unknown kind, which a reader may skip, or damage, which a reader must not ignore.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<TransactionRecord, RecordError> {
        let mut key = Reader::new(key);
        let kind = i16::from_be_bytes(key.take()?);
        if kind != KEY {
            return Err(RecordError::UnknownKind(kind));
        }
        let id = TransactionalId::of_any_protocol(key.text()?)
            .map_err(|_| RecordError::Malformed("the transactional id"))?;
        if !key.is_empty() {
            return Err(RecordError::Malformed("bytes follow the key"));
        }
        Ok(TransactionRecord { id, metadata: value.map(decode_value).transpose()? })
    }
}

/// Encodes the key and the value of a transactional id's record.
pub fn encode(id: &TransactionalId, metadata: Option<&TransactionMetadata>) -> (Vec<u8>, Option<Vec<u8>>) {
    let mut key = KEY.to_be_bytes().to_vec();
    put_text(&mut key, id.as_str());
    (key, metadata.map(encode_value))
}

/// The size of the partitions in a record, in bytes. Rather too high than too low.
pub fn partitions_bytes(partitions: &TransactionPartitions) -> usize {
    let topic = |(topic, partitions): (&TopicName, &BTreeSet<PartitionId>)| {
        TOPIC_BYTES + topic.as_str().len() + PARTITION_BYTES * partitions.len()
    };
    partitions.iter().map(topic).sum()
}

/// The length or count, plus one: 0 means that the text or list is missing.
fn put_compact_len(to: &mut Vec<u8>, len: usize) {
    put_varint(to, u32::try_from(len + 1).unwrap_or(0));
}

fn encode_value(metadata: &TransactionMetadata) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128 + partitions_bytes(&metadata.partitions));
    bytes.extend(FLEXIBLE.to_be_bytes());
    bytes.extend(metadata.producer.id.get().to_be_bytes());
    bytes.extend(metadata.producer.epoch.get().to_be_bytes());
    bytes.extend(metadata.timeout_ms.to_be_bytes());
    bytes.extend((metadata.state as i8).to_be_bytes());
    if metadata.state == TransactionState::Empty {
        bytes.push(0);
    } else {
        put_compact_len(&mut bytes, metadata.partitions.len());
        for (topic, partitions) in &metadata.partitions {
            put_compact_len(&mut bytes, topic.as_str().len());
            bytes.extend(topic.as_str().as_bytes());
            put_compact_len(&mut bytes, partitions.len());
            partitions.iter().for_each(|partition| bytes.extend(partition.get().to_be_bytes()));
            let id = metadata.topic_ids.get(topic);
            bytes.push(u8::from(id.is_some()));
            if let Some(id) = id {
                put_varint(&mut bytes, tag::TOPIC_ID as u32);
                put_varint(&mut bytes, id.0.len() as u32);
                bytes.extend(id.0);
            }
        }
    }
    bytes.extend(metadata.updated_at.as_millis().to_be_bytes());
    bytes.extend(metadata.started_at.as_millis().to_be_bytes());
    put_tags(&mut bytes, metadata);
    bytes
}

/// Appends the tagged fields. Those with their default value are left out, as in Kafka.
fn put_tags(to: &mut Vec<u8>, metadata: &TransactionMetadata) {
    let (mut tags, mut count) = (Vec::new(), 0);
    let mut put = |tag: usize, value: &[u8], is_default: bool| {
        if !is_default {
            count += 1;
            put_varint(&mut tags, tag as u32);
            put_varint(&mut tags, value.len() as u32);
            tags.extend(value);
        }
    };
    let (previous, next) = (metadata.last.id, metadata.next_producer_id);
    put(tag::PREVIOUS_PRODUCER_ID, &previous.get().to_be_bytes(), previous == ProducerId::NONE);
    put(tag::NEXT_PRODUCER_ID, &next.get().to_be_bytes(), next == ProducerId::NONE);
    put(tag::CLIENT_TRANSACTION_VERSION, &CLIENT_TRANSACTION_VERSION.to_be_bytes(), metadata.keeps_epoch());
    let last_epoch = metadata.last.epoch;
    put(tag::LAST_EPOCH, &last_epoch.get().to_be_bytes(), last_epoch == ProducerEpoch::NONE);
    put(tag::EPOCH_CHANGE, &(metadata.change as i8).to_be_bytes(), metadata.change == EpochChange::TakenOver);
    let version = metadata.metadata_version;
    put(tag::METADATA_VERSION, &version.get().to_be_bytes(), version == MetadataVersion(0));
    if let Some((epoch, outcome)) = metadata.earlier {
        let [high, low] = epoch.get().to_be_bytes();
        put(tag::EARLIER_END, &[high, low, u8::from(outcome == Outcome::Commit)], false);
    }
    let mut history = Vec::new();
    for (first, outcome) in metadata.history.runs() {
        history.extend(first.id.get().to_be_bytes());
        history.extend(first.epoch.get().to_be_bytes());
        history.push(u8::from(*outcome == Outcome::Commit));
    }
    put(tag::HISTORY, &history, history.is_empty());
    if let Some(topic) = &metadata.recreated {
        put(tag::RECREATED_TOPIC, topic.as_str().as_bytes(), false);
    }
    if let Some(SharedEpoch { who, last_marker, outcome, same_after }) = metadata.shared {
        let (id, epoch) = (who.id.get().to_be_bytes(), who.epoch.get().to_be_bytes());
        let is_commit = [u8::from(outcome == Outcome::Commit)];
        let fields = [&id[..], &epoch, &last_marker.to_be_bytes(), &same_after.to_be_bytes(), &is_commit];
        put(tag::SHARED_EPOCH, &fields.concat(), false);
    }
    let mut markers = Vec::new();
    for MarkerRun { who, last_marker, outcome } in metadata.markers.runs() {
        markers.extend(who.id.get().to_be_bytes());
        markers.extend(who.epoch.get().to_be_bytes());
        markers.extend(last_marker.to_be_bytes());
        markers.push(outcome.map_or(2, |outcome| u8::from(outcome == Outcome::Commit)));
    }
    put(tag::MARKER_HISTORY, &markers, markers.is_empty());
    if metadata.refused != RefusedWrites::default() {
        put(tag::REFUSED_WRITES, &metadata.refused.encode(), false);
    }
    put_varint(to, count);
    to.extend(tags);
}

fn decode_value(bytes: &[u8]) -> Result<TransactionMetadata, RecordError> {
    if bytes.len() > MAX_VALUE_BYTES {
        return Err(RecordError::Malformed("a value is too long"));
    }
    let mut bytes = Reader::new(bytes);
    let version = i16::from_be_bytes(bytes.take()?);
    if version != PLAIN && version != FLEXIBLE {
        return Err(RecordError::Malformed("the version of a transaction"));
    }
    let is_flexible = version == FLEXIBLE;
    let producer = ProducerIdentity {
        id: ProducerId(i64::from_be_bytes(bytes.take()?)),
        epoch: ProducerEpoch(i16::from_be_bytes(bytes.take()?)),
    };
    let timeout_ms = i32::from_be_bytes(bytes.take()?);
    let state = i8::from_be_bytes(bytes.take()?);
    let state = TransactionState::ALL.into_iter().find(|known| *known as i8 == state);
    let state = state.ok_or(RecordError::Malformed("the state of a transaction"))?;
    let (partitions, topic_ids) = decode_partitions(&mut bytes, is_flexible)?;
    let mut metadata = TransactionMetadata {
        producer,
        next_producer_id: ProducerId::NONE,
        last: ProducerIdentity::NONE,
        change: EpochChange::TakenOver,
        earlier: None,
        recreated: None,
        history: History::default(),
        shared: None,
        markers: MarkerHistory::default(),
        refused: RefusedWrites::default(),
        topic_ids,
        timeout_ms,
        state,
        partitions,
        metadata_version: MetadataVersion(0),
        updated_at: Timestamp(i64::from_be_bytes(bytes.take()?)),
        started_at: Timestamp(i64::from_be_bytes(bytes.take()?)),
    };
    if is_flexible {
        decode_tags(&mut bytes, &mut metadata)?;
    }
    if bytes.is_empty() { Ok(metadata) } else { Err(RecordError::Malformed("bytes follow the value")) }
}

/// The length of a text or list; `None` if it is missing.
fn length(bytes: &mut Reader<'_>, is_flexible: bool) -> Result<Option<usize>, RecordError> {
    if is_flexible {
        return Ok(bytes.varint()?.checked_sub(1));
    }
    match i32::from_be_bytes(bytes.take()?) {
        -1 => Ok(None),
        count => usize::try_from(count).map(Some).map_err(|_| RecordError::Malformed("a negative length")),
    }
}

/// Nothing is allocated by the counts in the input: each entry is read before the next one is expected.
fn decode_partitions(
    bytes: &mut Reader<'_>,
    is_flexible: bool,
) -> Result<(TransactionPartitions, TopicIds), RecordError> {
    let (mut all, mut ids) = (TransactionPartitions::new(), TopicIds::new());
    for _ in 0..length(bytes, is_flexible)?.unwrap_or(0) {
        let topic = if is_flexible {
            let len = length(bytes, true)?.ok_or(RecordError::Malformed("a topic is missing"))?;
            bytes.text_of(len)?
        } else {
            bytes.text()?
        };
        let topic = TopicName::new(topic).map_err(|_| RecordError::Malformed("the topic"))?;
        let count = length(bytes, is_flexible)?.unwrap_or(0);
        let mut partitions = BTreeSet::new();
        for _ in 0..count {
            partitions.insert(PartitionId(i32::from_be_bytes(bytes.take()?)));
        }
        if is_flexible {
            for_each_tag(bytes, |tag, _, mut value| {
                if tag == tag::TOPIC_ID {
                    ids.insert(topic.clone(), TopicId(value.take()?));
                }
                Ok(())
            })?;
        }
        all.insert(topic, partitions);
    }
    Ok((all, ids))
}

fn decode_tags(bytes: &mut Reader<'_>, metadata: &mut TransactionMetadata) -> Result<(), RecordError> {
    for_each_tag(bytes, |tag, len, mut value| {
        match tag {
            tag::PREVIOUS_PRODUCER_ID => {
                metadata.last.id = ProducerId(i64::from_be_bytes(value.take()?));
            }
            tag::NEXT_PRODUCER_ID => {
                metadata.next_producer_id = ProducerId(i64::from_be_bytes(value.take()?));
            }
            tag::LAST_EPOCH => {
                metadata.last.epoch = ProducerEpoch(i16::from_be_bytes(value.take()?));
            }
            tag::EPOCH_CHANGE => {
                let change = i8::from_be_bytes(value.take()?);
                let known = EpochChange::ALL.into_iter().find(|known| *known as i8 == change);
                // A newer version may know more reasons. Without one, the holder of the last epoch is fenced.
                metadata.change = known.unwrap_or(EpochChange::TakenOver);
            }
            tag::METADATA_VERSION => {
                metadata.metadata_version = MetadataVersion(u64::from_be_bytes(value.take()?));
            }
            tag::EARLIER_END => {
                let [high, low, is_commit] = value.take()?;
                let outcome = if is_commit == 1 { Outcome::Commit } else { Outcome::Abort };
                metadata.earlier = Some((ProducerEpoch(i16::from_be_bytes([high, low])), outcome));
            }
            tag::HISTORY => {
                let mut runs = Vec::new();
                while !value.is_empty() {
                    let id = ProducerId(i64::from_be_bytes(value.take()?));
                    let [high, low, is_commit] = value.take()?;
                    let first =
                        ProducerIdentity { id, epoch: ProducerEpoch(i16::from_be_bytes([high, low])) };
                    runs.push((first, if is_commit == 1 { Outcome::Commit } else { Outcome::Abort }));
                }
                metadata.history = History::of(runs);
            }
            tag::SHARED_EPOCH => {
                let id = ProducerId(i64::from_be_bytes(value.take()?));
                metadata.shared = Some(SharedEpoch {
                    who: ProducerIdentity { id, epoch: ProducerEpoch(i16::from_be_bytes(value.take()?)) },
                    last_marker: i32::from_be_bytes(value.take()?),
                    same_after: i32::from_be_bytes(value.take()?),
                    outcome: if value.take()? == [1] { Outcome::Commit } else { Outcome::Abort },
                });
            }
            tag::MARKER_HISTORY => {
                let mut runs = Vec::new();
                while !value.is_empty() {
                    let id = ProducerId(i64::from_be_bytes(value.take()?));
                    let who =
                        ProducerIdentity { id, epoch: ProducerEpoch(i16::from_be_bytes(value.take()?)) };
                    let (last_marker, [outcome]) = (i32::from_be_bytes(value.take()?), value.take()?);
                    let outcome = [Outcome::Abort, Outcome::Commit].get(usize::from(outcome)).copied();
                    runs.push(MarkerRun { who, last_marker, outcome });
                }
                metadata.markers = MarkerHistory::of(runs);
            }
            tag::REFUSED_WRITES => metadata.refused = RefusedWrites::decode(value)?,
            tag::RECREATED_TOPIC => metadata.recreated = TopicName::new(value.text_of(len)?).ok(),
            _ => {}
        }
        Ok(())
    })
}

fn for_each_tag<'a>(
    bytes: &mut Reader<'a>,
    mut read: impl FnMut(usize, usize, Reader<'a>) -> Result<(), RecordError>,
) -> Result<(), RecordError> {
    let count = bytes.varint()?;
    if count > MAX_TAGS {
        return Err(RecordError::Malformed("too many tagged fields"));
    }
    for _ in 0..count {
        let (tag, len) = (bytes.varint()?, bytes.varint()?);
        read(tag, len, Reader::new(bytes.bytes(len)?))?;
    }
    Ok(())
}
