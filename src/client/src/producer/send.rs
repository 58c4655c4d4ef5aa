//! The sending methods of [`Producer`]: from a record to its place in a batch.

use super::Producer;
use super::delivery::{BatchState, Callback, Delivery};
use super::error::{DeliveryError, SendError};
use super::inbox::LaneOwner;
use super::lane::Lane;
use super::memory::Reserved;
use super::partitioner::Partitioner;
use super::queue::{PartitionQueue, QueueClosed, QueueState};
use super::record::{OwnedRecord, ProducerRecord, RecordMetadata};
use super::shared::Shared;
use super::topics::TopicQueues;
use crate::trace::{ContextHeaders, SendSpan};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use thalweg_types::backoff::Backoff;
use thalweg_types::batch::{BatchBuilder, HEADER_LEN, record_size_bound};
use thalweg_types::partitioner::partition_for_key;
use thalweg_types::units::check_epoch_millis;
use thalweg_types::{PartitionId, Timestamp};
use tokio::time::Instant;

/// Why a record cannot be appended to a batch at once.
pub(super) enum Obstacle {
    /// The topic's partitions are unknown, or the record depends on their number and its lease has ended.
    Topic,
    /// A new batch needs this many bytes of buffer memory.
    Memory(usize),
    /// An error that waiting does not remove.
    Final(SendError),
    /// The producer's tasks have ended.
    Ended { _lane: Box<Lane> },
}

