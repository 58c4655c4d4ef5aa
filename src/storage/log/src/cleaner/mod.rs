//! Compaction: keeps only the last record of each key.
//!
//! A [`CleanJob`] compacts one log in steps. The caller may pause between two steps.
//!
//! ```text
//!    0          first dirty            end        high watermark
//!    [ cleaned before ][  dirty       ][  not yet      ][ active ]
//!                      └─ 1. map: key ─► last offset
//!    └─ 2. rewrite ───────────────────┘  oldest segments first; drops a record if its key has a later one
//!    └─ 3. store the new end of the cleaned part
//! ```
//!
//! As in Kafka:
//! - Offsets never change.
//! - The active segment is not compacted. Neither are records above the high watermark or the last stable
//!   offset.
//! - A tombstone stays for `delete.retention.ms` after its first cleaning. Its batch stores the end of that
//!   time (KIP-534). The first cleaning after that time removes the tombstone.
//! - The last batch of each producer stays, if necessary without records. A replica that copies the log then
//!   knows the producer's last sequence.
//! - Records of aborted transactions are removed at once. Markers are removed after the records of their
//!   transactions.
//!
//! Different from Kafka:
//! - Unfinished jobs of queues are not compacted, and tombstones stay until consumer groups have read them: see
//!   [`Log::permit_cleaning`](crate::Log::permit_cleaning).
//! - Records without a key stay. A topic can have them from a time before it was compacted. Kafka drops them.
//! - The last batch of each written segment stays, if necessary without records. So a segment always ends
//!   where the next one begins.

mod duty_cycle;
mod job;
mod map;
mod pace;
mod rewrite;
mod transactions;

pub(crate) use duty_cycle::DutyCycle;
pub use job::{CleanJob, CleanStats, CleanStep};
pub use pace::{Pace, Syncs};

use crate::error::{ReadError, StorageError};

/// `log.cleaner.dedupe.buffer.size`: memory for the key maps of all cleaners together, in bytes.
pub const DEFAULT_DEDUPE_BUFFER_BYTES: usize = 128 << 20;

/// The smallest key map of a cleaner, in bytes.
pub const MIN_DEDUPE_BUFFER_BYTES: usize = 1 << 20;

/// The largest size to which one stored batch may decompress, in bytes. The leader checked a lower limit
/// before it stored the batch.
const MAX_INFLATED_BYTES: usize = 256 << 20;

/// Why a cleaning stopped early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CleanError {
    /// The log was truncated, closed or deleted, or retention removed segments that were being cleaned. The
    /// next cleaning starts from the beginning.
    #[error("the log changed meanwhile")]
    Interrupted,
    /// The new segment would be larger than a segment may be.
    #[error("a compacted segment would be larger than any may be")]
    TooLarge,
    /// The disk may lack space for the new segment beside the old ones. Appends need that space more.
    #[error("the disk has room for {available} bytes, and compaction may need {needed}")]
    NoSpace {
        /// The most bytes that the cleaning writes before it removes anything.
        needed: u64,
        /// Free bytes on the disk.
        available: u64,
    },
    /// A bug.
    #[error("compaction panicked")]
    Panicked,
    /// A segment is damaged or could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The file system returned an error.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl CleanError {
    /// Whether a later attempt may succeed.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            CleanError::Interrupted | CleanError::NoSpace { .. } => true,
            CleanError::Storage(err) | CleanError::Read(ReadError::Storage(err)) => {
                err.is_shortage() || !matches!(err, StorageError::Io { .. })
            }
            CleanError::TooLarge | CleanError::Panicked | CleanError::Read(_) => false,
        }
    }
}
