//! Calls about one group, to the coordinator that serves it.
//!
//! Heartbeats, reads and commits may be repeated if nobody knows whether they were executed. Commits set
//! offsets, and the same caller has no later commit under way. Deletions may not be repeated: the group may
//! have been created again, and the call was meant for the old one.

use crate::Groups;
use crate::commit_check::{self, Origin};
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_coordinator_client::ids::Ids;
use thalweg_coordinator_client::{Answer, CallOutcome, Repeat, Subject, unexpected_reply};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::ErrorCode;
use thalweg_types::group::GroupId;

/// Makes a call that may be repeated.
async fn ask(groups: &Groups, caller: &Caller, group: &GroupId, call: Call) -> Result<Answer, ApiError> {
    groups.coordinators.ask(caller, Subject::Group(group), call, Repeat::Safe).await
}

/// Sends a heartbeat. A heartbeat with `max_wait_ms` may take that time in addition to the search for a
/// coordinator.
pub async fn heartbeat(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
    request: v1::HeartbeatRequest,
) -> Result<v1::HeartbeatResponse, ApiError> {
    match ask(groups, caller, group, Call::Heartbeat(request)).await? {
        (Reply::Heartbeat(answer), _) => Ok(answer),
        _ => Err(unexpected_reply()),
    }
}

/// Sends a heartbeat that leaves the group. If the member is unknown after a first attempt, it has left.
pub async fn leave(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
    request: v1::HeartbeatRequest,
) -> Result<(), ApiError> {
    let CallOutcome { result, may_have_run } =
        groups.coordinators.call(caller, Subject::Group(group), Call::Heartbeat(request), Repeat::Safe).await;
    let Err(error) = result else { return Ok(()) };
    let is_gone = matches!(error.code, ErrorCode::UnknownMember | ErrorCode::UnknownGroup);
    if may_have_run && is_gone { Ok(()) } else { Err(error) }
}

/// Commits offsets, each with a leader epoch. Offsets beyond the end of their log fail with `OFFSET_OUT_OF_RANGE`.
pub async fn commit(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
    mut request: v1::CommitOffsetsRequest,
    origin: Origin,
) -> Result<v1::CommitOffsetsResponse, ApiError> {
    let refused = commit_check::prepare(groups, caller, &mut request.offsets, origin).await;
    if request.offsets.is_empty() && !refused.is_empty() {
        return Ok(refused.add_to(v1::CommitOffsetsResponse::default()));
    }
    match ask(groups, caller, group, Call::CommitOffsets(request)).await? {
        (Reply::CommitOffsets(answer), _) => Ok(refused.add_to(answer)),
        _ => Err(unexpected_reply()),
    }
}

/// Commits those of the saved offsets for which the group waits.
pub async fn restore(
    groups: &Groups,
    caller: &Caller,
    request: v1::CommitOffsetsRequest,
    filter: Option<String>,
    mirrored: internal::MirroredOffsets,
) -> Result<v1::CommitOffsetsResponse, ApiError> {
    let v1::CommitOffsetsRequest { group_id, offsets, .. } = request;
    let mirrored = mirrored.into();
    let request = internal::RestoreOffsets { group_id, offsets, mirrored, filter, ..Default::default() };
    import(groups, caller, request).await
}

/// Sends saved or mirrored state to the group's coordinator.
pub async fn import(
    groups: &Groups,
    caller: &Caller,
    request: internal::RestoreOffsets,
) -> Result<v1::CommitOffsetsResponse, ApiError> {
    let group = Ids::STORED.group(&request.group_id, "group_id")?;
    let metadata_version = groups.context.metadata.image().version().get();
    let call = Call::RestoreOffsets(internal::RestoreOffsets { metadata_version, ..request });
    match ask(groups, caller, &group, call).await? {
        (Reply::CommitOffsets(answer), _) => Ok(answer),
        _ => Err(unexpected_reply()),
    }
}

