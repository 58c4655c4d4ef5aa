//! Reads the records of `produce` from files and standard input.

use super::encoder::{Encoder, Parts};
use super::files::{Chunk, file_names, read_chunks};
use super::message_id::check_further_record;
use super::pieces::Pieces;
use bytes::Bytes;
use indicatif::ProgressBar;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use thalweg_cli_args::records::{InputFormat, ProduceArgs};
use thalweg_cli_common::error::CliError;
use thalweg_client::{Header, ProducerRecord, TopicMetadata, message_id};
use thalweg_json::split::{BrokenArray, Layout, Piece};
use thalweg_json::{Exported, is_export};
use thalweg_proto::schema_calls::JsonText;
use thalweg_types::message_id::{IdFingerprint, IdPositions, fingerprint_header, numbered, requested};
use tokio::sync::mpsc;

/// Maximum number of bytes that JSON adds to an exported record.
const JSON_OVERHEAD: usize = 4096;
/// The start of each line of `consume -o json`. Checking it saves parsing every plain line.
const EXPORT_START: &[u8] = br#"{"partition":"#;

/// The records of the input, one after the other.
pub struct Input<'a> {
    args: &'a ProduceArgs,
    topic: &'a TopicMetadata,
    progress: &'a ProgressBar,
    chunks: mpsc::Receiver<Result<Chunk, CliError>>,
    layout: Option<Layout>,
    splitter: Pieces,
    /// The complete pieces of the last chunk.
    lines: std::vec::IntoIter<Piece>,
    /// Whether the last chunk was the end of a file.
    end_of_file: bool,
    files: std::vec::IntoIter<String>,
    parser: LineParser,
    /// The only record, if no input is read.
    only: Option<InputRecord>,
    encoder: Option<Encoder>,
    /// With an encoder: the records that wait for it, and those that it has finished.
    unencoded: Vec<InputRecord>,
    encoded: std::vec::IntoIter<InputRecord>,
    /// The number of records that were returned.
    count: usize,
    positions: IdPositions,
}

/// One record of the input.
pub struct InputRecord {
    line: Vec<u8>,
    exported: Option<Exported>,
    /// `None` if the record comes from the arguments alone.
    place: Option<LineLocation>,
    message_id: Option<NumberedId>,
}

/// The id that `--message-id` gives to a record.
struct NumberedId {
    id: String,
    fingerprint: IdFingerprint,
    /// The text of the fingerprint, once the record has its position.
    fingerprint_text: String,
}

/// The place of a line in the input, for errors.
#[derive(Debug, Clone)]
pub struct LineLocation {
    file: Arc<str>,
    line: u64,
}

impl fmt::Display for LineLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {} of {}", self.line, self.file)
    }
}

