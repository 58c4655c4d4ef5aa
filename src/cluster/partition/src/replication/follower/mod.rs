//! The follower side of replication: decides which partitions to copy from which leader, and runs the streams
//! that copy them.
//!
//! ```text
//!   ReplicaManager ─► Assignments ─► follow_leaders ─┬► StreamTask (leader 2)
//!                     (latest wins)                  ├► StreamTask (leader 2, catch-up)
//!                                                    └► StreamTask (leader 3)
//!   StreamTask: commands, messages, flushes, time ─► StreamState ─► requests, appends, truncations
//! ```
//! A partition starts on the main stream to its leader, or on the catch-up stream if a reassignment adds it.
//! A partition that falls far behind moves to the catch-up stream, which copies its backlog at a limited
//! rate. It moves back when it is near the end of the log.

mod apply;
mod config;
mod credit;
mod inbound;
mod log_starts;
mod manager;
mod request;
mod stream_state;
mod stream_task;
mod throttle;

pub(crate) use apply::append;
pub use config::FollowerConfig;
pub use manager::{FollowerContext, follow_leaders};
