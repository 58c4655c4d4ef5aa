//! The members of the cluster: DescribeQuorum, AddRaftVoter, RemoveRaftVoter and UnregisterBroker.

use crate::cluster::text;
use crate::codes;
use crate::operations::Quorum;
use crate::session::Call;
use kafka_wire::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use kafka_wire::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeQuorumRequest, DescribeQuorumResponse,
    RemoveRaftVoterRequest, RemoveRaftVoterResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use kafka_wire_core::StrBytes;
use thalweg_proto::v1;
use thalweg_types::Endpoint;

/// Kafka's name of the log of its controllers.
pub(crate) const METADATA_TOPIC: &str = "__cluster_metadata";

/// Describes the controllers' Raft group. An entry's index is one more than its offset would be, so the index of the last
/// entry is the end offset.
pub(crate) async fn describe(call: &Call, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let Quorum { state: quorum, at, endpoints } = match call.operations.describe_quorum().await {
        Ok(quorum) => quorum,
        Err(error) => {
            let (error_code, error_message) = (codes::of_cluster(&error), codes::message(&error));
            return message!(DescribeQuorumResponse { error_code, error_message });
        }
    };
    let id = |id: u64| id.try_into().unwrap_or(-1);
    let offset = |index: u64| index.try_into().unwrap_or(-1);
    let replica = |node: &u64| {
        let last = quorum.last_indexes.get(node).copied();
        // The leader knows only whether a controller has answered in the last seconds.
        let answers = last.is_some() && !quorum.silent_voters.contains(node);
        let now_if = |holds| if holds { at.as_millis() } else { -1 };
        message!(ReplicaState {
            replica_id: id(*node),
            log_end_offset: last.map_or(-1, offset),
            last_fetch_timestamp: now_if(answers),
            last_caught_up_timestamp: now_if(answers && last >= Some(quorum.commit_index)),
        })
    };
    let partition = |topic: &str, partition_index| match (topic, partition_index) {
        (METADATA_TOPIC, 0) if quorum.last_indexes.is_empty() => {
            message!(PartitionData { error_code: codes::NOT_LEADER_OR_FOLLOWER, leader_id: -1 })
        }
        (METADATA_TOPIC, 0) => message!(PartitionData {
            leader_id: id(quorum.leader_id),
            leader_epoch: id(quorum.term),
            high_watermark: offset(quorum.commit_index),
            current_voters: quorum.voters.iter().map(replica).collect(),
            observers: quorum.learners.iter().map(replica).collect(),
        }),
        _ => message!(PartitionData { partition_index, error_code: codes::UNKNOWN_TOPIC_OR_PARTITION }),
    };
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| partition(&topic.topic_name, one.partition_index));
        message!(TopicData { topic_name: topic.topic_name.clone(), partitions: partitions.collect() })
    });
    let has_log = request.topics.iter().any(|topic| &*topic.topic_name == METADATA_TOPIC);
    let has_nodes = has_log && call.header.version >= 2;
    let nodes = endpoints.into_iter().filter(|_| has_nodes).map(|(node, Endpoint { host, port })| {
        let listener = message!(Listener { name: "CONTROLLER".into(), host: host.into(), port });
        message!(Node { node_id: id(node), listeners: vec![listener] })
    });
    message!(DescribeQuorumResponse { topics: topics.collect(), nodes: nodes.collect() })
}

/// The id of the controller that a request names, or the code and the text that refuse it.
fn controller(
    call: &Call,
    cluster_id: Option<&StrBytes>,
    voter_id: i32,
) -> Result<u64, (i16, Option<StrBytes>)> {
    if cluster_id.is_some_and(|id| id.as_str() != &*call.settings.cluster_id.0) {
        return Err((codes::INCONSISTENT_CLUSTER_ID, text("the cluster has another id")));
    }
    voter_id.try_into().map_err(|_| (codes::INVALID_REQUEST, text("the id of a controller is positive")))
}

pub(crate) async fn add_voter(call: &Call, request: AddRaftVoterRequest) -> AddRaftVoterResponse {
    let endpoint =
        request.listeners.first().map(|at| Endpoint { host: at.host.to_string(), port: at.port }.to_string());
    let (error_code, error_message) = match controller(call, request.cluster_id.as_ref(), request.voter_id) {
        Ok(node_id) => {
            let wanted = v1::AddVoterRequest { node_id, endpoint: endpoint.unwrap_or_default() };
            codes::of(&call.operations.add_voter(wanted).await, codes::of_cluster)
        }
        Err(refusal) => refusal,
    };
    message!(AddRaftVoterResponse { error_code, error_message })
}

pub(crate) async fn remove_voter(call: &Call, request: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
    let (error_code, error_message) = match controller(call, request.cluster_id.as_ref(), request.voter_id) {
        Ok(node_id) => codes::of(
            &call.operations.remove_voter(v1::RemoveVoterRequest { node_id }).await,
            codes::of_cluster,
        ),
        Err(refusal) => refusal,
    };
    message!(RemoveRaftVoterResponse { error_code, error_message })
}

pub(crate) async fn unregister_broker(
    call: &Call,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let removed =
        call.operations.unregister_broker(v1::UnregisterBrokerRequest { broker_id: request.broker_id }).await;
    let (error_code, error_message) = codes::of(&removed, codes::of_cluster);
    message!(UnregisterBrokerResponse { error_code, error_message })
}
