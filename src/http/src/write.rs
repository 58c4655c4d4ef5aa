//! Writes a body as one record, or its lines as many.

use crate::body::{SMALL_BYTES, as_utf8};
use crate::error::HttpError;
use crate::json_response;
use crate::query::Query;
use crate::upstream::Upstream;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Response, StatusCode};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use thalweg_core::{ErrorCode, Timestamp};
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use tonic::body::Body;

/// The most records of one request.
const MAX_RECORDS: usize = 100_000;
/// The most headers in the lines of one request.
const MAX_HEADERS: usize = 500_000;
/// The most values in the JSON of one line. Each takes much more memory than its text.
const MAX_VALUES: usize = 10_000;
/// The most bytes that the key and the headers in the URL add to all records together.
const MAX_ADDED_BYTES: usize = 16 << 20;
/// How many partitions that the lines name are written at the same time.
const CALLS_AT_ONCE: usize = 16;
/// The content types of JSON lines.
const JSON_LINES: [&str; 5] = [
    "application/x-ndjson",
    "application/ndjson",
    "application/jsonl",
    "application/jsonlines",
    "application/x-jsonlines",
];

/// What the body is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Input {
    /// One value.
    Body,
    /// A value in each line.
    Lines,
    /// A record as JSON in each line.
    Json,
}

/// The parameters of a write.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    input: Input,
    /// For the records without a key of their own.
    key: Option<Bytes>,
    /// For all records.
    headers: Vec<v1::Header>,
    partition: Option<i32>,
    keeps_partitions: bool,
}

/// A record, with the partition that its line names.
type Line = (v1::Record, Option<i32>);

impl Options {
    pub(crate) fn parse(mut query: Query, headers: &HeaderMap) -> Result<Options, HttpError> {
        let kind = headers
            .get(CONTENT_TYPE)
            .and_then(|kind| kind.to_str().ok()?.split(';').next())
            .unwrap_or_default();
        let is_json = JSON_LINES.iter().any(|known| known.eq_ignore_ascii_case(kind.trim()));
        let input = query.with("input", "body, lines or json", |text| match text {
            "body" => Some(Input::Body),
            "lines" => Some(Input::Lines),
            "json" => Some(Input::Json),
            _ => None,
        })?;
        let header = |text: &Bytes| {
            let colon = text.iter().position(|byte| *byte == b':')?;
            let key = str::from_utf8(&text[..colon]).ok()?.to_owned();
            Some(v1::Header { key, value: Some(text.slice(colon + 1..)) })
        };
        let headers = query.all("header").iter().map(header).collect::<Option<_>>();
        let options = Options {
            input: input.unwrap_or(if is_json { Input::Json } else { Input::Body }),
            key: query.bytes("key")?,
            headers: headers
                .ok_or_else(|| HttpError::invalid("a header has no name", "write header=NAME:VALUE"))?,
            partition: query.number("partition")?,
            keeps_partitions: query.flag("keep_partitions")?,
        };
        query.finish().map(|()| options)
    }

    /// Whether each line of the body is a record.
    pub(crate) fn has_lines(&self) -> bool {
        self.input != Input::Body
    }

