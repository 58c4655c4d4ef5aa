//! The rules for committing records: how far the high watermark may advance. Pure functions of the progress
//! of a partition's replicas.

use crate::Offset;
use crate::planted::{Bug, planted};

/// The progress of one replica's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The offset after the last record.
    pub log_end: Offset,
    /// The flushed offset: all records below it have been fsynced.
    pub flushed: Offset,
}

impl ReplicaProgress {
    /// The offset below which this replica's records are safe: the flushed offset, or the end of the log with
    /// `write.caching`.
    pub fn safe(self, write_caching: bool) -> Offset {
        // A flush that ended during a truncation may report more than the log has.
        if write_caching || planted(Bug::AckBeforeSync) {
            self.log_end
        } else {
            self.flushed.min(self.log_end)
        }
    }
}

/// The new high watermark: the smallest safe offset of the ISR, but never less than `current`.
///
/// `isr` must be the *maximal* ISR: the leader, the current members, and the replicas that the leader has
/// asked the controllers to add. Such a replica may be elected before the leader knows of its addition. Only
/// call this function if [`may_commit`] returns true. With an empty ISR the high watermark does not change.
pub fn high_watermark(
    current: Offset,
    isr: impl IntoIterator<Item = ReplicaProgress>,
    write_caching: bool,
) -> Offset {
    isr.into_iter().map(|replica| replica.safe(write_caching)).min().map_or(current, |safe| safe.max(current))
}

/// Whether the high watermark may advance (KIP-966): only if enough replicas are in sync. `isr` is the number
/// of current members, without replicas that the leader has only asked to add. Because of this rule, eligible
/// leader replicas may lead: while the ISR is too small, nothing is committed, so they miss no committed
/// record.
pub fn may_commit(isr: usize, effective_min_insync: usize) -> bool {
    isr >= effective_min_insync
}

/// Whether a follower may join the ISR. It must safely have all committed records and all records from before
/// this leader's epoch. Without `write.caching`, comparing `log_end` is not enough: all other replicas could
/// fail before the follower has flushed its log.
pub fn may_join_isr(
    follower: ReplicaProgress,
    high_watermark: Offset,
    epoch_start: Offset,
    write_caching: bool,
) -> bool {
    let safe = follower.safe(write_caching);
    safe >= high_watermark && safe >= epoch_start
}

/// `min.insync.replicas` of a partition with this many replicas, unless its topic sets it. With three replicas, an
/// acknowledged record survives the loss of any one disk, and writes continue while one broker is down.
pub const fn default_min_insync(replicas: usize) -> usize {
    if replicas >= 3 { 2 } else { 1 }
}

/// The number of replicas that must be in sync for acks=all: `min.insync.replicas`, but at most the number of
/// replicas. Kafka has the same rule since KIP-966. Otherwise nothing could be written to a topic with fewer
/// replicas.
pub fn effective_min_insync(min_insync_replicas: usize, replicas: usize) -> usize {
    min_insync_replicas.min(replicas).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at(log_end: i64, flushed: i64) -> ReplicaProgress {
        ReplicaProgress { log_end: Offset(log_end), flushed: Offset(flushed) }
    }

    #[test]
    fn the_high_watermark_is_the_smallest_safe_offset() {
        let cases: &[(i64, &[ReplicaProgress], bool, i64)] = &[
            (0, &[at(10, 7)], false, 7),
            (0, &[at(10, 7)], true, 10),
            (0, &[at(10, 10), at(8, 3), at(9, 9)], false, 3),
            (0, &[at(10, 10), at(8, 3), at(9, 9)], true, 8),
            // The high watermark never decreases, even if a new member is still behind it.
            (9, &[at(10, 10), at(8, 8)], false, 9),
            // No replica is in sync: nothing new is committed.
            (5, &[], true, 5),
            // A flush of records that have been truncated since.
            (0, &[at(4, 6)], false, 4),
        ];
        for (current, isr, write_caching, wanted) in cases {
            let got = high_watermark(Offset(*current), isr.iter().copied(), *write_caching);
            assert_eq!(got, Offset(*wanted), "{current} {isr:?} {write_caching}");
        }
    }

    #[test]
    fn a_topic_with_few_replicas_can_be_written_to() {
        for (min, replicas, wanted) in [(1, 3, 1), (2, 3, 2), (2, 1, 1), (0, 1, 1)] {
            assert_eq!(effective_min_insync(min, replicas), wanted);
        }
    }

    #[test]
    fn a_follower_joins_the_isr_when_it_safely_has_all_committed_records() {
        let cases = [
            (at(10, 10), 10, 7, false, true),
            (at(10, 9), 10, 7, false, false),
            (at(10, 9), 10, 7, true, true),
            (at(9, 9), 10, 7, true, false),
            // The follower has all records below the known high watermark, but an earlier leader may have
            // committed more.
            (at(6, 6), 5, 7, false, false),
        ];
        for (follower, high_watermark, epoch_start, caching, wanted) in cases {
            let may = may_join_isr(follower, Offset(high_watermark), Offset(epoch_start), caching);
            assert_eq!(may, wanted, "{follower:?} {high_watermark} {epoch_start} {caching}");
        }
        assert!(may_commit(2, 2) && !may_commit(1, 2));
    }

    proptest! {
        #[test]
        fn the_high_watermark_never_decreases_nor_exceeds_a_member(
            current in 0i64..100,
            isr in prop::collection::vec((0i64..100, 0i64..100), 0..5),
            write_caching: bool,
        ) {
            let isr: Vec<_> = isr.into_iter().map(|(end, flushed)| at(end, flushed)).collect();
            let after = high_watermark(Offset(current), isr.iter().copied(), write_caching);
            prop_assert!(after >= Offset(current));
            if after > Offset(current) {
                prop_assert!(isr.iter().all(|replica| replica.safe(write_caching) >= after));
            }
        }
    }
}
