//! Checks the records of a write against the schemas of its topic, before anything is appended.

use crate::Schemas;
use crate::rights::SubjectRights;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::{Access, Caller};
use thalweg_cluster_logs::errors;
use thalweg_cluster_logs::hooks::RecordValidator;
use thalweg_proto::ApiError;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_schema_rules::{Missed, Part, RecordReader, Refusal, Rule};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::batch::{BatchError, BatchIter, Header, check_crc};
use thalweg_types::config::SchemaValidation;
use tokio::time::Instant;

/// The time limit of the calls for one write.
const CALL_TIME: Duration = Duration::from_secs(30);
/// The time on a worker after which a write gets no further turn.
const MAX_WORK_TIME: Duration = Duration::from_secs(20);

/// The reason of a refusal for a caller who is denied the schema.
const HIDDEN_REASON: &str = "it does not fit the topic's schemas, which the caller has no right to read";

/// The validation settings of one topic.
#[derive(Clone, Copy)]
struct Rules<'a> {
    topic: &'a str,
    of_keys: Rule,
    of_values: Rule,
    max_inflated_bytes: usize,
}

/// How far a reader has checked a write.
enum CheckProgress {
    /// The write has this result.
    Done(Result<(), ApiError>),
    /// The records before this index are valid. The others need a new reader.
    PausedAt(usize),
}

impl RecordValidator for Schemas {
    fn is_required(&self, topic: &str) -> bool {
        self.rules(topic).is_some()
    }

    fn validate<'a>(
        &'a self,
        access: &'a Access,
        topic: &'a str,
        payload: &'a Payload,
    ) -> CallFuture<'a, ()> {
        Box::pin(async move {
            match self.rules(topic) {
                Some(rules) => self
                    .apply(access, rules, payload)
                    .await
                    .inspect_err(|error| self.count_refusal(topic, error)),
                None => Ok(()),
            }
        })
    }
}

impl Schemas {
    /// `None` if the topic does not exist, or validates nothing.
    fn rules<'a>(&self, topic: &'a str) -> Option<Rules<'a>> {
        let image = self.context.metadata.image();
        let config = &image.topic(topic)?.config;
        let of_keys = Rule::of(config, Part::Key);
        let of_values = Rule::of(config, Part::Value);
        if of_keys.level == SchemaValidation::Off && of_values.level == SchemaValidation::Off {
            return None;
        }
        let max_inflated_bytes = self.context.config.limits.max_inflated_bytes;
        Some(Rules { topic, of_keys, of_values, max_inflated_bytes })
    }

    /// Validates in the caller's task if that is quick, and otherwise on a worker.
    async fn apply(&self, access: &Access, rules: Rules<'_>, payload: &Payload) -> Result<(), ApiError> {
        // A refusal tells about the schema.
        access.check(Operation::Write, Resource::topic(rules.topic))?;
        let caller = Caller::of_broker(Instant::now() + CALL_TIME);
        let recent = self.replica.recent(&caller).await;
        let quick = {
            let mut reader = RecordReader::quick(&recent.registry, &self.codecs);
            let progress = rules.check(&mut reader, access, payload, 0);
            if reader.missed() == Missed::Nothing { progress } else { CheckProgress::PausedAt(0) }
        };
        match quick {
            CheckProgress::Done(result) => result,
            CheckProgress::PausedAt(start) => {
                self.apply_in_turns(&caller, access, rules, payload, start).await
            }
        }
    }

    /// Validates the records from `start` on. Between the turns, other writes get the worker.
    async fn apply_in_turns(
        &self,
        caller: &Caller,
        access: &Access,
        rules: Rules<'_>,
        payload: &Payload,
        mut start: usize,
    ) -> Result<(), ApiError> {
        let Rules { topic, of_keys, of_values, max_inflated_bytes } = rules;
        let write = Arc::new((topic.to_owned(), access.clone(), payload.clone()));
        let mut work_time = Duration::ZERO;
        while work_time < MAX_WORK_TIME {
            let write = Arc::clone(&write);
            let turn = move |reader: &mut RecordReader<'_>| {
                let (topic, access, payload) = &*write;
                let rules = Rules { topic, of_keys, of_values, max_inflated_bytes };
                let begun = Instant::now();
                (rules.check(reader, access, payload, start), begun.elapsed())
            };
            let (progress, time) = self.with_reader(caller, &self.validators, turn).await?;
            match progress {
                CheckProgress::Done(result) => return result,
                CheckProgress::PausedAt(next) => start = next,
            }
            work_time += time;
        }
        let message = format!(
            "validating the first {start} records has taken more than {MAX_WORK_TIME:?}; send fewer records at once"
        );
        Err(ApiError::new(ErrorCode::MessageTooLarge, message))
    }
}

impl Rules<'_> {
    /// Checks the records from the index `start` on.
    fn check(
        &self,
        reader: &mut RecordReader<'_>,
        access: &Access,
        payload: &Payload,
        start: usize,
    ) -> CheckProgress {
        let first = match payload {
            Payload::Records(set) => {
                set.records.iter().enumerate().skip(start).find_map(|(index, record)| {
                    let key = record.key.as_deref();
                    let value = record.value.as_deref();
                    let refusal = self.check_record(reader, key, value, || record.stored_headers()).err()?;
                    Some((index, refusal))
                })
            }
            Payload::RecordBatch(batch) => match self.check_batch(reader, batch, start) {
                Ok(first) => first,
                Err(error) => return CheckProgress::Done(Err(errors::of_batch(&error, "record_batch"))),
            },
        };
        match first {
            None => CheckProgress::Done(Ok(())),
            Some((index, Refusal::Invalid(why))) => {
                let why = if reader.may_explain(&SubjectRights(access)) { &why } else { HIDDEN_REASON };
                CheckProgress::Done(Err(ApiError::of_record(index, why)))
            }
            Some((index, Refusal::NeedsTime)) => CheckProgress::PausedAt(index),
        }
    }

    /// The first record that is refused.
    fn check_batch(
        &self,
        reader: &mut RecordReader<'_>,
        bytes: &[u8],
        start: usize,
    ) -> Result<Option<(usize, Refusal)>, BatchError> {
        // The append refuses all but exactly one batch.
        let Some(batch) = BatchIter::new(bytes).next().transpose()? else { return Ok(None) };
        let first = batch.walk_with_permit(&mut Vec::new(), self.max_inflated_bytes, |records| {
            for (index, record) in records.enumerate().skip(start) {
                let record = record?;
                if let Err(refusal) =
                    self.check_record(reader, record.key, record.value, || record.headers.iter())
                {
                    return Ok(Some((index, refusal)));
                }
            }
            Ok(None)
        });
        // A wrong checksum takes precedence, because the client may retry a batch that was damaged in
        // transit.
        if matches!(first, Ok(None)) { first } else { check_crc(bytes).and(first) }
    }

    fn check_record<'d, H: Iterator<Item = Header<'d>>>(
        &self,
        reader: &mut RecordReader<'_>,
        key: Option<&'d [u8]>,
        value: Option<&'d [u8]>,
        headers: impl Fn() -> H,
    ) -> Result<(), Refusal> {
        if reader.should_pause() {
            return Err(Refusal::NeedsTime);
        }
        reader.validate((self.topic, self.of_keys), (Part::Key, key), headers())?;
        reader.validate((self.topic, self.of_values), (Part::Value, value), headers())
    }
}
