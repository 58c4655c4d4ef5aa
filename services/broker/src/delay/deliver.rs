//! Appends the records of a shard to their partitions when they are due.
//!
//! A delivery is committed in the shard before its batch is sent, and ends with tombstones when the partition has
//! acknowledged the batch. Until then, each leader of the shard sends the same batch again.

use super::route::{self, Destination, ShardClient};
use super::shard::LedShard;
use super::store::hash;
use super::{Delays, inspect};
use crate::local::acks::{acknowledged, timed_out};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_core::batch::{BatchBuilder, Header, Limits, ProducerStamp, ValidBatch, record_size_bound};
use thalweg_core::config::TopicConfig;
use thalweg_core::delay::stored::Change;
use thalweg_core::delay::{DUE_HEADER, Delivery, ID_HEADER, Place, Shard, Target};
use thalweg_core::planted::{Bug, planted};
use thalweg_core::{BrokerId, ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicName};
use thalweg_partition::append::{AppendOptions, append_valid};
use thalweg_partition::errors;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{AppendDueRequest, AppendDueResponse};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The most partitions that a shard delivers to at the same time.
const MAX_RUNNING: usize = 16;
/// The most records of one delivery.
const MAX_RECORDS: u64 = 5_000;
/// The most bytes of one delivery, unless its first record is larger.
const MAX_BYTES: usize = 512 << 10;
/// The time limit of one attempt.
const ATTEMPT_TIME: Duration = Duration::from_secs(3);
/// The pause of a partition after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The shortest time between two searches for due records.
const MIN_PAUSE: Duration = Duration::from_millis(5);
/// The longest one while records wait. The clock may be set, and a topic may be restored.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The time between two searches for idle producers, and between two warnings of a shard.
const HOUSEKEEPING: Duration = Duration::from_secs(60);
/// The most producers that one batch forgets.
const MAX_FORGOTTEN: usize = 10_000;
/// The most partitions whose last epoch is remembered. Then the shard takes a new producer id.
const MAX_EPOCHS: usize = 100_000;

/// Starts each shard that this broker comes to lead, until the shutdown.
pub async fn watch(delays: Arc<Delays>) -> Result<(), Infallible> {
    let mut versions = delays.engine.replicas.watch();
    loop {
        versions.mark_unchanged();
        let count = route::shard_count(&delays);
        (0..count.unwrap_or(0)).for_each(|number| drop(delays.shard(number.cast_signed())));
        tokio::select! {
            Ok(()) = versions.changed() => {}
            // A log can begin to lead without new metadata, for example after a repair.
            () = tokio::time::sleep(MAX_PAUSE), if count.is_some() => {}
            () = delays.engine.shutdown.triggered() => return Ok(()),
        }
    }
}

/// Delivers the records of a shard until its leader epoch ends.
pub(super) async fn run(delays: &Arc<Delays>, shard: &Arc<LedShard>) {
    let (waiter, registration) = shard.partition.new_waiter();
    let courier =
        Arc::new(Courier { delays: Arc::clone(delays), shard: Arc::clone(shard), epochs: Mutex::default() });
    let now = Instant::now();
    let mut schedule = Schedule {
        courier: Arc::clone(&courier),
        running: JoinSet::new(),
        busy: BTreeSet::new(),
        paused: BTreeMap::new(),
        failed: BTreeMap::new(),
        counted: None,
        expired: now,
        warned: None,
    };
    let serve = async {
        while shard.role().is_ok() {
            registration.acknowledge();
            let pause = match shard.state().await.and_then(|state| schedule.start_due(&state)) {
                Ok(pause) => pause,
                Err(error) => {
                    schedule.warn(&error);
                    MAX_PAUSE
                }
            };
            let wake = Instant::now() + pause;
            tokio::time::sleep(MIN_PAUSE).await;
            tokio::select! {
                () = waiter.marked() => waiter.take_ready(&mut Vec::new()),
                Some(ended) = schedule.running.join_next() => schedule.ended(ended),
                () = tokio::time::sleep_until(wake) => {}
            }
            while let Some(ended) = schedule.running.try_join_next() {
                schedule.ended(ended);
            }
        }
    };
    // With a producer id, deliveries go on while the controllers are down.
    let prepare = async {
        let _ = courier.next_epoch(None).await;
        std::future::pending().await
    };
    tokio::select! {
        () = serve => {}
        () = prepare => {}
        () = delays.engine.shutdown.triggered() => {}
    }
}

/// The result of an attempt: how long its partition must pause.
type Ended = (Target, Result<Duration, ApiError>);

