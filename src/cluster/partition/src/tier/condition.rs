//! Checks the offsets after a conditional write's expected one that only the object store has.

use crate::append::Found;
use crate::read::is_local;
use crate::read::tier::read_once;
use crate::replicas::Partition;
use std::ops::Range;
use std::sync::Arc;
use thalweg_object_store::{CHUNK_BYTES, Read};
use thalweg_proto::ApiError;
use thalweg_types::{LeaderEpoch, Offset};

/// The size of the first read. Each further one doubles it, because the first batch usually decides.
const FIRST_READ_BYTES: usize = 16 << 10;

/// Skips the markers and aborted transactions at the start of the range that have left the disk, and lets the
/// log remember them. Returns the offset from which the log must be checked, or `None` if the range certainly
/// contains a record. The partition must lead in `epoch`.
///
/// Errors: those of a read from the object store.
pub async fn skip_uploaded_markers(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    offsets: Range<Offset>,
) -> Result<Option<Offset>, ApiError> {
    let log = partition.log();
    let end = offsets.end;
    let mut from = log.skip_known_empty(epoch, offsets.start);
    let mut max_bytes = FIRST_READ_BYTES;
    while from < end && !is_local(partition, from) {
        if from < partition.log_start() || has_local_record(partition, epoch, end) {
            return Ok(None);
        }
        let wanted = Read { from, end, max_bytes, whole_first: true, needs_aborted: true };
        let read = read_once(partition, wanted).await?;
        let reached = log.skip_in_copy(epoch, from, &read.data, read.aborted);
        if reached == from || reached < read.next_offset {
            return Ok(None);
        }
        from = reached;
        max_bytes = (max_bytes * 2).min(CHUNK_BYTES);
    }
    Ok(Some(from))
}

/// Whether a quick look finds a record on the disk. The conflict is then certain without the store.
fn has_local_record(partition: &Partition, epoch: LeaderEpoch, end: Offset) -> bool {
    let start = partition.log().log_start_offset();
    // A segment that is deleted meanwhile looks like a record.
    partition.log().look(epoch, start..end) == Some(Found::Record) && is_local(partition, start)
}
