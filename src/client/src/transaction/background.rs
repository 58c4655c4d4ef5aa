//! Commits a transaction in a task, while the application fills the next one.
//!
//! The next transaction has no producer epoch until the commit is answered. Its records wait in the
//! producer's buffer until then, or behind the commit on its stream. So no partition gets them before the
//! commit has succeeded. If the commit fails, they fail too.

use super::coordinator::{Coordinator, End};
use super::{Next, Open, Transaction, TransactionError, TransactionalProducer};
use crate::consumer::SentOffsets;
use crate::producer::{Flush, share_woken_task};
use crate::{ClientError, Producer};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// The commit of a transaction that runs in a task.
pub(super) struct BackgroundCommit {
    /// The transaction that is being committed.
    pub(super) open: Open,
    progress: watch::Receiver<Progress>,
    /// Whether the application has got the error of this commit.
    is_reported: AtomicBool,
}

/// What the task knows.
enum Progress {
    /// The first attempt runs.
    Running,
    /// The last attempt got no result, for this reason. Another one follows.
    Undecided(ClientError),
    /// The task has ended. After an error, the transaction is not committed.
    Decided(Result<End, TransactionError>),
}

impl Transaction<'_> {
    /// Starts to commit the transaction in the background, and begins the next one at once. From now on,
    /// `self` is the next transaction. Use this to send without a pause, which [`commit`](Self::commit) would
    /// cause.
    ///
    /// - The new transaction's records are written only when the commit has succeeded. They wait in the
    ///   buffer until then.
    /// - If the commit fails, the new transaction fails too, with [`Previous`](TransactionError::Previous).
    ///   If it is dropped or aborted before a call has returned that error, the next
    ///   [`begin`](TransactionalProducer::begin) or [`close`](TransactionalProducer::close) returns it.
    /// - One commit runs at a time: this call first waits for the [previous one](Self::previous_commit). So
    ///   do [`commit`](Self::commit), [`abort`](Self::abort) and [`send_offsets`](Self::send_offsets).
    /// - The commit is repeated until a server gives its result, or the producer is dropped. Dropping or
    ///   aborting the new transaction does not stop it.
    ///
    /// **`Ok` does not mean that the transaction is committed.** [`previous_commit`](Self::previous_commit)
    /// tells that. After an error no commit was started, and `self` is the same transaction as before. Cancel
    /// safe.
    ///
    /// ```no_run
    /// # use thalweg_client::{Record, TransactionError, TransactionalProducer};
    /// # async fn example(mut producer: TransactionalProducer, lines: Vec<String>) -> Result<(), TransactionError> {
    /// let mut transaction = producer.begin().await?;
    /// for part in lines.chunks(10_000) {
    ///     for line in part {
    ///         transaction.send(Record::new("lines").value(line)).await?;
    ///     }
    ///     transaction.commit_and_begin().await?;
    /// }
    /// // Succeeds only if all transactions are committed.
    /// transaction.commit().await
    /// # }
    /// ```
    pub async fn commit_and_begin(&mut self) -> Result<(), TransactionError> {
        self.check_open()?;
        self.wait_for_identity().await?;
        self.check_complete()?;
        if !self.is_used.swap(false, Ordering::Relaxed) {
            return Ok(());
        }
        let producer = &self.owner.producer;
        let flush = producer.flush_transaction();
        let next = Open::new(self.open.identity, producer.begin_held_transaction());
        let commit = BackgroundCommit::start(self.owner, std::mem::replace(&mut self.open, next), flush);
        self.set_previous(Some(commit));
        Ok(())
    }

    /// Waits for the commit that [`commit_and_begin`](Self::commit_and_begin) has started last. Returns `Ok`
    /// if that transaction is committed, or if there is none.
    ///
    /// [`Previous`](TransactionError::Previous) means that it is not committed. After
    /// [`PreviousUndecided`](TransactionError::PreviousUndecided), call this again to find out. Cancel safe.
    pub async fn previous_commit(&mut self) -> Result<(), TransactionError> {
        let Some(previous) = &self.open.previous else { return Ok(()) };
        let result = previous.result().await.map_err(|error| previous.without_result(error))?;
        let end = result.map_err(|error| previous.report(error))?;
        if let Some(identity) = end.next
            && self.ended.is_none()
        {
            self.open.identity = identity;
            self.set_previous(None);
        }
        Ok(())
    }

    /// Waits until the previous transaction is committed, which gives this one its producer epoch.
    pub(super) async fn wait_for_identity(&mut self) -> Result<(), TransactionError> {
        self.previous_commit().await?;
        match self.open.previous {
            // It is committed, but another producer has taken over since.
            Some(_) => Err(self.owner.coordinator.fenced()),
            None => Ok(()),
        }
    }

    fn set_previous(&mut self, previous: Option<Arc<BackgroundCommit>>) {
        self.owner.last_commit.clone_from(&previous);
        self.open.previous = previous;
        // In case the application leaks the transaction.
        self.owner.next = Next::Open(self.open.clone());
    }
}

