//! Waits for the acknowledgement of a write, for records and for the markers of transactions.

use thalweg_partition::append::{Acks, Progress, Write};
use thalweg_partition::{Engine, errors};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use tokio::time::Instant;

/// Waits until the write has reached what `acks` ask for, or never will.
pub async fn wait_for_acks(write: &Write, acks: Acks) {
    let (waiter, registration) = write.partition.new_waiter();
    loop {
        registration.acknowledge();
        if !write.is_waiting(acks) {
            return;
        }
        waiter.marked().await;
        waiter.take_ready(&mut Vec::new());
    }
}

/// Waits until all in-sync replicas have a write.
pub(crate) async fn acknowledged(engine: &Engine, write: &Write, until: Instant) -> Result<(), ApiError> {
    let unsettled = tokio::select! {
        () = wait_for_acks(write, Acks::All) => timed_out,
        () = tokio::time::sleep_until(until) => timed_out,
        () = engine.answers_due() => errors::shutting_down,
    };
    match write.progress(Acks::All) {
        Progress::Done => Ok(()),
        Progress::Waiting => Err(unsettled()),
        Progress::Failed(error) => Err(error),
    }
}

/// The error for a request whose acks did not come in time.
pub fn timed_out() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        "the acks did not arrive in time; the write may or may not survive (retry, with an idempotent producer to avoid duplicates)",
    )
}
