//! Produce. A batch goes to the log as a slice of its frame.

use crate::apis::Answering;
use crate::codes;
use crate::frame::{Header, ProtocolError};
use crate::operations::{Appended, Operations};
use bytes::Bytes;
use futures_util::FutureExt;
use kafka_wire::ProduceResponse;
use kafka_wire::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_wire_core::{Decoder, StrBytes};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::batch::{BatchError, BatchHeader, check_crc};
use thalweg_core::transaction::{TransactionalBatch, TransactionalWrite};
use thalweg_core::{ErrorCode, ProducerId, Sequence};
use thalweg_proto::ApiError;

/// From this version on, a write adds its partitions to its transaction (KIP-890).
const JOINING_VERSION: i16 = 12;

/// A decoded Produce.
pub(crate) struct ProduceRequest {
    transactional_id: Option<StrBytes>,
    acks: i16,
    timeout: Duration,
    /// For each topic, the batch of each partition.
    topics: Vec<(StrBytes, Vec<(i32, Bytes)>)>,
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
        let name = if is_flexible { body.read_compact_string()? } else { body.read_string()? };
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
        topics.push((name, batches));
    }
    Ok(ProduceRequest { transactional_id, acks, timeout, topics })
}

/// For each partition, the first batch on this connection that was refused since the last accepted one.
///
/// If that was a producer's first batch, the partition does not know the producer when the next one arrives.
/// A client must then send both again. It does so after the code 45, but may give up after 59.
#[derive(Debug, Default)]
pub(crate) struct RefusedPartitions(HashMap<(u32, i32), (ProducerId, Sequence)>);

impl RefusedPartitions {
    /// Above this number, all partitions are forgotten.
    const MAX: usize = 10_000;

    /// A hash stands for the topic, because a name that does not exist can be long.
    fn key(topic: &str, partition: i32) -> (u32, i32) {
        (crc32c::crc32c(topic.as_bytes()), partition)
    }

    /// Whether an earlier batch of the producer was refused.
    fn follows(&self, at: (u32, i32), producer: ProducerId, sequence: Sequence) -> bool {
        self.0.get(&at).is_some_and(|first| first.0 == producer && first.1 < sequence)
    }

    /// Notes the code of a batch, and returns the one to answer with. `stamp` gives the batch's producer and
    /// first sequence.
    fn note(
        &mut self,
        (topic, partition): (&str, i32),
        code: i16,
        stamp: impl FnOnce() -> Option<(ProducerId, Sequence)>,
    ) -> i16 {
        if code == codes::NONE && self.0.is_empty() {
            return code;
        }
        let Some((producer, sequence)) = stamp() else { return code };
        let at = Self::key(topic, partition);
        let follows = self.follows(at, producer, sequence);
        match code {
            codes::UNKNOWN_PRODUCER_ID if follows => return codes::OUT_OF_ORDER_SEQUENCE_NUMBER,
            codes::NONE | codes::UNKNOWN_PRODUCER_ID => drop(self.0.remove(&at)),
            _ if follows => {}
            _ => {
                if self.0.len() >= Self::MAX {
                    self.0.clear();
                }
                self.0.insert(at, (producer, sequence));
            }
        }
        code
    }
}

/// A code with its text.
type Refusal = (i16, Option<StrBytes>);

/// Why all batches of a request are refused, if so.
fn refuse_all(request: &ProduceRequest, operations: &dyn Operations) -> Option<Refusal> {
    let Some(id) = &request.transactional_id else {
        return (!(-1..=1).contains(&request.acks))
            .then(|| (codes::INVALID_REQUIRED_ACKS, Some("acks is 0, 1 or -1".into())));
    };
    if request.acks != -1 {
        return Some((codes::INVALID_REQUIRED_ACKS, Some("a transaction needs acks=all".into())));
    }
    if !operations.has_transactions() {
        return Some((codes::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, Some(codes::NO_TRANSACTIONS.into())));
    }
    let denied = operations.check(Operation::Write, Resource::transactional_id(id)).err();
    let denied = denied.filter(|error| error.code == ErrorCode::PermissionDenied)?;
    Some((codes::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, codes::message(&denied)))
}

/// Appends the batches of a request. The results are in their order.
async fn append(
    request: &ProduceRequest,
    version: i16,
    operations: &dyn Operations,
    refused: &RefusedPartitions,
) -> Vec<Result<Appended, ApiError>> {
    let ProduceRequest { transactional_id, acks, timeout, topics } = request;
    let all = topics.iter().flat_map(|(topic, batches)| {
        batches.iter().map(move |(partition, batch)| (&**topic, *partition, batch.clone()))
    });
    let Some(id) = transactional_id else {
        let within = (*acks == -1).then_some(*timeout);
        return all
            .map(|(topic, partition, batch)| operations.append(topic, partition, batch, within))
            .collect();
    };
    let only_verifies = version < JOINING_VERSION;
    let batches = Vec::from_iter(all.map(|(topic, partition, bytes)| {
        // The sequences of such a producer never begin again. But a batch must not pass one that was refused.
        let is_first = |header: BatchHeader| {
            !refused.follows(
                RefusedPartitions::key(topic, partition),
                header.producer_id,
                header.base_sequence,
            )
        };
        let may_start_anywhere = only_verifies && BatchHeader::parse(&bytes).is_ok_and(is_first);
        TransactionalBatch { topic, partition, bytes, may_start_anywhere }
    }));
    operations.append_in_transaction(TransactionalWrite { id, only_verifies, batches }, *timeout).await
}

