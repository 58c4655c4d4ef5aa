//! The parameters of a read.

use super::output::{END_ID, Format};
use super::position;
use crate::error::HttpError;
use crate::query::{Query, parse_time};
use crate::schemas::Decoding;
use http::HeaderMap;
use http::header::ACCEPT;
use std::ops::RangeInclusive;
use std::time::Duration;
use thalweg_filter::Filter;
use thalweg_proto::v1::{self, IsolationLevel, TailStart};
use thalweg_types::units::parse_duration;

/// The time between two heartbeats. Proxies close a connection that is quiet for a minute.
const DEFAULT_HEARTBEAT: Duration = Duration::from_secs(15);
/// The intervals that a caller can choose.
const HEARTBEATS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(86_400);

/// What a caller wants to read, and in which form.
pub(crate) struct Options {
    pub(super) request: v1::TailRequest,
    pub(super) format: Format,
    pub(super) filter: Filter,
    /// Set if keys and values that name a schema become JSON.
    pub(super) decoding: Option<Decoding>,
    pub(super) max_records: u64,
    pub(super) heartbeat: Option<Duration>,
    /// Whether `EventSource` connects again after the end of its stream.
    pub(super) has_ended: bool,
}

impl Options {
    pub(crate) fn parse(topic: &str, mut query: Query, headers: &HeaderMap) -> Result<Options, HttpError> {
        let accepted = headers.get(ACCEPT).map(|kinds| kinds.as_bytes().to_ascii_lowercase());
        let has_events = accepted.is_some_and(|kinds| kinds.starts_with(b"text/event-stream"));
        let follows = query.flag("follow")?.unwrap_or(has_events);
        let expected = "earliest, latest, an offset, offsets of partitions like 0:12,1:40, or a time like 2026-01-31T12:00:00Z";
        let mut from = query
            .with("from", expected, start)?
            .unwrap_or_else(|| at(if follows { TailStart::Latest } else { TailStart::Earliest }));
        let last_id = headers.get("last-event-id").filter(|id| has_events && !id.is_empty());
        if let Some(id) = last_id.filter(|id| *id != END_ID) {
            let wrong = || {
                HttpError::invalid(
                    "Last-Event-ID is not an id of this stream",
                    "send the id unchanged, or none",
                )
            };
            from = id.to_str().ok().and_then(at_position).ok_or_else(wrong)?;
        }
        let isolation = query.with("isolation", "read_committed or read_uncommitted", |text| match text {
            "read_committed" => Some(IsolationLevel::ReadCommitted),
            "read_uncommitted" => Some(IsolationLevel::ReadUncommitted),
            _ => None,
        })?;
        let numbers = |text: &str| text.split(',').map(|number| number.parse().ok()).collect();
        let positive = |text: &str| text.parse().ok().filter(|count| *count > 0);
        let filter_text = query.text("filter")?;
        let filter = filter_text.parse::<Filter>().map_err(|error| {
            HttpError::invalid(format!("the filter is not valid: {error}"), "/openapi.json describes it")
        })?;
        let interval =
            query.with("heartbeat", "a duration with a unit, from 1s to 1d, or 0 for none", |text| {
                parse_duration(text)
                    .ok()
                    .filter(|interval| interval.is_zero() || HEARTBEATS.contains(interval))
            })?;
        let heartbeat =
            interval.or((follows || has_events).then_some(DEFAULT_HEARTBEAT)).filter(|time| !time.is_zero());
        let mut options = Options {
            request: v1::TailRequest {
                topic: topic.to_owned(),
                partitions: query
                    .with("partition", "numbers with commas between them", numbers)?
                    .unwrap_or_default(),
                until_end: !follows,
                isolation_level: isolation.unwrap_or(IsolationLevel::ReadCommitted).into(),
                report_position: has_events || interval.is_some_and(|interval| !interval.is_zero()),
                ..from
            },
            format: if has_events { Format::Events } else { Format::Lines },
            filter,
            decoding: Decoding::parse(&mut query)?,
            max_records: query.with("max_records", "a whole number from 1 on", positive)?.unwrap_or(u64::MAX),
            heartbeat,
            has_ended: last_id.is_some_and(|id| id == END_ID),
        };
        // Readers of single keys share a read in the broker. Others would only have their filter run twice.
        // Tail takes only strict filters.
        if follows && options.filter.only_key().is_some() && Filter::strict(&filter_text).is_ok() {
            options.request.filter = filter_text;
            options.request.decode = options.decoding.is_some();
            options.request.iso_times = options.decoding.is_some_and(|decoding| decoding.iso_times);
        }
        query.finish().map(|()| options)
    }
}

fn at(start: TailStart) -> v1::TailRequest {
    v1::TailRequest { start: start.into(), ..Default::default() }
}

/// A partition without an offset starts at its oldest record, because it may be new.
fn at_position(text: &str) -> Option<v1::TailRequest> {
    Some(v1::TailRequest { position: Some(position::parse(text)?), ..at(TailStart::Earliest) })
}

/// A request with the start that the text names.
fn start(text: &str) -> Option<v1::TailRequest> {
    match (text, text.parse()) {
        ("earliest", _) => Some(at(TailStart::Earliest)),
        ("latest", _) => Some(at(TailStart::Latest)),
        (_, Ok(offset)) => Some(v1::TailRequest { offset, ..at(TailStart::Offset) }),
        _ => at_position(text).or_else(|| {
            Some(v1::TailRequest { timestamp_ms: parse_time(text)?, ..at(TailStart::Timestamp) })
        }),
    }
}