/// Decides when a partition gets its next delivery.
struct Schedule {
    courier: Arc<Courier>,
    running: JoinSet<Ended>,
    /// The partitions of `running`.
    busy: BTreeSet<Target>,
    paused: BTreeMap<Target, Instant>,
    /// The partitions whose last attempt has failed, and when.
    failed: BTreeMap<Target, Instant>,
    /// When the counts for the metrics were taken.
    counted: Option<Instant>,
    /// When idle producers were last forgotten.
    expired: Instant,
    warned: Option<Instant>,
}

impl Schedule {
    /// Starts the deliveries that are due. Returns when to call this again, if nothing happens before.
    fn start_due(&mut self, state: &Shard) -> Result<Duration, ApiError> {
        let (courier, instant) = (Arc::clone(&self.courier), Instant::now());
        let (shard, now, image) =
            (&courier.shard, courier.shard.now()?, courier.delays.engine.metadata.snapshot());
        let is_idle = state.partitions().next().is_none();
        if is_idle || self.counted.is_none_or(|at| instant >= at + MAX_PAUSE) {
            self.counted = Some(instant).filter(|_| !is_idle);
            shard.counts.store(Arc::new(inspect::count(state, &image, now, "")));
        }
        self.paused.retain(|_, until| *until > instant);
        let mut pause = self
            .paused
            .values()
            .map(|until| *until - instant)
            .fold(if is_idle { HOUSEKEEPING } else { MAX_PAUSE }, Duration::min);
        let mut due = Vec::new();
        for (target, waiting) in state
            .partitions()
            .filter(|(target, _)| !self.busy.contains(target) && !self.paused.contains_key(target))
        {
            let Some(topic) = inspect::topic_of(&image, target, waiting) else {
                continue;
            };
            if topic.partition(target.partition).is_none_or(|partition| partition.leader == BrokerId::NONE) {
                pause = pause.min(RETRY_PAUSE);
                continue;
            }
            let next = if waiting.delivery.is_some() { Some(Place::FIRST) } else { waiting.next() };
            match next.map(|next| (next, u64::try_from(next.due.millis_since(now.earliest)))) {
                Some((next, Err(_))) => due.push((next, target, &waiting.topic, &topic.config)),
                Some((_, Ok(millis))) => pause = pause.min(Duration::from_millis(millis + 1)),
                None => {}
            }
        }
        self.failed.retain(|target, _| state.waiting(*target).is_some());
        // Partitions that fail take turns, and leave half of the places to the others.
        due.sort_unstable_by_key(|(next, target, ..)| (self.failed.get(target).copied(), *next, *target));
        for (_, target, topic, config) in due {
            let failing =
                self.busy.iter().chain([&target]).filter(|one| self.failed.contains_key(one)).count();
            if self.busy.len() == MAX_RUNNING || failing > MAX_RUNNING / 2 {
                break;
            }
            let (courier, topic, config) = (Arc::clone(&courier), topic.clone(), Arc::clone(config));
            self.busy.insert(target);
            self.running.spawn(async move { (target, courier.deliver(target, &topic, &config).await) });
        }
        if instant >= self.expired + HOUSEKEEPING {
            self.expired = instant;
            for some in state.expired_producers(now.earliest).chunks(MAX_FORGOTTEN) {
                shard.change(some.iter().map(|(id, target)| (*target, Change::Producer(*id, None))))?;
            }
        }
        Ok(pause)
    }

    fn ended(&mut self, ended: Result<Ended, tokio::task::JoinError>) {
        // Only the end of the schedule aborts a task.
        let (target, result) = ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        match result {
            Ok(_) => self.failed.remove(&target),
            Err(_) => self.failed.insert(target, Instant::now()),
        };
        let pause = result.inspect_err(|error| self.warn(error)).unwrap_or(RETRY_PAUSE);
        self.busy.remove(&target);
        self.paused.insert(target, Instant::now() + pause);
    }

    fn warn(&mut self, error: &ApiError) {
        let shard = &self.courier.shard;
        if shard.role().is_ok() && self.warned.is_none_or(|at| at.elapsed() >= HOUSEKEEPING) {
            self.warned = Some(Instant::now());
            tracing::warn!(shard = %shard.partition.topic_partition(), %error, "delayed records cannot be delivered at the moment; retrying");
        }
    }
}

/// Makes the deliveries of one shard.
struct Courier {
    delays: Arc<Delays>,
    shard: Arc<LedShard>,
    /// The unused producer id from which those of new deliveries are derived, and the epoch of the last one to each partition.
    epochs: Mutex<Option<(ProducerId, BTreeMap<Target, i16>)>>,
}

