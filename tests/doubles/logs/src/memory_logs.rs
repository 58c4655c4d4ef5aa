//! [`MemoryLogs`]: a simple implementation of [`Logs`], without the partition engine.

use super::controllers::{MemoryControllers, default_config};
use super::memory_log::MemoryLog;
use super::transactional_batch;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use thalweg_cluster_logs::logs::{
    AppendRequest, FoundOffset, Logs, MAX_PARTITIONS, NewRecords, OffsetsRequest, PartitionRead,
    PartitionRef, ReadRequest, ReadResponse, ReadSource,
};
use thalweg_cluster_logs::trace::Tracing;
use thalweg_cluster_logs::{BrokerContext, CallFuture};
use thalweg_cluster_logs::{check_records, refuse_internal};
use thalweg_partition::append::check_batch;
use thalweg_partition::errors;
use thalweg_partition::topic_settings::TopicSettings;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::Shutdown;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_types::batch::{BatchBuilder, BatchHeader, Header, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::feature_level::FEATURE_LEVEL;
use thalweg_types::transaction::Outcome;
use thalweg_types::{ClusterId, ErrorCode, Offset, PartitionId, ProducerId, Timestamp, TopicId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// Logs in plain memory, with real metadata. This broker leads all partitions, in leader epoch 0. There is no
/// retention, compaction, `LogAppendTime` or check of producer sequences.
pub struct MemoryLogs {
    context: BrokerContext,
    controllers: MemoryControllers,
    logs: Mutex<BTreeMap<(TopicId, PartitionId), MemoryLog>>,
    /// Wakes the waiting reads.
    changes: watch::Sender<()>,
}

impl MemoryLogs {
    /// A cluster without topics.
    pub fn new() -> Arc<MemoryLogs> {
        let controllers = MemoryControllers::new(ClusterId("memory".into()), FEATURE_LEVEL, None);
        let config = default_config();
        let context = BrokerContext {
            me: config.node_id,
            problems: Arc::default(),
            answers: ByteBudget::new(config.limits.fetch_answers_bytes),
            config: Arc::new(config),
            metadata: Arc::clone(&controllers.metadata),
            clock: Arc::clone(&controllers.clock),
            shutdown: Shutdown::new(),
            tracing: Tracing::off(),
        };
        Arc::new(MemoryLogs { context, controllers, logs: Mutex::default(), changes: watch::Sender::new(()) })
    }

    /// The controllers, for any other change of the metadata.
    pub fn controllers(&self) -> &MemoryControllers {
        &self.controllers
    }

    /// Creates a topic. It is internal if it has the name of an internal topic.
    pub fn create_topic(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> TopicId {
        self.controllers.create_topic(name, partitions, settings)
    }

    /// Deletes a topic.
    pub fn delete_topic(&self, name: &str) {
        self.controllers.delete_topic(name);
        self.changes.send_replace(());
    }

    /// Moves the log start of a partition to `before`.
    pub fn delete_records(&self, topic: &str, index: i32, before: Offset) {
        self.change(topic, index, |log| log.delete_records(before));
    }

    /// Appends one batch to the producer's transaction, which begins if it is not open.
    pub fn append_in_transaction(&self, topic: &str, index: i32, producer: ProducerId, values: &[&str]) {
        self.change(topic, index, |log| log.append(&transactional_batch(producer, values)));
    }

    /// Ends the producer's transaction in a partition. The marker takes one offset.
    pub fn end_transaction(&self, topic: &str, index: i32, producer: ProducerId, outcome: Outcome) {
        self.change(topic, index, |log| log.end_transaction(producer, outcome));
    }

    /// Makes every call to a partition fail at once with this error, until [`recover`](Self::recover).
    pub fn fail(&self, topic: &str, index: i32, error: ApiError) {
        self.change(topic, index, |log| log.failure = Some(error));
    }

    /// Ends the failure of a partition.
    pub fn recover(&self, topic: &str, index: i32) {
        self.change(topic, index, |log| log.failure = None);
    }

    fn change(&self, topic: &str, index: i32, change: impl FnOnce(&mut MemoryLog)) {
        let mut log =
            self.find(&PartitionRef::named(topic, PartitionId(index))).expect("the partition exists");
        change(&mut log);
        self.changes.send_replace(());
    }

    fn find(&self, partition: &PartitionRef) -> Result<MappedMutexGuard<'_, MemoryLog>, ApiError> {
        let PartitionRef { topic, topic_id, index } = partition;
        let known = self.context.known_topic(topic).ok_or_else(|| errors::unknown_topic(topic))?;
        if topic_id.is_some_and(|id| id != known.id) {
            return Err(errors::another_topic(topic));
        }
        if !(0..known.partitions).contains(&index.get()) {
            let message = format!("topic \"{topic}\" has no partition {index}");
            return Err(ApiError::new(ErrorCode::UnknownPartition, message).with_field("partition"));
        }
        Ok(MutexGuard::map(self.logs.lock(), |logs| logs.entry((known.id, *index)).or_default()))
    }

    /// The log of a partition that exists and has not failed.
    fn available(&self, partition: &PartitionRef) -> Result<MappedMutexGuard<'_, MemoryLog>, ApiError> {
        let log = self.find(partition)?;
        if let Some(error) = &log.failure {
            return Err(error.clone());
        }
        Ok(log)
    }

    fn append_now(&self, request: AppendRequest) -> Result<Range<Offset>, ApiError> {
        let BrokerContext { metadata, clock, config, .. } = &self.context;
        let topic = &request.partition.topic;
        refuse_internal(metadata, topic)?;
        let mut log = self.available(&request.partition)?;
        let settings = metadata.image().topic(topic).map(|topic| TopicSettings::from(&*topic.config));
        let settings = settings.ok_or_else(|| errors::unknown_topic(topic))?;
        let batches = match request.records {
            NewRecords::Plain(plain) => encode(&plain, &settings, clock.now())?,
            NewRecords::Batch(batch) => vec![batch],
        };
        for batch in &batches {
            if BatchHeader::parse(batch).is_ok_and(|header| header.attributes.is_transactional()) {
                return Err(ApiError::invalid("transactional_id", "the batch belongs to a transaction"));
            }
            check_batch(batch.clone(), &settings, config.limits.max_inflated_bytes, clock.now(), "records")?;
        }
        let first = log.ends().high_watermark;
        for batch in &batches {
            log.append(batch);
        }
        self.changes.send_replace(());
        Ok(first..log.ends().high_watermark)
    }

    fn read_now(&self, request: &ReadRequest) -> Result<ReadResponse, ApiError> {
        let throttled = || ApiError::new(ErrorCode::Throttled, "the memory for responses is used up");
        let mut charge = self.context.answers.try_charge(0).ok_or_else(throttled)?;
        let mut partitions = Vec::new();
        for position in &request.partitions {
            let own_limit = position.max_bytes.unwrap_or(self.context.config.limits.partition_fetch_bytes);
            let max_bytes = own_limit.min(request.max_bytes.saturating_sub(charge.bytes()));
            let only_checks = request.source == ReadSource::LocalLeader && request.max_bytes == 0;
            let whole_first = charge.bytes() == 0 && !only_checks;
            let result = self
                .available(&position.partition)
                .and_then(|log| log.read(position.offset, request.isolation, max_bytes, whole_first));
            if let Ok(read) = &result {
                if read.next_offset == position.offset {
                    continue;
                }
                charge.grow(read.bytes.len());
            }
            let PartitionRef { topic, index, .. } = position.partition.clone();
            partitions.push(PartitionRead { topic, index, result });
        }
        Ok(ReadResponse { partitions, charge })
    }
}

impl Logs for MemoryLogs {
    fn context(&self) -> &BrokerContext {
        &self.context
    }

    fn append(&self, request: AppendRequest) -> CallFuture<'_, Range<Offset>> {
        Box::pin(async move { self.append_now(request) })
    }

    fn read(&self, request: ReadRequest) -> CallFuture<'_, ReadResponse> {
        Box::pin(async move {
            check_count(request.partitions.len())?;
            let until = Instant::now() + request.max_wait;
            let until = request.deadline.map_or(until, |deadline| until.min(deadline));
            let mut changes = self.changes.subscribe();
            loop {
                let response = self.read_now(&request)?;
                if ends_wait(&request, &response) || Instant::now() >= until {
                    return Ok(response);
                }
                tokio::select! {
                    _ = changes.changed() => {}
                    () = sleep_until(until) => {}
                    () = self.context.shutdown.triggered() => return Ok(response),
                }
            }
        })
    }

    fn offsets(&self, request: OffsetsRequest) -> CallFuture<'_, Vec<Result<FoundOffset, ApiError>>> {
        Box::pin(async move {
            check_count(request.partitions.len())?;
            let mut results = Vec::new();
            for partition in &request.partitions {
                results
                    .push(self.available(partition).map(|log| log.look_up(request.query, request.isolation)));
            }
            Ok(results)
        })
    }

    fn may_be_set_aside<'a>(&'a self, _: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async { false })
    }

    fn local_log_start(&self, partition: &PartitionRef) -> Option<Offset> {
        self.available(partition).ok().map(|log| log.ends().log_start_offset)
    }
}

