//! [`Shared`]: the state that the application's handles share with the member's task.

use super::ledger::Ledger;
use super::{ProcessorConfig, ProcessorError};
use crate::consumer::commits::{CommitLane, Job};
use crate::consumer::heartbeats;
use crate::consumer::wire::Identity;
use crate::{Client, CommitError};
use parking_lot::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_types::ErrorCode;
use thalweg_types::group::Subscription;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;

/// After a stop, a job waits this long for its dead letter or its transaction.
const LAST_WAIT: Duration = Duration::from_secs(5);

/// The ledger has a lock and no owning task, so that a record costs no switch between tasks.
pub(super) struct Shared {
    pub(super) client: Client,
    pub(super) config: ProcessorConfig,
    pub(super) identity: Arc<Identity>,
    pub(super) subscription: Subscription,
    pub(super) membership: Arc<heartbeats::Shared>,
    pub(super) commits: CommitLane,
    ledger: Mutex<Ledger>,
    pub(super) is_started: AtomicBool,
    /// Wakes one caller that waits for work. That caller wakes the next one.
    pub(super) has_work: Notify,
    /// Wakes the member's task.
    pub(super) has_changed: Notify,
    pub(super) stopping: CancellationToken,
    /// Cancelled when the member's task has ended, or must end at once.
    pub(super) ended: CancellationToken,
    /// The result of that task.
    pub(super) outcome: OnceLock<Result<(), ProcessorError>>,
}

impl Shared {
    pub(super) fn new(client: Client, config: ProcessorConfig) -> Result<Shared, ProcessorError> {
        config.check()?;
        let member = config.member();
        let identity = Identity::new(&client, &member)?;
        let subscription =
            member.subscription(&client, crate::consumer::topic_names(&config.topics)?, None)?;
        let limit = client.config().request_timeout;
        let (commits, _) = CommitLane::open(client.clone(), Arc::clone(&identity), limit, Vec::new());
        let ended = CancellationToken::new();
        Ok(Shared {
            client,
            ledger: Mutex::new(Ledger::new(config.clone())),
            config,
            identity,
            subscription,
            membership: Arc::new(heartbeats::Shared::new()),
            commits,
            is_started: AtomicBool::new(false),
            has_work: Notify::new(),
            has_changed: Notify::new(),
            stopping: ended.child_token(),
            ended,
            outcome: OnceLock::new(),
        })
    }

    /// Uses the ledger with the present time, and wakes the tasks that the change concerns.
    pub(super) fn with<T>(&self, change: impl FnOnce(&mut Ledger, Duration) -> T) -> T {
        let mut ledger = self.ledger.lock();
        let now = self.membership.now();
        let before = ledger.outlook(now);
        let result = change(&mut ledger, now);
        ledger.watch_batch(now);
        let has_changed = ledger.outlook(now) != before;
        let has_work = ledger.has_work(now);
        let is_stopping = ledger.is_stopping;
        drop(ledger);
        if has_changed {
            self.has_changed.notify_one();
        }
        if has_work {
            self.has_work.notify_one();
        }
        if is_stopping {
            self.stopping.cancel();
        }
        result
    }

    /// Stops the processor because of an error.
    pub(super) fn fail(&self, error: impl Into<ProcessorError>) {
        self.with(|ledger, _| ledger.fail(error));
    }

    /// Waits for one of the last steps of a job. Returns `None` if it has not ended some seconds after a stop.
    pub(super) async fn until_overdue<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        let overdue = async {
            self.stopping.cancelled().await;
            tokio::time::sleep(LAST_WAIT).await;
        };
        tokio::select! {
            biased;
            result = step => Some(result),
            () = overdue => None,
        }
    }

    /// Commits all that the ledger allows. Returns false if the member has lost some of the partitions. After a
    /// retriable error, the next commit repeats the offsets.
    pub(super) async fn commit(&self) -> Result<bool, CommitError> {
        let (answer, answered) = oneshot::channel();
        // Queued under the ledger's lock, so that an earlier position never replaces a later one.
        let mut commit = self.with(|ledger, _| {
            let commit = ledger.begin_commit();
            if !commit.offsets.is_empty() {
                let done = Box::new(move |outcome| drop(answer.send(outcome)));
                self.commits.submit(Job { epoch: Some(commit.epoch), offsets: commit.offsets.clone(), done });
            }
            commit
        });
        if commit.offsets.is_empty() {
            return Ok(true);
        }
        let Err(error) = answered.await.unwrap_or(Err(CommitError::NotMember)) else {
            self.with(|ledger, _| ledger.end_commit(&commit));
            return Ok(true);
        };
        let mut failure = None;
        if let CommitError::Partitions(refused) = &error {
            let mut open = Vec::new();
            for (at, error) in refused {
                if is_lost(Some(error.code)) {
                    commit.lost.insert(at.clone());
                } else {
                    commit.offsets.remove(at);
                    open.push((at.clone(), error.clone()));
                }
            }
            if !open.is_empty() {
                failure = Some(CommitError::Partitions(open));
            }
        } else if is_lost(error.code()) {
            commit.lost.extend(commit.offsets.keys().cloned());
        } else {
            return Err(error);
        }
        self.with(|ledger, _| ledger.end_commit(&commit));
        match failure {
            Some(failure) => Err(failure),
            None => {
                tracing::warn!(group = self.config.group, %error, "finished records will be read again");
                Ok(false)
            }
        }
    }
}

/// Whether a commit was refused because the member no longer has the partition.
fn is_lost(code: Option<ErrorCode>) -> bool {
    use ErrorCode as E;
    matches!(code, Some(E::UnknownMember | E::FencedMemberEpoch | E::StaleMemberEpoch | E::UnknownTopic))
}
