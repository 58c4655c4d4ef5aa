//! Prints records.

use super::decoder::Decoder;
use super::offsets;
use serde_json::json;
use std::collections::HashSet;
use std::io::{self, BufWriter, Write};
use std::time::{Duration, Instant};
use thalweg_cli_args::records::{ConsumeArgs, Formatter};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::format::Format;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_client::proto::DecodedRecord;
use thalweg_client::{Admin, Chunk, Client};
use thalweg_filter::{Filter, Verdict};
use thalweg_json::{ambiguity_in, decoded_line, record_json};
use thalweg_types::Offset;
use thalweg_types::batch::RecordView;
use tokio::task::block_in_place;

/// Size of the output buffer in bytes, which is the size of a pipe. The buffer is flushed earlier if no
/// record is ready.
const BUFFER: usize = 64 * 1024;

/// Whether to print more records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// More records are wanted.
    More,
    /// `--max-records` is reached.
    Stop,
}

enum Style {
    Value,
    Json,
    Format(Format),
    Offsets(OutputFormat),
}

/// Prints records to standard output, up to `--max-records`.
pub struct Printer {
    out: BufWriter<io::Stdout>,
    style: Style,
    filter: Filter,
    /// The texts of [`Verdict::Open`] and the ambiguous messages that were reported. There are only a few.
    reported_doubts: HashSet<String>,
    admin: Admin,
    /// Set with `--decode`.
    prints_decoded: bool,
    iso_times: bool,
    left: Option<u64>,
    printed: u64,
}

impl Printer {
    /// Creates a printer from the arguments.
    pub fn new(global: &Global, args: &ConsumeArgs, client: &Client) -> Printer {
        let style = match (args.formatter, &args.format, global.output) {
            (Some(Formatter::Offsets), _, output) => Style::Offsets(output),
            (None, Some(format), _) => Style::Format(format.clone()),
            (None, None, OutputFormat::Json) => Style::Json,
            (None, None, OutputFormat::Text) => Style::Value,
        };
        Printer {
            out: BufWriter::with_capacity(BUFFER, io::stdout()),
            style,
            filter: args.filter.clone().unwrap_or_default(),
            admin: client.admin(),
            prints_decoded: args.decode || args.iso_times,
            iso_times: args.iso_times,
            left: args.max_records,
            printed: 0,
            reported_doubts: HashSet::new(),
        }
    }

    /// Returns whether more records are wanted.
    pub fn next(&self) -> Next {
        if self.left == Some(0) { Next::Stop } else { Next::More }
    }

    /// Prints and counts a record, if it matches the filter.
    fn record(
        &mut self,
        chunk: &Chunk,
        record: &RecordView<'_>,
        decoded: Option<&DecodedRecord>,
    ) -> Result<Next, CliError> {
        let verdict = self.filter.judge((record.key, record.value), decoded, || record.headers.iter());
        if verdict != Verdict::Match {
            self.warn_of_left_out(chunk, record.offset, verdict);
            return Ok(self.next());
        }
        let decoded = if self.prints_decoded { decoded } else { None };
        self.write(&chunk.topic, chunk.partition.get(), record, decoded).map_err(CliError::output)?;
        self.printed += 1;
        if let Some(left) = &mut self.left {
            *left = left.saturating_sub(1);
        }
        Ok(self.next())
    }

    /// Warns if a record that is not printed might match the filter.
    fn warn_of_left_out(&mut self, chunk: &Chunk, offset: Offset, verdict: Verdict) {
        let (what, problem) = match verdict {
            Verdict::Undecoded(problem) => ("is", problem),
            Verdict::Open(problem) if !self.reported_doubts.contains(&problem) => {
                self.reported_doubts.insert(problem.clone());
                ("and all records like it are", problem)
            }
            _ => return,
        };
        let place = format!("{}/{}@{offset}", chunk.topic, chunk.partition);
        eprintln!(
            "warning: {place} {what} left out, but might match; {}",
            problem.replace(char::is_control, " ")
        );
    }

    /// Fails if fewer records than `--min-records` were printed.
    pub fn check_count(&self, args: &ConsumeArgs) -> Result<(), CliError> {
        match args.min_records {
            Some(wanted) if self.printed < wanted => {
                Err(CliError::failed(format_args!("{} records were printed, not {wanted}", self.printed)))
            }
            _ => Ok(()),
        }
    }

    /// Like [`chunk_until`](Self::chunk_until), for all records of the chunk.
    pub fn chunk(
        &mut self,
        chunk: &Chunk,
        scratch: &mut Vec<u8>,
        most: Duration,
    ) -> Result<(Offset, Next), CliError> {
        self.chunk_until(chunk, scratch, Offset(i64::MAX), most)
    }

