//! Requests that belong to a transaction.

use crate::transaction::{Transaction, check_producer, check_transactional_id};
use bytes::Bytes;
use thalweg_partition::append::Acks;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::{Attributes, BatchHeader, CRC_START};

/// Checks that the fields of a request agree on whether it belongs to a transaction. Errors name the field.
pub fn check(request: &v1::ProduceRequest, acks: Acks) -> Result<(), ApiError> {
    let batch = batch(request);
    if request.transactional_id.is_empty() {
        let is_transactional = |batch: &Bytes| {
            attributes(batch).is_some_and(Attributes::is_transactional) && BatchHeader::parse(batch).is_ok()
        };
        if batch.is_some_and(is_transactional) {
            let message = "the batch has the transactional attribute: name the producer's transactional id";
            return Err(ApiError::invalid("transactional_id", message));
        }
        return Ok(());
    }
    check_transactional_id(&request.transactional_id, "transactional_id")?;
    if acks != Acks::All {
        let message =
            "a transaction needs ACKS_ALL: otherwise it could be committed without all of its records";
        return Err(ApiError::invalid("acks", message));
    }
    match batch {
        // The leader reports what is wrong with a batch without a valid header.
        Some(batch) => match BatchHeader::parse(batch) {
            Ok(header) if !header.attributes.is_transactional() => {
                let message =
                    "the batch lacks the transactional attribute, but the request has a transactional id";
                Err(ApiError::invalid("record_batch", message))
            }
            Ok(header) if !header.producer_id.is_some() || header.producer_epoch.get() < 0 => {
                let message = "a batch of a transaction has the producer id and epoch from InitProducer";
                Err(ApiError::invalid("record_batch", message))
            }
            _ => Ok(()),
        },
        None if request.producer.is_none() => {
            let message = "a transaction needs the producer, so that a repeated request is written once";
            Err(ApiError::invalid("producer", message))
        }
        None => Ok(()),
    }
}

/// The transaction of a request that passed [`check`]. `None` if it belongs to none.
pub fn transaction_of(request: &v1::ProduceRequest) -> Option<Transaction> {
    if request.transactional_id.is_empty() {
        return None;
    }
    let id = check_transactional_id(&request.transactional_id, "transactional_id").ok()?;
    let (producer_id, producer_epoch) = match (batch(request), request.producer) {
        (Some(batch), _) => {
            let header = BatchHeader::parse(batch).ok()?;
            (header.producer_id, header.producer_epoch)
        }
        (None, producer) => {
            let producer = producer?;
            check_producer(producer.producer_id, producer.producer_epoch).ok()?
        }
    };
    Some(Transaction { id, producer_id, producer_epoch })
}

fn batch(request: &v1::ProduceRequest) -> Option<&Bytes> {
    match &request.payload {
        Some(Payload::RecordBatch(batch)) => Some(batch),
        _ => None,
    }
}

/// The attributes, without a check of the header. This runs for every batch of every producer.
fn attributes(batch: &[u8]) -> Option<Attributes> {
    let bytes = batch.get(CRC_START..)?.first_chunk()?;
    Some(Attributes(i16::from_be_bytes(*bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::batch::{BatchBuilder, ProducerStamp};
    use thalweg_types::compression::Compression;
    use thalweg_types::{ProducerEpoch, ProducerId, Sequence, Timestamp};

    fn encoded(producer_id: i64, transactional: bool) -> v1::ProduceRequest {
        let mut builder = BatchBuilder::new(Compression::None, 100);
        builder.append(Timestamp(1), None, Some(b"x"), &[]);
        let stamp = ProducerStamp {
            producer_id: ProducerId(producer_id),
            producer_epoch: ProducerEpoch(3),
            base_sequence: Sequence(0),
            transactional,
        };
        let payload = Some(Payload::RecordBatch(builder.finish(stamp)));
        v1::ProduceRequest { payload, transactional_id: "t".into(), ..Default::default() }
    }

    fn plain(producer_id: i64) -> v1::ProduceRequest {
        let producer = Some(v1::ProducerSequence { producer_id, producer_epoch: 3, sequence: 0 });
        let payload = Some(Payload::Records(v1::RecordSet::default()));
        v1::ProduceRequest { payload, producer, transactional_id: "t".into(), ..Default::default() }
    }

    #[test]
    fn the_fields_must_agree() {
        let field = |request: v1::ProduceRequest, acks| match check(&request, acks) {
            Ok(()) => String::new(),
            Err(error) => error.field.unwrap(),
        };
        let without_id = |request| v1::ProduceRequest { transactional_id: String::new(), ..request };
        assert_eq!(field(encoded(7, true), Acks::All), "");
        assert_eq!(field(plain(7), Acks::All), "");
        assert_eq!(field(without_id(encoded(7, false)), Acks::None), "");
        assert_eq!(field(without_id(encoded(7, true)), Acks::All), "transactional_id");
        assert_eq!(field(encoded(7, false), Acks::All), "record_batch");
        assert_eq!(field(encoded(-1, true), Acks::All), "record_batch");
        assert_eq!(field(v1::ProduceRequest { producer: None, ..plain(7) }, Acks::All), "producer");
        for acks in [Acks::None, Acks::Leader] {
            assert_eq!(field(plain(7), acks), "acks");
        }
        let bad_id = v1::ProduceRequest { transactional_id: "\n".into(), ..plain(7) };
        assert_eq!(field(bad_id, Acks::All), "transactional_id");
    }

    #[test]
    fn both_formats_name_their_transaction() {
        let expected = Transaction {
            id: check_transactional_id("t", "").unwrap(),
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(3),
        };
        assert_eq!(transaction_of(&encoded(7, true)).as_ref(), Some(&expected));
        assert_eq!(transaction_of(&plain(7)).as_ref(), Some(&expected));
        assert_eq!(transaction_of(&v1::ProduceRequest::default()), None);
    }
}
