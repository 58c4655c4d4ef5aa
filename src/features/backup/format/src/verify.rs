//! Reads and checks all records of a point.

use crate::{Extent, ExtentError, Point, Series};
use futures_util::StreamExt;
use thalweg_object_store::TierError;
use thalweg_types::TopicPartition;
use thalweg_types::batch::BatchIter;

/// How many extents are downloaded at the same time.
const PARALLEL_READS: usize = 16;

/// Returns the records that a restore could not read. Tells `progress` how many bytes are checked.
///
/// Errors: the store is not available, so nothing is known about the remaining records.
pub async fn verify(
    series: &Series,
    point: &Point,
    mut progress: impl FnMut(u64),
) -> Result<Vec<(TopicPartition, ExtentError)>, TierError> {
    let mut reads = series.read_all(point.extents().cloned().collect(), PARALLEL_READS);
    let mut faults = Vec::new();
    let mut checked = 0;
    for topic in &point.topics {
        for (index, partition) in topic.partitions() {
            for (place, extent) in partition.all_extents().enumerate() {
                let has_ids = place >= partition.extents.len();
                let error = match reads.next().await.expect("there is one read for each extent") {
                    Ok((_, bytes)) if has_ids || has_its_batches(extent, &bytes) => None,
                    Ok(_) => Some(series.damaged(extent)),
                    Err(error) if error.is_lasting() => Some(error),
                    Err(error) => return Err(error.cause),
                };
                faults.extend(error.map(|error| (TopicPartition::new(topic.name.clone(), index), error)));
                checked += u64::from(extent.len);
                progress(checked);
            }
        }
    }
    Ok(faults)
}

/// Whether the bytes are intact batches in order, from the extent's first offset to its last batch.
fn has_its_batches(extent: &Extent, bytes: &[u8]) -> bool {
    let mut next = extent.base;
    let mut last = None;
    for batch in BatchIter::new(bytes) {
        match batch {
            Ok(batch) if batch.header.base_offset >= next && batch.verify().is_ok() => {
                next = batch.header.next_offset();
                last = Some((next, batch.header.leader_epoch));
            }
            _ => return false,
        }
    }
    last == Some((extent.last.end, extent.last.leader_epoch))
}
