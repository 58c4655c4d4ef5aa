//! The classic protocol of groups: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use super::{client_id, new_member_id, or_empty};
use crate::cluster::text;
use crate::codes;
use crate::session::Call;
use futures_util::{StreamExt, stream};
use kafka_wire::join_group_response::JoinGroupResponseMember;
use kafka_wire::leave_group_response::MemberResponse;
use kafka_wire::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_wire_core::StrBytes;
use thalweg_proto::internal::v1::classic_call::Step;
use thalweg_proto::internal::v1::{self as internal, ClassicRefusal as Refusal, ClassicReply, NamedBytes};

/// How many members of one LeaveGroup are removed at the same time.
const CONCURRENT_LEAVES: usize = 64;

/// Who takes a step: the group, the member's id and its instance id.
type Who<'a> = (&'a StrBytes, &'a StrBytes, Option<&'a StrBytes>);

/// Takes a step at the coordinator. Returns the error code and the reply.
async fn take(
    call: &Call,
    (group, member, instance): Who<'_>,
    generation: i32,
    step: Step,
) -> (i16, ClassicReply) {
    let is_join = matches!(step, Step::Join(_));
    let reply = call.operations.classic_group(internal::ClassicCall {
        group_id: group.to_string(),
        member_id: member.to_string(),
        instance_id: or_empty(instance),
        generation,
        step: Some(step),
    });
    let reply = match reply.await {
        Ok(reply) => reply,
        // SyncGroup and Heartbeat do not allow the code for a coordinator that loads.
        Err(error) if codes::of_group(&error) == codes::COORDINATOR_LOAD_IN_PROGRESS => {
            return (codes::COORDINATOR_NOT_AVAILABLE, ClassicReply::default());
        }
        Err(error) if error.code == thalweg_types::ErrorCode::WrongGroupKind => {
            let code = if is_join { codes::INCONSISTENT_GROUP_PROTOCOL } else { codes::UNKNOWN_MEMBER_ID };
            return (code, ClassicReply::default());
        }
        Err(error) => return (codes::of_group(&error), ClassicReply::default()),
    };
    let code = match reply.refusal() {
        Refusal::Unspecified => codes::NONE,
        Refusal::UnknownMember => codes::UNKNOWN_MEMBER_ID,
        Refusal::IllegalGeneration => codes::ILLEGAL_GENERATION,
        Refusal::RebalanceInProgress => codes::REBALANCE_IN_PROGRESS,
        Refusal::FencedInstance => codes::FENCED_INSTANCE_ID,
        Refusal::InconsistentProtocol => codes::INCONSISTENT_GROUP_PROTOCOL,
        Refusal::MemberIdRequired => codes::MEMBER_ID_REQUIRED,
        Refusal::InvalidSessionTimeout => codes::INVALID_SESSION_TIMEOUT,
        Refusal::GroupFull => codes::GROUP_MAX_SIZE_REACHED,
        Refusal::TooLarge => codes::UNKNOWN_SERVER_ERROR,
    };
    (code, reply)
}

pub(crate) async fn join(call: &Call, request: JoinGroupRequest) -> JoinGroupResponse {
    let version = call.header.version;
    let session_timeout_ms = request.session_timeout_ms.try_into().unwrap_or(0);
    let protocols = request
        .protocols
        .into_iter()
        .map(|one| NamedBytes { name: one.name.into_string(), data: one.metadata });
    let new_member_id = new_member_id(call, request.group_instance_id.as_ref());
    let step = Step::Join(internal::ClassicJoin {
        new_member_id: new_member_id.clone(),
        confirms_member_id: version >= 4,
        can_skip_assignment: version >= 9,
        client_id: client_id(call),
        session_timeout_ms,
        // Version 0 has one timeout for both.
        rebalance_timeout_ms: request.rebalance_timeout_ms.try_into().unwrap_or(session_timeout_ms),
        protocol_type: request.protocol_type.into_string(),
        protocols: protocols.collect(),
    });
    let who = (&request.group_id, &request.member_id, request.group_instance_id.as_ref());
    let (error_code, reply) = take(call, who, -1, step).await;
    if error_code != codes::NONE {
        let member_id =
            if error_code == codes::MEMBER_ID_REQUIRED { new_member_id.into() } else { request.member_id };
        return message!(JoinGroupResponse {
            error_code,
            member_id,
            protocol_name: (version < 7).then(StrBytes::default)
        });
    }
    let members = reply.members.into_iter().map(|member| {
        message!(JoinGroupResponseMember {
            member_id: member.member_id.into(),
            group_instance_id: text(&member.instance_id),
            metadata: member.metadata,
        })
    });
    message!(JoinGroupResponse {
        generation_id: reply.generation,
        protocol_type: text(&reply.protocol_type),
        protocol_name: Some(reply.protocol.into()),
        leader: reply.leader.into(),
        skip_assignment: reply.skip_assignment,
        member_id: reply.member_id.into(),
        members: members.collect(),
    })
}

pub(crate) async fn sync(call: &Call, request: SyncGroupRequest) -> SyncGroupResponse {
    if call.header.version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return message!(SyncGroupResponse { error_code: codes::INCONSISTENT_GROUP_PROTOCOL });
    }
    let assignments = request
        .assignments
        .into_iter()
        .map(|one| NamedBytes { name: one.member_id.into_string(), data: one.assignment });
    let step = Step::Sync(internal::ClassicSync {
        protocol_type: or_empty(request.protocol_type.as_ref()),
        protocol: or_empty(request.protocol_name.as_ref()),
        assignments: assignments.collect(),
    });
    let who = (&request.group_id, &request.member_id, request.group_instance_id.as_ref());
    let (error_code, reply) = take(call, who, request.generation_id, step).await;
    message!(SyncGroupResponse {
        error_code,
        protocol_type: text(&reply.protocol_type),
        protocol_name: text(&reply.protocol),
        assignment: reply.assignment,
    })
}

pub(crate) async fn heartbeat(call: &Call, request: HeartbeatRequest) -> HeartbeatResponse {
    let who = (&request.group_id, &request.member_id, request.group_instance_id.as_ref());
    let (error_code, _) =
        take(call, who, request.generation_id, Step::Heartbeat(internal::ClassicHeartbeat {})).await;
    message!(HeartbeatResponse { error_code })
}

pub(crate) async fn leave(call: &Call, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let group = &request.group_id;
    let remove = async |member_id: StrBytes, group_instance_id: Option<StrBytes>| {
        let who = (group, &member_id, group_instance_id.as_ref());
        let (error_code, _) = take(call, who, -1, Step::Leave(internal::ClassicLeave {})).await;
        message!(MemberResponse { member_id, group_instance_id, error_code })
    };
    if call.header.version < 3 {
        return message!(LeaveGroupResponse { error_code: remove(request.member_id, None).await.error_code });
    }
    let removals =
        Vec::from_iter(request.members.into_iter().map(|one| remove(one.member_id, one.group_instance_id)));
    let members: Vec<MemberResponse> = stream::iter(removals).buffered(CONCURRENT_LEAVES).collect().await;
    // Clients look for a failure of the whole group only at the top.
    let of_member = [codes::NONE, codes::UNKNOWN_MEMBER_ID, codes::FENCED_INSTANCE_ID];
    match members.iter().map(|member| member.error_code).find(|code| !of_member.contains(code)) {
        Some(error_code) => message!(LeaveGroupResponse { error_code }),
        None => message!(LeaveGroupResponse { members }),
    }
}
