//! Fetch. The response is written by hand, because the library would copy the records.

use crate::codes;
use crate::frame::{Header, ProtocolError, Response, ResponseWriter};
use crate::names::{name_of, unless_set_aside};
use crate::session::Call;
use bytes::{BufMut, Bytes};
use kafka_wire::FetchRequest;
use kafka_wire::fetch_request::FetchTopic;
use kafka_wire_core::Encoder;
use std::time::Duration;
use thalweg_core::stored_read::{StoredFetch, StoredPartition, WantedPartition, WantedTopic};
use thalweg_core::{Offset, ProducerId, TopicId};

/// The value of `isolation_level` for `read_committed`.
pub(crate) const READ_COMMITTED: i8 = 1;

/// From this version on, requests and responses name topics by their ids.
const BY_ID: i16 = 13;
/// The epochs of a session with which a request names all its partitions: the first one, and none.
const FULL_REQUEST: [i32; 2] = [0, -1];

/// What was read from a partition, or the error code.
type Fetched = Result<StoredPartition, i16>;

/// A time in milliseconds from a request. A negative one counts as zero.
pub(crate) fn millis(value: i32) -> Duration {
    Duration::from_millis(value.try_into().unwrap_or(0))
}

/// A leader epoch from a request, unless it is negative.
pub(crate) fn known_epoch(epoch: i32) -> Option<i32> {
    Some(epoch).filter(|epoch| *epoch >= 0)
}

pub(crate) async fn fetch(call: &Call, mut request: FetchRequest) -> Result<Response, ProtocolError> {
    // Every answer has the session id 0, which tells the client that it has no session.
    if !FULL_REQUEST.contains(&request.session_epoch) {
        return encode(&call.header, 0, codes::FETCH_SESSION_ID_NOT_FOUND, &[], Vec::new());
    }
    let (operations, by_id) = (&*call.operations, call.header.version >= BY_ID);
    for topic in request.topics.iter_mut().filter(|_| by_id) {
        topic.topic = name_of(operations, topic.topic_id).await;
    }
    let is_named = |topic: &FetchTopic| !(by_id && topic.topic.is_empty());
    let bytes = |value: i32| usize::try_from(value).unwrap_or(0);
    let wanted = request.topics.iter().filter(|topic| is_named(topic)).map(|topic| WantedTopic {
        name: topic.topic.to_string(),
        id: by_id.then(|| TopicId(topic.topic_id.to_bytes())),
        partitions: Vec::from_iter(topic.partitions.iter().map(|wanted| WantedPartition {
            partition: wanted.partition,
            offset: Offset(wanted.fetch_offset),
            leader_epoch: known_epoch(wanted.current_leader_epoch),
            max_bytes: bytes(wanted.partition_max_bytes),
        })),
    });
    let read = operations.fetch_stored(StoredFetch {
        topics: wanted.collect(),
        committed_only: request.isolation_level == READ_COMMITTED,
        min_bytes: bytes(request.min_bytes),
        max_bytes: bytes(request.max_bytes),
        max_wait: millis(request.max_wait_ms),
    });
    let mut read = read.await.into_iter();
    let mut results = Vec::with_capacity(read.len());
    for topic in &request.topics {
        for _ in &topic.partitions {
            results.push(match is_named(topic).then(|| read.next()).flatten() {
                Some(Ok(stored)) => Ok(stored),
                Some(Err(error)) => {
                    Err(unless_set_aside(operations, &topic.topic, codes::of_read(&error)).await)
                }
                None => Err(codes::UNKNOWN_TOPIC_ID),
            });
        }
    }
    encode(&call.header, operations.throttle_time_ms(), codes::NONE, &request.topics, results)
}

/// Encodes a response. It names every partition of the request, or the Java client discards it.
fn encode(
    header: &Header,
    throttle_time_ms: i32,
    error_code: i16,
    topics: &[FetchTopic],
    results: Vec<Fetched>,
) -> Result<Response, ProtocolError> {
    let mut out =
        Writer { to: header.begin_response(), version: header.version, is_flexible: header.is_flexible() };
    out.to.open.put_i32(throttle_time_ms);
    if header.version >= 7 {
        out.to.open.put_i16(error_code);
        // The session id.
        out.to.open.put_i32(0);
    }
    let mut results = results.into_iter();
    out.put_len(Some(topics.len()))?;
    for topic in topics {
        let mut encoder = Encoder::new(&mut out.to.open);
        if header.version >= BY_ID {
            encoder.write_uuid(topic.topic_id)
        } else if out.is_flexible {
            encoder.write_compact_string(&topic.topic)
        } else {
            encoder.write_string(&topic.topic)
        }?;
        out.put_len(Some(topic.partitions.len()))?;
        for (wanted, result) in topic.partitions.iter().zip(&mut results) {
            out.put_partition(wanted.partition, result)?;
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

    fn put_partition(&mut self, index: i32, result: Fetched) -> Result<(), ProtocolError> {
        let code = result.as_ref().map_or_else(|code| *code, |_| codes::NONE);
        let mut stored = result.unwrap_or_else(|_| StoredPartition::unknown());
        if matches!(
            code,
            codes::UNKNOWN_TOPIC_OR_PARTITION | codes::UNKNOWN_TOPIC_ID | codes::TOPIC_AUTHORIZATION_FAILED
        ) {
            stored.aborted = Some(Vec::new());
        }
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
            // No other replica is preferred.
            self.to.open.put_i32(-1);
        }
        self.put_len(Some(stored.batches.iter().map(Bytes::len).sum()))?;
        stored.batches.into_iter().for_each(|batches| self.to.put_shared(batches));
        self.end_struct();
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
    use kafka_wire::fetch_request::FetchPartition;
    use kafka_wire::fetch_response::{AbortedTransaction, FetchableTopicResponse, PartitionData};
    use kafka_wire_core::Uuid;
    use thalweg_core::stored_read::Ends;

    #[test]
    fn the_response_is_what_the_library_encodes_in_every_version() {
        let (small, large) = (Bytes::from(vec![1; 10]), Bytes::from(vec![2; 5_000]));
        let stored = StoredPartition {
            batches: [large.clone(), large.clone(), small.clone()].to_vec(),
            aborted: Some(vec![(ProducerId(7), Offset(3))]),
            ends: Ends {
                high_watermark: Offset(30),
                last_stable_offset: Offset(20),
                log_start_offset: Offset(1),
            },
        };
        let partitions = [4, 5].map(|partition| message!(FetchPartition { partition })).to_vec();
        let topic_id = Uuid::from_bytes([7; 16]);
        let topics = [message!(FetchTopic { topic: "t".into(), topic_id, partitions })];
        let partitions = vec![
            message!(PartitionData {
                partition_index: 4,
                high_watermark: 30,
                last_stable_offset: 20,
                log_start_offset: 1,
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
        let expected = message!(FetchResponse { throttle_time_ms: 7, responses });
        for version in 4..=18 {
            let frame = [0, 0, 0, 11, 0, 1, 0, version, 0, 0, 0, 9, 0, 0, 0];
            let (header, _) = Header::decode(Bytes::copy_from_slice(&frame)).unwrap();
            let results = vec![Ok(stored.clone()), Err(codes::NOT_LEADER_OR_FOLLOWER)];
            let pieces = encode(&header, 7, codes::NONE, &topics, results).unwrap();
            assert_eq!(pieces.concat(), header.respond(&expected).unwrap().concat(), "version {version}");
            assert_eq!(pieces[1].as_ptr(), large.as_ptr(), "the records are not copied");
        }
    }
}
