//! ProduceStream for clients that know only one broker. It handles requests in one of two ways:
//!
//! ```text
//!   local     this broker leads the partitions of each request: the requests go to its own stream, pipelined
//!   forward   otherwise: each partition has a queue, and the first request of each queue is at its leader
//! ```
//!
//! Before the stream changes to the other way, it waits for the answers to all open requests. So the answers
//! come in the order of the requests, and each partition gets its records in that order. The routing of the
//! first request applies to the whole stream.

use super::local_stream::{LocalStream, Outbound, next_answer, wait_for_room};
use super::pieces::produce_to_one;
use super::produce::{is_local, needs_early_validation};
use super::split_request::{Parts, merge, split};
use crate::caller::Access;
use crate::produce::admission::{self, Validated};
use crate::produce::fence::Writer;
use crate::produce::request::{ProduceOptions, allows_any_broker, has_no_answer};
use crate::produce::stream_commit::too_early;
use crate::produce::{stream as own, weight};
use crate::stream::{MessageStream, Stopping};
use crate::{ClusterLogs, trace};
use futures_util::future::{BoxFuture, Either, FutureExt};
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryStreamExt, stream};
use opentelemetry::trace::{FutureExt as _, SpanContext};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use thalweg_partition::errors;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_trace::remote;
use thalweg_types::ErrorCode;
use tokio::time::Instant;
use tonic::{Code, Status};

/// Serves one stream of a client with these rights.
pub fn serve(
    logs: Arc<ClusterLogs>,
    access: Access,
    mut inbound: MessageStream<v1::ProduceStreamRequest>,
) -> MessageStream<v1::ProduceStreamResponse> {
    let opened = stream::iter([Ok(own::opened(&logs.writes))]);
    let choosing = async move {
        let mut stopping = Stopping::of(&logs.local.engine);
        let first = tokio::select! {
            biased;
            () = stopping.wait() => None,
            first = inbound.next() => first,
        };
        let any = matches!(&first, Some(Ok(request)) if allows_any_broker(request));
        let inbound = stream::iter(first).chain(inbound).boxed();
        if any {
            let state = Forwarding::new(logs, access, inbound);
            Either::Right(stream::unfold(state, |mut state| async move {
                let message = state.next().await?;
                Some((message, state))
            }))
        } else {
            // Skip the first message of this stream: the client already has it.
            Either::Left(own::serve(Arc::clone(&logs.writes), inbound, Writer::Client(access)).skip(1))
        }
    };
    opened.chain(choosing.flatten_stream()).boxed()
}

/// A request, and the result of its early validation. `None` if it has needed none.
type Incoming = (v1::ProduceStreamRequest, Result<Option<Validated>, ApiError>);

/// Validates the requests that may be split, or that need the caller's rights. A request holds up the ones
/// behind it.
fn validate_early(
    logs: Arc<ClusterLogs>,
    access: Access,
    requests: MessageStream<v1::ProduceStreamRequest>,
) -> MessageStream<Incoming> {
    let shared = Arc::new((logs, access));
    let validate = move |request: v1::ProduceStreamRequest| {
        let shared = Arc::clone(&shared);
        async move {
            let (logs, access) = &*shared;
            let mut result = Ok(None);
            if let Some(produce) = &request.produce
                && logs.writes.hooks.validator.is_required(&produce.topic)
                && ((needs_early_validation(produce) && !is_local(logs, produce))
                    || admission::needs_callers_rights(&logs.writes, access, &produce.topic))
            {
                result = admission::validate_request(&logs.writes, access, produce).await.map(Some);
            }
            Ok((request, result))
        }
    };
    requests.and_then(validate).boxed()
}

type Key = (String, i32);
type PartAnswer = Result<v1::ProduceResponse, ApiError>;

/// A request whose parts were sent to their leaders.
struct PendingRequest {
    correlation_id: u64,
    // The client gets no answer.
    without_acks: bool,
    answers: Vec<(i32, Option<PartAnswer>)>,
    places: Vec<(u32, u32)>,
    unanswered: usize,
    charge: Charge,
}

/// The part of a request for one partition, in that partition's queue.
struct Part {
    entry: u64,
    at: usize,
    request: v1::ProduceRequest,
    validated: Option<Validated>,
    until: Instant,
    caller: Option<SpanContext>,
}

