//! Infers the leader epochs of offsets that are committed without one, and applies them for Kafka's clients. See
//! [`OffsetEpoch`].

use crate::log_ends::{self, LOOKUP_TIMEOUT};
use crate::{Groups, call, check};
use std::collections::HashMap;
use std::time::Duration;
use thalweg_cluster_logs::Logs;
use thalweg_cluster_logs::caller::{Caller, Protocol};
use thalweg_cluster_logs::logs::{
    FoundOffset, Isolation, PartitionRef, ReadPosition, ReadRequest, ReadSource,
};
use thalweg_group_rules::{OffsetEpoch, latest_record_epoch};
use thalweg_proto::{ApiError, Detail, v1};
use thalweg_types::group::GroupId;
use thalweg_types::{LeaderEpoch, Offset, PartitionId};
use tokio::time::{Instant, timeout};

/// Gives an epoch to each of these offsets that has none. Each comes with the end of its log, if the leader has
/// answered.
///
/// The leader's epoch counts, because this broker's metadata can be older than the records that the client has read.
/// If neither a leader nor a controller answers, the coordinator adds the epoch later.
pub async fn add_missing(
    groups: &Groups,
    caller: &Caller,
    offsets: Vec<(&mut v1::OffsetToCommit, Option<FoundOffset>)>,
) {
    let mut unanswered = Vec::new();
    for (offset, end) in offsets.into_iter().filter(|(offset, _)| offset.leader_epoch.is_none()) {
        match end {
            Some(end) => set_inferred(offset, infer(Offset(offset.offset), end, caller.protocol)),
            None => unanswered.push(offset),
        }
    }
    if unanswered.is_empty()
        || timeout(LOOKUP_TIMEOUT, groups.local.wait_for_current_metadata()).await != Ok(true)
    {
        return;
    }
    for offset in unanswered {
        if let Some(epoch) = known_epoch(groups, &offset.topic, offset.partition) {
            set_inferred(offset, epoch);
        }
    }
}

/// The latest epoch that a record of the partition can have, according to this broker's metadata.
pub fn known_epoch(groups: &Groups, topic: &str, partition: i32) -> Option<LeaderEpoch> {
    let image = groups.context.metadata.image();
    latest_record_epoch(image.topic(topic)?, PartitionId(partition))
}

/// The epoch for an offset in a log with this end.
///
/// An offset beyond the end cannot have been read from the present leader. It belongs to an earlier epoch, whose
/// records are lost. Kafka's clients may commit any offset, and expect to get it back.
fn infer(offset: Offset, end: FoundOffset, protocol: Protocol) -> LeaderEpoch {
    let is_lost = protocol != Protocol::Kafka && log_ends::check(offset, &end).is_err();
    LeaderEpoch((end.leader_epoch.get() - i32::from(is_lost)).max(0))
}

fn set_inferred(offset: &mut v1::OffsetToCommit, epoch: LeaderEpoch) {
    offset.leader_epoch = Some(OffsetEpoch::Inferred(epoch).encode().get());
}

/// Moves offsets that a Kafka client has fetched back to where the log parts from the records that the group has
/// read. The client cannot find that place itself, because it does not see inferred epochs.
pub async fn rewind_diverged(
    groups: &Groups,
    group: &GroupId,
    offsets: &mut [v1::CommittedOffset],
) -> Result<(), ApiError> {
    let current =
        |one: &v1::CommittedOffset| known_epoch(groups, &one.topic, one.partition).unwrap_or_default();
    let may_diverge = |one: &v1::CommittedOffset| {
        one.leader_epoch.is_none() && one.offset > 0 && current(one) > LeaderEpoch(0)
    };
    let mut doubtful: HashMap<(String, i32), &mut v1::CommittedOffset> = HashMap::new();
    for one in offsets.iter_mut().filter(|one| may_diverge(one)) {
        doubtful.insert((one.topic.clone(), one.partition), one);
    }
    if doubtful.is_empty() {
        return Ok(());
    }
    // Unlike the client, the broker itself gets the inferred epochs.
    let broker = Caller::of_broker(groups.local.until(None));
    let request = v1::FetchOffsetsRequest { group_id: group.to_string(), ..Default::default() };
    let (stored, _charge) = call::fetch_offsets(groups, &broker, group, request).await?;
    let position = |one: v1::CommittedOffset| {
        let is_unchanged = doubtful.get(&(one.topic.clone(), one.partition))?.offset == one.offset;
        if is_unchanged { in_earlier_epoch(groups, &one) } else { None }
    };
    let positions = Vec::from_iter(stored.offsets.into_iter().filter_map(position));
    for part in positions.chunks(check::MAX_PARTITIONS) {
        for (at, parted_at) in find_replaced(groups, part.to_vec()).await {
            if let Some(one) = doubtful.get_mut(&at) {
                one.offset = parted_at.get();
            }
        }
    }
    Ok(())
}

