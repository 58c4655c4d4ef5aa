//! The outcomes of a batch and of its records.

use super::error::DeliveryError;
use super::failure_log::FailureLog;
use super::record::RecordMetadata;
use parking_lot::{Mutex, MutexGuard};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use thalweg_types::message_id::Repeat;
use thalweg_types::{Offset, PartitionId, Timestamp, TopicName, TopicPartition};

/// Takes the outcome of a record, and the id that the broker has made for a delayed one.
pub(crate) type Callback = Box<dyn FnOnce(Result<RecordMetadata, DeliveryError>, Option<String>) + Send>;

/// The failures of a producer that the application has not read.
#[derive(Debug, Default)]
pub(crate) struct UnreadFailures {
    /// The first failure whose [`Delivery`] was dropped unread.
    pub(super) first: Mutex<Option<DeliveryError>>,
    pub(super) log: Arc<FailureLog>,
}

/// The position and time of a run of written records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Written {
    /// The first record's offset. [`Offset::NONE`] if unknown.
    pub(crate) base_offset: Offset,
    /// The leader's append time, if it replaces the records' timestamps.
    pub(crate) append_time: Option<Timestamp>,
    /// The start of the generated ids, if the records are delayed.
    pub(crate) id_prefix: Option<String>,
    /// The records that repeat a message id. Sorted by index.
    pub(crate) repeats: Vec<Repeat>,
}

impl Written {
    /// The records are written, but their offsets are unknown.
    pub(crate) const UNKNOWN: Written =
        Written { base_offset: Offset::NONE, append_time: None, id_prefix: None, repeats: Vec::new() };

    /// The offset of the first of these `count` records that is no repeat, if it is known.
    pub(crate) fn first_stored(&self, count: u32) -> Option<Offset> {
        let index = (0..count).find(|index| Repeat::find(&self.repeats, *index).is_none())?;
        (self.base_offset != Offset::NONE).then(|| self.base_offset.advance(index.into()))
    }
}

/// The outcome of the records `first .. first + count` of a batch.
#[derive(Debug, Clone)]
struct Part {
    first: u32,
    count: u32,
    result: Result<Written, DeliveryError>,
}

/// The state that a batch shares with the [`Delivery`] of each of its records.
#[derive(Debug)]
pub(crate) struct BatchState {
    topic: TopicName,
    partition: PartitionId,
    /// The offset that a conditional write expects.
    pub(crate) expected: Option<Offset>,
    /// Set once, when every record has an outcome. It has one part unless the batch was split.
    done: OnceLock<Vec<Part>>,
    waiting: Mutex<Waiting>,
    only_commit_waits: AtomicBool,
    /// How many failures of its records the application has got.
    reported_failures: AtomicU32,
    /// Whether a delivery was dropped unread. It changes only while `waiting` is locked.
    has_unread: AtomicBool,
    unread_failures: OnceLock<Arc<UnreadFailures>>,
}

// Keeps the public type `Delivery` unwind-safe. The locks of `parking_lot` do not implement this trait.
impl std::panic::RefUnwindSafe for BatchState {}

#[derive(Default)]
struct Waiting {
    /// One waker for each awaited delivery, so at most one for each record.
    wakers: Vec<Waker>,
    callbacks: Vec<(u32, Timestamp, Callback)>,
    parts: Vec<Part>,
    settled: u32,
}

impl std::fmt::Debug for Waiting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Waiting").field("settled", &self.settled).finish_non_exhaustive()
    }
}

/// The outcome of one sent record. Await it to learn the record's offset. Dropping it does not cancel the
/// record. If the record then fails, so does the next [`flush`](super::Producer::flush) or
/// [`close`](super::Producer::close).
#[derive(Debug)]
pub struct Delivery {
    batch: Arc<BatchState>,
    index: u32,
    timestamp: Timestamp,
    /// The index of this delivery's waker, once it was polled.
    waker: Option<usize>,
    /// Whether the application has got the outcome, or gets it in a callback.
    is_read: AtomicBool,
}

