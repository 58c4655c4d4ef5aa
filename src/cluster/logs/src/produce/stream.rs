//! ProduceStream: one state machine that the response stream polls. A write that need not wait is read,
//! appended and acknowledged in one task, without a channel in between.
//!
//! ```text
//!   inbound ──read──► append ──► pending (in order) ──head is acknowledged──► ack
//!      ▲                            │
//!      └── not read while `pending` or the broker's byte budget is full ──┘
//!          (HTTP/2 flow control stops the sender)
//! ```
//! The first requests of a transaction are appended later, when their partitions have joined it: see
//! [`join_queue`](super::join_queue). For commits, see [`stream_commit`](super::stream_commit). Delayed
//! records and conflicts get their answers from a future of their own.

use super::admission::{self, Refusal, Validated};
use super::conflict::Conflict;
use super::delay_headers::request::has_delay_headers;
use super::delay_headers::running::{Finished, HeaderWrites};
use super::delayed;
use super::fence::Writer;
use super::join_queue::{Answered, JoinQueue, Key, Waiting};
use super::request::{Acks, has_no_answer, timeout_of};
use super::stream_commit::{StreamCommits, next_is_unread, too_early};
use super::transactional::transaction_of;
use super::{AppendedRequest, Appender, FLUSH_ACKS_AFTER_BYTES, ValidRequest, weight, yield_to_transport};
use crate::caller::Access;
use crate::local::acks::timed_out;
use crate::produce::Writes;
use crate::stream::{MessageStream, Stopping};
use crate::trace;
use crate::transaction::Transaction;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::errors;
use thalweg_partition::replicas::{Registration, Slot, Waiter};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::ErrorCode;
use tokio::sync::Mutex;
use tokio::time::{Instant, Sleep};
use tonic::{Code, Status};

/// Serves one stream with requests of that writer.
pub fn serve(
    writes: Arc<Writes>,
    inbound: MessageStream<v1::ProduceStreamRequest>,
    writer: Writer,
) -> MessageStream<v1::ProduceStreamResponse> {
    stream::unfold(ProduceStream::new(writes, inbound, writer), |mut stream| async move {
        let message = stream.next().await?;
        Some((message, stream))
    })
    .boxed()
}

/// A request, and the result of its validation.
type Incoming = (v1::ProduceStreamRequest, Result<Validated, ApiError>);

/// Validates each request of a stream. A request holds up the ones behind it.
fn validate_all(
    writes: Arc<Writes>,
    access: Access,
    requests: MessageStream<v1::ProduceStreamRequest>,
) -> MessageStream<Incoming> {
    let shared = Arc::new((writes, access));
    let validate = move |request: v1::ProduceStreamRequest| {
        let shared = Arc::clone(&shared);
        async move {
            let (writes, access) = &*shared;
            let result = match (&request.produce, &request.commit) {
                (Some(produce), None) => match admission::refuse_hidden_request(produce) {
                    Ok(()) => admission::validate_request(writes, access, produce).await,
                    Err(error) => Err(error),
                },
                // A request with both fields is refused.
                _ => Ok(Validated::NO_USER_RECORDS),
            };
            Ok((request, result))
        }
    };
    requests.and_then(validate).boxed()
}

enum Stage {
    /// The opening message was not sent yet.
    New,
    /// Requests are read.
    Open,
    /// No more requests are read. Appended requests are answered, then the stream ends with this result.
    Draining(Result<(), Status>),
    Done,
}

type Answer = Result<v1::ProduceResponse, ApiError>;

/// What has become of a request so far.
enum Outcome {
    /// It waits for the transaction's coordinator.
    Joining,
    /// Its answer comes from `later` or `header_writes`.
    Running,
    Appended(AppendedRequest),
    Answered(Answer),
}

struct Pending {
    correlation_id: u64,
    outcome: Outcome,
    // `None` if the request did not have to wait.
    deadline: Option<Instant>,
    charge: Charge,
    // Keeps this stream registered for changes of the partitions that the request waits for.
    _registrations: Vec<Registration>,
}

