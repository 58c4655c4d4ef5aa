//! [`Printer`]: the handler that prints records.

use super::decoder::{Decoder, key_and_value, value_problem};
use super::halt::Halt;
use super::progress::CHECK_INTERVAL;
use serde_json::json;
use std::io::Write;
use std::sync::mpsc;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::OutputFormat;
use thalweg_cli_common::output::check_reader;
use thalweg_client::proto::DecodedRecord;
use thalweg_client::{Job, JobError};
use thalweg_json::{decoded_line, fields_json};
use tokio::sync::oneshot;

/// A line to print, and the channel for the result.
type Line = (Vec<u8>, oneshot::Sender<Result<(), JobError>>);

/// Prints records in the order of their delivery. It writes on another thread, so that locks are renewed
/// while the output is blocked.
pub struct Printer {
    output: OutputFormat,
    decoder: Decoder,
    /// One entry for each job. Its line follows when the record is decoded.
    turns: mpsc::Sender<oneshot::Receiver<Line>>,
}

impl Printer {
    pub fn start(output: OutputFormat, decoder: Decoder, halt: Halt) -> Printer {
        let (turns, in_order) = mpsc::channel::<oneshot::Receiver<Line>>();
        std::thread::spawn(move || {
            let lines = in_order.into_iter().filter_map(|turn| turn.blocking_recv().ok());
            // A job that was cancelled may be with another worker by now.
            for (line, printed) in lines.filter(|(_, printed)| !printed.is_closed()) {
                let written = std::io::stdout().write_all(&line).and_then(|()| std::io::stdout().flush());
                let _ = printed.send(written.map_err(|error| halt.fail(CliError::output(error))));
            }
        });
        Printer { output, decoder, turns }
    }

    /// Takes the job's turn at once. The future ends when its line is written.
    pub fn print(&self, job: Job) -> impl Future<Output = Result<(), JobError>> + use<> {
        let (turn, line_of_turn) = oneshot::channel();
        let _ = self.turns.send(line_of_turn);
        let output = self.output;
        let decoder = self.decoder.clone();
        async move {
            let decoded = decoder.decode(&job).await?;
            let mut line = match output {
                OutputFormat::Text => text_line(&job, &decoded),
                OutputFormat::Json => json_line(&job, &decoded),
            };
            line.push(b'\n');
            let (printed, is_printed) = oneshot::channel();
            let _ = turn.send((line, printed));
            is_printed.await.unwrap_or(Err(JobError::not_begun()))
        }
    }
}

fn text_line(job: &Job, decoded: &DecodedRecord) -> Vec<u8> {
    if let Some(problem) = value_problem(decoded) {
        eprintln!("warning: {} is printed as bytes; {problem}", job.position());
    }
    let (_, value) = key_and_value(job, decoded);
    value.to_vec()
}

fn json_line(job: &Job, decoded: &DecodedRecord) -> Vec<u8> {
    let record = &job.record;
    let mut object = fields_json(
        (job.partition.get(), record.offset, record.timestamp_ms()),
        record.key.as_deref(),
        record.value.as_deref(),
        record.stored_headers().map(|header| (header.key, header.value)),
    );
    object["topic"] = json!(*job.topic);
    object["delivery_count"] = json!(job.delivery_count);
    decoded_line(object, decoded).into_bytes()
}

/// Waits until nobody reads the standard output any more.
pub async fn until_reader_is_gone() -> CliError {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let Err(error) = check_reader() {
            return error;
        }
    }
}
