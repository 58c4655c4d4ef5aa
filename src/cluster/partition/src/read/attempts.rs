//! [`Attempts`]: the downloads that readers wait for, and their recent failures.
//!
//! A call often ends before its download: its deadline is short, or other partitions have records. So an
//! attempt runs in a task of its own. Its failure is reported even if no reader waits, and the reader's next
//! call gets it. Readers that retry without a pause do not reach the store.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::tier::ManifestId;
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicId};
use tokio::sync::{Notify, oneshot};

/// The least time between a failure and the next attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How much longer a failure is kept if no reader has got it.
const KEPT_FOR_READER: Duration = Duration::from_secs(2);
/// The most attempts of a broker.
const MAX_ATTEMPTS: usize = 16_384;

/// The records that an attempt downloads.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Target {
    pub topic: TopicId,
    pub partition: PartitionId,
    /// A new manifest may have replaced the object that has failed.
    pub manifest: Option<ManifestId>,
    pub offset: Offset,
}

/// The attempts of one broker.
#[derive(Default)]
pub(crate) struct Attempts(Arc<Mutex<HashMap<Target, Attempt>>>);

/// An attempt that runs, or has just failed.
#[derive(Clone)]
pub(super) struct Attempt {
    result: Shared<BoxFuture<'static, Result<(), ApiError>>>,
    seen: Arc<Notify>,
}

impl Attempt {
    /// Waits for the result. Cancel safe.
    pub async fn result(self) -> Result<(), ApiError> {
        let result = self.result.await;
        self.seen.notify_one();
        result
    }
}

impl Attempts {
    /// Whether an attempt runs, or has just failed.
    pub(super) fn has(&self, target: Target) -> bool {
        self.0.lock().contains_key(&target)
    }

    /// Finds the attempt for a target, or begins one. `download` must have a time limit.
    pub(super) fn join(
        &self,
        target: Target,
        download: impl Future<Output = Result<(), ApiError>> + Send + 'static,
    ) -> Result<Attempt, ApiError> {
        let mut attempts = self.0.lock();
        if let Some(attempt) = attempts.get(&target) {
            return Ok(attempt.clone());
        }
        if attempts.len() >= MAX_ATTEMPTS {
            return Err(ApiError::new(
                ErrorCode::StorageError,
                "too many reads wait for the object store; retry",
            ));
        }
        let (sender, result) = oneshot::channel();
        let result = result.map(|result| result.unwrap_or_else(|_| Err(crate::errors::shutting_down())));
        let seen = Arc::new(Notify::new());
        let attempt = Attempt { result: result.boxed().shared(), seen: Arc::clone(&seen) };
        attempts.insert(target, attempt.clone());
        let all = Arc::clone(&self.0);
        tokio::spawn(async move {
            let result = download.await;
            let has_failed = result.is_err();
            let _ = sender.send(result);
            if has_failed {
                tokio::time::sleep(RETRY_PAUSE).await;
                let _ = tokio::time::timeout(KEPT_FOR_READER, seen.notified()).await;
            }
            all.lock().remove(&target);
        });
        Ok(attempt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::ready;
    use tokio::time::sleep;

    const TARGET: Target =
        Target { topic: TopicId([1; 16]), partition: PartitionId(0), manifest: None, offset: Offset(7) };

    async fn attempt(attempts: &Attempts, result: Result<(), ApiError>) -> Result<(), ApiError> {
        attempts.join(TARGET, ready(result))?.result().await
    }

    fn failure() -> Result<(), ApiError> {
        Err(ApiError::new(ErrorCode::StorageError, "refused"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_repeated_during_the_pause() {
        let attempts = Attempts::default();
        assert_eq!(attempt(&attempts, failure()).await, failure());
        assert_eq!(attempt(&attempts, Ok(())).await, failure());
        sleep(RETRY_PAUSE * 2).await;
        assert_eq!(attempt(&attempts, Ok(())).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_has_not_waited_gets_the_failure_with_its_next_call() {
        let attempts = Attempts::default();
        attempts.join(TARGET, ready(failure())).unwrap();
        sleep(RETRY_PAUSE * 2).await;
        assert_eq!(attempt(&attempts, Ok(())).await, failure());
        sleep(RETRY_PAUSE).await;
        assert!(!attempts.has(TARGET));
    }
}
