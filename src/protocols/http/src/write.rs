//! Writes a body as one record, or its parts as many.

use crate::body::{Bodies, SMALL_BYTES, in_background};
use crate::error::HttpError;
use crate::input::Input;
use crate::line::Line;
use crate::message_ids::RequestId;
use crate::query::Query;
use crate::record_headers::{self, TRACE_HEADERS};
use crate::schemas::Encoding;
use crate::sender::{Calls, Sender};
use crate::upstream::Upstream;
use crate::written::{Written, with_line};
use crate::{cloud_events, delays, topics};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Response, StatusCode};
use std::sync::Arc;
use thalweg_proto::v1;
use thalweg_types::message_id::{FINGERPRINT_HEADER, ID_HEADER, IdPositions};
use thalweg_types::partitioner::partition_for_key;
use tonic::body::Body;

/// The most records of one request.
const MAX_RECORDS: usize = 100_000;
/// The most headers in the lines of one request.
const MAX_HEADERS: usize = 500_000;
/// The most bytes that the key and the headers of the request add to all records together.
const MAX_ADDED_BYTES: usize = 16 << 20;

/// The parameters of a write.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) input: Input,
    /// For the records without a key of their own.
    key: Option<Bytes>,
    /// For all records.
    headers: Vec<v1::Header>,
    /// For the records without a trace context of their own.
    trace_context: Vec<v1::Header>,
    partition: Option<i32>,
    keeps_partitions: bool,
    encoding: Encoding,
    pub(crate) delay: Option<v1::Delay>,
    pub(crate) expected_offset: Option<i64>,
    pub(crate) write_id: String,
    pub(crate) id: Option<RequestId>,
    /// The warnings about headers of the request.
    header_warnings: Vec<String>,
}

impl Options {
    pub(crate) fn parse(mut query: Query, request: &HeaderMap) -> Result<Options, HttpError> {
        let input = query.with("input", "body, lines, json, values or array", Input::named)?;
        let input = Input::of_request(input, request);
        let header = |text: &Bytes| {
            let colon = text.iter().position(|byte| *byte == b':')?;
            Some(v1::Header::new(&text[..colon], Some(text.slice(colon + 1..))))
        };
        let headers = query.all("header").iter().map(header).collect::<Option<Vec<_>>>();
        let mut headers =
            headers.ok_or_else(|| HttpError::invalid("a header has no name", "write header=NAME:VALUE"))?;
        headers.extend(record_headers::of_request(request, &query.all("copy_header"))?);
        if input == Input::Events {
            cloud_events::set_type_of_one_event(&mut headers);
        }
        let header_warnings = cloud_events::check_attributes(request, &headers)?;
        let encoding = Encoding::parse(&mut query)?;
        let options = Options {
            input,
            key: query.bytes("key")?,
            header_warnings,
            headers,
            trace_context: record_headers::trace_context(request),
            partition: query.number("partition")?,
            keeps_partitions: query.flag("keep_partitions")?.unwrap_or(false),
            encoding,
            delay: delays::parse(&mut query)?,
            expected_offset: query.number("expect_offset")?,
            write_id: query.text("write_id")?,
            id: RequestId::parse(&mut query, request)?,
        };
        query.finish()?;
        delays::check_headers(request, &options.headers, options.delay.as_ref())?;
        if options.keeps_partitions && options.partition.is_some() {
            return Err(HttpError::invalid("keep_partitions has no effect with partition", "remove one"));
        }
        if options.keeps_partitions && input != Input::Json {
            let remedy = "add input=json if the lines are records, or remove keep_partitions";
            return Err(HttpError::invalid("keep_partitions has no effect without input=json", remedy));
        }
        Ok(options)
    }