impl<'a> Input<'a> {
    /// Opens the files. With `--null-value` and `--key` there is nothing to read, and one record.
    pub fn open(
        args: &'a ProduceArgs,
        topic: &'a TopicMetadata,
        progress: &'a ProgressBar,
        encoder: Option<Encoder>,
        layout: Option<Layout>,
    ) -> Result<Input<'a>, CliError> {
        let (chunks, only) = match args.null_value && args.key.is_some() {
            true => (
                mpsc::channel(1).1,
                Some(InputRecord { line: Vec::new(), exported: None, place: None, message_id: None }),
            ),
            false => (read_chunks(&args.files)?, None),
        };
        let mut files = file_names(&args.files);
        let parser = LineParser::new(args, files.next().unwrap_or_default());
        Ok(Input {
            args,
            topic,
            progress,
            chunks,
            layout,
            splitter: Pieces::new(layout),
            lines: Vec::new().into_iter(),
            end_of_file: false,
            files,
            parser,
            only,
            encoder,
            unencoded: Vec::new(),
            encoded: Vec::new().into_iter(),
            count: 0,
            positions: IdPositions::default(),
        })
    }

    /// Waits for the next record. `None` at the end of the input. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<InputRecord>, CliError> {
        if self.encoder.is_none() {
            let record = self.next_unencoded().await?;
            return record.map(|record| self.with_id(record)).transpose();
        }
        if self.encoded.len() == 0 {
            if self.unencoded.is_empty() {
                let first = self.next_unencoded().await?;
                let first = first.map(|record| self.with_id(record)).transpose()?;
                self.unencoded.extend(first);
                while let Some(line) = self.lines.next() {
                    let further = self.parse(line)?.map(|record| self.with_id(record)).transpose()?;
                    self.unencoded.extend(further);
                }
            }
            self.encode().await?;
        }
        Ok(self.encoded.next())
    }

    /// Gives a record the next id of `--message-id`. The record must not be encoded yet, because a
    /// repeat can be encoded with a newer schema.
    fn with_id(&mut self, mut record: InputRecord) -> Result<InputRecord, CliError> {
        if self.count == 1 {
            check_further_record(self.args)?;
        }
        if let Some(id) = &self.args.message_id
            && requested(record.headers(&[]).iter().copied()) == Ok(None)
        {
            let ProducerRecord { key, value, .. } = self.to_send(&record, &[]);
            let fingerprint = IdFingerprint::of(key, value, None);
            let id = numbered(id, self.count);
            record.message_id = Some(NumberedId { id, fingerprint, fingerprint_text: String::new() });
        }
        self.count += 1;
        Ok(record)
    }

    /// Gives a record with a numbered id the next [position](IdPositions) of its partition.
    pub fn assign_position(&mut self, record: &mut InputRecord, partition: Option<i32>) {
        if let Some(id) = &mut record.message_id {
            id.fingerprint_text = self.positions.next_fingerprint(id.fingerprint, partition);
        }
    }

    /// Encodes the records that wait. Cancel safe.
    async fn encode(&mut self) -> Result<(), CliError> {
        let texts = Vec::from_iter(self.unencoded.iter().map(|record| self.texts_of(record)));
        let Some(encoder) = &mut self.encoder else { return Ok(()) };
        let place_of = |index: usize| {
            self.unencoded[index].place().map_or("the arguments".to_owned(), ToString::to_string)
        };
        let parts = encoder.encode(&texts, place_of).await?;
        let with_parts = |(record, parts): (InputRecord, [Option<Bytes>; 2])| {
            let [key, value] = parts.map(|part| part.map(Vec::from));
            let exported = Some(Exported { key, value, ..record.exported.unwrap_or_default() });
            InputRecord { line: Vec::new(), exported, place: record.place, message_id: record.message_id }
        };
        self.encoded = Vec::from_iter(self.unencoded.drain(..).zip(parts).map(with_parts)).into_iter();
        Ok(())
    }

    /// The key and the value of a record, for the encoder.
    fn texts_of(&self, record: &InputRecord) -> Parts<JsonText> {
        let ProducerRecord { key, value, .. } = self.to_send(record, &[]);
        let origins = record.exported.as_ref().map(|exported| exported.origins.clone());
        let [key_origin, value_origin] = origins.unwrap_or_default();
        [(key, key_origin), (value, value_origin)].map(|(json, origin)| {
            Some(JsonText { json: Bytes::copy_from_slice(json?), origin: origin.unwrap_or_default() })
        })
    }

    async fn next_unencoded(&mut self) -> Result<Option<InputRecord>, CliError> {
        if let Some(only) = self.only.take() {
            return Ok(Some(only));
        }
        loop {
            while let Some(line) = self.lines.next() {
                if let Some(record) = self.parse(line)? {
                    return Ok(Some(record));
                }
            }
            let (line, pending_bytes) = self.splitter.pending();
            if pending_bytes > self.parser.max_line_bytes() {
                self.parser.place.line = line;
                return Err(self.too_long());
            }
            if std::mem::take(&mut self.end_of_file) {
                self.parser = LineParser::new(self.args, self.files.next().unwrap_or_default());
                self.splitter = Pieces::new(self.layout);
            }
            let Some(chunk) = self.chunks.recv().await else { return Ok(None) };
            let chunk = chunk?;
            self.progress.inc(chunk.bytes.len() as u64);
            self.lines = self.splitter.push(&chunk).into_iter();
            self.end_of_file = chunk.end_of_file;
        }
    }

    /// The error for a piece that has not ended within the limit.
    fn too_long(&self) -> CliError {
        let error = self.parser.too_long();
        match self.layout {
            Some(Layout::Values | Layout::Elements) => {
                error.with_detail(", or its JSON lacks a closing bracket")
            }
            Some(Layout::Lines) | None => error,
        }
    }

    /// Parses a piece of a file. `None` if it has no record.
    fn parse(&mut self, piece: Piece) -> Result<Option<InputRecord>, CliError> {
        self.parser.place.line = piece.line;
        let mut line = piece.bytes.map_err(|why| self.parser.broken_array(why))?;
        let mark = line.len() - self.parser.without_mark(&line).len();
        line.drain(..mark);
        let is_encoded @ [_, is_json] = self.encoder.as_ref().map(Encoder::parts).unwrap_or_default();
        let exported = match self.parser.format {
            // Ignore empty lines between lines of JSON.
            format if (is_json || format == InputFormat::Json) && line.trim_ascii().is_empty() => {
                return Ok(None);
            }
            InputFormat::Lines => {
                self.parser.warn_if_exported(&line);
                None
            }
            InputFormat::Array => {
                self.parser.check_json(&line)?;
                None
            }
            InputFormat::Json => Some(self.parser.exported(&line)?),
        };
        if let Some(exported) = &exported {
            self.parser.check_encoding(exported, is_encoded)?;
        }
        // The whole line is a key, and a line of Windows ends with `\r\n`.
        if self.args.null_value && line.ends_with(b"\r") {
            line.pop();
        }
        if line.len() > self.parser.max_line_bytes() {
            return Err(self.parser.too_long());
        }
        let record = InputRecord { line, exported, place: Some(self.parser.place.clone()), message_id: None };
        self.refuse_ignored_partition(&record)?;
        Ok(Some(record))
    }

    /// Fails if a line that is no export names a partition, and its record would not go there.
    fn refuse_ignored_partition(&self, record: &InputRecord) -> Result<(), CliError> {
        let named =
            record.exported.as_ref().filter(|line| !line.has_position).and_then(|line| line.partition);
        if named.is_none() || self.args.partition.is_some() || self.to_send(record, &[]).partition == named {
            return Ok(());
        }
        let place = &self.parser.place;
        let error = CliError::failed(format_args!(
            "the partition in {place} has no effect: the record has a key, or the topic lacks that partition"
        ));
        Err(error.with_hint("remove the field, or add --keep-partitions"))
    }

    /// The record to send, with these [headers](InputRecord::headers).
    pub fn to_send<'r>(&'r self, record: &'r InputRecord, headers: &'r [Header<'r>]) -> ProducerRecord<'r> {
        let args = self.args;
        let key = args.key.as_deref().map(str::as_bytes);
        let mut to_send =
            ProducerRecord { partition: args.partition, key, headers, ..ProducerRecord::new(&args.topic) };
        if let Some(exported) = &record.exported {
            to_send.key = exported.key.as_deref().or(key);
            to_send.value = exported.value.as_deref().filter(|_| !args.null_value);
            to_send.timestamp = exported.timestamp;
            // A key selects its partition, so that all records of a key stay together.
            let keeps = |partition: &i32| {
                let exists = || self.topic.partitions.iter().any(|known| known.partition.get() == *partition);
                args.keep_partitions || (to_send.key.is_none() && exists())
            };
            to_send.partition = args.partition.or(exported.partition.filter(keeps));
        } else if args.null_value {
            to_send.key = key.or(Some(&record.line));
        } else {
            let (own, value) = split_key(&record.line, args.key_separator.as_deref());
            (to_send.key, to_send.value) = (own.or(key), Some(value));
        }
        to_send
    }
}

