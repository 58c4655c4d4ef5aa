//! The streams on which a coordinator writes to the brokers. All shards whose partitions are led by the same
//! broker share one stream. Writes of many shards at the same time then share one transport message, and so
//! do their acks.
//!
//! ```text
//!   shard ─┐                                 ┌─► shard
//!   shard ─┼─► requests ─► Append ─► acks ───┼─► shard
//!   shard ─┘                                 └─► shard
//! ```

use super::acks::{AppendAck, StreamError};
use crate::leaders::{ChannelUse, Leader, Leaders};
use futures_util::{Stream, StreamExt, stream::poll_fn};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Weak};
use std::task::Poll;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::append_response::Outcome;
use thalweg_proto::internal::v1::group_log_service_client::GroupLogServiceClient;
use thalweg_runtime::{BatchHistory, Shutdown};
use thalweg_types::{ErrorCode, Offset};
use tokio::sync::mpsc;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// The append streams to all brokers.
pub struct AppendStreams {
    leaders: Arc<Leaders>,
    // By the broker's internal endpoint.
    streams: Mutex<BTreeMap<Arc<str>, Arc<AppendStream>>>,
}

/// One stream to one broker, shared by many writers.
struct AppendStream {
    // Unbounded, but short: each writer has only a few requests in flight, plus those that it sends again on
    // a new stream.
    requests: mpsc::UnboundedSender<internal::AppendRequest>,
    state: Mutex<AppendStreamState>,
    closed: Shutdown,
}

#[derive(Default)]
struct AppendStreamState {
    writers: HashMap<u64, mpsc::UnboundedSender<AppendAck>>,
    next: u64,
    ended: Option<StreamError>,
}

/// One writer's access to a stream. Dropping the handle removes the writer.
pub struct AppendHandle {
    stream: Arc<AppendStream>,
    writer: u64,
    acks: mpsc::UnboundedReceiver<AppendAck>,
}

impl AppendStreams {
    /// No stream is open yet.
    pub fn new(leaders: Arc<Leaders>) -> AppendStreams {
        AppendStreams { leaders, streams: Mutex::default() }
    }

    /// Connections to partition leaders.
    pub fn leaders(&self) -> &Leaders {
        &self.leaders
    }

    /// A handle to the stream to that broker. Opens the stream if necessary.
    pub fn handle(&self, leader: &Leader) -> Result<AppendHandle, ApiError> {
        let mut streams = self.streams.lock();
        if let Some(handle) = streams.get(&leader.endpoint).and_then(AppendStream::handle) {
            return Ok(handle);
        }
        let stream = AppendStream::open(self.leaders.channel(leader, ChannelUse::Appends)?);
        // Remove streams that have ended, for example because their broker left.
        streams.retain(|_, stream| stream.state.lock().ended.is_none());
        streams.insert(Arc::clone(&leader.endpoint), Arc::clone(&stream));
        AppendStream::handle(&stream)
            .ok_or_else(|| ApiError::new(ErrorCode::LeaderNotAvailable, "the stream broke as it was opened"))
    }
}

impl AppendStream {
    fn open(channel: Channel) -> Arc<AppendStream> {
        let (requests, queued) = mpsc::unbounded_channel();
        let closed = Shutdown::new();
        let stream = Arc::new(AppendStream { requests, state: Mutex::default(), closed: closed.clone() });
        // When the last handle is dropped, the request channel closes, and the stream ends.
        tokio::spawn(run_stream(Arc::downgrade(&stream), channel, queued, closed));
        stream
    }

    fn handle(self: &Arc<AppendStream>) -> Option<AppendHandle> {
        let mut state = self.state.lock();
        if state.ended.is_some() {
            return None;
        }
        let (ack_sender, acks) = mpsc::unbounded_channel();
        let writer = state.next;
        state.next += 1;
        state.writers.insert(writer, ack_sender);
        Some(AppendHandle { stream: Arc::clone(self), writer, acks })
    }

