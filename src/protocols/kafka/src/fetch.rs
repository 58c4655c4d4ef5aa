//! Fetch. The response is written by hand, because the library would copy the records.

use crate::codes;
use crate::frame::{Header, ProtocolError, Response, ResponseWriter};
use crate::gap;
use crate::names::{name_of, unless_set_aside};
use crate::session::Call;
use bytes::{BufMut, Bytes};
use kafka_wire::FetchRequest;
use kafka_wire_core::{Encoder, StrBytes, Uuid};
use std::time::Duration;
use thalweg_proto::{ApiError, Detail};
use thalweg_types::access::Operation;
use thalweg_types::stored_read::{PartitionName, StoredFetch, StoredPartition, TopicKey, WantedPartition};
use thalweg_types::{BrokerId, ErrorCode, Offset, ProducerId, TopicId};

/// The value of `isolation_level` for `read_committed`.
pub(crate) const READ_COMMITTED: i8 = 1;
/// Thalweg's own tagged field of a partition in a response, with [`StoredPartition::age_ms`] as an `i64`.
pub(crate) const AGE_TAG: u32 = 20_000;

/// From this version on, requests and responses name topics by their ids.
const BY_ID: i16 = 13;

/// A partition, its error code, and what was read from it.
type Fetched = (PartitionName, i16, StoredPartition);

/// A time in milliseconds from a request. A negative one counts as zero.
pub(crate) fn millis(value: i32) -> Duration {
    Duration::from_millis(value.try_into().unwrap_or(0))
}

/// A leader epoch from a request, unless it is negative.
pub(crate) fn known_epoch(epoch: i32) -> Option<i32> {
    Some(epoch).filter(|epoch| *epoch >= 0)
}

pub(crate) async fn fetch(call: &Call, request: FetchRequest) -> Result<Response, ProtocolError> {
    let (operations, by_id) = (&*call.operations, call.header.version >= BY_ID);
    let session = match call.fetches.step(request.session_id, request.session_epoch, by_id) {
        Ok(step) => step,
        Err(code) => return encode(&call.header, 0, code, 0, Vec::new()),
    };
    let key = |name: &StrBytes, id: Uuid| match by_id {
        true => TopicKey::Id(TopicId(id.to_bytes())),
        false => TopicKey::Name(name.as_str().into()),
    };
    let bytes = |value: i32| usize::try_from(value).unwrap_or(0);
    let (mut partitions, mut forgotten) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let key = key(&topic.topic, topic.topic_id);
        partitions.extend(topic.partitions.iter().map(|one| {
            let (offset, max_bytes) = (Offset(one.fetch_offset), bytes(one.partition_max_bytes));
            let wanted =
                WantedPartition { offset, leader_epoch: known_epoch(one.current_leader_epoch), max_bytes };
            ((key.clone(), one.partition), wanted)
        }));
    }
    for topic in request.forgotten_topics_data.iter().filter(|_| request.session_epoch > 0) {
        let key = key(&topic.topic, topic.topic_id);
        forgotten.extend(topic.partitions.iter().map(|index| (key.clone(), *index)));
    }
    let has_rack = !request.rack_id.is_empty();
    let read = operations.fetch_stored(StoredFetch {
        session,
        partitions,
        forgotten,
        rack: has_rack.then(|| request.rack_id.to_string()),
        committed_only: request.isolation_level == READ_COMMITTED,
        with_redriven_jobs: call.header.client_id.as_str() == crate::source::CLIENT_ID,
        min_bytes: bytes(request.min_bytes),
        max_bytes: bytes(request.max_bytes),
        max_wait: millis(request.max_wait_ms),
    });
    let answer = read.await;
    let has_session = answer.as_ref().is_some_and(|answer| answer.has_session);
    let session_id = call.fetches.stepped(session, has_session, by_id, || operations.random());
    let Some(answer) = answer else {
        return encode(&call.header, 0, codes::FETCH_SESSION_ID_NOT_FOUND, 0, Vec::new());
    };
    let mut results = Vec::with_capacity(answer.partitions.len());
    for (name, result) in answer.partitions {
        let (code, stored) = match result {
            Ok(stored) => (codes::NONE, stored),
            Err(error) => {
                // After this error, franz-go leaves a follower only if it is told where to go.
                let preferred_replica = leader_in(&error).filter(|_| has_rack);
                (
                    code_of(call, &name.0, &error).await,
                    StoredPartition { preferred_replica, ..StoredPartition::unknown() },
                )
            }
        };
        results.push((name, code, stored));
    }
    encode(&call.header, operations.throttle_time_ms(), codes::NONE, session_id, results)
}

