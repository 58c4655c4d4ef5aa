//! Appends the records of a shard to their partitions when they are due.
//!
//! A delivery is committed in the shard before its batch is sent, and ends with tombstones when the partition
//! has acknowledged the batch. Until then, each leader of the shard sends the same batch again.

use super::Delays;
use super::repeats::mark_id_as_stored;
use super::route::{self, ShardClient};
use super::shard::LedShard;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_cluster_logs::api::stable_hash;
use thalweg_delay_rules::stored::Change;
use thalweg_delay_rules::{Delivery, Place, Target};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::AppendDueRequest;
use thalweg_types::batch::{BatchBuilder, Header, ProducerStamp, record_size_bound};
use thalweg_types::config::TopicConfig;
use thalweg_types::delay::{DUE_HEADER, Delay, ID_HEADER, TIMESTAMP_HEADER};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicName};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The most records of one delivery.
const MAX_RECORDS: u64 = 5_000;
/// The most bytes of one delivery, unless its first record is larger.
const MAX_BYTES: usize = 512 << 10;
/// The time limit of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// The most partitions whose last epoch is remembered. Then the shard takes a new producer id.
const MAX_EPOCHS: usize = 100_000;

/// Makes the deliveries of one shard.
pub struct Deliverer {
    delays: Arc<Delays>,
    shard: Arc<LedShard>,
    /// `None` until the shard has a producer id.
    epochs: Mutex<Option<Epochs>>,
}

/// The source of the producer ids and epochs of new deliveries.
struct Epochs {
    /// An unused producer id. The id for each partition is derived from it.
    base_id: ProducerId,
    /// The epoch of the last delivery to each partition.
    last: BTreeMap<Target, i16>,
}

impl Epochs {
    /// Whether the next delivery to this partition needs a new `base_id`.
    fn is_exhausted(&self, target: Target) -> bool {
        self.last.len() >= MAX_EPOCHS || self.last.get(&target) == Some(&i16::MAX)
    }

    fn advance(&mut self, target: Target) -> (ProducerId, ProducerEpoch) {
        let epoch = *self.last.entry(target).and_modify(|epoch| *epoch += 1).or_insert(0);
        // Each partition has its own id, because a program may copy batches from one to another.
        let hash = stable_hash(&[
            &self.base_id.get().to_be_bytes(),
            &target.topic_id.0,
            &target.partition.get().to_be_bytes(),
        ]);
        (ProducerId::for_deliveries(hash), ProducerEpoch(epoch))
    }
}

impl Deliverer {
    pub fn new(delays: Arc<Delays>, shard: Arc<LedShard>) -> Deliverer {
        Deliverer { delays, shard, epochs: Mutex::default() }
    }

    /// Tries to get a producer id in advance, so that deliveries continue while the controllers are down.
    pub async fn prefetch_producer_id(&self) {
        let mut epochs = self.epochs.lock().await;
        if epochs.is_none() {
            *epochs = self.new_epochs().await.ok();
        }
    }

    async fn new_epochs(&self) -> Result<Epochs, ApiError> {
        let base_id = self.delays.local.new_producer_id(ATTEMPT_TIMEOUT).await?;
        Ok(Epochs { base_id, last: BTreeMap::new() })
    }

    /// The producer id and the epoch for a new delivery to a partition.
    async fn next_epoch(&self, target: Target) -> Result<(ProducerId, ProducerEpoch), ApiError> {
        let mut slot = self.epochs.lock().await;
        let epochs = match slot.take() {
            Some(epochs) if !epochs.is_exhausted(target) => epochs,
            _ => self.new_epochs().await?,
        };
        Ok(slot.insert(epochs).advance(target))
    }

    /// Makes one delivery to a partition, or completes an earlier one. Returns the pause that keeps the
    /// topic's rate.
    pub async fn deliver(
        &self,
        target: Target,
        topic: &TopicName,
        config: &TopicConfig,
    ) -> Result<Duration, ApiError> {
        let shard = &self.shard;
        let started_at = Instant::now();
        let (earlier, places) = self.choose(target, config.delay_max_rate).await?;
        let (delivery, batch) = match earlier {
            None => match self.begin(target, places, config.max_message_bytes.min(MAX_BYTES)).await? {
                Some(begun) => begun,
                None => return Ok(Duration::ZERO),
            },
            Some(mut delivery) => {
                if planted(Bug::DeliveryWithNewEpoch) {
                    let (producer_id, producer_epoch) = self.next_epoch(target).await?;
                    delivery.producer_id = producer_id;
                    delivery.producer_epoch = producer_epoch;
                }
                let (_, batch) = self.build(&places, usize::MAX).await?;
                let batch = if planted(Bug::DeliveryNotRepeated) { None } else { batch };
                (Delivery { places, ..delivery }, batch)
            }
        };
        let count = batch.as_ref().map_or(0, |batch| batch.record_count().unsigned_abs());
        shard.committed(Instant::now() + ATTEMPT_TIMEOUT).await?;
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
        let lost = delivery.places.len() - count as usize;
        if lost > 0 {
            let shard = shard.partition.topic_partition();
            let partition = target.partition;
            tracing::error!(%shard, %topic, %partition, lost, "delayed records are lost, because their log was damaged");
        }
        self.delays.delivered.fetch_add(count.into(), Ordering::Relaxed);
        let min_duration = Duration::from_secs_f64(f64::from(count) / config.delay_max_rate as f64);
        Ok(min_duration.saturating_sub(started_at.elapsed()))
    }

