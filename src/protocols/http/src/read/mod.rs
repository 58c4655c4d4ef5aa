//! Reads a topic as JSON lines, or as server-sent events.

mod options;
mod output;
mod position;

pub(crate) use options::Options;

use crate::body::in_background;
use crate::error::HttpError;
use crate::query::Query;
use crate::schemas::Decoding;
use crate::upstream::{SentRecords, Upstream};
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body::Frame;
use http_body_util::StreamBody;
use output::{Format, Matches, Output};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use thalweg_filter::{Filter, Verdict};
use thalweg_proto::codec::{self, Codec};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::server::ObservedCall;
use thalweg_runtime::stream_call;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::Codec as _;

/// The gRPC method that reads the records.
const TAIL_PATH: &str = "/thalweg.v1.ConsumerService/Tail";
/// How long the connection gets to send the last line of a failed read. An abort drops what is not sent yet.
const FLUSH_PAUSE: Duration = Duration::from_millis(100);

/// Serves `GET /topics/NAME/records`. An error after the first record is the last line or event. A response with lines
/// is then aborted, so that no HTTP client takes it for complete.
pub(crate) async fn read(
    upstream: Upstream,
    topic: &str,
    query: Query,
    headers: &HeaderMap,
) -> Result<Response<Body>, HttpError> {
    let options = Options::parse(topic, query, headers)?;
    let (format, has_ended) = (options.format, options.has_ended);
    // A topic that was read before may be created again.
    let was_read = options.request.position.as_ref().is_some_and(|position| !position.topic_id.is_empty());
    let may_pass =
        |error: &HttpError| error.is_retriable() || (was_read && error.status == StatusCode::NOT_FOUND);
    let mut response = Response::new(Body::empty());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
    if has_ended {
        // Only this status keeps `EventSource` from connecting again.
        *response.status_mut() = StatusCode::NO_CONTENT;
        return Ok(response);
    }
    *response.body_mut() = match Reading::begin(upstream, options).await {
        Ok((first, reading)) => {
            let further =
                stream::unfold(reading, async |mut reading| Some((reading.next_frame().await?, reading)));
            let first = (!first.is_empty()).then(|| Ok(Frame::data(Bytes::from(first))));
            Body::new(StreamBody::new(stream::iter(first).chain(further)))
        }
        // `EventSource` would give up for ever after another status than 200.
        Err(error) if format == Format::Events && may_pass(&error) => {
            response.extensions_mut().insert(ApiError::clone(&error.error));
            Body::new(format.failure(&error))
        }
        Err(error) => return Err(error),
    };
    Ok(response)
}

/// Calls Tail, without a buffer that stays while the stream waits.
async fn tail(
    upstream: Upstream,
    request: v1::TailRequest,
) -> Result<BoxStream<'static, Result<v1::TailResponse, Status>>, Status> {
    let encoder = Codec::<v1::TailRequest, v1::TailResponse>::default().encoder();
    let encoded =
        stream_call::call(upstream, TAIL_PATH, encoder, stream::iter([request]), usize::MAX).await?;
    Ok(encoded.map(|message| message.and_then(codec::decode)).fuse().boxed())
}

/// A stream of records to a caller.
struct Reading {
    /// `None` after the end.
    messages: Option<BoxStream<'static, Result<v1::TailResponse, Status>>>,
    /// Whether the response must be aborted after its last text.
    must_abort: bool,
    output: Output,
    filter: Arc<Filter>,
    /// Set if the caller gets the records decoded.
    decoding: Option<Decoding>,
    upstream: Upstream,
    records_left: u64,
    heartbeat: Option<Duration>,
    observer: Option<Arc<dyn ObservedCall>>,
    topic: String,
    sent_records: Option<Arc<dyn SentRecords>>,
}

impl Reading {
    /// Starts to read. Returns the first text. An error that is known before any record belongs in the status.
    async fn begin(upstream: Upstream, options: Options) -> Result<(String, Reading), HttpError> {
        let Options { request, format, filter, decoding, max_records, heartbeat, .. } = options;
        let (topic, until_end) = (request.topic.clone(), request.until_end);
        let has_position = request.report_position;
        let observer = upstream.observer();
        let sent_records = upstream.sent_records();
        let mut messages = tail(upstream.clone(), request).await?;
        let start =
            if has_position { messages.try_next().await?.and_then(|first| first.position) } else { None };
        let (output, mut text) = Output::begin(topic.clone(), format, start)?;
        // A caller that follows gets the status at once.
        let first = if until_end && !has_position {
            Some(messages.next().await)
        } else {
            messages.next().now_or_never()
        };
        let filter = Arc::new(filter);
        let mut reading = Reading {
            messages: Some(messages),
            must_abort: false,
            output,
            filter,
            decoding,
            upstream,
            records_left: max_records,
            heartbeat,
            observer,
            topic,
            sent_records,
        };
        if let Some(first) = first {
            text += &reading.text_of(first.transpose()?.map(Ok)).await;
        }
        Ok((text, reading))
    }

