//! The operations of producers that may have several transactions in one epoch (ADR 43).

use super::{Answer, Operations, checked};
use crate::access::Caller;
use crate::byte_budget::Charge;
use crate::group::in_transaction::add_in_shared_epoch;
use crate::produce::shared_epoch;
use crate::transaction::end_in_epoch;
use crate::transaction::join::Transaction;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::metadata::features::SECURE_KAFKA_LEVEL;
use thalweg_core::transaction::TransactionalWrite;
use thalweg_partition::append::Write;
use thalweg_proto::{ApiError, v1};

impl Operations {
    /// Whether the cluster's feature level allows these operations.
    pub fn has_shared_epochs(&self) -> bool {
        self.local.engine.metadata.image().feature_level() >= SECURE_KAFKA_LEVEL
    }

    /// Adds partitions to the transaction of a transactional id, producer id and epoch: all or none. Returns for each
    /// why it cannot be added.
    pub async fn add_to_transaction(
        &self,
        caller: &Caller,
        (id, producer_id, epoch): (&str, i64, i16),
        partitions: &[(&str, i32)],
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        caller.access.check(Operation::Write, Resource::transactional_id(id))?;
        let transaction = Transaction::named(id, producer_id, epoch.into())?;
        shared_epoch::add_partitions(&self.writes, caller, &transaction, partitions).await
    }

    /// Appends batches of a transaction. Keep each charge until its write is acknowledged.
    pub async fn append_in_transaction(
        &self,
        caller: &Caller,
        write: TransactionalWrite<'_>,
    ) -> Vec<Result<(Write, Charge), ApiError>> {
        let writes = &self.writes;
        let charges =
            Vec::from_iter(write.batches.iter().map(|batch| writes.in_flight.charge(batch.bytes.len())));
        let written = shared_epoch::append(writes, caller, write).await;
        written.into_iter().zip(charges).map(|(write, charge)| Ok((write?, charge))).collect()
    }

    /// Commits offsets in a transaction. With `only_verifies`, the group must be part of it. A commit without
    /// offsets only adds the group.
    pub async fn add_offsets_in_epoch(
        &self,
        caller: &Caller,
        request: v1::AddOffsetsRequest,
        only_verifies: bool,
    ) -> Result<Answer<v1::AddOffsetsResponse>, ApiError> {
        let work = |request| add_in_shared_epoch(&self.groups, caller, request, only_verifies);
        checked(caller, "add_offsets", request, work).await
    }

    /// Ends a transaction, and keeps the producer's epoch.
    pub async fn end_in_epoch(
        &self,
        caller: &Caller,
        request: v1::EndTransactionRequest,
    ) -> Result<Answer<v1::EndTransactionResponse>, ApiError> {
        let work = |request| end_in_epoch(&self.transactions.transactions, caller, request);
        checked(caller, "end_transaction", request, work).await
    }
}
