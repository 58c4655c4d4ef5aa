//! Checks everything about a produce request that does not depend on the topic.

use super::transactional;
use ring::digest::{SHA256, digest};
use std::time::Duration;
pub use thalweg_partition::append::Acks;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::ProducerStamp;
use thalweg_types::compression::Compression;
use thalweg_types::delay::{Delay, Due, MAX_ID_BYTES};
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// How long to wait for acks if the request does not say.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for acks that a request may ask for, in milliseconds.
pub const MAX_TIMEOUT_MS: u32 = 600_000;

/// The settings of a request that apply to plain records and encoded batches alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProduceOptions {
    /// Which acks the answer needs.
    pub acks: Acks,
    /// How long to wait for these acks.
    pub timeout: Duration,
    /// The codec for plain records.
    pub compression: Compression,
    /// The idempotent producer of plain records.
    pub producer: ProducerStamp,
}

impl ProduceOptions {
    /// Reads and checks the settings. Errors name the field.
    pub fn of(request: &v1::ProduceRequest) -> Result<ProduceOptions, ApiError> {
        if request.topic.is_empty() {
            return Err(ApiError::invalid("topic", "name the topic to write to"));
        }
        if request.timeout_ms > MAX_TIMEOUT_MS {
            return Err(ApiError::invalid(
                "timeout_ms",
                format!("at most {MAX_TIMEOUT_MS} ms may be waited"),
            ));
        }
        if v1::Routing::try_from(request.routing).is_err() {
            return Err(ApiError::invalid("routing", format!("{} is not a valid routing", request.routing)));
        }
        let acks = acks(request.acks)?;
        transactional::check(request, acks)?;
        check_delay_and_condition(request, acks)?;
        Ok(ProduceOptions {
            acks,
            timeout: timeout_of(request),
            compression: compression(request.compression)?,
            producer: producer(request)?,
        })
    }
}

/// How long to wait for the acks of a request that may not be checked yet.
pub fn timeout_of(request: &v1::ProduceRequest) -> Duration {
    match request.timeout_ms {
        ms @ 1..=MAX_TIMEOUT_MS => Duration::from_millis(ms.into()),
        _ => DEFAULT_TIMEOUT,
    }
}

fn check_delay_and_condition(request: &v1::ProduceRequest, acks: Acks) -> Result<(), ApiError> {
    let is_batch = matches!(request.payload, Some(v1::produce_request::Payload::RecordBatch(_)));
    let (field, message) = match (&request.delay, request.expected_offset) {
        (Some(_), Some(_)) => ("expected_offset", "a delayed write cannot expect an offset"),
        (_, None) if !request.write_id.is_empty() => ("write_id", "a write_id needs an expected offset"),
        (Some(_), None) if acks == Acks::None => {
            ("acks", "a delayed write needs acks, because its answer has the ids")
        }
        (Some(delay), None) => return delay_of(delay).map(drop),
        (None, None) => return Ok(()),
        (None, Some(..0)) => ("expected_offset", "offsets count from 0"),
        _ if request.partition.is_none() => {
            ("partition", "an expected offset belongs to one partition: name it")
        }
        _ if acks != Acks::All => ("acks", "a conditional write needs ACKS_ALL: otherwise two could win"),
        _ if request.write_id.is_empty() => return Ok(()),
        _ if request.write_id.len() > MAX_ID_BYTES => ("write_id", "it has at most 249 bytes"),
        _ if is_batch || request.producer.is_some() => {
            ("write_id", "it is only for plain records without a producer")
        }
        _ => return Ok(()),
    };
    Err(ApiError::invalid(field, message))
}

fn producer(request: &v1::ProduceRequest) -> Result<ProducerStamp, ApiError> {
    if let Some(expected) = request.expected_offset
        && !request.write_id.is_empty()
    {
        // The write is the only one of a producer of its own.
        let ids = ProducerId::OF_WRITES;
        let count = match &request.payload {
            Some(v1::produce_request::Payload::Records(set)) => set.records.len() as u64,
            _ => 0,
        };
        let number =
            stable_hash(&[&expected.to_be_bytes(), &count.to_be_bytes(), request.write_id.as_bytes()])
                % ids.end.abs_diff(ids.start);
        let producer_id = ProducerId(ids.start + number.cast_signed());
        return Ok(ProducerStamp {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(0),
            transactional: false,
        });
    }
    let Some(producer) = request.producer else { return Ok(ProducerStamp::NONE) };
    if matches!(request.payload, Some(v1::produce_request::Payload::RecordBatch(_))) {
        return Err(ApiError::invalid("producer", "a record_batch names its producer itself"));
    }
    if request.partition.is_none() {
        return Err(ApiError::invalid("partition", "sequences are counted by partition: name the partition"));
    }
    let epoch = match i16::try_from(producer.producer_epoch) {
        Ok(epoch) if epoch >= 0 && producer.producer_id >= 0 && producer.sequence >= 0 => epoch,
        _ => {
            let message = "use the id and epoch from InitProducer, and sequences from 0";
            return Err(ApiError::invalid("producer", message));
        }
    };
    Ok(ProducerStamp {
        producer_id: ProducerId(producer.producer_id),
        producer_epoch: ProducerEpoch(epoch),
        base_sequence: Sequence(producer.sequence),
        transactional: !request.transactional_id.is_empty(),
    })
}