fn check_count(partitions: usize) -> Result<(), ApiError> {
    if (1..=MAX_PARTITIONS).contains(&partitions) {
        return Ok(());
    }
    Err(ApiError::invalid("partitions", format!("name 1 to {MAX_PARTITIONS} partitions")))
}

fn ends_wait(request: &ReadRequest, response: &ReadResponse) -> bool {
    response.charge.bytes() >= request.min_bytes.min(request.max_bytes.max(1))
        || response.partitions.iter().any(|read| read.result.is_err())
        || (request.source == ReadSource::LocalLeader && !response.partitions.is_empty())
}

/// Encodes plain records in as many batches as `max.message.bytes` requires.
fn encode(plain: &[v1::Record], settings: &TopicSettings, now: Timestamp) -> Result<Vec<Bytes>, ApiError> {
    check_records(plain)?;
    let codec = settings.compression.unwrap_or(Compression::None);
    let mut batches = Vec::new();
    let mut builder = BatchBuilder::new(codec, settings.max_message_bytes);
    for record in plain {
        let key = record.key.as_deref();
        let value = record.value.as_deref();
        let headers: Vec<Header<'_>> = record.stored_headers().collect();
        if !builder.has_room_for(key, value, &headers) {
            batches.push(builder.finish(ProducerStamp::NONE));
            builder = BatchBuilder::new(codec, settings.max_message_bytes);
        }
        builder.append(record.timestamp_ms.map_or(now, Timestamp), key, value, &headers);
    }
    batches.push(builder.finish(ProducerStamp::NONE));
    Ok(batches)
}
