//! Reads the records of `produce` from files and standard input.

use super::encoder::Encoder;
use crate::lines::LineSplitter;
use bytes::Bytes;
use indicatif::ProgressBar;
use std::borrow::Cow;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_cli_args::records::{InputFormat, ProduceArgs};
use thalweg_cli_common::error::CliError;
use thalweg_client::{Header, ProducerRecord, TopicMetadata, message_id};
use thalweg_core::message_id::{numbered, requested};
use thalweg_core::partitioner::partition_for_key;
use thalweg_json::{Exported, is_export};
use tokio::sync::mpsc;

/// Size of one read, in bytes.
const CHUNK_BYTES: usize = 256 * 1024;
/// Maximum number of chunks between the reader and the producer.
const CHUNK_QUEUE: usize = 4;
/// Maximum number of bytes that JSON adds to an exported record.
const JSON_OVERHEAD: usize = 4096;

/// The records of the input, one after the other.
pub struct Input<'a> {
    args: &'a ProduceArgs,
    topic: &'a TopicMetadata,
    progress: &'a ProgressBar,
    chunks: mpsc::Receiver<Result<Chunk, CliError>>,
    splitter: LineSplitter,
    /// The complete lines of the last chunk.
    lines: std::vec::IntoIter<Vec<u8>>,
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
}

/// One record of the input.
pub struct InputRecord {
    line: Vec<u8>,
    exported: Option<Exported>,
    /// `None` if the record comes from the arguments alone.
    place: Option<LineLocation>,
    /// The id that `--message-id` gives to the record.
    message_id: Option<String>,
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
        let (splitter, lines) = (LineSplitter::default(), Vec::new().into_iter());
        let (end_of_file, unencoded, encoded) = (false, Vec::new(), Vec::new().into_iter());
        Ok(Input {
            args,
            topic,
            progress,
            chunks,
            splitter,
            lines,
            end_of_file,
            files,
            parser,
            only,
            encoder,
            unencoded,
            encoded,
            count: 0,
        })
    }

    /// Waits for the next record. `None` at the end of the input. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<InputRecord>, CliError> {
        let Some(mut record) = self.next_without_id().await? else { return Ok(None) };
        if let Some(id) = &self.args.message_id
            && requested(record.headers(&[]).iter().copied()) == Ok(None)
        {
            record.message_id = Some(numbered(id, self.count));
        }
        self.count += 1;
        Ok(Some(record))
    }

    async fn next_without_id(&mut self) -> Result<Option<InputRecord>, CliError> {
        if self.encoder.is_none() {
            return self.next_unencoded().await;
        }
        if self.encoded.len() == 0 {
            if self.unencoded.is_empty() {
                let first = self.next_unencoded().await?;
                self.unencoded.extend(first);
                while let Some(line) = self.lines.next() {
                    let further = self.parse(line)?;
                    self.unencoded.extend(further);
                }
            }
            self.encode().await?;
        }
        Ok(self.encoded.next())
    }

    /// Encodes the records that wait. Cancel safe.
    async fn encode(&mut self) -> Result<(), CliError> {
        let parts = self.unencoded.iter().map(|record| self.to_send(record, &[]));
        let mut parts = Vec::from_iter(
            parts.map(|sent| [sent.key, sent.value].map(|part| part.map(Bytes::copy_from_slice))),
        );
        if let Some(encoder) = &mut self.encoder {
            let place_of = |index: usize| {
                self.unencoded[index].place().map_or("the arguments".to_owned(), ToString::to_string)
            };
            encoder.encode(&mut parts, place_of).await?;
        }
        let with_parts = |(record, parts): (InputRecord, [Option<Bytes>; 2])| {
            let [key, value] = parts.map(|part| part.map(Vec::from));
            let exported = Some(Exported { key, value, ..record.exported.unwrap_or_default() });
            InputRecord { line: Vec::new(), exported, place: record.place, message_id: None }
        };
        self.encoded = Vec::from_iter(self.unencoded.drain(..).zip(parts).map(with_parts)).into_iter();
        Ok(())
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
            if self.splitter.pending() > self.parser.max_line_bytes() {
                self.parser.place.line += 1;
                return Err(self.parser.too_long());
            }
            if std::mem::take(&mut self.end_of_file) {
                self.parser = LineParser::new(self.args, self.files.next().unwrap_or_default());
            }
            let Some(chunk) = self.chunks.recv().await else { return Ok(None) };
            let chunk = chunk?;
            self.progress.inc(chunk.bytes.len() as u64);
            let mut lines = Vec::new();
            let Ok(()) = self.splitter.push::<std::convert::Infallible>(&chunk.bytes, |line| {
                lines.push(line.to_vec());
                Ok(())
            });
            if chunk.end_of_file {
                lines.extend(std::mem::take(&mut self.splitter).finish());
            }
            (self.lines, self.end_of_file) = (lines.into_iter(), chunk.end_of_file);
        }
    }

    /// Parses a line. `None` if it has no record.
    fn parse(&mut self, mut line: Vec<u8>) -> Result<Option<InputRecord>, CliError> {
        let mark = line.len() - self.parser.without_mark(&line).len();
        line.drain(..mark);
        let is_encoded @ [_, is_json] = self.encoder.as_ref().map(Encoder::parts).unwrap_or_default();
        let exported = match self.parser.format_of(&line) {
            // Ignore empty lines between lines of JSON.
            format if (is_json || format == InputFormat::Json) && line.trim_ascii().is_empty() => {
                return Ok(None);
            }
            InputFormat::Lines => None,
            InputFormat::Json => Some(self.parser.exported(&line)?),
        };
        if let Some(part) = (0..2)
            .find(|part| exported.as_ref().is_some_and(|one| one.is_decoded[*part]) && !is_encoded[*part])
        {
            let (name, flag) = [("key", "--encode-key"), ("value", "--encode")][part];
            let error = CliError::failed(format_args!("the {name} in {} is decoded", self.parser.place));
            return Err(error.with_hint(format!(
                "add {flag}; or export the records without --decode, for an exact copy"
            )));
        }
        // The whole line is a key, and a line of Windows ends with `\r\n`.
        if self.args.null_value && line.ends_with(b"\r") {
            line.pop();
        }
        if line.len() > self.parser.max_line_bytes() {
            return Err(self.parser.too_long());
        }
        Ok(Some(InputRecord { line, exported, place: Some(self.parser.place.clone()), message_id: None }))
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
        // Records without a key stay together, in the partition that an HTTP write with this id chooses too.
        if let Some(id) = &args.message_id
            && record.message_id.is_some()
            && to_send.key.is_none()
        {
            let common = partition_for_key(id.as_bytes(), self.topic.partitions.len() as u32);
            to_send.partition = to_send.partition.or(args.expect_offset.is_none().then_some(common.get()));
        }
        to_send
    }
}