/// The offsets at which a group really continues, for those of its stored offsets whose records an unclean election
/// has removed. A partition has an error if its leader cannot tell.
pub async fn find_diverged(
    groups: &Groups,
    stored: &[v1::CommittedOffset],
    until: Instant,
) -> Result<HashMap<(String, i32), Result<Offset, ApiError>>, ApiError> {
    let positions = Vec::from_iter(stored.iter().filter_map(|one| in_earlier_epoch(groups, one)));
    let mut diverged = HashMap::new();
    for part in positions.chunks(check::MAX_PARTITIONS) {
        for read in groups.logs.read(probe(part.to_vec(), until)).await?.partitions {
            let Err(error) = read.result else { continue };
            let offset = match error.detail {
                Some(Detail::OffsetRange { parted_at: Some(parted_at), .. }) => Ok(parted_at),
                // Retention has deleted the records before the offset.
                Some(Detail::OffsetRange { .. }) => continue,
                _ => Err(error),
            };
            diverged.insert((read.topic, read.index.get()), offset);
        }
    }
    Ok(diverged)
}

/// The position of a stored offset, if its partition has had another leader since.
fn in_earlier_epoch(groups: &Groups, stored: &v1::CommittedOffset) -> Option<ReadPosition> {
    let last_epoch = LeaderEpoch(stored.leader_epoch?);
    let is_earlier = last_epoch < known_epoch(groups, &stored.topic, stored.partition)?;
    is_earlier.then(|| ReadPosition {
        partition: PartitionRef::named(&stored.topic, PartitionId(stored.partition)),
        offset: Offset(stored.offset),
        last_epoch: Some(last_epoch),
        max_bytes: Some(1),
    })
}

/// A read that only lets the leaders check these positions.
fn probe(partitions: Vec<ReadPosition>, until: Instant) -> ReadRequest {
    ReadRequest {
        partitions,
        isolation: Isolation::ReadUncommitted,
        source: ReadSource::Leader,
        with_redriven_jobs: false,
        min_bytes: 0,
        max_bytes: 1,
        max_wait: Duration::ZERO,
        deadline: Some(until),
    }
}

/// The partitions in which other records have replaced lost ones before the position, each with the first of them.
/// Omits partitions whose leader does not answer.
async fn find_replaced(groups: &Groups, partitions: Vec<ReadPosition>) -> Vec<((String, i32), Offset)> {
    let request = probe(partitions, Instant::now() + LOOKUP_TIMEOUT);
    let reads = groups.logs.read(request).await.map(|response| response.partitions).unwrap_or_default();
    let replaced = reads.into_iter().filter_map(|read| match read.result.err()?.detail? {
        Detail::OffsetRange { parted_at: Some(parted_at), high_watermark, .. }
            if parted_at < high_watermark =>
        {
            Some(((read.topic, read.index.get()), parted_at))
        }
        _ => None,
    });
    replaced.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_beyond_the_end_belongs_to_an_earlier_epoch() {
        let epoch_of = |offset, epoch, protocol| {
            let end = FoundOffset {
                offset: Some(Offset(10)),
                acknowledged_end: None,
                log_start: None,
                leader_epoch: LeaderEpoch(epoch),
            };
            infer(Offset(offset), end, protocol).get()
        };
        assert_eq!([0, 10, 11].map(|offset| epoch_of(offset, 3, Protocol::Grpc)), [3, 3, 2]);
        assert_eq!(epoch_of(11, 0, Protocol::Grpc), 0);
        assert_eq!(epoch_of(11, 3, Protocol::Kafka), 3);
    }
}
