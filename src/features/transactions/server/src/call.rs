//! Calls about one transactional id, to the coordinator that serves it.
//!
//! The calls of a producer may be repeated if nobody knows whether they were executed: each transaction has a
//! producer epoch or a number of its own, by which the coordinator recognises a repeated call. An operator's
//! abort may not be repeated, because the producer may have begun its next transaction.

use super::{check, shards};
use crate::Transactions;
use thalweg_cluster_logs::caller::{Caller, Protocol};
use thalweg_cluster_logs::local::time_left;
use thalweg_cluster_logs::transaction::{Transaction, check_transactional_id};
use thalweg_coordinator_client::{Repeat, Subject, unexpected_reply};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::transaction::{LAST_PRODUCER_EPOCH, Outcome, TransactionalId};
use thalweg_types::{ErrorCode, ProducerId, Retriable, TopicPartition};
use tokio::time::Instant;

/// Gives a transactional id a producer, and ends the transaction that its last producer left open.
pub async fn init_producer(
    transactions: &Transactions,
    caller: &Caller,
    id: &TransactionalId,
    call: internal::InitTransactionalProducer,
) -> Result<v1::InitProducerResponse, ApiError> {
    let call = Call::InitProducer(call);
    match transactions.coordinators.ask(caller, Subject::Transaction(id), call, Repeat::Safe).await? {
        (Reply::InitProducer(answer), _) => Ok(answer),
        _ => Err(unexpected_reply()),
    }
}

/// Adds partitions to a transaction.
pub async fn join(
    transactions: &Transactions,
    caller: &Caller,
    id: &TransactionalId,
    call: internal::JoinTransaction,
) -> Result<internal::JoinTransactionReply, ApiError> {
    shards::check_topic(transactions).await?;
    let call = Call::JoinTransaction(call);
    match transactions.coordinators.ask(caller, Subject::Transaction(id), call, Repeat::Safe).await? {
        (Reply::JoinTransaction(answer), _) => Ok(answer),
        _ => Err(unexpected_reply()),
    }
}

/// Commits or aborts a transaction.
pub async fn end(
    transactions: &Transactions,
    caller: &Caller,
    request: v1::EndTransactionRequest,
    leader_markers: Option<internal::LeaderMarkers>,
) -> Result<v1::EndTransactionResponse, ApiError> {
    decide(transactions, caller, request, leader_markers, None).await
}

/// Commits or aborts a transaction whose producer keeps its epoch.
pub async fn end_in_epoch(
    transactions: &Transactions,
    caller: &Caller,
    request: v1::EndTransactionRequest,
) -> Result<v1::EndTransactionResponse, ApiError> {
    let id = check_transactional_id(&request.transactional_id, "transactional_id")?;
    // The end can reach the coordinator after the client has ended the transaction through another broker. So
    // it must name the transaction that is open now.
    let question = internal::JoinTransaction {
        transactional_id: request.transactional_id.clone(),
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        only_verifies: true,
        ..Default::default()
    };
    let open_after = match join(transactions, caller, &id, question).await {
        Ok(open) => open.last_marker,
        Err(error) if error.retriable() == Retriable::No => -1,
        Err(error) => return Err(error),
    };
    decide(transactions, caller, request, None, Some(open_after)).await
}

async fn decide(
    transactions: &Transactions,
    caller: &Caller,
    request: v1::EndTransactionRequest,
    leader_markers: Option<internal::LeaderMarkers>,
    open_after: Option<i32>,
) -> Result<v1::EndTransactionResponse, ApiError> {
    let transaction =
        Transaction::named(&request.transactional_id, request.producer_id, request.producer_epoch)?;
    let outcome = check::outcome(request.outcome)?;
    shards::check_topic(transactions).await?;
    let is_last_epoch = request.producer_epoch >= i32::from(LAST_PRODUCER_EPOCH.get());
    let fresh_producer_id =
        if is_last_epoch { fresh_producer_id(transactions, caller.until()).await?.get() } else { -1 };
    let needs_all_writes = outcome == Outcome::Commit && caller.protocol != Protocol::Kafka;
    let call = internal::EndTransaction {
        request: Some(request),
        fresh_producer_id,
        leader_markers,
        open_after,
        needs_all_writes,
    };
    let caller = &caller.within(caller.timeout);
    if needs_all_writes {
        transactions.reports.wait_until_sent(&transaction.id, caller.until()).await?;
    }
    match ask_to_end(transactions, caller, &transaction.id, call.clone()).await? {
        Reply::EndTransaction(answer) => Ok(answer),
        Reply::RefusedWrites(refused) => {
            abort_incomplete(transactions, caller, &transaction.id, call, &refused.cause).await
        }
        _ => Err(unexpected_reply()),
    }
}

/// Aborts a transaction in place of its commit, and returns the answer to the commit.
async fn abort_incomplete(
    transactions: &Transactions,
    caller: &Caller,
    id: &TransactionalId,
    commit: internal::EndTransaction,
    cause: &str,
) -> Result<v1::EndTransactionResponse, ApiError> {
    let mut abort = commit.clone();
    abort.request.iter_mut().for_each(|request| request.set_outcome(v1::TransactionOutcome::Abort));
    match ask_to_end(transactions, caller, id, abort).await {
        Ok(_) => {
            let message =
                format!("the transaction was aborted, because {cause}; abort it too, and begin again");
            Err(ApiError::new(ErrorCode::TransactionAborted, message))
        }
        // Another attempt has committed it meanwhile.
        Err(error) if error.code == ErrorCode::InvalidTransactionState => {
            match ask_to_end(transactions, caller, id, commit).await? {
                Reply::EndTransaction(answer) => Ok(answer),
                _ => Err(unexpected_reply()),
            }
        }
        Err(error) => Err(error),
    }
}

