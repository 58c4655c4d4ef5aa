//! The stream to one coordinator. All calls go up on this stream. The answers come back in any order, and
//! their numbers match them to the calls.
//!
//! ```text
//!   callers ──► queue ──► waiting ──► one message ──► coordinator
//!      ▲                                  │
//!      └────────── pending, by number ◄───┴───────── answers
//! ```
//!
//! When the transport can take a message, all waiting calls go into it. So calls are batched as soon as they
//! come faster than messages can be sent.

#[cfg(test)]
mod tests;

use super::answer_budget;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_controller_client::MetadataStore;
use thalweg_metadata::MetadataImage;
use thalweg_proto::calls::was_not_sent;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::coordinator_service_client::CoordinatorServiceClient;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_runtime::{BatchHistory, Shutdown};
use thalweg_types::access::Reader;
use thalweg_types::{CoordinatorEpoch, CoordinatorId, ErrorCode, MetadataVersion, TopicPartition};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;
use tonic_prost::prost::Message;

/// Calls that may wait until the stream takes them.
pub const QUEUE: usize = 1024;
/// The most calls in one message.
const MAX_CALLS_A_MESSAGE: usize = 1024;
/// The most bytes of one message, unless a single call is larger.
const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// The most bytes of a message with answers. A coordinator limits one answer to 16 MiB, and puts 1 MiB of
/// answers or a single larger one into a message. This limit is far higher, so that an answer that is too
/// large fails only its own call, at the coordinator, and never the whole stream.
const MAX_ANSWER_BYTES: usize = 64 << 20;
/// The bytes that a held heartbeat is charged for after it was sent.
const PENDING_BYTES: usize = 256;
/// Messages that may wait for the transport. With only one, later calls are batched into the next message.
const QUEUED_MESSAGES: usize = 1;
/// A stream without calls is closed after this time.
const IDLE: Duration = Duration::from_secs(60);

/// Why an attempt at a call failed.
#[derive(Debug, Clone)]
pub enum AttemptError {
    /// The call was not executed.
    NotSent(ApiError),
    /// The coordinator answered with this error.
    Rejected(ApiError),
    /// Nobody knows whether the call was executed.
    Unknown(ApiError),
}

impl AttemptError {
    /// The error for the client.
    pub fn into_error(self) -> ApiError {
        match self {
            AttemptError::NotSent(error) | AttemptError::Rejected(error) | AttemptError::Unknown(error) => {
                error
            }
        }
    }
}

/// A reply, and its charge on the budget for answers.
pub type Answer = (Reply, Charge);

/// The result of an attempt.
pub type Outcome = Result<Answer, AttemptError>;

/// A call that waits for the stream.
#[derive(Debug)]
pub struct QueuedCall {
    /// Unique on this stream.
    pub id: u64,
    /// The shard. The call fails when the shard's lease moves to another coordinator. `None` if the call is
    /// not about a single shard.
    pub shard: Option<TopicPartition>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// See [`Access::reader`](thalweg_cluster_logs::caller::Access::reader).
    pub reader: Option<Reader>,
    /// Whether the client uses Kafka's protocol.
    pub is_from_kafka: bool,
    /// When the caller gives up.
    pub until: Instant,
    /// The call.
    pub call: Call,
    /// The span of the client's call, if the coordinator adds spans to it.
    pub trace_context: Option<v1::TraceContext>,
    /// Takes the result to the caller.
    pub answer: oneshot::Sender<Outcome>,
    /// The charge on the budget for calls.
    pub charge: Charge,
}

/// The coordinator at the other end of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamPeer {
    /// The coordinator's id.
    pub id: CoordinatorId,
    /// The epoch of its registration.
    pub epoch: CoordinatorEpoch,
    /// Its address.
    pub endpoint: String,
}

/// How a stream ended.
#[derive(Debug, Clone, Copy)]
pub struct End {
    /// When the stream ended.
    pub at: Instant,
    /// Whether the stream had ever brought an answer.
    pub had_answer: bool,
}

