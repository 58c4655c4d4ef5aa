//! Chooses the records that a worker gets, and locks them.

use super::orders::TOO_MANY_RANGES;
use super::partition::{Partition, Step};
use super::runs::{DeliveryMode, Held, Holder, Run, State};
use super::state::{Queue, Time};
use crate::group::assignor::TopicIdPartition;
use std::ops::{Bound, Range};
use std::time::Duration;

/// A worker's request for records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LockRequest {
    /// The owner of the locks.
    pub holder: Holder,
    /// The id of the locks. Not 0.
    pub lock_id: u64,
    /// The most records.
    pub max_records: i64,
    /// The record with which the estimated size reaches this is the last.
    pub max_bytes: i64,
    /// The duration of the locks. `None`: that of the settings.
    pub duration: Option<Duration>,
    /// Whether to lock the rest of the last record's stored batch too, beyond `max_records` and `max_bytes`.
    pub whole_batches: bool,
}

/// Locked records with consecutive offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockedRange {
    /// Their offsets.
    pub offsets: Range<i64>,
    /// How often they have been delivered, this time included.
    pub deliveries: u16,
    /// Their estimated size.
    pub bytes: u64,
}

/// The records of one partition that were locked together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The partition.
    pub at: TopicIdPartition,
    /// A number that changes when the partition's offsets may mean other records.
    pub version: u64,
    /// The records, in order.
    pub ranges: Vec<LockedRange>,
}

/// A worker that gets no records until it has none, so that it can get one alone.
#[derive(Debug, Clone, Copy)]
pub(super) struct Draining {
    worker: u64,
    /// `None`: the time is over, and any worker gets the record beside its others.
    pub(super) until: Option<Duration>,
}

impl Queue {
    /// Whether any partition has a record to deliver.
    pub fn has_available(&self) -> bool {
        self.available.iter().any(|partitions| !partitions.is_empty())
    }

    /// Whether one of these partitions has one.
    pub fn has_available_in(&self, is_wanted: impl Fn(TopicIdPartition) -> bool) -> bool {
        self.available.iter().flatten().any(|at| is_wanted(*at))
    }

    /// The number of records of these partitions that may be delivered together now. `None` if it is above `most`.
    pub fn count_available(&self, is_wanted: impl Fn(TopicIdPartition) -> bool, most: i64) -> Option<i64> {
        let wanted = self.available[DeliveryMode::Any as usize].iter().filter(|at| is_wanted(**at));
        let partitions = wanted.filter_map(|at| self.partitions.get(at));
        let mut counts = partitions.flat_map(|partition| partition.runs.offered_counts());
        counts.try_fold(0, |sum, count| Some(sum + count).filter(|sum| *sum <= most))
    }

    /// Locks records in the partitions for which `is_wanted` returns `true`. They may be delivered when the queue's
    /// changes are durable.
    pub fn lock(
        &mut self,
        mut request: LockRequest,
        is_wanted: impl Fn(TopicIdPartition) -> bool,
        now: Time,
    ) -> Vec<Grant> {
        let (worker, mut grants) = (request.holder.worker, Vec::new());
        let held = self.workers.held(worker);
        if held[DeliveryMode::Alone as usize] > 0 {
            return grants;
        }
        if let Some(at) = self.next_available(DeliveryMode::Alone, &is_wanted) {
            let draining = *self
                .draining
                .get_or_insert(Draining { worker, until: Some(now.steady + self.settings.lock) });
            if held == Held::default() || draining.until.is_none() {
                self.draining = None;
                self.lock_in(at, DeliveryMode::Alone, &mut request, now, &mut grants);
                return grants;
            }
            if draining.worker == worker {
                return grants;
            }
        } else if self.available[DeliveryMode::Alone as usize].is_empty() {
            self.draining = None;
        }
        if let Some(at) = self
            .next_available(DeliveryMode::Single, &is_wanted)
            .filter(|_| held[DeliveryMode::Single as usize] == 0)
        {
            self.lock_in(at, DeliveryMode::Single, &mut request, now, &mut grants);
        }
        while request.max_records > 0
            && request.max_bytes > 0
            && let Some(at) = self.next_available(DeliveryMode::Any, &is_wanted)
        {
            self.last_served = Some(at);
            self.lock_in(at, DeliveryMode::Any, &mut request, now, &mut grants);
        }
        grants
    }

