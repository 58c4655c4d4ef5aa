//! Sends replies from the shards' tasks back to the stream on which the call arrived.

use crate::budget::units;
use crate::shard::{CallId, ShardId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::GroupReply;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_types::{ErrorCode, Refusal};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tonic_prost::prost::Message;

/// Size in bytes at which a message is full. A single larger reply still goes into one message.
const MESSAGE_BYTES: usize = 1 << 20;

/// Maximum size in bytes of one reply. A larger one could break the stream that all calls of a broker share.
const MAX_REPLY_BYTES: usize = 16 << 20;
/// Replies up to this size in bytes are sent even if the budget is used up.
const SMALL_REPLY_BYTES: usize = 16 * 1024;
/// Bytes that a waiting call keeps of the call budget after its request was handled.
const WAITING_CALL_BYTES: usize = 1024;

/// Sends the reply to one call. Dropping it without a reply sends an error to the caller.
#[derive(Debug)]
pub struct Responder(Option<ReplyDestination>);

#[derive(Debug)]
enum ReplyDestination {
    Stream { queue: Arc<ReplyQueue>, id: u64, permits: Permits },
    Interceptor(oneshot::Sender<Intercepted>, Box<Responder>),
    Local(oneshot::Sender<Result<Reply, ApiError>>),
}

/// A reply, and the responder that must send it on.
pub type Intercepted = (Result<Reply, ApiError>, Responder);

/// What a call takes of the budgets until its reply is sent.
#[derive(Debug)]
struct Permits {
    call: OwnedSemaphorePermit,
    response: Vec<OwnedSemaphorePermit>,
}

impl Responder {
    /// Replies to call `id` of a stream. `charge` is the call's part of the call budget.
    pub fn to_stream(queue: Arc<ReplyQueue>, id: u64, charge: OwnedSemaphorePermit) -> Responder {
        Responder(Some(ReplyDestination::Stream {
            queue,
            id,
            permits: Permits { call: charge, response: Vec::new() },
        }))
    }

    /// Sends the reply to the returned receiver first. The receiver can change the reply and must then send
    /// it on.
    pub fn intercept(self) -> (Responder, oneshot::Receiver<Intercepted>) {
        let (sender, receiver) = oneshot::channel();
        (Responder(Some(ReplyDestination::Interceptor(sender, Box::new(self)))), receiver)
    }

    /// Sends the reply to a receiver in this process.
    pub fn local() -> (Responder, oneshot::Receiver<Result<Reply, ApiError>>) {
        let (sender, receiver) = oneshot::channel();
        (Responder(Some(ReplyDestination::Local(sender))), receiver)
    }

    /// Gives back most of the call budget, because the request is no longer in memory.
    pub fn release_request(&mut self) {
        if let Some(ReplyDestination::Stream { permits, .. }) = &mut self.0 {
            let over = permits.call.num_permits().saturating_sub(units(WAITING_CALL_BYTES));
            drop(permits.call.split(over));
        }
    }

    /// Counts the reply against `budget` until it is sent.
    ///
    /// Refusals: `INVALID_REQUEST` (the reply is too large), `THROTTLED`.
    pub fn reserve(&mut self, reply: &Reply, budget: &Arc<Semaphore>) -> Result<(), Refusal> {
        let permits = match &mut self.0 {
            Some(ReplyDestination::Stream { permits, .. }) => permits,
            Some(ReplyDestination::Interceptor(_, next)) => return next.reserve(reply, budget),
            // Calls from this process are made one at a time, so they need no budget.
            Some(ReplyDestination::Local(_)) | None => return Ok(()),
        };
        let bytes = reply.encoded_len();
        if bytes > MAX_REPLY_BYTES {
            return Err(Refusal::new(ErrorCode::InvalidRequest, too_large(bytes)));
        }
        let bytes = reply.held_bytes();
        if bytes <= SMALL_REPLY_BYTES {
            return Ok(());
        }
        let units = u32::try_from(units(bytes)).unwrap_or(u32::MAX);
        let Ok(more) = Arc::clone(budget).try_acquire_many_owned(units) else {
            let message = "the coordinator holds as many bytes of answers as it may; retry after a pause";
            return Err(Refusal::new(ErrorCode::Throttled, message));
        };
        permits.response.push(more);
        Ok(())
    }

    /// Sends the reply.
    pub fn send(mut self, reply: Result<Reply, ApiError>) {
        if let Some(to) = self.0.take() {
            to.send(reply);
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        if let Some(to) = self.0.take() {
            let message = "the coordinator lost the call; what was asked may have happened";
            to.send(Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message)));
        }
    }
}

impl ReplyDestination {
    fn send(self, reply: Result<Reply, ApiError>) {
        match self {
            ReplyDestination::Stream { queue, id, permits } => queue.push(id, reply, permits),
            ReplyDestination::Interceptor(sender, next) => drop(sender.send((reply, *next))),
            // The caller may be gone.
            ReplyDestination::Local(sender) => drop(sender.send(reply)),
        }
    }
}

/// The open calls of one stream, and the replies that wait to be sent on it.
#[derive(Debug, Default)]
pub struct ReplyQueue {
    state: Mutex<ReplyQueueState>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct ReplyQueueState {
    calls: BTreeMap<u64, (ShardId, CallId)>,
    // With the size in bytes.
    replies: VecDeque<(GroupReply, usize, Permits)>,
    is_closed: bool,
}

impl ReplyQueue {
    /// Stores to which shard a call was sent.
    pub fn add_call(&self, id: u64, shard: ShardId, call: CallId) {
        self.state.lock().calls.insert(id, (shard, call));
    }