struct Pending {
    shard: Option<TopicPartition>,
    // When the caller gives up.
    until: Instant,
    is_held: bool,
    answer: oneshot::Sender<Outcome>,
    charge: Charge,
}

/// The task that runs one stream. It owns all state. Callers use it through channels.
pub struct Exchange {
    target: StreamPeer,
    metadata: Arc<MetadataStore>,
    // The budget for all answers.
    budget: Arc<ByteBudget>,
    queue: mpsc::Receiver<QueuedCall>,
    cancels: mpsc::UnboundedReceiver<u64>,
    ended: Arc<OnceLock<End>>,
    shutdown: Shutdown,
    versions: watch::Receiver<MetadataVersion>,
    waiting: VecDeque<internal::GroupCall>,
    pending: HashMap<u64, Pending>,
    had_answer: bool,
}

/// Why the stream ends.
enum EndReason {
    Idle,
    Stopping,
    Deregistered,
    Broken(Option<Status>),
}

impl Exchange {
    /// A stream to `target`. Answers are charged to `budget`. `ended` is set when the stream ends.
    pub fn new(
        target: StreamPeer,
        metadata: Arc<MetadataStore>,
        budget: Arc<ByteBudget>,
        queue: mpsc::Receiver<QueuedCall>,
        cancels: mpsc::UnboundedReceiver<u64>,
        ended: Arc<OnceLock<End>>,
        shutdown: Shutdown,
    ) -> Exchange {
        let versions = metadata.watch();
        Exchange {
            target,
            metadata,
            budget,
            queue,
            cancels,
            ended,
            shutdown,
            versions,
            waiting: VecDeque::new(),
            pending: HashMap::new(),
            had_answer: false,
        }
    }

    /// Runs until the stream breaks, is idle, or the broker stops. Calls that are still waiting then fail.
    pub async fn run(mut self, channel: Channel) {
        let (messages, outbound) = mpsc::channel(QUEUED_MESSAGES);
        let mut client = CoordinatorServiceClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        let opening = async move {
            client.exchange(ReceiverStream::new(outbound)).await.map(tonic::Response::into_inner)
        };
        let answers = opening.into_stream().try_flatten().boxed();
        let reason = self.serve(messages, answers).await;
        let _ = self.ended.set(End { at: Instant::now(), had_answer: self.had_answer });
        self.fail_all(&reason);
    }

    async fn serve(
        &mut self,
        messages: mpsc::Sender<internal::ExchangeRequest>,
        mut answers: BoxStream<'static, Result<internal::ExchangeResponse, Status>>,
    ) -> EndReason {
        let shutdown = self.shutdown.clone();
        let stopping = shutdown.triggered();
        tokio::pin!(stopping);
        let mut idle_at = Instant::now() + IDLE;
        let mut taken = Vec::new();
        let mut history = BatchHistory::default();
        loop {
            let is_idle = self.pending.is_empty() && self.waiting.is_empty();
            tokio::select! {
                biased;
                () = &mut stopping => return EndReason::Stopping,
                answer = answers.next() => match answer {
                    Some(Ok(answer)) => self.deliver(answer),
                    Some(Err(status)) => return EndReason::Broken(Some(status)),
                    None => return EndReason::Broken(None),
                },
                Ok(()) = self.versions.changed() => if self.handle_metadata_change() {
                    return EndReason::Deregistered;
                },
                Some(id) = self.cancels.recv() => self.cancel(id),
                count = self.queue.recv_many(&mut taken, MAX_CALLS_A_MESSAGE),
                    if self.waiting.len() < MAX_CALLS_A_MESSAGE =>
                {
                    if count == 0 {
                        return EndReason::Idle;
                    }
                    // Let other tasks queue their calls before the message is sent.
                    history.yield_if_busy().await;
                    while taken.len() < MAX_CALLS_A_MESSAGE && let Ok(queued) = self.queue.try_recv() {
                        taken.push(queued);
                    }
                    taken.drain(..).for_each(|queued| self.accept(queued));
                }
                permit = messages.reserve(), if !self.waiting.is_empty() => match permit {
                    Ok(permit) => if let Some(message) = self.next_message(Instant::now()) {
                        history.sent(message.calls.len());
                        permit.send(message);
                    },
                    // The transport has closed the stream. The next answer is the reason.
                    Err(_) => return EndReason::Broken(answers.next().await.and_then(Result::err)),
                },
                () = tokio::time::sleep_until(idle_at), if is_idle => return EndReason::Idle,
            }
            if !is_idle {
                idle_at = Instant::now() + IDLE;
            }
        }
    }