fn acks(number: i32) -> Result<Acks, ApiError> {
    match v1::Acks::try_from(number) {
        Ok(v1::Acks::Unspecified | v1::Acks::All) => Ok(Acks::All),
        Ok(v1::Acks::Leader) => Ok(Acks::Leader),
        Ok(v1::Acks::None) => Ok(Acks::None),
        Err(_) => Err(ApiError::invalid("acks", format!("{number} is not valid: 1 none, 2 leader, 3 all"))),
    }
}

fn compression(number: i32) -> Result<Compression, ApiError> {
    match v1::Compression::try_from(number) {
        Ok(v1::Compression::Unspecified | v1::Compression::None) => Ok(Compression::None),
        Ok(v1::Compression::Gzip) => Ok(Compression::Gzip),
        Ok(v1::Compression::Snappy) => Ok(Compression::Snappy),
        Ok(v1::Compression::Lz4) => Ok(Compression::Lz4),
        Ok(v1::Compression::Zstd) => Ok(Compression::Zstd),
        Err(_) => {
            Err(ApiError::new(ErrorCode::UnsupportedCompression, format!("compression {number} is unknown"))
                .with_field("compression"))
        }
    }
}

/// Whether the client asked for no acknowledgement, and so does not see failures. Transactions, delays and
/// conditions need acks, and a client that asks for none gets the error.
pub fn has_no_answer(request: &v1::ProduceRequest) -> bool {
    request.acks == v1::Acks::None as i32
        && request.transactional_id.is_empty()
        && request.delay.is_none()
        && request.expected_offset.is_none()
}

/// Whether any broker may serve a request of a stream. A commit names no routing, so the default applies.
pub fn allows_any_broker(request: &v1::ProduceStreamRequest) -> bool {
    let routing = request.produce.as_ref().and_then(|produce| v1::Routing::try_from(produce.routing).ok());
    request.commit.is_some() || routing.is_some_and(|routing| routing != v1::Routing::LeaderOnly)
}

/// The delay of a request.
///
/// Errors: `INVALID_REQUEST`.
pub fn delay_of(delay: &v1::Delay) -> Result<Delay<'_>, ApiError> {
    let due = delay.due.map(|due| match due {
        v1::delay::Due::AfterMs(millis) => Due::After(millis),
        v1::delay::Due::AtMs(time) => Due::At(Timestamp(time)),
    });
    let id = Some(delay.id.as_str()).filter(|id| !id.is_empty());
    let delay = Delay { due, id, replaces: delay.replace };
    delay.checked().map_err(|error| ApiError::invalid("delay", error.to_string()))
}

/// A hash of the concatenated parts. Stored ids are derived from it, so it must never change.
pub fn stable_hash(parts: &[&[u8]]) -> u64 {
    u64::from_be_bytes(
        *digest(&SHA256, &parts.concat()).as_ref().first_chunk().expect("SHA-256 has 32 bytes"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_safe() {
        let request = v1::ProduceRequest { topic: "t".into(), ..Default::default() };
        let options = ProduceOptions::of(&request).unwrap();
        assert_eq!(
            (options.acks, options.timeout, options.compression),
            (Acks::All, DEFAULT_TIMEOUT, Compression::None)
        );
    }

    #[test]
    fn each_bad_field_is_named() {
        let good = v1::ProduceRequest { topic: "t".into(), ..Default::default() };
        let field = |change: &dyn Fn(&mut v1::ProduceRequest)| {
            let mut request = good.clone();
            change(&mut request);
            ProduceOptions::of(&request).unwrap_err().field.unwrap()
        };
        assert_eq!(field(&|r| r.topic.clear()), "topic");
        assert_eq!(field(&|r| r.acks = 9), "acks");
        assert_eq!(field(&|r| r.timeout_ms = 600_001), "timeout_ms");
        assert_eq!(field(&|r| r.compression = 9), "compression");
        assert_eq!(field(&|r| r.routing = 9), "routing");
        let producer = v1::ProducerSequence { producer_id: 7, producer_epoch: 0, sequence: 0 };
        assert_eq!(field(&|r| r.producer = Some(producer)), "partition");
        let negative = v1::ProducerSequence { sequence: -1, ..producer };
        assert_eq!(field(&|r| (r.producer, r.partition) = (Some(negative), Some(0))), "producer");
    }
}