fn leader_in(error: &ApiError) -> Option<BrokerId> {
    if let Some(Detail::NotLeader { leader, .. }) = &error.detail { Some(*leader) } else { None }
}

/// The code for a partition of this topic that cannot be read.
async fn code_of(call: &Call, topic: &TopicKey, error: &ApiError) -> i16 {
    let (operations, code) = (&*call.operations, codes::of_read(error));
    match topic {
        TopicKey::Name(name) => unless_set_aside(operations, name, code).await,
        TopicKey::Id(id) if error.code == ErrorCode::UnknownTopic => {
            match name_of(operations, Uuid::from_bytes(id.0)).await {
                name if name.is_empty() => codes::UNKNOWN_TOPIC_ID,
                name if call.check_topic(Operation::Read, &name).is_err() => {
                    codes::TOPIC_AUTHORIZATION_FAILED
                }
                name => unless_set_aside(operations, &name, code).await,
            }
        }
        TopicKey::Id(_) => code,
    }
}

/// Encodes a response. Partitions of one topic that follow each other share its entry.
fn encode(
    header: &Header,
    throttle_time_ms: i32,
    error_code: i16,
    session_id: i32,
    results: Vec<Fetched>,
) -> Result<Response, ProtocolError> {
    let mut out =
        Writer { to: header.begin_response(), version: header.version, is_flexible: header.is_flexible() };
    out.to.failures.add(error_code, None);
    out.to.open.put_i32(throttle_time_ms);
    if header.version >= 7 {
        out.to.open.put_i16(error_code);
        out.to.open.put_i32(session_id);
    }
    let topics = results.chunk_by(|(left, ..), (right, ..)| left.0 == right.0);
    let topics = Vec::from_iter(topics.map(|partitions| (partitions[0].0.0.clone(), partitions.len())));
    let mut results = results.into_iter();
    out.put_len(Some(topics.len()))?;
    for (topic, count) in topics {
        let mut encoder = Encoder::new(&mut out.to.open);
        match topic {
            TopicKey::Id(id) => encoder.write_uuid(Uuid::from_bytes(id.0)),
            TopicKey::Name(name) if out.is_flexible => encoder.write_compact_string(&StrBytes::from(&*name)),
            TopicKey::Name(name) => encoder.write_string(&StrBytes::from(&*name)),
        }?;
        out.put_len(Some(count))?;
        for ((_, index), code, stored) in results.by_ref().take(count) {
            out.put_partition(index, code, stored)?;
        }
        out.end_struct();
    }
    out.end_struct();
    out.to.finish()
}

struct Writer {
    to: ResponseWriter,
    version: i16,
    is_flexible: bool,
}

impl Writer {
    /// Writes the length of a list or of bytes. `None` stands for null.
    fn put_len(&mut self, len: Option<usize>) -> Result<(), ProtocolError> {
        let mut encoder = Encoder::new(&mut self.to.open);
        match self.is_flexible {
            true => Ok(encoder.write_compact_nullable_array_len(len)?),
            false => Ok(encoder.write_nullable_array_len(len)?),
        }
    }

    /// Writes that a struct has no tagged fields.
    fn end_struct(&mut self) {
        if self.is_flexible {
            self.to.open.put_u8(0);
        }
    }