impl InputRecord {
    /// Where the record was read.
    pub fn place(&self) -> Option<&LineLocation> {
        self.place.as_ref()
    }

    /// The headers of the record: its own, the `common` ones of `--header`, and its message id.
    pub fn headers<'r>(&'r self, common: &'r [Header<'r>]) -> Cow<'r, [Header<'r>]> {
        if self.exported.is_none() && self.message_id.is_none() {
            return Cow::Borrowed(common);
        }
        let own = self.exported.iter().flat_map(|exported| &exported.headers);
        let own = own.map(|(key, value)| Header { key, value: value.as_deref() });
        own.chain(common.iter().copied()).chain(self.message_id.as_deref().map(message_id)).collect()
    }
}

/// Parses the lines of one file.
struct LineParser {
    /// `None` until the first line decides.
    format: Option<InputFormat>,
    max_request_size: usize,
    /// Whether a plain line begins with a key.
    has_keys: bool,
    /// Whether `--keep-partitions` is set.
    keeps_partitions: bool,
    /// The current line.
    place: LineLocation,
}

impl LineParser {
    fn new(args: &ProduceArgs, file: String) -> LineParser {
        // A key separator implies plain lines.
        let lines = args.key_separator.is_some().then_some(InputFormat::Lines);
        let has_keys = args.key_separator.is_some() || args.null_value;
        let place = LineLocation { file: file.into(), line: 0 };
        LineParser {
            format: args.input.or(lines),
            max_request_size: args.max_request_size,
            has_keys,
            keeps_partitions: args.keep_partitions,
            place,
        }
    }

    /// Returns the format of the next line.
    fn format_of(&mut self, line: &[u8]) -> InputFormat {
        self.place.line += 1;
        *self.format.get_or_insert_with(|| {
            if is_export(line) {
                return InputFormat::Json;
            }
            if self.keeps_partitions {
                eprintln!("warning: --keep-partitions has no effect: {} has plain lines", self.place.file);
            }
            InputFormat::Lines
        })
    }

