//! Raft messages over gRPC. Each direction has its own streams.
//!
//! ```text
//!   raft node ─send─▶ queue ─▶ stream task ══ Deliver stream, own connection ══▶ Receiver ─step─▶ raft node
//!                      one for each peer and class, bounded, drops when full
//! ```
//! Heartbeats have their own connection, so that they never wait behind entries or a snapshot.

mod hello;
mod peer_stream;
mod receiver;

pub use receiver::Receiver;

use crate::peers::Peers;
use crate::quorum::Outcome;
use crate::state_machine::Published;
use bytes::Bytes;
use hello::Founding;
use parking_lot::Mutex;
use peer_stream::PeerStream;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use thalweg_raft::{MessageClass, RaftHandle, Transport};
use thalweg_runtime::Dialer;
use thalweg_types::NodeId;
use thalweg_types::backoff::Backoff;
use thalweg_types::limits::MAX_CONTROLLERS;
use tokio::runtime::Handle;

/// Maximum size in bytes of one piece of a message.
const CHUNK_BYTES: usize = 1 << 20;
/// The pauses after failures.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// What all streams share.
pub struct Links {
    dialer: Dialer,
    peers: Arc<Peers>,
    published: Arc<Published>,
    founding: Founding,
    raft: OnceLock<RaftHandle<Outcome>>,
    /// Why a peer refuses this controller, or is refused by it. Used to log each reason only once.
    refusals: Mutex<BTreeMap<NodeId, String>>,
    runtime: Handle,
}

impl Links {
    /// Connects over `dialer`. `founding`: the voters with which the group was founded; empty for a
    /// controller that joined. The tasks run on the current runtime.
    pub fn new(
        dialer: Dialer,
        peers: Arc<Peers>,
        published: Arc<Published>,
        founding: Vec<NodeId>,
    ) -> Arc<Links> {
        Arc::new(Links {
            dialer,
            peers,
            published,
            founding: Founding::new(founding),
            raft: OnceLock::new(),
            refusals: Mutex::default(),
            runtime: Handle::current(),
        })
    }

    /// Sets the Raft node that receives the messages.
    pub fn attach(&self, raft: RaftHandle<Outcome>) {
        self.raft.get_or_init(|| raft);
    }

    /// Whether a peer can decode the log. Once the cluster has a feature level, the peer must have reported that it
    /// supports the level. A peer reports its levels when it responds to a heartbeat.
    fn can_read_log(&self, peer: NodeId) -> bool {
        let level = self.published.image().feature_level();
        level == 0 || self.peers.levels(peer).is_some_and(|levels| levels.contain(level))
    }

    /// Stores the reason of a refusal. Returns whether it has changed.
    fn note_refusal(&self, peer: NodeId, why: Option<String>) -> bool {
        let mut refusals = self.refusals.lock();
        match why {
            Some(why) => refusals.insert(peer, why.clone()).is_none_or(|before| before != why),
            None => refusals.remove(&peer).is_some(),
        }
    }
}

/// The Raft node's side of the transport. Sending never blocks.
pub struct GrpcTransport {
    // A weak reference, because `Links` holds the node's handle. The node ends when all its handles are
    // dropped, and the node owns this transport.
    links: Weak<Links>,
    streams: Mutex<BTreeMap<(NodeId, u8), PeerStream>>,
}

impl GrpcTransport {
    /// A transport over these links. The caller must keep the `Arc`.
    pub fn new(links: &Arc<Links>) -> GrpcTransport {
        GrpcTransport { links: Arc::downgrade(links), streams: Mutex::default() }
    }
}

impl Transport for GrpcTransport {
    fn send(&self, to: NodeId, class: MessageClass, message: Bytes) {
        let Some(links) = self.links.upgrade() else { return };
        if class != MessageClass::Control && !links.can_read_log(to) {
            tracing::debug!(%to, ?class, "raft message not sent: the peer may not support the feature level");
            if let Some(raft) = links.raft.get().filter(|_| class == MessageClass::Snapshot) {
                raft.report_snapshot_failed(to);
            }
            return;
        }
        let mut streams = self.streams.lock();
        let key = (to, class as u8);
        if !streams.contains_key(&key) {
            // Members of the group change. Dropping a stream ends its task.
            if streams.len() >= 3 * MAX_CONTROLLERS {
                streams.clear();
            }
            streams.insert(key, PeerStream::start(&links, to, class));
        }
        if let Some(stream) = streams.get(&key)
            && !stream.push(message)
        {
            tracing::debug!(%to, ?class, "raft message dropped: its queue is full");
            if let Some(raft) = links.raft.get().filter(|_| class == MessageClass::Snapshot) {
                raft.report_snapshot_failed(to);
            }
        }
    }
}
