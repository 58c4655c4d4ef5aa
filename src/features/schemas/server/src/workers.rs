//! Runs slow work outside of the caller's task.

use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_schema_rules::STACK_BYTES;
use thalweg_types::ErrorCode;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Does work on a thread that may block, as soon as one of these workers is free.
pub async fn on_worker<T: Send + 'static>(
    workers: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let workers = Arc::clone(workers);
    in_own_task(async move {
        let permit = workers.acquire_owned().await;
        let work_with_permit = move || {
            // The thread holds the permit, because the work continues if the call is cancelled.
            let _permit = permit;
            work()
        };
        blocking::run(work_with_permit).await.map_err(failed)
    })
    .await
}

/// Runs a future that takes permits. The caller may be a stream that is not polled while its client does not
/// read, and must not hold a permit then. The task ends if the call is cancelled.
pub async fn in_own_task<T: Send + 'static>(
    work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
) -> Result<T, ApiError> {
    let mut task = JoinSet::new();
    task.spawn(work);
    task.join_next().await.expect("the set has one task").map_err(failed)?
}

fn failed(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Internal, format!("the registry has failed: {error}"))
}

/// Runs `work` on a thread with the stack that deep records need. The simulation's only thread has that.
pub fn with_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    if blocking::is_inline() {
        return work();
    }
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("records".to_owned()).stack_size(STACK_BYTES);
        let thread = thread.spawn_scoped(scope, work).expect("a thread can be started");
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
