//! The sender task of one leader. It lives as long as its produce stream. When the stream breaks, the task
//! returns its partitions to the dispatcher and ends.

use super::batch::Batch;
use super::config::Acks;
use super::delivery::Written;
use super::inbox::{Inbox, LaneOwner};
use super::lane::{Lane, Reroute};
use super::queue::Drained;
use super::shared::Shared;
use super::stream_commit::{CommitIdentities, SentCommit};
use crate::ClientError;
use crate::error::describe;
use crate::metadata::Leader;
use crate::proto::produce_stream_ack::Outcome;
use crate::proto::produce_stream_response::Event;
use crate::proto::{ProduceStreamAck, ProduceStreamResponse, TraceContext};
use crate::raw::{ProduceLink, REQUEST_OVERHEAD, append_time, only_result};
use crate::trace::wire_size;
use bytes::Bytes;
use futures_util::FutureExt;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::message_id::Repeat;
use thalweg_types::{ErrorCode, Offset};
use tokio::time::Instant;
use tonic::Status;

/// How long to wait for an answer beyond the broker's own time limit.
const ANSWER_GRACE: Duration = Duration::from_secs(1);
/// The most answers to process before new batches are sent.
const MAX_ANSWERS_PER_TURN: usize = 64;
/// The most batches to send before answers and new partitions are processed.
const MAX_BATCHES_PER_TURN: usize = 64;
/// If a stream was idle, a batch of this many bytes ends the turn. The broker then works on it while the next
/// ones are encoded.
const LARGE_BATCH: usize = 64 << 10;
/// No further batch follows an unanswered commit once this many bytes do. They give the broker work for the
/// time in which the answer travels. More would delay the commit itself, and fill the connection that other
/// producers share.
const BYTES_BEHIND_COMMIT: usize = 64 << 10;

/// The sender of one leader.
pub(crate) struct Sender {
    shared: Arc<Shared>,
    leader: Leader,
    inbox: Arc<Inbox>,
    /// The lanes by slot. The slot of a lane that has left is empty.
    lanes: Vec<Option<Lane>>,
    free: Vec<u32>,
    /// Slots to check for batches, each at most once.
    ready: VecDeque<u32>,
    /// Slots whose open batch waits for its linger, each at most once. The earliest is on top.
    lingering: BinaryHeap<Reverse<(Instant, u32)>>,
    /// Requests without an answer, in order.
    sent: VecDeque<Sent>,
    sent_bytes: usize,
    /// A commit without an answer. It is older than the requests in `sent`.
    commit: Option<SentCommit>,
    next_correlation: u64,
    next_expiry: Instant,
}

struct Sent {
    correlation: u64,
    slot: u32,
    bytes: usize,
    at: Instant,
}

/// Why a produce stream ended.
enum End {
    Stopped,
    Broken(String, Option<ErrorCode>),
}

impl Sender {
    pub(crate) fn new(shared: Arc<Shared>, leader: Leader, inbox: Arc<Inbox>) -> Sender {
        Sender {
            shared,
            leader,
            inbox,
            lanes: Vec::new(),
            free: Vec::new(),
            ready: VecDeque::new(),
            lingering: BinaryHeap::new(),
            sent: VecDeque::new(),
            sent_bytes: 0,
            commit: None,
            next_correlation: 0,
            next_expiry: Instant::now(),
        }
    }

    pub(crate) async fn run(mut self) {
        let guard = CloseOnDrop(Arc::clone(&self.inbox));
        let end = match self.open().await {
            Ok(link) => self.serve(link).await,
            Err(end) => end,
        };
        if let End::Broken(why, code) = &end {
            tracing::info!(broker = %self.leader.id, endpoint = %self.leader.endpoint, reason = why, "produce stream ended");
            let why: Arc<str> =
                Arc::from(format!("broker {} at {}: {why}", self.leader.id, self.leader.endpoint));
            let lost = guard.0.close().into_iter().chain(self.lanes.drain(..).flatten());
            for mut lane in lost {
                lane.window.disconnect();
                lane.window.requeue_failed();
                lane.failed(Arc::clone(&why), *code);
                lane.reroute = Reroute { refresh: true, pause: true, leader_named: false };
                self.shared.return_to_dispatcher(lane);
            }
        }
    }

