//! The coordinator's I/O for queues: requests to partition leaders, and metrics.
//!
//! Queues share a log with consumer groups, so their state is part of the pure state machine in
//! [`shard`](crate::shard).

pub mod metrics;
pub mod orders;
