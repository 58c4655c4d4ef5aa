//! The task of one shard, from the start of its lease to the end.

use super::early_calls::EarlyCalls;
use super::hosted::HostedShard;
use super::load::load;
use super::pending_calls::PendingCalls;
use super::renew_lease::renew_lease;
use crate::machine::{CallResult, Encoded, ShardRequest};
use crate::mailboxes::{Call, Message};
use crate::node::Node;
use crate::shard::{CallId, ClusterTopics, WriteId};
use crate::usage::ScarceLimit;
use crate::writer::{WriteError, WriteTimeouts, Writer};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::ShardLease;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, Detail};
use thalweg_runtime::Shutdown;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::shard::lease_marker;
use thalweg_types::{ErrorCode, LeaseEpoch, Refusal, TopicPartition};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// Number of messages that are handled before the loop checks other events.
const MAX_MESSAGES_AT_ONCE: usize = 256;
/// If a timer fires later than this, the whole process stood still. Members could not be heard then, so they
/// get that time back.
const STANDSTILL: Duration = Duration::from_millis(500);
/// The time between two warnings about the limits of a shard.
const LIMIT_WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum size of a batch if the topic's setting is not known.
const DEFAULT_BATCH_BYTES: usize = 1 << 20;

/// A leased shard, as its task gets it.
#[derive(Debug)]
pub struct LeasedShard<C> {
    /// The partition.
    pub at: TopicPartition,
    /// The lease.
    pub lease: ShardLease,
    /// The messages to the shard.
    pub inbox: mpsc::UnboundedReceiver<Message<C>>,
    /// Triggered when the lease ends.
    pub lease_over: Shutdown,
}

/// Loads a shard and serves it until its lease ends.
pub async fn serve<M: HostedShard>(node: Arc<Node>, shard: LeasedShard<M::Call>) {
    let intervals = &node.config.intervals;
    let times = WriteTimeouts { acks: intervals.write_acks, backoff: intervals.backoff() };
    let streams = Arc::clone(&node.append_streams);
    let writer = Writer::new(streams, shard.at.clone(), shard.lease, times, M::COMPRESSES);
    let topics = node.topics.subscribe();
    let (pending, born) = (PendingCalls::default(), Instant::now());
    let mut task = Task::<M> { node, shard, writer, topics, pending, born, warned_at: None };
    let ended = match task.take_over().await {
        Ok((machine, early)) => task.run(machine, early).await,
        Err(ended) => ended,
    };
    task.end(ended).await;
}

/// Why the task stopped serving the shard.
enum Ended<M> {
    /// The lease has ended. With the loaded shard, if loading was done.
    Over(Box<Option<Serving<M>>>),
    /// The writer cannot continue.
    Write(WriteError),
    /// The shard needs a lease with an epoch above this one.
    Outdated(LeaseEpoch),
}

struct Task<M: HostedShard> {
    node: Arc<Node>,
    shard: LeasedShard<M::Call>,
    writer: Writer,
    topics: watch::Receiver<Arc<ClusterTopics>>,
    pending: PendingCalls,
    born: Instant,
    /// The time of the last warning about limits.
    warned_at: Option<Instant>,
}

/// A loaded shard.
struct Serving<M> {
    machine: M,
    // When records were last passed to the writer.
    wrote: Instant,
    // Nothing was written for a long time, so write a marker.
    marker_due: bool,
    in_flight: VecDeque<Submission>,
    // Replies of the last steps.
    replies: Vec<CallResult>,
    // Replies that can be sent now.
    ready: Vec<CallResult>,
    // Replies that are only correct if this process still owned the shard when they were made. The next
    // durable write proves it, because the log refuses writes of a former owner.
    unproven: Vec<CallResult>,
    // The approximate bytes of those replies.
    unproven_bytes: usize,
}

/// What to do when a write is durable.
struct Submission {
    upto: Option<WriteId>,
    // The replies that this write proves.
    proves: Vec<CallResult>,
}