impl BatchState {
    pub(crate) fn new(topic: TopicName, partition: PartitionId) -> Arc<BatchState> {
        BatchState::with(topic, partition, None)
    }

    /// The state of a conditional write.
    pub(crate) fn conditional(topic: TopicName, partition: PartitionId, expected: Offset) -> Arc<BatchState> {
        BatchState::with(topic, partition, Some(expected))
    }

    fn with(topic: TopicName, partition: PartitionId, expected: Option<Offset>) -> Arc<BatchState> {
        Arc::new(BatchState {
            topic,
            partition,
            expected,
            done: OnceLock::new(),
            waiting: Mutex::default(),
            only_commit_waits: AtomicBool::new(false),
            reported_failures: AtomicU32::new(0),
            has_unread: AtomicBool::new(false),
            unread_failures: OnceLock::new(),
        })
    }

    /// Sets where the batch stores its failure if one of its deliveries is dropped unread.
    pub(crate) fn report_unread_to(&self, failures: &Arc<UnreadFailures>) {
        self.unread_failures.get_or_init(|| Arc::clone(failures));
    }

    /// Notes that a delivery is dropped unread.
    #[inline]
    fn note_unread(&self) {
        if !self.has_unread.load(Ordering::Relaxed) {
            let _waiting = self.lock();
            self.has_unread.store(true, Ordering::Relaxed);
            self.report_unread(self.done.get().map(Vec::as_slice).unwrap_or_default());
        }
    }

    /// The failure of a finished batch, if one of its deliveries was dropped unread.
    pub(crate) fn unread_error(&self) -> Option<DeliveryError> {
        if !self.has_unread.load(Ordering::Relaxed) {
            return None;
        }
        self.done.get()?.iter().find_map(|part| part.result.as_ref().err()).cloned()
    }

    fn report_unread(&self, parts: &[Part]) {
        if let Some(error) = parts.iter().find_map(|part| part.result.as_ref().err())
            && let Some(failures) = self.unread_failures.get()
        {
            failures.first.lock().get_or_insert_with(|| error.clone());
        }
    }

    /// Notes that a commit waits for the batch. The batch must get no more records.
    pub(crate) fn note_commit(self: &Arc<Self>) {
        // The batch and the tracker each have one reference. Each `Delivery` has another.
        if Arc::strong_count(self) == 2 && self.lock().callbacks.is_empty() {
            self.only_commit_waits.store(true, Ordering::Relaxed);
        }
    }

    /// Whether a commit waits for the batch, but no [`Delivery`] and no callback.
    pub(crate) fn only_commit_waits(&self) -> bool {
        self.only_commit_waits.load(Ordering::Relaxed)
    }