enum State {
    /// The stream takes requests.
    Open,
    /// The stream takes no more requests. It answers the open ones and then ends with this result.
    Ending(Result<(), Status>),
    Ended,
}

struct Forwarding {
    logs: Arc<ClusterLogs>,
    access: Access,
    inbound: MessageStream<Incoming>,
    stopping: Stopping,
    state: State,
    local: Option<LocalStream>,
    // A request that waits until the requests on the other way are answered.
    held: Option<Incoming>,
    pending: VecDeque<PendingRequest>,
    // The number of the first pending request.
    first_number: u64,
    // When to give up the open requests after the broker was told to stop.
    give_up_at: Option<Instant>,
    bytes: usize,
    queues: HashMap<Key, VecDeque<Part>>,
    running: FuturesUnordered<BoxFuture<'static, (Key, u64, usize, PartAnswer)>>,
}

impl Forwarding {
    fn new(logs: Arc<ClusterLogs>, access: Access, inbound: MessageStream<v1::ProduceStreamRequest>) -> Self {
        let inbound = validate_early(Arc::clone(&logs), access.clone(), inbound);
        Forwarding {
            access,
            stopping: Stopping::of(&logs.local.engine),
            logs,
            inbound,
            state: State::Open,
            local: None,
            held: None,
            pending: VecDeque::new(),
            first_number: 0,
            give_up_at: None,
            bytes: 0,
            queues: HashMap::new(),
            running: FuturesUnordered::new(),
        }
    }

    async fn next(&mut self) -> Option<Outbound> {
        loop {
            if let Some(answer) = self.next_finished() {
                return Some(Ok(answer));
            }
            if self.local.is_none()
                && self.pending.is_empty()
                && let Some(held) = self.held.take()
            {
                self.dispatch(held);
                continue;
            }
            if self.local.is_none() && self.pending.is_empty() && self.held.is_none() {
                match std::mem::replace(&mut self.state, State::Ended) {
                    State::Ending(end) => return end.err().map(Err),
                    State::Ended => return None,
                    State::Open => self.state = State::Open,
                }
            }
            if let Some(answer) = self.step().await {
                return Some(answer);
            }
        }
    }

    /// Waits for the next event and handles it.
    async fn step(&mut self) -> Option<Outbound> {
        let limits = &self.logs.local.config.limits;
        let open = matches!(self.state, State::Open);
        let room = self.logs.local.in_flight.has_room();
        let has_budget = self.pending.len() < limits.stream_in_flight_requests
            && self.bytes < limits.stream_in_flight_bytes
            && room;
        // The channel to the local stream holds one request. The next one is read when the channel is empty.
        let full = self.local.as_ref().and_then(|local| local.requests.clone());
        let full = full.filter(|requests| requests.capacity() == 0);
        let has_room = full.is_none();
        let wanted = open && self.held.is_none();
        let answers = self.local.as_mut().map(|local| &mut local.answers);
        tokio::select! {
            biased;
            () = self.stopping.wait(), if open => {
                self.state = State::Ending(Err(errors::shutting_down().to_status()));
                self.held = None;
                self.give_up_at = Some(Instant::now() + self.logs.local.config.intervals.answer_grace);
                // The local stream also sees the stop and sends the error as its last message.
                None
            }
            () = sleep_until_some(self.give_up_at), if !self.pending.is_empty() => {
                self.give_up();
                None
            }
            answer = next_answer(answers) => match answer {
                Some(Ok(answer)) => Some(Ok(answer)),
                Some(Err(status)) => {
                    self.local = None;
                    self.held = None;
                    self.state = State::Ended;
                    Some(Err(status))
                }
                None => {
                    self.local = None;
                    None
                }
            },
            Some((key, entry, at, answer)) = self.running.next() => {
                self.part_done(key, entry, at, answer);
                None
            }
            message = self.inbound.next(), if wanted && has_room && has_budget => {
                self.take_in(message);
                None
            }
            () = wait_for_room(full), if !has_room => None,
            () = self.logs.local.in_flight.room(), if wanted && !room => None,
        }
    }

