//! The checked request of a search, and its limits.

use bytes::Bytes;
use std::time::Duration;
use thalweg_cluster_logs::BrokerContext;
use thalweg_cluster_logs::api::DEFAULT_ANSWER_BYTES;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::errors::{another_topic, unknown_topic};
use thalweg_cluster_logs::logs::{Isolation, MAX_PARTITIONS, PartitionRef};
use thalweg_filter::Filter;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{PartitionId, TopicId};
use tokio::time::Instant;

/// The maximum size of the records in a response that a request may ask for.
pub const MAX_RESPONSE_BYTES: usize = 8 << 20;

const TIME_MS: LimitField = LimitField { name: "max_time_ms", default: 1_000, max: 10_000 };
const RESPONSE_BYTES: LimitField =
    LimitField { name: "max_bytes", default: DEFAULT_ANSWER_BYTES, max: MAX_RESPONSE_BYTES };
const SEARCHED_BYTES: LimitField =
    LimitField { name: "max_searched_bytes", default: 256 << 20, max: 1 << 30 };
const RECORDS: LimitField = LimitField { name: "max_records", default: 100, max: 10_000 };

/// A field of the request that sets a limit.
struct LimitField {
    name: &'static str,
    default: usize,
    max: usize,
}

impl LimitField {
    /// Checks the field's value. Returns the default if it is absent.
    fn read(&self, value: Option<u32>) -> Result<usize, ApiError> {
        let value = value.map_or(self.default, |value| value as usize);
        if !(1..=self.max).contains(&value) {
            return Err(ApiError::invalid(self.name, format!("from 1 to {}", self.max)));
        }
        Ok(value)
    }
}

/// The parameters that all ranges of a search have in common.
pub struct Options {
    /// The request, without its ranges.
    pub request: v1::SearchRequest,
    /// The id that the topic had when the search began.
    pub topic_id: TopicId,
    pub isolation: Isolation,
    pub filter: Filter,
    /// The maximum number of records from each range.
    pub max_records: usize,
    pub budget: Budget,
    /// The caller, whose permissions decide which schemas are used.
    pub caller: Caller,
}

/// The bytes and the time that a search has left.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Bytes of records in the response.
    pub response_bytes: usize,
    /// Bytes of stored batches to read.
    pub searched_bytes: usize,
    pub until: Instant,
}

impl Budget {
    /// The budget for `ranges` out of `all` ranges: their share of the bytes, and the whole time.
    pub fn share(self, ranges: usize, all: usize) -> Budget {
        let part = |bytes: usize| (bytes * ranges / all).max(1);
        Budget {
            response_bytes: part(self.response_bytes),
            searched_bytes: part(self.searched_bytes),
            ..self
        }
    }

    /// Whether the search must stop.
    pub fn is_spent(&self) -> bool {
        self.response_bytes == 0 || self.searched_bytes == 0 || Instant::now() >= self.until
    }
}

/// Checks the ranges of a request.
pub fn check_ranges(ranges: &[v1::SearchRange]) -> Result<(), ApiError> {
    if !(1..=MAX_PARTITIONS).contains(&ranges.len()) {
        return Err(ApiError::invalid("ranges", format!("name 1 to {MAX_PARTITIONS} ranges")));
    }
    if ranges.iter().any(|range| range.first_offset < 0 || range.end_offset.is_some_and(i64::is_negative)) {
        return Err(ApiError::invalid("ranges", "an offset must not be negative"));
    }
    Ok(())
}

impl Options {
    /// Checks a request, except for its ranges, and looks up its topic.
    pub fn of(
        context: &BrokerContext,
        caller: &Caller,
        request: v1::SearchRequest,
    ) -> Result<Options, ApiError> {
        let isolation = Isolation::from_field(request.isolation_level)?;
        let max_time = Duration::from_millis(TIME_MS.read(request.max_time_ms)? as u64);
        // One call uses no more than a second of the caller's quota.
        let quota = caller.access.read_quota().and_then(|bytes| usize::try_from(bytes).ok());
        let budget = Budget {
            response_bytes: RESPONSE_BYTES.read(request.max_bytes)?,
            searched_bytes: SEARCHED_BYTES.read(request.max_searched_bytes)?.min(quota.unwrap_or(usize::MAX)),
            until: caller.cap(Instant::now() + max_time),
        };
        let filter = request
            .filter
            .parse::<Filter>()
            .map_err(|error| ApiError::invalid("filter", error.to_string()))?;
        let max_records = RECORDS.read(request.max_records)?;
        let topic_id = context.known_topic(&request.topic).ok_or_else(|| unknown_topic(&request.topic))?.id;
        if !request.topic_id.is_empty() && *request.topic_id != topic_id.0 {
            return Err(another_topic(&request.topic));
        }
        Ok(Options { request, topic_id, isolation, filter, max_records, budget, caller: caller.clone() })
    }

    /// The partition of a range.
    pub fn partition(&self, range: &v1::SearchRange) -> PartitionRef {
        PartitionRef {
            topic: self.request.topic.clone(),
            topic_id: Some(self.topic_id),
            index: PartitionId(range.partition),
        }
    }

    /// The request for another broker.
    pub fn request_for(&self, ranges: Vec<v1::SearchRange>, budget: Budget) -> v1::SearchRequest {
        let time_left = budget.until.saturating_duration_since(Instant::now());
        v1::SearchRequest {
            topic_id: Bytes::copy_from_slice(&self.topic_id.0),
            ranges,
            max_bytes: budget.response_bytes.try_into().ok(),
            max_searched_bytes: budget.searched_bytes.try_into().ok(),
            max_time_ms: time_left.as_millis().max(1).try_into().ok(),
            ..self.request.clone()
        }
    }
}
