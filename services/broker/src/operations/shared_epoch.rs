//! The operations of producers that may have several transactions in one epoch (design/transactions.md).

use super::{Answer, Operations, checked};
use crate::access::Caller;
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_partition::append::Write;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::transaction::TransactionalWrite;

impl Operations {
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
        self.logs.add_to_transaction(caller, &transaction, partitions).await
    }

    /// Appends batches of a transaction. Keep each charge until its write is acknowledged.
    pub async fn append_in_transaction(
        &self,
        caller: &Caller,
        write: TransactionalWrite<'_>,
    ) -> Vec<Result<(Write, Charge), ApiError>> {
        self.logs.append_in_transaction(caller, write).await
    }

    /// Commits offsets in a transaction. With `only_verifies`, the group must be part of it. A commit without
    /// offsets only adds the group.
    pub async fn add_offsets_in_epoch(
        &self,
        caller: &Caller,
        request: v1::AddOffsetsRequest,
        only_verifies: bool,
    ) -> Result<Answer<v1::AddOffsetsResponse>, ApiError> {
        let work = |request| self.groups.add_offsets_in_epoch(caller, request, only_verifies);
        checked(caller, "add_offsets", request, work).await
    }

    /// Ends a transaction, and keeps the producer's epoch.
    pub async fn end_in_epoch(
        &self,
        caller: &Caller,
        request: v1::EndTransactionRequest,
    ) -> Result<Answer<v1::EndTransactionResponse>, ApiError> {
        let work = |request| self.transactions.end_in_epoch(caller, request);
        checked(caller, "end_transaction", request, work).await
    }
}
