//! Where replicas are, and which one leads: reassignments, elections and data directories.

use crate::cluster::{look_up, text};
use crate::codes;
use crate::offsets::ByPartition;
use crate::operations::LogDirectory;
use crate::session::Call;
use kafka_wire::alter_partition_reassignments_request::ReassignablePartition;
use kafka_wire::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_wire::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_wire::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_wire::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_wire::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_wire::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse, DescribeLogDirsRequest, DescribeLogDirsResponse, ElectLeadersRequest,
    ElectLeadersResponse, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode as E;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::limits::MAX_ELECTIONS;

/// Partitions by their topics and numbers.
type Partitions = BTreeMap<(String, i32), v1::Partition>;

/// The partitions of these topics, or of all, for a caller who wants to change them.
async fn to_change(call: &Call, names: Option<Vec<String>>) -> Result<Partitions, ApiError> {
    call.operations.check(Operation::Operate, Resource::CLUSTER)?;
    let topics = look_up(call, names.as_deref()).await?.topics.into_iter().filter_map(|one| one.topic);
    let partitions = topics.flat_map(|topic| {
        topic
            .partitions
            .into_iter()
            .map(move |partition| ((topic.name.clone(), partition.partition), partition))
    });
    Ok(partitions.collect())
}

pub(crate) async fn reassign(
    call: &Call,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let allow_replication_factor_change = request.allow_replication_factor_change;
    let names = request.topics.iter().map(|topic| topic.name.to_string());
    let present = to_change(call, Some(names.filter(|_| !allow_replication_factor_change).collect())).await;
    let (error_code, error_message) = codes::of(&present, codes::of_cluster);
    let mut response = message!(AlterPartitionReassignmentsResponse {
        allow_replication_factor_change,
        error_code,
        error_message
    });
    let Ok(present) = present else { return response };
    let refusal = |topic: &str, wanted: &ReassignablePartition| {
        let count = wanted.replicas.as_ref()?.len();
        let before = present.get(&(topic.to_owned(), wanted.partition_index));
        match before.map(|one| one.replicas.len() - one.removing_replicas.len()) {
            // The operation would cancel a reassignment.
            _ if count == 0 => Some((codes::INVALID_REPLICA_ASSIGNMENT, text("name at least one broker"))),
            _ if allow_replication_factor_change => None,
            Some(before) if before == count => None,
            Some(_) => Some((
                codes::INVALID_REPLICATION_FACTOR,
                text("the request forbids another number of replicas"),
            )),
            None => Some((codes::UNKNOWN_TOPIC_OR_PARTITION, None)),
        }
    };
    let reassignments = request.topics.iter().flat_map(|topic| {
        let possible = topic.partitions.iter().filter(|one| refusal(&topic.name, one).is_none());
        possible.map(|one| v1::PartitionReassignment {
            topic: topic.name.to_string(),
            partition: one.partition_index,
            replicas: one.replicas.clone().unwrap_or_default(),
        })
    });
    let wanted =
        v1::ReassignPartitionsRequest { reassignments: reassignments.collect(), ..Default::default() };
    let answer = call.operations.reassign_partitions(wanted).await;
    let results = ByPartition::new(answer.map(|answer| answer.results), |one| {
        (one.topic, one.partition, one.error, ())
    });
    response.responses = Vec::from_iter(request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| {
            let (error_code, error_message) = refusal(&topic.name, one).unwrap_or_else(|| {
                codes::of(
                    &results.get(&topic.name, one.partition_index).map_err(Clone::clone),
                    of_reassignment,
                )
            });
            message!(ReassignablePartitionResponse {
                partition_index: one.partition_index,
                error_code,
                error_message
            })
        });
        message!(ReassignableTopicResponse { name: topic.name.clone(), partitions: partitions.collect() })
    }));
    response
}

fn of_reassignment(error: &ApiError) -> i16 {
    match error.code {
        E::NoReassignmentInProgress => codes::NO_REASSIGNMENT_IN_PROGRESS,
        E::InvalidTopicName => codes::UNKNOWN_TOPIC_OR_PARTITION,
        E::InvalidRequest | E::InvalidReplicationFactor | E::UnknownBroker => {
            codes::INVALID_REPLICA_ASSIGNMENT
        }
        _ => codes::of_cluster(error),
    }
}

