//! Searches ranges of offsets on this broker, one chunk of batches after another.

use crate::batches::{self, BatchSearch, Decoder, Matches};
use crate::options::{Budget, Options};
use crate::{DecodingSearch, LEADER_WAIT, RESPONSE_MARGIN, Searches};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use thalweg_cluster_logs::errors;
use thalweg_cluster_logs::logs::{
    Deadlines, FoundOffset, Isolation, OffsetQuery, OffsetsRequest, PartitionRef, ReadRequest,
};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_runtime::byte_budget::Charge;
use thalweg_schema_rules::Times;
use thalweg_types::batch::{BatchHeader, BatchIter};
use thalweg_types::{ErrorCode, Offset, PartitionId};
use tokio::time::{Instant, timeout_at};

/// The size of the first chunk of a range. Each further chunk is twice as large as the one before.
const FIRST_CHUNK_BYTES: usize = 32 << 10;
/// The maximum size of a chunk.
const MAX_CHUNK_BYTES: usize = 2 << 20;
/// The factor by which a backward search widens its step after offsets without records.
const GAP_GROWTH: i64 = 8;

/// The result for a range whose search has not begun.
pub fn unsearched(range: v1::SearchRange) -> v1::SearchResult {
    v1::SearchResult { rest: Some(range), ..Default::default() }
}

/// The result for a range whose search cannot begin.
pub fn failed(range: v1::SearchRange, error: &ApiError) -> v1::SearchResult {
    v1::SearchResult { error: Some(error.to_proto()), ..unsearched(range) }
}

/// Searches the ranges in their order, each with an equal share of the remaining budget. The first range that
/// has offsets always advances.
///
/// A range in the object store may use all remaining time. With a small share, it would stop before it has
/// searched what was downloaded for it.
pub async fn search_all(
    searches: &Searches,
    options: &Arc<Options>,
    ranges: Vec<v1::SearchRange>,
    mut budget: Budget,
) -> Result<v1::SearchResponse, ApiError> {
    let existing = existing_offsets(searches, options, &ranges).await?;
    let mut ranges_left = existing.iter().flatten().filter(|offsets| offsets.start < offsets.end).count();
    let mut has_begun = false;
    let mut response = v1::SearchResponse::default();
    for (range, offsets) in ranges.into_iter().zip(existing) {
        let offsets = match offsets {
            Ok(offsets) => offsets,
            Err(error) => {
                response.results.push(failed(range, &error));
                continue;
            }
        };
        if has_begun && budget.is_spent() {
            response.results.push(unsearched(range));
            continue;
        }
        let shares = ranges_left.max(1);
        if !offsets.is_empty() {
            ranges_left -= 1;
            has_begun = true;
        }
        let mut own_budget = budget.share(1, shares);
        if begins_in_tier(searches, options, &range, &offsets) {
            own_budget.searched_bytes = budget.searched_bytes;
        } else {
            let now = Instant::now();
            own_budget.until = now + budget.until.saturating_duration_since(now) / shares as u32;
        }
        let mut search = RangeSearch {
            searches,
            options,
            partition: options.partition(&range),
            rest: offsets.clone(),
            budget: own_budget,
            searched_bytes: 0,
            records: Vec::new(),
            reached_timestamp_ms: None,
            undecoded: None,
            lost_offsets: 0,
        };
        let outcome = search.run().await;

        let RangeSearch { rest, searched_bytes, records, reached_timestamp_ms, undecoded, .. } = search;
        let found_bytes: usize = records.iter().map(batches::weight).sum();
        budget.response_bytes = budget.response_bytes.saturating_sub(found_bytes);
        budget.searched_bytes = budget.searched_bytes.saturating_sub(searched_bytes);
        response.searched_bytes += searched_bytes as u64;
        response.results.push(v1::SearchResult {
            records,
            rest: Some(v1::SearchRange { first_offset: rest.start, end_offset: Some(rest.end), ..range }),
            end_offset: Some(offsets.end),
            reached_timestamp_ms,
            undecoded,
            deleted_offsets: offsets.start - range.first_offset,
            lost_offsets: search.lost_offsets,
            error: outcome.err().map(|error| error.to_proto()),
        });
    }
    Ok(response)
}

/// Whether the search of these offsets begins with records that are uploaded to the object store.
fn begins_in_tier(
    searches: &Searches,
    options: &Options,
    range: &v1::SearchRange,
    offsets: &Range<i64>,
) -> bool {
    let first = if options.request.backwards { offsets.end - 1 } else { offsets.start };
    let image = searches.context.metadata.image();
    let partition =
        image.topic_by_id(options.topic_id).and_then(|topic| topic.partition(PartitionId(range.partition)));
    partition.and_then(|partition| partition.tier.as_deref()).is_some_and(|tier| first < tier.end.get())
}

