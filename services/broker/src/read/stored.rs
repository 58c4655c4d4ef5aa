//! Reads batches as they are stored, from partitions that this broker leads. Waits until there is enough.

use super::SETTLE_TIMEOUT;
use super::ahead::{Position, ReadAhead};
use super::confirm_leader::confirm_leader_by;
use super::fetch::{MAX_PARTITIONS, MAX_WAIT_MS};
use crate::access::Access;
use crate::byte_budget::Charge;
use crate::local::Local;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::stored_read::{StoredFetch, StoredPartition, WantedPartition, WantedTopic};
use thalweg_core::{LeaderEpoch, Offset};
use thalweg_partition::engine::check_epoch;
use thalweg_partition::read::{ReadLimits, read_stored, wait_until_settled};
use thalweg_partition::replicas::{Partition, Waiter};
use thalweg_proto::ApiError;
use tokio::time::{Instant, sleep_until};

/// The result for each partition, in the order of the request.
pub type Results = Vec<Result<StoredPartition, ApiError>>;

/// Serves one read of a caller with these rights. Keep the charge as long as the results.
pub async fn fetch(
    local: &Local,
    access: &Access,
    request: StoredFetch,
    ahead: &ReadAhead,
) -> (Results, Charge) {
    let until = Instant::now() + request.max_wait.min(Duration::from_millis(MAX_WAIT_MS.into()));
    let mut entries = Vec::new();
    for topic in &request.topics {
        let allowed = access.check(Operation::Read, Resource::topic(&topic.name));
        for wanted in &topic.partitions {
            entries.push(match &allowed {
                Err(error) => Err(error.clone()),
                Ok(()) if entries.len() >= MAX_PARTITIONS => {
                    Err(ApiError::invalid("partitions", format!("name at most {MAX_PARTITIONS} partitions")))
                }
                Ok(()) => Entry::find(local, topic, *wanted),
            });
        }
    }
    // Clients must never see the high watermark go back.
    let settled_by = Instant::now() + SETTLE_TIMEOUT;
    for entry in entries.iter_mut().flatten() {
        entry.error = wait_until_settled(&entry.partition, settled_by).await.err();
    }
    if !local.answers.has_room() {
        let _ = tokio::time::timeout_at(until, local.answers.room()).await;
    }
    let max_bytes = request.max_bytes.min(local.config.limits.max_fetch_bytes);
    let held = local.answers.charge(0);
    let mut reading = Reading { local, request: &request, ahead, max_bytes, is_cut: false, records: 0, held };
    entries.iter_mut().flatten().for_each(|entry| reading.read(entry));
    let are_all_readable =
        entries.iter().all(|entry| entry.as_ref().is_ok_and(|entry| entry.error.is_none()));
    if are_all_readable && !reading.is_enough() && until > Instant::now() {
        reading.wait(&mut entries, until).await;
    }
    let old_bytes = entries.iter().flatten().filter(|entry| entry.is_behind).map(|entry| entry.bytes).sum();
    let pause = if old_bytes > 0 { local.engine.bulk_reads.reserve(old_bytes) } else { Duration::ZERO };
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
    // All checks run at the same time, so they share one call to the controllers.
    let failed = entries.iter_mut().flatten().filter(|entry| entry.error.is_some());
    join_all(Vec::from_iter(failed.map(|entry| entry.confirm_error(local)))).await;
    reading.plan_next(&entries);
    (entries.into_iter().map(|entry| entry?.result(access)).collect(), reading.held)
}

/// A partition that is being read.
struct Entry {
    partition: Arc<Partition>,
    /// The epoch in which this broker led when the read began.
    epoch: LeaderEpoch,
    next: Offset,
    max_bytes: usize,
    bytes: usize,
    records: u64,
    /// Whether there is more than was read.
    is_behind: bool,
    /// Whether no further batch may be added.
    is_complete: bool,
    found: StoredPartition,
    error: Option<ApiError>,
}

impl Entry {
    fn find(local: &Local, topic: &WantedTopic, wanted: WantedPartition) -> Result<Entry, ApiError> {
        let id = topic.id.as_ref().map_or(&[][..], |id| &id.0);
        let partition = local.engine.led_here_of(&topic.name, id, wanted.partition)?;
        let epoch = partition.role().leader_epoch;
        check_epoch(wanted.leader_epoch, epoch)?;
        let WantedPartition { offset: next, max_bytes, .. } = wanted;
        Ok(Entry {
            partition,
            epoch,
            next,
            max_bytes,
            bytes: 0,
            records: 0,
            is_behind: false,
            is_complete: false,
            found: StoredPartition::unknown(),
            error: None,
        })
    }

    /// Confirms the leadership before an error says that the offset is beyond the end.
    async fn confirm_error(&mut self, local: &Local) {
        if let Some(error) = self.error.take() {
            self.error = Some(confirm_leader_by(local, &self.partition, self.epoch, error, None).await);
        }
    }

    fn result(self, access: &Access) -> Result<StoredPartition, ApiError> {
        // The caller may have lost the right while it waited.
        access.check(Operation::Read, Resource::topic(self.partition.topic_partition().topic.as_str()))?;
        self.error.map_or(Ok(self.found), Err)
    }
}