    fn take_in(&mut self, message: Option<Result<Incoming, Status>>) {
        match message {
            // The writes behind it might be forwarded, whatever becomes of the commit.
            Some(Ok((request, _)))
                if request.commit.as_ref().is_some_and(|commit| commit.next_transaction_follows) =>
            {
                let message =
                    "this needs a stream whose first write has ROUTING_LEADER_ONLY; nothing was committed";
                self.finish(Err(ApiError::invalid("commit.next_transaction_follows", message).to_status()));
            }
            Some(Ok(incoming)) => self.dispatch(incoming),
            Some(Err(status)) => {
                let most = self.logs.local.config.limits.max_request_bytes;
                // The transport returns this status for a message that exceeds its size limit.
                let status = match status.code() {
                    Code::OutOfRange if ApiError::from_status(&status).is_none() => ApiError::new(
                        ErrorCode::MessageTooLarge,
                        format!("a request has at most {most} bytes"),
                    )
                    .with_field("produce")
                    .to_status(),
                    _ => status,
                };
                self.finish(Err(status));
            }
            None => self.finish(Ok(())),
        }
    }

    fn finish(&mut self, end: Result<(), Status>) {
        if let Some(local) = &mut self.local {
            local.requests = None;
        }
        self.state = State::Ending(end);
    }

    /// Sends a request, or holds it until the open requests on the other way are answered.
    fn dispatch(&mut self, incoming: Incoming) {
        let (mut request, validated) = incoming;
        let validated = match (validated, &mut self.local) {
            (Ok(validated), _) => validated,
            (Err(error), _) if request.produce.as_ref().is_some_and(has_no_answer) => {
                return self.logs.local.refused_without_acks(&error);
            }
            (Err(error), None) => return self.refuse(request.correlation_id, error),
            (Err(error), Some(open)) => {
                open.requests = None;
                self.held = Some((request, Err(error)));
                return;
            }
        };
        if let Some(produce) = &mut request.produce
            && v1::Routing::try_from(produce.routing).is_ok()
        {
            produce.routing = v1::Routing::AnyBroker as i32;
        }
        if request.commit.is_some() && !self.pending.is_empty() {
            return self.refuse(request.correlation_id, too_early());
        }
        let local = request.commit.is_some()
            || request.produce.as_ref().is_none_or(|produce| is_local(&self.logs, produce));
        match (&mut self.local, local) {
            (None, true) if self.pending.is_empty() => {
                let opened = LocalStream::open(&self.logs, self.access.clone());
                opened.send(request);
                self.local = Some(opened);
            }
            (Some(open), true) => open.send(request),
            (None, false) => self.forward(request, validated),
            // While other requests are being forwarded, a request for partitions that this broker leads is
            // forwarded too. This keeps the order.
            (None, true) if request.produce.is_some() => self.forward(request, validated),
            (open, _) => {
                if let Some(open) = open {
                    open.requests = None;
                }
                self.held = Some((request, Ok(validated)));
            }
        }
    }

    /// Answers a request with an error, after the open requests.
    fn refuse(&mut self, correlation_id: u64, error: ApiError) {
        self.pending.push_back(PendingRequest {
            correlation_id,
            without_acks: false,
            answers: vec![(-1, Some(Err(error)))],
            places: Vec::new(),
            unanswered: 0,
            charge: self.logs.local.in_flight.charge(0),
        });
    }

    fn forward(&mut self, request: v1::ProduceStreamRequest, validated: Option<Validated>) {
        let caller = trace::of_stream(self.logs.local.engine.replicas.tracing(), &request);
        let v1::ProduceStreamRequest { correlation_id, produce, .. } = request;
        let Some(produce) = produce else { return };
        let bytes = weight(&produce);
        let without_acks = has_no_answer(&produce);
        let mut entry = PendingRequest {
            correlation_id,
            without_acks,
            answers: Vec::new(),
            places: Vec::new(),
            unanswered: 0,
            charge: self.logs.local.in_flight.charge(bytes),
        };
        self.bytes += bytes;
        let number = self.first_number + self.pending.len() as u64;
        match self.parts(produce) {
            Err(error) => entry.answers.push((-1, Some(Err(error)))),
            Ok((parts, until)) => {
                let partition = |request: &v1::ProduceRequest| request.partition.unwrap_or(-1);
                entry.unanswered = parts.requests.len();
                entry.places = parts.places;
                entry.answers = parts.requests.iter().map(|request| (partition(request), None)).collect();
                for (at, request) in parts.requests.into_iter().enumerate() {
                    let key = (request.topic.clone(), partition(&request));
                    let caller = caller.clone();
                    self.enqueue(key, Part { entry: number, at, request, validated, until, caller });
                }
            }
        }
        self.pending.push_back(entry);
    }

