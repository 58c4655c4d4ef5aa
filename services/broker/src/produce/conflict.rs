//! Confirms that a conditional write has lost.
//!
//! The log that has refused it may be replaced by one that has an earlier attempt of the same write. So the answer waits
//! until the records that it has lost to are committed. If the log is too short, the controllers must confirm its leader.

use super::Writes;
use crate::local::acks::acknowledged;
use std::sync::Arc;
use thalweg_core::{ErrorCode, Offset};
use thalweg_partition::append::Write;
use thalweg_partition::replicas::{Partition, Role};
use thalweg_proto::{ApiError, Detail};
use tokio::time::Instant;

/// A conditional write that a log has refused.
#[derive(Debug)]
pub(super) struct Conflict {
    /// The records that the log had.
    present: Write,
    expected: Offset,
    end: Offset,
}

impl Conflict {
    pub fn new(partition: &Arc<Partition>, role: &Role, expected: Offset, end: Offset) -> Conflict {
        Conflict { present: Write::newest(partition, role), expected, end }
    }

    /// `OFFSET_CONFLICT` as soon as it is certain, or else an error after which the client retries.
    pub async fn confirmed(self, writes: &Writes, until: Instant) -> ApiError {
        let Conflict { present, expected, end } = self;
        let at = present.partition.topic_partition();
        if expected > end
            && !writes.transactions.local.still_leads(&present.partition, present.leader_epoch).await
        {
            let message = format!(
                "{at} ends before the expected offset here, but the controllers do not confirm its leader; retry"
            );
            return ApiError::new(ErrorCode::OffsetNotAvailable, message);
        }
        if let Err(error) = acknowledged(&writes.engine, &present, until).await {
            return error;
        }
        let message = format!(
            "the write expects offset {expected}, but {at} ends at offset {end}; nothing was written"
        );
        ApiError::new(ErrorCode::OffsetConflict, message)
            .with_field("expected_offset")
            .with_detail(Detail::End { offset: end })
    }
}
