//! Calls that must reach a leader while leaders change. [`LocalBroker::retry`] is the only loop that repeats them.
//!
//! ```text
//!   LocalBroker::at_leader (one partition) ─┐
//!   scatter (many partitions)              ─┼─► retry: attempt, wait for new metadata or a backoff, attempt, …
//!   fetches, calls to coordinators         ─┘
//! ```

mod at_leader;
mod backoff;
mod route;
mod scatter;

pub use at_leader::LeaderCall;
pub(crate) use backoff::LeaderBackoff;
pub use route::{Leader, Route};
pub use scatter::{LeaderResponse, PartitionRequest, is_forwarded, scatter};

use crate::LocalBroker;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

/// How many parts of one call run at the same time.
pub(crate) const PARTS_AT_ONCE: usize = 32;

/// A call that can be repeated, with the state that it keeps between its attempts.
pub trait Retryable: Send {
    /// The result of the call.
    type Output;

    /// Looks up the leader in the current metadata, and calls it once.
    fn attempt(&mut self) -> BoxFuture<'_, Next<Self::Output>>;
}

/// The step after an attempt.
#[derive(Debug)]
pub enum Next<T> {
    /// The call has succeeded, or has failed for good.
    Done(T),
    /// Retry after a backoff. The value is the result if no time is left.
    Retry(T),
    /// Like `Retry`, with a new deadline and a reset backoff.
    RetryUntil(T, Instant),
    /// Retry at once. A call may ask for this only a bounded number of times.
    RetryNow,
}

impl LocalBroker {
    /// Makes attempts until one is final, `until` has come or the broker stops. The first attempt is always made.
    /// A change of the metadata ends a backoff early.
    pub async fn retry<T>(&self, until: Instant, call: &mut (dyn Retryable<Output = T> + '_)) -> T {
        let mut backoff = LeaderBackoff::new(&self.engine, until);
        loop {
            backoff.begin_attempt();
            let last = match call.attempt().await {
                Next::Done(result) => return result,
                Next::RetryNow => continue,
                Next::Retry(last) => last,
                Next::RetryUntil(last, until) => {
                    backoff = LeaderBackoff::new(&self.engine, until);
                    last
                }
            };
            if !backoff.wait(&self.engine).await {
                return last;
            }
        }
    }
}
