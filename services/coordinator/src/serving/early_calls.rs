//! Calls that arrived before their shard was loaded.

use super::pending_calls::PendingCalls;
use crate::machine::ShardRequest;
use crate::mailboxes::{Call, Message};
use crate::shard::CallId;
use std::collections::BTreeMap;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use tokio::time::Instant;

/// The calls in the order of their ids, which is the order in which a broker sent them.
#[derive(Debug)]
pub struct EarlyCalls<C> {
    calls: BTreeMap<CallId, (C, usize)>,
    bytes: usize,
    max_bytes: usize,
}

impl<C: ShardRequest> EarlyCalls<C> {
    /// Holds at most `max_bytes` of calls.
    pub fn new(max_bytes: usize) -> EarlyCalls<C> {
        EarlyCalls { calls: BTreeMap::new(), bytes: 0, max_bytes }
    }

    /// Stores the calls of a message. Calls that do not fit are refused at once.
    pub fn take(&mut self, message: Message<C>, pending: &mut PendingCalls) {
        match message {
            Message::Calls(calls) => {
                for Call { id, what, responder, until } in calls {
                    let bytes = what.bytes();
                    if self.bytes + bytes > self.max_bytes {
                        responder.send(Err(loading()));
                        continue;
                    }
                    self.bytes += bytes;
                    self.calls.insert(id, (what, bytes));
                    pending.add(id, responder, until);
                }
            }
            // The callers are gone and the calls have not been executed, so drop them.
            Message::Cancel(ids) => {
                for id in ids {
                    self.remove(id);
                    drop(pending.take(id));
                }
            }
            // Notices are about the memory of a former lease.
            Message::Notice(_) => {}
        }
    }

    /// Refuses calls whose deadline has passed. They are not executed later, because their senders have
    /// already tried again.
    pub fn expire(&mut self, now: Instant, pending: &mut PendingCalls) {
        for (id, responder) in pending.take_expired(now) {
            responder.send(Err(loading()));
            self.remove(id);
        }
    }

    fn remove(&mut self, id: CallId) {
        if let Some((_, bytes)) = self.calls.remove(&id) {
            self.bytes -= bytes;
        }
    }

    /// The calls that are still wanted.
    pub fn into_calls(self) -> impl Iterator<Item = (CallId, C)> {
        self.calls.into_iter().map(|(id, (call, _))| (id, call))
    }
}

fn loading() -> ApiError {
    ApiError::new(ErrorCode::CoordinatorNotAvailable, "the coordinator is still loading the shard; retry")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply_queue::Responder;
    use crate::shard::ShardCall;
    use std::time::Duration;
    use thalweg_proto::v1;

    type Told =
        tokio::sync::oneshot::Receiver<Result<thalweg_proto::internal::v1::group_reply::Reply, ApiError>>;

    fn call(id: u64, until: Option<Instant>) -> (Call<ShardCall>, Told) {
        let (responder, told) = Responder::local();
        let request = v1::FetchOffsetsRequest { group_id: "g".into(), ..Default::default() };
        let what = ShardCall::FetchOffsets { request, until: None };
        (Call { id: CallId(id), what, responder, until }, told)
    }

    fn refused(told: &mut Told) -> bool {
        matches!(told.try_recv(), Ok(Err(error)) if error.code == ErrorCode::CoordinatorNotAvailable)
    }

    #[tokio::test]
    async fn cancelled_and_expired_calls_are_not_executed_and_surplus_calls_are_refused() {
        let now = Instant::now();
        let (short, mut short_told) = call(1, Some(now + Duration::from_millis(1)));
        let (gone, _gone_told) = call(2, None);
        let (stays, mut stays_told) = call(3, None);
        let (much, mut much_told) = call(4, None);
        let (late, mut late_told) = call(5, None);
        let (mut early, mut pending) = (EarlyCalls::new(3 * short.what.bytes()), PendingCalls::default());
        early.take(Message::Calls(vec![short, gone, stays, much]), &mut pending);
        assert!(refused(&mut much_told), "three are as much as there may be");
        early.take(Message::Cancel(vec![CallId(2)]), &mut pending);
        early.expire(now + Duration::from_millis(2), &mut pending);
        assert!(refused(&mut short_told));
        // There is space again.
        early.take(Message::Calls(vec![late]), &mut pending);
        let left: Vec<_> = early.into_calls().map(|(id, _)| id.0).collect();
        assert_eq!(left, [3, 5]);
        assert!(stays_told.try_recv().is_err() && late_told.try_recv().is_err());
    }
}
