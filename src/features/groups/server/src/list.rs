//! Groups for administrators: list, describe and delete.

use super::{call, check};
use crate::Groups;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::logs::deleted_topics;
use thalweg_coordinator_client::for_each::for_each;
use thalweg_coordinator_client::ids::Ids;
use thalweg_coordinator_client::{ShardReplies, answer_budget, unexpected_reply};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::access::{Operation, Resource, Verdict};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use tonic_prost::prost::Message;

/// The most states that a ListGroups may name.
const MAX_STATES: usize = 16;
/// The longest text by which a ListGroups selects, in bytes.
const MAX_TEXT_BYTES: usize = 1_024;

/// Serves ListGroups. Without `allow_partial`, the answer has the groups of all shards, or the call fails.
/// Keep the charge as long as the answer.
pub async fn list(
    groups: &Groups,
    caller: &Caller,
    request: v1::ListGroupsRequest,
) -> Result<(v1::ListGroupsResponse, Charge), ApiError> {
    let known =
        |state: &i32| v1::GroupState::try_from(*state).is_ok_and(|s| s != v1::GroupState::Unspecified);
    if request.states.len() > MAX_STATES || !request.states.iter().all(known) {
        return Err(ApiError::invalid("states", "1 empty, 2 assigning, 3 reconciling, 4 stable"));
    }
    if request.kinds.len() > MAX_STATES
        || request.kinds.iter().any(|kind| v1::GroupKind::try_from(*kind).is_err())
    {
        return Err(ApiError::invalid("kinds", "1 consumer group, 2 queue"));
    }
    if request.topic.len() > MAX_TEXT_BYTES || request.id_contains.len() > MAX_TEXT_BYTES {
        return Err(ApiError::invalid(
            "id_contains",
            format!("it and topic have at most {MAX_TEXT_BYTES} bytes"),
        ));
    }
    let call = |shards: Vec<i32>| {
        Call::ListGroups(internal::ListShardGroupsRequest { shards, request: Some(request.clone()) })
    };
    let ShardReplies { replies, missing_shards, charge } =
        groups.coordinators.list(caller, OFFSETS_TOPIC, request.allow_partial, &call).await?;
    let mut groups = Vec::new();
    for reply in replies {
        let Reply::ListGroups(answer) = reply else { return Err(unexpected_reply()) };
        groups.extend(answer.groups);
    }
    let wanted = request.id_contains.to_lowercase();
    groups.retain(|group: &v1::ListedGroup| {
        group.group_id > request.page_token
            && (wanted.is_empty() || group.group_id.to_lowercase().contains(&wanted))
            && caller.access.may(Operation::Describe, Resource::group(&group.group_id))
    });
    groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    // If a shard moved between two answers, both may list its groups.
    groups.dedup_by(|a, b| a.group_id == b.group_id);
    let mut next_page_token = String::new();
    if (1..groups.len()).contains(&(request.page_size as usize)) {
        groups.truncate(request.page_size as usize);
        next_page_token.extend(groups.last().map(|last| last.group_id.as_str()));
    }
    Ok((v1::ListGroupsResponse { groups, missing_shards, next_page_token }, charge))
}

/// Serves DescribeGroups. If the request names exactly one group, its error is the error of the call. Keep
/// the charge as long as the answer.
pub async fn describe(
    groups: &Groups,
    caller: &Caller,
    request: v1::DescribeGroupsRequest,
) -> Result<(v1::DescribeGroupsResponse, Charge), ApiError> {
    let described = for_each_group(groups, request.group_ids, |id| async move {
        let group_id = Ids::STORED.group(&id, "group_ids")?;
        let (mut group, charge) = call::describe(groups, caller, &group_id).await?;
        let deleted =
            deleted_topics(&*groups.logs, group.partitions.iter().map(|one| &one.topic).collect()).await;
        group.partitions.retain(|one| !deleted.contains(&one.topic));
        Ok((v1::GroupResult { group_id: id, group: Some(group), error: None }, charge))
    });
    let (groups, charge) = described.await?;
    Ok((v1::DescribeGroupsResponse { groups }, charge))
}

/// Serves DeleteGroups. If the request names exactly one group, its error is the error of the call. Keep the
/// charge as long as the answer.
pub async fn delete(
    groups: &Groups,
    caller: &Caller,
    request: v1::DeleteGroupsRequest,
) -> Result<(v1::DeleteGroupsResponse, Charge), ApiError> {
    let deleted = for_each_group(groups, request.group_ids, |id| async move {
        let group_id = Ids::STORED.group(&id, "group_ids")?;
        call::delete(groups, caller, &group_id).await?;
        Ok((v1::GroupResult { group_id: id, group: None, error: None }, groups.context.answers.charge(0)))
    });
    let (results, charge) = deleted.await?;
    Ok((v1::DeleteGroupsResponse { results }, charge))
}

/// Calls `act` for each group.
async fn for_each_group<F>(
    groups: &Groups,
    ids: Vec<String>,
    act: impl Fn(String) -> F,
) -> Result<(Vec<v1::GroupResult>, Charge), ApiError>
where
    F: Future<Output = Result<(v1::GroupResult, Charge), ApiError>>,
{
    let failed =
        |id, error: &ApiError| v1::GroupResult { group_id: id, group: None, error: Some(error.to_proto()) };
    for_each(&*groups.coordinators, "group_ids", ids, act, failed).await
}

/// Serves DeleteOffsets. If the request names exactly one partition, its error is the error of the call. Keep
/// the charge as long as the answer.
pub async fn delete_offsets(
    groups: &Groups,
    caller: &Caller,
    mut request: v1::DeleteOffsetsRequest,
) -> Result<(v1::DeleteOffsetsResponse, Charge), ApiError> {
    let group = Ids::STORED.group(&request.group_id, "group_id")?;
    if request.topics.is_empty() {
        return Err(ApiError::invalid("topics", "name at least one topic"));
    }
    request.topics = check::topics(groups, &caller.access, request.topics, "topics")?;
    // The right on the group is enough, unless a rule denies the topic.
    let is_denied =
        |topic: &&String| caller.access.verdict(Operation::Read, Resource::topic(topic)) == Verdict::Denied;
    caller
        .access
        .check_topics(Operation::Read, request.topics.iter().map(|one| &one.topic).filter(is_denied))?;
    check::ids_fit_names(groups, &caller.access, &request.topics, "topics")?;
    let is_single = matches!(request.topics.as_slice(), [topic] if topic.partitions.len() == 1);
    // A topic without partitions stands for all of its partitions.
    let count = if is_single { 1 } else { check::MAX_PARTITIONS };
    let mut charge = answer_budget::charge_results(&groups.context.answers, count)?;
    let answer = call::delete_offsets(groups, caller, &group, request).await?;
    charge.grow(answer.encoded_len());
    match answer.results.as_slice() {
        [only] if is_single => match &only.error {
            Some(error) => Err(ApiError::from_proto(error)),
            None => Ok((answer, charge)),
        },
        _ => Ok((answer, charge)),
    }
}
