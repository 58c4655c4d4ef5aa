//! Watches the writes of transactions, and reports those that fail before the client gets their answers.
//!
//! The broker that the client calls does this, wherever the write is refused. At the commit, `replaced` looks for
//! the records that have replaced refused ones. Partitions cannot tell that for delayed records and offsets, so
//! their successes are reported too.

use crate::{Transactions, reports};
use futures_util::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use thalweg_cluster_logs::api::has_no_answer;
use thalweg_cluster_logs::caller::{Caller, Source};
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_cluster_logs::transaction::{Transaction, TransactionalRecords};
use thalweg_core::ErrorCode;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::transaction::{TransactionWrite, WriteKind, WriteReport, WriteTarget};
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use thalweg_proto::{ApiError, v1};

/// The most offsets of a request that are reported. A coordinator remembers fewer, and then refuses any commit.
const MAX_OFFSETS: usize = 4_096;

/// Whether the failed writes of this caller are reported.
fn is_watched(caller: &Caller) -> bool {
    caller.source == Source::Client && !caller.checks_items
}

/// Whether the caller may end the transaction. Nobody else can spoil it.
fn owns(caller: &Caller, transaction: &Transaction) -> bool {
    caller.access.may(Operation::Write, Resource::transactional_id(transaction.id.as_str()))
}

/// Records of a transaction that are being written.
#[derive(Debug)]
pub struct WatchedRecords(TransactionalRecords);

impl WatchedRecords {
    /// `None` if the records belong to no transaction of the caller, or need no report.
    pub fn of(caller: &Caller, records: TransactionalRecords) -> Option<WatchedRecords> {
        (is_watched(caller) && owns(caller, &records.transaction)).then_some(WatchedRecords(records))
    }

    /// Reports the answer if necessary. Call this before the client gets it.
    pub async fn report(
        self,
        transactions: &Arc<Transactions>,
        caller: &Caller,
        answer: Result<&v1::ProduceResponse, &ApiError>,
    ) {
        let is_written = match answer {
            Ok(response) => response.results.iter().all(|result| result.error.is_none()),
            Err(error) => error.code == ErrorCode::DuplicateSequence,
        };
        let TransactionalRecords { transaction, write, timeout } = self.0;
        let mut report = WriteReport::default();
        if !is_written {
            report.refused.push(write);
        } else if write.target.kind == WriteKind::Delayed {
            report.accepted.push(write);
        } else {
            return;
        }
        reports::send(transactions, &caller.within(timeout), transaction, report).await;
    }
}

/// Offsets that are being added to a transaction.
#[derive(Debug)]
pub struct WatchedOffsets {
    transaction: Transaction,
    /// Stands for the offsets of a request that does not name their partitions.
    group: TransactionWrite,
    named: Vec<TransactionWrite>,
}

impl WatchedOffsets {
    /// `None` if the request belongs to no transaction of the caller, or needs no report.
    pub fn of(caller: &Caller, request: &v1::AddOffsetsRequest) -> Option<WatchedOffsets> {
        let commit = request.commit.as_ref().filter(|_| is_watched(caller))?;
        let transaction =
            Transaction::named(&request.transactional_id, request.producer_id, request.producer_epoch)
                .ok()
                .filter(|named| owns(caller, named))?;
        let group =
            TransactionWrite { target: WriteTarget::new(WriteKind::Group, &commit.group_id, "", -1), end: 0 };
        let named =
            commit.offsets.iter().take(MAX_OFFSETS).map(|one| offset(&group, &one.topic, one.partition));
        let named = named.collect();
        Some(WatchedOffsets { transaction, group, named })
    }

    /// Reports the answer if necessary. Call this before the client gets it.
    pub async fn report(
        self,
        transactions: &Arc<Transactions>,
        caller: &Caller,
        answer: Result<&v1::AddOffsetsResponse, &ApiError>,
    ) {
        let mut report = WriteReport::default();
        match answer {
            Err(_) if self.named.is_empty() => report.refused.push(self.group),
            Err(_) => report.refused = self.named,
            Ok(response) => {
                let is_complete = response.results.iter().all(|result| result.error.is_none());
                if is_complete && !transactions.reports.has_refused_writes(&self.transaction) {
                    return;
                }
                for result in &response.results {
                    let writes =
                        if result.error.is_some() { &mut report.refused } else { &mut report.accepted };
                    writes.push(offset(&self.group, &result.topic, result.partition));
                }
                report.accepted.push(self.group);
            }
        }
        reports::send(transactions, caller, self.transaction, report).await;
    }
}

fn offset(group: &TransactionWrite, topic: &str, partition: i32) -> TransactionWrite {
    TransactionWrite {
        target: WriteTarget::new(WriteKind::Offset, &group.target.group, topic, partition),
        end: 0,
    }
}

type Requests = MessageStream<v1::ProduceStreamRequest>;
type Responses = MessageStream<v1::ProduceStreamResponse>;

impl Transactions {
    /// Watches the writes of a ProduceStream that `serve` answers.
    pub fn watch_stream(
        self: &Arc<Self>,
        caller: &Caller,
        inbound: Requests,
        serve: impl FnOnce(Requests) -> Responses,
    ) -> Responses {
        if !is_watched(caller) {
            return serve(inbound);
        }
        let transactions = Arc::clone(self);
        let stream = Arc::new(WatchedStream { transactions, caller: caller.clone(), open: Mutex::default() });
        let reading = Arc::clone(&stream);
        let responses = serve(inbound.inspect_ok(move |request| reading.note(request)).boxed());
        responses.then(move |response| Arc::clone(&stream).report(response)).boxed()
    }
}

struct WatchedStream {
    transactions: Arc<Transactions>,
    caller: Caller,
    /// One entry for each open request. The stream limits their number, and answers them in their order.
    open: Mutex<VecDeque<Option<WatchedRecords>>>,
}

type Response = Result<v1::ProduceStreamResponse, tonic::Status>;

impl WatchedStream {
    fn note(&self, request: &v1::ProduceStreamRequest) {
        let write = request.produce.as_ref();
        if request.commit.is_some() || !write.is_some_and(has_no_answer) {
            let records = write.and_then(TransactionalRecords::of);
            self.open.lock().push_back(records.and_then(|records| WatchedRecords::of(&self.caller, records)));
        }
    }

    async fn report(self: Arc<Self>, response: Response) -> Response {
        match &response {
            Ok(v1::ProduceStreamResponse { event: Some(Event::Ack(ack)) }) => {
                let watched = self.open.lock().pop_front().flatten();
                if let Some((watched, outcome)) = watched.zip(ack.outcome.as_ref()) {
                    let refusal;
                    let answer = match outcome {
                        Outcome::Response(written) => Ok(written),
                        Outcome::Error(error) => {
                            refusal = ApiError::from_proto(error);
                            Err(&refusal)
                        }
                    };
                    Box::pin(watched.report(&self.transactions, &self.caller, answer)).await;
                }
            }
            Ok(_) => {}
            Err(status) => {
                let error = ApiError::new(ErrorCode::WriteInterrupted, status.message());
                let unanswered = std::mem::take(&mut *self.open.lock());
                for watched in unanswered.into_iter().flatten() {
                    Box::pin(watched.report(&self.transactions, &self.caller, Err(&error))).await;
                }
            }
        }
        response
    }
}
