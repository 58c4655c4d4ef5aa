//! Calls to coordinators on behalf of clients.
//!
//! Each partition of `__consumer_offsets` and of `__transaction_state` is a shard, which one coordinator
//! serves. A call about a group or a transactional id goes to the coordinator of its shard. If that
//! coordinator refuses because another one has taken over, the call is repeated.
//!
//! ```text
//!   features ─► Coordinators ─┬─ call (finds the shard, retries) ─► streams: one stream to each coordinator
//!                             └─ all_shards (lists)              ─►
//! ```
//!
//! The broker keeps no state of groups, queues and transactions.
#![forbid(unsafe_code)]

mod all_shards;
pub mod answer_budget;
mod call;
mod client;
mod coordinators;
mod exchange;
pub mod for_each;
pub mod ids;
mod streams;
pub mod testing;

pub use call::{Repeat, Subject};
pub use client::CoordinatorClient;
pub use coordinators::{CallOutcome, Coordinators, ListCall, ShardReplies};
pub use exchange::{Answer, unexpected_reply};