impl<M: HostedShard> Task<M> {
    /// Writes the lease marker and loads the shard. Calls that arrive meanwhile wait.
    async fn take_over(&mut self) -> Result<(M, EarlyCalls<M::Call>), Ended<M>> {
        let mut early = EarlyCalls::new(self.node.config.limits.early_bytes);
        let marker = self.marker();
        self.writer.submit(&[marker], self.batch_bytes(), self.node.clock.now());
        let marker = loop {
            tokio::select! {
                biased;
                () = self.shard.lease_over.triggered() => return Err(Ended::Over(Box::new(None))),
                written = self.writer.next() => match written {
                    Ok(offset) => break offset,
                    Err(error) => return Err(Ended::Write(error)),
                },
                Some(message) = self.shard.inbox.recv() => early.take(message, &mut self.pending),
                () = sleep_until(self.pending.next_deadline()) => early.expire(Instant::now(), &mut self.pending),
                Ok(()) = self.topics.changed() => self.writer.metadata_changed(),
            }
        };
        let (at, epoch) = (self.shard.at.clone(), self.shard.lease.epoch);
        tracing::debug!(shard = %at, %epoch, %marker, "this coordinator owns the shard's log");
        let node = Arc::clone(&self.node);
        let empty = || M::new(at.partition, epoch, &node);
        let loaded = load(&node, &at, marker, empty);
        tokio::pin!(loaded);
        let machine: M = loop {
            tokio::select! {
                biased;
                () = self.shard.lease_over.triggered() => return Err(Ended::Over(Box::new(None))),
                machine = &mut loaded => break machine,
                Some(message) = self.shard.inbox.recv() => early.take(message, &mut self.pending),
                () = sleep_until(self.pending.next_deadline()) => early.expire(Instant::now(), &mut self.pending),
            }
        };
        match machine.needs_lease_above() {
            Some(epoch) => Err(Ended::Outdated(epoch)),
            None => Ok((machine, early)),
        }
    }

    async fn run(&mut self, machine: M, early: EarlyCalls<M::Call>) -> Ended<M> {
        let mut serving = Serving {
            machine,
            // The marker was written just now.
            wrote: Instant::now(),
            marker_due: false,
            in_flight: VecDeque::new(),
            replies: Vec::new(),
            ready: Vec::new(),
            unproven: Vec::new(),
            unproven_bytes: 0,
        };
        serving.machine.start(self.node.now());
        M::mailboxes(&self.node).set_served(self.shard.at.partition, self.shard.lease.epoch);
        let mut topics = Arc::clone(&self.topics.borrow_and_update());
        serving.machine.topics_changed(&topics, self.node.now());
        for (id, call) in early.into_calls() {
            self.handle(&mut serving, id, call, &topics);
        }
        let mut messages = Vec::with_capacity(MAX_MESSAGES_AT_ONCE);
        loop {
            self.flush(&mut serving);
            if let Some(epoch) = serving.machine.needs_lease_above() {
                return Ended::Outdated(epoch);
            }
            let wake = serving.machine.next_wake().map(|at| self.node.started + at);
            let marker_at = serving.wrote + self.node.config.intervals.marker;
            let machine = &mut serving.machine;
            tokio::select! {
                biased;
                () = self.shard.lease_over.triggered() => return Ended::Over(Box::new(Some(serving))),
                written = self.writer.next() => match written {
                    Ok(_) => serving.durable(&self.node, &mut self.pending),
                    Err(error) => return Ended::Write(error),
                },
                Ok(()) = self.topics.changed() => {
                    topics = Arc::clone(&self.topics.borrow_and_update());
                    self.writer.metadata_changed();
                    machine.topics_changed(&topics, self.node.now());
                }
                () = sleep_until(wake) => {
                    let late = wake.map_or(Duration::ZERO, |wake| wake.elapsed());
                    if late > STANDSTILL {
                        tracing::warn!(shard = %self.shard.at, ?late, "the coordinator stood still; all sessions are extended by that time");
                        // Add some time for heartbeats that are still on their way.
                        machine.postpone(late + STANDSTILL);
                        // Handle the messages that arrived meanwhile before the timers: they were in time.
                        while messages.len() < MAX_MESSAGES_AT_ONCE && let Ok(message) = self.shard.inbox.try_recv() {
                            messages.push(message);
                        }
                        self.handle_messages(&mut serving, &mut messages, &topics);
                    }
                    serving.machine.tick(&topics, self.node.now());
                }
                () = tokio::time::sleep_until(marker_at) => {
                    serving.wrote = Instant::now();
                    serving.marker_due = true;
                }
                () = sleep_until(self.pending.next_deadline()) => self.expire(machine),
                // Checked last, so that a constant flow of calls does not block the other branches.
                count = self.shard.inbox.recv_many(&mut messages, MAX_MESSAGES_AT_ONCE) => {
                    if count == 0 {
                        // The mailbox was dropped, so the lease has ended.
                        return Ended::Over(Box::new(Some(serving)));
                    }
                    self.handle_messages(&mut serving, &mut messages, &topics);
                }
            }
        }
    }

    /// Refuses the calls whose deadline has passed.
    fn expire(&mut self, machine: &mut M) {
        for (id, responder) in self.pending.take_expired(Instant::now()) {
            let error = machine.expire(id).map(ApiError::from).unwrap_or_else(|| {
                let message = "the answer was not durable in time; what was asked may happen yet";
                ApiError::new(ErrorCode::RequestTimedOut, message)
            });
            responder.send(Err(error));
        }
    }