    /// Adds the remedy for a repeated write, whose stored records may not fit a newer version of their schema.
    fn with_remedy_for_repeat(&self, error: HttpError) -> HttpError {
        let can_be_repeat = self.id.is_some() || !self.write_id.is_empty();
        if !can_be_repeat || error.error.record().is_none() {
            return error;
        }
        error.with_other_remedy(
            "send JSON that fits the subject's schema; if this repeats a write from before a new version, its records \
             may be stored already, so repeat it unchanged with the earlier schema_version",
        )
    }

    /// The number of records in a body. It needs no memory for them.
    fn count(&self, body: &[u8]) -> Result<usize, HttpError> {
        let mut count = 0;
        self.input.split(body, |_, _| {
            count += 1;
            Ok(())
        })?;
        let headers = self.headers.iter().chain(&self.trace_context);
        let added = headers.map(|header| size_of::<v1::Header>() + header.payload_bytes()).sum::<usize>();
        let added = added + self.id.as_ref().map_or(0, RequestId::added_bytes);
        let most = MAX_RECORDS.min(MAX_ADDED_BYTES / (added + self.key.as_ref().map_or(0, Bytes::len) + 1));
        match count {
            // A sender's empty batch.
            0 if matches!(self.input, Input::Array | Input::Events) => Ok(0),
            0 => Err(HttpError::invalid(
                "the body has no line",
                "with curl, send a file with --data-binary @FILE",
            )),
            2.. if self.headers.iter().any(|header| header.key == ID_HEADER) => Err(HttpError::invalid(
                "all records would have the same message id, so a partition would store only its first one",
                "use the parameter message_id, which numbers them",
            )),
            _ if count > most => Err(too_many(format!("{most} records"))),
            _ => Ok(count),
        }
    }

    /// The records of a body. An error in any of them refuses all.
    pub(crate) fn records(&self, body: &Bytes) -> Result<Vec<Line>, HttpError> {
        self.count(body)?;
        self.lines(body)
    }

    /// The records of a body that has been counted.
    fn lines(&self, body: &Bytes) -> Result<Vec<Line>, HttpError> {
        let mut records = Vec::new();
        let mut headers = 0;
        self.input.split(body, |number, bytes| {
            if headers > MAX_HEADERS {
                return Ok(());
            }
            let mut line = Line::parse(self.input, body.slice_ref(bytes), self.encoding.parts())?;
            line.number = number;
            let record = &mut line.record;
            headers += record.headers.len();
            record.key = record.key.take().or_else(|| self.key.clone());
            record.headers.extend_from_slice(&self.headers);
            if record.headers.iter().all(|header| header.key != TRACE_HEADERS[0]) {
                for added in &self.trace_context {
                    if record.headers.iter().all(|header| header.key != added.key) {
                        record.headers.push(added.clone());
                    }
                }
            }
            records.push(line);
            Ok(())
        })?;
        if headers > MAX_HEADERS { Err(too_many(format!("{MAX_HEADERS} headers"))) } else { Ok(records) }
    }
}

fn too_many(limit: String) -> HttpError {
    let message = format!("this request may have at most {limit}");
    HttpError::refused(StatusCode::PAYLOAD_TOO_LARGE, message, "send fewer at once")
}

/// Parses a body, on another thread if it is large.
async fn parsed<T: Send + 'static>(
    options: &Arc<Options>,
    body: &Bytes,
    parse: impl FnOnce(&Options, &Bytes) -> Result<T, HttpError> + Send + 'static,
) -> Result<T, HttpError> {
    if body.len() <= SMALL_BYTES {
        return parse(options, body);
    }
    let (options, body) = (Arc::clone(options), body.clone());
    in_background(move || parse(&options, &body)).await?
}

