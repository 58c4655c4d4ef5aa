//! Decides when a table has caught up, and when it must load again.

use super::bounds::Bounds;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};
use thalweg_types::{Offset, PartitionId};

/// An offset for each partition.
pub(super) type Offsets = BTreeMap<PartitionId, Offset>;

/// Why the records that were read may differ from the topic.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Outdated {
    #[error("the topic was deleted and created again")]
    Recreated,
    #[error("the topic has lost records, or has deleted them before they were read")]
    Truncated,
    #[error("it was behind for longer than delete.retention.ms, and may have missed tombstones")]
    MissedTombstones,
    #[error("the topic has more partitions")]
    Grown,
    #[error("the topic has another message.timestamp.type")]
    TimestampType,
    #[error("{0}")]
    UnknownOrder(String),
}

/// Whether each of these partitions is read up to its end.
pub(super) fn has_reached(offsets: &Offsets, ends: &Offsets) -> bool {
    ends.iter().all(|(partition, end)| offsets.get(partition).is_some_and(|offset| offset >= end))
}

/// The offsets and rounds of one pass over a topic. A round reads up to the ends of one lookup.
pub(super) struct Progress {
    pub(super) bounds: Bounds,
    pub(super) offsets: Offsets,
    pub(super) round: Option<Bounds>,
    begun: BTreeSet<PartitionId>,
    /// No tombstone from before this time is missing.
    complete_at: SystemTime,
    /// The shortest life of tombstones since `complete_at`.
    tombstone_life: Duration,
    /// How long after `complete_at` a gap in the offsets was read.
    gap_after: Duration,
}

impl Progress {
    pub(super) fn new(first: &Bounds) -> Progress {
        Progress {
            bounds: first.clone(),
            offsets: first.starts.clone(),
            round: None,
            begun: BTreeSet::new(),
            complete_at: first.at,
            tombstone_life: first.tombstone_life,
            gap_after: Duration::ZERO,
        }
    }

    /// Takes the result of a lookup, and begins a round if none runs. `read` has the offsets from before the lookup.
    pub(super) fn note_bounds(&mut self, bounds: Bounds, read: &Offsets) -> Result<(), Outdated> {
        if bounds.topic_id != self.bounds.topic_id {
            return Err(Outdated::Recreated);
        }
        if bounds.counts != self.bounds.counts {
            return Err(Outdated::Grown);
        }
        if bounds.has_broker_times != self.bounds.has_broker_times {
            return Err(Outdated::TimestampType);
        }
        // The reader may have fetched deleted records, which the copy would take and never drop.
        if !has_reached(&bounds.ends, read) || !has_reached(&self.offsets, &bounds.starts) {
            return Err(Outdated::Truncated);
        }
        // A new leader may lack records that only the previous one had.
        for (partition, end) in &mut self.round.get_or_insert_with(|| bounds.clone()).ends {
            *end = bounds.ends.get(partition).map_or(*end, |now| (*end).min(*now));
        }
        self.tombstone_life = self.tombstone_life.min(bounds.tombstone_life);
        self.bounds = bounds;
        self.check_gaps()
    }

    /// Takes the next data of a partition, which has `count` records before the offset `next`.
    pub(super) fn note_read(
        &mut self,
        partition: PartitionId,
        next: Offset,
        count: usize,
    ) -> Result<(), Outdated> {
        let first = self.offsets.insert(partition, next).unwrap_or(next);
        if !self.begun.insert(partition) && first.advance(count as i64) < next {
            self.gap_after = self.complete_at.elapsed().unwrap_or_default();
        }
        self.check_gaps()
    }

    fn check_gaps(&self) -> Result<(), Outdated> {
        if self.gap_after > self.tombstone_life { Err(Outdated::MissedTombstones) } else { Ok(()) }
    }

    /// Ends the round if all its records are read, and then returns its time.
    pub(super) fn end_round(&mut self) -> Option<SystemTime> {
        self.complete_at = self.round.take_if(|round| has_reached(&self.offsets, &round.ends))?.at;
        (self.tombstone_life, self.gap_after) = (self.bounds.tombstone_life, Duration::ZERO);
        Some(self.complete_at)
    }
}
