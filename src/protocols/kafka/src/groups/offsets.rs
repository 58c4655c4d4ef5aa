//! The committed offsets of groups: OffsetCommit, OffsetFetch and OffsetDelete.

use super::describe::description;
use super::or_empty;
use crate::cluster::{is_unknown, look_up};
use crate::codes;
use crate::fetch::known_epoch;
use crate::names::{id_of, name_of};
use crate::offsets::{Admitted, ByPartition};
use crate::session::Call;
use kafka_wire::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_wire::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_wire::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_wire::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_wire::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};
use kafka_wire_core::Uuid;
use std::collections::{BTreeMap, HashSet};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

/// From this version of OffsetCommit and OffsetFetch on, requests and responses name topics by their ids.
const BY_ID: i16 = 10;
/// The most partitions that one operation may name.
const MAX_PARTITIONS: usize = 10_000;

/// Names partitions for an operation.
fn named<'a>(
    admitted: &Admitted<'_>,
    topics: impl Iterator<Item = (&'a str, Vec<i32>)>,
) -> Vec<v1::TopicPartitions> {
    let possible = topics.map(|(topic, mut partitions)| {
        partitions.retain(|partition| admitted.has(topic, *partition));
        v1::TopicPartitions { topic: topic.to_owned(), partitions, ..Default::default() }
    });
    // A topic without partitions would stand for all of them.
    possible.filter(|topic| !topic.partitions.is_empty()).collect()
}

pub(crate) async fn commit_offsets(call: &Call, mut request: OffsetCommitRequest) -> OffsetCommitResponse {
    let by_id = call.header.version >= BY_ID;
    for topic in request.topics.iter_mut().filter(|_| by_id) {
        topic.name = name_of(&*call.operations, topic.topic_id).await;
    }
    let refusal = call.operations.check(Operation::Read, Resource::group(&request.group_id)).err();
    let admitted = Admitted::new(call, Operation::Read, request.topics.iter().map(|topic| &*topic.name));
    let offsets = request.topics.iter().flat_map(|topic| {
        let possible = topic.partitions.iter().filter(|one| admitted.has(&topic.name, one.partition_index));
        possible.map(|one| v1::OffsetToCommit {
            topic: topic.name.to_string(),
            partition: one.partition_index,
            // The name may belong to another topic by the time the coordinator gets the offset.
            topic_id: if by_id { topic.topic_id.as_bytes().to_vec().into() } else { Default::default() },
            offset: one.committed_offset,
            leader_epoch: known_epoch(one.committed_leader_epoch),
            metadata: or_empty(one.committed_metadata.as_ref()),
        })
    });
    // A client that has left its group may still send its id.
    let is_member = request.generation_id_or_member_epoch >= 0;
    let lacks_id = is_member && request.member_id.is_empty();
    let answer = call.operations.commit_offsets(v1::CommitOffsetsRequest {
        group_id: request.group_id.to_string(),
        member_id: or_empty(is_member.then_some(&request.member_id)),
        member_epoch: request.generation_id_or_member_epoch,
        instance_id: or_empty(request.group_instance_id.as_ref().filter(|_| is_member)),
        offsets: offsets.collect(),
        ..Default::default()
    });
    let answer = match lacks_id {
        true => {
            Err(ApiError::new(ErrorCode::UnknownMember, "a commit with a generation needs the member's id"))
        }
        false => answer.await,
    };
    let results = ByPartition::new(answer.map(|answer| answer.results), |result| {
        (result.topic, result.partition, result.error, ())
    });
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| {
            let refusal = refusal
                .as_ref()
                .map(codes::of_group)
                .or((by_id && topic.name.is_empty()).then_some(codes::UNKNOWN_TOPIC_ID))
                .or_else(|| admitted.refusal(&topic.name, one.partition_index));
            let error_code = refusal.unwrap_or_else(|| match results.get(&topic.name, one.partition_index) {
                Ok(Some(())) => codes::NONE,
                Ok(None) => codes::TOPIC_AUTHORIZATION_FAILED,
                Err(error) if error.code == ErrorCode::GroupNotEmpty => codes::UNKNOWN_MEMBER_ID,
                Err(error) if error.code == ErrorCode::UnknownGroup && call.header.version < 9 => {
                    codes::ILLEGAL_GENERATION
                }
                Err(error) => codes::of_group(error),
            });
            message!(OffsetCommitResponsePartition { partition_index: one.partition_index, error_code })
        });
        message!(OffsetCommitResponseTopic {
            partitions: partitions.collect(),
            name: topic.name.clone(),
            topic_id: topic.topic_id
        })
    });
    message!(OffsetCommitResponse { topics: topics.collect() })
}