    fn handle_messages(
        &mut self,
        serving: &mut Serving<M>,
        messages: &mut Vec<Message<M::Call>>,
        topics: &ClusterTopics,
    ) {
        for message in messages.drain(..) {
            match message {
                Message::Calls(calls) => {
                    for Call { id, what, responder, until } in calls {
                        self.pending.add(id, responder, until);
                        self.handle(serving, id, what, topics);
                    }
                }
                Message::Cancel(ids) => {
                    for id in ids {
                        serving.machine.cancel(id, topics, self.node.now());
                    }
                }
                Message::Notice(what) => {
                    serving.machine.handle(self.node.next_call(), what, topics, self.node.now());
                }
            }
        }
    }

    fn handle(&mut self, serving: &mut Serving<M>, id: CallId, call: M::Call, topics: &ClusterTopics) {
        let kept = serving.unproven_bytes + serving.machine.backlog_bytes();
        if kept > self.node.config.limits.backlog_bytes && call.needs_write() {
            if let Some(responder) = self.pending.take(id) {
                let message = "the log of the shard takes no writes at the moment; retry";
                responder.send(Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message)));
            }
            return;
        }
        let is_kept = call.is_kept();
        serving.machine.handle(id, call, topics, self.node.now());
        // Reserve after each call, not at the end of the loop: thousands of small calls may have large
        // replies.
        let mut replies = serving.machine.take_replies();
        self.pending.reserve_replies(&mut replies, &self.node.reply_budget);
        serving.replies.append(&mut replies);
        if !is_kept {
            self.pending.release_request(id);
        }
    }

    /// Passes records to the writer and replies to their callers.
    fn flush(&mut self, serving: &mut Serving<M>) {
        serving.machine.pass_on(&self.node);
        let doubtful = self.node.membership.may_be_fenced(self.node.config.intervals.session);
        let mut replies = std::mem::take(&mut serving.replies);
        replies.append(&mut serving.machine.take_replies());
        for (id, reply) in replies {
            if doubtful || needs_proof(&reply) {
                serving.send_after_proof(id, reply);
            } else {
                serving.ready.push((id, reply));
            }
        }
        let Serving { machine, in_flight, ready, unproven, .. } = serving;
        let wanted = machine.has_writes() || !unproven.is_empty() || serving.marker_due;
        if wanted && self.writer.has_room() {
            (serving.unproven_bytes, serving.wrote, serving.marker_due) = (0, Instant::now(), false);
            let (upto, mut records) = machine.take_writes().unzip();
            let records = records.get_or_insert_default();
            if records.is_empty() {
                records.push(self.marker());
            }
            if let Some(upto) = upto.filter(|_| planted(Bug::CommitBeforeDurable)) {
                machine.durable(upto, self.node.now());
                ready.append(&mut machine.take_replies());
            }
            in_flight.push_back(Submission { upto, proves: std::mem::take(unproven) });
            self.writer.submit(records, self.batch_bytes(), self.node.clock.now());
        }
        self.respond(ready);
        self.warn_of_limits(machine);
    }

    /// Logs the largest users of each limit that is nearly used up.
    fn warn_of_limits(&mut self, machine: &M) {
        if self.warned_at.is_some_and(|at| at.elapsed() < LIMIT_WARNING_INTERVAL) {
            return;
        }
        for ScarceLimit { name, used, max, largest_users } in machine.scarce_limits() {
            let shard = &self.shard.at;
            tracing::warn!(%shard, limit = name, used, max, largest_users, "a shared limit is nearly used up");
            self.warned_at = Some(Instant::now());
        }
    }

    fn respond(&mut self, replies: &mut Vec<CallResult>) {
        for (id, reply) in replies.drain(..) {
            if let Err(refusal) = &reply {
                self.node.counters.refused(refusal.code);
            }
            // A call whose deadline has passed was already refused.
            if let Some(responder) = self.pending.take(id) {
                responder.send(reply.map_err(ApiError::from));
            }
        }
    }

    fn marker(&self) -> Encoded {
        let (key, value) = lease_marker(self.shard.lease.epoch, self.node.config.node_id);
        (key, Some(value))
    }

    fn batch_bytes(&self) -> usize {
        let image = self.node.metadata.image();
        image
            .topic(self.shard.at.topic.as_str())
            .map_or(DEFAULT_BATCH_BYTES, |topic| topic.config.max_message_bytes)
    }

    async fn end(mut self, ended: Ended<M>) {
        let (at, epoch) = (self.shard.at.clone(), self.shard.lease.epoch);
        M::mailboxes(&self.node).close(at.partition, epoch);
        // Set if this process needs another lease: the epoch above which it must be.
        let mut renew = None;
        let mut since = self.born;
        match ended {
            Ended::Over(serving) => {
                tracing::debug!(shard = %at, %epoch, "the shard's lease is over");
                if let Some(serving) = *serving {
                    let within = self.node.config.intervals.hand_over;
                    let _ = tokio::time::timeout(within, self.finish(serving)).await;
                }
            }
            Ended::Write(WriteError::Fenced(error)) => {
                tracing::info!(shard = %at, %epoch, %error, "another has the shard");
                // Usually the metadata says so too in a moment. But a broker that has not noticed a restore
                // of the controllers yet refuses a valid lease, so the controllers decide.
                renew = Some(LeaseEpoch(0));
                since = Instant::now();
            }
            Ended::Write(WriteError::Lost(error)) => {
                tracing::error!(
                    shard = %at, %epoch, %error,
                    "a write was refused; the shard is loaded again, under a new lease"
                );
                renew = Some(LeaseEpoch(0));
            }
            Ended::Outdated(above) => {
                tracing::warn!(
                    shard = %at, %epoch, %above,
                    "the partitions or the log know a newer lease, because the controllers' metadata was lost; the shard is loaded \
                     again, under a new lease"
                );
                renew = Some(above);
            }
        }
        let moved = not_coordinator(&self.node, &at);
        self.pending.refuse(&moved);
        self.shard.inbox.close();
        while let Ok(message) = self.shard.inbox.try_recv() {
            if let Message::Calls(calls) = message {
                calls.into_iter().for_each(|call| call.responder.send(Err(moved.clone())));
            }
        }
        if let Some(above) = renew {
            let LeasedShard { lease, lease_over, .. } = &self.shard;
            renew_lease(&self.node, &at, lease, above, lease_over, since).await;
        }
    }

    /// Waits for the writes in flight and responds to the calls whose records become durable. The next owner
    /// finds these records in the log.
    async fn finish(&mut self, mut serving: Serving<M>) {
        while !self.writer.is_idle() && self.writer.next().await.is_ok() {
            serving.durable(&self.node, &mut self.pending);
            self.respond(&mut serving.ready);
        }
    }
}

