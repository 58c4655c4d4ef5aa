//! The marker that ends a transaction in one partition.
//!
//! Kafka's format: a control batch with one record.
//!
//! ```text
//!   key:   i16 version (0) | i16 type: 0 abort, 1 commit
//!   value: i16 version (0) | i32 coordinator epoch
//! ```

use crate::batch::{BatchBuilder, BatchError, BatchRef, ProducerStamp};
use crate::compression::Compression;
use crate::{ProducerEpoch, ProducerId, Sequence, Timestamp};
use bytes::Bytes;

/// The size of a marker's batch, in bytes.
pub const MARKER_BYTES: usize = 78;

/// In a question to the coordinator, in place of the number of a producer's last marker: it is not known.
pub const UNKNOWN_MARKER: i32 = -2;

/// The version of the key and of the value. Later versions only add fields at the end.
const VERSION: i16 = 0;
/// The type in the key of an abort marker.
const ABORT: i16 = 0;
/// The type in the key of a commit marker.
const COMMIT: i16 = 1;

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outcome {
    /// Its records and offsets count.
    Commit,
    /// Its records and offsets do not count.
    Abort,
}

/// The end of a transaction. Stored as a control batch in each partition of the transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndMarker {
    /// The producer of the transaction.
    pub producer_id: ProducerId,
    /// The epoch after the transaction. The partition refuses batches with an older one from now on.
    pub producer_epoch: ProducerEpoch,
    /// How the transaction ends.
    pub outcome: Outcome,
    /// The epoch of the coordinator that ended the transaction. The partition refuses a marker with an older
    /// epoch than the last marker of the same producer had. It is the marker's number if that is higher (see
    /// `SharedEpoch`).
    pub coordinator_epoch: i32,
    /// Whether the transaction had `producer_epoch` too. The batch does not store this.
    pub keeps_epoch: bool,
    /// The number of the marker before the transaction, if it had the same epoch. The batch does not store this.
    pub began_after: Option<i32>,
}

impl EndMarker {
    /// A marker that ends nothing. It tells all replicas the number after which the next transaction begins.
    pub fn before_transaction(
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        number: i32,
    ) -> EndMarker {
        EndMarker {
            producer_id,
            producer_epoch,
            outcome: Outcome::Commit,
            coordinator_epoch: number,
            keeps_epoch: true,
            began_after: Some(number),
        }
    }

    /// Whether it is an [`EndMarker::before_transaction`].
    pub fn ends_nothing(&self) -> bool {
        self.keeps_epoch && self.began_after == Some(self.coordinator_epoch)
    }

    /// Whether the marker must leave a transaction open that began after the marker with this number. That
    /// transaction is an earlier one, and has lost its own marker.
    pub fn is_for_later_than(&self, last_marker: i32) -> bool {
        Some(last_marker) < self.began_after
    }

    /// The marker's number, if that is needed to tell it from other markers with its epoch.
    pub fn number(&self) -> Option<i32> {
        self.keeps_epoch.then_some(self.coordinator_epoch)
    }

    /// Encodes the marker as a batch of [`MARKER_BYTES`], with base offset 0 and without a leader epoch.
    pub fn encode(&self, now: Timestamp) -> Bytes {
        let kind = match self.outcome {
            Outcome::Commit => COMMIT,
            Outcome::Abort => ABORT,
        };
        let (mut key, mut value) = ([0; 4], [0; 6]);
        key[..2].copy_from_slice(&VERSION.to_be_bytes());
        key[2..].copy_from_slice(&kind.to_be_bytes());
        value[..2].copy_from_slice(&VERSION.to_be_bytes());
        value[2..].copy_from_slice(&self.coordinator_epoch.to_be_bytes());
        let mut builder = BatchBuilder::new(Compression::None, MARKER_BYTES);
        builder.append(now, Some(&key), Some(&value), &[]);
        builder.finish_control(ProducerStamp {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            base_sequence: Sequence::NONE,
            transactional: true,
        })
    }

    /// Decodes a control batch. Does not check the checksum.
    ///
    /// Errors: the batch is not a transaction marker, or is malformed.
    pub fn decode(batch: &BatchRef<'_>) -> Result<EndMarker, BatchError> {
        let header = &batch.header;
        let not = |what| BatchError::Record { index: 0, what };
        if !header.attributes.is_control() || header.attributes.compression()? != Compression::None {
            return Err(not("it is not in an uncompressed control batch"));
        }
        // An uncompressed batch needs no buffer.
        let mut scratch = Vec::new();
        let record = batch.records(&mut scratch, 0)?.next().ok_or(not("the control batch is empty"))??;
        let (Some(key), Some(value)) = (record.key, record.value) else {
            return Err(not("a control record has a key and a value"));
        };
        let (version, key) = take_i16(key).ok_or(not("the key of the control record is too short"))?;
        let (kind, _) = take_i16(key).ok_or(not("the key of the control record is too short"))?;
        let (value_version, value) =
            take_i16(value).ok_or(not("the value of the transaction marker is too short"))?;
        if version < VERSION || value_version < VERSION {
            return Err(not("a version of the control record is negative"));
        }
        let outcome = match kind {
            ABORT => Outcome::Abort,
            COMMIT => Outcome::Commit,
            _ => return Err(not("the control record is not a transaction marker")),
        };
        let coordinator_epoch =
            value.first_chunk().ok_or(not("the value of the transaction marker is too short"))?;
        Ok(EndMarker {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            outcome,
            coordinator_epoch: i32::from_be_bytes(*coordinator_epoch),
            keeps_epoch: false,
            began_after: None,
        })
    }
}

