//! Work on logs and disks that needs no request: retention, syncs, compaction, and failed or full disks.

mod cleaner;
mod cleaner_counts;
mod committers;
mod failed_disks;
pub mod full_disks;
mod housekeeping;
mod metadata_changes;

pub use cleaner::{
    Cleaner, CleanerConfig, DEFAULT_CLEANER_BACKOFF, DEFAULT_CLEANER_THREADS, MAX_CLEANER_THREADS,
};
pub use cleaner_counts::CleanerCounts;
pub use committers::run_committers;
pub use failed_disks::{DiskFailure, watch_for_failures};
pub use housekeeping::{flush_due, housekeeping};
pub use metadata_changes::{OwnRegistration, apply_metadata};
