//! Groups for administrators: ListGroups, DescribeGroups, ConsumerGroupDescribe and DeleteGroups.

use super::consumer::uuid;
use crate::access::authorized_operations;
use crate::cluster::{OwnShare, text};
use crate::codes;
use crate::session::Call;
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use kafka_wire::consumer_protocol_assignment::TopicPartition;
use kafka_wire::delete_groups_response::DeletableGroupResult;
use kafka_wire::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_wire::list_groups_response::ListedGroup;
use kafka_wire::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerProtocolAssignment,
    ConsumerProtocolSubscription, DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, ListGroupsRequest, ListGroupsResponse,
    consumer_group_describe_response as consumers, encode_consumer_protocol_assignment,
    encode_consumer_protocol_subscription,
};
use kafka_wire_core::{ApiVersion, EncodeError, StrBytes};
use std::collections::HashSet;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::Resource;
use thalweg_types::group::{CONSUMER_PROTOCOL_TYPE, NO_TOPIC};

/// How many groups of one request are handled at the same time.
const CONCURRENT_GROUPS: usize = 16;

/// Calls `act` once for each group or transactional id. The results are in the order of the request.
pub(crate) async fn for_each<T, F: Future<Output = T>>(
    mut groups: Vec<StrBytes>,
    act: impl Fn(StrBytes) -> F,
) -> Vec<T> {
    let mut seen = HashSet::new();
    groups.retain(|group| seen.insert(group.to_string()));
    stream::iter(Vec::from_iter(groups.into_iter().map(act))).buffered(CONCURRENT_GROUPS).collect().await
}

/// Kafka's name of a state. The two protocols have different names for a rebalance.
fn state_name(state: v1::GroupState, is_classic: bool) -> StrBytes {
    StrBytes::from(match (state, is_classic) {
        (v1::GroupState::Unspecified | v1::GroupState::Empty, _) => "Empty",
        (v1::GroupState::Assigning, true) => "PreparingRebalance",
        (v1::GroupState::Assigning, false) => "Assigning",
        (v1::GroupState::Reconciling, true) => "CompletingRebalance",
        (v1::GroupState::Reconciling, false) => "Reconciling",
        (v1::GroupState::Stable, _) => "Stable",
    })
}

/// Whether Kafka's clients see a group as a classic one. A group without members has no protocol, and all
/// clients can describe a classic group.
fn is_classic(protocol_type: &str, state: v1::GroupState) -> bool {
    !protocol_type.is_empty() || state == v1::GroupState::Empty
}

fn protocol_type(of_classic_group: &str) -> StrBytes {
    text(of_classic_group).unwrap_or_else(|| CONSUMER_PROTOCOL_TYPE.into())
}

pub(crate) async fn list(call: &Call, request: ListGroupsRequest) -> ListGroupsResponse {
    let kinds = vec![v1::GroupKind::Consumer as i32, v1::GroupKind::Queue as i32];
    let answer =
        match call.operations.list_groups(v1::ListGroupsRequest { kinds, ..Default::default() }).await {
            Ok(answer) => answer,
            Err(error) => return message!(ListGroupsResponse { error_code: codes::of_group(&error) }),
        };
    let own = OwnShare::of(call).await;
    let passes = |filter: &[StrBytes], value: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value))
    };
    let groups = answer.groups.iter().filter(|group| own.has(&group.group_id)).map(|group| {
        let is_classic = is_classic(&group.protocol_type, group.state());
        let (protocol_type, group_type) = match group.kind() {
            v1::GroupKind::Queue => ("share".into(), "share"),
            _ => (protocol_type(&group.protocol_type), if is_classic { "classic" } else { "consumer" }),
        };
        message!(ListedGroup {
            group_id: group.group_id.as_str().into(),
            protocol_type,
            group_state: state_name(group.state(), is_classic),
            group_type: group_type.into(),
        })
    });
    let groups = groups.filter(|group| {
        passes(&request.states_filter, &group.group_state) && passes(&request.types_filter, &group.group_type)
    });
    message!(ListGroupsResponse { groups: groups.collect() })
}

pub(super) async fn description(call: &Call, group: &str) -> Result<v1::GroupDescription, ApiError> {
    let mut answer = call
        .operations
        .describe_groups(v1::DescribeGroupsRequest { group_ids: vec![group.to_owned()] })
        .await?;
    let result = answer.groups.pop().unwrap_or_default();
    codes::outcome(result.error.as_ref()).map(|()| result.group.unwrap_or_default())
}

/// DescribeGroups. It shows the other groups as classic groups of consumers, so that older tools see them too.
pub(crate) async fn describe(call: &Call, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let has_messages = call.header.version >= 6;
    let groups = for_each(request.groups, async |group_id| match description(call, &group_id).await {
        Ok(group) => {
            // A caller who may not see all topics does not get the members' own bytes.
            let is_hidden = |member: &v1::GroupMember| {
                group.protocol_type == CONSUMER_PROTOCOL_TYPE && member.classic_metadata.is_empty()
            };
            // During a round, the members have not agreed on a protocol.
            let has_protocol = group.protocol_type.is_empty() || group.state() == v1::GroupState::Stable;
            let member = |member: &v1::GroupMember| {
                let (metadata, assignment) = match group.protocol_type.is_empty() || is_hidden(member) {
                    true => as_consumer(member).unwrap_or_default(),
                    false => (member.classic_metadata.clone(), member.classic_assignment.clone()),
                };
                classic_member(member, (if has_protocol { metadata } else { Bytes::new() }, assignment))
            };
            message!(DescribedGroup {
                authorized_operations: authorized_operations(
                    call,
                    request.include_authorized_operations,
                    Resource::group(&group_id)
                ),
                group_id,
                group_state: state_name(group.state(), true),
                protocol_type: protocol_type(&group.protocol_type),
                protocol_data: if group.members.is_empty() || !has_protocol { "" } else { &group.assignor }
                    .into(),
                members: group.members.iter().map(member).collect(),
            })
        }
        Err(error) => {
            let is_unknown = matches!(error.code, ErrorCode::UnknownGroup | ErrorCode::WrongGroupKind);
            message!(DescribedGroup {
                group_id,
                group_state: if is_unknown { "Dead" } else { "" }.into(),
                error_code: if is_unknown && !has_messages { codes::NONE } else { codes::of_group(&error) },
                error_message: codes::message(&error).filter(|_| has_messages),
            })
        }
    });
    message!(DescribeGroupsResponse { groups: groups.await })
}

