//! [`Transaction`], the checks of the fields that name one, and what a request writes in one. Each error names the
//! invalid field.

use crate::api::DEFAULT_TIMEOUT;
use ring::digest::{Context, SHA256};
use std::time::Duration;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::{BatchHeader, BatchIter, Header};
use thalweg_types::group::ids::MAX_KAFKA_ID_LEN;
use thalweg_types::transaction::{TransactionalId, WriteContent, WriteKind, WriteTarget};
use thalweg_types::{ProducerEpoch, ProducerId};

/// A producer's open transaction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transaction {
    /// The producer's transactional id.
    pub id: TransactionalId,
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
}

impl Transaction {
    /// Checks the fields of a request that name a transaction.
    pub fn named(id: &str, producer_id: i64, producer_epoch: i32) -> Result<Transaction, ApiError> {
        let id = check_transactional_id(id, "transactional_id")?;
        let (producer_id, producer_epoch) = check_producer(producer_id, producer_epoch)?;
        Ok(Transaction { id, producer_id, producer_epoch })
    }
}

/// What a request writes in a transaction. The request need not be valid.
pub struct TransactionalRecords<'a> {
    /// The transactional id, which may be invalid.
    pub transactional_id: &'a str,
    /// The producer that the request names, in its batch or in its field.
    pub producer: Option<v1::ProducerSequence>,
    /// Where the records go.
    pub target: WriteTarget,
    /// The records.
    pub payload: &'a Payload,
    /// How long the request may take.
    pub timeout: Duration,
}

impl TransactionalRecords<'_> {
    /// Reads a request. `None` if it names no transactional id, or has no records.
    pub fn of(request: &v1::ProduceRequest) -> Option<TransactionalRecords<'_>> {
        if request.transactional_id.is_empty() {
            return None;
        }
        let kind = if request.delay.is_some() { WriteKind::Delayed } else { WriteKind::Records };
        Some(TransactionalRecords {
            transactional_id: &request.transactional_id,
            producer: named_producer(request),
            target: WriteTarget::new(kind, "", &request.topic, request.partition.unwrap_or(-1)),
            payload: request.payload.as_ref()?,
            timeout: match request.timeout_ms {
                0 => DEFAULT_TIMEOUT,
                millis => Duration::from_millis(millis.into()),
            },
        })
    }
}

fn named_producer(request: &v1::ProduceRequest) -> Option<v1::ProducerSequence> {
    if let Some(Payload::RecordBatch(batch)) = &request.payload
        && let Ok(header) = BatchHeader::parse(batch)
    {
        return Some(v1::ProducerSequence {
            producer_id: header.producer_id.get(),
            producer_epoch: header.producer_epoch.get().into(),
            sequence: header.base_sequence.get(),
        });
    }
    request.producer
}

/// Identifies the records of a write, from the sequence `start` on. Timestamps and encoding do not count, because they
/// can differ in a retry. `None` if the records cannot be read.
pub fn content_of(payload: &Payload, start: i32, max_inflated_bytes: usize) -> Option<WriteContent> {
    let mut content = WriteContent { start: start.into(), end: start.into(), digest: 0 };
    match payload {
        Payload::Records(set) => {
            for record in &set.records {
                let headers = record.headers.iter();
                let headers =
                    headers.map(|one| Header { key: one.stored_key(), value: one.value.as_deref() });
                add_record(&mut content, record.key.as_deref(), record.value.as_deref(), headers);
            }
        }
        Payload::RecordBatch(bytes) => {
            let mut scratch = Vec::new();
            let mut batches = BatchIter::new(bytes);
            let batch = batches.next()?.ok()?;
            if batches.next().is_some() {
                return None;
            }
            let walked = batch.walk_with_permit(&mut scratch, max_inflated_bytes, |records| {
                for record in records {
                    let record = record?;
                    add_record(&mut content, record.key, record.value, record.headers.iter());
                }
                Ok(())
            });
            walked.ok()?;
        }
    }
    Some(content)
}

fn add_record<'a>(
    content: &mut WriteContent,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = Header<'a>>,
) {
    let mut hash = Context::new(&SHA256);
    hash.update(&content.end.to_be_bytes());
    let mut add_field = |field: Option<&[u8]>| {
        hash.update(&field.map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
        hash.update(field.unwrap_or_default());
    };
    add_field(key);
    add_field(value);
    for header in headers {
        add_field(Some(header.key));
        add_field(header.value);
    }
    let hash = hash.finish();
    let first_bytes = hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
    content.digest = content.digest.wrapping_add(u64::from_be_bytes(*first_bytes));
    content.end += 1;
}

/// Checks a transactional id that may come from any protocol.
pub fn check_transactional_id(id: &str, field: &str) -> Result<TransactionalId, ApiError> {
    check_transactional_id_up_to(MAX_KAFKA_ID_LEN, id, field)
}

/// Checks a transactional id that may have `max_len` bytes.
pub fn check_transactional_id_up_to(
    max_len: usize,
    id: &str,
    field: &str,
) -> Result<TransactionalId, ApiError> {
    TransactionalId::up_to(id, max_len).map_err(|error| ApiError::invalid(field, error.to_string()))
}

/// Checks the producer of a transaction.
pub fn check_producer(id: i64, epoch: i32) -> Result<(ProducerId, ProducerEpoch), ApiError> {
    let hint = "use the value from InitProducer or EndTransaction";
    if id < 0 {
        return Err(ApiError::invalid("producer_id", hint));
    }
    match i16::try_from(epoch) {
        Ok(epoch) if epoch >= 0 => Ok((ProducerId(id), ProducerEpoch(epoch))),
        _ => Err(ApiError::invalid("producer_epoch", hint)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use thalweg_types::batch::{BatchBuilder, ProducerStamp};
    use thalweg_types::compression::Compression;
    use thalweg_types::{Sequence, Timestamp};

    fn record(value: &'static str) -> v1::Record {
        let headers = vec![v1::Header::new(b"h", None)];
        v1::Record { value: Some(value.into()), headers, ..Default::default() }
    }

    fn plain(start: i32, records: Vec<v1::Record>) -> WriteContent {
        content_of(&Payload::Records(v1::RecordSet { records }), start, 1_000).unwrap()
    }

    #[test]
    fn the_same_records_have_the_same_content_in_each_encoding() {
        let mut builder = BatchBuilder::new(Compression::Gzip, 1_000);
        for value in [b"a", b"b"] {
            builder.append(Timestamp(1), None, Some(value), &[Header { key: b"h", value: None }]);
        }
        let batch = builder.finish(ProducerStamp {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(3),
            transactional: true,
        });
        let whole = plain(3, vec![record("a"), record("b")]);
        assert_eq!(content_of(&Payload::RecordBatch(batch), 3, 1_000), Some(whole));
        let parts = [plain(3, vec![record("a")]), plain(4, vec![record("b")])];
        assert_eq!(parts[0].digest.wrapping_add(parts[1].digest), whole.digest);
    }

    #[test]
    fn keys_values_headers_and_their_order_count() {
        let digest = |first, second| plain(0, vec![first, second]).digest;
        let original = digest(record("a"), record("b"));
        assert_ne!(digest(record("b"), record("a")), original);
        assert_ne!(digest(record("c"), record("b")), original);
        assert_ne!(digest(v1::Record { key: Some(Bytes::new()), ..record("a") }, record("b")), original);
        assert_ne!(digest(v1::Record { headers: Vec::new(), ..record("a") }, record("b")), original);
    }
}
