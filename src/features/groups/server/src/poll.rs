//! Join and Poll: a group member that uses unary calls. The broker needs no state between two calls, because
//! the cursor has it. So any broker can serve any poll, and the client can repeat a poll whose answer was
//! lost.
//!
//! ```text
//!   poll: cursor ─► auto-commit ─► heartbeat: update the assignment ─► find start offsets ─► read
//!                                     ▲                                                       │ no data:
//!                                     └─ assignment changed ◄─ held heartbeat  ∥  long poll ◄─┘
//! ```
//!
//! The poll must apply the answer to a held heartbeat like any other answer, because the coordinator assumes
//! that the member has received it.

mod reading;

use super::cursor::{Cursor, NO_OFFSET, PartitionState};
use super::options::Options;
use super::start_offsets::{self, StartQuery};
use super::{call, check, filter, log_ends};
use crate::Groups;
use crate::commit_check::Origin;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cluster_logs::api::{self, DEFAULT_ANSWER_BYTES, MAX_WAIT_MS};
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::selection::ReaderFilter;
use thalweg_coordinator_client::ids::Ids;
use thalweg_group_rules::Attempt;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::group::timeouts::DEFAULT_SESSION_TIMEOUT;
use thalweg_types::group::{GroupId, MemberEpoch, MemberId, Partitions};
use thalweg_types::{ErrorCode, PartitionId, Timestamp, TopicIdPartition, TopicName};
use tokio::time::Instant;

/// The default number of records in an answer (`max.poll.records`).
const DEFAULT_RECORDS: u32 = 500;
/// The most records in an answer.
const MAX_RECORDS: u32 = 100_000;
/// The default number of bytes in an answer.
const DEFAULT_BYTES: u32 = DEFAULT_ANSWER_BYTES as u32;
/// The default time to wait for data, in milliseconds.
const DEFAULT_WAIT_MS: u32 = 500;
/// How long a heartbeat of Join waits for the member's assignment, in milliseconds.
const JOIN_WAIT_MS: u32 = 1_000;
/// How long to wait for the leader of a partition without a start offset, if other partitions can be read.
const SHORT_LEADER_TIMEOUT: Duration = Duration::from_millis(50);
/// How long a poll may take in addition to its wait if the client sets no deadline. This is the time to find
/// a coordinator and a leader.
const EXTRA_TIME: Duration = Duration::from_secs(10);
/// Time of the caller's deadline that is reserved for building the answer.
const ANSWER_MARGIN: Duration = Duration::from_millis(50);

/// Serves Join.
pub async fn join(
    groups: &Groups,
    caller: &Caller,
    request: v1::JoinRequest,
) -> Result<v1::JoinResponse, ApiError> {
    let options = Options::of(request.options, "options")?;
    let until = caller.until();
    // There is no epoch for the cursor until the first assignment is made.
    let mut attempt = 0;
    let (epoch, answer) = loop {
        attempt += 1;
        let joining =
            v1::HeartbeatRequest { max_wait_ms: Some(JOIN_WAIT_MS), ..options.join_request(attempt) };
        let answer = call::heartbeat(groups, caller, &options.group, joining).await?;
        let epoch = MemberEpoch(answer.member_epoch);
        if epoch > MemberEpoch::JOIN {
            break (epoch, answer);
        }
        if Instant::now() + ANSWER_MARGIN >= until {
            let message = "the group's assignment was not ready in time; retry";
            return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message));
        }
        tokio::time::sleep(ANSWER_MARGIN).await;
    };
    let session = answer.session_timeout_ms.map(|ms| Duration::from_millis(ms.into()));
    let cursor = Cursor {
        epoch,
        instance: options.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
        session: session.or(options.session).unwrap_or(DEFAULT_SESSION_TIMEOUT),
        auto_commit: options.auto_commit,
        committed_at: groups.context.clock.now(),
        reset: options.reset,
        format: options.format,
        isolation: options.isolation,
        rotation: 0,
        heard_step: answer.assignment_step,
        number: Some(Attempt { life: options.life, number: attempt }),
        partitions: BTreeMap::new(),
    };
    let member_id = options.member.to_string();
    let cursor = cursor.encode(options.group.as_str(), &member_id);
    Ok(v1::JoinResponse { member_id, member_epoch: epoch.0, cursor })
}

/// Whether the next automatic commit is due. The last one may have its time from a broker whose clock is
/// ahead.
fn is_commit_due(last: Timestamp, now: Timestamp, every: Duration) -> bool {
    u128::from(now.millis_since(last).unsigned_abs()) >= every.as_millis()
}

