//! Confirms that a conditional write has lost.
//!
//! The log that has refused it may be replaced by one that has an earlier attempt of the same write. So the
//! answer waits until the records that it has lost to are committed. If the log is too short, the controllers
//! must confirm its leader.

use super::Writes;
use crate::local::acks::{acknowledged, timed_out};
use std::sync::Arc;
use thalweg_partition::append::{Found, Write};
use thalweg_partition::read::is_local;
use thalweg_partition::replicas::{Partition, Role};
use thalweg_partition::tier::skip_uploaded_markers;
use thalweg_proto::{ApiError, Detail};
use thalweg_runtime::blocking;
use thalweg_types::{ErrorCode, Offset};
use tokio::time::Instant;

/// A conditional write that a log has refused.
#[derive(Debug)]
pub struct Conflict {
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
        let Conflict { present, expected, end } = &self;
        let at = present.partition.topic_partition();
        let found = match acknowledged(&writes.local.engine, present, until).await {
            Ok(()) => self.found(writes, until).await,
            Err(error) => Err(error),
        };
        let may_fit_later = match found {
            Ok(found) => found != Found::Record,
            Err(error) => return error,
        };
        let why = if may_fit_later && expected < end { ", with records of an open transaction" } else { "" };
        let message = format!(
            "the write expects offset {expected}, but {at} ends at offset {end}{why}; nothing was written"
        );
        ApiError::new(ErrorCode::OffsetConflict, message)
            .with_field("expected_offset")
            .with_detail(Detail::End { offset: *end, may_fit_later })
    }

    /// What the log has from the expected offset on. An error if the write may not have lost.
    async fn found(&self, writes: &Writes, until: Instant) -> Result<Found, ApiError> {
        let Write { partition, leader_epoch: epoch, .. } = &self.present;
        let retry = |why| {
            Err(ApiError::new(
                ErrorCode::OffsetNotAvailable,
                format!("{} {why}; retry", partition.topic_partition()),
            ))
        };
        if self.expected > self.end {
            return match writes.local.still_leads(partition, *epoch).await {
                true => Ok(Found::Nothing),
                false => retry(
                    "ends before the expected offset here, but the controllers do not confirm its leader",
                ),
            };
        }
        let epoch = *epoch;
        let found = tokio::time::timeout_at(until, self.look()).await.map_err(|_| timed_out())??;
        match found {
            // After the epoch, the log may have been cut.
            _ if partition.leading().is_none_or(|role| role.leader_epoch != epoch) => {
                retry("has another leader now")
            }
            None => retry("cannot be read from the expected offset on"),
            Some(Found::Nothing) => retry(
                "has only markers and aborted records after the expected offset, which are skipped from now on",
            ),
            Some(found) => Ok(found),
        }
    }

    /// Checks the offsets from the expected one on, in the object store and on the disk. `None` if the log
    /// cannot be read.
    async fn look(&self) -> Result<Option<Found>, ApiError> {
        let partition = &self.present.partition;
        let epoch = self.present.leader_epoch;
        let end = self.end;
        loop {
            let Some(from) = skip_uploaded_markers(partition, epoch, self.expected..end).await? else {
                return Ok(Some(Found::Record));
            };
            let log = Arc::clone(partition.log());
            let mut found = log.look(epoch, from..end);
            if found.is_none() {
                found = blocking::run(move || log.look_thoroughly(epoch, from..end)).await.ok().flatten();
            }
            // A segment that was deleted meanwhile looks like a record.
            if found != Some(Found::Record) || is_local(partition, from) {
                return Ok(found);
            }
        }
    }
}