struct ProduceStream {
    writes: Arc<Writes>,
    inbound: MessageStream<Incoming>,
    stage: Stage,
    appender: Appender,
    joins: JoinQueue,
    commits: StreamCommits,
    // The answers that are not there yet, with the numbers of their requests.
    later: FuturesUnordered<BoxFuture<'static, (u64, Answer)>>,
    // The delayed writes to one partition are made one after the other.
    turns: HashMap<Key, Arc<Mutex<()>>>,
    header_writes: HeaderWrites,
    // A request that waits until earlier requests for its partition are appended.
    held: Option<(v1::ProduceStreamRequest, Validated)>,
    pending: VecDeque<Pending>,
    // The number of the first pending request.
    first_number: u64,
    pending_bytes: usize,
    unflushed_bytes: usize,
    waiter: Arc<Waiter>,
    slot: Arc<Slot>,
    marked: Vec<u32>,
    timer: Pin<Box<Sleep>>,
    timer_at: Option<Instant>,
    stopping: Stopping,
    // Set when the broker is told to stop: the time at which waiting requests are refused.
    stop_deadline: Option<Instant>,
}

impl ProduceStream {
    fn new(writes: Arc<Writes>, inbound: MessageStream<v1::ProduceStreamRequest>, writer: Writer) -> Self {
        let waiter = Waiter::new();
        let access = match &writer {
            Writer::Client(access) => access.clone(),
            Writer::Coordinator(_) => Access::Unlimited,
        };
        ProduceStream {
            inbound: validate_all(Arc::clone(&writes), access.clone(), inbound),
            stage: Stage::New,
            appender: Appender::new(writer),
            joins: JoinQueue::default(),
            commits: StreamCommits::new(access),
            later: FuturesUnordered::new(),
            turns: HashMap::new(),
            header_writes: HeaderWrites::default(),
            held: None,
            pending: VecDeque::new(),
            first_number: 0,
            pending_bytes: 0,
            unflushed_bytes: 0,
            slot: waiter.slot(0),
            waiter,
            marked: Vec::new(),
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            timer_at: None,
            stopping: Stopping::of(&writes.local.engine),
            stop_deadline: None,
            writes,
        }
    }

    async fn next(&mut self) -> Option<Result<v1::ProduceStreamResponse, Status>> {
        if matches!(self.stage, Stage::New) {
            self.stage = Stage::Open;
            return Some(Ok(opened(&self.writes)));
        }
        if self.unflushed_bytes >= FLUSH_ACKS_AFTER_BYTES {
            self.unflushed_bytes = 0;
            yield_to_transport().await;
        }
        loop {
            if let Some(ack) = self.take_answer() {
                return Some(Ok(ack));
            }
            if let Some((held, validated)) = self.held.take_if(|(held, _)| {
                !held.produce.as_ref().is_some_and(|produce| {
                    self.joins.is_ahead(produce) || self.header_writes.is_ahead(produce)
                })
            }) {
                self.handle_request(held, validated);
                continue;
            }
            if self.pending.is_empty() && self.header_writes.is_empty() {
                match std::mem::replace(&mut self.stage, Stage::Done) {
                    Stage::Draining(end) => return end.err().map(Err),
                    Stage::Done => return None,
                    stage => self.stage = stage,
                }
            }
            if let Some(answer) = self.step().await {
                return Some(Ok(answer));
            }
        }
    }

