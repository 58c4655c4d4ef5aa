//! [`Tenants`]: which tenant of a fair queue gets the next worker.

use super::dead::Place;
use super::runs::{RecordCounts, RunState, TenantChange};
use super::state::Queue;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::{PartitionId, TopicId, TopicIdPartition};

/// The most tenants of a topic that are passed over because a worker cannot get their partitions.
const MAX_PASSED_OVER: usize = 256;

/// The unfinished records of one tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TenantSummary {
    /// The hash of its name.
    pub tenant: u32,
    /// Its records in each state. Dead ones are left out.
    pub counts: RecordCounts,
    /// One of these records. The queue does not know the name, and a broker finds it there.
    pub example: Place,
}

/// The tenants of a queue that have offers or locks. In a queue without fairness, all records have the same one.
///
/// Each topic has a line, because workers and priorities select topics. The tenant with the fewest locked records in
/// the whole queue is first, so tenants share the workers also if their jobs differ in length. Equals take turns.
#[derive(Debug, Default)]
pub(super) struct Tenants {
    locked: BTreeMap<u32, i64>,
    /// The partitions in which each tenant has offers.
    offers: BTreeSet<(u32, TopicIdPartition)>,
    /// The topics in which each tenant has offers.
    seats: BTreeMap<(u32, TopicId), Seat>,
    lines: BTreeSet<(TopicId, Rank)>,
    last_turn: u64,
}

/// A tenant's state in the line of one topic.
#[derive(Debug, Clone, Copy)]
struct Seat {
    turn: u64,
    /// The partition that has delivered last for the tenant.
    last_served: PartitionId,
}

/// The order of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Rank {
    locked: i64,
    turn: u64,
    tenant: u32,
}

impl Tenants {
    /// The length of all lines.
    pub(super) fn len(&self) -> usize {
        self.lines.len()
    }

    /// Follows a change in a partition, after which the tenant has offers there or not.
    pub(super) fn update(&mut self, at: TopicIdPartition, change: TenantChange, has_offer: bool) {
        let tenant = change.tenant;
        if change.locked != 0 {
            self.count_locks(tenant, change.locked);
        }
        if has_offer {
            if self.offers.insert((tenant, at)) && !self.seats.contains_key(&(tenant, at.topic)) {
                self.join_line(tenant, at.topic, PartitionId(-1));
            }
        } else if self.offers.remove(&(tenant, at)) && self.partitions(tenant, at.topic, 0).next().is_none() {
            self.leave_line(tenant, at.topic);
        }
    }

    /// The tenant whose turn it is in these topics, with its next partition for which `is_usable` returns `true`.
    pub(super) fn next(
        &self,
        topics: &[TopicId],
        is_usable: impl Fn(TopicIdPartition) -> bool,
    ) -> Option<(u32, TopicIdPartition)> {
        let first_of = |topic: TopicId| {
            let line = self.lines.range((topic, Rank::default())..).take_while(|(other, _)| *other == topic);
            line.take(MAX_PASSED_OVER).find_map(|(_, rank)| {
                let seat = self.seats.get(&(rank.tenant, topic))?;
                let later = self.partitions(rank.tenant, topic, seat.last_served.get().saturating_add(1));
                let at = later.chain(self.partitions(rank.tenant, topic, 0)).find(|at| is_usable(*at))?;
                Some((*rank, at))
            })
        };
        topics.iter().copied().filter_map(first_of).min().map(|(rank, at)| (rank.tenant, at))
    }

    /// Ends a tenant's turn in a partition.
    pub(super) fn serve(&mut self, tenant: u32, at: TopicIdPartition) {
        self.leave_line(tenant, at.topic);
        self.join_line(tenant, at.topic, at.partition);
    }

    /// The partitions of a topic in which a tenant has offers, from an index on.
    fn partitions(&self, tenant: u32, topic: TopicId, from: i32) -> impl Iterator<Item = TopicIdPartition> {
        let entry = |index| (tenant, TopicIdPartition { topic, partition: PartitionId(index) });
        self.offers.range(entry(from)..=entry(i32::MAX)).map(|(_, at)| *at)
    }

    fn locked(&self, tenant: u32) -> i64 {
        self.locked.get(&tenant).copied().unwrap_or(0)
    }

    fn count_locks(&mut self, tenant: u32, difference: i64) {
        let before = self.locked(tenant);
        let locked = before + difference;
        let _ = if locked == 0 { self.locked.remove(&tenant) } else { self.locked.insert(tenant, locked) };
        let all_topics = (tenant, TopicId([0; 16]))..=(tenant, TopicId([u8::MAX; 16]));
        for (&(_, topic), &Seat { turn, .. }) in self.seats.range(all_topics) {
            self.lines.remove(&(topic, Rank { locked: before, turn, tenant }));
            self.lines.insert((topic, Rank { locked, turn, tenant }));
        }
    }

    fn join_line(&mut self, tenant: u32, topic: TopicId, last_served: PartitionId) {
        self.last_turn += 1;
        let rank = Rank { locked: self.locked(tenant), turn: self.last_turn, tenant };
        self.seats.insert((tenant, topic), Seat { turn: rank.turn, last_served });
        self.lines.insert((topic, rank));
    }

    fn leave_line(&mut self, tenant: u32, topic: TopicId) {
        if let Some(Seat { turn, .. }) = self.seats.remove(&(tenant, topic)) {
            let rank = Rank { locked: self.locked(tenant), turn, tenant };
            self.lines.remove(&(topic, rank));
        }
    }
}

impl Queue {
    /// The tenants with the most unfinished records, largest first. Empty if the queue is not fair. It looks at all
    /// ranges.
    pub fn largest_tenants(&self, most: usize) -> Vec<TenantSummary> {
        if self.settings.fair_by.is_none() {
            return Vec::new();
        }
        let mut all = BTreeMap::<u32, TenantSummary>::new();
        for (&at, partition) in self.partitions.iter().filter(|(at, _)| self.name_of(**at).is_some()) {
            for (first, run) in partition.runs.live() {
                let example = Place { at, offset: first };
                let empty = TenantSummary { tenant: run.tenant, counts: RecordCounts::default(), example };
                let counts = &mut all.entry(run.tenant).or_insert(empty).counts;
                let count = match run.state {
                    RunState::Locked { .. } => &mut counts.locked,
                    RunState::Paused { .. } => &mut counts.paused,
                    _ => &mut counts.ready,
                };
                *count += run.end - first;
            }
        }
        let mut all = Vec::from_iter(all.into_values());
        all.sort_by_key(|one| Reverse(one.counts.ready + one.counts.locked + one.counts.paused));
        all.truncate(most);
        all
    }
}