    fn put_partition(
        &mut self,
        index: i32,
        code: i16,
        mut stored: StoredPartition,
    ) -> Result<(), ProtocolError> {
        if matches!(
            code,
            codes::UNKNOWN_TOPIC_OR_PARTITION | codes::UNKNOWN_TOPIC_ID | codes::TOPIC_AUTHORIZATION_FAILED
        ) {
            stored.aborted = Some(Vec::new());
        }
        if let Some(last) = stored.batches.last_mut() {
            gap::adapt(last, self.version);
        }
        self.to.failures.add(code, None);
        let fields = &mut self.to.open;
        fields.put_i32(index);
        fields.put_i16(code);
        fields.put_i64(stored.ends.high_watermark.get());
        fields.put_i64(stored.ends.last_stable_offset.get());
        if self.version >= 5 {
            fields.put_i64(stored.ends.log_start_offset.get());
        }
        self.put_aborted(stored.aborted.as_deref())?;
        if self.version >= 11 {
            self.to.open.put_i32(stored.preferred_replica.unwrap_or(BrokerId::NONE).get());
        }
        self.put_len(Some(stored.batches.iter().map(Bytes::len).sum()))?;
        stored.batches.into_iter().for_each(|batches| self.to.put_shared(batches));
        let Some(age_ms) = stored.age_ms.filter(|_| self.is_flexible) else {
            self.end_struct();
            return Ok(());
        };
        for number in [1, AGE_TAG, size_of::<i64>() as u32] {
            Encoder::new(&mut self.to.open).write_unsigned_varint(number)?;
        }
        self.to.open.put_i64(age_ms);
        Ok(())
    }

    fn put_aborted(&mut self, aborted: Option<&[(ProducerId, Offset)]>) -> Result<(), ProtocolError> {
        self.put_len(aborted.map(<[_]>::len))?;
        for (producer, first_offset) in aborted.unwrap_or_default() {
            self.to.open.put_i64(producer.get());
            self.to.open.put_i64(first_offset.get());
            self.end_struct();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_wire::FetchResponse;
    use kafka_wire::fetch_response::{AbortedTransaction, FetchableTopicResponse, PartitionData};
    use thalweg_types::stored_read::Ends;

    #[test]
    fn the_response_is_what_the_library_encodes_in_every_version() {
        let (small, large) = (Bytes::from(vec![1; 10]), Bytes::from(vec![2; 5_000]));
        let stored = StoredPartition {
            batches: [large.clone(), large.clone(), small.clone()].to_vec(),
            preferred_replica: Some(BrokerId(2)),
            age_ms: None,
            aborted: Some(vec![(ProducerId(7), Offset(3))]),
            ends: Ends {
                high_watermark: Offset(30),
                last_stable_offset: Offset(20),
                log_start_offset: Offset(1),
            },
        };
        let topic_id = Uuid::from_bytes([7; 16]);
        let partitions = vec![
            message!(PartitionData {
                partition_index: 4,
                high_watermark: 30,
                last_stable_offset: 20,
                log_start_offset: 1,
                preferred_read_replica: 2,
                aborted_transactions: Some(vec![message!(AbortedTransaction {
                    producer_id: 7,
                    first_offset: 3
                })]),
                records: Some([&large[..], &large, &small].concat().into()),
            }),
            message!(PartitionData {
                partition_index: 5,
                error_code: codes::NOT_LEADER_OR_FOLLOWER,
                high_watermark: -1,
                aborted_transactions: None,
                records: Some(Bytes::new()),
            }),
        ];
        let responses = vec![message!(FetchableTopicResponse { topic: "t".into(), topic_id, partitions })];
        let mut expected = message!(FetchResponse { throttle_time_ms: 7, responses });
        for version in 4..=18 {
            let frame = [0, 0, 0, 11, 0, 1, 0, version, 0, 0, 0, 9, 0, 0, 0];
            let (header, _) = Header::decode(Bytes::copy_from_slice(&frame)).unwrap();
            let topic = if header.version >= BY_ID {
                TopicKey::Id(TopicId([7; 16]))
            } else {
                TopicKey::Name("t".into())
            };
            let results = vec![
                ((topic.clone(), 4), codes::NONE, stored.clone()),
                ((topic, 5), codes::NOT_LEADER_OR_FOLLOWER, StoredPartition::unknown()),
            ];
            // The library refuses a value that the version does not have.
            expected.session_id = if version >= 7 { 9 } else { 0 };
            expected.responses[0].partitions[0].preferred_read_replica = if version >= 11 { 2 } else { -1 };
            let pieces = encode(&header, 7, codes::NONE, 9, results).unwrap().pieces;
            assert_eq!(
                pieces.concat(),
                header.respond(&expected).unwrap().pieces.concat(),
                "version {version}"
            );
            assert_eq!(pieces[1].as_ptr(), large.as_ptr(), "the records are not copied");
        }
    }
}