    /// Waits for the next event and handles it. Returns the answer to a commit.
    async fn step(&mut self) -> Option<v1::ProduceStreamResponse> {
        let waiting = !self.pending.is_empty();
        let open = matches!(self.stage, Stage::Open);
        let limits = &self.writes.local.config.limits;
        let wanted = open
            && self.held.is_none()
            && !self.commits.is_running()
            && self.pending.len() < limits.stream_in_flight_requests
            && self.pending_bytes < limits.stream_in_flight_bytes;
        let pause = self.writes.local.engine.replicas.write_pause();
        let room = self.writes.local.in_flight.has_room();
        tokio::select! {
            biased;
            // Comes first. Otherwise a producer that always has more requests would prevent it.
            () = self.stopping.wait(), if open => {
                self.stop_deadline = Some(Instant::now() + self.writes.local.config.intervals.answer_grace);
                self.stage = Stage::Draining(Err(errors::shutting_down().to_status()));
            }
            () = self.waiter.marked(), if waiting => {
                self.marked.clear();
                self.waiter.take_ready(&mut self.marked);
                self.slot.acknowledge();
            }
            () = self.timer.as_mut(), if waiting && self.timer_at.is_some() => self.timer_at = None,
            // If the broker stops meanwhile, the stream ends without the answer, and the client repeats the
            // commit.
            (answer, may_read_on) = self.commits.answered(), if self.commits.is_running() => {
                if !may_read_on {
                    self.stage = Stage::Draining(Err(next_is_unread().to_status()));
                }
                return Some(answer);
            }
            answered = self.joins.answered(), if !self.joins.is_empty() => self.handle_answered(answered),
            Some((number, answer)) = self.later.next() => self.set_outcome(number, Outcome::Answered(answer), Vec::new()),
            Some(finished) = self.header_writes.next_finished(), if !self.header_writes.is_empty() => {
                self.finish_with_headers(finished);
            }
            message = self.inbound.next(), if wanted && room && pause.is_zero() => self.handle_message(message),
            // No more requests are there at the moment, so one call can be sent for all of their partitions.
            () = std::future::ready(()), if self.joins.has_next_call() => self.joins.send(&self.writes),
            () = self.writes.local.in_flight.room(), if wanted && !room => {}
            () = self.writes.local.engine.replicas.room_on_disks(), if wanted && !pause.is_zero() => {}
        }
        None
    }

    fn handle_message(&mut self, message: Option<Result<Incoming, Status>>) {
        match message {
            Some(Ok((request, Err(error)))) => {
                if request.produce.as_ref().is_some_and(has_no_answer) {
                    self.writes.local.refused_without_acks(&error)
                } else {
                    self.push(request.correlation_id, Err(error), 0)
                }
            }
            Some(Ok((request, Ok(validated)))) => self.handle_request(request, validated),
            Some(Err(status)) => self.stage = Stage::Draining(Err(self.inbound_failed(status))),
            None => self.stage = Stage::Draining(Ok(())),
        }
    }

    fn handle_request(&mut self, request: v1::ProduceStreamRequest, validated: Validated) {
        let caller = trace::of_stream(self.writes.local.engine.replicas.tracing(), &request);
        let correlation_id = request.correlation_id;
        if let Some(commit) = request.commit {
            let is_followed = commit.next_transaction_follows;
            let begun = if request.produce.is_some() {
                Err(ApiError::invalid("commit", "set either produce or commit, not both"))
            } else if !self.pending.is_empty() {
                Err(too_early())
            } else {
                self.commits.begin(&self.writes, correlation_id, commit, caller)
            };
            if let Err(error) = begun {
                self.push(correlation_id, Err(error), 0);
                if is_followed {
                    self.stage = Stage::Draining(Err(next_is_unread().to_status()));
                }
            }
            return;
        }
        let Some(produce) = request.produce else {
            self.push(correlation_id, Err(ApiError::invalid("produce", "name what to write")), 0);
            return;
        };
        if produce.delay.is_some() {
            return self.handle_delayed(correlation_id, produce, validated);
        }
        let has_headers = has_delay_headers(&self.writes, &produce);
        let uses_join_queue = !produce.transactional_id.is_empty() && !has_headers;
        if self.header_writes.is_ahead(&produce) || (!uses_join_queue && self.joins.is_ahead(&produce)) {
            self.held = Some((v1::ProduceStreamRequest { produce: Some(produce), ..request }, validated));
            return;
        }
        let bytes = weight(&produce);
        let valid = ValidRequest { request: produce, validated, trace: caller };
        if has_headers {
            return self.start_with_headers(correlation_id, valid, bytes);
        }
        if let Some(transaction) = transaction_of(&valid.request) {
            self.handle_transactional(correlation_id, valid, transaction, bytes);
            return;
        }
        let without_acks = has_no_answer(&valid.request);
        // Only a conditional write needs its time limit here.
        let until = valid.request.expected_offset.map(|_| time_limit(&valid.request));
        self.unflushed_bytes += bytes;
        let outcome = match (self.appender.append(&self.writes, valid, false), until) {
            (Err(Refusal { conflict: Some(conflict), .. }), Some(until)) => {
                let number = self.push_unfinished(correlation_id, Outcome::Running, until, 0);
                return self.confirm(number, *conflict, until);
            }
            (outcome, _) => outcome.map_err(|refusal| refusal.error),
        };
        match outcome {
            Ok(appended) if appended.acks == Acks::None => self.finish_without_acks(&appended),
            Err(error) if without_acks => self.writes.local.refused_without_acks(&error),
            outcome => self.push(correlation_id, outcome, bytes),
        }
    }