/// The offsets of each range that its partition has. The error of a single range is the error of the call.
async fn existing_offsets(
    searches: &Searches,
    options: &Options,
    ranges: &[v1::SearchRange],
) -> Result<Vec<Result<Range<i64>, ApiError>>, ApiError> {
    let now = Instant::now();
    let request = OffsetsRequest {
        partitions: ranges.iter().map(|range| options.partition(range)).collect(),
        query: OffsetQuery::Latest,
        isolation: options.isolation,
        deadlines: Deadlines { find_leaders: now + LEADER_WAIT, respond: now + RESPONSE_MARGIN / 2 },
    };
    let ends = searches.logs.offsets(request).await?;
    if let [Err(error)] = ends.as_slice() {
        return Err(error.clone());
    }
    Ok(ranges.iter().zip(ends).map(|(range, latest)| clamp_to_log(range, latest?)).collect())
}

/// The part of a range between the start and the end of its log.
fn clamp_to_log(range: &v1::SearchRange, latest: FoundOffset) -> Result<Range<i64>, ApiError> {
    let log_start = latest.log_start.unwrap_or(Offset::ZERO).get();
    let log_end = latest.required()?.get();
    let end = range.end_offset.map_or(log_end, |wanted| wanted.min(log_end));
    let start = range.first_offset.max(log_start.min(end));
    Ok(start..end)
}

/// The search of one range.
struct RangeSearch<'a> {
    searches: &'a Searches,
    options: &'a Arc<Options>,
    partition: PartitionRef,
    /// The offsets that are not searched yet.
    rest: Range<i64>,
    budget: Budget,
    searched_bytes: usize,
    /// The matches so far.
    records: Vec<v1::FoundRecord>,
    /// The timestamp of the last record that was searched.
    reached_timestamp_ms: Option<i64>,
    undecoded: Option<v1::UndecodedRecord>,
    /// The number of searched offsets whose records the object store has lost.
    lost_offsets: i64,
}

/// The result of one read: whole batches, without transaction markers.
struct Chunk {
    data: Bytes,
    next_offset: i64,
    last_stable_offset: i64,
    lost: Vec<v1::SkippedRecords>,
    _charge: Charge,
}

impl Chunk {
    fn headers(&self) -> impl Iterator<Item = BatchHeader> {
        BatchIter::new(&self.data).flatten().map(|batch| batch.header)
    }

    /// Estimates how many offsets fill three quarters of `chunk_bytes`, from these offsets of this chunk.
    fn estimate_span(&self, offsets: Range<i64>, chunk_bytes: usize) -> i64 {
        let headers = self.headers().filter(|header| header.base_offset.get() < offsets.end);
        let bytes: i64 = headers.map(|header| header.size() as i64).sum();
        let count = offsets.end - offsets.start;
        let target_bytes = chunk_bytes as i64 * 3 / 4;
        let span = match bytes {
            0 => count.saturating_mul(GAP_GROWTH),
            _ => count.saturating_mul(target_bytes) / bytes,
        };
        span.max(1)
    }
}

