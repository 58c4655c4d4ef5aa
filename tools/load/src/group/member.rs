//! A group member that uses the heartbeat protocol directly and reads no records. It accepts and gives up
//! partitions as the coordinator demands.

use super::Stub;
use std::collections::BTreeSet;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_client::proto;
use tonic::{Code, Status};

/// How long a member retries while the coordinator is unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Member epoch of a member that leaves.
const LEAVES: i32 = -1;

/// A member.
pub struct Member {
    stub: Stub,
    group: String,
    id: String,
    topic: String,
    session: Duration,
    epoch: i32,
    has: Vec<proto::TopicPartitions>,
    changed: bool,
}

/// Changes of the assignment in one response.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AssignmentChange {
    /// Partitions that the member has gained.
    pub gained: Vec<i32>,
    /// Partitions that the member has given up.
    pub given_up: Vec<i32>,
}

impl Member {
    /// Creates a member that has not joined yet.
    pub fn new(stub: Stub, group: &str, id: String, topic: &str, session: Duration) -> Member {
        Member {
            stub,
            group: group.to_owned(),
            id,
            topic: topic.to_owned(),
            session,
            epoch: 0,
            has: Vec::new(),
            changed: true,
        }
    }

    /// Sends a heartbeat. The server responds after `hold` at the latest. Retries while the coordinator is
    /// unavailable.
    pub async fn heartbeat(&mut self, hold: Duration) -> Result<AssignmentChange, CliError> {
        let begun = tokio::time::Instant::now();
        loop {
            let request = self.request(hold);
            match self.stub.heartbeat(request).await {
                Ok(response) => return Ok(self.take(response.into_inner())),
                Err(status) if is_retriable(&status) && begun.elapsed() < RETRY_TIMEOUT => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(status) => {
                    return Err(CliError::failed(format_args!("member {}: {}", self.id, status.message())));
                }
            }
        }
    }

    /// Leaves the group.
    pub async fn leave(&mut self) -> Result<(), CliError> {
        self.epoch = LEAVES;
        self.heartbeat(Duration::ZERO).await.map(drop)
    }

    fn request(&self, hold: Duration) -> proto::HeartbeatRequest {
        let joins = self.epoch == 0;
        let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        proto::HeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            subscription: joins
                .then(|| proto::GroupSubscription { topics: vec![self.topic.clone()], ..Default::default() }),
            has: (joins || self.changed).then(|| proto::AssignedPartitions { topics: self.has.clone() }),
            client_id: if joins { "thalweg-bench".to_owned() } else { String::new() },
            session_timeout_ms: joins.then(|| millis(self.session)),
            max_wait_ms: Some(if joins || self.changed { 0 } else { millis(hold) }),
            ..Default::default()
        }
    }

    fn take(&mut self, response: proto::HeartbeatResponse) -> AssignmentChange {
        self.epoch = response.member_epoch;
        self.changed = false;
        let Some(assignment) = response.assignment else { return AssignmentChange::default() };
        let (before, after) = (numbers(&self.has), numbers(&assignment.topics));
        self.has = assignment.topics;
        // The next heartbeat must report the new assignment.
        self.changed = true;
        AssignmentChange {
            gained: after.difference(&before).copied().collect(),
            given_up: before.difference(&after).copied().collect(),
        }
    }
}

fn numbers(topics: &[proto::TopicPartitions]) -> BTreeSet<i32> {
    topics.iter().flat_map(|topic| topic.partitions.iter().copied()).collect()
}

/// Returns whether a retry may succeed.
fn is_retriable(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted)
}