    /// Prints the records of a chunk below offset `end`. Stops at `--max-records`, or after about `most`,
    /// because the reader of the output may be slow. Returns the offset at which to continue. After the
    /// chunk's last record, this offset is also past the markers and aborted records that follow.
    pub fn chunk_until(
        &mut self,
        chunk: &Chunk,
        scratch: &mut Vec<u8>,
        end: Offset,
        most: Duration,
    ) -> Result<(Offset, Next), CliError> {
        // `block_in_place` lets heartbeats continue, even on one processor.
        block_in_place(|| {
            let (begun, mut gathered) = (Instant::now(), self.out.buffer().len());
            let decodes = self.prints_decoded || self.filter_needs_decoding(chunk, scratch);
            let admin = decodes.then(|| self.admin.clone());
            let mut records = chunk.records(scratch);
            let mut ahead = Vec::new();
            let mut decoder =
                admin.as_ref().map(|admin| Decoder::new(admin, self.iso_times, chunk.records(&mut ahead)));
            while let Some(record) = records.next_record() {
                let record = record.map_err(CliError::failed)?;
                if record.offset >= end {
                    break;
                }
                let behind = record.offset.advance(1);
                let decoded = decoder.as_mut().map(Decoder::next).transpose()?.flatten();
                if self.record(chunk, &record, decoded.as_ref())? == Next::Stop {
                    let is_last = records.next_record().is_none();
                    return Ok((if is_last { chunk.next_offset } else { behind }, Next::Stop));
                }
                // Only a flush can take long: check the time after a flush.
                let before = std::mem::replace(&mut gathered, self.out.buffer().len());
                if gathered <= before && begun.elapsed() >= most {
                    return Ok((behind, Next::More));
                }
            }
            Ok((chunk.next_offset, Next::More))
        })
    }

    /// Whether the filter names a field of a key or a value in this chunk that has a schema.
    fn filter_needs_decoding(&self, chunk: &Chunk, scratch: &mut Vec<u8>) -> bool {
        if !self.filter.names_field() {
            return false;
        }
        let mut records = chunk.records(scratch);
        while let Some(Ok(record)) = records.next_record() {
            if self.filter.needs_decoded_field((record.key, record.value), || record.headers.iter()) {
                return true;
            }
        }
        false
    }

    /// Writes all buffered output.
    pub fn flush(&mut self) -> Result<(), CliError> {
        block_in_place(|| self.out.flush()).map_err(CliError::output)
    }

    fn write(
        &mut self,
        topic: &str,
        partition: i32,
        record: &RecordView<'_>,
        decoded: Option<&DecodedRecord>,
    ) -> io::Result<()> {
        let [key, value] =
            decoded.map(DecodedRecord::json).unwrap_or_default().map(|json| json.map(str::as_bytes));
        let shown = RecordView { key: key.or(record.key), value: value.or(record.value), ..*record };
        if let Some(decoded) = decoded {
            if let Some(ambiguity) = ambiguity_in(decoded, [true; 2])
                && self.reported_doubts.insert(ambiguity.clone())
            {
                eprintln!(
                    "warning: {topic}/{partition}@{} and all records like it: {ambiguity}",
                    record.offset
                );
            }
            let key = decoded.key.as_ref().filter(|_| matches!(self.style, Style::Format(_)));
            let value = decoded.value.as_ref().filter(|_| !matches!(self.style, Style::Json));
            for (part, data) in [("key", key), ("value", value)] {
                if let Some(data) = data.filter(|data| !data.problem.is_empty()) {
                    let (offset, why) = (record.offset, data.problem.replace(char::is_control, " "));
                    eprintln!(
                        "warning: the {part} of {topic}/{partition}@{offset} is printed as bytes: {why}"
                    );
                }
            }
        }
        match &self.style {
            Style::Value => {
                self.out.write_all(shown.value.unwrap_or_default())?;
                self.out.write_all(b"\n")
            }
            Style::Json => {
                let mut value = record_json(partition, record);
                value["topic"] = json!(topic);
                match decoded {
                    Some(decoded) => self.out.write_all(decoded_line(value, decoded).as_bytes())?,
                    None => serde_json::to_writer(&mut self.out, &value)?,
                }
                self.out.write_all(b"\n")
            }
            Style::Format(format) => format.write(&mut self.out, topic, partition, &shown),
            Style::Offsets(output) => {
                let line = match output {
                    OutputFormat::Json => offsets::json(partition, record).to_string(),
                    OutputFormat::Text => offsets::text(record),
                };
                writeln!(self.out, "{line}")
            }
        }
    }
}