impl Courier {
    /// The producer id and the epoch for a new delivery to a partition.
    async fn next_epoch(&self, target: Option<Target>) -> Result<(ProducerId, ProducerEpoch), ApiError> {
        let mut epochs = self.epochs.lock().await;
        epochs.take_if(|(_, last)| {
            last.len() >= MAX_EPOCHS || target.and_then(|target| last.get(&target)) == Some(&i16::MAX)
        });
        let (id, last) = match &mut *epochs {
            Some(present) => present,
            none => {
                let (transactions, me) = (&self.delays.transactions, self.delays.engine.me);
                none.insert((
                    transactions.producer_ids.next(&transactions.local.controller, me, ATTEMPT_TIME).await?,
                    BTreeMap::new(),
                ))
            }
        };
        let Some(target) = target else { return Ok((*id, ProducerEpoch(0))) };
        let epoch = *last.entry(target).and_modify(|epoch| *epoch += 1).or_insert(0);
        // Each partition has its own id, because a program may copy batches from one to another.
        let own = hash(&[&id.get().to_be_bytes(), &target.topic_id.0, &target.partition.get().to_be_bytes()]);
        Ok((ProducerId::for_deliveries(own), ProducerEpoch(epoch)))
    }

    /// Makes one delivery to a partition, or completes an earlier one. Returns the pause that keeps the topic's rate.
    async fn deliver(
        &self,
        target: Target,
        topic: &TopicName,
        config: &TopicConfig,
    ) -> Result<Duration, ApiError> {
        let (shard, begun) = (&self.shard, Instant::now());
        let (earlier, places) = self.choose(target, config.delay_max_rate).await?;
        let (delivery, batch) = match earlier {
            None => match self.begin(target, places, config.max_message_bytes.min(MAX_BYTES)).await? {
                Some(begun) => begun,
                None => return Ok(Duration::ZERO),
            },
            Some(mut delivery) => {
                if planted(Bug::DeliveryWithNewEpoch) {
                    (delivery.producer_id, delivery.producer_epoch) = self.next_epoch(Some(target)).await?;
                }
                let (_, batch) = self.build(&places, usize::MAX).await?;
                (Delivery { places, ..delivery }, batch.filter(|_| !planted(Bug::DeliveryNotRepeated)))
            }
        };
        let count = batch.as_ref().map_or(0, |batch| batch.record_count().unsigned_abs());
        shard.committed(Instant::now() + ATTEMPT_TIME).await?;
        if let Some(batch) = batch {
            let Delivery { producer_id, producer_epoch, .. } = delivery;
            let stamp = ProducerStamp {
                producer_id,
                producer_epoch,
                base_sequence: Sequence(0),
                transactional: false,
            };
            self.send(target, topic, batch.finish(stamp)).await?;
        }
        let _state = shard.state().await?;
        let tombstones = delivery.places.iter().map(|place| Change::Waiting(*place, None));
        shard.change(tombstones.chain([Change::Delivery(None)]).map(|change| (target, change)))?;
        if let lost @ 1.. = delivery.places.len() - count as usize {
            let (shard, partition) = (shard.partition.topic_partition(), target.partition);
            tracing::error!(%shard, %topic, %partition, lost, "delayed records are lost, because their log was damaged");
        }
        self.delays.delivered.fetch_add(count.into(), Ordering::Relaxed);
        Ok(Duration::from_secs_f64(f64::from(count) / config.delay_max_rate as f64)
            .saturating_sub(begun.elapsed()))
    }

    /// The delivery that has begun and its records, or else the next records that are due.
    async fn choose(&self, target: Target, rate: u64) -> Result<(Option<Delivery>, Vec<Place>), ApiError> {
        let (state, now) = (self.shard.state().await?, self.shard.now()?.earliest);
        let Some(waiting) = state.waiting(target) else { return Ok((None, Vec::new())) };
        let places = match &waiting.delivery {
            // Some may have been cancelled while their topic was set aside.
            Some(delivery) => {
                Vec::from_iter(delivery.places.iter().copied().filter(|place| waiting.contains(*place)))
            }
            None => {
                let due = waiting
                    .next()
                    .into_iter()
                    .flat_map(|next| waiting.from(next))
                    .take_while(|place| place.due < now);
                due.filter(|place| waiting.is_committed(*place))
                    .take((rate / 10).clamp(1, MAX_RECORDS) as usize)
                    .collect()
            }
        };
        Ok((waiting.delivery.clone(), places))
    }

