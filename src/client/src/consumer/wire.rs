//! Converts between the group protocol's messages and the membership state machine.

use super::ConsumerConfig;
use crate::ids::{random_id, random_number};
use crate::{Client, ClientError, proto};
use bytes::Bytes;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::group::member::{Answer, Outgoing};
use thalweg_types::group::{GroupId, InstanceId, MemberEpoch, MemberId, Partitions, Subscription};
use thalweg_types::{ErrorCode, PartitionId, Refusal, TopicId, TopicIdPartition, TopicName};

/// The member's identity and timeouts, which are the same in every call.
#[derive(Debug)]
pub(super) struct Identity {
    /// `None` means that the consumer can neither join a group nor commit.
    pub(super) group: Option<GroupId>,
    pub(super) member: MemberId,
    /// A random id of this consumer. See `CommitOffsetsRequest.commit_life`.
    pub(super) life: u64,
    pub(super) instance: Option<InstanceId>,
    pub(super) client_id: String,
    /// Zero stands for the coordinator's default.
    pub(super) session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
}

impl Identity {
    /// Checks the settings, and draws the random ids.
    pub(super) fn new(client: &Client, config: &ConsumerConfig) -> Result<Arc<Identity>, ClientError> {
        let (group, instance) = config.check()?;
        let client_id = client.config().client_id.clone();
        let member_id = config.member_id.clone().unwrap_or_else(|| format!("{client_id}-{}", random_id()));
        let member = MemberId::new(&member_id).or_else(|_| MemberId::new(&random_id()));
        Ok(Arc::new(Identity {
            group,
            member: member.map_err(|_| ClientError::Protocol("the random member id is not legal"))?,
            life: random_number(),
            instance,
            client_id,
            session_timeout: config.session_timeout,
            rebalance_timeout: config.max_poll_interval,
        }))
    }

    /// The group's id, or an empty string.
    pub(super) fn group_text(&self) -> &str {
        self.group.as_ref().map_or("", GroupId::as_str)
    }

    pub(super) fn instance_text(&self) -> String {
        self.instance.as_ref().map(|instance| instance.as_str().to_owned()).unwrap_or_default()
    }

    /// Makes a heartbeat request. `life` identifies the membership whose heartbeats are numbered; see
    /// `HeartbeatRequest.join_life`.
    pub(super) fn heartbeat(&self, beat: &Outgoing, life: u64) -> proto::HeartbeatRequest {
        let joins = beat.epoch == MemberEpoch::JOIN;
        let counts = beat.epoch <= MemberEpoch::JOIN || beat.subscription.is_some();
        proto::HeartbeatRequest {
            group_id: self.group_text().to_owned(),
            member_id: self.member.as_str().to_owned(),
            member_epoch: beat.epoch.0,
            instance_id: self.instance_text(),
            subscription: beat.subscription.as_ref().map(subscription),
            has: beat.has.as_ref().map(assigned),
            client_id: if joins { self.client_id.clone() } else { String::new() },
            session_timeout_ms: (joins && !self.session_timeout.is_zero())
                .then(|| millis(self.session_timeout)),
            rebalance_timeout_ms: joins.then(|| millis(self.rebalance_timeout)),
            max_wait_ms: Some(millis(beat.max_wait)),
            leaving_epoch: beat.leaving.map(|epoch| epoch.0),
            heard_step: beat.heard,
            join_life: counts.then_some(life),
            join_attempt: counts.then_some(beat.number),
            applies_filter: false,
        }
    }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

fn subscription(wanted: &Subscription) -> proto::GroupSubscription {
    proto::GroupSubscription {
        topics: wanted.topics.iter().map(|topic| topic.as_str().to_owned()).collect(),
        pattern: wanted.pattern.clone().unwrap_or_default(),
        assignor: wanted.assignor.clone().unwrap_or_default(),
        rack: wanted.rack.as_deref().unwrap_or_default().to_owned(),
    }
}

fn assigned(has: &Partitions) -> proto::AssignedPartitions {
    let mut topics: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for at in has {
        topics.entry(at.topic).or_default().push(at.partition.get());
    }
    let topics = topics.into_iter().map(|(topic, partitions)| proto::TopicPartitions {
        topic_id: Bytes::copy_from_slice(&topic.0),
        topic: String::new(),
        partitions,
    });
    proto::AssignedPartitions { topics: topics.collect() }
}

/// Converts a heartbeat response, and adds its topic names to `names`.
pub(super) fn answer(
    response: &proto::HeartbeatResponse,
    names: &mut HashMap<TopicId, TopicName>,
) -> Result<Answer, Refusal> {
    let broken =
        |what: &str| Refusal::new(ErrorCode::Internal, format!("the answer to a heartbeat has {what}"));
    let assignment = match &response.assignment {
        None => None,
        Some(assignment) => {
            let mut partitions = Partitions::new();
            for topic in &assignment.topics {
                let id = <[u8; 16]>::try_from(&*topic.topic_id).map_err(|_| broken("no topic id"))?;
                let id = TopicId(id);
                if !topic.topic.is_empty() {
                    let name = TopicName::new(&topic.topic).map_err(|_| broken("an illegal topic name"))?;
                    names.insert(id, name);
                }
                let at = |partition: &i32| TopicIdPartition { topic: id, partition: PartitionId(*partition) };
                partitions.extend(topic.partitions.iter().map(at));
            }
            Some(partitions)
        }
    };
    let interval = Duration::from_millis(response.heartbeat_interval_ms.into());
    Ok(Answer {
        epoch: MemberEpoch(response.member_epoch),
        assignment,
        step: response.assignment_step,
        interval,
        session: response.session_timeout_ms.map(|ms| Duration::from_millis(ms.into())),
    })
}

/// Converts a call's error for the membership. Errors that do not come from the group count as temporary.
pub(super) fn refusal(error: ClientError) -> Refusal {
    match error {
        ClientError::Refused(error) | ClientError::TimedOut { last: error, .. } => (*error).into(),
        ClientError::Transport(status) if !crate::error::transient(&status) => {
            Refusal::new(ErrorCode::Unsupported, crate::error::describe(&status))
        }
        other => Refusal::new(ErrorCode::CoordinatorNotAvailable, other.to_string()),
    }
}
