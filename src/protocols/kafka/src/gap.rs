//! The batch that moves a consumer past offsets without records. Compaction, delay headers and repeated
//! message ids leave such gaps. No form suits all clients, so the version of Fetch chooses one.

use bytes::Bytes;
use thalweg_types::batch::{BatchHeader, HEADER_LEN, compressed_empty_batch};
use thalweg_types::transaction::EndMarker;
use thalweg_types::{ProducerEpoch, ProducerId, Timestamp};

/// The version with which kafka-go reads. It goes back to the start of the log after an answer that ends in an
/// empty batch without a body. librdkafka never uses this version, and crashes on an empty batch that has a body.
const OF_KAFKA_GO: i16 = 10;
/// The first version with which librdkafka reads. It takes an answer with only an empty batch for a record that
/// is too large, and reports an error from the eleventh on. Clients with older versions may not skip markers.
const OF_LIBRDKAFKA: i16 = 11;

/// If `batch` has no records, gives it the form that the clients of this version of Fetch need.
pub(crate) fn adapt(batch: &mut Bytes, version: i16) {
    if batch.len() != HEADER_LEN {
        return;
    }
    let Ok(gap) = BatchHeader::parse(batch) else { return };
    match version {
        OF_KAFKA_GO => *batch = compressed_empty_batch(gap),
        OF_LIBRDKAFKA.. => *batch = marker_at_end(gap),
        _ => {}
    }
}

/// A commit marker at the gap's last offset. It ends no transaction, and clients skip it.
fn marker_at_end(gap: BatchHeader) -> Bytes {
    let marker =
        EndMarker::before_transaction(ProducerId(i64::MAX), ProducerEpoch(0), 0).encode(Timestamp(0));
    let header = BatchHeader::parse(&marker).expect("the batch was just built");
    // The checksum does not cover these fields.
    let header = BatchHeader { base_offset: gap.last_offset(), leader_epoch: gap.leader_epoch, ..header };
    [&header.encode()[..], &marker[HEADER_LEN..]].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::batch::{BatchIter, empty_batch};
    use thalweg_types::{LeaderEpoch, Offset};

    #[test]
    fn each_form_is_valid_and_ends_with_the_gap() {
        for version in 4..=18 {
            let mut bytes = empty_batch(Offset(3), Offset(7), LeaderEpoch(2));
            adapt(&mut bytes, version);
            let batch = BatchIter::new(&bytes).next().unwrap().unwrap();
            assert!(batch.verify().is_ok(), "version {version}");
            assert_eq!(batch.header.next_offset(), Offset(8));
            assert_eq!(batch.header.leader_epoch, LeaderEpoch(2));
            assert_eq!(EndMarker::decode(&batch).is_ok(), version >= 11);
        }
    }
}
