//! The streams to the coordinators. There is one stream for each coordinator. It is opened when a call needs
//! it, and opened again after it broke, with exponential backoff.

use super::exchange::{AttemptError, End, Exchange, Outcome, QUEUE, QueuedCall, StreamPeer};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_controller_client::MetadataStore;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_runtime::{Dialer, Shutdown};
use thalweg_types::access::Reader;
use thalweg_types::backoff::doubled;
use thalweg_types::{CoordinatorId, ErrorCode, TopicPartition};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

/// The most calls under way at the same time, without those that coordinators may hold. Further calls wait.
const MAX_CALLS: usize = 8 * 1024;
/// The most calls of transactional producers under way at the same time. A coordinator holds them while the
/// producer's previous transaction is being completed.
const MAX_TRANSACTION_CALLS: usize = 8 * 1024;
/// The most held heartbeats at the same time. Each belongs to a member that uses this broker.
const MAX_HELD: usize = 64 * 1024;
/// The most bytes of calls under way. Further calls are refused.
const MAX_CALL_BYTES: usize = 64 << 20;
/// The most bytes of held heartbeats that are kept for another attempt. Beyond this limit a heartbeat has
/// only one attempt.
const MAX_RETRY_BYTES: usize = 64 << 20;
/// The first pause before a stream is opened again if it brought no answer. Each further pause is twice as
/// long.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The streams of this broker to the coordinators.
pub struct CoordinatorStreams {
    metadata: Arc<MetadataStore>,
    dialer: Dialer,
    // Limits the bytes of answers.
    answers: Arc<ByteBudget>,
    shutdown: Shutdown,
    slots: Mutex<HashMap<CoordinatorId, Slot>>,
    calls: Semaphore,
    // Calls that coordinators may hold have their own limits, so that they do not block commits and markers.
    held: Semaphore,
    transactions: Semaphore,
    in_flight: Arc<ByteBudget>,
    retries: Arc<ByteBudget>,
}

#[derive(Debug)]
struct Slot {
    stream: CoordinatorStream,
    target: StreamPeer,
    failures: u32,
}

/// The sending side of one stream.
#[derive(Debug, Clone)]
struct CoordinatorStream {
    queue: mpsc::Sender<QueuedCall>,
    // This channel is bounded like the calls: each call sends at most one message.
    cancels: mpsc::UnboundedSender<u64>,
    next_id: Arc<AtomicU64>,
    ended: Arc<OnceLock<End>>,
}

/// One attempt at a call.
#[derive(Debug)]
pub struct Attempt {
    /// The shard, if the call is about a single one. The attempt fails when the shard's lease moves to
    /// another coordinator.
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
}

impl CoordinatorStreams {
    /// There are no streams at first. The coordinators are found in `metadata`. Their answers count against
    /// `answers`.
    pub fn new(
        metadata: Arc<MetadataStore>,
        dialer: Dialer,
        answers: Arc<ByteBudget>,
        shutdown: Shutdown,
    ) -> CoordinatorStreams {
        CoordinatorStreams {
            metadata,
            dialer,
            answers,
            shutdown,
            slots: Mutex::default(),
            calls: Semaphore::new(MAX_CALLS),
            held: Semaphore::new(MAX_HELD),
            transactions: Semaphore::new(MAX_TRANSACTION_CALLS),
            in_flight: ByteBudget::new(MAX_CALL_BYTES),
            retries: ByteBudget::new(MAX_RETRY_BYTES),
        }
    }

    /// Reserves memory to keep a call for another attempt. These calls have their own budget, so that held
    /// heartbeats leave room for other calls.
    pub fn reserve_retry(&self, call: &Call) -> Option<Charge> {
        self.retries.try_charge(call.encoded_len())
    }