impl InputRecord {
    /// Where the record was read.
    pub fn place(&self) -> Option<&LineLocation> {
        self.place.as_ref()
    }

    /// Whether the record has its message id from `--message-id`.
    pub fn has_numbered_id(&self) -> bool {
        self.message_id.is_some()
    }

    /// The headers of the record: its own, the `common` ones of `--header`, and its message id.
    pub fn headers<'r>(&'r self, common: &'r [Header<'r>]) -> Cow<'r, [Header<'r>]> {
        if self.exported.is_none() && self.message_id.is_none() {
            return Cow::Borrowed(common);
        }
        let own = self.exported.iter().flat_map(|exported| &exported.headers);
        let own = own.map(|(key, value)| Header { key, value: value.as_deref() });
        let id = self
            .message_id
            .iter()
            .flat_map(|one| [message_id(&one.id), fingerprint_header(&one.fingerprint_text)]);
        own.chain(common.iter().copied()).chain(id).collect()
    }
}

/// Parses the lines of one file.
struct LineParser {
    format: InputFormat,
    /// Whether the next line that looks like an exported record causes a warning.
    warns_of_export: bool,
    max_request_size: usize,
    /// Whether a plain line begins with a key.
    has_keys: bool,
    /// The current line.
    place: LineLocation,
}

impl LineParser {
    fn new(args: &ProduceArgs, file: String) -> LineParser {
        let has_keys = args.key_separator.is_some() || args.null_value;
        let place = LineLocation { file: file.into(), line: 0 };
        LineParser {
            format: args.input.unwrap_or(InputFormat::Lines),
            warns_of_export: args.input.is_none() && !has_keys,
            max_request_size: args.max_request_size,
            has_keys,
            place,
        }
    }

