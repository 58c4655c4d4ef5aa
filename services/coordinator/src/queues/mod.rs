//! The coordinator's I/O for queues: requests to partition leaders, lag and metrics.
//!
//! Queues share a log with consumer groups, so their state is part of the pure state machine in
//! [`shard`](crate::shard).

pub mod copy_rights;
pub mod lag;
pub mod metrics;
pub mod orders;