    /// The delivery that has begun and its records, or else the next records that are due.
    async fn choose(&self, target: Target, rate: u64) -> Result<(Option<Delivery>, Vec<Place>), ApiError> {
        let state = self.shard.state().await?;
        let now = self.shard.now()?.earliest;
        let Some(waiting) = state.waiting(target) else { return Ok((None, Vec::new())) };
        let places = match &waiting.delivery {
            // Some may have been cancelled while their topic was set aside.
            Some(delivery) => {
                Vec::from_iter(delivery.places.iter().copied().filter(|place| waiting.contains(*place)))
            }
            None => {
                // One delivery has the records of a tenth of a second.
                let max_records = (rate / 10).clamp(1, MAX_RECORDS) as usize;
                let due = waiting
                    .next()
                    .into_iter()
                    .flat_map(|next| waiting.from(next))
                    .take_while(|place| place.due < now);
                due.filter(|place| waiting.is_committed(*place)).take(max_records).collect()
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
        let (producer_id, producer_epoch) = self.next_epoch(target).await?;
        // Reading may take long, so the shard is not locked for it.
        let (count, mut batch) = self.build(&places, max_bytes).await?;
        let state = self.shard.state().await?;
        places.truncate(count);
        places.retain(|place| state.waiting(target).is_some_and(|waiting| waiting.contains(*place)));
        if places.len() < count {
            // A record was cancelled or rescheduled meanwhile. Read the others again, now under the lock.
            let (_, rebuilt) = self.build(&places, usize::MAX).await?;
            batch = rebuilt;
        }
        if places.is_empty() {
            return Ok(None);
        }
        let delivery = Delivery { producer_id, producer_epoch, places };
        self.shard.change([(target, Change::Delivery(Some(delivery.clone())))])?;
        Ok(Some((delivery, batch)))
    }

    /// Reads the first records into a batch of at most `max_bytes`, or with one record. Returns how many
    /// places that covers, and the batch unless the log has none of them.
    async fn build(
        &self,
        places: &[Place],
        max_bytes: usize,
    ) -> Result<(usize, Option<BatchBuilder>), ApiError> {
        let mut reader = self.shard.reader();
        let mut batch = None::<BatchBuilder>;
        let mut due = Timestamp::NONE;
        let mut due_text = String::new();
        for (index, place) in places.iter().enumerate() {
            let Some(record) = reader.read(*place).await? else { continue };
            if due != place.due {
                due = place.due;
                due_text = due.to_string();
            }
            let message = record.message;
            let timestamp_text = message.timestamp.to_string();
            let added = [
                (ID_HEADER, message.id),
                (DUE_HEADER, due_text.as_str()),
                (TIMESTAMP_HEADER, timestamp_text.as_str()),
            ];
            let added =
                added.map(|(key, value)| Header { key: key.as_bytes(), value: Some(value.as_bytes()) });
            let kept = record.headers.iter().filter(|header| !Delay::is_own(header));
            let mut headers = Vec::from_iter(kept.chain(added));
            mark_id_as_stored(&mut headers);
            let size = record_size_bound(message.key, message.value, &headers);
            if batch.as_ref().is_some_and(|batch| batch.len() + size > max_bytes) {
                return Ok((index, batch));
            }
            let batch = batch.get_or_insert_with(|| {
                BatchBuilder::new(message.codec, (size * places.len()).min(MAX_BYTES))
            });
            // Ages, resets and searches all use the timestamp, so it must tell when the record arrives.
            let arrival = place.due.max(record.stored);
            batch.append(arrival, message.key, message.value, &headers);
        }
        Ok((places.len(), batch))
    }

    /// Returns when the partition has the batch.
    async fn send(&self, target: Target, topic: &TopicName, batch: Bytes) -> Result<(), ApiError> {
        let delays = &self.delays;
        let partition = target.partition.get();
        let until = Instant::now() + ATTEMPT_TIMEOUT;
        let request = AppendDueRequest {
            topic: topic.to_string(),
            topic_id: target.topic_id.0.to_vec().into(),
            partition,
            batch,
        };
        let to = route::to_partition(topic.as_str(), partition, until);
        let here = |request| delays.append_due(request, until);
        let there = |mut client: ShardClient, request| async move { client.append_due(request).await };
        let error = match route::call(&delays.local, to, request, here, there).await {
            Ok(_) => return Ok(()),
            // The batch had more records when it was appended.
            Err(error) if error.code == ErrorCode::DuplicateSequence => return Ok(()),
            Err(error) => error,
        };
        if matches!(error.code, ErrorCode::InvalidProducerEpoch | ErrorCode::OutOfOrderSequence) {
            // The shard has lost later deliveries, or somebody else uses its producer id. The partition may
            // lack the records, so they get a new delivery. A former leader cannot commit this.
            *self.epochs.lock().await = None;
            let _state = self.shard.state().await?;
            self.shard.change([(target, Change::Delivery(None))])?;
        }
        Err(ApiError::new(error.code, format!("{topic}-{partition}: {}", error.message)))
    }
}
