//! The traits through which features take part in writes. The admission path calls them for every front end.

use crate::CallFuture;
use crate::caller::{Access, Caller};
use crate::transaction::Transaction;
use std::sync::Arc;
use thalweg_partition::append::Write;
use thalweg_partition::transaction::MarkerHold;
use thalweg_proto::internal::v1::{JoinTransactionReply, LeaderMarkers, StoreDelayedRequest};
use thalweg_proto::v1;
use thalweg_proto::v1::produce_request::Payload;
use tokio::time::Instant;

/// The features that take part in writes.
#[derive(Clone)]
pub struct WriteHooks {
    /// Validates records against their schemas.
    pub validator: Arc<dyn RecordValidator>,
    /// Adds partitions to transactions.
    pub transactions: Arc<dyn TransactionHook>,
    /// Stores delayed records.
    pub delays: Arc<dyn DelayStore>,
}

/// Validates records before anything of their write is appended.
pub trait RecordValidator: Send + Sync {
    /// Whether the topic validates its records. This runs for every write, so it must be cheap.
    fn is_required(&self, topic: &str) -> bool;

    /// Validates the records of a write. A refusal tells about the schema, so this first checks that the
    /// caller may write to the topic.
    ///
    /// Errors: `INVALID_RECORD`, `COORDINATOR_NOT_AVAILABLE`, `PERMISSION_DENIED`, and those of a malformed
    /// batch.
    fn validate<'a>(&'a self, access: &'a Access, topic: &'a str, payload: &'a Payload)
    -> CallFuture<'a, ()>;
}

/// Connects writes with the coordinator of their transaction. Each partition is a topic's name and an index.
pub trait TransactionHook: Send + Sync {
    /// Whether the coordinator must still confirm that the producer id belongs to the transactional id. A
    /// [`join`](Self::join) does that.
    fn is_unconfirmed(&self, transaction: &Transaction) -> bool;

    /// Adds partitions to a transaction. Returns when that is durable, so that the coordinator ends the
    /// transaction there too. Pass the reply to [`write_markers`](Self::write_markers) before appending
    /// records.
    ///
    /// Errors: `CONCURRENT_TRANSACTIONS` if the previous transaction is not complete at the caller's
    /// deadline; `PRODUCER_FENCED`, `TRANSACTION_TIMED_OUT` or `TRANSACTION_ABORTED` if the transaction has
    /// ended. In a shared epoch also `INVALID_TRANSACTION_STATE`.
    fn join<'a>(
        &'a self,
        caller: &'a Caller,
        transaction: &'a Transaction,
        partitions: &'a [(&'a str, i32)],
        mode: JoinMode,
    ) -> CallFuture<'a, JoinTransactionReply>;

    /// Appends the markers that must come before the transaction's first batch in partitions that this broker
    /// leads. Keep the result until the records are appended: both are then synced and replicated together.
    fn write_markers<'a>(
        &'a self,
        transaction: &'a Transaction,
        joined: &'a JoinTransactionReply,
        partitions: &'a [(&'a str, i32)],
    ) -> CallFuture<'a, EarlyMarkers>;

    /// Commits or aborts a transaction. `markers` names the markers that this broker writes itself.
    fn end<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::EndTransactionRequest,
        markers: Option<LeaderMarkers>,
    ) -> CallFuture<'a, v1::EndTransactionResponse>;
}

/// The way in which partitions join a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinMode {
    /// Each transaction of the producer has its own epoch.
    OwnEpoch,
    /// The transaction may end without a new epoch, as in Kafka's older protocol.
    SharedEpoch {
        /// Whether the producer must have added the partitions itself.
        only_verifies: bool,
    },
}

/// Markers of a producer's previous transaction, which a leader has appended before the records of the next
/// one.
pub type EarlyMarkers = Vec<(Write, MarkerHold)>;

/// Keeps records until they are due.
pub trait DelayStore: Send + Sync {
    /// Stores records that have passed the checks of their topic, and returns when they are durable. The
    /// store chooses the request's `shard`.
    ///
    /// Errors: `DELAY_LIMIT_REACHED`, `INVALID_RECORD`, `MESSAGE_TOO_LARGE`, and those of a write.
    fn store(
        self: Arc<Self>,
        request: StoreDelayedRequest,
        until: Instant,
    ) -> CallFuture<'static, v1::ProduceResult>;
}
