//! Writes of transactions that may end without a new epoch (design/transactions.md).

use super::Writes;
use super::admission::{self, Admitted, Authorized, Validated};
use super::batch::BatchResult;
use super::fence::refuse_internal;
use super::request::Acks;
use crate::caller::Caller;
use crate::hooks::JoinMode;
use crate::transaction::Transaction;
use std::sync::Arc;
use thalweg_partition::append::{SequenceRules, SharedEpochRules, Write};
use thalweg_partition::errors;
use thalweg_partition::replicas::Partition;
use thalweg_partition::transaction::must_confirm;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::JoinTransactionReply;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::batch::BatchHeader;
use thalweg_types::transaction::{BatchToWrite, TransactionalWrite};

/// Adds partitions to a transaction: all or none. Returns for each why it cannot be added.
pub async fn add_partitions(
    writes: &Writes,
    caller: &Caller,
    transaction: &Transaction,
    partitions: &[(&str, i32)],
) -> Result<Vec<Result<(), ApiError>>, ApiError> {
    let check = |&(topic, partition): &(&str, i32)| {
        check_topic(writes, caller, topic)?;
        let count = writes.local.engine.metadata.partition_count(topic).unwrap_or(0);
        if partition.try_into().is_ok_and(|partition| (0..count).contains(&partition)) {
            Ok(())
        } else {
            Err(writes.local.engine.not_led_here(topic, partition))
        }
    };
    let checked = Vec::from_iter(partitions.iter().map(check));
    if !partitions.is_empty() && checked.iter().all(Result::is_ok) {
        let mode = JoinMode::SharedEpoch { only_verifies: false };
        writes.hooks.transactions.join(caller, transaction, partitions, mode).await?;
    }
    Ok(checked)
}

fn check_topic(writes: &Writes, caller: &Caller, topic: &str) -> Result<(), ApiError> {
    caller.access.check(Operation::Write, Resource::topic(topic))?;
    refuse_internal(&writes.local.engine.metadata, topic)
}

/// Appends batches to partitions that this broker leads. One call to the coordinator covers all partitions in
/// which the transaction is not open yet. The results are in the order of the batches.
pub async fn append(writes: &Writes, caller: &Caller, write: TransactionalWrite<'_>) -> Vec<BatchResult> {
    let TransactionalWrite { id, only_verifies, batches } = write;
    let validated = admission::validate_batches(writes, &caller.access, &batches).await;
    let charges: Vec<_> =
        batches.iter().map(|batch| writes.local.in_flight.charge(batch.bytes.len())).collect();
    let mut request = Request { writes, caller, id, only_verifies, transaction: None };
    let mut checked = Vec::with_capacity(batches.len());
    for (batch, validated) in batches.into_iter().zip(validated) {
        checked.push(validated.and_then(|validated| request.check(batch, validated)));
    }

    let joined = request.join(&checked).await;

    let mut results = Vec::with_capacity(checked.len());
    for (batch, charge) in checked.into_iter().zip(charges) {
        results.push(match batch {
            Ok(batch) => request.append(batch, &joined).await.map(|write| (write, charge)),
            Err(error) => Err(error),
        });
    }
    results
}

/// The values that all batches of a request share.
struct Request<'a> {
    writes: &'a Writes,
    caller: &'a Caller,
    /// The transactional id.
    id: &'a str,
    /// Whether the producer must have added the partitions itself.
    only_verifies: bool,
    /// The transaction of the first batch that has passed the checks.
    transaction: Option<Transaction>,
}

/// A batch that can be appended when its partition has joined the transaction.
struct CheckedBatch<'a> {
    batch: BatchToWrite<'a>,
    validated: Validated,
    authorized: Authorized,
    partition: Arc<Partition>,
    transaction: Transaction,
    /// Whether the coordinator must be asked about the partition.
    must_join: bool,
    /// The number of the producer's last marker in the partition, before the coordinator was asked.
    last_marker: Option<i32>,
}

/// The coordinator's reply. `None` if no partition had to join.
type JoinResult = Result<Option<JoinTransactionReply>, ApiError>;

impl Request<'_> {
    fn check<'b>(
        &mut self,
        batch: BatchToWrite<'b>,
        validated: Validated,
    ) -> Result<CheckedBatch<'b>, ApiError> {
        let Request { writes, caller, id, .. } = *self;
        let authorized = admission::authorize_batch(writes, &caller.access, &batch, Some(id))?;
        let partition = writes.local.engine.led_here_of(batch.topic, batch.topic_id, batch.partition)?;
        let header = BatchHeader::parse(&batch.bytes).map_err(|error| errors::of_batch(&error, "records"))?;
        let transaction =
            Transaction::named(id, header.producer_id.get(), header.producer_epoch.get().into())?;
        if !header.attributes.is_transactional()
            || *self.transaction.get_or_insert_with(|| transaction.clone()) != transaction
        {
            let message = "all batches with a transactional id are part of one transaction";
            return Err(ApiError::invalid("records", message));
        }
        let must_join = must_confirm(&partition, header.producer_id, header.producer_epoch)
            || writes.hooks.transactions.is_unconfirmed(&transaction);
        let last_marker = if must_join && self.only_verifies {
            partition.log().last_marker(header.producer_id)
        } else {
            None
        };
        Ok(CheckedBatch { batch, validated, authorized, partition, transaction, must_join, last_marker })
    }

    async fn join(&self, batches: &[Result<CheckedBatch<'_>, ApiError>]) -> JoinResult {
        let mut partitions = Vec::new();
        for checked in batches.iter().flatten() {
            if checked.must_join {
                partitions.push((checked.batch.topic, checked.batch.partition));
            }
        }
        match &self.transaction {
            Some(transaction) if !partitions.is_empty() => {
                let mode = JoinMode::SharedEpoch { only_verifies: self.only_verifies };
                self.writes
                    .hooks
                    .transactions
                    .join(self.caller, transaction, &partitions, mode)
                    .await
                    .map(Some)
            }
            _ => Ok(None),
        }
    }

    async fn append(&self, checked: CheckedBatch<'_>, joined: &JoinResult) -> Result<Write, ApiError> {
        let CheckedBatch { batch, partition, transaction, .. } = checked;
        let mut rules = SharedEpochRules {
            confirmed_after: None,
            began_after: None,
            may_start_anywhere: batch.may_start_anywhere,
        };
        // The markers are kept until the append, so that they are synced together with the batch.
        let mut _markers = Vec::new();
        if checked.must_join
            && let Some(joined) = joined.as_ref().map_err(ApiError::clone)?
        {
            // If a marker has arrived during the call, the reply may be about the next transaction.
            let is_outdated = self.only_verifies
                && partition.log().last_marker(transaction.producer_id) != checked.last_marker;
            if !is_outdated {
                let partitions = [(batch.topic, batch.partition)];
                _markers =
                    self.writes.hooks.transactions.write_markers(&transaction, joined, &partitions).await?;
                rules.confirmed_after = Some(joined.last_marker);
                rules.began_after = joined.began_after;
            }
        }
        let mut admitted = Admitted::new(self.writes, checked.validated, checked.authorized, Acks::All);
        admitted.rules = SequenceRules::SharedEpoch(rules);
        admission::append_or_delay(self.writes, &partition, batch.bytes, admitted, self.id).await
    }
}