    /// The limit that keeps records of these partitions from being delivered, as a sentence.
    pub fn limit(&self, is_wanted: impl Fn(TopicIdPartition) -> bool) -> Option<String> {
        let at = self.limited.iter().find(|at| is_wanted(**at))?;
        let (partition, topic) = (self.partitions.get(at)?, self.name_of(*at)?);
        let what = match partition.runs.counts().locked {
            locked if locked >= self.settings.max_locks => {
                format!("{locked} locked records ({})", super::settings::MAX_LOCKS)
            }
            _ => TOO_MANY_RANGES.to_owned(),
        };
        Some(format!(
            "partition {} of topic {topic} has {what}; it delivers more when some are settled",
            at.partition
        ))
    }

    /// The next partition with a record for this mode. The partitions take turns.
    fn next_available(
        &self,
        mode: DeliveryMode,
        is_wanted: impl Fn(TopicIdPartition) -> bool,
    ) -> Option<TopicIdPartition> {
        let all = &self.available[mode as usize];
        let later = all.range((self.last_served.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        later.chain(all).copied().find(|at| is_wanted(*at))
    }

    fn lock_in(
        &mut self,
        at: TopicIdPartition,
        mode: DeliveryMode,
        request: &mut LockRequest,
        now: Time,
        grants: &mut Vec<Grant>,
    ) {
        let Some(mut grant) = self.change(at, now, |partition, step| partition.lock(mode, request, step))
        else {
            return;
        };
        if let Some(index) = grants.iter().take(1).position(|first| first.at == at) {
            grant.ranges.append(&mut grants.remove(index).ranges);
            grant.ranges.sort_by_key(|range| range.offsets.start);
        }
        grants.push(grant);
    }
}

impl Partition {
    /// Locks the first records that are offered in this mode, and subtracts them from the request.
    fn lock(&mut self, mode: DeliveryMode, request: &mut LockRequest, step: &mut Step<'_>) -> Grant {
        let mut ranges = Vec::<LockedRange>::new();
        let duration = request.duration.unwrap_or(step.settings.lock);
        let timeout_at = step.settings.job_timeout.map(|timeout| step.now.steady + timeout);
        let state = State::locked(request.holder, mode, duration, timeout_at, step.now.steady);
        let mut room = step.settings.max_locks - self.runs.counts().locked;
        if mode != DeliveryMode::Any {
            room = room.min(1);
        }
        while let Some((first, run)) = self.runs.offered(mode) {
            let size = i64::from(run.record_bytes.max(1));
            let mut wanted = request.max_records.min((request.max_bytes + size - 1) / size);
            if request.whole_batches && ranges.last().is_some_and(|last| last.offsets.end == first) {
                wanted = wanted.max(self.progress.batches.rest_from(first));
            }
            let offered = if run.key.is_some() { 1 } else { run.end - first };
            let count = offered.min(wanted).min(room);
            if count <= 0 {
                break;
            }
            let (end, deliveries, bytes) =
                (first + count, run.deliveries.saturating_add(1), (count * size).unsigned_abs());
            self.replace(first..end, step, |mut run, step| {
                if run.lock != 0 && step.is_extended {
                    run.earlier_locks.add(run.lock);
                }
                Some(Run {
                    state: state.clone(),
                    deliveries,
                    lock: request.lock_id,
                    expired_lock: None,
                    ..run
                })
            });
            self.cursor.iter_mut().for_each(|cursor| cursor.delivered_end = cursor.delivered_end.max(end));
            room -= count;
            request.max_records -= count;
            request.max_bytes -= count * size;
            match ranges.last_mut().filter(|last| last.offsets.end == first && last.deliveries == deliveries)
            {
                Some(last) => (last.offsets.end, last.bytes) = (end, last.bytes + bytes),
                None => ranges.push(LockedRange { offsets: first..end, deliveries, bytes }),
            }
        }
        Grant { at: step.at, version: self.progress.version, ranges }
    }
}