    /// Opens the produce stream. Meanwhile, records whose time limit passes fail, and a closing producer does
    /// not wait for the stream.
    async fn open(&mut self) -> Result<ProduceLink, End> {
        let shared = Arc::clone(&self.shared);
        let endpoint = Arc::clone(&self.leader.endpoint);
        let open = ProduceLink::open(&shared.client, &endpoint);
        let mut open = pin!(tokio::time::timeout(shared.config.request_timeout, open));
        loop {
            self.handle_events(Instant::now());
            tokio::select! {
                opened = &mut open => return match opened {
                    Ok(Ok(link)) => Ok(link),
                    Ok(Err(error)) => Err(End::from_error(&error)),
                    Err(_) => Err(End::Broken("the produce stream did not open in time".to_owned(), None)),
                },
                () = self.inbox.changed() => {}
                () = shared.stop.cancelled() => return Err(End::Stopped),
                () = tokio::time::sleep_until(self.next_expiry) => {}
            }
        }
    }

    async fn serve(&mut self, mut link: ProduceLink) -> End {
        let shared = Arc::clone(&self.shared);
        let answer_limit = shared.config.request_timeout + ANSWER_GRACE;
        loop {
            let now = Instant::now();
            if self.send_commit(&link) {
                // Let the transport write the commit before the next batches are encoded.
                tokio::task::yield_now().await;
            }
            self.handle_events(now);
            let more = match self.send_ready(&mut link, now).await {
                Ok(more) => more,
                Err(end) => return end,
            };
            if self.sent.front().is_some_and(|sent| now > sent.at + answer_limit) {
                return End::Broken("no answer came in time".to_owned(), Some(ErrorCode::RequestTimedOut));
            }
            let wake = self
                .lingering
                .peek()
                .map_or(self.next_expiry, |Reverse((due, _))| self.next_expiry.min(*due));
            tokio::select! {
                biased;
                message = link.answers.message() => {
                    if let Err(end) = self.answers(&mut link, message) {
                        return end;
                    }
                }
                () = self.inbox.changed() => {}
                () = shared.stop.cancelled() => {
                    half_close(link, shared.config.request_timeout).await;
                    return End::Stopped;
                }
                () = tokio::task::yield_now(), if more => {}
                () = tokio::time::sleep_until(wake), if !more => {}
            }
        }
    }

    /// Sends the waiting commit, if the stream has no unanswered requests. Returns whether held batches may
    /// follow it.
    fn send_commit(&mut self, link: &ProduceLink) -> bool {
        if self.shared.transactional_id.is_some()
            && let Some(commit) = self.inbox.take_commit()
            && self.sent.is_empty()
            && self.commit.is_none()
        {
            self.commit = commit.send(link, self.next_correlation);
            self.next_correlation += 1;
            if self.ahead().is_some() {
                (0..).take(self.lanes.len()).for_each(|slot| self.make_ready(slot));
                return true;
            }
        }
        false
    }

    /// Set while held batches may be sent behind the unanswered commit.
    fn ahead(&self) -> Option<CommitIdentities> {
        self.commit.as_ref()?.ahead
    }

    /// Handles new lanes, signals and timers.
    fn handle_events(&mut self, now: Instant) {
        self.shared.abandon_if_no_transaction(self.lanes.iter_mut().flatten());
        let (mut lanes, mut signals) = (Vec::new(), Vec::new());
        self.inbox.take(&mut lanes, &mut signals);
        for mut lane in lanes {
            let slot = self.free.pop().unwrap_or_else(|| {
                self.lanes.push(None);
                u32::try_from(self.lanes.len() - 1).expect("a broker leads far fewer than 2^32 partitions")
            });
            let inbox = Arc::clone(&self.inbox);
            lane.set_owner(LaneOwner::Sender { inbox, slot, signalled: false, waits_for_answer: false });
            lane.in_ready = false;
            lane.in_lingering = false;
            self.lanes[slot as usize] = Some(lane);
            self.make_ready(slot);
        }
        for slot in signals {
            self.make_ready(slot);
        }
        while self.lingering.peek().is_some_and(|Reverse((due, _))| *due <= now) {
            let Some(Reverse((_, slot))) = self.lingering.pop() else { break };
            if let Some(Some(lane)) = self.lanes.get_mut(slot as usize) {
                lane.in_lingering = false;
            }
            self.make_ready(slot);
        }
        if self.next_expiry <= now {
            self.next_expiry = now + self.shared.config.expiry_interval();
            let limit = self.shared.config.delivery_timeout;
            for lane in self.lanes.iter_mut().flatten() {
                if lane.expire(now, limit) && lane.window.is_idle() {
                    // Batches that were reported as failed must not be sent again.
                    lane.window.requeue_failed();
                }
            }
        }
    }