    /// The records of a body. An error in any line refuses all.
    pub(crate) fn records(&self, body: &Bytes) -> Result<Vec<Line>, HttpError> {
        let text = if self.input == Input::Json { as_utf8(body)? } else { body };
        let added =
            self.headers.iter().map(|header| size_of::<v1::Header>() + header.key.len()).sum::<usize>();
        let most = MAX_RECORDS.min(MAX_ADDED_BYTES / (added + self.copied_bytes() + 1));
        let lines = text.split_inclusive(|byte| *byte == b'\n' && self.has_lines());
        let (mut records, mut headers) = (Vec::new(), 0);
        for (line, number) in lines.zip(1..) {
            let record = match self.input {
                Input::Json if line.trim_ascii().is_empty() => continue,
                Input::Json => exported(line).map_err(|why| {
                    let remedy = r#"write each record in one line, like {"key": "k", "value": "text"}. To store JSON as it is, use input=body, or input=lines for one value in each line"#;
                    HttpError::invalid(format!("line {number} is not a record: {why}"), remedy)
                })?,
                Input::Lines => with_value(body.slice_ref(line.strip_suffix(b"\n").unwrap_or(line))),
                Input::Body => with_value(body.clone()),
            };
            headers += record.0.headers.len();
            if records.len() == most || headers > MAX_HEADERS {
                let message =
                    format!("this request may have at most {most} records and {MAX_HEADERS} headers");
                return Err(HttpError::refused(StatusCode::PAYLOAD_TOO_LARGE, message, "send fewer at once"));
            }
            records.push(record);
        }
        if records.is_empty() && self.input == Input::Body {
            records.push(with_value(Bytes::new()));
        }
        for (record, _) in &mut records {
            record.key = record.key.take().or_else(|| self.key.clone());
            record.headers.extend_from_slice(&self.headers);
        }
        match records.is_empty() {
            true => Err(HttpError::invalid(
                "the body has no line",
                "with curl, send a file with --data-binary @FILE",
            )),
            false => Ok(records),
        }
    }

    /// The bytes of the key and of the headers' values, which each record gets.
    fn copied_bytes(&self) -> usize {
        self.headers.iter().flat_map(|header| &header.value).chain(&self.key).map(Bytes::len).sum()
    }
}

fn with_value(value: Bytes) -> Line {
    (v1::Record { value: Some(value), ..Default::default() }, None)
}

/// About how many values some JSON has: its commas and opening brackets outside of strings.
fn count_values(json: &[u8]) -> usize {
    let (mut count, mut in_string, mut is_escaped) = (0, false, false);
    for byte in json {
        count += usize::from(!in_string && b",[{".contains(byte));
        in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
    }
    count
}

fn exported(line: &[u8]) -> Result<Line, String> {
    if line.len() > MAX_VALUES && count_values(line) > MAX_VALUES {
        return Err(format!("it has more than {MAX_VALUES} JSON values"));
    }
    let exported = thalweg_json::parse(line)?;
    let header = |(key, value): (Vec<u8>, Option<Vec<u8>>)| {
        let key = String::from_utf8(key).map_err(|_| "the name of a header is not UTF-8".to_owned())?;
        Ok(v1::Header { key, value: value.map(Bytes::from) })
    };
    let record = v1::Record {
        key: exported.key.map(Bytes::from),
        value: exported.value.map(Bytes::from),
        headers: exported.headers.into_iter().map(header).collect::<Result<_, String>>()?,
        timestamp_ms: exported.timestamp.map(Timestamp::as_millis),
        ..Default::default()
    };
    Ok((record, exported.partition))
}

/// Serves `POST /topics/NAME/records`. The status is 200 only if all records are acknowledged.
pub(crate) async fn write(
    upstream: Upstream,
    topic: &str,
    options: &Options,
    body: &Bytes,
) -> Result<Response<Body>, HttpError> {
    let records = if body.len() <= SMALL_BYTES {
        options.records(body)?
    } else {
        let (options, body) = (options.clone(), body.clone());
        let parsed = blocking::run(move || options.records(&body)).await;
        parsed.map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))??
    };
    let mut places = vec![Value::Null; records.len()];
    let calls = by_partition(upstream.clone(), topic, options, records).await?.into_iter();
    let calls = Vec::from_iter(
        calls.map(|(partition, records)| produce(upstream.clone(), topic, partition, records)),
    );
    let (mut answers, mut errors) = (stream::iter(calls).buffered(CALLS_AT_ONCE), Vec::new());
    while let Some((indexes, answer)) = answers.next().await {
        let answer = answer.map_err(|error| errors.push(error)).unwrap_or_default();
        let failed = answer.results.iter().filter_map(|result| result.error.as_ref());
        errors.extend(failed.map(|error| HttpError::from(ApiError::from_proto(error))));
        for (index, place) in indexes.into_iter().zip(answer.positions).filter(|(_, place)| place.offset >= 0)
        {
            places[index] = json!({"partition": place.partition, "offset": place.offset});
        }
    }
    let written = places.iter().filter(|place| !place.is_null()).count();
    let Some(error) = errors.first() else {
        return Ok(json_response(StatusCode::OK, &json!({"written": written, "records": places})));
    };
    // Many records of one partition become several batches, and the first ones may be written before an error.
    let maybe_written = errors.iter().any(HttpError::maybe_written);
    let answer = json!({"error": error.to_json(), "maybe_written": maybe_written, "written": written, "records": places});
    Ok(error.respond_with(&answer))
}

