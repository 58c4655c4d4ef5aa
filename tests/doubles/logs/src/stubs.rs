//! Callers and hooks for tests.

use futures_util::future::BoxFuture;
use std::sync::Arc;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::{Access, Caller, Permissions};
use thalweg_cluster_logs::hooks::{
    DelayStore, EarlyMarkers, JoinMode, RecordValidator, TransactionHook, WriteHooks,
};
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_proto::internal::v1::{JoinTransactionReply, LeaderMarkers, StoreDelayedRequest};
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Principal, Reader, Resource, Verdict};
use thalweg_types::{ErrorCode, ProducerId};
use tokio::time::Instant;

/// A client without a deadline that may do everything.
pub fn client() -> Caller {
    Caller::client(Access::Unlimited, None, None)
}

/// A client that may do everything but this. It has no principal and no quota.
pub fn client_denied(operation: Operation, resource: Resource<'static>) -> Caller {
    Caller::client(Access::Limited(Arc::new(Denied { operation, resource })), None, None)
}

#[derive(Debug)]
struct Denied {
    operation: Operation,
    resource: Resource<'static>,
}

impl Permissions for Denied {
    fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError> {
        if self.may(operation, resource) {
            return Ok(());
        }
        Err(ApiError::new(ErrorCode::PermissionDenied, format!("{operation:?} on {resource:?} is denied")))
    }

    fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        operation != self.operation || resource != self.resource
    }

    fn verdict(&self, operation: Operation, resource: Resource<'_>) -> Verdict {
        if self.may(operation, resource) { Verdict::Allowed } else { Verdict::Denied }
    }

    fn audit_refusal(&self, _: Operation, _: Resource<'_>, _: &str) {}

    fn check_producer(&self, _: ProducerId, _: &str) -> Result<(), ApiError> {
        Ok(())
    }

    fn may_use(&self, _: ProducerId) -> bool {
        true
    }

    fn principal(&self) -> Option<&Principal> {
        None
    }

    fn reader(&self) -> Option<Reader> {
        None
    }

    fn owner(&self) -> Option<Reader> {
        None
    }

    fn lost(&self) -> BoxFuture<'_, ApiError> {
        Box::pin(std::future::pending())
    }

    fn read_quota(&self) -> Option<u64> {
        None
    }

    fn charge_read_quota(&self, _: usize) {}

    fn charge_write_quota(&self, _: usize) {}

    fn is_over_read_quota(&self) -> bool {
        false
    }
}

/// Hooks that validate nothing, and refuse transactions and delays with `UNSUPPORTED`.
pub fn no_hooks() -> WriteHooks {
    WriteHooks { validator: Arc::new(NoHook), transactions: Arc::new(NoHook), delays: Arc::new(NoHook) }
}

struct NoHook;

fn unsupported<'a, T: 'a>() -> CallFuture<'a, T> {
    Box::pin(async { Err(ApiError::new(ErrorCode::Unsupported, "the test has no hook for this call")) })
}

impl RecordValidator for NoHook {
    fn is_required(&self, _: &str) -> bool {
        false
    }

    fn validate<'a>(&'a self, _: &'a Access, _: &'a str, _: &'a Payload) -> CallFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }
}

impl TransactionHook for NoHook {
    fn is_unconfirmed(&self, _: &Transaction) -> bool {
        false
    }

    fn join<'a>(
        &'a self,
        _: &'a Caller,
        _: &'a Transaction,
        _: &'a [(&'a str, i32)],
        _: JoinMode,
    ) -> CallFuture<'a, JoinTransactionReply> {
        unsupported()
    }

    fn write_markers<'a>(
        &'a self,
        _: &'a Transaction,
        _: &'a JoinTransactionReply,
        _: &'a [(&'a str, i32)],
    ) -> CallFuture<'a, EarlyMarkers> {
        unsupported()
    }

    fn end<'a>(
        &'a self,
        _: &'a Caller,
        _: v1::EndTransactionRequest,
        _: Option<LeaderMarkers>,
    ) -> CallFuture<'a, v1::EndTransactionResponse> {
        unsupported()
    }
}

impl DelayStore for NoHook {
    fn store(self: Arc<Self>, _: StoreDelayedRequest, _: Instant) -> CallFuture<'static, v1::ProduceResult> {
        unsupported()
    }
}
