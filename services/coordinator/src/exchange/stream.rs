//! One broker's stream. The response stream drives it, so a broker that does not read its replies is not read
//! either.

use super::route::dispatch;
use crate::budget::units;
use crate::node::Node;
use crate::reply_queue::ReplyQueue;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_runtime::BatchHistory;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;
use tonic_prost::prost::Message as _;

/// Maximum number of calls in one message.
const MAX_CALLS: usize = 10_000;
/// Bytes of memory that a call takes in addition to its message.
const CALL_BYTES: usize = 768;

/// Serves one stream.
pub fn serve<S>(
    node: Arc<Node>,
    inbound: S,
) -> impl Stream<Item = Result<internal::ExchangeResponse, Status>> + Send
where
    S: Stream<Item = Result<internal::ExchangeRequest, Status>> + Send + Unpin + 'static,
{
    let (queue, history) = Default::default();
    let state =
        ExchangeState { node, inbound, queue, history, waiting: None, end: None, is_disconnected: false };
    stream::unfold(state, |mut state| async move {
        let message = state.next().await?;
        Some((message, state))
    })
}

/// A message that waits for its part of the call budget.
struct WaitingMessage {
    calls: Vec<internal::GroupCall>,
    charge: BoxFuture<'static, Option<OwnedSemaphorePermit>>,
}

struct ExchangeState<S> {
    node: Arc<Node>,
    inbound: S,
    queue: Arc<ReplyQueue>,
    history: BatchHistory,
    waiting: Option<WaitingMessage>,
    // If set, no more calls are read, and the stream ends with this result once all calls have their responses.
    // `Some(None)`: the stream has ended.
    end: Option<Option<Result<(), Status>>>,
    // The broker no longer reads replies, so open calls need no response.
    is_disconnected: bool,
}

impl<S> ExchangeState<S>
where
    S: Stream<Item = Result<internal::ExchangeRequest, Status>> + Send + Unpin,
{
    async fn next(&mut self) -> Option<Result<internal::ExchangeResponse, Status>> {
        loop {
            let replies = self.queue.take();
            if !replies.is_empty() {
                self.history.sent(replies.len());
                return Some(Ok(internal::ExchangeResponse { replies }));
            }
            if let Some(end) = &mut self.end
                && self.waiting.is_none()
                && (self.queue.is_idle() || self.is_disconnected)
            {
                return end.take().and_then(Result::err).map(Err);
            }
            tokio::select! {
                biased;
                // Yield first: other shards may be about to reply, and their replies then go into the same
                // message.
                () = self.queue.wait() => self.history.yield_if_busy().await,
                () = self.node.shutdown.triggered(), if self.end.is_none() => {
                    let message = "the coordinator is stopping; its shards go to others";
                    let error = ApiError::new(thalweg_types::ErrorCode::ShuttingDown, message);
                    self.end = Some(Some(Err(error.to_status())));
                }
                charge = permits_of(&mut self.waiting) => self.dispatch_waiting(charge),
                message = self.inbound.next(), if self.waiting.is_none() && self.end.is_none() => self.receive(message),
            }
        }
    }

    fn receive(&mut self, message: Option<Result<internal::ExchangeRequest, Status>>) {
        let calls = match message {
            Some(Ok(request)) => request.calls,
            Some(Err(status)) => {
                self.fail(status);
                return;
            }
            None => {
                self.end = Some(Some(Ok(())));
                return;
            }
        };
        if calls.len() > MAX_CALLS {
            let error = ApiError::invalid("calls", format!("a message has at most {MAX_CALLS} calls"));
            self.fail(error.to_status());
            return;
        }
        let budget = Arc::clone(&self.node.call_budget);
        // Ask for at most half of the budget, so that a large message always fits.
        let most = units(self.node.config.limits.in_flight_bytes) / 2;
        let wanted = calls.iter().map(weight).sum::<usize>().min(most);
        let wanted = u32::try_from(wanted).unwrap_or(u32::MAX);
        let charge = Box::pin(async move { budget.acquire_many_owned(wanted).await.ok() });
        self.waiting = Some(WaitingMessage { calls, charge });
    }

    fn fail(&mut self, status: Status) {
        self.end = Some(Some(Err(status)));
        self.is_disconnected = true;
    }

    fn dispatch_waiting(&mut self, charge: Option<OwnedSemaphorePermit>) {
        // The semaphore is never closed, so the permit is always there.
        let (Some(waiting), Some(mut charge)) = (self.waiting.take(), charge) else { return };
        let calls = waiting.calls.into_iter().filter_map(|call| {
            let own = weight(&call).min(charge.num_permits());
            Some((call, charge.split(own)?))
        });
        dispatch(&self.node, &self.queue, calls);
    }
}

fn weight(call: &internal::GroupCall) -> usize {
    units(call.encoded_len() + CALL_BYTES)
}

async fn permits_of(waiting: &mut Option<WaitingMessage>) -> Option<OwnedSemaphorePermit> {
    match waiting {
        Some(waiting) => (&mut waiting.charge).await,
        None => std::future::pending().await,
    }
}

impl<S> Drop for ExchangeState<S> {
    fn drop(&mut self) {
        // Cancel the open calls: nobody waits for them.
        let mut gone: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (shard, call) in self.queue.close() {
            gone.entry(shard).or_default().push(call);
        }
        for (shard, calls) in gone {
            self.node.cancel(shard, calls);
        }
    }
}
