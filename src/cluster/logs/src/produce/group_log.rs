//! Append: one coordinator writes to the partitions of the internal topics that
//! this broker leads, all on one stream. Many small batches that arrive, become durable and are answered at
//! the same time need only one transport message in each direction.
//!
//! ```text
//!   inbound ──► append ──► one queue for each partition ──head is acknowledged──► answers
//! ```
//! Unlike on a ProduceStream, partitions do not wait for each other. A slow follower of one partition delays
//! only that partition's answers.

use super::admission::Validated;
use super::fence::Writer;
use super::{AppendedRequest, Appender, FLUSH_ACKS_AFTER_BYTES, ValidRequest, yield_to_transport};
use crate::local::acks::timed_out;
use crate::produce::Writes;
use crate::stream::{MessageStream, Stopping};
use futures_util::{StreamExt, stream};
use std::collections::VecDeque;
use std::collections::btree_map::{BTreeMap, Entry};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::errors;
use thalweg_partition::replicas::{Registration, Slot, Waiter};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::append_response::Outcome;
use thalweg_proto::{ApiError, v1};
use thalweg_types::internal_topics::{OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::{ErrorCode, LeaseEpoch};
use tokio::time::{Instant, Sleep};
use tonic::Status;

/// The most batches that wait for acks. Beyond it, the stream is not read. A coordinator normally has a few
/// for each partition.
const MAX_WAITING: usize = 64 * 1024;

/// Serves one Append stream.
pub fn serve(
    writes: Arc<Writes>,
    inbound: MessageStream<internal::AppendRequest>,
) -> MessageStream<internal::AppendResponse> {
    stream::unfold(Appends::new(writes, inbound), |mut appends| async move {
        let message = appends.next().await?;
        Some((message, appends))
    })
    .boxed()
}

enum Stage {
    Open,
    /// No more requests are read. Appended requests are answered, then the stream ends with this result.
    Draining(Result<(), Status>),
    Done,
}

/// The batches of one partition that wait for their answers, in order.
struct Queue {
    slot: Arc<Slot>,
    waiting: VecDeque<Waiting>,
}

struct Waiting {
    writer: u64,
    id: u64,
    outcome: Result<AppendedRequest, ApiError>,
    until: Instant,
    // Keeps this stream registered for changes of the partition.
    _registrations: Vec<Registration>,
}

struct Appends {
    writes: Arc<Writes>,
    inbound: MessageStream<internal::AppendRequest>,
    stage: Stage,
    // By partition number. Only partitions that this stream has written to.
    queues: BTreeMap<i32, Queue>,
    waiting: usize,
    answers: VecDeque<internal::AppendResponse>,
    unflushed_bytes: usize,
    waiter: Arc<Waiter>,
    marked: Vec<u32>,
    timer: Pin<Box<Sleep>>,
    timer_at: Option<Instant>,
    stopping: Stopping,
    // Whether the broker was told to stop.
    is_stopping: bool,
}

impl Appends {
    fn new(writes: Arc<Writes>, inbound: MessageStream<internal::AppendRequest>) -> Self {
        Appends {
            inbound,
            stage: Stage::Open,
            queues: BTreeMap::new(),
            waiting: 0,
            answers: VecDeque::new(),
            unflushed_bytes: 0,
            waiter: Waiter::new(),
            marked: Vec::new(),
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            timer_at: None,
            stopping: Stopping::of(&writes.local.engine),
            is_stopping: false,
            writes,
        }
    }

    async fn next(&mut self) -> Option<Result<internal::AppendResponse, Status>> {
        if self.unflushed_bytes >= FLUSH_ACKS_AFTER_BYTES {
            self.unflushed_bytes = 0;
            yield_to_transport().await;
        }
        loop {
            if let Some(answer) = self.answers.pop_front() {
                return Some(Ok(answer));
            }
            if self.waiting == 0 {
                match std::mem::replace(&mut self.stage, Stage::Done) {
                    Stage::Draining(end) => return end.err().map(Err),
                    Stage::Done => return None,
                    Stage::Open => self.stage = Stage::Open,
                }
            }
            self.step().await;
        }
    }

    /// Waits for the next event and handles it.
    async fn step(&mut self) {
        let open = matches!(self.stage, Stage::Open);
        tokio::select! {
            biased;
            () = self.stopping.wait(), if open => {
                self.is_stopping = true;
                self.stage = Stage::Draining(Err(errors::shutting_down().to_status()));
                let stop_deadline = Instant::now() + self.writes.local.config.intervals.answer_grace;
                for waiting in self.queues.values_mut().flat_map(|queue| &mut queue.waiting) {
                    waiting.until = waiting.until.min(stop_deadline);
                }
                if self.waiting > 0 {
                    self.set_timer(stop_deadline);
                }
            }
            () = self.waiter.marked(), if self.waiting > 0 => {
                self.waiter.take_ready(&mut self.marked);
                while let Some(partition) = self.marked.pop() {
                    self.answer_settled(partition.cast_signed(), None);
                }
            }
            () = self.timer.as_mut(), if self.timer_at.is_some() => self.answer_overdue(Instant::now()),
            message = self.inbound.next(), if open && self.waiting < MAX_WAITING => match message {
                Some(Ok(request)) => self.append(request),
                // The coordinator repeats unanswered requests on another stream.
                Some(Err(status)) => {
                    self.queues.clear();
                    self.waiting = 0;
                    self.stage = Stage::Draining(Err(status));
                }
                None => self.stage = Stage::Draining(Ok(())),
            },
        }
    }

    fn append(&mut self, request: internal::AppendRequest) {
        let internal::AppendRequest { writer, id, partition, lease_epoch, record_batch, timeout_ms, topic } =
            request;
        self.unflushed_bytes += record_batch.len();
        let Some((topic, key)) = queue_of(&topic, partition) else {
            let error = match partition {
                ..0 => ApiError::new(ErrorCode::UnknownPartition, "there is no such partition"),
                _ => ApiError::invalid("topic", "coordinators only write to internal topics"),
            };
            self.answers.push_back(answer(writer, id, Err(error)));
            return;
        };
        let produce = v1::ProduceRequest {
            topic: topic.to_owned(),
            partition: Some(partition),
            payload: Some(v1::produce_request::Payload::RecordBatch(record_batch)),
            acks: v1::Acks::All as i32,
            timeout_ms,
            ..Default::default()
        };
        let mut appender = Appender::new(Writer::Coordinator(LeaseEpoch(lease_epoch)));
        let request = ValidRequest { request: produce, validated: Validated::NO_USER_RECORDS, trace: None };
        let outcome = appender.append(&self.writes, request, false).map_err(|refusal| refusal.error);
        let until = outcome.as_ref().map_or(Instant::now(), |appended| Instant::now() + appended.timeout);
        let queue = match self.queues.entry(key) {
            // Do not create a queue for a partition that was never written to: it may not exist.
            Entry::Vacant(_) if outcome.is_err() => {
                self.answers.extend(outcome.err().map(|error| answer(writer, id, Err(error))));
                return;
            }
            entry => entry.or_insert_with(|| {
                let slot = self.waiter.slot(key.cast_unsigned());
                Queue { slot, waiting: VecDeque::new() }
            }),
        };
        let waited_for = outcome.iter().flat_map(AppendedRequest::waiting);
        let registrations =
            waited_for.map(|write| write.partition.register(Arc::clone(&queue.slot))).collect();
        queue.waiting.push_back(Waiting { writer, id, outcome, until, _registrations: registrations });
        self.waiting += 1;
        // A change between the append and the registration sent no notification, so check now.
        self.answer_settled(key, None);
        if self.waiting > 0 {
            self.set_timer(until);
        }
    }

    /// Answers the settled requests at the head of a partition's queue. With `now`, also those whose time is
    /// over.
    fn answer_settled(&mut self, partition: i32, now: Option<Instant>) {
        let Some(queue) = self.queues.get_mut(&partition) else { return };
        queue.slot.acknowledge();
        while let Some(head) = queue.waiting.front()
            && (head.outcome.as_ref().map_or(true, AppendedRequest::is_settled)
                || now.is_some_and(|now| head.until <= now))
            && let Some(Waiting { writer, id, outcome, .. }) = queue.waiting.pop_front()
        {
            self.waiting -= 1;
            let unsettled = if self.is_stopping { errors::shutting_down } else { timed_out };
            let outcome = outcome.and_then(|appended| appended.answer(unsettled));
            self.answers.push_back(answer(writer, id, outcome));
        }
    }

    fn answer_overdue(&mut self, now: Instant) {
        self.timer_at = None;
        let late = |(partition, queue): (&i32, &Queue)| {
            queue.waiting.front().filter(|head| head.until <= now).map(|_| *partition)
        };
        for partition in self.queues.iter().filter_map(late).collect::<Vec<_>>() {
            self.answer_settled(partition, Some(now));
        }
        if let Some(next) =
            self.queues.values().filter_map(|queue| queue.waiting.front()).map(|head| head.until).min()
        {
            self.set_timer(next);
        }
    }

    fn set_timer(&mut self, at: Instant) {
        if self.timer_at.is_none_or(|timer_at| at < timer_at) {
            self.timer.as_mut().reset(at);
            self.timer_at = Some(at);
        }
    }
}

/// The internal topic that a request names, and the key of its partition's queue. The keys of
/// `__transaction_state` are negative, and `__schemas` has the lowest one.
fn queue_of(topic: &str, partition: i32) -> Option<(&'static str, i32)> {
    match topic {
        _ if partition < 0 => None,
        "" | OFFSETS_TOPIC => Some((OFFSETS_TOPIC, partition)),
        TRANSACTIONS_TOPIC => Some((TRANSACTIONS_TOPIC, !partition)),
        SCHEMAS_TOPIC if partition == 0 => Some((SCHEMAS_TOPIC, i32::MIN)),
        _ => None,
    }
}

fn answer(writer: u64, id: u64, outcome: Result<v1::ProduceResponse, ApiError>) -> internal::AppendResponse {
    let outcome = match outcome {
        Ok(response) => Outcome::BaseOffset(response.results.first().map_or(-1, |result| result.base_offset)),
        Err(error) => Outcome::Error(error.to_proto()),
    };
    internal::AppendResponse { writer, id, outcome: Some(outcome) }
}
