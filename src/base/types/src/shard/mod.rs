//! Shards: the partitions of the internal topics that coordinators lease. Maps ids to shards, and has the encoding
//! that the records of all kinds of shards share.

pub mod bytes;
mod lease;
mod value;

pub use lease::{LEASE_MARKER, LeaseMarker, decode_lease_marker, lease_marker};
pub use value::{MAX_VALUE_BYTES, RecordError, pack, unpack};

use crate::PartitionId;
use std::borrow::Borrow;

/// The shard of a group or a transactional id, for `shards` shards in total: Java's hash of the id, as in
/// Kafka, so that Kafka's tools find it.
pub fn shard_of(id: &(impl Borrow<str> + ?Sized), shards: i32) -> PartitionId {
    let id: &str = id.borrow();
    let hash = id.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    PartitionId(hash.checked_abs().unwrap_or(0) % shards.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::GroupId;

    #[test]
    fn groups_have_the_same_partition_as_in_kafka() {
        // Their hashes are 97 and -421004483.
        let shard = |group: &str| shard_of(&GroupId::new(group).unwrap(), 50).get();
        assert_eq!((shard("a"), shard("consumers")), (47, 33));
        assert_eq!(
            shard("polygenelubricants"),
            0,
            "its hash is i32::MIN, whose absolute value does not exist"
        );
    }
}
