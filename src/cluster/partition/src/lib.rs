//! The partition engine of a broker: the replicas on it, and everything that happens to their records.
//!
//! ```text
//!   services/broker (front ends)                         other brokers
//!        │ append, read, find a partition                     ▲ │ batches, positions
//!        ▼                                                    │ ▼
//!   append ─► replicas (roles, high watermark, waiters) ◄─ replication
//!                 │                                           │
//!   upkeep ─► thalweg-log (segment files) ◄─ repair, recovery ┘
//!                 └─► tier ─► thalweg-object-store (object store)
//! ```
//! The engine uses no message of the public API, so that gRPC and other protocols can be served on top of it.
//! A front end decodes a request, checks permissions, finds the partition ([`Engine::led_here`]), calls
//! [`append::append_batch`] or [`read::read`], and encodes the answer.
#![forbid(unsafe_code)]

pub mod append;
pub mod bulk_reads;
pub mod compaction;
pub mod connections;
pub mod copy;
mod deleted_ids;
pub mod engine;
pub mod errors;
mod mailbox;
pub mod message_ids;
pub mod problems;
pub mod read;
pub mod recovery;
pub mod repair;
pub mod replicas;
pub mod replication;
pub mod retention;
pub mod tier;
pub mod topic_settings;
pub mod trace;
pub mod transaction;
pub mod trim;
pub mod upkeep;
mod write_pace;

pub use engine::Engine;
/// The types of logs and disks that stand in this crate's signatures.
pub use thalweg_log::{
    CommitMode, DEFAULT_MAX_MESSAGE_IDS, DEFAULT_MAX_UNSYNCED_BYTES, DirState, DiskUsage, LogManager,
    LogManagerConfig, LogMode, OpenError, ReadBound, SetAside, StorageError, storage,
};