    pub(crate) fn at(&self) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), self.partition)
    }

    pub(crate) fn add_callback(&self, index: u32, timestamp: Timestamp, callback: Callback) {
        self.lock().callbacks.push((index, timestamp, callback));
    }

    /// Sets the outcome of the records `first .. first + count` of a batch with `total` records. When all
    /// records have an outcome, this runs the batch's callbacks.
    pub(crate) fn settle(&self, first: u32, count: u32, total: u32, result: Result<Written, DeliveryError>) {
        let mut waiting = self.lock();
        waiting.parts.push(Part { first, count, result });
        waiting.settled += count;
        if waiting.settled < total {
            return;
        }
        let waiting = {
            let taken = std::mem::take(&mut *waiting);
            // Before `done` is set, because `flush` returns then.
            if self.has_unread.load(Ordering::Relaxed) {
                self.report_unread(&taken.parts);
            }
            // Set while the lock is held. A delivery checks `done` under the same lock before it registers a
            // waker, so no waker is missed.
            if self.done.set(taken.parts).is_err() {
                tracing::error!(topic = %self.topic, partition = %self.partition, "a batch was settled twice");
            }
            drop(waiting);
            (taken.wakers, taken.callbacks)
        };
        for waker in waiting.0 {
            waker.wake();
        }
        for (index, timestamp, callback) in waiting.1 {
            let outcome = self.outcome(index, timestamp).unwrap_or(Err(DeliveryError::SenderGone));
            // A panic in the application's callback must not end the task that sends all records.
            if catch_unwind(AssertUnwindSafe(|| callback(outcome, self.generated_id(index)))).is_err() {
                tracing::error!(topic = %self.topic, partition = %self.partition, "a send callback panicked");
            }
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.done.get().is_some()
    }

    fn part(&self, index: u32) -> Option<&Part> {
        self.done.get()?.iter().find(|part| index >= part.first && index - part.first < part.count)
    }

    fn generated_id(&self, index: u32) -> Option<String> {
        let part = self.part(index)?;
        Some(format!("{}{}", part.result.as_ref().ok()?.id_prefix.as_ref()?, index - part.first))
    }

    /// The offset of the first write, if the record repeats a message id.
    fn repeated(&self, index: u32) -> Option<Offset> {
        let part = self.part(index)?;
        Repeat::find(&part.result.as_ref().ok()?.repeats, index - part.first)
    }

    fn outcome(&self, index: u32, timestamp: Timestamp) -> Option<Result<RecordMetadata, DeliveryError>> {
        let part = self.part(index)?;
        Some(match &part.result {
            Err(error) => {
                // A conditional write has one delivery for all its records.
                self.reported_failures
                    .fetch_add(if self.expected.is_some() { part.count } else { 1 }, Ordering::Relaxed);
                Err(error.of_record(index - part.first))
            }
            Ok(written) => Ok(RecordMetadata {
                topic: self.topic.clone(),
                partition: self.partition,
                offset: match written.base_offset {
                    Offset::NONE => Offset::NONE,
                    base => self.repeated(index).unwrap_or(base.advance(i64::from(index - part.first))),
                },
                timestamp: written.append_time.unwrap_or(timestamp),
            }),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }

    /// Waits until every record has an outcome.
    pub(crate) async fn finished(self: Arc<Self>) {
        let mut slot = None;
        std::future::poll_fn(|cx| match self.poll_done(&mut slot, cx) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }

    /// Whether every record has an outcome. If not, registers the waker and stores its index in `slot`.
    fn poll_done(&self, slot: &mut Option<usize>, cx: &Context<'_>) -> bool {
        if self.is_done() {
            return true;
        }
        let mut waiting = self.lock();
        if self.is_done() {
            return true;
        }
        match slot.and_then(|at| waiting.wakers.get_mut(at)) {
            Some(waker) => waker.clone_from(cx.waker()),
            None => {
                *slot = Some(waiting.wakers.len());
                waiting.wakers.push(cx.waker().clone());
            }
        }
        false
    }
}

impl Drop for BatchState {
    /// Logs the failures that no delivery and no callback has reported. The abort of a transaction is no failure.
    fn drop(&mut self) {
        let failed = self.done.get().into_iter().flatten().filter_map(|part| match &part.result {
            Ok(_) | Err(DeliveryError::TransactionAborted) => None,
            Err(error) => Some((part.count, error)),
        });
        if let Some((count, error)) = failed.reduce(|(sum, first), (count, _)| (sum + count, first))
            && count > *self.reported_failures.get_mut()
            && let Some(failures) = self.unread_failures.get()
        {
            failures.log.add(&self.topic, count - *self.reported_failures.get_mut(), error);
        }
    }
}

impl Delivery {
    pub(crate) fn new(batch: Arc<BatchState>, index: u32, timestamp: Timestamp) -> Delivery {
        Delivery { batch, index, timestamp, waker: None, is_read: AtomicBool::new(false) }
    }

    /// Drops the delivery of a record whose outcome the application gets in a callback.
    pub(super) fn leave_to_callback(mut self) {
        *self.is_read.get_mut() = true;
    }

    /// The outcome, if there is one already.
    pub fn try_outcome(&self) -> Option<Result<RecordMetadata, DeliveryError>> {
        self.batch
            .outcome(self.index, self.timestamp)
            .inspect(|_| self.is_read.store(true, Ordering::Relaxed))
    }

    /// Whether the record was not stored, because it repeats a [`message_id`](super::message_id). False until
    /// the record has an outcome, so call `(&mut delivery).await` first.
    pub fn is_repeat(&self) -> bool {
        self.batch.repeated(self.index).is_some()
    }

    /// The id that the broker has made, if the record is delayed and stored.
    pub(super) fn generated_id(&self) -> Option<String> {
        self.batch.generated_id(self.index)
    }

    /// The record's partition, as named in the record or chosen by the partitioner.
    pub fn partition(&self) -> PartitionId {
        self.batch.partition
    }
}

impl Drop for Delivery {
    #[inline]
    fn drop(&mut self) {
        if !*self.is_read.get_mut() {
            self.batch.note_unread();
        }
    }
}

impl Future for Delivery {
    type Output = Result<RecordMetadata, DeliveryError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        if !this.batch.poll_done(&mut this.waker, cx) {
            return Poll::Pending;
        }
        Poll::Ready(this.try_outcome().unwrap_or(Err(DeliveryError::SenderGone)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    fn state() -> Arc<BatchState> {
        BatchState::new(TopicName::new("t").unwrap(), PartitionId(2))
    }

    fn written(base: i64) -> Result<Written, DeliveryError> {
        Ok(Written { base_offset: Offset(base), ..Written::UNKNOWN })
    }

    fn offset(batch: &Arc<BatchState>, index: u32) -> Option<i64> {
        Delivery::new(Arc::clone(batch), index, Timestamp(7)).try_outcome().map(|o| o.unwrap().offset.get())
    }

    #[test]
    fn outcomes_are_visible_once_all_parts_have_one() {
        let batch = state();
        batch.settle(2, 1, 3, written(100));
        assert_eq!(offset(&batch, 2), None);
        batch.settle(0, 2, 3, written(50));
        assert_eq!([0, 1, 2].map(|i| offset(&batch, i)), [Some(50), Some(51), Some(100)]);
    }

    #[test]
    fn an_unknown_offset_stays_unknown_for_every_record() {
        let batch = state();
        batch.settle(0, 9, 9, Ok(Written { append_time: Some(Timestamp(3)), ..Written::UNKNOWN }));
        let outcome = Delivery::new(batch, 8, Timestamp(7)).try_outcome().unwrap().unwrap();
        assert_eq!((outcome.offset, outcome.timestamp), (Offset::NONE, Timestamp(3)));
    }

    #[test]
    fn callbacks_run_once_and_may_panic() {
        let batch = state();
        let seen = Arc::new(AtomicUsize::new(0));
        for index in 0..3 {
            let seen = Arc::clone(&seen);
            let callback = move |outcome: Result<RecordMetadata, DeliveryError>, _| {
                assert_ne!(index, 1, "a program's own mistake");
                seen.fetch_add(outcome.unwrap().offset.get() as usize, Ordering::Relaxed);
            };
            batch.add_callback(index, Timestamp(0), Box::new(callback));
        }
        batch.settle(0, 3, 3, written(10));
        assert_eq!(seen.load(Ordering::Relaxed), 10 + 12);
    }

    #[tokio::test]
    async fn a_delivery_wakes_its_task() {
        let batch = state();
        let delivery = tokio::spawn(Delivery::new(Arc::clone(&batch), 1, Timestamp(7)));
        tokio::task::yield_now().await;
        batch.settle(0, 2, 2, written(4));
        assert_eq!(delivery.await.unwrap().unwrap().offset, Offset(5));
    }
}
