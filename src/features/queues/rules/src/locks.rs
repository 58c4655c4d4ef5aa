//! Chooses the records that a worker gets, and locks them.

use super::orders::TOO_MANY_RANGES;
use super::partition::{Partition, Step};
use super::runs::{DeliveryMode, Held, Lane, Run, RunState};
use super::state::{Queue, Time};
use std::ops::{Bound, ControlFlow, Range};
use std::time::Duration;
use thalweg_types::TopicIdPartition;
use thalweg_types::queue::Holder;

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

impl LockRequest {
    fn has_room(&self) -> bool {
        self.max_records > 0 && self.max_bytes > 0
    }

    /// Lets `lock` take at most `most` of the records that are still wanted. Returns its result, and their number.
    fn lend<T>(&mut self, most: i64, lock: impl FnOnce(&mut LockRequest) -> T) -> (T, i64) {
        let wanted = self.max_records;
        let lent = most.min(wanted);
        self.max_records = lent;
        let result = lock(self);
        let taken = lent - self.max_records;
        self.max_records = wanted - taken;
        (result, taken)
    }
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

impl Grant {
    /// Sorts the ranges, and joins neighbours with the same count of deliveries.
    fn join_ranges(&mut self) {
        self.ranges.sort_by_key(|range| range.offsets.start);
        self.ranges.dedup_by(|next, last| {
            let follows = last.offsets.end == next.offsets.start && last.deliveries == next.deliveries;
            if follows {
                last.offsets.end = next.offsets.end;
                last.bytes += next.bytes;
            }
            follows
        });
    }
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
    ///
    /// The choice goes from the level of priority to the tenant, to the partition, and to the lane.
    pub fn lock(
        &mut self,
        mut request: LockRequest,
        is_wanted: impl Fn(TopicIdPartition) -> bool,
        now: Time,
    ) -> Vec<Grant> {
        let mut grants = Vec::new();
        if self.workers.held(request.holder.worker)[DeliveryMode::Alone as usize] > 0 {
            return grants;
        }
        let ranking = self.priorities.ranking().clone();
        let wanted = request.max_records;
        let is_open = |level: &usize| {
            self.priorities.blocks_lower_levels(*level)
                || self.has_available_in(|at| ranking.level_of(at.topic) == *level && is_wanted(at))
        };
        let mut open_levels = Vec::from_iter((0..self.priorities.level_count()).filter(is_open));
        let mut postponed_levels = Vec::new();
        while request.has_room()
            && let Some((level, part)) = self.priorities.next(&open_levels, wanted)
        {
            if !postponed_levels.contains(&level)
                && self.shares_with_lower_levels(level, &is_wanted)
                && self.priorities.take_turn(level)
            {
                // The level still gets what the lower ones leave of the request.
                postponed_levels.push(level);
                open_levels.retain(|open| *open != level);
                open_levels.push(level);
                continue;
            }
            let is_in_level = |at: TopicIdPartition| ranking.level_of(at.topic) == level && is_wanted(at);
            let (flow, taken) =
                request.lend(part, |request| self.lock_level(level, request, is_in_level, now, &mut grants));
            self.priorities.count(level, taken);
            if flow.is_break() {
                break;
            }
            if taken < part && request.has_room() {
                // Urgent records must also overtake while their scan is under way.
                if self.priorities.blocks_lower_levels(level) && self.behind.iter().any(|at| is_in_level(*at))
                {
                    open_levels.retain(|open| *open < level);
                }
                open_levels.retain(|open| *open != level);
            }
        }
        grants.iter_mut().for_each(Grant::join_ranges);
        grants
    }

    /// Whether a strict level has only records that come back from a pause, while lower levels wait. It must then take
    /// turns with them, because its records can come back for ever.
    fn shares_with_lower_levels(&self, level: usize, is_wanted: impl Fn(TopicIdPartition) -> bool) -> bool {
        let ranking = self.priorities.ranking();
        let is_in_level = |at: TopicIdPartition| ranking.level_of(at.topic) == level && is_wanted(at);
        let is_lower = |at: TopicIdPartition| ranking.level_of(at.topic) > level && is_wanted(at);
        let has_new_offer =
            |at: TopicIdPartition| self.partitions.get(&at).is_some_and(|one| one.runs.has_new_offer());
        self.priorities.blocks_lower_levels(level)
            && self.has_available_in(is_in_level)
            && !self.has_available_in(|at| is_in_level(at) && has_new_offer(at))
            && !self.behind.iter().any(|at| is_in_level(*at))
            && self.has_available_in(is_lower)
    }