    fn make_ready(&mut self, slot: u32) {
        if let Some(Some(lane)) = self.lanes.get_mut(slot as usize)
            && !std::mem::replace(&mut lane.in_ready, true)
        {
            self.ready.push_back(slot);
        }
    }

    /// Sends one batch of each ready partition in turn, up to the broker's limits. Returns whether more
    /// batches can be sent at once.
    async fn send_ready(&mut self, link: &mut ProduceLink, now: Instant) -> Result<bool, End> {
        let answered = self.shared.config.acks != Acks::None;
        for _ in 0..MAX_BATCHES_PER_TURN {
            if answered && (self.sent_bytes >= link.max_in_flight_bytes || link.requests.capacity() == 0) {
                // The next answer wakes the task.
                return Ok(false);
            }
            let Some(slot) = self.ready.pop_front() else { return Ok(false) };
            let ahead = self.ahead().filter(|_| self.sent_bytes < BYTES_BEHIND_COMMIT);
            let Some(lane) = self.lanes[slot as usize].as_mut() else { continue };
            lane.in_ready = false;
            let next = next_batch(lane, &self.shared, ahead, now);
            if let Drained::Wait(due) = next
                && !std::mem::replace(&mut lane.in_lingering, true)
            {
                self.lingering.push(Reverse((due, slot)));
            }
            let Drained::Batch((bytes, trace, expected)) = next else { continue };
            let transactional_id = self.shared.transactional_id.as_deref().unwrap_or_default();
            let names = lane.queue.topic.as_str().len() + transactional_id.len();
            let untraced = bytes.len() + REQUEST_OVERHEAD + names;
            // If a batch exceeds the limit only because of its trace context, send the batch without the
            // context.
            let trace = trace.filter(|trace| untraced + wire_size(trace) <= link.max_request_bytes);
            let size = untraced + trace.as_ref().map_or(0, wire_size);
            // A batch that exceeds the broker's limit of bytes in flight is still sent if it is alone. The
            // limit for one request always applies.
            if size > link.max_request_bytes {
                refuse_newest(lane, size, link.max_request_bytes, &self.shared);
                self.make_ready(slot);
                continue;
            }
            let config = &self.shared.config;
            let (topic, partition) = (&lane.queue.topic, lane.queue.partition);
            // A leader that still has a deleted topic of this name must refuse the batch. Without acks, the
            // client would not learn of the refusal.
            let topic_id = if answered { self.shared.client.cache().topic_id(topic) } else { None };
            let correlation = self.next_correlation;
            let mut message = link.request(
                correlation,
                topic.as_str(),
                partition,
                bytes,
                config.acks,
                config.request_timeout,
            );
            if let (Some(produce), Some(id)) = (&mut message.produce, topic_id) {
                produce.topic_id = Bytes::copy_from_slice(&id.0);
            }
            message.trace_context = trace;
            if let Some(produce) = &mut message.produce {
                transactional_id.clone_into(&mut produce.transactional_id);
                produce.delay = lane.queue.is_delayed.then(Default::default);
                produce.expected_offset = expected.map(Offset::get);
            }
            // With acks, the check above guarantees room in the queue. Without acks, waiting here is the only
            // backpressure.
            match tokio::time::timeout(config.request_timeout, link.requests.send(message)).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(why_closed(link).await),
                Err(_) => return Err(End::Broken("the broker took no request in time".to_owned(), None)),
            }
            if answered {
                self.sent.push_back(Sent { correlation, slot, bytes: size, at: now });
                self.sent_bytes += size;
            } else {
                lane.sent_without_acks(now);
            }
            self.next_correlation += 1;
            self.make_ready(slot);
            if self.sent.len() == 1 && size >= LARGE_BATCH {
                return Ok(true);
            }
        }
        Ok(!self.ready.is_empty())
    }

    /// Handles one message of the stream, and further messages that are already there.
    fn answers(
        &mut self,
        link: &mut ProduceLink,
        first: Result<Option<ProduceStreamResponse>, Status>,
    ) -> Result<(), End> {
        if link.accepts_commits && self.shared.transactional_id.is_some() && !self.sent.is_empty() {
            self.shared.commit_route.set(&self.inbox);
        }
        let arrived = std::iter::from_fn(|| link.answers.message().now_or_never());
        for message in std::iter::once(first).chain(arrived).take(MAX_ANSWERS_PER_TURN) {
            match message {
                Ok(Some(ProduceStreamResponse { event: Some(Event::Ack(ack)) })) => self.answer(ack)?,
                Ok(Some(_)) => return Err(End::Broken("the stream was opened twice".to_owned(), None)),
                Ok(None) => return Err(End::Broken("the broker ended the stream".to_owned(), None)),
                Err(status) => return Err(End::from_error(&status.into())),
            }
        }
        Ok(())
    }

    /// Handles the answer to the oldest request.
    fn answer(&mut self, ack: ProduceStreamAck) -> Result<(), End> {
        if let Some(commit) = self.commit.take_if(|commit| commit.is_answered_by(&ack)) {
            commit.answer(&ack);
            return Ok(());
        }
        let out_of_order = || End::Broken("an answer is out of order".to_owned(), None);
        let sent = self.sent.pop_front().filter(|sent| sent.correlation == ack.correlation_id);
        let sent = sent.ok_or_else(out_of_order)?;
        self.sent_bytes -= sent.bytes;
        let place = &mut self.lanes[sent.slot as usize];
        let lane = place.as_mut().ok_or_else(out_of_order)?;
        let outcome = match ack.outcome {
            Some(Outcome::Response(response)) => only_result(response).map_err(|error| match error {
                ClientError::Refused(error) => *error,
                other => ApiError::new(ErrorCode::Internal, other.to_string()),
            }),
            Some(Outcome::Error(error)) => Err(ApiError::from_proto(&error)),
            None => return Err(End::Broken("an answer has no outcome".to_owned(), None)),
        };
        match outcome {
            Ok(result) => {
                lane.backoff.reset();
                lane.last_failure = None;
                lane.deliver(Written {
                    base_offset: Offset(result.base_offset),
                    append_time: append_time(result.log_append_time_ms),
                    id_prefix: Some(result.delay_id_prefix).filter(|prefix| !prefix.is_empty()),
                    repeats: result
                        .repeats
                        .iter()
                        .map(|repeat| Repeat { index: repeat.index, first: Offset(repeat.offset) })
                        .collect(),
                });
            }
            Err(error) => lane.refused(error, &self.shared),
        }
        if lane.window.can_requeue() {
            lane.window.requeue_failed();
            let lane = place.take().expect("the lane was there a moment ago");
            self.free.push(sent.slot);
            self.shared.return_to_dispatcher(lane);
        } else {
            self.make_ready(sent.slot);
        }
        Ok(())
    }
}

