//! Produce. A batch goes to the log as a slice of its frame.

use crate::apis::Answering;
use crate::codes;
use crate::failure::Failures;
use crate::frame::{Header, ProtocolError, Response};
use crate::names::{name_of, unless_set_aside};
use crate::operations::{Appended, Operations};
use bytes::Bytes;
use futures_util::FutureExt;
use kafka_wire::ProduceResponse;
use kafka_wire::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_wire_core::{Decoder, StrBytes, Uuid};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::batch::{BatchError, BatchHeader, check_crc};
use thalweg_types::transaction::{BatchToWrite, TransactionalWrite};
use thalweg_types::{ErrorCode, ProducerId, Sequence, crc32c};

/// Where a batch has the number of its format.
const FORMAT_AT: usize = 16;

/// From this version on, a write adds its partitions to its transaction (KIP-890).
const JOINING_VERSION: i16 = 12;
/// From this version on, requests and responses name topics by their ids.
const BY_ID: i16 = 13;

/// A decoded Produce.
pub(crate) struct ProduceRequest {
    transactional_id: Option<StrBytes>,
    acks: i16,
    timeout: Duration,
    topics: Vec<TopicWrite>,
}

/// What a Produce has for one topic.
struct TopicWrite {
    name: StrBytes,
    /// `None` if the request has names.
    id: Option<Uuid>,
    /// The batch of each partition.
    batches: Vec<(i32, Bytes)>,
}

impl TopicWrite {
    /// What the request has for the topic: its id or its name.
    fn key(&self) -> &[u8] {
        self.id.as_ref().map_or(self.name.as_bytes(), |id| id.as_bytes())
    }

    /// Why one of the batches is refused before the broker sees it, if so.
    fn refuse(&self, batch: &[u8]) -> Option<Refusal> {
        let (code, message) = match batch.first_chunk().map(|offset| i64::from_be_bytes(*offset)) {
            _ if self.id.is_some() && self.name.is_empty() => {
                (codes::UNKNOWN_TOPIC_ID, "no topic has this id")
            }
            _ if batch.get(FORMAT_AT).is_some_and(|format| *format > 2) => {
                (codes::CORRUPT_MESSAGE, "the batch has an unknown format")
            }
            Some(offset) if offset != 0 => (codes::INVALID_RECORD, "the first offset of a batch must be 0"),
            _ => return None,
        };
        Some(refusal(code, Some(message.into())))
    }
}

/// Reads the transactional id, with which the body of a Produce begins.
fn transactional_id(header: &Header, body: &mut Decoder) -> Result<Option<StrBytes>, ProtocolError> {
    let id = if header.is_flexible() {
        body.read_compact_nullable_string()?
    } else {
        body.read_nullable_string()?
    };
    Ok(id.filter(|id| !id.is_empty()))
}

/// Whether the Produce in a frame has a transactional id.
pub(crate) fn is_transactional(frame: Bytes) -> bool {
    Header::decode(frame)
        .and_then(|(header, mut body)| transactional_id(&header, &mut body))
        .is_ok_and(|id| id.is_some())
}

/// Decodes a Produce. The library would limit each list by itself, so that a request of 100 MiB could take
/// gigabytes. This limits all partitions together.
pub(crate) fn decode(header: &Header, mut body: Decoder) -> Result<ProduceRequest, ProtocolError> {
    let is_flexible = header.is_flexible();
    let count = |body: &mut Decoder| {
        if is_flexible { body.read_compact_array_len() } else { body.read_array_len() }
            .map(|count| count.get())
    };
    let end_struct =
        |body: &mut Decoder| is_flexible.then(|| body.read_tagged_fields()).transpose().map(drop);
    let transactional_id = transactional_id(header, &mut body)?;
    let (acks, timeout) = (body.read_i16()?, crate::fetch::millis(body.read_i32()?));
    let (mut topics, mut partitions) = (Vec::new(), 0);
    for _ in 0..count(&mut body)? {
        let (name, id) = match header.version {
            BY_ID.. => (StrBytes::default(), Some(body.read_uuid()?)),
            _ if is_flexible => (body.read_compact_string()?, None),
            _ => (body.read_string()?, None),
        };
        let (mut batches, count) = (Vec::new(), count(&mut body)?);
        partitions += count;
        if partitions > header.api.max_elements {
            return Err(ProtocolError::Malformed(format!(
                "more than {} partitions",
                header.api.max_elements
            )));
        }
        for _ in 0..count {
            let partition = body.read_i32()?;
            let batch =
                if is_flexible { body.read_compact_nullable_bytes()? } else { body.read_nullable_bytes()? };
            end_struct(&mut body)?;
            batches.push((partition, batch.unwrap_or_default()));
        }
        end_struct(&mut body)?;
        topics.push(TopicWrite { name, id, batches });
    }
    Ok(ProduceRequest { transactional_id, acks, timeout, topics })
}

