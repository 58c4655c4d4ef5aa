//! Changes batches on their way into a point, and out of it.

use bytes::Bytes;
use thalweg_types::batch::{BatchError, BatchIter, HEADER_LEN, crc_of};
use thalweg_types::{Offset, ProducerId};

/// The largest size of a batch after decompression. No broker accepts as much.
pub const MAX_INFLATED_BYTES: usize = 1 << 30;
/// No producer gets an id from this one on.
const COPIED_PRODUCER_IDS: i64 = ProducerId::OWNED.end;

/// The batches from the first one that ends after `offset`.
pub fn from_offset(batches: &Bytes, offset: Offset) -> Bytes {
    let earlier = BatchIter::new(batches).flatten().take_while(|batch| batch.header.next_offset() <= offset);
    batches.slice(earlier.map(|batch| batch.bytes.len()).sum::<usize>()..)
}

/// The batches without any record below `start`, in pieces.
pub fn cut_before(batches: &Bytes, start: Offset) -> Result<Vec<Bytes>, BatchError> {
    let rest = from_offset(batches, start);
    let Some(first) =
        BatchIter::new(&rest).next().transpose()?.filter(|first| first.header.base_offset < start)
    else {
        return Ok(vec![rest.clone()]);
    };
    Ok(vec![first.starting_at(start, MAX_INFLATED_BYTES)?, rest.slice(first.bytes.len()..)])
}

/// The same batches with producer ids that no producer has. Equal ids stay equal. Deliveries of delayed records
/// keep theirs, so that the log recognises one that is repeated after the restore.
pub fn with_other_producers(batches: &[u8]) -> Result<Bytes, BatchError> {
    let mut changed = Vec::with_capacity(batches.len());
    for batch in BatchIter::new(batches) {
        let batch = batch?;
        let mut header = batch.header;
        let body = &batch.bytes[HEADER_LEN..];
        if header.producer_id.is_some() && !header.producer_id.is_for_deliveries() {
            batch.verify()?;
            header.producer_id = shifted(header.producer_id, COPIED_PRODUCER_IDS);
            header.crc = crc_of(&header.encode(), body);
        }
        changed.extend_from_slice(&header.encode());
        changed.extend_from_slice(body);
    }
    Ok(changed.into())
}

/// The id that a producer had before [`with_other_producers`].
pub fn original_producer(id: ProducerId) -> ProducerId {
    shifted(id, -COPIED_PRODUCER_IDS)
}

fn shifted(id: ProducerId, by: i64) -> ProducerId {
    ProducerId(id.get().wrapping_add(by) & i64::MAX)
}
