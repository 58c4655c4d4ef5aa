//! Queues (Kafka's share groups) as a pure state machine: which records are locked for which worker, how often each
//! was delivered, and which are dead (ADR 50).
//!
//! ```text
//!              lock             accept
//!   scan ─► Ready ─► Locked ──────────► (ended)
//!             ▲        │ release, snooze, or the lock expires
//!             │        ├────────► Paused ─► Ready
//!             │ retry  │ reject, or the last delivery fails
//!             └─ Dead ◄┘ ─► copied to the dead-letter topic
//! ```
//! A queue reads no records. It gives [`Order`]s to scan a log and to copy dead letters, and gets their results. It
//! keeps only the records that have not ended, so a record that is stuck holds up nothing.

mod batches;
mod dead;
mod locks;
mod marks;
mod orders;
mod outcomes;
mod pages;
mod partition;
pub mod retention;
mod runs;
pub mod settings;
mod state;
mod stored;
#[cfg(test)]
mod tests;

pub use dead::{Fate, Place, letter_checksum};
pub use locks::{Grant, LockRequest, LockedRange};
pub use marks::MarkKey;
pub use orders::{CopyOrder, Order, Planning, ScanFrom, ScanOrder, ScanResult, Scanned};
pub use outcomes::{Outcome, Owner, Settled};
pub use partition::{DeadRange, Event, PartitionSummary};
pub use runs::{Counts, Holder};
pub use settings::Settings;
pub use state::{Queue, Time};
pub use stored::{Cursor, Page, QueueChange, QueueRecord, QueueValue, Totals};

use std::ops::RangeInclusive;
use std::time::Duration;

/// The durations that a lock can have.
pub const LOCK_DURATIONS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(12 * 3600);
/// The values that a job timeout can have.
const JOB_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(7 * 24 * 3600);
/// How long a lock outlasts the job timeout, so that the worker can cancel the job before its redelivery.
const TIME_TO_CANCEL: Duration = Duration::from_secs(1);
/// The longest pause before a retry.
pub const MAX_PAUSE: Duration = Duration::from_secs(24 * 3600);
/// The most topics of one queue.
pub const MAX_TOPICS: usize = 1_000;
/// The most ranges of records that one partition keeps. At this limit it takes in no new records.
pub const MAX_RANGES: usize = 250_000;
/// The most ranges of dead records that one partition remembers, apart from those that wait for their copy.
pub const MAX_DEAD_RANGES: usize = 10_000;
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
