//! Heartbeat, Leave, CommitOffsets and FetchOffsets. These requests are checked and passed on to the
//! coordinator.

use super::{call, check, cursor, epochs};
use crate::Groups;
use crate::commit_check::Origin;
use std::time::Duration;
use thalweg_cluster_logs::caller::{Caller, Protocol};
use thalweg_cluster_logs::hooks::JoinMode;
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_coordinator_client::ids::Ids;
use thalweg_coordinator_client::{Subject, answer_budget};
use thalweg_metadata::OffsetsWait;
use thalweg_proto::internal::v1::JoinTransactionReply;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::group::{GroupId, MemberEpoch};
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// Time of the caller's deadline that is reserved for the way back of the answer.
const ANSWER_MARGIN: Duration = Duration::from_millis(100);

/// Serves Heartbeat.
pub async fn heartbeat(
    groups: &Groups,
    caller: &Caller,
    mut request: v1::HeartbeatRequest,
) -> Result<v1::HeartbeatResponse, ApiError> {
    let group = check::heartbeat(&request, Ids::of(caller))?;
    if request.member_epoch < MemberEpoch::JOIN.0 {
        call::leave(groups, caller, &group, request.clone()).await?;
        return Ok(v1::HeartbeatResponse { member_epoch: request.member_epoch, ..Default::default() });
    }
    // An answer after the caller's deadline would be lost.
    if let Some(deadline) = caller.deadline {
        let left =
            deadline.saturating_duration_since(Instant::now()).saturating_sub(ANSWER_MARGIN).as_millis();
        let most = u32::try_from(left).unwrap_or(u32::MAX);
        request.max_wait_ms = request.max_wait_ms.map(|wait| wait.min(most));
    }
    call::heartbeat(groups, caller, &group, request).await
}

/// Serves Leave.
pub async fn leave(
    groups: &Groups,
    caller: &Caller,
    request: v1::LeaveRequest,
) -> Result<v1::LeaveResponse, ApiError> {
    let group = Ids::of(caller).group(&request.group_id, "group_id")?;
    Ids::of(caller).member(&request.member_id, "member_id")?;
    let instance = Ids::of(caller).instance(&request.instance_id, "instance_id")?;
    if request.for_now && instance.is_none() {
        return Err(ApiError::invalid("for_now", "only a static member can come back; name its instance_id"));
    }
    let epoch = if request.for_now { MemberEpoch::LEAVE_FOR_NOW } else { MemberEpoch::LEAVE };
    let leave_request = v1::HeartbeatRequest {
        group_id: request.group_id,
        member_id: request.member_id,
        instance_id: request.instance_id,
        member_epoch: epoch.0,
        leaving_epoch: request.leaving_epoch,
        ..Default::default()
    };
    call::leave(groups, caller, &group, leave_request).await?;
    Ok(v1::LeaveResponse {})
}

/// When committed offsets take effect.
#[derive(Debug, Clone, Copy)]
pub enum CommitKind<'a> {
    /// At once.
    AtOnce,
    /// When the transaction is committed.
    InTransaction(&'a Transaction),
    /// The same for a transaction that may end without a new epoch.
    InSharedEpoch {
        /// The transaction.
        transaction: &'a Transaction,
        /// Whether the producer has added the group to the transaction itself.
        only_verifies: bool,
    },
}