    /// Removes a byte-order mark from the beginning of a file with keys. Some editors and shells add it.
    fn without_mark<'a>(&self, line: &'a [u8]) -> &'a [u8] {
        match line.strip_prefix(b"\xef\xbb\xbf") {
            Some(rest) if self.place.line == 1 && self.has_keys => rest,
            _ => line,
        }
    }

    /// Checks that a decoded key or value is encoded again, and that one whose decoding has failed is not.
    fn check_encoding(&self, exported: &Exported, is_encoded: [bool; 2]) -> Result<(), CliError> {
        for (part, (name, flag)) in [("key", "--encode-key"), ("value", "--encode")].into_iter().enumerate() {
            let (why, remedy) = match is_encoded[part] {
                false if exported.origins[part].is_some() => ("is decoded", format!("add {flag}")),
                true if exported.has_problem[part] => ("has not decoded", "leave this record out".to_owned()),
                _ => continue,
            };
            let error = CliError::failed(format_args!("the {name} in {} {why}", self.place));
            return Err(error
                .with_hint(format!("{remedy}; or export the records without --decode, for an exact copy")));
        }
        Ok(())
    }

    fn check_json(&self, element: &[u8]) -> Result<(), CliError> {
        match serde_json::from_slice::<&RawValue>(element) {
            Ok(_) => Ok(()),
            Err(why) => {
                Err(CliError::failed(format_args!("the element in {} is not JSON: {why}", self.place)))
            }
        }
    }

    fn broken_array(&self, why: BrokenArray) -> CliError {
        let why = match why {
            BrokenArray::Comma => "an array needs one comma between its elements, and no other",
            BrokenArray::NotClosed => "the input ends inside an array",
        };
        CliError::failed(format_args!("{}: {why}", self.place))
    }

    /// Parses a record.
    fn exported(&self, line: &[u8]) -> Result<Exported, CliError> {
        let exported = thalweg_json::parse(line).map_err(|why| {
            CliError::failed(format_args!(
                "{} is not a record as `thalweg consume -o json` prints it: {why}",
                self.place
            ))
            .with_hint("--input lines sends each line as it is")
        })?;
        if let Some(field) = exported.ignored_field {
            let error = CliError::failed(format_args!(
                "{} has the field \"{field}\", which a record would lose",
                self.place
            ));
            return Err(error.with_hint("remove the field; or send each line as it is, with --input lines"));
        }
        Ok(exported)
    }

    /// Warns once if `--input json` seems to be forgotten. The line is still a value.
    fn warn_if_exported(&mut self, line: &[u8]) {
        if self.warns_of_export && line.starts_with(EXPORT_START) && is_export(line) {
            self.warns_of_export = false;
            eprintln!(
                "warning: {} looks like an exported record, and is sent as a value; to write the record that it \
                 describes, use --input json",
                self.place
            );
        }
    }

    /// Maximum length of a line in bytes. In JSON, one byte can take up to six.
    fn max_line_bytes(&self) -> usize {
        match self.format {
            InputFormat::Lines | InputFormat::Array => self.max_request_size,
            InputFormat::Json => self.max_request_size.saturating_mul(6).saturating_add(JSON_OVERHEAD),
        }
    }

    fn too_long(&self) -> CliError {
        let limit = self.max_line_bytes();
        CliError::failed(format_args!("{} is longer than {limit} bytes", self.place))
            .with_hint("raise --max-request-size, and the topic's max.message.bytes")
    }
}

fn split_key<'a>(line: &'a [u8], separator: Option<&[u8]>) -> (Option<&'a [u8]>, &'a [u8]) {
    let Some(separator) = separator.filter(|separator| !separator.is_empty()) else {
        return (None, line);
    };
    match line.windows(separator.len()).position(|window| window == separator) {
        Some(at) => (Some(&line[..at]), &line[at + separator.len()..]),
        None => (None, line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_at_the_first_separator() {
        assert_eq!(split_key(b"k:v:w", Some(b":")), (Some(&b"k"[..]), &b"v:w"[..]));
        assert_eq!(split_key(b"k::v", Some(b"::")), (Some(&b"k"[..]), &b"v"[..]));
        assert_eq!(split_key(b":v", Some(b":")), (Some(&b""[..]), &b"v"[..]));
        assert_eq!(split_key(b"plain", Some(b":")), (None, &b"plain"[..]));
        assert_eq!(split_key(b"k:v", None), (None, &b"k:v"[..]));
    }
}
