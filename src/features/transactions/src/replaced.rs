//! Finds out at a commit whether the refused writes of a transaction were repeated with success.

use crate::Transactions;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use thalweg_cluster_logs::local::acks::acknowledged;
use thalweg_cluster_logs::peers::failure::Failure;
use thalweg_cluster_logs::retry::{Leader, LeaderCall};
use thalweg_cluster_logs::transaction::{Transaction, check_producer};
use thalweg_core::transaction::{TransactionWrite, WriteKind, WriteTarget};
use thalweg_partition::Engine;
use thalweg_partition::append::Write;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::transaction_marker_service_client::TransactionMarkerServiceClient;
use tokio::time::Instant;
use tonic::{Code, Response};

/// How many partitions are asked at the same time.
const PARTITIONS_AT_ONCE: usize = 32;

/// Why the transaction must not be committed. `None` if all of its refused writes are replaced.
pub async fn find_missing(
    transactions: &Transactions,
    transaction: &Transaction,
    refused: internal::RefusedWrites,
    until: Instant,
) -> Result<Option<String>, ApiError> {
    if refused.are_too_many {
        return Ok(Some("too many of its writes have failed".to_owned()));
    }
    let check = |write: internal::TransactionWrite| async move {
        let write = TransactionWrite::from(write);
        let is_replaced = is_replaced(transactions, transaction, &write, until).await?;
        Ok::<_, ApiError>((!is_replaced).then_some(write.target))
    };
    let mut checks = stream::iter(refused.writes).map(check).buffered(PARTITIONS_AT_ONCE);
    while let Some(missing) = checks.try_next().await? {
        if let Some(target) = missing {
            return Ok(Some(format!("a write of {target} has failed, and no retry has replaced it")));
        }
    }
    Ok(None)
}

async fn is_replaced(
    transactions: &Transactions,
    transaction: &Transaction,
    write: &TransactionWrite,
    until: Instant,
) -> Result<bool, ApiError> {
    // The coordinator has removed the writes of other kinds that were replaced.
    let WriteTarget { kind: WriteKind::Records, topic, partition, .. } = &write.target else {
        return Ok(false);
    };
    let Transactions { local, engine, .. } = transactions;
    let exists = || engine.known_topic(topic).is_some_and(|known| (0..known.partitions).contains(partition));
    if !exists() {
        // The retry may have gone to a topic that was created a moment ago.
        local.wait_for_current_metadata().await;
        if !exists() {
            return Ok(false);
        }
    }
    let request = &internal::CountRecordsRequest {
        topic: topic.clone(),
        partition: *partition,
        producer_id: transaction.producer_id.get(),
        producer_epoch: transaction.producer_epoch.get().into(),
    };
    let ask = |leader| {
        async move {
            let Leader::Remote(leader) = leader else {
                return count_records(engine, request, until).await.map_err(Failure::of_error);
            };
            let call = |channel, request| async move {
                match TransactionMarkerServiceClient::new(channel).count_records(request).await {
                    // During a rolling upgrade, a leader that cannot tell must not block the commit.
                    Err(status) if status.code() == Code::Unimplemented => {
                        Ok(Response::new(internal::CountRecordsResponse { next_sequence: i32::MAX }))
                    }
                    answer => answer,
                }
            };
            local.peers.call(leader, until, request.clone(), call).await
        }
        .boxed()
    };
    let to = LeaderCall {
        topic,
        topic_id: &[],
        partition: *partition,
        is_idempotent: true,
        if_invalid: Failure::NotDone,
        until,
    };
    Ok(i64::from(local.at_leader(to, ask).await?.next_sequence) >= write.end)
}

/// Serves CountRecords for a partition that this broker leads.
pub async fn count_records(
    engine: &Engine,
    request: &internal::CountRecordsRequest,
    until: Instant,
) -> Result<internal::CountRecordsResponse, ApiError> {
    let (producer_id, producer_epoch) = check_producer(request.producer_id, request.producer_epoch)?;
    let partition = engine.led_here(&request.topic, request.partition)?;
    let role =
        partition.leading().ok_or_else(|| engine.not_led_here(&request.topic, request.partition))?.clone();
    let next_sequence = partition.log().next_sequence(producer_id, producer_epoch).get();
    if next_sequence > 0 {
        // A write that has timed out is in this log, but may still get lost.
        acknowledged(engine, &Write::newest(&partition, &role), until).await?;
    }
    Ok(internal::CountRecordsResponse { next_sequence })
}
