//! The leader epoch that is stored with a committed offset.
//!
//! After an unclean election, other records can have the offsets of those that a group has read. The epoch lets the
//! leader notice this, and send the group back to where the logs part. If a client commits without an epoch, the
//! cluster infers one: the partition's epoch at the time of the commit.
//!
//! An inferred epoch may be later than that of the last record read, which is harmless. It must never be earlier:
//! the group would then repeat records after an ordinary change of the leader.

use thalweg_metadata::TopicImage;
use thalweg_types::{LeaderEpoch, PartitionId};

/// The stored value of the inferred epoch 0. Later epochs count down from it.
const FIRST_INFERRED: i32 = -2;

/// The leader epoch of a committed offset, and where it comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetEpoch {
    /// The offset has no epoch.
    Unknown,
    /// The epoch of the last record read, as the client has named it.
    Named(LeaderEpoch),
    /// The cluster has inferred it. Kafka's clients do not see it, because they expect what they have committed, and
    /// order their positions by epoch.
    Inferred(LeaderEpoch),
}

impl OffsetEpoch {
    /// Reads the value of a stored offset, or of a commit that a broker sends to a coordinator.
    pub fn decode(value: LeaderEpoch) -> OffsetEpoch {
        match value.get() {
            0.. => OffsetEpoch::Named(value),
            -1 => OffsetEpoch::Unknown,
            inferred => OffsetEpoch::Inferred(LeaderEpoch(FIRST_INFERRED - inferred)),
        }
    }

    /// The value to store. An inferred epoch is negative, so other readers of Kafka's layout take it for none.
    pub fn encode(self) -> LeaderEpoch {
        match self {
            OffsetEpoch::Unknown => LeaderEpoch::NONE,
            OffsetEpoch::Named(epoch) => epoch,
            OffsetEpoch::Inferred(epoch) => LeaderEpoch(FIRST_INFERRED.saturating_sub(epoch.get())),
        }
    }
}

/// The latest epoch that a record of the partition can have, if the metadata is current.
///
/// `None` while the records come from a mirror's source or a restore point, and while the partition's metadata is
/// being recovered. The records can then have later epochs than their partition.
pub fn latest_record_epoch(topic: &TopicImage, partition: PartitionId) -> Option<LeaderEpoch> {
    let is_copied = topic.unpromoted_mirror().is_some() || topic.restoring.is_some();
    let state = topic.partition(partition).filter(|state| !is_copied && !state.isr.is_empty())?;
    Some(state.leader_epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_epoch_has_its_own_stored_values() {
        for (epoch, stored) in [
            (OffsetEpoch::Named(LeaderEpoch(7)), 7),
            (OffsetEpoch::Named(LeaderEpoch(0)), 0),
            (OffsetEpoch::Unknown, -1),
            (OffsetEpoch::Inferred(LeaderEpoch(0)), -2),
            (OffsetEpoch::Inferred(LeaderEpoch(7)), -9),
            (OffsetEpoch::Inferred(LeaderEpoch(i32::MAX - 1)), i32::MIN),
        ] {
            assert_eq!(epoch.encode(), LeaderEpoch(stored));
            assert_eq!(OffsetEpoch::decode(LeaderEpoch(stored)), epoch);
        }
    }
}