/// Serves `POST /topics/NAME/records`. The status is 200 only if all records are acknowledged.
pub(crate) async fn write(
    upstream: Upstream,
    topic: &str,
    options: Options,
    bodies: &Bodies,
    head: &Parts,
    body: &mut Body,
) -> Result<Response<Body>, HttpError> {
    let (options, body) = (&Arc::new(options), bodies.read(upstream.clone(), head, body).await?);
    let count = parsed(options, &body.bytes, |options, body| options.count(body)).await?;
    if count == 0 {
        // The sender must still learn of a wrong topic or credential.
        partition_count(upstream.clone(), topic).await?;
    }
    delays::check_topic(upstream.clone(), topic, &options.headers).await?;
    let _room = bodies.room_for_records(upstream.clone(), count).await?;
    let mut records = parsed(options, &body.bytes, Options::lines).await?;
    // The ids come before the encoding, because a repeat can be encoded with a newer schema.
    if let Some(id) = &options.id {
        id.apply(&mut records);
    }
    if let Err(error) = options.encoding.apply(upstream.clone(), topic, &mut records).await {
        return Err(with_line(options.with_remedy_for_repeat(error), options, &records, &[]));
    }
    let mut written = Written::new(records.len());
    let calls = by_partition(upstream.clone(), topic, options, records).await?;
    let sender = Sender { upstream, topic, options };
    sender.send_all(calls, &mut written).await;
    if !written.is_complete() {
        // Parsing the body again after a failure is cheaper than keeping a copy of all records.
        let lines = parsed(options, &body.bytes, Options::lines).await.unwrap_or_default();
        written.name_lines(options, &lines);
    }
    Ok(written.into_response(options, &options.header_warnings))
}

/// Sorts the records, each with its index, by the partition that they must go to. `None`: the broker chooses.
///
/// As with `thalweg produce`, a key selects its partition. A record without a key stays in the partition that its line
/// names, if the topic has it. A record with a fingerprint gets its header, with its position in that partition.
async fn by_partition(
    upstream: Upstream,
    topic: &str,
    options: &Options,
    records: Vec<Line>,
) -> Result<Calls, HttpError> {
    let is_conditional = options.expected_offset.is_some();
    let may_keep =
        |line: &Line| line.partition.is_some() && (options.keeps_partitions || line.record.key.is_none());
    // If some records have their partition here, those with keys need theirs too. Otherwise the records of one
    // partition would be in two calls, and lose their order.
    let has_kept_partitions = records.iter().any(may_keep);
    // A single record is the first of any partition, and the broker finds that by its key or id.
    let needs_positions = options.id.is_some() && records.len() > 1;
    let chooses_here =
        options.partition.is_none() && (is_conditional || has_kept_partitions || needs_positions);
    let count = if chooses_here { partition_count(upstream, topic).await? } else { 0 };
    let mut sorted = Calls::new();
    let mut positions = IdPositions::default();
    for (index, Line { mut record, partition: named, needs_partition, number, fingerprint, .. }) in
        records.into_iter().enumerate()
    {
        let keeps =
            |named: &i32| options.keeps_partitions || (record.key.is_none() && (*named as usize) < count);
        let request_id = match (&options.id, fingerprint) {
            (Some(id), Some(_)) if !is_conditional => Some(id.as_bytes()),
            _ => None,
        };
        let chosen = match (record.key.as_deref().or(request_id), count as u32) {
            (_, 1) => Some(0),
            (Some(key), count @ 2..) => Some(partition_for_key(key, count).get()),
            _ => None,
        };
        let given = options.partition.or(named.filter(keeps));
        let partition = given.or(chosen);
        // Without a condition, `chosen` depends on the other lines, so it must not decide about a refusal.
        let certain = if is_conditional { partition } else { given };
        if needs_partition && certain != named {
            let remedy = "use keep_partitions to write to that partition, or remove the field";
            return Err(HttpError::invalid("its field partition would be ignored", remedy).in_line(number));
        }
        if let Some(fingerprint) = fingerprint {
            let text = positions.next_fingerprint(fingerprint, partition);
            record.headers.push(v1::Header::new(FINGERPRINT_HEADER.as_bytes(), Some(text.into())));
        }
        sorted.entry(partition).or_default().insert(index, record);
    }
    if is_conditional && (sorted.len() != 1 || sorted.contains_key(&None)) {
        let message = "a conditional write needs at least one record, and all must go to one partition";
        return Err(HttpError::invalid(message, "name the partition, or give all records the same key"));
    }
    Ok(sorted)
}

