//! [`Written`]: the result of each record of a write, and the response that reports them.

use crate::error::HttpError;
use crate::input::Input;
use crate::line::{self, Line};
use crate::write::Options;
use crate::{json_response, with_warnings};
use http::{Response, StatusCode};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use thalweg_core::ErrorCode;
use thalweg_proto::v1;
use tonic::body::Body;

/// The results of the calls of one write.
pub(crate) struct Written {
    /// The position of each record. Null if it is not acknowledged.
    places: Vec<Value>,
    failures: Vec<Failure>,
}

/// Records that were not acknowledged for the same reason.
struct Failure {
    /// Their indexes in the request.
    records: Vec<usize>,
    error: HttpError,
}

impl Written {
    /// The state of a write of `count` records before its first call.
    pub(crate) fn new(count: usize) -> Written {
        Written { places: vec![Value::Null; count], failures: Vec::new() }
    }

    /// Adds the result of a call. `indexes` has the index in the request of each of its records.
    pub(crate) fn add(&mut self, indexes: Vec<usize>, answer: Result<v1::ProduceResponse, HttpError>) {
        let renumbered = |error: HttpError| error.renumbered(|at| indexes.get(at).copied());
        let response = match answer.map_err(renumbered) {
            Ok(response) => response,
            Err(error) => return self.failures.push(Failure { records: indexes, error }),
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
            self.failures.push(Failure { records, error: renumbered(error.into()) });
        }
    }

    /// Whether no call has failed.
    pub(crate) fn is_complete(&self) -> bool {
        self.failures.is_empty()
    }

    /// Adds to each error the line that has caused it.
    pub(crate) fn name_lines(&mut self, options: &Options, lines: &[Line]) {
        for Failure { records, error } in &mut self.failures {
            *error = with_line(error.clone(), options, lines, records);
        }
    }

    /// The response. Its status is 200 only if all records are acknowledged.
    pub(crate) fn into_response(self, warnings: &[String]) -> Response<Body> {
        let written = self.places.iter().filter(|place| !place.is_null()).count();
        let mut answer = with_warnings(json!({"written": written, "records": self.places}), warnings);
        let mut errors = self.failures.iter().map(|failure| &failure.error);
        let Some(mut error) = HttpError::most_retriable(errors.clone()).cloned() else {
            return json_response(StatusCode::OK, &answer);
        };
        if written > 0 {
            error = error.with_other_remedy(
                "send only the records in \"failed\" again. Without an Idempotency-Key, a repeat of the whole request \
                 stores the others twice",
            );
        }
        answer["error"] = error.to_json();
        // Many records of one partition become several batches, and the first ones may be written before an error.
        answer["maybe_written"] = errors.any(HttpError::maybe_written).into();
        answer["failed"] = self.failures.iter().map(Failure::to_json).collect();
        error.respond_with(&answer)
    }
}

impl Failure {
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
