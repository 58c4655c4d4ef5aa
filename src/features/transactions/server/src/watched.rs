//! Watches the writes of transactions, and reports their outcomes before the client gets their responses.
//!
//! The broker that the client calls does this, wherever the write is refused. It reports successes too, because
//! another broker may have refused the same write before. The coordinator compares the two.

use crate::Transactions;
use crate::reports::{self, Report};
use futures_util::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::api::{DEFAULT_TIMEOUT, has_no_answer};
use thalweg_cluster_logs::caller::{CallOrigin, Caller};
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_cluster_logs::transaction::{
    TransactionalRecords, check_producer, check_transactional_id, content_of,
};
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use thalweg_proto::{ApiError, v1};
use thalweg_transaction_rules::{ProducerIdentity, WriteReport};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::transaction::{TransactionWrite, TransactionalId, WriteContent, WriteKind, WriteTarget};
use tokio::time::Instant;

/// The most offsets of a request that are reported. A coordinator remembers fewer, and then refuses any commit.
const MAX_OFFSETS: usize = 4_096;

/// Whether the writes of this caller are reported.
fn is_watched(caller: &Caller) -> bool {
    caller.source == CallOrigin::Client && !caller.checks_items
}

/// The transactional id of a write that is reported. Only a caller that may end its transaction can spoil it.
fn watched_id(caller: &Caller, id: &str) -> Option<TransactionalId> {
    if id.is_empty() || !is_watched(caller) {
        return None;
    }
    let id = check_transactional_id(id, "transactional_id").ok()?;
    caller.access.may(Operation::Write, Resource::transactional_id(id.as_str())).then_some(id)
}

fn valid_producer(id: i64, epoch: i32) -> Option<ProducerIdentity> {
    let (id, epoch) = check_producer(id, epoch).ok()?;
    Some(ProducerIdentity { id, epoch })
}

/// Records or offsets that are being written in a transaction. If this is dropped without a report, as when the
/// client cancels its call, they count as refused.
pub struct WatchedWrite {
    transactions: Arc<Transactions>,
    caller: Caller,
    /// How long a successful response may wait for the report.
    timeout: Duration,
    /// The group of offsets; empty for records.
    group: String,
    /// The report if the whole write fails. `None` once a report is made.
    refusal: Option<Report>,
}

impl WatchedWrite {
    /// Watches the records of a request. `None` if there are none, if they belong to no transactional id of the
    /// caller, or if they need no report.
    pub fn of_records(
        transactions: &Arc<Transactions>,
        caller: &Caller,
        records: TransactionalRecords<'_>,
    ) -> Option<WatchedWrite> {
        let TransactionalRecords { transactional_id, producer: named, target, payload, timeout } = records;
        let id = watched_id(caller, transactional_id)?;
        let producer = named.and_then(|named| valid_producer(named.producer_id, named.producer_epoch));
        let start = named.map_or(0, |named| named.sequence);
        let max_inflated_bytes = transactions.config.limits.max_inflated_bytes;
        let content = match content_of(payload, start, max_inflated_bytes) {
            Some(content) if content.start == content.end => return None,
            Some(content) if producer.is_some() => content,
            _ => WriteContent::IRREPLACEABLE,
        };
        let writes =
            WriteReport { refused: vec![TransactionWrite { target, content }], accepted: Vec::new() };
        Some(WatchedWrite {
            transactions: Arc::clone(transactions),
            caller: caller.clone(),
            timeout,
            group: String::new(),
            refusal: Some(Report { id, producer, writes }),
        })
    }

    /// The same for offsets.
    pub fn of_offsets(
        transactions: &Arc<Transactions>,
        caller: &Caller,
        request: &v1::AddOffsetsRequest,
    ) -> Option<WatchedWrite> {
        let id = watched_id(caller, &request.transactional_id)?;
        let producer = valid_producer(request.producer_id, request.producer_epoch);
        let commit = request.commit.as_ref()?;
        let named = commit.offsets.iter().take(MAX_OFFSETS);
        let mut refused =
            Vec::from_iter(named.map(|one| offset(&commit.group_id, &one.topic, one.partition)));
        if refused.is_empty() {
            refused.push(unnamed_offsets(&commit.group_id));
        }
        Some(WatchedWrite {
            transactions: Arc::clone(transactions),
            caller: caller.clone(),
            timeout: DEFAULT_TIMEOUT,
            group: commit.group_id.clone(),
            refusal: Some(Report { id, producer, writes: WriteReport { refused, accepted: Vec::new() } }),
        })
    }

