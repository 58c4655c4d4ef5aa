//! Searches ranges of offsets, one piece after another.

use super::batches::{self, Decoder, Limits};
use super::options::{Budget, Options};
use super::{ANSWER_MARGIN, LEADER_WAIT, Searches, untouched};
use crate::byte_budget::Charge;
use crate::forward::{fetch, scatter};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use thalweg_core::ErrorCode;
use thalweg_core::batch::{BatchHeader, BatchIter};
use thalweg_partition::errors;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_schema::RecordReader;
use tokio::time::{Instant, timeout_at};

/// The sizes of the first and the largest piece, in bytes. Each piece is twice as large as the one before.
const FIRST_PIECE: usize = 32 << 10;
const LARGEST_PIECE: usize = 2 << 20;
/// How much further a search backwards reaches after offsets without records.
const GAP_GROWTH: i64 = 8;

/// Searches the ranges in their order, each with an equal share of what is left of the budget. The first one that has
/// offsets always advances.
pub async fn search_all(
    searches: &Searches,
    options: &Arc<Options>,
    ranges: Vec<v1::SearchRange>,
    mut budget: Budget,
) -> Result<v1::SearchResponse, ApiError> {
    let ends = ends(searches, options, &ranges).await?;
    let (mut answer, mut has_begun) = (v1::SearchResponse::default(), false);
    let mut open = ranges.iter().zip(&ends).filter(|(range, end)| !existing(range, end).is_empty()).count();
    for (range, end) in ranges.iter().zip(ends) {
        let (Range { start: first, end: last }, left) = (existing(range, &end), open.max(1));
        open -= usize::from(first < last);
        if end.error.is_some() || (has_begun && budget.is_spent()) {
            answer.results.push(v1::SearchResult { error: end.error, ..untouched(*range) });
            continue;
        }
        let now = Instant::now();
        let until = now + budget.until.saturating_duration_since(now) / left as u32;
        let mut search = RangeSearch {
            searches,
            options,
            partition: range.partition,
            rest: first..last,
            budget: Budget { until, ..budget.share(1, left) },
            searched_bytes: 0,
            result: v1::SearchResult {
                end_offset: Some(last),
                deleted_offsets: first - range.first_offset,
                ..Default::default()
            },
        };
        has_begun |= first < last;
        search.result.error = search.run().await.err().map(|error| error.to_proto());
        let RangeSearch { rest, searched_bytes, result, .. } = search;
        budget.answer_bytes =
            budget.answer_bytes.saturating_sub(result.records.iter().map(batches::weight).sum());
        budget.searched_bytes = budget.searched_bytes.saturating_sub(searched_bytes);
        answer.searched_bytes += searched_bytes as u64;
        let rest = v1::SearchRange { first_offset: rest.start, end_offset: Some(rest.end), ..*range };
        answer.results.push(v1::SearchResult { rest: Some(rest), ..result });
    }
    Ok(answer)
}

/// The offsets of a range that its partition has.
fn existing(range: &v1::SearchRange, partition: &v1::ListOffsetsResult) -> Range<i64> {
    let end = range.end_offset.map_or(partition.offset, |wanted| wanted.min(partition.offset));
    range.first_offset.max(partition.log_start_offset.unwrap_or(0).min(end))..end
}

/// Where the partition of each range begins and ends.
async fn ends(
    searches: &Searches,
    options: &Options,
    ranges: &[v1::SearchRange],
) -> Result<Vec<v1::ListOffsetsResult>, ApiError> {
    let v1::SearchRequest { topic, topic_id, isolation_level, .. } = &options.request;
    let partitions = ranges.iter().map(|range| v1::ListOffsetsPartition {
        topic: topic.clone(),
        topic_id: topic_id.clone(),
        partition: range.partition,
        ..Default::default()
    });
    let request = v1::ListOffsetsRequest {
        partitions: partitions.collect(),
        isolation_level: *isolation_level,
        routing: 0,
    };
    let (forwarder, now) = (Arc::clone(&searches.forwarder), Instant::now());
    let answer = scatter::list_offsets_with_leader_limit(
        forwarder,
        request,
        now + LEADER_WAIT,
        now + ANSWER_MARGIN / 2,
    );
    Ok(answer.await?.results)
}