    /// Locks records of one level. Breaks if the worker must get no further records.
    fn lock_level(
        &mut self,
        level: usize,
        request: &mut LockRequest,
        is_wanted: impl Fn(TopicIdPartition) -> bool,
        now: Time,
        grants: &mut Vec<Grant>,
    ) -> ControlFlow<()> {
        let worker = request.holder.worker;
        let held = self.workers.held(worker);
        if let Some(at) = self.next_available(level, DeliveryMode::Alone, &is_wanted) {
            let draining = *self
                .draining
                .get_or_insert(Draining { worker, until: Some(now.steady + self.settings.lock) });
            if held == Held::default() || draining.until.is_none() {
                self.draining = None;
                self.lock_in(at, now, grants, |partition, step| {
                    partition.lock_lane(DeliveryMode::Alone, Lane::OF_SUSPECTS, request, step)
                });
                return ControlFlow::Break(());
            }
            if draining.worker == worker {
                return ControlFlow::Break(());
            }
        } else if self.available[DeliveryMode::Alone as usize].is_empty() {
            self.draining = None;
        }
        if let Some(at) = self
            .next_available(level, DeliveryMode::Single, &is_wanted)
            .filter(|_| held[DeliveryMode::Single as usize] == 0)
        {
            self.lock_in(at, now, grants, |partition, step| {
                partition.lock_lane(DeliveryMode::Single, Lane::OF_SUSPECTS, request, step)
            });
        }
        if self.settings.fair_by.is_some() {
            self.lock_fairly(request, &is_wanted, now, grants);
        }
        // In a fair queue, only records of tenants far back in the line are left.
        while request.has_room()
            && let Some(at) = self.next_available(level, DeliveryMode::Any, &is_wanted)
            && let Some(tenant) = self.partitions.get(&at).and_then(|one| one.runs.offering_tenant())
        {
            self.priorities.serve(level, at);
            self.lock_in(at, now, grants, |partition, step| partition.lock_tenant(tenant, request, step));
        }
        ControlFlow::Continue(())
    }

    /// Lets the tenants take turns. In each turn, a tenant gets its equal part of the request.
    fn lock_fairly(
        &mut self,
        request: &mut LockRequest,
        is_wanted: impl Fn(TopicIdPartition) -> bool,
        now: Time,
        grants: &mut Vec<Grant>,
    ) {
        let mut topics = Vec::new();
        for at in &self.available[DeliveryMode::Any as usize] {
            if topics.last() != Some(&at.topic) && is_wanted(*at) {
                topics.push(at.topic);
            }
        }
        let is_usable = |queue: &Queue, at: TopicIdPartition| {
            queue.available[DeliveryMode::Any as usize].contains(&at) && is_wanted(at)
        };
        let wanted = request.max_records;
        while request.has_room()
            && let Some((tenant, at)) = self.tenants.next(&topics, |at| is_usable(self, at))
        {
            let part = (wanted / self.tenants.len().max(1) as i64).max(1);
            self.tenants.serve(tenant, at);
            request.lend(part, |request| {
                self.lock_in(at, now, grants, |partition, step| partition.lock_tenant(tenant, request, step));
            });
        }
    }

    /// The limit that keeps records of these partitions from being delivered, as a sentence.
    pub fn limit(&self, is_wanted: impl Fn(TopicIdPartition) -> bool) -> Option<String> {
        let at = self.limited.iter().find(|at| is_wanted(**at))?;
        let (partition, topic) = (self.partitions.get(at)?, self.name_of(*at)?);
        let what = match partition.runs.counts().locked {
            locked if locked >= self.settings.max_locks => {
                format!("{locked} locked records ({})", thalweg_types::queue::settings::MAX_LOCKS)
            }
            _ => TOO_MANY_RANGES.to_owned(),
        };
        Some(format!(
            "partition {} of topic {topic} has {what}; it delivers more when some are settled",
            at.partition
        ))
    }

