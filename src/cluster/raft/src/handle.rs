//! The handle with which other code uses a running node.

use crate::config::{INBOX_QUEUE, INBOX_QUEUE_BYTES, MAX_COMMAND_BYTES, REQUEST_QUEUE, REQUEST_QUEUE_BYTES};
use crate::error::RaftError;
use crate::types::{Membership, MembershipChange, Progress, RaftStatus};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use thalweg_types::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

/// The channel for the result of one request.
pub(crate) type Reply<T> = oneshot::Sender<Result<T, RaftError>>;

/// A request to the node's loop.
pub(crate) enum Request<O> {
    Propose { command: Bytes, reply: Reply<(u64, O)>, permit: OwnedSemaphorePermit },
    Read { reply: Reply<u64> },
    Change { change: MembershipChange, reply: Reply<Membership> },
    Transfer { to: NodeId, reply: Reply<()> },
    HandOver { reply: Reply<bool> },
    Progress { reply: Reply<Vec<Progress>> },
}

/// A message or event from the transport.
pub(crate) enum Inbound {
    Message(Bytes),
    Unreachable(NodeId),
    SnapshotFailed(NodeId),
    Gone(NodeId),
}

/// The receiving ends of the queues, for the node's loop.
pub(crate) struct Mailbox<O> {
    pub(crate) requests: mpsc::Receiver<Request<O>>,
    pub(crate) inbox: mpsc::Receiver<Inbound>,
    pub(crate) inbox_bytes: Arc<AtomicUsize>,
    pub(crate) stop: watch::Receiver<bool>,
    pub(crate) status: watch::Sender<RaftStatus>,
}

/// A handle to a running node. Clones are cheap and equivalent. The node stops when the last one is dropped.
pub struct RaftHandle<O> {
    requests: mpsc::Sender<Request<O>>,
    inbox: mpsc::Sender<Inbound>,
    inbox_bytes: Arc<AtomicUsize>,
    budget: Arc<Semaphore>,
    stop: Arc<watch::Sender<bool>>,
    status: watch::Receiver<RaftStatus>,
}

/// The length of the node's queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Queued {
    /// Commands, reads and other requests from this process.
    pub requests: usize,
    /// Messages from other nodes.
    pub messages: usize,
}

impl<O> Clone for RaftHandle<O> {
    fn clone(&self) -> Self {
        RaftHandle {
            requests: self.requests.clone(),
            inbox: self.inbox.clone(),
            inbox_bytes: self.inbox_bytes.clone(),
            budget: self.budget.clone(),
            stop: self.stop.clone(),
            status: self.status.clone(),
        }
    }
}

impl<O> std::fmt::Debug for RaftHandle<O> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftHandle").field("status", &*self.status.borrow()).finish_non_exhaustive()
    }
}

pub(crate) fn channel<O>(status: RaftStatus) -> (RaftHandle<O>, Mailbox<O>) {
    let (request_tx, requests) = mpsc::channel(REQUEST_QUEUE);
    let (inbox_tx, inbox) = mpsc::channel(INBOX_QUEUE);
    let (stop_tx, stop) = watch::channel(false);
    let (status_tx, status) = watch::channel(status);
    let inbox_bytes = Arc::new(AtomicUsize::new(0));
    let handle = RaftHandle {
        requests: request_tx,
        inbox: inbox_tx,
        inbox_bytes: inbox_bytes.clone(),
        budget: Arc::new(Semaphore::new(REQUEST_QUEUE_BYTES)),
        stop: Arc::new(stop_tx),
        status,
    };
    (handle, Mailbox { requests, inbox, inbox_bytes, stop, status: status_tx })
}

impl<O> RaftHandle<O> {
    /// Proposes a command and waits until it is committed and applied on this node. Returns the index of the
    /// command and the output of the state machine. Waits while the node's queue is full.
    ///
    /// Dropping the future does not cancel the command.
    ///
    /// Errors: after [`RaftError::NotLeader`] and [`RaftError::Dropped`] the command was not applied. After
    /// [`RaftError::OutcomeUnknown`] and [`RaftError::Stopped`] it may have been applied.
    /// [`RaftError::EmptyCommand`] and [`RaftError::CommandTooLarge`] reject the command.
    pub async fn propose(&self, command: Bytes) -> Result<(u64, O), RaftError> {
        if command.is_empty() {
            return Err(RaftError::EmptyCommand);
        }
        if command.len() > MAX_COMMAND_BYTES {
            return Err(RaftError::CommandTooLarge { bytes: command.len(), limit: MAX_COMMAND_BYTES });
        }
        let permits = command.len() as u32;
        let permit = self.budget.clone().acquire_many_owned(permits).await.map_err(|_| RaftError::Stopped)?;
        self.ask(|reply| Request::Propose { command, reply, permit }).await
    }