    fn accept(&mut self, queued: QueuedCall) {
        let QueuedCall {
            id,
            shard,
            client_host,
            reader,
            is_from_kafka,
            until,
            call,
            trace_context,
            answer,
            charge,
        } = queued;
        if answer.is_closed() {
            return;
        }
        // The lease may have moved since the caller looked it up.
        if shard.as_ref().is_some_and(|shard| !holds_lease(&self.metadata.image(), &self.target, shard)) {
            let _ = answer.send(Err(AttemptError::NotSent(self.moved_error())));
            return;
        }
        let is_held = call.is_held();
        let client_host = client_host.to_string();
        // `within_ms` is set when the call is sent.
        self.waiting.push_back(internal::GroupCall {
            id,
            client_host,
            reader_roles: reader.iter().flat_map(|reader| &reader.roles).map(ToString::to_string).collect(),
            reader_is_super_user: reader.as_ref().is_some_and(|reader| reader.is_super_user),
            reader: reader.map(|reader| reader.principal.into()).unwrap_or_default(),
            is_from_kafka,
            within_ms: 0,
            call: Some(call),
            trace_context,
        });
        self.pending.insert(id, Pending { shard, until, is_held, answer, charge });
    }

    /// Builds the next message. Calls whose callers have given up are left out, so that the coordinator does
    /// not execute them.
    fn next_message(&mut self, now: Instant) -> Option<internal::ExchangeRequest> {
        let mut calls = Vec::new();
        let mut bytes = 0;
        while calls.len() < MAX_CALLS_A_MESSAGE
            && let Some(mut call) = self.waiting.pop_front()
        {
            // A cancellation has no pending caller.
            if let Some(pending) = self.pending.get(&call.id) {
                if pending.until <= now {
                    if let Some(pending) = self.pending.remove(&call.id) {
                        let _ =
                            pending.answer.send(Err(AttemptError::NotSent(not_sent_in_time(&self.target))));
                    }
                    continue;
                }
                let within = pending.until.saturating_duration_since(now).as_millis();
                call.within_ms = u32::try_from(within).unwrap_or(u32::MAX).max(1);
            }
            bytes += call.encoded_len();
            if bytes > MAX_MESSAGE_BYTES && !calls.is_empty() {
                self.waiting.push_front(call);
                break;
            }
            if let Some(pending) = self.pending.get_mut(&call.id).filter(|pending| pending.is_held) {
                let entry = pending.charge.bytes().min(PENDING_BYTES);
                pending.charge.resize(entry);
            }
            calls.push(call);
        }
        (!calls.is_empty()).then_some(internal::ExchangeRequest { calls })
    }

    fn deliver(&mut self, answer: internal::ExchangeResponse) {
        self.had_answer = true;
        for internal::GroupReply { id, error, reply } in answer.replies {
            let Some(pending) = self.pending.remove(&id) else { continue };
            let outcome = match (error, reply) {
                (Some(error), _) => Err(AttemptError::Rejected(ApiError::from_proto(&error))),
                // Charge the answer here and not in the caller's task: thousands of answers may arrive before
                // the first caller runs.
                (None, Some(reply)) => match answer_budget::charge_reply(&self.budget, &reply) {
                    Ok(charge) => Ok((reply, charge)),
                    Err(error) => Err(AttemptError::Rejected(error)),
                },
                (None, None) => Err(AttemptError::Rejected(unexpected_reply())),
            };
            let _ = pending.answer.send(outcome);
        }
    }

