//! Reads a topic as JSON lines.

use crate::error::HttpError;
use crate::query::Query;
use crate::upstream::Upstream;
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response};
use http_body::Frame;
use http_body_util::StreamBody;
use serde_json::json;
use std::convert::Infallible;
use std::fmt::Write;
use thalweg_json::fields_json;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::{self, IsolationLevel, TailStart};
use tonic::Status;
use tonic::body::Body;

/// Serves `GET /topics/NAME/records`. An error after the first record is the last line.
pub(crate) async fn read(upstream: Upstream, topic: &str, query: Query) -> Result<Response<Body>, HttpError> {
    let request = tail_request(topic, query)?;
    let until_end = request.until_end;
    let mut client = ConsumerServiceClient::new(upstream).max_decoding_message_size(usize::MAX);
    let mut messages = client.tail(request).await?.into_inner().fuse();
    // An error that is known before any record belongs in the status. Who follows gets the status at once.
    let first = if until_end { messages.next().await } else { messages.next().now_or_never().flatten() };
    let (first, topic) = (first.transpose()?, topic.to_owned());
    let lines = stream::iter(first.map(Ok)).chain(messages).map(move |message| lines(&topic, message));
    let mut response =
        Response::new(Body::new(StreamBody::new(lines.map(Frame::data).map(Ok::<_, Infallible>))));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    Ok(response)
}

fn tail_request(topic: &str, mut query: Query) -> Result<v1::TailRequest, HttpError> {
    let follows = query.flag("follow")?;
    let from =
        query.with("from", "earliest, latest, an offset, or a time like 2026-01-31T12:00:00Z", start)?;
    let (start, at) = from.unwrap_or((if follows { TailStart::Latest } else { TailStart::Earliest }, 0));
    let isolation = query.with("isolation", "read_committed or read_uncommitted", |text| match text {
        "read_committed" => Some(IsolationLevel::ReadCommitted),
        "read_uncommitted" => Some(IsolationLevel::ReadUncommitted),
        _ => None,
    })?;
    let numbers = |text: &str| text.split(',').map(|number| number.parse().ok()).collect();
    let positive = |text: &str| text.parse().ok().filter(|count| *count > 0);
    let request = v1::TailRequest {
        topic: topic.to_owned(),
        partitions: query.with("partition", "numbers with commas between them", numbers)?.unwrap_or_default(),
        start: start.into(),
        offset: if start == TailStart::Offset { at } else { 0 },
        timestamp_ms: if start == TailStart::Timestamp { at } else { 0 },
        max_records: query.with("max_records", "a whole number from 1 on", positive)?.unwrap_or(0),
        until_end: !follows,
        isolation_level: isolation.unwrap_or_default().into(),
    };
    query.finish().map(|()| request)
}

/// The kind of a start position, with its offset or time.
fn start(text: &str) -> Option<(TailStart, i64)> {
    match (text, text.parse()) {
        ("earliest", _) => Some((TailStart::Earliest, 0)),
        ("latest", _) => Some((TailStart::Latest, 0)),
        (_, Ok(offset)) => Some((TailStart::Offset, offset)),
        _ => {
            // The plus of a time zone becomes a space in a URL.
            let parse = |text: &str| text.parse::<jiff::Timestamp>().ok();
            let with_plus =
                || text.rsplit_once(' ').and_then(|(time, zone)| parse(&format!("{time}+{zone}")));
            Some((TailStart::Timestamp, parse(text).or_else(with_plus)?.as_millisecond()))
        }
    }
}

fn lines(topic: &str, message: Result<v1::TailResponse, Status>) -> Bytes {
    let message = match message {
        Ok(message) => message,
        Err(status) => return format!("{}\n", json!({"error": HttpError::from(status).to_json()})).into(),
    };
    let mut lines = String::new();
    if let Some(v1::SkippedRecords { partition, first_offset, next_offset, .. }) = message.skipped {
        let skipped =
            json!({"partition": partition, "first_offset": first_offset, "next_offset": next_offset});
        let _ = writeln!(lines, "{}", json!({"skipped": skipped}));
    }
    for record in &message.records {
        let headers = record.headers.iter().map(|header| (header.key.as_bytes(), header.value.as_deref()));
        let place = (message.partition, record.offset, record.timestamp_ms.unwrap_or(-1));
        let mut line = fields_json(place, record.key.as_deref(), record.value.as_deref(), headers);
        line["topic"] = json!(topic);
        let _ = writeln!(lines, "{line}");
    }
    lines.into()
}