/// The search of one range.
struct RangeSearch<'a> {
    searches: &'a Searches,
    options: &'a Arc<Options>,
    partition: i32,
    rest: Range<i64>,
    budget: Budget,
    searched_bytes: usize,
    result: v1::SearchResult,
}

/// Whole batches, without markers.
struct Piece {
    data: Bytes,
    next_offset: i64,
    last_stable_offset: i64,
    _charge: Charge,
}

impl Piece {
    fn headers(&self) -> impl Iterator<Item = BatchHeader> {
        BatchIter::new(&self.data).flatten().map(|batch| batch.header)
    }
}

impl RangeSearch<'_> {
    async fn run(&mut self) -> Result<(), ApiError> {
        let (searches, backwards) = (self.searches, self.options.request.backwards);
        // Backwards, a piece must reach the end of the rest. `span` is the number of offsets that it is expected to have.
        let (mut size, mut span) = (FIRST_PIECE, 1);
        while !self.rest.is_empty() {
            let turn =
                timeout_at(self.options.budget.until + ANSWER_MARGIN / 2, searches.turns.acquire()).await;
            let _turn =
                turn.map_err(|_| ApiError::new(ErrorCode::Throttled, "too many searches are in progress"))?;
            let from = if backwards { self.rest.start.max(self.rest.end - span) } else { self.rest.start };
            let piece = self.fetch(from, size, self.options.request.isolation_level).await?;
            if backwards && piece.next_offset < self.rest.end {
                span = ((piece.next_offset - from) * 3 / 4).min((self.rest.end - from) / 2).max(1);
                continue;
            }
            let first = piece.headers().next().map_or(from, |header| header.base_offset.get().min(from));
            let offsets = first.max(self.rest.start)..piece.next_offset.min(self.rest.end);
            let wanted = piece.headers().filter(|header| header.base_offset.get() < offsets.end);
            let bytes = wanted.map(|header| header.size() as i64).sum::<i64>();
            size = (2 * size).min(LARGEST_PIECE).min(self.budget.searched_bytes.max(FIRST_PIECE));
            let (count, aim) = (offsets.end - first, size as i64 * 3 / 4);
            span = count
                .saturating_mul(aim)
                .checked_div(bytes)
                .unwrap_or(count.saturating_mul(GAP_GROWTH))
                .max(1);
            self.search_piece(piece, offsets).await?;
            if self.budget.is_spent() || self.result.records.len() == self.options.max_records {
                break;
            }
        }
        Ok(())
    }

    /// Adds the matches among these offsets of a piece to the result, and takes the searched offsets from the rest.
    async fn search_piece(&mut self, piece: Piece, offsets: Range<i64>) -> Result<(), ApiError> {
        let limits = Limits {
            records: self.options.max_records - self.result.records.len(),
            bytes: self.budget.answer_bytes,
            inflated_bytes: self.searches.forwarder.config.limits.max_inflated_bytes,
        };
        let (options, data, wanted) = (Arc::clone(self.options), piece.data.clone(), offsets.clone());
        let until = self.budget.until;
        let search = move |reader: Option<&mut RecordReader<'_>>| {
            let decoder = reader.map(|reader| Decoder { reader, access: &options.caller.access });
            let what = (&options.filter, options.request.backwards);
            batches::search(&data, wanted.clone(), what, decoder, limits, || Instant::now() >= until)
        };
        let found = match self.options.request.decode {
            true => {
                let schemas = &self.searches.forwarder.writes.schemas;
                schemas.with_decoder(&self.options.caller, move |reader| search(Some(reader))).await?
            }
            false => blocking::run(move || search(None))
                .await
                .map_err(|error| errors::internal("the search failed", error))?,
        };
        let mut found = found.map_err(|error| {
            ApiError::new(ErrorCode::StorageError, format!("a stored batch cannot be read: {error}"))
        })?;
        self.find_outcomes(&mut found.records, piece).await?;
        let stopped_at = found.stopped_at.map(|offset| offset.clamp(offsets.start, offsets.end));
        match self.options.request.backwards {
            true => self.rest.end = stopped_at.unwrap_or(offsets.start),
            false => self.rest.start = stopped_at.unwrap_or(offsets.end),
        }
        self.budget.answer_bytes = self.budget.answer_bytes.saturating_sub(found.bytes);
        self.result.reached_timestamp_ms = found.reached_timestamp_ms.or(self.result.reached_timestamp_ms);
        self.result.records.extend(found.records);
        Ok(())
    }

    /// Decides the pending records of a piece that are stable. Those that a reader of committed records does not get
    /// are aborted.
    async fn find_outcomes(
        &mut self,
        records: &mut [v1::FoundRecord],
        mut piece: Piece,
    ) -> Result<(), ApiError> {
        let pending = records.iter_mut().filter(|found| found.outcome() == v1::RecordOutcome::Pending);
        let pending = pending.filter_map(|found| Some((found.record.as_ref()?.offset, &mut found.outcome)));
        let mut stable = Vec::from_iter(pending.filter(|(offset, _)| *offset < piece.last_stable_offset));
        stable.sort_unstable_by_key(|(offset, _)| *offset);
        let (committed, size) = (v1::IsolationLevel::ReadCommitted.into(), piece.data.len());
        let (mut headers, mut known_to) = (Vec::from_iter(piece.headers()), 0);
        if self.options.request.isolation_level == committed {
            known_to = piece.next_offset;
        }
        for (offset, outcome) in stable {
            if offset >= known_to {
                piece = self.fetch(offset, size, committed).await?;
                (headers, known_to) = (piece.headers().collect(), piece.next_offset);
            }
            let batch = headers.get(headers.partition_point(|header| header.next_offset().get() <= offset));
            *outcome = match batch.is_some_and(|header| header.base_offset.get() <= offset) {
                true => v1::RecordOutcome::Committed.into(),
                false => v1::RecordOutcome::Aborted.into(),
            };
        }
        Ok(())
    }

    /// Reads about `size` bytes, and counts them. The piece ends behind `offset`.
    async fn fetch(&mut self, offset: i64, size: usize, isolation_level: i32) -> Result<Piece, ApiError> {
        let max_bytes = size.min(self.searches.forwarder.config.limits.max_fetch_bytes).try_into().ok();
        let (topic, topic_id) = (self.options.request.topic.clone(), self.options.request.topic_id.clone());
        let partition = self.partition;
        let request = v1::FetchRequest {
            partitions: vec![v1::FetchPartition {
                topic,
                topic_id,
                partition,
                offset,
                max_bytes,
                ..Default::default()
            }],
            min_bytes: Some(0),
            max_wait_ms: Some(0),
            max_bytes,
            isolation_level,
            format: v1::RecordFormat::Batches.into(),
            ..Default::default()
        };
        let until = Instant::now() + ANSWER_MARGIN / 2;
        let (mut answer, charge) = fetch::fetch(&self.searches.forwarder, request, Some(until)).await?;
        match answer.partitions.pop().filter(|found| found.next_offset > offset) {
            Some(v1::PartitionData {
                data: Some(Data::RecordBatches(data)),
                next_offset,
                last_stable_offset,
                ..
            }) => {
                self.searched_bytes += data.len();
                self.budget.searched_bytes = self.budget.searched_bytes.saturating_sub(data.len());
                Ok(Piece { data, next_offset, last_stable_offset, _charge: charge })
            }
            // A new leader does not know yet how far its log is committed.
            _ => Err(ApiError::new(
                ErrorCode::OffsetNotAvailable,
                format!("offset {offset} cannot be read yet"),
            )),
        }
    }
}