    fn parts(&self, produce: v1::ProduceRequest) -> Result<(Parts, Instant), ApiError> {
        self.access.check_produce(&produce)?;
        admission::refuse_hidden_request(&produce)?;
        let until = Instant::now() + ProduceOptions::of(&produce)?.timeout;
        match (&produce.payload, produce.partition) {
            (Some(_), Some(_)) => Ok((Parts { requests: vec![produce], places: Vec::new() }, until)),
            (Some(v1::produce_request::Payload::Records(set)), None) => {
                crate::produce::records::check(&set.records)?;
                Ok((split(&self.logs, produce)?, until))
            }
            (Some(_), None) => {
                Err(ApiError::invalid("partition", "an encoded batch needs its partition named"))
            }
            (None, _) => Err(ApiError::invalid("payload", "send records or record_batch")),
        }
    }

    fn enqueue(&mut self, key: Key, part: Part) {
        let queue = self.queues.entry(key.clone()).or_default();
        queue.push_back(part);
        if queue.len() == 1 {
            self.start(key);
        }
    }

    /// Sends the first request of a partition's queue. It stays in the queue until it is answered.
    fn start(&mut self, key: Key) {
        let Some(part) = self.queues.get(&key).and_then(VecDeque::front) else { return };
        let entry = part.entry;
        let at = part.at;
        let until = part.until;
        let validated = part.validated;
        let logs = Arc::clone(&self.logs);
        let request = part.request.clone();
        let caller = part.caller.clone();
        let answer = async move { (key, entry, at, produce_to_one(&logs, request, validated, until).await) };
        self.running.push(match caller {
            Some(caller) => answer.with_context(remote(caller)).boxed(),
            None => answer.boxed(),
        });
    }

    fn part_done(&mut self, key: Key, entry: u64, at: usize, answer: PartAnswer) {
        if let Some(entry) = self.pending.get_mut((entry - self.first_number) as usize) {
            entry.answers[at].1 = Some(answer);
            entry.unanswered -= 1;
        }
        let Some(queue) = self.queues.get_mut(&key) else { return };
        queue.pop_front();
        if queue.is_empty() {
            self.queues.remove(&key);
        } else {
            self.start(key);
        }
    }

    fn give_up(&mut self) {
        self.give_up_at = None;
        self.running.clear();
        self.queues.clear();
        for entry in &mut self.pending {
            entry.unanswered = 0;
            for (_, answer) in &mut entry.answers {
                answer.get_or_insert_with(|| Err(errors::shutting_down()));
            }
        }
    }

    /// The answer to the oldest request, if all its parts are answered.
    fn next_finished(&mut self) -> Option<v1::ProduceStreamResponse> {
        loop {
            self.pending.front().filter(|entry| entry.unanswered == 0)?;
            let entry = self.pending.pop_front()?;
            self.first_number += 1;
            self.bytes -= entry.charge.bytes();
            let answers = entry.answers.into_iter().map(|(partition, answer)| {
                let unanswered = || Err(errors::internal("a part was not answered", "no answer"));
                (partition, answer.unwrap_or_else(unanswered))
            });
            let merged = merge(answers.collect(), &entry.places);
            if entry.without_acks {
                if let Some(error) = first_error(merged) {
                    self.logs.local.refused_without_acks(&error);
                }
                continue;
            }
            return Some(own::ack(entry.correlation_id, merged));
        }
    }
}

/// The error of a write, or of its first partition that has failed.
fn first_error(answer: PartAnswer) -> Option<ApiError> {
    match answer {
        Ok(response) => {
            response.results.iter().find_map(|result| result.error.as_ref()).map(ApiError::from_proto)
        }
        Err(error) => Some(error),
    }
}

async fn sleep_until_some(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
