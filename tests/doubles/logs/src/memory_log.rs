//! [`MemoryLog`]: one partition of [`MemoryLogs`](super::MemoryLogs).

use super::ALL_BYTES;
use thalweg_cluster_logs::logs::{FoundOffset, Isolation, OffsetQuery, ReadBatches};
use thalweg_partition::errors;
use thalweg_proto::ApiError;
use thalweg_types::batch::{BatchHeader, BatchRef, HEADER_LEN};
use thalweg_types::stored_read::Ends;
use thalweg_types::transaction::Outcome;
use thalweg_types::{LeaderEpoch, Offset, ProducerId, Timestamp};

const LEADER_EPOCH: LeaderEpoch = LeaderEpoch(0);

/// The batches of one partition. A transaction marker is only a gap in their offsets.
#[derive(Default)]
pub(super) struct MemoryLog {
    batches: Vec<StoredBatch>,
    start: Offset,
    end: Offset,
    /// The error that a test has injected.
    pub failure: Option<ApiError>,
}

struct StoredBatch {
    header: BatchHeader,
    bytes: Vec<u8>,
    /// `None` while its transaction is open. A batch outside of transactions counts as committed.
    outcome: Option<Outcome>,
}

impl MemoryLog {
    /// Appends a valid batch.
    pub fn append(&mut self, batch: &[u8]) {
        let mut header = BatchHeader::parse(batch).expect("the batch is valid");
        header.base_offset = self.end;
        header.leader_epoch = LEADER_EPOCH;
        let mut bytes = batch.to_vec();
        bytes[..HEADER_LEN].copy_from_slice(&header.encode());
        let outcome = if header.attributes.is_transactional() { None } else { Some(Outcome::Commit) };
        self.batches.push(StoredBatch { header, bytes, outcome });
        self.end = header.next_offset();
    }

    pub fn end_transaction(&mut self, producer: ProducerId, outcome: Outcome) {
        for batch in &mut self.batches {
            if batch.header.producer_id == producer && batch.outcome.is_none() {
                batch.outcome = Some(outcome);
            }
        }
        self.end = self.end.advance(1);
    }

    pub fn delete_records(&mut self, before: Offset) {
        assert!(before <= self.end, "the log ends at {}", self.end);
        self.start = self.start.max(before);
    }

    pub fn ends(&self) -> Ends {
        let first_open = self.batches.iter().find(|batch| batch.outcome.is_none());
        let last_stable_offset =
            first_open.map_or(self.end, |batch| batch.header.base_offset.max(self.start));
        Ends { high_watermark: self.end, last_stable_offset, log_start_offset: self.start }
    }

    /// With `whole_first`, the first batch may exceed `max_bytes`.
    pub fn read(
        &self,
        from: Offset,
        isolation: Isolation,
        max_bytes: usize,
        whole_first: bool,
    ) -> Result<ReadBatches, ApiError> {
        if from < Offset::ZERO {
            return Err(ApiError::invalid("offset", "an offset must not be negative"));
        }
        if !(self.start..=self.end).contains(&from) {
            return Err(errors::offset_out_of_range(from, self.start, self.end));
        }
        let ends = self.ends();
        let mut end = isolation.end(&ends);
        let mut bytes = Vec::new();
        for batch in &self.batches {
            let is_hidden = isolation == Isolation::ReadCommitted && batch.outcome == Some(Outcome::Abort);
            if is_hidden || !(from..end).contains(&batch.header.last_offset()) {
                continue;
            }
            let fits = bytes.len() + batch.bytes.len() <= max_bytes || (whole_first && bytes.is_empty());
            if !fits {
                end = batch.header.base_offset;
                break;
            }
            bytes.extend_from_slice(&batch.bytes);
        }
        Ok(ReadBatches {
            bytes: bytes.into(),
            next_offset: end.max(from),
            last_epoch: Some(LEADER_EPOCH),
            lost: Vec::new(),
            ends,
        })
    }

    pub fn look_up(&self, query: OffsetQuery, isolation: Isolation) -> FoundOffset {
        let end = isolation.end(&self.ends());
        let first_at = |wanted: Timestamp| {
            let found = self.timestamps().into_iter().find(|&(offset, time)| time >= wanted && offset < end);
            found.map(|(offset, _)| offset)
        };
        let offset = match query {
            OffsetQuery::Earliest => Some(self.start),
            OffsetQuery::Latest => Some(end),
            OffsetQuery::AtTime(time) => first_at(time),
            OffsetQuery::MaxTimestamp => {
                self.timestamps().into_iter().map(|(_, time)| time).max().and_then(first_at)
            }
        };
        let acknowledged_end = Some(self.ends().high_watermark);
        FoundOffset { offset, acknowledged_end, log_start: Some(self.start), leader_epoch: LEADER_EPOCH }
    }

    /// The offset and the timestamp of each record that is not deleted.
    fn timestamps(&self) -> Vec<(Offset, Timestamp)> {
        let mut found = Vec::new();
        let mut scratch = Vec::new();
        for batch in &self.batches {
            let batch = BatchRef { header: batch.header, bytes: &batch.bytes };
            for record in batch.records(&mut scratch, ALL_BYTES).expect("the batch is valid").flatten() {
                if record.offset >= self.start {
                    found.push((record.offset, record.timestamp));
                }
            }
        }
        found
    }
}
