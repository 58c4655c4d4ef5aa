//! Moves partitions whose leader cannot serve them to other replicas.

use super::unexpected;
use crate::quorum::Quorum;
use crate::reports::Reports;
use thalweg_metadata::command::{BrokerRef, HandOver, HandOverPartitions, PartitionState};
use thalweg_metadata::successors::{BrokerReports, successors};
use thalweg_metadata::{Command, MetadataImage, Response};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as wire;
use thalweg_types::limits::{MAX_PARTITION_CHANGES, MAX_REPLICATION_FACTOR};
use thalweg_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, PartitionId, Refusal, TopicId};

/// Finds replicas that could lead, and proposes the change. If no replica can take over a partition, no
/// command is proposed for it. Its leader asks again.
pub async fn hand_over(
    quorum: &Quorum,
    reports: &Reports,
    request: wire::HandOverPartitionsRequest,
) -> Result<wire::HandOverPartitionsResponse, ApiError> {
    let count = request.partitions.len();
    if !(1..=MAX_PARTITION_CHANGES).contains(&count) {
        let message = format!("a request names 1 to {MAX_PARTITION_CHANGES} partitions, not {count}");
        return Err(ApiError::invalid("partitions", message));
    }
    let broker = BrokerRef { id: BrokerId(request.broker_id), epoch: BrokerEpoch(request.broker_epoch) };
    let image = quorum.published().image();
    let reports = reports.of(&image);
    let asked = request.partitions.into_iter().map(|one| with_successors(&image, &reports, broker.id, one));
    let asked = asked.collect::<Result<Vec<_>, _>>()?;
    let has_successor = |one: &&HandOver| !one.successors.is_empty();
    let partitions: Vec<_> = asked.iter().filter(has_successor).cloned().collect();
    let (metadata_version, outcomes) = if partitions.is_empty() {
        (0, Vec::new())
    } else {
        let command = Command::HandOverPartitions(HandOverPartitions { broker, partitions });
        match quorum.propose(&command).await? {
            (version, Response::Partitions(outcomes)) => (version.get(), outcomes),
            _ => return Err(unexpected("a hand-over")),
        }
    };
    let mut outcomes = outcomes.into_iter();
    let nobody = || {
        let message = "no other replica can serve the partition now";
        Err(Refusal::new(ErrorCode::LeaderNotAvailable, message))
    };
    let outcome = |one: &HandOver| match one.successors.is_empty() {
        true => nobody(),
        false => outcomes.next().unwrap_or_else(nobody),
    };
    let results = asked.iter().map(outcome).map(partition_result).collect();
    Ok(wire::HandOverPartitionsResponse { results, metadata_version })
}

fn with_successors(
    image: &MetadataImage,
    reports: &BrokerReports,
    leader: BrokerId,
    asked: wire::HandOverPartition,
) -> Result<HandOver, ApiError> {
    let topic_id = <[u8; 16]>::try_from(&asked.topic_id[..])
        .map_err(|_| ApiError::invalid("topic_id", "a topic's id has 16 bytes"))?;
    let (topic_id, id) = (TopicId(topic_id), PartitionId(asked.partition));
    let leader_epoch = LeaderEpoch(asked.leader_epoch);
    let fit: Vec<_> = asked.fit_followers.into_iter().take(MAX_REPLICATION_FACTOR).map(BrokerId).collect();
    let partition = image.topic_by_id(topic_id).and_then(|topic| topic.partition(id));
    // If the partition has another leader by now, the request is outdated.
    let partition = partition.filter(|now| (now.leader, now.leader_epoch) == (leader, leader_epoch));
    Ok(HandOver {
        topic_id,
        partition: id,
        leader_epoch,
        damaged: asked.damaged,
        successors: partition.map(|now| successors(image, reports, now, &fit)).unwrap_or_default(),
    })
}

/// The result for one partition, as its leader receives it.
pub fn partition_result(result: Result<PartitionState, Refusal>) -> wire::PartitionChangeResult {
    match result {
        Ok(state) => wire::PartitionChangeResult {
            leader_epoch: state.leader_epoch.get(),
            partition_epoch: state.partition_epoch.get(),
            isr: state.isr.iter().map(|id| id.get()).collect(),
            error: None,
        },
        Err(refusal) => wire::PartitionChangeResult {
            error: Some(ApiError::from(refusal).to_proto()),
            ..Default::default()
        },
    }
}