/// For each partition, the last batch on this connection, if it was refused.
///
/// A partition takes any batch of a producer that it does not know. If it has just refused one, it must not take the
/// next, or the refused one could never be stored.
#[derive(Debug, Default)]
pub(crate) struct RefusedPartitions(HashMap<(u32, i32), (ProducerId, Sequence)>);

impl RefusedPartitions {
    /// Above this number, all partitions are forgotten.
    const MAX: usize = 10_000;

    /// A hash stands for the topic, because a name that does not exist can be long.
    fn key(topic: &[u8], partition: i32) -> (u32, i32) {
        (crc32c::of(topic), partition)
    }

    /// The producer and the first sequence of a batch.
    fn stamp(batch: &[u8]) -> Option<(ProducerId, Sequence)> {
        BatchHeader::parse(batch).ok().map(|header| (header.producer_id, header.base_sequence))
    }

    /// Whether a batch comes after a refused one of its producer.
    fn follows(&self, topic: &[u8], partition: i32, batch: &[u8]) -> bool {
        let refused = (!self.0.is_empty()).then(|| self.0.get(&Self::key(topic, partition))).flatten();
        refused.zip(Self::stamp(batch)).is_some_and(|(last, next)| last.0 == next.0 && last.1 < next.1)
    }

    /// Notes whether a batch was refused.
    fn note(&mut self, topic: &[u8], partition: i32, batch: &[u8], is_refused: bool) {
        if self.0.len() >= Self::MAX {
            self.0.clear();
        }
        match is_refused.then(|| Self::stamp(batch)).flatten() {
            Some(stamp) => drop(self.0.insert(Self::key(topic, partition), stamp)),
            None if self.0.is_empty() => {}
            None => drop(self.0.remove(&Self::key(topic, partition))),
        }
    }
}

/// The answer for a batch that is refused.
type Refusal = Box<PartitionProduceResponse>;

fn refusal(error_code: i16, error_message: Option<StrBytes>) -> Refusal {
    Box::new(message!(PartitionProduceResponse { error_code, error_message, base_offset: -1 }))
}

/// Why all batches of a request are refused, if so.
fn refuse_all(request: &ProduceRequest, operations: &dyn Operations) -> Option<Refusal> {
    let Some(id) = &request.transactional_id else {
        let mut batches = request.topics.iter().flat_map(|topic| &topic.batches);
        if batches.any(|(_, batch)| {
            BatchHeader::parse(batch).is_ok_and(|header| header.attributes.is_transactional())
        }) {
            let message = "a batch of a transaction needs a transactional id";
            return Some(refusal(codes::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, Some(message.into())));
        }
        return (!(-1..=1).contains(&request.acks))
            .then(|| refusal(codes::INVALID_REQUIRED_ACKS, Some("acks is 0, 1 or -1".into())));
    };
    if request.acks != -1 {
        return Some(refusal(codes::INVALID_REQUIRED_ACKS, Some("a transaction needs acks=all".into())));
    }
    let denied = operations.check(Operation::Write, Resource::transactional_id(id)).err();
    let denied = denied.filter(|error| error.code == ErrorCode::PermissionDenied)?;
    Some(refusal(codes::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, codes::message(&denied)))
}

