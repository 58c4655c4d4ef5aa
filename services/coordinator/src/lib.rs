//! The coordinator serves consumer groups and transactions. A shard is a partition of `__consumer_offsets`
//! with all its groups, or a partition of `__transaction_state` with all its transactional ids. Each
//! coordinator serves the shards that are leased to it. It stores nothing on disk: it replays a shard's
//! partition before it serves the shard, and writes changes through the brokers with acks=all.
//!
//! ```text
//!   brokers ─Exchange─► exchange ─► serving (one task per shard) ─► shard, transactions (pure)
//!                                      │ records        │ loads            │
//!                                      ▼                ▼                  ▼
//!                       leaders (internal ports of the brokers) ◄── markers (ends of transactions)
//!   controllers ◄─ membership (registration, heartbeats)     controllers ─image─► leases (starts, stops tasks)
//! ```
//! No two top-level modules import each other. `config` and the pure state machines are at the bottom. `node`
//! holds the parts that all tasks share, and the tasks are above it.
#![forbid(unsafe_code)]

mod budget;
pub mod config;
mod copy_rights;
mod counters;
mod error;
mod exchange;
mod lag;
mod lag_monitor;
mod leaders;
mod leases;
mod machine;
mod mailboxes;
mod markers;
mod membership;
pub mod metrics;
mod node;
mod queue_messages;
mod queues;
mod reply_queue;
mod schemas;
mod seams;
mod serving;
pub mod shard;
mod start;
pub mod transactions;
mod usage;
mod writer;

pub use config::{
    ConfigError, CoordinatorConfig, CoordinatorIntervals, CoordinatorLimits, GroupConfig, TransactionConfig,
};
pub use error::{CoordinatorError, ServeError, StartError};
pub use lag::{GroupSize, KnownLag, LagSnapshot, PartitionLag};
pub use membership::RegisterError;
pub use seams::CoordinatorSeams;
pub use start::{Coordinator, CoordinatorHandle, serve};