pub(crate) async fn list_reassignments(
    call: &Call,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let wanted: Option<HashSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        topics
            .iter()
            .flat_map(|topic| topic.partition_indexes.iter().map(|index| (&*topic.name, *index)))
            .collect()
    });
    let (mut page, mut topics) = (v1::ListReassignmentsRequest::default(), BTreeMap::<String, Vec<_>>::new());
    loop {
        let answer = match call.operations.list_reassignments(page.clone()).await {
            Ok(answer) => answer,
            Err(error) => {
                let (error_code, error_message) = (codes::of_cluster(&error), codes::message(&error));
                return message!(ListPartitionReassignmentsResponse { error_code, error_message });
            }
        };
        for one in answer.reassignments {
            (page.after_topic, page.after_partition) = (one.topic.clone(), one.partition);
            if wanted.as_ref().is_none_or(|wanted| wanted.contains(&(&*one.topic, one.partition))) {
                topics.entry(one.topic).or_default().push(message!(OngoingPartitionReassignment {
                    partition_index: one.partition,
                    replicas: one.replicas,
                    adding_replicas: one.adding_replicas,
                    removing_replicas: one.removing_replicas,
                }));
            }
        }
        if !answer.truncated {
            break;
        }
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| message!(OngoingTopicReassignment { name: name.into(), partitions }));
    message!(ListPartitionReassignmentsResponse { error_message: None, topics: topics.collect() })
}

pub(crate) async fn elect_leaders(call: &Call, request: ElectLeadersRequest) -> ElectLeadersResponse {
    const PREFERRED: i8 = 0;
    const UNCLEAN: i8 = 1;
    let unclean = request.election_type == UNCLEAN;
    let named = request.topic_partitions.as_ref();
    let present = match request.election_type {
        PREFERRED | UNCLEAN => {
            to_change(call, named.map(|all| all.iter().map(|one| one.topic.to_string()).collect())).await
        }
        other => Err(ApiError::invalid("election_type", format!("{other} is not a type of election"))),
    };
    let failure = codes::of(&present, codes::of_cluster).0;
    let present = present.unwrap_or_default();
    let is_needed = |one: &v1::Partition| {
        if unclean { one.leader_id < 0 } else { one.replicas.first() != Some(&one.leader_id) }
    };
    let wanted: BTreeSet<(String, i32)> = match named {
        Some(all) => all
            .iter()
            .flat_map(|one| one.partitions.iter().map(|index| (one.topic.to_string(), *index)))
            .collect(),
        None => present.iter().filter(|(_, one)| is_needed(one)).map(|(at, _)| at.clone()).collect(),
    };
    let mut needed = Vec::new();
    let mut outcomes = HashMap::new();
    for at @ (topic, partition) in wanted.iter().filter(|at| present.get(at).is_some_and(is_needed)) {
        // A topic that the caller is denied must not fail the others.
        let checked = call.check_topic(Operation::Operate, topic);
        if checked.is_ok() {
            needed.push(v1::TopicPartition { topic: topic.clone(), partition: *partition });
        } else {
            outcomes.insert(at.clone(), codes::of(&checked, codes::of_cluster));
        }
    }
    for some in needed.chunks(MAX_ELECTIONS) {
        let answer = call
            .operations
            .elect_leaders(v1::ElectLeadersRequest { partitions: some.to_vec(), unclean })
            .await;
        let outcome = codes::of(&answer, codes::of_cluster);
        let told = answer.map_or_else(|_| some.to_vec(), |answer| answer.elected);
        outcomes.extend(told.into_iter().map(|at| ((at.topic, at.partition), outcome.clone())));
    }
    let mut topics = BTreeMap::<&str, Vec<_>>::new();
    for at in &wanted {
        let (error_code, error_message) = outcomes.remove(at).unwrap_or_else(|| match present.get(at) {
            None if failure != codes::NONE => (failure, None),
            None => (codes::UNKNOWN_TOPIC_OR_PARTITION, Some("there is no such partition".into())),
            Some(one) if !is_needed(one) => {
                (codes::ELECTION_NOT_NEEDED, Some("no election is needed".into()))
            }
            Some(_) if unclean => (codes::ELIGIBLE_LEADERS_NOT_AVAILABLE, Some("no replica can lead".into())),
            Some(_) => {
                (codes::PREFERRED_LEADER_NOT_AVAILABLE, Some("the preferred replica cannot lead".into()))
            }
        });
        topics.entry(&at.0).or_default().push(message!(PartitionResult {
            partition_id: at.1,
            error_code,
            error_message
        }));
    }
    let results = topics.into_iter().map(|(topic, partition_result)| {
        message!(ReplicaElectionResult { topic: topic.into(), partition_result })
    });
    message!(ElectLeadersResponse {
        error_code: if call.header.version >= 1 { failure } else { codes::NONE },
        replica_election_results: results.collect(),
    })
}