impl CommitKind<'_> {
    /// Prepares the commits of a call, after the call was checked. In a shared epoch, returns the
    /// coordinator's answer to the join.
    pub(super) async fn begin(
        self,
        groups: &Groups,
        caller: &Caller,
        group: &GroupId,
    ) -> Result<Option<JoinTransactionReply>, ApiError> {
        let (CommitKind::InTransaction(transaction) | CommitKind::InSharedEpoch { transaction, .. }) = self
        else {
            return Ok(None);
        };
        let shard = Subject::Group(group).shard(&groups.context.metadata.image());
        let shard = shard.ok_or_else(|| {
            let message = "the cluster has no coordinator for groups yet; retry";
            ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
        })?;
        let partitions = [(shard.topic.as_str(), shard.partition.get())];
        if let CommitKind::InSharedEpoch { only_verifies, .. } = self {
            let mode = JoinMode::SharedEpoch { only_verifies };
            let joined = groups.transactions.join(caller, transaction, &partitions, mode).await?;
            return Ok(Some(joined));
        }
        let joined = groups.transactions.join(caller, transaction, &partitions, JoinMode::OwnEpoch).await?;
        groups.transactions.write_markers(transaction, &joined, &partitions).await?;
        Ok(None)
    }

    async fn commit(
        self,
        groups: &Groups,
        caller: &Caller,
        group: &GroupId,
        joined: Option<&JoinTransactionReply>,
        request: v1::CommitOffsetsRequest,
        origin: Origin,
    ) -> Result<v1::CommitOffsetsResponse, ApiError> {
        match self {
            CommitKind::AtOnce => call::commit(groups, caller, group, request, origin).await,
            CommitKind::InTransaction(transaction) | CommitKind::InSharedEpoch { transaction, .. } => {
                call::commit_in_transaction(groups, caller, group, transaction, joined, request, origin).await
            }
        }
    }
}

/// Serves CommitOffsets.
pub async fn commit_at_once(
    groups: &Groups,
    caller: &Caller,
    request: v1::CommitOffsetsRequest,
) -> Result<(v1::CommitOffsetsResponse, Charge), ApiError> {
    commit(groups, caller, request, CommitKind::AtOnce).await
}

/// Serves CommitOffsets and AddOffsets. If the request names exactly one partition, its error is the error of
/// the call. Keep the charge as long as the answer.
pub async fn commit(
    groups: &Groups,
    caller: &Caller,
    mut request: v1::CommitOffsetsRequest,
    kind: CommitKind<'_>,
) -> Result<(v1::CommitOffsetsResponse, Charge), ApiError> {
    let group = Ids::of(caller).group(&request.group_id, "group_id")?;
    Ids::of(caller).instance(&request.instance_id, "instance_id")?;
    if !request.member_id.is_empty() {
        Ids::of(caller).member(&request.member_id, "member_id")?;
    }
    if !request.cursor.is_empty() {
        return commit_cursor(groups, caller, request, kind).await;
    }
    check::offsets(&request.offsets, "offsets")?;
    let is_single = request.offsets.len() == 1;
    if caller.protocol == Protocol::Kafka {
        name_set_aside_topics(groups, &mut request.offsets).await;
    }
    let mut charge = answer_budget::charge_commit_results(&groups.context.answers, request.offsets.len());
    let joined = kind.begin(groups, caller, &group).await?;
    let answer = kind.commit(groups, caller, &group, joined.as_ref(), request, Origin::Client).await?;
    charge.grow(answer.encoded_len());
    match answer.results.as_slice() {
        [only] if is_single => match &only.error {
            Some(error) => Err(ApiError::from_proto(error)),
            None => Ok((answer, charge)),
        },
        _ => Ok((answer, charge)),
    }
}

/// Gives the ids of set-aside topics to their offsets, so that the coordinator stores them. A member commits
/// when it loses the partitions of such a topic.
async fn name_set_aside_topics(groups: &Groups, offsets: &mut [v1::OffsetToCommit]) {
    if offsets.iter().all(|offset| groups.context.known_topic(&offset.topic).is_some()) {
        return;
    }
    let set_aside = groups.local.set_aside_topics().await;
    for offset in offsets {
        if let Some(topic) = set_aside.get(&offset.topic).filter(|topic| offset.partition < topic.partitions)
        {
            offset.topic_id = topic.id.0.to_vec().into();
        }
    }
}

