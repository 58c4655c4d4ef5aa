//! Imports the offsets that a mirror has read over Kafka's protocol (design/tasks.md).
//!
//! **An offset must never arrive before its group's output.** Otherwise an input counts as processed although its
//! result is missing. Nobody knows which topics a group writes to, so the rule covers all logs:
//!
//! ```text
//!   at the origin        read the offsets, and then the ends of all logs
//!   at the destination   wait until the logs have these ends ─► OutputPresent   barrier
//!                        commit the offsets                                     import
//! ```
#![forbid(unsafe_code)]

mod barrier;
mod import;
mod queues;
mod store;

pub use barrier::{LogEnds, OutputPresent, TopicEnds};
pub use import::GroupOffsets;
pub use store::GroupStore;

use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::{LocalBroker, Logs};
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// How many groups are read or changed at the same time.
const PARALLEL_GROUPS: usize = 32;
/// The most offsets in one request. With the longest metadata that Kafka allows, it has less than 4 MiB.
const OFFSETS_PER_REQUEST: usize = 100;
/// The time limit of a call that changes a group. It is long enough for a change of coordinator.
const CHANGE_TIME: Duration = Duration::from_secs(15);

/// Imports and deletes the offsets of this cluster's groups and queues, with a broker's permissions.
pub struct OffsetImporter {
    local: Arc<LocalBroker>,
    logs: Arc<dyn Logs>,
    groups: Arc<dyn GroupStore>,
}

impl OffsetImporter {
    /// Creates the importer. Starts no task.
    pub fn new(local: Arc<LocalBroker>, logs: Arc<dyn Logs>, groups: Arc<dyn GroupStore>) -> OffsetImporter {
        OffsetImporter { local, logs, groups }
    }

    /// The groups and queues, for lookups.
    pub fn groups(&self) -> &dyn GroupStore {
        &*self.groups
    }
}

fn caller(time: Duration) -> Caller {
    Caller::of_broker(Instant::now() + time)
}

/// Fails with the first of the errors that a response has for single partitions.
fn first_refusal(errors: impl IntoIterator<Item = Option<v1::Error>>) -> Result<(), ApiError> {
    errors.into_iter().flatten().next().map_or(Ok(()), |error| Err(ApiError::from_proto(&error)))
}
