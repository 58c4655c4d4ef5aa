//! Reads the records of saved internal topics, and prepares batches for a restored log.

use crate::{ExtentError, SavedPartition, Series};
use bytes::Bytes;
use futures_util::TryStreamExt;
use thalweg_types::batch::{BatchError, BatchIter, HEADER_LEN, crc_of};
use thalweg_types::shard::RecordError;
use thalweg_types::{Offset, ProducerId};

/// The largest size of an internal topic's batch after decompression.
const MAX_INFLATED_BYTES: usize = 64 << 20;
/// How many extents of an internal partition are downloaded at the same time.
const PARALLEL_READS: usize = 4;
/// No producer gets an id from this one on.
const COPIED_PRODUCER_IDS: i64 = ProducerId::OWNED.end;

/// Passes the key and the value of each record to `replay`, in order. Skips records of unknown kinds.
pub(crate) async fn replay(
    series: &Series,
    partition: &SavedPartition,
    mut replay: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), RecordError>,
) -> Result<(), ExtentError> {
    let mut reads = series.read_all(partition.extents.clone(), PARALLEL_READS);
    let mut scratch = Vec::new();
    while let Some((extent, bytes)) = reads.try_next().await? {
        let damaged = |_: BatchError| series.damaged(&extent);
        for batch in BatchIter::new(&bytes) {
            let batch = batch.map_err(damaged)?;
            if batch.header.attributes.is_control() {
                continue;
            }
            for record in batch.records(&mut scratch, MAX_INFLATED_BYTES).map_err(damaged)? {
                let record = record.map_err(damaged)?;
                let Some(key) = record.key else { continue };
                if let Err(RecordError::Malformed(_)) = replay(key, record.value) {
                    return Err(series.damaged(&extent));
                }
            }
            tokio::task::consume_budget().await;
        }
    }
    Ok(())
}

/// The batches from the first one that ends after `offset`.
pub fn from_offset(batches: &Bytes, offset: Offset) -> Bytes {
    let earlier = BatchIter::new(batches).flatten().take_while(|batch| batch.header.next_offset() <= offset);
    batches.slice(earlier.map(|batch| batch.bytes.len()).sum::<usize>()..)
}

/// The same batches with producer ids that no producer has. Equal ids stay equal.
pub fn with_other_producers(batches: &[u8]) -> Result<Bytes, BatchError> {
    let mut changed = Vec::with_capacity(batches.len());
    for batch in BatchIter::new(batches) {
        let batch = batch?;
        let mut header = batch.header;
        let body = &batch.bytes[HEADER_LEN..];
        if header.producer_id.is_some() {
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
