//! What clients and servers share about queues: limits, headers and settings. `thalweg-queue-rules` has the state of a
//! queue.

mod fair_by;
mod priority;
pub mod settings;

pub use fair_by::FairBy;
pub use priority::Priority;
pub use settings::Settings;

use std::ops::RangeInclusive;
use std::time::Duration;

/// The durations that a lock can have.
pub const LOCK_DURATIONS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(12 * 3600);
/// The values that a job timeout can have.
const JOB_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(7 * 24 * 3600);
/// How long a lock outlasts the job timeout, so that the worker can cancel the job before its redelivery.
pub const TIME_TO_CANCEL: Duration = Duration::from_secs(1);
/// The longest pause before a retry.
pub const MAX_PAUSE: Duration = Duration::from_secs(24 * 3600);
/// The most topics of one queue.
pub const MAX_TOPICS: usize = 1_000;
/// The hash that stands for the records without a tenant.
pub const NO_TENANT: u32 = 0;
/// The most bytes of the reason why a record is dead.
pub const MAX_REASON_BYTES: usize = 256;
/// The most records in one delivery, and the most settlements in one request.
pub const MAX_RECORDS: u32 = 10_000;
/// The longest wait for records.
pub const MAX_WAIT: Duration = Duration::from_secs(60);
/// The start of the names of the headers that tell where a dead letter comes from.
pub const DEAD_LETTER_HEADER: &str = "thalweg-dead-letter-";
/// The header with the queue for which a redrive has written a record.
pub const REDRIVE_HEADER: &str = "thalweg-redrive-group";

/// The owner of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Holder {
    /// The hash of the worker's id.
    pub worker: u64,
    /// The worker's stream, call or share session.
    pub session: u64,
}

impl Holder {
    /// A session of the worker with this id.
    pub fn new(worker_id: &str, session: u64) -> Holder {
        // FNV-1a. The log stores the result, so it must never change.
        let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Holder { worker: worker_id.bytes().fold(0xcbf2_9ce4_8422_2325, step), session }
    }
}
