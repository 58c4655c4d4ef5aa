//! Turns a write of plain records into the write of one batch, straight from the encoded request.

use crate::ClusterLogs;
use crate::produce::records::{self, MAX_HEADER_KEY_BYTES};
use crate::produce::request::ProduceOptions;
use crate::produce::topic_settings;
use crate::retry::Route;
use bytes::Bytes;
use thalweg_proto::plain::PlainRequest;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_trace::TRACEPARENT;
use thalweg_types::compression::Compression;

/// The beginning of the headers that ask for a feature, such as a delay or a message id.
const OWN_HEADERS: &str = "thalweg-";

/// What is needed to answer a client whose plain records are written as a batch.
#[derive(Debug, Clone, Copy)]
pub struct Converted {
    records: u32,
    positions_optional: bool,
}

impl Converted {
    /// Makes the answer for the batch an answer for the plain records.
    pub fn adapt_answer(self, answer: &mut v1::ProduceResponse) {
        // With acks=none the answer has no offsets.
        let Some(result) = answer.results.first().filter(|result| result.base_offset >= 0) else { return };
        if self.positions_optional {
            return;
        }
        let position = |index| v1::RecordPosition {
            partition: result.partition,
            offset: result.base_offset + i64::from(index),
            repeat: false,
        };
        answer.positions = (0..self.records).map(position).collect();
        records::mark_repeats(&mut answer.positions, &result.repeats);
    }

    /// Lets the error for the batch name the field that the client has sent.
    pub fn adapt_error(self, error: &mut ApiError) {
        if error.field.as_deref() == Some("record_batch") {
            error.field = Some("records".to_owned());
        }
    }
}

impl ClusterLogs {
    /// Decodes a `ProduceRequest` with plain records to one with a batch that has the same effect.
    ///
    /// `None` if the request needs its decoded records, or is not valid. That is so without a partition, with
    /// compression, a delay, a write id, schema validation, Thalweg's own headers, or more than one batch.
    pub fn convert_to_batch(&self, message: Bytes) -> Option<(v1::ProduceRequest, Converted)> {
        let engine = &self.local.engine;
        let plain = PlainRequest::decode(message)?;
        let request = &plain.request;
        let partition = request.partition?;
        let options = ProduceOptions::of(request).ok()?;
        let settings = topic_settings(&engine.metadata, &request.topic)?;
        let is_special = request.delay.is_some()
            || !request.write_id.is_empty()
            || settings.compression.unwrap_or(options.compression) != Compression::None
            || self.writes.hooks.validator.is_required(&request.topic);
        // Records without a producer get their timestamps from the leader.
        let is_encoded_elsewhere = request.producer.is_none()
            && !matches!(self.local.route(&request.topic, partition), Route::Local);
        if is_special || is_encoded_elsewhere {
            return None;
        }

        let joins_traces = engine.replicas.tracing().propagates();
        let is_ordinary = |key: &str| {
            let is_needed = key.starts_with(OWN_HEADERS) || (joins_traces && key == TRACEPARENT);
            !is_needed && key.len() <= MAX_HEADER_KEY_BYTES
        };
        let batch = plain.to_batch(settings.max_message_bytes, engine.clock.now(), is_ordinary)?;
        let converted = Converted {
            records: batch.record_count().unsigned_abs(),
            positions_optional: request.positions_optional,
        };
        let request = v1::ProduceRequest {
            payload: Some(Payload::RecordBatch(batch.finish(options.producer))),
            producer: None,
            compression: v1::Compression::Unspecified.into(),
            ..plain.request
        };
        Some((request, converted))
    }
}
