//! A partition's queue of records. Callers append records, and the sender takes batches, under one short
//! lock.

use super::batch::Batch;
use super::delivery::{BatchState, Callback, Delivery};
use super::error::DeliveryError;
use super::inbox::{LaneOwner, share_woken_task};
use super::memory::Reserved;
use super::record::ProducerRecord;
use super::tracker::Tracked;
use crate::trace::{BatchContext, SendSpan};
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_types::batch::BatchBuilder;
use thalweg_types::{PartitionId, Timestamp, TopicName};
use tokio::time::Instant;

/// The queue of one partition, shared by callers and sender.
#[derive(Debug)]
pub(crate) struct PartitionQueue {
    pub(crate) topic: TopicName,
    pub(crate) partition: PartitionId,
    /// Whether no leader was found. Records without a key avoid such partitions.
    leaderless: AtomicBool,
    state: Mutex<QueueState>,
    /// Whether this is the queue of the partition's delayed records. They have their own batches and sequences.
    pub(crate) is_delayed: bool,
    /// That queue, from its first record on.
    delayed: OnceLock<Arc<PartitionQueue>>,
}

/// The part of the queue that the lock protects.
#[derive(Debug)]
pub(crate) struct QueueState {
    open: Option<OpenBatch>,
    /// Full batches, the oldest first. Bounded by the buffer memory.
    ready: VecDeque<Batch>,
    /// The size of records without a key since the sticky partition last changed, in bytes.
    pub(crate) sticky_bytes: usize,
    /// Whether a record has ever opened a batch here without following the sticky partition, for example by its key.
    pub(crate) is_addressed: bool,
    pub(crate) owner: LaneOwner,
    /// Why the queue accepts no more records, if it is closed.
    closed: Option<DeliveryError>,
}

#[derive(Debug)]
struct OpenBatch {
    builder: BatchBuilder,
    state: Arc<BatchState>,
    created: Instant,
    /// Whether to send the batch without waiting for `linger`, because a caller waits for it or for its
    /// memory. It accepts records until it is sent.
    flush_requested: bool,
    reserved: Reserved,
    tracked: Tracked,
    /// The trace context of the batch's first traced record.
    trace: Option<Box<BatchContext>>,
}

/// What a sender can take from the queue.
#[derive(Debug)]
pub(crate) enum Drained<B> {
    /// This batch.
    Batch(B),
    /// Nothing before this time.
    Wait(Instant),
    /// Nothing until a batch in flight is answered.
    Busy,
    /// Nothing: the queue is empty.
    Empty,
}

/// The queue is closed, for this reason.
#[derive(Debug)]
pub(crate) struct QueueClosed(pub(crate) DeliveryError);

impl PartitionQueue {
    pub(crate) fn new(topic: TopicName, partition: PartitionId) -> Arc<PartitionQueue> {
        PartitionQueue::of_kind(topic, partition, false)
    }

    /// The queue of the partition's delayed records.
    pub(crate) fn delayed(&self) -> &Arc<PartitionQueue> {
        self.delayed.get_or_init(|| PartitionQueue::of_kind(self.topic.clone(), self.partition, true))
    }

    /// This queue, and that of the delayed records if it exists.
    pub(crate) fn both(self: &Arc<Self>) -> impl Iterator<Item = &Arc<PartitionQueue>> {
        std::iter::once(self).chain(self.delayed.get())
    }

    fn of_kind(topic: TopicName, partition: PartitionId, is_delayed: bool) -> Arc<PartitionQueue> {
        let state = QueueState {
            open: None,
            ready: VecDeque::new(),
            sticky_bytes: 0,
            is_addressed: false,
            owner: LaneOwner::Unused,
            closed: None,
        };
        Arc::new(PartitionQueue {
            topic,
            partition,
            leaderless: AtomicBool::new(false),
            state: Mutex::new(state),
            is_delayed,
            delayed: OnceLock::new(),
        })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock()
    }

    pub(crate) fn is_leaderless(&self) -> bool {
        self.leaderless.load(Ordering::Relaxed)
    }

    pub(crate) fn set_leaderless(&self, leaderless: bool) {
        self.leaderless.store(leaderless, Ordering::Relaxed);
    }

    /// Closes the queue and fails its records.
    pub(crate) fn close(&self, error: &DeliveryError) {
        let mut state = self.lock();
        state.closed.get_or_insert_with(|| error.clone());
        drop(state);
        self.fail_all(error);
    }

    /// Fails the queue's records.
    pub(crate) fn fail_all(&self, error: &DeliveryError) {
        let mut state = self.lock();
        state.close_open();
        let mut ready = std::mem::take(&mut state.ready);
        // Release the lock before the callbacks run: a callback may send records.
        drop(state);
        ready.iter_mut().for_each(|batch| batch.fail(error.clone()));
    }
}

