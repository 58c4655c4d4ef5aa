//! A closed batch, from its partition's queue to its outcome.

use super::delivery::{BatchState, Written};
use super::error::DeliveryError;
use super::memory::Reserved;
use super::tracker::Tracked;
use super::window::Item;
use crate::proto;
use crate::trace::BatchContext;
use bytes::Bytes;
use std::sync::Arc;
use thalweg_types::Offset;
use thalweg_types::batch::{BatchBuilder, BatchError, BatchIter, ProducerStamp, restamp};
use thalweg_types::compression::Compression;
use tokio::time::Instant;

/// The largest decompressed size of a batch that is split. The producer built the batch, so its records were
/// in memory before.
const MAX_INFLATED: usize = u32::MAX as usize;

/// A closed batch. If it is dropped without an outcome, its records fail, so that no caller waits for a task
/// that has ended.
#[derive(Debug)]
pub(crate) struct Batch {
    payload: Payload,
    stamp: Option<ProducerStamp>,
    /// The index of the batch's first record in `state`. It is not 0 for the second part of a split batch.
    first: u32,
    count: u32,
    created: Instant,
    shared: Arc<BatchShare>,
    settled: bool,
}

/// What the parts of a split batch share. The buffer memory is released when the last part is dropped.
#[derive(Debug)]
struct BatchShare {
    state: Arc<BatchState>,
    total: u32,
    reserved: Reserved,
    /// Ends the wait of `flush` when dropped.
    tracked: Tracked,
    trace: Option<Box<BatchContext>>,
}

#[derive(Debug)]
enum Payload {
    Building(Option<BatchBuilder>),
    Encoded(Bytes),
}

impl Batch {
    pub(crate) fn new(
        builder: BatchBuilder,
        state: Arc<BatchState>,
        created: Instant,
        reserved: Reserved,
        tracked: Tracked,
        trace: Option<Box<BatchContext>>,
    ) -> Batch {
        let count = builder.record_count().unsigned_abs();
        let shared = Arc::new(BatchShare { state, total: count, reserved, tracked, trace });
        Batch {
            payload: Payload::Building(Some(builder)),
            stamp: None,
            first: 0,
            count,
            created,
            shared,
            settled: false,
        }
    }

    /// Encodes the batch with this producer id, epoch and sequence. The same stamp always gives the same
    /// bytes.
    pub(crate) fn encode(&mut self, stamp: ProducerStamp) -> Result<Bytes, BatchError> {
        let bytes = match &mut self.payload {
            Payload::Building(builder) => {
                builder.take().expect("a builder is taken once, and encoded bytes replace it").finish(stamp)
            }
            Payload::Encoded(bytes) if self.stamp == Some(stamp) => bytes.clone(),
            Payload::Encoded(bytes) => restamp(bytes, stamp)?,
        };
        self.stamp = Some(stamp);
        self.payload = Payload::Encoded(bytes.clone());
        Ok(bytes)
    }

    /// Whether the batch's transaction waits for the commit of the previous one.
    pub(crate) fn is_held(&self) -> bool {
        self.shared.tracked.is_held()
    }

    /// The trace context to send with the batch, if one of its records is traced.
    pub(crate) fn trace(&self) -> Option<proto::TraceContext> {
        self.shared.trace.as_ref().map(|batch_context| batch_context.wire().clone())
    }

    /// The offset that the batch expects, if it is a conditional write.
    pub(crate) fn expected(&self) -> Option<Offset> {
        self.shared.state.expected
    }

    pub(crate) fn created(&self) -> Instant {
        self.created
    }

    /// Reports success. Has no effect if the batch has an outcome already, for example because its time limit
    /// passed.
    pub(crate) fn delivered(&mut self, written: Written) {
        self.settle(Ok(written));
    }

    /// Reports a failure. Has no effect if the batch has an outcome already.
    pub(crate) fn fail(&mut self, error: DeliveryError) {
        self.settle(Err(error));
    }

    fn settle(&mut self, result: Result<Written, DeliveryError>) {
        if !std::mem::replace(&mut self.settled, true) {
            // Count failures before the callers get their outcome, so that a caller who has waited for it
            // sees the new count.
            match &result {
                Err(error) => self.shared.tracked.failed(self.count, error),
                Ok(written) if written.base_offset != Offset::NONE => {
                    match written.first_stored(self.count) {
                        Some(offset) => self.shared.tracked.written(|| (self.shared.state.at(), offset)),
                        // Like delayed records, repeats have no offset that tells whether the transaction counts.
                        None => self.shared.tracked.delayed(|| self.shared.state.at()),
                    }
                }
                Ok(written) if written.id_prefix.is_some() => {
                    self.shared.tracked.delayed(|| self.shared.state.at())
                }
                Ok(_) => {}
            }
            self.shared.state.settle(self.first, self.count, self.shared.total, result);
        }
    }

    /// Splits the batch into two halves. Returns the batch itself if it has only one record, or is conditional.
    pub(crate) fn split_if_many(mut self) -> Result<[Batch; 2], Batch> {
        if self.count < 2 || self.expected().is_some() {
            return Err(self);
        }
        let [left, right] = match self.halves() {
            Ok(halves) => halves,
            Err(error) => {
                tracing::error!(%error, "a batch of this producer cannot be parsed, so it cannot be split");
                return Err(self);
            }
        };
        let middle = left.record_count().unsigned_abs();
        // From here on the halves report the outcome, unless the batch already has one.
        let settled = std::mem::replace(&mut self.settled, true);
        let part = |builder, first, count| Batch {
            payload: Payload::Building(Some(builder)),
            stamp: None,
            first,
            count,
            created: self.created,
            shared: Arc::clone(&self.shared),
            settled,
        };
        Ok([part(left, self.first, middle), part(right, self.first + middle, self.count - middle)])
    }

    fn halves(&self) -> Result<[BatchBuilder; 2], BatchError> {
        let Payload::Encoded(bytes) = &self.payload else {
            return Err(BatchError::Truncated { needed: 1, available: 0 });
        };
        let batch =
            BatchIter::new(bytes).next().ok_or(BatchError::Truncated { needed: 1, available: 0 })??;
        let codec = batch.header.attributes.compression().unwrap_or(Compression::None);
        // The halves always have room for the records of one batch, so the builders' limit is not needed.
        let mut halves = [BatchBuilder::new(codec, bytes.len()), BatchBuilder::new(codec, bytes.len())];
        let (mut scratch, mut headers) = (Vec::new(), Vec::new());
        for (index, record) in batch.records(&mut scratch, MAX_INFLATED)?.enumerate() {
            let record = record?;
            headers.clear();
            headers.extend(record.headers.iter());
            let half = usize::from(index as u32 >= self.count / 2);
            halves[half].append(record.timestamp, record.key, record.value, &headers);
        }
        Ok(halves)
    }
}

impl Item for Batch {
    fn count(&self) -> i32 {
        i32::try_from(self.count).unwrap_or(i32::MAX)
    }

    fn settled(&self) -> bool {
        self.settled
    }

    fn only_commit_waits(&self) -> bool {
        self.shared.state.only_commit_waits()
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.settle(Err(DeliveryError::SenderGone));
        if let Payload::Encoded(bytes) = std::mem::replace(&mut self.payload, Payload::Building(None)) {
            self.shared.reserved.memory().recycle(bytes);
        }
    }
}
