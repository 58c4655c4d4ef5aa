//! Compares the offsets of commits and seeks with the ends of their logs.
//!
//! A group whose offset is beyond the end would skip the records that are written up to that offset. A reader cannot
//! notice this once the log has grown past the offset, so the broker refuses the offset at once.

use crate::{Groups, epochs};
use std::time::Duration;
use thalweg_cluster_logs::Logs;
use thalweg_cluster_logs::caller::{CallOrigin, Caller, Protocol};
use thalweg_cluster_logs::errors::offset_out_of_range;
use thalweg_cluster_logs::logs::{
    Deadlines, FoundOffset, Isolation, OffsetQuery, OffsetsRequest, PartitionRef,
};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{Offset, PartitionId};
use tokio::time::{Instant, timeout, timeout_at};

/// How long a call about offsets waits for the leaders of their partitions, or for the controllers. The call must
/// succeed without them.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);

/// Whether offsets beyond the end are refused for this caller. Kafka's clients may commit any offset, and expect to
/// get it back. Mirrors and restores take their offsets from another log.
pub fn are_enforced_for(caller: &Caller) -> bool {
    caller.source == CallOrigin::Client && caller.protocol != Protocol::Kafka
}

/// Whether this broker can tell without a call that the offset is not beyond the end.
pub fn is_within_local_log(groups: &Groups, topic: &str, partition: i32, offset: Offset) -> bool {
    let replica = groups.local.partitions.readable(topic, partition);
    offset <= replica.map_or(Offset::ZERO, |replica| replica.log().log_end_offset())
}

/// The error for an offset beyond the end of a log.
pub fn check(offset: Offset, end: &FoundOffset) -> Result<(), ApiError> {
    match end.offset.max(end.acknowledged_end) {
        Some(last) if offset > last => {
            Err(offset_out_of_range(offset, end.log_start.unwrap_or(Offset::ZERO), last))
        }
        _ => Ok(()),
    }
}

/// Asks the leaders for the end of the log of each offset. An entry is `None` if its leader does not answer, or if
/// the offset is beyond the end of a leader that has been replaced.
pub async fn look_up(groups: &Groups, offsets: &[(PartitionRef, Offset)]) -> Vec<Option<FoundOffset>> {
    if offsets.is_empty() {
        return Vec::new();
    }
    let now = Instant::now();
    let deadlines = Deadlines { find_leaders: now, respond: now + LOOKUP_TIMEOUT };
    let request = OffsetsRequest {
        partitions: offsets.iter().map(|(partition, _)| partition.clone()).collect(),
        query: OffsetQuery::Latest,
        isolation: Isolation::ReadUncommitted,
        deadlines,
    };
    // The deadlines do not limit a lookup at this broker itself.
    let found = timeout_at(deadlines.respond, groups.logs.offsets(request)).await;
    let found = found.ok().and_then(Result::ok).unwrap_or_default();
    let mut ends = Vec::from_iter(found.into_iter().map(Result::ok));
    ends.resize(offsets.len(), None);

    let mut has_refreshed = false;
    for ((partition, offset), entry) in offsets.iter().zip(&mut ends) {
        let Some(end) = entry.filter(|end| check(*offset, end).is_err()) else { continue };
        if !has_refreshed {
            // Without an answer of the controllers, the leader's word counts.
            let _ = timeout(LOOKUP_TIMEOUT, groups.local.wait_for_current_metadata()).await;
            has_refreshed = true;
        }
        if epochs::known_epoch(groups, &partition.topic, partition.index.get()) > Some(end.leader_epoch) {
            *entry = None;
        }
    }
    ends
}

/// Refuses a seek beyond the end of a log.
pub async fn check_seeks(
    groups: &Groups,
    caller: &Caller,
    positions: &[v1::PartitionPosition],
) -> Result<(), ApiError> {
    let mut unknown = Vec::new();
    for position in positions {
        let offset = Offset(position.offset);
        // A client can change its cursor, and the error would show the offsets of the partition.
        let may_read = caller.access.may(Operation::Read, Resource::topic(&position.topic));
        if may_read && !is_within_local_log(groups, &position.topic, position.partition, offset) {
            unknown.push((PartitionRef::named(&position.topic, PartitionId(position.partition)), offset));
        }
    }
    for ((_, offset), end) in unknown.iter().zip(look_up(groups, &unknown).await) {
        if let Some(end) = end {
            check(*offset, &end).map_err(|error| error.with_field("seek.offset"))?;
        }
    }
    Ok(())
}