    fn handle_delayed(&mut self, correlation_id: u64, request: v1::ProduceRequest, validated: Validated) {
        let writes = Arc::clone(&self.writes);
        let authorized = match admission::authorize_request(&writes, &self.appender.writer, &request) {
            Ok(authorized) => authorized,
            Err(error) => return self.push(correlation_id, Err(error), 0),
        };
        let until = time_limit(&request);
        let number = self.push_unfinished(correlation_id, Outcome::Running, until, weight(&request));
        self.turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        let turn = Arc::clone(
            self.turns.entry((request.topic.clone(), request.partition.unwrap_or(-1))).or_default(),
        );
        self.later.push(Box::pin(async move {
            // New futures are first polled in their order, and the lock is fair.
            let _turn = tokio::task::unconstrained(turn.lock()).await;
            (number, delayed::write(&writes, request, validated, authorized, until).await)
        }));
    }

    /// Starts a request in which headers delay records.
    fn start_with_headers(&mut self, correlation_id: u64, valid: ValidRequest, bytes: usize) {
        let until = time_limit(&valid.request);
        let has_answer = !has_no_answer(&valid.request);
        let number = has_answer.then(|| self.push_unfinished(correlation_id, Outcome::Running, until, bytes));
        self.header_writes.start(
            Arc::clone(&self.writes),
            self.appender.writer.clone(),
            valid,
            number,
            until,
        );
    }

    fn finish_with_headers(&mut self, finished: Finished) {
        match (finished.number, finished.outcome) {
            (Some(number), outcome) => self.finish(number, outcome),
            (None, Err(error)) => self.writes.local.refused_without_acks(&error),
            (None, Ok(appended)) => self.finish_without_acks(&appended),
        }
    }

    fn finish_without_acks(&self, appended: &AppendedRequest) {
        if let Some(error) = appended.first_refusal() {
            self.writes.local.refused_without_acks(error);
        }
    }

    /// Answers a request with its conflict when that is certain.
    fn confirm(&mut self, number: u64, conflict: Conflict, until: Instant) {
        let writes = Arc::clone(&self.writes);
        self.later.push(Box::pin(async move { (number, Err(conflict.confirmed(&writes, until).await)) }));
    }

    /// Adds a request that is not appended yet, and returns its number.
    fn push_unfinished(
        &mut self,
        correlation_id: u64,
        outcome: Outcome,
        until: Instant,
        bytes: usize,
    ) -> u64 {
        self.pending_bytes += bytes;
        let charge = self.writes.local.in_flight.charge(bytes);
        self.pending.push_back(Pending {
            correlation_id,
            outcome,
            deadline: Some(until),
            charge,
            _registrations: Vec::new(),
        });
        self.first_number + self.pending.len() as u64 - 1
    }

