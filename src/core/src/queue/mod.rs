//! Queues (Kafka's share groups) as a pure state machine: which records are locked for which worker, how often each
//! was delivered, and which are dead (ADR 50).
//!
//! ```text
//!              lock             accept
//!   scan ─► Ready ─► Locked ──────────► (ended)
//!             ▲        │ release, or the lock expires
//!             │        ├────────► Paused ─► Ready
//!             │ retry  │ reject, or the last delivery fails
//!             └─ Dead ◄┘ ─► copied to the dead-letter topic
//! ```
//! A queue reads no records. It gives [`Order`]s to scan a log and to copy dead letters, and gets their results. It
//! keeps only the records that have not ended, so a record that is stuck holds up nothing.

mod locks;
mod orders;
mod pages;
mod partition;
mod runs;
pub mod settings;
mod state;
mod stored;
#[cfg(test)]
mod tests;

pub use locks::{Grant, LockRequest, LockedRange};
pub use orders::{CopyOrder, Order, Planning, ScanFrom, ScanOrder, ScanResult, Scanned};
pub use partition::{DeadRange, Event, Outcome, Owner, PartitionSummary, Settled};
pub use runs::{Counts, Holder};
pub use settings::Settings;
pub use state::{Queue, Time};
pub use stored::{Cursor, Page, QueueChange, QueueRecord, QueueValue};

use std::ops::RangeInclusive;
use std::time::Duration;

/// The durations that a lock can have.
pub const LOCK_DURATIONS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(12 * 3600);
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