impl RangeSearch<'_> {
    async fn run(&mut self) -> Result<(), ApiError> {
        let searches = self.searches;
        let backwards = self.options.request.backwards;
        let permit_deadline = self.options.budget.until + RESPONSE_MARGIN / 2;
        let mut chunk_bytes = FIRST_CHUNK_BYTES;
        // A log can only be read forwards. So a backward search reads from `span` offsets before the end of
        // the rest, and the chunk must reach that end.
        let mut span: i64 = 1;
        while !self.rest.is_empty() {
            let _permit = timeout_at(permit_deadline, searches.permits.acquire())
                .await
                .map_err(|_| ApiError::new(ErrorCode::Throttled, "too many searches are in progress"))?;
            let from = if backwards { self.rest.start.max(self.rest.end - span) } else { self.rest.start };
            let chunk = self.read(from, chunk_bytes, self.options.isolation).await?;
            if backwards && chunk.next_offset < self.rest.end {
                // The span was too wide for one chunk.
                let covered = chunk.next_offset - from;
                let needed = self.rest.end - from;
                span = (covered * 3 / 4).min(needed / 2).max(1);
                continue;
            }
            // The first batch can begin before `from`.
            let start = chunk.headers().next().map_or(from, |header| header.base_offset.get().min(from));
            let end = chunk.next_offset.min(self.rest.end);
            let allowed_bytes = self.budget.searched_bytes.clamp(FIRST_CHUNK_BYTES, MAX_CHUNK_BYTES);
            chunk_bytes = (2 * chunk_bytes).min(allowed_bytes);
            span = chunk.estimate_span(start..end, chunk_bytes);
            self.search_chunk(chunk, start.max(self.rest.start)..end).await?;
            if self.budget.is_spent() || self.records.len() == self.options.max_records {
                break;
            }
        }
        Ok(())
    }

    /// Collects the matches among these offsets of a chunk, and removes the searched offsets from the rest.
    async fn search_chunk(&mut self, mut chunk: Chunk, offsets: Range<i64>) -> Result<(), ApiError> {
        let mut found = self.find_matches(chunk.data.clone(), offsets.clone()).await?;
        let lost = std::mem::take(&mut chunk.lost);
        self.find_outcomes(&mut found.records, chunk).await?;
        let stopped_at = found.stopped_at.map(|offset| offset.clamp(offsets.start, offsets.end));
        let searched = if self.options.request.backwards {
            self.rest.end = stopped_at.unwrap_or(offsets.start);
            self.rest.end..offsets.end
        } else {
            self.rest.start = stopped_at.unwrap_or(offsets.end);
            offsets.start..self.rest.start
        };
        for gap in lost {
            let overlap = gap.next_offset.min(searched.end) - gap.first_offset.max(searched.start);
            self.lost_offsets += overlap.max(0);
        }
        self.budget.response_bytes = self.budget.response_bytes.saturating_sub(found.bytes);
        self.reached_timestamp_ms = found.reached_timestamp_ms.or(self.reached_timestamp_ms);
        self.undecoded = self.undecoded.take().or(found.undecoded);
        self.records.extend(found.records);
        Ok(())
    }

    /// Applies the filter on a thread that may block.
    async fn find_matches(&self, data: Bytes, offsets: Range<i64>) -> Result<Matches, ApiError> {
        let search = BatchSearch {
            options: Arc::clone(self.options),
            data,
            offsets,
            max_records: self.options.max_records - self.records.len(),
            max_bytes: self.budget.response_bytes,
            max_inflated_bytes: self.searches.context.config.limits.max_inflated_bytes,
            until: self.budget.until,
        };
        let found = if self.options.request.decode {
            self.searches.schemas.run(&self.options.caller, with_decoding(search)).await?
        } else {
            let outcome = blocking::run(move || search.run(None)).await;
            outcome.map_err(|error| errors::internal("the search failed", error))?
        };
        found.map_err(|error| {
            ApiError::new(ErrorCode::StorageError, format!("a stored batch cannot be read: {error}"))
        })
    }

    /// Sets the outcome of the pending records below the last stable offset. A record is committed if a read
    /// with `read_committed` returns it, and aborted otherwise.
    async fn find_outcomes(
        &mut self,
        records: &mut [v1::FoundRecord],
        mut chunk: Chunk,
    ) -> Result<(), ApiError> {
        let mut stable = Vec::new();
        for found in records {
            if found.outcome() == v1::RecordOutcome::Pending
                && let Some(offset) = found.record.as_ref().map(|record| record.offset)
                && offset < chunk.last_stable_offset
            {
                stable.push((offset, found));
            }
        }
        stable.sort_unstable_by_key(|(offset, _)| *offset);

        let chunk_bytes = chunk.data.len();
        // The batches of the last read with `read_committed`, and the offset at which that read has ended.
        let mut committed: Vec<BatchHeader> = Vec::new();
        let mut committed_end = 0;
        if self.options.isolation == Isolation::ReadCommitted {
            committed = chunk.headers().collect();
            committed_end = chunk.next_offset;
        }
        for (offset, found) in stable {
            if offset >= committed_end {
                chunk = self.read(offset, chunk_bytes, Isolation::ReadCommitted).await?;
                committed = chunk.headers().collect();
                committed_end = chunk.next_offset;
            }
            let index = committed.partition_point(|header| header.next_offset().get() <= offset);
            let is_committed = committed.get(index).is_some_and(|header| header.base_offset.get() <= offset);
            let outcome =
                if is_committed { v1::RecordOutcome::Committed } else { v1::RecordOutcome::Aborted };
            found.outcome = outcome.into();
        }
        Ok(())
    }

    /// Reads about `max_bytes`, and counts them against the budget. The chunk covers at least `offset`.
    async fn read(&mut self, offset: i64, max_bytes: usize, isolation: Isolation) -> Result<Chunk, ApiError> {
        let request = ReadRequest {
            isolation,
            min_bytes: 0,
            deadline: Some(Instant::now() + RESPONSE_MARGIN / 2),
            ..ReadRequest::one(self.partition.clone(), Offset(offset), max_bytes)
        };
        let mut response = self.searches.logs.read(request).await?;
        let Some(batches) = response.take_one()?.filter(|batches| batches.next_offset.get() > offset) else {
            // A new leader does not know yet how far its log is committed.
            let message = format!("offset {offset} cannot be read yet");
            return Err(ApiError::new(ErrorCode::OffsetNotAvailable, message));
        };
        self.searched_bytes += batches.bytes.len();
        self.budget.searched_bytes = self.budget.searched_bytes.saturating_sub(batches.bytes.len());
        Ok(Chunk {
            data: batches.bytes,
            next_offset: batches.next_offset.get(),
            last_stable_offset: batches.ends.last_stable_offset.get(),
            lost: batches.lost,
            _charge: response.charge,
        })
    }
}

fn with_decoding(search: BatchSearch) -> DecodingSearch {
    let times = Times::of_request(search.options.request.iso_times);
    Box::new(move |reader, rights| search.run(Some(Decoder { reader, rights, times })))
}