impl<M: HostedShard> Serving<M> {
    /// Handles that the oldest write is durable.
    fn durable(&mut self, node: &Node, pending: &mut PendingCalls) {
        let Some(Submission { upto, proves }) = self.in_flight.pop_front() else { return };
        self.ready.extend(proves);
        let Some(upto) = upto else { return };
        self.machine.durable(upto, node.now());
        let mut replies = self.machine.take_replies();
        pending.reserve_replies(&mut replies, &node.reply_budget);
        // Replies that waited for this write are sent, except those that need proof of ownership: they were
        // made after the write was sent, so it proves nothing for them.
        for (id, reply) in replies {
            if needs_proof(&reply) { self.send_after_proof(id, reply) } else { self.ready.push((id, reply)) }
        }
    }

    /// Holds a reply until the next write is durable.
    fn send_after_proof(&mut self, id: CallId, reply: Result<Reply, Refusal>) {
        self.unproven_bytes +=
            std::mem::size_of::<CallResult>() + reply.as_ref().map_or(0, Reply::encoded_len);
        self.unproven.push((id, reply));
    }
}

/// Whether the reply would be wrong if another process owned the shard by now. A consumer that starts at an
/// outdated offset reads records twice and sees the offset go back. Only the log can prove who owns the
/// shard, because the metadata may be outdated.
fn needs_proof(reply: &Result<Reply, Refusal>) -> bool {
    matches!(reply, Ok(Reply::FetchOffsets(_)))
}

/// The error for calls to a shard that is not served here. Names the owner if it is known.
pub fn not_coordinator(node: &Node, at: &TopicPartition) -> ApiError {
    let image = node.metadata.image();
    let owner = image.lease(at).and_then(|lease| lease.coordinator).filter(|id| *id != node.config.node_id);
    let Some(owner) = owner.and_then(|id| image.coordinator(id)) else {
        let message = format!("coordinator {} does not serve {at}", node.config.node_id);
        return ApiError::new(ErrorCode::NotCoordinator, message);
    };
    let message = format!("coordinator {} serves {at}, at {}", owner.id, owner.endpoint);
    ApiError::new(ErrorCode::NotCoordinator, message)
        .with_detail(Detail::Coordinator { id: owner.id, endpoint: owner.endpoint.to_string() })
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
