//! The lease marker: the first record that a new owner of a shard writes. It is not a transaction marker.
//! When this record is in the log, the log refuses writes of the former owner, because its producer epoch is
//! older. All earlier records of the shard are before this record.
//!
//! The key only consists of the kind, so that compaction keeps the newest marker.
//! The decoder of other records returns [`RecordError::UnknownKind`] with
//! [`LEASE_MARKER`] for it, which every reader skips.

use super::{RecordError, pack, unpack};
use crate::{CoordinatorId, LeaseEpoch};
use serde::{Deserialize, Serialize};

/// The kind in the key of a marker.
pub const LEASE_MARKER: i16 = 110;

/// The new owner of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseMarker {
    /// The epoch of the lease.
    pub epoch: LeaseEpoch,
    /// The coordinator.
    pub coordinator: CoordinatorId,
}

/// Encodes the key and the value of a marker.
pub fn lease_marker(epoch: LeaseEpoch, coordinator: CoordinatorId) -> (Vec<u8>, Vec<u8>) {
    (LEASE_MARKER.to_be_bytes().to_vec(), pack(&LeaseMarker { epoch, coordinator }))
}

/// Decodes a marker; `None` for any other record.
///
/// Errors: the value is damaged.
pub fn decode_lease_marker(key: &[u8], value: Option<&[u8]>) -> Result<Option<LeaseMarker>, RecordError> {
    match (key == LEASE_MARKER.to_be_bytes(), value) {
        (true, Some(value)) => unpack(value).map(Some),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_markers_are_decoded() {
        let (key, value) = lease_marker(LeaseEpoch(3), CoordinatorId(7));
        let marker = LeaseMarker { epoch: LeaseEpoch(3), coordinator: CoordinatorId(7) };
        assert_eq!(decode_lease_marker(&key, Some(&value)), Ok(Some(marker)));
        assert_eq!(decode_lease_marker(&[0, 100, 0, 1, b'g'], Some(&value)), Ok(None));
        assert_eq!(decode_lease_marker(&key, None), Ok(None));
        assert!(decode_lease_marker(&key, Some(&value[..3])).is_err());
    }
}