impl Producer {
    /// Appends a record to its partition's batch. [`linger`](super::ProducerConfig::linger) says when it is sent.
    /// Await the returned [`Delivery`] for the record's offset.
    ///
    /// Waits at most `max_block` for buffer memory, and for the metadata of a new topic. A record whose key or
    /// message id selects its partition also waits if the partition count is older than 2 s. Cancel safe: if the
    /// future is dropped while it waits, the record is not sent.
    ///
    /// ```no_run
    /// # async fn example(producer: thalweg_client::Producer) -> Result<(), Box<dyn std::error::Error>> {
    /// use thalweg_client::Record;
    ///
    /// let delivery = producer.send(Record::new("greetings").key("en").value("hello")).await?;
    /// let written = delivery.await?;
    /// println!("{}-{} at offset {}", written.topic, written.partition, written.offset);
    /// # Ok(())
    /// # }
    /// ```
    pub fn send<'a>(
        &self,
        record: impl Into<ProducerRecord<'a>>,
    ) -> impl Future<Output = Result<Delivery, SendError>> {
        self.send_record(record.into())
    }

    async fn send_record(&self, record: ProducerRecord<'_>) -> Result<Delivery, SendError> {
        self.send_any(record, None, false).await
    }

    /// Sends a record to its partition's queue, or with `is_delayed` to the queue of its delayed records.
    pub(super) async fn send_any(
        &self,
        record: ProducerRecord<'_>,
        mut callback: Option<Callback>,
        is_delayed: bool,
    ) -> Result<Delivery, SendError> {
        if self.shared().plain {
            self.send_plain(record, &mut callback, None, is_delayed).await
        } else {
            self.send_observed(record, callback, is_delayed).await
        }
    }

    /// Sends a record like [`send`](Self::send), but never waits. Fails with [`SendError::BufferFull`] or
    /// [`SendError::MetadataNotReady`] instead. Call [`prepare`](Self::prepare) first to fetch the topic's
    /// metadata. The first record with a key or message id after a pause of a second or more can also fail with
    /// `MetadataNotReady`, while the partition count is fetched again. Use `send` for that record.
    pub fn try_send<'a>(&self, record: impl Into<ProducerRecord<'a>>) -> Result<Delivery, SendError> {
        self.try_send_record(record.into())
    }

    fn try_send_record(&self, record: ProducerRecord<'_>) -> Result<Delivery, SendError> {
        let shared = self.shared();
        if shared.plain {
            return shared
                .try_append(&record, &mut None, &mut None, None, false)
                .map_err(|why| shared.to_send_error(why, record.topic));
        }
        if shared.config.interceptors.is_empty() {
            return shared.try_traced(&record, None);
        }
        let owned = shared.intercept(&record);
        let headers = owned.borrowed_headers();
        shared.try_traced(&owned.as_record(&headers), Some(shared.with_interceptors(None)))
    }

    /// Sends a record like [`send`](Self::send), and calls `callback` with the outcome. The callbacks of one
    /// partition run in the order of its records, on the producer's own task. They must be quick and must not
    /// block.
    pub fn send_with<'a>(
        &self,
        record: impl Into<ProducerRecord<'a>>,
        callback: impl FnOnce(Result<RecordMetadata, DeliveryError>) + Send + 'static,
    ) -> impl Future<Output = Result<(), SendError>> {
        self.send_record_with(record.into(), Box::new(|outcome, _| callback(outcome)))
    }

    async fn send_record_with(
        &self,
        record: ProducerRecord<'_>,
        callback: Callback,
    ) -> Result<(), SendError> {
        self.send_any(record, Some(callback), false).await.map(Delivery::leave_to_callback)
    }

    /// Fetches a topic's metadata, so that [`try_send`](Self::try_send) finds it in the cache. Waits at most
    /// `max_block`.
    pub async fn prepare(&self, topic: &str) -> Result<(), SendError> {
        self.partition_count(topic).await.map(drop)
    }

    /// The topic's current number of partitions, for a program that maps keys to partitions itself. Call this for
    /// each record. It waits, at most `max_block`, only if the count was last used more than a second ago.
    pub async fn partition_count(&self, topic: &str) -> Result<u32, SendError> {
        let shared = self.shared();
        let deadline = Instant::now() + shared.config.max_block;
        loop {
            let leased =
                |known: Option<&TopicQueues>| Some(known.filter(|known| shared.use_lease(known))?.count());
            match shared.topics.with(topic, leased) {
                Some(count) => return Ok(count),
                None => shared.renew_lease(topic, deadline).await?,
            }
        }
    }

    async fn send_plain(
        &self,
        record: ProducerRecord<'_>,
        callback: &mut Option<Callback>,
        span: Option<&SendSpan>,
        is_delayed: bool,
    ) -> Result<Delivery, SendError> {
        let shared = self.shared();
        match shared.try_append(&record, callback, &mut None, span, is_delayed) {
            Ok(delivery) => Ok(delivery),
            Err(Obstacle::Final(error)) if !matches!(error, SendError::UnknownPartition { .. }) => Err(error),
            Err(why) => self.send_waiting(record, callback, span, is_delayed, why).await,
        }
    }

    /// Sends a record that has to wait for memory or metadata.
    async fn send_waiting(
        &self,
        record: ProducerRecord<'_>,
        callback: &mut Option<Callback>,
        span: Option<&SendSpan>,
        is_delayed: bool,
        mut why: Obstacle,
    ) -> Result<Delivery, SendError> {
        let shared = self.shared();
        let begun = Instant::now();
        let deadline = begun + shared.config.max_block;
        let mut reserved = None;
        let mut refreshed = false;
        loop {
            match why {
                Obstacle::Topic => shared.renew_lease(record.topic, deadline).await?,
                Obstacle::Memory(bytes) => reserved = shared.wait_for_memory(bytes, begun).await?,
                // The topic may have got more partitions since its metadata was fetched.
                Obstacle::Final(SendError::UnknownPartition { .. }) if !refreshed => {
                    refreshed = true;
                    // If this fails, the next attempt reports the unknown partition.
                    let _ = tokio::time::timeout_at(deadline, shared.refresh(record.topic)).await;
                }
                why => return Err(shared.to_send_error(why, record.topic)),
            }
            match shared.try_append(&record, callback, &mut reserved, span, is_delayed) {
                Ok(delivery) => return Ok(delivery),
                Err(next) => why = next,
            }
        }
    }

    /// Sends a record through the interceptors and the tracer.
    async fn send_observed(
        &self,
        record: ProducerRecord<'_>,
        callback: Option<Callback>,
        is_delayed: bool,
    ) -> Result<Delivery, SendError> {
        let shared = self.shared();
        if shared.config.interceptors.is_empty() {
            return self.send_traced(record, callback, is_delayed).await;
        }
        let owned = shared.intercept(&record);
        let headers = owned.borrowed_headers();
        self.send_traced(owned.as_record(&headers), Some(shared.with_interceptors(callback)), is_delayed)
            .await
    }

    async fn send_traced(
        &self,
        record: ProducerRecord<'_>,
        mut callback: Option<Callback>,
        is_delayed: bool,
    ) -> Result<Delivery, SendError> {
        let shared = self.shared();
        let span = shared.begin_span(&record);
        let context = ContextHeaders::of(shared.client.tracing(), span.as_ref());
        let headers = context.added_to(&record, shared.config.max_request_size);
        let record = ProducerRecord { headers: &headers, ..record };
        let Some(span) = span else {
            return self.send_plain(record, &mut callback, None, is_delayed).await;
        };
        let mut callback = Some(with_span(span.clone(), callback));
        let sent = self.send_plain(record, &mut callback, Some(&span), is_delayed).await;
        sent.inspect_err(|error| span.refused(error))
    }
}