/// Sorts the records, each with its index, by the partition that they must go to. `None`: the broker chooses.
///
/// As with `thalweg produce`, a key selects its partition. A record without a key stays in the partition that its line
/// names, if the topic has it.
async fn by_partition(
    upstream: Upstream,
    topic: &str,
    options: &Options,
    records: Vec<Line>,
) -> Result<BTreeMap<Option<i32>, Vec<(usize, v1::Record)>>, HttpError> {
    let mut count = 0;
    if options.partition.is_none()
        && records.iter().any(|(record, named)| record.key.is_none() && named.is_some())
    {
        let request = v1::DescribeTopicsRequest { names: vec![topic.to_owned()] };
        let described =
            AdminServiceClient::new(upstream).describe_topics(request).await?.into_inner().results.pop();
        count = described.and_then(|result| result.topic).map_or(0, |topic| topic.partitions.len());
    }
    let mut sorted: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (index, (record, named)) in records.into_iter().enumerate() {
        let keeps =
            |named: &i32| options.keeps_partitions || (record.key.is_none() && (*named as usize) < count);
        sorted.entry(options.partition.or(named.filter(keeps))).or_default().push((index, record));
    }
    Ok(sorted)
}

async fn produce(
    upstream: Upstream,
    topic: &str,
    partition: Option<i32>,
    records: Vec<(usize, v1::Record)>,
) -> (Vec<usize>, Result<v1::ProduceResponse, HttpError>) {
    let (indexes, records) = records.into_iter().unzip();
    let payload = Some(Payload::Records(v1::RecordSet { records }));
    let request = v1::ProduceRequest { topic: topic.to_owned(), partition, payload, ..Default::default() };
    let answer = ProducerServiceClient::new(upstream).produce(request).await;
    (indexes, answer.map(tonic::Response::into_inner).map_err(HttpError::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(query: &str, body: &'static [u8]) -> Result<Vec<Bytes>, String> {
        let records = Options::parse(Query::parse(query), &HeaderMap::new())
            .and_then(|options| options.records(&body.into()));
        let records = records.map_err(|error| error.to_json()["message"].to_string())?;
        Ok(records.into_iter().filter_map(|(record, _)| record.value).collect())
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
    fn only_the_values_outside_of_strings_are_limited() {
        let numbers = "0,".repeat(MAX_VALUES);
        assert!(exported(format!(r#"{{"value": "\\\"{numbers}"}}"#).as_bytes()).is_ok());
        let error = exported(format!(r#"{{"key": "\\", "value": [{numbers}0]}}"#).as_bytes()).unwrap_err();
        assert!(error.contains("JSON values"), "{error}");
    }

    #[test]
    fn an_error_names_its_cause() {
        for (query, body, named) in [
            ("input=json", &b"{\"value\":\"a\"}\n{\"id\":1}"[..], "line 2"),
            ("input=json", b"\xff\xfe{\0", "UTF-16"),
            ("input=json", b"\n", "no line"),
            ("input=lines", &[b'\n'; MAX_RECORDS + 1], "at most 100000"),
            ("kye=1", b"", "kye"),
            ("key=1&key=2", b"", "repeated"),
            ("partition=-1", b"", "partition"),
            ("header=x", b"", "header"),
        ] {
            let error = values(query, body).unwrap_err();
            assert!(error.contains(named), "{error}");
        }
    }
}
