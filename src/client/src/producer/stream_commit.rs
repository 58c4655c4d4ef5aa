//! Commits a transaction on a produce stream that is open already. That is quicker than a call of its own.
//!
//! This is only a first attempt. After any failure the producer calls EndTransaction, which may be repeated
//! and gives the same answer.
//!
//! If the next transaction has begun already, its held batches follow the commit on the same stream at once.
//! They have the epoch that the commit is expected to return. The broker reads them only if the commit
//! returns that epoch.

use super::dispatch::to_identity;
use super::inbox::Inbox;
use super::window::Identity;
use crate::proto::{ProduceStreamAck, ProduceStreamCommit, ProduceStreamRequest};
use crate::raw::ProduceLink;
use parking_lot::{Mutex, MutexGuard};
use std::sync::{Arc, Weak};
use std::time::Duration;
use thalweg_types::ProducerEpoch;
use thalweg_types::transaction::LAST_PRODUCER_EPOCH;
use tokio::sync::oneshot;

/// The longest wait for the answer on a stream.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// A commit that waits for a sender task. Dropping it tells the producer that the attempt has failed.
#[derive(Debug)]
pub(crate) struct Commit {
    message: ProduceStreamCommit,
    ahead: Option<CommitIdentities>,
    next: oneshot::Sender<Identity>,
}

/// A commit on a stream that has no answer yet.
pub(crate) struct SentCommit {
    correlation: u64,
    /// Set if held batches may follow this commit.
    pub(crate) ahead: Option<CommitIdentities>,
    next: oneshot::Sender<Identity>,
}

/// Lets the held batches of the next transaction be sent behind a commit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitIdentities {
    /// The identity of the transaction that is being committed.
    pub(crate) committing: Identity,
    /// The identity that the next transaction gets if the commit succeeds.
    pub(crate) next: Identity,
}

impl CommitIdentities {
    /// `None` if the epochs are nearly used up, because the next transaction may then get a new producer id.
    pub(crate) fn of(committing: Identity) -> Option<CommitIdentities> {
        let epoch = ProducerEpoch(committing.epoch.get().checked_add(1)?);
        (epoch < LAST_PRODUCER_EPOCH)
            .then_some(CommitIdentities { committing, next: Identity { epoch, ..committing } })
    }
}

/// The inbox of the sender that received the latest ack, if its stream accepts commits.
#[derive(Debug, Default)]
pub(crate) struct CommitRoute(Mutex<Weak<Inbox>>);

impl CommitRoute {
    /// Lets the next commit go to this sender.
    pub(crate) fn set(&self, inbox: &Arc<Inbox>) {
        *self.lock() = Arc::downgrade(inbox);
    }

    /// Commits a transaction whose records are all acknowledged. Returns the identity for the next one.
    /// `None`: the transaction may or may not be committed.
    pub(crate) async fn commit(
        &self,
        id: &str,
        identity: Identity,
        ahead: Option<CommitIdentities>,
        limit: Duration,
    ) -> Option<Identity> {
        let inbox = std::mem::take(&mut *self.lock()).upgrade()?;
        let message = ProduceStreamCommit {
            transactional_id: id.to_owned(),
            producer_id: identity.id.get(),
            producer_epoch: identity.epoch.get().into(),
            next_transaction_follows: false,
        };
        let (next, answer) = oneshot::channel();
        inbox.push_commit(Commit { message, ahead, next });
        tokio::time::timeout(limit.min(MAX_WAIT), answer).await.ok()?.ok()
    }

    fn lock(&self) -> MutexGuard<'_, Weak<Inbox>> {
        self.0.lock()
    }
}

impl Commit {
    /// Sends the commit on a stream without unanswered requests, unless the producer has stopped waiting.
    pub(crate) fn send(self, link: &ProduceLink, correlation: u64) -> Option<SentCommit> {
        if self.next.is_closed() {
            return None;
        }
        let ahead = self.ahead.filter(|_| link.accepts_next_transaction);
        let request = ProduceStreamRequest {
            correlation_id: correlation,
            commit: Some(ProduceStreamCommit { next_transaction_follows: ahead.is_some(), ..self.message }),
            ..Default::default()
        };
        link.requests.try_send(request).ok()?;
        Some(SentCommit { correlation, ahead, next: self.next })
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
