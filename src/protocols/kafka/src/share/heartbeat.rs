//! ShareGroupHeartbeat.

use crate::codes;
use crate::groups::{client_id, uuid};
use crate::session::Call;
use kafka_wire::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_wire::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LeaveQueue, QueueHeartbeat};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::group::MemberEpoch;
use thalweg_types::{ErrorCode as E, TopicName};

const LEAVE: i32 = -1;

pub(crate) async fn heartbeat(
    call: &Call,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let refused = |error_code, error: &ApiError| {
        message!(ShareGroupHeartbeatResponse { error_code, error_message: codes::message(error) })
    };
    if let Err(error) = call.operations.check(Operation::Read, Resource::group(&request.group_id)) {
        return refused(codes::of_group(&error), &error);
    }
    if let Some(reason) = invalid(&request) {
        return refused(codes::INVALID_REQUEST, &ApiError::invalid("", reason));
    }
    let (key, member_epoch) =
        ((request.group_id.to_string(), request.member_id.to_string()), request.member_epoch);
    let topics = {
        let mut known = call.share.subscription.lock();
        if let Some(names) = &request.subscribed_topic_names {
            // No topic can have another name, and the coordinator would refuse it.
            *known = Some((
                key.clone(),
                names.iter().filter(|name| TopicName::new(name).is_ok()).map(ToString::to_string).collect(),
            ));
        }
        known.as_ref().filter(|(of, _)| *of == key).map(|(_, topics)| topics.clone())
    };
    let (group, worker_id) = key;
    let step = match member_epoch {
        LEAVE => Step::Leave(LeaveQueue { worker_id, locks: None }),
        _ => {
            let (has_topics, topics) = (topics.is_some(), topics.unwrap_or_default());
            Step::Heartbeat(QueueHeartbeat {
                worker_id,
                client_id: client_id(call),
                member_epoch,
                topics,
                has_topics,
            })
        }
    };
    let answer = match call.operations.share_step(group, step).await {
        Ok(reply) => reply.heartbeat,
        Err(error) => return refused(code(&error), &error),
    };
    let Some(answer) = answer else {
        return message!(ShareGroupHeartbeatResponse { member_id: Some(request.member_id), member_epoch });
    };
    let assignment = answer.assignment.map(|assigned| {
        let topics = assigned.topics.into_iter();
        let topics = topics.map(|topic| {
            message!(TopicPartitions { topic_id: uuid(&topic.topic_id), partitions: topic.partitions })
        });
        message!(Assignment { topic_partitions: topics.collect() })
    });
    message!(ShareGroupHeartbeatResponse {
        member_id: Some(request.member_id),
        member_epoch: answer.member_epoch,
        heartbeat_interval_ms: answer.heartbeat_interval_ms.try_into().unwrap_or(i32::MAX),
        assignment,
    })
}

/// Why Kafka refuses a request before it looks at the group, if so.
fn invalid(request: &ShareGroupHeartbeatRequest) -> Option<&'static str> {
    match request.member_epoch {
        _ if request.member_id.trim().is_empty() => Some("the member's id is empty"),
        _ if request.group_id.trim().is_empty() => Some("the group's id is empty"),
        _ if request.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) => Some("the rack is empty"),
        epoch if epoch < LEAVE => Some("the member's epoch is below -1"),
        epoch
            if epoch == MemberEpoch::JOIN.0
                && request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty) =>
        {
            Some("the first request needs topics")
        }
        _ => None,
    }
}

fn code(error: &ApiError) -> i16 {
    match (error.code, error.field.as_deref().unwrap_or_default()) {
        (E::FencedMemberEpoch, _) => codes::FENCED_MEMBER_EPOCH,
        (E::PermissionDenied, _) => codes::TOPIC_AUTHORIZATION_FAILED,
        (E::Throttled, "member_id" | "group_id" | "topics") => codes::GROUP_MAX_SIZE_REACHED,
        (E::InvalidRequest, _) => codes::INVALID_REQUEST,
        _ => codes::of_group(error),
    }
}