fn classic_member(
    member: &v1::GroupMember,
    (member_metadata, member_assignment): (Bytes, Bytes),
) -> DescribedGroupMember {
    message!(DescribedGroupMember {
        member_id: member.member_id.as_str().into(),
        group_instance_id: text(&member.instance_id),
        client_id: member.client_id.as_str().into(),
        client_host: host(member),
        member_metadata,
        member_assignment,
    })
}

/// A member's subscription and assignment in the encoding of classic consumers.
fn as_consumer(member: &v1::GroupMember) -> Result<(Bytes, Bytes), EncodeError> {
    let (mut subscription, mut assignment, version) = (BytesMut::new(), BytesMut::new(), ApiVersion::new(0));
    encode_consumer_protocol_subscription(
        &mut subscription,
        &message!(ConsumerProtocolSubscription { topics: topic_names(member) }),
        version,
    )?;
    let assigned = member.assigned.iter().map(|topic| {
        message!(TopicPartition { topic: topic.topic.as_str().into(), partitions: topic.partitions.clone() })
    });
    encode_consumer_protocol_assignment(
        &mut assignment,
        &message!(ConsumerProtocolAssignment { assigned_partitions: assigned.collect() }),
        version,
    )?;
    Ok((subscription.freeze(), assignment.freeze()))
}

fn topic_names(member: &v1::GroupMember) -> Vec<StrBytes> {
    member.subscription.iter().flat_map(|wanted| &wanted.topics).map(|name| name.as_str().into()).collect()
}

/// A member's address, as Java prints it.
fn host(member: &v1::GroupMember) -> StrBytes {
    format!("/{}", member.host).into()
}

/// ConsumerGroupDescribe. For a classic group it answers that there is none, and the client uses DescribeGroups.
pub(crate) async fn describe_consumers(
    call: &Call,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let groups = for_each(request.group_ids, async |group_id| {
        let found = description(call, &group_id).await.and_then(|group| {
            match is_classic(&group.protocol_type, group.state()) {
                true => Err(ApiError::new(
                    ErrorCode::UnknownGroup,
                    "the group does not use the protocol \"consumer\"",
                )),
                false => Ok(group),
            }
        });
        let (error_code, error_message) = codes::of(&found, codes::of_group);
        let Ok(group) = found else {
            return message!(consumers::DescribedGroup { group_id, error_code, error_message });
        };
        message!(consumers::DescribedGroup {
            authorized_operations: authorized_operations(
                call,
                request.include_authorized_operations,
                Resource::group(&group_id)
            ),
            group_id,
            group_state: state_name(group.state(), false),
            group_epoch: group.group_epoch,
            assignment_epoch: group.assignment_epoch,
            members: group.members.iter().map(consumer).collect(),
            assignor_name: group.assignor.into(),
        })
    });
    message!(ConsumerGroupDescribeResponse { groups: groups.await })
}

fn consumer(member: &v1::GroupMember) -> consumers::Member {
    let assignment = |topics: &[v1::TopicPartitions]| {
        let topics = topics.iter().map(|topic| {
            message!(consumers::TopicPartitions {
                topic_id: uuid(&topic.topic_id),
                topic_name: topic.topic.as_str().into(),
                partitions: topic.partitions.clone()
            })
        });
        message!(consumers::Assignment { topic_partitions: topics.collect() })
    };
    let pattern = member.subscription.as_ref().map(|wanted| &*wanted.pattern);
    message!(consumers::Member {
        member_id: member.member_id.as_str().into(),
        instance_id: text(&member.instance_id),
        rack_id: member.subscription.as_ref().and_then(|wanted| text(&wanted.rack)),
        member_epoch: member.member_epoch,
        client_id: member.client_id.as_str().into(),
        client_host: host(member),
        subscribed_topic_names: topic_names(member),
        subscribed_topic_regex: Some(
            pattern.filter(|pattern| *pattern != NO_TOPIC).unwrap_or_default().into()
        ),
        assignment: assignment(&member.assigned),
        target_assignment: assignment(&member.target),
        // 0 stands for the classic protocol.
        member_type: member.classic_metadata.is_empty().into(),
    })
}

pub(crate) async fn delete(call: &Call, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let results = for_each(request.groups_names, async |group_id| {
        let deleted = call
            .operations
            .delete_groups(v1::DeleteGroupsRequest { group_ids: vec![group_id.to_string()] })
            .await;
        let (error_code, error_message) = codes::of(&deleted, codes::of_group);
        message!(DeletableGroupResult { group_id, error_code, error_message })
    });
    message!(DeleteGroupsResponse { results: results.await })
}
