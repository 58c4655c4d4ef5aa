//! Calls the application's handler for the work of a [`ProcessorSession`].

use super::{HandlerError, PartitionChange, Processor, ProcessorError, ProcessorSession, Work};
use crate::ConsumerRecord;
use crate::trace::JobSpan;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::task::JoinSet;

/// A function of the application. It has no type parameters, so that the loops are compiled only in this crate.
pub(super) type Callback<T> = Arc<dyn Fn(T) -> BoxFuture<'static, Result<(), HandlerError>> + Send + Sync>;

impl Processor {
    /// Runs one task for each concurrent call, until the processor has ended.
    pub(super) async fn run_handlers(
        &self,
        session: ProcessorSession,
        stop: impl Future<Output = ()>,
        handler: Callback<Vec<ConsumerRecord>>,
    ) -> Result<(), ProcessorError> {
        let mut tasks = JoinSet::new();
        for _ in 0..self.shared.config.concurrency {
            tasks.spawn(self.clone().work(session.clone(), Arc::clone(&handler)));
        }
        session.run_until(stop).await
    }

    async fn work(self, session: ProcessorSession, handler: Callback<Vec<ConsumerRecord>>) {
        while let Ok(Some((work, ticket))) = session.next().await {
            ticket.finish(match work {
                Work::Records(records) => call(self.span(&records), async { handler(records).await }).await,
                Work::Change(change) => self.report(change).await,
            });
        }
    }

    /// Passes a change to the listener.
    pub(super) async fn report(&self, change: PartitionChange) -> Result<(), HandlerError> {
        let Some(listener) = &self.listener else { return Ok(()) };
        call(None, async { listener(change).await }).await
    }

    /// Starts the span for one call of the handler.
    pub(super) fn span(&self, records: &[ConsumerRecord]) -> Option<JobSpan> {
        JobSpan::of_records(&self.shared.client, &self.shared.config.group, records)
    }
}

/// Runs code of the application in its span. A panic counts as a failure.
pub(super) async fn call(
    span: Option<JobSpan>,
    handling: impl Future<Output = Result<(), HandlerError>>,
) -> Result<(), HandlerError> {
    let caught = AssertUnwindSafe(handling).catch_unwind();
    let handling = caught.map(|outcome| outcome.unwrap_or_else(|panic| Err(HandlerError::panicked(panic))));
    match span {
        Some(span) => span.run(handling).await,
        None => handling.await,
    }
}