impl QueueState {
    /// Why the queue is closed, if it is.
    pub(crate) fn closed(&self) -> Option<&DeliveryError> {
        self.closed.as_ref()
    }

    /// Appends a record to the open batch. `None` if there is no open batch with enough room.
    #[inline]
    pub(crate) fn append(
        &mut self,
        record: &ProducerRecord<'_>,
        timestamp: Timestamp,
        callback: &mut Option<Callback>,
    ) -> Result<Option<Delivery>, QueueClosed> {
        if let Some(why) = &self.closed {
            return Err(QueueClosed(why.clone()));
        }
        let Some(open) = &mut self.open else { return Ok(None) };
        if !open.builder.has_room_for(record.key, record.value, record.headers) {
            return Ok(None);
        }
        let index = open.builder.append(timestamp, record.key, record.value, record.headers).unsigned_abs();
        if let Some(callback) = callback.take() {
            open.state.add_callback(index, timestamp, callback);
        }
        Ok(Some(Delivery::new(Arc::clone(&open.state), index, timestamp)))
    }

    /// Marks the last appended record as traced.
    #[cold]
    pub(crate) fn trace(&mut self, span: &SendSpan) {
        match &mut self.open {
            Some(OpenBatch { trace: Some(batch_context), .. }) => span.link_to(batch_context),
            Some(open) => open.trace = span.batch_context().map(Box::new),
            None => {}
        }
    }

    /// Opens a new batch and closes the previous one.
    pub(crate) fn open(
        &mut self,
        builder: BatchBuilder,
        state: Arc<BatchState>,
        reserved: Reserved,
        tracked: Tracked,
        now: Instant,
    ) {
        self.close_open();
        self.open = Some(OpenBatch {
            builder,
            state,
            created: now,
            flush_requested: false,
            reserved,
            tracked,
            trace: None,
        });
    }

    /// Lets the open batch be sent before its linger ends.
    pub(crate) fn request_flush(&mut self) {
        if let Some(open) = &mut self.open {
            open.flush_requested = true;
        }
    }

    /// Closes the open batch, so that it can be sent.
    pub(crate) fn close_open(&mut self) {
        if let Some(open) = self.open.take()
            && !open.builder.is_empty()
        {
            let OpenBatch { builder, state, created, reserved, tracked, trace, .. } = open;
            self.ready.push_back(Batch::new(builder, state, created, reserved, tracked, trace));
        }
    }

    /// Closes the open batch if it has reached `size` bytes and thus has no room for another record.
    pub(crate) fn close_full(&mut self, size: usize) {
        if self.open.as_ref().is_some_and(|open| open.builder.len() >= size) {
            self.close_open();
        }
    }

    /// Takes the oldest batch that can be sent now. `idle` means that the partition has no batch in flight.
    pub(crate) fn drain(&mut self, now: Instant, linger: Duration, idle: bool) -> Drained<Batch> {
        if self.ready.is_empty() {
            let Some(open) = &self.open else { return Drained::Empty };
            let due = open.created + linger;
            if due > now && !open.flush_requested {
                return Drained::Wait(due);
            }
            // Without linger, the batch collects records while another batch is in flight.
            if linger.is_zero() && !idle && !open.flush_requested {
                return Drained::Busy;
            }
            self.close_open();
        }
        self.ready.pop_front().map_or(Drained::Empty, Drained::Batch)
    }

    /// Whether the oldest batch belongs to a transaction that waits for the commit of the previous one.
    pub(crate) fn is_held(&self) -> bool {
        match self.ready.front() {
            Some(batch) => batch.is_held(),
            None => self.open.as_ref().is_some_and(|open| open.tracked.is_held()),
        }
    }

    /// Tells the partition's task that a batch was opened, unless that task must wait for an answer anyway.
    pub(crate) fn signal_new_batch(&mut self) {
        if self.owner.waits_for_answer() {
            return;
        }
        self.owner.signal();
        if !self.ready.is_empty() {
            share_woken_task();
        }
    }

    /// Removes the batches that are older than `limit`.
    pub(crate) fn expire(&mut self, now: Instant, limit: Duration) -> Vec<Batch> {
        let old = |created: Instant| now.duration_since(created) >= limit;
        if self.open.as_ref().is_some_and(|open| old(open.created)) {
            self.close_open();
        }
        let count = self.ready.iter().take_while(|batch| old(batch.created())).count();
        self.ready.drain(..count).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_none() && self.ready.is_empty()
    }
}

impl Drop for QueueState {
    fn drop(&mut self) {
        // A closed batch reports a failure to its deliveries when it is dropped.
        self.close_open();
    }
}

#[cfg(test)]
#[path = "queue_tests.rs"]
mod tests;
