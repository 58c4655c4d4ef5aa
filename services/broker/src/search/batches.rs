//! Applies a filter to stored batches, forwards or backwards.

use crate::access::Access;
use crate::read::decode;
use bytes::Bytes;
use std::collections::VecDeque;
use std::ops::Range;
use thalweg_core::batch::{BatchError, BatchIter, RecordView};
use thalweg_filter::Filter;
use thalweg_proto::v1;
use thalweg_schema::RecordReader;
use tonic_prost::prost::Message;

/// Where a search of batches stops.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub records: usize,
    /// The record that reaches this size is the last one.
    pub bytes: usize,
    /// The most bytes of one batch when it is decompressed.
    pub inflated_bytes: usize,
}

/// What a search of batches has found.
#[derive(Debug, Default)]
pub struct Matches {
    /// In the order of the search. Those of transactions are pending.
    pub records: Vec<v1::FoundRecord>,
    /// Their size.
    pub bytes: usize,
    /// The bound between the searched offsets and the others, if the search has stopped before the end of the batches.
    pub stopped_at: Option<i64>,
    /// The timestamp of the last record that was searched.
    pub reached_timestamp_ms: Option<i64>,
}

/// The size of a record in an answer, in bytes.
pub fn weight(found: &v1::FoundRecord) -> usize {
    found.record.as_ref().map_or(0, decode::weight) + found.decoded.as_ref().map_or(0, Message::encoded_len)
}

/// Decodes records with the schemas that a caller may read.
pub struct Decoder<'a, 'r> {
    pub reader: &'a mut RecordReader<'r>,
    pub access: &'a Access,
}

impl Decoder<'_, '_> {
    fn decode(&mut self, record: &RecordView<'_>) -> v1::DecodedRecord {
        self.reader.decode(self.access, (record.key, record.value), || record.headers.iter())
    }
}

/// Searches these offsets in whole batches. Asks `is_late` after each batch.
pub fn search(
    data: &[u8],
    offsets: Range<i64>,
    (filter, backwards): (&Filter, bool),
    mut decoder: Option<Decoder<'_, '_>>,
    limits: Limits,
    is_late: impl Fn() -> bool,
) -> Result<Matches, BatchError> {
    let mut batches = BatchIter::new(data).collect::<Result<Vec<_>, _>>()?;
    batches.retain(|batch| batch.header.base_offset.get() < offsets.end);
    if backwards {
        batches.reverse();
    }
    let (mut found, mut scratch) = (Matches::default(), Vec::new());
    for batch in batches {
        let header = &batch.header;
        let outcome = match header.attributes.is_transactional() {
            true => v1::RecordOutcome::Pending,
            false => v1::RecordOutcome::Unspecified,
        };
        batch.walk_with_permit(&mut scratch, limits.inflated_bytes, |records| {
            // A batch can only be read forwards. So a search backwards keeps its last matches.
            let (wanted, mut matches) = (limits.records - found.records.len(), VecDeque::new());
            let mut reached = None;
            for record in records {
                let record = record?;
                if !offsets.contains(&record.offset.get()) {
                    continue;
                }
                reached = reached.filter(|_| backwards).or(Some(record.timestamp.as_millis()));
                let decoded =
                    decoder.as_mut().filter(|_| !filter.is_empty()).map(|decoder| decoder.decode(&record));
                let json = decoded.as_ref().map(v1::DecodedRecord::json).unwrap_or_default();
                if filter.matches_decoded((record.key, record.value), json, || record.headers.iter()) {
                    matches.push_back(record);
                    if matches.len() > wanted {
                        matches.pop_front();
                    } else if matches.len() == wanted && !backwards {
                        break;
                    }
                }
            }
            found.reached_timestamp_ms = reached.or(found.reached_timestamp_ms);
            while let Some(record) = if backwards { matches.pop_back() } else { matches.pop_front() } {
                // A copy, so that the answer does not hold all that was searched.
                let copy = decode::to_proto(&record, header, Bytes::copy_from_slice);
                let decoded = decoder.as_mut().map(|decoder| decoder.decode(&record));
                let one = v1::FoundRecord { record: Some(copy), outcome: outcome.into(), decoded };
                found.bytes += weight(&one);
                found.records.push(one);
                if found.records.len() == limits.records || found.bytes >= limits.bytes {
                    found.stopped_at = Some(record.offset.get() + i64::from(!backwards));
                    found.reached_timestamp_ms = Some(record.timestamp.as_millis());
                    break;
                }
            }
            Ok(())
        })?;
        let behind = if backwards { header.base_offset } else { header.next_offset() };
        found.stopped_at = found.stopped_at.or_else(|| is_late().then_some(behind.get()));
        if found.stopped_at.is_some() {
            break;
        }
    }
    Ok(found)
}
