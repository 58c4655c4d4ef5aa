//! Confirms that this broker still leads a partition before it tells a reader that an offset is beyond the
//! end of the log.
//!
//! A reader that gets this error resets its position. It then reads records twice or skips some, so the error
//! must be true. But a leader that is cut off from the controllers may not know that another broker leads by
//! now, and its log can be shorter than what the reader has already read. Kafka's consumers detect this by
//! the leader epoch of the last record that they read (KIP-320). A plain client does not send this epoch, and
//! a committed offset may lack it.
//!
//! So the broker checks. *After* it found the offset beyond its end, it asks the controllers for the current
//! metadata version, and waits until its own metadata has that version. If it still leads the partition in
//! the same epoch, the error is true: leader epochs only rise, so no other broker led in between. Otherwise
//! the reader must retry, and finds the new leader.
//!
//! An offset below the start of the log needs no such check. The start only rises, so an outdated leader has
//! a lower one.

use crate::local::LocalBroker;
use std::sync::Arc;
use thalweg_partition::replicas::Partition;
use thalweg_proto::{ApiError, Detail};
use thalweg_types::{ErrorCode, LeaderEpoch};
use tokio::time::Instant;

/// Why a read has failed. The caller must not get the error before it is [confirmed](Refusal::confirmed).
#[derive(Debug)]
pub struct Refusal {
    error: ApiError,
    /// The partition and the epoch in which this broker led it, if the offset is beyond the end.
    unconfirmed: Option<(Arc<Partition>, LeaderEpoch)>,
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Refusal {
        Refusal { error, unconfirmed: None }
    }
}

impl Refusal {
    /// The error of a read while this broker believed to lead the partition in `epoch`.
    pub fn of_leader(error: ApiError, partition: &Arc<Partition>, epoch: LeaderEpoch) -> Refusal {
        Refusal { unconfirmed: is_beyond_end(&error).then(|| (Arc::clone(partition), epoch)), error }
    }

    /// Whether this broker has stopped serving the partition.
    pub fn is_about_leader(&self) -> bool {
        !matches!(self.error.code, ErrorCode::StorageError | ErrorCode::OffsetOutOfRange)
    }

    /// Whether the disk or the object store has failed.
    pub fn is_about_storage(&self) -> bool {
        self.error.code == ErrorCode::StorageError
    }

    /// The error for a caller that waits at most until `deadline`. Ends at once unless the offset is beyond
    /// the end.
    pub async fn confirmed(self, local: Arc<LocalBroker>, deadline: Option<Instant>) -> ApiError {
        let Some((partition, epoch)) = self.unconfirmed else { return self.error };
        let confirmed = confirm_leader(&local, &partition, epoch, self.error);
        match deadline {
            Some(deadline) => {
                tokio::time::timeout_at(deadline, confirmed).await.unwrap_or_else(|_| unconfirmed(&partition))
            }
            None => confirmed.await,
        }
    }
}

/// Whether the error says that the offset is beyond the end of the log.
fn is_beyond_end(error: &ApiError) -> bool {
    let detail = error.detail.as_ref();
    matches!(detail, Some(Detail::OffsetRange { requested, high_watermark, .. }) if requested > high_watermark)
}

/// Returns the error for a read that failed while this broker believed to lead the partition in `epoch`.
/// Takes at most two seconds, whatever the controllers do.
pub async fn confirm_leader(
    local: &LocalBroker,
    partition: &Partition,
    epoch: LeaderEpoch,
    error: ApiError,
) -> ApiError {
    if !is_beyond_end(&error) {
        return error;
    }
    if local.still_leads(partition, epoch).await {
        return error;
    }
    let at = partition.topic_partition();
    let image = local.engine.metadata.image();
    let state = image.topic(at.topic.as_str()).and_then(|topic| topic.partition(at.partition));
    if state.is_none_or(|state| state.leader != local.config.node_id) {
        return local.engine.not_led_here(at.topic.as_str(), at.partition.get());
    }
    unconfirmed(partition)
}

fn unconfirmed(partition: &Partition) -> ApiError {
    let at = partition.topic_partition();
    let message = format!(
        "the offset is beyond the end of {at} here, but the controllers do not confirm that this broker still leads it; retry"
    );
    ApiError::new(ErrorCode::OffsetNotAvailable, message)
}
