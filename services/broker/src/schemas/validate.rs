//! Checks the records of a write against the schemas of its topic, before anything is appended.

use super::Schemas;
use crate::access::{Access, Caller};
use crate::stream::MessageStream;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::batch::{BatchIter, Header, check_crc};
use thalweg_core::config::SchemaValidation;
use thalweg_partition::errors;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_schema::{Missed, Part, RecordReader, Refusal};
use tokio::time::Instant;

/// The time limit of the calls for one write.
const CALL_TIME: Duration = Duration::from_secs(30);

/// A request of a stream, and the result of its validation.
pub type Incoming = (v1::ProduceStreamRequest, Result<(), ApiError>);

/// The validation of one topic.
#[derive(Clone, Copy)]
struct Rules<'a> {
    topic: &'a str,
    of_keys: SchemaValidation,
    of_values: SchemaValidation,
    max_inflated_bytes: usize,
}

impl Schemas {
    /// Validates the records of a request, if its topic asks for that.
    ///
    /// Errors: `INVALID_RECORD`, `COORDINATOR_NOT_AVAILABLE`, `PERMISSION_DENIED`, and those of a malformed batch.
    pub async fn validate(&self, access: &Access, request: &v1::ProduceRequest) -> Result<(), ApiError> {
        match self.rules(&request.topic).zip(request.payload.as_ref()) {
            // Boxed, so that the writes to other topics do not carry its state.
            Some((rules, payload)) => Box::pin(self.apply(access, rules, payload)).await,
            None => Ok(()),
        }
    }

    /// The same for a batch of one of Kafka's clients.
    pub async fn validate_batch(&self, access: &Access, topic: &str, batch: &Bytes) -> Result<(), ApiError> {
        match self.rules(topic) {
            Some(rules) => Box::pin(self.apply(access, rules, &Payload::RecordBatch(batch.clone()))).await,
            None => Ok(()),
        }
    }

    /// Validates those requests of a stream that `is_wanted` selects. A request holds up the ones behind it.
    pub fn validate_stream(
        self: &Arc<Self>,
        access: Access,
        requests: MessageStream<v1::ProduceStreamRequest>,
        is_wanted: impl Fn(&v1::ProduceRequest) -> bool + Send + Sync + 'static,
    ) -> MessageStream<Incoming> {
        let shared = Arc::new((Arc::clone(self), access, is_wanted));
        let validate = move |request: v1::ProduceStreamRequest| {
            let shared = Arc::clone(&shared);
            async move {
                let (schemas, access, is_wanted) = &*shared;
                let result = match &request.produce {
                    Some(produce) if schemas.rules(&produce.topic).is_some() && is_wanted(produce) => {
                        schemas.validate(access, produce).await
                    }
                    _ => Ok(()),
                };
                Ok((request, result))
            }
        };
        requests.and_then(validate).boxed()
    }

    fn rules<'a>(&self, topic: &'a str) -> Option<Rules<'a>> {
        let image = self.local.engine.metadata.image();
        let config = &image.topic(topic)?.config;
        let (of_keys, of_values) = (config.key_schema_validation, config.value_schema_validation);
        let max_inflated_bytes = self.local.config.limits.max_inflated_bytes;
        (of_keys.max(of_values) != SchemaValidation::Off).then_some(Rules {
            topic,
            of_keys,
            of_values,
            max_inflated_bytes,
        })
    }

    async fn apply(&self, access: &Access, rules: Rules<'_>, payload: &Payload) -> Result<(), ApiError> {
        // A refusal tells about the schema.
        access.check(Operation::Write, Resource::topic(rules.topic))?;
        let caller = Caller::of_broker(Instant::now() + CALL_TIME);
        let recent = self.replica.recent(&caller).await;
        let quick = {
            let mut reader = RecordReader::quick(&recent.registry, &self.codecs);
            rules.check(&mut reader, payload).filter(|_| reader.missed() == Missed::Nothing)
        };
        if let Some(result) = quick {
            return result;
        }
        let (topic, payload, rules) = (rules.topic.to_owned(), payload.clone(), Rules { topic: "", ..rules });
        let check =
            move |reader: &mut RecordReader<'_>| Rules { topic: &topic, ..rules }.check(reader, &payload);
        let result = self.with_reader(&caller, &self.validators, check).await?;
        result.expect("only a quick reader needs more time")
    }
}

impl Rules<'_> {
    /// `None` if the reader needs more time.
    fn check(&self, reader: &mut RecordReader<'_>, payload: &Payload) -> Option<Result<(), ApiError>> {
        let first = match payload {
            Payload::Records(set) => set.records.iter().enumerate().find_map(|(index, record)| {
                let parts = (record.key.as_deref(), record.value.as_deref());
                Some(index).zip(self.check_record(reader, parts, || record.stored_headers()).err())
            }),
            Payload::RecordBatch(batch) => match self.check_batch(reader, batch) {
                Ok(first) => first,
                Err(error) => return Some(Err(errors::of_batch(&error, "record_batch"))),
            },
        };
        match first {
            None => Some(Ok(())),
            Some((index, Refusal::Invalid(why))) => Some(Err(ApiError::of_record(index, &why))),
            Some((_, Refusal::NeedsTime)) => None,
        }
    }

    /// The first record that is refused.
    fn check_batch(
        &self,
        reader: &mut RecordReader<'_>,
        bytes: &[u8],
    ) -> Result<Option<(usize, Refusal)>, thalweg_core::batch::BatchError> {
        // The append refuses all but exactly one batch.
        let Some(batch) = BatchIter::new(bytes).next().transpose()? else { return Ok(None) };
        let first = batch.walk_with_permit(&mut Vec::new(), self.max_inflated_bytes, |records| {
            for (index, record) in records.enumerate() {
                let record = record?;
                if let Err(refusal) =
                    self.check_record(reader, (record.key, record.value), || record.headers.iter())
                {
                    return Ok(Some((index, refusal)));
                }
            }
            Ok(None)
        });
        // A batch that was damaged on its way may be sent again.
        if matches!(first, Ok(None)) { first } else { check_crc(bytes).and(first) }
    }

    fn check_record<'d, H: Iterator<Item = Header<'d>>>(
        &self,
        reader: &mut RecordReader<'_>,
        (key, value): (Option<&'d [u8]>, Option<&'d [u8]>),
        headers: impl Fn() -> H,
    ) -> Result<(), Refusal> {
        reader.validate((self.topic, self.of_keys), (Part::Key, key), headers())?;
        reader.validate((self.topic, self.of_values), (Part::Value, value), headers())
    }
}
