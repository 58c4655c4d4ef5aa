//! Queues (Kafka's share groups) as a pure state machine: which records are locked for which worker, how often each
//! was delivered, and which are dead (design/queues.md).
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
#![forbid(unsafe_code)]

mod batches;
mod copies;
mod dead;
mod jitter;
mod locks;
mod marks;
mod mirrored;
mod orders;
mod outcomes;
mod pages;
mod partition;
mod priorities;
mod retention;
mod runs;
mod state;
mod stored;
mod tenants;
#[cfg(test)]
mod tests;
mod transfer;

pub use copies::JobCopy;
pub use dead::{Fate, Place, letter_checksum};
pub use locks::{Grant, LockRequest, LockedRange};
pub use marks::MarkKey;
pub use mirrored::MirroredPart;
pub use orders::{CopyOrder, Order, Planning, ScanFrom, ScanOrder, ScanResult, Scanned};
pub use outcomes::{Outcome, Owner, Settled};
pub use partition::{DeadRange, Event, PartitionSummary};
pub use runs::RecordCounts;
pub use state::{Queue, Time};
pub use stored::{
    Cursor, FilterOffsets, MirroredCursor, Page, Pass, QueueChange, QueueRecord, QueueValue, TopicOrigin,
    Totals,
};
pub use tenants::TenantSummary;
pub use transfer::{ImportedTopic, QueueImport, SavedQueue};

/// The most ranges of records that one partition keeps. At this limit it takes in no new records.
pub const MAX_RANGES: usize = 250_000;
/// The most ranges of dead records that one partition remembers, apart from those that wait for their copy.
pub const MAX_DEAD_RANGES: usize = 10_000;