    /// The next part of the response's body. `None` after the end.
    async fn next_frame(&mut self) -> Option<io::Result<Frame<Bytes>>> {
        if std::mem::take(&mut self.must_abort) {
            sleep(FLUSH_PAUSE).await;
            return Some(Err(io::Error::other("the read has failed")));
        }
        Some(Ok(Frame::data(self.next().await?.into())))
    }

    /// The next text for the caller. `None` after the end.
    async fn next(&mut self) -> Option<String> {
        let beat = self.heartbeat.map(|interval| Instant::now() + interval);
        loop {
            let next = self.messages.as_mut()?.next();
            let message = match beat {
                // A search without matches always has a next message.
                Some(at) if Instant::now() >= at => None,
                Some(at) => timeout_at(at, next).await.ok(),
                None => Some(next.await),
            };
            let Some(message) = message else { return Some(self.output.heartbeat()) };
            let text = self.text_of(message).await;
            if !text.is_empty() {
                return Some(text);
            }
        }
    }

    /// The text for a message of the broker, or for the end of its stream.
    async fn text_of(&mut self, message: Option<Result<v1::TailResponse, Status>>) -> String {
        let matching = match message {
            Some(Ok(message)) => self.matching(message).await,
            Some(Err(status)) => Err(status.into()),
            None => {
                self.messages = None;
                return self.output.end();
            }
        };
        match matching {
            Ok(matches) if self.records_left > 0 => self.output.records(&matches),
            Ok(matches) => {
                self.messages = None;
                self.output.records(&matches) + &self.output.end()
            }
            Err(error) => {
                self.messages = None;
                // A stream of events is complete only with its event `end`.
                self.must_abort = self.output.format == Format::Lines;
                if let Some(observer) = &self.observer {
                    observer.stream_failed(&error.error.to_status());
                }
                self.output.format.failure(&error)
            }
        }
    }

    /// How these records are decoded: as the caller wants, or only for the filter.
    fn decoding_for(&self, records: &[v1::Record]) -> Option<Decoding> {
        let needs_decoding = |record: &v1::Record| {
            let data = (record.key.as_deref(), record.value.as_deref());
            self.filter.needs_decoded_field(data, || record.stored_headers())
        };
        self.decoding.or_else(|| records.iter().any(needs_decoding).then_some(Decoding { iso_times: false }))
    }

    /// The records of a message that the caller gets.
    async fn matching(&mut self, mut message: v1::TailResponse) -> Result<Matches, HttpError> {
        let after_gap = message.skipped.as_ref().map_or(0, |gap| gap.next_offset);
        let after_records = message.records.last().map_or(after_gap, |last| last.offset + 1);
        let mut next_offset = message.next_offset.unwrap_or(after_records);
        let decoded = match self.decoding_for(&message.records) {
            Some(decoding) => decoding.apply(self.upstream.clone(), &message.records).await?,
            None => Vec::new(),
        };
        let decoded = decoded.into_iter().map(Some).chain(std::iter::repeat(None));
        let mut records = Vec::from_iter(std::mem::take(&mut message.records).into_iter().zip(decoded));
        let mut undecoded = Vec::new();
        if !self.filter.is_empty() {
            let filter = Arc::clone(&self.filter);
            (records, undecoded) = in_background(move || {
                let undecoded = apply_filter(&filter, &mut records);
                (records, undecoded)
            })
            .await?;
        }
        if self.decoding.is_none() {
            for (_, decoded) in &mut records {
                *decoded = None;
            }
        }
        if records.len() as u64 >= self.records_left {
            records.truncate(self.records_left as usize);
            next_offset = records.last().map_or(0, |(last, _)| last.offset + 1);
        }
        undecoded.retain(|record| record.offset < next_offset);
        self.records_left -= records.len() as u64;
        if let Some(sent) = &self.sent_records {
            sent.count(&self.topic, &mut records.iter().map(|(record, _)| record));
        }
        Ok(Matches {
            partition: message.partition,
            skipped: message.skipped,
            records,
            undecoded,
            next_offset,
        })
    }
}

/// Removes the records that do not match. Returns those among them on which the filter cannot decide.
fn apply_filter(
    filter: &Filter,
    records: &mut Vec<(v1::Record, Option<v1::DecodedRecord>)>,
) -> Vec<v1::UndecodedRecord> {
    let mut undecoded = Vec::new();
    records.retain(|(record, decoded)| {
        let data = (record.key.as_deref(), record.value.as_deref());
        let verdict = filter.judge(data, decoded.as_ref(), || record.stored_headers());
        let is_match = verdict == Verdict::Match;
        if let Some(problem) = verdict.into_problem() {
            undecoded.push(v1::UndecodedRecord { offset: record.offset, problem });
        }
        is_match
    });
    undecoded
}