/// Adds the start of the log to the refusal of a whole batch that the log has checked, as Kafka does.
fn with_log_start(
    operations: &dyn Operations,
    (topic, partition, batch): (&str, i32, &[u8]),
    mut refusal: Refusal,
) -> Refusal {
    use codes::{INVALID_PRODUCER_EPOCH, INVALID_RECORD, INVALID_TIMESTAMP, OUT_OF_ORDER_SEQUENCE_NUMBER};
    let of_the_log =
        [INVALID_RECORD, INVALID_TIMESTAMP, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH];
    let following = batch.get(8..).and_then(<[u8]>::split_first_chunk);
    let is_whole = batch.get(FORMAT_AT) == Some(&2)
        && following.is_some_and(|(length, rest)| u32::from_be_bytes(*length) as usize == rest.len());
    if is_whole && of_the_log.contains(&refusal.error_code) {
        refusal.log_start_offset = operations.log_start(topic, partition).map_or(-1, |start| start.get());
    }
    refusal
}

/// The answer for a batch that the broker has not appended.
fn refuse_batch(
    operations: &dyn Operations,
    version: i16,
    (topic, batch): (&str, &[u8]),
    error: &ApiError,
) -> Refusal {
    let mut answer = refusal(codes::of_produce(error), codes::message(error));
    match answer.error_code {
        // Clients send the batch again after this code, which helps only if it was damaged on its way.
        codes::INVALID_RECORD if matches!(check_crc(batch), Err(BatchError::Crc { .. })) => {
            answer.error_code = codes::CORRUPT_MESSAGE;
        }
        codes::INVALID_RECORD | codes::INVALID_TIMESTAMP => {
            let invalid = match error.record().and_then(|(index, _)| index.try_into().ok()) {
                Some(index) if error.code == ErrorCode::InvalidRecord => vec![(index, error.clone())],
                _ => operations.invalid_records(topic, batch),
            };
            for (batch_index, error) in invalid {
                if error.code == ErrorCode::InvalidTimestamp {
                    answer.error_code = codes::INVALID_TIMESTAMP;
                }
                let batch_index_error_message = codes::message(&error);
                answer
                    .record_errors
                    .push(message!(BatchIndexAndErrorMessage { batch_index, batch_index_error_message }));
            }
        }
        codes::INVALID_TXN_STATE if version == JOINING_VERSION - 1 => {
            answer.error_code = codes::TRANSACTION_ABORTABLE
        }
        // The batch follows a refused one. After this code, all clients send both again.
        codes::UNKNOWN_PRODUCER_ID => answer.error_code = codes::NOT_LEADER_OR_FOLLOWER,
        _ => {}
    }
    answer
}

/// Appends the batches of a request, apart from those that [`TopicWrite::refuse`] refuses. The results are in their order.
async fn append(
    request: &ProduceRequest,
    version: i16,
    operations: &dyn Operations,
    refused: &RefusedPartitions,
) -> Vec<Result<Appended, ApiError>> {
    let ProduceRequest { transactional_id, acks, timeout, topics } = request;
    let only_verifies = version < JOINING_VERSION;
    // A producer whose writes add their partitions begins each transaction with the sequence 0.
    let keeps_sequences = transactional_id.is_none() || only_verifies;
    let all = topics.iter().flat_map(|topic| {
        topic.batches.iter().filter(|(_, batch)| topic.refuse(batch).is_none()).map(
            move |(partition, bytes)| BatchToWrite {
                topic: &topic.name,
                topic_id: topic.id.as_ref().map_or(&[], |id| id.as_bytes()),
                partition: *partition,
                bytes: bytes.clone(),
                may_start_anywhere: keeps_sequences && !refused.follows(topic.key(), *partition, bytes),
            },
        )
    });
    let batches = Vec::from_iter(all);
    match transactional_id {
        None => operations.append(batches, (*acks == -1).then_some(*timeout)).await,
        Some(id) => {
            operations
                .append_in_transaction(TransactionalWrite { id, only_verifies, batches }, *timeout)
                .await
        }
    }
}

