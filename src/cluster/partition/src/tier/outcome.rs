//! Finds the outcome of a transaction in the object store.
//!
//! A segment is uploaded only when all its transactions have ended, and its bundle lists the aborted ones. So
//! the store knows an outcome even if the marker was in a later segment, which was lost with the disks.

use crate::read::tier::read_once;
use crate::replicas::Partition;
use std::sync::Arc;
use thalweg_object_store::Read;
use thalweg_proto::ApiError;
use thalweg_types::batch::BatchHeader;
use thalweg_types::transaction::Outcome;
use thalweg_types::{Offset, ProducerId};

/// The outcome of the producer's transaction that begins at `first_offset`. `None` if the store does not have
/// its first record.
///
/// Errors: those of a read from the object store.
pub async fn uploaded_outcome(
    partition: &Arc<Partition>,
    producer: ProducerId,
    first_offset: Offset,
) -> Result<Option<Outcome>, ApiError> {
    let Some(tier) = partition.tier_state().filter(|tier| (tier.start..tier.end).contains(&first_offset))
    else {
        return Ok(None);
    };
    let wanted =
        Read { from: first_offset, end: tier.end, max_bytes: 1, whole_first: true, needs_aborted: true };
    let read = read_once(partition, wanted).await?;
    // The gap in place of a lost segment lists no aborted transactions.
    if !BatchHeader::parse(&read.data).is_ok_and(|batch| batch.producer_id == producer) {
        return Ok(None);
    }
    let is_aborted = read.aborted.iter().any(|aborted| aborted.producer_id == producer);
    Ok(Some(if is_aborted { Outcome::Abort } else { Outcome::Commit }))
}
