//! Appends the saved batches to the restored partitions that this broker leads.
//!
//! All batches of a restored log follow from the point alone, also those that end its transactions. So a new leader
//! continues at the end of its own log.

use super::RETRY_PAUSE;
use super::progress::{Leadership, LocalProgress, RestoreFailure};
use super::room::Room;
use super::source::{RestoreSource, first_epoch, unreadable};
use crate::Backups;
use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryStreamExt};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use thalweg_backup_format::{Extent, SavedPartition, SavedTopic, batches};
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_partition::copy;
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_state_transfer::{Cut, OpenTransaction, StateRecord};
use thalweg_types::batch::{BatchBuilder, ProducerStamp, empty_batch, placed};
use thalweg_types::compression::Compression;
use thalweg_types::transaction::{EndMarker, Outcome, UNKNOWN_MARKER};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, ProducerEpoch};
use tokio::time::Instant;

/// How many partitions are copied at the same time.
const PARALLEL_PARTITIONS: usize = 8;
/// How many extents these download together.
const PARALLEL_DOWNLOADS: usize = 16;
/// How long a copy waits for the replicas before other partitions get their turn.
const COMMIT_TIME: Duration = Duration::from_secs(20);
/// The size at which a batch of closing records is full.
const CLOSING_BATCH_BYTES: usize = 512 << 10;
/// The most offsets that one empty batch stands for.
const MAX_EMPTY_OFFSETS: i64 = 1 << 30;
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
                progress.set_skipped(source.skipped());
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
    let copy = Copy { backups, source, partition, epoch, topic, saved, index };
    let position = copy.partition.log().position();
    if position.last_epoch > Some(first_epoch(saved)) {
        // Clients have written to it: see `ClusterProgress::has_ended_before`.
        return Ok(());
    }
    if position.log_end > saved.end && position.last_epoch.is_some_and(|last| last < first_epoch(saved)) {
        let message = format!("{} has records beyond the restore point", copy.partition.topic_partition());
        return Err(Some(RestoreFailure::permanent(message)));
    }
    copy.append_extents(downloads, progress.bytes(leadership), |bytes| progress.set_bytes(leadership, bytes))
        .await?;
    let closing = copy.closing_records().await?;
    if closing.is_empty() {
        copy.end_transactions().await?;
    } else {
        copy.append_closing(closing).await?;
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
    index: PartitionId,
}