/// What all partitions of a read share.
struct Reading<'a> {
    local: &'a Local,
    request: &'a StoredFetch,
    ahead: &'a ReadAhead,
    max_bytes: usize,
    /// Whether a limit has kept data out of the answer. Waiting cannot help then.
    is_cut: bool,
    /// How many records and markers were read.
    records: u64,
    /// The bytes that were read.
    held: Charge,
}

impl Reading<'_> {
    fn is_enough(&self) -> bool {
        // A client that cannot advance at a batch without records would ask again at once.
        let bytes = if self.records > 0 || self.is_cut { self.held.bytes() } else { 0 };
        bytes >= self.request.min_bytes || (self.is_cut && bytes > 0)
    }

    fn position(&self, entry: &Entry) -> Position {
        let (partition, committed_only) = (Arc::clone(&entry.partition), self.request.committed_only);
        Position { partition, epoch: entry.epoch, offset: entry.next, committed_only }
    }

    /// Plans to read as much again from the partitions that have more.
    fn plan_next(&self, entries: &[Result<Entry, ApiError>]) {
        let mut left = self.max_bytes;
        let behind = entries.iter().flatten().filter(|entry| entry.is_behind && entry.error.is_none());
        let planned = behind.filter(|entry| entry.bytes > 0).map(|entry| {
            let max_bytes = entry.max_bytes.min(left);
            left -= max_bytes;
            (self.position(entry), max_bytes)
        });
        self.ahead.plan(planned.filter(|(_, max_bytes)| *max_bytes > 0).collect());
    }

    /// Reads what a partition has, as far as the limits allow.
    fn read(&mut self, entry: &mut Entry) {
        while entry.error.is_none() && !entry.is_complete {
            let is_first = self.records == 0;
            let left = entry
                .max_bytes
                .saturating_sub(entry.bytes)
                .min(self.max_bytes.saturating_sub(self.held.bytes()));
            let has_room = self.local.answers.has_room();
            let limits =
                ReadLimits { max_bytes: if has_room { left } else { 0 }, whole_first: is_first && has_room };
            let ahead = (entry.bytes == 0).then(|| self.ahead.take(&self.position(entry), limits.max_bytes));
            let committed_only = self.request.committed_only;
            let read = match ahead.flatten() {
                Some(ahead) => {
                    entry.found = ahead.found;
                    Ok(ahead.read)
                }
                None => read_stored(&entry.partition, entry.next, committed_only, limits, &mut entry.found),
            };
            // Checked after the read, because a follower may cut its log.
            if entry.partition.leading().is_none_or(|role| role.leader_epoch != entry.epoch) {
                let at = entry.partition.topic_partition();
                entry.error = Some(self.local.engine.not_led_here(at.topic.as_str(), at.partition.get()));
                return;
            }
            let read = match read {
                Ok(read) => read,
                // The reader gets what came before, and the error with its next request.
                Err(error) => return entry.error = Some(error).filter(|_| entry.bytes == 0),
            };
            if read.bytes > 0 {
                entry.partition.traffic().read(read.records, read.bytes);
            }
            if entry.records == 0 && read.records > 0 && entry.bytes > 0 {
                // Records have arrived behind a batch without any.
                entry.found.batches.remove(0);
            }
            self.held.grow(read.bytes);
            (self.records, entry.records) = (self.records + read.records, entry.records + read.records);
            entry.is_complete = read.must_end;
            (entry.next, entry.bytes, entry.is_behind) =
                (read.next_offset, entry.bytes + read.bytes, read.has_more);
            // A read stops at the end of a segment. Another one is worth its cost only if the answer is small.
            if read.bytes == 0
                || read.must_end
                || !read.has_more
                || self.held.bytes() >= self.request.min_bytes
            {
                self.is_cut |= read.has_more;
                return;
            }
        }
    }

    /// Waits for notifications, and reads only the partitions that have one.
    async fn wait(&mut self, entries: &mut [Result<Entry, ApiError>], until: Instant) {
        let waiter = Waiter::new();
        let mut entries = Vec::from_iter(entries.iter_mut().flatten());
        let registrations =
            Vec::from_iter((0..).zip(&entries).map(|(at, entry)| entry.partition.register(waiter.slot(at))));
        // A change before the registration has sent no notification.
        let mut marked = Vec::from_iter((0..).take(entries.len()));
        let (sleep, stopping) = (sleep_until(until), self.local.engine.shutdown.triggered());
        tokio::pin!(sleep, stopping);
        loop {
            let mut has_failed = false;
            for at in marked.drain(..) {
                registrations[at as usize].acknowledge();
                self.read(entries[at as usize]);
                has_failed |= entries[at as usize].error.is_some();
            }
            if has_failed || self.is_enough() {
                return;
            }
            tokio::select! {
                () = waiter.marked() => waiter.take_ready(&mut marked),
                () = &mut sleep => return,
                () = &mut stopping => return,
            }
        }
    }
}