fn take_i16(bytes: &[u8]) -> Option<(i16, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((i16::from_be_bytes(*number), rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchIter, Limits, ValidBatch};
    use crate::{LeaderEpoch, Offset};

    /// The batch that Kafka 4 writes for this marker, except the offset and the leader epoch.
    const COMMIT_BY_KAFKA: [u8; MARKER_BYTES] = [
        0, 0, 0, 0, 0, 0, 0, 0, // base offset
        0, 0, 0, 66, // length
        0xff, 0xff, 0xff, 0xff, // leader epoch
        2,    // magic
        0x98, 0x5b, 0x83, 0xf6, // checksum
        0, 0x30, // attributes: transactional, control
        0, 0, 0, 0, // last offset delta
        0, 0, 0x01, 0x8b, 0xcf, 0xe5, 0x68, 0x00, // base timestamp
        0, 0, 0x01, 0x8b, 0xcf, 0xe5, 0x68, 0x00, // largest timestamp
        0, 0, 0, 0, 0, 0, 0x10, 0x92, // producer id
        0, 8, // producer epoch
        0xff, 0xff, 0xff, 0xff, // base sequence
        0, 0, 0, 1, // records
        0x20, 0, 0, 0, // length, attributes, timestamp and offset deltas
        8, 0, 0, 0, 1, // key: version 0, commit
        12, 0, 0, 0, 0, 0, 5, // value: version 0, coordinator epoch 5
        0, // headers
    ];

    fn marker(outcome: Outcome) -> EndMarker {
        EndMarker {
            producer_id: ProducerId(4242),
            producer_epoch: ProducerEpoch(8),
            outcome,
            coordinator_epoch: 5,
            keeps_epoch: false,
            began_after: None,
        }
    }

    fn only(bytes: &[u8]) -> BatchRef<'_> {
        BatchIter::new(bytes).next().unwrap().unwrap()
    }

    #[test]
    fn a_marker_is_kafkas_control_batch() {
        let bytes = marker(Outcome::Commit).encode(Timestamp(1_700_000_000_000));
        assert_eq!(bytes[..], COMMIT_BY_KAFKA);
        assert_eq!(EndMarker::decode(&only(&COMMIT_BY_KAFKA)).unwrap(), marker(Outcome::Commit));
        let abort = marker(Outcome::Abort).encode(Timestamp(7));
        assert_eq!((abort.len(), abort[69]), (MARKER_BYTES, 0));
        assert_eq!(EndMarker::decode(&only(&abort)).unwrap(), marker(Outcome::Abort));
    }

    #[test]
    fn clients_cannot_send_markers() {
        let bytes = marker(Outcome::Commit).encode(Timestamp(7));
        assert_eq!(ValidBatch::check(bytes.clone(), &Limits::default()).unwrap_err(), BatchError::Control);
        assert!(ValidBatch::check_internal(bytes, &Limits::default()).is_ok());
    }

    /// A control batch with this record.
    fn control(key: Option<&[u8]>, value: Option<&[u8]>) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None, 100);
        builder.append(Timestamp(7), key, value, &[]);
        builder.finish_control(ProducerStamp::NONE)
    }

    #[test]
    fn later_versions_are_read_and_everything_else_is_refused() {
        let decode = |bytes: &Bytes| EndMarker::decode(&only(bytes));
        let later = control(Some(&[0, 3, 0, 0, 9, 9]), Some(&[0, 1, 0, 0, 1, 0, 7]));
        let found = decode(&later).unwrap();
        assert_eq!((found.outcome, found.coordinator_epoch), (Outcome::Abort, 256));
        let value = Some(&[0, 0, 0, 0, 0, 1][..]);
        for (key, value) in [
            (None, value),
            (Some(&[0, 0, 0, 1][..]), None),
            (Some(&[0, 0, 0][..]), value),
            (Some(&[0, 0, 0, 1][..]), Some(&[0, 0, 0, 0, 0][..])),
            // Kafka's marker of a leader change.
            (Some(&[0, 0, 0, 2][..]), value),
            (Some(&[0xff, 0xff, 0, 1][..]), value),
        ] {
            assert!(decode(&control(key, value)).is_err(), "{key:?} {value:?}");
        }
        let mut data = BatchBuilder::new(Compression::None, 100);
        data.append(Timestamp(7), Some(&[0, 0, 0, 1]), value, &[]);
        assert!(decode(&data.finish(ProducerStamp::NONE)).is_err(), "not a control batch");
        let empty = crate::batch::empty_batch(Offset(3), Offset(3), LeaderEpoch(0));
        assert!(decode(&empty).is_err());
    }
}