impl Shared {
    /// Waits for buffer memory, until `max_block` after `begun`.
    pub(super) async fn wait_for_memory(
        &self,
        bytes: usize,
        begun: Instant,
    ) -> Result<Option<Reserved>, SendError> {
        self.signal_memory_pressure();
        let waited = tokio::select! {
            waited = tokio::time::timeout_at(begun + self.config.max_block, self.memory.reserve(bytes)) => waited,
            () = self.closing.cancelled() => return Err(SendError::Closed),
        };
        waited.map_err(|_| self.full(begun.elapsed()))
    }

    /// Appends a record to its partition's batch, if this is possible without waiting. `reserved` is memory
    /// for a new batch, if the caller has waited for it.
    #[inline]
    fn try_append(
        self: &Arc<Shared>,
        record: &ProducerRecord<'_>,
        callback: &mut Option<Callback>,
        reserved: &mut Option<Reserved>,
        span: Option<&SendSpan>,
        is_delayed: bool,
    ) -> Result<Delivery, Obstacle> {
        let id =
            record.message_id().map_err(|error| Obstacle::Final(SendError::Invalid(error.to_string())))?;
        self.check_timestamp(record).map_err(Obstacle::Final)?;
        let needs_lease = record.partition.is_none()
            && match self.config.partitioner {
                Partitioner::Default => id.is_some() || record.key.is_some(),
                Partitioner::RoundRobin => id.is_some(),
                Partitioner::Custom(_) => true,
            };
        self.topics.with(record.topic, |topic| {
            let topic = topic.filter(|topic| !needs_lease || self.use_lease(topic)).ok_or(Obstacle::Topic)?;
            let (partition, sticky) = self.choose(topic, record);
            let index = usize::try_from(partition.get()).unwrap_or(usize::MAX);
            let Some(queue) = topic.queues.get(index) else {
                return Err(Obstacle::Final(SendError::UnknownPartition {
                    topic: record.topic.to_owned(),
                    partition: partition.get(),
                    partitions: topic.queues.len(),
                }));
            };
            let queue = if is_delayed { queue.delayed() } else { queue };
            let size = HEADER_LEN + record_size_bound(record.key, record.value, record.headers);
            if size > self.config.max_request_size {
                return Err(too_large(size, self.config.max_request_size));
            }
            let timestamp = record.timestamp.unwrap_or_else(now);
            let mut state = queue.lock();
            let delivery = match state.append(record, timestamp, callback) {
                Ok(Some(delivery)) => {
                    if let Some(span) = span {
                        state.trace(span);
                    }
                    delivery
                }
                Ok(None) => {
                    if !sticky && !std::mem::replace(&mut state.is_addressed, true) {
                        self.topics.count_addressed_queue();
                    }
                    let limit = self.config.batch_size_among(self.topics.concurrent_queues());
                    self.open_batch(queue, &mut state, size, limit, reserved)?;
                    let appended = state.append(record, timestamp, callback);
                    let delivery = appended.ok().flatten().expect("a new batch takes its first record");
                    if let Some(span) = span {
                        state.trace(span);
                    }
                    state.close_full(limit);
                    state.signal_new_batch();
                    delivery
                }
                Err(QueueClosed(why)) => return Err(Obstacle::Final(closed(record.topic, partition, &why))),
            };
            if sticky && topic.queues.len() > 1 {
                state.sticky_bytes += size;
                if state.sticky_bytes >= self.config.batch_size {
                    state.sticky_bytes = 0;
                    drop(state);
                    topic.move_sticky(partition.get().unsigned_abs());
                }
            }
            Ok(delivery)
        })
    }