    /// Appends a request of a transaction, or lets it wait until its partition has joined the transaction.
    fn handle_transactional(
        &mut self,
        correlation_id: u64,
        request: ValidRequest,
        transaction: Transaction,
        bytes: usize,
    ) {
        let ValidRequest { request, validated, trace: caller } = request;
        let until = time_limit(&request);
        let number = self.push_unfinished(correlation_id, Outcome::Joining, until, bytes);
        let waits =
            self.joins.is_ahead(&request) || self.appender.must_join(&self.writes, &request).is_some();
        let waiting = Waiting { number, request, validated, transaction, caller, until };
        if !waits {
            self.append_waiting(waiting, false);
            return;
        }
        self.joins.push(waiting);
        if self.joins.is_next_call_full() {
            self.joins.send(&self.writes);
        }
    }

    fn handle_answered(&mut self, answered: Answered) {
        let (transaction, keys, outcome) = match answered {
            Answered::Joined(transaction, keys, outcome) => (transaction, keys, outcome),
            Answered::Explained(number, error) => return self.finish(number, Err(error)),
        };
        // The holds last until the records are appended.
        let outcome = outcome.map(|markers| {
            let (markers, holds): (_, Vec<_>) = markers.into_iter().unzip();
            self.commits.joined(&transaction, keys.len(), markers);
            holds
        });
        for key in &keys {
            while let Some(waiting) = self.joins.pop(key) {
                let has_joined = waiting.transaction == transaction;
                match &outcome {
                    // The client has got an answer already, because its time was over.
                    _ if waiting.number < self.first_number => {}
                    Err(error) if has_joined => self.finish(waiting.number, Err(error.clone())),
                    // The producer has begun its next transaction meanwhile.
                    _ if !has_joined && self.appender.must_join(&self.writes, &waiting.request).is_some() => {
                        self.joins.put_back(waiting);
                        break;
                    }
                    _ => self.append_waiting(waiting, has_joined),
                }
            }
        }
    }

    fn append_waiting(&mut self, waiting: Waiting, joined: bool) {
        let Waiting { number, request, validated, transaction, caller, until } = waiting;
        self.unflushed_bytes += weight(&request);
        let key: Key = (request.topic.clone(), request.partition.unwrap_or(-1));
        match self.appender.append(&self.writes, ValidRequest { request, validated, trace: caller }, joined) {
            Err(Refusal { conflict: Some(conflict), .. }) => {
                self.set_outcome(number, Outcome::Running, Vec::new());
                self.confirm(number, *conflict, until);
            }
            Err(Refusal { error, .. }) if admission::is_ended(&error) => {
                self.joins.explain(&self.writes, number, transaction, key, error, until);
            }
            outcome => self.finish(number, outcome.map_err(|refusal| refusal.error)),
        }
    }

    /// Sets the outcome of a request that has waited for the coordinator or for a shard.
    fn finish(&mut self, number: u64, outcome: Result<AppendedRequest, ApiError>) {
        let registrations = self.register(&outcome);
        self.set_outcome(number, outcome.into(), registrations);
    }

    fn set_outcome(&mut self, number: u64, outcome: Outcome, registrations: Vec<Registration>) {
        let at = number.checked_sub(self.first_number).and_then(|at| usize::try_from(at).ok());
        if let Some(pending) = at.and_then(|at| self.pending.get_mut(at)) {
            pending.outcome = outcome;
            pending._registrations = registrations;
        }
    }

    /// Registers this stream for changes of the partitions that a request waits for.
    fn register(&self, outcome: &Result<AppendedRequest, ApiError>) -> Vec<Registration> {
        let waiting = outcome.iter().flat_map(AppendedRequest::waiting);
        waiting.map(|write| write.partition.register(Arc::clone(&self.slot))).collect()
    }

    fn push(&mut self, correlation_id: u64, outcome: Result<AppendedRequest, ApiError>, bytes: usize) {
        let registrations = self.register(&outcome);
        let waits = !registrations.is_empty();
        let deadline = match &outcome {
            Ok(appended) if waits => Some(Instant::now() + appended.timeout),
            _ => None,
        };
        self.pending_bytes += bytes;
        self.pending.push_back(Pending {
            correlation_id,
            outcome: outcome.into(),
            deadline,
            charge: self.writes.local.in_flight.charge(bytes),
            _registrations: registrations,
        });
    }

