//! Waits for the acknowledgement of a write, for records and for the markers of transactions.

use thalweg_core::ErrorCode;
use thalweg_partition::append::{Acks, Write};
use thalweg_proto::ApiError;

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

/// The error for a request whose acks did not come in time.
pub fn timed_out() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        "the acks did not arrive in time; the write may or may not survive (retry, with an idempotent producer to avoid duplicates)",
    )
}
