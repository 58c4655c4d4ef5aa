//! Commits a transaction on a produce stream that is open already. That is quicker than a call of its own.
//!
//! This is only a first attempt. After any failure the producer calls EndTransaction, which may be repeated and
//! gives the same answer.

use super::dispatch::to_identity;
use super::inbox::Inbox;
use super::window::Identity;
use crate::proto::{ProduceStreamAck, ProduceStreamCommit, ProduceStreamRequest};
use crate::raw::ProduceLink;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::oneshot;

/// The longest wait for the answer on a stream.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// A commit that waits for a sender task. Dropping it tells the producer that the attempt has failed.
#[derive(Debug)]
pub(crate) struct Commit {
    message: ProduceStreamCommit,
    next: oneshot::Sender<Identity>,
}

/// A commit on a stream that has no answer yet.
pub(crate) struct SentCommit {
    correlation: u64,
    next: oneshot::Sender<Identity>,
}

/// The inbox of the sender that received the latest ack, if its stream accepts commits.
#[derive(Debug, Default)]
pub(crate) struct CommitRoute(Mutex<Weak<Inbox>>);

impl CommitRoute {
    /// Lets the next commit go to this sender.
    pub(crate) fn set(&self, inbox: &Arc<Inbox>) {
        *self.lock() = Arc::downgrade(inbox);
    }

    /// Commits a transaction whose records are all acknowledged. Returns the identity for the next one. `None`: the
    /// transaction may or may not be committed.
    pub(crate) async fn commit(&self, id: &str, identity: Identity, limit: Duration) -> Option<Identity> {
        let inbox = std::mem::take(&mut *self.lock()).upgrade()?;
        let message = ProduceStreamCommit {
            transactional_id: id.to_owned(),
            producer_id: identity.id.get(),
            producer_epoch: identity.epoch.get().into(),
        };
        let (next, answer) = oneshot::channel();
        inbox.push_commit(Commit { message, next });
        tokio::time::timeout(limit.min(MAX_WAIT), answer).await.ok()?.ok()
    }

    fn lock(&self) -> MutexGuard<'_, Weak<Inbox>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Commit {
    /// Sends the commit on a stream without unanswered requests, unless the producer has stopped waiting.
    pub(crate) fn send(self, link: &ProduceLink, correlation: u64) -> Option<SentCommit> {
        if self.next.is_closed() {
            return None;
        }
        let request = ProduceStreamRequest {
            correlation_id: correlation,
            commit: Some(self.message),
            ..Default::default()
        };
        link.requests.try_send(request).ok()?;
        Some(SentCommit { correlation, next: self.next })
    }
}

impl SentCommit {
    /// Whether `ack` is the answer to this commit.
    pub(crate) fn is_answered_by(&self, ack: &ProduceStreamAck) -> bool {
        self.correlation == ack.correlation_id
    }

    /// Passes the answer to the producer.
    pub(crate) fn answer(self, ack: &ProduceStreamAck) {
        let next = ack.next_transaction.map(|next| to_identity(next.producer_id, next.producer_epoch, true));
        if let Some(Ok(next)) = next {
            let _ = self.next.send(next);
        }
    }
}
