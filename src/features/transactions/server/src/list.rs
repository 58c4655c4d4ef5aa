//! Transactional ids for administrators: list and describe.

use super::{call, shards};
use crate::Transactions;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::transaction::check_transactional_id;
use thalweg_coordinator_client::for_each::for_each;
use thalweg_coordinator_client::{ShardReplies, unexpected_reply};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;

/// The most states that a ListTransactions may name.
const MAX_STATES: usize = 16;
/// The most ids that a coordinator lists in one reply.
const MAX_LISTED: usize = 10_000;

/// Serves ListTransactions. Without `allow_partial`, the page has the ids of all coordinators, or the call
/// fails. Keep the charge as long as the answer.
pub async fn list(
    transactions: &Transactions,
    caller: &Caller,
    mut request: v1::ListTransactionsRequest,
) -> Result<(v1::ListTransactionsResponse, Charge), ApiError> {
    let known = |state: &i32| {
        v1::TransactionState::try_from(*state).is_ok_and(|state| state != v1::TransactionState::Unspecified)
    };
    if request.states.len() > MAX_STATES || !request.states.iter().all(known) {
        let message = "1 empty, 2 ongoing, 3 committing, 4 aborting, 5 committed, 6 aborted";
        return Err(ApiError::invalid("states", message));
    }
    if !request.page_token.is_empty() {
        check_transactional_id(&request.page_token, "page_token")?;
    }
    if !shards::exists(transactions).await? {
        // No transactional id was used yet.
        return Ok((v1::ListTransactionsResponse::default(), transactions.context.answers.charge(0)));
    }
    loop {
        let call = |shards: Vec<i32>| {
            Call::ListTransactions(internal::ListShardTransactions { shards, request: Some(request.clone()) })
        };
        let ShardReplies { replies, missing_shards, charge } =
            transactions.coordinators.list(caller, TRANSACTIONS_TOPIC, request.allow_partial, &call).await?;
        let replies = replies.into_iter().map(listings).collect::<Result<Vec<_>, _>>()?;
        let (mut transactions, end) = merge(replies, &request.page_token);
        // The token is an id, so it must be one that the caller may see.
        let may_see = |id: &str| caller.access.may(Operation::Describe, Resource::transactional_id(id));
        transactions.retain(|one| may_see(&one.transactional_id));
        let next_page_token = match (end, transactions.last()) {
            (None, _) => String::new(),
            (Some(_), Some(last)) => last.transactional_id.clone(),
            (Some(end), None) => {
                request.page_token = end;
                continue;
            }
        };
        return Ok((v1::ListTransactionsResponse { transactions, next_page_token, missing_shards }, charge));
    }
}

fn listings(reply: Reply) -> Result<Vec<v1::TransactionListing>, ApiError> {
    match reply {
        Reply::ListTransactions(answer) => Ok(answer.transactions),
        _ => Err(unexpected_reply()),
    }
}

/// Merges the sorted replies of the coordinators into the page that follows the id `after`. If a reply is
/// full, the page ends where the first full reply ends, and that id is returned too.
fn merge(
    replies: Vec<Vec<v1::TransactionListing>>,
    after: &str,
) -> (Vec<v1::TransactionListing>, Option<String>) {
    let full = replies.iter().filter(|reply| reply.len() >= MAX_LISTED);
    let end = full.filter_map(|reply| Some(reply.last()?.transactional_id.clone())).min();
    let is_on_page = |id: &str| id > after && end.as_deref().is_none_or(|end| id <= end);
    let mut page: Vec<_> =
        replies.into_iter().flatten().filter(|one| is_on_page(&one.transactional_id)).collect();
    page.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    // If a shard moved between two answers, both may list its ids.
    page.dedup_by(|a, b| a.transactional_id == b.transactional_id);
    (page, end)
}

/// Serves DescribeTransactions. If the request names exactly one id, its error is the error of the call. Keep
/// the charge as long as the answer.
pub async fn describe(
    transactions: &Transactions,
    caller: &Caller,
    request: v1::DescribeTransactionsRequest,
) -> Result<(v1::DescribeTransactionsResponse, Charge), ApiError> {
    const FIELD: &str = "transactional_ids";
    let describe = |id: String| async move {
        call::describe(transactions, caller, &check_transactional_id(&id, FIELD)?).await
    };
    let failed = |id, error: &ApiError| v1::TransactionDescription {
        transactional_id: id,
        error: Some(error.to_proto()),
        ..Default::default()
    };
    let described = for_each(&*transactions.coordinators, FIELD, request.transactional_ids, describe, failed);
    let (transactions, charge) = described.await?;
    Ok((v1::DescribeTransactionsResponse { transactions }, charge))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(numbers: impl Iterator<Item = usize>) -> Vec<v1::TransactionListing> {
        numbers
            .map(|n| v1::TransactionListing { transactional_id: format!("{n:05}"), ..Default::default() })
            .collect()
    }

    #[test]
    fn a_page_ends_where_the_first_full_reply_ends() {
        let replies = vec![reply(1..=MAX_LISTED), reply([0, 20_000].into_iter())];
        assert_eq!(merge(replies, ""), (reply(0..=MAX_LISTED), Some("10000".to_owned())));
        let rest = vec![reply(10_001..10_002), reply([0, 20_000].into_iter())];
        assert_eq!(merge(rest, "10000"), (reply([10_001, 20_000].into_iter()), None));
    }
}
