//! Produce and InitProducerId. A batch goes to the log as a slice of its frame.

use crate::apis::Answering;
use crate::codes;
use crate::frame::{Header, ProtocolError};
use crate::operations::{Appended, Operations};
use crate::session::Call;
use bytes::Bytes;
use futures_util::FutureExt;
use kafka_wire::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_wire::{InitProducerIdRequest, InitProducerIdResponse, ProduceResponse};
use kafka_wire_core::{Decoder, StrBytes};
use std::collections::HashMap;
use std::time::Duration;
use thalweg_core::batch::{BatchError, BatchHeader, check_crc};
use thalweg_core::{ErrorCode, ProducerId, Sequence};
use thalweg_proto::v1;

/// A decoded Produce.
pub(crate) struct ProduceRequest {
    is_transactional: bool,
    acks: i16,
    timeout: Duration,
    /// For each topic, the batch of each partition.
    topics: Vec<(StrBytes, Vec<(i32, Bytes)>)>,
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
    let id = if is_flexible { body.read_compact_nullable_string()? } else { body.read_nullable_string()? };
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
    Ok(ProduceRequest { is_transactional: id.is_some_and(|id| !id.is_empty()), acks, timeout, topics })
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
        // A hash, because a name that does not exist can be long.
        let at = (crc32c::crc32c(topic.as_bytes()), partition);
        let follows = self.0.get(&at).is_some_and(|first| first.0 == producer && first.1 < sequence);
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

/// Appends the batches of a request. The future waits for their acknowledgements.
pub(crate) fn produce(
    header: Header,
    body: Decoder,
    operations: &dyn Operations,
    refused: &mut RefusedPartitions,
) -> Result<Answering, ProtocolError> {
    let ProduceRequest { is_transactional, acks, timeout, topics } = decode(&header, body)?;
    let mut append = |topic: &str, partition: i32, batch: Bytes| -> Result<Appended, Refusal> {
        if !(-1..=1).contains(&acks) {
            return Err((codes::INVALID_REQUIRED_ACKS, Some("acks is 0, 1 or -1".into())));
        }
        if is_transactional {
            return Err((codes::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, Some(codes::NO_TRANSACTIONS.into())));
        }
        let appended = operations.append(topic, partition, batch.clone(), (acks == -1).then_some(timeout));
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
    let mut writes = Vec::with_capacity(topics.len());
    for (topic, batches) in topics {
        let appended =
            batches.into_iter().map(|(partition, batch)| (partition, append(&topic, partition, batch)));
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
        header.respond(&message!(ProduceResponse { responses }))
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

/// Gives an idempotent producer a new id, as Kafka does also if the producer names its former one.
pub(crate) async fn init_producer(call: &Call, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let refused = |error_code| message!(InitProducerIdResponse { error_code, producer_epoch: -1 });
    if request.transactional_id.is_some_and(|id| !id.is_empty()) {
        return refused(codes::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    }
    match call.operations.init_producer(v1::InitProducerRequest::default()).await {
        Ok(given) => message!(InitProducerIdResponse { producer_id: given.producer_id }),
        Err(error) if error.code == ErrorCode::PermissionDenied => {
            refused(codes::CLUSTER_AUTHORIZATION_FAILED)
        }
        Err(_) => refused(codes::COORDINATOR_LOAD_IN_PROGRESS),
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
