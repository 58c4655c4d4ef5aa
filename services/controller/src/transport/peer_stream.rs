//! The outgoing stream of one class of messages to one peer.

use super::{BACKOFF, CHUNK_BYTES, Links};
use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt};
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::deliver_request::Kind;
use thalweg_proto::internal::v1::raft_service_client::RaftServiceClient;
use thalweg_proto::internal::v1::{DeliverRequest, FoundingVoter, MessageChunk, RaftHello};
use thalweg_raft::MessageClass;
use thalweg_types::feature_level::FeatureLevels;
use thalweg_types::{ErrorCode, NodeId};
use tokio::sync::mpsc;
use tonic::Status;

/// Maximum number of messages in the queue. Further messages are dropped, as a network would drop them.
const MAX_QUEUED: usize = 1024;
/// Maximum number of bytes in the queue. An empty queue accepts a message of any size.
const MAX_QUEUED_BYTES: usize = 32 << 20;
/// Number of requests that may wait for the connection.
const REQUEST_BUFFER: usize = 4;
/// A stream without messages for this long is closed. The next message opens another one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often to reconnect after a connection broke, without a message to send. One attempt is not enough,
/// because a dying process may still accept a connection.
const MAX_PROBES: u32 = 4;
/// How long to wait until the peer acknowledges a closed stream.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The sending side: a bounded queue.
pub struct PeerStream {
    queue: mpsc::Sender<Bytes>,
    bytes: Arc<AtomicUsize>,
}

impl PeerStream {
    /// Starts the task that sends the messages. The task ends when the `PeerStream` is dropped.
    pub fn start(links: &Arc<Links>, to: NodeId, class: MessageClass) -> PeerStream {
        let (sender, queue) = mpsc::channel(MAX_QUEUED);
        let bytes = Arc::new(AtomicUsize::new(0));
        let task =
            Task { links: Arc::clone(links), to, class, queue, bytes: Arc::clone(&bytes), attempts: 0 };
        links.runtime.spawn(task.run());
        PeerStream { queue: sender, bytes }
    }

    /// Adds a message to the queue. Returns `false` if the queue is full.
    pub fn push(&self, message: Bytes) -> bool {
        let length = message.len();
        let waiting = self.bytes.fetch_add(length, Ordering::Relaxed);
        let fits = waiting == 0 || waiting + length <= MAX_QUEUED_BYTES;
        if fits && self.queue.try_send(message).is_ok() {
            return true;
        }
        self.bytes.fetch_sub(length, Ordering::Relaxed);
        false
    }
}

struct Task {
    links: Arc<Links>,
    to: NodeId,
    class: MessageClass,
    queue: mpsc::Receiver<Bytes>,
    bytes: Arc<AtomicUsize>,
    /// Failed attempts since the last success. The number selects the next of the peer's addresses.
    attempts: usize,
}

/// How a stream ended.
enum StreamEnd {
    /// There was nothing more to send.
    Idle,
    /// The Raft node has ended.
    Stopped,
    /// The connection failed or the peer ended the stream.
    Broken {
        /// Whether the connection was established.
        opened: bool,
        /// The reason.
        status: Status,
    },
}

impl Task {
    async fn run(mut self) {
        let mut backoff = BACKOFF;
        // Reconnect at once after a connection broke. If the connection is refused, the peer's process is
        // gone.
        let mut probes = 0;
        loop {
            let probing = probes > 0;
            let first = if probing {
                None
            } else {
                match self.next().await {
                    Some(message) => Some(message),
                    None => return,
                }
            };
            match self.stream(first).await {
                StreamEnd::Stopped => return,
                StreamEnd::Idle => {
                    (self.attempts, probes) = (0, 0);
                    backoff.reset();
                    continue;
                }
                StreamEnd::Broken { opened, status } => {
                    tracing::debug!(peer = %self.to, class = ?self.class, opened, %status, "raft stream broke");
                    self.report_failure(&status, opened, probing);
                    probes = match (opened, self.class) {
                        (true, MessageClass::Control) if probing => probes - 1,
                        (true, MessageClass::Control) => MAX_PROBES,
                        _ => 0,
                    };
                    if opened {
                        self.attempts = 0;
                        backoff.reset();
                    } else {
                        self.attempts += 1;
                    }
                    if let Some(refusal) = ApiError::from_status(&status) {
                        self.log_refusal(&refusal);
                        probes = 0;
                        backoff.skip_to_max();
                    }
                }
            }
            // Drop waiting messages, because they are outdated.
            self.drain();
            if probes < MAX_PROBES {
                tokio::time::sleep(backoff.next_pause(rand::random())).await;
                self.drain();
            }
        }
    }