/// Appends the batches of a request. The returned future waits for their acknowledgements.
pub(crate) async fn produce(
    header: Header,
    body: Decoder,
    operations: Arc<dyn Operations>,
    refused: &mut RefusedPartitions,
) -> Result<Answering, ProtocolError> {
    let request = decode(&header, body)?;
    let mut results = match refuse_all(&request, &*operations) {
        Some(refusal) => Err(refusal),
        None => Ok(append(&request, header.version, &*operations, refused).await.into_iter()),
    };
    let mut outcome = |topic: &str, partition: i32, batch: Bytes| -> Result<Appended, Refusal> {
        let appended =
            results.as_mut().map_err(|refusal| refusal.clone())?.next().expect("each batch has a result");
        let (code, message) = match &appended {
            // Clients send the batch again after this code, which helps only if it was damaged on its way.
            Err(error) if error.code == ErrorCode::CorruptBatch && is_damaged(&batch) => {
                (codes::CORRUPT_MESSAGE, codes::message(error))
            }
            appended => codes::of(appended, codes::of_produce),
        };
        let stamp =
            || BatchHeader::parse(&batch).ok().map(|header| (header.producer_id, header.base_sequence));
        let code = refused.note((topic, partition), code, stamp);
        appended.map_err(|_| (code, message))
    };
    let ProduceRequest { acks, topics, .. } = request;
    let mut writes = Vec::with_capacity(topics.len());
    for (topic, batches) in topics {
        let appended =
            batches.into_iter().map(|(partition, batch)| (partition, outcome(&topic, partition, batch)));
        let appended: Vec<_> = appended.collect();
        writes.push((topic, appended));
    }
    if acks == 0 {
        let refusal =
            writes.iter().flat_map(|(_, appended)| appended).find_map(|(_, one)| one.as_ref().err());
        let answer = refusal.map_or(Ok(Vec::new()), |(_, message)| {
            Err(ProtocolError::RefusedWithoutAcks(message.clone().unwrap_or_default().into_string()))
        });
        return answer.map(|nothing| std::future::ready(Ok(nothing)).boxed());
    }
    Ok(Box::pin(async move {
        let mut responses = Vec::with_capacity(writes.len());
        for (name, appended) in writes {
            let mut partition_responses = Vec::with_capacity(appended.len());
            for (index, appended) in appended {
                partition_responses.push(result(index, acknowledged(appended).await));
            }
            responses.push(message!(TopicProduceResponse { name, partition_responses }));
        }
        header.respond(&message!(ProduceResponse {
            responses,
            throttle_time_ms: operations.throttle_time_ms()
        }))
    }))
}

fn is_damaged(batch: &[u8]) -> bool {
    matches!(check_crc(batch), Err(BatchError::Crc { .. }))
}

async fn acknowledged(appended: Result<Appended, Refusal>) -> Result<Appended, Refusal> {
    let mut appended = appended?;
    if let Some(replicated) = appended.replicated.take() {
        replicated.await.map_err(|error| (codes::of_produce(&error), codes::message(&error)))?;
    }
    Ok(appended)
}

fn result(index: i32, outcome: Result<Appended, Refusal>) -> PartitionProduceResponse {
    match outcome {
        Ok(appended) => message!(PartitionProduceResponse {
            index,
            base_offset: appended.base_offset.get(),
            log_append_time_ms: appended.log_append_time.as_millis(),
            log_start_offset: appended.log_start.get(),
        }),
        Err((error_code, error_message)) => {
            // Without a start offset, the Java client repeats a batch of an unknown producer for ever.
            let log_start_offset = if error_code == codes::UNKNOWN_PRODUCER_ID { 0 } else { -1 };
            message!(PartitionProduceResponse {
                index,
                error_code,
                error_message,
                base_offset: -1,
                log_start_offset
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_behind_a_refused_one_is_out_of_order_and_not_of_an_unknown_producer() {
        let mut refused = RefusedPartitions::default();
        let mut note = |partition, sequence, code| {
            refused.note(("t", partition), code, || Some((ProducerId(1), Sequence(sequence))))
        };
        let (unknown, elsewhere) = (codes::UNKNOWN_PRODUCER_ID, codes::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(note(0, 0, elsewhere), elsewhere);
        assert_eq!(note(0, 1, elsewhere), elsewhere);
        assert_eq!(note(0, 1, unknown), codes::OUT_OF_ORDER_SEQUENCE_NUMBER);
        assert_eq!(note(1, 1, unknown), unknown, "another partition");
        assert_eq!(note(0, 0, codes::NONE), codes::NONE);
        assert_eq!(note(0, 1, unknown), unknown);
        assert_eq!(note(0, 7, elsewhere), elsewhere);
        assert_eq!(note(0, 7, unknown), unknown, "the same batch again");
        assert_eq!(note(0, 8, unknown), unknown);
    }
}