    fn close(&self, why: StreamError) {
        let mut state = self.state.lock();
        state.ended.get_or_insert(why);
        // Dropping the senders tells the waiting writers that the stream has ended.
        state.writers.clear();
        self.closed.trigger();
    }
}

async fn run_stream(
    stream: Weak<AppendStream>,
    channel: Channel,
    queued: mpsc::UnboundedReceiver<internal::AppendRequest>,
    closed: Shutdown,
) {
    let mut client = GroupLogServiceClient::new(channel);
    let received = async {
        // Requests that are still queued when the stream is closed are sent again on another stream.
        let given_up = closed.clone();
        let requests = coalesce(queued).take_until(async move { given_up.triggered().await });
        let mut acks = client.append(requests).await?.into_inner();
        while let Some(ack) = acks.message().await? {
            let Some(stream) = stream.upgrade() else { break };
            let internal::AppendResponse { writer, id, outcome } = ack;
            let outcome = match outcome {
                Some(Outcome::BaseOffset(offset)) => Ok(Offset(offset)),
                Some(Outcome::Error(error)) => Err(ApiError::from_proto(&error)),
                None => Err(ApiError::new(ErrorCode::LeaderNotAvailable, "the leader's answer is empty")),
            };
            // The writer may have left.
            if let Some(ack_sender) = stream.state.lock().writers.get(&writer) {
                let _ = ack_sender.send(AppendAck { id, outcome });
            }
        }
        Ok(())
    };
    let ended = tokio::select! {
        ended = received => ended,
        () = closed.triggered() => return,
    };
    if let Some(stream) = stream.upgrade() {
        stream.close(match ended {
            Ok(()) => StreamError::retriable("the leader ended the stream"),
            Err(status) => stream_error(&status),
        });
    }
}

fn stream_error(status: &Status) -> StreamError {
    match (ApiError::from_status(status), status.code()) {
        (Some(error), _) => StreamError::Failed(error),
        // The transport returns `OutOfRange` for a message that is larger than the broker accepts. When each
        // writer has its own stream, it shows whose message it was.
        (None, Code::OutOfRange) => StreamError::UseOwnStream,
        (None, _) => StreamError::retriable(status.message()),
    }
}

/// Under load, yields once before taking requests, so that requests of several writers go into one message.
fn coalesce<T>(mut queued: mpsc::UnboundedReceiver<T>) -> impl Stream<Item = T> {
    let (mut has_waited, mut taken, mut history) = (false, 0, BatchHistory::default());
    poll_fn(move |context| {
        if std::mem::take(&mut has_waited) && history.is_busy() {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let polled = queued.poll_recv(context);
        has_waited = polled.is_pending();
        if has_waited {
            history.sent(std::mem::take(&mut taken));
        } else {
            taken += 1;
        }
        polled
    })
}

impl AppendHandle {
    /// Sends a batch. If the stream has ended, [`next_ack`](AppendHandle::next_ack) returns the error.
    pub fn send(&self, request: internal::AppendRequest) {
        let _ = self.stream.requests.send(internal::AppendRequest { writer: self.writer, ..request });
    }

    /// The next ack, in the order of the sent batches. Cancel-safe.
    pub async fn next_ack(&mut self) -> Result<AppendAck, StreamError> {
        match self.acks.recv().await {
            Some(ack) => Ok(ack),
            None => Err(self
                .stream
                .state
                .lock()
                .ended
                .clone()
                .unwrap_or_else(|| StreamError::retriable("the leader ended the stream"))),
        }
    }

    /// Closes the stream for all writers, because the broker does not respond. They open a new one.
    pub fn give_up(&self) {
        self.stream.close(StreamError::retriable("the leader did not answer in time"));
    }
}

impl Drop for AppendHandle {
    fn drop(&mut self) {
        self.stream.state.lock().writers.remove(&self.writer);
    }
}

impl fmt::Debug for AppendStreams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lines").finish_non_exhaustive()
    }
}