async fn commit_cursor(
    groups: &Groups,
    caller: &Caller,
    request: v1::CommitOffsetsRequest,
    kind: CommitKind<'_>,
) -> Result<(v1::CommitOffsetsResponse, Charge), ApiError> {
    if !request.offsets.is_empty() {
        return Err(ApiError::invalid("offsets", "commit either offsets or a cursor, not both"));
    }
    let group = Ids::of(caller).group(&request.group_id, "group_id")?;
    let cursor = cursor::Cursor::decode(&request.cursor, &request.group_id, &request.member_id)?;
    let mut charge = answer_budget::charge_commit_results(&groups.context.answers, cursor.partitions.len());
    // Commit all offsets of the cursor, in the order of topic and partition, even those that the cursor has
    // as committed. Another member may have taken the partition or changed the offset since, and only the
    // coordinator knows what is durable.
    let mut results = Vec::new();
    let mut offsets = Vec::new();
    let image = groups.context.metadata.snapshot();
    let mut partitions: Vec<_> = cursor
        .partitions
        .iter()
        .filter(|(_, state)| state.next >= 0)
        .filter_map(|(at, state)| Some((image.topic_by_id(at.topic)?.name.clone(), at, state)))
        // A client can change its cursor.
        .filter(|(topic, ..)| caller.access.check(Operation::Read, Resource::topic(topic.as_str())).is_ok())
        .collect();
    partitions.sort_by(|a, b| (&a.0, a.1.partition).cmp(&(&b.0, b.1.partition)));
    for (topic, at, state) in partitions {
        let partition = at.partition.get();
        results.push(v1::CommitResult { topic: topic.to_string(), partition, error: None });
        offsets.push((results.len() - 1, state.to_commit(topic.as_str(), *at)));
    }
    let joined = if offsets.is_empty() { None } else { kind.begin(groups, caller, &group).await? };
    for part in offsets.chunks(check::MAX_PARTITIONS) {
        let request = v1::CommitOffsetsRequest {
            group_id: request.group_id.clone(),
            member_id: request.member_id.clone(),
            member_epoch: cursor.epoch.0,
            instance_id: cursor.instance.clone(),
            offsets: part.iter().map(|(_, offset)| offset.clone()).collect(),
            commit_life: cursor.number.map(|number| number.life),
            commit_number: cursor.number.map(|number| number.number),
            ..Default::default()
        };
        let answer = kind.commit(groups, caller, &group, joined.as_ref(), request, Origin::Reads).await?;
        for ((at, _), result) in part.iter().zip(answer.results) {
            results[*at].error = result.error;
        }
    }
    let answer = v1::CommitOffsetsResponse { results };
    charge.grow(answer.encoded_len());
    Ok((answer, charge))
}

/// Serves FetchOffsets. Keep the charge as long as the answer.
pub async fn fetch_offsets(
    groups: &Groups,
    caller: &Caller,
    mut request: v1::FetchOffsetsRequest,
) -> Result<(v1::FetchOffsetsResponse, Charge), ApiError> {
    let group = Ids::STORED.group(&request.group_id, "group_id")?;
    if !request.member_id.is_empty() {
        Ids::of(caller).member(&request.member_id, "member_id")?;
    }
    request.topics = check::topics(groups, &caller.access, request.topics, "topics")?;
    // A client that chooses its partitions can learn of a restored topic before its coordinator does.
    let may_read = caller.protocol == Protocol::Kafka || request.require_stable == Some(true);
    // A reader learns of a new topic from its fetch. An error here would also stop its other partitions.
    if !may_read && request.member_id.is_empty() {
        check::ids_fit_names(groups, &caller.access, &request.topics, "topics")?;
    }
    if may_read && is_any_restoring(groups, &request.topics) {
        return Err(OffsetsWait::Restore.refusal().into());
    }
    let (mut answer, charge) = call::fetch_offsets(groups, caller, &group, request).await?;
    // Kafka's clients get the offsets of missing topics too. Only those of topics that are deleted must go.
    let exists = |offset: &v1::CommittedOffset| groups.context.known_topic(&offset.topic).is_some();
    if caller.protocol == Protocol::Kafka
        && !answer.offsets.iter().all(exists)
        && groups.local.wait_for_current_metadata().await
        && let Some(set_aside) = groups.local.all_set_aside_topics().await
    {
        answer.offsets.retain(|offset| exists(offset) || set_aside.contains_key(&offset.topic));
    }
    if caller.protocol == Protocol::Kafka {
        epochs::rewind_diverged(groups, &group, &mut answer.offsets).await?;
    }
    Ok((answer, charge))
}

fn is_any_restoring(groups: &Groups, topics: &[v1::TopicPartitions]) -> bool {
    let image = groups.context.metadata.image();
    topics.iter().any(|named| image.topic(&named.topic).is_some_and(|topic| topic.awaits_restored_offsets()))
}