/// Commits offsets as a part of a transaction that the group's shard has joined. `joined` is the answer to
/// that, if the transaction may end without a new epoch.
pub async fn commit_in_transaction(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
    transaction: &Transaction,
    joined: Option<&internal::JoinTransactionReply>,
    mut request: v1::CommitOffsetsRequest,
    origin: Origin,
) -> Result<v1::CommitOffsetsResponse, ApiError> {
    let refused = commit_check::prepare(groups, caller, &mut request.offsets, origin).await;
    if request.offsets.is_empty() && !refused.is_empty() {
        return Ok(refused.add_to(v1::CommitOffsetsResponse::default()));
    }
    let call = Call::CommitTransactionOffsets(internal::CommitTransactionOffsets {
        producer_id: transaction.producer_id.get(),
        producer_epoch: transaction.producer_epoch.get().into(),
        commit: Some(request),
        last_marker: joined.map(|joined| joined.last_marker),
        began_after: joined.and_then(|joined| joined.began_after),
    });
    match ask(groups, caller, group, call).await? {
        (Reply::CommitTransactionOffsets(answer), _) => Ok(refused.add_to(answer)),
        _ => Err(unexpected_reply()),
    }
}

/// Reads committed offsets. Keep the charge as long as the answer.
pub async fn fetch_offsets(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
    request: v1::FetchOffsetsRequest,
) -> Result<(v1::FetchOffsetsResponse, Charge), ApiError> {
    let answer = ask(groups, caller, group, Call::FetchOffsets(request)).await;
    match answer.map_err(|error| without_topic(caller, error))? {
        (Reply::FetchOffsets(answer), charge) => Ok((answer, charge)),
        _ => Err(unexpected_reply()),
    }
}

/// Removes the name of a topic from an error, unless the caller may see all topics.
fn without_topic(caller: &Caller, error: ApiError) -> ApiError {
    let is_limited = caller.access.reader().is_some_and(|reader| !reader.is_super_user);
    // With a field, the error is about saved offsets, and names no topic.
    if error.code != ErrorCode::UnstableOffsets || error.field.is_some() || !is_limited {
        return error;
    }
    ApiError::new(
        error.code,
        "an offset of the group is part of a transaction that is still open; retry later",
    )
}

/// Describes one group. Keep the charge as long as the answer.
pub async fn describe(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
) -> Result<(v1::GroupDescription, Charge), ApiError> {
    let request = v1::DescribeGroupsRequest { group_ids: vec![group.to_string()] };
    let (reply, charge) = ask(groups, caller, group, Call::DescribeGroup(request)).await?;
    let Reply::DescribeGroup(mut answer) = reply else { return Err(unexpected_reply()) };
    let result = answer.groups.pop().ok_or_else(unexpected_reply)?;
    match (result.error, result.group) {
        (Some(error), _) => Err(ApiError::from_proto(&error)),
        (None, Some(group)) => Ok((group, charge)),
        (None, None) => Err(unexpected_reply()),
    }
}

/// Deletes one group. If the group is unknown after a first attempt, it was deleted.
pub async fn delete(groups: &Groups, caller: &Caller, group: &GroupId) -> Result<(), ApiError> {
    let request = v1::DeleteGroupsRequest { group_ids: vec![group.to_string()] };
    let CallOutcome { result, may_have_run } = groups
        .coordinators
        .call(caller, Subject::Group(group), Call::DeleteGroup(request), Repeat::Never)
        .await;
    let (reply, _) = match result {
        Ok(answer) => answer,
        Err(error) if may_have_run && error.code == ErrorCode::UnknownGroup => return Ok(()),
        Err(error) => return Err(error),
    };
    let Reply::DeleteGroup(mut answer) = reply else { return Err(unexpected_reply()) };
    let error = answer.results.pop().ok_or_else(unexpected_reply)?.error;
    match error.as_ref().map(ApiError::from_proto) {
        Some(error) if may_have_run && error.code == ErrorCode::UnknownGroup => Ok(()),
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Deletes committed offsets of one group.
pub async fn delete_offsets(
    groups: &Groups,
    caller: &Caller,
    group: &GroupId,
    request: v1::DeleteOffsetsRequest,
) -> Result<v1::DeleteOffsetsResponse, ApiError> {
    let call = Call::DeleteOffsets(request);
    let answer = groups.coordinators.ask(caller, Subject::Group(group), call, Repeat::Never).await;
    match answer.map_err(|error| without_topic(caller, error))? {
        (Reply::DeleteOffsets(answer), _) => Ok(answer),
        _ => Err(unexpected_reply()),
    }
}
