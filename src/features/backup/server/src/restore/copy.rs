//! Appends the saved batches to the restored partitions that this broker leads.
//!
//! All batches of a restored log follow from the point alone, also those that end its transactions. So a new leader
//! continues at the end of its own log.

use super::RETRY_PAUSE;
use super::progress::{Leadership, LocalProgress, RestoreFailure};
use super::source::{RestoreSource, first_epoch};
use crate::Backups;
use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryStreamExt};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use thalweg_backup_format::groups::SavedShard;
use thalweg_backup_format::transactions::SavedTransactions;
use thalweg_backup_format::{ExtentError, SavedPartition, SavedTopic, batches};
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_partition::copy;
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_transaction_rules::ProducerIdentity;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::transaction::{EndMarker, UNKNOWN_MARKER};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, TopicPartition};
use tokio::time::Instant;

/// How many partitions are copied at the same time.
const PARALLEL_PARTITIONS: usize = 8;
/// How many extents these download together.
const PARALLEL_DOWNLOADS: usize = 16;
/// How long a copy waits for the replicas before other partitions get their turn.
const COMMIT_TIME: Duration = Duration::from_secs(20);
/// The time between two searches for partitions that need a copy.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);

/// Copies each partition that this broker leads, or comes to lead. Never ends.
pub async fn copy_all(backups: &Backups, source: &RestoreSource, progress: &LocalProgress) {
    let mut running = FuturesUnordered::new();
    let mut busy = BTreeSet::new();
    let mut paused = BTreeMap::new();
    let mut waiting = VecDeque::new();
    let mut searches = tokio::time::interval(SEARCH_INTERVAL);
    searches.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some((leadership, is_done)) = running.next() => {
                busy.remove(&leadership);
                if is_done {
                    progress.set_done(leadership);
                } else {
                    paused.insert(leadership, Instant::now() + RETRY_PAUSE);
                }
            }
            _ = searches.tick(), if waiting.is_empty() => {
                paused.retain(|_, until| *until > Instant::now());
                let led = restoring_partitions(backups);
                forget_failures_of_others(progress, &led);
                let is_due = |one: &Leadership| !(busy.contains(one) || paused.contains_key(one) || progress.is_done(*one));
                waiting.extend(led.into_iter().filter(|(leadership, _)| is_due(leadership)));
            }
        }
        let downloads = PARALLEL_DOWNLOADS / (running.len() + waiting.len()).clamp(1, PARALLEL_PARTITIONS);
        while running.len() < PARALLEL_PARTITIONS
            && let Some((leadership, partition)) = waiting.pop_front()
        {
            busy.insert(leadership);
            running.push(async move {
                let subject = subject(&partition);
                let result = copy_one(backups, source, progress, partition, leadership, downloads).await;
                let is_done = result.is_ok();
                progress.report(&subject, result.err().flatten());
                (leadership, is_done)
            });
        }
    }
}

fn restoring_partitions(backups: &Backups) -> Vec<(Leadership, Arc<Partition>)> {
    let with_leadership = |partition: Arc<Partition>| {
        let epoch = partition.leading().filter(|role| role.settings.is_restoring)?.leader_epoch;
        Some(((partition.topic_id(), partition.topic_partition().partition, epoch), partition))
    };
    backups.local.partitions.all_led().into_iter().filter_map(with_leadership).collect()
}

const SUBJECT_PREFIX: &str = "restore of ";

fn subject(partition: &Partition) -> String {
    format!("{SUBJECT_PREFIX}{}", partition.topic_partition())
}

/// Forgets the failures of partitions that this broker no longer leads.
fn forget_failures_of_others(progress: &LocalProgress, led: &[(Leadership, Arc<Partition>)]) {
    let failed = progress.failed_subjects();
    if failed.is_empty() {
        return;
    }
    let own = BTreeSet::from_iter(led.iter().map(|(_, partition)| subject(partition)));
    for other in failed.iter().filter(|one| one.starts_with(SUBJECT_PREFIX) && !own.contains(*one)) {
        progress.report(other, None);
    }
}