/// Takes a lane's next batch, marks it as in flight and encodes it. Also returns its trace context and expected offset.
fn next_batch(
    lane: &mut Lane,
    shared: &Shared,
    ahead: Option<CommitIdentities>,
    now: Instant,
) -> Drained<(Bytes, Option<TraceContext>, Option<Offset>)> {
    loop {
        let waits_for_answer = !lane.window.is_idle() && !lane.window.may_send(shared.config.max_in_flight);
        // Clear the signal before the check, so that a record that arrives after the check signals again.
        lane.queue.lock().owner.clear_signal(waits_for_answer);
        let Ok(current) = shared.identity_to_send() else {
            if shared.abandon_if_no_transaction(std::iter::once(&mut *lane)) {
                return Drained::Empty;
            }
            continue;
        };
        // The commit may have got its result from another call meanwhile.
        let ahead = ahead.filter(|ahead| Some(ahead.committing) == current);
        let identity = ahead.map(|ahead| ahead.next).or(current);
        // Batches that followed a commit on a broken stream must wait for the commit's result.
        if ahead.is_none() && lane.window.batches_mut().next().is_some_and(|batch| batch.is_held()) {
            return Drained::Busy;
        }
        // The batches in flight of an earlier transaction keep their epoch, which the next batch must not
        // have.
        let is_of_earlier = shared.transactional_id.is_some() && lane.window.identity() != identity;
        if !lane.window.may_send(shared.config.max_in_flight) || (is_of_earlier && !lane.window.is_idle()) {
            return Drained::Busy;
        }
        let entry = match lane.window.resend() {
            Some(entry) => entry,
            None => {
                let in_flight_until = lane.in_flight_until.filter(|until| *until > now);
                let idle = lane.window.is_idle() && in_flight_until.is_none();
                let mut queue = lane.queue.lock();
                if shared.transactional_id.is_some() {
                    // Check this first. A transaction gets its epoch before its batches are released.
                    if ahead.is_none() && queue.is_held() {
                        return Drained::Busy;
                    }
                    // If the next transaction has begun meanwhile, its records must not get the epoch of the
                    // last one.
                    if shared.identity() != current {
                        continue;
                    }
                }
                let drained = queue.drain(now, shared.config.linger, idle);
                drop(queue);
                match drained {
                    Drained::Batch(batch) => lane.window.send_new(batch, identity),
                    Drained::Wait(due) => return Drained::Wait(due),
                    Drained::Busy => return in_flight_until.map_or(Drained::Busy, Drained::Wait),
                    Drained::Empty => return Drained::Empty,
                }
            }
        };
        if let Some(error) = &lane.stopped {
            if let Some(mut batch) = lane.window.take_newest() {
                batch.fail(error.clone());
            }
            continue;
        }
        match entry.batch.encode(entry.stamp) {
            Ok(bytes) => {
                return Drained::Batch((bytes, entry.batch.trace(), entry.batch.expected()));
            }
            Err(error) => {
                let error = ApiError::new(error.code(), error.to_string());
                if let Some(batch) = lane.window.take_newest() {
                    lane.fail_refused(batch, error, shared);
                }
            }
        }
    }
}