pub(crate) async fn fetch_offsets(call: &Call, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let version = call.header.version;
    if version >= 8 {
        let (mut groups, mut seen) = (Vec::new(), HashSet::new());
        for group in request.groups.into_iter().filter(|group| seen.insert(group.group_id.to_string())) {
            groups.push(match version >= BY_ID {
                true => of_group_by_id(call, group, request.require_stable).await,
                false => of_group(call, group, request.require_stable).await,
            });
        }
        return message!(OffsetFetchResponse { groups });
    }
    // Earlier versions have the same fields for one group, in other types.
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter();
        topics
            .map(|topic| {
                message!(OffsetFetchRequestTopics {
                    name: topic.name,
                    partition_indexes: topic.partition_indexes
                })
            })
            .collect()
    });
    let group = of_group(
        call,
        message!(OffsetFetchRequestGroup { group_id: request.group_id, topics }),
        request.require_stable,
    )
    .await;
    let topics = group.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|one| {
            message!(OffsetFetchResponsePartition {
                partition_index: one.partition_index,
                committed_offset: one.committed_offset,
                committed_leader_epoch: one.committed_leader_epoch,
                metadata: one.metadata,
                error_code: one.error_code,
            })
        });
        message!(OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() })
    });
    message!(OffsetFetchResponse { topics: topics.collect(), error_code: group.error_code })
}

/// Like [`of_group`], for a request that names topics by their ids.
async fn of_group_by_id(
    call: &Call,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let mut unknown = Vec::new();
    if let Some(topics) = &mut group.topics {
        for topic in &mut *topics {
            topic.name = name_of(&*call.operations, topic.topic_id).await;
        }
        unknown.extend(topics.extract_if(.., |topic| topic.name.is_empty()));
    }
    let mut answer = of_group(call, group, require_stable).await;
    for topic in answer.topics.iter_mut().filter(|topic| topic.topic_id.is_zero()) {
        topic.topic_id = id_of(call, &topic.name).await;
    }
    answer.topics.retain(|topic| !topic.topic_id.is_zero());
    let unknown = unknown.into_iter().filter(|_| answer.error_code == codes::NONE).map(|topic| {
        let partitions = topic.partition_indexes.into_iter().map(|partition_index| {
            message!(OffsetFetchResponsePartitions {
                partition_index,
                committed_offset: -1,
                error_code: codes::UNKNOWN_TOPIC_ID
            })
        });
        message!(OffsetFetchResponseTopics { topic_id: topic.topic_id, partitions: partitions.collect() })
    });
    answer.topics.extend(unknown);
    answer
}

