//! ResolveTransaction: an operator decides about a transaction whose outcome no coordinator knows.

use super::{check, open, outcomes, shards};
use crate::Transactions;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_cluster_logs::transaction::check_producer;
use thalweg_proto::internal::v1::{FoundOutcome, OpenTransaction};
use thalweg_proto::v1::transaction_service_client::TransactionServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_transaction_rules::ProducerIdentity;
use thalweg_types::transaction::{Outcome, UNKNOWN_MARKER};
use thalweg_types::{BrokerId, ErrorCode, PartitionId, TopicPartition};

/// Ends the transaction on all brokers that are alive. After an error it may have ended on some, and the call
/// can be repeated.
pub async fn everywhere(
    transactions: &Transactions,
    caller: &Caller,
    request: v1::ResolveTransactionRequest,
) -> Result<v1::ResolveTransactionResponse, ApiError> {
    let (who, outcome) = parse(request)?;
    if let Some(shard) = shards::all(transactions).into_iter().next() {
        let nowhere = TopicPartition::new(shard.topic, PartitionId(-1));
        check_unknown(transactions, caller, vec![open::query(who, &nowhere, UNKNOWN_MARKER)], outcome)
            .await?;
    }
    let is_other = |id: &BrokerId| *id != transactions.context.config.node_id;
    let image = transactions.context.metadata.snapshot();
    let others = image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id).filter(is_other);
    let ask = |id| async move {
        let call = |channel, request| async move {
            TransactionServiceClient::new(channel).resolve_transaction(request).await
        };
        transactions
            .local
            .peers
            .call(id, caller.until(), request, call)
            .await
            .map_err(|failure| failure.into_error())
    };
    let asked: Vec<_> = others.map(ask).collect();
    let (own, answers) = tokio::join!(here(transactions, caller, request), join_all(asked));
    let mut ended = Vec::new();
    for answer in answers.into_iter().chain([own]) {
        for topic in answer?.partitions {
            ended.extend(topic.partitions.iter().map(|partition| (topic.topic.clone(), *partition)));
        }
    }
    Ok(response(ended))
}

/// Ends the transaction in the partitions that this broker leads.
pub async fn here(
    transactions: &Transactions,
    caller: &Caller,
    request: v1::ResolveTransactionRequest,
) -> Result<v1::ResolveTransactionResponse, ApiError> {
    let (who, outcome) = parse(request)?;
    let (mut found, failed) = open::list(transactions, caller).await;
    if let Some(error) = failed {
        return Err(error);
    }
    found.retain(|open| open.who == who);
    // In a shared epoch, each partition can have another transaction open.
    for chunk in found.chunks(open::MAX_ASKED) {
        let asked = chunk.iter().map(open::Open::query).collect();
        check_unknown(transactions, caller, asked, outcome).await?;
    }
    let ends: Vec<_> =
        found.iter().map(|open| open::end(transactions, caller, open, outcome, None)).collect();
    join_all(ends).await.into_iter().collect::<Result<(), _>>()?;
    transactions.context.problems.clear(ProblemKind::UnknownOutcome, &outcomes::subject(who));
    Ok(response(found.iter().map(|open| (open.at.topic.to_string(), open.at.partition.get())).collect()))
}

fn parse(request: v1::ResolveTransactionRequest) -> Result<(ProducerIdentity, Outcome), ApiError> {
    let (id, epoch) = check_producer(request.producer_id, request.producer_epoch)?;
    Ok((ProducerIdentity { id, epoch }, check::outcome(request.outcome)?))
}

/// Checks that no coordinator contradicts the outcome, now or later.
async fn check_unknown(
    transactions: &Transactions,
    caller: &Caller,
    asked: Vec<OpenTransaction>,
    outcome: Outcome,
) -> Result<(), ApiError> {
    let (known, failed) = open::ask(transactions, caller, asked).await;
    known.iter().try_for_each(|found| match found {
        Some(found) => check_agrees(found, outcome),
        None => failed.clone().map_or(Ok(()), Err),
    })
}

fn check_agrees(found: &FoundOutcome, outcome: Outcome) -> Result<(), ApiError> {
    let id = &found.transactional_id;
    let message = match check::outcome(found.outcome) {
        Ok(known) if known == outcome => return Ok(()),
        Ok(Outcome::Commit) => {
            format!("the transaction of {id} is committed, and its partitions learn that by themselves")
        }
        Ok(Outcome::Abort) => {
            format!("the transaction of {id} is aborted, and its partitions learn that by themselves")
        }
        Err(_) => format!(
            "the transaction belongs to {id}, whose coordinator will end it; to abort it now, name that id"
        ),
    };
    Err(ApiError::new(ErrorCode::InvalidTransactionState, message))
}

fn response(ended: Vec<(String, i32)>) -> v1::ResolveTransactionResponse {
    let mut topics: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    for (topic, partition) in ended {
        topics.entry(topic).or_default().insert(partition);
    }
    let topic = |(topic, partitions): (String, BTreeSet<i32>)| v1::TopicPartitions {
        topic,
        partitions: partitions.into_iter().collect(),
        ..Default::default()
    };
    v1::ResolveTransactionResponse { partitions: topics.into_iter().map(topic).collect() }
}