    /// Makes one attempt at that coordinator. If the future is dropped, the coordinator is told to cancel the
    /// call.
    pub async fn ask(&self, id: CoordinatorId, attempt: Attempt) -> Outcome {
        let Attempt { shard, client_host, reader, is_from_kafka, until, call, trace_context } = attempt;
        // A stopping broker still reports the writes that it refuses, so that their transactions cannot commit.
        if self.shutdown.is_triggered() && !matches!(call, Call::ReportWrites(_)) {
            return Err(AttemptError::NotSent(thalweg_cluster_logs::errors::shutting_down()));
        }
        // If the process was suspended, the caller may have given up already, and the call may be outdated.
        if until <= Instant::now() {
            return Err(AttemptError::NotSent(cannot_reach(id, "the call waited too long")));
        }
        let bound = match &call {
            call if call.is_held() => &self.held,
            Call::InitProducer(_)
            | Call::JoinTransaction(_)
            | Call::ReportWrites(_)
            | Call::EndTransaction(_) => &self.transactions,
            _ => &self.calls,
        };
        let Ok(Ok(_permit)) = tokio::time::timeout_at(until, bound.acquire()).await else {
            return Err(AttemptError::NotSent(throttled()));
        };
        let Some(charge) = self.in_flight.try_charge(call.encoded_len()) else {
            return Err(AttemptError::NotSent(throttled()));
        };
        let stream = self.stream_to(id).map_err(AttemptError::NotSent)?;
        let (answer, answered) = oneshot::channel();
        let number = stream.next_id.fetch_add(1, Ordering::Relaxed);
        let queued_call = QueuedCall {
            id: number,
            shard,
            client_host,
            reader,
            is_from_kafka,
            until,
            call,
            trace_context,
            answer,
            charge,
        };
        match tokio::time::timeout_at(until, stream.queue.send(queued_call)).await {
            Ok(Ok(())) => {}
            // The stream ended just before the call was queued.
            Ok(Err(_)) => return Err(AttemptError::NotSent(cannot_reach(id, "its stream has ended"))),
            Err(_) => return Err(AttemptError::NotSent(throttled())),
        }
        let mut cancel = CancelOnDrop { cancels: &stream.cancels, number, is_armed: true };
        match tokio::time::timeout_at(until, answered).await {
            Ok(outcome) => {
                cancel.is_armed = false;
                outcome
                    .unwrap_or_else(|_| Err(AttemptError::Unknown(cannot_reach(id, "its stream has ended"))))
            }
            Err(_) => Err(AttemptError::Unknown(cannot_reach(id, "it did not answer in time"))),
        }
    }

    fn stream_to(&self, id: CoordinatorId) -> Result<CoordinatorStream, ApiError> {
        let image = self.metadata.image();
        let registered = image.coordinator(id).filter(|known| !known.fenced);
        let registered =
            registered.ok_or_else(|| cannot_reach(id, "it is not registered, or it is fenced"))?;
        let target = StreamPeer { id, epoch: registered.epoch, endpoint: registered.endpoint.to_string() };
        let mut slots = self.slots.lock();
        let mut failures = 0;
        if let Some(slot) = slots.get(&id).filter(|slot| slot.target == target) {
            match slot.stream.ended.get() {
                None => return Ok(slot.stream.clone()),
                Some(end) if end.had_answer => {}
                Some(end) => {
                    if Instant::now() < end.at + doubled(FIRST_PAUSE, LONGEST_PAUSE, slot.failures) {
                        return Err(cannot_reach(id, "the last attempt failed a moment ago"));
                    }
                    failures = slot.failures.saturating_add(1);
                }
            }
        }
        let channel = self.dialer.channel(&target.endpoint);
        let channel = channel.map_err(|error| cannot_reach(id, &error.to_string()))?;
        let (queue, queued) = mpsc::channel(QUEUE);
        let (cancels, cancelled) = mpsc::unbounded_channel();
        let ended = Arc::new(OnceLock::new());
        let stream = CoordinatorStream {
            queue,
            cancels,
            next_id: Arc::new(AtomicU64::new(1)),
            ended: Arc::clone(&ended),
        };
        let metadata = Arc::clone(&self.metadata);
        let budget = Arc::clone(&self.answers);
        // A stream that is opened after the shutdown carries only reports, and ends with the broker.
        let shutdown = if self.shutdown.is_triggered() { Shutdown::new() } else { self.shutdown.clone() };
        let exchange = Exchange::new(target.clone(), metadata, budget, queued, cancelled, ended, shutdown);
        tokio::spawn(exchange.run(channel));
        // Forget coordinators that left the cluster.
        slots.retain(|id, _| image.coordinator(*id).is_some());
        slots.insert(id, Slot { stream: stream.clone(), target, failures });
        Ok(stream)
    }
}

/// Cancels a call when its caller is gone, so that the coordinator does not keep a held heartbeat.
struct CancelOnDrop<'a> {
    cancels: &'a mpsc::UnboundedSender<u64>,
    number: u64,
    is_armed: bool,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if self.is_armed {
            let _ = self.cancels.send(self.number);
        }
    }
}

fn throttled() -> ApiError {
    let message = "the limit of calls to coordinators is reached; retry after a pause";
    ApiError::new(ErrorCode::Throttled, message)
}

fn cannot_reach(id: CoordinatorId, why: &str) -> ApiError {
    ApiError::new(
        ErrorCode::CoordinatorNotAvailable,
        format!("coordinator {id} cannot be reached: {why}; retry"),
    )
}
