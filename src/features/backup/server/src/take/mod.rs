//! Takes restore points. A *cut* is one attempt to note the ends of all logs at one moment.

mod cut;
mod leader;
mod losses;
mod point;
mod schedule;
mod standby;
mod upload;

pub use leader::{CutId, Cuts, NotedLog, UploadState};
pub use losses::LOSSES_SUBJECT;
pub use schedule::{Runs, request, schedule};
pub use standby::MirroredTransactions;
pub use upload::UploadPlan;

use crate::PartitionKey;
use std::sync::atomic::AtomicU64;

/// What a broker has done for restore points.
#[derive(Debug, Default)]
pub struct TakeCounts {
    /// The bytes of batches that it has uploaded.
    pub uploaded_bytes: AtomicU64,
    /// For how long it held commits for the last point, in microseconds.
    pub last_pause_us: AtomicU64,
}