/// Serves Poll. Keep the charge as long as the answer.
pub async fn poll(
    groups: &Groups,
    caller: &Caller,
    request: v1::PollRequest,
) -> Result<(v1::PollResponse, Charge), ApiError> {
    // A poll reports which partitions the member has. If it were executed much later, it could take
    // partitions from a member that has continued since. So the poll gets a deadline.
    let wait = Duration::from_millis(request.max_wait_ms.unwrap_or(DEFAULT_WAIT_MS).into());
    let caller = &caller.within(wait + EXTRA_TIME);
    let mut polling = Polling::begin(groups, caller, &request)?;
    let wanted = PollLimits::of(groups, caller, &request)?;
    polling.commit_if_due().await?;
    polling.seek(&request.seek)?;
    for positions in request.seek.chunks(check::MAX_PARTITIONS) {
        log_ends::check_seeks(groups, caller, positions).await?;
    }
    polling.update_assignment().await?;
    let found = polling.read(&wanted).await?;
    let (answer, mut charge) = polling.answer(found);
    // The cursor grows with the number of partitions of the member, so it counts too.
    charge.grow(answer.cursor.len());
    Ok((answer, charge))
}

/// The checked limits of the request.
#[derive(Debug, Clone, Copy)]
struct PollLimits {
    records: u64,
    bytes: usize,
    min_bytes: u32,
    until: Instant,
}

impl PollLimits {
    fn of(groups: &Groups, caller: &Caller, request: &v1::PollRequest) -> Result<PollLimits, ApiError> {
        let most = groups.context.config.limits.max_fetch_bytes;
        let in_range = |field: &str, value: u32, most: u32| {
            if (1..=most).contains(&value) {
                Ok(value)
            } else {
                Err(ApiError::invalid(field, format!("1 to {most}")))
            }
        };
        let most = u32::try_from(most).unwrap_or(u32::MAX);
        let min_bytes = request.min_bytes.unwrap_or(1);
        if min_bytes > most {
            return Err(ApiError::invalid("min_bytes", format!("at most {most} bytes")));
        }
        let wait = request.max_wait_ms.unwrap_or(DEFAULT_WAIT_MS);
        if wait > MAX_WAIT_MS {
            return Err(ApiError::invalid("max_wait_ms", format!("at most {MAX_WAIT_MS} ms")));
        }
        let until = Instant::now() + Duration::from_millis(wait.into());
        let deadline =
            caller.deadline.map(|deadline| deadline.checked_sub(ANSWER_MARGIN).unwrap_or(deadline));
        Ok(PollLimits {
            records: in_range("max_records", request.max_records.unwrap_or(DEFAULT_RECORDS), MAX_RECORDS)?
                .into(),
            bytes: in_range("max_bytes", request.max_bytes.unwrap_or(DEFAULT_BYTES.min(most)), most)?
                as usize,
            min_bytes,
            until: deadline.map_or(until, |deadline| until.min(deadline)),
        })
    }
}

/// The state of one poll.
struct Polling<'a> {
    groups: &'a Groups,
    caller: &'a Caller,
    group: GroupId,
    member: MemberId,
    cursor: Cursor,
    paused: Partitions,
    // The group's filter, from the last heartbeat.
    filter: Option<ReaderFilter>,
    // Sent with the first heartbeat.
    new_subscription: Option<v1::GroupSubscription>,
    assigned: Vec<TopicIdPartition>,
    revoking: Vec<TopicIdPartition>,
    lost: Vec<TopicIdPartition>,
    skipped: Vec<v1::SkippedRecords>,
}

/// The data that was read.
struct ReadResult {
    partitions: Vec<v1::PartitionData>,
    // Errors of partitions whose start offset is not known yet. They do not end the wait for data.
    unresolved: Vec<v1::PartitionData>,
    charge: Charge,
}

