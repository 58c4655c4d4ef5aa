//! Counts responses against a budget until they are written to the socket, and finds the connections whose peer
//! has stopped reading one.
//!
//! hyper takes the frames of a body long before it can write them, and drops the body after its last frame. So the
//! frames themselves hold the charge.

use super::LogLimit;
use crate::byte_budget::{ByteBudget, Charge};
use bytes::{Buf, Bytes};
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

/// The limit on the unsent responses of a server.
#[derive(Debug)]
pub(super) struct ResponseLimit {
    pub(super) budget: Arc<ByteBudget>,
    /// Only the responses to paths with this prefix count.
    pub(super) path_prefix: &'static str,
    pub(super) warnings: LogLimit,
}

/// The unsent responses of one connection.
pub(super) struct Unsent {
    limit: Arc<ResponseLimit>,
    /// The responses that have unsent frames.
    waiting: Mutex<BTreeMap<u64, Progress>>,
    next_id: AtomicU64,
}

struct Progress {
    frames: usize,
    /// When a part of the response was last written, or when it began to wait.
    at: Instant,
}

/// One response of a connection.
#[derive(Clone)]
pub(super) struct ResponseId {
    unsent: Arc<Unsent>,
    id: u64,
}

impl Unsent {
    pub(super) fn new(limit: Arc<ResponseLimit>) -> Arc<Unsent> {
        Arc::new(Unsent { limit, waiting: Mutex::default(), next_id: AtomicU64::new(0) })
    }

    /// Begins the response to a request for `path`. `None` if it does not count.
    pub(super) fn begin(self: &Arc<Self>, path: &str) -> Option<ResponseId> {
        path.starts_with(self.limit.path_prefix).then(|| ResponseId {
            unsent: Arc::clone(self),
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
        })
    }

    /// Waits until the connection must be closed, because a response is stalled and others need its memory.
    pub(super) async fn reclaim(&self, remote: Option<SocketAddr>) {
        self.limit.budget.reclaim(|| self.waiting.lock().values().map(|progress| progress.at).min()).await;
        if self.limit.warnings.is_due() {
            tracing::warn!(
                ?remote,
                "closing a connection that does not read its responses: others need the memory"
            );
        }
    }
}

/// The body of a response, whose frames count until they are written.
pub(super) struct CountedBody {
    body: Body,
    response: Option<ResponseId>,
}

impl CountedBody {
    /// Without `response`, nothing is counted.
    pub(super) fn new(body: Body, response: Option<ResponseId>) -> CountedBody {
        CountedBody { body, response }
    }
}

impl HttpBody for CountedBody {
    type Data = CountedFrame;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<CountedFrame>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let count = |bytes| CountedFrame::new(bytes, self.response.clone());
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(count))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The data of one frame. hyper advances it as it writes, and drops it at the end.
pub(super) struct CountedFrame {
    bytes: Bytes,
    counted: Option<(ResponseId, Charge)>,
}

impl CountedFrame {
    fn new(bytes: Bytes, response: Option<ResponseId>) -> CountedFrame {
        let counted = response.map(|response| {
            let mut waiting = response.unsent.waiting.lock();
            waiting
                .entry(response.id)
                .or_insert_with(|| Progress { frames: 0, at: Instant::now() })
                .frames += 1;
            drop(waiting);
            let charge = response.unsent.limit.budget.charge(bytes.len());
            (response, charge)
        });
        CountedFrame { bytes, counted }
    }
}

impl Buf for CountedFrame {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        // The drop notes the last write.
        if count > 0
            && !self.bytes.is_empty()
            && let Some((response, _)) = &self.counted
            && let Some(progress) = response.unsent.waiting.lock().get_mut(&response.id)
        {
            progress.at = Instant::now();
        }
    }
}

impl Drop for CountedFrame {
    fn drop(&mut self) {
        let Some((response, _)) = &self.counted else { return };
        let mut waiting = response.unsent.waiting.lock();
        let Entry::Occupied(mut progress) = waiting.entry(response.id) else { return };
        match progress.get().frames - 1 {
            0 => drop(progress.remove()),
            frames => *progress.get_mut() = Progress { frames, at: Instant::now() },
        }
    }
}
