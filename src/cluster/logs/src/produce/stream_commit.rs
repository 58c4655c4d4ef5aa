//! Commits of transactions on a ProduceStream.
//!
//! The stream knows the transaction's partitions, and the markers of the previous transaction that it has
//! appended. It tells the coordinator about both. If each transaction begins at once after the last, the
//! coordinator then sends no markers: each one is replicated together with the first records of the next
//! transaction.

use crate::caller::{Access, Caller};
use crate::produce::Writes;
use crate::transaction::Transaction;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use opentelemetry::trace::{FutureExt as _, SpanContext};
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::append::{Acks, Progress, Write};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_trace::remote;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};
use tokio::time::Instant;

/// The most partitions of a transaction that a stream remembers. The markers of larger ones do not wait.
const MAX_PARTITIONS: usize = 64;
/// The longest wait for the coordinator. The stream is not read meanwhile.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The commits of one stream. At most one runs at a time.
pub struct StreamCommits {
    access: Access,
    joined: Option<Joined>,
    // When the last commit was answered.
    answered_at: Option<Instant>,
    running: Option<BoxFuture<'static, (v1::ProduceStreamResponse, bool)>>,
}

/// The transaction that partitions have joined last.
struct Joined {
    transaction: Transaction,
    partitions: usize,
    // The markers of the previous transaction.
    markers: Vec<Write>,
    // How long after the answer to the previous commit the first partition joined.
    pause: Option<Duration>,
}

impl StreamCommits {
    /// For a client with these rights.
    pub fn new(access: Access) -> StreamCommits {
        StreamCommits { access, joined: None, answered_at: None, running: None }
    }

    /// Notes that this many partitions have joined a transaction, and the markers that were appended for
    /// them.
    pub fn joined(&mut self, transaction: &Transaction, partitions: usize, markers: Vec<Write>) {
        self.joined.take_if(|joined| joined.transaction != *transaction);
        let pause = self.answered_at.map(|at| at.elapsed());
        let new = || Joined { transaction: transaction.clone(), partitions: 0, markers: Vec::new(), pause };
        let joined = self.joined.get_or_insert_with(new);
        joined.partitions += partitions;
        if joined.partitions <= MAX_PARTITIONS {
            joined.markers.extend(markers);
        }
    }

    /// Whether a commit waits for the coordinator.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Sends a commit to the coordinator. `span` is the trace context of the request.
    ///
    /// Errors: `PERMISSION_DENIED`.
    pub fn begin(
        &mut self,
        writes: &Arc<Writes>,
        correlation_id: u64,
        commit: v1::ProduceStreamCommit,
        span: Option<SpanContext>,
    ) -> Result<(), ApiError> {
        let leader_markers = self.leader_markers(writes, &commit);
        let v1::ProduceStreamCommit {
            transactional_id,
            producer_id,
            producer_epoch,
            next_transaction_follows,
        } = commit;
        let outcome = v1::TransactionOutcome::Commit.into();
        let request = v1::EndTransactionRequest { transactional_id, producer_id, producer_epoch, outcome };
        self.access.check(Operation::Write, Resource::transactional_id(&request.transactional_id))?;
        let writes = Arc::clone(writes);
        let caller = Caller::of_broker(Instant::now() + MAX_WAIT).with_access(&self.access);
        let commit = async move {
            let answer = writes.hooks.transactions.end(&caller, request, leader_markers).await;
            // After any other answer, another transaction or even another producer may have the next higher
            // epoch.
            let is_as_expected = answer.as_ref().is_ok_and(|next| {
                next.producer_id == producer_id && Some(next.producer_epoch) == producer_epoch.checked_add(1)
            });
            (ack(correlation_id, answer), is_as_expected || !next_transaction_follows)
        };
        self.running = Some(match span {
            Some(span) => commit.with_context(remote(span)).boxed(),
            None => commit.boxed(),
        });
        Ok(())
    }

    /// The answer to the running commit, and whether the requests behind it may be read. Waits for ever if
    /// there is no commit. Cancel safe.
    pub async fn answered(&mut self) -> (v1::ProduceStreamResponse, bool) {
        let Some(running) = &mut self.running else { return std::future::pending().await };
        let answer = running.await;
        self.running = None;
        self.answered_at = Some(Instant::now());
        answer
    }

    fn leader_markers(
        &mut self,
        writes: &Writes,
        commit: &v1::ProduceStreamCommit,
    ) -> Option<internal::LeaderMarkers> {
        let Joined { transaction, partitions, markers, pause } = self.joined.take()?;
        let is_same = transaction.id.as_str() == commit.transactional_id
            && transaction.producer_id.get() == commit.producer_id
            && i32::from(transaction.producer_epoch.get()) == commit.producer_epoch;
        if !is_same || partitions > MAX_PARTITIONS {
            return None;
        }
        let acknowledged = markers.iter().filter(|write| matches!(write.progress(Acks::All), Progress::Done));
        let written = acknowledged.map(|write| {
            let at = write.partition.topic_partition();
            let topic = at.topic.to_string();
            let partitions = vec![at.partition.get()];
            v1::TopicPartitions { topic, partitions, ..Default::default() }
        });
        let delay = writes.local.config.intervals.marker_delay;
        // The next transaction will probably begin as soon as this one did.
        let is_quick = pause.is_some_and(|pause| pause < delay);
        Some(internal::LeaderMarkers {
            written: written.collect(),
            partitions: u32::try_from(partitions).ok()?,
            delay_ms: if is_quick { u32::try_from(delay.as_millis()).ok()? } else { 0 },
        })
    }
}

/// The error for a commit that comes before all earlier requests are answered.
pub fn too_early() -> ApiError {
    let message =
        "earlier requests of the stream are not answered yet; the transaction stays open, commit it again";
    ApiError::invalid("commit", message)
}

/// The error that ends a stream if a commit with `next_transaction_follows` has not begun the expected
/// transaction.
pub fn next_is_unread() -> ApiError {
    let message = "the commit has not begun a transaction with the next higher epoch; the requests behind it were not read";
    ApiError::new(ErrorCode::InvalidTransactionState, message)
}

fn ack(
    correlation_id: u64,
    answer: Result<v1::EndTransactionResponse, ApiError>,
) -> v1::ProduceStreamResponse {
    use v1::produce_stream_ack::Outcome;
    let (outcome, next_transaction) = match answer {
        Ok(v1::EndTransactionResponse { producer_id, producer_epoch }) => {
            let next = v1::InitProducerResponse { producer_id, producer_epoch };
            (Outcome::Response(v1::ProduceResponse::default()), Some(next))
        }
        Err(error) => (Outcome::Error(error.to_proto()), None),
    };
    let ack = v1::ProduceStreamAck {
        correlation_id,
        outcome: Some(outcome),
        next_transaction,
        partial_response: None,
    };
    v1::ProduceStreamResponse { event: Some(v1::produce_stream_response::Event::Ack(ack)) }
}