    /// The answer to the oldest request, if it is ready.
    fn take_answer(&mut self) -> Option<v1::ProduceStreamResponse> {
        let head = self.pending.front()?;
        let settled = match &head.outcome {
            Outcome::Joining => false,
            // Its future ends at the same deadline, with an error that tells more.
            Outcome::Running if self.stop_deadline.is_none() => return None,
            Outcome::Running => false,
            Outcome::Appended(appended) => appended.is_settled(),
            Outcome::Answered(_) => true,
        };
        let mut stopped = false;
        if !settled {
            let now = Instant::now();
            let own = head.deadline.unwrap_or(now);
            let deadline = self.stop_deadline.map_or(own, |stop_deadline| own.min(stop_deadline));
            if now < deadline {
                // One timer for all requests. It fires at most as often as the oldest deadline changes.
                if self.timer_at.is_none_or(|timer_at| deadline < timer_at) {
                    self.timer.as_mut().reset(deadline);
                    self.timer_at = Some(deadline);
                }
                return None;
            }
            stopped = deadline < own;
        }
        let head = self.pending.pop_front()?;
        self.first_number += 1;
        self.pending_bytes -= head.charge.bytes();
        let unsettled = if stopped { errors::shutting_down } else { timed_out };
        let answer = match head.outcome {
            Outcome::Appended(appended) => appended.answer(unsettled),
            Outcome::Answered(answer) => answer,
            Outcome::Joining if !stopped => Err(not_joined()),
            Outcome::Joining | Outcome::Running => Err(unsettled()),
        };
        Some(ack(head.correlation_id, answer))
    }

    fn inbound_failed(&self, status: Status) -> Status {
        // The transport reports a message above the size limit with this code.
        if status.code() != Code::OutOfRange {
            return status;
        }
        let most = self.writes.local.config.limits.max_request_bytes;
        ApiError::new(ErrorCode::MessageTooLarge, format!("a request has at most {most} bytes"))
            .with_field("produce")
            .to_status()
    }
}

impl From<Result<AppendedRequest, ApiError>> for Outcome {
    fn from(result: Result<AppendedRequest, ApiError>) -> Outcome {
        result.map_or_else(|error| Outcome::Answered(Err(error)), Outcome::Appended)
    }
}

/// When the time of a request is over that begins now.
fn time_limit(request: &v1::ProduceRequest) -> Instant {
    Instant::now() + timeout_of(request)
}

/// The first message of a stream.
pub fn opened(writes: &Writes) -> v1::ProduceStreamResponse {
    let limits = &writes.local.config.limits;
    let opened = v1::ProduceStreamOpened {
        max_in_flight_bytes: limits.stream_in_flight_bytes as u64,
        max_request_bytes: limits.max_request_bytes as u64,
        accepts_commits: true,
        accepts_next_transaction: true,
        accepts_delays_and_conditions: true,
        accepts_message_ids: true,
    };
    v1::ProduceStreamResponse { event: Some(v1::produce_stream_response::Event::Opened(opened)) }
}

/// The error for a request whose partition has not joined the transaction in time.
fn not_joined() -> ApiError {
    let message = "the transaction's coordinator did not answer in time; nothing was appended; retry";
    ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
}

/// The answer to a write.
pub fn ack(correlation_id: u64, answer: Result<v1::ProduceResponse, ApiError>) -> v1::ProduceStreamResponse {
    let outcome = match answer {
        Ok(response) => v1::produce_stream_ack::Outcome::Response(response),
        Err(error) => v1::produce_stream_ack::Outcome::Error(error.to_proto()),
    };
    let ack = v1::ProduceStreamAck { correlation_id, outcome: Some(outcome), ..Default::default() };
    v1::ProduceStreamResponse { event: Some(v1::produce_stream_response::Event::Ack(ack)) }
}