    /// Reports the result of a write of records. Call this before the client gets it. After a failure, this waits
    /// until the coordinator has stored it, however long that takes.
    ///
    /// Errors: `WRITE_INTERRUPTED` if the broker stops first. The client must get it in place of the result.
    pub async fn report_records(
        mut self,
        result: Result<&v1::ProduceResponse, &ApiError>,
    ) -> Result<(), ApiError> {
        let Some(mut report) = self.refusal.take() else { return Ok(()) };
        let is_written = match result {
            Ok(response) => response.results.iter().all(|result| result.error.is_none()),
            Err(error) => error.code == ErrorCode::DuplicateSequence,
        };
        if is_written {
            report.writes.accepted = std::mem::take(&mut report.writes.refused);
        }
        self.send(report).await
    }

    /// The same for offsets.
    pub async fn report_offsets(
        mut self,
        result: Result<&v1::AddOffsetsResponse, &ApiError>,
    ) -> Result<(), ApiError> {
        let Some(mut report) = self.refusal.take() else { return Ok(()) };
        if let Ok(response) = result {
            let mut writes =
                WriteReport { refused: Vec::new(), accepted: vec![unnamed_offsets(&self.group)] };
            for result in &response.results {
                let list = if result.error.is_some() { &mut writes.refused } else { &mut writes.accepted };
                list.push(offset(&self.group, &result.topic, result.partition));
            }
            report.writes = writes;
        }
        self.send(report).await
    }

    /// A client can ignore any error, also a retriable one, and commit through another broker. So it gets a refusal
    /// only after the coordinator has stored it.
    async fn send(&self, report: Report) -> Result<(), ApiError> {
        if report.writes.refused.is_empty() {
            // A missing report of a success can only abort the transaction.
            let until = self.caller.cap(Instant::now() + self.timeout);
            reports::send_success(&self.transactions, &report, until).await;
            return Ok(());
        }
        if reports::send_refusal(&self.transactions, &report).await {
            return Ok(());
        }
        let message = "the broker is stopping, and cannot reach the transaction's coordinator; repeat the write \
                       through another broker, or abort the transaction";
        Err(ApiError::new(ErrorCode::WriteInterrupted, message))
    }
}

impl Drop for WatchedWrite {
    fn drop(&mut self) {
        // The calls of a broker that stops can be dropped outside of its runtime.
        if let Some(refusal) = &self.refusal
            && tokio::runtime::Handle::try_current().is_ok()
        {
            reports::send_in_background(&self.transactions, refusal);
        }
    }
}

fn offset(group: &str, topic: &str, partition: i32) -> TransactionWrite {
    let target = WriteTarget::new(WriteKind::Offset, group, topic, partition);
    TransactionWrite { target, content: WriteContent::OFFSET }
}

/// Stands for the offsets of a request that does not name their partitions.
fn unnamed_offsets(group: &str) -> TransactionWrite {
    TransactionWrite {
        target: WriteTarget::new(WriteKind::Group, group, "", -1),
        content: WriteContent::OFFSET,
    }
}

type Requests = MessageStream<v1::ProduceStreamRequest>;
type Responses = MessageStream<v1::ProduceStreamResponse>;

impl Transactions {
    /// Watches the writes of a ProduceStream that `serve` responds to.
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
    /// One entry for each open request. The stream limits their number, and responds to them in their order.
    open: Mutex<VecDeque<Option<WatchedWrite>>>,
}

type Response = Result<v1::ProduceStreamResponse, tonic::Status>;

impl WatchedStream {
    fn note(&self, request: &v1::ProduceStreamRequest) {
        let write = request.produce.as_ref();
        if request.commit.is_some() || !write.is_some_and(has_no_answer) {
            let records = write.and_then(TransactionalRecords::of);
            let watched = records
                .and_then(|records| WatchedWrite::of_records(&self.transactions, &self.caller, records));
            self.open.lock().push_back(watched);
        }
    }

    async fn report(self: Arc<Self>, mut response: Response) -> Response {
        match &mut response {
            Ok(v1::ProduceStreamResponse { event: Some(Event::Ack(ack)) }) => {
                let watched = self.open.lock().pop_front().flatten();
                if let Some((watched, outcome)) = watched.zip(ack.outcome.as_mut()) {
                    let refusal;
                    let result = match &*outcome {
                        Outcome::Response(written) => Ok(written),
                        Outcome::Error(error) => {
                            refusal = ApiError::from_proto(error);
                            Err(&refusal)
                        }
                    };
                    let reported = Box::pin(watched.report_records(result)).await;
                    if let Err(error) = reported {
                        *outcome = Outcome::Error(error.to_proto());
                    }
                }
            }
            Ok(_) => {}
            Err(status) => {
                let error = ApiError::new(ErrorCode::WriteInterrupted, status.message());
                let unanswered = std::mem::take(&mut *self.open.lock());
                for watched in unanswered.into_iter().flatten() {
                    // These writes get no response that an error could replace.
                    let _ = Box::pin(watched.report_records(Err(&error))).await;
                }
            }
        }
        response
    }
}
