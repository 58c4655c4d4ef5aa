//! Applies a filter to stored batches, forwards or backwards.

use crate::options::Options;
use bytes::Bytes;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use thalweg_cluster_logs::decode;
use thalweg_filter::Verdict;
use thalweg_proto::v1;
use thalweg_schema_rules::{RecordReader, Rights, Times};
use thalweg_types::batch::{BatchError, BatchHeader, BatchIter, BatchRef, RecordView};
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// The result of a search of batches.
#[derive(Debug, Default)]
pub struct Matches {
    /// The matching records, in the order of the search. Those of transactions have the outcome `PENDING`.
    pub(crate) records: Vec<v1::FoundRecord>,
    /// The size of the records.
    pub(crate) bytes: usize,
    /// The boundary between the searched offsets and the others, if a limit has stopped the search.
    pub(crate) stopped_at: Option<i64>,
    /// The timestamp of the last record that was searched.
    pub(crate) reached_timestamp_ms: Option<i64>,
    /// The first record that is left out although it might match.
    pub(crate) undecoded: Option<v1::UndecodedRecord>,
}

/// The size of a record in a response, in bytes.
pub fn weight(found: &v1::FoundRecord) -> usize {
    found.record.as_ref().map_or(0, decode::weight) + found.decoded.as_ref().map_or(0, Message::encoded_len)
}

/// Decodes records with the schemas that a caller may read.
pub struct Decoder<'a, 'r> {
    pub reader: &'a mut RecordReader<'r>,
    pub rights: &'a dyn Rights,
    pub times: Times,
}

impl Decoder<'_, '_> {
    fn decode(&mut self, record: &RecordView<'_>) -> v1::DecodedRecord {
        self.reader.decode(self.rights, self.times, (record.key, record.value), || record.headers.iter())
    }
}

/// A search of batches in memory. It owns its input, so that it can run on another thread.
pub struct BatchSearch {
    pub options: Arc<Options>,
    /// Whole batches.
    pub data: Bytes,
    /// The offsets to search.
    pub offsets: Range<i64>,
    /// The maximum number of matches.
    pub max_records: usize,
    /// The match that reaches this total size is the last one.
    pub max_bytes: usize,
    /// The maximum size of one batch when it is decompressed.
    pub max_inflated_bytes: usize,
    /// The time limit. It is checked after each batch.
    pub until: Instant,
}

impl BatchSearch {
    /// Searches until the batches end or a limit is reached.
    pub fn run(&self, mut decoder: Option<Decoder<'_, '_>>) -> Result<Matches, BatchError> {
        let backwards = self.options.request.backwards;
        let mut batches = BatchIter::new(&self.data).collect::<Result<Vec<_>, _>>()?;
        batches.retain(|batch| batch.header.base_offset.get() < self.offsets.end);
        if backwards {
            batches.reverse();
        }
        let mut found = Matches::default();
        let mut scratch = Vec::new();
        for batch in batches {
            self.search_batch(&batch, &mut decoder, &mut scratch, &mut found)?;
            if found.stopped_at.is_some() {
                break;
            }
            let should_pause = decoder.as_ref().is_some_and(|decoder| decoder.reader.should_pause());
            if should_pause || Instant::now() >= self.until {
                let boundary = if backwards { batch.header.base_offset } else { batch.header.next_offset() };
                found.stopped_at = Some(boundary.get());
                break;
            }
        }
        Ok(found)
    }

    /// Adds the matches of one batch to `found`.
    fn search_batch(
        &self,
        batch: &BatchRef<'_>,
        decoder: &mut Option<Decoder<'_, '_>>,
        scratch: &mut Vec<u8>,
        found: &mut Matches,
    ) -> Result<(), BatchError> {
        let backwards = self.options.request.backwards;
        batch.walk_with_permit(scratch, self.max_inflated_bytes, |records| {
            let wanted = self.max_records - found.records.len();
            // A batch can only be read forwards. So a backward search keeps the last matches, and reaches
            // the timestamp of the first record.
            let mut matches = VecDeque::new();
            let mut reached: Option<i64> = None;
            for record in records {
                let record = record?;
                if !self.offsets.contains(&record.offset.get()) {
                    continue;
                }
                if !backwards || reached.is_none() {
                    reached = Some(record.timestamp.as_millis());
                }
                if self.is_match(&record, decoder.as_mut(), found) {
                    matches.push_back(record);
                    if matches.len() > wanted {
                        matches.pop_front();
                    } else if matches.len() == wanted && !backwards {
                        break;
                    }
                }
            }
            found.reached_timestamp_ms = reached.or(found.reached_timestamp_ms);
            if backwards {
                matches.make_contiguous().reverse();
            }
            for record in matches {
                let copy = found_record(&record, &batch.header, decoder.as_mut());
                found.bytes += weight(&copy);
                found.records.push(copy);
                if found.records.len() == self.max_records || found.bytes >= self.max_bytes {
                    let boundary = if backwards { record.offset } else { record.offset.advance(1) };
                    found.stopped_at = Some(boundary.get());
                    found.reached_timestamp_ms = Some(record.timestamp.as_millis());
                    break;
                }
            }
            Ok(())
        })
    }

    /// Applies the filter. Notes in `found` if it cannot decide on the record.
    fn is_match(
        &self,
        record: &RecordView<'_>,
        decoder: Option<&mut Decoder<'_, '_>>,
        found: &mut Matches,
    ) -> bool {
        let filter = &self.options.filter;
        let decoded = match decoder {
            Some(decoder) if !filter.is_empty() => Some(decoder.decode(record)),
            _ => None,
        };
        let verdict = filter.judge((record.key, record.value), decoded.as_ref(), || record.headers.iter());
        let is_match = verdict == Verdict::Match;
        if found.undecoded.is_none() {
            let problem = verdict.into_problem();
            found.undecoded =
                problem.map(|problem| v1::UndecodedRecord { offset: record.offset.get(), problem });
        }
        is_match
    }
}

/// Copies a record, so that the response does not keep all searched batches in memory.
fn found_record(
    record: &RecordView<'_>,
    batch: &BatchHeader,
    decoder: Option<&mut Decoder<'_, '_>>,
) -> v1::FoundRecord {
    let outcome = if batch.attributes.is_transactional() {
        v1::RecordOutcome::Pending
    } else {
        v1::RecordOutcome::Unspecified
    };
    v1::FoundRecord {
        record: Some(decode::to_proto(record, batch, Bytes::copy_from_slice)),
        outcome: outcome.into(),
        decoded: decoder.map(|decoder| decoder.decode(record)),
    }
}