    /// Removes a byte-order mark from the beginning of a file with exported records or with keys. Some editors
    /// and shells add it.
    fn without_mark<'a>(&self, line: &'a [u8]) -> &'a [u8] {
        let rest = line.strip_prefix(b"\xef\xbb\xbf").filter(|_| self.place.line == 0);
        rest.filter(|rest| self.has_keys || self.format == Some(InputFormat::Json) || is_export(rest))
            .unwrap_or(line)
    }

    fn exported(&self, line: &[u8]) -> Result<Exported, CliError> {
        thalweg_json::parse(line).map_err(|why| {
            CliError::failed(format_args!(
                "{} is not a record as `thalweg consume -o json` prints it: {why}",
                self.place
            ))
            .with_hint("--input lines sends each line as it is")
        })
    }

    /// Maximum length of a line in bytes. In JSON, one byte can take up to six.
    fn max_line_bytes(&self) -> usize {
        match self.format {
            Some(InputFormat::Lines) => self.max_request_size,
            _ => self.max_request_size.saturating_mul(6).saturating_add(JSON_OVERHEAD),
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

struct Chunk {
    bytes: Vec<u8>,
    /// This is the end of the file: the last line is complete even without `\n`.
    end_of_file: bool,
}

/// Reads the files on a separate thread, because a read of standard input can block forever.
fn read_chunks(files: &[PathBuf]) -> Result<mpsc::Receiver<Result<Chunk, CliError>>, CliError> {
    let stdin = vec![PathBuf::from("-")];
    let files = if files.is_empty() { stdin } else { files.to_vec() };
    // Report missing files before sending anything.
    for file in files.iter().filter(|file| !is_stdin(file)) {
        open(file)?;
    }
    let (sender, receiver) = mpsc::channel(CHUNK_QUEUE);
    let read = move || {
        for file in &files {
            if let Err(error) = read_file(file, &sender) {
                // The receiver is dropped only when the command ends.
                drop(sender.blocking_send(Err(error)));
                return;
            }
        }
    };
    std::thread::Builder::new()
        .name("input".to_owned())
        .spawn(read)
        .map_err(|error| CliError::failed(format_args!("cannot start the input thread: {error}")))?;
    Ok(receiver)
}

/// The names of the input files in messages, in order.
fn file_names(files: &[PathBuf]) -> std::vec::IntoIter<String> {
    let name = |path: &PathBuf| match is_stdin(path) {
        true => "standard input".to_owned(),
        false => path.display().to_string(),
    };
    let names: Vec<String> = files.iter().map(name).collect();
    if names.is_empty() { vec!["standard input".to_owned()].into_iter() } else { names.into_iter() }
}

/// The encoding that `iconv` needs, if the first bytes of a file are UTF-16 text, as Windows programs save
/// it. Such text is written unchanged, but few consumers expect it.
fn utf16_encoding(bytes: &[u8]) -> Option<&'static str> {
    if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) {
        // The byte order mark names the byte order. Only with this encoding does `iconv` remove the mark.
        return Some("UTF-16");
    }
    let start = &bytes[..bytes.len().min(1024)];
    let zeros = |first: usize| start.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    let pairs = start.len() / 2;
    // Nearly every second byte of western text is zero, and no other.
    let are_high = |zeros: usize| pairs >= 4 && zeros * 10 >= pairs * 9;
    match (zeros(0), zeros(1)) {
        (0, high) if are_high(high) => Some("UTF-16LE"),
        (high, 0) if are_high(high) => Some("UTF-16BE"),
        _ => None,
    }
}

fn read_file(path: &Path, sender: &mpsc::Sender<Result<Chunk, CliError>>) -> Result<(), CliError> {
    let mut input: Box<dyn Read> =
        if is_stdin(path) { Box::new(io::stdin().lock()) } else { Box::new(open(path)?) };
    let mut is_first = true;
    loop {
        let mut bytes = vec![0; CHUNK_BYTES];
        let read = match input.read(&mut bytes) {
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => {
                return Err(CliError::failed(format_args!("cannot read {}: {error}", path.display())));
            }
        };
        bytes.truncate(read);
        if std::mem::take(&mut is_first)
            && let Some(encoding) = utf16_encoding(&bytes)
        {
            let name = file_names(&[path.to_owned()]).next().unwrap_or_default();
            eprintln!(
                "warning: {name} is UTF-16 text, and its bytes are written unchanged; to write UTF-8: iconv -f {encoding} -t UTF-8 FILE | \
                 thalweg produce TOPIC"
            );
        }
        if sender.blocking_send(Ok(Chunk { bytes, end_of_file: read == 0 })).is_err() || read == 0 {
            return Ok(());
        }
    }
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn open(path: &Path) -> Result<File, CliError> {
    let failed = |error: io::Error| CliError::failed(format_args!("cannot read {}: {error}", path.display()));
    let file = File::open(path).map_err(failed)?;
    if file.metadata().map_err(failed)?.is_dir() {
        return Err(CliError::failed(format_args!("cannot read {}: it is a folder", path.display())));
    }
    Ok(file)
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

    #[test]
    fn utf_16_text_is_recognized() {
        let little = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let big = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>();
        assert_eq!(utf16_encoding(&little("\u{feff}hello")), Some("UTF-16"));
        assert_eq!(utf16_encoding(&big("\u{feff}hello")), Some("UTF-16"));
        assert_eq!(utf16_encoding(&little("hello, world\r\n")), Some("UTF-16LE"));
        assert_eq!(utf16_encoding(&big("hello, world\r\n")), Some("UTF-16BE"));
        for other in [
            &b"hello, world"[..],
            "gr\u{fc}n".as_bytes(),
            b"",
            b"\0\0\0\0\0\0\0\0\0\0",
            &[0, 1, 0, 0, 7, 0, 9, 9, 1, 2],
        ] {
            assert_eq!(utf16_encoding(other), None, "{other:?}");
        }
    }
}