/// The result of a copy. An error without a failure means that the leadership has ended.
type CopyResult<T = ()> = Result<T, Option<RestoreFailure>>;

async fn copy_one(
    backups: &Backups,
    source: &RestoreSource,
    progress: &LocalProgress,
    partition: Arc<Partition>,
    leadership: Leadership,
    downloads: usize,
) -> CopyResult {
    let (id, index, epoch) = leadership;
    let (topic, saved) =
        source.saved_partition(&backups.context.metadata.snapshot(), &partition).ok_or(None)?;
    // The log must know of its message ids before it deletes a record.
    while saved.has_message_ids && !progress.has_ids((id, index)) {
        partition.leading().ok_or(None)?;
        tokio::time::sleep(SEARCH_INTERVAL).await;
    }
    let saved_at = TopicPartition::new(topic.name.clone(), index);
    let copy = Copy { backups, source, partition, epoch, topic, saved, saved_at };
    let position = copy.partition.log().position();
    if position.last_epoch > Some(first_epoch(saved)) {
        // Clients have written to it: see `ClusterProgress::has_ended_before`.
        return Ok(());
    }
    if position.log_end > saved.end && position.last_epoch.is_some_and(|last| last < first_epoch(saved)) {
        let message = format!("{} has records beyond the restore point", copy.partition.topic_partition());
        return Err(Some(RestoreFailure::permanent(message)));
    }
    copy.append_extents(downloads, |bytes| progress.set_bytes(leadership, bytes)).await?;
    if topic.is_internal && topic.name.as_str() == OFFSETS_TOPIC {
        copy.close_groups().await?;
    } else {
        copy.end_transactions().await?;
    }
    copy.committed(copy.end()).await?;
    if copy.partition.log_start() < saved.start {
        let deleted = backups.local.partitions.delete_before(&copy.partition, saved.start).await;
        deleted.map_err(|error| copy.failed(error))?;
    }
    Ok(())
}

/// The copy of one partition during one leadership.
struct Copy<'a> {
    backups: &'a Backups,
    source: &'a RestoreSource,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    topic: &'a SavedTopic,
    saved: &'a SavedPartition,
    /// The partition with the name that its topic has in the point.
    saved_at: TopicPartition,
}

