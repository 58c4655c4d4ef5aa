//! [`QueueBudget`]: the ranges that the queues of all shards of a coordinator may keep in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The default limit. A range with a key takes about 400 bytes.
const MAX_RANGES: usize = 1_000_000;
/// The smallest share of a partition, so that no queue stops.
const MIN_SHARE: usize = 10;
/// The largest share of a partition while the budget is full.
const MAX_SHARE_WHEN_FULL: usize = 100;

/// Counts the ranges and the partitions of all queues of a coordinator.
///
/// A quarter of the limit is divided among the partitions, for the records that they scan ahead. Up to half of it,
/// ordered queues may also look for records behind those that wait for their key. The rest is for records that
/// were delivered. Queues that always look far ahead stop earlier, so that they do not scan what is then trimmed.
#[derive(Debug)]
pub struct QueueBudget {
    limit: usize,
    ranges: AtomicUsize,
    partitions: AtomicUsize,
}

impl Default for QueueBudget {
    fn default() -> QueueBudget {
        QueueBudget::new(MAX_RANGES)
    }
}

impl QueueBudget {
    /// A budget of `limit` ranges.
    pub fn new(limit: usize) -> QueueBudget {
        QueueBudget { limit, ranges: AtomicUsize::new(0), partitions: AtomicUsize::new(0) }
    }

    /// The number of ranges from which on each partition gets only a few more.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// The ranges of all queues.
    pub fn used(&self) -> usize {
        self.ranges.load(Ordering::Relaxed)
    }

    pub(super) fn is_full(&self) -> bool {
        self.used() >= self.limit
    }

    /// Whether partitions may keep only their share of records that were never delivered.
    pub(super) fn is_scarce(&self) -> bool {
        self.used() >= self.limit / 2
    }

    /// Whether queues may look far ahead for further tenants and urgent records. What a delivery has overtaken
    /// cannot be trimmed, so the limit leaves room for the shards of other coordinators.
    pub(super) fn has_room_to_choose(&self) -> bool {
        self.used() < self.limit / 4
    }

    /// Whether queues with a filter may look far ahead to know their backlog.
    pub(super) fn has_room_to_count(&self) -> bool {
        self.used() < self.limit / 5
    }

    /// How many ranges one partition may scan ahead.
    pub(super) fn share(&self) -> usize {
        let share = (self.limit / 4 / self.partitions.load(Ordering::Relaxed).max(1)).max(MIN_SHARE);
        if self.is_full() { share.min(MAX_SHARE_WHEN_FULL) } else { share }
    }
}

/// One shard's part of the budget. It is returned when the shard is dropped.
#[derive(Debug, Default)]
pub(super) struct BudgetUse {
    budget: Arc<QueueBudget>,
    ranges: usize,
    partitions: usize,
}

impl BudgetUse {
    pub(super) fn new(budget: Arc<QueueBudget>) -> BudgetUse {
        BudgetUse { budget, ranges: 0, partitions: 0 }
    }

    pub(super) fn budget(&self) -> &QueueBudget {
        &self.budget
    }

    /// Sets the amounts of this shard.
    pub(super) fn set(&mut self, ranges: usize, partitions: usize) {
        replace(&self.budget.ranges, &mut self.ranges, ranges);
        replace(&self.budget.partitions, &mut self.partitions, partitions);
    }
}

impl Drop for BudgetUse {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}

/// Changes a `part` of `total` to `new`.
fn replace(total: &AtomicUsize, part: &mut usize, new: usize) {
    if new > *part {
        total.fetch_add(new - *part, Ordering::Relaxed);
    } else if new < *part {
        total.fetch_sub(*part - new, Ordering::Relaxed);
    }
    *part = new;
}
