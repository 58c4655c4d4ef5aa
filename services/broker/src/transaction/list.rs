//! Transactional ids for administrators: list and describe.

use super::{call, check, shards};
use crate::byte_budget::Charge;
use crate::coordinator::for_each::for_each;
use crate::coordinator::{Caller, all_shards, unexpected_reply};
use crate::node::Node;
use thalweg_core::metadata::shards::TRANSACTIONS_TOPIC;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};

/// The most states that a ListTransactions may name.
const MAX_STATES: usize = 16;

/// Serves ListTransactions. The answer has the ids of all coordinators, or the call fails. Keep the charge as
/// long as the answer.
pub async fn list(
    node: &Node,
    caller: &Caller,
    request: v1::ListTransactionsRequest,
) -> Result<(v1::ListTransactionsResponse, Charge), ApiError> {
    let known = |state: &i32| {
        v1::TransactionState::try_from(*state).is_ok_and(|state| state != v1::TransactionState::Unspecified)
    };
    if request.states.len() > MAX_STATES || !request.states.iter().all(known) {
        let message = "1 empty, 2 ongoing, 3 committing, 4 aborting, 5 committed, 6 aborted";
        return Err(ApiError::invalid("states", message));
    }
    if !shards::has_topic(node) {
        // No transactional id was used yet.
        return Ok((v1::ListTransactionsResponse::default(), node.answers.charge(0)));
    }
    let call = |shards| {
        Call::ListTransactions(internal::ListShardTransactions { shards, request: Some(request.clone()) })
    };
    let listed = all_shards::list(node, caller, TRANSACTIONS_TOPIC, call, |reply| match reply {
        Reply::ListTransactions(answer) => Ok(answer.transactions),
        _ => Err(unexpected_reply()),
    });
    let (mut transactions, charge) = listed.await?;
    transactions.sort_by(|a: &v1::TransactionListing, b| a.transactional_id.cmp(&b.transactional_id));
    // If a shard moved between two answers, both may list its ids.
    transactions.dedup_by(|a, b| a.transactional_id == b.transactional_id);
    Ok((v1::ListTransactionsResponse { transactions }, charge))
}

/// Serves DescribeTransactions. If the request names exactly one id, its error is the error of the call. Keep
/// the charge as long as the answer.
pub async fn describe(
    node: &Node,
    caller: &Caller,
    request: v1::DescribeTransactionsRequest,
) -> Result<(v1::DescribeTransactionsResponse, Charge), ApiError> {
    const FIELD: &str = "transactional_ids";
    let describe =
        |id: String| async move { call::describe(node, caller, &check::transactional_id(&id, FIELD)?).await };
    let failed = |id, error: &ApiError| v1::TransactionDescription {
        transactional_id: id,
        error: Some(error.to_proto()),
        ..Default::default()
    };
    let described = for_each(node, FIELD, request.transactional_ids, describe, failed);
    let (transactions, charge) = described.await?;
    Ok((v1::DescribeTransactionsResponse { transactions }, charge))
}
