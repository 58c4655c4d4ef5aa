//! [`Written`]: the result of each record of a write, and the response that reports them.

use crate::error::HttpError;
use crate::input::Input;
use crate::line::{self, Line};
use crate::write::Options;
use crate::{json_response, with_warnings};
use http::{Response, StatusCode};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use thalweg_proto::v1;
use thalweg_types::ErrorCode;
use tonic::body::Body;

/// The results of the calls of one write.
pub(crate) struct Written {
    /// The position of each record. Null if it is not acknowledged.
    places: Vec<Value>,
    failures: Vec<FailedRecords>,
}

/// Records that were not acknowledged for the same reason.
struct FailedRecords {
    /// Their indexes in the request.
    records: Vec<usize>,
    /// Their partition, unless the whole call has failed.
    partition: Option<i32>,
    error: HttpError,
}

/// Records that are sent in one call.
pub(crate) struct Batch {
    /// Their indexes in the request.
    pub(crate) indexes: Vec<usize>,
    /// The partition that the broker has chosen for them in an earlier call.
    pub(crate) partition: Option<i32>,
}

impl Written {
    /// The state of a write of `count` records before its first call.
    pub(crate) fn new(count: usize) -> Written {
        Written { places: vec![Value::Null; count], failures: Vec::new() }
    }

    /// Adds the result of a call. `indexes` has the index in the request of each of its records.
    pub(crate) fn add(&mut self, indexes: Vec<usize>, result: Result<v1::ProduceResponse, HttpError>) {
        let renumbered = |error: HttpError| error.renumbered(|at| indexes.get(at).copied());
        let response = match result.map_err(renumbered) {
            Ok(response) => response,
            Err(error) => {
                return self.failures.push(FailedRecords { records: indexes, partition: None, error });
            }
        };
        let mut unacknowledged: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        let mut ids = response.delay_ids.into_iter();
        for (&index, place) in indexes.iter().zip(&response.positions) {
            self.places[index] = place_json(place, ids.next());
            if self.places[index].is_null() {
                unacknowledged.entry(place.partition).or_default().push(index);
            }
        }
        for result in &response.results {
            let Some(error) = &result.error else { continue };
            let records = unacknowledged.remove(&result.partition).unwrap_or_default();
            self.failures.push(FailedRecords {
                records,
                partition: Some(result.partition),
                error: renumbered(error.into()),
            });
        }
    }

    /// Forgets the failures of several records that were too large together, and of which none is stored. Returns
    /// the records of each.
    pub(crate) fn take_oversized_batches(&mut self) -> Vec<Batch> {
        let is_oversized = |FailedRecords { records, error, .. }: &mut FailedRecords| {
            records.len() > 1 && error.error.code == ErrorCode::MessageTooLarge && !error.maybe_written()
        };
        self.failures
            .extract_if(.., is_oversized)
            .map(|failure| Batch { indexes: failure.records, partition: failure.partition })
            .collect()
    }

    /// The number of failures so far.
    pub(crate) fn failure_count(&self) -> usize {
        self.failures.len()
    }

    /// The indexes of the records that have failed, without those of the first `count` failures.
    pub(crate) fn failed_records_after(&self, count: usize) -> impl Iterator<Item = usize> {
        self.failures[count..].iter().flat_map(|failure| failure.records.iter().copied())
    }

    /// A retriable error among the failures after the first `count`.
    pub(crate) fn retriable_error_after(&self, count: usize) -> Option<HttpError> {
        self.failures[count..]
            .iter()
            .map(|failure| &failure.error)
            .find(|error| error.is_retriable())
            .cloned()
    }

    /// Whether no call has failed.
    pub(crate) fn is_complete(&self) -> bool {
        self.failures.is_empty()
    }

    /// Adds to each error the line that has caused it.
    pub(crate) fn name_lines(&mut self, options: &Options, lines: &[Line]) {
        for FailedRecords { records, error, .. } in &mut self.failures {
            *error = with_line(error.clone(), options, lines, records);
        }
    }

    /// The response. Its status is 200 only if all records are acknowledged.
    pub(crate) fn into_response(self, options: &Options, warnings: &[String]) -> Response<Body> {
        let written = self.places.iter().filter(|place| !place.is_null()).count();
        let mut body = with_warnings(json!({"written": written, "records": self.places}), warnings);
        let mut errors = self.failures.iter().map(|failure| &failure.error);
        let Some(mut error) = HttpError::most_retriable(errors.clone()).cloned() else {
            return json_response(StatusCode::OK, &body);
        };
        if errors.clone().any(HttpError::contradicts_earlier_write) {
            error = error.with_other_remedy(
                "an earlier request with this key may have stored records in \"failed\". Keep the key and the number \
                 of records, and move the corrected ones to the end. Use a new key only for records that no response \
                 has acknowledged",
            );
        } else if written > 0 {
            error = error.with_other_remedy(if options.id.is_some() {
                "send only the records in \"failed\" again with a new key, or repeat the first request with this key. \
                 Both store them after the others"
            } else {
                "send only the records in \"failed\" again, which stores them after the others. Without an \
                 Idempotency-Key, a repeat of the whole request stores the others twice"
            });
        }
        body["error"] = error.to_json();
        // Many records of one partition become several batches, and the first ones may be written before an error.
        body["maybe_written"] = errors.any(HttpError::maybe_written).into();
        body["failed"] = self.failures.iter().map(FailedRecords::to_json).collect();
        error.respond_with(&body)
    }
}

impl FailedRecords {
    fn to_json(&self) -> Value {
        let mut json = self.error.to_json();
        json["maybe_written"] = json!(self.error.maybe_written());
        json["records"] = json!(self.records);
        json
    }
}

/// The result of one record. Null if it is not acknowledged.
fn place_json(place: &v1::RecordPosition, delay_id: Option<String>) -> Value {
    let mut json = match delay_id {
        Some(id) if !id.is_empty() => json!({"partition": place.partition, "delay_id": id}),
        _ if place.repeat || place.offset >= 0 => {
            json!({"partition": place.partition, "offset": place.offset})
        }
        _ => return Value::Null,
    };
    if place.repeat {
        json["repeat"] = json!(true);
    }
    json
}

/// Names the line that has caused an error, if a single line has. `failed` has the indexes of the lines with this error.
pub(crate) fn with_line(error: HttpError, options: &Options, lines: &[Line], failed: &[usize]) -> HttpError {
    let cause = &error.error;
    let is_one_batch = options.expected_offset.is_some() && lines.len() > 1;
    let line = match cause.record() {
        _ if options.input == Input::Body || cause.is_after_written() => None,
        Some((index, _)) => lines.get(index),
        None if is_one_batch && cause.code == ErrorCode::MessageTooLarge => None,
        None => line::cause_of(cause, failed.iter().filter_map(|index| lines.get(*index))),
    };
    match line {
        Some(line) => error.in_line(line.number),
        None => error,
    }
}