    async fn next(&mut self) -> Option<Bytes> {
        let message = self.queue.recv().await?;
        self.bytes.fetch_sub(message.len(), Ordering::Relaxed);
        Some(message)
    }

    fn drain(&mut self) {
        while let Ok(message) = self.queue.try_recv() {
            self.bytes.fetch_sub(message.len(), Ordering::Relaxed);
        }
    }

    /// Reports the failure to the Raft node.
    fn report_failure(&self, status: &Status, opened: bool, was_probe: bool) {
        let Some(raft) = self.links.raft.get() else { return };
        raft.report_unreachable(self.to);
        if self.class == MessageClass::Snapshot {
            raft.report_snapshot_failed(self.to);
        }
        if was_probe && !opened && is_connection_refused(status) {
            raft.report_process_ended(self.to);
        }
    }

    fn log_refusal(&self, refusal: &ApiError) {
        let serious = matches!(
            refusal.code,
            ErrorCode::InconsistentClusterId | ErrorCode::InvalidVoters | ErrorCode::IncompatibleFeatureLevel
        );
        if serious && self.links.note_refusal(self.to, Some(refusal.message.clone())) {
            tracing::error!(
                peer = %self.to, code = %refusal.code, reason = %refusal.message,
                "another controller refuses this one"
            );
        }
    }

    fn hello(&self) -> RaftHello {
        let links = &self.links;
        let voter = |id: NodeId| FoundingVoter {
            node_id: id.get(),
            endpoint: links.peers.endpoint(id).map(|endpoint| endpoint.to_string()).unwrap_or_default(),
        };
        RaftHello {
            cluster_id: links.published.cluster_id().map(ToString::to_string).unwrap_or_default(),
            from: links.peers.node_id().get(),
            to: self.to.get(),
            founding_voters: links.founding.ids().map(voter).collect(),
            endpoint: links.peers.own().to_string(),
            min_feature_level: FeatureLevels::SUPPORTED.min.into(),
            max_feature_level: FeatureLevels::SUPPORTED.max.into(),
        }
    }

