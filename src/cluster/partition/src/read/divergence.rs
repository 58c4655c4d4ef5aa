//! Finds out whether a reader has read records that the leader does not have.
//!
//! This can happen after an unclean election, if the new leader lacked these records. While the leader's log
//! is shorter than what was read, the reader's offset is beyond the end. Later, other records are written at
//! the same offsets. Then the offset looks valid, and the reader would miss the new records below it. The
//! leader epoch of the last record that was read shows the difference (KIP-320): the leader knows where that
//! epoch ended.
//!
//! A leader that was cut off and replaced gives no wrong answer. It has all records of earlier epochs, unless
//! it is the replica that lacked them. It wrote all records of its own epoch. It knows nothing about later
//! epochs. So for its own epoch and later ones only the offset counts, as for a reader that names no epoch.
//! The same is true after a topic was deleted and created again, because its epochs start again too.

use crate::errors;
use crate::replicas::Partition;
use thalweg_proto::ApiError;
use thalweg_types::{LeaderEpoch, Offset};

/// Checks that the log has the records that a reader has read. The reader continues at `offset`, and the last
/// record that it has read is of `last_epoch`.
pub fn check(partition: &Partition, offset: Offset, last_epoch: Option<i32>) -> Result<(), ApiError> {
    let own = partition.role().leader_epoch;
    let Some(last) = last_epoch.map(LeaderEpoch) else { return Ok(()) };
    if last <= LeaderEpoch::NONE || last >= own {
        return Ok(());
    }
    let log = partition.log();
    // If the log has no record of `last` or a later epoch, that epoch has ended at the log's end.
    let log_end = log.log_end_offset();
    let end = partition.epoch_end_offset(last).map_or(log_end, |(_, end)| end);
    let parted_at = end.max(partition.log_start());
    // In a later epoch, this broker may have truncated its log.
    if parted_at >= offset || partition.role().leader_epoch != own {
        return Ok(());
    }
    Err(errors::log_diverged(offset, partition.log_start(), log.high_watermark(), parted_at))
}