    /// Cancels a call whose caller is gone.
    fn cancel(&mut self, id: u64) {
        if self.pending.remove(&id).is_none() {
            return;
        }
        let before = self.waiting.len();
        self.waiting.retain(|call| call.id != id);
        if self.waiting.len() == before {
            let call = Some(Call::Cancel(internal::CancelCall {}));
            self.waiting.push_back(internal::GroupCall { id, call, ..Default::default() });
        }
    }

    /// Fails the calls for shards that another coordinator has taken over. Returns `true` if the
    /// coordinator's registration has ended.
    fn handle_metadata_change(&mut self) -> bool {
        let image = self.metadata.snapshot();
        let registered = image.coordinator(self.target.id);
        if registered.is_none_or(|now| now.epoch != self.target.epoch || now.fenced) {
            return true;
        }
        let moved: Vec<u64> = self
            .pending
            .iter()
            .filter(|(_, pending)| {
                pending.shard.as_ref().is_some_and(|shard| !holds_lease(&image, &self.target, shard))
            })
            .map(|(id, _)| *id)
            .collect();
        for id in moved {
            let unsent = self.waiting.iter().any(|call| call.id == id);
            self.waiting.retain(|call| call.id != id);
            if let Some(pending) = self.pending.remove(&id) {
                let error = self.moved_error();
                let failure =
                    if unsent { AttemptError::NotSent(error) } else { AttemptError::Unknown(error) };
                let _ = pending.answer.send(Err(failure));
            }
        }
        false
    }

    fn fail_all(&mut self, reason: &EndReason) {
        let error = match reason {
            EndReason::Stopping => thalweg_cluster_logs::errors::shutting_down(),
            EndReason::Idle | EndReason::Deregistered => self.moved_error(),
            EndReason::Broken(status) => {
                tracing::debug!(coordinator = %self.target.id, ?status, "a stream to a coordinator broke");
                stream_broken(&self.target, status.as_ref())
            }
        };
        let never_opened = matches!(reason, EndReason::Broken(Some(status)) if was_not_sent(status));
        self.queue.close();
        while let Ok(queued) = self.queue.try_recv() {
            let _ = queued.answer.send(Err(AttemptError::NotSent(error.clone())));
        }
        let unsent: Vec<u64> = self.waiting.drain(..).map(|call| call.id).collect();
        for (id, pending) in self.pending.drain() {
            let failure = if never_opened || unsent.contains(&id) {
                AttemptError::NotSent(error.clone())
            } else {
                AttemptError::Unknown(error.clone())
            };
            let _ = pending.answer.send(Err(failure));
        }
    }

    fn moved_error(&self) -> ApiError {
        ApiError::new(
            ErrorCode::CoordinatorNotAvailable,
            format!("coordinator {} at {} no longer serves the shard", self.target.id, self.target.endpoint),
        )
    }
}

/// Whether the coordinator has the lease of a shard.
fn holds_lease(image: &MetadataImage, target: &StreamPeer, shard: &TopicPartition) -> bool {
    image.lease(shard).is_some_and(|lease| lease.coordinator == Some(target.id))
}

fn stream_broken(target: &StreamPeer, status: Option<&Status>) -> ApiError {
    let why = status.map_or("it ended the stream", |status| status.message());
    ApiError::new(
        ErrorCode::CoordinatorNotAvailable,
        format!("the stream to coordinator {} at {} broke: {why}", target.id, target.endpoint),
    )
}

fn not_sent_in_time(target: &StreamPeer) -> ApiError {
    let message = format!("the call was not sent to coordinator {} in time", target.id);
    ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
}

/// The error for a reply that does not match its call.
pub fn unexpected_reply() -> ApiError {
    thalweg_cluster_logs::errors::internal(
        "a coordinator's reply does not match the call",
        "another version?",
    )
}