    #[inline]
    pub(super) fn check_timestamp(&self, record: &ProducerRecord<'_>) -> Result<(), SendError> {
        if let Some(time) =
            record.timestamp.filter(|time| self.config.check_timestamps && *time != Timestamp::NONE)
        {
            check_epoch_millis(time.as_millis()).map_err(|error| SendError::Invalid(error.to_string()))?;
        }
        Ok(())
    }

    /// Opens a batch of `limit` bytes, or of `size` bytes if its first record needs more.
    #[cold]
    fn open_batch(
        self: &Arc<Shared>,
        queue: &Arc<PartitionQueue>,
        state: &mut QueueState,
        size: usize,
        limit: usize,
        reserved: &mut Option<Reserved>,
    ) -> Result<(), Obstacle> {
        if self.closing.is_cancelled() {
            return Err(Obstacle::Final(SendError::Closed));
        }
        let bytes = size.max(limit);
        if bytes > self.memory.total() {
            return Err(too_large(bytes, self.memory.total()));
        }
        let reserved = match reserved.take() {
            Some(reserved) => reserved,
            None => self.memory.try_reserve(bytes).ok_or(Obstacle::Memory(bytes))?,
        };
        let batch = BatchState::new(queue.topic.clone(), queue.partition);
        let builder = BatchBuilder::with_buffer(self.config.compression, limit, self.memory.buffer(bytes));
        self.add_batch(queue, state, (builder, batch, reserved))
    }

    /// Makes a batch the open one of its queue.
    pub(super) fn add_batch(
        self: &Arc<Shared>,
        queue: &Arc<PartitionQueue>,
        state: &mut QueueState,
        (builder, batch, reserved): (BatchBuilder, Arc<BatchState>, Reserved),
    ) -> Result<(), Obstacle> {
        let tracked = self.tracker.track(&batch);
        state.open(builder, batch, reserved, tracked, Instant::now());
        if matches!(state.owner, LaneOwner::Unused) {
            state.owner = LaneOwner::Dispatcher(Arc::clone(&self.dispatch));
            let backoff = Backoff::new(self.config.retry_backoff, self.config.retry_backoff_max);
            let lane = Lane::new(Arc::clone(queue), self.identity(), backoff);
            // On failure the lane is returned to the caller: dropping it locks the queue, which is already
            // locked here.
            self.dispatch.push(lane).map_err(|_lane| Obstacle::Ended { _lane })?;
        }
        Ok(())
    }

    /// The record's partition, and whether the sticky partition was used.
    #[inline]
    pub(super) fn choose(&self, topic: &TopicQueues, record: &ProducerRecord<'_>) -> (PartitionId, bool) {
        if let Some(partition) = record.partition {
            return (PartitionId(partition), false);
        }
        let id = record.message_id().ok().flatten().map(str::as_bytes);
        match (&self.config.partitioner, record.key) {
            // A repeat must reach the partition of the first record.
            (Partitioner::Default | Partitioner::RoundRobin, key) if id.is_some() => {
                (partition_for_key(key.or(id).unwrap_or_default(), topic.count()), false)
            }
            (Partitioner::Default, Some(key)) => (partition_for_key(key, topic.count()), false),
            (Partitioner::Default, None) => (topic.sticky(), true),
            (Partitioner::RoundRobin, _) => (topic.next_round_robin(), false),
            (Partitioner::Custom(custom), key) => {
                let count = topic.count();
                let chosen = custom.partition(record.topic, key, record.value, count);
                (PartitionId((chosen.get().unsigned_abs() % count).cast_signed()), false)
            }
        }
    }