impl<'a> Polling<'a> {
    fn begin(
        groups: &'a Groups,
        caller: &'a Caller,
        request: &v1::PollRequest,
    ) -> Result<Polling<'a>, ApiError> {
        let group = Ids::OF_GRPC.group(&request.group_id, "group_id")?;
        let member = Ids::OF_GRPC.member(&request.member_id, "member_id")?;
        let cursor = Cursor::decode(&request.cursor, &request.group_id, &request.member_id)?;
        let paused = paused(groups, &request.paused)?;
        let new_subscription = request.subscription.clone();
        if let Some(new_subscription) = &new_subscription {
            check::subscription(new_subscription, "subscription")?;
        }
        Ok(Polling {
            groups,
            caller,
            group,
            member,
            cursor,
            paused,
            filter: None,
            new_subscription,
            assigned: Vec::new(),
            revoking: Vec::new(),
            lost: Vec::new(),
            skipped: Vec::new(),
        })
    }

    /// Whether the member has partitions that can be read.
    fn has_readable(&self) -> bool {
        self.cursor.partitions.values().any(|state| state.next >= 0 && !state.is_revoking)
    }

    fn start_query(&self) -> StartQuery {
        let is_short = self.has_readable();
        StartQuery {
            leader_timeout: if is_short { SHORT_LEADER_TIMEOUT } else { start_offsets::LEADER_TIMEOUT },
            group: self.group.clone(),
            member: self.member.clone(),
            epoch: self.cursor.epoch,
            life: self.cursor.number.map(|number| number.life),
            reset: self.cursor.reset,
            isolation: self.cursor.isolation,
        }
    }

    /// Commits automatically if it is time. A new poll means that the client has processed all records of the
    /// previous answer.
    async fn commit_if_due(&mut self) -> Result<(), ApiError> {
        let Some(every) = self.cursor.auto_commit else { return Ok(()) };
        let now = self.groups.context.clock.now();
        let is_due = is_commit_due(self.cursor.committed_at, now, every);
        let gives_back = self.cursor.partitions.values().any(|state| state.is_revoking);
        if !is_due && !gives_back {
            return Ok(());
        }
        let image = self.groups.context.metadata.snapshot();
        let behind = self
            .cursor
            .partitions
            .iter()
            .filter(|(_, state)| state.next >= 0 && state.next != state.committed);
        let offsets: Vec<_> = behind
            .filter_map(|(at, state)| {
                let topic = image.topic_by_id(at.topic)?;
                // A client can change its cursor.
                self.caller.access.check(Operation::Read, Resource::topic(topic.name.as_str())).ok()?;
                Some((*at, state.to_commit(topic.name.as_str(), *at)))
            })
            .collect();
        for part in offsets.chunks(check::MAX_PARTITIONS) {
            let request = v1::CommitOffsetsRequest {
                group_id: self.group.to_string(),
                member_id: self.member.to_string(),
                member_epoch: self.cursor.epoch.0,
                instance_id: self.cursor.instance.clone(),
                offsets: part.iter().map(|(_, offset)| offset.clone()).collect(),
                commit_life: self.cursor.number.map(|number| number.life),
                commit_number: self.cursor.number.map(|number| number.number),
                ..Default::default()
            };
            let answer = call::commit(self.groups, self.caller, &self.group, request, Origin::Reads).await?;
            for ((at, offset), result) in part.iter().zip(answer.results) {
                match (result.error, self.cursor.partitions.get_mut(at)) {
                    (None, Some(state)) => state.committed = offset.offset,
                    (error, _) => tracing::debug!(?error, group = %self.group, "an automatic commit failed"),
                }
            }
        }
        self.cursor.committed_at = now;
        Ok(())
    }

    fn seek(&mut self, positions: &[v1::PartitionPosition]) -> Result<(), ApiError> {
        let image = self.groups.context.metadata.image();
        for position in positions {
            if position.offset < 0 {
                return Err(ApiError::invalid("seek.offset", "an offset must be 0 or more"));
            }
            let topic = image.topic(&position.topic).map(|topic| topic.id);
            let at =
                topic.map(|topic| TopicIdPartition { topic, partition: PartitionId(position.partition) });
            let state = at.and_then(|at| self.cursor.partitions.get_mut(&at));
            let state = state.ok_or_else(|| {
                let topic = &position.topic;
                let partition = position.partition;
                ApiError::invalid(
                    "seek",
                    format!("partition {topic}-{partition} is not assigned to the member"),
                )
            })?;
            // Forget the committed offset, even if the member seeks back to that offset. Another offset may
            // have been committed since, so the next commit must write this one again.
            state.move_to(position.offset);
        }
        Ok(())
    }

    /// Gives back the revoked partitions and takes the assigned ones.
    async fn update_assignment(&mut self) -> Result<(), ApiError> {
        self.cursor.partitions.retain(|_, state| !state.is_revoking);
        // Always report the partitions. After a lost answer, the coordinator needs them to know the state of
        // the member.
        let has = Some(start_offsets::assigned_partitions(self.cursor.partitions.keys()));
        let heard_step = self.cursor.heard_step;
        let subscription = self.new_subscription.take();
        // This heartbeat has no `join_attempt`, because a repeated poll may ask for another subscription.
        let request = v1::HeartbeatRequest { has, heard_step, subscription, ..self.request() };
        let answer = self.heartbeat(request).await?;
        self.apply_answer(&answer)
    }

    /// Applies the answer to a heartbeat.
    fn apply_answer(&mut self, answer: &v1::HeartbeatResponse) -> Result<(), ApiError> {
        self.cursor.epoch = MemberEpoch(answer.member_epoch);
        self.filter = filter::of_member(self.groups, self.caller, answer)?;
        let Some(assignment) = &answer.assignment else { return Ok(()) };
        let assignment = start_offsets::parse_assignment(assignment)?;
        self.cursor.heard_step = answer.assignment_step;
        let image = self.groups.context.metadata.snapshot();
        let mut gone = Vec::new();
        for (at, state) in &mut self.cursor.partitions {
            if assignment.contains(at) {
                continue;
            }
            if image.topic_by_id(at.topic).is_some() {
                state.is_revoking = true;
                self.revoking.push(*at);
            } else {
                gone.push(*at);
            }
        }
        // The topic was deleted, so nothing can be committed for its partitions.
        self.cursor.partitions.retain(|at, _| !gone.contains(at));
        self.lost.extend(gone);
        for at in assignment {
            if let std::collections::btree_map::Entry::Vacant(new) = self.cursor.partitions.entry(at) {
                new.insert(PartitionState::NEW);
                self.assigned.push(at);
            }
        }
        Ok(())
    }

    async fn heartbeat(&self, request: v1::HeartbeatRequest) -> Result<v1::HeartbeatResponse, ApiError> {
        let answer = call::heartbeat(self.groups, self.caller, &self.group, request).await?;
        if answer.member_epoch <= MemberEpoch::JOIN.0 {
            let message = "the coordinator has reset the member's epoch; join again";
            return Err(ApiError::new(ErrorCode::FencedMemberEpoch, message));
        }
        Ok(answer)
    }

    fn request(&self) -> v1::HeartbeatRequest {
        v1::HeartbeatRequest {
            group_id: self.group.to_string(),
            member_id: self.member.to_string(),
            member_epoch: self.cursor.epoch.0,
            instance_id: self.cursor.instance.clone(),
            ..Default::default()
        }
    }

    fn has_changes(&self) -> bool {
        !(self.assigned.is_empty()
            && self.revoking.is_empty()
            && self.lost.is_empty()
            && self.skipped.is_empty())
    }

    fn answer(mut self, mut found: ReadResult) -> (v1::PollResponse, Charge) {
        let image = self.groups.context.metadata.snapshot();
        let name = |at: &TopicIdPartition| image.topic_by_id(at.topic).map(|topic| topic.name.clone());
        for (at, _) in self.cursor.partitions.iter().filter(|(_, state)| state.next == NO_OFFSET) {
            if let Some(topic) = name(at) {
                found.partitions.push(partition_error(&topic, *at, &start_offsets::no_start_offset()));
            }
        }
        let named = |partitions: &[TopicIdPartition]| start_offsets::group_by_topic(partitions, name);
        self.cursor.advance_number(self.groups.context.clock.now());
        let count = self.cursor.partitions.values().filter(|state| !state.is_revoking).count();
        let answer = v1::PollResponse {
            partitions: found.partitions,
            cursor: self.cursor.encode(self.group.as_str(), self.member.as_str()),
            member_epoch: self.cursor.epoch.0,
            assigned: named(&self.assigned),
            revoking: named(&self.revoking),
            lost: named(&self.lost),
            partition_count: u32::try_from(count).unwrap_or(u32::MAX),
            skipped: self.skipped,
        };
        (answer, found.charge)
    }
}

