//! The request of a search, checked, and its limits.

use crate::access::{Caller, Use};
use crate::read::fetch::{DEFAULT_ANSWER_BYTES, MAX_PARTITIONS};
use crate::read::read_bound;
use std::time::Duration;
use thalweg_filter::Filter;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// The most bytes of records in an answer that a request may ask for.
pub const MAX_ANSWER_BYTES: usize = 8 << 20;

/// What a search looks for.
pub struct Options {
    /// The request, without its ranges.
    pub request: v1::SearchRequest,
    pub filter: Filter,
    /// The most records from each range.
    pub max_records: usize,
    pub budget: Budget,
    /// The caller, whose rights decide which schemas are used.
    pub caller: Caller,
}

/// How much a search may still do.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Bytes of records in the answer.
    pub answer_bytes: usize,
    /// Bytes of stored batches to read.
    pub searched_bytes: usize,
    pub until: Instant,
}

impl Budget {
    /// The bytes for some of `all` ranges, and the whole time.
    pub fn share(self, ranges: usize, all: usize) -> Budget {
        let part = |bytes: usize| (bytes * ranges / all).max(1);
        Budget { answer_bytes: part(self.answer_bytes), searched_bytes: part(self.searched_bytes), ..self }
    }

    /// Whether the search must stop.
    pub fn is_spent(&self) -> bool {
        self.answer_bytes == 0 || self.searched_bytes == 0 || Instant::now() >= self.until
    }
}

impl Options {
    /// Checks a request, and takes its ranges out.
    pub fn of(
        mut request: v1::SearchRequest,
        caller: &Caller,
    ) -> Result<(Options, Vec<v1::SearchRange>), ApiError> {
        let ranges = std::mem::take(&mut request.ranges);
        if !(1..=MAX_PARTITIONS).contains(&ranges.len()) {
            return Err(ApiError::invalid("ranges", format!("name 1 to {MAX_PARTITIONS} ranges")));
        }
        if ranges.iter().any(|range| range.first_offset < 0 || range.end_offset.is_some_and(i64::is_negative))
        {
            return Err(ApiError::invalid("ranges", "an offset must not be negative"));
        }
        read_bound(request.isolation_level)?;
        let limit = |field, value: Option<u32>, default: usize, most: usize| match value
            .map(|value| value as usize)
        {
            Some(value) if !(1..=most).contains(&value) => {
                Err(ApiError::invalid(field, format!("from 1 to {most}")))
            }
            value => Ok(value.unwrap_or(default)),
        };
        let time = Duration::from_millis(limit("max_time_ms", request.max_time_ms, 1_000, 10_000)? as u64);
        // One call uses no more than a second of the caller's quota.
        let quota = caller.access.throttle().and_then(|quota| quota.limit(Use::BytesOut)?.try_into().ok());
        let budget = Budget {
            answer_bytes: limit("max_bytes", request.max_bytes, DEFAULT_ANSWER_BYTES, MAX_ANSWER_BYTES)?,
            searched_bytes: limit("max_searched_bytes", request.max_searched_bytes, 256 << 20, 1 << 30)?
                .min(quota.unwrap_or(usize::MAX)),
            until: caller.cap(Instant::now() + time),
        };
        let filter =
            request.filter.parse().map_err(|error| ApiError::invalid("filter", format!("{error}")))?;
        let max_records = limit("max_records", request.max_records, 100, 10_000)?;
        Ok((Options { request, filter, max_records, budget, caller: caller.clone() }, ranges))
    }

    /// The request for another broker.
    pub fn request_for(&self, ranges: Vec<v1::SearchRange>, budget: Budget) -> v1::SearchRequest {
        let left = budget.until.saturating_duration_since(Instant::now()).as_millis().max(1);
        v1::SearchRequest {
            ranges,
            max_bytes: budget.answer_bytes.try_into().ok(),
            max_searched_bytes: budget.searched_bytes.try_into().ok(),
            max_time_ms: left.try_into().ok(),
            ..self.request.clone()
        }
    }
}