    pub(super) fn to_send_error(&self, why: Obstacle, topic: &str) -> SendError {
        match why {
            Obstacle::Topic => SendError::MetadataNotReady { topic: topic.to_owned() },
            Obstacle::Memory(_) => {
                self.signal_memory_pressure();
                self.full(Duration::ZERO)
            }
            Obstacle::Final(error) => error,
            Obstacle::Ended { .. } => SendError::Closed,
        }
    }

    fn full(&self, waited: Duration) -> SendError {
        SendError::BufferFull { buffer_memory: self.config.buffer_memory, waited }
    }

    pub(super) fn begin_span(&self, record: &ProducerRecord<'_>) -> Option<SendSpan> {
        SendSpan::begin(self.client.tracing(), &self.client.config().client_id, record)
    }

    fn try_traced(
        self: &Arc<Shared>,
        record: &ProducerRecord<'_>,
        mut callback: Option<Callback>,
    ) -> Result<Delivery, SendError> {
        let span = self.begin_span(record);
        let context = ContextHeaders::of(self.client.tracing(), span.as_ref());
        let headers = context.added_to(record, self.config.max_request_size);
        let record = ProducerRecord { headers: &headers, ..*record };
        let Some(span) = span else {
            let placed = self.try_append(&record, &mut callback, &mut None, None, false);
            return placed.map_err(|why| self.to_send_error(why, record.topic));
        };
        let mut callback = Some(with_span(span.clone(), callback));
        let placed = self.try_append(&record, &mut callback, &mut None, Some(&span), false);
        placed.map_err(|why| {
            let error = self.to_send_error(why, record.topic);
            span.refused(&error);
            error
        })
    }

    pub(super) fn intercept(&self, record: &ProducerRecord<'_>) -> OwnedRecord {
        self.config.interceptors.iter().fold(OwnedRecord::from(record), |record, each| each.on_send(record))
    }

    /// A callback that calls the interceptors first, and then `callback`.
    pub(super) fn with_interceptors(&self, callback: Option<Callback>) -> Callback {
        let interceptors = self.config.interceptors.clone();
        Box::new(move |outcome, id| {
            interceptors.iter().for_each(|each| each.on_acknowledgement(&outcome));
            if let Some(callback) = callback {
                callback(outcome, id);
            }
        })
    }
}

/// A callback that ends the record's span first, and then calls `callback`.
pub(super) fn with_span(span: SendSpan, callback: Option<Callback>) -> Callback {
    Box::new(move |outcome, id| {
        span.delivered(&outcome);
        if let Some(callback) = callback {
            callback(outcome, id);
        }
    })
}

/// The error for a record whose queue is closed.
pub(super) fn closed(topic: &str, partition: PartitionId, why: &DeliveryError) -> SendError {
    match why {
        // The topic was created again with fewer partitions after this call had chosen one.
        DeliveryError::TopicRecreated { partitions, .. } => SendError::UnknownPartition {
            topic: topic.to_owned(),
            partition: partition.get(),
            partitions: *partitions,
        },
        _ => SendError::Closed,
    }
}

fn too_large(size: usize, limit: usize) -> Obstacle {
    Obstacle::Final(SendError::RecordTooLarge { size, limit })
}

/// The current time. A clock before 1970 counts as 1970.
pub(super) fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // `as_millis` uses 128-bit arithmetic, which is measurably slower at millions of records a second.
    let seconds = i64::try_from(since.as_secs()).unwrap_or(i64::MAX);
    Timestamp(seconds.saturating_mul(1000).saturating_add(i64::from(since.subsec_millis())))
}