impl Copy<'_> {
    fn end(&self) -> Offset {
        self.partition.log().log_end_offset()
    }

    /// Whether the topic is a new one, to which the producers of the saved one could write too.
    fn has_other_producers(&self) -> bool {
        self.partition.topic_id() != self.topic.id
    }

    /// Appends the saved batches that the log lacks. Tells `progress` the bytes that it has.
    async fn append_extents(&self, downloads: usize, progress: impl Fn(u64)) -> CopyResult {
        let extents = &self.saved.extents;
        let (present, missing) =
            extents.split_at(extents.partition_point(|extent| extent.last.end <= self.end()));
        let mut bytes: u64 = present.iter().map(|extent| u64::from(extent.len)).sum();
        progress(bytes);
        let mut reads = self.source.series.read_all(missing.to_vec(), downloads);
        while let Some((extent, read)) = reads.try_next().await.map_err(|error| self.unreadable(&error))? {
            let damaged = || self.unreadable(&self.source.series.damaged(&extent));
            let before = self.end();
            let mut batches = batches::from_offset(&read, before);
            if self.has_other_producers() {
                let changed = blocking::run(move || batches::with_other_producers(&batches)).await;
                batches = changed.map_err(|_| None)?.map_err(|_| damaged())?;
            }
            match self
                .backups
                .local
                .partitions
                .append_copies(&self.partition, self.epoch, vec![batches])
                .await
            {
                Err(error) if error.code == ErrorCode::CorruptBatch => return Err(damaged()),
                result => result.map_err(|error| self.failed(error))?,
            }
            if self.end() != extent.last.end {
                return Err(damaged());
            }
            // The followers copy this extent while the next one is appended, and fall no further behind.
            self.committed(before).await?;
            bytes += u64::from(extent.len);
            progress(bytes);
        }
        Ok(())
    }

    /// Appends a marker for each open transaction, the oldest first.
    async fn end_transactions(&self) -> CopyResult {
        let open = self.partition.log().open_transactions();
        if open.is_empty() {
            return Ok(());
        }
        let transactions = self.source.transactions().await?;
        let mut markers = Vec::new();
        for (place, producer) in (0..).zip(open) {
            let id = producer.producer_id;
            let saved_id = if self.has_other_producers() { batches::original_producer(id) } else { id };
            let who = ProducerIdentity { id: saved_id, epoch: producer.producer_epoch };
            let last_marker =
                if producer.may_lack_marker { UNKNOWN_MARKER } else { producer.coordinator_epoch };
            let marker = EndMarker {
                producer_id: id,
                producer_epoch: ProducerEpoch(who.epoch.get().saturating_add(1)),
                outcome: transactions.outcome(who, &self.saved_at, last_marker),
                coordinator_epoch: producer.coordinator_epoch,
                keeps_epoch: false,
                began_after: None,
            };
            let batch = marker.encode(self.source.spec.begun_at);
            markers.push(thalweg_types::batch::placed(
                &batch,
                self.end().advance(place),
                first_epoch(self.saved),
            ));
        }
        self.append(markers).await
    }

    /// Appends the records that end the transactions of a shard's groups, and remove their members.
    async fn close_groups(&self) -> CopyResult {
        let shard = closed_shard(self.source, &self.saved_at, self.saved).await?;
        let all = shard.closing_batches(self.saved.end, first_epoch(self.saved), self.source.spec.begun_at);
        let end = self.end();
        self.append(all.iter().map(|batch| batches::from_offset(batch, end)).collect()).await
    }

    async fn append(&self, mut batches: Vec<Bytes>) -> CopyResult {
        batches.retain(|batch| !batch.is_empty());
        if batches.is_empty() {
            return Ok(());
        }
        let appended =
            self.backups.local.partitions.append_copies(&self.partition, self.epoch, batches).await;
        appended.map_err(|error| self.failed(error))
    }

    async fn committed(&self, end: Offset) -> CopyResult {
        match tokio::time::timeout(COMMIT_TIME, copy::wait_committed(&self.partition, self.epoch, end)).await
        {
            Ok(result) => result.map_err(|error| self.failed(error)),
            Err(_) => {
                let message = format!("{} waits for its replicas", self.partition.topic_partition());
                Err(Some(RestoreFailure::transient(message)))
            }
        }
    }

    fn unreadable(&self, error: &ExtentError) -> Option<RestoreFailure> {
        Some(RestoreFailure::of_extent(&self.saved_at, error))
    }

    fn failed(&self, error: ApiError) -> Option<RestoreFailure> {
        let message = format!("{}: {}", self.partition.topic_partition(), error.message);
        (error.code != ErrorCode::NotLeader).then(|| RestoreFailure::transient(message))
    }
}

/// A saved shard of `__consumer_offsets`, as the restore leaves it.
pub async fn closed_shard(
    source: &RestoreSource,
    at: &TopicPartition,
    saved: &SavedPartition,
) -> Result<SavedShard, RestoreFailure> {
    let loaded = SavedShard::load(&source.series, saved).await;
    let mut shard = loaded.map_err(|error| RestoreFailure::of_extent(at, &error))?;
    let none = SavedTransactions::default();
    let transactions = if shard.has_pending_offsets() { source.transactions().await? } else { &none };
    shard.close(at, &source.point, transactions, source.spec.begun_at);
    Ok(shard)
}