async fn ask_to_end(
    transactions: &Transactions,
    caller: &Caller,
    id: &TransactionalId,
    call: internal::EndTransaction,
) -> Result<Reply, ApiError> {
    let call = Call::EndTransaction(call);
    Ok(transactions.coordinators.ask(caller, Subject::Transaction(id), call, Repeat::Safe).await?.0)
}

/// Tells the coordinator what has become of writes.
pub async fn report_writes(
    transactions: &Transactions,
    caller: &Caller,
    id: &TransactionalId,
    call: internal::ReportWrites,
) -> Result<(), ApiError> {
    shards::check_topic(transactions).await?;
    let call = Call::ReportWrites(call);
    match transactions.coordinators.ask(caller, Subject::Transaction(id), call, Repeat::Safe).await? {
        (Reply::ReportWrites(_), _) => Ok(()),
        _ => Err(unexpected_reply()),
    }
}

/// Describes a transactional id. Keep the charge as long as the answer.
pub async fn describe(
    transactions: &Transactions,
    caller: &Caller,
    id: &TransactionalId,
) -> Result<(v1::TransactionDescription, Charge), ApiError> {
    shards::check_topic(transactions).await?;
    let request = v1::DescribeTransactionsRequest { transactional_ids: vec![id.to_string()] };
    let call = Call::DescribeTransaction(request);
    let (reply, charge) =
        transactions.coordinators.ask(caller, Subject::Transaction(id), call, Repeat::Safe).await?;
    let Reply::DescribeTransaction(mut answer) = reply else { return Err(unexpected_reply()) };
    let described = answer.transactions.pop().ok_or_else(unexpected_reply)?;
    match &described.error {
        Some(error) => Err(ApiError::from_proto(error)),
        None => Ok((described, charge)),
    }
}

/// Aborts the current transaction of a transactional id, whoever its producer is.
pub async fn abort(transactions: &Transactions, caller: &Caller, id: &str) -> Result<(), ApiError> {
    let id = check_transactional_id(id, "transactional_id")?;
    shards::check_topic(transactions).await?;
    let request = v1::AbortTransactionRequest { transactional_id: id.to_string(), partition: None };
    let call = Call::AbortTransaction(request);
    match transactions.coordinators.ask(caller, Subject::Transaction(&id), call, Repeat::Never).await? {
        (Reply::AbortTransaction(_), _) => Ok(()),
        _ => Err(unexpected_reply()),
    }
}

/// Ends transactions in one shard of groups. Returns one result for each marker.
pub async fn end_offset_transactions(
    transactions: &Transactions,
    caller: &Caller,
    shard: &TopicPartition,
    markers: Vec<internal::TransactionMarker>,
) -> Result<Vec<Result<(), ApiError>>, ApiError> {
    let count = markers.len();
    let call = internal::EndOffsetTransactions { shard: shard.partition.get(), markers };
    let call = Call::EndOffsetTransactions(call);
    let (reply, _) = transactions.coordinators.ask(caller, Subject::Shard(shard), call, Repeat::Safe).await?;
    match reply {
        Reply::EndOffsetTransactions(answer) if answer.results.len() == count => {
            let result = |result: internal::MarkerResult| match &result.error {
                Some(error) => Err(ApiError::from_proto(error)),
                None => Ok(()),
            };
            Ok(answer.results.into_iter().map(result).collect())
        }
        _ => Err(unexpected_reply()),
    }
}

/// Lists the transactions that have offsets in one shard of groups, as the markers that would abort them.
pub async fn list_offset_transactions(
    transactions: &Transactions,
    caller: &Caller,
    shard: &TopicPartition,
) -> Result<Vec<internal::TransactionMarker>, ApiError> {
    let call =
        Call::ListOffsetTransactions(internal::ListOffsetTransactions { shard: shard.partition.get() });
    match transactions.coordinators.ask(caller, Subject::Shard(shard), call, Repeat::Safe).await? {
        (Reply::ListOffsetTransactions(answer), _) => Ok(answer.markers),
        _ => Err(unexpected_reply()),
    }
}

/// Asks one shard of transactional ids what it knows of these transactions.
pub async fn find_outcomes(
    transactions: &Transactions,
    caller: &Caller,
    shard: TopicPartition,
    open: Vec<internal::OpenTransaction>,
) -> Result<Vec<internal::FoundOutcome>, ApiError> {
    let call =
        Call::FindOutcomes(internal::FindOutcomes { shard: shard.partition.get(), transactions: open });
    match transactions.coordinators.ask(caller, Subject::Shard(&shard), call, Repeat::Safe).await? {
        (Reply::FindOutcomes(answer), _) => Ok(answer.found),
        _ => Err(unexpected_reply()),
    }
}

/// A producer id that nobody uses.
pub async fn fresh_producer_id(transactions: &Transactions, until: Instant) -> Result<ProducerId, ApiError> {
    let within = time_left(until).min(transactions.context.config.intervals.metadata_wait);
    let id = transactions.local.new_producer_id(within).await?;
    Ok(transactions.owners.bind(id, None))
}
