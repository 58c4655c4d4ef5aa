//! The interface to the network.

use bytes::Bytes;
use thalweg_types::NodeId;

/// The class of a message. Each class needs its own path, so that a heartbeat never waits for a snapshot.
/// Messages of different classes may overtake one another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MessageClass {
    /// Votes, heartbeats and read requests: small and urgent.
    Control,
    /// Log entries and their acknowledgements.
    Append,
    /// A whole snapshot. It may have many megabytes.
    Snapshot,
}

/// Sends encoded messages to other nodes, which pass them to [`RaftHandle::step`](crate::RaftHandle::step).
///
/// Messages may be lost, duplicated, delayed or reordered, but not changed. The node's loop calls `send`, so
/// `send` must not block. If its queue is full, the transport drops the message. The transport makes sure
/// that both nodes belong to the same cluster.
pub trait Transport: Send + Sync + 'static {
    /// Sends `message` to `to`.
    fn send(&self, to: NodeId, class: MessageClass, message: Bytes);
}

/// The transport of a group with only one node.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoTransport;

impl Transport for NoTransport {
    fn send(&self, to: NodeId, _class: MessageClass, _message: Bytes) {
        tracing::debug!(%to, "raft message dropped: this node has no transport");
    }
}

impl<T: Transport> Transport for std::sync::Arc<T> {
    fn send(&self, to: NodeId, class: MessageClass, message: Bytes) {
        (**self).send(to, class, message);
    }
}