    /// The next partition of a level with a record for this mode. The partitions take turns.
    fn next_available(
        &self,
        level: usize,
        mode: DeliveryMode,
        is_wanted: impl Fn(TopicIdPartition) -> bool,
    ) -> Option<TopicIdPartition> {
        let all = &self.available[mode as usize];
        let after = self.priorities.last_served(level).map_or(Bound::Unbounded, Bound::Excluded);
        all.range((after, Bound::Unbounded)).chain(all).copied().find(|at| is_wanted(*at))
    }

    /// Adds the ranges that `lock` locks in a partition to the grants.
    fn lock_in(
        &mut self,
        at: TopicIdPartition,
        now: Time,
        grants: &mut Vec<Grant>,
        lock: impl FnOnce(&mut Partition, &mut Step<'_>) -> Vec<LockedRange>,
    ) {
        let locked =
            self.change(at, now, |partition, step| (lock(partition, step), partition.order_state.version));
        let Some((ranges, version)) = locked else { return };
        match grants.iter_mut().find(|grant| grant.at == at) {
            Some(grant) => grant.ranges.extend(ranges),
            None => grants.push(Grant { at, version, ranges }),
        }
    }
}

impl Partition {
    /// Locks records of a tenant. Its new records and those that come back from a pause each get half of the request,
    /// and take turns to go first. So neither kind starves the other.
    fn lock_tenant(
        &mut self,
        tenant: u32,
        request: &mut LockRequest,
        step: &mut Step<'_>,
    ) -> Vec<LockedRange> {
        let mode = DeliveryMode::Any;
        let first = Lane { tenant, has_paused: !self.new_goes_first.remove(&tenant) };
        let second = Lane { tenant, has_paused: !first.has_paused };
        let mut ranges = Vec::new();
        if self.runs.offered(mode, first).is_some() && self.runs.offered(mode, second).is_some() {
            let half = request.max_records - request.max_records / 2;
            ranges = request.lend(half, |request| self.lock_lane(mode, first, request, step)).0;
            if first.has_paused {
                // Tenants whose records have ended otherwise must not pile up.
                if self.new_goes_first.len() > self.runs.len() {
                    self.new_goes_first.clear();
                }
                self.new_goes_first.insert(tenant);
            }
        }
        for lane in [second, first] {
            ranges.extend(self.lock_lane(mode, lane, request, step));
        }
        ranges
    }

    /// Locks the first records of a lane that are offered in this mode, and subtracts them from the request.
    fn lock_lane(
        &mut self,
        mode: DeliveryMode,
        lane: Lane,
        request: &mut LockRequest,
        step: &mut Step<'_>,
    ) -> Vec<LockedRange> {
        let mut ranges = Vec::<LockedRange>::new();
        let duration = request.duration.unwrap_or(step.settings.lock);
        let timeout_at = step.settings.job_timeout.map(|timeout| step.now.steady + timeout);
        let state = RunState::locked(request.holder, mode, duration, timeout_at, step.now.steady);
        let mut room = step.settings.max_locks - self.runs.counts().locked;
        if mode != DeliveryMode::Any {
            room = room.min(1);
        }
        while let Some((first, run)) = self.runs.offered(mode, lane) {
            let size = i64::from(run.record_bytes.max(1));
            let mut wanted = request.max_records.min((request.max_bytes + size - 1) / size);
            if request.whole_batches && ranges.last().is_some_and(|last| last.offsets.end == first) {
                wanted = wanted.max(self.order_state.batches.rest_from(first));
            }
            let offered = if run.key.is_some() { 1 } else { run.end - first };
            let count = offered.min(wanted).min(room);
            if count <= 0 {
                break;
            }
            let (end, deliveries, bytes) =
                (first + count, run.deliveries.saturating_add(1), (count * size).unsigned_abs());
            self.replace(first..end, step, |mut run, _| {
                if run.lock != 0 {
                    run.earlier_locks.add(run.lock);
                }
                Some(Run {
                    state: state.clone(),
                    deliveries,
                    lock: request.lock_id,
                    expired_lock: None,
                    due: None,
                    ..run
                })
            });
            self.cursor.iter_mut().for_each(|cursor| cursor.delivered_end = cursor.delivered_end.max(end));
            room -= count;
            request.max_records -= count;
            request.max_bytes -= count * size;
            ranges.push(LockedRange { offsets: first..end, deliveries, bytes });
        }
        ranges
    }
}
