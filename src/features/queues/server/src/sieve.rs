//! [`Sieve`]: applies a queue's filter during one scan.
//!
//! Only a record that surely fails the filter is skipped. One that the filter can never decide is delivered. If a
//! schema is unavailable or does not fit the filter, the scan fails, and the coordinator repeats it.

use crate::check;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::decode::to_proto;
use thalweg_cluster_logs::selection::{Decoding, Selector, TopicFilter};
use thalweg_filter::Verdict;
use thalweg_proto::access::principal;
use thalweg_proto::internal::v1::{ScanRequest, ScanResponse};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::Reader;
use thalweg_types::batch::{BatchHeader, RecordView};

/// A scan ends when it has tested this many bytes. Compressed batches can have far more than were read.
const MAX_TESTED_BYTES: usize = 16 << 20;
/// The bytes that each record counts for, besides its content.
const RECORD_OVERHEAD: usize = 64;
/// The most stored bytes that a quick filter tests on the runtime's own threads.
const MAX_BYTES_IN_PLACE: usize = 64 << 10;

/// The filter of one scan, and what it has seen.
pub struct Sieve {
    topic_filter: TopicFilter,
    /// The queue has counted the skipped records below this offset.
    counted_end: i64,
    tested_bytes: usize,
    /// The listed records whose verdict depends on a schema.
    undecided: Vec<v1::Record>,
    skipped_records: i64,
    skipped_bytes: u64,
}

impl Sieve {
    /// `None` if the queue has no filter.
    pub fn of(request: &ScanRequest) -> Result<Option<Sieve>, ApiError> {
        if request.filter.is_empty() {
            return Ok(None);
        }
        let topic_filter = TopicFilter {
            topic: request.partition.as_ref().map(|partition| partition.topic.clone()).unwrap_or_default(),
            filter: Arc::new(check::filter(&request.filter)?),
            decoding: Decoding::STORED,
            owner: owner_of_filter(request)?,
        };
        Ok(Some(Sieve {
            topic_filter,
            counted_end: request.counted_end,
            tested_bytes: 0,
            undecided: Vec::new(),
            skipped_records: 0,
            skipped_bytes: 0,
        }))
    }

    /// Whether batches of this size must be tested on a blocking thread.
    pub fn is_slow(&self, stored_bytes: usize) -> bool {
        !self.topic_filter.filter.is_quick() || stored_bytes > MAX_BYTES_IN_PLACE
    }

    /// Whether the scan has done as much work as it may.
    pub fn is_exhausted(&self) -> bool {
        self.tested_bytes >= MAX_TESTED_BYTES
    }

    /// Whether a record is skipped without a look at schemas. `record_bytes` is its estimated size in the log.
    pub fn skips(&mut self, record: &RecordView<'_>, batch: &BatchHeader, record_bytes: u32) -> bool {
        let length = |data: Option<&[u8]>| data.map_or(0, <[u8]>::len);
        let headers: usize =
            record.headers.iter().map(|header| header.key.len() + length(header.value)).sum();
        self.tested_bytes += RECORD_OVERHEAD + length(record.key) + length(record.value) + headers;
        match self
            .topic_filter
            .filter
            .judge_before_decoding((record.key, record.value), || record.headers.iter())
        {
            Some(Verdict::Miss) => {
                self.count(record.offset.get(), record_bytes);
                return true;
            }
            Some(_) => {}
            None => self.undecided.push(to_proto(record, batch, Bytes::copy_from_slice)),
        }
        false
    }

    /// Removes the records that fail the filter once they are decoded, and adds the counts. The response must
    /// list each record by itself.
    pub async fn finish(
        mut self,
        response: &mut ScanResponse,
        selector: &Selector,
        caller: &Caller,
    ) -> Result<(), ApiError> {
        if !self.undecided.is_empty() {
            let verdicts = selector.judge(caller, &self.topic_filter, &self.undecided).await?;
            let missed = self.undecided.iter().zip(verdicts).filter(|(_, verdict)| *verdict == Verdict::Miss);
            let missed = BTreeSet::from_iter(missed.map(|(record, _)| record.offset));
            response.records.retain(|listed| {
                let is_missed = missed.contains(&listed.offset);
                if is_missed {
                    self.count(listed.offset, listed.record_bytes);
                }
                !is_missed
            });
        }
        response.skipped_records = self.skipped_records;
        response.skipped_bytes = self.skipped_bytes;
        Ok(())
    }

    fn count(&mut self, offset: i64, record_bytes: u32) {
        if offset >= self.counted_end {
            self.skipped_records += 1;
            self.skipped_bytes += u64::from(record_bytes);
        }
    }
}

fn owner_of_filter(request: &ScanRequest) -> Result<Option<Reader>, ApiError> {
    if request.filter_owner.is_empty() {
        return Ok(None);
    }
    let roles = request.filter_owner_roles.iter().map(|role| principal(role, "filter_owner_roles"));
    Ok(Some(Reader {
        principal: principal(&request.filter_owner, "filter_owner")?,
        roles: roles.collect::<Result<_, _>>()?,
        is_super_user: false,
    }))
}