/// Splits a batch that is too large for one request of this broker, or fails it if it has only one record.
fn refuse_newest(lane: &mut Lane, size: usize, limit: usize, shared: &Shared) {
    let message =
        format!("the batch has {size} bytes, more than the {limit} that the broker takes in one request");
    let error = ApiError::new(ErrorCode::MessageTooLarge, message);
    if let Some(batch) = lane.window.replace_newest(Batch::split_if_many) {
        lane.fail_refused(batch, error, shared);
    }
}

/// Closes the request side, and waits until the broker has read everything and ended the stream. Without this
/// wait, the end of the task could cut off requests. With `Acks::None` nobody would notice.
async fn half_close(link: ProduceLink, limit: Duration) {
    let ProduceLink { requests, mut answers, .. } = link;
    drop(requests);
    let ended = async { while let Ok(Some(_)) = answers.message().await {} };
    if tokio::time::timeout(limit, ended).await.is_err() {
        tracing::warn!("the broker did not end a produce stream that was half-closed");
    }
}

/// Finds out why the request queue was closed. The answer stream holds the reason.
async fn why_closed(link: &mut ProduceLink) -> End {
    // Answers to earlier requests are lost with the stream. Their batches are sent again.
    match tokio::time::timeout(ANSWER_GRACE, link.answers.message()).await {
        Ok(Err(status)) => End::from_error(&status.into()),
        _ => End::Broken("the stream was closed".to_owned(), None),
    }
}

// === impl End ===

impl End {
    fn from_error(error: &ClientError) -> End {
        let text = match error {
            ClientError::Transport(status) => describe(status),
            other => other.to_string(),
        };
        End::Broken(text, error.code())
    }
}

/// Closes the inbox when the task ends, also after a panic. The remaining lanes then fail.
struct CloseOnDrop(Arc<Inbox>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        drop(self.0.close());
    }
}