impl Copy<'_> {
    fn end(&self) -> Offset {
        self.partition.log().log_end_offset()
    }

    /// Whether the topic is a new one, to which the producers of the saved one could write too.
    fn has_other_producers(&self) -> bool {
        self.partition.topic_id() != self.topic.id
    }

    /// Appends the saved batches that the log lacks. Tells `progress` the bytes that it has. Earlier attempts of this
    /// leader have reported `reported`.
    async fn append_extents(&self, downloads: usize, reported: u64, progress: impl Fn(u64)) -> CopyResult {
        let extents = &self.saved.extents;
        let mut done = extents.partition_point(|extent| extent.last.end <= self.end());
        if self.source.spec.skips_lost_records {
            // Only a download shows which extents an earlier leader has left out.
            let totals = extents.iter().scan(0, |total, extent| {
                *total += u64::from(extent.len);
                Some(*total)
            });
            done = done.min(totals.take_while(|total| *total <= reported).count());
        }
        let (present, missing) = extents.split_at(done);
        let mut bytes: u64 = present.iter().map(|extent| u64::from(extent.len)).sum();
        progress(bytes);
        let mut reads = self.source.read_extents(self.topic.name.as_str(), self.index, missing, downloads);
        for extent in missing {
            let read = reads.try_next().await.map_err(RestoreFailure::from)?.flatten();
            let before = self.end();
            if before < extent.last.end {
                self.check_room(extent)?;
                match read {
                    Some(read) => self.append_extent(extent, &read).await?,
                    None => self.skip_extent(extent).await?,
                }
                // The followers copy this extent while the next one is appended, and fall no further behind.
                self.committed(before).await?;
            }
            bytes += u64::from(extent.len);
            progress(bytes);
        }
        Ok(())
    }

    /// Other topics may have filled the disk since the restore was checked. They must go on taking writes.
    fn check_room(&self, extent: &Extent) -> CopyResult {
        if Room::here(self.backups)
            .is_none_or(|room| room.for_restore(&self.source.spec) >= extent.len.into())
        {
            return Ok(());
        }
        let me = self.backups.context.me;
        let message = format!("{} waits for disk space on broker {me}", self.partition.topic_partition());
        Err(Some(RestoreFailure::transient(message)))
    }

    async fn append_extent(&self, extent: &Extent, read: &Bytes) -> CopyResult {
        let damaged = || {
            let error = self.source.series.damaged(extent);
            Some(RestoreFailure::from(unreadable(self.topic.name.as_str(), self.index, &error)))
        };
        let mut batches = batches::from_offset(read, self.end());
        if self.has_other_producers() {
            let changed = blocking::run(move || batches::with_other_producers(&batches)).await;
            batches = changed.map_err(|_| None)?.map_err(|_| damaged())?;
        }
        match self.backups.local.partitions.append_copies(&self.partition, self.epoch, vec![batches], 0).await
        {
            Err(error) if error.code == ErrorCode::CorruptBatch => return Err(damaged()),
            result => result.map_err(|error| self.failed(error))?,
        }
        if self.end() == extent.last.end { Ok(()) } else { Err(damaged()) }
    }

    /// Fills the offsets of a lost extent. It may have had the markers of open transactions, so these are aborted.
    /// Otherwise a later commit could bring back aborted records.
    async fn skip_extent(&self, extent: &Extent) -> CopyResult {
        let epoch = extent.last.leader_epoch;
        let mut next = self.end();
        let mut batches = Vec::new();
        for producer in self.partition.log().open_transactions() {
            let Some(first) = producer.current_txn_first_offset else { continue };
            if next == extent.last.end {
                break;
            }
            let marker = EndMarker {
                producer_id: producer.producer_id,
                producer_epoch: producer.producer_epoch,
                outcome: Outcome::Abort,
                coordinator_epoch: producer.coordinator_epoch,
                keeps_epoch: true,
                began_after: None,
            };
            batches.push(placed(&marker.encode(self.source.spec.begun_at), next, epoch));
            next = next.advance(1);
            let at = format!("{}-{}", self.topic.name, self.index);
            self.source.note_skipped(format!(
                "{at}: the transaction from offset {first} on is aborted, because its end may be lost"
            ));
        }
        while next < extent.last.end {
            let end = extent.last.end.min(next.advance(MAX_EMPTY_OFFSETS));
            batches.push(empty_batch(next, end.advance(-1), epoch));
            next = end;
        }
        self.append(batches).await
    }

    /// Appends a marker for each open transaction, the oldest first.
    async fn end_transactions(&self) -> CopyResult {
        let mut markers = Vec::new();
        for (place, producer) in (0..).zip(self.partition.log().open_transactions()) {
            let id = producer.producer_id;
            let open = OpenTransaction {
                producer_id: if self.has_other_producers() { batches::original_producer(id) } else { id },
                producer_epoch: producer.producer_epoch,
                last_marker: if producer.may_lack_marker {
                    UNKNOWN_MARKER
                } else {
                    producer.coordinator_epoch
                },
            };
            let outcome = self.source.outcome(self.topic.name.as_str(), self.index, open).await;
            let marker = EndMarker {
                producer_id: id,
                producer_epoch: ProducerEpoch(open.producer_epoch.get().saturating_add(1)),
                outcome: outcome.map_err(RestoreFailure::from)?,
                coordinator_epoch: producer.coordinator_epoch,
                keeps_epoch: false,
                began_after: None,
            };
            let batch = marker.encode(self.source.spec.begun_at);
            markers.push(placed(&batch, self.end().advance(place), first_epoch(self.saved)));
        }
        self.append(markers).await
    }

    /// The records that the features add to the log of an internal topic. They end its transactions too.
    async fn closing_records(&self) -> CopyResult<Vec<StateRecord>> {
        let mut records = Vec::new();
        for state in Vec::from_iter(self.backups.states.in_log(self.topic.name.as_str())) {
            records
                .extend(state.closing_records(self.source, self.index).await.map_err(RestoreFailure::from)?);
        }
        Ok(records)
    }

    /// Appends those of the closing records that the log lacks.
    async fn append_closing(&self, records: Vec<StateRecord>) -> CopyResult {
        let mut records = records.into_iter().peekable();
        let mut all = Vec::new();
        let mut next = self.saved.end;
        while records.peek().is_some() {
            let mut batch = BatchBuilder::new(Compression::None, CLOSING_BATCH_BYTES);
            while let Some((key, value)) =
                records.next_if(|_| batch.is_empty() || batch.len() < CLOSING_BATCH_BYTES)
            {
                batch.append(self.source.spec.begun_at, Some(&key), value.as_deref(), &[]);
            }
            let count = batch.record_count();
            let batch = placed(&batch.finish(ProducerStamp::NONE), next, first_epoch(self.saved));
            all.push(batches::from_offset(&batch, self.end()));
            next = next.advance(count.into());
        }
        self.append(all).await
    }

    async fn append(&self, mut batches: Vec<Bytes>) -> CopyResult {
        batches.retain(|batch| !batch.is_empty());
        if batches.is_empty() {
            return Ok(());
        }
        let appended =
            self.backups.local.partitions.append_copies(&self.partition, self.epoch, batches, 0).await;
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

    fn failed(&self, error: ApiError) -> Option<RestoreFailure> {
        let message = format!("{}: {}", self.partition.topic_partition(), error.message);
        (error.code != ErrorCode::NotLeader).then(|| RestoreFailure::transient(message))
    }
}