pub(crate) async fn partition_count(upstream: Upstream, topic: &str) -> Result<usize, HttpError> {
    Ok(topics::description(upstream, topic).await?.partitions.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(query: &str, body: &'static [u8]) -> Result<Vec<Bytes>, String> {
        let records = Options::parse(Query::parse(query), &HeaderMap::new())
            .and_then(|options| options.records(&body.into()));
        let records = records.map_err(|error| error.to_json()["message"].to_string())?;
        Ok(records.into_iter().filter_map(|line| line.record.value).collect())
    }

    #[test]
    fn a_body_is_read_as_people_save_it() {
        assert_eq!(values("", b"a\nb\n").unwrap(), ["a\nb\n"]);
        assert_eq!(values("", b"").unwrap(), [""]);
        assert_eq!(values("input=lines", b"a\n\nb").unwrap(), ["a", "", "b"]);
        assert_eq!(
            values("input=json", b"\xef\xbb\xbf{\"value\":\"a\"}\r\n\r\n{\"value\":\"b\"}").unwrap(),
            ["a", "b"]
        );
    }

    #[test]
    fn json_is_stored_as_it_is_written() {
        let stored = [r#"{"n": 1.50}"#, r#""text""#, "[\n2]"];
        assert_eq!(values("input=array", b" [{\"n\": 1.50} ,\"text\",[\n2]]\r\n").unwrap(), stored);
        assert_eq!(values("input=values", b"\xef\xbb\xbf{\"n\": 1.50}\r\n\"text\"[\n2]").unwrap(), stored);
        assert_eq!(
            values("input=json", br#"[{"value": {"n": 1.50}}, {"value": "a"}]"#).unwrap(),
            [stored[0], "a"]
        );
        assert_eq!(values("input=array", b"[]").unwrap(), [""; 0]);
    }

    #[test]
    fn an_error_names_its_cause() {
        for (query, body, named) in [
            ("input=json", &b"{\"value\":\"a\"}\n{\"id\":1}"[..], "line 2"),
            ("input=json", b"\xff\xfe{\0", "UTF-16"),
            ("input=lines", b"\xff\xfea\0\n\0", "UTF-16"),
            ("input=lines", b"a\0\n\0b\0\n\0", "UTF-16LE"),
            ("input=json", b"\n", "no line"),
            ("input=values", b"1\n{", "line 2"),
            ("input=values", b"\"\xe4\"", "UTF-8"),
            ("input=values", b"1\n\n{\"a\":1\n{}", "line 3: "),
            ("input=values", b"1\n\"\xe4\"", "line 2: "),
            ("input=json", b"[{\"value\":1},\n2]", "line 2: "),
            ("input=array", b"[[1],\n [2] ,\n{\"a\":1\n,{}]", "line 3: "),
            ("input=array", b"{}", "array"),
            ("copy_header=a,Cookie", b"", "credential"),
            ("input=lines", &[b'\n'; MAX_RECORDS + 1], "at most 100000"),
            ("input=lines&header=thalweg-message-id:r", b"a\nb", "same message id"),
            ("kye=1", b"", "kye"),
            ("key=1&key=2", b"", "repeated"),
            ("partition=-1", b"", "partition"),
            ("header=x", b"", "header"),
            ("input=json", br#"{"value": "v", "timestamp": 1798825001}"#, "seconds"),
            ("input=json", br#"{"value": "open", "topic": "door"}"#, "topic would not be stored"),
            ("input=lines&keep_partitions", b"a", "no effect without input=json"),
            ("input=json&keep_partitions&partition=0", b"", "no effect with partition"),
            ("delay=1s&header=thalweg-delay:1h", b"", "no effect with delay"),
            ("delay=30", b"", "with a unit"),
        ] {
            let error = values(query, body).unwrap_err();
            assert!(error.contains(named), "{error}");
        }
    }
}