pub(crate) async fn describe_log_dirs(
    call: &Call,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let Ok(directories) = call.operations.log_directories().await else {
        return message!(DescribeLogDirsResponse { error_code: codes::CLUSTER_AUTHORIZATION_FAILED });
    };
    let wanted: Option<HashSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (&*topic.topic, *index))).collect()
    });
    let bytes = |bytes: Option<u64>| bytes.and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(-1);
    let describe = |directory: &LogDirectory| {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (at, size) in &directory.logs {
            let (topic, partition_index) = (at.topic.as_str(), at.partition.get());
            if wanted.as_ref().is_none_or(|wanted| wanted.contains(&(topic, partition_index))) {
                let partition = message!(DescribeLogDirsPartition {
                    partition_index,
                    partition_size: bytes(Some(*size))
                });
                topics.entry(topic).or_default().push(partition);
            }
        }
        let topics = topics
            .into_iter()
            .map(|(name, partitions)| message!(DescribeLogDirsTopic { name: name.into(), partitions }));
        message!(DescribeLogDirsResult {
            error_code: if directory.is_failed { codes::KAFKA_STORAGE_ERROR } else { codes::NONE },
            log_dir: directory.path.as_str().into(),
            topics: topics.collect(),
            total_bytes: bytes(directory.capacity_bytes),
            usable_bytes: bytes(directory.available_bytes),
        })
    };
    message!(DescribeLogDirsResponse { results: directories.iter().map(describe).collect() })
}

/// AlterReplicaLogDirs. The broker chooses the directory of each replica, so only that one is accepted.
pub(crate) async fn alter_log_dirs(
    call: &Call,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let directories = match call.operations.check(Operation::Operate, Resource::CLUSTER) {
        Ok(()) => call.operations.log_directories().await,
        Err(error) => Err(error),
    };
    let failure = codes::of(&directories, codes::of_cluster).0;
    let directories = directories.unwrap_or_default();
    let paths: HashMap<(&str, i32), &str> = HashMap::from_iter(directories.iter().flat_map(|directory| {
        directory.logs.iter().map(|(at, _)| ((at.topic.as_str(), at.partition.get()), &*directory.path))
    }));
    let results =
        request.dirs.iter().flat_map(|wanted| wanted.topics.iter().map(move |topic| (&*wanted.path, topic)));
    let results = results.map(|(path, topic)| {
        let partitions = topic.partitions.iter().map(|index| {
            let error_code = match paths.get(&(&*topic.name, *index)) {
                _ if failure != codes::NONE => failure,
                _ if directories.iter().all(|one| one.path != path) => codes::LOG_DIR_NOT_FOUND,
                None => codes::UNKNOWN_TOPIC_OR_PARTITION,
                Some(present) if *present == path => codes::NONE,
                Some(_) => codes::POLICY_VIOLATION,
            };
            message!(AlterReplicaLogDirPartitionResult { partition_index: *index, error_code })
        });
        message!(AlterReplicaLogDirTopicResult {
            topic_name: topic.name.clone(),
            partitions: partitions.collect()
        })
    });
    message!(AlterReplicaLogDirsResponse { results: results.collect() })
}
