//! Writes of transactions that may end without a new epoch (ADR 43).

use super::fence::{Writer, refuse_internal};
use super::request::Acks;
use super::{Appender, Writes, delayed};
use crate::access::Caller;
use crate::transaction::join::{Transaction, join_in_shared_epoch, write_markers};
use std::sync::Arc;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::batch::BatchHeader;
use thalweg_core::transaction::{BatchToWrite, TransactionalWrite};
use thalweg_partition::append::{SequenceRules, SharedEpochRules, Write};
use thalweg_partition::errors;
use thalweg_partition::replicas::Partition;
use thalweg_partition::transaction::must_confirm;
use thalweg_proto::ApiError;

/// Adds partitions to a transaction: all or none. Returns for each why it cannot be added.
pub async fn add_partitions(
    writes: &Writes,
    caller: &Caller,
    transaction: &Transaction,
    partitions: &[(&str, i32)],
) -> Result<Vec<Result<(), ApiError>>, ApiError> {
    let check = |&(topic, partition): &(&str, i32)| {
        check_topic(writes, caller, topic)?;
        let count = writes.engine.metadata.partition_count(topic).unwrap_or(0);
        match partition.try_into().is_ok_and(|partition| (0..count).contains(&partition)) {
            true => Ok(()),
            false => Err(writes.engine.not_led_here(topic, partition)),
        }
    };
    let checked = Vec::from_iter(partitions.iter().map(check));
    if !partitions.is_empty() && checked.iter().all(Result::is_ok) {
        join_in_shared_epoch(&writes.transactions, caller, transaction, partitions, false).await?;
    }
    Ok(checked)
}

fn check_topic(writes: &Writes, caller: &Caller, topic: &str) -> Result<(), ApiError> {
    caller.access.check(Operation::Write, Resource::topic(topic))?;
    refuse_internal(&writes.engine.metadata, topic)
}

/// Checks the caller's rights, and appends the batches to partitions that this broker leads. One call to the
/// coordinator covers all partitions in which the transaction is not open yet. Each batch has its own result.
pub async fn append(
    writes: &Writes,
    caller: &Caller,
    write: TransactionalWrite<'_>,
) -> Vec<Result<Write, ApiError>> {
    let mut transaction = None;
    let mut admit = |batch: &BatchToWrite<'_>| -> Result<(Arc<Partition>, bool), ApiError> {
        caller.access.check(Operation::Write, Resource::transactional_id(write.id))?;
        check_topic(writes, caller, batch.topic)?;
        let partition = writes.engine.led_here_of(batch.topic, batch.topic_id, batch.partition)?;
        let header = BatchHeader::parse(&batch.bytes).map_err(|error| errors::of_batch(&error, "records"))?;
        let own = Transaction::named(write.id, header.producer_id.get(), header.producer_epoch.get().into())?;
        let joins = must_confirm(&partition, own.producer_id, own.producer_epoch)
            || writes.transactions.is_unconfirmed(&own);
        if !header.attributes.is_transactional() || *transaction.get_or_insert_with(|| own.clone()) != own {
            return Err(ApiError::invalid(
                "records",
                "all batches with a transactional id are part of one transaction",
            ));
        }
        Ok((partition, joins))
    };
    let admitted = Vec::from_iter(write.batches.iter().map(&mut admit));
    let joining =
        write.batches.iter().zip(&admitted).filter(|(_, admitted)| matches!(admitted, Ok((_, true))));
    let joining = Vec::from_iter(joining.map(|(batch, _)| (batch.topic, batch.partition)));
    // If a marker arrives during the call, the answer may be about the next transaction.
    let verified = transaction.as_ref().filter(|_| write.only_verifies).map(|of| of.producer_id);
    let last_marker = |admitted: &Result<(Arc<Partition>, bool), ApiError>| match admitted {
        Ok((partition, true)) => partition.log().last_marker(verified?),
        _ => None,
    };
    let markers_before = Vec::from_iter(admitted.iter().map(last_marker));
    let joined = match transaction.as_ref().filter(|_| !joining.is_empty()) {
        Some(of) => {
            let joined =
                join_in_shared_epoch(&writes.transactions, caller, of, &joining, write.only_verifies);
            Some(joined.await.map(|joined| (of, joined)))
        }
        None => None,
    };
    let (mut appender, id) = (Appender::new(Writer::Client(caller.access.clone())), write.id);
    let mut append = async |batch: BatchToWrite<'_>, admitted: Result<_, ApiError>, before| {
        let is_overtaken = last_marker(&admitted) != before;
        let (partition, joins): (Arc<Partition>, bool) = admitted?;
        let joined = joined.as_ref().filter(|_| joins).map(|joined| joined.as_ref().map_err(ApiError::clone));
        let joined = joined.transpose()?.filter(|_| !is_overtaken);
        // They are synced together with the batch.
        let _markers = match joined {
            Some((of, joined)) => {
                write_markers(&writes.transactions, of, joined, &[(batch.topic, batch.partition)]).await?
            }
            None => Vec::new(),
        };
        appender.rules = SequenceRules::SharedEpoch(SharedEpochRules {
            confirmed_after: joined.map(|(_, joined)| joined.last_marker),
            began_after: joined.and_then(|(_, joined)| joined.began_after),
            may_start_anywhere: batch.may_start_anywhere,
        });
        if delayed::allows_headers(writes, batch.topic) {
            let terms = (Acks::All, appender.rules);
            return Box::pin(delayed::append_with_headers(writes, &partition, batch.bytes, terms, id)).await;
        }
        appender.write(writes, &partition, batch.bytes, Acks::All, writes.engine.clock.now(), "records")
    };
    let mut results = Vec::with_capacity(admitted.len());
    for ((batch, admitted), before) in write.batches.into_iter().zip(admitted).zip(markers_before) {
        results.push(append(batch, admitted, before).await);
    }
    results
}
