//! The Raft node of the metadata quorum. It uses the raft crate and stores its state in sled. This crate does
//! not expose any types of these two crates.
//!
//! ```text
//!   RaftHandle ──requests──▶ ┌──────────────── RaftNode::run ────────────────┐ ──▶ StateMachine::apply
//!   (cheap clone)            │ raft core ─▶ persist ─▶ send ─▶ apply ─▶ answer │ ──▶ Transport::send
//!   peers ──step(bytes)────▶ └───────────────────────────────────────────────┘ ──▶ RaftStore
//! ```
//! [`RaftNode::run`] is a single loop that owns all the state. It blocks while it syncs the disk. So in
//! production it runs in its own thread ([`RaftNode::spawn_thread`]). A simulation runs it as a task with a
//! `MemStore` of `tests/doubles`.

mod config;
mod error;
mod handle;
mod logger;
mod machine;
mod node;
mod storage;
mod store;
mod thread;
mod transport;
mod types;
mod wire;

pub use config::{ConfigError, MAX_COMMAND_BYTES, MAX_MESSAGE_BYTES, RaftConfig};
pub use error::{ApplyError, RaftError, RaftFailure, RestoreError, StoreError};
pub use handle::{Queued, RaftHandle};
pub use machine::{SnapshotParts, StateMachine};
pub use node::{RaftNode, Started};
pub use store::{
    ConfState, EntryKind, HardState, Identity, LogEntry, RaftStore, SledStore, Snapshot, SnapshotMeta,
    Summary, WriteBatch,
};
pub use thread::RaftThread;
pub use transport::{MessageClass, NoTransport, Transport};
pub use types::{Membership, MembershipChange, Progress, RaftStatus, Role};