/// Appends the batches of a request. The returned future waits for their acknowledgements.
pub(crate) async fn produce(
    header: Header,
    body: Decoder,
    operations: Arc<dyn Operations>,
    refused: &mut RefusedPartitions,
) -> Result<Answering, ProtocolError> {
    let mut request = decode(&header, body)?;
    for topic in &mut request.topics {
        if let Some(id) = topic.id {
            topic.name = name_of(&*operations, id).await;
        }
    }
    let mut results = match refuse_all(&request, &*operations) {
        Some(refusal) => Err(refusal),
        None => Ok(append(&request, header.version, &*operations, refused).await.into_iter()),
    };
    let mut outcome = |topic: &TopicWrite, partition: i32, batch: &[u8]| -> Result<Appended, Refusal> {
        let results = results.as_mut().map_err(|refusal| refusal.clone())?;
        if let Some(refusal) = topic.refuse(batch) {
            refused.note(topic.key(), partition, batch, true);
            return Err(refusal);
        }
        let appended = results.next().expect("each batch has a result");
        refused.note(topic.key(), partition, batch, appended.is_err());
        appended.map_err(|error| refuse_batch(&*operations, header.version, (&topic.name, batch), &error))
    };
    let writes = Vec::from_iter(request.topics.into_iter().map(|topic| {
        let appended = topic.batches.iter().map(|(index, batch)| {
            let complete = |refusal| with_log_start(&*operations, (&topic.name, *index, batch), refusal);
            (*index, outcome(&topic, *index, batch).map_err(complete))
        });
        (Vec::from_iter(appended), topic.name, topic.id.unwrap_or(Uuid::ZERO))
    }));
    if request.acks == 0 {
        let mut failures = Failures::default();
        let results = writes.iter().flat_map(|(appended, ..)| appended);
        for refusal in results.filter_map(|(_, result)| result.as_ref().err()) {
            failures.add(refusal.error_code, refusal.error_message.as_ref());
        }
        if !failures.is_empty() {
            return Err(ProtocolError::RefusedWithoutAcks(failures));
        }
        return Ok(std::future::ready(Ok(Response::default())).boxed());
    }
    Ok(Box::pin(async move {
        let mut responses = Vec::with_capacity(writes.len());
        for (appended, name, topic_id) in writes {
            let mut partition_responses = Vec::with_capacity(appended.len());
            for (index, appended) in appended {
                let mut answer = acknowledged(appended).await.unwrap_or_else(|refusal| *refusal);
                answer.index = index;
                // This text names the topic, and the caller may know only its id.
                answer.error_message.take_if(|_| {
                    !topic_id.is_zero() && answer.error_code == codes::TOPIC_AUTHORIZATION_FAILED
                });
                answer.error_code = unless_set_aside(&*operations, &name, answer.error_code).await;
                partition_responses.push(answer);
            }
            responses.push(message!(TopicProduceResponse { name, topic_id, partition_responses }));
        }
        header.respond(&message!(ProduceResponse {
            responses,
            throttle_time_ms: operations.throttle_time_ms()
        }))
    }))
}

async fn acknowledged(appended: Result<Appended, Refusal>) -> Result<PartitionProduceResponse, Refusal> {
    let appended = appended?;
    if let Some(replicated) = appended.replicated {
        replicated.await.map_err(|error| refusal(codes::of_produce(&error), codes::message(&error)))?;
    }
    Ok(message!(PartitionProduceResponse {
        base_offset: appended.base_offset.get(),
        log_append_time_ms: appended.log_append_time.as_millis(),
        log_start_offset: appended.log_start.get(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::batch::{BatchBuilder, ProducerStamp};
    use thalweg_types::compression::Compression;
    use thalweg_types::{ProducerEpoch, Timestamp};

    #[test]
    fn a_batch_cannot_pass_a_refused_one_unless_it_is_sent_again() {
        let batch = |sequence| {
            let mut builder = BatchBuilder::new(Compression::None, 100);
            builder.append(Timestamp(1), None, Some(b"x"), &[]);
            builder.finish(ProducerStamp {
                producer_id: ProducerId(1),
                producer_epoch: ProducerEpoch(0),
                base_sequence: Sequence(sequence),
                transactional: false,
            })
        };
        let mut refused = RefusedPartitions::default();
        refused.note(b"t", 0, &batch(4), true);
        assert!(refused.follows(b"t", 0, &batch(5)));
        assert!(!refused.follows(b"t", 1, &batch(5)), "another partition");
        refused.note(b"t", 0, &batch(5), true);
        assert!(!refused.follows(b"t", 0, &batch(4)));
        assert!(!refused.follows(b"t", 0, &batch(5)), "the client has given up the first batch");
        refused.note(b"t", 0, &batch(4), false);
        assert!(!refused.follows(b"t", 0, &batch(6)));
    }
}