    /// The shard and id of a call without a response.
    pub fn find_call(&self, id: u64) -> Option<(ShardId, CallId)> {
        self.state.lock().calls.get(&id).copied()
    }

    fn push(&self, id: u64, reply: Result<Reply, ApiError>, permits: Permits) {
        let refused = |error: ApiError| GroupReply { id, error: Some(error.to_proto()), reply: None };
        let mut reply = match reply {
            Ok(reply) => GroupReply { id, error: None, reply: Some(reply) },
            Err(error) => refused(error),
        };
        let mut bytes = reply.encoded_len();
        if bytes > MAX_REPLY_BYTES {
            reply = refused(ApiError::new(ErrorCode::InvalidRequest, too_large(bytes)));
            bytes = reply.encoded_len();
        }
        let mut state = self.state.lock();
        state.calls.remove(&id);
        if !state.is_closed {
            state.replies.push_back((reply, bytes, permits));
            drop(state);
            self.changed.notify_one();
        }
    }

    /// The replies for the next message; empty if there are none. Gives back their budget.
    pub fn take(&self) -> Vec<GroupReply> {
        let mut state = self.state.lock();
        let (mut replies, mut bytes) = (Vec::new(), 0);
        while let Some((_, more, _)) = state.replies.front() {
            bytes += more;
            if bytes > MESSAGE_BYTES && !replies.is_empty() {
                break;
            }
            replies.extend(state.replies.pop_front().map(|(reply, _, _)| reply));
        }
        replies
    }

    /// Waits until there may be replies.
    pub async fn wait(&self) {
        self.changed.notified().await;
    }

    /// Whether all calls have their responses and all replies are taken.
    pub fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.calls.is_empty() && state.replies.is_empty()
    }

    /// Closes the queue, because the stream is gone. Returns the calls without a response.
    pub fn close(&self) -> Vec<(ShardId, CallId)> {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.replies.clear();
        std::mem::take(&mut state.calls).into_values().collect()
    }
}

fn too_large(bytes: usize) -> String {
    format!(
        "the answer has {bytes} bytes, more than the {MAX_REPLY_BYTES} that go at once; ask for fewer partitions"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_proto::v1;

    fn charge(budget: &Arc<Semaphore>, units: u32) -> OwnedSemaphorePermit {
        Arc::clone(budget).try_acquire_many_owned(units).unwrap()
    }

    fn offsets(bytes: usize) -> Reply {
        let one = v1::CommittedOffset { metadata: "m".repeat(bytes), ..Default::default() };
        Reply::FetchOffsets(v1::FetchOffsetsResponse { offsets: vec![one] })
    }

    #[tokio::test]
    async fn a_reply_counts_against_the_budget_until_it_is_sent() {
        let (calls, queue) = (Arc::new(Semaphore::new(8)), Arc::new(ReplyQueue::default()));
        let budget = Arc::new(Semaphore::new(1_000));
        let responder = |id| Responder::to_stream(Arc::clone(&queue), id, charge(&calls, 1));
        let (mut first, told) = responder(1).intercept();
        let large = offsets(200_000);
        first.reserve(&large, &budget).unwrap();
        let left = budget.available_permits();
        assert!((100..300).contains(&left), "{left}");
        let code = |reply: &Reply| responder(2).reserve(reply, &budget).map_err(|refusal| refusal.code);
        assert_eq!(code(&large), Err(ErrorCode::Throttled));
        assert_eq!(code(&offsets(MAX_REPLY_BYTES)), Err(ErrorCode::InvalidRequest));
        assert_eq!(code(&offsets(1)), Ok(()), "a small one is always told");
        queue.take();
        first.send(Ok(large));
        let (reply, next) = told.await.unwrap();
        next.send(reply);
        assert_eq!(budget.available_permits(), left);
        assert_eq!(queue.take().len(), 1);
        assert_eq!((budget.available_permits(), calls.available_permits()), (1_000, 8));
    }

    #[test]
    fn a_response_that_is_too_large_fails_alone() {
        let (budget, queue) = (Arc::new(Semaphore::new(8)), Arc::new(ReplyQueue::default()));
        Responder::to_stream(Arc::clone(&queue), 1, charge(&budget, 1)).send(Ok(offsets(MAX_REPLY_BYTES)));
        Responder::to_stream(Arc::clone(&queue), 2, charge(&budget, 1)).send(Ok(offsets(1)));
        let replies = queue.take();
        let code = |reply: &GroupReply| reply.error.as_ref().map(|error| ApiError::from_proto(error).code);
        let told: Vec<_> = replies.iter().map(|reply| (reply.id, code(reply))).collect();
        assert_eq!(told, [(1, Some(ErrorCode::InvalidRequest)), (2, None)]);
        assert_eq!(budget.available_permits(), 8);
    }

    #[test]
    fn a_waiting_call_keeps_little_of_the_budget() {
        let (budget, queue) = (Arc::new(Semaphore::new(1_000)), Arc::new(ReplyQueue::default()));
        let mut responder = Responder::to_stream(Arc::clone(&queue), 1, charge(&budget, 1_000));
        responder.release_request();
        let kept = super::units(WAITING_CALL_BYTES);
        assert_eq!(budget.available_permits(), 1_000 - kept);
        responder.release_request();
        assert_eq!(budget.available_permits(), 1_000 - kept);
        drop(responder);
        queue.take();
        assert_eq!(budget.available_permits(), 1_000);
    }
}