    /// Opens a stream and sends messages until it ends.
    async fn stream(&mut self, first: Option<Bytes>) -> StreamEnd {
        let broken = |message: String| StreamEnd::Broken { opened: false, status: Status::unknown(message) };
        let candidates = self.links.peers.candidates(self.to);
        let Some(at) = self.attempts.checked_rem(candidates.len()) else {
            return broken(format!("the address of controller {} is not known", self.to));
        };
        let channel = match self.links.dialer.channel(&candidates[at].to_string()) {
            Ok(channel) => channel,
            Err(error) => return broken(error.to_string()),
        };
        let (requests, receiver) = mpsc::channel(REQUEST_BUFFER);
        let opened = Arc::new(AtomicBool::new(false));
        let hello = self.hello();
        let knows_cluster = !hello.cluster_id.is_empty();
        let hello = DeliverRequest { kind: Some(Kind::Hello(hello)) };
        let outbound = outbound(hello, receiver, Arc::clone(&opened));
        let mut client = RaftServiceClient::new(channel);
        let call = client.deliver(outbound);
        tokio::pin!(call);
        let ended = |outcome: Result<_, Status>| StreamEnd::Broken {
            opened: opened.load(Ordering::Relaxed),
            status: outcome.err().unwrap_or_else(|| Status::unavailable("the peer ended the stream")),
        };
        let mut next = first;
        loop {
            if let Some(message) = next.take() {
                for piece in pieces(message) {
                    tokio::select! {
                        biased;
                        outcome = &mut call => return ended(outcome),
                        // The receiver lives as long as the call, so this cannot fail.
                        _ = requests.send(piece) => {}
                    }
                }
            }
            tokio::select! {
                biased;
                outcome = &mut call => return ended(outcome),
                message = self.queue.recv() => match message {
                    Some(message) => {
                        self.bytes.fetch_sub(message.len(), Ordering::Relaxed);
                        if !knows_cluster && self.links.published.cluster_id().is_some() {
                            // This controller knows its cluster now, so it must introduce itself again. Raft
                            // sends the message again if it is still needed.
                            return StreamEnd::Idle;
                        }
                        next = Some(message);
                    }
                    None => return StreamEnd::Stopped,
                },
                () = tokio::time::sleep(IDLE_TIMEOUT) => {
                    drop(requests);
                    return match tokio::time::timeout(CLOSE_TIMEOUT, &mut call).await {
                        Ok(Err(status)) => ended(Err(status)),
                        Ok(Ok(_)) | Err(_) => StreamEnd::Idle,
                    };
                }
            }
        }
    }
}

/// The introduction, followed by the messages. The stream is polled only once there is a connection.
fn outbound(
    hello: DeliverRequest,
    receiver: mpsc::Receiver<DeliverRequest>,
    opened: Arc<AtomicBool>,
) -> impl Stream<Item = DeliverRequest> + Send + 'static {
    let first = stream::once(async move {
        opened.store(true, Ordering::Relaxed);
        hello
    });
    let rest = stream::unfold(receiver, |mut receiver| async move {
        let request = receiver.recv().await?;
        Some((request, receiver))
    });
    first.chain(rest)
}

/// Splits a message into requests: one request if it is short, otherwise several chunks.
fn pieces(mut message: Bytes) -> impl Iterator<Item = DeliverRequest> {
    let total = message.len();
    let whole = total <= CHUNK_BYTES;
    let mut left = total.div_ceil(CHUNK_BYTES).max(1);
    std::iter::from_fn(move || {
        left = left.checked_sub(1)?;
        let data = message.split_to(message.len().min(CHUNK_BYTES));
        let kind =
            if whole { Kind::Message(data) } else { Kind::Chunk(MessageChunk { data, total: total as u64 }) };
        Some(DeliverRequest { kind: Some(kind) })
    })
}

/// Whether the connection was refused, so that no process listens at the address.
fn is_connection_refused(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if let Some(error) = error.downcast_ref::<io::Error>()
            && error.kind() == io::ErrorKind::ConnectionRefused
        {
            return true;
        }
        source = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_messages_travel_in_pieces() {
        for (length, expected) in [
            (0, 1),
            (1, 1),
            (CHUNK_BYTES, 1),
            (CHUNK_BYTES + 1, 2),
            (3 * CHUNK_BYTES, 3),
            (3 * CHUNK_BYTES + 7, 4),
        ] {
            let message: Bytes = (0..length).map(|at| at as u8).collect();
            let mut joined = Vec::new();
            let mut count = 0;
            for piece in pieces(message.clone()) {
                count += 1;
                match piece.kind.unwrap() {
                    Kind::Message(data) => {
                        assert!(length <= CHUNK_BYTES);
                        joined.extend_from_slice(&data);
                    }
                    Kind::Chunk(chunk) => {
                        assert!(chunk.data.len() <= CHUNK_BYTES && chunk.total == length as u64);
                        joined.extend_from_slice(&chunk.data);
                    }
                    Kind::Hello(_) => panic!("no introduction here"),
                }
            }
            assert_eq!((count, joined == message), (expected, true), "{length}");
        }
    }
}