impl BackgroundCommit {
    fn start(owner: &TransactionalProducer, open: Open, flush: Flush) -> Arc<BackgroundCommit> {
        let (sender, progress) = watch::channel(Progress::Running);
        let (producer, coordinator) = (owner.producer.clone(), owner.coordinator.clone());
        owner
            .runtime
            .spawn(Task { open: open.clone(), flush, producer, coordinator, progress: sender }.run());
        share_woken_task();
        Arc::new(BackgroundCommit { open, progress, is_reported: AtomicBool::new(false) })
    }

    /// Waits for the end of the next attempt, and returns the commit's result. The outer error says why there
    /// is none.
    pub(super) async fn result(&self) -> Result<Result<End, TransactionError>, ClientError> {
        let mut progress = self.progress.clone();
        if let Progress::Decided(result) = &*progress.borrow_and_update() {
            return Ok(result.clone());
        }
        let has_changed = progress.changed().await.is_ok();
        match &*progress.borrow() {
            Progress::Decided(result) => Ok(result.clone()),
            Progress::Undecided(error) if has_changed => Err(error.clone()),
            _ => Err(ClientError::Protocol("the task of a commit has ended without a result")),
        }
    }

    /// Converts the error of a call that has waited for this commit, and then perhaps for something else.
    pub(super) fn explain(&self, error: ClientError) -> TransactionError {
        match self.is_decided() {
            true => error.into(),
            false => self.without_result(error),
        }
    }

    /// Converts the reason why there was no result.
    fn without_result(&self, error: ClientError) -> TransactionError {
        // If the task has panicked, or its runtime has ended, a further call cannot succeed.
        match self.progress.has_changed().is_ok() || self.is_decided() {
            true => TransactionError::PreviousUndecided(error),
            false => error.into(),
        }
    }

    fn is_decided(&self) -> bool {
        matches!(*self.progress.borrow(), Progress::Decided(_))
    }

    /// Why the next transaction cannot be committed, if this commit is the reason.
    pub(super) fn failure(&self, coordinator: &Coordinator) -> Option<TransactionError> {
        let error = match &*self.progress.borrow() {
            Progress::Decided(Ok(End { next: Some(_), .. })) | Progress::Undecided(_) => return None,
            Progress::Decided(Ok(End { next: None, .. })) => return Some(coordinator.fenced()),
            Progress::Decided(Err(error)) => error.clone(),
            Progress::Running => coordinator.explain_delivery(self.open.outcomes.first_failure()?),
        };
        Some(self.report(error))
    }

    /// Fails if the commit has failed, and the application has not got its error.
    pub(super) fn check_reported(&self) -> Result<(), TransactionError> {
        match &*self.progress.borrow() {
            Progress::Decided(Err(error)) if !self.is_reported.load(Ordering::Relaxed) => {
                Err(self.report(error.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Converts the commit's error into that for the application.
    fn report(&self, error: TransactionError) -> TransactionError {
        self.is_reported.store(true, Ordering::Relaxed);
        TransactionError::Previous(Box::new(error))
    }
}

/// The task of a [`BackgroundCommit`].
struct Task {
    open: Open,
    flush: Flush,
    producer: Producer,
    coordinator: Coordinator,
    progress: watch::Sender<Progress>,
}

impl Task {
    async fn run(self) {
        let result = loop {
            match self.attempt().await {
                Err(TransactionError::Undecided(error)) => {
                    // Fails if the producer is dropped. Then the servers end the transaction after its
                    // timeout.
                    if self.progress.send(Progress::Undecided(error)).is_err() {
                        return self.producer.stop_sending();
                    }
                    tokio::time::sleep(self.coordinator.client.config().retry_backoff_max).await;
                }
                result => break result,
            }
        };
        // Change the producer under the lock of the result. Whoever sees the result may begin another
        // transaction, which this task must not change. Whoever sees a held record fail must find the reason.
        self.progress.send_modify(|progress| {
            match result {
                Ok(End { next: Some(identity), .. }) => self.producer.release_held(identity),
                Ok(End { next: None, .. }) | Err(_) => self.producer.stop_sending(),
            }
            *progress = Progress::Decided(result);
        });
    }

    async fn attempt(&self) -> Result<End, TransactionError> {
        let Open { identity, outcomes, offsets, .. } = &self.open;
        self.flush.written().await.map_err(|error| self.coordinator.explain_delivery(&error))?;
        let end = match self.producer.commit_on_stream(*identity).await {
            Some(next) => End { committed: true, next: Some(next) },
            None => self.coordinator.commit(*identity, outcomes.written(), &mut true).await?,
        };
        offsets.iter().for_each(SentOffsets::committed);
        Ok(end)
    }
}