    /// Waits until this node's state machine contains everything that was acknowledged anywhere in the group
    /// before this call. Its state can then be read at once. Returns the index.
    ///
    /// This also works on followers, which ask the leader. Errors: [`RaftError::ReadTimedOut`],
    /// [`RaftError::NotLeader`] (no leader is known), [`RaftError::Stopped`].
    pub async fn read_index(&self) -> Result<u64, RaftError> {
        self.ask(|reply| Request::Read { reply }).await
    }

    /// Changes the membership and waits until the change is applied on this node. Returns the new membership.
    ///
    /// A new voter counts for the quorum at once, even if its log is far behind. So add it as a learner
    /// first, and make it a voter when it has caught up. A node that lost its volume must be added with a new
    /// id.
    pub async fn change_membership(&self, change: MembershipChange) -> Result<Membership, RaftError> {
        self.ask(|reply| Request::Change { change, reply }).await
    }

    /// Asks the leader (this node) to transfer the leadership to `to`. Returns when the transfer has started.
    /// [`Self::status`] shows the result.
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), RaftError> {
        self.ask(|reply| Request::Transfer { to, reply }).await
    }

    /// Asks the leader (this node) to transfer the leadership to the reachable voter with the longest
    /// matching log. Returns `true` when the transfer has started, or `false` if there is no such voter.
    pub async fn hand_over(&self) -> Result<bool, RaftError> {
        self.ask(|reply| Request::HandOver { reply }).await
    }

    /// The progress of all members including learners, in the order of their ids. Only the leader knows it.
    pub async fn progress(&self) -> Result<Vec<Progress>, RaftError> {
        self.ask(|reply| Request::Progress { reply }).await
    }

    /// Queues a message from a peer. Never waits. Returns `false` if the message was dropped, because the
    /// queue is full or the node has stopped.
    pub fn step(&self, message: Bytes) -> bool {
        let bytes = message.len();
        let queued = self.inbox_bytes.fetch_add(bytes, Ordering::Relaxed);
        let fits = queued == 0 || queued + bytes <= INBOX_QUEUE_BYTES;
        if fits && self.inbox.try_send(Inbound::Message(message)).is_ok() {
            return true;
        }
        self.inbox_bytes.fetch_sub(bytes, Ordering::Relaxed);
        false
    }

    /// Reports that messages to `peer` do not arrive. The node then sends only probes until the peer answers.
    /// Optional.
    pub fn report_unreachable(&self, peer: NodeId) {
        // Dropped when the queue is full: it is a hint.
        let _ = self.inbox.try_send(Inbound::Unreachable(peer));
    }

    /// Reports that a snapshot did not arrive at `peer`. The node then sends it again before
    /// `snapshot_retry_ticks` have passed. Optional.
    pub fn report_snapshot_failed(&self, peer: NodeId) {
        let _ = self.inbox.try_send(Inbound::SnapshotFailed(peer));
    }

    /// Reports that the process of `peer` has ended: its connection broke, and it accepts no new one. If
    /// `peer` was the leader, a follower then starts an election without waiting for the election timeout. A
    /// wrong report does no harm, because other nodes do not vote while they hear from the leader. Optional.
    pub fn report_process_ended(&self, peer: NodeId) {
        let _ = self.inbox.try_send(Inbound::Gone(peer));
    }

    /// The status of the node, to read or to watch. The channel closes when the node ends.
    pub fn status(&self) -> watch::Receiver<RaftStatus> {
        self.status.clone()
    }

    /// The length of the node's queues.
    pub fn queued(&self) -> Queued {
        Queued {
            requests: self.requests.max_capacity() - self.requests.capacity(),
            messages: self.inbox.max_capacity() - self.inbox.capacity(),
        }
    }

    /// Asks the node to stop. It rejects new requests, transfers the leadership if there is another voter,
    /// and ends. Returns at once. The owner of the node sees the end.
    pub fn shutdown(&self) {
        self.stop.send_replace(true);
    }

    async fn ask<T>(&self, request: impl FnOnce(Reply<T>) -> Request<O>) -> Result<T, RaftError> {
        let (reply, answer) = oneshot::channel();
        self.requests.send(request(reply)).await.map_err(|_| RaftError::Stopped)?;
        answer.await.map_err(|_| RaftError::Stopped)?
    }
}
