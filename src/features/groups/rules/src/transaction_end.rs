//! The record with which a shard ends a producer's transaction. It comes before the records that commit or
//! drop the pending offsets. If the log ends in between, the next owner of the shard writes the missing
//! records. So the offsets of a transaction are committed atomically.
//!
//! The record stays for a day, so that late requests of the ended transaction are refused. The key consists
//! of the kind and the producer id, so that compaction keeps the last record of each producer.

use serde::{Deserialize, Serialize};
use thalweg_types::shard::bytes::Reader;
use thalweg_types::shard::{RecordError, pack, unpack};
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{ProducerEpoch, ProducerId, Timestamp};

/// The kind in the key.
pub const TRANSACTION_END: i16 = 111;

/// The last transaction of a producer that has ended in a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionEnd {
    /// The marker that ended the transaction.
    pub marker: EndMarker,
    /// When the marker arrived.
    pub at: Timestamp,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    producer_epoch: ProducerEpoch,
    committed: bool,
    coordinator_epoch: i32,
    at: Timestamp,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keeps_epoch: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    began_after: Option<i32>,
}

/// Encodes the key and the value of a record. `None` deletes the record of the producer.
pub fn encode_transaction_end(id: ProducerId, end: Option<&TransactionEnd>) -> (Vec<u8>, Option<Vec<u8>>) {
    let mut key = TRANSACTION_END.to_be_bytes().to_vec();
    key.extend(id.get().to_be_bytes());
    let value = end.map(|TransactionEnd { marker, at }| {
        pack(&Stored {
            producer_epoch: marker.producer_epoch,
            committed: marker.outcome == Outcome::Commit,
            coordinator_epoch: marker.coordinator_epoch,
            at: *at,
            keeps_epoch: marker.keeps_epoch,
            began_after: marker.began_after,
        })
    });
    (key, value)
}

/// Decodes a record; `None` if it has another kind.
///
/// Errors: the record is damaged.
pub fn decode_transaction_end(
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<Option<(ProducerId, Option<TransactionEnd>)>, RecordError> {
    let mut key = Reader::new(key);
    if i16::from_be_bytes(key.take()?) != TRANSACTION_END {
        return Ok(None);
    }
    let producer_id = ProducerId(i64::from_be_bytes(key.take()?));
    if !key.is_empty() {
        return Err(RecordError::Malformed("bytes follow the key"));
    }
    let end = |stored: Stored| TransactionEnd {
        marker: EndMarker {
            producer_id,
            producer_epoch: stored.producer_epoch,
            outcome: if stored.committed { Outcome::Commit } else { Outcome::Abort },
            coordinator_epoch: stored.coordinator_epoch,
            keeps_epoch: stored.keeps_epoch,
            began_after: stored.began_after,
        },
        at: stored.at,
    };
    Ok(Some((producer_id, value.map(unpack::<Stored>).transpose()?.map(end))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GroupRecord;

    #[test]
    fn a_transaction_end_decodes_to_the_same_value_and_other_readers_skip_it() {
        let producer_id = ProducerId(i64::MAX);
        for outcome in [Outcome::Commit, Outcome::Abort] {
            let marker = EndMarker {
                producer_id,
                producer_epoch: ProducerEpoch(7),
                outcome,
                coordinator_epoch: 3,
                keeps_epoch: false,
                began_after: None,
            };
            let end = TransactionEnd { marker, at: Timestamp(5) };
            let (key, value) = encode_transaction_end(producer_id, Some(&end));
            let value = value.unwrap();
            assert_eq!(decode_transaction_end(&key, Some(&value)), Ok(Some((producer_id, Some(end)))));
            assert_eq!(
                GroupRecord::decode(&key, Some(&value)),
                Err(RecordError::UnknownKind(TRANSACTION_END))
            );
            assert!(decode_transaction_end(&key, Some(&value[..value.len() - 1])).is_err());
            assert!(decode_transaction_end(&key[..9], Some(&value)).is_err());
            assert!(decode_transaction_end(&[&key[..], b"x"].concat(), Some(&value)).is_err());
        }
        let (key, value) = encode_transaction_end(producer_id, None);
        assert_eq!(decode_transaction_end(&key, value.as_deref()), Ok(Some((producer_id, None))));
        assert_eq!(decode_transaction_end(&[0, 100, 0, 1, b'g'], None), Ok(None));
    }
}