    /// Appends a delivery of the first of these records to the shard. `None` if there is nothing to deliver.
    async fn begin(
        &self,
        target: Target,
        mut places: Vec<Place>,
        max_bytes: usize,
    ) -> Result<Option<(Delivery, Option<BatchBuilder>)>, ApiError> {
        let (producer_id, producer_epoch) = self.next_epoch(Some(target)).await?;
        // Reading may take long, so the shard is not locked for it. It is locked if a record was cancelled meanwhile.
        let (mut count, mut batch) = self.build(&places, max_bytes).await?;
        let state = self.shard.state().await?;
        places.truncate(count);
        places.retain(|place| state.waiting(target).is_some_and(|waiting| waiting.contains(*place)));
        if places.len() < count {
            (count, batch) = self.build(&places, usize::MAX).await?;
        }
        if count == 0 {
            return Ok(None);
        }
        let delivery = Delivery { producer_id, producer_epoch, places };
        self.shard.change([(target, Change::Delivery(Some(delivery.clone())))])?;
        Ok(Some((delivery, batch)))
    }

    /// Reads the first records into a batch of at most `max_bytes`, or with one record. Returns how many places that
    /// covers, and the batch unless the log has none of them.
    async fn build(
        &self,
        places: &[Place],
        max_bytes: usize,
    ) -> Result<(usize, Option<BatchBuilder>), ApiError> {
        let (mut reader, mut batch) = (self.shard.reader(), None::<BatchBuilder>);
        let mut due = (Timestamp::NONE, String::new());
        for (index, place) in places.iter().enumerate() {
            let Some(record) = reader.read(*place).await? else { continue };
            if due.0 != place.due {
                due = (place.due, place.due.to_string());
            }
            let message = record.message;
            let added = [(ID_HEADER, message.id), (DUE_HEADER, due.1.as_str())];
            let added =
                added.map(|(key, value)| Header { key: key.as_bytes(), value: Some(value.as_bytes()) });
            let headers = Vec::from_iter(record.headers.iter().chain(added));
            let size = record_size_bound(message.key, message.value, &headers);
            if batch.as_ref().is_some_and(|batch| batch.len() + size > max_bytes) {
                return Ok((index, batch));
            }
            let batch = batch.get_or_insert_with(|| {
                BatchBuilder::new(message.codec, (size * places.len()).min(MAX_BYTES))
            });
            batch.append(message.timestamp, message.key, message.value, &headers);
        }
        Ok((places.len(), batch))
    }

    /// Returns when the partition has the batch.
    async fn send(&self, target: Target, topic: &TopicName, batch: Bytes) -> Result<(), ApiError> {
        let (delays, partition, until) =
            (&self.delays, target.partition.get(), Instant::now() + ATTEMPT_TIME);
        let request = AppendDueRequest {
            topic: topic.to_string(),
            topic_id: target.topic_id.0.to_vec().into(),
            partition,
            batch,
        };
        let to = Destination { leader_of: (topic.as_str(), partition), is_repeatable: true, until };
        let there = |mut client: ShardClient, request| async move { client.append_due(request).await };
        let error =
            match route::call(delays, to, request, |request| append_due(delays, request, until), there).await
            {
                Ok(_) => return Ok(()),
                // The batch had more records when it was appended.
                Err(error) if error.code == ErrorCode::DuplicateSequence => return Ok(()),
                Err(error) => error,
            };
        if matches!(error.code, ErrorCode::InvalidProducerEpoch | ErrorCode::OutOfOrderSequence) {
            // The shard has lost later deliveries, or somebody else uses its producer id. The partition may lack the
            // records, so they get a new delivery. A former leader cannot commit this.
            *self.epochs.lock().await = None;
            let _state = self.shard.state().await?;
            self.shard.change([(target, Change::Delivery(None))])?;
        }
        Err(ApiError::new(error.code, format!("{topic}-{partition}: {}", error.message)))
    }
}

/// Serves AppendDue. The records have passed the topic's checks when they were written.
pub async fn append_due(
    delays: &Delays,
    request: AppendDueRequest,
    until: Instant,
) -> Result<AppendDueResponse, ApiError> {
    let (engine, AppendDueRequest { topic, topic_id, partition: number, batch }) = (&delays.engine, request);
    tokio::time::timeout_at(until, engine.replicas.room_on_disks()).await.map_err(|_| timed_out())?;
    let partition = engine.led_here_of(&topic, &topic_id, number)?;
    let write = {
        let role = partition.leading().ok_or_else(|| engine.not_led_here(&topic, number))?;
        let limits = Limits { max_batch_bytes: usize::MAX, ..Limits::default() };
        let batch = ValidBatch::check(batch, &limits);
        let batch = batch.and_then(|batch| {
            role.settings.compression.map_or(Ok(batch.clone()), |codec| batch.recompressed(codec, &limits))
        });
        let batch = batch.map_err(|error| errors::of_batch(&error, "batch"))?;
        append_valid(&partition, &role, &batch, AppendOptions::OWN, engine.clock.moment())?
    };
    acknowledged(engine, &write, until).await.map(|()| AppendDueResponse {})
}
