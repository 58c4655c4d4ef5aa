//! ConsumerGroupHeartbeat (KIP-848). It is the protocol of Thalweg's own groups, so such a member can be in one
//! group with members that use gRPC.

use super::{client_id, new_member_id, or_empty};
use crate::codes;
use crate::session::Call;
use kafka_wire::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_wire::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_wire_core::{StrBytes, Uuid};
use parking_lot::Mutex;
use std::time::Duration;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::group::timeouts::REBALANCE_TIMEOUTS;
use thalweg_types::group::{MemberEpoch, NO_TOPIC};
use thalweg_types::pattern::repeats_a_repetition;
use thalweg_types::{ErrorCode as E, TopicName};

/// The member that has last sent a heartbeat on a connection. A client sends only the fields that have changed,
/// and all of them on a new connection. The coordinator takes a subscription only as a whole.
#[derive(Debug, Default)]
pub(crate) struct LastMember(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    member_id: String,
    subscription: v1::GroupSubscription,
    rebalance_timeout_ms: Option<u32>,
}

impl LastMember {
    /// Notes what a request changes. Returns the whole subscription if it changes, and the rebalance timeout.
    fn update(
        &self,
        member_id: &str,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> (Option<v1::GroupSubscription>, Option<u32>) {
        let mut known = self.0.lock();
        if known.member_id != member_id || request.member_epoch == MemberEpoch::JOIN.0 {
            *known = Known { member_id: member_id.to_owned(), ..Known::default() };
        }
        if let Ok(ms) = request.rebalance_timeout_ms.try_into() {
            let timeout =
                Duration::from_millis(ms).clamp(*REBALANCE_TIMEOUTS.start(), *REBALANCE_TIMEOUTS.end());
            known.rebalance_timeout_ms = timeout.as_millis().try_into().ok();
        }
        let v1::GroupSubscription { topics, pattern, assignor, rack } = &mut known.subscription;
        if let Some(names) = &request.subscribed_topic_names {
            // No topic can have another name, and the coordinator would refuse it.
            *topics =
                names.iter().filter(|name| TopicName::new(name).is_ok()).map(ToString::to_string).collect();
        }
        for (known, sent) in [
            (pattern, &request.subscribed_topic_regex),
            (assignor, &request.server_assignor),
            (rack, &request.rack_id),
        ] {
            if let Some(sent) = sent {
                *known = sent.to_string();
            }
        }
        let is_sent = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        let stays = request.member_epoch >= MemberEpoch::JOIN.0;
        let mut changed = (is_sent && stays).then(|| known.subscription.clone());
        if let Some(empty) = changed.as_mut().filter(|one| one.topics.is_empty() && one.pattern.is_empty()) {
            NO_TOPIC.clone_into(&mut empty.pattern);
        }
        (changed, known.rebalance_timeout_ms)
    }
}

/// Why Kafka refuses a request before it looks at the group, if so.
fn invalid(request: &ConsumerGroupHeartbeatRequest, version: i16) -> Option<&'static str> {
    let is_blank = |text: &StrBytes| text.trim().is_empty();
    let (joins, leaves_for_a_while) = (MemberEpoch::JOIN.0, MemberEpoch::LEAVE_FOR_NOW.0);
    match request.member_epoch {
        epoch if is_blank(&request.member_id) && (version > 0 || epoch != joins) => {
            Some("the member's id is empty")
        }
        _ if [&request.instance_id, &request.rack_id].into_iter().flatten().any(is_blank) => {
            Some("the instance id or the rack is empty")
        }
        epoch if epoch == leaves_for_a_while && request.instance_id.is_none() => {
            Some("this epoch needs an instance id")
        }
        epoch if epoch != joins => None,
        _ if request.rebalance_timeout_ms == -1 => Some("the first request needs a rebalance timeout"),
        _ if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            Some("the first request needs an empty list of partitions")
        }
        _ => None,
    }
}