/// The offsets of one group. Each partition that the request names is in the answer, with -1 if it has none.
async fn of_group(
    call: &Call,
    group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let admitted =
        Admitted::new(call, Operation::Describe, group.topics.iter().flatten().map(|topic| &*topic.name));
    let wanted = group.topics.as_ref().map(|topics| {
        named(&admitted, topics.iter().map(|topic| (&*topic.name, topic.partition_indexes.clone())))
    });
    let count = wanted.iter().flatten().map(|topic| topic.partitions.len()).sum::<usize>();
    let fetch = |require_stable| {
        call.operations.fetch_offsets(v1::FetchOffsetsRequest {
            group_id: group.group_id.to_string(),
            member_id: or_empty(group.member_id.as_ref().filter(|_| group.member_epoch >= 0)),
            member_epoch: group.member_epoch,
            // Without topics, the answer has all offsets.
            topics: wanted.clone().filter(|_| count <= MAX_PARTITIONS).unwrap_or_default(),
            require_stable: Some(require_stable),
        })
    };
    let mut answer = fetch(require_stable).await;
    let is_unstable = answer.as_ref().is_err_and(|error| error.code == ErrorCode::UnstableOffsets);
    if is_unstable {
        // This tells the partitions. All of them get the error, and the client asks again.
        answer = fetch(false).await;
    }
    let (error_code, _) = codes::of(&answer, codes::of_group);
    // Version 1 has no code for the whole group.
    if error_code != codes::NONE && call.header.version > 1 {
        return message!(OffsetFetchResponseGroup { group_id: group.group_id.clone(), error_code });
    }
    let of_partitions = if is_unstable { codes::UNSTABLE_OFFSET_COMMIT } else { error_code };
    let offsets = answer.unwrap_or_default().offsets;
    let mut found: BTreeMap<&str, BTreeMap<i32, Option<&v1::CommittedOffset>>> = BTreeMap::new();
    for topic in group.topics.iter().flatten() {
        found
            .entry(&topic.name)
            .or_default()
            .extend(topic.partition_indexes.iter().map(|index| (*index, None)));
    }
    for offset in &offsets {
        let is_named = found.get(&*offset.topic).is_some_and(|topic| topic.contains_key(&offset.partition));
        if is_named || group.topics.is_none() {
            found
                .entry(&offset.topic)
                .or_default()
                .insert(offset.partition, (!is_unstable).then_some(offset));
        }
    }
    let partition = |topic: &str, (partition_index, offset): (i32, Option<&v1::CommittedOffset>)| {
        // Kafka answers for a partition that does not exist that it has no offset.
        let denied = admitted
            .refusal(topic, partition_index)
            .filter(|code| *code == codes::TOPIC_AUTHORIZATION_FAILED);
        message!(OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: offset.map_or(-1, |offset| offset.offset),
            committed_leader_epoch: offset.and_then(|offset| offset.leader_epoch).unwrap_or(-1),
            metadata: Some(offset.map_or("", |offset| &offset.metadata).into()),
            error_code: denied.filter(|_| error_code == codes::NONE).unwrap_or(of_partitions),
        })
    };
    let ids = BTreeMap::from_iter(group.topics.iter().flatten().map(|topic| (&*topic.name, topic.topic_id)));
    let topics = found.into_iter().map(|(name, offsets)| {
        message!(OffsetFetchResponseTopics {
            name: name.into(),
            topic_id: ids.get(name).copied().unwrap_or(Uuid::ZERO),
            partitions: offsets.into_iter().map(|one| partition(name, one)).collect()
        })
    });
    message!(OffsetFetchResponseGroup {
        topics: topics.collect(),
        group_id: group.group_id.clone(),
        error_code
    })
}

pub(crate) async fn delete_offsets(call: &Call, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let wanted = request
        .topics
        .iter()
        .map(|topic| (&*topic.name, topic.partitions.iter().map(|one| one.partition_index).collect()));
    let admitted = Admitted::new(call, Operation::Read, request.topics.iter().map(|topic| &*topic.name));
    let (group_id, topics) = (request.group_id.to_string(), named(&admitted, wanted));
    let names = Vec::from_iter(topics.iter().map(|one| one.topic.clone()));
    let deleted = match call.operations.check(Operation::Delete, Resource::group(&group_id)) {
        Err(error) => Err(error),
        Ok(()) if topics.is_empty() => description(call, &group_id).await.map(|_| Vec::new()),
        Ok(()) => call
            .operations
            .delete_offsets(v1::DeleteOffsetsRequest { group_id, topics })
            .await
            .map(|answer| answer.results),
    };
    // The error of a single partition is that of the whole operation.
    let (error_code, _) = codes::of(&deleted, codes::of_group);
    if !matches!(error_code, codes::NONE | codes::GROUP_SUBSCRIBED_TO_TOPIC) {
        return message!(OffsetDeleteResponse { error_code });
    }
    let found = look_up(call, Some(&names)).await.unwrap_or_default().topics;
    let missing: HashSet<&str> = found.iter().filter(|one| is_unknown(one)).map(|one| &*one.name).collect();
    let results = ByPartition::new(deleted, |result| (result.topic, result.partition, result.error, ()));
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| {
            let partition_index = one.partition_index;
            let unknown = missing.contains(&*topic.name).then_some(codes::UNKNOWN_TOPIC_OR_PARTITION);
            let error_code =
                admitted.refusal(&topic.name, partition_index).or(unknown).unwrap_or_else(|| {
                    results.get(&topic.name, partition_index).map_or_else(codes::of_group, |_| codes::NONE)
                });
            message!(OffsetDeleteResponsePartition { partition_index, error_code })
        });
        message!(OffsetDeleteResponseTopic { partitions: partitions.collect(), name: topic.name.clone() })
    });
    message!(OffsetDeleteResponse { topics: topics.collect() })
}