/// The partitions that the client has paused. Partitions that the member does not have are ignored, because
/// it may have lost them since.
fn paused(groups: &Groups, topics: &[v1::TopicPartitions]) -> Result<Partitions, ApiError> {
    let count: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    if count > check::MAX_OWNED {
        return Err(ApiError::invalid("paused", format!("name at most {} partitions", check::MAX_OWNED)));
    }
    let image = groups.context.metadata.image();
    let mut paused = Partitions::new();
    for named in topics {
        let topic = if named.topic_id.is_empty() {
            image.topic(&named.topic).map(|topic| topic.id)
        } else {
            Some(check::topic_id(&named.topic_id, "paused.topic_id")?)
        };
        let Some(topic) = topic else { continue };
        let at = |index: &i32| TopicIdPartition { topic, partition: PartitionId(*index) };
        paused.extend(named.partitions.iter().map(at));
    }
    Ok(paused)
}

/// A message that says why a partition cannot be read.
pub fn partition_error(topic: &TopicName, at: TopicIdPartition, error: &ApiError) -> v1::PartitionData {
    api::partition_error(topic.to_string(), at.partition.get(), 0, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_was_ahead_does_not_stop_automatic_commits() {
        let is_due = |last| is_commit_due(Timestamp(last), Timestamp(10_000), Duration::from_secs(1));
        assert_eq!([9_000, 9_001, 10_100, 2_000_000].map(is_due), [true, false, false, true]);
    }
}