pub(crate) async fn consumer_heartbeat(
    call: &Call,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let may_join = call.operations.may(Operation::Read, Resource::group(&request.group_id));
    if let Some(reason) = invalid(&request, call.header.version).filter(|_| may_join) {
        return message!(ConsumerGroupHeartbeatResponse {
            error_code: codes::INVALID_REQUEST,
            error_message: Some(reason.into())
        });
    }
    if may_join && request.subscribed_topic_regex.as_deref().is_some_and(repeats_a_repetition) {
        return message!(ConsumerGroupHeartbeatResponse {
            error_code: codes::INVALID_REGULAR_EXPRESSION,
            error_message: Some("the pattern repeats a repetition".into())
        });
    }
    let joins = request.member_epoch == MemberEpoch::JOIN.0;
    // In version 0 the server chooses the id.
    let member_id = if joins && request.member_id.is_empty() {
        new_member_id(call, None)
    } else {
        request.member_id.to_string()
    };
    let (subscription, rebalance_timeout_ms) = call.member.update(&member_id, &request);
    let has = request.topic_partitions.map(|topics| v1::AssignedPartitions {
        topics: Vec::from_iter(topics.into_iter().map(|topic| v1::TopicPartitions {
            topic_id: topic.topic_id.as_bytes().to_vec().into(),
            partitions: topic.partitions,
            ..Default::default()
        })),
    });
    let answer = call.operations.heartbeat(v1::HeartbeatRequest {
        group_id: request.group_id.into_string(),
        member_id: member_id.clone(),
        member_epoch: request.member_epoch,
        instance_id: or_empty(request.instance_id.as_ref()),
        subscription,
        has,
        client_id: client_id(call),
        rebalance_timeout_ms,
        ..Default::default()
    });
    let answer = match answer.await {
        Ok(answer) => answer,
        Err(error) => {
            return message!(ConsumerGroupHeartbeatResponse {
                error_code: code(&error, joins, may_join),
                error_message: codes::message(&error)
            });
        }
    };
    let assignment = answer.assignment.map(|assigned| {
        let topics = assigned.topics.into_iter().map(|topic| {
            message!(TopicPartitions { topic_id: uuid(&topic.topic_id), partitions: topic.partitions })
        });
        message!(Assignment { topic_partitions: topics.collect() })
    });
    message!(ConsumerGroupHeartbeatResponse {
        member_id: Some(member_id.into()),
        member_epoch: answer.member_epoch,
        heartbeat_interval_ms: answer.heartbeat_interval_ms.try_into().unwrap_or(i32::MAX),
        assignment,
    })
}

/// A topic's id from its bytes.
pub(crate) fn uuid(id: &[u8]) -> Uuid {
    id.try_into().map_or(Uuid::ZERO, Uuid::from_bytes)
}

/// `may_join`: the caller has the right for the group.
fn code(error: &ApiError, joins: bool, may_join: bool) -> i16 {
    match (error.code, error.field.as_deref().unwrap_or_default()) {
        (E::FencedMemberEpoch | E::StaleMemberEpoch, _) => codes::FENCED_MEMBER_EPOCH,
        (E::PermissionDenied, _) if may_join => codes::TOPIC_AUTHORIZATION_FAILED,
        (E::UnreleasedInstance, _) => codes::UNRELEASED_INSTANCE_ID,
        (E::FencedInstance, _) if joins => codes::UNRELEASED_INSTANCE_ID,
        // The group has classic members that cannot be in one group with this one.
        (E::GroupNotEmpty, _) => codes::GROUP_ID_NOT_FOUND,
        (E::InvalidRequest, "subscription.assignor") => codes::UNSUPPORTED_ASSIGNOR,
        (E::InvalidRequest, "subscription.pattern") => codes::INVALID_REGULAR_EXPRESSION,
        (E::InvalidRequest, _) => codes::INVALID_REQUEST,
        _ => codes::of_group(error),
    }
}
