//! [`Decoder`]: has a broker turn a job's key and value into JSON.

use super::halt::Halt;
use std::time::Duration;
use thalweg_cli_common::connect::refused;
use thalweg_client::proto::DecodedRecord;
use thalweg_client::{Client, Job, JobError};
use thalweg_json::ambiguity_in;
use thalweg_proto::schema_calls::decode_with_times;

/// How long a job is kept after a failed call. The queue redelivers it at once.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Implements `--decode`.
#[derive(Clone)]
pub struct Decoder {
    client: Option<Client>,
    iso_times: bool,
    halt: Halt,
}

impl Decoder {
    /// Without a client, nothing is decoded.
    pub fn new(client: Option<Client>, iso_times: bool, halt: Halt) -> Decoder {
        Decoder { client, iso_times, halt }
    }

    /// A failed call is not the job's fault, so its delivery does not count.
    pub async fn decode(&self, job: &Job) -> Result<DecodedRecord, JobError> {
        let Some(client) = &self.client else { return Ok(DecodedRecord::default()) };
        let admin = &client.admin();
        let call = |request| async move { admin.decode_records(&request).await };
        match decode_with_times(std::slice::from_ref(&job.record), self.iso_times, call).await {
            Ok(mut all) => {
                let decoded = all.pop().unwrap_or_default();
                if let Some(ambiguity) = ambiguity_in(&decoded, [true; 2]) {
                    eprintln!("warning: {}: {ambiguity}", job.position());
                }
                Ok(decoded)
            }
            Err(error) if error.retriable() => {
                eprintln!("warning: {} cannot be decoded now, and is given back: {error}", job.position());
                tokio::time::sleep(RETRY_PAUSE).await;
                Err(JobError::not_begun())
            }
            Err(error) => Err(self.halt.fail(refused(error, None))),
        }
    }
}

/// The key and the value of a job: as JSON where they have decoded, otherwise as they are stored.
pub fn key_and_value<'a>(job: &'a Job, decoded: &'a DecodedRecord) -> (Option<&'a [u8]>, &'a [u8]) {
    let [key, value] = decoded.json().map(|json| json.map(str::as_bytes));
    (key.or(job.record.key.as_deref()), value.or(job.record.value.as_deref()).unwrap_or_default())
}

/// Why the value has not decoded, as one line.
pub fn value_problem(decoded: &DecodedRecord) -> Option<String> {
    let value = decoded.value.as_ref().filter(|value| !value.problem.is_empty())?;
    Some(format!("its value does not decode: {}", value.problem.replace(char::is_control, " ")))
}
